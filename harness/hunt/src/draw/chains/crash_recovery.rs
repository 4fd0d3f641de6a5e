//! Draws chains in which every replica crashes again and again, so that each start recovers from
//! what the previous recovery has left on the disk.

use nemesis_core::Trigger::{Acknowledgement, PreviousHealed};
use nemesis_core::{Action, FaultKind, NodeId, Target};
use rand::Rng as _;

use super::Chains;
use crate::Step;

impl Chains<'_> {
    pub fn repeated_crashes(&mut self) -> Vec<Step> {
        let mut steps = Vec::new();
        for _ in 0..self.rng.0.random_range(2..=3) {
            let Some(crash) = self.crash_of_all() else {
                continue;
            };
            let step = Step::new(crash, self.short_delay_ms() / 4);
            steps.push(match self.rng.percent(60) {
                true => step.when(Acknowledgement, self.short_delay_ms()),
                false => step.when(PreviousHealed, self.long_delay_ms()),
            });
        }
        if steps.is_empty() {
            steps = self.failovers();
        }
        self.with_slow_disks(steps)
    }

    fn crash_of_all(&mut self) -> Option<Action> {
        use FaultKind::{Blackout, Kill, LoseUnsynced, Stop, TornWrites};
        let kind = match self.facts.brokers {
            1 => (self.rng).weighted(&[(5, TornWrites), (2, LoseUnsynced), (1, Kill), (1, Stop)]),
            _ => Blackout,
        };
        self.aimed(kind, &Target::Node { node: NodeId(1) })
    }
}
