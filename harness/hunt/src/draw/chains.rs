//! Draws chains of faults on one partition.
//!
//! Replication has three transitions: an election, an ISR shrink and an ISR expansion. A chain
//! provokes one, may keep a broker from hearing of it, hits a broker that takes part in it, and
//! forces an election, which exposes whatever has gone wrong. Other chains are wholly random.

mod lost_disk;
mod moves;

use harness_base::flag::Speed;
use harness_base::rng::Rng;
use nemesis_core::Trigger::{
    Acknowledgement, BrokerBack, IsrExpanded, IsrShrunk, LastFault, LeaderAlone, NewController,
    NewLeader, NextFault, PreviousFault, PreviousHealed,
};
use nemesis_core::{
    Action, Capability, FaultKind, Listener, NodeId, Replica, Shape, Target, Trigger,
};
use rand::Rng as _;

use super::Capabilities;
use crate::{Facts, Step};

type Draw<'a> = fn(&mut Chains<'a>) -> Vec<Step>;

pub(super) struct Chains<'a> {
    pub rng: Rng,
    pub facts: &'a Facts,
    capabilities: &'a Capabilities,
    speed: Speed,
    /// The offered kinds that make sense with this many brokers.
    pub offered: Vec<FaultKind>,
    /// The few kinds that this plan uses where it has a choice.
    pub kinds: Vec<FaultKind>,
    /// The partition of the current chain.
    pub partition: u32,
    /// The faults that have been drawn for it.
    drawn: Vec<Action>,
}

impl<'a> Chains<'a> {
    pub fn new(
        mut rng: Rng,
        capabilities: &'a Capabilities,
        facts: &'a Facts,
        speed: Speed,
    ) -> Self {
        let mut offered = capabilities.kinds.clone();
        offered.retain(|kind| facts.brokers > 1 || !kind.needs_two_brokers());
        offered.retain(|kind| facts.syncs || !kind.needs(Capability::SyncedWrites));
        let mut stopping = offered.clone();
        stopping.retain(|kind| kind.stops_brokers() && *kind != FaultKind::KillFollowers);
        // Without replication, what is left to test is the disk.
        if facts.replicas == 1 && facts.syncs && stopping.iter().any(|it| it.is_power_loss()) {
            stopping.retain(|kind| kind.is_power_loss());
        }
        let mut chains = Self {
            kinds: rng.some(&stopping, 1..=3),
            rng,
            facts,
            capabilities,
            speed,
            offered,
            partition: 0,
            drawn: Vec::new(),
        };
        chains.next_chain();
        chains
    }

    pub fn next_chain(&mut self) {
        self.partition = self.rng.0.random_range(0..self.facts.partitions.max(1));
        self.drawn.clear();
    }

    /// A fault of this kind, as a schedule would draw it.
    pub fn action(&mut self, kind: FaultKind) -> Action {
        let (seed, facts) = (self.rng.0.random(), self.facts);
        kind.draw_action(seed, facts.brokers, facts.partitions.max(1))
    }

    pub fn has_coordinator(&self) -> bool {
        self.facts.has_group || self.facts.transactions
    }

    fn leader(&self) -> Target {
        let partition = self.partition;
        Target::Leader { partition }
    }

    fn follower(&mut self) -> Target {
        if self.facts.brokers == 1 && !self.capabilities.is_simulated {
            return self.leader();
        }
        // The first follower is the next leader, so what it lacks is lost.
        let roles = [(2, Replica::FirstFollower), (1, Replica::LastFollower)];
        let which = self.rng.weighted(&roles);
        Target::Replica { which }
    }

    /// A wait that is usually much shorter than a failover.
    fn short_delay_ms(&mut self) -> u64 {
        self.rng.log_uniform(5, self.speed.failover_ms / 2)
    }

    /// A time that the cluster's timers may or may not outlast.
    fn long_delay_ms(&mut self) -> u64 {
        self.rng.log_uniform(100, self.speed.failover_ms * 3 / 2)
    }

    fn offers(&self, action: Action) -> Option<Action> {
        self.offered.contains(&action.kind()).then_some(action)
    }

    /// A fault of this kind on a target, if the cluster must survive it.
    fn aimed(&mut self, kind: FaultKind, target: &Target) -> Option<Action> {
        let mut action = self.action(kind);
        if let Some(drawn) = action.target_mut() {
            drawn.clone_from(target);
        }
        if let Action::KillFollowers { partition } | Action::Reassign { partition, .. } =
            &mut action
        {
            *partition = self.partition;
        }
        let is_promised = self.facts.survives(self.drawn.iter().chain([&action]));
        let action = self.offers(action).filter(|_| is_promised)?;
        self.drawn.push(action.clone());
        Some(action)
    }

    /// Takes a broker down, or freezes it.
    fn stop(&mut self, target: &Target) -> Option<Action> {
        let mut kinds = self.kinds.clone();
        kinds.retain(|kind| kind.stops_brokers());
        let kind = self.rng.some(&kinds, 1..=1).pop();
        let fallbacks = [FaultKind::Kill, FaultKind::Pause, FaultKind::Stop];
        (kind.into_iter().chain(fallbacks)).find_map(|kind| self.aimed(kind, target))
    }

    /// Takes a broker down with its unsynced writes, if the cluster must survive that.
    fn crash(&mut self, target: &Target) -> Option<Action> {
        (self.aimed(FaultKind::LoseUnsynced, target)).or_else(|| self.stop(target))
    }

    fn cut(&self, shape: Shape, only: &[Listener], spares: &[Listener]) -> Option<Action> {
        self.offers(Action::Partition {
            shape,
            spares: spares.to_vec(),
            only: only.to_vec(),
            clients: false,
        })
    }

    fn isolate(&self, target: &Target) -> Option<Action> {
        let target = target.clone();
        self.cut(Shape::Isolate { target }, &[], &[])
    }

    fn cut_replication(&self, target: &Target) -> Option<Action> {
        let target = target.clone();
        let shape = Shape::Isolate { target };
        (self.cut(shape.clone(), &[Listener::Replication], &[]))
            .or_else(|| self.cut(shape, &[], &[Listener::Controller]))
    }

    /// Keeps a broker from hearing the controller, and sometimes from being heard.
    fn cut_controller(&mut self, target: &Target) -> Option<Action> {
        let (target, deaf) = (target.clone(), true);
        let shape = match self.rng.percent(50) {
            true => Shape::OneWay { target, deaf },
            false => Shape::Isolate { target },
        };
        self.cut(shape, &[Listener::Controller], &[])
    }

    /// Stops a follower from replicating.
    fn remove(&mut self, target: &Target) -> Option<Action> {
        let cut = match self.rng.0.random_range(0..10) {
            0..6 => self.cut_replication(target),
            6 => self.isolate(target),
            _ => None,
        };
        cut.or_else(|| self.stop(target))
    }

    /// Makes a broker lose its leadership, if the fault lasts.
    fn depose(&mut self, target: &Target) -> Option<Action> {
        let cut = match self.rng.0.random_range(0..10) {
            0 | 1 => self.isolate(target),
            2 => self.cut_controller(target),
            _ => None,
        };
        cut.or_else(|| self.stop(target))
    }

    /// A fault that lasts until shortly after the end of the chain.
    fn throughout(&mut self, action: Option<Action>) -> Option<Step> {
        let for_ms = if self.rng.percent(50) {
            self.short_delay_ms()
        } else {
            self.long_delay_ms()
        };
        Some(Step::new(action?, for_ms).until(LastFault))
    }

    /// Deposes the leader. It is back before the cluster notices, or after the election.
    fn election(&mut self, when: Trigger, wait_ms: u64) -> Option<Step> {
        let action = self.depose(&self.leader())?;
        let step = match self.rng.0.random_range(0..10) {
            0..3 if action.kind().stops_brokers() => Step::new(action, self.short_delay_ms()),
            0..5 => Step::new(action, self.long_delay_ms()),
            _ => Step::new(action, self.long_delay_ms()).until(NewLeader),
        };
        Some(step.when(when, wait_ms))
    }

    /// A chain around one of the transitions.
    pub fn around_replication(&mut self) -> Vec<Step> {
        let has_followers = u32::from(self.facts.replicas > 1);
        let draws: [(u32, Draw<'a>); 7] = [
            (30, Self::failovers),
            (25 * has_followers, Self::shrink),
            (45 * has_followers, Self::expansion),
            (20 * has_followers, Self::recovery),
            (
                if self.has_coordinator() { 70 } else { 5 },
                Self::coordination,
            ),
            (10, Self::random),
            (12 * u32::from(self.facts.replicas > 2), Self::second_shrink),
        ];
        let steps = self.rng.weighted(&draws)(self);
        self.with_slow_disks(steps)
    }

    /// A power loss destroys nothing on a disk that syncs at once.
    fn with_slow_disks(&mut self, steps: Vec<Step>) -> Vec<Step> {
        let loses_power = steps.iter().any(|it| it.action.kind().is_power_loss());
        // A real broker that does not sync each write leaves that to the kernel, for half a minute.
        if !loses_power
            || !self.capabilities.is_simulated && !self.facts.syncs
            || self.rng.percent(25)
        {
            return steps;
        }
        let most_ms = if self.facts.syncs { 400 } else { 8_000 };
        let sync_ms = self.rng.log_uniform(most_ms / 8, most_ms) as u32;
        let slow = (1..=self.facts.brokers).filter_map(|node| {
            let target = Target::Node { node: NodeId(node) };
            let action = self.offers(Action::SlowDisk { target, sync_ms })?;
            Some(Step::new(action, 1).until(LastFault))
        });
        let mut all = Vec::from_iter(slow);
        all.extend(steps);
        if let Some(first) = all.get_mut(self.facts.brokers as usize) {
            first.timing.wait_ms += 400;
        }
        all
    }

    /// One to three elections in a row, while some replicas lag.
    pub fn failovers(&mut self) -> Vec<Step> {
        let (leader, follower) = (self.leader(), self.follower());
        let order = (1..=self.facts.brokers).map(NodeId).collect();
        let lag = match self.rng.0.random_range(0..10) {
            0 | 1 => self.cut_replication(&follower),
            2 => self.cut_replication(&leader),
            3..6 => self.cut(Shape::Ring { order }, &[Listener::Replication], &[]),
            6 | 7 => self.aimed(FaultKind::DelayWatermark, &leader),
            _ => None,
        };
        let lag = lag.filter(|it| self.facts.brokers >= 3 || it.target().is_some());
        let mut steps = Vec::from_iter(self.throughout(lag));
        let (when, wait_ms) = match self.rng.percent(30) {
            true => (Acknowledgement, 0),
            false => (PreviousFault, self.long_delay_ms() / 2),
        };
        steps.extend(self.election(when, wait_ms));
        for _ in 0..self.rng.weighted(&[(2, 0), (4, 1), (4, 2)]) {
            let wait_ms = self.short_delay_ms();
            if self.rng.percent(70) {
                let when = match steps.last().is_some_and(causes_election) {
                    true => NewLeader,
                    false => PreviousHealed,
                };
                steps.extend(self.election(when, wait_ms));
                continue;
            }
            // The successor fails while it is being elected.
            let (successor, for_ms) = (
                self.follower(),
                self.long_delay_ms() + self.speed.failover_ms,
            );
            let step = self.stop(&successor).map(|it| Step::new(it, for_ms));
            if let Some(first) = steps.pop() {
                steps.push(
                    Step::new(first.action, for_ms)
                        .when(first.timing.when, first.timing.wait_ms)
                        .until(NextFault),
                );
            }
            steps.extend(step.map(|it| it.when(PreviousFault, wait_ms * 2)));
        }
        steps
    }

    /// Followers leave the ISR, and then the leader fails.
    fn shrink(&mut self) -> Vec<Step> {
        let (leader, follower) = (self.leader(), self.follower());
        let (removal, shrunk) = match self.rng.0.random_range(0..10) {
            0..5 => (self.cut_replication(&leader), LeaderAlone),
            5 => (self.aimed(FaultKind::KillFollowers, &leader), LeaderAlone),
            _ => (self.remove(&follower), IsrShrunk),
        };
        let removal = removal.or_else(|| self.remove(&follower));
        let mut steps = Vec::from_iter(self.throughout(removal));
        let wait_ms = self.short_delay_ms();
        if self.rng.percent(20) {
            // The leader's proposal, or the response to it, does not arrive.
            let (cut, for_ms) = (self.cut_controller(&leader), self.long_delay_ms());
            let start = self.rng.0.random_range(0..=self.speed.isr_shrink_ms);
            steps.extend(cut.map(|it| {
                Step::new(it, for_ms)
                    .until(NewLeader)
                    .when(PreviousFault, start)
            }));
        } else if shrunk == LeaderAlone && self.rng.percent(60) {
            // No other replica is in sync, so only what it has on disk counts.
            let (stop, for_ms) = (self.crash(&leader), self.long_delay_ms());
            steps.extend(stop.map(|it| Step::new(it, for_ms).when(shrunk, wait_ms)));
        } else {
            steps.extend(self.election(shrunk, wait_ms));
        }
        steps
    }

    /// The leader is alone in the ISR twice, and commits with one follower in between. When it
    /// then fails, the other follower must not be eligible any more (KIP-966).
    fn second_shrink(&mut self) -> Vec<Step> {
        let cut = |which| self.cut_replication(&Target::Replica { which });
        let roles = [
            Replica::LastFollower,
            Replica::FirstFollower,
            Replica::Joiner,
        ];
        let [Some(first), stale, again] = roles.map(cut) else {
            return self.shrink();
        };
        let mut steps = vec![Step::new(first, self.short_delay_ms()).until(LeaderAlone)];
        steps.extend(self.throughout(stale).map(|it| it.when(IsrShrunk, 0)));
        let wait_ms = self.long_delay_ms();
        steps.extend(
            self.throughout(again)
                .map(|it| it.when(IsrExpanded, wait_ms)),
        );
        steps.extend(self.election(LeaderAlone, 0));
        steps
    }

    /// A follower leaves the ISR, and fails again while it rejoins. Then the leader fails.
    fn expansion(&mut self) -> Vec<Step> {
        let (leader, follower) = (self.leader(), self.follower());
        let removal = self
            .cut_replication(&follower)
            .filter(|_| self.rng.percent(80));
        let removal = removal.or_else(|| self.stop(&follower));
        let away_ms = self.short_delay_ms();
        let mut steps = Vec::from_iter(removal.map(|it| Step::new(it, away_ms).until(IsrShrunk)));
        let hidden = self
            .cut_controller(&leader)
            .filter(|_| self.rng.percent(85));
        let is_heard = !matches!(
            &hidden,
            Some(Action::Partition {
                shape: Shape::Isolate { .. },
                ..
            })
        );
        let until = if is_heard { LastFault } else { NextFault };
        let for_ms = self.long_delay_ms() / 2;
        steps.extend(hidden.map(|it| Step::new(it, for_ms).when(PreviousHealed, 0).until(until)));
        // An expansion that the controller has not heard of cannot be seen, only guessed at.
        let (when, wait_ms) = match is_heard {
            true => (IsrExpanded, 0),
            false => (
                PreviousFault,
                self.rng.log_uniform(200, self.speed.failover_ms / 2),
            ),
        };
        let (restart, cut) = match self.rng.0.random_range(0..10) {
            0 => (self.stop(&follower), None),
            1..7 if is_heard => (None, self.cut_replication(&follower)),
            1..9 => (self.crash(&follower), self.cut_replication(&follower)),
            _ => (self.stop(&follower), self.cut_replication(&follower)),
        };
        let down_ms = self.short_delay_ms() / 4;
        let restart = restart.map(|it| Step::new(it, down_ms));
        let mut faults = restart.into_iter().chain(self.throughout(cut));
        steps.extend(faults.next().map(|it| it.when(when, wait_ms)));
        steps.extend(faults);
        let (when, wait_ms) = match self.rng.0.random_range(0..10) {
            0..8 if !is_heard => (IsrExpanded, self.short_delay_ms() / 4),
            0..6 => (Acknowledgement, self.short_delay_ms()),
            _ => (PreviousFault, self.long_delay_ms()),
        };
        steps.extend(self.election(when, wait_ms));
        steps
    }

    /// A replica restarts, truncates or catches up from far behind, and is then elected, so that
    /// clients meet the state that it has rebuilt.
    fn recovery(&mut self) -> Vec<Step> {
        let (leader, mut steps) = (self.leader(), Vec::new());
        let away_ms = self.rng.log_uniform(300, self.speed.failover_ms * 3);
        if self.rng.percent(50) {
            let stop = self.stop(&Target::Replica {
                which: Replica::FirstFollower,
            });
            steps.extend(stop.map(|it| Step::new(it, away_ms).until(IsrShrunk)));
        } else {
            // It takes writes that no follower has. As a rule, it is the next leader but one.
            steps.extend(
                self.cut_replication(&leader)
                    .map(|it| Step::new(it, 1).until(NewLeader)),
            );
            let (fault, wait_ms) = (self.depose(&leader), self.short_delay_ms());
            steps.extend(fault.map(|it| {
                Step::new(it, away_ms)
                    .until(NewLeader)
                    .when(PreviousFault, wait_ms)
            }));
        }
        let (fault, for_ms) = (self.depose(&leader), self.long_delay_ms());
        steps.extend(fault.map(|it| Step::new(it, for_ms).until(NewLeader).when(IsrExpanded, 0)));
        steps
    }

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
        let (mut steps, mut when) = (Vec::new(), PreviousFault);
        for _ in 0..self.rng.0.random_range(1..=3) {
            let (wait_ms, for_ms) = (
                self.long_delay_ms(),
                self.long_delay_ms() + self.speed.failover_ms,
            );
            let step = self.depose(&target).map(|it| Step::new(it, for_ms));
            steps.extend(step.map(|it| it.when(when, wait_ms)));
            let of_controller = u32::from(target == Target::Controller);
            when = self
                .rng
                .weighted(&[(2, PreviousHealed), (of_controller, NewController)]);
        }
        steps
    }

    /// Two to five faults with any targets and triggers.
    pub fn random(&mut self) -> Vec<Step> {
        let mut kinds = self.kinds.clone();
        kinds.extend(self.rng.some(&self.offered, 0..=2));
        kinds.retain(|kind| fits_any_chain(*kind));
        let mut steps = Vec::new();
        for at in 0..self.rng.0.random_range(2..=5) {
            let Some(kind) = self.rng.some(&kinds, 1..=1).pop() else {
                break;
            };
            let target = self.any_target(kind, at > 0);
            let Some(action) = self.aimed(kind, &target) else {
                continue;
            };
            let later = u32::from(at > 0);
            let when = self.rng.weighted(&[
                (6, PreviousFault),
                (1, Acknowledgement),
                (2 * later, PreviousHealed),
                (2 * later, NewLeader),
                (2 * later, IsrShrunk),
                (later, IsrExpanded),
                (later, BrokerBack),
            ]);
            let for_ms = self.rng.log_uniform(10, self.speed.failover_ms * 3);
            let step = Step::new(action, for_ms).when(when, self.short_delay_ms());
            steps.push(
                match self
                    .rng
                    .pick(&[None, None, Some(NextFault), Some(LastFault)])
                {
                    Some(until) => step.until(until),
                    None => step,
                },
            );
        }
        steps
    }

    fn any_target(&mut self, kind: FaultKind, has_past: bool) -> Target {
        let replica = |which| Target::Replica { which };
        let past = u32::from(has_past);
        let mut targets = vec![
            (6, self.leader()),
            (3, self.follower()),
            (1, Target::Controller),
            (past, replica(Replica::OldLeader)),
            (past, replica(Replica::Joiner)),
            (past, replica(Replica::OutOfSync)),
            (
                u32::from(self.facts.has_group) * 3,
                Target::GroupCoordinator,
            ),
        ];
        let services = self
            .capabilities
            .services
            .iter()
            .filter(|it| kind.is_of_one_process() && it.survives.contains(&kind));
        targets.extend(services.map(|service| (1, service.target())));
        self.rng.weighted(&targets)
    }

    /// One broker is away for a long time.
    pub fn outage(&mut self, for_ms: u64) -> Vec<Step> {
        let (leader, follower) = (self.leader(), self.follower());
        let cut = self
            .cut_replication(&follower)
            .filter(|_| self.rng.percent(60));
        let target = self.rng.pick(&[leader, follower]);
        let action = cut.or_else(|| self.aimed(FaultKind::Kill, &target));
        Vec::from_iter(action.map(|it| Step::new(it, for_ms)))
    }
}

/// Whether a random chain may have faults of this kind. A disk may be replaced only while the ISRs
/// are known, and a broker that other faults have cut off reports stale ones.
pub(super) fn fits_any_chain(kind: FaultKind) -> bool {
    kind.can_be_chained() && kind != FaultKind::NewDisk
}

/// A leader that is merely frozen or cut off for a moment stays the leader.
fn causes_election(step: &Step) -> bool {
    let kind = step.action.kind();
    step.timing.until == Some(NewLeader) || kind.stops_brokers() && kind != FaultKind::Pause
}
