//! A fault of the nemesis, from its request to the verification of its healing.

mod aimed;
pub(super) mod leader_changes;
mod nature;
mod refusals;
mod words;

use checker_history::fault_effects::FaultEffects;
use checker_history::{FaultStage, History, Moment, NemesisStep, Op};
use rustc_hash::FxHashMap;
use serde_json::Value as Json;

pub use words::{fault_count, fault_label, fault_name};

#[derive(Clone, Debug)]
pub struct Fault {
    pub id: String,
    /// `partition`, `kill`, ...
    pub kind: String,
    /// As the nemesis wrote them.
    pub targets: Json,
    pub effects: FaultEffects,
    /// What it has done although it does not count.
    side_effects: Option<FaultEffects>,
    pub steps: Vec<NemesisStep>,
    /// That of its first step in [`History::nemesis`], which tells it from all other faults.
    pub position: u32,
    /// Its first step, whichever that is.
    pub began: Moment,
    pub asked: Option<Moment>,
    /// When its effect was observed.
    pub effective: Option<Moment>,
    pub healed: Option<Moment>,
    /// When its healing was verified.
    pub verified: Option<Moment>,
    /// It was not applied, or has met nothing to act on.
    pub skipped: bool,
    /// The error, if healing failed.
    pub unhealed: Option<String>,
    pub aimed_at_leader: bool,
    /// It is pointless unless it causes a leader change.
    pub demands_leader_change: bool,
    /// The most leader changes that it has caused in any one partition.
    pub leader_changes: u64,
}

/// Groups the steps of the nemesis into faults.
pub(super) fn all(history: &History) -> Vec<Fault> {
    let mut faults: Vec<Fault> = Vec::new();
    let mut latest: FxHashMap<(&str, &str), usize> = FxHashMap::default();
    for (position, step) in (0..).zip(&history.nemesis) {
        let name = (step.fault.as_str(), step.id.as_str());
        if latest
            .get(&name)
            .is_none_or(|&at| !faults[at].goes_on_with(step))
        {
            latest.insert(name, faults.len());
            faults.push(Fault {
                effects: step.effects(),
                position,
                began: step.at,
                ..Fault::named(&step.id, &step.fault)
            });
        }
        let fault = &mut faults[latest[&name]];
        fault.add(step);
        fault.demands_leader_change &= !history.is_leaderless();
    }
    faults
}

impl Fault {
    /// A fault of which no step is known.
    pub fn named(id: &str, kind: &str) -> Self {
        Self {
            id: id.to_owned(),
            kind: kind.to_owned(),
            targets: Json::Null,
            effects: FaultEffects::guessed_from(kind),
            side_effects: None,
            steps: Vec::new(),
            position: 0,
            began: Moment::NEVER,
            asked: None,
            effective: None,
            healed: None,
            verified: None,
            skipped: false,
            unhealed: None,
            aimed_at_leader: false,
            demands_leader_change: false,
            leader_changes: 0,
        }
    }

    /// Imported histories give their faults no ids, or use one again.
    fn goes_on_with(&self, step: &NemesisStep) -> bool {
        let last = self.steps.last().map(|last| last.step);
        match (last, step.step) {
            (_, FaultStage::Asked) => last == Some(FaultStage::Asked),
            _ if !self.id.is_empty() => true,
            (Some(FaultStage::Verified), _) => false,
            // A fault that found nothing to act on is healed all the same.
            (Some(FaultStage::Skipped), next) => {
                matches!(next, FaultStage::Healed | FaultStage::Verified)
            }
            _ => true,
        }
    }

    fn add(&mut self, step: &NemesisStep) {
        self.steps.push(step.clone());
        if !step.targets.is_null() {
            self.targets = step.targets.clone();
        }
        self.side_effects = step.side_effects().or(self.side_effects);
        self.aimed_at_leader |= aimed_at_leader(step);
        self.demands_leader_change |= demands_leader_change(step);
        match step.step {
            FaultStage::Healed | FaultStage::Verified if step.failed => {
                let why = step.error.as_ref().map(text);
                self.unhealed = Some(why.unwrap_or_else(|| "no reason given".to_owned()));
            }
            _ if step.failed => {}
            FaultStage::Asked => self.asked = self.asked.or(Some(step.at)),
            FaultStage::Effective => self.effective = self.effective.or(Some(step.at)),
            FaultStage::Healed => self.healed = Some(step.at),
            FaultStage::Verified => {
                self.verified = Some(step.at);
                self.unhealed = None;
                // A chained fault, or an upgrade, is reported as effective before that can be seen.
                if step.value["missed"].is_string() {
                    self.effective = None;
                    self.skipped = true;
                }
            }
            FaultStage::Skipped => self.skipped = true,
            FaultStage::Other => {}
        }
    }

    pub fn took_effect(&self) -> bool {
        self.effective.is_some()
    }

    /// Whether it may have disturbed the cluster, even if it does not count.
    pub fn has_acted(&self) -> bool {
        !self.skipped || self.side_effects.is_some()
    }

    /// Why it does not count, if the history says so.
    pub fn why_skipped(&self) -> Option<&str> {
        let mut values = self.steps.iter().map(|step| &step.value);
        values.find_map(|value| value["why"].as_str().or(value["missed"].as_str()))
    }

    /// Why it does not count although it has acted, or else the last step that has failed.
    pub fn trouble(&self) -> Option<String> {
        let failed = self.steps.iter().rev().find_map(|step| match step.step {
            FaultStage::Other => step.value.get("step").map(text),
            FaultStage::Skipped => None,
            stage => step.failed.then(|| {
                let why = step.error.as_ref().map(text).unwrap_or_default();
                format!("{stage:?} failed: {why}").to_lowercase()
            }),
        });
        let why = self.why_skipped().unwrap_or("it missed its target");
        failed.or(self
            .side_effect()
            .map(|deed| format!("{why}. It has {deed}")))
    }

    /// The value of the step at which it took effect, or null.
    fn details(&self) -> &Json {
        let step = self
            .steps
            .iter()
            .find(|step| step.step == FaultStage::Effective);
        step.map_or(&Json::Null, |step| &step.value)
    }

    /// The event by which its healing was complete.
    pub fn end(&self) -> u32 {
        self.verified.or(self.healed).unwrap_or(Moment::NEVER).seq
    }

    /// When it ceased to act. The healing of a chain's faults is verified only at the end of the
    /// chain, which may be a minute later.
    pub fn over(&self) -> Option<Moment> {
        let is_chained = self
            .steps
            .iter()
            .any(|step| step.value["chain"].is_object());
        self.healed
            .filter(|_| is_chained)
            .or(self.verified)
            .or(self.healed)
    }

    /// Whether it acted at some time between two events.
    pub fn acts_between(&self, from: u32, to: u32) -> bool {
        self.has_acted() && self.began.seq <= to && self.over().is_none_or(|over| from <= over.seq)
    }

    /// Whether it had not been healed before that event.
    pub fn lasts_until(&self, event: u32) -> bool {
        self.healed
            .or(self.verified)
            .is_none_or(|healed| event <= healed.seq)
    }

    /// Whether an event lies between its effect and its [end](Self::end).
    pub fn in_force(&self, event: u32) -> bool {
        self.effective
            .is_some_and(|from| (from.seq..=self.end()).contains(&event))
    }

    /// Whether an operation overlaps that time.
    pub fn overlaps(&self, op: &Op) -> bool {
        let had_begun = self
            .effective
            .is_some_and(|from| from.seq <= op.completed.seq);
        had_begun && op.invoked.seq <= self.end()
    }

    /// Whether an operation overlaps the time from its request to its end.
    pub fn touches(&self, op: &Op) -> bool {
        self.has_acted() && op.invoked.seq <= self.end() && op.completed.seq >= self.began.seq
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
