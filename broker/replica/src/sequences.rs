//! Producer state as the partition's writer uses it: folded from batch headers, answered to
//! clients in error codes.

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

/// What the producer state wants to know of a batch; `None` if no idempotent producer sent it.
pub(super) fn sequenced(header: &BatchHeader) -> Option<SequencedBatch> {
    header.is_idempotent().then(|| SequencedBatch {
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
        records: header.last_offset_delta.saturating_add(1),
        max_timestamp_ms: header.max_timestamp,
    })
}

/// Batches after which it is written down what is known of producers; more where there are many, so
/// that it stays a small part of what is written.
const NOTED_AFTER: usize = 1024;

/// What the writer of a partition remembers of its producers (invariant I19: a fold over the log).
///
/// There are two folds: one as of the log's end, by which batches are judged, and one as of the
/// high watermark. From that one a truncation goes on, and it is what is written down from time to
/// time, so that neither a truncation nor a start reads all of the log.
pub(super) struct Producers {
    newest: ProducerStates,
    committed: ProducerStates,
    /// Batches that only `newest` has, in the order of the log.
    uncommitted: VecDeque<(SequencedBatch, Offset)>,
    /// Batches since it was written down: those of producers once they are in `committed`, others
    /// at once. Who reads the log reads them all.
    unwritten: usize,
    /// As of which offset it was written down last.
    written_at: Offset,
    /// Some of the log is not what was written. This is not written down: what is mended will be
    /// read.
    partial: bool,
}

impl Producers {
    /// Of a log without batches.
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

    /// Folds what was written down with the log after it, of which all below `hw` is committed.
    ///
    /// A batch that is not what was written is passed over, and so is what the disk refuses to read
    /// where that is `lost`: its producer may be forgotten then. Gives the offsets of those, too.
    ///
    /// # Errors The log cannot be read for now, at this offset. To go on without what it says would
    /// be to take batches twice, or to refuse the next one of a producer that did nothing wrong.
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
            if producers.uncommitted.len() >= NOTED_AFTER {
                producers.commit(hw);
            }
        }
        producers.commit(hw);
        damaged.dedup();
        Ok((producers, damaged))
    }

    /// What to do with a batch that a leader is asked to append.
    pub fn validate(&self, batch: &SequencedBatch) -> Verdict {
        self.newest.validate(batch)
    }

    /// A leader has just appended `batch`.
    pub fn appended(&mut self, batch: &SequencedBatch, base_offset: Offset) {
        self.newest.appended(batch, base_offset);
        self.uncommitted.push_back((*batch, base_offset));
    }

    /// A leader has just appended a batch that no idempotent producer sent.
    pub fn passed_one(&mut self) {
        self.unwritten += 1;
    }

    /// A follower has just appended `records`.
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
            None => self.passed_one(),
        }
    }

    /// All below `hw` is committed.
    pub fn commit(&mut self, hw: Offset) {
        while let Some((batch, base_offset)) = self.uncommitted.front()
            && end_of(batch, *base_offset) <= hw
        {
            self.committed.fold(batch, *base_offset);
            self.uncommitted.pop_front();
            self.unwritten += 1;
        }
    }

    /// The log ends at `to` now. Whether that was above everything committed: if not, the log has
    /// to be read.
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

    /// What is to be remembered of batches below `at`, which is not above the high watermark `hw`.
    pub fn store(&mut self, at: Offset, hw: Offset) -> Bytes {
        self.commit(hw);
        self.committed.store(at)
    }

    /// Whether enough has been committed, up to `hw`, to write it down again; `at_last`: anything.
    pub fn is_worth_writing(&self, hw: Offset, at_last: bool) -> bool {
        let enough = NOTED_AFTER.max(8 * self.committed.len());
        let many = self.unwritten >= if at_last { 1 } else { enough };
        many && !self.partial && hw > self.written_at
    }

    /// Whether some of the log could not be read, so that somebody may be forgotten.
    pub fn is_partial(&self) -> bool {
        self.partial
    }

    /// It was written down, as of `hw`.
    pub fn written(&mut self, hw: Offset) {
        (self.unwritten, self.written_at) = (0, hw);
    }

    /// The offset after the last record that is remembered.
    pub fn end(&self) -> Offset {
        self.newest.end()
    }

    /// Whether `fold`, made from the log, knows the newest part of what is remembered here.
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
