//! Broker 1 led in epoch 7 with broker 2 in sync, and has three records of epoch 5.

use broker_base::types::BrokerEpoch;

use super::*;
use crate::replication::support_test::{LAG_MAX, TestLog, fetch, ids, meta, settings};

const A_DAY: Duration = Duration::from_secs(86_400);

/// A recovery with these reports: replica, last epoch and offset.
fn after(reports: &[(i32, i32, i64)]) -> Box<Recovery> {
    let offline = PartitionMeta {
        leader: None,
        last_known_elr: ids(&[1, 2]),
        recovered_by: Some(BrokerId(1)),
        ..meta(1, 8, 8, &[])
    };
    let mut recovery = Recovery::of(None, &offline, LAG_MAX).unwrap();
    for (replica, epoch, offset) in reports {
        recovery.record(&fetch(*replica, 8, *offset, Some(*epoch)));
    }
    recovery
}

fn proposal(recovery: &mut Recovery, now: Duration) -> Option<Proposal> {
    match recovery.propose(&settings(1), &TestLog::of(&[5, 5, 5]), now)? {
        Effect::Propose(proposal) => Some(proposal),
        other => panic!("{other:?}"),
    }
}

fn elected(reports: &[(i32, i32, i64)], now: Duration) -> Option<i32> {
    proposal(&mut after(reports), now).map(|it| it.new_isr[0].0.get())
}

#[test]
fn the_longest_log_of_the_last_known_elr_wins_whatever_its_epoch() {
    assert_eq!(elected(&[(2, 6, 4), (3, 5, 3)], Duration::ZERO), Some(2));
    assert_eq!(elected(&[(2, 5, 3), (3, 5, 3)], Duration::ZERO), Some(1));
}

#[test]
fn only_the_last_known_elr_is_waited_for_without_end() {
    assert_eq!(elected(&[(3, 5, 9)], A_DAY), None);
    assert_eq!(elected(&[(2, 5, 4)], Duration::ZERO), None);
    assert_eq!(elected(&[(2, 5, 4)], LAG_MAX), Some(2));
}

#[test]
fn another_replica_wins_only_if_it_cannot_have_diverged() {
    let winners = [4, 5, 6, 7].map(|epoch| elected(&[(2, 5, 1), (3, epoch, 9)], LAG_MAX));
    assert_eq!(winners, [1, 3, 1, 3].map(Some));
}

#[test]
fn reports_of_another_leader_epoch_or_incarnation_do_not_count() {
    let broker_epoch = BrokerEpoch(199);
    let earlier = FollowerFetch {
        broker_epoch,
        ..fetch(2, 8, 9, Some(5))
    };
    for report in [fetch(2, 7, 9, Some(5)), earlier] {
        let mut recovery = after(&[]);
        recovery.record(&report);
        assert_eq!(proposal(&mut recovery, A_DAY), None);
    }
}

#[test]
fn a_proposal_is_repeated_only_after_it_has_failed() {
    let mut recovery = after(&[(2, 5, 4)]);
    let first = proposal(&mut recovery, LAG_MAX).unwrap();
    assert_eq!(proposal(&mut recovery, LAG_MAX), None);
    recovery.alter_reply(&first, &AlterReply::Unknown);
    assert_eq!(proposal(&mut recovery, LAG_MAX), Some(first));
}
