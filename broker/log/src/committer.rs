//! Group commit: the queue in front of the WAL writer, and the loop that drains it.
//!
//! An append enqueues a frame and gets its LSN immediately. While one group is written and synced
//! the next accumulates, so the number of fdatasyncs is independent of the number of appends. Once
//! a group is held, the committer publishes the written and durable LSNs, then notifies each
//! partition in the group once, in LSN order.
//!
//! Locks: `queue` is held to push or take frames, never during IO. `writer` is held by the driver
//! (the committer thread, or a test) and is never acquired while holding `queue`.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_base::types::{Durability, Lsn};
use broker_runtime::locks::{Condvar, Lock, Mutex, MutexGuard};
use broker_runtime::storage::room::FULL_POLL;
use tokio::sync::Notify;

use crate::cleaner::WalCleaner;
use crate::extent::Cached;
use crate::frame::Payload;
use crate::metrics::LogMetrics;
use crate::receipt::Receipt;
use crate::space::{Room, Space};
use crate::wal::{Frame, Resource, Wal, WalError};
use crate::wal_files::WalFiles;

/// Maximum size of a group. A larger frame forms its own group.
const GROUP_BYTES_MAX: usize = 16 << 20;
/// The memory that a cached frame takes besides its payload: its allocations and its extents.
const CACHED_OVERHEAD: usize = 400;

/// Why a frame was not enqueued.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum EnqueueError {
    Exhausted(Resource),
    Deleted,
    Closed(String),
}

/// Called once, with the reason, when the WAL fails permanently.
pub(super) type OnFatal = Box<dyn Fn(&str) + Send + Sync>;

struct Queue {
    frames: Vec<Frame>,
    /// A background job has finished and its outcome has not been collected.
    job_finished: bool,
    next: Lsn,
    /// An append that would begin after this LSN would take from the disk's reserve.
    append_limit: Lsn,
    /// The resource whose shortage currently blocks writes.
    exhausted: Option<Resource>,
    /// Why the queue was closed.
    closed: Option<String>,
    /// Set when the driver has exited; `Err` if it could not write everything.
    finished: Option<Result<(), String>>,
}

struct Writer {
    wal: Wal,
    cleaner: WalCleaner,
    /// Dequeued but unwritten frames: the excess over one group, or those left by a full disk.
    pending: VecDeque<Frame>,
    /// Written batches still in memory, oldest first.
    cached: VecDeque<(Arc<Cached>, usize)>,
    cached_bytes: usize,
    group: u64,
    /// The WAL has failed: no further write or sync is allowed.
    failed: bool,
}

/// Settings of a committer.
pub(super) struct CommitterConfig {
    pub durability: Durability,
    pub cache_bytes: usize,
    pub queue_bytes: usize,
    pub space: Space,
    pub files: Arc<WalFiles>,
    pub on_fatal: OnFatal,
    pub metrics: Arc<LogMetrics>,
}

impl CommitterConfig {
    /// The size of a WAL that ends at `end`.
    fn wal_bytes(&self, end: Lsn) -> u64 {
        end.get().saturating_sub(self.files.first().get())
    }
}

/// The queue and its driver's state. Shared by all partitions of a store.
pub(super) struct Committer {
    config: CommitterConfig,
    queue: Mutex<Queue>,
    /// Signalled when there is work, or the store is closed.
    wake: Condvar,
    finished: Condvar,
    writer: Mutex<Writer>,
    written: AtomicU64,
    durable: AtomicU64,
    room: Notify,
    /// The equivalent of `wake` for an async driver.
    queued: Notify,
}

impl Committer {
    pub fn new(config: CommitterConfig, wal: Wal, cleaner: WalCleaner) -> Arc<Self> {
        let end = wal.written();
        let room = config.space.measure(config.wal_bytes(end));
        Arc::new(Self {
            config,
            queue: Mutex::new(
                Lock::WalQueue,
                Queue {
                    frames: Vec::new(),
                    job_finished: false,
                    next: end,
                    append_limit: Lsn(end.get().saturating_add(room.for_appends)),
                    // The driver then polls, and so runs the cleaner before anything is written.
                    exhausted: room.is_full().then_some(Resource::Space),
                    closed: None,
                    finished: None,
                },
            ),
            wake: Condvar::default(),
            finished: Condvar::default(),
            writer: Mutex::new(
                Lock::WalWriter,
                Writer {
                    wal,
                    cleaner,
                    pending: VecDeque::new(),
                    cached: VecDeque::new(),
                    cached_bytes: 0,
                    group: 0,
                    failed: false,
                },
            ),
            written: AtomicU64::new(end.get()),
            durable: AtomicU64::new(end.get()),
            room: Notify::new(),
            queued: Notify::new(),
        })
    }

    /// The LSN up to which the WAL survives a power loss.
    pub fn durable(&self) -> Lsn {
        Lsn(self.durable.load(Ordering::Acquire))
    }

    /// The LSN up to which the WAL counts as held in this durability mode.
    pub fn held(&self) -> Lsn {
        match self.config.durability {
            Durability::Fsync => self.durable(),
            Durability::Replicated => Lsn(self.written.load(Ordering::Acquire)),
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock()
    }

    /// Enqueues a record and returns the LSN of its frame. On a full disk, appends are rejected;
    /// other records are small and wait for space.
    pub fn enqueue(&self, payload: Payload, receipt: Receipt) -> Result<Lsn, EnqueueError> {
        let needs_room = receipt.cached.is_some();
        self.push(payload, receipt, needs_room)
    }

    fn push(
        &self,
        payload: Payload,
        receipt: Receipt,
        needs_room: bool,
    ) -> Result<Lsn, EnqueueError> {
        let bytes = payload.frame_len();
        let mut queue = self.queue();
        if let Some(reason) = &queue.closed {
            return Err(EnqueueError::Closed(reason.clone()));
        }
        if let Some(exhausted) = queue.exhausted.filter(|_| needs_room) {
            return Err(EnqueueError::Exhausted(exhausted));
        }
        // The queue can hold more than the whole reserve.
        if needs_room && queue.next > queue.append_limit {
            return Err(EnqueueError::Exhausted(Resource::Space));
        }
        if let Some(owner) = &receipt.owner
            && owner.deleted.load(Ordering::Acquire)
        {
            return Err(EnqueueError::Deleted);
        }
        let frame = Frame {
            lsn: queue.next,
            payload,
            receipt,
        };
        let lsn = frame.lsn;
        queue.next = frame.end();
        queue.frames.push(frame);
        self.config.metrics.queued_bytes.add(bytes);
        drop(queue);
        self.wake.notify_one();
        self.queued.notify_one();
        Ok(lsn)
    }

    /// Waits until the queue has capacity, or writes are blocked or closed.
    pub async fn wait_for_room(&self) {
        let limit = self.config.queue_bytes as u64;
        loop {
            let freed = self.room.notified();
            tokio::pin!(freed);
            freed.as_mut().enable();
            let queued = self.config.metrics.queued_bytes.get();
            if queued < limit || self.queue().exhausted.is_some() || self.queue().closed.is_some() {
                return;
            }
            freed.await;
        }
    }

    /// Closes the queue. Frames already queued are still written.
    pub fn stop(&self) {
        let reason = || "it was closed".to_owned();
        self.queue().closed.get_or_insert_with(reason);
        self.wake.notify_all();
        self.queued.notify_one();
        self.room.notify_waiters();
    }

    /// Waits until the driver has written what was queued before [`Self::stop`].
    pub fn wait_finished(&self) -> Result<(), String> {
        let unfinished = |queue: &mut Queue| queue.finished.is_none();
        let queue = self.finished.wait_while(self.queue(), unfinished);
        queue.finished.clone().unwrap_or(Ok(()))
    }

    /// Starts the thread for background jobs.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub fn start_jobs(self: &Arc<Self>) -> io::Result<()> {
        let committer = Arc::downgrade(self);
        self.writer.lock().wal.jobs.start_thread(move || {
            if let Some(committer) = committer.upgrade() {
                committer.queue().job_finished = true;
                committer.wake.notify_one();
            }
        })
    }

    /// The committer thread's main loop. Runs until the store is closed.
    pub fn run(&self) {
        let mut more = false;
        loop {
            let mut queue = self.queue();
            let idle = |queue: &Queue| queue.frames.is_empty() && !queue.job_finished;
            while !more && idle(&queue) && queue.closed.is_none() {
                if queue.exhausted.is_none() {
                    queue = self.wake.wait(queue);
                    continue;
                }
                queue = self.wake.wait_timeout(queue, FULL_POLL);
                break;
            }
            let stop = queue.closed.is_some() && queue.frames.is_empty();
            drop(queue);
            more = self.commit_group();
            if stop && !more {
                return self.finish();
            }
        }
    }

    /// [`Self::run`] as a task, for simulation. Sleeps for `sync_time` before each group to model
    /// disk latency.
    pub async fn drive(self: Arc<Self>, mut sync_time: impl FnMut() -> Duration) {
        let mut more = false;
        loop {
            let (empty, full, closed) = {
                let queue = self.queue();
                let full = queue.exhausted.is_some();
                (queue.frames.is_empty(), full, queue.closed.is_some())
            };
            if closed && empty && !more {
                return;
            }
            if full && !more {
                let _ = tokio::time::timeout(FULL_POLL, self.queued.notified()).await;
            } else if empty && !more {
                self.queued.notified().await;
                continue;
            }
            tokio::time::sleep(sync_time()).await;
            more = self.commit_group();
        }
    }

    /// Syncs the WAL and signals that the driver has finished.
    pub fn finish(&self) {
        let mut writer = self.writer.lock();
        let result = match writer.pending.len() {
            _ if writer.failed => Err("it has failed".to_owned()),
            0 => writer.wal.sync().map_err(|error| error.to_string()),
            left => Err(format!("{left} records could not be written")),
        };
        writer.failed |= result.is_err();
        writer.wal.wait_for_jobs();
        self.publish(&writer.wal);
        drop(writer);
        self.queue().finished = Some(result);
        self.finished.notify_all();
    }

    /// Commits one group. Returns whether more work is ready.
    pub fn commit_group(&self) -> bool {
        let mut writer = self.writer.lock();
        if writer.failed {
            return false;
        }
        let frames = {
            let mut queue = self.queue();
            queue.job_finished = false;
            std::mem::take(&mut queue.frames)
        };
        writer.pending.extend(frames);
        if let Err(error) = writer.collect_outcomes() {
            writer.failed = true;
            drop(writer);
            return self.handle_outcome(Err(error), self.measure());
        }
        let count = writer.next_group();
        let began = tokio::time::Instant::now();
        let Writer { wal, pending, .. } = &mut *writer;
        let outcome = wal.commit(&pending.make_contiguous()[..count]);
        writer.failed = matches!(outcome, Err(WalError::Failed { .. }));
        let Writer { wal, pending, .. } = &mut *writer;
        self.publish(wal);
        let held = self.held();
        let done = pending.partition_point(|frame| frame.end() <= held);
        if done > 0 {
            let micros = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
            self.config.metrics.commit_micros.record(micros);
        }
        self.complete(&mut writer, done);
        let room = self.measure();
        let cleaned = outcome.is_ok() && self.run_cleaner(&mut writer, room);
        self.publish(&writer.wal);
        let jobs = writer.wal.jobs.any_inline();
        let more = !writer.pending.is_empty() || cleaned || jobs;
        drop(writer);
        self.handle_outcome(outcome, room) && more
    }

    fn wal_bytes(&self) -> u64 {
        let written = Lsn(self.written.load(Ordering::Acquire));
        self.config.wal_bytes(written)
    }

    fn measure(&self) -> Room {
        self.config.space.measure(self.wal_bytes())
    }

    /// The free bytes at which appends stop.
    pub fn reserve(&self) -> u64 {
        self.config.space.reserve(self.wal_bytes())
    }

    /// Runs one step of the cleaner. Returns whether it enqueued anything.
    fn run_cleaner(&self, writer: &mut Writer, room: Room) -> bool {
        let mut enqueue = |payload: Payload, receipt| {
            let len = payload.frame_len();
            // The cleaner keeps to its own share of the reserve.
            let lsn = self.push(payload, receipt, false).ok()?;
            Some((lsn, Lsn(lsn.get() + len)))
        };
        let Writer { wal, cleaner, .. } = writer;
        cleaner.work(wal, &mut enqueue, room)
    }

    /// Durably writes the log's `first` record, so that a log without records is known to be
    /// damaged. Call it before starting the driver. Returns whether the record is durable.
    pub fn begin(&self, first: Payload) -> bool {
        let queued = self.enqueue(first, Receipt::default()).is_ok();
        let _ = self.commit_group();
        let mut writer = self.writer.lock();
        let synced = queued && !writer.failed && writer.wal.sync().is_ok();
        self.publish(&writer.wal);
        synced && writer.wal.durable() > Lsn(0)
    }

    /// Publishes the written and durable LSNs. Must precede any notification.
    fn publish(&self, wal: &Wal) {
        self.written.store(wal.written().get(), Ordering::Release);
        self.durable.store(wal.durable().get(), Ordering::Release);
    }

    /// Notifies the owners of the first `done` frames, and evicts from the cache.
    fn complete(&self, writer: &mut Writer, done: usize) {
        if done == 0 {
            return;
        }
        writer.group += 1;
        let group = writer.group;
        let metrics = &self.config.metrics;
        let mut bytes = 0;
        let Writer {
            pending,
            cleaner,
            cached: in_memory,
            cached_bytes,
            ..
        } = writer;
        for frame in pending.drain(..done) {
            bytes += frame.payload.frame_len();
            cleaner.fold(&frame);
            match frame.receipt.cached {
                Some(cached) if frame.receipt.evict_at_once => cached.evict(),
                Some(cached) => {
                    let size = frame.payload.bytes.len() + CACHED_OVERHEAD;
                    *cached_bytes += size;
                    in_memory.push_back((cached, size));
                }
                None => {}
            }
            if let Some(owner) = frame.receipt.owner
                && owner.notified_in.swap(group, Ordering::Relaxed) != group
            {
                (owner.on_held)();
            }
        }
        while writer.cached_bytes > self.config.cache_bytes
            && let Some((oldest, len)) = writer.cached.pop_front()
        {
            oldest.evict();
            writer.cached_bytes -= len;
        }
        metrics.commits.add(1);
        metrics.group_frames.record(done as u64);
        metrics.group_bytes.record(bytes);
        metrics.cached_bytes.set(writer.cached_bytes as u64);
        metrics.queued_bytes.subtract(bytes);
        self.room.notify_waiters();
    }

    /// Handles the outcome of a commit. Returns whether to continue immediately.
    fn handle_outcome(&self, outcome: Result<(), WalError>, room: Room) -> bool {
        let is_written = outcome.is_ok();
        let (exhausted, failed) = match &outcome {
            Ok(()) => (room.is_full().then_some(Resource::Space), None),
            Err(WalError::Exhausted { what, .. }) => (Some(*what), None),
            Err(error @ WalError::Failed { .. }) => (None, Some(error.to_string())),
        };
        let written = self.written.load(Ordering::Acquire);
        let mut queue = self.queue();
        queue.append_limit = Lsn(written.saturating_add(room.for_appends));
        let had = std::mem::replace(&mut queue.exhausted, exhausted);
        if let Some(reason) = &failed {
            queue.closed = Some(reason.clone());
            queue.frames.clear();
        }
        drop(queue);
        let disk_full = exhausted == Some(Resource::Space);
        self.config.metrics.disk_full.set(disk_full.into());
        if exhausted.is_some() && had.is_none() {
            let why = outcome
                .err()
                .map_or("little room is left".to_owned(), |e| e.to_string());
            tracing::error!("the log cannot grow ({why}): appends are refused until it can");
            self.room.notify_waiters();
        } else if had.is_some() && exhausted.is_none() {
            tracing::info!("the log can grow again: appends are taken");
        }
        if let Some(reason) = &failed {
            (self.config.on_fatal)(reason);
            self.room.notify_waiters();
        }
        is_written
    }

    /// Checks now whether the disk has too little free space for appends.
    pub fn disk_is_full(&self) -> bool {
        self.queue().exhausted == Some(Resource::Space) || self.measure().is_full()
    }
}

impl Writer {
    /// Collects finished background jobs and submits their follow-ups.
    fn collect_outcomes(&mut self) -> Result<(), WalError> {
        for done in self.wal.done()? {
            if let Some(next) = self.cleaner.collect_outcomes(done) {
                self.wal.jobs.submit(next);
            }
        }
        Ok(())
    }

    /// The number of frames in the next group.
    fn next_group(&self) -> usize {
        let mut bytes = 0;
        let fits = |frame: &&Frame| {
            bytes += frame.payload.bytes.len();
            bytes <= GROUP_BYTES_MAX
        };
        let count = self.pending.iter().take_while(fits).count();
        count.max(1).min(self.pending.len())
    }
}
