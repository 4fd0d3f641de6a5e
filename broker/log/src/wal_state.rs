//! The state of all partitions as a fold over the WAL's records, shared by recovery, the committer
//! and `dump`.
//!
//! A running broker folds the same records twice. Each partition's writer has its own state, which
//! includes records that are not yet held. The committer has this one, which always equals what
//! recovery would find. It is the source of checkpoints, and determines which WAL files have no
//! live data.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_base::types::{Lsn, TopicId, TopicPartition};
use bytes::Bytes;

use crate::extent::{Cached, Extent};
use crate::frame::{Record, batches_at};
use crate::partition_state::PartitionState;

/// The state of all partitions. See the module documentation.
#[derive(Debug, Default)]
pub(super) struct WalState {
    pub partitions: BTreeMap<TopicPartition, PartitionState>,
    /// Permanently deleted topics, whose records are skipped.
    pub deleted: BTreeSet<TopicId>,
    /// The last deletion among the folded records. Checkpoints do not store it.
    pub last_deleted: Option<TopicId>,
}

impl WalState {
    pub const fn of(
        partitions: BTreeMap<TopicPartition, PartitionState>,
        deleted: BTreeSet<TopicId>,
    ) -> Self {
        Self {
            partitions,
            deleted,
            last_deleted: None,
        }
    }

    /// Copies the state for another writer.
    pub fn fork(&self) -> Self {
        let fork = |(tp, state): (&TopicPartition, &PartitionState)| (*tp, state.fork());
        Self {
            partitions: self.partitions.iter().map(fork).collect(),
            deleted: self.deleted.clone(),
            last_deleted: self.last_deleted,
        }
    }

    /// Total size of all live batches.
    pub fn live_bytes(&self) -> u64 {
        self.partitions.values().map(|s| s.index.bytes()).sum()
    }

    /// The lowest LSN of a live batch.
    pub fn lowest(&self) -> Option<Lsn> {
        let states = self.partitions.values();
        states.filter_map(|state| state.index.lowest()).min()
    }

    /// The extents that are set aside.
    pub fn set_aside(&self) -> impl Iterator<Item = (TopicPartition, &Extent)> {
        let extents = self
            .partitions
            .iter()
            .flat_map(|(tp, state)| state.index.iter_from(0).map(|it| (*tp, it)));
        extents.filter(|(_, it)| it.is_set_aside())
    }

    /// Applies the record at `lsn`, whose batches may be `cached`. Fails if it contradicts earlier
    /// records.
    pub fn fold(
        &mut self,
        lsn: Lsn,
        record: Record<'_>,
        cached: Option<&Arc<Cached>>,
    ) -> Result<(), String> {
        let Self {
            partitions,
            deleted,
            last_deleted,
        } = self;
        match record {
            Record::Append { tp, batches } if !deleted.contains(&tp.topic) => {
                let state = partitions.entry(tp).or_default();
                state
                    .check(batches)
                    .map_err(|broken| format!("{tp}: {}", state.explain(&broken)))?;
                state.append(batches_at(lsn), batches, cached);
            }
            Record::Moved { tp, batches } => {
                if let Some(state) = partitions.get_mut(&tp) {
                    state.moved(batches_at(lsn), batches, cached);
                }
            }
            Record::Splice { tp, content } => {
                if let Some(state) = partitions.get_mut(&tp) {
                    let spliced = state.splice(batches_at(lsn), content, cached);
                    spliced.map_err(|reason| format!("{tp}: {reason}"))?;
                }
            }
            Record::CleanerCheckpoint { tp, checkpoint } => {
                if let Some(state) = partitions.get_mut(&tp) {
                    state.cleaner = Arc::new(checkpoint);
                }
            }
            Record::Truncate { tp, to, kept } if !deleted.contains(&tp.topic) => {
                let state = partitions.entry(tp).or_default();
                state
                    .truncate(to, kept)
                    .map_err(|reason| format!("{tp}: {reason}"))?;
            }
            Record::Restart { tp, at } if !deleted.contains(&tp.topic) => {
                partitions.entry(tp).or_default().restart(at);
            }
            Record::Reset {
                tp,
                at,
                assignment,
                producers,
            } if !deleted.contains(&tp.topic) => {
                let state = partitions.entry(tp).or_default();
                state.reset(at, assignment, Bytes::copy_from_slice(producers));
            }
            Record::LogStart { tp, to, producers } if !deleted.contains(&tp.topic) => {
                let producers = Bytes::copy_from_slice(producers);
                let state = partitions.entry(tp).or_default();
                state.advance_log_start(to, producers);
            }
            Record::Producers { tp, as_of, known } => {
                if let Some(state) = partitions.get_mut(&tp) {
                    state.note_producers(as_of, Bytes::copy_from_slice(known));
                }
            }
            Record::Replaced { tp, batches } if !deleted.contains(&tp.topic) => {
                let state = partitions.entry(tp).or_default();
                state
                    .replace_from(batches_at(lsn), batches, cached)
                    .map_err(|reason| format!("{tp}: {reason}"))?;
            }
            Record::DeleteTopic { topic } => {
                partitions.retain(|tp, _| tp.topic != topic);
                deleted.insert(topic);
                *last_deleted = Some(topic);
            }
            Record::HighWatermarks(all) => {
                for (tp, high_watermark) in all {
                    if let Some(state) = partitions.get_mut(&tp) {
                        state.high_watermark = high_watermark.max(state.log_start).min(state.end);
                    }
                }
            }
            Record::Append { .. }
            | Record::Truncate { .. }
            | Record::Restart { .. }
            | Record::Reset { .. }
            | Record::LogStart { .. }
            | Record::Replaced { .. }
            | Record::Checkpoint(_) => {}
        }
        Ok(())
    }
}
