//! Unclean recovery (KIP-966): finds a complete log when no replica is known to have one.
//!
//! If the whole ISR and ELR restart uncleanly, the partition stays offline. Every replica then
//! reports its log end offset to the last known leader in a fetch request, and that proposes the
//! longest log of the last known ELR. In KIP-966 the controller asks, with a request of its own.
//! A replica with a new disk is no member of that ELR, and a member acts for a leader that has one.
//!
//! That log is complete if fewer than `min.insync.replicas` brokers have lost power:
//! * each member's log began with all committed records, and one member has only crashed;
//! * a truncation is synced before it counts, so a power loss leaves a prefix of a log. A member
//!   that lacks a committed record is therefore shorter than one that has them all.
//!
//! Leader epochs cannot rank logs: a deposed leader may have the highest, and yet lack records that
//! its successor committed without writing any of its own.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_base::types::{BrokerId, LeaderEpoch, Offset};

pub use self::during_upgrade::{RecoveryStep, UncleanRecovery};
use crate::replication::cluster::PartitionMeta;
use crate::replication::effect::Effect;
use crate::replication::follower::FetchPosition;
use crate::replication::isr::{AlterReply, Proposal};
use crate::replication::leader::FollowerFetch;
use crate::replication::log_facts::LogFacts;
use crate::replication::settings::Settings;

mod during_upgrade;

/// One replica's part in an unclean recovery. No log changes in its leader epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Recovery {
    meta: PartitionMeta,
    /// When it stops waiting for replicas outside the last known ELR.
    deadline: Duration,
    reports: BTreeMap<BrokerId, FollowerFetch>,
    is_proposed: bool,
}

impl Recovery {
    /// The recovery that `meta` calls for, which continues `running` within a leader epoch.
    pub fn of(
        running: Option<Box<Self>>,
        meta: &PartitionMeta,
        deadline: Duration,
    ) -> Option<Box<Self>> {
        meta.recovered_by?;
        let running = running.filter(|it| it.meta.leader_epoch == meta.leader_epoch);
        let meta = meta.clone();
        Some(Box::new(match running {
            Some(running) => Self { meta, ..*running },
            None => Self {
                meta,
                deadline,
                reports: BTreeMap::new(),
                is_proposed: false,
            },
        }))
    }

    /// This replica's report. It covers damaged batches, which may be the only copy.
    pub fn position(&self, me: BrokerId, log: &impl LogFacts) -> Option<FetchPosition> {
        Some(FetchPosition {
            leader: self
                .meta
                .recovered_by
                .filter(|id| *id != me && log.is_settled())?,
            leader_epoch: self.meta.leader_epoch,
            offset: log.log_end(),
            last_epoch: log.last_epoch(),
        })
    }

    pub fn record(&mut self, fetch: &FollowerFetch) {
        if fetch.leader_epoch == self.meta.leader_epoch {
            self.reports.insert(fetch.replica, *fetch);
        }
    }

    /// Unless the proposal is committed, the next event repeats it.
    pub fn alter_reply(&mut self, proposal: &Proposal, reply: &AlterReply) {
        if proposal.leader_epoch == self.meta.leader_epoch {
            self.is_proposed = matches!(reply, AlterReply::Committed { .. });
        }
    }

    /// Proposes a leader, once the logs can be ranked.
    pub fn propose(
        &mut self,
        settings: &Settings,
        log: &impl LogFacts,
        now: Duration,
    ) -> Option<Effect> {
        if self.is_proposed || self.meta.recovered_by != Some(settings.me) {
            return None;
        }
        self.record(&FollowerFetch {
            replica: settings.me,
            broker_epoch: settings.broker_epoch,
            leader_epoch: self.meta.leader_epoch,
            offset: log.log_end(),
            last_epoch: log.last_epoch(),
        });
        let longest = *self.longest(settings.me, now)?;
        self.is_proposed = true;
        Some(Effect::Propose(Proposal {
            leader_epoch: self.meta.leader_epoch,
            partition_epoch: self.meta.partition_epoch,
            new_isr: vec![(longest.replica, longest.broker_epoch)],
        }))
    }

    fn longest(&self, me: BrokerId, now: Duration) -> Option<&FollowerFetch> {
        let report = |id: &BrokerId| {
            let peer = self.meta.peers.get(id).filter(|peer| peer.eligible)?;
            self.reports
                .get(id)
                .filter(|it| it.broker_epoch == peer.broker_epoch)
        };
        let members = self.meta.last_known_elr.iter().chain([&me]).map(report);
        let members: Vec<_> = members.collect::<Option<_>>()?;
        // Among equals the last one wins, so leaderships stay spread.
        let best = members.into_iter().max_by_key(|it| it.offset)?;
        let all = || self.meta.replicas.iter().map(report);
        if now < self.deadline && all().any(|it| it.is_none()) {
            return None;
        }
        // If more have lost power than promised, a replica that was out of sync may have kept more.
        // It counts only where it cannot have diverged.
        let last_led = Some(LeaderEpoch(self.meta.leader_epoch.get() - 1));
        let extends = |it: &&FollowerFetch| {
            let agrees =
                best.offset == Offset::ZERO || [best.last_epoch, last_led].contains(&it.last_epoch);
            agrees && it.offset > best.offset
        };
        let longer = all().flatten().filter(extends);
        longer
            .max_by_key(|it| (it.last_epoch, it.offset))
            .or(Some(best))
    }
}

#[cfg(test)]
#[path = "unclean_recovery_test.rs"]
mod tests;
