//! The write side of the metadata store: one redb database with a single, ordered writer.
//!
//! Changes queued during a commit are grouped into the next, so a burst of entries costs one
//! fdatasync. The writer has a dedicated thread ([`WriterMode::Thread`]), so a slow disk does not
//! delay Raft's heartbeats. In simulation it runs on the caller's thread ([`WriterMode::Inline`]).
//!
//! On a full disk the thread waits for space: metadata changes stall, and reads continue.
//!
//! Any other write failure is permanent and fails all later writes. Raft then stops, and so does
//! the process. The next start discovers what reached the disk.

use std::path::Path;
use std::sync::{Arc, mpsc};
use std::{fmt, io};

use broker_runtime::exec;
use broker_runtime::locks::{Lock, Mutex};
use broker_runtime::storage::redb_backend::RedbFile;
use broker_runtime::storage::room::Room;
use broker_runtime::storage::{Storage, is_no_space};
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};

/// Name of the database in the store's directory.
const FILE: &str = "raft.redb";
/// The metadata log: encoded entries by index.
const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");
/// All other values, by key.
const VALUES: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("values");
/// Page cache of the database, in bytes: it holds a few thousand small entries.
const CACHE_BYTES: usize = 4 << 20;

/// Key of the last vote. This and the following are keys in the `values` table.
pub const VOTE: &str = "vote";
/// The last entry known to be committed; may lag.
pub const COMMITTED: &str = "committed";
/// The last entry purged from the start of the log.
pub const PURGED: &str = "purged";
/// The snapshot's metadata.
pub const SNAPSHOT_META: &str = "snapshot-meta";
/// The snapshot.
pub const SNAPSHOT: &str = "snapshot";
/// The clean-shutdown marker: the broker epoch at shutdown.
pub const CLEAN_EPOCH: &str = "clean-epoch";
/// The id of the log with which the broker last registered. Absent before the first registration.
pub const REGISTERED: &str = "registered";
/// The durability mode in which that log is written.
pub const DURABILITY: &str = "durability";

/// The voter's recovery state; see `voter_recovery`.
pub const RECOVERY_STATE: &str = "age";

/// The store cannot be read or written.
#[derive(Clone, Debug, thiserror::Error)]
#[error("metadata store {path}: {reason}")]
pub struct StoreError {
    /// Path of the database.
    pub path: String,
    /// The cause.
    pub reason: String,
    /// The only problem is a full disk, so the operation can be retried.
    pub full: bool,
}

/// One change to the store.
#[derive(Debug)]
pub enum Change {
    /// Appends log entries.
    Append(Vec<(u64, Vec<u8>)>),
    /// Removes the entries from this index on.
    TruncateFrom(u64),
    /// Removes the entries up to and including this index.
    PurgeTo(u64),
    /// Sets or removes a value.
    Set(&'static str, Option<Vec<u8>>),
}

/// Called once the change is durable or has failed.
pub type Done = Box<dyn FnOnce(Result<(), StoreError>) + Send>;

/// Changes that are applied atomically. Without `done`, they are deferred until the next job that
/// has one.
struct Job {
    changes: Vec<Change>,
    done: Option<Done>,
}

/// Where the writer runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriterMode {
    /// On a dedicated thread.
    Thread,
    /// On the caller's thread, which blocks on the disk.
    Inline,
}

/// The content of the database when it was opened.
#[derive(Debug, Default)]
pub struct Contents {
    /// Encoded log entries, in order.
    pub log: Vec<(u64, Vec<u8>)>,
    /// Named values.
    pub values: std::collections::BTreeMap<String, Vec<u8>>,
}

struct Writer {
    database: Database,
    path: String,
    failed: Option<StoreError>,
    /// Changes of jobs without `done`, deferred to the next commit.
    deferred: Vec<Change>,
}

enum WriterTarget {
    Thread(mpsc::Sender<Job>),
    Inline(Mutex<Writer>),
}

/// Sends changes to the writer, in order. The database closes once the last clone is dropped and
/// the writer has finished.
#[derive(Clone)]
pub struct StoreWriter {
    target: Arc<WriterTarget>,
    path: String,
}

impl fmt::Debug for StoreWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StoreWriter({})", self.path)
    }
}

/// The join handle of the writer's thread. The database is closed after joining.
#[derive(Debug)]
pub struct WriterThread {
    thread: Option<std::thread::JoinHandle<()>>,
    room: Arc<Room>,
}

impl WriterThread {
    /// Waits until the last [`StoreWriter`] is dropped and the database is closed. The writer stops
    /// waiting on a full disk.
    pub fn join(self) {
        self.room.wait_when_full(false);
        if let Some(thread) = self.thread
            && thread.join().is_err()
        {
            tracing::error!("the metadata store's thread panicked");
        }
    }

    /// Whether the writer is waiting for disk space.
    #[cfg(test)]
    pub fn is_full(&self) -> bool {
        self.room.is_full()
    }
}

/// Opens or creates the database in `dir`.
///
/// # Errors
/// [`StoreError`]: the database is corrupt or locked by another process, or the disk fails.
pub fn open(
    storage: &dyn Storage,
    dir: &Path,
    mode: WriterMode,
) -> Result<(StoreWriter, Contents, WriterThread), StoreError> {
    let path = dir.join(FILE).display().to_string();
    let refuse = |error: &io::Error| StoreError {
        path: path.clone(),
        reason: error.to_string(),
        full: is_no_space(error),
    };
    let file = RedbFile::open(storage, dir, FILE).map_err(|error| refuse(&error))?;
    let room = file.room();
    let fail = |error: redb::Error| match error {
        redb::Error::Io(error) => refuse(&error),
        error => refuse(&io::Error::other(error)),
    };
    let database = Database::builder()
        .set_cache_size(CACHE_BYTES)
        .set_check_integrity_on_open(true)
        .create_with_backend(file)
        .map_err(|error| fail(error.into()))?;
    set_up(&database).map_err(fail)?;
    RedbFile::ready(storage, dir, FILE).map_err(|error| refuse(&error))?;
    let contents = read(&database).map_err(fail)?;
    let writer = Writer {
        database,
        path: path.clone(),
        failed: None,
        deferred: Vec::new(),
    };
    let (target, thread) = match mode {
        WriterMode::Inline => (
            WriterTarget::Inline(Mutex::new(Lock::MetaWriter, writer)),
            None,
        ),
        WriterMode::Thread => {
            let (jobs, queue) = mpsc::channel();
            let thread = exec::spawn_thread("meta-store", move || run(writer, &queue))
                .map_err(|error| refuse(&error))?;
            room.wait_when_full(true);
            (WriterTarget::Thread(jobs), Some(thread))
        }
    };
    let target = Arc::new(target);
    Ok((
        StoreWriter { target, path },
        contents,
        WriterThread { thread, room },
    ))
}

fn set_up(database: &Database) -> Result<(), redb::Error> {
    let transaction = database.begin_write()?;
    transaction.open_table(LOG)?;
    transaction.open_table(VALUES)?;
    transaction.commit()?;
    Ok(())
}

fn read(database: &Database) -> Result<Contents, redb::Error> {
    let transaction = database.begin_read()?;
    let mut contents = Contents::default();
    for row in transaction.open_table(LOG)?.iter()? {
        let (index, entry) = row?;
        contents.log.push((index.value(), entry.value().to_vec()));
    }
    for row in transaction.open_table(VALUES)?.iter()? {
        let (name, value) = row?;
        let value = value.value().to_vec();
        contents.values.insert(name.value().to_owned(), value);
    }
    Ok(contents)
}

fn run(mut writer: Writer, queue: &mpsc::Receiver<Job>) {
    while let Ok(first) = queue.recv() {
        let jobs = std::iter::once(first).chain(queue.try_iter()).collect();
        writer.work(jobs);
    }
}

impl Writer {
    fn work(&mut self, jobs: Vec<Job>) {
        let mut waiting = Vec::new();
        for job in jobs {
            self.deferred.extend(job.changes);
            waiting.extend(job.done);
        }
        if waiting.is_empty() {
            return;
        }
        let changes = std::mem::take(&mut self.deferred);
        let result = match &self.failed {
            Some(error) => Err(error.clone()),
            None => self.commit(changes).map_err(|error| StoreError {
                path: self.path.clone(),
                reason: error.to_string(),
                full: false,
            }),
        };
        if let Err(error) = &result
            && self.failed.is_none()
        {
            tracing::error!(%error, "the metadata store failed and takes no more writes");
            self.failed = Some(error.clone());
        }
        for done in waiting {
            done(result.clone());
        }
    }

    /// One transaction, durable when this returns (redb's `Durability::Immediate`, the default).
    fn commit(&self, changes: Vec<Change>) -> Result<(), redb::Error> {
        let mut transaction = self.database.begin_write()?;
        // Otherwise damage to the last commit passes for a torn write, and is rolled back silently.
        transaction.set_two_phase_commit(true);
        {
            let mut log = transaction.open_table(LOG)?;
            let mut values = transaction.open_table(VALUES)?;
            for change in changes {
                match change {
                    Change::Append(entries) => {
                        for (index, entry) in entries {
                            log.insert(index, entry.as_slice())?;
                        }
                    }
                    Change::TruncateFrom(index) => log.retain_in(index.., |_, _| false)?,
                    Change::PurgeTo(index) => log.retain_in(..=index, |_, _| false)?,
                    Change::Set(name, Some(value)) => {
                        values.insert(name, value.as_slice())?;
                    }
                    Change::Set(name, None) => {
                        values.remove(name)?;
                    }
                }
            }
        }
        transaction.commit()?;
        Ok(())
    }
}

impl StoreWriter {
    /// Queues `changes` and calls `done` once they are durable. Jobs run in call order.
    pub fn write(&self, changes: Vec<Change>, done: Done) {
        self.queue(Job {
            changes,
            done: Some(done),
        });
    }

    /// Queues `changes` without a callback. They become durable with the next [`Self::write`].
    pub fn write_deferred(&self, changes: Vec<Change>) {
        self.queue(Job {
            changes,
            done: None,
        });
    }

    /// Queues `changes` immediately. The future completes once they are durable.
    ///
    /// # Errors
    /// [`StoreError`], which is permanent.
    pub fn write_and_wait(
        &self,
        changes: Vec<Change>,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let (done, held) = tokio::sync::oneshot::channel();
        self.write(
            changes,
            Box::new(move |result| {
                // The receiver is gone if Raft is shutting down.
                let _ = done.send(result);
            }),
        );
        let gone = self.gone();
        async move { held.await.unwrap_or(Err(gone)) }
    }

    fn gone(&self) -> StoreError {
        StoreError {
            path: self.path.clone(),
            reason: "its writer has ended".to_owned(),
            full: false,
        }
    }

    fn queue(&self, job: Job) {
        match &*self.target {
            WriterTarget::Thread(jobs) => {
                if let Err(mpsc::SendError(job)) = jobs.send(job)
                    && let Some(done) = job.done
                {
                    done(Err(self.gone()));
                }
            }
            WriterTarget::Inline(writer) => {
                let mut writer = writer.lock();
                writer.work(vec![job]);
            }
        }
    }
}
