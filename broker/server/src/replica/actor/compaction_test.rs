//! Compaction in one partition actor, and what each of its seeded bugs does. The test plays the log
//! cleaner's loop.

use broker_base::records::batch::headers;
use broker_base::records::marker::Marker;
use broker_base::records::parse;
use broker_base::types::{Compaction, ProducerIdAndEpoch, Retention};

use super::*;
use crate::replica::cleaner::pass::Pass;
use crate::replica::cleaner::{due, expired};
use crate::replica::partition::Cleaned;
use crate::replica::partition::compaction::{CompactionRequest, Request};
use crate::replica::view::Isolation;

/// The default `delete.retention.ms`.
const A_DAY: i64 = 24 * 3_600_000;
/// Every batch is a segment.
const SEGMENTS: Retention = Retention {
    segment_bytes: 1,
    segment_ms: i64::MAX,
    retention_bytes: -1,
    retention_ms: -1,
};

/// Who writes a batch: a producer id and a sequence number, and whether in a transaction.
type Writer = Option<(i64, i32, bool)>;

/// A batch of records such as `a=1`, and tombstones such as `a`, all written at time 1000.
pub(super) fn keyed(records: &str, writer: Writer, compression: Compression) -> ProducedBatch {
    let (producer_id, sequence, transactional) = writer.unwrap_or((-1, -1, false));
    let record = |(text, at): (&str, i32)| {
        let (key, value) = text
            .split_once('=')
            .map_or((text, None), |(k, v)| (k, Some(v)));
        Record {
            transactional,
            control: false,
            delete_horizon: false,
            partition_leader_epoch: -1,
            producer_id,
            producer_epoch: if writer.is_some() { 0 } else { -1 },
            timestamp_type: TimestampType::Creation,
            offset: at.into(),
            sequence: sequence + at,
            timestamp: 1000,
            key: Some(key.to_owned().into()),
            value: value.map(|value| value.to_owned().into()),
            headers: Default::default(),
        }
    };
    let records: Vec<_> = records.split(' ').zip(0..).map(record).collect();
    let options = RecordEncodeOptions {
        version: 2,
        compression: Compression::None,
    };
    let mut bytes = BytesMut::new();
    RecordBatchEncoder::encode(&mut bytes, &records, &options).unwrap();
    let batch = ProducedBatch::validate(bytes.freeze(), 1 << 20).unwrap();
    let codec = broker_base::records::codec::Codec::of(compression as i16).unwrap();
    batch.with_codec(codec, &batch.bytes()[61..])
}

pub(super) fn leading_on(disk: &MemoryStorage, bugs: BugSet) -> Bench {
    let mut bench = started(disk, bugs);
    bench.store.enable_compaction();
    bench.image(meta(1, 1, 1, &[1, 2]));
    bench
}

pub(super) fn compacting(bugs: BugSet) -> Bench {
    leading_on(&MemoryStorage::new(), bugs)
}

impl Bench {
    /// Appends a batch without replicating it.
    pub(super) fn write_batch(&mut self, batch: &ProducedBatch) -> PendingResponse {
        let (reply, response) = oneshot::channel();
        let number = TransactionNumber(self.end());
        let verified = batch.header().is_transactional().then_some(Ok(number));
        (self.actor).append(batch.header(), Ok(batch), Acks::One, verified, reply);
        self.commit();
        response
    }

    /// Appends and replicates the batches, which commas separate.
    pub(super) fn write(&mut self, batches: &str, writer: Writer) {
        for records in batches.split(", ") {
            self.write_batch(&keyed(records, writer, Compression::None));
        }
        self.catch_up();
    }

    pub(super) fn catch_up(&mut self) {
        self.commit();
        self.fetched(self.actor.core.epoch().get(), self.end());
    }

    pub(super) fn end_transaction(&mut self, producer: i64, committed: bool) {
        let (producer, number) = (ProducerIdAndEpoch::new(producer, 0), self.end());
        let number = Some(TransactionNumber(number));
        let marker = Marker::new(producer, committed, LeaderEpoch(0), number);
        let request =
            crate::replica::partition::transactions::Request::Marker(marker, oneshot::channel().0);
        let request = crate::replica::partition::TransactionRequest(request);
        self.turn(vec![Message::Transaction(request)]);
        self.catch_up();
    }

    pub(super) fn ask<T>(
        &mut self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> Option<T> {
        let (reply, mut response) = oneshot::channel();
        self.turn(vec![Message::Compaction(CompactionRequest(request(reply)))]);
        response.try_recv().ok()
    }

    fn begin_pass(&mut self, to: i64, now: i64, room: u64) -> (Pass, u64) {
        let input = self.ask(Request::Begin).unwrap();
        let (revision, expired) = (
            input.revision,
            expired(&input.log, &Compaction::default(), now),
        );
        (Pass::new(input, Offset(to), expired, room), revision)
    }

    /// Returns whether every step was applied.
    fn finish_pass(&mut self, (mut pass, revision): (Pass, u64)) -> bool {
        while !pass.is_finished() {
            if let Some(step) = pass.advance().unwrap() {
                let apply = |reply| Request::Apply {
                    revision,
                    step,
                    reply,
                };
                let Some(log) = self.ask(apply) else {
                    return false;
                };
                pass.continue_with(log);
            }
        }
        self.commit();
        true
    }

    /// Cleans as far as it may at `now`.
    pub(super) fn clean(&mut self, now: i64) {
        let pass = self.begin_pass(self.end(), now, u64::MAX);
        assert!(self.finish_pass(pass));
    }

    /// At `now`, broker 2 has cleaned everything, and broker 3, outside the ISR, up to `here`.
    fn follower_cleaned(&mut self, here: i64, now: i64) {
        let cleaned = Cleaned {
            here: Offset(here),
            ..Cleaned::default()
        };
        let epoch = self.actor.core.epoch();
        let all = Cleaned {
            here: Offset(self.end()),
            ..cleaned
        };
        self.ask::<()>(|_| Request::Report(epoch, BrokerId(2), all));
        self.ask::<()>(|_| Request::Report(epoch, BrokerId(3), cleaned));
        self.ask::<()>(|_| Request::Advance {
            delete_retention_ms: A_DAY,
            now,
        });
    }

    /// Cleans on all replicas, and again when the tombstones and markers have expired.
    fn clean_until_expired(&mut self) {
        self.clean(0);
        self.follower_cleaned(self.end(), 0);
        self.clean(A_DAY);
    }

    fn read(&self, from: i64, isolation: Isolation) -> Bytes {
        let view = self.actor.published.load();
        let read = view.bound(isolation).read(Offset(from), usize::MAX, true);
        read.unwrap().into_bytes()
    }

    /// The log's records as `offset:key=value`, and its markers as `offset:commit`.
    pub(super) fn content(&self) -> String {
        let bytes = self.read(self.actor.log.log_start().get(), Isolation::Replica);
        let (mut at, mut all) = (0, Vec::new());
        for header in headers(&bytes).map(Result::unwrap) {
            let batch = &bytes[at..at + header.size];
            at += header.size;
            if let Some(marker) = Marker::parse(&header, batch) {
                let outcome = if marker.committed { "commit" } else { "abort" };
                all.push(format!("{}:{outcome}", header.base_offset));
                continue;
            }
            let plain = parse::unpack(&header, batch, &mut { parse::UNPACKED_MAX }).unwrap();
            let show = |it: parse::Record<'_>| {
                let value = it
                    .value
                    .map(|value| format!("={}", String::from_utf8_lossy(value)));
                let key = String::from_utf8_lossy(it.key.unwrap());
                all.push(format!("{}:{key}{}", it.offset, value.unwrap_or_default()));
            };
            parse::walk(&header, &plain, show).unwrap();
        }
        all.join(" ")
    }

    /// Fetches the leader's log as broker 2 would send it, and then its high watermark.
    pub(super) fn fetch_from(&mut self, leader: &Bench) {
        let from = self.actor.log.fetch_position().0;
        let records = leader.read(from.get(), Isolation::Replica);
        let first = headers(&records).next().unwrap().unwrap();
        let said = LeaderResponse::Records {
            first: Some((first.base_offset, first.leader_epoch)),
            leader_hw: Offset(leader.end()),
        };
        self.respond(said, records, 0);
        let leader_hw = Offset(leader.end());
        self.respond(
            LeaderResponse::Records {
                first: None,
                leader_hw,
            },
            Bytes::new(),
            0,
        );
    }

    /// A new replica that has copied this log, and then leads.
    fn successor(&self) -> Bench {
        let mut next = following_on(&MemoryStorage::new());
        next.fetch_from(self);
        next.image(meta(1, 3, 3, &[1, 2]));
        next.catch_up();
        next
    }
}

pub(super) fn following_on(disk: &MemoryStorage) -> Bench {
    let mut bench = started(disk, BugSet::NONE);
    bench.store.enable_compaction();
    bench.image(meta(2, 2, 2, &[1, 2]));
    bench.commit();
    bench
}

/// The result of `scenario` without and with the bug.
fn differs<T>(bug: SeededBug, scenario: impl Fn(&mut Bench) -> T) -> [T; 2] {
    both(bug).map(|bugs| scenario(&mut compacting(bugs)))
}

#[test]
fn each_key_keeps_its_latest_record_at_its_offset_in_every_codec() {
    use Compression::*;
    for codec in [None, Gzip, Snappy, Lz4, Zstd] {
        let disk = MemoryStorage::new();
        let mut bench = leading_on(&disk, BugSet::NONE);
        for records in ["a=1 b=1 c=1", "a=2", "a=3", "c d=1 a=4 d=2"] {
            bench.write_batch(&keyed(records, Option::None, codec));
        }
        bench.catch_up();
        bench.clean(0);
        assert_eq!(bench.content(), "1:b=1 5:c 7:a=4 8:d=2", "{codec:?}");
        let spans = |bytes: Bytes| -> Vec<_> {
            let span = |it: BatchHeader| (it.base_offset.get(), it.next_offset().get());
            headers(&bytes).flatten().map(span).collect()
        };
        assert_eq!(
            spans(bench.read(0, Isolation::ReadCommitted)),
            [(0, 3), (5, 9)]
        );
        assert_eq!(spans(bench.read(4, Isolation::Replica)), [(4, 5), (5, 9)]);
        drop(bench);
        let bench = leading_on(&disk, BugSet::NONE);
        assert_eq!(bench.content(), "1:b=1 5:c 7:a=4 8:d=2");
        assert_eq!(bench.actor.log.durably_cleaned(), Offset(9));
    }
}

#[test]
fn only_replicas_get_the_empty_batches_that_keep_a_producers_sequence() {
    let mut bench = compacting(BugSet::NONE);
    (0..6).for_each(|sequence| bench.write("a=1", Some((7, sequence, false))));
    bench.clean(0);
    let counts = |isolation| {
        Vec::from_iter(headers(&bench.read(0, isolation)).map(|it| it.unwrap().record_count))
    };
    assert_eq!(counts(Isolation::Replica), [0, 0, 0, 0, 0, 1]);
    assert_eq!(counts(Isolation::ReadUncommitted), [1]);
}

#[test]
fn a_pass_is_due_by_the_dirty_ratio_and_the_lags() {
    let mut bench = compacting(BugSet::NONE);
    bench.write("a=1, b=1, c=1, d=1", None);
    let due_at = |bench: &Bench, now, change: fn(&mut Compaction)| {
        let mut settings = Compaction::default();
        change(&mut settings);
        let view = bench.actor.published.load();
        due(&view, (&settings, &SEGMENTS), now, BugSet::NONE).map(Offset::get)
    };
    assert_eq!(
        due_at(&bench, 1000, |_| {}),
        Some(3),
        "the active segment stays"
    );
    assert_eq!(due_at(&bench, 1009, |it| it.min_lag_ms = 10), None);
    assert_eq!(due_at(&bench, 1010, |it| it.min_lag_ms = 10), Some(3));
    let pass = bench.begin_pass(3, 0, u64::MAX);
    bench.finish_pass(pass);
    bench.write("e=1", None);
    assert_eq!(due_at(&bench, 1000, |_| {}), None, "a quarter is dirty");
    assert_eq!(
        due_at(&bench, 1000, |it| it.min_cleanable_dirty_ratio = 0.25),
        Some(4)
    );
    assert_eq!(due_at(&bench, 1010, |it| it.max_lag_ms = 10), None);
    assert_eq!(due_at(&bench, 1011, |it| it.max_lag_ms = 10), Some(5));
}

#[test]
fn a_full_offset_map_ends_the_pass_early_and_the_next_one_continues() {
    let mut bench = compacting(BugSet::NONE);
    bench.write("a=1, a=2 b=1, a=3, b=2", None);
    let mut passes = Vec::new();
    for _ in 0..2 {
        let pass = bench.begin_pass(5, 0, 100);
        bench.finish_pass(pass);
        passes.push((bench.actor.log.durably_cleaned().get(), bench.content()));
    }
    let expected = [(3, "1:a=2 2:b=1 3:a=3 4:b=2"), (5, "3:a=3 4:b=2")];
    assert_eq!(passes, expected.map(|(to, left)| (to, left.to_owned())));
}

#[test]
fn a_truncation_voids_the_pass_in_progress() {
    let mut bench = compacting(BugSet::NONE);
    bench.write("a=1, a=2", None);
    bench.write_batch(&keyed("b=1", None, Compression::None));
    let pass = bench.begin_pass(2, 0, u64::MAX);
    bench.actor.truncate(Offset(2)).unwrap();
    assert!(!bench.finish_pass(pass));
    assert_eq!(bench.content(), "0:a=1 1:a=2");
}

#[test]
fn a_pass_that_retention_overtakes_still_completes() {
    let mut bench = compacting(BugSet::NONE);
    bench.write("a=1, a=2, b=1, b=2", None);
    let pass = bench.begin_pass(4, 0, u64::MAX);
    bench.actor.advance_log_start(Offset(1));
    assert!(bench.finish_pass(pass));
    assert_eq!(bench.content(), "1:a=2 3:b=2");
}

#[test]
fn expired_markers_leave_committed_records_visible_and_no_aborted_range() {
    let mut bench = compacting(BugSet::NONE);
    for (sequence, records, committed) in [(0, "a=1", true), (1, "a=2", false), (2, "b=1", true)] {
        bench.write(records, Some((7, sequence, true)));
        bench.end_transaction(7, committed);
    }
    bench.clean(0);
    assert_eq!(bench.content(), "0:a=1 1:commit 3:abort 4:b=1 5:commit");
    bench.clean_until_expired();
    for mut bench in [bench.successor(), bench] {
        assert_eq!(bench.content(), "0:a=1 4:b=1 5:commit");
        bench.actor.rebuild_producers();
        bench.catch_up();
        let view = bench.actor.published.load();
        let aborted = view
            .bound(Isolation::ReadCommitted)
            .aborted(Offset(0), Offset(6));
        assert_eq!((view.lso(), aborted), (Offset(6), Vec::new()));
    }
}

#[test]
fn a_repair_from_a_leader_that_has_cleaned_more_or_less_ends_in_the_same_log() {
    for leader_cleans_first in [false, true] {
        let disk = MemoryStorage::new();
        let (mut leader, mut follower) = (compacting(BugSet::NONE), following_on(&disk));
        leader.write("a=1", Some((7, 0, true)));
        leader.end_transaction(7, false);
        leader.write("b=1, b=2, c=damaged, b=3", None);
        follower.fetch_from(&leader);
        match leader_cleans_first {
            true => leader.clean(0),
            false => follower.clean(0),
        }
        for (path, _) in disk.files() {
            disk.tamper(&path, |bytes| {
                if let Some(at) = bytes.windows(7).rposition(|it| it == b"damaged") {
                    bytes[at..at + 7].fill(0);
                }
            });
        }
        follower.turn(vec![Message::Damaged(Offset(4))]);
        assert!(follower.actor.log.is_damaged());
        follower.fetch_from(&leader);
        assert!(!follower.actor.log.is_damaged());
        follower.clean(0);
        assert_eq!(follower.content(), "1:abort 4:c=damaged 5:b=3");
    }
}

#[test]
fn m68_removes_a_value_for_one_that_is_not_committed() {
    let logs = differs(SeededBug::CleanPastHw, |bench| {
        bench.write("a=1", None);
        bench.write_batch(&keyed("a=2", None, Compression::None));
        bench.clean(0);
        bench.content()
    });
    assert_eq!(logs, ["0:a=1 1:a=2", "1:a=2"]);
}

#[test]
fn m69_removes_a_tombstone_before_its_time() {
    let logs = differs(SeededBug::TombstonesExpireAtOnce, |bench| {
        bench.write("a=1, a, b=1", None);
        bench.clean(0);
        bench.follower_cleaned(3, 5);
        [A_DAY + 4, A_DAY + 5].map(|now| {
            bench.clean(now);
            bench.content()
        })
    });
    assert_eq!(logs, [["1:a 2:b=1", "2:b=1"], ["2:b=1", "2:b=1"]]);
}

#[test]
fn m70_lets_a_later_abort_hide_a_committed_record() {
    let hidden = differs(SeededBug::MarkerRemovedBeforeData, |bench| {
        bench.write("a=1", Some((7, 0, true)));
        bench.end_transaction(7, true);
        bench.write("b=1", Some((7, 1, true)));
        bench.end_transaction(7, false);
        bench.clean_until_expired();
        let view = bench.successor().actor.published.load();
        view.bound(Isolation::ReadCommitted)
            .aborted(Offset(0), Offset(1))
            .len()
    });
    assert_eq!(hidden, [0, 1]);
}

#[test]
fn m71_lets_an_aborted_record_supersede_a_committed_one() {
    let logs = differs(SeededBug::AbortedForgottenInPass, |bench| {
        bench.write("a=1", None);
        bench.write("a=2", Some((7, 0, true)));
        bench.end_transaction(7, false);
        let pass = bench.begin_pass(2, 0, u64::MAX);
        bench.finish_pass(pass);
        bench.content()
    });
    assert_eq!(logs, ["0:a=1 2:abort", "1:a=2 2:abort"]);
}

#[test]
fn m72_removes_a_marker_for_a_record_with_its_key() {
    let markers = differs(SeededBug::MarkerKeyCollides, |bench| {
        bench.write("a=1", Some((7, 0, true)));
        bench.end_transaction(7, true);
        bench.write("\0\0\0\x01=1", None);
        bench.clean(0);
        bench.content().contains("commit")
    });
    assert_eq!(markers, [true, false]);
}

#[test]
fn m73_makes_a_new_leader_refuse_a_producers_next_batch() {
    let outcomes = differs(SeededBug::LastBatchOfProducerRemoved, |bench| {
        bench.write("a=1", Some((7, 0, false)));
        bench.write("a=2", None);
        bench.clean(0);
        let next = keyed("b=1", Some((7, 1, false)), Compression::None);
        outcome_of(&mut bench.successor().write_batch(&next))
    });
    let refused = Err(ResponseError::OutOfOrderSequenceNumber);
    assert_eq!(outcomes, [Some(Ok(2)), Some(refused)]);
}

#[test]
fn m74_leaves_a_consumer_short_of_the_high_watermark() {
    let positions = differs(SeededBug::LastBatchRemoved, |bench| {
        bench.write("a=1, b=1, b", None);
        bench.clean_until_expired();
        let last = headers(&bench.read(0, Isolation::ReadCommitted)).last();
        last.unwrap().unwrap().next_offset().get()
    });
    assert_eq!(positions, [3, 1]);
}

#[test]
fn m75_brings_back_a_key_that_was_deleted_while_a_replica_was_away() {
    let logs = differs(SeededBug::RemovalIgnoresReplicas, |bench| {
        let mut away = following_on(&MemoryStorage::new());
        bench.write("a=1", None);
        away.fetch_from(bench);
        bench.write("a, b=1", None);
        bench.clean(0);
        bench.follower_cleaned(1, 0);
        bench.clean(100 * A_DAY);
        away.fetch_from(bench);
        away.clean(100 * A_DAY);
        away.content()
    });
    assert_eq!(logs, ["1:a 2:b=1", "0:a=1 2:b=1"]);
}
