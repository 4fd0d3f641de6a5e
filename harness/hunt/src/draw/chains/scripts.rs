//! Chooses among the scripts of all themes, so that their faults meet in one plan.

use nemesis_core::FaultKind;

use super::{Chains, Draw};

impl<'a> Chains<'a> {
    /// Up to `count` scripts that suit the cluster. One occurs at most as often as it is listed.
    pub fn some_scripts(&mut self, count: usize) -> Vec<Draw<'a>> {
        let mut left = self.scripts();
        left.retain(|(weight, _)| *weight > 0);
        let mut chosen = Vec::new();
        while chosen.len() < count && !left.is_empty() {
            let weights = left.iter().map(|(weight, _)| *weight);
            let position = self.rng.weighted(&Vec::from_iter(weights.zip(0..)));
            let (_, script) = left.remove(position);
            chosen.push(script);
        }
        chosen
    }

    /// The scripts with their weights. Those that restart no broker cost least.
    fn scripts(&self) -> Vec<(u32, Draw<'a>)> {
        let offers = |is_needed: fn(FaultKind) -> bool| {
            let mut kinds = self.offered.iter().chain(&self.aimed_kinds);
            u32::from(kinds.any(|kind| is_needed(*kind)))
        };
        let has_followers = u32::from(self.facts.replicas > 1 && self.capabilities.has_followers());
        let requests = offers(FaultKind::is_of_the_wire);
        let holds = offers(FaultKind::is_hold) * has_followers;
        let moves = offers(|kind| kind == FaultKind::Reassign);
        let stops = offers(FaultKind::stops_brokers);
        // A simulation has no threads to park.
        let is_real = u32::from(!self.capabilities.is_simulated);
        let parks = offers(|kind| kind == FaultKind::ParkAtPoint) * is_real;
        let crashes = offers(|kind| kind.is_at_points() && kind != FaultKind::ParkAtPoint);
        let coordinators = stops * u32::from(self.has_coordinator());
        vec![
            (40 * requests, |chains| chains.request_faults(|_| true)),
            (20 * requests, |chains| chains.request_faults(|_| true)),
            (30 * stops, Self::around_replication),
            (15 * stops, Self::around_replication),
            (30 * has_followers, Self::far_behind),
            (25 * holds, |chains| chains.around_hold(false)),
            (10 * holds, |chains| chains.around_hold(true)),
            (30 * moves, Self::around_reassignment),
            (15 * coordinators, Self::coordination),
            (15 * crashes, Self::crashes),
            (10 * parks, Self::parked_threads),
            (5 * stops * has_followers, Self::around_stale_leader),
            (5 * stops, Self::repeated_crashes),
            (10, Self::random),
        ]
    }
}
