//! Stores what an engineer would ask the cluster after a failure. The verdict is not known until
//! the cluster is gone, so every run does that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use checker_history::observation::{
    CLUSTER_STATE, COORDINATOR_RECORDS, LOG_BATCHES, REPLICA_EPOCHS,
};
use checker_history::requests::Requests;
use harness_kafka::kafka::requests::RequestLog;
use harness_kafka::kafka::{CoordinatorRecords, FollowedTopic, Inspector, IsOfRun};
use harness_workload::workloads::CLIENT_COMMAND;
use nemesis_core::NodeState;
use serde_json::json;
use tokio::sync::Mutex;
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

/// The logs that are read while the clients run.
#[derive(Default)]
pub(super) struct Followers {
    tasks: JoinSet<()>,
    /// By name. Its task holds each topic until it is aborted.
    topics: BTreeMap<String, Arc<Mutex<FollowedTopic>>>,
}

impl Run<'_> {
    /// A simulation reads its logs only at the end: further requests would change what its seed
    /// does, and one that fails can be repeated.
    pub(super) fn follow_logs(&mut self) {
        if self.config.is_simulated() {
            return;
        }
        for (name, topic) in self.topics_to_read() {
            let topic = Arc::new(Mutex::new(topic));
            self.followers.topics.insert(name, topic.clone());
            let direct = &self.testbed.direct;
            let brokers = direct.outside_run(&direct.ids());
            let recorder = self.session.recorder.clone();
            let note = move |logs| {
                recorder.observe_with(REPLICA_EPOCHS, "a partition has a new leader epoch", logs);
            };
            self.followers.tasks.spawn(async move {
                Inspector::follow(&brokers, &mut *topic.lock().await, note).await;
            });
        }
    }

    fn topics_to_read(&self) -> Vec<(String, FollowedTopic)> {
        let mut topics = Vec::new();
        if self.workload.existing_topic().is_none() {
            let names = self.topics.iter().map(|clients| &*clients.topic);
            topics.extend(names.map(|name| (name.to_owned(), FollowedTopic::of_run(name))));
        }
        // The internal topics of an external cluster hold the records of others.
        if !self.config.is_external() {
            for name in coordinators::topics_of(&self.workload) {
                let elapsed = self.session.recorder.elapsed();
                let records = CoordinatorRecords::new(self.is_of_run(), elapsed);
                let topic = FollowedTopic::of_coordinators(name, records);
                topics.push((name.to_owned(), topic));
            }
        }
        topics
    }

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

    pub(super) async fn inspect(&mut self, occasion: Occasion) {
        self.followers.tasks.abort_all();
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

        let mut state = inspector.state(&topics, &*self.is_of_run()).await;
        state["after-restart"] = json!(occasion == Occasion::AfterRestart);
        state["stopped-services"] = json!(self.stopped_services().await);
        recorder.observe_with(CLUSTER_STATE, "the brokers reported their state", state);
        if occasion == Occasion::AfterRestart {
            return;
        }

        for (name, unread) in self.topics_to_read() {
            let (kind, message) = match unread.is_internal() {
                true => (COORDINATOR_RECORDS, "a coordinator's log was read"),
                false if self.needs_batches() => (LOG_BATCHES, "a leader's log was read"),
                false => continue,
            };
            let followed = self.followers.topics.get(&name).cloned();
            let topic = followed.unwrap_or_else(|| Arc::new(Mutex::new(unread)));
            let mut topic = topic.lock().await;
            inspector.read_to_end(&mut topic).await;
            for log in topic.observations() {
                recorder.observe_with(kind, message, log);
            }
        }
    }

    /// An application chooses its own names.
    fn is_of_run(&self) -> IsOfRun {
        let has_own_cluster = self.workload.command().is_some() && !self.config.is_external();
        let stems = Vec::from_iter(self.topics.iter().map(|clients| clients.stem().clone()));
        Arc::new(move |name| has_own_cluster || stems.iter().any(|stem| name.starts_with(&**stem)))
    }

    /// The batches are worth their place in the history only where markers or sequence numbers may
    /// decide an incident.
    fn needs_batches(&self) -> bool {
        let has_library = self.workload.text(&CLIENT_COMMAND).is_some();
        self.workload.get(&flags::TRANSACTIONS) || has_library || self.violations.has_any()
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
