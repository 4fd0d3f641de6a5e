//! Which faults a correct cluster must survive; see `docs/broker/guarantees.md`. A loss under any
//! others would be a false alarm, so neither a hunt nor `--nemesis all` draws them.

use nemesis_core::wire::Request;
use nemesis_core::{Action, Capability, FaultKind, Target};

use crate::flags::{self, SettingKind};
use crate::{DurabilityName, Plan, RunOptions, RuntimeName};

/// What a plan's settings come to, with the defaults and the user's flags.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    pub brokers: u32,
    pub partitions: u32,
    /// How many of the last partitions get no writes during the faults.
    pub idle_partitions: u32,
    pub replicas: u32,
    /// The lowest `min.insync.replicas` that the topic has at any time.
    pub min_isr: u32,
    /// Whether a client changes it during the faults.
    pub changes_min_isr: bool,
    /// That of the internal topics, if the run writes to them and they have their own.
    pub internal_min_isr: Option<u32>,
    /// Whether a broker syncs a record before it counts as written.
    pub syncs: bool,
    /// Whether no broker's disk holds anything that must survive.
    pub has_shared_storage: bool,
    /// The exception to that: the run uses coordinators that keep their state on those disks.
    pub needs_coordinators_disks: bool,
    /// Whether any broker serves any partition.
    pub is_leaderless: bool,
    /// Whether the cluster compares its logs after unclean restarts, as the reference broker does.
    pub recovers_uncleanly: bool,
    /// Whether the harness has started the cluster, so that its internal topics may be changed.
    pub is_started_here: bool,
    pub has_group: bool,
    pub transactions: bool,
    /// The longest of the clients' timeouts.
    pub delivery_timeout_ms: u64,
    /// The requests that its clients and brokers send throughout a run.
    pub requests: Vec<Request>,
}

impl RunOptions {
    /// What a cluster with these flags has, except for its requests, which only a hunt needs.
    pub fn facts(&self) -> Facts {
        let is_started_here = self.runtime() != RuntimeName::External;
        let uses_coordinators = self.has_group()
            || self.get(&flags::TRANSACTIONS)
            || self.get(&flags::IDLE_CLIENTS)
            || self.get(&flags::ADMINISTER);
        let needs_coordinators_disks = uses_coordinators
            && self.has_shared_storage()
            && self.get(&flags::COORDINATORS_ON_DISK);
        let changes_min_isr = self
            .protocols()
            .changes_settings(SettingKind::MinInsyncReplicas);
        Facts {
            brokers: self.get(&flags::BROKERS),
            partitions: self.partitions().unsigned_abs(),
            idle_partitions: self.get(&flags::IDLE_PARTITIONS).unsigned_abs(),
            delivery_timeout_ms: self.get(&flags::DELIVERY_TIMEOUT).as_millis() as u64,
            replicas: u32::from(self.replication_factor().unsigned_abs()),
            changes_min_isr,
            min_isr: match changes_min_isr {
                true => 1,
                false => self.min_insync_replicas().unsigned_abs(),
            },
            // The reference broker's internal topics require a majority of three replicas.
            internal_min_isr: (self.is_our_broker() && uses_coordinators).then_some(2),
            syncs: (is_started_here || self.declared_durability().is_some())
                && self.durability() != DurabilityName::Replicated
                && !needs_coordinators_disks,
            needs_coordinators_disks,
            has_shared_storage: self.has_shared_storage(),
            is_leaderless: self.get(&flags::LEADERLESS),
            recovers_uncleanly: self.is_our_broker(),
            is_started_here,
            has_group: self.has_group() || self.protocols().processors() > 0,
            transactions: self.get(&flags::TRANSACTIONS),
            requests: Vec::new(),
        }
    }
}

impl Facts {
    /// Whether acknowledged writes must survive these faults when they overlap.
    ///
    /// Without fsync, a broker that restarts without a graceful shutdown is not trusted, whether or
    /// not it lost power. KIP-966 tolerates fewer than `min.insync.replicas` of them. With unclean
    /// recovery, only those that lose writes count.
    pub fn survives<'a>(&self, actions: impl Iterator<Item = &'a Action> + Clone) -> bool {
        // A service gets only the faults that it survives.
        let actions = actions.filter(|it| !matches!(it.target(), Some(Target::Service { .. })));
        if self.has_shared_storage {
            // Nothing tells how many copies the coordinators' state has, or when they are whole.
            let loses_data = |kind: FaultKind| kind == FaultKind::NewDisk || kind.loses_unsynced();
            let mut kinds = actions.map(|action| action.kind());
            return !self.needs_coordinators_disks || !kinds.any(loses_data);
        }
        let unclean_restarts =
            |action: &Action| match self.recovers_uncleanly && !action.kind().loses_unsynced() {
                true => 0,
                false => action.unclean_restarts(self.replicas),
            };
        let is_new_disk = |action: &&Action| action.kind() == FaultKind::NewDisk;
        let new_disks = actions.clone().filter(is_new_disk).count();
        let loses_writes = actions.clone().any(|action| action.kind().loses_unsynced());
        if new_disks > 0 {
            // The copies that are left must be whole.
            return new_disks == 1 && !loses_writes;
        }
        let min_isr = self.min_isr.min(self.internal_min_isr.unwrap_or(u32::MAX));
        self.syncs || !loses_writes || actions.map(unclean_restarts).sum::<u32>() < min_isr
    }

    /// Whether the changes of `min.insync.replicas`, if there are any, go with faults of this kind.
    ///
    /// Apache Kafka forgets a partition's eligible leader replicas at every such change (its
    /// documentation of KIP-966), so one whose ISR is empty then stays without a leader. That takes
    /// a leader that is down or cut off. The reference broker keeps them. But it asks an operator
    /// after the loss of a disk only while the minimum is 1.
    pub fn goes_with_changes(&self, kind: FaultKind) -> bool {
        let leaves_leaders_alone =
            kind.is_of_the_wire() || kind.is_of_clients() || kind == FaultKind::ElectLeaders;
        !self.changes_min_isr
            || leaves_leaders_alone
            || self.recovers_uncleanly && kind != FaultKind::NewDisk
    }

    /// Whether the cluster promises to survive every drawn fault of this kind. If faults
    /// `may_overlap`, any number of brokers may be hit before the first has caught up.
    pub(crate) fn promises_kind(&self, kind: FaultKind, may_overlap: bool) -> bool {
        let power_loss = Action::PowerLoss {
            target: Target::Controller,
            torn: false,
        };
        let losses = match may_overlap || kind.needs(Capability::SyncedWrites) {
            true => self.min_isr.max(1),
            false => 1,
        };
        let losses = std::iter::repeat_n(&power_loss, losses as usize);
        self.goes_with_changes(kind) && (!kind.loses_unsynced() || self.survives(losses))
    }

    /// Whether the cluster promises to lose no acknowledged write under this plan.
    pub fn promises(&self, plan: &Plan) -> bool {
        let action = |id: &u32| &plan.faults[*id as usize - 1].action;
        let is_survived = |episode: &Vec<u32>| self.survives(episode.iter().map(action));
        let kinds = plan.kinds();
        let loses_a_replica = kinds.iter().any(|kind| kind.needs(Capability::Replicas));
        kinds.iter().all(|kind| self.goes_with_changes(*kind))
            && plan.episodes().iter().all(is_survived)
            && (!loses_a_replica || self.can_lose_a_replica())
    }

    /// The reference broker needs only another in-sync replica, which the fault waits for. Kafka
    /// promises that only for a minimum of 2 (KIP-966).
    pub fn can_lose_a_replica(&self) -> bool {
        match self.recovers_uncleanly {
            _ if self.has_shared_storage => !self.needs_coordinators_disks,
            true => self.replicas >= 2,
            false => self.replicas >= 3 && self.min_isr >= 2,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kill() -> Action {
        let target = Target::Controller;
        Action::Kill { target }
    }

    fn pause() -> Action {
        let target = Target::Controller;
        Action::Pause { target }
    }

    /// Those kinds of `--nemesis` that lose unsynced writes.
    fn losses(flags: &str) -> String {
        let words = format!("--runtime=sim {flags}");
        let run = RunOptions::parsed(words.split(' ').map(str::to_owned)).unwrap();
        run.validate().unwrap();
        let kinds = run.nemesis().0.into_iter();
        let kinds = kinds.filter(|kind| kind.loses_unsynced());
        Vec::from_iter(kinds.map(FaultKind::name)).join(" ")
    }

    #[test]
    fn all_and_random_have_only_the_power_losses_that_the_cluster_survives() {
        let single = "lose-unsynced torn-writes sync-error";
        assert!(losses("--nemesis=all").contains("blackout"));
        assert!(losses("--nemesis=random").contains("blackout"));
        assert_eq!(losses("--nemesis=all --durability=replicated"), single);
        for flags in ["all --min-insync-replicas=1", "all --overlap", "random"] {
            assert_eq!(
                losses(&format!("--durability=replicated --nemesis={flags}")),
                ""
            );
        }
    }

    #[test]
    fn a_power_loss_beside_a_crash_needs_fsync_or_unclean_recovery() {
        let mut facts = Facts {
            replicas: 3,
            min_isr: 2,
            ..Facts::default()
        };
        let target = Target::Controller;
        let power_loss = Action::PowerLoss { target, torn: true };
        assert!(facts.survives([&power_loss, &pause()].into_iter()));
        assert!(facts.survives([&kill(), &kill(), &kill()].into_iter()));
        assert!(!facts.survives([&kill(), &power_loss].into_iter()));
        facts.min_isr = 3;
        assert!(facts.survives([&kill(), &power_loss].into_iter()));
        facts.internal_min_isr = Some(2);
        assert!(facts.survives([&power_loss].into_iter()));
        assert!(!facts.survives([&kill(), &power_loss].into_iter()));
        facts.recovers_uncleanly = true;
        assert!(facts.survives([&kill(), &power_loss, &kill()].into_iter()));
        assert!(!facts.survives([&power_loss, &power_loss].into_iter()));
        facts.syncs = true;
        assert!(facts.survives([&power_loss, &power_loss].into_iter()));
    }

    #[test]
    fn only_the_reference_broker_loses_a_leader_while_the_minimum_changes() {
        let mut plan = Plan::default();
        plan.push(0, 100, kill());
        let mut facts = Facts::default();
        assert!(facts.promises(&plan));
        facts.changes_min_isr = true;
        assert!(!facts.promises(&plan));
        assert!(facts.goes_with_changes(FaultKind::ElectLeaders));
        facts.recovers_uncleanly = true;
        assert!(facts.promises(&plan));
    }

    #[test]
    fn the_reference_broker_survives_one_new_disk_with_every_minimum() {
        let mut facts = Facts {
            replicas: 2,
            min_isr: 1,
            ..Facts::default()
        };
        let target = Target::Controller;
        let new_disk = Action::NewDisk { target };
        let mut plan = Plan::default();
        plan.push(0, 100, new_disk.clone());
        assert!(!facts.promises(&plan), "another broker");
        facts.recovers_uncleanly = true;
        assert!(facts.promises(&plan));
        assert!(facts.survives([&new_disk, &kill(), &kill()].into_iter()));
        assert!(!facts.survives([&new_disk, &new_disk].into_iter()));
        facts.replicas = 1;
        assert!(!facts.promises(&plan), "the only copy");
    }
}
