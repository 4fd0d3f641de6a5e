//! Draws chains of faults on one partition.
//!
//! This file has the faults that chains are made of, and the chains that are aimed at no transition
//! of the partition. Every draw uses up random numbers, so their order decides what a seed means.

mod clients;
mod coordinators;
mod crash_recovery;
mod elections;
mod holds;
mod lag;
mod lost_disk;
mod moves;
mod mutations;
mod one_broker;
mod outages;
mod points;
mod replication;
mod requests;
mod scripts;
mod stale_leader;
mod variants;

pub(super) use outages::{pause_of_all_brokers, refusal_of};
pub(super) use points::{CHAINS_WITH_CRASHES, ROUNDS};

use harness_base::flag::Speed;
use harness_base::rng::Rng;
use nemesis_core::Trigger::{
    Acknowledgement, BrokerBack, IsrExpanded, IsrShrunk, LastFault, NewLeader, NextFault,
    PreviousFault, PreviousHealed, Recovered,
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
    /// The same for the kinds that only certain chains have.
    aimed_kinds: Vec<FaultKind>,
    /// The points that earlier parks of this plan have got.
    points_of_parks: Vec<String>,
    /// The same for crashes and errors.
    points_of_crashes: Vec<String>,
    /// The few kinds that this plan uses where it has a choice.
    pub kinds: Vec<FaultKind>,
    /// The partition of the current chain.
    pub partition: u32,
    /// The faults that have been drawn for it.
    drawn: Vec<Action>,
}

/// The kinds of [`Chains`], while some of them are withheld.
pub(super) struct AllKinds {
    offered: Vec<FaultKind>,
    aimed: Vec<FaultKind>,
    favourites: Vec<FaultKind>,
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
        offered.retain(|kind| facts.goes_with_changes(*kind));
        let aimed_kinds = Vec::from_iter(offered.extract_if(.., |kind| is_aimed(*kind)));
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
            aimed_kinds,
            points_of_parks: Vec::new(),
            points_of_crashes: Vec::new(),
            partition: 0,
            drawn: Vec::new(),
        };
        chains.next_chain();
        chains
    }

    pub fn next_chain(&mut self) {
        // Triggers such as an acknowledgement never come in an idle partition.
        let busy = (self.facts.partitions).saturating_sub(self.facts.idle_partitions);
        self.partition = self.rng.0.random_range(0..busy.max(1));
        self.drawn.clear();
    }

    /// Draws no fault that restarts a broker until the result is restored. `None` if that would
    /// leave no fault, or would save no time.
    pub fn withhold_restarts(&mut self) -> Option<AllKinds> {
        if self.capabilities.is_simulated || self.offered.iter().all(|kind| restarts(*kind)) {
            return None;
        }
        let all = AllKinds {
            offered: self.offered.clone(),
            aimed: self.aimed_kinds.clone(),
            favourites: self.kinds.clone(),
        };
        self.offered.retain(|kind| !restarts(*kind));
        self.aimed_kinds.retain(|kind| !restarts(*kind));
        self.kinds = self.rng.some(&self.offered, 1..=3);
        Some(all)
    }

    pub fn restore(&mut self, all: AllKinds) {
        self.offered = all.offered;
        self.aimed_kinds = all.aimed;
        self.kinds = all.favourites;
    }

    /// A fault of this kind, as a schedule would draw it.
    pub fn action(&mut self, kind: FaultKind) -> Action {
        let seed = self.rng.0.random();
        kind.draw_action(seed, self.facts.brokers, self.facts.partitions.max(1))
    }

    pub fn has_coordinator(&self) -> bool {
        self.facts.has_group || self.facts.transactions
    }

    fn leader(&self) -> Target {
        let partition = self.partition;
        Target::Leader { partition }
    }

    fn follower(&mut self) -> Target {
        // Without leaders, every other broker counts as a follower.
        let has_none =
            self.facts.brokers == 1 || self.facts.replicas == 1 && !self.facts.is_leaderless;
        if has_none && !self.capabilities.is_simulated {
            return self.leader();
        }
        // The first follower is the next leader, so what it lacks is lost.
        let roles = [(2, Replica::FirstFollower), (1, Replica::LastFollower)];
        let which = self.rng.weighted(&roles);
        Target::Replica { which }
    }

    /// A time between two that suit a cluster of the usual speed.
    fn paced_ms(&mut self, least_ms: u64, most_ms: u64) -> u64 {
        let usual_ms = self.rng.log_uniform(least_ms, most_ms);
        self.capabilities.at_its_pace(usual_ms)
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
        let kind = action.kind();
        (self.offered.contains(&kind) || self.aimed_kinds.contains(&kind)).then_some(action)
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
        for kind in kind.into_iter().chain(fallbacks) {
            if let Some(action) = self.aimed(kind, target) {
                return Some(action);
            }
        }
        None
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
        let target = target.clone();
        let shape = match self.rng.percent(50) {
            true => Shape::OneWay { target, deaf: true },
            false => Shape::Isolate { target },
        };
        self.cut(shape, &[Listener::Controller], &[])
    }

    /// Stops a follower from replicating.
    fn stop_replicating(&mut self, target: &Target) -> Option<Action> {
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

    /// Keeps a fault in this percentage of the draws.
    fn usually(&mut self, percent: u32, action: Option<Action>) -> Option<Action> {
        let action = action?;
        self.rng.percent(percent).then_some(action)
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

    /// A power loss destroys nothing on a disk that syncs at once.
    fn with_slow_disks(&mut self, steps: Vec<Step>) -> Vec<Step> {
        let loses_power = steps.iter().any(|it| it.action.kind().is_power_loss());
        // A real broker that does not sync each write leaves that to the kernel, for half a minute.
        let syncs_late = !self.capabilities.is_simulated && !self.facts.syncs;
        if !loses_power || syncs_late {
            return steps;
        }
        let keeps_fast_disks = self.rng.percent(25);
        if keeps_fast_disks {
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

    /// Two to five faults with any targets and triggers.
    pub fn random(&mut self) -> Vec<Step> {
        let mut kinds = self.kinds.clone();
        kinds.extend(self.rng.some(&self.offered, 0..=2));
        kinds.retain(|kind| fits_any_chain(*kind));
        let mut steps = Vec::new();
        for position in 0..self.rng.0.random_range(2..=5) {
            let Some(kind) = self.rng.some(&kinds, 1..=1).pop() else {
                break;
            };
            let target = self.any_target(kind, position > 0);
            let Some(action) = self.aimed(kind, &target) else {
                continue;
            };
            let repeats = |earlier: &Step| {
                earlier.action.target() == action.target() && collide(&earlier.action, &action)
            };
            if steps.iter().any(repeats) {
                continue;
            }
            let when = self.any_start(position > 0);
            let for_ms = self.any_duration_ms();
            let mut step = Step::new(action, for_ms).when(when, self.short_delay_ms());
            step.timing.until = self.any_end();
            steps.push(step);
        }
        steps
    }

    fn any_start(&mut self, has_past: bool) -> Trigger {
        let later = u32::from(has_past);
        self.rng.weighted(&[
            (6, PreviousFault),
            (1, Acknowledgement),
            (2 * later, PreviousHealed),
            (2 * later, NewLeader),
            (2 * later, IsrShrunk),
            (later, IsrExpanded),
            (later, BrokerBack),
        ])
    }

    fn any_duration_ms(&mut self) -> u64 {
        self.rng.log_uniform(10, self.speed.failover_ms * 3)
    }

    fn any_end(&mut self) -> Option<Trigger> {
        let ends = [None, None, Some(NextFault), Some(LastFault)];
        self.rng.pick(&ends)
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
}

/// Whether a random chain may have faults of this kind. A disk may be replaced only while the ISRs
/// are known, and a broker that other faults have cut off reports stale ones.
pub(super) fn fits_any_chain(kind: FaultKind) -> bool {
    kind.can_be_chained() && kind != FaultKind::NewDisk
}

/// Whether only certain scripts have faults of this kind.
fn is_aimed(kind: FaultKind) -> bool {
    kind.is_at_points() || kind.is_hold() || kind == FaultKind::ElectLeaders
}

/// Whether a broker has to start again after a fault of this kind.
pub(super) fn restarts(kind: FaultKind) -> bool {
    let ends_process = kind.stops_brokers() || kind.needs_data() || kind.is_at_points();
    let only_slows = [
        FaultKind::Pause,
        FaultKind::ParkAtPoint,
        FaultKind::SlowDisk,
    ];
    ends_process && !only_slows.contains(&kind)
}

/// Whether one of two faults would be skipped if both hit a broker at once. That is no reason to
/// keep two outages apart, since their roles are usually those of different brokers.
fn collide(one: &Action, other: &Action) -> bool {
    one.excludes(other) && !one.kind().stops_brokers()
}

/// Lets no fault wait for the end of one that in turn waits for a later fault.
pub(super) fn untangle(steps: &mut [Step]) {
    for position in 1..steps.len() {
        let previous_end = steps[position - 1].timing.until;
        let waits_for_later = matches!(previous_end, Some(NextFault | LastFault | Recovered));
        let start = &mut steps[position].timing.when;
        if waits_for_later && *start == PreviousHealed {
            *start = PreviousFault;
        }
    }
}
