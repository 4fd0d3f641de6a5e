//! Broker 1 is elected in leader epoch 9, after it last led in epoch 7.

use super::RecoveryStep::{Expand, Lead, Resign, Wait};
use super::*;
use crate::replication::support_test::{LAG_MAX, TestLog, fetch, meta, settings};

const BROKER_2: RecoveryStep = Expand(BrokerId(2), BrokerEpoch(200));
const BROKER_3: RecoveryStep = Expand(BrokerId(3), BrokerEpoch(300));

/// A recovery that has seen these fetches: replica, last epoch and offset.
fn after(fetches: &[(i32, i32, i64)]) -> UncleanRecovery {
    let recovery = UncleanRecovery::begin(&settings(1), &meta(1, 9, 9, &[1]), Duration::ZERO);
    let mut recovery = recovery.expect("it is alone in the ISR");
    for (replica, epoch, offset) in fetches {
        recovery.record(&fetch(*replica, 9, *offset, Some(*epoch)));
    }
    recovery
}

fn step(recovery: &UncleanRecovery, now: Duration) -> RecoveryStep {
    recovery.step(&TestLog::of(&[5, 5, 5]), now)
}

#[test]
fn the_longest_log_wins_once_every_replica_has_fetched() {
    let now = Duration::ZERO;
    assert_eq!(step(&after(&[(2, 5, 4)]), now), Wait);
    assert_eq!(step(&after(&[(2, 5, 4), (3, 5, 6)]), now), BROKER_3);
    assert_eq!(step(&after(&[(2, 7, 4), (3, 5, 6)]), now), BROKER_2);
    assert_eq!(step(&after(&[(2, 5, 3), (3, 4, 6)]), now), Lead);
}

#[test]
fn a_replica_that_stays_away_is_waited_for_as_long_as_a_lagging_one() {
    assert_eq!(step(&after(&[(2, 5, 4)]), LAG_MAX), BROKER_2);
    assert_eq!(step(&after(&[]), LAG_MAX), Lead);
}

#[test]
fn a_deposed_leader_does_not_displace_what_may_have_been_committed_after_it() {
    assert_eq!(step(&after(&[(2, 6, 9), (3, 5, 3)]), LAG_MAX), Lead);
    assert_eq!(step(&after(&[(2, 6, 9)]), LAG_MAX), Lead);
    assert_eq!(step(&after(&[(2, 5, 4), (3, 6, 1)]), LAG_MAX), BROKER_2);
    assert_eq!(step(&after(&[(2, 6, 9), (3, 6, 8)]), LAG_MAX), BROKER_2);
}

#[test]
fn a_log_whose_records_were_deleted_is_compared_by_its_end() {
    let mut emptied = TestLog::of(&[]);
    emptied.start = 1_000;
    assert_eq!(after(&[(2, 3, 50)]).step(&emptied, LAG_MAX), Lead);
    let mut recovery = after(&[]);
    recovery.record(&fetch(2, 9, 1_000, None));
    assert_eq!(step(&recovery, LAG_MAX), BROKER_2);
}

#[test]
fn fetches_of_another_leader_epoch_or_incarnation_do_not_count() {
    let mut recovery = after(&[(2, 5, 4)]);
    recovery.record(&fetch(3, 7, 9, Some(5)));
    assert_eq!(step(&recovery, Duration::ZERO), Wait);
    recovery.record(&FollowerFetch {
        broker_epoch: BrokerEpoch(299),
        ..fetch(3, 9, 9, Some(5))
    });
    assert_eq!(step(&recovery, LAG_MAX), BROKER_2);
}

#[test]
fn it_resigns_once_the_longer_log_is_in_the_isr_and_ends_with_its_epoch() {
    let recovery = after(&[(2, 5, 4)]).adopt(&meta(1, 9, 10, &[1, 2]));
    let recovery = recovery.expect("the same leader epoch");
    assert_eq!(step(&recovery, Duration::ZERO), Resign);
    assert!(recovery.adopt(&meta(2, 10, 11, &[2])).is_none());
}

#[test]
fn other_elections_need_no_recovery() {
    let available = PartitionMeta {
        min_isr: 1,
        ..meta(1, 9, 9, &[1])
    };
    let new_topic = meta(1, 0, 0, &[1]);
    for meta in [
        meta(1, 9, 9, &[1, 2]),
        meta(2, 9, 9, &[2]),
        new_topic,
        available,
    ] {
        assert!(UncleanRecovery::begin(&settings(1), &meta, Duration::ZERO).is_none());
    }
}
