//! The partition actor's producer state: sequences and transactions, built from batch headers and
//! markers, with their errors mapped to Kafka error codes.

use std::collections::{BTreeSet, VecDeque};

use broker_base::records::batch;
use broker_base::records::batch::BatchHeader;
use broker_base::records::marker::Marker;
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{Offset, ProducerId, TransactionNumber};
use broker_log::{LogSnapshot, ReadError};
use broker_rules::replication::producers::{
    AppendedBatch, ProducerStates, SequencedBatch, Verdict,
};
use broker_rules::txn::Outcome;
use bytes::{Buf, BufMut, Bytes};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_producers_response::ProducerState;
use tracing::warn;

use crate::replica::transactions::{Entry, Transactions};

/// An error code with its message.
type Refusal = (ResponseError, String);

/// The first byte of a snapshot with transactions. The length of the sequences' snapshot (u32)
/// follows, then that snapshot, then the transactions'. Without transactions, only the sequences'
/// snapshot is stored, which earlier releases can read.
const WITH_TRANSACTIONS: u8 = 2;

/// Extracts a batch's sequence information; `None` unless an idempotent producer sent it.
pub(super) fn sequenced(header: &BatchHeader) -> Option<SequencedBatch> {
    header.is_idempotent().then(|| SequencedBatch {
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
        records: header.last_offset_delta.saturating_add(1),
        max_timestamp_ms: header.max_timestamp,
    })
}

/// Minimum batches between producer snapshots. The interval grows with the number of producers and
/// of aborted transactions, so that snapshots stay a small part of the log.
const SNAPSHOT_INTERVAL: usize = 1024;
/// A rebuild verifies whole batches, so this many bytes count as one more batch.
const BYTES_PER_BATCH: usize = 4096;

/// A partition's producer state (invariant I19: a fold over the log).
///
/// There are two folds. The one as of the log end offset validates batches. The one as of the high
/// watermark is the basis after a truncation and is snapshotted periodically, so that neither a
/// truncation nor a start reads the whole log.
pub(super) struct Producers {
    newest: ProducerStates,
    committed: ProducerStates,
    /// The offset that `committed` has reached. A new leader's high watermark may be lower.
    committed_to: Offset,
    /// Batches that are in `newest` but not in `committed`, in log order.
    uncommitted: VecDeque<(SequencedBatch, Offset)>,
    /// Batches since the last snapshot, all of which a rebuild must read. Idempotent ones count
    /// once they are in `committed`, others immediately.
    unwritten: usize,
    /// Offset of the last snapshot.
    written_at: Offset,
    /// Part of the log is corrupt. Such a state is never snapshotted; it is rebuilt after the
    /// repair.
    partial: bool,
    /// Producers that wrote nothing from this offset on count as expired, even if they are kept.
    idle_below: Offset,
    /// The value of `idle_below` when expiry last removed anything.
    expired_below: Offset,
    transactions: Transactions,
    bugs: BugSet,
}

impl Producers {
    /// Wraps the state of a log without batches.
    pub fn of(known: ProducerStates, bugs: BugSet) -> Self {
        let known = known.with_bugs(bugs);
        Self {
            newest: known.clone(),
            committed: known,
            committed_to: Offset::ZERO,
            uncommitted: VecDeque::new(),
            unwritten: 0,
            written_at: Offset::ZERO,
            partial: false,
            idle_below: Offset::ZERO,
            expired_below: Offset::ZERO,
            transactions: Transactions::default().with_bugs(bugs),
            bugs,
        }
    }

    /// Parses the output of [`Self::store`]; `None` if it is malformed.
    fn restore(stored: &[u8], bugs: BugSet) -> Option<Self> {
        let Some(mut rest) = stored.strip_prefix(&[WITH_TRANSACTIONS]) else {
            return Some(Self::of(ProducerStates::restore(stored)?, bugs));
        };
        let length = rest.try_get_u32_le().ok()?;
        let (sequences, transactions) = rest.split_at_checked(length as usize)?;
        Some(Self {
            transactions: Transactions::restore(transactions)?.with_bugs(bugs),
            ..Self::of(ProducerStates::restore(sequences)?, bugs)
        })
    }

    /// Turns the state that a leader has stored with its log start offset `at` into that of a
    /// replica that begins there; `None` if there is none.
    pub fn inherit(stored: &[u8], at: Offset) -> Option<Bytes> {
        let mut producers = Self::restore(stored, BugSet::NONE)?;
        // Their markers may have expired. The log reopens those that still have records.
        producers.transactions.forget_open();
        Some(producers.store(at, at, at))
    }

    /// Rebuilds the state from the last snapshot and the log after it. Offsets below `hw` are
    /// committed.
    ///
    /// Unreadable batches are skipped if `lost` is set. Their producers may then be forgotten. Also
    /// returns the skipped offsets.
    ///
    /// # Errors
    /// The log is temporarily unreadable at the returned offset. Continuing could accept
    /// duplicates, or reject a correct producer's next batch.
    pub fn read(
        log: &LogSnapshot,
        hw: Offset,
        bugs: BugSet,
        lost: bool,
    ) -> Result<(Self, Vec<Offset>), (Offset, ReadError)> {
        let mut written = log.producers();
        let known = written.find_map(|(as_of, known)| Some((as_of, Self::restore(known, bugs)?)));
        let (from, mut producers) = known.unwrap_or_else(|| {
            let start = log.log_start();
            (
                start,
                Self::of(ProducerStates::for_log_starting_at(start), bugs),
            )
        });
        (producers.written_at, producers.committed_to) = (from, from);
        if from < log.cleaner_checkpoint().cleaned_everywhere() {
            // Their markers may have expired. A replay reopens those that still need one.
            producers.transactions.forget_open();
        }
        let (mut at, mut damaged) = (from, Vec::new());
        for header in log.headers(from) {
            match header.and_then(|header| Ok((header, Self::read_marker(log, &header)?))) {
                Ok((header, marker)) => {
                    producers.fold(&header, marker);
                    at = header.next_offset();
                }
                Err(error) => {
                    let gone =
                        lost && matches!(error, ReadError::Corrupt { .. } | ReadError::Io { .. });
                    if !gone {
                        return Err((at, error));
                    }
                    if damaged.is_empty() {
                        let partition = log.topic_partition();
                        warn!(%partition, %error, "producers may be forgotten");
                    }
                    damaged.push(at);
                    producers.uncommitted.clear();
                    producers.newest.forget();
                    producers.committed.forget();
                    producers.transactions.skip_unreadable(at);
                    producers.partial = true;
                }
            }
            if producers.uncommitted.len() >= SNAPSHOT_INTERVAL {
                producers.commit(hw);
            }
        }
        producers.commit(hw);
        damaged.dedup();
        Ok((producers, damaged))
    }

    /// Reads the marker that has `header`, if it is one.
    fn read_marker(log: &LogSnapshot, header: &BatchHeader) -> Result<Option<Marker>, ReadError> {
        if !header.is_control() {
            return Ok(None);
        }
        let from = header.base_offset.max(log.log_start());
        let batch = log.read(from, header.next_offset(), 0, true)?.into_bytes();
        Ok(Marker::parse(header, &batch))
    }

    /// Records that no id from `next` on had been allocated when any state was lost.
    pub fn limit_loss(&mut self, next: ProducerId) {
        self.newest.limit_loss(next);
        self.committed.limit_loss(next);
    }

    /// Whether the producer's sequence numbers are known.
    pub fn knows(&self, id: ProducerId) -> bool {
        self.newest.get(id).is_some()
    }

    /// Whether a transactional batch would be appended if its coordinator verified it.
    pub fn needs_verification(&self, header: &BatchHeader) -> bool {
        let is_next = |batch| self.newest.validate(&batch) == Verdict::Accept;
        self.transactions
            .newest()
            .needs_verification(header.producer())
            && sequenced(header).is_some_and(is_next)
    }

    /// Validates a batch that the leader is about to append, given the coordinator's response if it
    /// was asked. Returns the original of a duplicate.
    pub fn validate(
        &self,
        header: &BatchHeader,
        verified: Option<Outcome<TransactionNumber>>,
    ) -> Result<Option<AppendedBatch>, Refusal> {
        let Some(batch) = sequenced(header) else {
            return Ok(None);
        };
        let verdict = self.newest.validate(&batch);
        if let Verdict::Duplicate(original) = verdict {
            return Ok(Some(original));
        }
        let verified = verified.transpose().map_err(transaction_error)?;
        let transactions = self.transactions.newest();
        match transactions.admit(header.producer(), header.is_transactional(), verified) {
            Err(error @ ResponseError::InvalidProducerEpoch) => Err(transaction_error(error)),
            _ if verdict != Verdict::Accept => Err(sequence_error(&verdict)),
            Err(error) => Err(transaction_error(error)),
            // Its sequences were evicted or unreadable, so a duplicate could not be detected.
            Ok(())
                if transactions.open().contains_key(&batch.producer_id)
                    && !self.knows(batch.producer_id) =>
            {
                Err(transaction_error(ResponseError::UnknownProducerId))
            }
            Ok(()) => Ok(None),
        }
    }

    /// Records a batch that the leader has appended.
    pub fn appended(&mut self, batch: &SequencedBatch, base_offset: Offset) {
        self.newest.appended(batch, base_offset);
        self.uncommitted.push_back((*batch, base_offset));
    }

    /// Records the size of the batch at `base_offset`, and its transaction if it has one.
    pub fn fold_batch(&mut self, header: &BatchHeader, base_offset: Offset) {
        self.unwritten += header.size / BYTES_PER_BATCH;
        if header.is_transactional() {
            self.transactions
                .fold(Entry::Records(header.producer()), base_offset);
        }
    }

    /// Records the number of a transaction whose first batch the leader has appended.
    pub fn note_verified(&mut self, id: ProducerId, number: TransactionNumber) {
        self.transactions.note_verified(id, number);
    }

    /// Records a marker.
    pub fn fold_marker(&mut self, marker: &Marker, offset: Offset) {
        self.transactions.fold(Entry::Marker(*marker), offset);
        self.unwritten += 1;
    }

    pub fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    /// Records the append of a non-idempotent batch.
    pub(crate) fn count_non_idempotent(&mut self) {
        self.unwritten += 1;
    }

    /// Records the batches that a follower has appended.
    pub fn fetched(&mut self, records: &Bytes) {
        let mut at = 0;
        for header in batch::headers(records).map_while(Result::ok) {
            self.fold(&header, Marker::parse(&header, &records[at..]));
            at += header.size;
        }
    }

    fn fold(&mut self, header: &BatchHeader, marker: Option<Marker>) {
        if let Some(marker) = marker {
            return self.fold_marker(&marker, header.base_offset);
        }
        self.fold_batch(header, header.base_offset);
        if header.record_count == 0 {
            // Only the log cleaner writes empty batches.
            self.newest.note_compaction();
            self.committed.note_compaction();
        }
        match sequenced(header) {
            Some(batch) => {
                self.newest.fold(&batch, header.base_offset);
                self.uncommitted.push_back((batch, header.base_offset));
            }
            None => self.count_non_idempotent(),
        }
    }

    /// Advances the committed state to `hw`.
    pub fn commit(&mut self, hw: Offset) {
        self.committed_to = self.committed_to.max(hw);
        self.transactions.commit(hw);
        while let Some((batch, base_offset)) = self.uncommitted.front()
            && end_of(batch, *base_offset) <= hw
        {
            self.committed.fold(batch, *base_offset);
            self.uncommitted.pop_front();
            self.unwritten += 1;
        }
    }

    /// Truncates the state to `to`. Returns false if that cuts into the committed state, which must
    /// then be rebuilt from the log.
    pub fn truncate(&mut self, to: Offset) -> bool {
        if self.committed.end().max(self.expired_below) > to
            || !self.transactions.truncate(to, self.bugs)
        {
            return false;
        }
        self.uncommitted
            .retain(|(batch, base_offset)| end_of(batch, *base_offset) <= to);
        self.committed_to = self.committed_to.min(to);
        self.idle_below = self.idle_below.min(to);
        self.newest = self.committed.clone();
        for (batch, base_offset) in &self.uncommitted {
            self.newest.fold(batch, *base_offset);
        }
        true
    }

    /// Encodes the state of the batches below `at`, which must not exceed the high watermark `hw`,
    /// with the aborted transactions from `from` on.
    pub fn store(&mut self, from: Offset, at: Offset, hw: Offset) -> Bytes {
        self.commit(hw);
        let sequences = self.committed.store(at);
        if self.transactions.is_empty() {
            return sequences;
        }
        let mut out = vec![WITH_TRANSACTIONS];
        out.put_u32_le(u32::try_from(sequences.len()).expect("producers are bounded"));
        out.put_slice(&sequences);
        self.transactions.store(from, at, &mut out);
        out.into()
    }

    /// The base offsets of the batches and markers from which the committed state can be rebuilt.
    pub(crate) fn retained_offsets(&self) -> BTreeSet<Offset> {
        let entries = self.committed.ids().filter_map(|id| self.committed.get(id));
        let batches = entries.flat_map(|entry| entry.batches().map(|batch| batch.base_offset));
        batches.chain(self.transactions.last_markers()).collect()
    }

    /// The producers whose sequence numbers are in the committed state.
    pub(crate) fn committed_ids(&self) -> BTreeSet<ProducerId> {
        self.committed.ids().collect()
    }

    /// Expires the producers that have written nothing from the committed offset `below` on, and
    /// have no open transaction. The newest ones keep their sequence numbers. Returns of how many
    /// anything was removed.
    pub fn expire(&mut self, below: Offset) -> usize {
        self.idle_below = self.idle_below.max(below);
        let transactions = self.transactions.newest();
        let with_markers = BTreeSet::from_iter(transactions.markers().keys().copied());
        let known = self.newest.ids().chain(with_markers.iter().copied());
        let idle = BTreeSet::from_iter(known.filter(|id| self.is_idle_since(*id, below)));
        // Uncommitted batches may be truncated, so their producers do not count as newer ones.
        let lowest_kept = self.committed.lowest_kept();
        let keeps_none = self.bugs.has(SeededBug::ExpiryAcceptsAnySequence);
        let mut expired = 0;
        for id in idle {
            let is_dropped = Some(id) < lowest_kept || keeps_none;
            if is_dropped {
                self.newest.expire(id);
                self.committed.expire(id);
            }
            if is_dropped || with_markers.contains(&id) {
                self.transactions.expire(id);
                self.expired_below = self.idle_below;
                expired += 1;
            }
        }
        expired
    }

    /// Whether the producer has neither a batch nor a marker from `offset` on, and no open
    /// transaction.
    fn is_idle_since(&self, id: ProducerId, offset: Offset) -> bool {
        let last_batch = self.newest.get(id).and_then(|entry| entry.batches().last());
        last_batch.is_none_or(|batch| batch.last_offset < offset)
            && self.transactions.newest().is_idle_since(id, offset)
    }

    /// Frees the aborted transactions below `at`, whose records are deleted or compacted away.
    pub(crate) fn forget_aborted(&mut self, at: Offset) {
        self.transactions.forget_aborted(at);
    }

    /// Whether enough has been committed up to `hw` for a new snapshot. With `force`, one batch is
    /// enough.
    pub(crate) fn is_snapshot_due(&self, hw: Offset, force: bool) -> bool {
        let aborted = self.transactions.aborted().len();
        let enough = SNAPSHOT_INTERVAL.max(8 * self.committed.len()).max(aborted);
        let many = self.unwritten >= if force { 1 } else { enough };
        many && self.may_store_at(hw) && hw > self.written_at
    }

    /// A state that is ahead of `hw` no longer knows which transactions were open there.
    pub(crate) fn may_store_at(&self, hw: Offset) -> bool {
        !self.partial && hw >= self.committed_to
    }

    /// Whether part of the log was unreadable, so that producers may be missing.
    pub fn is_partial(&self) -> bool {
        self.partial
    }

    /// Records that a snapshot was written as of `hw`.
    pub fn written(&mut self, hw: Offset) {
        (self.unwritten, self.written_at) = (0, hw);
    }

    /// The offset after the last tracked record.
    pub fn end(&self) -> Offset {
        self.newest.end()
    }

    /// Whether `fold`, rebuilt from the log, matches the most recent part of this state.
    pub fn agrees_with(&self, fold: &Self) -> bool {
        // The log may still have batches of expired producers.
        self.expired_below > Offset::ZERO || self.newest.agrees_with(&fold.newest)
    }

    /// The response to DescribeProducers.
    pub fn describe(&self) -> Vec<ProducerState> {
        let transactions = self.transactions.newest();
        let (open, markers) = (transactions.open(), transactions.markers());
        let transactional = open.keys().chain(markers.keys()).copied();
        let mut ids: BTreeSet<_> = self.newest.ids().chain(transactional).collect();
        ids.retain(|id| !self.is_idle_since(*id, self.idle_below));
        let describe = |id| {
            let (entry, open, marker) = (self.newest.get(id), open.get(&id), markers.get(&id));
            let epoch = (entry.map(|entry| entry.epoch()))
                .max(open.map(|open| open.epoch))
                .max(marker.map(|marker| marker.epoch));
            let last = entry.and_then(|entry| entry.batches().last());
            let is_current = entry.map(|entry| entry.epoch()) == epoch;
            ProducerState::default()
                .with_producer_id(id.get().into())
                .with_producer_epoch(epoch.map_or(-1, |epoch| epoch.get().into()))
                .with_last_sequence(
                    last.filter(|_| is_current)
                        .map_or(-1, |it| it.last_sequence),
                )
                .with_last_timestamp(last.map_or(-1, |last| last.max_timestamp_ms))
                .with_coordinator_epoch(marker.map_or(-1, |last| last.coordinator_epoch.get()))
                .with_current_txn_start_offset(open.map_or(-1, |open| open.first_offset.get()))
        };
        ids.into_iter().map(describe).collect()
    }
}

/// The error while the producer state cannot be rebuilt.
pub(super) fn unreadable() -> Refusal {
    let why = "the producer state cannot be rebuilt while the log is unreadable; retry";
    (ResponseError::KafkaStorageError, why.to_owned())
}

fn transaction_error(error: ResponseError) -> Refusal {
    use ResponseError::*;
    let (error, why) = match error {
        ProducerFenced | InvalidProducerEpoch => (
            InvalidProducerEpoch,
            "the producer's epoch is old: its transaction timed out, or another producer has its \
             transactional id",
        ),
        TransactionAbortable => (error, "the partition is not in an ongoing transaction"),
        InvalidTxnState => (error, "another transaction of this producer is still open"),
        InvalidProducerIdMapping => (error, "the transactional id does not have this producer id"),
        UnknownProducerId => (
            error,
            "the producer's sequence numbers are no longer known: abort",
        ),
        // The only retriable error that no client takes for a change of leader.
        _ => (
            NotEnoughReplicas,
            "the transaction coordinator has not verified the transaction",
        ),
    };
    (error, why.to_owned())
}

/// The offset after a batch.
fn end_of(batch: &SequencedBatch, base_offset: Offset) -> Offset {
    base_offset.plus(i64::from(batch.records))
}

fn sequence_error(verdict: &Verdict) -> Refusal {
    match verdict {
        Verdict::OutOfOrderSequence { expected } => (
            ResponseError::OutOfOrderSequenceNumber,
            format!("out of order: the producer's next sequence number here is {expected}"),
        ),
        Verdict::InvalidProducerEpoch { current } => (
            ResponseError::InvalidProducerEpoch,
            format!("a newer incarnation of this producer, epoch {current}, has written"),
        ),
        Verdict::Malformed | Verdict::Accept | Verdict::Duplicate(_) => (
            ResponseError::InvalidRecord,
            "the batch's producer epoch, sequence number or record count is invalid".to_owned(),
        ),
    }
}
