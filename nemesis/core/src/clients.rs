//! Workload clients as fault targets, identified by role and number. Each client has a slot, in
//! which a replacement starts when the client is killed or frozen.
//!
//! The workload implements [`ClientControl`] to inject these faults.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

pub use crate::client::{Client, NoClient};
use crate::cluster::Cluster;
use crate::node::{NodeState, ProcessCommand};

/// A fault that interrupts a client in the middle of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientFault {
    /// The client is killed without closing anything.
    Crash,
    /// The client is frozen until it is released.
    Freeze,
}

/// The current state of a client that was killed or frozen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultedClient {
    /// The client.
    pub client: Client,
    /// The state of its process.
    pub state: NodeState,
    /// Whether the interrupted operation has completed since.
    pub answered: bool,
    /// The number of successful operations by its replacements.
    pub successes: u64,
}

/// Kills, freezes and resumes the workload's clients.
#[async_trait]
pub trait ClientControl: Send + Sync {
    /// Kills or freezes a client `after_ms` into an operation, or sooner if none lasts that long. A
    /// replacement starts immediately. Returns false if the client began no operation for several
    /// seconds, or if no client has that role.
    ///
    /// # Errors
    /// If its process cannot be killed or frozen.
    async fn strike(
        &self,
        tag: &str,
        client: Client,
        fault: ClientFault,
        after_ms: u32,
    ) -> Result<bool, String>;

    /// Resumes the client that was frozen under this tag, if any.
    ///
    /// # Errors
    /// If the kernel refuses.
    async fn release(&self, tag: &str) -> Result<(), String>;

    /// Returns the client that was killed or frozen under this tag.
    async fn struck(&self, tag: &str) -> Option<FaultedClient>;

    /// The time that a replacement may need to start, such as a JVM's.
    fn startup_time(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether a replacement takes time to start, so that the next fault waits for its success.
    fn are_processes(&self) -> bool {
        true
    }

    /// The user's application, if the run has one.
    fn application(&self) -> Option<&dyn ApplicationControl> {
        None
    }
}

/// Signals and restarts the user's application, with all its processes.
#[async_trait]
pub trait ApplicationControl: Send + Sync {
    /// Returns when the command has taken effect. It must be idempotent.
    ///
    /// # Errors
    /// If the kernel refuses.
    async fn apply(&self, command: ProcessCommand) -> Result<(), String>;

    /// The state of its processes; `None` once it has ended by itself.
    fn state(&self) -> Option<NodeState>;

    /// Returns why signals to its processes would not reach the program that does its work, as
    /// with `docker run`. A fault is then skipped.
    async fn why_out_of_reach(&self) -> Option<String> {
        None
    }

    /// If it has several instances, the one for the next fault, counted from 1.
    fn next_instance(&self) -> Option<u32> {
        None
    }

    /// The control of one of several instances.
    fn instance(&self, _number: u32) -> Option<&dyn ApplicationControl> {
        None
    }

    /// Waits for a limited time until it works on all its input again. Returns whether it does, or
    /// `None` if its work cannot be seen.
    async fn await_output(&self) -> Option<bool> {
        None
    }

    /// The services on which it depends, such as its database, as a cluster without brokers. Its
    /// own instances are services there too, so that links to them can be cut and measured.
    fn services(&self) -> Option<Arc<dyn Cluster>> {
        None
    }

    /// How long such waits have taken so far. The rest of the schedule is postponed by as much.
    fn time_awaited(&self) -> Duration {
        Duration::ZERO
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_names_parse_and_numbers_wrap_around() {
        let all = [
            Client::Producer { number: 0 },
            Client::Consumer { number: 1 },
            Client::Producer { number: 10 },
            Client::Producer { number: 2 },
        ];
        for client in all {
            assert_eq!(client.to_string().parse(), Ok(client));
        }
        for foreign in ["harness", "producer", "producer-x", "sampler-1", ""] {
            assert_eq!(foreign.parse::<Client>(), Err(NoClient), "{foreign}");
        }
        let producer = |number| Client::Producer { number }.among(all);
        assert_eq!(producer(2), Some(Client::Producer { number: 10 }));
        assert_eq!(producer(4), Some(Client::Producer { number: 2 }));
        let consumer = Client::Consumer { number: 7 };
        assert_eq!(consumer.among(all), Some(Client::Consumer { number: 1 }));
        assert_eq!(consumer.among(all.into_iter().take(1)), None);
    }
}
