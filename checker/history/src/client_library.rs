//! What a history records about a client library under test, which works beside the test bed's own
//! clients.

use std::collections::BTreeSet;

use crate::transactions::UNANSWERED;
use crate::{FaultStage, History, Op, Process};

/// The observation whose message is the library's name.
pub const LIBRARY_NAME: &str = "library-name";
/// The observation that a `process` is a client of the library.
pub const LIBRARY_PROCESS: &str = "library-process";
/// A `client` of the library exited by itself.
pub const CLIENT_FAILED: &str = "client-failed";
/// A `client` of the library, or its group, did not work again after the faults.
pub const CLIENT_STALLED: &str = "client-stalled";
/// The field of a stall that says whether the test bed's own clients worked meanwhile.
pub const CLUSTER_WORKED: &str = "cluster-worked";
/// The field of a stall with the time of the client's last success, in ns.
pub const LAST_SUCCESS: &str = "last-success";
/// The value of `unanswered` if a client cannot tell which of its requests got no response.
pub const UNKNOWN: &str = "unknown";

/// The processes that are clients of the library.
#[derive(Debug)]
pub struct LibraryProcesses<'h> {
    history: &'h History,
    numbers: BTreeSet<i64>,
}

impl<'h> LibraryProcesses<'h> {
    /// `None` if no library is under test.
    #[must_use]
    pub fn of(history: &'h History) -> Option<Self> {
        let observed = history.observed(LIBRARY_PROCESS);
        let numbers = BTreeSet::from_iter(observed.filter_map(|one| one.value["process"].as_i64()));
        (!numbers.is_empty()).then_some(Self { history, numbers })
    }

    /// Whether the library executed this operation.
    #[must_use]
    pub fn executed(&self, op: &Op) -> bool {
        let process = self.history.process(op.process);
        matches!(process, Process::Client(number) if self.numbers.contains(&number))
    }
}

/// Whether an operation met a fault, and its client cannot tell if all its requests got a response.
#[must_use]
pub fn may_have_retried(history: &History, op: &Op) -> bool {
    let unanswered = history
        .detail(op)
        .and_then(|detail| detail.other.get(UNANSWERED));
    if unanswered.is_none_or(|value| value != UNKNOWN) {
        return false;
    }
    let mut in_effect = Vec::new();
    for step in &history.nemesis {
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
