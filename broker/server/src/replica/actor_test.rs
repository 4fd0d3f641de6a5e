//! Tests of one partition actor in isolation. Broker 1 leads, and the test plays broker 2, the
//! controller and the committer. Also shows the wrong response that each of the actor's seeded bugs
//! causes.

use std::sync::atomic::AtomicBool;

use broker_base::invariants::tripped;
use broker_base::types::{Durability, TopicId};
use broker_log::{LogConfig, LogStore};
use broker_meta::handle::MetadataHandle;
use broker_rules::replication::cluster::{PartitionMeta, Peer};
use broker_rules::replication::core::Settings;
use broker_rules::replication::follower::{FetchAnswer, LeaderResponse};
use broker_runtime::storage::memory::MemoryStorage;
use bytes::{Bytes, BytesMut};
use kafka_protocol::records::{
    Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use tokio::sync::watch;
use tokio::time::Instant;

use super::*;
use crate::replica::partition::Inbox;

#[path = "actor/any_damage_test.rs"]
mod any_damage;
#[path = "actor/compaction_test.rs"]
mod compaction;
#[path = "actor/damage_test.rs"]
mod damage;
#[path = "actor/expiry_test.rs"]
mod expiry;
#[path = "../../../rules/src/replication/fixtures_test.rs"]
mod fixtures;
#[path = "actor/transactions_test.rs"]
mod transactions;
use fixtures::{fetch, meta, settings};

struct Bench {
    actor: Actor,
    store: LogStore,
}

type PendingResponse = oneshot::Receiver<ProduceOutcome>;

/// The initial uptime of a bench's process.
const A_MINUTE: Duration = Duration::from_secs(60);

/// Starts broker 1 on the content of `store`.
fn bench_on(store: LogStore, bugs: BugSet) -> Bench {
    bench_of(1, store, bugs)
}

fn bench_of(broker: i32, store: LogStore, bugs: BugSet) -> Bench {
    let tp = TopicPartition {
        topic: TopicId(uuid::Uuid::from_u128(1)),
        partition: 0,
    };
    let settings = Settings {
        bugs,
        durability: Durability::Fsync,
        ..settings(broker)
    };
    let (proposals, _) = mpsc::channel(1);
    let (_, image) = broker_meta::latest::channel(Arc::default());
    let (_, epoch) = broker_meta::latest::channel(None);
    let (_, controller) = broker_meta::latest::channel(None);
    let shared = Shared {
        settings,
        meta: MetadataHandle::new(proposals, image, epoch, controller),
        ticks: mpsc::unbounded_channel().0,
        counters: Default::default(),
        isr_proposals: mpsc::unbounded_channel().0,
        started: Instant::now() - A_MINUTE,
        following: watch::Sender::new(0),
        alarm_limits: broker_rules::replication::alarm::Limits {
            stalled_for: Duration::from_secs(5),
            behind: 100,
        },
        alarms: Arc::default(),
        has_freed_memory: AtomicBool::default(),
        inbox: Arc::new(Inbox::new(1 << 20)),
    };
    let (own, mailbox) = mpsc::unbounded_channel();
    let log = store.partition(tp, Arc::new(|| {})).expect("free");
    let held_pending = Arc::new(AtomicBool::new(false));
    let actor = Actor::new(
        Arc::new(shared),
        log,
        mailbox,
        own.downgrade(),
        held_pending,
    );
    Bench { actor, store }
}

/// Opens a store on `disk` without a cache.
fn store_on(disk: &MemoryStorage, bugs: BugSet) -> LogStore {
    let config = LogConfig {
        bugs,
        min_free_bytes: 0,
        cache_bytes: 0,
        ..LogConfig::new("log".into())
    };
    let storage = Arc::new(disk.clone());
    let store = LogStore::open_manual(config, storage, Box::new(|why| panic!("{why}")));
    store.expect("a log")
}

/// Starts broker 1 on the content of `disk`.
fn started(disk: &MemoryStorage, bugs: BugSet) -> Bench {
    bench_on(store_on(disk, bugs), bugs)
}

/// Broker 1 leads epoch 1, broker 2 is in sync.
fn leading(bugs: BugSet) -> Bench {
    let mut bench = started(&MemoryStorage::new(), bugs);
    bench.image(meta(1, 1, 1, &[1, 2]));
    bench
}

/// Broker 1 led epoch 1 and has three batches, none known to be committed. It is then killed, and
/// one bit of the first batch's header is flipped.
fn damaged() -> Bench {
    let disk = MemoryStorage::new();
    let mut bench = started(&disk, BugSet::NONE);
    bench.image(meta(1, 1, 1, &[1, 2]));
    bench.produce(Acks::One, &[0, 2, 4]);
    bench.commit();
    drop(bench);
    let file = disk.files().into_iter().map(|(path, _)| path);
    let mut wal = file.filter(|path| path.extension().is_some_and(|ext| ext == "wal"));
    disk.tamper(&wal.next().expect("one file"), |bytes| {
        let value = bytes.windows(10).position(|ten| ten == [b'x'; 10]);
        // The first value follows 6 bytes of its record and 61 of the batch header, whose 17th byte
        // is the magic.
        bytes[value.expect("it is there") - 67 + 16] ^= 1;
    });
    let bench = started(&disk, BugSet::NONE);
    assert!(bench.actor.log.is_damaged());
    bench
}

/// Two records of producer 7 from `sequence` on.
fn batch(sequence: i32) -> ProducedBatch {
    let record = |offset: i32| Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: 7,
        producer_epoch: 0,
        timestamp_type: TimestampType::Creation,
        offset: i64::from(offset),
        sequence: sequence + offset,
        timestamp: 1,
        key: None,
        value: Some(vec![b'x'; 10].into()),
        headers: Default::default(),
    };
    let mut bytes = BytesMut::new();
    let options = RecordEncodeOptions {
        version: 2,
        compression: Compression::None,
    };
    RecordBatchEncoder::encode(&mut bytes, &[record(0), record(1)], &options).expect("encodes");
    ProducedBatch::validate(bytes.freeze(), 1 << 20).expect("sound")
}

impl Bench {
    /// Handles all `messages` in one turn.
    fn turn(&mut self, messages: Vec<Message>) {
        for message in messages {
            self.actor.handle(message);
        }
        self.actor.end_turn();
    }

    fn image(&mut self, meta: PartitionMeta) {
        self.turn(vec![Message::Image(Arc::new(meta))]);
    }

    fn produce(&mut self, acks: Acks, sequences: &[i32]) -> Vec<PendingResponse> {
        let (messages, responses) = sequences
            .iter()
            .map(|sequence| {
                let (reply, response) = oneshot::channel();
                let batch = batch(*sequence);
                let share = self.actor.shared.inbox.share(batch.size());
                let message = Message::Append {
                    batch,
                    acks,
                    reply,
                    share,
                };
                (message, response)
            })
            .unzip();
        self.turn(messages);
        responses
    }

    /// Makes all appends durable.
    fn commit(&mut self) {
        while self.store.commit_pending() {}
        self.turn(vec![Message::Held]);
    }

    /// Broker 2 fetches at `offset`, reporting that it holds everything below.
    fn fetched(&mut self, epoch: i32, offset: i64) {
        let fetch: FollowerFetch = fetch(2, epoch, offset, None);
        let (reply, _) = oneshot::channel();
        self.turn(vec![Message::Fetch {
            fetch,
            log_start: Offset(0),
            reply,
        }]);
    }

    /// Broker 2, as leader, responds to the pending fetch.
    fn respond(&mut self, said: LeaderResponse, records: Bytes, log_start: i64) {
        let asked = self.actor.core.position(&self.actor.log);
        let (taken, _) = oneshot::channel();
        self.turn(vec![Message::Fetched {
            answer: FetchAnswer {
                asked: asked.expect("it follows, and its log is held"),
                said,
            },
            records,
            log_start: Offset(log_start),
            taken,
        }]);
        self.commit();
    }

    /// Rebuilds the producer state as if the damage had lasted for a minute.
    fn give_up_unreadable(&mut self) {
        self.actor.rebuild_producers();
        self.actor.unreadable = self.actor.unreadable.map(|(at, _)| (at, Duration::ZERO));
        self.actor.rebuild_producers();
        self.turn(Vec::new());
    }

    fn end(&self) -> i64 {
        self.actor.log.written_end().get()
    }
}

/// The acknowledged base offset or the error code, or `None` without a response yet.
fn outcome_of(response: &mut PendingResponse) -> Option<Result<i64, ResponseError>> {
    let outcome = response.try_recv().ok()?;
    Some(match outcome {
        Ok(produced) => Ok(produced.base_offset.get()),
        Err(failure) => Err(failure.error),
    })
}

/// Without and with the bug.
fn both(bug: SeededBug) -> [BugSet; 2] {
    [BugSet::NONE, BugSet::NONE.with(bug)]
}

#[test]
fn an_idle_leader_needs_no_tick_and_no_message_for_a_repeated_fetch() {
    let mut bench = leading(BugSet::NONE);
    let view = |bench: &Bench| bench.actor.published.load();
    let (at_end, later) = (fetch(2, 1, 0, None), Instant::now() + A_MINUTE);
    bench.turn(vec![Message::Tick]);
    assert!(bench.actor.awaits_tick, "broker 2 has not fetched");
    assert!(view(&bench).repeatable(&at_end).is_none());
    bench.fetched(1, 0);
    bench.turn(vec![Message::Tick]);
    assert!(!bench.actor.awaits_tick);
    assert!(view(&bench).repeatable(&fetch(2, 0, 0, None)).is_none());
    let watch = bench.actor.counter.watch();
    view(&bench).repeatable(&at_end).expect("idle").note(later);
    assert!(!watch.has_changed());
    bench.produce(Acks::One, &[0]);
    assert!(bench.actor.awaits_tick);
    assert!(watch.has_changed() && view(&bench).repeatable(&at_end).is_none());
    let leader = bench.actor.core.as_leader().expect("it leads");
    let (progress, second) = (&leader.progress()[&BrokerId(2)], Duration::from_secs(1));
    assert!(!progress.lags(Offset(2), A_MINUTE * 2, second));
    assert!(progress.lags(Offset(2), A_MINUTE * 3, second));
}

#[test]
fn acks_all_returns_the_base_offset_once_the_isr_has_the_last_record() {
    let mut bench = leading(BugSet::NONE);
    let mut responses = bench.produce(Acks::All, &[0, 2]);
    bench.commit();
    bench.fetched(1, 2);
    assert_eq!(outcome_of(&mut responses[0]), Some(Ok(0)));
    assert_eq!(outcome_of(&mut responses[1]), None);
    bench.fetched(1, 4);
    assert_eq!(outcome_of(&mut responses[1]), Some(Ok(2)));
}

/// A batch is appended, fetched and truncated as a whole, so the high watermark never lies within
/// one. Waiting for its first or its last record is equivalent, which is why M06 is not built.
#[test]
fn m06_is_no_bug_here_because_a_watermark_never_lies_within_a_batch() {
    let mut bench = leading(BugSet::NONE);
    let mut responses = bench.produce(Acks::All, &[0]);
    bench.commit();
    assert_eq!(outcome_of(&mut responses[0]), None);
    assert_eq!(bench.actor.published.load().hw, Offset(0));
    bench.fetched(1, 2);
    assert_eq!(bench.actor.published.load().hw, Offset(2));
    assert_eq!(outcome_of(&mut responses[0]), Some(Ok(0)));
    let cut = bench.actor.log.truncate(Offset(1)).expect("open");
    assert_eq!(cut, Offset(0), "the whole batch goes");
}

#[test]
fn m21_answers_acks_1_before_the_wal_is_written() {
    let outcomes = both(SeededBug::AckBeforeAppend).map(|bugs| {
        let mut bench = leading(bugs);
        outcome_of(&mut bench.produce(Acks::One, &[0])[0])
    });
    assert_eq!(outcomes, [None, Some(Ok(0))]);
}

#[test]
fn m26_a_new_leader_appends_what_it_has_already() {
    let ends = both(SeededBug::ProducerStateNotRebuilt).map(|bugs| {
        let mut bench = leading(bugs);
        bench.produce(Acks::All, &[0]);
        bench.commit();
        // Broker 2 leads for a while. The producer got no response and retries.
        bench.image(meta(2, 2, 2, &[1, 2]));
        bench.image(meta(1, 3, 3, &[1, 2]));
        bench.produce(Acks::All, &[0]);
        bench.end()
    });
    assert_eq!(ends, [2, 4]);
    assert!(tripped().contains(&Invariant::ProducersAreFolded));
}

#[test]
fn m27_appends_two_copies_that_come_together() {
    let ends = both(SeededBug::CheckThenActSequences).map(|bugs| {
        let mut bench = leading(bugs);
        bench.produce(Acks::All, &[0, 0]);
        bench.end()
    });
    assert_eq!(ends, [2, 4]);
    assert!(tripped().contains(&Invariant::SequencesContiguous));
}

#[test]
fn m29_answers_a_duplicate_with_an_offset_where_it_is_not() {
    let outcomes = both(SeededBug::DuplicateNewOffset).map(|bugs| {
        let mut bench = leading(bugs);
        bench.produce(Acks::All, &[0, 2]);
        bench.commit();
        bench.fetched(1, 4);
        outcome_of(&mut bench.produce(Acks::All, &[0])[0])
    });
    assert_eq!(outcomes, [Some(Ok(0)), Some(Ok(4))]);
}

#[test]
fn m53_completes_a_request_of_a_leadership_that_has_ended() {
    let outcomes = both(SeededBug::WaitersOutliveEpoch).map(|bugs| {
        let mut bench = leading(bugs);
        let mut responses = bench.produce(Acks::All, &[0]);
        bench.commit();
        bench.image(meta(2, 2, 2, &[1, 2]));
        // Broker 1 leads again, and may commit different records.
        bench.image(meta(1, 3, 3, &[1, 2]));
        bench.fetched(3, 2);
        outcome_of(&mut responses[0])
    });
    let failed = Err(ResponseError::NotLeaderOrFollower);
    assert_eq!(outcomes, [Some(failed), Some(Ok(0))]);
}

#[test]
fn m54_acknowledges_a_duplicate_of_what_is_not_committed() {
    let outcomes = both(SeededBug::DuplicateAckedEarly).map(|bugs| {
        let mut bench = leading(bugs);
        bench.produce(Acks::All, &[0]);
        outcome_of(&mut bench.produce(Acks::All, &[0])[0])
    });
    assert_eq!(outcomes, [None, Some(Ok(0))]);
}

/// A sole producer's batch as a leader of `epoch` stores it, at the offset of its first sequence
/// number.
fn stored(sequence: i32, epoch: i32) -> Bytes {
    let mut bytes = BytesMut::from(&batch(sequence).bytes()[..]);
    bytes[..8].copy_from_slice(&i64::from(sequence).to_be_bytes());
    // The leader epoch follows the length.
    bytes[12..16].copy_from_slice(&epoch.to_be_bytes());
    bytes.freeze()
}

fn first_batch(epoch: i32) -> Bytes {
    stored(0, epoch)
}

#[test]
fn a_follower_with_a_full_disk_adopts_the_log_start_offset() {
    let disk = MemoryStorage::new();
    let config = LogConfig::new("log".into());
    let on_fatal = Box::new(|why: &str| panic!("{why}"));
    let store = LogStore::open_manual(config, Arc::new(disk.clone()), on_fatal).unwrap();
    let mut bench = bench_on(store, BugSet::NONE);
    bench.image(meta(2, 1, 1, &[1, 2]));
    let said = |first, leader_hw| LeaderResponse::Records {
        first: Some((Offset(first), LeaderEpoch(1))),
        leader_hw: Offset(leader_hw),
    };
    bench.respond(said(0, 0), stored(0, 1), 0);
    disk.set_capacity(Some(1 << 20));
    bench.commit();
    assert!(bench.store.disk_is_full());
    bench.respond(said(2, 4), stored(2, 1), 2);
    assert_eq!(bench.end(), 2, "the records are refused");
    assert_eq!(bench.actor.log.log_start(), Offset(2));
}

#[test]
fn a_repair_fetch_implies_nothing_about_later_records() {
    let mut bench = damaged();
    bench.image(meta(2, 2, 2, &[1, 2]));
    let said = LeaderResponse::Records {
        first: Some((Offset(0), LeaderEpoch(1))),
        leader_hw: Offset(300),
    };
    bench.respond(said, first_batch(1), 0);
    assert!(!bench.actor.log.is_damaged());
    assert_eq!((bench.actor.core.hw(), bench.end()), (Offset(0), 6));
    // Broker 2 never had the other two batches, so they can be truncated.
    let end = broker_base::types::EpochEnd {
        epoch: LeaderEpoch(1),
        end: Offset(2),
    };
    bench.respond(LeaderResponse::Diverging(end), Bytes::new(), 0);
    assert_eq!(bench.end(), 2);
    // The batch's producer is known again, although it was unreadable at first.
    bench.image(meta(1, 3, 3, &[1, 2]));
    bench.produce(Acks::All, &[0]);
    assert_eq!(bench.end(), 2);
}

#[test]
fn the_leaders_log_diverges_at_the_damage() {
    let mut bench = damaged();
    bench.image(meta(2, 2, 2, &[1, 2]));
    let said = LeaderResponse::Records {
        first: Some((Offset(0), LeaderEpoch(2))),
        leader_hw: Offset(0),
    };
    bench.respond(said, first_batch(2), 0);
    assert_eq!(bench.end(), 0);
    assert!(!bench.actor.log.is_damaged());
}

#[test]
fn damage_that_the_leader_has_deleted_is_deleted_here() {
    let mut bench = damaged();
    bench.image(meta(2, 2, 2, &[1, 2]));
    let log_start = Offset(4);
    bench.respond(LeaderResponse::OutOfRange { log_start }, Bytes::new(), 4);
    assert!(!bench.actor.log.is_damaged());
    assert_eq!((bench.actor.log.log_start(), bench.end()), (log_start, 6));
}

#[test]
fn a_leader_rewrites_a_batch_with_a_flipped_bit() {
    let mut bench = damaged();
    bench.image(meta(1, 2, 2, &[1, 2]));
    bench.commit();
    assert!(!bench.actor.log.is_damaged());
    let read = bench.actor.log.snapshot();
    let read = read.read(Offset(0), Offset(2), 1 << 20, true);
    assert_eq!(read.expect("sound").into_bytes(), first_batch(1));
    bench.produce(Acks::All, &[0]);
    assert_eq!(bench.end(), 6, "its producer is known");
}

#[tokio::test]
async fn an_idempotent_producer_must_retry_while_the_log_is_unreadable() {
    let disk = MemoryStorage::new();
    let mut bench = started(&disk, BugSet::NONE);
    bench.image(meta(1, 1, 1, &[1, 2]));
    bench.produce(Acks::All, &[0]);
    bench.commit();
    drop(bench);
    let store = store_on(&disk, BugSet::NONE);
    disk.fail_reads(true);
    let mut bench = bench_on(store, BugSet::NONE);
    bench.image(meta(1, 2, 2, &[1, 2]));
    let mut refused = bench.produce(Acks::All, &[0]);
    let again = Err(ResponseError::KafkaStorageError);
    assert_eq!(outcome_of(&mut refused[0]), Some(again));
    disk.fail_reads(false);
    bench.actor.retry_rebuild_at = Duration::ZERO;
    bench.produce(Acks::All, &[0]);
    assert_eq!(bench.end(), 2, "the batch is known to be there");
    assert!(bench.actor.log.is_damaged(), "as far as is known");
    bench.turn(vec![Message::Tick]);
    assert!(!bench.actor.log.is_damaged(), "it can be read again");
}

/// Five uncommitted batches fill a producer's state. They are then truncated, after the earlier
/// batches were deleted.
#[test]
fn producer_state_of_deleted_batches_survives_truncation_without_a_log_read() {
    let disk = MemoryStorage::new();
    let mut bench = started(&disk, BugSet::NONE);
    bench.image(meta(1, 1, 1, &[1, 2]));
    bench.produce(Acks::All, &[0]);
    bench.commit();
    bench.fetched(1, 2);
    bench.produce(Acks::All, &[2, 4, 6, 8, 10]);
    bench.commit();
    let (reply, _) = oneshot::channel();
    let before = None;
    bench.turn(vec![Message::Delete { before, reply }]);
    bench.commit();
    assert_eq!(bench.actor.log.log_start(), Offset(2));
    bench.image(meta(2, 2, 2, &[1, 2]));
    disk.fail_reads(true);
    let end = broker_base::types::EpochEnd {
        epoch: LeaderEpoch(1),
        end: Offset(2),
    };
    bench.respond(LeaderResponse::Diverging(end), Bytes::new(), 2);
    assert_eq!(bench.end(), 2);
    bench.image(meta(1, 3, 3, &[1, 2]));
    bench.produce(Acks::All, &[2]);
    assert_eq!(bench.end(), 4, "its next batch is welcome");
    bench.produce(Acks::All, &[0]);
    assert_eq!(bench.end(), 4, "its first is a repetition");
}

/// One fetch response shows both that batches are committed and that they were deleted.
#[test]
fn producer_state_survives_a_commit_and_deletion_in_one_response() {
    let disk = MemoryStorage::new();
    let mut bench = started(&disk, BugSet::NONE);
    bench.image(meta(2, 1, 1, &[1, 2]));
    let said = |first, leader_hw| LeaderResponse::Records {
        first,
        leader_hw: Offset(leader_hw),
    };
    let both = [stored(0, 1), stored(2, 1)].concat();
    bench.respond(said(Some((Offset(0), LeaderEpoch(1))), 2), both.into(), 0);
    bench.respond(said(None, 4), Bytes::new(), 4);
    assert_eq!(bench.actor.log.log_start(), Offset(4));
    drop(bench);
    let mut bench = started(&disk, BugSet::NONE);
    bench.image(meta(1, 2, 2, &[1, 2]));
    bench.produce(Acks::All, &[2]);
    assert_eq!(bench.end(), 4, "it is a repetition");
    bench.produce(Acks::All, &[4]);
    assert_eq!(bench.end(), 6, "it is the next one");
}

#[test]
fn producer_state_of_a_damaged_log_is_not_snapshotted() {
    let mut bench = damaged();
    bench.give_up_unreadable();
    let known = bench.actor.producers.as_mut().expect("the rest was read");
    known.commit(Offset(6));
    assert!(!known.is_snapshot_due(Offset(6), true));
}

/// The leader's outcome for a fetch from broker 2.
fn fetch_outcome(bench: &mut Bench, epoch: i32, offset: i64, last: Option<i32>) -> FetchOutcome {
    let fetch = fetch(2, epoch, offset, last);
    let Actor { core, log, .. } = &mut bench.actor;
    core.fetch(&fetch, log, Duration::ZERO).0
}

/// Broker 2 has records of epoch 1 at offsets where others were committed in epoch 2 and since
/// deleted. It would keep their producer state, and acknowledge a retry that is stored nowhere.
#[test]
fn divergence_among_deleted_records_is_reported() {
    let mut bench = started(&MemoryStorage::new(), BugSet::NONE);
    bench.image(meta(1, 2, 2, &[1, 2]));
    bench.produce(Acks::All, &[0]);
    bench.commit();
    bench.fetched(2, 2);
    let (reply, _) = oneshot::channel();
    let before = None;
    bench.turn(vec![Message::Delete { before, reply }]);
    assert_eq!(bench.actor.log.log_start(), Offset(2));
    let (epoch, end) = (LeaderEpoch(1), Offset(0));
    let parted = FetchOutcome::Diverging(broker_base::types::EpochEnd { epoch, end });
    assert_eq!(fetch_outcome(&mut bench, 2, 2, Some(1)), parted);
    assert_eq!(
        fetch_outcome(&mut bench, 2, 2, Some(2)),
        FetchOutcome::Recorded
    );
}

#[test]
fn a_fully_truncated_log_does_not_trust_earlier_epochs() {
    let mut bench = started(&MemoryStorage::new(), BugSet::NONE);
    bench.image(meta(2, 1, 1, &[1, 2]));
    let log_start = Offset(1);
    bench.respond(LeaderResponse::OutOfRange { log_start }, Bytes::new(), 1);
    bench.image(meta(1, 2, 2, &[1, 2]));
    let anew = FetchOutcome::OutOfRange { log_start };
    assert_eq!(fetch_outcome(&mut bench, 2, 1, Some(1)), anew);
    assert_eq!(
        fetch_outcome(&mut bench, 2, 1, None),
        FetchOutcome::Recorded
    );
}

#[test]
fn a_log_that_begins_within_a_batch_begins_with_that_batch() {
    let mut bench = started(&MemoryStorage::new(), BugSet::NONE);
    bench.image(meta(2, 1, 1, &[1, 2]));
    let log_start = Offset(1);
    bench.respond(LeaderResponse::OutOfRange { log_start }, Bytes::new(), 1);
    let said = LeaderResponse::Records {
        first: Some((Offset(0), LeaderEpoch(1))),
        leader_hw: Offset(2),
    };
    bench.respond(said, first_batch(1), 1);
    assert_eq!((bench.end(), bench.actor.log.log_start()), (2, Offset(1)));
}

#[test]
fn a_new_leader_does_not_serve_records_that_a_follower_deleted() {
    let mut bench = leading(BugSet::NONE);
    bench.produce(Acks::All, &[0, 2]);
    bench.commit();
    let (reply, _) = oneshot::channel();
    let log_start = Offset(3);
    let fetch = fetch(2, 1, 4, Some(1));
    bench.turn(vec![Message::Fetch {
        fetch,
        log_start,
        reply,
    }]);
    assert_eq!(bench.actor.log.log_start(), log_start);
}

/// A start reads the log only from the newest producer snapshot on.
#[test]
fn a_log_without_idempotent_producers_is_not_read_from_its_beginning() {
    let mut bench = leading(BugSet::NONE);
    let noted = |bench: &Bench| {
        let log = bench.actor.log.snapshot();
        log.producers().map(|(as_of, _)| as_of).max()
    };
    bench.produce(Acks::All, &[0]);
    let producers = bench.actor.producers.as_mut().expect("known");
    (0..2_000).for_each(|_| producers.count_non_idempotent());
    bench.commit();
    assert_eq!(noted(&bench), Some(Offset(0)), "nothing is committed");
    bench.fetched(1, 2);
    assert_eq!(noted(&bench), Some(Offset(2)));
}

#[test]
fn persistently_unreadable_data_counts_as_lost() {
    let disk = MemoryStorage::new();
    let mut bench = started(&disk, BugSet::NONE);
    bench.image(meta(1, 1, 1, &[1, 2]));
    bench.produce(Acks::All, &[0]);
    bench.commit();
    bench.fetched(1, 2);
    bench.actor.log.note_high_watermark(Offset(2));
    bench.store.checkpoint().expect("works");
    bench.commit();
    drop(bench);
    let store = store_on(&disk, BugSet::NONE);
    disk.fail_reads(true);
    let mut bench = bench_on(store, BugSet::NONE);
    bench.image(meta(1, 2, 2, &[1]));
    bench.produce(Acks::One, &[2]);
    assert_eq!(bench.end(), 2, "it may be a repetition");
    let (offset, _) = bench.actor.unreadable.expect("noted");
    bench.actor.unreadable = Some((offset, Duration::ZERO));
    bench.actor.retry_rebuild_at = Duration::ZERO;
    bench.produce(Acks::One, &[2]);
    assert_eq!(bench.end(), 4, "nobody will ever know");
    let (reply, mut deleted) = oneshot::channel();
    let before = Some(Offset(2));
    bench.turn(vec![Message::Delete { before, reply }]);
    let deleted = deleted.try_recv();
    assert!(matches!(deleted, Ok(Ok(Offset(2)))), "{deleted:?}");
}

/// The disk recovers after its data was counted as lost, and that data counts again.
#[test]
fn producer_state_is_rebuilt_once_the_log_is_readable_again() {
    let disk = MemoryStorage::new();
    let mut bench = started(&disk, BugSet::NONE);
    bench.image(meta(1, 1, 1, &[1, 2]));
    bench.produce(Acks::All, &[0]);
    bench.commit();
    drop(bench);
    let store = store_on(&disk, BugSet::NONE);
    disk.fail_reads(true);
    let mut bench = bench_on(store, BugSet::NONE);
    let (offset, _) = bench.actor.unreadable.expect("noted");
    bench.actor.unreadable = Some((offset, Duration::ZERO));
    bench.actor.retry_rebuild_at = Duration::ZERO;
    bench.image(meta(1, 2, 2, &[1]));
    disk.fail_reads(false);
    bench.turn(vec![Message::Tick]);
    bench.produce(Acks::One, &[0]);
    assert_eq!(bench.end(), 2, "it is a repetition");
}

#[test]
fn a_fetcher_is_released_only_by_a_view_with_its_next_position() {
    let mut bench = started(&MemoryStorage::new(), BugSet::NONE);
    bench.image(meta(2, 1, 1, &[1, 2]));
    let (taken, mut released) = oneshot::channel();
    bench.actor.log.append_as_follower(&first_batch(1)).unwrap();
    bench.actor.settling.push(taken);
    bench.actor.publish();
    while bench.store.commit_pending() {}
    bench.actor.settle();
    assert!(released.try_recv().is_err());
    bench.turn(vec![Message::Held]);
    assert!(released.try_recv().is_ok());
}
