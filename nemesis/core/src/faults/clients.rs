//! Clients that crash, or freeze while a replacement takes over.
//!
//! The fault is active when a client was interrupted during an operation and its process is gone or
//! frozen. A frozen client is resumed after its replacement has completed an operation, which makes
//! it a zombie: its in-flight requests arrive late. The fault is healed when the replacement has
//! succeeded and the zombie's operation has completed, with any outcome. Both depend on the
//! cluster, so after its healing limit the fault is over anyway. The checker then looks for a
//! stall, and does not call the run valid.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use rand::Rng;
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::definition::{Behavior, Definition, InAll, Nesting, Runtimes};
use super::{Action, ClientCrash, ZombieClient};
use crate::capability::Capability;
use crate::clients::{Client, ClientControl, ClientFault, FaultedClient};
use crate::cluster::NodeState;
use crate::draw::Draw;
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured};
use crate::fault_effect::FaultEffect;
use crate::shape::Target;

const HOW: &str = "exact: SIGKILL or SIGSTOP to a librdkafka client that runs in its own process";
const OF_TASKS: &str = "the client's task is stopped or paused";

pub(super) const CLIENT_CRASH: Definition = Definition {
    name: "client-crash",
    about: "kill -9 of a client in the middle of an operation; a new client replaces it",
    effects: &[FaultEffect::Clients],
    needs: &[Capability::ClientProcesses, Capability::ClientIds],
    nesting: Nesting::Inner,
    can_be_chained: true,
    in_all: InAll::NotSimulated,
    runtimes: Runtimes::managed(HOW).external(HOW).sim(OF_TASKS),
    draw: |draw| Action::ClientCrash {
        client: draw_client(draw, Client::draw),
        after_ms: draw.rng.random_range(AFTER_MS),
    },
    ..Definition::BASE
};

pub(super) const ZOMBIE_CLIENT: Definition = Definition {
    name: "zombie-client",
    about: "pauses a client in the middle of an operation, and resumes it after a new client has \
            replaced it",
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
/// A replacement completes an operation within this time, if the cluster is available.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(5);
const LAST_MEASUREMENT_WITHIN: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

fn draw_client(draw: &mut Draw, without_group: fn(&mut ChaCha8Rng) -> Client) -> Client {
    if draw.coordinators.contains(&Target::GroupCoordinator) {
        Client::draw_in_group(&mut draw.rng)
    } else {
        without_group(&mut draw.rng)
    }
}

#[async_trait]
impl Behavior for ClientCrash {
    fn describe(&self) -> String {
        format!("{}, {} ms into an operation", self.client, self.after_ms)
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        resolution.record("client", self.client);
        Some(Box::new(ClientEffect {
            tag: resolution.tag.to_owned(),
            client: self.client,
            fault: ClientFault::Crash,
            after_ms: self.after_ms,
            first_measured: OnceLock::new(),
        }))
    }
}

#[async_trait]
impl Behavior for ZombieClient {
    fn describe(&self) -> String {
        format!("{}, {} ms into an operation", self.client, self.after_ms)
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        resolution.record("client", self.client);
        Some(Box::new(ClientEffect {
            tag: resolution.tag.to_owned(),
            client: self.client,
            fault: ClientFault::Freeze,
            after_ms: self.after_ms,
            first_measured: OnceLock::new(),
        }))
    }
}

struct ClientEffect {
    tag: String,
    client: Client,
    fault: ClientFault,
    after_ms: u32,
    first_measured: OnceLock<Instant>,
}

impl ClientEffect {
    fn clients<'a>(&self, context: &'a Context) -> Result<&'a Arc<dyn ClientControl>, Failure> {
        let no_clients =
            || Failure::NoTarget("this workload does not support client faults".to_owned());
        context.clients.as_ref().ok_or_else(no_clients)
    }

    async fn struck(&self, context: &Context) -> Option<FaultedClient> {
        let clients = context.clients.as_ref()?;
        clients.struck(&self.tag).await
    }
}

fn startup_time(context: &Context) -> Duration {
    let clients = context.clients.as_ref();
    clients.map_or(Duration::ZERO, |it| it.startup_time())
}

#[async_trait]
impl Effect for ClientEffect {
    fn extra_healing_time(&self, context: &Context) -> Duration {
        startup_time(context) + LAST_MEASUREMENT_WITHIN
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let clients = self.clients(context)?;
        let strike = clients.strike(&self.tag, self.client, self.fault, self.after_ms);
        match strike.await {
            Ok(true) => Ok(()),
            Ok(false) => {
                let why = format!("no {} was in an operation", self.client);
                Err(Failure::NoTarget(why))
            }
            Err(why) => Err(Failure::Measured(why)),
        }
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let Some(struck) = self.struck(context).await else {
            return Err(Failure::Measured("no client was affected".to_owned()));
        };
        let client = struck.client.to_string();
        let process = match (self.fault, struck.state) {
            (ClientFault::Crash, NodeState::Stopped { .. }) => "killed",
            (ClientFault::Freeze, NodeState::Paused) => "frozen",
            (_, state) => return Err(Failure::Measured(format!("{client} is {state:?}"))),
        };
        if struck.answered {
            // The operation had already completed, and its result arrived late.
            return Err(Failure::NoTarget(format!(
                "{client} had just finished its operation"
            )));
        }
        Ok(json!({"client": client, "process": process, "operation": "cut off"}))
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        if self.fault == ClientFault::Crash {
            return Ok(());
        }
        let latest = Instant::now() + REPLACEMENT_TIMEOUT;
        while let Some(struck) = self.struck(context).await
            && struck.successes == 0
            && Instant::now() < latest
        {
            sleep(POLL_INTERVAL).await;
        }
        let Some(clients) = &context.clients else {
            return Ok(());
        };
        let released = clients.release(&self.tag).await;
        released.map_err(Failure::Measured)
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        let Some(struck) = self.struck(context).await else {
            return Ok(json!({"client": "none"}));
        };
        let client = struck.client;
        let mut measured =
            json!({"successors-operations": struck.successes, "its-own-ended": struck.answered});
        let waited = self.first_measured.get_or_init(Instant::now).elapsed();
        let limit = context.cluster.healing_limit() + startup_time(context);
        let has_ended = self.fault == ClientFault::Crash || struck.answered;
        let is_served = struck.successes > 0 && has_ended;
        if is_served || !self.clients(context)?.are_processes() {
            return Ok(measured);
        }
        if waited >= limit {
            measured["unserved"] = json!(client.to_string());
            return Ok(measured);
        }
        let why = format!("{client} or its replacement has not completed an operation yet");
        Err(Failure::Measured(why))
    }
}
