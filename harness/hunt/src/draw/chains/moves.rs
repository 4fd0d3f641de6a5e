//! Draws chains around a reassignment. A small log moves at once, so most of them first keep a
//! replica from catching up.

use nemesis_core::Reassignment::{
    AddReplica, AwayAndBack, Cancel, MoveFollower, MoveLeader, RemoveReplica,
};
use nemesis_core::Trigger::{
    IsrExpanded, IsrShrunk, LastFault, LeaderAlone, NextFault, PreviousFault, PreviousHealed,
};
use nemesis_core::{Action, FaultKind, NodeId, Reassignment, Replica, Target};
use rand::Rng as _;
use rand::seq::SliceRandom as _;

use super::{Chains, Draw};
use crate::Step;

impl<'a> Chains<'a> {
    pub fn around_reassignment(&mut self) -> Vec<Step> {
        let has_spare = u32::from(self.facts.brokers > self.facts.replicas);
        let has_followers = u32::from(self.facts.replicas > 1);
        let draws: [(u32, Draw<'a>); 5] = [
            (20, Self::plain_move),
            (40 * has_spare, Self::held_move),
            (25 * has_followers, Self::move_of_absent_replica),
            (40 * has_followers, Self::move_and_last_replica),
            (20, Self::move_and_failure),
        ];
        let draw_chain = self.rng.weighted(&draws);
        let steps = draw_chain(self);
        self.with_slow_disks(steps)
    }

    /// One of these changes, or of all if none is named.
    fn reassignment(&mut self, changes: &[Reassignment]) -> Option<Step> {
        let mut action = self.aimed(FaultKind::Reassign, &self.leader())?;
        if let Action::Reassign { change, .. } = &mut action
            && !changes.is_empty()
        {
            *change = self.rng.pick(changes);
        }
        if let Action::Reassign {
            change, replicas, ..
        } = &mut action
            && changes.is_empty()
            && self.rng.percent(40)
        {
            *change = Reassignment::default();
            *replicas = self.any_replicas();
        }
        let for_ms = self.long_delay_ms();
        let wait_ms = self.short_delay_ms();
        Some(Step::new(action, for_ms).when(PreviousFault, wait_ms))
    }

    /// Any brokers in any order, so that several replicas may move at once.
    fn any_replicas(&mut self) -> Vec<NodeId> {
        let mut brokers = Vec::from_iter((1..=self.facts.brokers).map(NodeId));
        brokers.shuffle(&mut self.rng.0);
        let least = self.facts.min_isr.max(self.facts.replicas - 1).max(1);
        let count = self.rng.0.random_range(least..=self.facts.replicas + 2);
        brokers.truncate(count as usize);
        brokers
    }

    fn plain_move(&mut self) -> Vec<Step> {
        Vec::from_iter(self.reassignment(&[]))
    }

    /// The new replica is cut off or down, and the leader may fail meanwhile.
    fn held_move(&mut self) -> Vec<Step> {
        let step = self.reassignment(&[MoveLeader, MoveFollower, AddReplica, Cancel, AwayAndBack]);
        let which = Replica::Spare;
        let hold = self.stop_replicating(&Target::Replica { which });
        let mut steps = Vec::from_iter(self.throughout(hold).into_iter().chain(step));
        if self.rng.percent(70) {
            let wait_ms = self.long_delay_ms();
            steps.extend(self.election(PreviousFault, wait_ms));
        }
        steps
    }

    /// A follower is away while it is removed, and perhaps added again. Then the leader fails, and
    /// the follower's old log must not count.
    fn move_of_absent_replica(&mut self) -> Vec<Step> {
        let step = self.reassignment(&[MoveFollower, RemoveReplica, AwayAndBack]);
        let which = Replica::LastFollower;
        let away = self.stop_replicating(&Target::Replica { which });
        let when = self.rng.pick(&[PreviousFault, IsrShrunk]);
        let wait_ms = self.short_delay_ms();
        let mut steps = Vec::from_iter(self.throughout(away));
        steps.extend(step.map(|it| it.when(when, wait_ms)));
        let wait_ms = self.long_delay_ms();
        steps.extend(self.election(PreviousHealed, wait_ms));
        steps
    }

    /// One follower is removed while the other is out of sync, or just before that. Then the leader
    /// crashes, and the controller must know which of the remaining replicas are complete.
    fn move_and_last_replica(&mut self) -> Vec<Step> {
        let leader = self.leader();
        let removal = self.reassignment(&[RemoveReplica, RemoveReplica, MoveFollower]);
        let removal = removal.map(|step| step.until(LastFault));
        let which = Replica::FirstFollower;
        let away = self.stop_replicating(&Target::Replica { which });
        let away = self.throughout(away);

        let mut steps = Vec::new();
        let is_away_first = self.rng.percent(50);
        if is_away_first {
            steps.extend(away);
            steps.extend(removal.map(|step| step.when(IsrShrunk, self.long_delay_ms())));
        } else {
            steps.extend(removal);
            steps.extend(away.map(|step| step.when(IsrShrunk, self.short_delay_ms())));
        }
        let crash = self.crash(&leader);
        let for_ms = self.long_delay_ms();
        steps.extend(crash.map(|crash| Step::new(crash, for_ms).when(LeaderAlone, 0)));
        steps
    }

    /// A broker fails just as the new replica catches up.
    fn move_and_failure(&mut self) -> Vec<Step> {
        let mut steps = Vec::from_iter(self.reassignment(&[]).map(|it| it.until(NextFault)));
        let target = match self.rng.0.random_range(0..10) {
            0..5 => self.leader(),
            5..7 => Target::Controller,
            _ => self.follower(),
        };
        let stop = self.stop(&target);
        let for_ms = self.long_delay_ms();
        let when = self.rng.pick(&[PreviousFault, IsrExpanded]);
        let wait_ms = self.short_delay_ms();
        steps.extend(stop.map(|it| Step::new(it, for_ms).when(when, wait_ms / 4)));
        steps
    }
}
