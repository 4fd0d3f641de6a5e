//! Failures that no client's operation shows: those of the test bed, and brokers that exited or did
//! not come back. Each is recorded as an observation, from which the checker concludes.
//!
//! Deliberately absent: the exit of a broker that a fault or its healing started again before
//! anybody looked.

use std::time::Duration;

use checker::history::observation::{BROKER_EXIT, BROKER_UNAVAILABLE, TESTBED_FAILURE};
use nemesis::NodeState;
use serde_json::json;

use super::phases::Run;

const RESPONSE_WITHIN: Duration = Duration::from_secs(5);

impl Run<'_> {
    pub(super) fn testbed_failed(&mut self, why: String) {
        self.opening.recorded();
        self.recorder.observe(TESTBED_FAILURE, &why);
        self.failures.testbed.push(why);
    }

    /// Records that a broker did not come back, and shows the end of its log where a driver has it.
    pub(super) async fn broker_unavailable(&mut self, broker: Option<u32>, what: String) {
        to_stderr!("{what}");
        if let (Some(driven), Some(id)) = (&self.site.driven, broker) {
            to_stderr!(
                "broker {id}: {}",
                driven.log_tail(nemesis::NodeId(id)).await
            );
        }
        let details = json!({"broker": broker});
        self.recorder
            .observe_with(BROKER_UNAVAILABLE, what, details);
        self.failures.unavailable = true;
        self.nothing_to_read |= self
            .site
            .brokers
            .views(None, RESPONSE_WITHIN)
            .await
            .is_empty();
    }

    /// Looks for brokers that have exited, at a time when all must run. They are recorded and
    /// started again, so that the run still shows whether they lost anything. Returns whether there
    /// were any.
    pub(super) async fn look_for_exits(&mut self) -> bool {
        let Some(runtime) = self.site.runtime.clone() else {
            return false;
        };
        // A broker may be down because a fault could not be healed, or is known to be down.
        if !self.failures.testbed.is_empty() || self.failures.unavailable {
            return false;
        }
        let known = self.failures.exits.len();
        for node in runtime.nodes() {
            // A broker whose state cannot be read is found by the wait for recovery.
            let Ok(NodeState::Stopped { code }) = runtime.state(node).await else {
                continue;
            };
            let how = code.map_or(String::new(), |code| format!(" (exit code {code})"));
            let what = format!("broker {node} ended by itself{how}, while no fault was at work");
            to_stderr!("{what}; it is started again");
            let details = json!({"broker": node.0});
            self.recorder.observe_with(BROKER_EXIT, &what, details);
            self.failures.exits.push(what);
            if let Err(error) = runtime.start(node).await {
                to_stderr!("broker {node} cannot be started again: {error}");
            }
        }
        self.failures.exits.len() > known
    }
}
