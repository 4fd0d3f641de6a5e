//! The Raft state machine: applies committed entries in order and publishes the metadata image.
//!
//! The state is in memory, and is rebuilt after a restart from the snapshot and the log after it.
//! Only this module publishes images, so no part of the broker sees an uncommitted entry. An image
//! is published before the proposer of its last command gets a response.

use std::io::Cursor;
use std::sync::Arc;

use broker_base::seeded_bug::BugSet;
use broker_rules::controller::codec::CodecError;
use broker_rules::controller::image::MetadataImage;
use broker_rules::controller::state::MetadataState;
use broker_runtime::moments;
use broker_runtime::moments::Moment;
use openraft::storage::RaftStateMachine;
use openraft::{
    AnyError, EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot, StorageIOError,
};

use crate::latest::Publisher;
use crate::raft_store::{MetaStore, StoredSnapshot};
use crate::raft_types::{
    ApplyResult, Entry, LogId, MetaRaft, SnapshotMeta, StorageError, StoredMembership,
};

/// The metadata state, its last applied entry, and the publisher of its images.
pub struct Machine {
    state: MetadataState,
    applied: Option<LogId>,
    membership: StoredMembership,
    store: MetaStore,
    images: Publisher<Arc<MetadataImage>>,
    /// The end of the Raft log when this process started.
    found: Option<LogId>,
    bugs: BugSet,
}

impl Machine {
    /// Restores the state machine from the newest snapshot in `store`.
    ///
    /// # Errors
    /// The snapshot cannot be decoded.
    pub fn new(
        store: MetaStore,
        images: Publisher<Arc<MetadataImage>>,
        bugs: BugSet,
    ) -> Result<Self, CodecError> {
        let mut machine = Self {
            state: MetadataState::default().with_bugs(bugs),
            applied: None,
            found: store.last_log_id(),
            membership: StoredMembership::default(),
            store,
            images,
            bugs,
        };
        if let Some(snapshot) = machine.store.snapshot() {
            machine.state = MetadataState::decode(&snapshot.data)?.with_bugs(bugs);
            machine.applied = snapshot.meta.last_log_id;
            machine.membership = snapshot.meta.last_membership;
            machine.publish();
        }
        Ok(machine)
    }

    fn publish(&self) {
        self.images.send_replace(self.state.image());
    }

    fn apply_one(&mut self, entry: Entry) -> ApplyResult {
        let index = entry.log_id.index;
        self.applied = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Normal(command) if self.applied <= self.found => {
                ApplyResult(Some(self.state.replay(index, command)))
            }
            EntryPayload::Normal(command) => ApplyResult(Some(self.state.apply(index, command))),
            EntryPayload::Blank => {
                self.state.skip(index);
                ApplyResult(None)
            }
            EntryPayload::Membership(membership) => {
                self.state.skip(index);
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
                ApplyResult(None)
            }
        }
    }
}

impl RaftStateMachine<MetaRaft> for Machine {
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), StorageError> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<ApplyResult>, StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        moments::reached(Moment::MetaCommitted);
        let responses = entries.into_iter().map(|e| self.apply_one(e)).collect();
        self.publish();
        moments::reached(Moment::MetaApplied);
        Ok(responses)
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        SnapshotBuilder {
            state: self.state.clone(),
            applied: self.applied,
            membership: self.membership.clone(),
            store: self.store.clone(),
        }
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, StorageError> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), StorageError> {
        let data = snapshot.into_inner();
        let state = MetadataState::decode(&data).map_err(|error| {
            StorageIOError::read_snapshot(Some(meta.signature()), AnyError::new(&error))
        })?;
        save(&self.store, meta.clone(), data).await?;
        self.state = state.with_bugs(self.bugs);
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.publish();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<MetaRaft>>, StorageError> {
        let snapshot = self.store.snapshot();
        Ok(snapshot.map(|StoredSnapshot { meta, data }| Snapshot {
            meta,
            snapshot: Box::new(Cursor::new(data.to_vec())),
        }))
    }
}

/// Builds a snapshot of the state at the time of the builder's creation.
pub struct SnapshotBuilder {
    state: MetadataState,
    applied: Option<LogId>,
    membership: StoredMembership,
    store: MetaStore,
}

impl RaftSnapshotBuilder<MetaRaft> for SnapshotBuilder {
    async fn build_snapshot(&mut self) -> Result<Snapshot<MetaRaft>, StorageError> {
        let name = |id: LogId| format!("{}-{}", id.leader_id, id.index);
        let meta = SnapshotMeta {
            last_log_id: self.applied,
            last_membership: self.membership.clone(),
            // The state is a function of the log, so one position has one snapshot.
            snapshot_id: self.applied.map_or_else(|| "empty".to_owned(), name),
        };
        let data = self.state.encode();
        save(&self.store, meta.clone(), data.clone()).await?;
        Ok(Snapshot {
            meta,
            snapshot: Box::new(Cursor::new(data)),
        })
    }
}

async fn save(store: &MetaStore, meta: SnapshotMeta, data: Vec<u8>) -> Result<(), StorageError> {
    let signature = meta.signature();
    let data = data.into();
    let saved = store.save_snapshot(StoredSnapshot { meta, data }).await;
    saved.map_err(|error| {
        StorageIOError::write_snapshot(Some(signature), AnyError::new(&error)).into()
    })
}
