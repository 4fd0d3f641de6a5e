//! Idle producers expire. All records here have a timestamp of 1970, which must not matter.

use broker_rules::replication::producers::NEWEST_PRODUCERS_KEPT;

use super::compaction::{keyed, leading_on};
use super::*;

impl Bench {
    /// The producers that are known after `seconds` more, with an expiration of a minute.
    async fn producers_after(&mut self, seconds: u64) -> Vec<i64> {
        self.turn(vec![Message::ExpireProducers(A_MINUTE)]);
        tokio::time::advance(Duration::from_secs(seconds)).await;
        self.turn(vec![Message::ExpireProducers(A_MINUTE)]);
        self.commit();
        let known = self.actor.producers.as_ref().unwrap().describe();
        known.iter().map(|it| it.producer_id.0).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn idle_producers_expire_but_not_their_transactions() {
    let disk = MemoryStorage::new();
    let mut bench = leading_on(&disk, BugSet::NONE);
    bench.write("a=1", Some((7, 0, false)));
    bench.write("b=1", Some((8, 0, true)));
    assert_eq!(bench.producers_after(60).await, [7, 8]);
    assert_eq!(
        bench.producers_after(1).await,
        [8],
        "its transaction is open"
    );
    bench.end_transaction(8, false);
    assert_eq!(bench.producers_after(60).await, [8]);
    assert!(bench.producers_after(1).await.is_empty());
    drop(bench);
    let mut bench = leading_on(&disk, BugSet::NONE);
    bench.catch_up();
    assert!(bench.producers_after(61).await.is_empty());
    assert_eq!(bench.stable(), (3, vec![1]));
    let resumed = keyed("a=2", Some((7, 1, false)), Compression::None);
    assert_eq!(outcome_of(&mut bench.write_batch(&resumed)), Some(Ok(3)));
}

const KEPT: i64 = NEWEST_PRODUCERS_KEPT as i64;

impl Bench {
    /// The outcome of a batch of one record.
    fn offer(&mut self, producer: i64, sequence: i32) -> Option<Result<i64, ResponseError>> {
        let batch = keyed("a=2", Some((producer, sequence, false)), Compression::None);
        let mut response = self.write_batch(&batch);
        self.catch_up();
        outcome_of(&mut response)
    }
}

const OUT_OF_ORDER: Option<Result<i64, ResponseError>> =
    Some(Err(ResponseError::OutOfOrderSequenceNumber));

#[tokio::test(start_paused = true)]
async fn an_emptied_partition_stores_only_the_newest_expired_producers() {
    let mut bench = leading_on(&MemoryStorage::new(), BugSet::NONE);
    (0..2 * KEPT).for_each(|id| bench.write("a=1", Some((id, 0, false))));
    bench.actor.delete_records(None).unwrap();
    let stored = |bench: &Bench| -> usize {
        let snapshot = bench.actor.log.snapshot();
        let sizes = snapshot.producers().map(|(_, state)| state.len());
        sizes.max().unwrap_or(0)
    };
    let before = stored(&bench);
    assert!(bench.producers_after(61).await.is_empty());
    assert!(stored(&bench) <= before / 2 + 1);
    assert_eq!(bench.offer(KEPT - 1, 1), Some(Ok(2 * KEPT)), "dropped");
    assert_eq!(bench.offer(KEPT, 2), OUT_OF_ORDER, "kept");
    assert_eq!(bench.offer(2 * KEPT, 1), OUT_OF_ORDER, "new");
}

/// The outcomes of overtaking batches after producer 7 has expired: those of a new producer with a
/// lower id, of one with a higher id, and of producer 7.
async fn overtaking_batches(bugs: BugSet) -> [Option<Result<i64, ResponseError>>; 3] {
    let mut bench = leading_on(&MemoryStorage::new(), bugs);
    bench.write("a=1", Some((7, 0, false)));
    assert!(bench.producers_after(61).await.is_empty());
    [bench.offer(6, 1), bench.offer(8, 1), bench.offer(7, 2)]
}

#[tokio::test(start_paused = true)]
async fn no_batch_overtakes_another_after_an_expiry() {
    assert_eq!(overtaking_batches(BugSet::NONE).await, [OUT_OF_ORDER; 3]);
}

#[tokio::test(start_paused = true)]
async fn m82_stores_batches_that_have_overtaken_others() {
    let bugs = BugSet::NONE.with(SeededBug::ExpiryAcceptsAnySequence);
    let stored = [1, 2, 3].map(|offset| Some(Ok(offset)));
    assert_eq!(overtaking_batches(bugs).await, stored);
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_a_compacted_log_tells_expired_producers_from_new_ones() {
    let mut old = leading_on(&MemoryStorage::new(), BugSet::NONE);
    // Of producer 0, the first batch stays and the last one goes.
    old.write("b=1", Some((0, 0, false)));
    old.write("a=1", Some((0, 1, false)));
    (1..KEPT + 4).for_each(|id| old.write("a=1", Some((id, 0, false))));
    assert!(old.producers_after(61).await.is_empty());
    old.clean(0);
    let log = old.actor.log.snapshot();
    let copy = log.read(Offset::ZERO, log.end(), usize::MAX, true).unwrap();

    let mut new = started(&MemoryStorage::new(), BugSet::NONE);
    new.store.enable_compaction();
    new.image(meta(2, 2, 2, &[1, 2]));
    let said = LeaderResponse::Records {
        first: Some((Offset::ZERO, LeaderEpoch(1))),
        leader_hw: log.end(),
    };
    new.respond(said, copy.into_bytes(), 0);
    new.image(meta(1, 3, 3, &[1, 2]));
    assert!(!new.actor.producers.as_ref().unwrap().knows(ProducerId(0)));
    assert_eq!(new.offer(0, 2), Some(Ok(KEPT + 5)), "dropped");
    assert_eq!(new.offer(5, 1), Some(Ok(KEPT + 6)), "kept");
    assert_eq!(new.offer(KEPT + 5, 1), OUT_OF_ORDER, "new");
}
