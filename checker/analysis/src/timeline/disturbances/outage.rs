//! The time in which a fault keeps its brokers from running.

use checker_history::fault_effects::FaultEffect;
use checker_history::{FaultStage, Moment, NemesisStep};
use serde_json::Value as Json;

/// The time from a kill, a shutdown or a pause until its healing was recorded. The brokers may run
/// again a little earlier.
#[derive(Clone, Debug)]
pub(crate) struct Outage {
    pub brokers: Vec<i64>,
    pub from: Moment,
    /// `None` if the history does not record its end.
    pub until: Option<Moment>,
}

impl Outage {
    /// From the steps of one fault.
    pub(super) fn of<'h>(mut steps: impl Iterator<Item = &'h NemesisStep> + Clone) -> Option<Self> {
        if (steps.clone()).any(|step| step.failed || step.value["missed"].is_string()) {
            return None;
        }
        let effective = steps.find(|step| step.step == FaultStage::Effective)?;
        if !stops_all_targets(effective) {
            return None;
        }
        let targets = effective.targets.as_array()?.iter();
        let healed = steps.find(|step| step.step != FaultStage::Effective);
        Some(Self {
            brokers: targets.map(Json::as_i64).collect::<Option<_>>()?,
            from: effective.at,
            until: healed.map(|step| step.at),
        })
    }
}

/// A chase or a rolling restart stops one broker after another, and a fault at a disk point waits
/// for that point.
fn stops_all_targets(step: &NemesisStep) -> bool {
    use FaultEffect::{Damage, Kill, Pause, PowerLoss, Shutdown};
    let effects = step.effects();
    let stops_at_once = effects.is_only(Kill)
        || effects.is_only(Pause)
        || effects.is_only(PowerLoss)
        || effects.has(Kill) && effects.has(Damage)
        || effects.is_only(Shutdown) && step.fault.contains("stop");
    stops_at_once && !step.fault.ends_with("-at-point")
}
