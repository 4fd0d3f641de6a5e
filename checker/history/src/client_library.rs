//! What a history records about a client library under test, which works beside the test bed's own
//! clients.

use std::collections::BTreeSet;

use crate::transactions::UNANSWERED;
use crate::{FaultStage, History, Op, Process};

/// The setting that declares the brokers correct, unless a trusted client sees them fail.
pub const TRUSTED_BROKERS: &str = "trusted-brokers";
/// The observation whose message is the library's name.
pub const LIBRARY_NAME: &str = "library-name";
/// The observation that a `process` is a client of the library.
pub const LIBRARY_PROCESS: &str = "library-process";
/// A `client` of the library reported an error with this `code` as fatal, and was replaced.
pub const LIBRARY_FATAL_ERROR: &str = "library-fatal-error";
/// A `client` of the library exited by itself.
pub const CLIENT_FAILED: &str = "client-failed";
/// A `client` of the library, or its group, did not work again after the faults.
pub const CLIENT_STALLED: &str = "client-stalled";
/// The field of a stall that says whether the test bed's own clients worked meanwhile.
pub const CLUSTER_WORKED: &str = "cluster-worked";
/// The field of a stall that says whether the client has a group or a transactional id.
pub const USES_COORDINATOR: &str = "uses-coordinator";
/// The field of a stall with the time of the client's last success, in ns.
pub const LAST_SUCCESS: &str = "last-success";
/// The value of `unanswered` if a client cannot tell which of its requests got no response.
pub const UNKNOWN: &str = "unknown";
/// No client gives up on a request and repeats it sooner: the default of `retry.backoff.ms`.
const RETRY_NS: i64 = 100_000_000;

/// The processes that are clients of the library.
#[derive(Debug)]
pub struct LibraryProcesses<'h> {
    history: &'h History,
    numbers: BTreeSet<i64>,
}

impl<'h> LibraryProcesses<'h> {
    /// `None` if no library is under test.
    pub fn of(history: &'h History) -> Option<Self> {
        let observed = history.observed(LIBRARY_PROCESS);
        let numbers = BTreeSet::from_iter(observed.filter_map(|one| one.value["process"].as_i64()));
        (!numbers.is_empty()).then_some(Self { history, numbers })
    }

    /// Whether the library executed this operation.
    pub fn executed(&self, op: &Op) -> bool {
        let process = self.history.process(op.process);
        matches!(process, Process::Client(number) if self.numbers.contains(&number))
    }
}

/// Whether a fault may have left a request of this operation in transit, if its client cannot tell.
pub fn may_have_retried(history: &History, op: &Op) -> bool {
    let unanswered = history
        .detail(op)
        .and_then(|detail| detail.other.get(UNANSWERED));
    if unanswered.is_none_or(|value| value != UNKNOWN) {
        return false;
    }
    let is_slow = op.completed.time.saturating_sub(op.invoked.time) >= RETRY_NS;
    let can_hold_back = |fault: &str| match fault {
        "client-crash" | "zombie-client" => false,
        // It closes the connection at once.
        "delay-request" => true,
        _ => is_slow,
    };
    let mut in_effect = Vec::new();
    for step in history
        .nemesis
        .iter()
        .filter(|step| can_hold_back(&step.fault))
    {
        match step.step {
            FaultStage::Asked if step.at.seq < op.completed.seq => in_effect.push(&step.id),
            FaultStage::Verified | FaultStage::Skipped if step.at.seq < op.invoked.seq => {
                in_effect.retain(|id| **id != step.id);
            }
            _ => {}
        }
    }
    !in_effect.is_empty()
}
