//! Clients that crash, or stand still while others take their place.
//!
//! It bites when a client was stopped in the middle of an operation and its process is gone, or
//! frozen. A frozen one is let go when a successor has done something, so that it is a zombie: what
//! it had under way comes after that. All is over when a successor has done something and the
//! zombie's operation has come to its end, whatever that is.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use rand::Rng;
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::definition::{Behavior, Category, Definition, InAll, Nesting, Runtimes};
use super::{Action, ClientCrash, FaultKind, ZombieClient};
use crate::clients::{Blow, Client, Clientele, Struck};
use crate::cluster::NodeState;
use crate::draw::Draw;
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured};
use crate::node::NodeId;
use crate::shape::Target;

const HOW: &str = "exact: SIGKILL or SIGSTOP to librdkafka's client, which is a process of its own";

pub(super) const CLIENT_CRASH: Definition = Definition {
    name: "client-crash",
    about: "kill -9 of a client in the middle of an operation; another takes its place",
    category: Category::Client,
    needs: &[],
    nesting: Nesting::Inner,
    in_all: InAll::Yes,
    runtimes: Runtimes::managed(HOW).external(HOW),
    commands: &[],
    draw: |draw| Action::ClientCrash {
        client: draw_client(draw, Client::draw),
        after_ms: draw.rng.random_range(AFTER_MS),
    },
};

pub(super) const ZOMBIE_CLIENT: Definition = Definition {
    name: "zombie-client",
    about: "freezes a client in an operation; it goes on when another has taken its place",
    // A zombie consumer can only do harm by committing offsets for a group.
    draw: |draw| Action::ZombieClient {
        client: draw_client(draw, Client::draw_producer),
        after_ms: draw.rng.random_range(AFTER_MS),
    },
    ..CLIENT_CRASH
};

/// The delay from the start of an operation. Within it, a small batch is acknowledged and a large
/// one has just been sent.
const AFTER_MS: std::ops::RangeInclusive<u32> = 1..=30;
/// A successor does something within this time, unless the cluster does not serve it.
const SUCCESSOR_WITHIN: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(20);

fn draw_client(draw: &mut Draw, without_group: fn(&mut ChaCha8Rng) -> Client) -> Client {
    match draw.coordinators.contains(&Target::GroupCoordinator) {
        true => Client::draw_in_group(&mut draw.rng),
        false => without_group(&mut draw.rng),
    }
}

#[async_trait]
impl Behavior for ClientCrash {
    fn kind(&self) -> FaultKind {
        FaultKind::ClientCrash
    }

    fn describe(&self) -> String {
        format!("{}, {} ms into an operation", self.client, self.after_ms)
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        resolution.record("client", self.client);
        Some(Box::new(Strike {
            tag: resolution.tag.to_owned(),
            client: self.client,
            blow: Blow::Crash,
            after_ms: self.after_ms,
        }))
    }
}

#[async_trait]
impl Behavior for ZombieClient {
    fn kind(&self) -> FaultKind {
        FaultKind::ZombieClient
    }

    fn describe(&self) -> String {
        format!("{}, {} ms into an operation", self.client, self.after_ms)
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        resolution.record("client", self.client);
        Some(Box::new(Strike {
            tag: resolution.tag.to_owned(),
            client: self.client,
            blow: Blow::Freeze,
            after_ms: self.after_ms,
        }))
    }
}

struct Strike {
    tag: String,
    client: Client,
    blow: Blow,
    after_ms: u32,
}

impl Strike {
    fn clients<'a>(&self, context: &'a Context) -> Result<&'a Arc<dyn Clientele>, Failure> {
        let nobody = || Failure::Moot("the clients of this workload cannot be struck".to_owned());
        context.clients.as_ref().ok_or_else(nobody)
    }

    async fn struck(&self, context: &Context) -> Option<Struck> {
        let clients = context.clients.as_ref()?;
        clients.struck(&self.tag).await
    }
}

#[async_trait]
impl Effect for Strike {
    fn nodes(&self) -> Vec<NodeId> {
        Vec::new()
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let clients = self.clients(context)?;
        let strike = clients.strike(&self.tag, self.client, self.blow, self.after_ms);
        match strike.await {
            Ok(true) => Ok(()),
            Ok(false) => {
                let why = format!("no {} was in an operation", self.client);
                Err(Failure::Moot(why))
            }
            Err(why) => Err(Failure::Measured(why)),
        }
    }

    async fn bites(&self, context: &Context) -> Measured {
        let Some(struck) = self.struck(context).await else {
            return Err(Failure::Measured("nobody was struck".to_owned()));
        };
        let client = struck.client.to_string();
        let process = match (self.blow, struck.state) {
            (Blow::Crash, NodeState::Stopped { .. }) => "killed",
            (Blow::Freeze, NodeState::Paused) => "frozen",
            (_, state) => return Err(Failure::Measured(format!("{client} is {state:?}"))),
        };
        if struck.answered {
            // What it had said came late.
            return Err(Failure::Moot(format!("{client} had just done its work")));
        }
        Ok(json!({"client": client, "process": process, "operation": "cut off"}))
    }

    async fn undo(&self, context: &Context) -> Result<(), Failure> {
        if self.blow == Blow::Crash {
            return Ok(());
        }
        let latest = Instant::now() + SUCCESSOR_WITHIN;
        while let Some(struck) = self.struck(context).await
            && struck.successes == 0
            && Instant::now() < latest
        {
            sleep(PAUSE).await;
        }
        let Some(clients) = &context.clients else {
            return Ok(());
        };
        let released = clients.release(&self.tag).await;
        released.map_err(Failure::Measured)
    }

    async fn gone(&self, context: &Context) -> Measured {
        let Some(struck) = self.struck(context).await else {
            return Ok(json!({"client": "none"}));
        };
        let client = struck.client;
        if struck.successes == 0 {
            let why = format!("nothing has gone well in the place of {client} since");
            return Err(Failure::Measured(why));
        }
        if self.blow == Blow::Freeze && !struck.answered {
            let why = format!("{client} goes on, and its operation has no end yet");
            return Err(Failure::Measured(why));
        }
        Ok(json!({"successors-operations": struck.successes, "its-own-ended": struck.answered}))
    }
}
