//! Kills, freezes or shuts down the user's application (`harness exec`), and lets it go on later.
//!
//! The fault is active when all its processes are gone or frozen, and healed when it runs again. It
//! is skipped if the application has ended by itself, or if those processes only launch it. After a
//! restart, the schedule waits until output resumes, because a fault proves nothing while a
//! consumer waits for its partitions.
//!
//! Several instances take turns. One that is paused stays so until the others have taken over its
//! work, and then comes back as a zombie.

use std::sync::OnceLock;

use async_trait::async_trait;
use serde_json::{Value, json};

use super::definition::{Behavior, Definition, InHunts, Nesting, Runtimes};
use super::{Action, ApplicationKill, ApplicationPause, ApplicationStop};
use crate::capability::Capability;
use crate::clients::ApplicationControl;
use crate::cluster::{NodeState, ProcessCommand};
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured};
use crate::fault_effect::FaultEffect;

const HOW: &str = "exact: the signal, to the command of `harness exec` and all its descendants";

pub(super) const KILL: Definition = Definition {
    name: "application-kill",
    about: "kill -9 of the command of `harness exec`, which is started again later",
    effects: &[FaultEffect::Application],
    needs: &[Capability::Application],
    in_hunts: InHunts::No,
    nesting: Nesting::Inner,
    runtimes: Runtimes::managed(HOW).external(HOW),
    draw: |_| Action::ApplicationKill {},
    ..Definition::BASE
};

pub(super) const PAUSE: Definition = Definition {
    name: "application-pause",
    about: "pauses the command of `harness exec`; its connections stay open",
    draw: |_| Action::ApplicationPause {},
    ..KILL
};

pub(super) const STOP: Definition = Definition {
    name: "application-stop",
    about: "graceful shutdown of the command of `harness exec`, which is started again later",
    draw: |_| Action::ApplicationStop {},
    ..KILL
};

macro_rules! behaviors {
    ($($action:ident: $command:ident, $healing:ident;)+) => {$(
        #[async_trait]
        impl Behavior for $action {
            fn describe(&self) -> String {
                "the application".to_owned()
            }

            async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
                let (command, healing) = (ProcessCommand::$command, ProcessCommand::$healing);
                Some(Box::new(ApplicationEffect::new(command, healing, resolution)))
            }
        }
    )+};
}

behaviors! {
    ApplicationKill: Kill, Start;
    ApplicationPause: Pause, Resume;
    ApplicationStop: Stop, Start;
}

struct ApplicationEffect {
    command: ProcessCommand,
    healing: ProcessCommand,
    /// The one that it acts on, if there are several.
    instance: Option<u32>,
    /// Whether the others took over the work of a paused instance, if that is known.
    was_taken_over: OnceLock<bool>,
}

fn application_of(context: &Context) -> Option<&dyn ApplicationControl> {
    context.clients.as_ref()?.application()
}

async fn await_output(context: &Context) -> Option<bool> {
    application_of(context)?.await_output().await
}

impl ApplicationEffect {
    fn new(
        command: ProcessCommand,
        healing: ProcessCommand,
        resolution: &mut Resolution<'_>,
    ) -> Self {
        let application = application_of(resolution.context);
        let instance = application.and_then(ApplicationControl::next_instance);
        if let Some(instance) = instance {
            resolution.record("instance", instance);
        }
        Self {
            command,
            healing,
            instance,
            was_taken_over: OnceLock::new(),
        }
    }

    /// The application or its instance, with its state, unless it has ended.
    fn target<'c>(
        &self,
        context: &'c Context,
    ) -> Result<(&'c dyn ApplicationControl, NodeState), Failure> {
        let mut target = application_of(context);
        if let Some(number) = self.instance {
            target = target.and_then(|application| application.instance(number));
        }
        let running = target.and_then(|target| Some((target, target.state()?)));
        running.ok_or_else(|| Failure::NoTarget("no application is running".to_owned()))
    }
}

#[async_trait]
impl Effect for ApplicationEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let (target, _) = self.target(context)?;
        if let Some(why) = target.why_out_of_reach().await {
            return Err(Failure::NoTarget(why));
        }
        context.skip_if_halted()?;
        let applied = target.apply(self.command).await;
        applied.map_err(Failure::Measured)
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        match (self.target(context)?.1, self.healing) {
            (NodeState::Paused, ProcessCommand::Resume) => Ok(json!({"process": "paused"})),
            (NodeState::Stopped { .. }, ProcessCommand::Start) => Ok(json!({"process": "stopped"})),
            (state, _) => Err(Failure::Measured(format!("the application is {state:?}"))),
        }
    }

    fn lingers(&self) -> bool {
        self.command == ProcessCommand::Pause && self.instance.is_some()
    }

    async fn linger(&self, context: &Context) {
        if let Some(has_resumed) = await_output(context).await {
            self.was_taken_over.get_or_init(|| has_resumed);
        }
    }

    async fn conclude(&self, context: &Context, verified: &mut Value) -> Result<(), Failure> {
        if let Some(was_taken_over) = self.was_taken_over.get() {
            verified["taken-over"] = json!(was_taken_over);
        }
        let rejoins_group = self.healing == ProcessCommand::Start || self.lingers();
        let mut halt = context.halt.clone();
        if rejoins_group
            && let Some(has_resumed) = halt.unless(await_output(context)).await.flatten()
        {
            verified["output-resumed"] = json!(has_resumed);
        }
        Ok(())
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        match self.target(context) {
            Ok((it, _)) => it.apply(self.healing).await.map_err(Failure::Measured),
            Err(_) => Ok(()),
        }
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        match self.target(context) {
            Ok((_, NodeState::Running)) => Ok(json!({"process": "running"})),
            Ok((_, state)) => Err(Failure::Measured(format!("the application is {state:?}"))),
            Err(_) => Ok(json!({"process": "ended"})),
        }
    }
}
