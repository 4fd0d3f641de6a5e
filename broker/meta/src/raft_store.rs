//! The Raft log store: keeps votes and entries in memory, and persists them before any
//! acknowledgement.
//!
//! The whole log since the last snapshot stays in memory. Compaction keeps it short, and readers
//! (one replication task per peer) never touch the disk. Memory is updated immediately, in call
//! order; openraft is notified of an append once it is durable.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::Arc;

use broker_base::types::{BrokerEpoch, Durability};
use broker_rules::controller::codec::{CodecError, Format};
use broker_runtime::locks::{Lock, Mutex, MutexGuard};
use broker_runtime::moments;
use broker_runtime::moments::Moment;
use broker_runtime::storage::Storage;
use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{AnyError, LogState, OptionalSend, RaftLogId, RaftLogReader, StorageIOError};
use uuid::Uuid;

use crate::raft_types::{Entry, LogId, MetaRaft, SnapshotMeta, StorageError, Vote};
use crate::store_writer;
use crate::store_writer::{
    CLEAN_EPOCH, COMMITTED, Change, Contents, DURABILITY, PURGED, RECOVERY_STATE, REGISTERED,
    SNAPSHOT, SNAPSHOT_META, StoreError, StoreWriter, VOTE, WriterMode, WriterThread,
};
use crate::voter_recovery::RecoveryState;

const fn format(what: &'static str) -> Format {
    Format { what, version: 1 }
}

const ENTRY: Format = format("metadata log entry");
const VOTE_FORMAT: Format = format("vote");
const LOG_ID: Format = format("log id");
const META: Format = format("snapshot description");
const RECOVERY_FORMAT: Format = format("age");
const EPOCH: Format = format("clean-shutdown marker");
const MODE: Format = format("durability mode");

/// A stored snapshot.
#[derive(Clone, Debug)]
pub struct StoredSnapshot {
    /// The snapshot's last log id and membership.
    pub meta: SnapshotMeta,
    /// The encoded state.
    pub data: Arc<[u8]>,
}

#[derive(Debug, Default)]
struct Memory {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    log: BTreeMap<u64, Entry>,
    snapshot: Option<StoredSnapshot>,
    /// `None` in a new store, and in a legacy store that predates recovery states.
    recovery_state: Option<RecoveryState>,
}

impl Memory {
    fn last_log_id(&self) -> Option<LogId> {
        let last = self.log.values().next_back();
        last.map(|entry| entry.log_id).or(self.purged)
    }
}

/// The state left by earlier incarnations of this broker, as of opening the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StartupState {
    /// The clean-shutdown marker, if the last shutdown wrote one.
    pub clean_epoch: Option<BrokerEpoch>,
    /// Whether the broker ever registered with this store. If not, the disk is new or was replaced,
    /// and proves nothing about the broker's earlier data.
    pub registered: bool,
    /// The id of the log with which it last registered, if known.
    pub log_id: Option<Uuid>,
    /// The durability mode in which it wrote that log, if known.
    pub durability: Option<Durability>,
    /// The store was empty, so its recovery state must be written before anything else.
    pub is_new: bool,
}

/// The Raft store. Cheap to clone; clones share it.
#[derive(Clone, Debug)]
pub struct MetaStore {
    memory: Arc<Mutex<Memory>>,
    writer: StoreWriter,
    startup_state: StartupState,
}

impl MetaStore {
    /// Opens or creates the store in `dir`.
    ///
    /// # Errors
    /// [`StoreError`], also if this broker cannot decode the content.
    pub fn open(
        storage: &dyn Storage,
        dir: &Path,
        mode: WriterMode,
    ) -> Result<(Self, WriterThread), StoreError> {
        let (writer, contents, thread) = store_writer::open(storage, dir, mode)?;
        let (memory, startup_state) = load(&contents).map_err(|error| StoreError {
            path: dir.display().to_string(),
            reason: error.to_string(),
            full: false,
        })?;
        let store = Self {
            memory: Arc::new(Mutex::new(Lock::RaftMemory, memory)),
            writer,
            startup_state,
        };
        Ok((store, thread))
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock()
    }

    /// The id of the last entry, or of the last purged one if the log is empty.
    pub fn last_log_id(&self) -> Option<LogId> {
        self.memory().last_log_id()
    }

    /// The newest snapshot.
    pub fn snapshot(&self) -> Option<StoredSnapshot> {
        self.memory().snapshot.clone()
    }

    /// Durably stores `snapshot`, unless a newer one exists. The leader's snapshot may have been
    /// installed, and the log before it purged, while this one was being built.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn save_snapshot(&self, snapshot: StoredSnapshot) -> Result<(), StoreError> {
        let changes = vec![
            Change::Set(SNAPSHOT_META, Some(META.encode(&snapshot.meta))),
            Change::Set(SNAPSHOT, Some(snapshot.data.to_vec())),
        ];
        let written = {
            let mut memory = self.memory();
            let newest = memory.snapshot.as_ref().map(|s| s.meta.last_log_id);
            if newest > Some(snapshot.meta.last_log_id) {
                return Ok(());
            }
            memory.snapshot = Some(snapshot);
            // Enqueue under the lock, so that disk and memory see snapshots in the same order.
            self.writer.write_and_wait(changes)
        };
        written.await
    }

    /// The term of the last vote.
    pub fn term(&self) -> u64 {
        self.vote().leader_id().term
    }

    /// The last vote.
    pub fn vote(&self) -> Vote {
        self.memory().vote.unwrap_or_default()
    }

    /// The voter's recovery state.
    pub fn recovery_state(&self) -> RecoveryState {
        self.memory()
            .recovery_state
            .clone()
            .unwrap_or_else(RecoveryState::legacy)
    }

    /// Durably stores the recovery state.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn set_recovery_state(
        &self,
        recovery_state: RecoveryState,
    ) -> Result<(), StoreError> {
        let changes = vec![Change::Set(
            RECOVERY_STATE,
            Some(RECOVERY_FORMAT.encode(&recovery_state)),
        )];
        self.writer.write_and_wait(changes).await?;
        self.memory().recovery_state = Some(recovery_state);
        Ok(())
    }

    /// The state left by earlier incarnations.
    pub fn startup_state(&self) -> StartupState {
        self.startup_state
    }

    /// Durably records that the broker is registered with this log and durability mode.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn set_registered(&self, log_id: Uuid, mode: Durability) -> Result<(), StoreError> {
        let changes = vec![
            Change::Set(REGISTERED, Some(log_id.as_bytes().to_vec())),
            Change::Set(DURABILITY, Some(MODE.encode(&mode))),
        ];
        self.writer.write_and_wait(changes).await
    }

    /// Durably writes or removes the clean-shutdown marker.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn set_clean_epoch(&self, epoch: Option<BrokerEpoch>) -> Result<(), StoreError> {
        let value = epoch.map(|epoch| EPOCH.encode(&epoch));
        let changes = vec![Change::Set(CLEAN_EPOCH, value)];
        self.writer.write_and_wait(changes).await
    }
}

fn load(contents: &Contents) -> Result<(Memory, StartupState), CodecError> {
    let value = |name: &str| contents.values.get(name).map(Vec::as_slice);
    let mut memory = Memory {
        vote: value(VOTE).map(|v| VOTE_FORMAT.decode(v)).transpose()?,
        committed: value(COMMITTED).map(|v| LOG_ID.decode(v)).transpose()?,
        purged: value(PURGED).map(|v| LOG_ID.decode(v)).transpose()?,
        log: BTreeMap::new(),
        snapshot: None,
        recovery_state: value(RECOVERY_STATE)
            .map(|v| RECOVERY_FORMAT.decode(v))
            .transpose()?,
    };
    for (index, entry) in &contents.log {
        memory.log.insert(*index, ENTRY.decode(entry)?);
    }
    if let (Some(meta), Some(data)) = (value(SNAPSHOT_META), value(SNAPSHOT)) {
        memory.snapshot = Some(StoredSnapshot {
            meta: META.decode(meta)?,
            data: data.into(),
        });
    }
    let is_new = memory.recovery_state.is_none()
        && memory.vote.is_none()
        && memory.last_log_id().is_none()
        && memory.snapshot.is_none();
    let startup_state = StartupState {
        is_new,
        clean_epoch: value(CLEAN_EPOCH).map(|v| EPOCH.decode(v)).transpose()?,
        registered: value(REGISTERED).is_some(),
        log_id: value(REGISTERED).and_then(|id| Uuid::from_slice(id).ok()),
        durability: value(DURABILITY).map(|v| MODE.decode(v)).transpose()?,
    };
    Ok((memory, startup_state))
}

impl RaftLogReader<MetaRaft> for MetaStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, StorageError> {
        let memory = self.memory();
        let entries = memory.log.range((range.start_bound(), range.end_bound()));
        Ok(entries.map(|(_, entry)| entry.clone()).collect())
    }

    /// The entries for one append, which a follower must store within a heartbeat interval. Large
    /// commands are thus sent a few at a time.
    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, StorageError> {
        const ENOUGH_BYTES: usize = 128 << 10;
        let memory = self.memory();
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let before = bytes;
            if let openraft::EntryPayload::Normal(command) = &entry.payload {
                bytes += command.encode().len();
            }
            before < ENOUGH_BYTES
        };
        let entries = memory.log.range(start..end).map(|(_, entry)| entry);
        Ok(entries.take_while(fits).cloned().collect())
    }
}

impl RaftLogStorage<MetaRaft> for MetaStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<MetaRaft>, StorageError> {
        let memory = self.memory();
        Ok(LogState {
            last_purged_log_id: memory.purged,
            last_log_id: memory.last_log_id(),
        })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError> {
        let changes = vec![Change::Set(VOTE, Some(VOTE_FORMAT.encode(vote)))];
        let written = self.writer.write_and_wait(changes).await;
        written.map_err(|error| StorageIOError::write_vote(AnyError::new(&error)))?;
        self.memory().vote = Some(*vote);
        Ok(())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        Ok(self.memory().vote)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        self.memory().committed = committed;
        // This is only a hint for the next start and may lag, so it needs no fdatasync.
        let value = committed.map(|id| LOG_ID.encode(&id));
        self.writer
            .write_deferred(vec![Change::Set(COMMITTED, value)]);
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, StorageError> {
        Ok(self.memory().committed)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: LogFlushed<MetaRaft>,
    ) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let encoded = |entry: &Entry| (entry.get_log_id().index, ENTRY.encode(entry));
        let change = Change::Append(entries.iter().map(encoded).collect());
        let numbered = entries.into_iter().map(|e| (e.get_log_id().index, e));
        self.memory().log.extend(numbered);
        moments::reached(Moment::MetaAppended);
        self.writer.write(
            vec![change],
            Box::new(move |result| {
                callback.log_io_completed(result.map_err(std::io::Error::other));
            }),
        );
        // In simulation the writer runs inline: the entries are synced but not yet acknowledged.
        moments::reached(Moment::MetaSynced);
        Ok(())
    }

    async fn truncate(&mut self, log_id: LogId) -> Result<(), StorageError> {
        self.memory().log.split_off(&log_id.index);
        let changes = vec![Change::TruncateFrom(log_id.index)];
        let written = self.writer.write_and_wait(changes).await;
        written.map_err(|error| StorageIOError::write_logs(AnyError::new(&error)).into())
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), StorageError> {
        {
            let mut memory = self.memory();
            memory.purged = Some(log_id);
            memory.log = memory.log.split_off(&(log_id.index + 1));
        }
        let changes = vec![
            Change::Set(PURGED, Some(LOG_ID.encode(&log_id))),
            Change::PurgeTo(log_id.index),
        ];
        let written = self.writer.write_and_wait(changes).await;
        written.map_err(|error| StorageIOError::write_logs(AnyError::new(&error)).into())
    }
}

#[cfg(test)]
#[path = "raft_store_test.rs"]
mod tests;
