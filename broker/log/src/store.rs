//! The log store: opens and recovers the log directory, and hands each partition to one owner.
//!
//! Lock: `partitions` is held for a lookup or a change of ownership, never during IO. A partition
//! is looked up and taken in one critical section, so two callers cannot both create it.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker_base::types::{BrokerEpoch, Lsn, Offset, TopicId, TopicPartition};
use broker_runtime::exec;
use broker_runtime::locks::{Lock, Mutex};
use broker_runtime::storage::disk::Disk;
use broker_runtime::storage::{Storage, read_small, rewrite};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::checkpoint;
use crate::cleaner::{WalCleaner, WalCleanerConfig};
use crate::committer::{Committer, CommitterConfig, OnFatal};
use crate::config::LogConfig;
use crate::erasure::Erasure;
use crate::error::{AppendError, OpenError, PartitionError};
use crate::frame::Payload;
use crate::identity::LogFound;
use crate::metrics::LogMetrics;
use crate::partition_log::PartitionLog;
use crate::receipt::{OnHeld, Owner, Receipt};
use crate::recovered::RecoveredLog;
use crate::recovery::TornTail;
use crate::relocation::Relocations;
use crate::shared::{Partitions, Slot, StoreInner};
use crate::space::Space;
use crate::wal::{Wal, cut_tail};
use crate::wal_files::WalFiles;
use crate::wal_state::WalState;

/// Name of the marker file that a clean shutdown leaves.
const CLEAN_SHUTDOWN: &str = "clean-shutdown";

/// The content of the clean-shutdown marker.
#[derive(Debug, Serialize, Deserialize)]
struct CleanShutdown {
    broker_epoch: BrokerEpoch,
    end: Lsn,
}

/// All logs of one broker. Cheap to clone.
#[derive(Clone)]
pub struct LogStore {
    inner: Arc<StoreInner>,
}

impl LogStore {
    /// Opens or creates the store on the real file system, and starts its committer thread. If the
    /// WAL fails permanently (a failed fsync), the process aborts. Only unacknowledged records can
    /// be lost then.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(config: LogConfig) -> Result<Self, OpenError> {
        let store = Self::open_on(config, Arc::new(Disk), Box::new(abort), true)?;
        let committer = store.inner.committer.clone();
        let started = committer.start_jobs();
        match started.and_then(|()| exec::spawn_thread("wal-committer", move || committer.run())) {
            Ok(_) => Ok(store),
            Err(source) => {
                store.inner.committer.finish();
                let dir = store.inner.dir.display().to_string();
                Err(OpenError::Io { dir, source })
            }
        }
    }

    /// Opens or creates the store on `storage`, for tests and simulation. Only
    /// [`Self::commit_pending`] or [`Self::driver`] commits, and `on_fatal` is called instead of
    /// aborting.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open_manual(
        config: LogConfig,
        storage: Arc<dyn Storage>,
        on_fatal: Box<dyn Fn(&str) + Send + Sync>,
    ) -> Result<Self, OpenError> {
        Self::open_on(config, storage, on_fatal, false)
    }

    fn open_on(
        config: LogConfig,
        storage: Arc<dyn Storage>,
        on_fatal: OnFatal,
        threaded: bool,
    ) -> Result<Self, OpenError> {
        let dir = config.dir.clone();
        let lock = lock_dir(&*storage, &dir)?;
        let identity = config.identity.map(|mine| mine.read(&*storage, &dir));
        let existing = identity.transpose()?.flatten();
        let marker = read_marker(&*storage, &dir)?;
        let rules = (config.verify_bytes, config.bugs);
        let recovered = RecoveredLog::recover(&*storage, &dir, marker, rules)?;
        if existing.is_some() && recovered.wal.bases.is_empty() {
            return Err(OpenError::Gone {
                dir: dir.display().to_string(),
            });
        }
        let fail = |source| OpenError::Io {
            dir: dir.display().to_string(),
            source,
        };
        // The directory has passed validation, and may be modified from here on.
        let bases = make_appendable(&*storage, &recovered).map_err(fail)?;
        storage.remove(&dir.join(CLEAN_SHUTDOWN)).map_err(fail)?;
        let found = LogFound {
            id: existing
                .or(config.identity)
                .map_or(Uuid::nil(), |known| known.log),
            empty: recovered.wal_state.partitions.is_empty(),
        };
        let metrics = Arc::new(LogMetrics::default());
        let files = Arc::new(WalFiles::new(storage.clone(), &dir, &bases));
        files.set_kept(recovered.kept.clone());
        metrics.files_kept.set(recovered.kept.len() as u64);
        let parts = (storage.clone(), files.clone(), metrics.clone());
        let erasure = Arc::new(Erasure::default());
        let (relocations, splices_enabled) = <(Arc<Relocations>, Arc<AtomicBool>)>::default();
        let shared = (
            erasure.clone(),
            relocations.clone(),
            splices_enabled.clone(),
        );
        let space = Space::new(storage.clone(), &config);
        let roll_bytes = space.file_bytes;
        let committer = committer(&config, space, parts, shared, &recovered, on_fatal);
        if let (None, Some(identity)) = (existing, config.identity) {
            // Write a record first: an identity without any record means that the WAL files were
            // lost.
            let nothing = checkpoint::encode(&WalState::default(), Lsn(0), false);
            let is_initialized = !bases.is_empty() || committer.begin(Payload::checkpoint(nothing));
            if !is_initialized {
                return Err(fail(io::ErrorKind::StorageFull.into()));
            }
            identity.write(&*storage, &dir).map_err(fail)?;
        }
        let inner = StoreInner {
            committer,
            files,
            dir,
            storage,
            metrics,
            found,
            erasure,
            relocations,
            splices_enabled,
            roll_bytes,
            #[cfg(test)]
            clean_shutdown: recovered.clean_shutdown,
            torn_tail: recovered.wal.torn.clone(),
            flipped: recovered.wal.flipped.clone(),
            bugs: config.bugs,
            partitions: Mutex::new(Lock::LogPartitions, Partitions::from(recovered)),
            threaded,
            _lock: lock,
        };
        let inner = Arc::new(inner);
        Ok(Self { inner })
    }

    /// Runs one group commit, for stores from [`Self::open_manual`]. Returns whether there is more
    /// to commit.
    ///
    /// # Panics
    /// If the store has a committer thread.
    pub fn commit_pending(&self) -> bool {
        assert!(!self.inner.threaded, "the committer's thread commits");
        self.inner.committer.commit_group()
    }

    /// Returns a task that commits a store from [`Self::open_manual`] until it is closed or
    /// dropped. `sync_time` gives the simulated disk latency of each group.
    ///
    /// # Panics
    /// If the store has a committer thread.
    pub fn driver(
        &self,
        sync_time: impl FnMut() -> Duration + Send + 'static,
    ) -> impl Future<Output = ()> + Send + 'static {
        assert!(!self.inner.threaded, "the committer's thread commits");
        self.inner.committer.clone().drive(sync_time)
    }

    /// Opens the log of one partition, creating it if necessary. The committer calls `on_held`
    /// until the log is dropped.
    ///
    /// # Errors
    /// The log is already open, or was deleted.
    pub fn partition(
        &self,
        tp: TopicPartition,
        on_held: OnHeld,
    ) -> Result<PartitionLog, PartitionError> {
        let mut partitions = self.inner.partitions();
        if partitions.deleted.contains(&tp.topic) {
            return Err(PartitionError::Deleted(tp));
        }
        let slot = partitions.slots.entry(tp);
        let slot = slot.or_insert_with(|| Slot::Parked(Box::default()));
        let Slot::Parked(parked) = slot else {
            return Err(PartitionError::AlreadyOpen(tp));
        };
        let parked = std::mem::take(&mut **parked);
        let owner = Owner::new(on_held, parked.high_watermark());
        *slot = Slot::Open(owner.clone());
        drop(partitions);
        let mut log = PartitionLog::new(self.inner.clone(), tp, owner, parked);
        log.mark_known_damage();
        log.ensure_notification();
        Ok(log)
    }

    /// Allows compaction and index pages, whose records earlier releases cannot read. Call it after
    /// every start, once no broker of the cluster will be downgraded.
    pub fn enable_compaction(&self) {
        let inner = &self.inner;
        if !inner.splices_enabled.swap(true, Ordering::AcqRel) && inner.threaded {
            // The cleaner runs after each group, and an earlier release may have left a large
            // index.
            let _ = inner.enqueue(Payload::high_watermarks(&[]), Receipt::default());
        }
    }

    /// Every partition that has a log here, in order. That of a removed replica is empty.
    pub fn partitions(&self) -> Vec<TopicPartition> {
        self.inner.partitions().slots.keys().copied().collect()
    }

    /// Whether `tp` is among [`Self::partitions`].
    pub fn contains(&self, tp: TopicPartition) -> bool {
        self.inner.partitions().slots.contains_key(&tp)
    }

    /// Removes every partition of a deleted topic. Their open logs reject further appends.
    ///
    /// # Errors
    /// The WAL is closed.
    pub fn delete_topic(&self, topic: TopicId) -> Result<(), AppendError> {
        let mut partitions = self.inner.partitions();
        for (_, slot) in partitions.slots.iter().filter(|(tp, _)| tp.topic == topic) {
            if let Slot::Open(owner) = slot {
                owner.deleted.store(true, Ordering::Release);
            }
        }
        partitions.forget(topic);
        drop(partitions);
        self.inner
            .enqueue(Payload::delete_topic(topic), Receipt::default())?;
        Ok(())
    }

    /// Requests the erasure of files with bytes of deleted topics, if the caller has `waited` long
    /// enough for its cost and the disk has space. Returns whether an erasure must keep waiting.
    pub fn erase_deleted(&self, waited: Duration) -> bool {
        /// Copying runs ahead of removal by fewer files than this.
        const FILES_AHEAD: u64 = 3;
        let inner = &self.inner;
        let Some((bytes, wait)) = inner.erasure.cost() else {
            return false;
        };
        let needed =
            inner.committer.reserve() + bytes.min(FILES_AHEAD.saturating_mul(inner.roll_bytes));
        if waited < wait || bytes > 0 && self.free_space().is_some_and(|free| free < needed) {
            return true;
        }
        inner.erasure.request();
        // Trigger a group, since the cleaner runs after each. A closed WAL is erased after a
        // restart.
        let _ = inner.enqueue(Payload::high_watermarks(&[]), Receipt::default());
        false
    }

    /// Free bytes on the log's disk, if known.
    pub fn free_space(&self) -> Option<u64> {
        self.inner.storage.free_space(&self.inner.dir).ok()
    }

    /// Capacity of the log's disk in bytes, if known.
    pub fn total_space(&self) -> Option<u64> {
        self.inner.storage.total_space(&self.inner.dir)
    }

    /// Checks now whether the log's disk has too little free space for appends.
    pub fn disk_is_full(&self) -> bool {
        self.inner.committer.disk_is_full()
    }

    /// Waits until the committer's queue has capacity. Call it for backpressure before accepting
    /// more data.
    pub async fn wait_for_room(&self) {
        self.inner.committer.wait_for_room().await;
    }

    /// Writes the high watermarks that changed since the last checkpoint into the WAL.
    ///
    /// # Errors
    /// The WAL is closed.
    pub fn checkpoint(&self) -> Result<(), AppendError> {
        let mut changed = Vec::new();
        let mut partitions = self.inner.partitions();
        let Partitions {
            slots,
            high_watermarks,
            ..
        } = &mut *partitions;
        for (tp, slot) in slots {
            let now = match slot {
                Slot::Parked(parked) => parked.high_watermark(),
                Slot::Open(owner) => Offset(owner.high_watermark.load(Ordering::Relaxed)),
            };
            if high_watermarks.insert(*tp, now).unwrap_or_default() != now {
                changed.push((*tp, now));
            }
        }
        drop(partitions);
        if !changed.is_empty() {
            let payload = Payload::high_watermarks(&changed);
            self.inner.enqueue(payload, Receipt::default())?;
        }
        Ok(())
    }

    /// The previous incarnation's broker epoch, if it shut down cleanly. `open` has already removed
    /// the marker from disk.
    #[cfg(test)]
    pub(crate) fn clean_shutdown(&self) -> Option<BrokerEpoch> {
        self.inner.clean_shutdown
    }

    /// The log's id and state at the time of `open`.
    pub fn found(&self) -> LogFound {
        self.inner.found
    }

    /// The tail that `open` truncated, if the previous incarnation crashed while writing.
    pub fn torn_tail(&self) -> Option<&TornTail> {
        self.inner.torn_tail.as_ref()
    }

    /// Lets the WAL cleaner set unreadable batches aside. Earlier releases cannot open the result.
    pub fn enable_kept_files(&self) {
        self.inner.files.may_keep.store(true, Ordering::Relaxed);
    }

    /// Lets the WAL cleaner remove files that the last checkpoint still names, when the disk is
    /// short of space. Earlier releases cannot open the result.
    pub fn enable_early_removal(&self) {
        let files = &self.inner.files;
        files.may_remove_early.store(true, Ordering::Relaxed);
    }

    /// The store's metrics.
    pub fn metrics(&self) -> &LogMetrics {
        &self.inner.metrics
    }

    /// Checkpoints high watermarks, commits queued frames, closes the WAL, and writes the
    /// clean-shutdown marker. Blocks until everything is durable.
    ///
    /// # Errors
    /// The WAL has failed or the disk is full. No marker is written then.
    pub fn close(&self, broker_epoch: BrokerEpoch) -> Result<(), AppendError> {
        self.checkpoint()?;
        let committer = &self.inner.committer;
        committer.stop();
        if !self.inner.threaded {
            while committer.commit_group() {}
            committer.finish();
        }
        let closed = |reason| AppendError::Closed { reason };
        committer.wait_finished().map_err(closed)?;
        let marker = CleanShutdown {
            broker_epoch,
            end: committer.durable(),
        };
        let text = serde_json::to_vec(&marker).expect("two integers");
        let path = self.inner.dir.join(CLEAN_SHUTDOWN);
        let left = self.inner.storage.replace(&path, &text);
        left.map_err(|error| closed(format!("{}: {error}", path.display())))
    }
}

/// Builds the committer, which continues where replay ended.
fn committer(
    config: &LogConfig,
    space: Space,
    (storage, files, metrics): (Arc<dyn Storage>, Arc<WalFiles>, Arc<LogMetrics>),
    (erasure, relocations, splices_enabled): (Arc<Erasure>, Arc<Relocations>, Arc<AtomicBool>),
    recovered: &RecoveredLog,
    on_fatal: OnFatal,
) -> Arc<Committer> {
    let rules = (config.durability, space.file_bytes, config.bugs);
    let end = recovered.wal.end;
    let wal = Wal::new(
        storage,
        &config.dir,
        files.clone(),
        rules,
        metrics.clone(),
        end,
    );
    let cleaner = WalCleaner::new(
        WalCleanerConfig {
            erasure,
            relocations,
            splices_enabled,
            files: files.clone(),
            metrics: metrics.clone(),
            roll_bytes: space.file_bytes,
            checkpoint_bytes: config.checkpoint_bytes,
        },
        recovered.wal_state.fork(),
        end,
        recovered.checkpoint,
    );
    Committer::new(
        CommitterConfig {
            durability: config.durability,
            cache_bytes: config.cache_bytes,
            queue_bytes: config.queue_bytes,
            space,
            files,
            on_fatal,
            metrics: metrics.clone(),
        },
        wal,
        cleaner,
    )
}

fn lock_dir(storage: &dyn Storage, dir: &Path) -> Result<Box<dyn Send + Sync>, OpenError> {
    let name = dir.display().to_string();
    let locked = storage.create_dir_all(dir).and_then(|()| storage.lock(dir));
    locked.map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => OpenError::InUse { dir: name },
        _ => OpenError::Io { dir: name, source },
    })
}

/// Reads the clean-shutdown marker: the broker epoch and the WAL's end LSN.
pub(super) fn read_marker(
    storage: &dyn Storage,
    dir: &Path,
) -> Result<Option<(BrokerEpoch, Lsn)>, OpenError> {
    let path = dir.join(CLEAN_SHUTDOWN);
    let text = read_small(storage, &path).map_err(|source| OpenError::Io {
        dir: path.display().to_string(),
        source,
    })?;
    // An unparsable marker proves nothing, so the shutdown counts as unclean.
    let marker = text.and_then(|text| serde_json::from_slice::<CleanShutdown>(&text).ok());
    Ok(marker.map(|marker| (marker.broker_epoch, marker.end)))
}

/// Truncates a torn tail, removes files without valid frames, and makes the rest durable. A process
/// that died before or during a sync may have left bytes and directory entries only in the page
/// cache. Returns the base LSNs of the remaining files.
fn make_appendable(storage: &dyn Storage, recovered: &RecoveredLog) -> io::Result<Vec<Lsn>> {
    let mut bases = recovered.wal.bases.clone();
    if let Some(torn) = &recovered.wal.torn {
        tracing::warn!("{torn}");
        // Remove the newest first, so that recovery reaches the same result after a crash here.
        torn.later
            .iter()
            .try_for_each(|path| storage.remove(path))?;
        cut_tail(storage, &torn.file, torn.position)?;
    }
    if bases.last() == Some(&recovered.wal.end) {
        let last = bases.pop().map(super::wal_files::file_name);
        storage.remove(&recovered.dir.join(last.unwrap_or_default()))?;
    }
    let (proven, end) = (recovered.wal.proven, recovered.wal.end);
    if proven >= end {
        return Ok(bases);
    }
    storage.sync_names(&recovered.dir)?;
    let ends = bases.iter().skip(1).chain([&end]);
    for (base, _) in bases.iter().zip(ends).filter(|(_, end)| **end > proven) {
        let path = recovered.dir.join(super::wal_files::file_name(*base));
        let from = match proven > *base {
            true => super::wal_files::position_in(*base, proven),
            false => 0,
        };
        rewrite(&*storage.open(&path, true)?, from)?;
    }
    Ok(bases)
}

/// The production handler for a failed WAL.
fn abort(reason: &str) {
    tracing::error!("the log has failed and cannot be trusted to hold what comes next: {reason}");
    eprintln!("broker: the log has failed: {reason}; aborting");
    std::process::abort();
}
