//! Reclaims dead bytes when the disk runs out of space, however few they are beside the live ones.
//!
//! A pass copies all live batches to the end of the WAL, out of the [reserve](crate::space), and
//! removes each file as soon as it is empty. Files that are wholly live gain nothing, and there may
//! be thousands of them before the first dead byte. A checkpoint for each would use up the reserve,
//! so one checkpoint covers the pass: a start replays the copies that follow it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_base::types::Lsn;
use tokio::time::Instant;

use super::{Enqueue, WalCleaner, begin_next_file};
use crate::space::Room;
use crate::wal::Wal;

/// A pass must gain at least this fraction of a file.
const LEAST_GAIN_PER_FILE: u64 = 64;

/// The pause after a file could not be removed.
const REMOVAL_BACKOFF: Duration = Duration::from_secs(1);

/// The state of reclaiming, also between passes.
#[derive(Default)]
pub(super) struct Reclaiming {
    pass: Option<Pass>,
    /// The bytes that partitions have written since the start, without the cleaner's own.
    pub written_by_partitions: u64,
    /// [`WalCleaner::dead_so_far`] when the last finished pass began.
    reclaimed: Option<i128>,
    /// The last durable checkpoint covers the frames below this LSN.
    pub checkpointed: Lsn,
    removal: Option<Removal>,
    /// When a removal last failed.
    failed_at: Option<Instant>,
}

#[derive(Clone, Copy)]
struct Pass {
    /// It gives up the files below this LSN.
    below: Lsn,
    dead_so_far: i128,
}

/// Files that are removed once the records that emptied them are durable.
#[derive(Clone, Copy)]
struct Removal {
    floor: Lsn,
    emptied_at: Lsn,
}

impl Reclaiming {
    pub const fn is_running(&self) -> bool {
        self.pass.is_some()
    }

    pub fn note_failed_removal(&mut self) {
        self.failed_at = Some(Instant::now());
    }

    pub const fn awaits_sync(&self) -> bool {
        self.removal.is_some()
    }
}

impl WalCleaner {
    /// A count that grows by each byte that a partition leaves dead. Unlike the WAL's dead bytes,
    /// it omits the overhead that every pass writes anew.
    fn dead_so_far(&self) -> i128 {
        i128::from(self.reclaiming.written_by_partitions) - i128::from(self.wal_state.live_bytes())
    }

    /// The bytes that a pass would gain.
    fn reclaimable(&self, wal: &Wal) -> u64 {
        let (_, dead) = self.usage(wal);
        let Some(reclaimed) = self.reclaiming.reclaimed else {
            return dead;
        };
        let since_last_pass = u64::try_from(self.dead_so_far() - reclaimed).unwrap_or(0);
        dead.min(since_last_pass)
    }

    /// Begins a pass if more is dead than is left for appends, and ends one that is finished or
    /// no longer needed. Returns whether it enqueued anything.
    pub(super) fn plan_reclaiming(
        &mut self,
        wal: &mut Wal,
        enqueue: Enqueue<'_>,
        room: Room,
    ) -> bool {
        if let Some(pass) = self.reclaiming.pass {
            if pass.below <= self.config.files.first() {
                self.reclaiming.reclaimed = Some(pass.dead_so_far);
            } else if self.reclaimable(wal) >= room.for_appends {
                return false;
            }
            self.reclaiming.pass = None;
        }
        // After a start, only the metadata tells whether files may be removed early.
        if !self.may_splice() {
            return false;
        }
        let (_, checkpoint_bytes) = self.last;
        let least_gain = (self.config.roll_bytes / LEAST_GAIN_PER_FILE).max(2 * checkpoint_bytes);
        let needed = room.for_appends.max(room.shortfall).max(least_gain);
        if self.reclaimable(wal) <= needed {
            return false;
        }
        tracing::info!("the disk is short of space: the log's dead bytes are reclaimed");
        self.reclaiming.pass = Some(Pass {
            below: wal.written(),
            dead_so_far: self.dead_so_far(),
        });
        begin_next_file(wal, enqueue)
    }

    /// Begins the removal of the files below `floor`. Returns whether it enqueued anything.
    pub(super) fn give_up_files(
        &mut self,
        wal: &mut Wal,
        enqueue: Enqueue<'_>,
        floor: Lsn,
    ) -> bool {
        let failed_at = self.reclaiming.failed_at;
        if failed_at.is_some_and(|at| at.elapsed() < REMOVAL_BACKOFF) {
            self.shrunk = true;
            return false;
        }
        let files = &self.config.files;
        let may_skip_checkpoint = floor <= self.reclaiming.checkpointed
            && files.may_remove_early.load(Ordering::Relaxed)
            && self.to_keep(floor) == files.kept();
        if !may_skip_checkpoint {
            return self.queue_checkpoint(wal, enqueue);
        }
        self.reclaiming.removal = Some(Removal {
            floor,
            emptied_at: self.folded,
        });
        self.remove_when_durable(wal);
        false
    }

    /// Continues a removal that needs no checkpoint.
    pub(super) fn remove_when_durable(&mut self, wal: &mut Wal) {
        let Some(removal) = self.reclaiming.removal else {
            return;
        };
        if wal.durable() < removal.emptied_at {
            return wal.sync_soon();
        }
        self.reclaiming.removal = None;
        self.shrunk = true;
        if let Some(job) = self.drop_below(removal.floor, self.config.files.kept()) {
            wal.jobs.submit(job);
        }
    }
}
