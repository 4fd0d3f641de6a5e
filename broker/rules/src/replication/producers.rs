//! A partition's idempotent producer state (KIP-98, KIP-360): the last five batches of each
//! producer. A duplicate gets its original offset; a gap or reordering is rejected.
//!
//! Invariants:
//! * I19: the state is a fold over the log's batch headers in offset order, and depends on nothing
//!   but expiry, so replicas with equal logs have equal states. After truncation it is rebuilt
//!   from the log. When a log prefix is deleted, its producer state is stored with the new log
//!   start offset, and rebuilding starts from that. A replica that starts at the leader's log start
//!   offset never saw the prefix, and marks its state as incomplete.
//! * I20: the sequences of one producer epoch are contiguous in the log; a duplicate of one of the
//!   last five batches is detected and keeps its original offset; a lower epoch is rejected.
//!
//! The rules are those of Kafka 4.x (`ProducerAppendInfo`, `ProducerStateEntry`), with one
//! difference. Kafka accepts any first sequence from an unknown producer, because its state may
//! have expired. So if the first of two pipelined batches fails, it stores the second, and the
//! first can never follow (KAFKA-15591). Here an unknown producer must start at 0, unless that very
//! producer may have been dropped or lost.
//!
//! Producers are dropped for two reasons. Beyond [`PRODUCERS_REMEMBERED`], the fold evicts the one
//! that wrote least recently. And the shell expires idle ones (`producer.id.expiration.ms`), each
//! replica by itself. Both spare the [`NEWEST_PRODUCERS_KEPT`] highest ids, which are the ones
//! allocated last. An unknown id among those has therefore never written. Every replica can tell
//! that from its own state, even one that has copied a compacted log.
//!
//! Transactions are a separate fold, in `crate::txn`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use broker_base::invariants::{Invariant, uphold};
use broker_base::records::batch::BatchHeader;
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{Offset, ProducerEpoch, ProducerId};
use bytes::{Buf, BufMut, Bytes, BytesMut};

/// Batches retained per producer: as many as a client may have in flight.
pub const BATCHES_REMEMBERED: usize = 5;

/// The format version of [`ProducerStates::store`].
const STORED_VERSION: u8 = 1;

/// Producers retained per partition: about 3 MB.
pub(crate) const PRODUCERS_REMEMBERED: usize = 10_000;

/// The number of producers with the highest ids, which a partition neither expires nor evicts.
pub const NEWEST_PRODUCERS_KEPT: usize = 1_000;

/// The second byte of [`ProducerStates::store`]. Earlier releases read the last two alike.
const STORED_WHOLE: u8 = 0;
const STORED_WITH_LOSS: u8 = 1;
const STORED_WITH_DROPS: u8 = 2;

/// The producer fields of a record batch header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SequencedBatch {
    /// The producer id, at least 0.
    pub producer_id: ProducerId,
    /// The producer epoch.
    pub producer_epoch: ProducerEpoch,
    /// Sequence number of the first record, 0 ..= 2^31-1.
    pub base_sequence: i32,
    /// Number of records (last offset delta + 1), at least 1.
    pub records: i32,
    /// Largest timestamp in the batch, in ms since 1970.
    pub max_timestamp_ms: i64,
}

/// The metadata of one retained batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AppendedBatch {
    /// Sequence number of its first record.
    pub first_sequence: i32,
    /// Sequence number of its last record.
    pub last_sequence: i32,
    /// Offset of its first record.
    pub base_offset: Offset,
    /// Offset of its last record.
    pub last_offset: Offset,
    /// Largest timestamp in the batch, in ms since 1970.
    pub max_timestamp_ms: i64,
}

/// The result of validating a batch before the leader appends it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Append it, then [`ProducerStates::fold`] it.
    Accept,
    /// Already in the log: respond with these offsets once they are committed.
    Duplicate(AppendedBatch),
    /// OUT_OF_ORDER_SEQUENCE_NUMBER (45): a gap, or older than the retained batches.
    OutOfOrderSequence {
        /// The expected sequence number.
        expected: i32,
    },
    /// INVALID_PRODUCER_EPOCH (47): a newer incarnation of this producer has written.
    InvalidProducerEpoch {
        /// The newest epoch in the log.
        current: ProducerEpoch,
    },
    /// INVALID_RECORD (87): a negative epoch or sequence, or no records.
    Malformed,
}

/// The state of one producer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ProducerEntry {
    epoch: ProducerEpoch,
    batches: VecDeque<AppendedBatch>,
}

/// The state of all idempotent producers of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ProducerStates {
    producers: BTreeMap<ProducerId, ProducerEntry>,
    /// Producers ordered by the offset of their latest batch.
    by_age: BTreeSet<(Offset, ProducerId)>,
    /// The state of unknown producers was lost, such as those of an unreadable batch.
    has_lost: bool,
    /// The ids from this one on were allocated after that loss.
    lost_below: Option<ProducerId>,
    /// Producers below the newest ones may have been expired or evicted.
    has_dropped: bool,
    /// Enabled seeded bugs.
    bugs: BugSet,
}

impl SequencedBatch {
    /// Extracts the producer fields of `header`; `None` if the batch is not idempotent.
    pub fn of(header: &BatchHeader) -> Option<Self> {
        (header.producer_id.get() >= 0).then(|| Self {
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            records: header.last_offset_delta.saturating_add(1),
            max_timestamp_ms: header.max_timestamp,
        })
    }

    /// Sequence number of the last record; 0 follows 2^31-1.
    pub fn last_sequence(&self) -> i32 {
        advance(self.base_sequence, self.records - 1)
    }
}

/// The sequence number `by` records after `sequence`: 0 follows 2^31-1.
fn advance(sequence: i32, by: i32) -> i32 {
    let sum = i64::from(sequence) + i64::from(by);
    i32::try_from(sum & i64::from(i32::MAX)).expect("masked to 31 bits")
}

impl ProducerStates {
    /// Creates the state for a log that starts at `log_start`. Above 0, batches were deleted, and
    /// their producer state with them.
    pub fn for_log_starting_at(log_start: Offset) -> Self {
        Self {
            has_lost: log_start > Offset::ZERO,
            ..Self::default()
        }
    }

    /// Discards the state after part of the log was unreadable: any producer, known or not, may
    /// have written there.
    pub fn forget(&mut self) {
        self.producers.clear();
        self.by_age.clear();
        self.note_loss();
    }

    fn note_loss(&mut self) {
        self.has_lost = true;
        self.lost_below = None;
    }

    /// Records that no id from `next` on had been allocated when any state was lost.
    pub fn limit_loss(&mut self, next: ProducerId) {
        self.lost_below = Some(next);
    }

    /// Records that the log is compacted, and so lacks the producers that its cleaner had dropped.
    pub fn note_compaction(&mut self) {
        self.has_dropped = true;
    }

    /// The lowest id among the [`NEWEST_PRODUCERS_KEPT`] highest, if there are that many.
    pub fn lowest_kept(&self) -> Option<ProducerId> {
        let mut from_highest = self.producers.keys().rev();
        from_highest.nth(NEWEST_PRODUCERS_KEPT - 1).copied()
    }

    fn is_below_kept(&self, id: ProducerId) -> bool {
        self.lowest_kept().is_some_and(|lowest| id < lowest)
    }

    /// Forgets one producer, whose next batch is then accepted with any sequence number. Unless it
    /// is below [`Self::lowest_kept`], so is that of every other unknown producer.
    pub fn expire(&mut self, id: ProducerId) {
        if !self.producers.contains_key(&id) {
            return;
        }
        if !self.is_below_kept(id) {
            self.note_loss();
        }
        self.drop_producer(id);
    }

    fn drop_producer(&mut self, id: ProducerId) {
        let entry = self.producers.remove(&id);
        if let Some(newest) = entry.as_ref().and_then(|entry| entry.batches.back()) {
            self.by_age.remove(&(newest.base_offset, id));
        }
        self.has_dropped = true;
    }

    /// Drops the producer that wrote least recently, of those that may be dropped.
    fn evict(&mut self) {
        let lowest_kept = self.lowest_kept();
        let mut by_age = self.by_age.iter().map(|(_, id)| *id);
        if let Some(oldest) = by_age.find(|id| Some(*id) < lowest_kept) {
            self.drop_producer(oldest);
        }
    }

    /// Whether this unknown producer may have written to the partition before.
    fn may_have_written(&self, id: ProducerId) -> bool {
        let may_be_lost = self.has_lost && self.lost_below.is_none_or(|next| id < next);
        may_be_lost || self.has_dropped && self.is_below_kept(id)
    }

    /// An empty state that accepts any first sequence, as left by M26.
    pub fn forgetful() -> Self {
        Self {
            has_lost: true,
            ..Self::default()
        }
    }

    /// Returns the same state with `bugs` enabled.
    pub fn with_bugs(self, bugs: BugSet) -> Self {
        Self { bugs, ..self }
    }

    /// Validates `batch` before a leader appends it. Does not change the state.
    pub fn validate(&self, batch: &SequencedBatch) -> Verdict {
        if batch.base_sequence < 0 || batch.records < 1 || batch.producer_epoch.get() < 0 {
            return Verdict::Malformed;
        }
        let Some(entry) = self.producers.get(&batch.producer_id) else {
            if batch.base_sequence == 0 || self.may_have_written(batch.producer_id) {
                return Verdict::Accept;
            }
            return Verdict::OutOfOrderSequence { expected: 0 };
        };
        if batch.producer_epoch < entry.epoch {
            if self.bugs.has(SeededBug::NoProducerEpochFence) {
                return Verdict::Accept;
            }
            return Verdict::InvalidProducerEpoch {
                current: entry.epoch,
            };
        }
        let expected = if batch.producer_epoch > entry.epoch {
            0
        } else {
            if let Some(original) = entry.find(batch) {
                return Verdict::Duplicate(original);
            }
            entry.next_sequence()
        };
        if batch.base_sequence == expected {
            Verdict::Accept
        } else {
            Verdict::OutOfOrderSequence { expected }
        }
    }

    /// [`ProducerStates::fold`] of a batch that this leader has just appended.
    pub fn appended(&mut self, batch: &SequencedBatch, base_offset: Offset) {
        let contiguous = self.producers.get(&batch.producer_id).is_none_or(|entry| {
            let new_epoch = batch.producer_epoch > entry.epoch && batch.base_sequence == 0;
            let on =
                batch.producer_epoch == entry.epoch && batch.base_sequence == entry.next_sequence();
            new_epoch || on
        });
        uphold(Invariant::SequencesContiguous, self.bugs, contiguous);
        self.fold(batch, base_offset);
    }

    /// Invariant I19: whether `fold`, rebuilt from a log whose prefix may be deleted, matches the
    /// newest part of this state.
    pub fn agrees_with(&self, fold: &ProducerStates) -> bool {
        // Compaction changes a batch's timestamp.
        let key = |batch: &AppendedBatch| AppendedBatch {
            max_timestamp_ms: 0,
            ..*batch
        };
        let newest = |id: &ProducerId, known: &ProducerEntry| {
            self.producers.get(id).is_some_and(|entry| {
                let same = entry.batches.iter().rev().zip(known.batches.iter().rev());
                entry.epoch == known.epoch
                    && entry.batches.len() >= known.batches.len()
                    && same
                        .into_iter()
                        .all(|(ours, theirs)| key(ours) == key(theirs))
            })
        };
        fold.producers.iter().all(|(id, known)| newest(id, known))
    }

    /// Records `batch`, which starts at `base_offset` in the log. Called in offset order for every
    /// batch with a producer id: after an append, after a follower's fetch, and in replay. It
    /// validates nothing, because a leader already did.
    pub fn fold(&mut self, batch: &SequencedBatch, base_offset: Offset) {
        let entry = self
            .producers
            .entry(batch.producer_id)
            .or_insert_with(|| ProducerEntry {
                epoch: batch.producer_epoch,
                batches: VecDeque::new(),
            });
        if let Some(newest) = entry.batches.back() {
            self.by_age.remove(&(newest.base_offset, batch.producer_id));
        }
        if entry.epoch != batch.producer_epoch {
            entry.epoch = batch.producer_epoch;
            entry.batches.clear();
        }
        let remembered = match self.bugs.has(SeededBug::DedupeWindow1) {
            false => BATCHES_REMEMBERED,
            true => 1,
        };
        if entry.batches.len() == remembered {
            entry.batches.pop_front();
        }
        // Many producers write only once.
        entry.batches.reserve_exact(1);
        entry.batches.push_back(AppendedBatch {
            first_sequence: batch.base_sequence,
            last_sequence: batch.last_sequence(),
            base_offset,
            last_offset: base_offset.plus(i64::from(batch.records) - 1),
            max_timestamp_ms: batch.max_timestamp_ms,
        });
        self.by_age.insert((base_offset, batch.producer_id));
        if self.producers.len() > PRODUCERS_REMEMBERED {
            self.evict();
        }
    }

    /// Serializes the state for [`ProducerStates::restore`], omitting batches at or above `below`,
    /// which are rebuilt from the log.
    pub fn store(&self, below: Offset) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(STORED_VERSION);
        out.put_u8(match (self.has_lost, self.has_dropped) {
            (true, _) => STORED_WITH_LOSS,
            (false, true) => STORED_WITH_DROPS,
            (false, false) => STORED_WHOLE,
        });
        for (id, entry) in &self.producers {
            let old = |batch: &&AppendedBatch| batch.last_offset < below;
            let batches: Vec<_> = entry.batches.iter().filter(old).collect();
            if batches.is_empty() {
                continue;
            }
            out.put_i64_le(id.get());
            out.put_i16_le(entry.epoch.get());
            out.put_u8(u8::try_from(batches.len()).expect("at most five"));
            for batch in batches {
                out.put_i32_le(batch.first_sequence);
                out.put_i32_le(batch.last_sequence);
                out.put_i64_le(batch.base_offset.get());
                out.put_i64_le(batch.last_offset.get());
                out.put_i64_le(batch.max_timestamp_ms);
            }
        }
        out.freeze()
    }

    /// Parses the output of [`ProducerStates::store`]; `None` if it is malformed.
    pub fn restore(mut stored: &[u8]) -> Option<Self> {
        let from = &mut stored;
        if from.len() < 2 || from.get_u8() != STORED_VERSION {
            return None;
        }
        let missing = from.get_u8();
        let mut states = Self {
            has_lost: missing == STORED_WITH_LOSS,
            has_dropped: missing != STORED_WHOLE,
            ..Self::default()
        };
        while !from.is_empty() {
            if from.len() < 11 {
                return None;
            }
            let id = ProducerId(from.get_i64_le());
            let epoch = ProducerEpoch(from.get_i16_le());
            let count = usize::from(from.get_u8());
            if count == 0 || count > BATCHES_REMEMBERED || from.len() < count * 32 {
                return None;
            }
            let batches: VecDeque<_> = (0..count)
                .map(|_| AppendedBatch {
                    first_sequence: from.get_i32_le(),
                    last_sequence: from.get_i32_le(),
                    base_offset: Offset(from.get_i64_le()),
                    last_offset: Offset(from.get_i64_le()),
                    max_timestamp_ms: from.get_i64_le(),
                })
                .collect();
            let newest = batches.back()?.base_offset;
            states.by_age.insert((newest, id));
            states
                .producers
                .insert(id, ProducerEntry { epoch, batches });
        }
        Some(states)
    }

    /// Whether state was lost or dropped, so that some unknown producer may have written before.
    #[cfg(test)]
    pub(crate) fn may_have_forgotten(&self) -> bool {
        self.has_lost || self.has_dropped
    }

    /// The offset after the last retained batch.
    pub fn end(&self) -> Offset {
        let newest = |entry: &ProducerEntry| entry.batches.back().map(|batch| batch.last_offset);
        let last = self.producers.values().filter_map(newest).max();
        last.map_or(Offset::ZERO, |last| last.plus(1))
    }

    /// The number of known producers.
    pub fn len(&self) -> usize {
        self.producers.len()
    }

    /// Whether no producer is known.
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    /// The ids of the known producers.
    pub fn ids(&self) -> impl Iterator<Item = ProducerId> {
        self.producers.keys().copied()
    }

    /// Returns the state of one producer.
    pub fn get(&self, id: ProducerId) -> Option<&ProducerEntry> {
        self.producers.get(&id)
    }
}

impl ProducerEntry {
    /// The newest epoch seen.
    pub fn epoch(&self) -> ProducerEpoch {
        self.epoch
    }

    /// The retained batches, oldest first.
    pub fn batches(&self) -> impl Iterator<Item = &AppendedBatch> {
        self.batches.iter()
    }

    fn find(&self, batch: &SequencedBatch) -> Option<AppendedBatch> {
        let last_sequence = batch.last_sequence();
        let same = |known: &&AppendedBatch| {
            known.first_sequence == batch.base_sequence && known.last_sequence == last_sequence
        };
        self.batches.iter().find(same).copied()
    }

    fn next_sequence(&self) -> i32 {
        let newest = self.batches.back();
        newest.map_or(0, |batch| advance(batch.last_sequence, 1))
    }
}

#[cfg(test)]
#[path = "producers_test.rs"]
mod tests;
