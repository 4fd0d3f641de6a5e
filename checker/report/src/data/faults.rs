//! Faults as intervals over time: requested, effective, healing.

use checker_base::text::in_words;
use checker_draw::ink::FaultInk;
use checker_history::{FaultStage, History};
use checker_verdict::{Verdict, fault_label};
use serde_json::Value as Json;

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
    #[must_use]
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
    #[must_use]
    pub fn from(&self) -> Option<i64> {
        self.effective.or(self.asked)
    }

    /// Its end: when it was healed, or else the end of the run.
    #[must_use]
    pub fn until(&self, end: i64) -> i64 {
        self.healed.or(self.verified).unwrap_or(end)
    }

    /// Like [`Fault::until`], but includes the verification of the healing.
    #[must_use]
    pub fn over(&self, end: i64) -> i64 {
        self.verified.or(self.healed).unwrap_or(end)
    }

    /// Whether its effect was observed.
    #[must_use]
    pub fn took_effect(&self) -> bool {
        self.effective.is_some()
    }

    /// `fault 3 (network partition)`
    #[must_use]
    pub fn label(&self) -> String {
        fault_label(&self.number.to_string(), &self.kind)
    }
}

/// The faults of a run, in the order in which they were requested.
#[must_use]
pub fn faults(history: Option<&History>, verdict: Option<&Verdict>) -> Vec<Fault> {
    let mut faults: Vec<Fault> = Vec::new();
    for step in history.iter().flat_map(|history| &history.nemesis) {
        let found = faults.iter().position(|fault| fault.id == step.id);
        let at = found.unwrap_or_else(|| {
            faults.push(Fault {
                id: step.id.clone(),
                kind: step.fault.clone(),
                ..Fault::default()
            });
            faults.len() - 1
        });
        learn(&mut faults[at], step);
    }
    for window in verdict.iter().flat_map(|verdict| &verdict.faults) {
        let found = faults.iter().position(|fault| fault.id == window.id);
        let at = found.unwrap_or_else(|| {
            faults.push(Fault {
                id: window.id.clone(),
                kind: window.fault.clone(),
                targets: nodes(&window.targets),
                asked: window.asked,
                effective: window.effective,
                healed: window.healed,
                verified: window.verified,
                ..Fault::default()
            });
            faults.len() - 1
        });
        let fault = &mut faults[at];
        fault.at_leader |= window.aimed_at_leader;
        fault.leader_changes = Some(window.leader_changes);
        fault.acknowledged = Some(window.acknowledged);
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

fn learn(fault: &mut Fault, step: &checker_history::NemesisStep) {
    let time = Some(step.at.time).filter(|time| *time >= 0);
    let slot = match step.step {
        FaultStage::Asked => &mut fault.asked,
        FaultStage::Effective => &mut fault.effective,
        FaultStage::Healed => &mut fault.healed,
        FaultStage::Verified => &mut fault.verified,
        FaultStage::Skipped => {
            fault.skipped = true;
            return;
        }
        FaultStage::Other => {
            let why = step.value.get("step").map(in_words);
            fault.trouble = why.or(fault.trouble.take());
            return;
        }
    };
    if step.failed {
        let why = step.error.as_ref().map_or_else(String::new, in_words);
        fault.trouble = Some(format!("{:?} failed: {why}", step.step).to_lowercase());
    } else if slot.is_none() {
        *slot = time;
    }
    let targets = nodes(&step.targets);
    if !targets.is_empty() {
        fault.targets = targets;
    }
    fault.role = role(&step.value).or(fault.role.take());
    fault.at_leader |= fault
        .role
        .as_deref()
        .is_some_and(|role| role.contains("leader"));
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

impl Fault {
    #[doc(hidden)]
    #[deprecated = "renamed to `took_effect`"]
    #[must_use]
    pub fn bit(&self) -> bool {
        self.took_effect()
    }
}
