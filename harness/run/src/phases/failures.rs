//! Failures that no client operation shows: those of the test bed, and brokers that exited or did
//! not come back. Each is recorded as an observation, from which the checker concludes.
//!
//! On an external cluster an exit goes unnoticed if a fault restarts the broker first.

use std::time::Duration;

use checker_history::observation::{BROKER_EXIT, TESTBED_FAILURE};
use harness_base::history::{Proof, Stall};
use harness_base::note;
use harness_cluster::runtime::driver::NodeEvent;
use nemesis_core::{Cluster, NodeId, NodeState};
use serde_json::json;

use super::Run;
use super::exits::with_exit_code;
use crate::event::Event;
use crate::hints;

/// The name of a failed recovery among the summary's violations.
pub(super) const NOT_RECOVERED: &str = "not-whole";
const RESPONSE_WITHIN: Duration = Duration::from_secs(5);

impl Run<'_> {
    pub(super) fn testbed_failed(&mut self, why: String) {
        self.session.config_event.recorded();
        if !self.is_explained_by_a_crash(&why) {
            self.session.recorder.observe(TESTBED_FAILURE, &why);
            self.summary.testbed_failures.push(why);
        }
    }

    /// What fails after a broker has crashed is no failure of the test bed, and is only noted.
    pub(super) fn is_explained_by_a_crash(&mut self, why: &str) -> bool {
        self.record_crashes();
        if !self.crashes.is_empty() {
            self.record_note(note::Kind::FailureDetail, why);
        }
        !self.crashes.is_empty()
    }

    /// Records the crashes that the backend has seen since the last call.
    pub(super) fn record_crashes(&mut self) {
        self.summary.exits.extend(self.exits.take_unsummarised());
        for crash in self.backend.crashes() {
            if self.crashes.contains(&crash) {
                continue;
            }
            let (node, why) = (crash.node.0, &crash.why);
            let (how, list) = match crash.panicked {
                true => ("failed an assertion", &mut self.summary.panics),
                false => ("exited unexpectedly", &mut self.summary.exits),
            };
            list.push(format!("broker {node}: {why}"));
            let what = format!("broker {node} {how}: {why}");
            self.emit(Event::BrokerFailed(&what));
            let details = json!({"broker": node, "assertion": crash.panicked});
            let recorder = &self.session.recorder;
            recorder.observe_with(BROKER_EXIT, what, details);
            self.crashes.push(crash);
        }
    }

    pub(super) fn not_recovered(&mut self, proof: Proof) {
        self.summary
            .violated(NOT_RECOVERED, proof.symptom().to_owned());
        self.session
            .recorder
            .stall(Stall::Recovery, proof, json!({}));
    }

    /// Records a request that got no response in time. If the run stalls, a longer response limit
    /// may be what it needs.
    pub(super) fn record_unanswered_request(&self) {
        if let Some(expired) = self.limits().take_unanswered_request() {
            self.session.config_event.recorded();
            self.session.recorder.limit_expired(&expired);
        }
    }

    /// Looks for a dead agent, proxy or disk, which would look like a stall of the cluster.
    pub(super) async fn examine_testbed(&mut self) {
        let Some(runtime) = self
            .testbed
            .runtime
            .as_ref()
            .filter(|_| !self.is_interrupted())
        else {
            return;
        };
        for why in runtime.own_failures().await {
            self.testbed_failed(why);
        }
    }

    /// Records that a broker did not come back, and reports the end of its log.
    pub(super) async fn broker_unavailable(&mut self, broker: Option<u32>, proof: Proof) {
        self.emit(Event::BrokerFailed(&proof.to_string()));
        if let Some(id) = broker {
            self.report_log_tail(id).await;
        }
        let recorder = &self.session.recorder;
        recorder.stall(Stall::Broker, proof, json!({"broker": broker}));
        self.unavailable = true;
        let views = self.testbed.brokers.views(None, RESPONSE_WITHIN).await;
        self.nothing_to_read |= views.is_empty();
    }

    /// Prints the end of a broker's log, and notes the cause of its absence if that shows one.
    async fn report_log_tail(&self, id: u32) {
        let tail = match (&self.testbed.driven, &self.testbed.runtime) {
            (Some(driven), _) => driven.log_tail(NodeId(id)).await,
            (None, Some(runtime)) => runtime.log_tail_of(NodeId(id)),
            (None, None) => return,
        };
        notice!("broker {id}: {tail}");
        if let Some(note) = hints::of_failed_start(id, &tail) {
            self.record_note(note::Kind::CrashLoopGuard, note);
        }
    }

    /// Records brokers that are down when all should run, and starts them again, so that the run
    /// still shows whether they lost anything. Returns whether there were any.
    pub(super) async fn restart_exited(&mut self) -> bool {
        self.record_crashes();
        self.record_node_events().await;
        // After a failure, a broker may be down because a fault could not be healed.
        let must_run = self.summary.testbed_failures.is_empty() && !self.unavailable;
        let Some(cluster) = self.backend.cluster().filter(|_| must_run) else {
            return false;
        };
        let mut any = false;
        for node in cluster.nodes() {
            // The wait for recovery finds a broker whose state cannot be read.
            let Ok(NodeState::Stopped { code }) = cluster.state(node).await else {
                continue;
            };
            any = true;
            if self.is_exit_unrecorded(&*cluster, node).await {
                let how = with_exit_code(code);
                let what = format!("{node:#} exited unexpectedly{how}, and was found down");
                self.emit(Event::BrokerFailed(&format!("{what}; restarting it")));
                let recorder = &self.session.recorder;
                recorder.observe_with(BROKER_EXIT, &what, json!({"broker": node.0}));
                self.summary.exits.push(what);
            }
            if let Err(error) = cluster.start(node).await {
                let what = format!("{node:#} cannot be restarted: {error}");
                self.emit(Event::BrokerFailed(&what));
            }
        }
        any
    }

    async fn is_exit_unrecorded(&self, cluster: &dyn Cluster, node: NodeId) -> bool {
        let Some(exits) = self.testbed.runtime.as_ref().and_then(|it| it.exits()) else {
            return self.crashes.iter().all(|crash| crash.node != node);
        };
        match exits.last(node).await {
            Some(exit) => !exit.is_expected && self.exits.claim(&exit),
            // It may have been started again meanwhile, after an expected exit.
            None => matches!(cluster.state(node).await, Ok(NodeState::Stopped { .. })),
        }
    }

    /// Records what the platform of an external cluster has done to its nodes.
    async fn record_node_events(&mut self) {
        let Some(driven) = &self.testbed.driven else {
            return;
        };
        for event in driven.settle().await {
            match event {
                NodeEvent::Note(sentence) => self.record_note(note::Kind::Occurrence, sentence),
                NodeEvent::TestbedFailure(why) => self.testbed_failed(why),
                NodeEvent::Exit { node, what } => {
                    self.emit(Event::BrokerFailed(&what));
                    let recorder = &self.session.recorder;
                    recorder.observe_with(BROKER_EXIT, &what, json!({"broker": node.0}));
                    self.summary.exits.push(what);
                }
            }
        }
    }
}
