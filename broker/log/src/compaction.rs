//! The log's part in compaction: its durable progress, the range that is cleanable, and the
//! replacement of batches. Which records go is decided by the log cleaner in
//! `broker_server::replica`.

use std::ops::Range;

use broker_base::records::batch;
use broker_base::types::{Compaction, Offset, Retention};

use crate::cleaner_checkpoint::CleanerCheckpoint;
use crate::error::AppendError;
use crate::frame::Payload;
use crate::partition_log::PartitionLog;
use crate::snapshot::LogSnapshot;

impl LogSnapshot {
    /// How far this log is compacted.
    pub fn cleaner_checkpoint(&self) -> &CleanerCheckpoint {
        &self.state.cleaner
    }

    /// The offset up to which a leader should clean its log at `now`, if that is due.
    ///
    /// As in Kafka, cleaning stops at `stable`, at the active segment, and at the first segment
    /// with a record younger than `min.compaction.lag.ms`. It is due when the dirty ratio is
    /// reached, or the first dirty record is older than `max.compaction.lag.ms`, which also closes
    /// the active segment.
    pub fn cleanable(
        &self,
        (compaction, segments): (&Compaction, &Retention),
        now: i64,
        stable: Offset,
    ) -> Option<Offset> {
        let first_dirty = self.state.cleaner.cleaned().max(self.log_start());
        let segments = Retention {
            segment_ms: segments.segment_ms.min(compaction.max_lag_ms),
            ..*segments
        };
        let age = |timestamp: i64| now.saturating_sub(timestamp);
        let (mut to, mut dirty, mut is_overdue) = (first_dirty, 0, false);
        while to < stable
            && let Some(segment) = self.segment(&segments, to)
        {
            let is_old = age(segment.first_timestamp) > compaction.max_lag_ms;
            let is_young =
                compaction.min_lag_ms > 0 && age(segment.max_timestamp) < compaction.min_lag_ms;
            if is_young || segment.next >= self.end() && !is_old {
                break;
            }
            is_overdue |= is_old;
            (to, dirty) = (segment.next, dirty + segment.bytes);
        }
        if to.min(stable) <= first_dirty {
            return None;
        }
        let ratio = dirty as f64 / (dirty as f64 + self.bytes_below(first_dirty) as f64);
        (is_overdue || ratio >= compaction.min_cleanable_dirty_ratio).then_some(to.min(stable))
    }

    fn bytes_below(&self, offset: Offset) -> u64 {
        let (mut extents, mut bytes) = (self.extents(self.log_start()), 0);
        while let Some(extent) = extents.next_or_page(|page| page.is_cut_by(offset))
            && extent.next <= offset
        {
            bytes += extent.bytes();
        }
        bytes
    }
}

impl PartitionLog {
    /// Changes whenever records are truncated or repaired, which voids a cleaning in progress.
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// How far this log is compacted.
    pub fn cleaner_checkpoint(&self) -> &CleanerCheckpoint {
        &self.state.cleaner
    }

    /// The offset below which the log stays cleaned after a power loss.
    pub fn durably_cleaned(&self) -> Offset {
        let (written, before) = self.state.cleaned_before;
        match self.store.committer.durable() >= written {
            true => self.state.cleaner.cleaned(),
            false => self.state.cleaner.cleaned().min(before),
        }
    }

    /// Replaces batches with `batches`, which are what compaction left of them: they begin and end
    /// at this log's batch boundaries, and have the same leader epochs. This is atomic, even across
    /// a crash.
    ///
    /// # Errors
    /// The batches do not fit the log, the disk is full or unreadable, or the WAL is closed.
    pub fn replace_cleaned(&mut self, batches: &[u8]) -> Result<(), AppendError> {
        // Retention may have overtaken the cleaner.
        let deleted = batch::headers(batches).map_while(Result::ok);
        let deleted = deleted.take_while(|header| header.next_offset() <= self.log_start());
        let batches = &batches[deleted.map(|header| header.size).sum()..];
        if batches.is_empty() {
            return Ok(());
        }
        let range = self.range_of(batches)?;
        self.rewrite(|log| log.splice(log.snapshot().replacement(range, batches, None)?, true))
    }

    /// Stores the progress of compaction, and has the WAL synced soon.
    ///
    /// # Errors
    /// The WAL is closed.
    pub fn store_cleaner_checkpoint(
        &mut self,
        checkpoint: CleanerCheckpoint,
    ) -> Result<(), AppendError> {
        let before = self.durably_cleaned();
        let end = self.enqueue(Payload::cleaner_checkpoint(self.tp, &checkpoint))?;
        self.state.cleaner = checkpoint.into();
        self.state.cleaned_before = (end, before);
        Ok(())
    }

    /// The offsets of `batches`, if they are contiguous, within the log, and of its epochs.
    pub(super) fn range_of(&self, batches: &[u8]) -> Result<Range<Offset>, AppendError> {
        let (start, end) = (self.log_start(), self.written_end());
        let mut range = None::<Range<Offset>>;
        for header in batch::headers(batches) {
            let header = header?;
            let (found, next) = (header.base_offset, header.next_offset());
            let is_of_epoch = |offset| self.state.epochs.at(offset) == Some(header.leader_epoch);
            let fits = range.as_ref().is_none_or(|so_far| so_far.end == found)
                && (start < next && next <= end)
                && is_of_epoch(found.max(start))
                && is_of_epoch(header.last_offset());
            if !fits {
                return Err(AppendError::NotContiguous { end, found });
            }
            range = Some(range.map_or(found, |so_far| so_far.start)..next);
        }
        Ok(range.ok_or(batch::BatchError::Empty)?)
    }
}
