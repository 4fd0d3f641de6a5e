//! Test batches, and a model of a log's expected content.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use broker_base::records::batch::{ProducedBatch, patch};
use broker_base::types::{LeaderEpoch, Offset, TopicId, TopicPartition};
use broker_runtime::storage::memory::MemoryStorage;
use bytes::{Bytes, BytesMut};

use crate::{LogConfig, LogSnapshot, LogStore, OpenError, PartitionLog, ReadError};

#[path = "../../../base/src/records/fixtures_test.rs"]
mod fixtures;
pub use fixtures::*;

pub const MAX_MESSAGE: usize = 1 << 20;

pub fn tp(topic: u128, partition: i32) -> TopicPartition {
    TopicPartition {
        topic: TopicId(uuid::Uuid::from_u128(topic)),
        partition,
    }
}

pub fn produced(bytes: &Bytes) -> ProducedBatch {
    ProducedBatch::validate(bytes.clone(), MAX_MESSAGE).unwrap()
}

/// The batch as the log must store it.
pub fn stored(bytes: &Bytes, base: i64, epoch: i32) -> Bytes {
    let mut bytes = BytesMut::from(&bytes[..]);
    patch(&mut bytes, Offset(base), LeaderEpoch(epoch));
    bytes.freeze()
}

/// The expected content of one partition.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ModelLog {
    /// The assignment epoch; -1 after a removal.
    pub assignment: i32,
    pub log_start: i64,
    pub end: i64,
    /// (base, next, epoch, bytes), in order. The first may start below the log start offset.
    pub batches: Vec<(i64, i64, i32, Bytes)>,
}

impl ModelLog {
    pub fn append(&mut self, epoch: i32, bytes: &Bytes) {
        let count = i64::from(produced(bytes).header().record_count);
        let (base, next) = (self.end, self.end + count);
        let bytes = stored(bytes, base, epoch);
        self.batches.push((base, next, epoch, bytes));
        self.end = next;
    }

    pub fn truncate(&mut self, to: i64) {
        if to < self.end {
            self.batches.retain(|(_, next, ..)| *next <= to);
            let end = self
                .batches
                .last()
                .map_or(self.log_start, |(_, next, ..)| *next);
            self.end = end.max(self.log_start);
        }
    }

    pub fn advance_log_start(&mut self, to: i64) {
        self.log_start = to.min(self.end).max(self.log_start);
        self.batches.retain(|(_, next, ..)| *next > self.log_start);
    }

    pub fn restart_at(&mut self, at: i64) {
        *self = Self {
            log_start: at,
            end: at,
            batches: Vec::new(),
            assignment: self.assignment,
        };
    }

    /// The expected result of a read: its bytes and the next offset.
    pub fn read(&self, from: i64, up_to: i64, max_bytes: usize, one: bool) -> (Vec<u8>, i64) {
        let (mut bytes, mut next_offset) = (Vec::new(), from);
        for (_, next, _, batch) in &self.batches {
            if *next <= from {
                continue;
            }
            let fits = bytes.len() + batch.len() <= max_bytes || (one && bytes.is_empty());
            if *next > up_to || !fits || from >= up_to {
                break;
            }
            bytes.extend_from_slice(batch);
            next_offset = *next;
        }
        (bytes, next_offset)
    }

    pub fn bytes(&self) -> Vec<u8> {
        self.batches
            .iter()
            .flat_map(|(.., bytes)| bytes.to_vec())
            .collect()
    }
}

pub type Model = BTreeMap<TopicPartition, ModelLog>;

/// Settings for a manually committed store on an in-memory disk.
pub fn config(roll_bytes: u64) -> LogConfig {
    LogConfig {
        wal_roll_bytes: roll_bytes,
        min_free_bytes: 0,
        ..LogConfig::new(PathBuf::from("log"))
    }
}

/// The reasons for a store's permanent failure, if any.
pub type Fatal = Arc<Mutex<Vec<String>>>;

pub fn open(disk: &MemoryStorage, config: LogConfig) -> Result<(LogStore, Fatal), OpenError> {
    let fatal = Fatal::default();
    let note = fatal.clone();
    let on_fatal = Box::new(move |reason: &str| note.lock().unwrap().push(reason.to_owned()));
    let store = LogStore::open_manual(config, Arc::new(disk.clone()), on_fatal)?;
    store.enable_compaction();
    store.enable_kept_files();
    store.enable_early_removal();
    Ok((store, fatal))
}

pub fn healthy(disk: &MemoryStorage) -> LogStore {
    open(disk, config(4096)).unwrap().0
}

pub fn take(store: &LogStore, tp: TopicPartition) -> PartitionLog {
    store.partition(tp, Arc::new(|| {})).unwrap()
}

/// The whole log, read in pages of about `page` bytes.
pub fn read_all(snapshot: &LogSnapshot, page: usize) -> Vec<u8> {
    try_read_all(snapshot, page).unwrap()
}

/// Like `read_all`, but tolerates concurrent deletion.
pub fn try_read_all(snapshot: &LogSnapshot, page: usize) -> Result<Vec<u8>, ReadError> {
    let (mut from, mut bytes) = (snapshot.log_start(), Vec::new());
    while from < snapshot.end() {
        let records = snapshot.read(from, snapshot.end(), page, true)?;
        assert!(
            records.next_offset > from,
            "a read below the end gives a batch"
        );
        assert_eq!(
            records.chunks.iter().map(Bytes::len).sum::<usize>(),
            records.size
        );
        from = records.next_offset;
        bytes.extend_from_slice(&records.into_bytes());
    }
    Ok(bytes)
}

/// Asserts that the log matches the model.
pub fn assert_like(log: &PartitionLog, model: &ModelLog, page: usize) {
    let snapshot = log.snapshot();
    let ends = (snapshot.log_start().get(), snapshot.end().get());
    assert_eq!(ends, (model.log_start, model.end), "{log:?}");
    assert_eq!(read_all(&snapshot, page), model.bytes(), "{log:?}");
    if let Some((.., epoch, _)) = model.batches.last() {
        assert_eq!(log.last_epoch(), Some(LeaderEpoch(*epoch)), "{log:?}");
    }
    for asked in model.batches.iter().map(|(.., epoch, _)| *epoch) {
        let above = model.batches.iter().find(|(.., epoch, _)| *epoch > asked);
        let end = above.map_or(model.end, |(base, ..)| *base);
        let found = log.end_offset_for(LeaderEpoch(asked));
        assert_eq!(
            (found.epoch.get(), found.end.get()),
            (asked, end),
            "{log:?}"
        );
    }
}
