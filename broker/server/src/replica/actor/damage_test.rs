//! What is derived from a log whose bytes are wrong, for a while or until a repair.

use super::compaction::{compacting, following_on, leading_on};
use super::*;
use crate::replica::view::Isolation::ReadCommitted;

/// Flips the transactional flag of the batch `a=ABORTED`.
fn flip_flag(disk: &MemoryStorage) {
    for (path, _) in disk.files() {
        disk.tamper(&path, |bytes| {
            if let Some(value) = bytes.windows(7).position(|it| it == b"ABORTED") {
                // The batch header has 61 bytes, and 7 of the record precede its value.
                bytes[value - 68 + 22] ^= 0x10;
            }
        });
    }
}

fn with_an_abort(mut bench: Bench) -> Bench {
    bench.write("a=ABORTED", Some((7, 0, true)));
    bench.end_transaction(7, false);
    bench.write("b=1, b=2", None);
    bench
}

#[test]
fn a_flipped_flag_is_not_believed_and_a_repair_drops_a_snapshot_that_did() {
    let (disk, leader) = (
        MemoryStorage::new(),
        with_an_abort(compacting(BugSet::NONE)),
    );
    let mut bench = following_on(&disk);
    bench.fetch_from(&leader);
    flip_flag(&disk);
    bench.actor.rebuild_producers();
    assert!(bench.actor.producers.is_none() && bench.actor.log.is_damaged());
    let without_the_abort =
        broker_rules::replication::producers::ProducerStates::default().store(Offset(4));
    bench
        .actor
        .log
        .note_producers(Offset(4), without_the_abort)
        .unwrap();
    bench.fetch_from(&leader);
    bench.image(meta(1, 3, 3, &[1, 2]));
    bench.catch_up();
    assert_eq!(bench.stable(), (4, vec![0]));
}

#[test]
fn a_single_replica_gets_over_a_read_error_and_exposes_nothing_meanwhile() {
    let disk = MemoryStorage::new();
    let mut bench = with_an_abort(leading_on(&disk, BugSet::NONE));
    bench.image(PartitionMeta {
        replicas: fixtures::ids(&[1]),
        min_isr: 1,
        ..meta(1, 2, 2, &[1])
    });
    bench.turn(vec![Message::Tick]);
    assert!(!bench.actor.awaits_tick);
    flip_flag(&disk);
    bench.give_up_unreadable();
    flip_flag(&disk);
    let view = bench.actor.published.load();
    assert!(view.is_damaged() && view.check_isolation_at(ReadCommitted, Offset(0)).is_err());
    assert!(bench.actor.awaits_tick);
    bench.turn(vec![Message::Tick]);
    assert_eq!(bench.stable(), (4, vec![0]));
    bench.clean(0);
    assert_eq!(bench.content(), "1:abort 3:b=2");
}

#[test]
fn no_snapshot_is_made_at_a_high_watermark_that_has_gone_back() {
    let mut bench = following_on(&MemoryStorage::new());
    bench.fetch_from(&with_an_abort(compacting(BugSet::NONE)));
    // A new leader does not know yet that the marker is committed.
    bench.respond(
        LeaderResponse::Records {
            first: None,
            leader_hw: Offset(1),
        },
        Bytes::new(),
        0,
    );
    bench.actor.snapshot_producers(true);
    bench.actor.rebuild_producers();
    bench.image(meta(1, 3, 3, &[1, 2]));
    bench.catch_up();
    assert_eq!(bench.stable(), (4, vec![0]));
}
