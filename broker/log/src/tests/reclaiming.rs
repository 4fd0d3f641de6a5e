//! A disk that the log itself has filled: writes resume once the live data fits, wherever it lies.

use std::sync::Arc;

use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{Durability, LeaderEpoch, Offset};
use broker_runtime::storage::Storage as _;
use broker_runtime::storage::memory::{Crash, MemoryStorage};
use bytes::Bytes;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::support::{ModelLog, assert_like, batch, config, open, produced, take, tp};
use crate::{AppendError, LogConfig, LogStore, PartitionLog};

const EPOCH: LeaderEpoch = LeaderEpoch(1);
const FILE_BYTES: u64 = 32 << 10;
const RESERVE: u64 = 2 * FILE_BYTES;
const CAPACITY: usize = 2 << 20;
const BATCH_BYTES: usize = 2_000;
/// More groups than any pass needs.
const MOST_GROUPS: usize = 5_000;

#[derive(Clone, Copy, Debug)]
enum Relief {
    DeleteTopic,
    DeleteRecords,
    Reassignment,
}

const RELIEFS: [Relief; 3] = [
    Relief::DeleteTopic,
    Relief::DeleteRecords,
    Relief::Reassignment,
];

/// A full disk with a topic that stays, and one that is to go.
struct Full {
    disk: MemoryStorage,
    store: LogStore,
    stays: PartitionLog,
    model: ModelLog,
    goes: PartitionLog,
}

fn settings() -> LogConfig {
    LogConfig {
        min_free_bytes: RESERVE,
        cache_bytes: 0,
        ..config(FILE_BYTES)
    }
}

fn small_disk() -> MemoryStorage {
    let disk = MemoryStorage::new();
    disk.set_capacity(Some(CAPACITY));
    disk
}

fn settle(store: &LogStore) {
    let is_idle = (0..MOST_GROUPS).any(|_| !store.commit_pending());
    assert!(is_idle, "the cleaner never ends");
}

impl Full {
    /// Fills the disk. `is_kept` tells the batches of the topic that stays by their numbers.
    fn of(disk: MemoryStorage, store: LogStore, mut is_kept: impl FnMut(u64) -> bool) -> Self {
        let mut full = Self {
            stays: take(&store, tp(1, 0)),
            goes: take(&store, tp(2, 0)),
            model: ModelLog::default(),
            disk,
            store,
        };
        for serial in 0.. {
            let bytes = batch(serial, 1, BATCH_BYTES);
            let appended = match is_kept(serial) {
                true => full.keep(&bytes),
                false => full.goes.append(EPOCH, &produced(&bytes)).map(drop),
            };
            if appended.is_err() {
                break;
            }
            settle(&full.store);
        }
        assert!(full.store.disk_is_full());
        full
    }

    fn with(settings: LogConfig, is_kept: impl FnMut(u64) -> bool) -> Self {
        let disk = small_disk();
        let (store, _) = open(&disk, settings).unwrap();
        Self::of(disk, store, is_kept)
    }

    fn keep(&mut self, bytes: &Bytes) -> Result<(), AppendError> {
        self.stays.append(EPOCH, &produced(bytes))?;
        self.model.append(EPOCH.get(), bytes);
        Ok(())
    }

    fn relieve(&mut self, relief: Relief) {
        match relief {
            Relief::DeleteTopic => self.store.delete_topic(tp(2, 0).topic),
            Relief::DeleteRecords => self.goes.advance_log_start(Offset(i64::MAX), Bytes::new()),
            Relief::Reassignment => self.goes.reassign(None),
        }
        .unwrap();
    }

    fn accepts_writes(&mut self) -> bool {
        settle(&self.store);
        let is_accepted = self.keep(&batch(0, 1, 10)).is_ok();
        settle(&self.store);
        assert_like(&self.stays, &self.model, 10_000);
        is_accepted
    }
}

#[test]
fn writes_resume_wherever_the_live_data_lies() {
    type Layout = (&'static str, fn(u64) -> bool);
    let layouts: [Layout; 5] = [
        ("a little comes first", |serial| serial < 4),
        ("nine tenths come first", |serial| serial < 880),
        ("half of each file", |serial| serial % 2 == 0),
        ("nine tenths of each file", |serial| serial % 10 != 0),
        ("it comes last", |serial| serial > 100),
    ];
    for (name, is_kept) in layouts {
        for relief in RELIEFS {
            let mut full = Full::with(settings(), is_kept);
            assert!(!full.accepts_writes(), "{name}");
            full.relieve(relief);
            assert!(full.accepts_writes(), "{name}, {relief:?}");
        }
    }
}

#[test]
fn checkpoints_that_have_grown_do_not_use_up_the_reserve() {
    let settings = LogConfig {
        checkpoint_bytes: FILE_BYTES,
        ..settings()
    };
    let disk = small_disk();
    let (store, _) = open(&disk, settings).unwrap();
    let mut oldest = take(&store, tp(3, 0));
    for serial in 0..700 {
        let bytes = batch(serial, 1, BATCH_BYTES);
        oldest.append(EPOCH, &produced(&bytes)).unwrap();
        settle(&store);
    }
    for partition in 0..100 {
        let mut log = take(&store, tp(4, partition));
        log.append(EPOCH, &produced(&batch(0, 1, 10))).unwrap();
    }
    let mut full = Full::of(disk, store, |_| false);
    full.relieve(Relief::DeleteTopic);
    assert!(full.accepts_writes());
}

#[test]
fn writes_resume_before_the_cluster_is_upgraded() {
    let disk = small_disk();
    let on_fatal = Box::new(|why: &str| panic!("{why}"));
    let store = LogStore::open_manual(settings(), Arc::new(disk.clone()), on_fatal).unwrap();
    store.enable_compaction();
    let mut full = Full::of(disk, store, |serial| serial % 2 == 0);
    full.relieve(Relief::DeleteRecords);
    assert!(full.accepts_writes());
}

#[test]
fn a_disk_of_live_data_is_not_rewritten_again_and_again() {
    let mut full = Full::with(settings(), |_| true);
    settle(&full.store);
    let copied = full.store.metrics().copied_bytes.get();
    for _ in 0..20 {
        assert!(!full.store.commit_pending());
    }
    assert_eq!(full.store.metrics().copied_bytes.get(), copied);
    assert!(copied < 2 * CAPACITY as u64, "{copied}");
    assert!(!full.accepts_writes());
}

#[test]
fn a_burst_of_appends_leaves_the_reserve() {
    let disk = small_disk();
    let (store, _) = open(&disk, settings()).unwrap();
    let mut log = take(&store, tp(1, 0));
    let bytes = batch(0, 1, BATCH_BYTES);
    let is_refused = (0..2_000).any(|_| log.append(EPOCH, &produced(&bytes)).is_err());
    assert!(is_refused, "although nothing has been written yet");
    store.commit_pending();
    assert!(log.is_settled());
    let free = disk.free_space("log".as_ref()).unwrap();
    assert!(free > RESERVE * 3 / 4, "{free}");
}

#[test]
fn a_crash_while_space_is_reclaimed_loses_nothing_and_the_start_goes_on() {
    let crashes = [
        Crash::LoseUnsynced,
        Crash::KeepUnsynced,
        Crash::TearUnsynced,
    ];
    for seed in 0..36 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let settings = LogConfig {
            durability: [Durability::Fsync, Durability::Replicated][seed as usize % 2],
            ..settings()
        };
        let prefix = rng.random_range(0..600);
        let share = rng.random_range(0.0..0.6);
        let is_kept = |serial| serial < prefix || rng.random_bool(share);
        let mut full = Full::with(settings.clone(), is_kept);
        // The frame that empties a log is synced in both modes, and with it all before.
        full.relieve(Relief::Reassignment);
        for _ in 0..rng.random_range(1..150) {
            full.store.commit_pending();
        }
        let disk = full.disk.clone();
        let model = full.model.clone();
        drop(full);
        disk.crash(crashes[seed as usize % 3], &mut rng);
        if seed % 4 == 0 {
            disk.remove("log/checkpoint".as_ref()).unwrap();
        }
        let (store, _) = open(&disk, settings).unwrap_or_else(|error| panic!("{seed}: {error}"));
        let stays = take(&store, tp(1, 0));
        assert_like(&stays, &model, 10_000);
        settle(&store);
        assert!(!store.disk_is_full(), "seed {seed}");
        assert_like(&stays, &model, 10_000);
    }
}

#[test]
fn m83_stays_full() {
    let settings = LogConfig {
        bugs: BugSet::NONE.with(SeededBug::FullDiskStaysFull),
        ..settings()
    };
    let mut full = Full::with(settings, |serial| serial < 4);
    full.relieve(Relief::DeleteTopic);
    assert!(!full.accepts_writes());
}
