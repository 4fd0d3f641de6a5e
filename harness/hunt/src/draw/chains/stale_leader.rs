//! Draws chains in which a leader is cut off from the controller while the ISR or the leadership
//! changes. They need a session timeout that outlasts them, or the leader is merely fenced.

use nemesis_core::Trigger::{
    IsrExpanded, IsrShrunk, LastFault, NewLeader, NextFault, PreviousFault, PreviousHealed,
};
use nemesis_core::{FaultKind, Listener, Replica, Shape, Target};
use rand::Rng as _;

use super::Chains;
use crate::Step;

/// The time in which a leader learns of a change, or a follower of a small log catches up.
const SETTLING_MS: u64 = 150;
/// The follower that is elected next, so that what it lacks is lost.
const SUCCESSOR: Target = Target::Replica {
    which: Replica::FirstFollower,
};

type DrawIfOffered<'a> = fn(&mut Chains<'a>) -> Option<Vec<Step>>;

impl<'a> Chains<'a> {
    pub fn around_stale_leader(&mut self) -> Vec<Step> {
        // A follower that syncs loses nothing while its proposal is under way.
        let weight_of_late_proposal = if self.facts.syncs { 0 } else { 8 };
        let draws: [(u32, DrawIfOffered<'a>); 3] = [
            (4, Self::unconfirmed_expansion),
            (weight_of_late_proposal, Self::late_expansion),
            (1, Self::unnoticed_election),
        ];
        let draw_chain = self.rng.weighted(&draws);
        let steps = draw_chain(self).unwrap_or_else(|| self.failovers());
        self.with_slow_disks(steps)
    }

    /// The controller adds a follower to the ISR, and the leader does not hear of it. The follower
    /// falls behind again, for less or more time than the leader waits for a response.
    fn unconfirmed_expansion(&mut self) -> Option<Vec<Step>> {
        let target = self.leader();
        let shape = Shape::OneWay { target, deaf: true };
        let cut = self.cut(shape, &[Listener::Controller], &[])?;
        let mut steps = self.rejoin_during(Step::new(cut, 1).until(LastFault))?;
        let lag = self.cut_replication(&SUCCESSOR);
        steps.push(self.throughout(lag)?.when(IsrExpanded, 0));
        let failover_ms = self.speed.failover_ms;
        let wait_ms = self.rng.pick(&[1, 4, 4]) * failover_ms;
        steps.push(self.kill_leader()?.when(PreviousFault, wait_ms));
        Some(steps)
    }

    /// The proposal to add a follower arrives after that follower has crashed (KIP-903).
    fn late_expansion(&mut self) -> Option<Vec<Step>> {
        let target = self.leader();
        let cut = self.cut(Shape::Isolate { target }, &[Listener::Controller], &[])?;
        let least_ms = self.speed.failover_ms / 2;
        let for_ms = self.rng.0.random_range(least_ms..=least_ms * 3);
        let mut steps = self.rejoin_during(Step::new(cut, for_ms).until(NextFault))?;
        let crash = self.crash(&SUCCESSOR)?;
        steps.push(Step::new(crash, 10).when(PreviousFault, SETTLING_MS));
        let lag = self.cut_replication(&SUCCESSOR);
        steps.push(self.throughout(lag)?);
        steps.push(self.kill_leader()?.when(IsrExpanded, 0));
        Some(steps)
    }

    /// Other leaders are elected, and the old one goes on serving its clients.
    fn unnoticed_election(&mut self) -> Option<Vec<Step>> {
        let cut = self.cut_controller(&self.leader());
        let cut = self.throughout(cut)?;
        let elections = self.burst_of_elections()?;
        let wait_ms = self.long_delay_ms();
        let failover = self.kill_leader()?.when(PreviousHealed, wait_ms);
        Some(vec![cut, elections, failover])
    }

    /// Pauses a follower until it has left the ISR, and lets it go on once the leader is cut off.
    /// A pause keeps its connections, so it catches up at once.
    fn rejoin_during(&mut self, cut: Step) -> Option<Vec<Step>> {
        let pause = self.aimed(FaultKind::Pause, &SUCCESSOR)?;
        Some(vec![
            Step::new(pause, 1).until(NextFault),
            cut.when(IsrShrunk, SETTLING_MS),
        ])
    }

    /// Unlike a pause or a partition, a restart ends the leader's long session.
    fn kill_leader(&mut self) -> Option<Step> {
        let kill = self.aimed(FaultKind::Kill, &self.leader())?;
        Some(Step::new(kill, self.short_delay_ms()).until(NewLeader))
    }
}
