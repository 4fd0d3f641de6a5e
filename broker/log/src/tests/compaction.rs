//! The log under compaction and with index pages, beside truncation, deletion, the WAL cleaner and
//! restarts.

use std::path::Path;

use broker_base::records::batch::headers;
use broker_base::records::compaction::Gap;
use broker_base::types::{LeaderEpoch, Offset};
use broker_runtime::storage::Storage;
use broker_runtime::storage::memory::MemoryStorage;
use bytes::Bytes;
use proptest::prelude::*;
use proptest::sample::Index;

use super::support::{ModelLog, assert_like, batch, cases, config, open, produced, take, tp};
use crate::{LogConfig, LogStore, PartitionLog};

struct Bench {
    disk: MemoryStorage,
    store: LogStore,
    log: PartitionLog,
    model: ModelLog,
    serial: u64,
}

impl Bench {
    fn on(disk: MemoryStorage, roll_bytes: u64, model: ModelLog, serial: u64) -> Self {
        let settings = LogConfig {
            cache_bytes: 2000,
            ..config(roll_bytes)
        };
        let store = open(&disk, settings).unwrap().0;
        let log = take(&store, tp(1, 0));
        Self {
            disk,
            store,
            log,
            model,
            serial,
        }
    }

    fn new(roll_bytes: u64) -> Self {
        Self::on(MemoryStorage::new(), roll_bytes, ModelLog::default(), 0)
    }

    fn append(&mut self, count: usize, size: usize) {
        for _ in 0..count {
            self.serial += 1;
            let (bytes, epoch) = (batch(self.serial, 2, size), (self.serial / 50) as i32);
            self.log
                .append(LeaderEpoch(epoch), &produced(&bytes))
                .unwrap();
            self.model.append(epoch, &bytes);
        }
    }

    /// Of `count` batches from the one at `at`, removes those that `removes` selects.
    fn compact(&mut self, at: usize, count: usize, removes: impl Fn(usize) -> bool) {
        let range = at..(at + count).min(self.model.batches.len());
        let mut left: Vec<(i64, i64, i32, Bytes)> = Vec::new();
        let gap_of = |bytes: &Bytes| Gap::of(&headers(bytes).next()?.ok()?);
        for (place, (base, next, epoch, bytes)) in
            self.model.batches[range.clone()].iter().enumerate()
        {
            let gap = Gap::instead_of(&headers(bytes).next().unwrap().unwrap());
            let joined = left.last().and_then(|last| gap_of(&last.3)?.join(gap));
            match (removes(place), joined, left.last_mut()) {
                (false, ..) => left.push((*base, *next, *epoch, bytes.clone())),
                (true, Some(joined), Some(last)) => (last.1, last.3) = (*next, joined.batch()),
                (true, ..) => left.push((*base, *next, *epoch, gap.batch())),
            }
        }
        let bytes: Vec<u8> = left.iter().flat_map(|it| it.3.to_vec()).collect();
        self.log.replace_cleaned(&bytes).unwrap();
        self.model.batches.splice(range, left);
    }

    fn commit(&mut self) {
        while self.store.commit_pending() {}
        self.log.adopt_relocations();
    }

    fn restart(mut self, roll_bytes: u64, without_pointer: bool) -> Self {
        self.commit();
        drop((self.log, self.store));
        if without_pointer {
            self.disk.remove(Path::new("log/checkpoint")).unwrap();
        }
        Self::on(self.disk, roll_bytes, self.model, self.serial)
    }

    fn disk_bytes(&self) -> usize {
        self.disk.files().iter().map(|(_, size)| size).sum()
    }
}

#[derive(Clone, Debug)]
enum Step {
    Append(usize),
    Compact(Index, usize, u64),
    Truncate(Index),
    Delete(Index),
    /// One group, so that the WAL cleaner's records are in flight during the next step.
    Group,
    Commit,
    Restart(bool),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        5 => (1..40usize).prop_map(Step::Append),
        5 => (any::<Index>(), 1..64usize, any::<u64>())
            .prop_map(|(at, count, removed)| Step::Compact(at, count, removed)),
        1 => any::<Index>().prop_map(Step::Truncate),
        1 => any::<Index>().prop_map(Step::Delete),
        8 => Just(Step::Group),
        2 => Just(Step::Commit),
        1 => any::<bool>().prop_map(Step::Restart),
    ]
}

proptest! {
    #![proptest_config(cases(60))]

    #[test]
    fn a_log_that_is_compacted_paged_and_copied_matches_its_model(
        steps in prop::collection::vec(step(), 1..80),
    ) {
        let mut bench = Bench::new(4096);
        for step in steps {
            let model = &bench.model;
            let offsets = (model.end - model.log_start + 1) as usize;
            let offset = |at: Index| model.log_start + at.index(offsets) as i64;
            match step {
                Step::Append(count) => bench.append(count, 40),
                Step::Compact(..) if model.batches.is_empty() => {}
                Step::Compact(at, count, removed) => {
                    let at = at.index(model.batches.len());
                    bench.compact(at, count, |it| removed >> it & 1 == 1);
                }
                Step::Truncate(at) => {
                    let to = offset(at);
                    bench.log.truncate(Offset(to)).unwrap();
                    bench.model.truncate(to);
                }
                Step::Delete(at) => {
                    let to = offset(at);
                    bench.log.advance_log_start(Offset(to), Bytes::new()).unwrap();
                    bench.model.advance_log_start(to);
                }
                Step::Group => drop(bench.store.commit_pending()),
                Step::Commit => bench.commit(),
                Step::Restart(without_pointer) => bench = bench.restart(4096, without_pointer),
            }
            assert_like(&bench.log, &bench.model, 700);
        }
    }
}

#[test]
fn the_index_in_memory_grows_with_the_logarithm_of_the_batches() {
    let mut bench = Bench::new(1 << 20);
    for _ in 0..256 {
        bench.append(16, 1);
        bench.commit();
    }
    for _ in 0..2 {
        let in_memory = bench.log.state.index.len();
        assert!(in_memory < 40, "{in_memory} extents for 4,096 batches");
        assert_like(&bench.log, &bench.model, 5000);
        let found = bench.log.snapshot().find_timestamp(3001, Offset(i64::MAX));
        assert_eq!(found.unwrap().unwrap().offset, Offset(3999));
        bench = bench.restart(1 << 20, false);
    }
}

#[test]
fn a_wal_smaller_than_one_file_shrinks_after_compaction() {
    let mut bench = Bench::new(64 << 20);
    bench.append(40, 50_000);
    bench.commit();
    bench.compact(0, 40, |at| at < 38);
    let checkpoint = bench.log.cleaner_checkpoint().after_pass(Offset(80), None);
    bench.log.store_cleaner_checkpoint(checkpoint).unwrap();
    assert_eq!(bench.log.durably_cleaned(), Offset(0));
    bench.commit();
    assert_eq!(bench.log.durably_cleaned(), Offset(80));
    assert!(bench.disk_bytes() < 250_000, "{}", bench.disk_bytes());
    let bench = bench.restart(64 << 20, true);
    assert_like(&bench.log, &bench.model, 1000);
    assert_eq!(bench.log.durably_cleaned(), Offset(80));
}

#[test]
fn the_batches_behind_a_corrupt_index_page_are_fetched_again_in_parts() {
    let mut bench = Bench::new(1 << 20);
    bench.append(100, 1);
    for _ in 0..10 {
        bench.append(2, 1);
        bench.commit();
    }
    let page = bench.log.state.index.get(0).unwrap().clone();
    assert!(page.depth() > 1, "{page:?}");
    let at = crate::wal_files::FILE_HEADER + page.lsn.get() as usize + page.len as usize - 1;
    let file = Path::new("log").join(crate::wal_files::file_name(Default::default()));
    bench.disk.tamper(&file, |bytes| bytes[at] ^= 0xff);
    let (_, found) = bench.log.snapshot().scrub(Offset(0), usize::MAX);
    assert!(bench.log.note_damage(found.unwrap()));
    while bench.log.is_damaged() {
        let from = bench.log.fetch_position().0.get();
        assert!(
            bench
                .log
                .snapshot()
                .read(Offset(from), Offset(240), 1, true)
                .is_err()
        );
        let (records, _) = bench.model.read(from, 240, 500, true);
        bench.log.repair(&records.into()).unwrap();
        bench.commit();
    }
    assert_like(&bench.log, &bench.model, 1000);
}

#[test]
fn nothing_is_written_that_earlier_releases_cannot_read_until_compaction_is_enabled() {
    let disk = MemoryStorage::new();
    let settings = LogConfig {
        cache_bytes: 0,
        ..config(1 << 20)
    };
    let store =
        LogStore::open_manual(settings, std::sync::Arc::new(disk), Box::new(|_| {})).unwrap();
    let mut log = take(&store, tp(1, 0));
    let mut append = |count| {
        for serial in 0..count {
            log.append(LeaderEpoch(0), &produced(&batch(serial, 1, 1)))
                .unwrap();
            while store.commit_pending() {}
        }
        log.adopt_relocations();
        log.state.index.len()
    };
    assert_eq!(append(100), 100);
    store.enable_compaction();
    assert!(append(10) < 20);
}

#[test]
fn rewritten_batches_keep_their_age() {
    let mut bench = Bench::new(1 << 20);
    for _ in 0..3 {
        bench.serial += 3_600_000;
        let bytes = batch(bench.serial, 2, 1);
        bench.log.append(LeaderEpoch(0), &produced(&bytes)).unwrap();
        bench.model.append(0, &bytes);
    }
    bench.compact(0, 3, |_| false);
    let retention = crate::Retention {
        segment_bytes: i64::MAX,
        segment_ms: 60_000,
        retention_bytes: -1,
        retention_ms: 5_000_000,
    };
    let kept = bench
        .log
        .snapshot()
        .start_to_keep(&retention, 3 * 3_600_000, Offset(6));
    assert_eq!(kept, Offset(2));
}
