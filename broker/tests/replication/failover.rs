//! With faults: elections, divergence, the ISR, and what must not be acknowledged.

use broker_base::types::Offset;
use broker_server::api::produce as produce_api;

use super::client::{list_offsets, produce, produce_request, produced, read_all};
use super::cluster::Cluster;
use crate::platform::run;
use crate::support::records::{batch, numbered};
use crate::support::wait::wait_for;

#[test]
fn a_dead_leader_is_replaced_without_loss_and_comes_back_as_a_follower() {
    run(async {
        let mut cluster = Cluster::start(1).await;
        let old = cluster.wait_leader(0).await;
        let response = produce(cluster.ctx(old), 0, -1, batch(&numbered("h", 10))).await;
        assert_eq!(response.error_code, 0);
        cluster.stop(old).await;
        cluster.controller.fence(old);
        let new = cluster.wait_leader(0).await;
        let response = produce(cluster.ctx(new), 0, -1, batch(&numbered("i", 5))).await;
        assert_eq!((response.error_code, response.base_offset), (0, 10));
        cluster.restart(old).await;
        wait_for("the restarted broker to be in the ISR again", || {
            cluster.isr(0) == [1, 2, 3]
        })
        .await;
        wait_for("the restarted broker to have everything", || {
            let view = cluster.view(old, 0).expect("a replica");
            (view.end().get(), view.hw.get()) == (15, 15)
        })
        .await;
        let all = read_all(cluster.ctx(new), 0, 1 << 20).await;
        assert_eq!(all.len(), 15);
    });
}

/// Isolate the leader, elect another, heal: the old leader's unreplicated tail is truncated, its
/// pending requests fail, and all three logs end up equal.
#[test]
fn an_isolated_leader_loses_its_tail_and_acknowledges_nothing_of_it() {
    run(async {
        let cluster = Cluster::start(1).await;
        let old = cluster.wait_leader(0).await;
        let response = produce(cluster.ctx(old), 0, -1, batch(&numbered("j", 4))).await;
        assert_eq!(response.error_code, 0);
        cluster.gate(old, true);
        cluster.controller.cut(old);
        // Each of these is in the old leader's log only.
        let tail = batch(&numbered("lost", 3));
        let waiting = produce_api::handle(
            cluster.ctx(old),
            9,
            produce_request(0, -1, 60_000, tail.clone()),
        );
        let waiting = tokio::spawn(produced(waiting));
        assert_eq!(
            produce(cluster.ctx(old), 0, 1, tail).await.error_code,
            0,
            "acks=1 needs no other"
        );
        cluster.controller.fence(old);
        let new = cluster.wait_leader(0).await;
        assert_ne!(new, old);
        let response = produce(cluster.ctx(new), 0, -1, batch(&numbered("kept", 2))).await;
        assert_eq!((response.error_code, response.base_offset), (0, 4));
        assert_eq!(
            cluster.view(old, 0).expect("a replica").hw.get(),
            4,
            "not visible there"
        );
        // Healed: it learns of its successor.
        cluster.gate(old, false);
        cluster.controller.heal(old);
        cluster.controller.unfence(old);
        let failed = waiting.await.expect("no panic");
        assert_eq!(
            failed.error_code, 6,
            "the leadership ended: {:?}",
            failed.error_message
        );
        wait_for("equal logs and a full ISR", || {
            let ends = (1..=3).map(|id| cluster.view(id, 0).expect("a replica").end().get());
            ends.eq([6, 6, 6]) && cluster.isr(0) == [1, 2, 3]
        })
        .await;
        cluster.controller.fence(new);
        let third = cluster.wait_leader(0).await;
        wait_for("its watermark", || {
            cluster.view(third, 0).expect("leads").hw.get() == 6
        })
        .await;
        let kept = read_all(cluster.ctx(third), 0, 1 << 20).await;
        let kept: Vec<_> = kept.into_iter().map(|(_, value)| value).collect();
        assert_eq!(kept, [numbered("j", 4), numbered("kept", 2)].concat());
    });
}

#[test]
fn a_dead_follower_leaves_the_isr_and_a_lone_leader_refuses_acks_all() {
    run(async {
        let mut cluster = Cluster::start(1).await;
        let leader = cluster.wait_leader(0).await;
        let followers: Vec<_> = (1..=3).filter(|id| *id != leader).collect();
        let ctx = cluster.ctx(leader).clone();
        assert_eq!(
            produce(&ctx, 0, -1, batch(&numbered("k", 1)))
                .await
                .error_code,
            0
        );
        // Silent but not fenced: it leaves the ISR for lag, and the pending records then commit.
        cluster.stop(followers[0]).await;
        assert_eq!(
            produce(&ctx, 0, -1, batch(&numbered("l", 1)))
                .await
                .error_code,
            0
        );
        let mut left = vec![leader, followers[1]];
        left.sort_unstable();
        assert_eq!(cluster.isr(0), left);
        // The second follower: the ISR falls below the minimum for acks=all.
        cluster.stop(followers[1]).await;
        let records = batch(&numbered("m", 1));
        let request = produce_request(0, -1, 300, records);
        let response = produced(produce_api::handle(&ctx, 9, request)).await;
        assert_eq!(response.error_code, 7, "it may be committed later");
        wait_for("the leader to be alone", || cluster.isr(0) == [leader]).await;
        wait_for("the leader to know it", || {
            let view = cluster.view(leader, 0).expect("leads");
            view.leadership.as_ref().is_some_and(|l| l.isr.len() == 1)
        })
        .await;
        let response = produce(&ctx, 0, -1, batch(&numbered("n", 1))).await;
        assert_eq!(
            response.error_code, 19,
            "NOT_ENOUGH_REPLICAS: {:?}",
            response.error_message
        );
        assert_eq!(
            produce(&ctx, 0, 1, batch(&numbered("o", 1)))
                .await
                .error_code,
            0
        );
        let view = cluster.view(leader, 0).expect("leads");
        assert_eq!(
            (view.hw.get(), view.end().get()),
            (2, 4),
            "frozen for everybody"
        );
        // They come back: everything is committed.
        cluster.restart(followers[0]).await;
        cluster.restart(followers[1]).await;
        wait_for("a full ISR", || cluster.isr(0) == [1, 2, 3]).await;
        wait_for("the watermark at the end", || {
            let view = cluster.view(leader, 0).expect("leads");
            view.hw.get() == 4
        })
        .await;
    });
}

/// A new leader whose watermark is stale does not let the latest offset go backwards.
#[test]
fn a_new_leader_does_not_report_a_stale_latest_offset() {
    run(async {
        let mut cluster = Cluster::start(1).await;
        let old = cluster.wait_leader(0).await;
        let response = produce(cluster.ctx(old), 0, -1, batch(&numbered("p", 3))).await;
        assert_eq!(response.error_code, 0);
        // The followers have the records but cannot report it, so they are not committed.
        let successor = (1..=3).find(|id| *id != old).expect("another");
        let request = produce_request(0, -1, 60_000, batch(&numbered("q", 2)));
        let waiting = tokio::spawn(produced(produce_api::handle(cluster.ctx(old), 9, request)));
        wait_for("the successor to have it", || {
            cluster.view(successor, 0).expect("a replica").end().get() == 5
        })
        .await;
        cluster.stop(old).await;
        assert!([0, 6].contains(&waiting.await.expect("no panic").error_code));
        // The successor keeps a stale high watermark, because no follower can fetch from it.
        for id in 1..=3 {
            cluster.gate(id, true);
        }
        cluster.controller.fence(old);
        let new = cluster.wait_leader(0).await;
        let view = cluster.view(new, 0).expect("leads");
        assert!(view.is_hw_stale());
        assert_eq!(list_offsets(cluster.ctx(new), 5, 0, -1).await.0, 78);
        assert_eq!(list_offsets(cluster.ctx(new), 4, 0, -1).await.0, 5);
        for id in 1..=3 {
            cluster.gate(id, false);
        }
        wait_for("the watermark to reach the epoch's start", || {
            !cluster.view(new, 0).expect("leads").is_hw_stale()
        })
        .await;
        let latest = list_offsets(cluster.ctx(new), 5, 0, -1).await;
        assert!(latest == (0, 5), "{latest:?}");
    });
}

/// A leader with a corrupt log has no source for repair. It hands over to another replica and
/// fetches the records from there.
#[test]
fn a_leader_with_a_damaged_log_hands_over_and_is_repaired() {
    run(async {
        let cluster = Cluster::start(1).await;
        let old = cluster.wait_leader(0).await;
        let response = produce(cluster.ctx(old), 0, -1, batch(&numbered("h", 10))).await;
        assert_eq!(response.error_code, 0);
        cluster.flip_a_bit(old, b"h-5");
        cluster.damaged_at(old, 0, Offset(0));
        wait_for("another leader, and everybody in sync again", || {
            let moved = cluster.leader(0) != Some(old);
            moved && cluster.isr(0) == [1, 2, 3]
        })
        .await;
    });
}
