//! Stores what an engineer would ask the cluster after a failure. The verdict is not known until
//! the cluster is gone, so every run does that.

use std::sync::Arc;
use std::time::Duration;

use checker_history::observation::{CLUSTER_STATE, COORDINATOR_RECORDS, LOG_BATCHES};
use checker_history::requests::Requests;
use harness_kafka::kafka::Inspector;
use harness_kafka::kafka::requests::RequestLog;
use harness_workload::workloads::CLIENT_COMMAND;
use nemesis_core::NodeState;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::Run;
use crate::coordinators::{self, Changes};
use crate::flags;
use crate::shutdown::Shutdown;

/// A broker may respond to Metadata, and let each further request wait for its timeout.
const WITHIN: Duration = Duration::from_secs(30);
/// A hunt stops its last run, and still needs its evidence to recognise a known bug.
const AFTER_INTERRUPT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    /// The final restart may cure a stall, and destroy its evidence.
    BeforeRestart,
    AfterRestart,
}

impl Run<'_> {
    /// Records the coordinators' moves until the result is dropped.
    pub(super) fn follow_coordinators(&self) -> JoinSet<()> {
        let mut task = JoinSet::new();
        let topics = coordinators::topics_of(&self.workload);
        if !self.config.is_simulated() && !topics.is_empty() {
            let brokers = &self.testbed.direct;
            let changes = Changes::recorded_by(self.session.recorder.clone());
            task.spawn(changes.follow(brokers.outside_run(&brokers.ids()), topics));
        }
        task
    }

    pub(super) async fn inspect(&self, occasion: Occasion) {
        if self.is_aborted() {
            return;
        }
        let interrupted = async {
            self.session.shutdown.reached(Shutdown::Graceful).await;
            sleep(AFTER_INTERRUPT).await;
        };
        tokio::select! {
            biased;
            () = Box::pin(self.record_inspection(occasion)) => {}
            () = interrupted => {}
            () = self.session.shutdown.reached(Shutdown::Abort) => {}
            () = sleep(WITHIN) => {}
        }
    }

    async fn record_inspection(&self, occasion: Occasion) {
        let inspector = Inspector::of(&self.testbed.direct).await;
        let recorder = &self.session.recorder;
        let topics = Vec::from_iter(self.topics.iter().map(|clients| clients.topic.to_string()));
        let is_of_run = |name: &str| self.is_of_run(name);

        let mut state = inspector.state(&topics, &is_of_run).await;
        state["after-restart"] = json!(occasion == Occasion::AfterRestart);
        state["stopped-services"] = json!(self.stopped_services().await);
        recorder.observe_with(CLUSTER_STATE, "the brokers reported their state", state);
        if occasion == Occasion::AfterRestart {
            return;
        }

        for topic in topics.iter().filter(|_| self.needs_batches()) {
            for log in inspector.batches(topic).await {
                recorder.observe_with(LOG_BATCHES, "a leader's log was read", log);
            }
        }
        // The internal topics of an external cluster hold the records of others.
        if self.config.is_external() {
            return;
        }
        for topic in coordinators::topics_of(&self.workload) {
            let reading = inspector.coordinator_records(topic, &is_of_run, recorder.elapsed());
            for log in reading.await {
                recorder.observe_with(COORDINATOR_RECORDS, "a coordinator's log was read", log);
            }
        }
    }

    /// Whether a group or a transactional id is this run's. An application chooses its own names.
    fn is_of_run(&self, name: &str) -> bool {
        let has_own_cluster = self.workload.command().is_some() && !self.config.is_external();
        let mut topics = self.topics.iter();
        has_own_cluster || topics.any(|clients| name.starts_with(&**clients.stem()))
    }

    /// Reading the logs once more is worth its time only where markers or sequence numbers may
    /// decide an incident.
    fn needs_batches(&self) -> bool {
        let has_library = self.workload.text(&CLIENT_COMMAND).is_some();
        let is_own_topic = self.workload.existing_topic().is_none();
        is_own_topic
            && (self.workload.get(&flags::TRANSACTIONS) || has_library || self.violations.has_any())
    }

    async fn stopped_services(&self) -> Vec<String> {
        let mut names = Vec::new();
        let Some(runtime) = &self.testbed.runtime else {
            return names;
        };
        // The others may be a user interface or an exporter, which no broker needs.
        for service in runtime.services().into_iter().filter(|it| it.is_drawn) {
            // A service that only sets something up ends by design.
            if let Ok(NodeState::Stopped { code }) = runtime.state(service.node).await
                && code != Some(0)
            {
                names.push(service.name);
            }
        }
        names
    }

    /// The run's part of a log of requests, on the history's clock.
    pub(super) fn requests_in(&self, log: &RequestLog) -> Arc<Requests> {
        let now = Instant::now();
        let origin = now.checked_sub(self.session.recorder.elapsed());
        let (brokers, direct) = (&self.testbed.brokers, &self.testbed.direct);
        let node_at = |address: &str| {
            let mut known = brokers.addresses().chain(direct.addresses());
            known.find_map(|(node, known)| (known == address).then_some(node))
        };
        Arc::new(log.since(origin.unwrap_or(now), node_at, |id| direct.known_node(id)))
    }
}
