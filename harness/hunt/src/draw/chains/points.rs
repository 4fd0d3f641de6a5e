//! Draws faults at the points of the brokers' disks and object stores that have been tried least.

use nemesis_core::Trigger::PreviousHealed;
use nemesis_core::{Action, FaultKind, NodeId, Target};
use rand::Rng as _;
use rand::seq::SliceRandom as _;

use super::Chains;
use crate::Step;
use crate::ledger::is_of_http;

/// A fault waits for this many points at once, since most of them are rare.
const POINTS_OF_A_FAULT: usize = 24;
/// A plan has this many rounds: a chain of parks, and then chains of crashes.
pub const ROUNDS: usize = 2;
const PARKS_OF_A_CHAIN: usize = 6;
pub const CHAINS_WITH_CRASHES: usize = 2;
const CRASHES_OF_A_CHAIN: usize = 3;
/// Most power losses also tear writes, which leaves more states of a file.
const TORN_PERCENT: u32 = 75;
/// A simulated plan depends on its seed alone, so it has no ledger. A crash waits for one of these
/// groups, whose points occur about equally often.
const SIMULATED_POINTS: [&[&str]; 7] = [
    &["write /log/*"],
    &["fsync /log/*"],
    &["write /meta/*", "fsync /meta/*"],
    &["create *"],
    &["fsync /log", "fsync /meta"],
    &["rename *"],
    &["unlink *", "truncate *"],
];

impl Chains<'_> {
    /// The longest wait for a point. A broker whose failover is slow is slow to roll and clean too.
    fn wait_for_point_ms(&self) -> u32 {
        // The drawn timers of a real cluster do not change how often it reaches a point.
        let (failover_ms, least_ms) = match self.capabilities.is_simulated {
            true => (self.speed.failover_ms, 2_000),
            false => (self.capabilities.speed.failover_ms, 1_000),
        };
        (failover_ms * 3).clamp(least_ms, 8_000) as u32
    }

    /// Some of the least tried points that no other fault of the plan has.
    fn unused_points(&mut self, kind: FaultKind) -> Vec<String> {
        let faults = match kind {
            FaultKind::ParkAtPoint => ROUNDS * PARKS_OF_A_CHAIN,
            _ => ROUNDS * CHAINS_WITH_CRASHES * CRASHES_OF_A_CHAIN,
        };
        let shuffle = |points: &mut [&String]| points.shuffle(&mut self.rng.0);
        let ledger = &self.capabilities.ledger;
        let mut points = ledger.least_tried(kind, faults * POINTS_OF_A_FAULT, shuffle);
        let share = points.len().div_ceil(faults).max(1);
        // A crash may be drawn at a point at which a thread is parked.
        let used = match kind {
            FaultKind::ParkAtPoint => &mut self.points_of_parks,
            _ => &mut self.points_of_crashes,
        };
        points.retain(|point| !used.contains(point));
        let points = match kind {
            FaultKind::ParkAtPoint => self.rng.some(&points, share..=share),
            // The first point that occurs ends the wait, so a frequent one would hide rare ones.
            _ => {
                let equally_frequent = Vec::from_iter(points.chunks(share).map(<[String]>::to_vec));
                let mut points = self.rng.some(&equally_frequent, 1..=1).concat();
                // A disk and a service could both stop, and it would be unknown which was first.
                let first_is_of_http = points.first().is_some_and(|point| is_of_http(point));
                points.retain(|point| is_of_http(point) == first_is_of_http);
                points
            }
        };
        used.extend(points.iter().cloned());
        points
    }

    /// A fault at points that no other fault of the plan has, if the cluster must survive it.
    fn at_points(&mut self, kind: FaultKind, node: Option<NodeId>, wait_ms: u32) -> Option<Action> {
        let mut action = self.aimed(kind, &Target::Controller)?;
        // Without a ledger, a real fault keeps the general patterns that it was drawn with.
        if self.capabilities.is_simulated {
            let patterns = self.rng.pick(&SIMULATED_POINTS).iter();
            *action.points_mut()? = patterns.map(|&pattern| pattern.to_owned()).collect();
        } else if !self.capabilities.ledger.is_empty() {
            let points = Some(self.unused_points(kind)).filter(|points| !points.is_empty())?;
            *action.points_mut()? = points;
        }
        if let Action::PowerLossAtPoint { torn, .. } = &mut action {
            *torn = self.rng.percent(TORN_PERCENT);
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
        for _ in 0..PARKS_OF_A_CHAIN {
            let park_ms = self.paced_ms(300, 2_500);
            let park = self.at_points(FaultKind::ParkAtPoint, None, park_ms as u32);
            let step =
                park.map(|park| Step::new(park, park_ms + self.capabilities.at_its_pace(1_000)));
            steps.extend(step.map(|step| step.when(PreviousHealed, 0)));
        }
        steps
    }

    /// Crashes a broker. While it starts, it crashes again, or another broker does.
    pub fn crashes(&mut self) -> Vec<Step> {
        use FaultKind::{IoErrorAtPoint, KillAtPoint, PowerLossAtPoint};
        let brokers = self.facts.brokers;
        let mut node = NodeId(self.rng.0.random_range(1..=brokers));
        let wait_ms = self.wait_for_point_ms();
        let kinds = [(5, KillAtPoint), (3, PowerLossAtPoint), (1, IoErrorAtPoint)];
        let Some(first) = self.crash_at_points(&kinds, node, wait_ms) else {
            return Vec::new();
        };

        let mut steps = vec![first];
        let later_kinds = [(5, KillAtPoint), (1, IoErrorAtPoint)];
        for _ in 1..CRASHES_OF_A_CHAIN {
            let is_the_same = brokers == 1 || self.rng.percent(35);
            if !is_the_same {
                node = NodeId(node.0 % brokers + 1);
            }
            // The same broker has to start first.
            let wait_ms = if is_the_same { wait_ms * 2 } else { wait_ms };
            let crash = self.crash_at_points(&later_kinds, node, wait_ms);
            steps.extend(crash.map(|crash| crash.when(PreviousHealed, 0)));
        }
        steps
    }

    /// A crash of one of these kinds, by their weights. Another is tried if one has no points.
    fn crash_at_points(
        &mut self,
        kinds: &[(u32, FaultKind)],
        node: NodeId,
        wait_ms: u32,
    ) -> Option<Step> {
        let mut kinds = kinds.to_vec();
        kinds.retain(|(_, kind)| self.aimed_kinds.contains(kind));
        while !kinds.is_empty() {
            let kind = self.rng.weighted(&kinds);
            if let Some(crash) = self.at_points(kind, Some(node), wait_ms) {
                // A broker that has got an error needs time to do something wrong.
                let for_ms = match kind {
                    FaultKind::IoErrorAtPoint => self.paced_ms(500, 2_500),
                    _ => self.short_delay_ms(),
                };
                return Some(Step::new(crash, for_ms));
            }
            kinds.retain(|(_, other)| *other != kind);
        }
        None
    }
}
