//! How fast the broker's parts are, without a disk and a network: `cargo bench -p broker`.
//!
//! Each is on the way of every batch: it is checked when it comes, looked up among its producer's
//! last ones, appended and committed, and read again. `harness bench` measures the whole.

use std::hint::black_box;
use std::sync::Arc;

use broker_base::types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId, TopicPartition};
use broker_log::{LogConfig, LogStore, PartitionLog, ProducedBatch};
use broker_rules::replication::producers::{ProducerStates, SequencedBatch};
use broker_runtime::storage::memory::MemoryStorage;
use bytes::Bytes;
use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};

/// What a producer sends at most in one batch, by Kafka's default.
const BATCH: usize = 16 << 10;
const MAX: usize = 1 << 20;

/// A batch of one record, whose content is of no interest here.
fn batch(size: usize) -> Bytes {
    let mut bytes = vec![0xa5; size];
    bytes[0..21].fill(0);
    let length = u32::try_from(size - 12).expect("small");
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    bytes[16] = 2;
    bytes[21..61].fill(0);
    bytes[43..57].fill(0xff);
    bytes[57..61].copy_from_slice(&1i32.to_be_bytes());
    let crc = crc32c::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    Bytes::from(bytes)
}

fn produced() -> ProducedBatch {
    ProducedBatch::validate(batch(BATCH), MAX).expect("a good batch")
}

/// A log in memory that holds what is written until its files are synced.
fn log() -> (LogStore, PartitionLog) {
    let config = LogConfig {
        min_free_bytes: 0,
        ..LogConfig::new("log".into())
    };
    let storage = Arc::new(MemoryStorage::new());
    let store = LogStore::open_manual(config, storage, Box::new(|why| panic!("{why}")));
    let store = store.expect("an empty log");
    let tp = TopicPartition {
        topic: TopicId::default(),
        partition: 0,
    };
    let log = store.partition(tp, Arc::new(|| {})).expect("a partition");
    (store, log)
}

fn check(criterion: &mut Criterion) {
    let bytes = batch(BATCH);
    let mut group = criterion.benchmark_group("a batch of 16 KiB");
    group.throughput(Throughput::Bytes(BATCH as u64));
    group.bench_function("is checked", |bench| {
        bench.iter(|| ProducedBatch::validate(black_box(bytes.clone()), MAX));
    });
    group.finish();
}

/// Each time a log of its own, or memory would run out.
fn append(criterion: &mut Criterion) {
    const BATCHES: usize = 64;
    let produced = produced();
    let mut group = criterion.benchmark_group("64 batches of 16 KiB");
    group.throughput(Throughput::Bytes((BATCHES * BATCH) as u64));
    group.bench_function("are appended and committed", |bench| {
        let write = |(store, log): &mut (LogStore, PartitionLog)| {
            for _ in 0..BATCHES {
                log.append(LeaderEpoch(0), &produced)
                    .expect("there is room");
                while store.commit_pending() {}
            }
        };
        bench.iter_batched_ref(log, write, BatchSize::PerIteration);
    });
    group.finish();
}

fn read(criterion: &mut Criterion) {
    let (store, mut log) = log();
    for _ in 0..256 {
        log.append(LeaderEpoch(0), &produced()).expect("room");
        while store.commit_pending() {}
    }
    let snapshot = log.snapshot();
    let mut group = criterion.benchmark_group("a fetch");
    group.throughput(Throughput::Bytes(1 << 20));
    group.bench_function("of 1 MiB is read from memory", |bench| {
        bench.iter(|| snapshot.read(Offset(0), snapshot.end(), 1 << 20, true));
    });
    group.finish();
}

/// A thousand producers take turns.
fn producers(criterion: &mut Criterion) {
    let mut states = ProducerStates::for_log_starting_at(Offset::ZERO);
    let mut sent = 0_i64;
    criterion.bench_function("a sequence number is judged and remembered", |bench| {
        bench.iter(|| {
            let (producer, round) = (sent % 1000, sent / 1000);
            let batch = SequencedBatch {
                producer_id: ProducerId(producer),
                producer_epoch: ProducerEpoch(0),
                base_sequence: i32::try_from(round & i64::from(i32::MAX)).expect("masked"),
                records: 1,
                max_timestamp_ms: 0,
            };
            let verdict = states.validate(&batch);
            states.appended(&batch, Offset(sent));
            sent += 1;
            verdict
        });
    });
}

criterion_group!(parts, check, append, read, producers);
criterion_main!(parts);
