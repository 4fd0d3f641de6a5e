//! Batches that are not what was written: found when they are read or by looking through the log
//! from time to time, and replaced by the leader's.
//!
//! A follower that finds some fetches them again, in their place: its log keeps its end and all
//! that is sound. Until then it tells the leader, by where it fetches, that it holds only what is
//! below; so it counts for no watermark above, and leaves the ISR when it stays behind. The copy is
//! written at the WAL's end, as what is copied to make room is. A leader has nobody to ask: it
//! writes again what was known when the store was opened (one flipped bit can be undone); where
//! that is not known it answers readers with an error, and mends its log once another leads.

use broker_base::types::{LeaderEpoch, Offset};
use broker_records::batch;
use bytes::Bytes;

use crate::error::AppendError;
use crate::extent::Extent;
use crate::frame::Payload;
use crate::partition_log::PartitionLog;
use crate::recovery::Flipped;
use crate::snapshot::LogSnapshot;

/// What became of damaged batches when a leader's came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mended {
    /// They are as they were, as far as the leader's records went.
    Replaced,
    /// The leader's log has others there: it parts from this one.
    Parted {
        /// Where the damaged batches begin.
        from: Offset,
        /// Where the leader's first record of another epoch stands.
        at: Offset,
        /// Bytes of the leader's records before that: both logs have them.
        shared: usize,
    },
}

impl PartitionLog {
    /// Looks at the batches around `offset`, of which somebody said that they are damaged; whether
    /// they are, and were not known to be.
    pub fn note_damage(&mut self, offset: Offset) -> bool {
        let snapshot = self.snapshot();
        let index = &snapshot.state.index;
        let Some(extent) = index.get(index.position(offset)) else {
            return false;
        };
        let damaged = snapshot.is_damaged(extent);
        let new = damaged && self.damaged.insert(extent.base);
        self.store.metrics().damaged.add(u64::from(new));
        new
    }

    /// Notes the batches in which a bit was flipped when the store was opened, and that are still
    /// to be read there.
    pub(super) fn note_flipped(&mut self) {
        let store = self.store.clone();
        if store.flipped.is_empty() {
            return;
        }
        let index = &self.state.index;
        let within = |extent: &&Extent| {
            let mut frames = store.flipped.iter();
            frames.any(|frame| frame.bytes(extent.lsn, extent.len).is_some())
        };
        let extents = index.iter_from(0).filter(within);
        let suspects: Vec<Offset> = extents.map(|extent| extent.base).collect();
        for base in suspects {
            self.note_damage(base.max(self.log_start()));
        }
    }

    /// Where a follower fetches next, and the epoch of the record before that.
    #[must_use]
    pub fn fetch_position(&self) -> (Offset, Option<LeaderEpoch>) {
        let Some(damaged) = self.damaged.first() else {
            return (self.written_end(), self.last_epoch());
        };
        let from = (*damaged).max(self.log_start());
        let before = (from > self.log_start())
            .then(|| self.state.epochs.at(from.plus(-1)))
            .flatten();
        (from, before)
    }

    /// Whether something is to be fetched again.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        !self.damaged.is_empty()
    }

    /// Puts the leader's batches in the place of the first damaged ones. They have to be the same:
    /// offsets, epoch and size; and each one's CRC right. What the log's start has passed may be
    /// missing. Where the leader's log ends, or goes on with another epoch, within the damaged
    /// batches, those before are replaced, and what comes then is told by the next answer.
    ///
    /// # Errors
    /// They are not the same, or the WAL is closed.
    pub fn mend(&mut self, records: &Bytes) -> Result<Mended, AppendError> {
        let Some(damaged) = self.damaged.first().copied() else {
            return Ok(Mended::Replaced);
        };
        let index = &self.state.index;
        let Some(extent) = index.get(index.position(damaged)) else {
            return Ok(Mended::Replaced);
        };
        let (begins, next) = (extent.base.max(self.log_start()), extent.next);
        let (mut at, mut from, mut parted) = (0, None, None);
        while at < records.len() {
            let header = batch::check(&records[at..])?;
            if header.next_offset() > begins {
                if header.leader_epoch != extent.epoch {
                    parted = Some(header.base_offset.max(begins));
                    break;
                }
                from = from.or(Some(at));
            }
            at += header.size;
            if header.next_offset() >= next {
                break;
            }
        }
        let same = records.slice(from.unwrap_or(at)..at);
        let copy = self.state.copy_of(extent, &same);
        match (copy.filter(|copy| copy.len as usize == same.len()), parted) {
            (Some(copy), _) => {
                self.replace(damaged, &same)?;
                if copy.next < next {
                    self.damaged.insert(copy.next);
                }
                Ok(Mended::Replaced)
            }
            (None, Some(parted)) => Ok(Mended::Parted {
                from: begins,
                at: parted,
                shared: at,
            }),
            (None, None) => Err(AppendError::NotContiguous {
                end: self.written_end(),
                found: damaged,
            }),
        }
    }

    /// Writes damaged batches again as they were, where that was known when the store was opened:
    /// what a leader can do, who has nobody to ask. Whether there were any.
    ///
    /// # Errors
    /// The WAL is closed.
    pub fn restore_flipped(&mut self) -> Result<bool, AppendError> {
        let store = self.store.clone();
        let mut restored = false;
        for damaged in self.damaged.clone() {
            let index = &self.state.index;
            let Some(extent) = index.get(index.position(damaged)) else {
                continue;
            };
            let bytes = |frame: &Flipped| frame.bytes(extent.lsn, extent.len).map(<[u8]>::to_vec);
            if let Some(bytes) = store.flipped.iter().find_map(bytes) {
                self.replace(damaged, &bytes)?;
                restored = true;
            }
        }
        Ok(restored)
    }

    fn replace(&mut self, damaged: Offset, batches: &[u8]) -> Result<(), AppendError> {
        let queued = self.enqueue_batches(Payload::moved(self.tp, batches))?;
        self.state.moved(queued.at, batches, Some(&queued.cached));
        self.damaged.remove(&damaged);
        self.store.metrics().mended.add(1);
        self.wait_for(queued.end);
        Ok(())
    }

    /// Forgets damage that has passed: a disk that could not be read for a while.
    pub fn look_again(&mut self) {
        let snapshot = self.snapshot();
        let index = &snapshot.state.index;
        self.damaged.retain(|base| {
            let extent = index.get(index.position(*base));
            extent.is_some_and(|extent| snapshot.is_damaged(extent))
        });
    }

    /// What is no more in the log need not be mended.
    pub(super) fn forget_damage(&mut self) {
        let index = &self.state.index;
        self.damaged.retain(|base| {
            let extent = index.get(index.position(*base));
            extent.is_some_and(|extent| extent.base == *base)
        });
    }
}

impl LogSnapshot {
    /// Looks through batches on disk, from `from` on, about `bytes` of them: where to go on (the
    /// log's end: all was seen), and an offset around which they are not what was written.
    #[must_use]
    pub fn look_through(&self, from: Offset, bytes: usize) -> (Offset, Option<Offset>) {
        let index = &self.state.index;
        let mut left = bytes;
        for extent in index.iter_from(index.position(from)) {
            let in_memory = extent.cached.as_ref().is_some_and(|c| c.get().is_some());
            if !in_memory && self.is_damaged(extent) {
                return (extent.next, Some(extent.base.max(self.log_start())));
            }
            left = left.saturating_sub(extent.len as usize);
            if left == 0 {
                return (extent.next, None);
            }
        }
        (self.end(), None)
    }
}
