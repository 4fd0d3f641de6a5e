//! Draws chains around the three transitions of replication: an election, an ISR shrink and an ISR
//! expansion. A chain provokes one, may keep a broker from hearing of it, hits a broker that takes
//! part in it, and forces an election, which exposes whatever has gone wrong.

use nemesis_core::Trigger::{
    Acknowledgement, IsrExpanded, IsrShrunk, LastFault, LeaderAlone, NewLeader, NextFault,
    PreviousFault, PreviousHealed,
};
use nemesis_core::{Action, FaultKind, Listener, NodeId, Replica, Shape, Target};
use rand::Rng as _;

use super::{Chains, Draw};
use crate::Step;

impl<'a> Chains<'a> {
    /// A chain around one of the transitions.
    pub fn around_replication(&mut self) -> Vec<Step> {
        let has_followers = u32::from(self.facts.replicas > 1);
        let has_two_followers = u32::from(self.facts.replicas > 2);
        let weight_of_coordination = if self.has_coordinator() { 70 } else { 5 };
        let draws: [(u32, Draw<'a>); 8] = [
            (30, Self::failovers),
            (25 * has_followers, Self::shrink),
            (45 * has_followers, Self::expansion),
            (20 * has_followers, Self::recovery),
            (weight_of_coordination, Self::coordination),
            (40, Self::history_of_one_broker),
            (10, Self::random),
            (12 * has_two_followers, Self::second_shrink),
        ];
        let draw_chain = self.rng.weighted(&draws);
        let steps = draw_chain(self);
        self.with_slow_disks(steps)
    }

    /// One to three elections in a row, while some replicas lag.
    pub fn failovers(&mut self) -> Vec<Step> {
        let lag = self.lag();
        let mut steps = Vec::from_iter(self.throughout(lag));

        let follows_acknowledgement = self.rng.percent(30);
        if follows_acknowledgement {
            steps.extend(self.election(Acknowledgement, 0));
        } else {
            let wait_ms = self.long_delay_ms() / 2;
            steps.extend(self.election(PreviousFault, wait_ms));
        }

        let further_failovers = self.rng.weighted(&[(2, 0), (4, 1), (4, 2)]);
        for _ in 0..further_failovers {
            let wait_ms = self.short_delay_ms();
            let waits_for_election = self.rng.percent(70);
            if waits_for_election {
                let when = match steps.last().is_some_and(causes_election) {
                    true => NewLeader,
                    false => PreviousHealed,
                };
                steps.extend(self.election(when, wait_ms));
            } else {
                self.stop_successor_in_election(&mut steps, wait_ms * 2);
            }
        }
        steps
    }

    /// A fault that makes some replicas lag, or none.
    fn lag(&mut self) -> Option<Action> {
        let leader = self.leader();
        let follower = self.follower();
        let order = (1..=self.facts.brokers).map(NodeId).collect();
        let lag = match self.rng.0.random_range(0..10) {
            0 | 1 => self.cut_replication(&follower),
            2 => self.cut_replication(&leader),
            3..6 => self.cut(Shape::Ring { order }, &[Listener::Replication], &[]),
            6 | 7 => self.aimed(FaultKind::DelayWatermark, &leader),
            _ => None,
        };
        // A ring, which has no target, needs three brokers.
        lag.filter(|action| self.facts.brokers >= 3 || action.target().is_some())
    }

    /// Makes the last fault outlast an election, and stops the successor while it is being elected.
    fn stop_successor_in_election(&mut self, steps: &mut Vec<Step>, wait_ms: u64) {
        let successor = self.follower();
        let for_ms = self.long_delay_ms() + self.speed.failover_ms;
        let stop = self.stop(&successor);
        if let Some(last) = steps.pop() {
            let longer = Step::new(last.action, for_ms).when(last.timing.when, last.timing.wait_ms);
            steps.push(longer.until(NextFault));
        }
        if let Some(stop) = stop {
            steps.push(Step::new(stop, for_ms).when(PreviousFault, wait_ms));
        }
    }

    /// Followers leave the ISR, and then the leader fails.
    fn shrink(&mut self) -> Vec<Step> {
        let leader = self.leader();
        let follower = self.follower();
        let (removal, shrunk) = match self.rng.0.random_range(0..10) {
            0..5 => (self.cut_replication(&leader), LeaderAlone),
            5 => (self.aimed(FaultKind::KillFollowers, &leader), LeaderAlone),
            _ => (self.stop_replicating(&follower), IsrShrunk),
        };
        let removal = removal.or_else(|| self.stop_replicating(&follower));
        let mut steps = Vec::from_iter(self.throughout(removal));

        let wait_ms = self.short_delay_ms();
        let loses_proposal = self.rng.percent(20);
        if loses_proposal {
            steps.extend(self.lose_isr_proposal());
            return steps;
        }
        let crashes_last_replica = shrunk == LeaderAlone && self.rng.percent(60);
        if crashes_last_replica {
            // No other replica is in sync, so only what it has on disk counts.
            let crash = self.crash(&leader);
            let for_ms = self.long_delay_ms();
            steps.extend(crash.map(|crash| Step::new(crash, for_ms).when(shrunk, wait_ms)));
        } else {
            steps.extend(self.election(shrunk, wait_ms));
        }
        steps
    }

    /// The leader's proposal to shrink the ISR, or the response to it, does not arrive.
    fn lose_isr_proposal(&mut self) -> Option<Step> {
        let cut = self.cut_controller(&self.leader());
        let for_ms = self.long_delay_ms();
        let wait_ms = self.rng.0.random_range(0..=self.speed.isr_shrink_ms);
        let step = Step::new(cut?, for_ms).when(PreviousFault, wait_ms);
        Some(step.until(NewLeader))
    }

    /// The leader is alone in the ISR twice, and commits with one follower in between. When it
    /// then fails, the other follower must not be eligible any more (KIP-966).
    fn second_shrink(&mut self) -> Vec<Step> {
        let cut = |which| self.cut_replication(&Target::Replica { which });
        let Some(first_cut) = cut(Replica::LastFollower) else {
            return self.shrink();
        };
        let cut_of_stale_follower = cut(Replica::FirstFollower);
        let second_cut = cut(Replica::Joiner);

        let mut steps = vec![Step::new(first_cut, self.short_delay_ms()).until(LeaderAlone)];
        let stale = self.throughout(cut_of_stale_follower);
        steps.extend(stale.map(|step| step.when(IsrShrunk, 0)));
        let wait_ms = self.long_delay_ms();
        let second = self.throughout(second_cut);
        steps.extend(second.map(|step| step.when(IsrExpanded, wait_ms)));
        steps.extend(self.election(LeaderAlone, 0));
        steps
    }

    /// A follower leaves the ISR, and fails again while it rejoins. Then the leader fails.
    fn expansion(&mut self) -> Vec<Step> {
        let follower = self.follower();
        let mut steps = Vec::from_iter(self.leave_isr(&follower));

        let cut = self.cut_controller(&self.leader());
        let cut = self.usually(85, cut);
        let is_leader_heard = !cut.as_ref().is_some_and(isolates);
        let for_ms = self.long_delay_ms() / 2;
        if let Some(cut) = cut {
            let until = if is_leader_heard {
                LastFault
            } else {
                NextFault
            };
            steps.push(Step::new(cut, for_ms).when(PreviousHealed, 0).until(until));
        }

        steps.extend(self.fail_while_rejoining(&follower, is_leader_heard));

        let (when, wait_ms) = match self.rng.0.random_range(0..10) {
            0..8 if !is_leader_heard => (IsrExpanded, self.short_delay_ms() / 4),
            0..6 => (Acknowledgement, self.short_delay_ms()),
            _ => (PreviousFault, self.long_delay_ms()),
        };
        steps.extend(self.election(when, wait_ms));
        steps
    }

    /// Keeps a follower away until it has left the ISR.
    fn leave_isr(&mut self, follower: &Target) -> Option<Step> {
        let cut = self.usually(80, self.cut_replication(follower));
        let removal = cut.or_else(|| self.stop(follower));
        let away_ms = self.short_delay_ms();
        Some(Step::new(removal?, away_ms).until(IsrShrunk))
    }

    /// Restarts a follower, cuts it off, or both, just as the leader adds it to the ISR.
    fn fail_while_rejoining(&mut self, follower: &Target, is_leader_heard: bool) -> Vec<Step> {
        // An expansion that the controller has not heard of cannot be seen, only guessed at.
        let when = if is_leader_heard {
            IsrExpanded
        } else {
            PreviousFault
        };
        let wait_ms = match is_leader_heard {
            true => 0,
            false => self.rng.log_uniform(200, self.speed.failover_ms / 2),
        };
        let variant = self.rng.0.random_range(0..10);
        let restart = match variant {
            1..7 if is_leader_heard => None,
            1..9 => self.crash(follower),
            _ => self.stop(follower),
        };
        let cut = match variant {
            0 => None,
            _ => self.cut_replication(follower),
        };
        let down_ms = self.short_delay_ms() / 4;

        let mut steps = Vec::from_iter(restart.map(|restart| Step::new(restart, down_ms)));
        steps.extend(self.throughout(cut));
        if let Some(first) = steps.first_mut() {
            first.timing.when = when;
            first.timing.wait_ms = wait_ms;
        }
        steps
    }

    /// A replica restarts, truncates or catches up from far behind, and is then elected, so that
    /// clients meet the state that it has rebuilt.
    fn recovery(&mut self) -> Vec<Step> {
        let leader = self.leader();
        let mut steps = Vec::new();
        let away_ms = self.rng.log_uniform(300, self.speed.failover_ms * 3);
        let restarts_follower = self.rng.percent(50);
        if restarts_follower {
            let which = Replica::FirstFollower;
            let stop = self.stop(&Target::Replica { which });
            steps.extend(stop.map(|stop| Step::new(stop, away_ms).until(IsrShrunk)));
        } else {
            // The leader takes writes that no follower has. As a rule, it leads next but one.
            let cut = self.cut_replication(&leader);
            steps.extend(cut.map(|cut| Step::new(cut, 1).until(NewLeader)));
            let fault = self.depose(&leader);
            let wait_ms = self.short_delay_ms();
            let step = fault.map(|fault| Step::new(fault, away_ms).when(PreviousFault, wait_ms));
            steps.extend(step.map(|step| step.until(NewLeader)));
        }
        let fault = self.depose(&leader);
        let for_ms = self.long_delay_ms();
        let step = fault.map(|fault| Step::new(fault, for_ms).when(IsrExpanded, 0));
        steps.extend(step.map(|step| step.until(NewLeader)));
        steps
    }
}

fn isolates(action: &Action) -> bool {
    let Action::Partition { shape, .. } = action else {
        return false;
    };
    matches!(shape, Shape::Isolate { .. })
}

/// A leader that is merely frozen or cut off for a moment stays the leader.
fn causes_election(step: &Step) -> bool {
    let kind = step.action.kind();
    step.timing.until == Some(NewLeader) || kind.stops_brokers() && kind != FaultKind::Pause
}
