//! The oracle sees all brokers, and checks invariants after every step and after healing.
//!
//! No single broker can check I6 to I8 or liveness, so they are asserted here.

use std::collections::BTreeMap;

use broker_base::invariants::Invariant;
use broker_base::seeded_bug::BugSet;
use broker_base::types::{LeaderEpoch, Offset};

use crate::cluster::Cluster;
use crate::log::{Log, Record, agree, index};

/// Global facts about the cluster.
#[derive(Default)]
pub struct Oracle {
    /// Every record that was ever below a leader's high watermark.
    pub committed: Vec<Record>,
    hw_of_epoch: BTreeMap<LeaderEpoch, Offset>,
    /// Acknowledged records, by offset.
    pub acknowledged: BTreeMap<usize, Record>,
    /// The first violation.
    pub broken: Option<String>,
}

impl Oracle {
    /// Returns a new oracle that knows only the committed records.
    pub fn successor(&self) -> Self {
        Self {
            committed: self.committed.clone(),
            ..Self::default()
        }
    }

    pub fn fail(&mut self, which: Invariant, what: &str) {
        let number = which as u8;
        self.broken
            .get_or_insert_with(|| format!("I{number}: {what}"));
    }

    /// Records that a consumer can read everything below a leader's high watermark.
    pub fn observe(&mut self, epoch: LeaderEpoch, hw: Offset, log: &Log) {
        let highest = self.hw_of_epoch.entry(epoch).or_insert(hw);
        if hw < *highest {
            self.fail(Invariant::HwMonotone, "a leader's watermark went back");
        } else {
            *highest = hw;
        }
        let readable = log.below(hw);
        if readable.len() < index(hw) {
            self.fail(Invariant::ViewOrdered, "a watermark above the log's end");
        }
        let common = readable.len().min(self.committed.len());
        if !agree(readable, &self.committed) {
            self.fail(
                Invariant::LogsMatch,
                "two values were readable at one offset",
            );
        } else if readable.len() > common {
            self.committed.extend(&readable[common..]);
        }
    }

    /// Records the acknowledgement of a record.
    pub fn acknowledge(&mut self, at: usize, record: Record) {
        let before = self.acknowledged.insert(at, record);
        let twice = before.is_some_and(|before| before != record);
        if twice || self.committed.get(at) != Some(&record) {
            self.fail(Invariant::AckedIsHeld, "acknowledged what is not committed");
        }
    }

    /// Checks the invariants that must hold between steps.
    pub fn check(&mut self, cluster: &Cluster) {
        if !self.leader_is_complete(cluster) {
            self.fail(
                Invariant::LeaderComplete,
                "a leader lacks committed records",
            );
        }
        if !self.candidates_are_complete(cluster) {
            self.fail(
                Invariant::CandidatesComplete,
                "a candidate lacks committed records",
            );
        }
        if !self.logs_match(cluster) {
            self.fail(
                Invariant::LogsMatch,
                "two logs differ below both watermarks",
            );
        }
    }

    fn leader_is_complete(&self, cluster: &Cluster) -> bool {
        let image = cluster.controller.partition();
        cluster.nodes.values().all(|node| {
            let newest = |epoch| epoch == image.leader_epoch;
            let core = node.core.as_ref().filter(|core| core.as_leader().is_some());
            core.is_none_or(|core| !newest(core.epoch()) || self.has_committed(&node.log))
        })
    }

    /// A replica that lost its tail and has not reported that yet is not a candidate.
    fn candidates_are_complete(&self, cluster: &Cluster) -> bool {
        let image = cluster.controller.partition();
        image.isr.iter().chain(&image.elr).all(|id| {
            let node = &cluster.nodes[id];
            node.has_lost || self.has_committed(&node.log)
        })
    }

    fn logs_match(&self, cluster: &Cluster) -> bool {
        let mut known = cluster.nodes.values().filter_map(|node| {
            let hw = node.core.as_ref()?.hw();
            Some(node.log.below(hw))
        });
        known.all(|log| agree(log, &self.committed))
    }

    fn has_committed(&self, log: &Log) -> bool {
        log.records.len() >= self.committed.len() && agree(&log.records, &self.committed)
    }

    /// Checks, after healing: L1 to L3, equal logs, and that no acknowledged record is missing.
    pub fn check_after_healing(&mut self, cluster: &mut Cluster, bugs: BugSet) {
        let mut fail = |what: String| {
            self.broken.get_or_insert(what);
        };
        if !one_leader(cluster) {
            fail("L1: not one leader after healing".to_owned());
        } else if !all_in_sync(cluster) {
            fail("L2: a live replica is not in sync after healing".to_owned());
        } else if !acks_all_succeeds(cluster) {
            fail("L3: acks=all does not succeed after healing".to_owned());
        }
        if self.broken.is_some() {
            return;
        }
        let leader = &cluster.nodes[&cluster.leader().expect("one leader")].log;
        for (at, record) in &self.acknowledged {
            let kept = leader
                .records
                .get(*at)
                .is_some_and(|kept| agree(&[*kept], &[*record]));
            if !kept {
                self.broken = Some(format!("lost: {record:?} at {at} ({bugs:?})"));
            }
        }
        let mut logs = cluster.nodes.values().map(|node| &node.log.records);
        let ends = leader.records.len();
        if !logs.all(|records| records.len() == ends && agree(records, &leader.records)) {
            self.broken = Some("I8: replicas differ when nothing is under way".to_owned());
        }
        if self.broken.is_none() {
            self.broken = without_one(cluster);
        }
    }
}

/// Checks L1 and L3 with a permanent fault: a follower keeps sending heartbeats but stops fetching,
/// and then goes down for good.
fn without_one(cluster: &mut Cluster) -> Option<String> {
    let leader = cluster.leader()?;
    cluster.silent = cluster.nodes.keys().copied().find(|id| *id != leader);
    cluster.settle_down(12);
    if !acks_all_succeeds(cluster) {
        return Some("L3: acks=all waits for a follower that never fetches".to_owned());
    }
    cluster.controller.fence(cluster.silent?);
    let led = cluster.controller.a_new_partition_is_led();
    (!led).then(|| "L1: a new partition has no leader".to_owned())
}

fn one_leader(cluster: &Cluster) -> bool {
    let leads = |id| {
        cluster.nodes[id]
            .core
            .as_ref()
            .and_then(|core| core.as_leader())
    };
    cluster.nodes.keys().filter_map(leads).count() == 1
}

fn all_in_sync(cluster: &Cluster) -> bool {
    let partition = cluster.controller.partition();
    partition.isr.len() == cluster.nodes.len() && partition.reassignment.is_none()
}

fn acks_all_succeeds(cluster: &mut Cluster) -> bool {
    let before = cluster.acknowledged_count;
    let Some(leader) = cluster.leader() else {
        return false;
    };
    cluster.produce(leader, broker_base::types::Acks::All);
    cluster.settle_down(6);
    cluster.acknowledged_count > before
}
