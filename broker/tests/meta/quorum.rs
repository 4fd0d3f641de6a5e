//! Metadata quorums: formation, leader failure, fencing, restarts, and invalid traffic on the
//! controller port.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_base::types::{BrokerEpoch, BrokerId, Durability};
use broker_meta::handle::ProposeError;
use broker_meta::{MetaError, MetaOptions, start_here};
use broker_rules::controller::command::{Command, LogClaim, Rejected};
use broker_rules::controller::image::{Endpoint, MIN_INSYNC_REPLICAS, MetadataImage};
use broker_runtime::storage::memory::MemoryStorage;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::cluster::Cluster;
use super::topics::{create, creation};
use crate::platform::{new_uuid, run};
use crate::support::wait::TIMEOUT;

fn leaders(image: &MetadataImage, topic: &str) -> Vec<Option<BrokerId>> {
    let topic = image.topic_by_name(topic).expect("there");
    topic.partitions.iter().map(|p| p.leader).collect()
}

#[test]
fn a_cluster_of_one_works_and_remembers() {
    run(async {
        let mut cluster = Cluster::new(1);
        cluster.start(1).await;
        cluster.all_live(1).await;
        let first = cluster.handle(1).broker_epoch().expect("registered");
        create(&cluster.handle(1), "t", 1).await;
        let cluster_id = cluster.image(1).cluster_id.clone();

        cluster.kill(1).await;
        cluster.start(1).await;
        cluster.all_live(1).await;
        let image = cluster.image(1);
        assert!(cluster.handle(1).broker_epoch().expect("registered") > first);
        assert_eq!(image.cluster_id, cluster_id);
        assert_eq!(leaders(&image, "t"), [Some(BrokerId(1)); 3]);
        let again = cluster.handle(1).propose(creation("t", 1)).await;
        assert!(
            matches!(again, Err(ProposeError::Rejected(Rejected::TopicExists(_)))),
            "{again:?}"
        );
    });
}

#[test]
fn three_brokers_form_one_quorum_in_any_order() {
    run(async {
        for order in [[3, 1, 2], [2, 3, 1]] {
            let mut cluster = Cluster::new(3);
            for id in order {
                cluster.start(id).await;
            }
            cluster.all_live(3).await;
            for id in 1..=3 {
                create(&cluster.handle(id), &format!("from-{id}"), 3).await;
            }
            cluster.converge().await;
            let image = cluster.image(1);
            assert_eq!(image.topics.len(), 3);
            for topic in image.topics.values() {
                assert_eq!(
                    topic.min_isr(&topic.partitions[0]),
                    2,
                    "the brokers' default is in the image"
                );
            }
            let controllers: Vec<_> = (1..=3).map(|id| cluster.handle(id).controller()).collect();
            assert!(
                controllers[0].is_some() && controllers.iter().all(|c| *c == controllers[0]),
                "{controllers:?}"
            );
        }
    });
}

/// Asserts that there is no leader for several election timeouts.
async fn assert_no_leader(cluster: &Cluster) {
    let elected = tokio::time::timeout(Duration::from_secs(2), cluster.leader()).await;
    assert!(elected.is_err(), "broker {elected:?} leads");
}

#[test]
fn a_quorum_is_founded_when_every_voter_has_come_in_any_order() {
    run(async {
        let mut cluster = Cluster::new(3);
        cluster.start(2).await;
        cluster.start(3).await;
        assert_no_leader(&cluster).await;
        // A restart before it may vote changes nothing.
        cluster.kill(3).await;
        cluster.start(1).await;
        cluster.start(3).await;
        cluster.all_live(3).await;
        cluster.kill(1).await;
        cluster.all_live(2).await;
        create(&cluster.handle(2), "t", 2).await;
        cluster.start(1).await;
        cluster.all_live(3).await;
        cluster.converge().await;
        assert!(cluster.image(1).topic_by_name("t").is_some());
    });
}

/// With one broker down, two hold the committed entries. One of these loses its disk: it must not
/// vote for the broker that was down, which lacks them.
#[test]
fn a_voter_with_a_new_disk_does_not_vote_away_what_was_committed() {
    run(async {
        let mut cluster = Cluster::new(3);
        cluster.start_all().await;
        cluster.all_live(3).await;
        cluster.kill(3).await;
        create(&cluster.handle(1), "t", 2).await;
        cluster.converge().await;
        cluster.kill(1).await;
        cluster.kill(2).await;
        cluster.replace_disk(2);
        cluster.start(2).await;
        cluster.start(3).await;
        assert_no_leader(&cluster).await;
        cluster.start(1).await;
        cluster.all_live(3).await;
        cluster.converge().await;
        for id in 1..=3 {
            assert!(
                cluster.image(id).topic_by_name("t").is_some(),
                "{id} lost it"
            );
        }
        // From here on the new disk counts like any other.
        cluster.kill(1).await;
        cluster.all_live(2).await;
        create(&cluster.handle(2), "u", 2).await;
        let leader = cluster.leader().await;
        cluster.kill(leader).await;
        cluster.start(1).await;
        cluster.start(leader).await;
        cluster.all_live(3).await;
        assert!(cluster.image(1).topic_by_name("u").is_some());
    });
}

#[test]
fn a_silent_broker_is_fenced_and_comes_back_with_a_new_epoch() {
    run(async {
        let mut cluster = Cluster::new(3);
        cluster.start_all().await;
        cluster.all_live(3).await;
        create(&cluster.handle(1), "t", 3).await;
        cluster.converge().await;
        let leader = cluster.leader().await;
        let victim = 1 + leader % 3;
        let witness = 1 + victim % 3;
        let lost = BrokerId(victim);
        let epoch = cluster.image(leader).brokers[&lost].epoch;
        cluster.kill(victim).await;
        cluster
            .image_where(witness, |image| {
                let led = leaders(image, "t");
                image.brokers[&lost].fenced && led.iter().all(|l| l.is_some_and(|l| l != lost))
            })
            .await;
        cluster.start(victim).await;
        cluster.all_live(3).await;
        assert!(cluster.image(witness).brokers[&lost].epoch > epoch);
        let image = cluster.image(witness);
        assert!(!leaders(&image, "t").contains(&Some(lost)));
    });
}

#[test]
fn losing_the_controller_fences_it_alone() {
    run(async {
        let mut cluster = Cluster::new(3);
        cluster.start_all().await;
        cluster.all_live(3).await;
        let leader = cluster.leader().await;
        let survivor = 1 + leader % 3;
        let epochs: BTreeMap<BrokerId, BrokerEpoch> = epochs(&cluster.image(survivor));
        cluster.kill(leader).await;
        let mut images = cluster.handle(survivor).watch_image();
        let fenced = images.wait_for(|image| {
            for broker in image.brokers.values().filter(|b| b.id.get() != leader) {
                assert!(!broker.fenced, "{broker:?} was fenced with the controller");
            }
            image.brokers[&BrokerId(leader)].fenced
        });
        let fenced = tokio::time::timeout(TIMEOUT, fenced).await;
        assert!(fenced.expect("in time").is_ok());
        assert_eq!(epochs, self::epochs(&cluster.image(survivor)));
    });
}

fn epochs(image: &MetadataImage) -> BTreeMap<BrokerId, BrokerEpoch> {
    image.brokers.values().map(|b| (b.id, b.epoch)).collect()
}

#[test]
fn controlled_shutdown_moves_all_leaderships_away() {
    run(async {
        let mut cluster = Cluster::new(3);
        for config in cluster.configs.values_mut() {
            config.durability = Durability::Replicated;
        }
        cluster.start_all().await;
        cluster.all_live(3).await;
        create(&cluster.handle(1), "t", 3).await;
        cluster.node(2).controlled_shutdown(TIMEOUT).await;
        let image = cluster.image(2);
        assert!(image.brokers[&BrokerId(2)].in_controlled_shutdown);
        assert!(!leaders(&image, "t").contains(&Some(BrokerId(2))));
        cluster.stop(2, true).await;
        cluster.start(2).await;
        cluster.all_live(3).await;
        let topic = cluster.image(2).topic_by_name("t").expect("there").clone();
        for partition in &topic.partitions {
            assert!(!partition.isr.contains(&BrokerId(2)), "it has to catch up");
        }
    });
}

#[test]
fn a_broker_whose_id_another_takes_registers_once_more_and_then_stops() {
    run(async {
        let mut cluster = Cluster::new(3);
        cluster.start_all().await;
        cluster.all_live(3).await;
        // With a minimum ISR of three, a replica that leaves the ISR stays eligible.
        let mut creation = creation("t", 3);
        if let Command::CreateTopic { configs, .. } = &mut creation {
            configs.insert(MIN_INSYNC_REPLICAS.to_owned(), "3".to_owned());
        }
        let created = cluster.handle(1).propose(creation).await;
        assert!(created.is_ok(), "{created:?}");
        let mut ended = cluster.node(2).ended();
        for round in 0..2 {
            let before = cluster.handle(2).broker_epoch().expect("registered");
            let endpoint = Endpoint {
                host: "elsewhere".to_owned(),
                port: 1,
            };
            let theft = Command::RegisterBroker {
                id: BrokerId(2),
                incarnation: new_uuid(),
                cluster_id: String::new(),
                client: endpoint.clone(),
                replication: endpoint,
                log: LogClaim::Recovered,
            };
            cluster.handle(1).propose(theft).await.expect("registered");
            if round == 0 {
                let mut epoch = cluster.handle(2).watch_broker_epoch();
                let renewed = epoch.wait_for(|epoch| epoch.is_some_and(|e| e > before));
                let renewed = tokio::time::timeout(TIMEOUT, renewed).await;
                assert!(renewed.expect("in time").is_ok());
                cluster.all_live(3).await;
                let topic = cluster.image(2).topic_by_name("t").expect("there").clone();
                for p in &topic.partitions {
                    let member = p.isr.contains(&BrokerId(2)) || p.elr.contains(&BrokerId(2));
                    assert!(!member, "the other's membership is not this log's: {p:?}");
                }
            }
        }
        let why = tokio::time::timeout(TIMEOUT, ended.wait_for(Option::is_some)).await;
        let why = why.expect("in time").expect("told").clone();
        assert!(
            matches!(why, Some(MetaError::Superseded(BrokerId(2)))),
            "{why:?}"
        );
    });
}

#[test]
fn many_proposals_are_in_progress_side_by_side() {
    run(async {
        let mut cluster = Cluster::new(3);
        cluster.start_all().await;
        cluster.all_live(3).await;
        let leader = cluster.leader().await;
        let follower = 1 + leader % 3;
        let handle = cluster.handle(follower);
        let proposals: Vec<_> = (0..300)
            .map(|n| {
                let handle = handle.clone();
                tokio::spawn(async move { create(&handle, &format!("t{n}"), 1).await })
            })
            .collect();
        for proposal in proposals {
            proposal.await.expect("created");
        }
        assert_eq!(handle.image().topics.len(), 300);
    });
}

#[test]
fn without_a_majority_a_proposal_is_indeterminate() {
    run(async {
        let mut cluster = Cluster::new(3);
        cluster.start_all().await;
        cluster.all_live(3).await;
        cluster.kill(2).await;
        cluster.kill(3).await;
        let proposed = cluster.handle(1).propose(creation("t", 1)).await;
        assert!(
            matches!(proposed, Err(ProposeError::Unknown(_))),
            "{proposed:?}"
        );
        cluster.start(2).await;
        cluster.start(3).await;
        cluster.all_live(3).await;
        create(&cluster.handle(1), "u", 1).await;
    });
}

#[test]
fn invalid_traffic_on_the_controller_port_is_harmless() {
    run(async {
        let mut cluster = Cluster::new(3);
        cluster.start_all().await;
        cluster.all_live(3).await;
        let term = cluster.node(1).metrics().borrow().term;
        let hello = |from: i32, to: i32| {
            let json = format!("{{\"from\":{from},\"to\":{to},\"voters\":[1,2,3]}}");
            let mut frame = vec![1; 1];
            frame.extend(0_u64.to_be_bytes());
            frame.extend(u32::try_from(json.len()).expect("small").to_be_bytes());
            frame.extend(json.as_bytes());
            let mut whole = u32::try_from(frame.len())
                .expect("small")
                .to_be_bytes()
                .to_vec();
            whole.extend(frame);
            whole
        };
        let mut garbage_after_hello = hello(9, 1);
        garbage_after_hello.extend([0, 0, 0, 20].iter().chain(&[0xFF; 20]));
        let attacks: [Vec<u8>; 6] = [
            b"GET / HTTP/1.1\r\n\r\n".to_vec(),
            vec![0xFF; 64],
            vec![0x7F, 0xFF, 0xFF, 0xFF, 1],
            hello(2, 3),
            hello(1, 1),
            garbage_after_hello,
        ];
        for attack in attacks {
            let endpoint = &cluster.configs[&1].voters[0].controller;
            let mut stream = broker_runtime::net::connect(endpoint, TIMEOUT)
                .await
                .expect("open");
            stream.write_all(&attack).await.expect("sent");
            stream.shutdown().await.expect("closed");
            let mut response = Vec::new();
            let ended = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut response)).await;
            assert!(ended.is_ok(), "the connection is ended: {attack:?}");
        }
        create(&cluster.handle(1), "t", 3).await;
        assert_eq!(cluster.node(1).metrics().borrow().term, term);
    });
}

/// A store that was not closed cleanly is written to before it is read.
#[test]
fn a_disk_that_is_full_at_the_start_is_waited_for() {
    run(async {
        let cluster = Cluster::new(1);
        let config = Arc::new(cluster.configs[&1].clone());
        let disk = MemoryStorage::new();
        disk.set_capacity(Some(0));
        let options = MetaOptions {
            storage: Arc::new(disk.clone()),
            incarnation: new_uuid(),
            ..MetaOptions::new(config, true)
        };
        let mut start = tokio::spawn(start_here(options));
        let early = tokio::time::timeout(Duration::from_millis(600), &mut start).await;
        assert!(early.is_err(), "there was no room for it");
        disk.set_capacity(None);
        let node = tokio::time::timeout(TIMEOUT, start).await;
        let node = node.expect("in time").expect("no panic").expect("started");
        node.stop(true).await;
    });
}
