//! One cleaning pass over a log, in steps of bounded size. It first maps each key of the dirty part
//! to its latest committed offset, and then filters the log from its start.
//!
//! It keeps:
//! * each key's latest record, at its offset. Aborted records go, and supersede nothing;
//! * tombstones and markers, until they expire;
//! * the last batches and the last marker of each producer, without records if need be, so that a
//!   new replica learns its epoch and sequence numbers.
//!
//! Committed batches lose their transactional flag. So a marker that expires leaves no transaction
//! open, however long its records live. Those of a producer that the partition has dropped lose its
//! id too, or a new replica would take one of them for that producer's last batch.

use std::borrow::Cow;
use std::collections::BTreeMap;

use broker_base::records::batch::{self, BatchHeader};
use broker_base::records::compaction::{self, Filtered, Gap};
use broker_base::records::parse::{self, Record, UNPACKED_MAX};
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::Offset;
use broker_log::{LogSnapshot, ReadError};
use broker_rules::txn::aborted::AbortedTransaction;
use bytes::Bytes;

use crate::replica::partition::compaction::{Input, Step};

/// Bytes read in one step, and written in one.
const STEP_BYTES: usize = 128 << 10;
/// Bytes that one write may replace. This bounds the index pages that the partition's actor reads.
const REPLACED_BYTES_MAX: usize = 8 << 20;
/// The memory that a key takes in the offset map, besides its bytes.
const ENTRY_BYTES: u64 = 64;

/// The offset at which cleaning must stop. A record above it could be truncated or aborted.
pub(crate) fn bound(log: &LogSnapshot, stable: Offset, bugs: BugSet) -> Offset {
    match bugs.has(SeededBug::CleanPastHw) {
        false => stable,
        true => log.end(),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Mapping,
    Filtering,
    Finished,
}

/// Batches that will replace a range of the log.
#[derive(Default)]
struct Output {
    batches: Vec<u8>,
    /// Follows `batches`, and may still grow.
    gap: Option<Gap>,
    replaced_bytes: usize,
}

pub(crate) struct Pass {
    input: Input,
    phase: Phase,
    /// The next offset to read.
    at: Offset,
    to: Offset,
    /// Tombstones and markers below this offset are removed.
    expired: Offset,
    latest: BTreeMap<Box<[u8]>, Offset>,
    /// Memory left for `latest`.
    room: u64,
    output: Output,
    /// Filtering began after the log's start, so earlier batches keep their producers.
    skips_prefix: bool,
    first_expiring: Option<Offset>,
    /// Where a read last needed a newer snapshot.
    gone_at: Option<Offset>,
    io_bytes: u64,
}

impl Pass {
    /// A pass that cleans up to `to`, or less if the keys need more than `room` bytes.
    pub fn new(input: Input, to: Offset, expired: Offset, room: u64) -> Self {
        let log = &input.log;
        let cleaned = log.cleaner_checkpoint().cleaned();
        let to = to.min(bound(log, input.stable, input.bugs)).max(cleaned);
        Self {
            phase: Phase::Mapping,
            at: cleaned.max(log.log_start()),
            expired: match input.bugs.has(SeededBug::TombstonesExpireAtOnce) {
                false => expired,
                true => to,
            },
            to,
            latest: BTreeMap::new(),
            room,
            output: Output::default(),
            skips_prefix: false,
            first_expiring: None,
            gone_at: None,
            io_bytes: 0,
            input,
        }
    }

    pub fn is_finished(&self) -> bool {
        self.phase == Phase::Finished
    }

    /// The offset that is read next.
    pub const fn position(&self) -> Offset {
        self.at
    }

    /// Bytes read and written so far.
    pub(crate) const fn io_bytes(&self) -> u64 {
        self.io_bytes
    }

    pub const fn log(&self) -> &LogSnapshot {
        &self.input.log
    }

    /// Continues with the log after a step was applied. Older snapshots may lose their files.
    pub fn continue_with(&mut self, log: LogSnapshot) {
        self.at = self.at.max(log.log_start());
        self.input.log = log;
    }

    /// Does the next part. Returns a step that must be applied before it continues.
    pub fn advance(&mut self) -> Result<Option<Step>, ReadError> {
        let chunk = match self.read() {
            // Retention has overtaken the pass, or the WAL cleaner has moved the batches.
            Err(ReadError::Gone { .. }) if self.gone_at.replace(self.at) != Some(self.at) => {
                return Ok(self.flush().or(Some(Step::Replace(Vec::new()))));
            }
            read => read?,
        };
        let aborted = self.aborted_in(&chunk);
        let mut batches = split(&chunk).map(|(header, batch)| {
            let is_aborted = header.is_transactional()
                && aborted
                    .iter()
                    .any(|it| it.covers(header.producer_id, header.base_offset));
            (header, batch, is_aborted)
        });
        match self.phase {
            Phase::Mapping => {
                let has_room =
                    batches.all(|(header, batch, is_aborted)| self.map(&header, batch, is_aborted));
                if chunk.is_empty() || !has_room {
                    self.begin_filtering(has_room);
                }
                Ok(None)
            }
            _ if chunk.is_empty() => Ok(self.flush().or_else(|| {
                self.phase = Phase::Finished;
                Some(Step::Finish {
                    cleaned: self.to,
                    first_expiring: self.first_expiring,
                })
            })),
            _ => {
                let before = (self.output.batches.len(), self.output.replaced_bytes);
                batches.for_each(|(header, batch, is_aborted)| {
                    self.filter(&header, batch, is_aborted)
                });
                self.output.replaced_bytes += chunk.len();
                if before == (0, 0) && self.output.equals(&chunk) {
                    self.output = Output::default();
                }
                let is_full = self.output.batches.len() >= STEP_BYTES / 2
                    || self.output.replaced_bytes >= REPLACED_BYTES_MAX;
                Ok(is_full.then(|| self.flush()).flatten())
            }
        }
    }

    /// The next batches below `to`.
    fn read(&mut self) -> Result<Bytes, ReadError> {
        if self.at >= self.to {
            return Ok(Bytes::new());
        }
        let records = self.input.log.read(self.at, self.to, STEP_BYTES, true)?;
        self.io_bytes += records.size as u64;
        Ok(records.into_bytes())
    }

    fn aborted_in(&self, chunk: &[u8]) -> Vec<AbortedTransaction> {
        let end = split(chunk)
            .last()
            .map_or(self.at, |(header, _)| header.next_offset());
        let mut aborted = self.input.aborted.overlapping(self.at, end);
        if self.input.bugs.has(SeededBug::AbortedForgottenInPass) {
            aborted.retain(|it| it.marker_offset() < self.to);
        }
        aborted
    }

    /// Adds the keys of a batch to the offset map. Returns whether that has room for more.
    fn map(&mut self, header: &BatchHeader, batch: &[u8], is_aborted: bool) -> bool {
        self.at = header.next_offset();
        if header.is_control() || is_aborted {
            return true;
        }
        let mut room = UNPACKED_MAX;
        let mut keys = Vec::new();
        let plain = parse::unpack(header, batch, &mut room).unwrap_or_default();
        let walked = parse::walk(header, &plain, |it| {
            keys.extend(it.key.map(|key| (key, it.offset)))
        });
        // No consumer can read a batch that cannot be decoded, so it supersedes nothing.
        for (key, offset) in keys.into_iter().filter(|_| walked.is_ok()) {
            match self.latest.get_mut(key) {
                Some(latest) => *latest = offset,
                None => {
                    self.room = self.room.saturating_sub(key.len() as u64 + ENTRY_BYTES);
                    self.latest.insert(key.into(), offset);
                }
            }
        }
        self.room > 0
    }

    fn begin_filtering(&mut self, has_mapped_all: bool) {
        if !has_mapped_all {
            self.to = self.at;
        }
        let log = &self.input.log;
        let checkpoint = log.cleaner_checkpoint();
        let from = match self.latest.is_empty() {
            // Nothing is superseded, so the clean part changes only where something expires.
            true => checkpoint
                .first_expiring()
                .unwrap_or(self.to)
                .min(checkpoint.cleaned()),
            false => Offset::ZERO,
        };
        self.skips_prefix = from > log.log_start();
        self.at = from.max(log.log_start());
        self.phase = Phase::Filtering;
    }

    /// Adds what is left of a batch to the output.
    fn filter(&mut self, header: &BatchHeader, batch: &[u8], is_aborted: bool) {
        self.at = header.next_offset();
        let bugs = self.input.bugs;
        let is_retained = self.input.retained.contains(&header.base_offset);
        if header.is_control() {
            let is_superseded = bugs.has(SeededBug::MarkerKeyCollides)
                && compaction::filter(header, batch, |it| self.is_latest(it)) == Filtered::None;
            if is_superseded || header.base_offset < self.expired && !is_retained {
                return self.output.remove(header);
            }
            if !is_retained {
                self.first_expiring.get_or_insert(header.base_offset);
            }
            return self.output.push(batch);
        }
        let is_of_dropped_producer =
            header.is_idempotent() && !self.input.producers.contains(&header.producer_id);
        // Its last batch must not go before the earlier ones have lost its id.
        let is_retained = is_retained || is_of_dropped_producer && self.skips_prefix;
        let mut has_tombstone = false;
        let keep = |record: &Record<'_>| {
            let is_tombstone = record.value.is_none();
            let stays = self.is_latest(record) && !(is_tombstone && record.offset < self.expired);
            has_tombstone |= stays && is_tombstone;
            stays
        };
        let filtered = match is_aborted {
            true => Filtered::None,
            false => compaction::filter(header, batch, keep),
        };
        if has_tombstone {
            self.first_expiring.get_or_insert(header.base_offset);
        }
        let left: &[u8] = match &filtered {
            Filtered::Some(left) => left,
            Filtered::None if is_retained && !bugs.has(SeededBug::LastBatchOfProducerRemoved) => {
                return self.output.push(&compaction::emptied(header, batch));
            }
            Filtered::None => return self.output.remove(header),
            _ => batch,
        };
        let mut left = Cow::Borrowed(left);
        if header.is_transactional() && !bugs.has(SeededBug::MarkerRemovedBeforeData) {
            left = Cow::Owned(compaction::non_transactional(&left).into());
        }
        if is_of_dropped_producer && !self.skips_prefix {
            left = Cow::Owned(compaction::without_producer(&left).into());
        }
        self.output.push(&left);
    }

    /// As in Kafka, a record without a key is removed. The topic had another policy when it came.
    fn is_latest(&self, record: &Record<'_>) -> bool {
        let is_latest = |key| self.latest.get(key).is_none_or(|at| *at <= record.offset);
        record.key.is_some_and(is_latest)
    }

    fn flush(&mut self) -> Option<Step> {
        self.output.close_gap();
        let batches = std::mem::take(&mut self.output).batches;
        self.io_bytes += batches.len() as u64;
        (!batches.is_empty()).then_some(Step::Replace(batches))
    }
}

impl Output {
    fn push(&mut self, batch: &[u8]) {
        self.close_gap();
        self.batches.extend_from_slice(batch);
    }

    fn remove(&mut self, header: &BatchHeader) {
        let gap = Gap::instead_of(header);
        let joined = self.gap.and_then(|open| open.join(gap));
        if joined.is_none() {
            self.close_gap();
        }
        self.gap = joined.or(Some(gap));
    }

    fn close_gap(&mut self) {
        if let Some(gap) = self.gap.take() {
            self.batches.extend_from_slice(&gap.batch());
        }
    }

    /// Whether it would replace `chunk` with the same bytes.
    fn equals(&self, chunk: &[u8]) -> bool {
        let gap = self.gap.map(|gap| gap.batch()).unwrap_or_default();
        chunk.strip_prefix(&self.batches[..]) == Some(&gap[..])
    }
}

/// The batches of a verified chunk.
fn split(chunk: &[u8]) -> impl Iterator<Item = (BatchHeader, &[u8])> {
    let mut rest = chunk;
    batch::headers(chunk)
        .map_while(Result::ok)
        .map(move |header| {
            let batch;
            (batch, rest) = rest.split_at(header.size);
            (header, batch)
        })
}
