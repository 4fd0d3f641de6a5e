//! The faults of a run: when each was in effect, and what happened meanwhile. The verdict, its
//! explanations and the report all use this [`timeline`].
//!
//! A fault's window begins when its effect is observed and ends when its healing is verified. Only
//! the order of events is used for decisions; times are for display.

mod elections;
pub(crate) mod error_codes;
mod refusals;

use checker_analysis::Watermarks;
use checker_analysis::facts::acknowledged;
use checker_history::fault_effects::{FaultEffect, FaultEffects};
use checker_history::{FaultStage, History, Moment, NemesisStep, Op, RunKind};
use serde_json::Value as Json;

use crate::FaultWindow;
use elections::count_leader_changes;

/// The names of fault kinds in prose. Each is a noun phrase with a regular plural.
const NAMES: &[(&str, &str)] = &[
    ("partition", "network partition"),
    ("kill", "kill"),
    ("pause", "pause"),
    ("delay-watermark", "replication delay"),
    ("one-way", "one-way network partition"),
    ("lose-unsynced", "power loss"),
    ("torn-writes", "torn-write power loss"),
    ("blackout", "multi-broker power loss"),
    ("disk-full", "full disk"),
    ("sync-error", "fsync failure"),
    ("slow-disk", "slow disk"),
    ("port-partition", "single-port network partition"),
    ("client-partition", "client network partition"),
    ("latency", "network delay"),
    ("reorder", "packet reordering"),
    ("loss", "packet loss"),
    ("bandwidth", "bandwidth limit"),
    ("trickle", "severe bandwidth limit"),
    ("reset", "connection reset"),
    ("half-open", "half-open connection"),
    ("stop", "graceful shutdown"),
    ("rolling-restart", "rolling restart"),
    ("chase", "repeated leader kill"),
    ("cpu", "CPU overload"),
    ("memory", "memory shortage"),
    ("read-error", "disk read error"),
    ("bit-flip", "bit flip"),
    ("truncation", "file truncation"),
    ("drop-response", "dropped response"),
    ("delay-response", "delayed response"),
    ("duplicate-request", "duplicated request"),
    ("delay-request", "delayed request"),
    ("error-code", "injected error code"),
    ("stale-metadata", "stale Metadata response"),
    ("client-crash", "client crash"),
    ("zombie-client", "client pause"),
    ("one-client", "single-client network partition"),
    ("clock", "clock skew"),
    ("kill-followers", "follower kill"),
    ("new-disk", "disk replacement"),
    ("application-kill", "application kill"),
    ("application-pause", "application pause"),
    ("application-stop", "application shutdown"),
    ("http-error", "injected HTTP error"),
    ("http-drop-response", "dropped HTTP response"),
    ("http-delay-request", "delayed HTTP request"),
    ("http-slow-body", "slow HTTP transfer"),
    ("http-cut-body", "cut-off HTTP transfer"),
    ("reassign", "reassignment"),
    ("upgrade", "broker upgrade"),
    ("rollout-restart", "rollout restart"),
    ("add-broker", "added broker"),
    ("elect-leaders", "leader election"),
    ("kill-at-point", "aimed kill"),
    ("power-loss-at-point", "aimed power loss"),
    ("io-error-at-point", "I/O error"),
    ("park-at-point", "parked thread"),
    ("hold-request", "held request"),
    ("hold-response", "held response"),
];

fn known_name(kind: &str) -> Option<&'static str> {
    let known = NAMES.iter().find(|(known, _)| *known == kind);
    known.map(|(_, name)| *name)
}

/// The name of a fault kind in prose: `network partition` for `partition`, which readers would take
/// for a topic's partition. An unknown kind keeps its name.
pub fn fault_name(kind: &str) -> String {
    known_name(kind).unwrap_or(kind).to_owned()
}

/// The name of one fault in prose: `fault 4 (network partition)`.
pub fn fault_label(id: &str, kind: &str) -> String {
    format!("fault {id} ({})", fault_name(kind))
}

/// A number of faults of one kind: `4 network partitions`, `1 power loss`.
pub fn fault_count(count: usize, kind: &str) -> String {
    let name = known_name(kind).map_or_else(|| format!("{kind} fault"), str::to_owned);
    match count {
        1 => format!("1 {name}"),
        _ if name.ends_with('s') || name.ends_with("sh") => format!("{count} {name}es"),
        _ => format!("{count} {name}s"),
    }
}

/// One fault, with the sequence numbers of its steps.
#[derive(Debug)]
pub struct Fault {
    /// The summary stored in the verdict.
    pub window: FaultWindow,
    /// The positions of its steps in [`History::nemesis`].
    steps: Vec<usize>,
    pub(crate) effects: FaultEffects,
    /// What it has done although it does not count.
    side_effects: Option<FaultEffects>,
    /// The fault's first event.
    pub asked: u32,
    /// When its effect was observed, if ever.
    pub effective: Option<u32>,
    /// When it was healed.
    pub healed: Option<u32>,
    /// When its healing was verified.
    pub verified: Option<u32>,
    /// It was not applied, or has met nothing to act on.
    pub skipped: bool,
    /// The error, if healing failed.
    pub unhealed: Option<String>,
    /// The fault must cause a leader change.
    pub demands_leader_change: bool,
}

impl Fault {
    /// Its steps, in order.
    pub fn steps<'a>(&self, history: &'a History) -> impl Iterator<Item = &'a NemesisStep> {
        self.steps.iter().map(|&at| &history.nemesis[at])
    }

    /// Whether the fault was in effect at that event.
    pub fn in_force(&self, seq: u32) -> bool {
        self.effective
            .is_some_and(|from| from <= seq && seq <= self.end())
    }

    /// Whether the operation overlaps the time in which the fault was in effect.
    pub fn overlaps(&self, op: &Op) -> bool {
        self.effective
            .is_some_and(|from| op.invoked.seq <= self.end() && op.completed.seq >= from)
    }

    /// Whether the operation overlaps the time from the fault's request to its end.
    pub fn touches(&self, op: &Op) -> bool {
        self.has_acted() && op.invoked.seq <= self.end() && op.completed.seq >= self.asked
    }

    /// Whether it may have disturbed the cluster, even if it does not count.
    pub fn has_acted(&self) -> bool {
        !self.skipped || self.side_effects.is_some()
    }

    /// What it has done although it does not count, such as `killed a broker`.
    pub fn side_effect(&self) -> Option<&'static str> {
        self.side_effects.map(describe_side_effects)
    }

    /// Why it does not count, if the history says so.
    pub fn why_skipped<'a>(&self, history: &'a History) -> Option<&'a str> {
        let why = |step: &'a NemesisStep| {
            let value = &step.value;
            value["why"].as_str().or(value["missed"].as_str())
        };
        self.steps(history).find_map(why)
    }

    /// The name for readers: `fault 3 (network partition)`.
    pub fn label(&self) -> String {
        fault_label(&self.window.id, &self.window.fault)
    }

    /// The form in a story's `faults`, which scripts parse: `partition 3`.
    pub fn name(&self) -> String {
        format!("{} {}", self.window.fault, self.window.id)
    }

    /// The event at which it was over.
    pub(crate) fn end(&self) -> u32 {
        self.verified.or(self.healed).unwrap_or(u32::MAX)
    }
}

fn describe_side_effects(effects: FaultEffects) -> &'static str {
    let phrases = [
        (FaultEffect::Kill, "killed a broker"),
        (FaultEffect::Shutdown, "restarted a broker"),
        (FaultEffect::Network, "reset connections between nodes"),
        (FaultEffect::Slowness, "put load on a machine"),
    ];
    let known = phrases.iter().find(|(effect, _)| effects.has(*effect));
    known.map_or("disturbed the cluster", |(_, phrase)| phrase)
}

/// Groups the nemesis steps into faults, in the order in which they were requested.
pub fn timeline(history: &History) -> Vec<Fault> {
    let mut faults: Vec<Fault> = Vec::new();
    for (position, step) in history.nemesis.iter().enumerate() {
        let known = faults
            .iter()
            .position(|fault| fault.window.id == step.id && fault.window.fault == step.fault);
        let at = known.unwrap_or_else(|| {
            faults.push(begin(step));
            faults.len() - 1
        });
        faults[at].steps.push(position);
        apply_step(&mut faults[at], step);
        faults[at].demands_leader_change &= !history.is_leaderless();
    }
    faults
}

/// The [`timeline`], with the leader changes and the acknowledgements during each fault.
pub fn faults(history: &History, watermarks: &Watermarks) -> Vec<Fault> {
    let mut faults = timeline(history);
    count_leader_changes(history, watermarks, &mut faults);
    count_acknowledged(history, &mut faults);
    faults
}

fn begin(step: &NemesisStep) -> Fault {
    Fault {
        window: FaultWindow {
            id: step.id.clone(),
            fault: step.fault.clone(),
            targets: step.targets.clone(),
            asked: None,
            effective: None,
            healed: None,
            verified: None,
            aimed_at_leader: false,
            leader_changes: 0,
            acknowledged: 0,
        },
        steps: Vec::new(),
        effects: step.effects(),
        side_effects: None,
        asked: step.at.seq,
        effective: None,
        healed: None,
        verified: None,
        skipped: false,
        unhealed: None,
        demands_leader_change: false,
    }
}

fn apply_step(fault: &mut Fault, step: &NemesisStep) {
    let (seq, time) = (step.at.seq, (step.at.time >= 0).then_some(step.at.time));
    if !step.targets.is_null() {
        fault.window.targets = step.targets.clone();
    }
    fault.side_effects = step.side_effects().or(fault.side_effects);
    fault.window.aimed_at_leader |= aimed_at_leader(step);
    fault.demands_leader_change |= demands_leader_change(step);
    if step.failed {
        if matches!(step.step, FaultStage::Healed | FaultStage::Verified) {
            let why = step
                .error
                .as_ref()
                .map_or_else(|| "no reason given".to_owned(), text);
            fault.unhealed = Some(why);
        }
        return;
    }
    match step.step {
        FaultStage::Asked => fault.window.asked = fault.window.asked.or(time),
        FaultStage::Effective => {
            fault.effective = fault.effective.or(Some(seq));
            fault.window.effective = fault.window.effective.or(time);
        }
        FaultStage::Healed => (fault.healed, fault.window.healed) = (Some(seq), time),
        FaultStage::Verified => {
            (fault.verified, fault.window.verified) = (Some(seq), time);
            fault.unhealed = None;
            // A chained fault, or an upgrade, is reported as effective before that can be seen.
            if step.value["missed"].is_string() {
                (fault.effective, fault.window.effective) = (None, None);
                fault.skipped = true;
            }
        }
        FaultStage::Skipped => fault.skipped = true,
        FaultStage::Other => {}
    }
}

fn text(json: &Json) -> String {
    let message = json.get("message").unwrap_or(json);
    message
        .as_str()
        .map_or_else(|| message.to_string(), str::to_owned)
}

/// The role is stored either beside the targets or inside them.
fn aimed_at_leader(step: &NemesisStep) -> bool {
    let role_is_leader = |json: &Json| json.get("role").and_then(Json::as_str) == Some("leader");
    role_is_leader(&step.value)
        || role_is_leader(&step.targets)
        || step
            .targets
            .as_array()
            .is_some_and(|targets| targets.iter().any(role_is_leader))
}

/// Uses the step's `requires` field. Without one, assumes that a fault which cuts a leader off from
/// the rest of the cluster requires a new leader.
fn demands_leader_change(step: &NemesisStep) -> bool {
    if let Some(requires) = step.value.get("requires") {
        return requires.as_str() == Some("leader-epoch-change");
    }
    let spares = step.value.get("spares").and_then(Json::as_array);
    aimed_at_leader(step) && spares.is_none_or(Vec::is_empty) && step.effects().is_plain_outage()
}

/// Whether a fault is of one of these kinds.
pub fn is_of(fault: &str, kinds: &[&str]) -> bool {
    kinds
        .iter()
        .any(|kind| fault == *kind || fault.starts_with(&format!("{kind}-")))
}

impl Fault {
    /// Whether it acted on a user's application.
    pub(crate) fn is_of_application(&self) -> bool {
        self.effects.has(FaultEffect::Application)
    }
}

/// The first event of the fault that interrupted an application between two of its outputs: the
/// first fault of the application itself, or else the first of any kind.
pub(crate) fn interrupting(faults: &[Fault], (from, to): (Moment, Moment)) -> Option<u32> {
    let between = faults
        .iter()
        .filter(|it| it.asked <= to.seq && it.end() >= from.seq);
    let between = between.filter(|it| it.effective.is_some());
    Some(
        between
            .min_by_key(|it| (!it.is_of_application(), it.asked))?
            .asked,
    )
}

fn count_acknowledged(history: &History, faults: &mut [Fault]) {
    for op in history.ops().iter().filter(|op| op.function.is_data()) {
        if !faults.iter().any(|fault| fault.in_force(op.invoked.seq)) {
            continue;
        }
        let count = acknowledged_in(history, op);
        for fault in faults
            .iter_mut()
            .filter(|fault| fault.in_force(op.invoked.seq))
        {
            fault.window.acknowledged += count;
        }
    }
}

/// How many messages an operation acknowledged.
pub fn acknowledged_in(history: &History, op: &Op) -> u64 {
    let sends = history
        .runs(op)
        .iter()
        .filter(|run| run.kind == RunKind::Send);
    let records = sends.flat_map(|run| history.records(run));
    records.filter(|&&record| acknowledged(op, record)).count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_are_named_and_counted_in_prose() {
        assert_eq!(fault_label("4", "partition"), "fault 4 (network partition)");
        assert_eq!(fault_name("stop"), "graceful shutdown");
        assert_eq!(fault_count(4, "partition"), "4 network partitions");
        assert_eq!(fault_count(1, "kill"), "1 kill");
        assert_eq!(fault_count(2, "lose-unsynced"), "2 power losses");
        assert_eq!(fault_count(2, "client-crash"), "2 client crashes");
    }

    #[test]
    fn an_unknown_kind_keeps_its_name() {
        assert_eq!(fault_name("start-majority"), "start-majority");
        assert_eq!(fault_count(2, "start-majority"), "2 start-majority faults");
    }
}
