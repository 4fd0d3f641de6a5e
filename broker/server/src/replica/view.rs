//! The readers' view of a partition: immutable, and published by the partition's single writer.
//!
//! A reader loads the view once and takes everything from it, so it never pairs a new high
//! watermark with an old log. Records can be read only through a [`ReadBound`], which only
//! [`PartitionView::bound`] creates, so every read has an isolation level (invariant I5).

use std::cmp::Ordering;
use std::sync::Arc;
use std::time::Duration;

use broker_base::invariants::{Invariant, uphold};
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{BrokerId, EpochEnd, LeaderEpoch, Offset, PartitionEpoch, TopicPartition};
use broker_log::{LogSnapshot, ReadError, Records, TimestampOffset};
use broker_rules::replication::follower::FetchPosition;
use broker_rules::replication::leader;
use broker_rules::txn::aborted::{AbortedIndex, AbortedTransaction};
use kafka_protocol::ResponseError;
use tokio::sync::Notify;

use crate::replica::cleaned::{Cleaned, CleaningView};
use crate::replica::publication::{Observable, Publication};
use crate::replica::repeated_fetches::{RepeatedFetch, RepeatedFetches};
use crate::replica::transactions::Transactions;

/// The kind of reader, which determines how far it may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// A consumer, which reads below the high watermark.
    ReadUncommitted,
    /// A consumer, which reads below the last stable offset.
    ReadCommitted,
    /// A follower, which reads up to the log end offset.
    Replica,
}

/// The leader's view of one follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerView {
    /// The follower's broker id.
    pub id: BrokerId,
    /// Its last fetch offset in this epoch, below which it holds all records.
    pub offset: Option<Offset>,
    /// Its log start offset, as reported in this epoch.
    pub log_start: Option<Offset>,
}

/// The leader-only part of a view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeadershipView {
    /// The leader epoch start offset (LESO). A high watermark below it may be stale.
    pub epoch_start: Offset,
    /// The committed in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// The minimum ISR size for committing records.
    pub min_isr: usize,
    /// This replica's held log start offset.
    pub log_start: Offset,
    /// The other replicas.
    pub followers: Vec<FollowerView>,
    /// The high watermark has stalled for longer than the alarm threshold.
    pub is_stalled: bool,
    /// Number of followers whose lag exceeds the alarm threshold.
    pub behind: usize,
}

/// An immutable snapshot of a partition.
pub struct PartitionView {
    /// The partition.
    pub tp: TopicPartition,
    /// The leader, if there is one.
    pub leader: Option<BrokerId>,
    /// The current leader epoch.
    pub epoch: LeaderEpoch,
    /// The partition epoch of the committed metadata.
    pub partition_epoch: PartitionEpoch,
    /// Set when this replica leads.
    pub leadership: Option<LeadershipView>,
    /// The next fetch position, if this replica is a follower and its whole log is held.
    pub position: Option<FetchPosition>,
    /// The high watermark.
    pub hw: Offset,
    /// The end offset of what this replica holds under its durability mode.
    pub held_end: Offset,
    /// The high watermark that consumers see. It equals `hw`, except with a seeded bug.
    visible_hw: Offset,
    lso: Offset,
    /// `None` while the producer state cannot be rebuilt.
    aborted: Option<AbortedIndex>,
    /// From here on, damage hides which transactions were aborted.
    in_doubt: Option<Offset>,
    pub(super) is_damaged: bool,
    pub(super) cleaning: Option<CleaningView>,
    log: LogSnapshot,
    /// Set while this replica leads.
    pub(super) repeated: Option<Arc<RepeatedFetches>>,
    bugs: BugSet,
}

/// The arguments of [`PartitionView::new`]; see the fields of [`PartitionView`].
pub struct ViewParts {
    /// The leader.
    pub leader: Option<BrokerId>,
    /// The leader epoch.
    pub epoch: LeaderEpoch,
    /// The partition epoch.
    pub partition_epoch: PartitionEpoch,
    /// Set when this replica leads.
    pub leadership: Option<LeadershipView>,
    /// The next fetch position.
    pub position: Option<FetchPosition>,
    /// The high watermark.
    pub hw: Offset,
    /// The high watermark that consumers see.
    pub visible_hw: Offset,
    /// The held end offset.
    pub held_end: Offset,
    /// The log.
    pub log: LogSnapshot,
}

impl PartitionView {
    /// Creates a view.
    ///
    /// # Panics
    /// If its offsets are inconsistent (invariant I4).
    pub fn new(parts: ViewParts, bugs: BugSet) -> Self {
        let view = Self {
            tp: parts.log.topic_partition(),
            leader: parts.leader,
            epoch: parts.epoch,
            partition_epoch: parts.partition_epoch,
            leadership: parts.leadership,
            position: parts.position,
            hw: parts.hw,
            held_end: parts.held_end,
            visible_hw: parts.visible_hw,
            lso: parts.hw,
            aborted: None,
            in_doubt: None,
            is_damaged: false,
            cleaning: None,
            log: parts.log,
            repeated: None,
            bugs,
        };
        let ordered =
            view.log_start() <= view.hw && view.hw <= view.held_end && view.held_end <= view.end();
        uphold(Invariant::ViewOrdered, bugs, ordered);
        view
    }

    /// Adds the last stable offset and the aborted transactions, which must be of one instant.
    /// `before` is the view that this one replaces.
    pub(super) fn with_transactions(mut self, known: Option<&Transactions>, before: &Self) -> Self {
        let unstable = known.and_then(Transactions::first_unstable_offset);
        self.lso = unstable.map_or(self.hw, |first| first.max(self.log_start()).min(self.hw));
        self.in_doubt = known.and_then(Transactions::in_doubt);
        self.aborted = known.map(|known| known.aborted().clone());
        if self.bugs.has(SeededBug::AbortedListLags) && self.lso > before.lso {
            self.aborted = before.aborted.clone().or(self.aborted);
        }
        self
    }

    /// Whether some of this replica's records cannot be read.
    pub fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    /// Where to note a repetition of `fetch`, which the actor has accepted before. `None` unless
    /// the follower is in the ISR and at the log end offset, where nothing but the time is new; the
    /// fetch must then be sent to the actor.
    pub fn repeatable(&self, fetch: &leader::FollowerFetch) -> Option<&RepeatedFetch> {
        let leadership = self.leadership.as_ref()?;
        let is_recorded =
            |known: &FollowerView| known.id == fetch.replica && known.offset == Some(fetch.offset);
        let is_idle = fetch.leader_epoch == self.epoch
            && fetch.offset == self.end()
            && leadership.isr.contains(&fetch.replica)
            && leadership.followers.iter().any(is_recorded);
        self.repeated
            .as_ref()?
            .of(fetch.replica)
            .filter(|_| is_idle)
    }

    /// How far this replica has compacted its log.
    pub fn cleaned(&self) -> Cleaned {
        self.cleaning.as_ref().map(|it| it.own).unwrap_or_default()
    }

    /// What `replica` has reported in this leader epoch.
    pub(crate) fn cleaned_by(&self, replica: BrokerId) -> Cleaned {
        let report = self
            .cleaning
            .as_ref()
            .and_then(|it| it.reports.get(&replica));
        report.copied().unwrap_or_default()
    }

    /// Whether there is progress to store, or some that may have become durable.
    pub(crate) fn cleaning_has_advanced(&self) -> bool {
        let stored = self.log.cleaner_checkpoint().cleaned();
        let has_advanced =
            |it: &CleaningView| it.everywhere > it.own.everywhere || it.own.here < stored;
        self.cleaning.as_ref().is_some_and(has_advanced)
    }

    /// The log, from which the log cleaner tells whether a pass is due.
    pub(crate) const fn log_for_cleaner(&self) -> &LogSnapshot {
        &self.log
    }

    /// Checks that this replica knows which transactions are open and aborted, if `isolation` needs
    /// that.
    ///
    /// # Errors
    /// KAFKA_STORAGE_ERROR while the log cannot be read.
    pub fn check_isolation(&self, isolation: Isolation) -> Result<(), ResponseError> {
        match isolation == Isolation::ReadCommitted && self.aborted.is_none() {
            true => Err(ResponseError::KafkaStorageError),
            false => Ok(()),
        }
    }

    /// [`Self::check_isolation`] for a read at `offset`.
    ///
    /// # Errors
    /// Also where damage holds the last stable offset back, which must not pass for the log's end.
    pub fn check_isolation_at(
        &self,
        isolation: Isolation,
        offset: Offset,
    ) -> Result<(), ResponseError> {
        let is_in_doubt = self.in_doubt.is_some_and(|from| from <= offset);
        match isolation == Isolation::ReadCommitted && is_in_doubt {
            true => Err(ResponseError::KafkaStorageError),
            false => self.check_isolation(isolation),
        }
    }

    /// Whether this replica leads.
    pub fn is_leader(&self) -> bool {
        self.leadership.is_some()
    }

    /// The log start offset.
    pub fn log_start(&self) -> Offset {
        self.log.log_start()
    }

    /// The producer state of the batches below the log start offset; empty if it is unknown.
    pub fn deleted_producers(&self) -> bytes::Bytes {
        let oldest = self.log.producers().last();
        oldest.map(|(_, known)| known.clone()).unwrap_or_default()
    }

    /// The leader epoch of the log start offset. In an empty log that is the current one.
    pub fn log_start_epoch(&self) -> LeaderEpoch {
        self.log.first_epoch().unwrap_or(self.epoch)
    }

    /// Total size of this replica's batches.
    pub fn size(&self) -> u64 {
        self.log.size()
    }

    /// The log end offset (LEO).
    pub fn end(&self) -> Offset {
        self.log.end()
    }

    /// The last stable offset: the first offset of the oldest transaction whose marker is not
    /// committed, or else the high watermark.
    pub fn lso(&self) -> Offset {
        self.lso
    }

    /// Whether the high watermark may still be below what an earlier leader acknowledged. It must
    /// not be reported as the latest offset then.
    pub fn is_hw_stale(&self) -> bool {
        let leadership = self.leadership.as_ref();
        let reports_stale = self.bugs.has(SeededBug::LatestBeforeLeso);
        leadership.is_some_and(|leadership| self.hw < leadership.epoch_start && !reports_stale)
    }

    /// Checks that a client whose current leader epoch is `epoch` (-1: none, KIP-320) may be
    /// served.
    ///
    /// # Errors
    /// FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH or NOT_LEADER_OR_FOLLOWER, in this order.
    pub fn check_leader(&self, epoch: i32) -> Result<(), ResponseError> {
        match epoch.cmp(&self.epoch.get()) {
            Ordering::Less if epoch >= 0 => Err(ResponseError::FencedLeaderEpoch),
            Ordering::Greater => Err(ResponseError::UnknownLeaderEpoch),
            _ if !self.is_leader() => Err(ResponseError::NotLeaderOrFollower),
            _ => Ok(()),
        }
    }

    /// Whether a fetch at `offset` is out of range. A fetch between the high watermark and the log
    /// end offset is empty, not an error.
    pub fn is_out_of_range(&self, offset: Offset) -> bool {
        let end = match self.bugs.has(SeededBug::RangeErrorAboveHw) {
            false => self.end(),
            true => self.hw,
        };
        offset < self.log_start() || offset > end
    }

    /// Whether this view differs from `seen`. A reader checks this after registering for wakeups.
    pub fn has_changed_since(&self, seen: Seen) -> bool {
        self.shows_else(&seen) && !self.bugs.has(SeededBug::LostWakeup)
    }

    /// R3: the diverging epoch, if any, for a fetcher whose record before `offset` has
    /// `last_epoch`.
    pub fn diverged(&self, last_epoch: LeaderEpoch, offset: Offset) -> Option<EpochEnd> {
        let own = self.log.end_offset_for(last_epoch);
        leader::diverged(self.bugs, last_epoch, offset, own)
    }

    /// Verifies on-disk batches without exposing their bytes; see [`LogSnapshot::scrub`].
    pub fn scrub(&self, from: Offset, bytes: usize) -> (Offset, Option<Offset>) {
        self.log.scrub(from, bytes)
    }

    /// The end offset of `epoch`.
    pub fn end_offset_for(&self, epoch: LeaderEpoch) -> EpochEnd {
        self.log.end_offset_for(epoch)
    }

    /// The read bound for `isolation`, which is the only access to records.
    pub fn bound(&self, isolation: Isolation) -> ReadBound<'_> {
        let up_to = match isolation {
            Isolation::Replica => self.end(),
            _ if self.bugs.has(SeededBug::HwIsLeo) => self.end(),
            Isolation::ReadUncommitted => self.visible_hw,
            Isolation::ReadCommitted => self.visible_hw.min(self.lso()),
        };
        ReadBound {
            view: self,
            up_to,
            isolation,
        }
    }
}

/// The permission to read a view's log below an offset.
#[derive(Clone, Copy)]
pub struct ReadBound<'a> {
    view: &'a PartitionView,
    up_to: Offset,
    isolation: Isolation,
}

impl ReadBound<'_> {
    /// The exclusive upper bound of readable offsets.
    pub fn up_to(&self) -> Offset {
        self.up_to
    }

    /// Reads whole batches, starting with the one that contains `from`; see [`LogSnapshot::read`].
    /// A read between the bound and the log end offset is empty, not an error.
    ///
    /// # Errors
    /// `from` is outside the log, or the disk fails.
    pub fn read(
        &self,
        from: Offset,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<Records, ReadError> {
        let up_to = match self.view.bugs.has(SeededBug::ReadPastLso) {
            false => self.up_to,
            true => self.up_to.max(self.view.visible_hw),
        };
        let records = self.view.log.read(from, up_to, max_bytes, at_least_one)?;
        // Check a consumer's read against the high watermark, independently of the bound.
        let most = match self.isolation {
            Isolation::Replica => self.up_to,
            Isolation::ReadUncommitted | Isolation::ReadCommitted => self.up_to.min(self.view.hw),
        };
        let within = records.size == 0 || records.next_offset <= most;
        uphold(Invariant::ReadWithinBound, self.view.bugs, within);
        let last = match self.view.bugs.has(SeededBug::LastBatchRemoved) {
            false => records.next_offset,
            true => from,
        };
        Ok(match self.isolation {
            Isolation::Replica => records.starting_at(from),
            Isolation::ReadUncommitted | Isolation::ReadCommitted => records.without_gaps(last),
        })
    }

    /// The aborted transactions that a consumer of `from..to` must know, if it reads committed
    /// ones.
    pub fn aborted(&self, from: Offset, to: Offset) -> Vec<AbortedTransaction> {
        // Below that offset no aborted record is left, and a marker may not be either.
        let from = from.max(self.view.log.cleaner_checkpoint().cleaned_everywhere());
        match (&self.view.aborted, self.isolation) {
            (Some(aborted), Isolation::ReadCommitted) => aborted.overlapping(from, to),
            _ => Vec::new(),
        }
    }

    /// Estimates the readable bytes without IO, capped at `enough`.
    pub fn available(&self, from: Offset, enough: usize) -> usize {
        if from >= self.up_to || from < self.view.log_start() {
            return 0;
        }
        self.view.log.available(from, self.up_to, enough)
    }

    /// The first record below the bound at or after `timestamp` (ms since 1970).
    ///
    /// # Errors
    /// The disk fails.
    pub fn find_timestamp(&self, timestamp: i64) -> Result<Option<TimestampOffset>, ReadError> {
        let up_to = match self.view.bugs.has(SeededBug::TimeSearchPastLso) {
            false => self.up_to,
            true => self.up_to.max(self.view.visible_hw),
        };
        self.view.log.find_timestamp(timestamp, up_to)
    }

    /// The largest timestamp below the bound.
    ///
    /// # Errors
    /// The disk fails.
    pub fn max_timestamp(&self) -> Result<Option<TimestampOffset>, ReadError> {
        self.view.log.max_timestamp(self.up_to)
    }
}

/// The publication of a partition's views. Readers load them and wait for changes without locks.
pub type Published = Arc<Publication<PartitionView, Notify>>;

/// Abandoned fetches are swept at multiples of this many waiters.
pub(crate) const SWEEP_FROM: usize = 32;

/// The high watermark and log that consumers see: normally the latest of both. With the seeded bug
/// hw-sync-5s, the high watermark is that of the last periodic sync.
pub struct VisibleHw {
    synced: Offset,
    synced_at: Duration,
    /// The log of the previous view; only with the seeded bug torn-view.
    published: Option<LogSnapshot>,
}

/// The period of the background sync that M02 introduces.
const SYNC_PERIOD: Duration = Duration::from_secs(5);

impl VisibleHw {
    /// The initial state at a start.
    pub fn new(hw: Offset, now: Duration) -> Self {
        Self {
            synced: hw,
            synced_at: now,
            published: None,
        }
    }

    /// Returns the log to publish together with the current high watermark.
    pub fn beside(&mut self, log: LogSnapshot, bugs: BugSet) -> LogSnapshot {
        if bugs.has(SeededBug::TornView) {
            // Act as if both were published separately, and a reader came in between.
            return self.published.replace(log.clone()).unwrap_or(log);
        }
        log
    }

    /// Returns the high watermark that consumers see at `now`, given the true `hw` and `log`.
    pub fn see(&mut self, hw: Offset, log: &LogSnapshot, now: Duration, bugs: BugSet) -> Offset {
        let due = now.saturating_sub(self.synced_at) >= SYNC_PERIOD;
        if due || !bugs.has(SeededBug::HwSync5s) {
            self.synced = hw;
            self.synced_at = now;
        }
        self.synced.min(log.end()).max(log.log_start())
    }
}

/// The partition state that a parked fetch has seen, and waits to change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    isolation: Isolation,
    epoch: LeaderEpoch,
    is_leader: bool,
    up_to: Offset,
    /// Followers also wait for the high watermark, so that theirs does not lag by a poll interval.
    hw: Option<Offset>,
    /// Followers also learn promptly of deleted records.
    log_start: Option<Offset>,
}

impl Seen {
    /// The state of `view` that is visible at `isolation`.
    pub fn of(view: &PartitionView, isolation: Isolation) -> Self {
        Self {
            isolation,
            epoch: view.epoch,
            is_leader: view.is_leader(),
            up_to: view.bound(isolation).up_to(),
            hw: (isolation == Isolation::Replica).then_some(view.hw),
            log_start: (isolation == Isolation::Replica).then(|| view.log_start()),
        }
    }
}

impl Observable for PartitionView {
    type Seen = Seen;

    fn shows_else(&self, seen: &Seen) -> bool {
        Seen::of(self, seen.isolation) != *seen
    }
}

#[cfg(test)]
#[path = "view_test.rs"]
mod tests;
