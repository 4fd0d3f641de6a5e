//! WAL cleaning: files are removed exactly when they have no live data, and copied batches stay
//! readable, also through older snapshots.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker_base::types::{LeaderEpoch, Offset};
use broker_runtime::storage::Storage;
use broker_runtime::storage::memory::MemoryStorage;
use bytes::Bytes;

use super::support::{ModelLog, assert_like, batch, config, open, produced, read_all, take, tp};
use crate::{LogConfig, LogStore, OpenError, PartitionLog};

const EPOCH: LeaderEpoch = LeaderEpoch(1);
const ROLL: u64 = 4096;

fn settings() -> LogConfig {
    LogConfig {
        cache_bytes: 0,
        ..config(ROLL)
    }
}

fn start(disk: &MemoryStorage) -> LogStore {
    open(disk, settings()).expect("a sound log opens").0
}

fn wal_files(disk: &MemoryStorage) -> Vec<PathBuf> {
    let files = disk.files().into_iter().map(|(path, _)| path);
    files
        .filter(|path| path.extension().is_some_and(|ext| ext == "wal"))
        .collect()
}

struct Kept {
    log: PartitionLog,
    model: ModelLog,
}

impl Kept {
    fn new(store: &LogStore, topic: u128) -> Self {
        Self {
            log: take(store, tp(topic, 0)),
            model: ModelLog::default(),
        }
    }

    fn append(&mut self, store: &LogStore, serial: u64) {
        let bytes = batch(serial, 2, 300);
        self.log.append(EPOCH, &produced(&bytes)).unwrap();
        self.model.append(EPOCH.get(), &bytes);
        while store.commit_pending() {}
    }

    /// Keeps the newest `records`.
    fn retain(&mut self, store: &LogStore, records: i64, producers: &'static [u8]) {
        let to = self.model.end - records;
        let about = Bytes::from_static(producers);
        self.log.advance_log_start(Offset(to), about).unwrap();
        self.model.advance_log_start(to);
        while store.commit_pending() {}
    }
}

#[test]
fn files_without_live_data_are_removed() {
    let disk = MemoryStorage::new();
    let store = start(&disk);
    let mut log = Kept::new(&store, 1);
    let mut most = 0;
    for serial in 0..400 {
        log.append(&store, serial);
        if serial % 10 == 0 {
            log.retain(&store, 8, b"remembered");
            let (as_of, later) = (Offset(log.model.end), Bytes::from_static(b"later"));
            log.log.note_producers(as_of, later).unwrap();
        }
        most = most.max(wal_files(&disk).len());
    }
    assert!((2..8).contains(&most), "{most} files at once");
    assert!(store.metrics().files_removed.get() > 50);
    assert_like(&log.log, &log.model, 1000);
    let model = log.model.clone();
    drop((log, store));
    let store = start(&disk);
    let log = take(&store, tp(1, 0));
    assert_like(&log, &model, 1000);
    let remembered = Bytes::from_static(b"remembered");
    let snapshot = log.snapshot();
    let known: Vec<_> = snapshot.producers().collect();
    let (as_of, later) = (Offset(782), Bytes::from_static(b"later"));
    assert_eq!(known, [(as_of, &later), (log.log_start(), &remembered)]);
}

#[test]
fn live_batches_are_copied_and_stay_readable_by_older_snapshots() {
    let disk = MemoryStorage::new();
    let store = start(&disk);
    let mut forever = Kept::new(&store, 1);
    let mut passing = Kept::new(&store, 2);
    let mut snapshots = Vec::new();
    for serial in 0..600 {
        if serial % 20 == 0 {
            forever.append(&store, 10_000 + serial);
            snapshots.push((forever.log.snapshot(), forever.model.bytes()));
        }
        passing.append(&store, serial);
        if serial % 10 == 0 {
            passing.retain(&store, 8, b"");
        }
    }
    let all: usize = disk.files().iter().map(|(_, size)| size).sum();
    let live = forever.model.bytes().len() + passing.model.bytes().len();
    assert!(all < 3 * live + 8 * ROLL as usize, "{all} bytes for {live}");
    assert!(store.metrics().copied_bytes.get() > 10_000);
    assert!(!wal_files(&disk)[0].ends_with("00000000000000000000.wal"));
    for (snapshot, bytes) in &snapshots {
        assert!(read_all(snapshot, 700) == *bytes, "{snapshot:?}");
        assert_eq!(
            snapshot.headers(Offset(0)).filter(Result::is_err).count(),
            0
        );
    }
    assert_like(&forever.log, &forever.model, 1000);
    let models = [forever.model.clone(), passing.model.clone()];
    drop((forever, passing, snapshots, store));
    for without in ["", "log/checkpoint"] {
        disk.remove(Path::new(without)).unwrap();
        let store = start(&disk);
        assert_like(&take(&store, tp(1, 0)), &models[0], 1000);
        assert_like(&take(&store, tp(2, 0)), &models[1], 1000);
    }
}

/// The process dies after every possible number of the erasure's commits, and the next process
/// completes it.
#[test]
fn a_small_deleted_topic_is_erased_from_among_records_that_stay() {
    const SECRET: &[u8] = b"to be forgotten";
    for commits in 0..30 {
        let disk = MemoryStorage::new();
        let on_disk = || {
            wal_files(&disk).iter().any(|path| {
                let bytes = broker_runtime::storage::read_small(&disk, path)
                    .unwrap()
                    .unwrap();
                bytes.windows(SECRET.len()).any(|window| window == SECRET)
            })
        };
        let store = start(&disk);
        let (mut stays, mut goes) = (Kept::new(&store, 1), take(&store, tp(2, 0)));
        for serial in 0..30 {
            stays.append(&store, serial);
            goes.append(EPOCH, &produced(&super::support::batch_of(&[SECRET], 1)))
                .unwrap();
        }
        store.delete_topic(tp(2, 0).topic).unwrap();
        while store.commit_pending() {}
        assert!(store.erase_deleted(Duration::ZERO) && on_disk(), "it waits");
        assert!(!store.erase_deleted(Duration::from_secs(1)));
        for _ in 0..commits {
            store.commit_pending();
        }
        assert_like(&stays.log, &stays.model, 1000);
        let model = stays.model.clone();
        drop((stays, goes, store));
        let store = start(&disk);
        assert!(!store.erase_deleted(Duration::from_secs(1)));
        while store.commit_pending() {}
        assert!(!on_disk(), "after {commits} commits");
        drop(store);
        let store = start(&disk);
        assert!(
            !store.erase_deleted(Duration::ZERO),
            "nothing is left to do"
        );
        assert_like(&take(&store, tp(1, 0)), &model, 1000);
    }
}

#[test]
fn a_file_that_cannot_be_removed_is_removed_first_when_it_can() {
    let disk = MemoryStorage::new();
    let store = start(&disk);
    let mut log = Kept::new(&store, 1);
    (0..60).for_each(|serial| log.append(&store, serial));
    let before = wal_files(&disk).len();
    // An error that is not fatal when the log creates a file.
    disk.refuse_names(Some(libc::EMFILE));
    log.retain(&store, 4, b"");
    assert_eq!(wal_files(&disk).len(), before, "nothing can be removed");
    disk.refuse_names(None);
    while store.commit_pending() {}
    (60..90).for_each(|serial| log.append(&store, serial));
    log.retain(&store, 4, b"");
    assert!(wal_files(&disk).len() < before, "{:?}", wal_files(&disk));
    let model = log.model.clone();
    drop((log, store));
    assert_like(&take(&start(&disk), tp(1, 0)), &model, 1000);
}

#[test]
fn reading_deleted_records_is_retriable_and_then_out_of_range() {
    let disk = MemoryStorage::new();
    let store = start(&disk);
    let mut log = Kept::new(&store, 1);
    (0..50).for_each(|serial| log.append(&store, serial));
    let before = log.log.snapshot();
    log.retain(&store, 2, b"");
    let read = before.read(Offset(0), Offset(10), 1000, true);
    assert_eq!(read.expect_err("they are gone").code(), 56);
    let read = log.log.snapshot().read(Offset(0), Offset(10), 1000, true);
    assert_eq!(read.expect_err("they are deleted").code(), 1);
}

#[test]
fn missing_files_are_noticed() {
    let disk = MemoryStorage::new();
    let store = start(&disk);
    let mut log = Kept::new(&store, 1);
    (0..100).for_each(|serial| log.append(&store, serial));
    log.retain(&store, 60, b"");
    drop((log, store));
    let files = wal_files(&disk);
    assert!(files.len() > 4, "{files:?}");
    for gone in [0, files.len() / 2] {
        for named in [true, false] {
            let other = disk.copy();
            other.remove(&files[gone]).unwrap();
            if !named {
                other.remove(Path::new("log/checkpoint")).unwrap();
            }
            let error = open(&other, settings()).map(|_| ()).expect_err("refused");
            assert!(matches!(error, OpenError::Corrupt { .. }), "{error}");
        }
    }
}

#[test]
fn records_covered_by_a_checkpoint_are_not_replayed() {
    let disk = MemoryStorage::new();
    let small = LogConfig {
        checkpoint_bytes: 8192,
        verify_bytes: 0,
        ..settings()
    };
    let (store, _) = open(&disk, small.clone()).unwrap();
    let mut log = Kept::new(&store, 1);
    (0..400).for_each(|serial| log.append(&store, serial));
    assert!(store.metrics().checkpoints.get() > 5);
    let model = log.model.clone();
    drop((log, store));
    // Data that is not replayed is verified only on read. Flip two bits, since a single one would
    // be corrected.
    let first = &wal_files(&disk)[0];
    disk.tamper(first, |bytes| bytes[200] ^= 3);
    let (store, _) = open(&disk, small).expect("the first file is not read");
    let log = take(&store, tp(1, 0));
    let damaged = log.snapshot().read(Offset(0), Offset(2), 1, true);
    assert_eq!(damaged.expect_err("a flipped bit").code(), 56);
    let from = model.end - 100;
    let read = log
        .snapshot()
        .read(Offset(from), Offset(model.end), 10_000_000, true);
    assert_eq!(read.unwrap().next_offset.get(), model.end);
    drop((log, store));
    let error = open(&disk, settings())
        .map(|_| ())
        .expect_err("it is checked");
    assert!(
        error.to_string().contains(&first.display().to_string()),
        "{error}"
    );
}

/// A crash before the new log start offset is written restores the deleted records.
#[test]
fn a_log_start_is_held_when_it_is_written() {
    let store = start(&MemoryStorage::new());
    let mut log = Kept::new(&store, 1);
    (0..3).for_each(|serial| log.append(&store, serial));
    for to in [2, 4].map(Offset) {
        log.log.advance_log_start(to, Bytes::new()).unwrap();
        assert_eq!(
            (log.log.log_start(), log.log.held_log_start()),
            (to, Offset(0))
        );
    }
    while store.commit_pending() {}
    assert_eq!(log.log.held_log_start(), Offset(4));
}

/// The previous owner's writes become held under the next owner, which must be notified.
#[test]
fn a_new_owner_is_notified_when_earlier_writes_are_held() {
    let store = start(&MemoryStorage::new());
    let mut log = take(&store, tp(1, 0));
    log.append(EPOCH, &produced(&batch(1, 2, 300))).unwrap();
    drop(log);
    let told = Arc::new(AtomicBool::new(false));
    let tell = Arc::clone(&told);
    let on_held = Arc::new(move || tell.store(true, Ordering::Relaxed));
    let log = store.partition(tp(1, 0), on_held).unwrap();
    assert!(!log.is_settled());
    while store.commit_pending() {}
    assert!(log.is_settled() && told.load(Ordering::Relaxed));
}

/// With one batch the damage is in a record, and with many also in an index page.
#[test]
fn damage_keeps_only_its_own_files_and_loses_nothing_if_it_passes() {
    for batches in [1, 12] {
        let disk = MemoryStorage::new();
        let store = start(&disk);
        let (mut hit, mut busy) = (Kept::new(&store, 1), Kept::new(&store, 2));
        (0..batches).for_each(|serial| hit.append(&store, serial));
        (0..10).for_each(|serial| busy.append(&store, serial));
        let mut damaged = wal_files(&disk);
        damaged.pop();
        let invert = || {
            for file in wal_files(&disk).iter().filter(|it| damaged.contains(it)) {
                disk.tamper(file, |bytes| bytes.iter_mut().for_each(|it| *it = !*it));
            }
        };
        invert();
        for serial in 0..400 {
            busy.append(&store, serial);
            busy.retain(&store, 8, b"");
        }
        assert!(wal_files(&disk).len() < 20, "{:?}", disk.files());
        hit.log.adopt_relocations();
        assert!(hit.log.is_damaged() && !busy.log.is_damaged());
        let model = hit.model.clone();
        drop((hit, busy, store));
        let store = start(&disk);
        let hit = Kept {
            model,
            ..Kept::new(&store, 1)
        };
        assert!(hit.log.is_damaged() && store.metrics().files_kept.get() > 0);
        invert();
        assert_like(&hit.log, &hit.model, 1000);
        let mut other = Kept::new(&store, 3);
        for serial in 0..200 {
            other.append(&store, serial);
            other.retain(&store, 0, b"");
        }
        assert_like(&hit.log, &hit.model, 1000);
        assert_eq!(store.metrics().files_kept.get(), 0);
        assert!(!wal_files(&disk).contains(&damaged[0]));
    }
}
