//! The partition actor's producer state: built from batch headers, with sequence errors mapped to
//! Kafka error codes.

use std::collections::VecDeque;

use broker_base::seeded_bug::BugSet;
use broker_base::types::Offset;
use broker_log::{LogSnapshot, ReadError};
use broker_records::batch;
use broker_records::batch::BatchHeader;
use broker_replication::producers::{ProducerStates, SequencedBatch, Verdict};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use tracing::warn;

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

/// Minimum batches between producer snapshots. The interval grows with the number of producers, so
/// that snapshots stay a small part of the log.
const SNAPSHOT_INTERVAL: usize = 1024;

/// A partition's producer state (invariant I19: a fold over the log).
///
/// There are two folds. The one as of the log end offset validates batches. The one as of the high
/// watermark is the basis after a truncation and is snapshotted periodically, so that neither a
/// truncation nor a start reads the whole log.
pub(super) struct Producers {
    newest: ProducerStates,
    committed: ProducerStates,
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
}

impl Producers {
    /// Wraps the state of a log without batches.
    pub fn of(known: ProducerStates) -> Self {
        Self {
            newest: known.clone(),
            committed: known,
            uncommitted: VecDeque::new(),
            unwritten: 0,
            written_at: Offset::ZERO,
            partial: false,
        }
    }

    /// Rebuilds the state from the last snapshot and the log after it. Offsets below `hw` are
    /// committed.
    ///
    /// Corrupt batches are skipped, as are those with IO errors if `lost` is set. Their producers
    /// may then be forgotten. Also returns the skipped offsets.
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
        let known = written
            .find_map(|(as_of, known)| ProducerStates::restore(known).map(|known| (as_of, known)));
        let (from, known) = known.unwrap_or_else(|| {
            let start = log.log_start();
            (start, ProducerStates::for_log_starting_at(start))
        });
        let mut producers = Self::of(known.with_bugs(bugs));
        producers.written_at = from;
        let (mut at, mut damaged) = (from, Vec::new());
        for header in log.headers(from) {
            match header {
                Ok(header) => {
                    producers.fold(&header);
                    at = header.next_offset();
                }
                Err(error) => {
                    let gone = matches!(error, ReadError::Corrupt { .. })
                        || (lost && matches!(error, ReadError::Io { .. }));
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

    /// Validates a batch that the leader is about to append.
    pub fn validate(&self, batch: &SequencedBatch) -> Verdict {
        self.newest.validate(batch)
    }

    /// Records a batch that the leader has appended.
    pub fn appended(&mut self, batch: &SequencedBatch, base_offset: Offset) {
        self.newest.appended(batch, base_offset);
        self.uncommitted.push_back((*batch, base_offset));
    }

    /// Records the append of a non-idempotent batch.
    pub fn count_non_idempotent(&mut self) {
        self.unwritten += 1;
    }

    /// Records the batches that a follower has appended.
    pub fn fetched(&mut self, records: &Bytes) {
        for header in batch::headers(records).map_while(Result::ok) {
            self.fold(&header);
        }
    }

    fn fold(&mut self, header: &BatchHeader) {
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
        if self.committed.end() > to {
            return false;
        }
        self.uncommitted
            .retain(|(batch, base_offset)| end_of(batch, *base_offset) <= to);
        self.newest = self.committed.clone();
        for (batch, base_offset) in &self.uncommitted {
            self.newest.fold(batch, *base_offset);
        }
        true
    }

    /// Encodes the state of the batches below `at`, which must not exceed the high watermark `hw`.
    pub fn store(&mut self, at: Offset, hw: Offset) -> Bytes {
        self.commit(hw);
        self.committed.store(at)
    }

    /// Whether enough has been committed up to `hw` for a new snapshot. With `force`, one batch is
    /// enough.
    pub fn is_snapshot_due(&self, hw: Offset, force: bool) -> bool {
        let enough = SNAPSHOT_INTERVAL.max(8 * self.committed.len());
        let many = self.unwritten >= if force { 1 } else { enough };
        many && !self.partial && hw > self.written_at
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
        self.newest.agrees_with(&fold.newest)
    }
}

/// The offset after a batch.
fn end_of(batch: &SequencedBatch, base_offset: Offset) -> Offset {
    base_offset.plus(i64::from(batch.records))
}

pub(super) fn sequence_error(verdict: &Verdict) -> (ResponseError, String) {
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
