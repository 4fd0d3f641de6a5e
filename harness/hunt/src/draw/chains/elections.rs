//! Draws elections through the administrative API, alone or beside the faults of a chain.

use nemesis_core::Trigger::{NextFault, PreviousFault, PreviousHealed, Recovered};
use nemesis_core::{Action, FaultKind};
use rand::Rng as _;

use super::Chains;
use crate::Step;

/// About the time of the requests of one election.
const ELECTION_MS: u64 = 300;

impl Chains<'_> {
    pub fn can_elect(&self) -> bool {
        self.aimed_kinds.contains(&FaultKind::ElectLeaders) && self.facts.replicas > 1
    }

    /// Bursts of elections in all topics of the run, except in one partition.
    fn elections(&mut self, except_partition: Option<u32>) -> Action {
        Action::ElectLeaders {
            partition: None,
            except_partition,
            coordinators: self.facts.is_started_here && self.rng.percent(70),
            rounds: self.rng.0.random_range(2..=5),
            every_ms: self.rng.log_uniform(10, 400) as u32,
            rest_ms: self.rng.log_uniform(300, 1_500) as u32,
        }
    }

    /// One burst of elections in the chain's partition.
    pub(super) fn burst_of_elections(&mut self) -> Option<Step> {
        let rounds = self.rng.0.random_range(1..=3);
        let every_ms = self.rng.log_uniform(10, 600);
        self.burst(Some(self.partition), rounds, every_ms)
    }

    fn burst(&self, partition: Option<u32>, rounds: u32, every_ms: u64) -> Option<Step> {
        let action = Action::ElectLeaders {
            partition,
            except_partition: None,
            coordinators: self.facts.is_started_here,
            rounds,
            every_ms: every_ms as u32,
            rest_ms: 60_000,
        };
        let step = Step::new(action, (every_ms + ELECTION_MS) * u64::from(rounds));
        self.can_elect().then_some(step)
    }

    /// Three rounds of elections, so that former followers serve what they have.
    pub fn elections_in_all_partitions(&mut self) -> Vec<Step> {
        let every_ms = self.rng.log_uniform(10, 400);
        Vec::from_iter(self.burst(None, 3, every_ms))
    }

    pub fn only_elections(&mut self) -> Vec<Step> {
        let mut steps = Vec::new();
        for _ in 0..if self.can_elect() { 3 } else { 0 } {
            let for_ms = self.paced_ms(3_000, 7_000);
            steps.push(Step::new(self.elections(None), for_ms).when(PreviousHealed, 0));
        }
        steps
    }

    /// Adds elections that go on until the cluster has recovered from the chain.
    pub fn with_elections(&mut self, mut steps: Vec<Step>) -> Vec<Step> {
        // An election trusts the ISR, which may still list a broker that has lost writes.
        let loses_writes = |step: &Step| {
            let kind = step.action.kind();
            kind.loses_unsynced() || kind == FaultKind::NewDisk
        };
        let waits_for_point = steps.iter().any(|step| step.action.kind().is_at_points());
        let has_crash = waits_for_point && steps[0].action.kind() != FaultKind::ParkAtPoint;
        let until = match steps.iter().position(loses_writes) {
            // Elections provoke points, but a broker that starts beside them takes twice as long.
            None if has_crash && self.rng.percent(75) => NextFault,
            None => Recovered,
            Some(0) if waits_for_point => NextFault,
            Some(_) => return steps,
        };
        let Some(first) = steps.first_mut() else {
            return steps;
        };
        if first.timing.when == PreviousHealed {
            first.timing.when = PreviousFault;
        }
        // The triggers and roles of most chains assume that only its faults depose the leader.
        let has_no_roles =
            waits_for_point || steps.iter().all(|step| step.action.kind().is_of_the_wire());
        // An election assigns the replicas that it has seen, which may undo a reassignment.
        let moves = |step: &Step| step.action.kind() == FaultKind::Reassign;
        let spares = steps.iter().any(moves) || !has_no_roles && self.rng.percent(70);
        let spared = spares.then_some(self.partition);
        steps.insert(0, Step::new(self.elections(spared), 1).until(until));
        steps
    }
}
