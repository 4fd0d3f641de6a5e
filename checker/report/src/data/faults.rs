//! The verdict's timeline of faults, in the words of the report.

use checker_base::text::in_words;
use checker_draw::ink::FaultInk;
use checker_history::{FaultStage, History, NemesisStep};
use checker_verdict::{FaultWindow, Verdict, fault_label, timeline};
use serde_json::Value as Json;

/// The maximum number of faults drawn and listed. A remark mentions any others.
pub const DRAWN: usize = 600;

pub use checker_base::text::{in_words as people, message_value};

/// One fault of the run.
#[derive(Clone, Debug, Default)]
pub struct Fault {
    /// Its number in the report, from 1.
    pub number: usize,
    /// Its id in the history.
    pub id: String,
    /// Kind: `partition`, `kill`, ...
    pub kind: String,
    /// Its targets, as text.
    pub targets: String,
    /// The targeted role, if the history records it.
    pub role: Option<String>,
    /// When it was requested.
    pub asked: Option<i64>,
    /// When its effect was measured.
    pub effective: Option<i64>,
    /// When it was healed.
    pub healed: Option<i64>,
    /// When its healing was verified.
    pub verified: Option<i64>,
    /// Why it was not applied, or failed.
    pub trouble: Option<String>,
    /// It was not applied, because no node had the targeted role.
    pub skipped: bool,
    /// Aimed at a leader.
    pub at_leader: bool,
    /// Leader-epoch changes that the checker attributes to it.
    pub leader_changes: Option<u64>,
    /// Acknowledged messages of sends invoked during it, as the checker counts them.
    pub acknowledged: Option<u64>,
}

impl Fault {
    /// How its kind is drawn.
    pub fn ink(&self) -> FaultInk {
        match self.kind.as_str() {
            kind if kind.contains("partition") => FaultInk::Partition,
            kind if kind.contains("kill") => FaultInk::Kill,
            kind if kind.contains("pause") => FaultInk::Pause,
            kind if kind.contains("delay") => FaultInk::Delay,
            _ => FaultInk::Other,
        }
    }

    /// Its start: when it took effect, or else when it was requested.
    pub fn from(&self) -> Option<i64> {
        self.effective.or(self.asked)
    }

    /// Its end: when it was healed, or else the end of the run.
    pub fn until(&self, end: i64) -> i64 {
        self.healed.or(self.verified).unwrap_or(end)
    }

    /// Like [`Fault::until`], but includes the verification of the healing.
    pub fn over(&self, end: i64) -> i64 {
        self.verified.or(self.healed).unwrap_or(end)
    }

    /// Whether its effect was observed.
    pub fn took_effect(&self) -> bool {
        self.effective.is_some()
    }

    /// What went wrong, if it does not count although it has disturbed the cluster.
    pub(crate) fn why_missed(&self) -> Option<&str> {
        self.trouble.as_deref().filter(|_| self.skipped)
    }

    /// `fault 3 (network partition)`
    pub fn label(&self) -> String {
        fault_label(&self.number.to_string(), &self.kind)
    }
}

/// The faults of a run, in the order in which they were requested.
pub fn faults(history: Option<&History>, verdict: Option<&Verdict>) -> Vec<Fault> {
    let mut faults = Vec::new();
    if let Some(history) = history {
        faults.extend(timeline(history).iter().map(|recorded| {
            let mut fault = of_window(&recorded.window);
            fault.skipped = recorded.skipped;
            fault.trouble = recorded.side_effect().map(|deed| {
                let why = recorded.why_skipped(history);
                format!("{}. It has {deed}", why.unwrap_or("it missed its target"))
            });
            for step in recorded.steps(history) {
                fault.trouble = trouble(step).or(fault.trouble);
                fault.role = role(&step.value).or(fault.role);
            }
            fault
        }));
    }
    // Only the verdict has counts, and only it has the faults of a folder without a history.
    for window in verdict.iter().flat_map(|verdict| &verdict.faults) {
        let is_it = |fault: &Fault| fault.id == window.id && fault.kind == window.fault;
        let at = faults.iter().position(is_it).unwrap_or_else(|| {
            faults.push(of_window(window));
            faults.len() - 1
        });
        faults[at].leader_changes = Some(window.leader_changes);
        faults[at].acknowledged = Some(window.acknowledged);
    }
    faults.sort_by_key(|fault| (fault.asked.or(fault.effective), fault.id.len()));
    // Schedules, incidents and the terminal name a fault by its id.
    let is_number = |fault: &Fault| fault.id.parse::<usize>().is_ok();
    let has_numbers = faults.iter().all(is_number);
    for (at, fault) in faults.iter_mut().enumerate() {
        let own = fault.id.parse().ok().filter(|_| has_numbers);
        fault.number = own.unwrap_or(at + 1);
    }
    faults
}

fn of_window(window: &FaultWindow) -> Fault {
    Fault {
        id: window.id.clone(),
        kind: window.fault.clone(),
        targets: nodes(&window.targets),
        asked: window.asked,
        effective: window.effective,
        healed: window.healed,
        verified: window.verified,
        at_leader: window.aimed_at_leader,
        ..Fault::default()
    }
}

/// Why a step failed, or the name of an unknown step.
fn trouble(step: &NemesisStep) -> Option<String> {
    match step.step {
        FaultStage::Other => step.value.get("step").map(in_words),
        stage if step.failed && stage != FaultStage::Skipped => {
            let why = step.error.as_ref().map_or_else(String::new, in_words);
            Some(format!("{stage:?} failed: {why}").to_lowercase())
        }
        _ => None,
    }
}

/// The targeted role before it is resolved to a node, such as `leader of batch-3`.
fn role(value: &Json) -> Option<String> {
    let role = in_words(value.get("role")?);
    let partition = value
        .get("partition")
        .filter(|partition| !partition.is_null());
    Some(match partition {
        Some(partition) if !role.contains(' ') => {
            let partition = in_words(partition);
            format!("{role} of {partition}")
        }
        _ => role,
    })
}

/// Formats a fault's targets. Numbers are node ids.
fn nodes(targets: &Json) -> String {
    let list = |all: &[Json]| all.iter().map(nodes).collect::<Vec<_>>().join(", ");
    match targets {
        Json::Number(node) => format!("broker {node}"),
        Json::Array(all) => list(all),
        Json::Object(all) => {
            let all = all
                .iter()
                .map(|(name, value)| format!("{name} {}", nodes(value)));
            all.collect::<Vec<_>>().join(", ")
        }
        other => in_words(other),
    }
}
