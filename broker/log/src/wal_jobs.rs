//! Background jobs of the WAL writer: syncs, pointer file writes and file removals.
//!
//! Most jobs make something durable, which on a busy disk takes as long as a hundred writes. Jobs
//! run one at a time in submission order. Recovery relies on this: a checkpoint is synced before
//! the pointer file refers to it, and the pointer file is written before the files that the
//! checkpoint replaces are removed.
//!
//! In production, a thread runs the jobs. In tests and simulation they run inline when their
//! outcome is next polled, so that a crash can precede them.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use broker_base::types::Lsn;
use broker_runtime::exec;
use broker_runtime::storage::{File, Storage};
use tokio::time::Instant;

use crate::checkpoint::CheckpointPointer;
use crate::wal_files::{file_name, kept_name};

/// A background job.
pub(super) enum Job {
    /// Syncs a file, and its directory entry if it is `new`.
    Sync {
        file: Arc<dyn File>,
        path: PathBuf,
        new: bool,
        /// The LSN that this sync makes durable.
        end: Lsn,
    },
    /// Drops a synced file from the page cache.
    Evict(Lsn),
    /// Writes the checkpoint pointer file.
    WritePointer(CheckpointPointer),
    /// Takes these oldest `files` out of the WAL, in order.
    Remove {
        files: Vec<Lsn>,
        /// These stay on disk.
        kept: BTreeSet<Lsn>,
        /// These were kept, and are no longer needed.
        released: BTreeSet<Lsn>,
    },
}

/// The outcome of a job.
pub(super) enum JobOutcome {
    Synced {
        path: PathBuf,
        end: Lsn,
        micros: u64,
        result: io::Result<()>,
    },
    Evicted,
    PointerWritten(io::Result<()>),
    Removed {
        /// Number of files removed.
        gone: u64,
        /// The files that could not be removed, and the error.
        left: Option<(Vec<Lsn>, io::Error)>,
    },
}

enum Executor {
    /// Jobs are queued here until their outcome is polled.
    Inline(VecDeque<Job>),
    Thread(Sender<Job>, Receiver<JobOutcome>),
}

/// Background jobs of one log directory.
pub(super) struct Jobs {
    directory: Directory,
    executor: Executor,
    /// Number of submitted jobs whose outcome has not been collected.
    open: usize,
}

/// The log directory and its storage.
#[derive(Clone)]
struct Directory {
    storage: Arc<dyn Storage>,
    dir: PathBuf,
}

impl Jobs {
    /// Creates an executor that runs jobs when their outcome is polled.
    pub fn inline(storage: Arc<dyn Storage>, dir: &Path) -> Self {
        let dir = dir.to_owned();
        Self {
            directory: Directory { storage, dir },
            executor: Executor::Inline(VecDeque::new()),
            open: 0,
        }
    }

    /// Moves execution to a thread, which calls `on_done` after each job.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub(crate) fn start_thread(&mut self, on_done: impl Fn() + Send + 'static) -> io::Result<()> {
        let (submit, submitted) = channel::<Job>();
        let (report, reports) = channel();
        let directory = self.directory.clone();
        exec::spawn_thread("wal-jobs", move || {
            for job in submitted {
                if report.send(directory.run(job)).is_err() {
                    return;
                }
                on_done();
            }
        })?;
        if let Executor::Inline(waiting) = &mut self.executor {
            for job in waiting.drain(..) {
                let _ = submit.send(job);
            }
        }
        self.executor = Executor::Thread(submit, reports);
        Ok(())
    }

    pub fn submit(&mut self, job: Job) {
        self.open += 1;
        match &mut self.executor {
            Executor::Inline(waiting) => waiting.push_back(job),
            Executor::Thread(submit, _) => {
                submit.send(job).expect("the thread lives as long as this")
            }
        }
    }

    /// Returns the next outcome, if any. With `wait`, blocks for it if a job is outstanding.
    pub fn next(&mut self, wait: bool) -> Option<JobOutcome> {
        if self.open == 0 {
            return None;
        }
        let done = match &mut self.executor {
            Executor::Inline(waiting) => waiting.pop_front().map(|job| self.directory.run(job)),
            Executor::Thread(_, reports) if wait => Some(reports.recv().expect("the thread lives")),
            Executor::Thread(_, reports) => reports.try_recv().ok(),
        };
        self.open -= usize::from(done.is_some());
        done
    }

    /// Whether inline jobs are waiting to be polled.
    pub(crate) fn any_inline(&self) -> bool {
        matches!(&self.executor, Executor::Inline(waiting) if !waiting.is_empty())
    }
}

impl Directory {
    fn run(&self, job: Job) -> JobOutcome {
        match job {
            Job::Sync {
                file,
                path,
                new,
                end,
            } => {
                let began = Instant::now();
                let named = match new {
                    true => self.storage.sync_names(&self.dir),
                    false => Ok(()),
                };
                let result = named.and_then(|()| file.datasync());
                JobOutcome::Synced {
                    path,
                    end,
                    micros: u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX),
                    result,
                }
            }
            Job::Evict(base) => {
                if let Ok(file) = self.storage.open(&self.dir.join(file_name(base)), false) {
                    file.evict();
                }
                JobOutcome::Evicted
            }
            Job::WritePointer(pointer) => {
                JobOutcome::PointerWritten(pointer.write(&*self.storage, &self.dir))
            }
            Job::Remove {
                files,
                kept,
                released,
            } => {
                for base in released {
                    let remove = |name| self.storage.remove(&self.dir.join(name));
                    if let Err(error) =
                        remove(file_name(base)).and_then(|()| remove(kept_name(base)))
                    {
                        tracing::warn!(%error, "a kept file of the WAL stays until the next start");
                    }
                }
                self.remove(&files, &kept)
            }
        }
    }

    /// Stops at the first file that cannot be removed, because the WAL must have no gaps.
    fn remove(&self, files: &[Lsn], kept: &BTreeSet<Lsn>) -> JobOutcome {
        let mut gone = 0;
        let remove = |base: &Lsn| match kept.contains(base) {
            true => self.storage.replace(&self.dir.join(kept_name(*base)), &[]),
            false => self.storage.remove(&self.dir.join(file_name(*base))),
        };
        let left = files.iter().find_map(|base| match remove(base) {
            Ok(()) => {
                gone += 1;
                None
            }
            Err(error) => Some((files[gone..].to_vec(), error)),
        });
        JobOutcome::Removed {
            gone: gone as u64,
            left,
        }
    }
}
