//! The follower of one partition in one leader epoch: rules R10 to R12.
//!
//! Pure: it decides where to fetch and how to apply a response. It truncates only when a fetch
//! response reports a diverging epoch (as in KIP-595).

use broker_base::invariants::{Invariant, uphold};
use broker_base::seeded_bug::SeededBug;
use broker_base::types::{BrokerId, Durability, LeaderEpoch, Offset, PartitionEpoch};

use crate::replication::log_facts::{EpochEnd, LogFacts};
use crate::replication::settings::Settings;
use crate::replication::watermark::FollowerHw;

/// The position of a follower's next fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FetchPosition {
    /// The leader to fetch from.
    pub leader: BrokerId,
    /// The current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The log end offset, or a lower offset if records must be fetched again. The leader assumes
    /// that the follower holds exactly the records below it.
    pub offset: Offset,
    /// Epoch of the last record; `None` when there is none.
    pub last_epoch: Option<LeaderEpoch>,
}

/// A leader's fetch response, with the position that was requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FetchAnswer {
    /// The position that was sent.
    pub asked: FetchPosition,
    /// The leader's response.
    pub said: LeaderResponse,
}

/// The content of a fetch response, without record data. Errors (74, 75, 6, ..) change no state and
/// are not represented.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LeaderResponse {
    /// Zero or more records.
    Records {
        /// First offset and first epoch of the records, if there are any.
        first: Option<(Offset, LeaderEpoch)>,
        /// The leader's high watermark.
        leader_hw: Offset,
    },
    /// The logs diverge below the fetch offset.
    Diverging(EpochEnd),
    /// The fetch offset is outside the leader's log.
    OutOfRange {
        /// The leader's log start offset.
        log_start: Offset,
    },
}

/// The log operation to perform before calling [`crate::replication::core::ReplicaCore::followed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FollowStep {
    /// Drop the response: it is for another epoch or position.
    Ignore,
    /// Drop the response: it contradicts the log, which needs an operator's attention.
    Refuse,
    /// Leave the log unchanged; the high watermark may move.
    Keep,
    /// Append the response's records, or replace the records that were fetched again.
    Append,
    /// Truncate the log to this offset.
    Truncate(Offset),
    /// Delete the whole log and restart it at this offset.
    RestartAt(Offset),
}

/// A follower's state in one leader epoch, which may have no leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Follower {
    epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
    leader: Option<BrokerId>,
    hw: FollowerHw,
}

impl Follower {
    /// R10: starts a new epoch. Responses to fetches from older epochs will be ignored.
    pub fn begin(
        epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
        leader: Option<BrokerId>,
        hw: FollowerHw,
    ) -> Self {
        Self {
            epoch,
            partition_epoch,
            leader,
            hw,
        }
    }

    /// The current leader epoch.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The latest known partition epoch.
    pub fn partition_epoch(&self) -> PartitionEpoch {
        self.partition_epoch
    }

    /// The leader, if there is one.
    pub fn leader(&self) -> Option<BrokerId> {
        self.leader
    }

    /// The follower's high watermark.
    pub fn hw(&self) -> FollowerHw {
        self.hw
    }

    /// Applies a newer image of the same leader epoch.
    pub fn adopt(&mut self, partition_epoch: PartitionEpoch) {
        self.partition_epoch = partition_epoch;
    }

    /// M08: the truncation offset at the start of an epoch, by the rule before KIP-101.
    pub(crate) fn truncation_at_begin(
        &self,
        settings: &Settings,
        log: &impl LogFacts,
    ) -> Option<Offset> {
        let to_hw = settings.bugs.has(SeededBug::TruncateToHw) && self.leader.is_some();
        (to_hw && self.hw.get() < log.log_end()).then_some(self.hw.get())
    }

    /// Returns the next fetch position; `None` without a leader, or until the log's tail is held
    /// (in fsync mode, the fetch offset guarantees that everything below it is durable).
    pub fn position(&self, settings: &Settings, log: &impl LogFacts) -> Option<FetchPosition> {
        let leader = self.leader.filter(|id| *id != settings.me)?;
        if !log.is_settled() {
            return None;
        }
        let (offset, last_epoch) = log.fetch_position();
        Some(FetchPosition {
            leader,
            leader_epoch: self.epoch,
            offset,
            last_epoch,
        })
    }

    /// R10 to R12: returns the log operation that a response requires.
    pub fn step(
        &self,
        settings: &Settings,
        response: &FetchAnswer,
        log: &impl LogFacts,
    ) -> FollowStep {
        let asked = &response.asked;
        let current = asked.leader_epoch == self.epoch
            && Some(asked.leader) == self.leader
            && (asked.offset, asked.last_epoch) == log.fetch_position();
        if !current {
            return FollowStep::Ignore;
        }
        match response.said {
            LeaderResponse::Records { first: None, .. } => FollowStep::Keep,
            LeaderResponse::Records {
                first: Some((base, epoch)),
                ..
            } => {
                // The batch may start before the fetch offset if records are fetched again, or if
                // the log starts in the middle of a batch.
                let again = asked.offset < log.log_end() || log.log_start() == log.log_end();
                let again = again && base <= asked.offset;
                let on = base == asked.offset || again;
                if !on || Some(epoch) < asked.last_epoch || epoch > self.epoch {
                    return FollowStep::Refuse;
                }
                FollowStep::Append
            }
            LeaderResponse::Diverging(leaders) => self.truncate(settings, leaders, log),
            LeaderResponse::OutOfRange { log_start } => FollowStep::RestartAt(log_start),
        }
    }

    /// R11: truncates to the highest offset at which the logs can still agree.
    fn truncate(&self, settings: &Settings, leaders: EpochEnd, log: &impl LogFacts) -> FollowStep {
        let own = log.end_offset_for(leaders.epoch);
        let shared = match settings.bugs.has(SeededBug::EpochEndOffByOne) {
            false => leaders.end.min(own.end),
            true => leaders.end,
        };
        let to = shared.max(log.log_start());
        let loses_committed = settings.durability == Durability::Fsync && to < self.hw.get();
        if loses_committed && settings.bugs.is_empty() {
            // A follower's high watermark never exceeds the true one, and in fsync mode a replica
            // that holds less becomes leader only if all ISR members lost their disks. This log may
            // then be the last copy of committed records, so do not truncate it. The process keeps
            // running, because its other partitions are healthy.
            return FollowStep::Refuse;
        }
        uphold(Invariant::TruncateFirst, settings.bugs, !loses_committed);
        if to >= log.log_end() {
            // If the log is empty, the leader lacks its last deleted record, so discard the state
            // kept about it. Otherwise the leader reports a divergence that does not exist, and
            // truncating would make no progress.
            let empty = log.log_start() == log.log_end() && log.log_end() > Offset::ZERO;
            return match empty {
                true => FollowStep::RestartAt(log.log_start()),
                false => FollowStep::Refuse,
            };
        }
        FollowStep::Truncate(to)
    }

    /// R12: after the step, adopts the leader's high watermark. Returns whether it changed.
    pub fn followed(&mut self, leader_hw: Option<Offset>, log: &impl LogFacts) -> bool {
        let known = leader_hw.unwrap_or(self.hw.get());
        self.hw.learn(known, log.log_start(), log.held_end())
    }
}
