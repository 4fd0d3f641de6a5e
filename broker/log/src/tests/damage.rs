//! Corruption other than crashes: flipped bits and missing files. A torn tail is truncated, and a
//! batch with one flipped bit is refetched. Anything else fails recovery with a file and position,
//! and changes nothing.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker_base::types::{BrokerEpoch, BrokerId, LeaderEpoch, Offset};
use broker_runtime::storage::memory::MemoryStorage;
use broker_runtime::storage::{Storage, read_small};
use bytes::Bytes;
use proptest::prelude::*;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::support::{
    ModelLog, assert_like, batch, cases, config, healthy, open, produced, read_all, stored, take,
    tp,
};
use crate::{
    AppendError, LogConfig, LogFound, LogIdentity, LogStore, OpenError, PartitionLog, ReadError,
    RepairOutcome,
};

const EPOCH: LeaderEpoch = LeaderEpoch(1);

/// A log of `groups` commits of one batch each; the model after each.
fn written(disk: &MemoryStorage, groups: u64, clean: bool) -> Vec<ModelLog> {
    let store = healthy(disk);
    let mut log = take(&store, tp(1, 0));
    let mut models = vec![ModelLog::default()];
    for serial in 0..groups {
        let bytes = batch(serial, 2, 300);
        log.append(EPOCH, &produced(&bytes)).unwrap();
        while store.commit_pending() {}
        let mut model = models.last().unwrap().clone();
        model.append(EPOCH.get(), &bytes);
        models.push(model);
    }
    drop(log);
    if clean {
        store.close(BrokerEpoch(1)).unwrap();
    }
    models
}

fn wal_files(disk: &MemoryStorage) -> Vec<(PathBuf, usize)> {
    let mut files = disk.files();
    files.retain(|(path, _)| path.extension().is_some_and(|ext| ext == "wal"));
    files
}

fn contents(disk: &MemoryStorage) -> Vec<(PathBuf, Vec<u8>)> {
    let read = |path: &Path| read_small(disk, path).unwrap().unwrap();
    disk.files()
        .into_iter()
        .map(|(path, _)| (path.clone(), read(&path)))
        .collect()
}

/// Acts as a follower: it fetches from the start of the damage, serves no corrupt data, and
/// installs the leader's batch.
fn repair_from_models(log: &mut PartitionLog, store: &LogStore, models: &[ModelLog]) {
    let (from, _) = log.fetch_position();
    assert!(from < log.written_end());
    let snapshot = log.snapshot();
    let error = snapshot.read(from, snapshot.end(), 1000, true).unwrap_err();
    assert!(matches!(error, ReadError::Corrupt { .. }), "{error}");
    let serial = models.iter().position(|model| model.end > from.get());
    let serial = serial.unwrap() as u64 - 1;
    let right = stored(&batch(serial, 2, 300), from.get(), EPOCH.get());
    // Half a batch repairs nothing.
    assert!(log.repair(&right.slice(..right.len() / 2)).is_err());
    log.repair(&right).unwrap();
    while store.commit_pending() {}
    assert!(!log.is_damaged());
}

/// A log of two-record batches, the first of which has a corrupt byte.
struct Damaged {
    disk: MemoryStorage,
    store: LogStore,
    log: PartitionLog,
    batches: Vec<Bytes>,
}

/// Settings without a cache.
fn uncached() -> LogConfig {
    LogConfig {
        cache_bytes: 0,
        ..config(1 << 20)
    }
}

impl Damaged {
    /// Four batches in one extent and a fifth in another. The log starts at `start`, and a read
    /// there has detected the damage.
    fn from(start: i64) -> Self {
        let disk = MemoryStorage::new();
        let (store, _) = open(&disk, uncached()).unwrap();
        let mut log = take(&store, tp(1, 0));
        let batches: Vec<_> = (0..5)
            .map(|serial| stored(&batch(serial, 2, 300), 2 * serial.cast_signed(), 1))
            .collect();
        for together in [&batches[..4], &batches[4..]] {
            log.append_as_follower(&together.concat().into()).unwrap();
        }
        log.advance_log_start(Offset(start), Bytes::new()).unwrap();
        while store.commit_pending() {}
        let (path, _) = wal_files(&disk).remove(0);
        disk.tamper(&path, |bytes| {
            let value = bytes.windows(50).position(|some| some == [b'v'; 50]);
            bytes[value.unwrap()] ^= 1;
        });
        assert!(log.note_damage(Offset(start)));
        Self {
            disk,
            store,
            log,
            batches,
        }
    }

    /// Asserts that the log is intact and contains `right`, now and after a restart.
    fn expect_repaired_to(self, right: &[u8]) {
        let read = |log: &PartitionLog| {
            let snapshot = log.snapshot();
            let (start, end) = (snapshot.log_start(), snapshot.end());
            snapshot
                .read(start, end, 1 << 20, true)
                .unwrap()
                .into_bytes()
        };
        while self.store.commit_pending() {}
        assert!(!self.log.is_damaged());
        assert_eq!(read(&self.log), right);
        drop(self.log);
        self.store.close(BrokerEpoch(1)).unwrap();
        drop(self.store);
        let (store, _) = open(&self.disk, uncached()).expect("what is deleted may be damaged");
        let log = take(&store, tp(1, 0));
        assert!(!log.is_damaged());
        assert_eq!(read(&log), right);
    }
}

/// If the log start offset lies within the extent, the leader sends only the rest of it.
#[test]
fn damage_around_the_log_start_is_repaired_with_the_remaining_batches() {
    let mut damaged = Damaged::from(5);
    assert_eq!(damaged.log.fetch_position().0, Offset(5));
    let right = damaged.batches[2..].concat();
    let together: Bytes = damaged.batches[2..4].concat().into();
    assert_eq!(
        damaged.log.repair(&together).unwrap(),
        RepairOutcome::Replaced
    );
    damaged.expect_repaired_to(&right);
}

/// The prefix shared with the leader may be committed, so it replaces the damage atomically, even
/// on a full disk or across a crash.
#[test]
fn repair_from_a_diverging_leader_never_drops_the_shared_prefix() {
    let mut damaged = Damaged::from(5);
    let theirs = stored(&batch(9, 2, 300), 6, 2);
    let common = damaged.batches[2].clone();
    let found = damaged.log.repair(&[&common[..], &theirs].concat().into());
    let parted = RepairOutcome::Parted {
        from: Offset(5),
        at: Offset(6),
        shared: common.len(),
    };
    assert_eq!(found.unwrap(), parted);
    damaged.disk.set_capacity(Some(0));
    // The committer detects this with the first frame.
    damaged.log.note_producers(Offset(6), Bytes::new()).unwrap();
    while damaged.store.commit_pending() {}
    let full = damaged.log.replace_suffix(&common);
    assert!(
        matches!(full, Err(AppendError::DiskFull { .. })),
        "{full:?}"
    );
    assert_eq!(damaged.log.written_end(), Offset(10));
    damaged.disk.set_capacity(None);
    while damaged.store.commit_pending() {}
    damaged.log.replace_suffix(&common).unwrap();
    assert_eq!(damaged.log.held_end(), Offset(5), "until it is written");
    while damaged.store.commit_pending() {}
    assert_eq!(damaged.log.held_end(), Offset(6));
    damaged.log.append_as_follower(&theirs).unwrap();
    damaged.expect_repaired_to(&[common, theirs].concat());
}

/// The leader's log ends within the damage. The shared prefix stays, since it may be committed, and
/// the rest is truncated where the leader's next epoch starts.
#[test]
fn damage_is_repaired_up_to_the_leaders_log_end() {
    let mut damaged = Damaged::from(0);
    let log = &mut damaged.log;
    assert_eq!(log.fetch_position(), (Offset(0), None));
    let shared: Bytes = damaged.batches[..2].concat().into();
    assert_eq!(log.repair(&shared).unwrap(), RepairOutcome::Replaced);
    assert_eq!(log.fetch_position(), (Offset(4), Some(EPOCH)));
    assert_eq!(log.written_end(), Offset(10), "nothing is cut");
    let theirs = stored(&batch(9, 2, 300), 4, 2);
    let parted = RepairOutcome::Parted {
        from: Offset(4),
        at: Offset(4),
        shared: 0,
    };
    assert_eq!(log.repair(&theirs).unwrap(), parted);
    log.truncate(Offset(4)).unwrap();
    log.append_as_follower(&theirs).unwrap();
    damaged.expect_repaired_to(&[shared, theirs].concat());
}

/// Nothing proves that the last records were durable, yet they may have been acknowledged.
#[test]
fn a_flipped_bit_in_the_last_records_loses_nothing() {
    let disk = MemoryStorage::new();
    let models = written(&disk, 3, false);
    let (path, size) = wal_files(&disk).pop().unwrap();
    disk.tamper(&path, |bytes| bytes[size - 40] ^= 4);
    let store = healthy(&disk);
    let mut log = take(&store, tp(1, 0));
    assert!(log.is_damaged());
    assert!(log.restore_flipped().unwrap());
    while store.commit_pending() {}
    assert_like(&log, models.last().unwrap(), 1000);
}

#[test]
fn two_flipped_bits_in_the_middle_are_refused() {
    let disk = MemoryStorage::new();
    written(&disk, 30, false);
    let (path, size) = wal_files(&disk).remove(0);
    disk.tamper(&path, |bytes| {
        bytes[size / 2] ^= 4;
        bytes[size / 2 + 1] ^= 4;
    });
    let before = contents(&disk);
    let error = open(&disk, config(4096)).err().unwrap().to_string();
    assert!(error.contains(path.to_str().unwrap()), "{error}");
    assert_eq!(contents(&disk), before, "nothing was changed");
}

proptest! {
    #![proptest_config(cases(256))]

    /// A flipped bit never changes what is read, and never passes for a torn tail.
    #[test]
    fn a_flipped_bit_loses_nothing(seed in any::<u64>(), clean in any::<bool>()) {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let disk = MemoryStorage::new();
        let models = written(&disk, rng.random_range(1..12), clean);
        let files = wal_files(&disk);
        let at = rng.random_range(0..files.len());
        let (path, size) = &files[at];
        let bit = rng.random_range(0..size * 8);
        disk.tamper(path, |bytes| bytes[bit / 8] ^= 1 << (bit % 8));
        let store = healthy(&disk);
        let mut log = take(&store, tp(1, 0));
        if log.is_damaged() {
            repair_from_models(&mut log, &store, &models);
        }
        assert_like(&log, models.last().unwrap(), 1000);
        drop((log, store));
        // The corrupt bytes are still on disk, but are no longer read.
        let store = healthy(&disk);
        let log = take(&store, tp(1, 0));
        prop_assert!(!log.is_damaged());
        assert_like(&log, models.last().unwrap(), 1000);
    }

    /// A shortened file is accepted only if nothing proves that more was durable.
    #[test]
    fn a_file_cut_short_is_refused_or_cut_off(seed in any::<u64>(), clean in any::<bool>()) {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let disk = MemoryStorage::new();
        let models = written(&disk, rng.random_range(1..12), clean);
        let files = wal_files(&disk);
        let at = rng.random_range(0..files.len());
        let (path, size) = &files[at];
        let keep = rng.random_range(0..*size);
        disk.tamper(path, |bytes| bytes.truncate(keep));
        match open(&disk, config(4096)) {
            Ok((store, _)) => {
                prop_assert!(!clean && at == files.len() - 1);
                let end = take(&store, tp(1, 0)).written_end().get();
                let model = models.iter().find(|model| model.end == end).unwrap();
                assert_like(&take(&store, tp(1, 0)), model, 1000);
            }
            Err(OpenError::Corrupt { file, .. }) => {
                prop_assert_eq!(file, path.display().to_string());
                prop_assert!(clean || at < files.len() - 1);
            }
            Err(error) => panic!("{error}"),
        }
    }
}

#[test]
fn a_missing_file_in_the_middle_is_refused() {
    let disk = MemoryStorage::new();
    written(&disk, 30, false);
    let files = wal_files(&disk);
    assert!(files.len() > 3);
    disk.remove(&files[1].0).unwrap();
    let error = open(&disk, config(4096)).err().unwrap().to_string();
    assert!(error.contains("was durable"), "{error}");
    assert!(error.contains(files[0].0.to_str().unwrap()), "{error}");
}

#[test]
fn a_missing_first_file_is_refused() {
    let disk = MemoryStorage::new();
    written(&disk, 30, false);
    disk.remove(&wal_files(&disk)[0].0).unwrap();
    let next = wal_files(&disk)[0].0.display().to_string();
    let error = open(&disk, config(4096)).err().unwrap().to_string();
    assert!(error.contains("the files before it are missing"), "{error}");
    assert!(error.contains(&next), "{error}");
}

#[test]
fn a_log_records_its_owner_and_id() {
    let disk = MemoryStorage::new();
    let of = |broker, id| LogConfig {
        identity: Some(LogIdentity {
            broker: BrokerId(broker),
            log: uuid::Uuid::from_u128(id),
        }),
        ..config(4096)
    };
    let found = |broker, id| open(&disk, of(broker, id)).map(|(store, _)| store.found());
    let log = |id, empty| LogFound {
        id: uuid::Uuid::from_u128(id),
        empty,
    };
    assert_eq!(found(1, 7).unwrap(), log(7, true), "begun");
    assert_eq!(found(1, 8).unwrap(), log(7, true), "its id stays");
    written(&disk, 3, false);
    assert_eq!(found(1, 9).unwrap(), log(7, false));
    let before = contents(&disk);
    let error = found(2, 9).unwrap_err();
    assert!(matches!(error, OpenError::Foreign { .. }), "{error}");
    let said = error.to_string();
    assert!(said.contains("the log of broker 1"), "{said}");
    assert_eq!(contents(&disk), before, "nothing was changed");
    disk.tamper(Path::new("log/identity"), |bytes| bytes.truncate(5));
    let error = found(1, 9).unwrap_err();
    assert!(matches!(error, OpenError::Corrupt { .. }), "{error}");
    for (path, _) in disk.files() {
        disk.remove(&path).unwrap();
    }
    assert_eq!(found(1, 9).unwrap(), log(9, true), "another log");
}

#[test]
fn a_log_of_which_only_the_identity_is_left_is_refused() {
    let disk = MemoryStorage::new();
    let settings = LogConfig {
        identity: Some(LogIdentity {
            broker: BrokerId(1),
            log: uuid::Uuid::from_u128(1),
        }),
        ..config(4096)
    };
    for clean in [true, false] {
        let (store, _) = open(&disk, settings.clone()).expect("begun or there");
        if clean {
            store.close(BrokerEpoch(1)).unwrap();
        }
    }
    // The log has no partition records, yet it is known to have had files.
    for (path, _) in disk.files() {
        if !path.ends_with("identity") {
            disk.remove(&path).unwrap();
        }
    }
    let error = open(&disk, settings).err().expect("nothing is left of it");
    assert!(matches!(error, OpenError::Gone { .. }), "{error}");
}

#[test]
fn missing_files_after_a_clean_stop_are_refused() {
    let disk = MemoryStorage::new();
    written(&disk, 30, true);
    for (path, _) in wal_files(&disk) {
        disk.remove(&path).unwrap();
    }
    let error = open(&disk, config(4096)).err().unwrap().to_string();
    assert!(error.contains("closed cleanly"), "{error}");
}

#[test]
fn frames_of_an_unfinished_write_prove_nothing() {
    let disk = MemoryStorage::new();
    let store = healthy(&disk);
    let mut log = take(&store, tp(1, 0));
    let mut model = ModelLog::default();
    let first = batch(0, 1, 10);
    log.append(EPOCH, &produced(&first)).unwrap();
    store.commit_pending();
    model.append(EPOCH.get(), &first);
    // One group of three frames, of which the first did not reach the disk.
    for serial in 1..4 {
        log.append(EPOCH, &produced(&batch(serial, 1, 600)))
            .unwrap();
    }
    store.commit_pending();
    drop((log, store));
    let (path, _) = wal_files(&disk).remove(0);
    disk.tamper(&path, |bytes| bytes[400..500].fill(0));
    let store = healthy(&disk);
    let torn = store.torn_tail().unwrap();
    let reason = &torn.reason;
    assert!(
        reason.starts_with("the frame's payload fails its CRC"),
        "{reason}"
    );
    assert!(torn.bytes > 1800);
    let said = torn.to_string();
    assert!(said.contains("is not known"), "{said}");
    assert_like(&take(&store, tp(1, 0)), &model, 100);
    let reopened = |_| {
        drop(store);
        healthy(&disk)
    };
    assert_eq!(reopened(()).torn_tail(), None, "it is cut off once");
}

#[test]
fn damage_is_found_when_it_is_read() {
    let disk = MemoryStorage::new();
    let settings = LogConfig {
        cache_bytes: 0,
        ..config(4096)
    };
    let (store, _) = open(&disk, settings).unwrap();
    let mut log = take(&store, tp(1, 0));
    for serial in 0..8 {
        log.append(EPOCH, &produced(&batch(serial, 2, 300)))
            .unwrap();
        store.commit_pending();
    }
    let snapshot = log.snapshot();
    let whole = read_all(&snapshot, 1000);
    let (path, size) = wal_files(&disk).remove(0);
    for position in 32..size {
        disk.tamper(&path, |bytes| bytes[position] ^= 0x10);
        let mut from = Offset(0);
        let mut read = Vec::new();
        let outcome = loop {
            match snapshot.read(from, snapshot.end(), 1000, true) {
                Ok(records) if records.size == 0 => break Ok(()),
                Ok(records) => {
                    from = records.next_offset;
                    read.extend_from_slice(&records.into_bytes());
                }
                Err(error) => break Err(error),
            }
        };
        match outcome {
            Ok(()) => assert_eq!(read, whole, "a byte outside the batches: {position}"),
            Err(ReadError::Corrupt {
                file,
                position: found,
                ..
            }) => {
                assert_eq!(file, path.display().to_string());
                assert!(found <= position as u64);
                assert_eq!(read, whole[..read.len()]);
            }
            Err(error) => panic!("{error}"),
        }
        disk.tamper(&path, |bytes| bytes[position] ^= 0x10);
    }
    disk.fail_reads(true);
    let error = snapshot.read(Offset(0), Offset(2), 1000, true).unwrap_err();
    assert!(matches!(error, ReadError::Io { .. }), "{error}");
    assert_eq!(error.code(), 56);
}

#[test]
fn intact_data_before_a_bad_sector_is_served() {
    let disk = MemoryStorage::new();
    let store = healthy(&disk);
    let mut log = take(&store, tp(1, 0));
    // Two epochs make two adjacent extents, which are read together.
    let [first, second] = [(0, 1), (2, 2)].map(|(at, epoch)| stored(&batch(1, 2, 300), at, epoch));
    let both = [&first[..], &second[..]].concat().into();
    log.append_as_follower(&both).unwrap();
    while store.commit_pending() {}
    drop((log, store));
    let (path, bytes) = contents(&disk)
        .into_iter()
        .find(|(path, _)| path.extension().is_some_and(|ext| ext == "wal"))
        .unwrap();
    let at = bytes.windows(second.len()).position(|part| part == second);
    let store = healthy(&disk);
    let log = take(&store, tp(1, 0));
    disk.add_bad_sector(&path, at.unwrap() as u64 + 100);
    let snapshot = log.snapshot();
    let read = |from| snapshot.read(Offset(from), snapshot.end(), 1 << 20, true);
    assert_eq!(read(0).unwrap().into_bytes(), first);
    assert!(matches!(read(2), Err(ReadError::Io { .. })));
}

#[test]
fn a_corrupt_producer_snapshot_is_skipped() {
    let disk = MemoryStorage::new();
    let store = healthy(&disk);
    let mut log = take(&store, tp(1, 0));
    let batches = [1, 2].map(|serial| batch(serial, 2, 300));
    log.append(EPOCH, &produced(&batches[0])).unwrap();
    let note = Bytes::from_static(b"who has written what");
    log.note_producers(Offset(2), note.clone()).unwrap();
    while store.commit_pending() {}
    log.append(EPOCH, &produced(&batches[1])).unwrap();
    while store.commit_pending() {}
    let whole = read_all(&log.snapshot(), 1000);
    drop((log, store));
    let (path, _) = wal_files(&disk).remove(0);
    disk.tamper(&path, |bytes| {
        let at = bytes.windows(note.len()).position(|part| part == note);
        bytes[at.expect("it is there")] ^= 0x11;
    });
    let store = healthy(&disk);
    let log = take(&store, tp(1, 0));
    assert_eq!(read_all(&log.snapshot(), 1000), whole);
    let noted = log.snapshot();
    assert_eq!(
        noted.producers().map(|(as_of, _)| as_of).max(),
        Some(Offset(0))
    );
}

#[test]
fn unrelated_files_are_left_alone() {
    let disk = MemoryStorage::new();
    disk.replace(Path::new("log/notes.txt"), b"mine").unwrap();
    written(&disk, 3, false);
    let storage: Arc<dyn Storage> = Arc::new(disk.clone());
    let (store, _) = open(&disk, config(4096)).unwrap();
    drop(store);
    assert_eq!(
        read_small(&*storage, Path::new("log/notes.txt"))
            .unwrap()
            .unwrap(),
        b"mine"
    );
}
