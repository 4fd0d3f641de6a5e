//! A fault as `verdict.json` has it.

use checker_analysis::facts::acknowledged;
use checker_analysis::timeline::Fault;
use checker_history::{History, Moment, Op, RunKind};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

/// One fault, from its observed effect to its verified healing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct FaultWindow {
    /// The id of this fault instance.
    pub id: String,
    /// Kind: `partition`, `kill`, ...
    pub fault: String,
    /// Targets as the nemesis wrote them.
    pub targets: Json,
    /// When it was requested, in ns.
    pub asked: Option<i64>,
    /// When its effect was observed, in ns.
    pub effective: Option<i64>,
    /// When it was healed, in ns.
    pub healed: Option<i64>,
    /// When its healing was verified, in ns.
    pub verified: Option<i64>,
    /// Whether it was aimed at a leader.
    pub aimed_at_leader: bool,
    /// Leader-epoch changes from its effect until shortly after its healing.
    pub leader_changes: u64,
    /// Acknowledged messages of sends invoked inside the window.
    pub acknowledged: u64,
}

impl FaultWindow {
    pub(crate) fn list(history: &History, faults: &[Fault]) -> Vec<Self> {
        let mut windows: Vec<Self> = faults.iter().map(Self::of).collect();
        for op in history.data_ops() {
            let mut count = None;
            for (fault, window) in faults.iter().zip(&mut windows) {
                let has_ceased = fault.over().is_some_and(|over| over.seq < op.invoked.seq);
                if fault.in_force(op.invoked.seq) && !has_ceased {
                    window.acknowledged +=
                        *count.get_or_insert_with(|| acknowledged_in(history, op));
                }
            }
        }
        windows
    }

    fn of(fault: &Fault) -> Self {
        Self {
            id: fault.id.clone(),
            fault: fault.kind.clone(),
            targets: fault.targets.clone(),
            asked: fault.asked.and_then(Moment::ns),
            effective: fault.effective.and_then(Moment::ns),
            healed: fault.healed.and_then(Moment::ns),
            verified: fault.verified.and_then(Moment::ns),
            aimed_at_leader: fault.aimed_at_leader,
            leader_changes: fault.leader_changes,
            acknowledged: 0,
        }
    }

    /// What a verdict without its history still tells of the fault.
    pub fn to_fault(&self) -> Fault {
        let moment = |time| Moment {
            time,
            ..Moment::NEVER
        };
        let mut fault = Fault::named(&self.id, &self.fault);
        fault.targets = self.targets.clone();
        fault.asked = self.asked.map(moment);
        fault.effective = self.effective.map(moment);
        fault.healed = self.healed.map(moment);
        fault.verified = self.verified.map(moment);
        fault.skipped = self.asked.or(self.effective).is_none();
        fault.leader_changes = self.leader_changes;
        fault
    }
}

/// How many messages an operation acknowledged.
pub(crate) fn acknowledged_in(history: &History, op: &Op) -> u64 {
    let sends = history.runs_of(op, RunKind::Send);
    let records = sends.flat_map(|run| history.records(run));
    records.filter(|&&record| acknowledged(op, record)).count() as u64
}
