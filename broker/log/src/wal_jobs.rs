//! Background jobs: what the WAL's writer starts and does not wait for.
//!
//! Each of them makes something durable, and on a busy disk that takes as long as a hundred
//! writes. They are done one after the other in the order in which they were submitted, which is
//! what recovery relies on: a checkpoint is synced before a file names it, and named before files
//! are removed that only it replaces.
//!
//! In production a thread does them. Inline (tests, simulation) they are done when their outcome is
//! next asked for, so that a crash can come before them.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use broker_base::types::Lsn;
use broker_runtime::exec;
use broker_storage::{File, Storage};
use tokio::time::Instant;

use crate::checkpoint::Pointer;
use crate::wal_files::file_name;

/// Something to be made durable.
pub(super) enum Job {
    /// Whatever was written to a file, and its name if it is `new`.
    Sync {
        file: Arc<dyn File>,
        path: PathBuf,
        new: bool,
        /// The WAL is durable up to here then.
        end: Lsn,
    },
    /// The file that names the newest checkpoint.
    Name(Pointer),
    /// The oldest files of the WAL go, these, in this order.
    Remove(Vec<Lsn>),
}

/// What came of a job.
pub(super) enum Done {
    Synced {
        path: PathBuf,
        end: Lsn,
        micros: u64,
        result: io::Result<()>,
    },
    Named(io::Result<()>),
    Removed {
        /// Number of files.
        gone: u64,
        /// Those that are still there, and why.
        left: Option<(Vec<Lsn>, io::Error)>,
    },
}

enum Executor {
    /// Jobs wait here until somebody asks for their outcome.
    Inline(VecDeque<Job>),
    Thread(Sender<Job>, Receiver<Done>),
}

/// Background jobs of one log directory.
pub(super) struct Jobs {
    directory: Directory,
    executor: Executor,
    /// Submitted, and their outcome not yet taken.
    open: usize,
}

/// The log directory, and how to reach it.
#[derive(Clone)]
struct Directory {
    storage: Arc<dyn Storage>,
    dir: PathBuf,
}

impl Jobs {
    /// Jobs that are done when their outcome is asked for.
    pub fn inline(storage: Arc<dyn Storage>, dir: &Path) -> Self {
        let dir = dir.to_owned();
        Self {
            directory: Directory { storage, dir },
            executor: Executor::Inline(VecDeque::new()),
            open: 0,
        }
    }

    /// From now on a thread does them, and calls `on_done` after each.
    ///
    /// # Errors
    /// The operating system refuses a thread.
    pub fn start_thread(&mut self, on_done: impl Fn() + Send + 'static) -> io::Result<()> {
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

    /// The next outcome, if there is one; `wait`: or when there is one, if anything is open.
    pub fn next(&mut self, wait: bool) -> Option<Done> {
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

    /// Whether something would be done if it were asked for.
    pub fn any_inline(&self) -> bool {
        matches!(&self.executor, Executor::Inline(waiting) if !waiting.is_empty())
    }
}

impl Directory {
    fn run(&self, job: Job) -> Done {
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
                Done::Synced {
                    path,
                    end,
                    micros: u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX),
                    result,
                }
            }
            Job::Name(pointer) => Done::Named(pointer.write(&*self.storage, &self.dir)),
            Job::Remove(files) => self.remove(&files),
        }
    }

    /// Stops at the first that cannot be removed: the WAL has no holes.
    fn remove(&self, files: &[Lsn]) -> Done {
        let mut gone = 0;
        let remove = |base: &Lsn| self.storage.remove(&self.dir.join(file_name(*base)));
        let left = files.iter().find_map(|base| match remove(base) {
            Ok(()) => {
                gone += 1;
                None
            }
            Err(error) => Some((files[gone..].to_vec(), error)),
        });
        Done::Removed {
            gone: gone as u64,
            left,
        }
    }
}
