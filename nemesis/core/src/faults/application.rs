//! Kills, freezes or shuts down the user's application (`harness exec`), and lets it go on later.
//!
//! The fault is active when all its processes are gone or frozen, and healed when it runs again. It
//! is skipped if the application has ended by itself.

use async_trait::async_trait;
use serde_json::json;

use super::definition::{Behavior, Definition, InHunts, Nesting, Runtimes};
use super::{Action, ApplicationKill, ApplicationPause, ApplicationStop};
use crate::capability::Capability;
use crate::clients::ApplicationControl;
use crate::cluster::{NodeState, ProcessCommand};
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured};

const HOW: &str = "exact: the signal, to the command of `harness exec` and all its descendants";

pub(super) const KILL: Definition = Definition {
    name: "application-kill",
    about: "kill -9 of the command of `harness exec`, which is started again later",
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

            async fn resolve(&self, _: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
                let (command, healing) = (ProcessCommand::$command, ProcessCommand::$healing);
                Some(Box::new(ApplicationEffect { command, healing }))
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
}

/// The application and its state, unless it has ended.
fn application(context: &Context) -> Result<(&dyn ApplicationControl, NodeState), Failure> {
    let application = context.clients.as_ref().and_then(|it| it.application());
    let running = application.and_then(|it| Some((it, it.state()?)));
    running.ok_or_else(|| Failure::NoTarget("no application is running".to_owned()))
}

#[async_trait]
impl Effect for ApplicationEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let applied = application(context)?.0.apply(self.command).await;
        applied.map_err(Failure::Measured)
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        match (application(context)?.1, self.healing) {
            (NodeState::Paused, ProcessCommand::Resume) => Ok(json!({"process": "paused"})),
            (NodeState::Stopped { .. }, ProcessCommand::Start) => Ok(json!({"process": "stopped"})),
            (state, _) => Err(Failure::Measured(format!("the application is {state:?}"))),
        }
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        match application(context) {
            Ok((it, _)) => it.apply(self.healing).await.map_err(Failure::Measured),
            Err(_) => Ok(()),
        }
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        match application(context) {
            Ok((_, NodeState::Running)) => Ok(json!({"process": "running"})),
            Ok((_, state)) => Err(Failure::Measured(format!("the application is {state:?}"))),
            Err(_) => Ok(json!({"process": "ended"})),
        }
    }
}
