//! Copies live batches out of the oldest WAL file, so that it can be removed.
//!
//! Batches that cannot be read are set aside: they stay where they are, and only their own file is
//! kept. The read error may pass, so neither dropping them nor copying what was read would be safe.
//! They are tried again after each checkpoint.

use std::sync::atomic::Ordering;

use broker_base::seeded_bug::BugSet;
use broker_base::types::{Lsn, TopicPartition};

use super::{CHECKPOINT_PAYOFF, Enqueue, WalCleaner};
use crate::error::ReadError;
use crate::extent::{Extent, READ_COST};
use crate::frame::Payload;
use crate::snapshot::LogSnapshot;
use crate::space::Room;
use crate::wal::Wal;

/// Bytes of batches copied in one step: as many as were written since the last, within these
/// bounds. A step delays the next group.
const MOVE_BYTES: (usize, usize) = (128 << 10, 4 << 20);

impl WalCleaner {
    pub(super) fn is_worth_copying(&self, wal: &Wal) -> bool {
        let (all, dead) = self.usage(wal);
        let least = (2 * self.config.roll_bytes).max(2 * CHECKPOINT_PAYOFF * self.last.1);
        let is_forced =
            self.erasing.is_some() || self.shrinking.is_some() || self.reclaiming.is_running();
        !self.stuck
            && self.config.files.first() < wal.current_base()
            && (is_forced || dead > (all / 2).max(least))
    }

    /// Copies live batches from the oldest file that has any to the end of the WAL. Returns whether
    /// it copied any.
    pub(super) fn copy_oldest(&mut self, wal: &Wal, enqueue: Enqueue<'_>, room: Room) -> bool {
        let Some(lowest) = self.wal_state.lowest() else {
            return false;
        };
        let end = self.config.files.after(lowest).min(wal.current_base());
        let mut left = self.bytes_to_copy(room);
        let mut space = room.for_cleaner;
        let states = self.wal_state.partitions.iter();
        let pinning = states.filter(|(_, it)| it.index.lowest().is_some_and(|lsn| lsn < end));
        let mut copied = false;
        for tp in pinning.map(|(tp, _)| *tp).collect::<Vec<_>>() {
            match self.copy_run(tp, end, &mut left) {
                // A frame that meets a full disk would block every later one, deletions too.
                Ok((payload, _)) if payload.frame_len() > space => break,
                Ok((payload, bytes)) => {
                    space -= payload.frame_len();
                    if self.relocate(tp, payload, enqueue) {
                        self.config.metrics.copied_bytes.add(bytes as u64);
                        copied = true;
                    }
                }
                Err(error) => {
                    tracing::error!(partition = %tp, %error, "a WAL file cannot be given up");
                    self.stuck = true;
                }
            }
            if left == 0 || self.stuck {
                break;
            }
        }
        copied
    }

    /// The size of the next step.
    fn bytes_to_copy(&mut self, room: Room) -> usize {
        let (least, most) = MOVE_BYTES;
        let appended = std::mem::take(&mut self.appended);
        let wanted = match room.is_full() {
            true => most,
            false => appended.clamp(least, most),
        };
        // A step ends with the batch that exceeds its size.
        let affordable = usize::try_from(room.for_cleaner / 2).unwrap_or(usize::MAX);
        wanted.min(affordable).max(1)
    }

    /// A record that copies the partition's first run of batches below `end`, and their size. They
    /// are verified, so that corruption is not copied.
    fn copy_run(
        &self,
        tp: TopicPartition,
        end: Lsn,
        left: &mut usize,
    ) -> Result<(Payload, usize), ReadError> {
        let log = self.snapshot(tp);
        let gone = || ReadError::Gone {
            position: end.get(),
        };
        let is_old = |extent: &Extent| extent.lowest() < end;
        let (mut extents, mut run, mut range) = (log.extents(log.log_start()), Vec::new(), None);
        while *left > 0
            && let Some(extent) = extents.next_or_page(is_old)
            && (is_old(&extent) || run.is_empty())
        {
            if !is_old(&extent) {
                continue;
            }
            let read = match extent.subtree {
                // If the page can be read after all, the next attempt will open it.
                Some(_) => Err(log.children(&extent).err().unwrap_or_else(gone)),
                None => log.verified(&extent),
            };
            match read {
                Ok(batches) => run.extend_from_slice(&batches),
                Err(error) if run.is_empty() => return self.set_aside(&log, &extent, error),
                Err(_) => break,
            }
            range.get_or_insert(extent.base..extent.next).end = extent.next;
            *left = left.saturating_sub((extent.len as usize).max(READ_COST));
        }
        let Some(range) = range else {
            // Only deleted batches are old, in a page that could not be read at their deletion.
            return Ok((log.page_in(log.log_start(), is_old)?.ok_or_else(gone)?, 0));
        };
        // A log that was paged before a restart needs splices before they are enabled again.
        let is_paged = log.state.index.iter_from(0).any(|it| it.depth() > 0);
        let payload = match self.may_splice() || is_paged {
            true => log.replacement(range, &run, None)?,
            false => Payload::moved(tp, &run),
        };
        Ok((payload, run.len()))
    }

    fn snapshot(&self, tp: TopicPartition) -> LogSnapshot {
        LogSnapshot {
            tp,
            state: self.wal_state.partitions[&tp].clone(),
            files: self.config.files.clone(),
            bugs: BugSet::NONE,
            relocated: Default::default(),
        }
    }

    /// Copies the next extent that was set aside, if it can be read now. Of an index page it takes
    /// only the extents, whose turn comes next.
    pub(super) fn retry_set_aside(&mut self, enqueue: Enqueue<'_>) -> Option<()> {
        let (tp, base) = self.to_retry.pop()?;
        let index = &self.wal_state.partitions.get(&tp)?.index;
        let extent = index
            .get(index.position(base))
            .filter(|it| it.is_set_aside())?;
        let log = self.snapshot(tp);
        let payload = if extent.subtree.is_some() {
            let children = log.children(extent).ok()?;
            self.to_retry
                .extend(children.iter().map(|it| (tp, it.base)));
            log.restored_page(children)
        } else {
            let batches = log.verified(extent).ok()?;
            log.replacement(extent.base..extent.next, &batches, None)
                .ok()?
        };
        self.shrunk = true;
        self.relocate(tp, payload, enqueue).then_some(())
    }

    /// A record that sets `extent` aside, unless the `error` is not about its bytes in particular.
    fn set_aside(
        &self,
        log: &LogSnapshot,
        extent: &Extent,
        error: ReadError,
    ) -> Result<(Payload, usize), ReadError> {
        let is_damage = matches!(error, ReadError::Corrupt { .. } | ReadError::Io { .. });
        let may_keep = self.config.files.may_keep.load(Ordering::Relaxed);
        let newest = Lsn(self.folded.get() - 1);
        if !is_damage || !may_keep || self.config.files.read(newest, &mut [0]).is_err() {
            return Err(error);
        }
        tracing::error!(
            partition = %log.tp, from = %extent.base, to = %extent.next, %error,
            "records cannot be copied: their file is kept until they are repaired or deleted"
        );
        Ok((log.setting_aside(extent)?, 0))
    }
}
