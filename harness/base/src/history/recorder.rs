//! Writes the history to a file as it happens, from one thread and in one total order.
//!
//! An event gets its timestamp and index under one short lock, so the file is in real-time order.
//! The writer thread, never a client, serializes and writes it. Events reach the file within
//! [`FLUSH_EVERY`], or at once on [`Recorder::flush`], so a killed harness leaves a complete
//! history. The queue is bounded: a client blocks for at most [`ROOM_WITHIN`], after which
//! recording fails with an error. No event is dropped silently.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::secrets;

use super::alarm::{CheckerThread, Violation, Watcher};
use super::{Event, Memory, Process};

use crate::threads::lock;

/// The longest time that an event stays buffered.
pub const FLUSH_EVERY: Duration = Duration::from_millis(50);
/// The longest time that a client blocks on a full queue.
pub const ROOM_WITHIN: Duration = Duration::from_secs(10);
/// Memory that queued events may hold, in bytes (a batch of 5,000 is some 120 kB).
const QUEUE_BYTES_MAX: usize = 256 << 20;
/// The writer flushes when this much is buffered.
const WRITE_BYTES: usize = 1 << 20;

/// The history could not be written. What was written so far can still be checked.
#[derive(Clone, Debug, thiserror::Error)]
#[error("cannot write the history {path}: {why}; free some disk space and run again")]
pub struct HistoryError {
    path: PathBuf,
    why: String,
}

struct Queue {
    events: VecDeque<(u64, Event)>,
    weight: usize,
    next: u64,
    /// Events that are in the file.
    written: u64,
    closed: bool,
    flush: bool,
    failure: Option<HistoryError>,
}

struct Shared {
    path: PathBuf,
    started: Instant,
    queue: Mutex<Queue>,
    /// Signalled when there is something to write.
    work: Condvar,
    /// Signalled after each write.
    progress: Condvar,
    failed: AtomicBool,
}

/// The handle through which clients record events; cheap to clone.
#[derive(Clone)]
pub struct Recorder {
    sink: Sink,
    has_fault: Arc<AtomicBool>,
}

#[derive(Clone)]
enum Sink {
    /// A file, written by a thread.
    File(Arc<Shared>),
    /// Memory, written synchronously: a simulation has one thread and a virtual clock.
    Memory(Memory),
}

/// The writing thread; [`RecorderThread::finish`] waits for its last line.
pub struct RecorderThread {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

/// Creates the file and starts the writer thread.
pub fn start(path: &Path) -> Result<(Recorder, RecorderThread), HistoryError> {
    begin(path, None)
}

/// Like [`start`], and has `checker` check each event on a separate thread.
pub fn start_watched(
    path: &Path,
    checker: Box<dyn Watcher>,
) -> Result<(Recorder, RecorderThread, Violation), HistoryError> {
    let (checker_thread, violation) = CheckerThread::begin(checker).map_err(|e| HistoryError {
        path: path.to_owned(),
        why: e.to_string(),
    })?;
    let (recorder, thread) = begin(path, Some(checker_thread))?;
    Ok((recorder, thread, violation))
}

fn begin(
    path: &Path,
    checker_thread: Option<CheckerThread>,
) -> Result<(Recorder, RecorderThread), HistoryError> {
    let fails = |e: io::Error| HistoryError {
        path: path.to_owned(),
        why: e.to_string(),
    };
    let file = File::create(path).map_err(fails)?;
    let shared = Arc::new(Shared {
        path: path.to_owned(),
        started: Instant::now(),
        queue: Mutex::new(Queue {
            events: VecDeque::new(),
            weight: 0,
            next: 0,
            written: 0,
            closed: false,
            flush: false,
            failure: None,
        }),
        work: Condvar::new(),
        progress: Condvar::new(),
        failed: AtomicBool::new(false),
    });
    let for_thread = shared.clone();
    let thread = std::thread::Builder::new()
        .name("recorder".to_owned())
        .spawn(move || write_until_closed(&for_thread, file, checker_thread))
        .map_err(fails)?;
    let recorder = Recorder {
        sink: Sink::File(shared.clone()),
        has_fault: Arc::default(),
    };
    Ok((
        recorder,
        RecorderThread {
            shared,
            thread: Some(thread),
        },
    ))
}

/// An in-memory history on tokio's clock, for a simulation, which ends within seconds. The online
/// checker sees each event synchronously.
pub fn in_memory(checker: Option<Box<dyn Watcher>>) -> (Recorder, Memory) {
    let memory = Memory::new(checker);
    let sink = Sink::Memory(memory.clone());
    let has_fault = Arc::default();
    (Recorder { sink, has_fault }, memory)
}

impl Recorder {
    /// Records an event with the current time, and returns its index.
    ///
    /// After a failure nothing more is recorded; see [`Recorder::failure`].
    pub fn record(&self, event: Event) -> u64 {
        if event.process == Process::Nemesis {
            self.has_fault.store(true, Ordering::Release);
        }
        match &self.sink {
            Sink::File(shared) => shared.record(event, Instant::now),
            Sink::Memory(memory) => memory.record(&event),
        }
    }

    /// Whether the nemesis has recorded a step.
    pub fn has_fault_begun(&self) -> bool {
        self.has_fault.load(Ordering::Acquire)
    }

    /// Records an event with the time 0. Only such events may have been recorded before it.
    pub(super) fn record_at_start(&self, event: Event) {
        match &self.sink {
            Sink::File(shared) => shared.record(event, || shared.started),
            Sink::Memory(memory) => memory.record(&event),
        };
    }

    /// Time since the run began, by the clock of the history.
    pub fn elapsed(&self) -> Duration {
        match &self.sink {
            Sink::File(shared) => shared.started.elapsed(),
            Sink::Memory(memory) => memory.elapsed(),
        }
    }

    /// Blocks until everything recorded so far is in the file.
    pub fn flush(&self) -> Result<(), HistoryError> {
        match &self.sink {
            Sink::File(shared) => shared.flush(),
            Sink::Memory(_) => Ok(()),
        }
    }

    /// The error that stopped the recording, if any.
    pub fn failure(&self) -> Option<HistoryError> {
        match &self.sink {
            Sink::File(shared) if shared.failed.load(Ordering::Acquire) => {
                shared.lock().failure.clone()
            }
            Sink::File(_) | Sink::Memory(_) => None,
        }
    }
}

impl RecorderThread {
    /// Writes the remaining events, and returns the number of events in the file.
    pub fn finish(mut self) -> Result<u64, HistoryError> {
        self.close();
        let queue = self.shared.lock();
        queue.failure.clone().map_or(Ok(queue.written), Err)
    }

    fn close(&mut self) {
        self.shared.lock().closed = true;
        self.shared.work.notify_one();
        if let Some(thread) = self.thread.take() {
            // A panic of the writer has already been reported as a failure of the history.
            let _ = thread.join();
        }
    }
}

impl Drop for RecorderThread {
    fn drop(&mut self) {
        self.close();
    }
}

impl Shared {
    fn record(&self, event: Event, now: impl FnOnce() -> Instant) -> u64 {
        let weight = event.weight();
        let mut queue = self.lock();
        let deadline = Instant::now() + ROOM_WITHIN;
        while queue.weight + weight > QUEUE_BYTES_MAX && queue.weight > 0 {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() || queue.failure.is_some() {
                self.fail(&mut queue, "the disk is too slow".to_owned());
                return queue.next;
            }
            queue = self
                .progress
                .wait_timeout(queue, left)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
        }
        if queue.failure.is_some() || queue.closed {
            return queue.next;
        }
        let index = queue.next;
        queue.next += 1;
        queue.weight += weight;
        let time = u64::try_from((now() - self.started).as_nanos())
            .expect("a run is shorter than 584 years");
        queue.events.push_back((time, event));
        self.work.notify_one();
        index
    }

    fn flush(&self) -> Result<(), HistoryError> {
        let mut queue = self.lock();
        let upto = queue.next;
        queue.flush = true;
        self.work.notify_one();
        while queue.written < upto && queue.failure.is_none() {
            queue = self
                .progress
                .wait(queue)
                .unwrap_or_else(PoisonError::into_inner);
        }
        queue.failure.clone().map_or(Ok(()), Err)
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        lock(&self.queue)
    }

    fn fail(&self, queue: &mut Queue, why: String) {
        if queue.failure.is_none() {
            queue.failure = Some(HistoryError {
                path: self.path.clone(),
                why,
            });
        }
        self.failed.store(true, Ordering::Release);
        self.progress.notify_all();
    }
}

fn write_until_closed(shared: &Shared, mut file: File, mut checker_thread: Option<CheckerThread>) {
    let mut index = 0_u64;
    let mut buffer = Vec::with_capacity(2 * WRITE_BYTES);
    let mut unflushed_since: Option<Instant> = None;
    loop {
        let (batch, must_flush, closed) = take_work(shared, unflushed_since);
        let before = buffer.len();
        for (time, event) in &batch {
            event.write_line(index, *time, &mut buffer);
            index += 1;
        }
        if let Some(checker_thread) = checker_thread.as_mut().filter(|_| !batch.is_empty()) {
            checker_thread.submit(&buffer[before..]);
        }
        if !batch.is_empty() && unflushed_since.is_none() {
            unflushed_since = Some(Instant::now());
        }
        let due = unflushed_since.is_some_and(|since| since.elapsed() >= FLUSH_EVERY);
        if due || must_flush || closed || buffer.len() >= WRITE_BYTES {
            secrets::mask_json(&mut buffer);
            let result = file.write_all(&buffer);
            buffer.clear();
            unflushed_since = None;
            let mut queue = shared.lock();
            match result {
                Ok(()) => queue.written = index,
                Err(e) => shared.fail(&mut queue, e.to_string()),
            }
            shared.progress.notify_all();
        }
        if closed && batch.is_empty() {
            return;
        }
    }
}

/// Returns the next events, whether to flush them at once, and whether the queue is closed.
fn take_work(shared: &Shared, unflushed_since: Option<Instant>) -> (Vec<(u64, Event)>, bool, bool) {
    let mut queue = shared.lock();
    while queue.events.is_empty() && !queue.flush && !queue.closed {
        let wait = match unflushed_since {
            None => Duration::from_secs(1),
            Some(since) => FLUSH_EVERY.saturating_sub(since.elapsed()),
        };
        if wait.is_zero() {
            break;
        }
        queue = shared
            .work
            .wait_timeout(queue, wait)
            .unwrap_or_else(PoisonError::into_inner)
            .0;
    }
    // Small batches free up the queue while a long backlog is written.
    let take = queue.events.len().min(256);
    let batch: Vec<_> = queue.events.drain(..take).collect();
    let weight: usize = batch.iter().map(|(_, event)| event.weight()).sum();
    queue.weight -= weight;
    let must_flush = queue.flush && queue.events.is_empty();
    if must_flush {
        queue.flush = false;
    }
    (batch, must_flush, queue.closed)
}

#[cfg(test)]
#[path = "recorder_test.rs"]
mod tests;
