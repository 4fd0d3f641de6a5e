//! Draws faults at the points of the brokers' disks that have been tried least.

use nemesis_core::Trigger::{PreviousFault, PreviousHealed};
use nemesis_core::{Action, FaultKind, NodeId, Target};
use rand::Rng as _;
use rand::seq::SliceRandom as _;

use super::Chains;
use crate::Step;

/// A crash waits for this many points at once, since most of them are rare.
const POINTS_OF_A_CRASH: usize = 12;
const POINTS_OF_A_PARK: usize = 8;
const PARKS: usize = 4;
const CRASHES: usize = 4;

impl Chains<'_> {
    /// The longest wait for a point. A broker whose failover is slow is slow to roll and clean too.
    fn wait_for_point_ms(&self) -> u32 {
        (self.speed.failover_ms * 3).clamp(2_000, 8_000) as u32
    }

    /// A fault at points that no other fault of the plan has, if the cluster must survive it.
    fn at_points(&mut self, kind: FaultKind, node: Option<NodeId>, wait_ms: u32) -> Option<Action> {
        let mut action = self.aimed(kind, &Target::Controller)?;
        let shuffle = |points: &mut [&String]| points.shuffle(&mut self.rng.0);
        let mut least_tried = self.capabilities.ledger.least_tried(kind, shuffle);
        let (most, faults) = match kind {
            FaultKind::ParkAtPoint => (POINTS_OF_A_PARK, PARKS),
            _ => (POINTS_OF_A_CRASH, CRASHES + 1),
        };
        let share = least_tried.len().div_ceil(faults);
        least_tried.retain(|point| !self.used_points.contains(point));
        least_tried.truncate(most.min(share));
        self.used_points.extend(least_tried.iter().cloned());
        // Without a ledger, the fault keeps the general patterns that it was drawn with.
        if let Some(points) = action.points_mut().filter(|_| !least_tried.is_empty()) {
            *points = least_tried;
        }
        let chosen = node.map(|node| Target::Node { node });
        match &mut action {
            Action::KillAtPoint {
                target,
                skip,
                within_ms,
                ..
            }
            | Action::PowerLossAtPoint {
                target,
                skip,
                within_ms,
                ..
            }
            | Action::IoErrorAtPoint {
                target,
                skip,
                within_ms,
                ..
            } => {
                *target = chosen;
                *skip = 0;
                *within_ms = wait_ms;
            }
            Action::ParkAtPoint {
                target, park_ms, ..
            } => {
                *target = chosen;
                *park_ms = wait_ms;
            }
            _ => {}
        }
        Some(action)
    }

    /// Parks threads on every broker, at a few points at a time.
    pub fn parked_threads(&mut self) -> Vec<Step> {
        let mut steps = Vec::new();
        for _ in 0..PARKS {
            let park_ms = self.rng.log_uniform(300, 2_500);
            let park = self.at_points(FaultKind::ParkAtPoint, None, park_ms as u32);
            let step = park.map(|park| Step::new(park, park_ms + 1_000));
            steps.extend(step.map(|step| step.when(PreviousHealed, 0)));
        }
        // A crash may be drawn at a point at which a thread is parked.
        self.used_points.clear();
        steps
    }

    /// Crashes one broker again and again, also while it recovers. The others go on serving.
    pub fn crashes_of_one_broker(&mut self) -> Vec<Step> {
        let node = NodeId(self.rng.0.random_range(1..=self.facts.brokers));
        let mut kinds = vec![(5, FaultKind::KillAtPoint), (1, FaultKind::IoErrorAtPoint)];
        kinds.retain(|(_, kind)| self.aimed_kinds.contains(kind));
        let mut steps = Vec::new();
        for _ in 0..if kinds.is_empty() { 0 } else { CRASHES } {
            let kind = self.rng.weighted(&kinds);
            let (when, within_ms) = match steps.is_empty() {
                true => (PreviousFault, self.wait_for_point_ms()),
                // The broker may have to start first.
                false => (PreviousHealed, self.wait_for_point_ms() * 5 / 2),
            };
            // A broker that has got an error needs time to do something wrong.
            let for_ms = match kind {
                FaultKind::IoErrorAtPoint => self.rng.log_uniform(500, 2_500),
                _ => self.short_delay_ms(),
            };
            let crash = self.at_points(kind, Some(node), within_ms);
            steps.extend(crash.map(|crash| Step::new(crash, for_ms).when(when, 0)));
        }
        steps
    }

    /// Cuts the power of whichever broker first reaches one of the points.
    pub fn power_loss_at_point(&mut self) -> Vec<Step> {
        let within_ms = self.wait_for_point_ms();
        let power_loss = self.at_points(FaultKind::PowerLossAtPoint, None, within_ms);
        let for_ms = self.short_delay_ms();
        Vec::from_iter(power_loss.map(|power_loss| Step::new(power_loss, for_ms)))
    }
}
