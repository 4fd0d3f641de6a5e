//! Clients that crash, or stand still while others take their place.
//!
//! It bites when a client was stopped in the middle of an operation and its process is gone, or
//! frozen. A frozen one is let go when a successor has done something, so that it is a zombie: what
//! it had under way comes after that. All is over when a successor has done something and the
//! zombie's operation has come to its end, whatever that is.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{Context, Effect, Failure, Measured};
use crate::clients::{Blow, Client, Clientele, Struck};
use crate::cluster::NodeState;
use crate::node::NodeId;

/// A successor does something within this time, unless the cluster does not serve it.
const SUCCESSOR_WITHIN: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(20);

pub(super) struct Strike {
    pub tag: String,
    pub client: Client,
    pub blow: Blow,
    pub after_ms: u32,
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
