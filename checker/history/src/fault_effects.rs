//! What a fault does to the system under test.
//!
//! The nemesis records that in the field `effects` of each step. Older and foreign histories lack
//! the field, so their faults' effects are guessed from the words in their names.

mod guess;

use serde::Deserialize;
use serde_json::Value as Json;

use crate::{FaultStage, NemesisStep};

/// One thing that a fault does to its targets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum FaultEffect {
    /// It hits the workload's clients.
    Clients,
    /// It hits the user's application.
    Application,
    /// A wall clock is wrong.
    Clock,
    /// Replicas move between brokers.
    Move,
    /// Leaderships are handed on, one after another.
    Election,
    /// Links between nodes are cut.
    Partition,
    /// Links between nodes are cut in one direction, or on one port.
    PartialPartition,
    /// Packets are delayed or lost, or connections break.
    Network,
    /// Single requests or responses are delayed, lost, repeated or falsified.
    Requests,
    /// A process is frozen.
    Pause,
    /// A process, or its disk, is slow.
    Slowness,
    /// A process is asked to shut down, and is started again.
    Shutdown,
    /// A process is killed, and is started again.
    Kill,
    /// A machine loses power, and with it the writes that were not synced.
    PowerLoss,
    /// A disk fails all operations of some kind. The process may exit, and lose unsynced writes.
    DiskFailure,
    /// Data that was synced is destroyed.
    Damage,
    /// Something that this release does not know, and so cannot rule out.
    #[serde(other)]
    Unknown,
}

/// All that one fault does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FaultEffects(u32);

impl FaultEffects {
    fn of(effects: &[FaultEffect]) -> Self {
        Self(effects.iter().fold(0, |all, one| all | 1 << *one as u32))
    }

    fn recorded(field: &Json) -> Option<Self> {
        let names = field.as_array().filter(|names| !names.is_empty())?;
        let effect = |name| FaultEffect::deserialize(name).unwrap_or(FaultEffect::Unknown);
        Some(Self::of(&Vec::from_iter(names.iter().map(effect))))
    }

    /// The effects that the words of a name suggest.
    pub fn guessed_from(name: &str) -> Self {
        guess::of_name(name)
    }

    /// Whether the fault does this.
    pub fn has(self, effect: FaultEffect) -> bool {
        self.has_any(&[effect])
    }

    /// Whether the fault does one of these things.
    pub fn has_any(self, effects: &[FaultEffect]) -> bool {
        self.0 & Self::of(effects).0 != 0
    }

    /// Whether the fault does this and nothing else.
    pub fn is_only(self, effect: FaultEffect) -> bool {
        self == Self::of(&[effect])
    }

    /// Whether the fault does nothing but keep a node away for its whole duration, without warning.
    pub fn is_plain_outage(self) -> bool {
        use FaultEffect::{Kill, Partition, Pause};
        [Partition, Kill, Pause].iter().any(|it| self.is_only(*it))
    }
}

impl NemesisStep {
    /// What its fault does, if it takes effect.
    pub fn effects(&self) -> FaultEffects {
        let recorded = FaultEffects::recorded(&self.value["effects"]);
        recorded.unwrap_or_else(|| {
            let guessed = guess::of_name(&self.fault);
            // Only a fault of a clock has a skew.
            if guessed.is_only(FaultEffect::Unknown) && self.value["skew"].is_object() {
                return FaultEffects::of(&[FaultEffect::Clock]);
            }
            guessed
        })
    }

    /// What a fault has done all the same, if this step says that it does not count.
    pub fn side_effects(&self) -> Option<FaultEffects> {
        let recorded = FaultEffects::recorded(&self.value["side-effects"]);
        let has_missed = self.step == FaultStage::Verified && self.value["missed"].is_string();
        recorded.filter(|_| self.step == FaultStage::Skipped || has_missed)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Moment;

    fn effects(name: &str, value: Json) -> FaultEffects {
        let step = NemesisStep {
            at: Moment { seq: 0, time: 0 },
            fault: name.to_owned(),
            id: "1".to_owned(),
            step: FaultStage::Asked,
            failed: false,
            targets: Json::Null,
            value,
            error: None,
        };
        step.effects()
    }

    #[test]
    fn the_name_counts_only_where_no_effect_is_recorded() {
        assert!(effects("kill", json!({})).is_only(FaultEffect::Kill));
        assert!(effects("kill", json!({"effects": ["pause"]})).is_only(FaultEffect::Pause));
        let of_later_release = effects("kill", json!({"effects": ["kill", "flood"]}));
        assert!(of_later_release.has(FaultEffect::Unknown));
        assert!(!of_later_release.is_plain_outage());
    }

    #[test]
    fn a_skew_shows_a_fault_of_a_clock_whose_name_does_not() {
        let skewed = json!({"skew": {"jump-ms": 5}});
        assert!(effects("warp", skewed).is_only(FaultEffect::Clock));
        assert!(effects("warp", json!({})).is_only(FaultEffect::Unknown));
    }
}
