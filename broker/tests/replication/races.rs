//! Writes that race with failovers and with long polls on real threads.

use std::time::Duration;

use broker_base::types::Durability;
use broker_server::api::produce as produce_api;

use super::client::{produce, produce_request, produced, read_all};
use super::cluster::Cluster;
use crate::support::records::{batch, numbered};
use crate::support::wait::wait_for;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_records_survive_a_chain_of_failovers_under_load() {
    let mut cluster = Cluster::start(2).await;
    let mut acknowledged: Vec<(i64, String)> = Vec::new();
    let mut at = 0;
    for round in 0..6 {
        let leader = cluster.wait_leader(0).await;
        let ctx = cluster.ctx(leader).clone();
        let mut pending = Vec::new();
        for _ in 0..20 {
            let values = numbered(&format!("r{round}-{at}"), 3);
            at += 1;
            let request = produce_request(0, -1, 3_000, batch(&values));
            let response = produced(produce_api::handle(&ctx, 9, request));
            pending.push((values, tokio::spawn(response)));
        }
        if round % 2 == 0 {
            cluster.stop(leader).await;
        } else {
            cluster.gate(leader, true);
        }
        cluster.controller.fence(leader);
        for (values, response) in pending {
            let response = response.await.expect("no panic");
            if response.error_code == 0 {
                acknowledged.extend((response.base_offset..).zip(values));
            }
        }
        drop(ctx);
        cluster.wait_leader(0).await;
        if round % 2 == 0 {
            cluster.restart(leader).await;
        } else {
            cluster.gate(leader, false);
            cluster.controller.unfence(leader);
        }
        wait_for("a full ISR", || cluster.isr(0) == [1, 2, 3]).await;
    }
    let leader = cluster.wait_leader(0).await;
    wait_for("everything to be committed", || {
        let view = cluster.view(leader, 0).expect("leads");
        view.hw == view.end()
    })
    .await;
    let all = read_all(cluster.ctx(leader), 0, 4_000).await;
    for (offset, value) in &acknowledged {
        let index = usize::try_from(*offset).expect("positive");
        assert_eq!(
            all.get(index).map(|(_, v)| v),
            Some(value),
            "at offset {offset}"
        );
    }
    tokio::time::timeout(Duration::from_secs(20), cluster.stop(leader))
        .await
        .expect("it stops");
}

/// A follower that left the partition out of one long poll would let a write time out.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_write_waits_for_a_followers_long_poll() {
    // Each leader has an idle partition too, which keeps the poll open.
    let cluster = Cluster::start_without_timers_in(Durability::Replicated, 6).await;
    let leader = cluster.wait_leader(0).await;
    for offset in 0..10_000 {
        let response = produce(cluster.ctx(leader), 0, -1, batch(&numbered("a", 1))).await;
        assert_eq!((response.error_code, response.base_offset), (0, offset));
    }
}
