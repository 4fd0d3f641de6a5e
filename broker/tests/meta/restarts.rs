//! The metadata log and its snapshots keep what was acknowledged while brokers are killed.

use broker_meta::handle::{MetadataHandle, ProposeError};
use broker_rules::controller::command::Applied;

use super::cluster::Cluster;
use super::topics::{create, creation};
use crate::platform::run;
use crate::support::wait::wait_for;

/// Creates topics through one broker until stopped. Returns the acknowledged names.
async fn create_until(
    handle: MetadataHandle,
    prefix: String,
    mut stop: tokio::sync::watch::Receiver<bool>,
) -> Vec<String> {
    let mut acknowledged = Vec::new();
    for n in 0.. {
        let name = format!("{prefix}-{n}");
        let proposed = tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => break,
            proposed = handle.propose(creation(&name, 1)) => proposed,
        };
        match proposed {
            Ok(Applied::TopicCreated { .. }) => acknowledged.push(name),
            Err(ProposeError::Stopping) => break,
            // No live broker at that moment, or a timeout: not acknowledged.
            Err(_) => {}
            other => panic!("{other:?}"),
        }
    }
    acknowledged
}

#[test]
fn nothing_acknowledged_is_lost_while_leaders_are_killed_again_and_again() {
    run(async {
        let mut cluster = Cluster::new(3);
        cluster.start_all().await;
        cluster.all_live(3).await;
        let mut acknowledged = Vec::new();
        for round in 0..5 {
            let (stop, stopped) = tokio::sync::watch::channel(false);
            let proposers: Vec<_> = (1..=3)
                .map(|id| {
                    let prefix = format!("r{round}-b{id}");
                    let proposing = create_until(cluster.handle(id), prefix, stopped.clone());
                    tokio::spawn(proposing)
                })
                .collect();
            let leader = cluster.leader().await;
            let count = cluster.image(leader).topics.len();
            wait_for("topics are being created", || {
                cluster.image(leader).topics.len() > count + 20
            })
            .await;
            cluster.kill(leader).await;
            let survivor = 1 + leader % 3;
            cluster.another_leader(survivor, leader).await;
            let count = cluster.image(survivor).topics.len();
            wait_for("topics are being created again", || {
                cluster.image(survivor).topics.len() > count + 20
            })
            .await;
            stop.send_replace(true);
            for proposer in proposers {
                acknowledged.extend(proposer.await.expect("no panic"));
            }
            cluster.start(leader).await;
        }
        cluster.all_live(3).await;
        cluster.converge().await;
        for id in 1..=3 {
            let image = cluster.image(id);
            let lost: Vec<_> = acknowledged
                .iter()
                .filter(|name| image.topic_by_name(name).is_none())
                .collect();
            assert!(lost.is_empty(), "broker {id} lost {lost:?}");
        }
        // Each round created 42 topics. Those in flight at a kill or at a round's end were not
        // acknowledged, and their number depends on the machine.
        assert!(acknowledged.len() > 100, "{}", acknowledged.len());

        // And after all brokers crash at once.
        for id in 1..=3 {
            cluster.kill(id).await;
        }
        cluster.start_all().await;
        cluster.all_live(3).await;
        let image = cluster.image(2);
        assert!(
            acknowledged
                .iter()
                .all(|t| image.topic_by_name(t).is_some())
        );
    });
}

#[test]
fn a_broker_that_was_away_catches_up_from_a_snapshot() {
    run(async {
        let mut cluster = Cluster::new(3);
        cluster.snapshot_every = 20;
        cluster.start_all().await;
        cluster.all_live(3).await;
        let leader = cluster.leader().await;
        let away = 1 + leader % 3;
        cluster.kill(away).await;
        for n in 0..60 {
            create(&cluster.handle(leader), &format!("t{n}"), 1).await;
        }
        let metrics = cluster.node(leader).metrics();
        assert!(
            metrics.borrow().snapshot_index > 20,
            "{:?}",
            *metrics.borrow()
        );
        cluster.start(away).await;
        cluster.all_live(3).await;
        cluster.converge().await;
        assert_eq!(cluster.image(away).topics.len(), 60);

        // The snapshot survives a crash of all brokers.
        for id in 1..=3 {
            cluster.kill(id).await;
        }
        cluster.start_all().await;
        cluster.all_live(3).await;
        assert_eq!(cluster.image(away).topics.len(), 60);
    });
}
