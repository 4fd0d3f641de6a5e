//! Idle producers expire. All records here have a timestamp of 1970, which must not matter.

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
async fn idle_producers_expire_for_good_but_not_their_transactions() {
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
    assert!(bench.producers_after(0).await.is_empty());
    assert_eq!(bench.stable(), (3, vec![1]));
    let resumed = keyed("a=2", Some((7, 1, false)), Compression::None);
    assert_eq!(outcome_of(&mut bench.write_batch(&resumed)), Some(Ok(3)));
}

#[tokio::test(start_paused = true)]
async fn an_emptied_partition_stores_nothing_of_expired_producers() {
    let mut bench = leading_on(&MemoryStorage::new(), BugSet::NONE);
    (0..100).for_each(|id| bench.write("a=1", Some((id, 0, false))));
    bench.actor.delete_records(None).unwrap();
    let stored = |bench: &Bench| -> usize {
        bench
            .actor
            .log
            .snapshot()
            .producers()
            .map(|it| it.1.len())
            .sum()
    };
    assert!(stored(&bench) > 4000);
    assert!(bench.producers_after(61).await.is_empty());
    assert!(stored(&bench) < 10);
}
