//! Transactions in one partition actor: parking behind a verification, the last stable offset, and
//! rebuilding both after a truncation, a restart and damage.

use broker_base::records::marker::Marker;
use broker_base::types::ProducerIdAndEpoch;

use super::*;
use crate::replica::actor::transactions::Verifying;
use crate::replica::partition::transactions::{Request, TransactionRequest, TransactionalAppend};
use crate::replica::view::Isolation::ReadCommitted;

impl Bench {
    fn request(&mut self, request: Request) {
        self.turn(vec![Message::Transaction(TransactionRequest(request))]);
    }

    /// Parks two records of producer 7, as if its verification were in flight.
    fn park(&mut self, sequence: i32) -> PendingResponse {
        let mut bytes = batch(sequence).bytes().to_vec();
        bytes[22] |= 1 << 4;
        let crc = crc32c::crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        let (reply, response) = oneshot::channel();
        let (since, parked) = (self.actor.core.hw(), Vec::new());
        let verifying = self.actor.verifying.entry(ProducerId(7));
        verifying.or_insert(Verifying { since, parked });
        self.request(Request::Append(Box::new(TransactionalAppend {
            batch: ProducedBatch::validate(bytes.into(), 1 << 20).unwrap(),
            verification: None,
            reply,
            share: self.actor.shared.inbox.share(0),
        })));
        response
    }

    fn verified(&mut self, number: Outcome<i64>) {
        self.request(Request::Verified(
            ProducerId(7),
            number.map(TransactionNumber),
        ));
    }

    fn marker(&mut self, number: i64, committed: bool) -> PendingResponse {
        let (producer, number) = (
            ProducerIdAndEpoch::new(7, 0),
            Some(TransactionNumber(number)),
        );
        let (reply, response) = oneshot::channel();
        self.request(Request::Marker(
            Marker::new(producer, committed, LeaderEpoch(0), number),
            reply,
        ));
        response
    }

    fn replicate(&mut self) {
        self.commit();
        self.fetched(self.actor.core.epoch().get(), self.end());
    }

    /// The last stable offset, and the first offsets of the aborted transactions below it.
    pub(super) fn stable(&self) -> (i64, Vec<i64>) {
        let view = self.actor.published.load();
        let aborted = view.bound(ReadCommitted).aborted(Offset(0), view.lso());
        (
            view.lso().get(),
            aborted.iter().map(|it| it.first_offset.get()).collect(),
        )
    }

    /// Aborts a transaction at offsets 0 to 2, and leaves one open from offset 3 to 4.
    fn abort_one_and_open_one(mut self) -> Self {
        self.image(meta(1, 1, 1, &[1, 2]));
        self.park(0);
        self.verified(Ok(1));
        self.marker(1, false);
        self.park(2);
        self.verified(Ok(2));
        self.replicate();
        self
    }
}

#[test]
fn parked_batches_keep_their_order_and_a_marker_voids_a_verification() {
    let mut bench = leading(BugSet::NONE);
    let mut refused = bench.park(0);
    bench.verified(Err(ResponseError::NotCoordinator));
    assert_eq!(
        outcome_of(&mut refused),
        Some(Err(ResponseError::NotEnoughReplicas))
    );
    let mut responses = [0, 2, 0].map(|sequence| bench.park(sequence));
    assert_eq!(bench.end(), 0);
    bench.verified(Ok(1));
    bench.replicate();
    assert_eq!(
        responses.each_mut().map(outcome_of),
        [0, 2, 0].map(|it| Some(Ok(it)))
    );
    let mut late = bench.park(4);
    let (mut marker, mut retry) = (bench.marker(1, true), bench.marker(1, true));
    bench.verified(Ok(1));
    assert_eq!(
        outcome_of(&mut late),
        Some(Err(ResponseError::NotEnoughReplicas))
    );
    assert_eq!(
        (outcome_of(&mut retry), bench.stable()),
        (None, (0, vec![]))
    );
    bench.replicate();
    assert_eq!([&mut marker, &mut retry].map(outcome_of), [Some(Ok(4)); 2]);
    assert_eq!(bench.stable(), (5, vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_marker_does_not_expire_while_it_may_void_a_verification() {
    let mut bench = leading(BugSet::NONE);
    let mut late = bench.park(0);
    bench.marker(1, false);
    bench.replicate();
    for _ in 0..2 {
        bench.turn(vec![Message::ExpireProducers(A_MINUTE)]);
        tokio::time::advance(A_MINUTE * 2).await;
    }
    bench.verified(Ok(1));
    let refused = Some(Err(ResponseError::NotEnoughReplicas));
    assert_eq!(outcome_of(&mut late), refused);
    assert_eq!(bench.end(), 1);
}

#[test]
fn a_truncated_marker_reopens_its_transaction() {
    let mut bench = started(&MemoryStorage::new(), BugSet::NONE).abort_one_and_open_one();
    bench.marker(2, false);
    bench.commit();
    bench.image(meta(2, 2, 2, &[1, 2]));
    bench.actor.truncate(Offset(5)).unwrap();
    bench.commit();
    bench.image(meta(1, 3, 3, &[1, 2]));
    bench.marker(2, true);
    bench.replicate();
    assert_eq!(bench.stable(), (6, vec![0]));
}

#[test]
fn a_restart_rebuilds_transactions_from_the_log_or_a_snapshot() {
    for snapshot in [false, true] {
        let disk = MemoryStorage::new();
        let mut bench = started(&disk, BugSet::NONE).abort_one_and_open_one();
        bench.actor.snapshot_producers(snapshot);
        bench.commit();
        drop(bench);
        let mut bench = started(&disk, BugSet::NONE);
        bench.image(meta(1, 2, 2, &[1, 2]));
        bench.marker(1, true);
        bench.replicate();
        assert_eq!(
            (bench.end(), bench.stable()),
            (5, (3, vec![0])),
            "{snapshot}"
        );
    }
}

#[test]
fn a_damaged_marker_holds_the_last_stable_offset_back() {
    let disk = MemoryStorage::new();
    let mut bench = started(&disk, BugSet::NONE).abort_one_and_open_one();
    bench.marker(2, true);
    bench.replicate();
    let mut files = disk.files().into_iter().map(|(path, _)| path);
    let wal = files.find(|path| path.extension().is_some_and(|ext| ext == "wal"));
    disk.tamper(&wal.unwrap(), |bytes| {
        // The key of the abort marker, between its length and that of the value.
        let key = bytes.windows(6).position(|it| it == [8, 0, 0, 0, 0, 28]);
        bytes[key.unwrap() + 4] ^= 1;
    });
    bench.give_up_unreadable();
    assert_eq!(bench.stable(), (0, vec![]));
}

fn without_and_with(bug: SeededBug) -> [Bench; 2] {
    [BugSet::NONE, BugSet::NONE.with(bug)]
        .map(|bugs| started(&MemoryStorage::new(), bugs).abort_one_and_open_one())
}

#[test]
fn m31_reads_an_open_transaction() {
    let ends = without_and_with(SeededBug::ReadPastLso).map(|bench| {
        let view = bench.actor.published.load();
        let read = view.bound(ReadCommitted).read(Offset(0), 1 << 20, true);
        read.unwrap().next_offset.get()
    });
    assert_eq!(ends, [3, 5]);
}

#[test]
fn m32_omits_a_transaction_that_was_just_aborted() {
    let stable = without_and_with(SeededBug::AbortedListLags).map(|bench| bench.stable());
    assert_eq!(stable, [(3, vec![0]), (3, vec![])]);
}

#[test]
fn m59_finds_a_record_of_an_open_transaction() {
    let found = without_and_with(SeededBug::TimeSearchPastLso).map(|mut bench| {
        bench.actor.delete_records(Some(Offset(3))).unwrap();
        bench.commit();
        let view = bench.actor.published.load();
        view.bound(ReadCommitted)
            .find_timestamp(1)
            .unwrap()
            .map(|it| it.offset.get())
    });
    assert_eq!(found, [None, Some(3)]);
}
