//! What the run loop needs from a cluster beyond the Kafka protocol. This trait is the list of the
//! differences between a real run and a simulated one.

use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use harness_base::containers::Deployment;
use harness_base::history::Recorder;
use harness_base::note::Note;
use harness_cluster::runtime::sim::Ended;
use harness_workload::traffic::Clients;
use harness_workload::workloads::Activity;
use nemesis_core::{Cluster, Journal, NodeId, Schedule};
use serde_json::Value as Json;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::audit::Topics;
use crate::testbed::Topic;

/// Becomes true when a background task is to end.
pub(crate) type Stop = watch::Receiver<bool>;

#[async_trait(?Send)]
pub(crate) trait Backend {
    /// The nodes that faults can reach; `None` if only the brokers' addresses are known.
    fn cluster(&self) -> Option<Arc<dyn Cluster>>;

    /// Where faults are written down, so that they can be healed if the harness is killed.
    fn journal(&self) -> Option<Arc<Journal>> {
        None
    }

    /// The run's folder, if it has one while it runs.
    fn folder(&self) -> Option<&Path> {
        None
    }

    /// The number in every payload that distinguishes this run's messages from another's.
    fn identity(&self) -> u64;

    /// Prepares the nodes for the schedule's faults, when they are ready and no client runs yet.
    async fn prepare_nodes(&self, _: &Schedule) -> anyhow::Result<()> {
        Ok(())
    }

    /// Names the run's topics, and journals them on an external cluster.
    fn claim_topics(&self) -> anyhow::Result<Vec<String>>;

    /// Notes that the run has created a topic under the application's own name, outside its claim.
    fn note_application_topic(&self, _name: &str) {}

    /// The containers of the user's application, if its file names any. None exists yet.
    async fn deploy_application(&self) -> anyhow::Result<Option<Arc<dyn Deployment>>> {
        Ok(None)
    }

    /// Replaces planned settings by those that the cluster reports for `topic`. Returns notes on
    /// what it did not apply.
    async fn query_settings(&self, _settings: &mut Json, _topic: &Topic) -> Vec<Note> {
        Vec::new()
    }

    /// Starts a task that runs from setup to teardown.
    fn spawn_background(&self, recorder: &Recorder, stop: Stop) -> JoinHandle<()>;

    /// Adds activities of its own to those of the workload.
    fn add_activities(&self, _activities: &mut Vec<Box<dyn Activity>>) {}

    /// Starts faults that wait for events inside a broker, which only a simulation can see.
    fn spawn_ambush(&self, _: &Clients, _start: Instant, _: Stop) -> Option<JoinHandle<()>> {
        None
    }

    /// Gives the network and the disks of a simulation another seed.
    fn reseed(&self, _seed: u64) {}

    /// Every unexpected exit so far, even of a broker that a fault has restarted since. Processes
    /// keep no such list.
    fn crashes(&self) -> Vec<Ended> {
        Vec::new()
    }

    /// Whether [`Backend::restart_all`] is possible.
    fn can_restart(&self) -> bool;

    /// Kills all brokers at once, and starts them again.
    async fn restart_all(&self) -> anyhow::Result<()>;

    /// Whether [`Backend::read_log`] is possible.
    fn can_audit(&self) -> bool;

    /// Reads a stopped broker's log from its disk, as the value of an `audit` operation.
    async fn read_log(&self, node: NodeId, topics: &Topics) -> anyhow::Result<String>;
}
