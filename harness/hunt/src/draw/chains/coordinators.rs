//! Draws chains that depose the controller, or the coordinator of a group or a transaction.

use nemesis_core::Trigger::{NewController, NextFault, PreviousFault, PreviousHealed};
use nemesis_core::{Action, FaultKind, Target};
use rand::Rng as _;

use super::Chains;
use crate::Step;

/// The share of a coordinator's failovers before which its followers lag.
const LAG_PERCENT: u32 = 60;

impl Chains<'_> {
    /// Deposes controllers or a coordinator, several times.
    pub fn coordination(&mut self) -> Vec<Step> {
        let target = self.rng.weighted(&[
            (1, Target::Controller),
            (
                8 * u32::from(self.facts.has_group),
                Target::GroupCoordinator,
            ),
            (
                8 * u32::from(self.facts.transactions),
                Target::TransactionCoordinator,
            ),
        ]);
        let is_controller = target == Target::Controller;
        let mut steps = Vec::new();
        let mut when = PreviousFault;
        for _ in 0..self.rng.0.random_range(1..=3) {
            if !is_controller && let Some(lag) = self.lag_behind(&target) {
                let lag = Step::new(lag, self.short_delay_ms()).until(NextFault);
                steps.push(lag.when(when, self.long_delay_ms()));
                when = PreviousFault;
            }
            let wait_ms = self.long_delay_ms();
            let for_ms = self.long_delay_ms() + self.speed.failover_ms;
            if let Some(fault) = self.depose(&target) {
                steps.push(Step::new(fault, for_ms).when(when, wait_ms));
            }
            let triggers = [
                (2, PreviousHealed),
                (u32::from(is_controller), NewController),
            ];
            when = self.rng.weighted(&triggers);
        }
        steps
    }

    /// Without a lag, the successor has every record within a millisecond, and it does not show
    /// whether the coordinator has responded before a record was committed.
    fn lag_behind(&mut self, coordinator: &Target) -> Option<Action> {
        if !self.rng.percent(LAG_PERCENT) {
            return None;
        }
        match self.rng.percent(70) {
            true => self.aimed(FaultKind::DelayWatermark, coordinator),
            false => self.cut_replication(coordinator),
        }
    }
}
