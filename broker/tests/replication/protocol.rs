//! Responses to single requests: errors, edge cases, and which listener serves what.

use std::sync::Arc;

use broker_server::api::{Context, Reply, fetch, offset_for_leader_epoch, produce, replica_fetch};
use bytes::Bytes;
use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::fetch_request::{
    FetchPartition, FetchRequest, FetchTopic, ReplicaState,
};
use kafka_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::offset_for_leader_epoch_response::OffsetForLeaderEpochResponse;
use kafka_protocol::protocol::Decodable;

use super::client::{TOPIC, body, list_offsets, produce as produced, produce_request, read_all};
use super::cluster::Cluster;
use crate::platform::run;
use crate::support::reader::committed_fetch;
use crate::support::records::{batch, numbered, values};
use crate::support::requests::{fetch_request, topic_name};
use crate::support::wait::wait_for;

/// A consumer's Fetch of partition 0, with a current leader epoch and a last fetched epoch.
async fn consume(ctx: &Arc<Context>, offset: i64, epoch: i32, last_epoch: i32) -> PartitionData {
    let mut request = fetch_request(TOPIC, 0, offset, 1 << 20);
    let partition = &mut request.topics[0].partitions[0];
    (partition.current_leader_epoch, partition.last_fetched_epoch) = (epoch, last_epoch);
    let mut body = body(fetch::handle(ctx, 12, request)).await;
    let mut response = FetchResponse::decode(&mut body, 12).expect("a Fetch response");
    response.responses.remove(0).partitions.remove(0)
}

/// A follower's Fetch of partition 0.
async fn follow(ctx: &Arc<Context>, replica: i32, broker_epoch: i64, epoch: i32) -> FetchResponse {
    let topic_id = ctx.meta.image().topic_by_name(TOPIC).expect("created").id.0;
    let partition = FetchPartition::default()
        .with_current_leader_epoch(epoch)
        .with_last_fetched_epoch(-1)
        .with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default()
        .with_topic_id(topic_id)
        .with_partitions(vec![partition]);
    let state = ReplicaState::default()
        .with_replica_id(BrokerId(replica))
        .with_replica_epoch(broker_epoch);
    let request = FetchRequest::default()
        .with_replica_state(state)
        .with_max_bytes(1 << 20)
        .with_topics(vec![topic]);
    let mut body = body(replica_fetch::handle(ctx, 18, request)).await;
    FetchResponse::decode(&mut body, 18).expect("a Fetch response")
}

async fn epoch_end(ctx: &Arc<Context>, current: i32, requested: i32) -> (i16, i32, i64) {
    let partition = OffsetForLeaderPartition::default()
        .with_current_leader_epoch(current)
        .with_leader_epoch(requested);
    let topic = OffsetForLeaderTopic::default()
        .with_topic(topic_name(TOPIC))
        .with_partitions(vec![partition]);
    let request = OffsetForLeaderEpochRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_topics(vec![topic]);
    let mut body = body(offset_for_leader_epoch::handle(ctx, 4, request)).await;
    let mut response =
        OffsetForLeaderEpochResponse::decode(&mut body, 4).expect("an answer of version 4");
    let end = response.topics.remove(0).partitions.remove(0);
    (end.error_code, end.leader_epoch, end.end_offset)
}

#[test]
fn consumers_learn_of_elections_by_epochs() {
    run(async {
        let mut cluster = Cluster::start(1).await;
        let old = cluster.wait_leader(0).await;
        let first = cluster.view(old, 0).expect("leads").epoch.get();
        let response = produced(cluster.ctx(old), 0, -1, batch(&numbered("a", 4))).await;
        assert_eq!(response.error_code, 0);
        cluster.stop(old).await;
        cluster.controller.fence(old);
        let new = cluster.wait_leader(0).await;
        let ctx = cluster.ctx(new).clone();
        let second = cluster.view(new, 0).expect("leads").epoch.get();
        assert!(second > first);
        let response = produced(&ctx, 0, -1, batch(&numbered("b", 3))).await;
        assert_eq!((response.error_code, response.base_offset), (0, 4));

        assert_eq!(epoch_end(&ctx, second, first).await, (0, first, 4));
        assert_eq!(epoch_end(&ctx, second, second).await, (0, second, 7));
        assert_eq!(
            epoch_end(&ctx, second, second + 1).await,
            (0, -1, -1),
            "not known"
        );
        assert_eq!(
            epoch_end(&ctx, first, first).await.0,
            74,
            "FENCED_LEADER_EPOCH"
        );
        assert_eq!(
            epoch_end(&ctx, second + 1, first).await.0,
            75,
            "UNKNOWN_LEADER_EPOCH"
        );

        assert_eq!(consume(&ctx, 0, first, -1).await.error_code, 74);
        assert_eq!(consume(&ctx, 0, second + 1, -1).await.error_code, 75);
        assert_eq!(
            consume(&ctx, 4, second, first).await.diverging_epoch.epoch,
            -1
        );
        let parted = consume(&ctx, 5, second, first).await;
        assert_eq!(
            (
                parted.diverging_epoch.epoch,
                parted.diverging_epoch.end_offset
            ),
            (first, 4)
        );
        assert_eq!(parted.records.unwrap_or_default().len(), 0);
        assert_eq!(
            consume(&ctx, 8, second, -1).await.error_code,
            1,
            "OFFSET_OUT_OF_RANGE"
        );
        assert_eq!(
            consume(&ctx, 7, second, -1).await.error_code,
            0,
            "at the end"
        );
    });
}

#[test]
fn followers_are_fenced_by_epoch_and_incarnation_on_their_own_listener() {
    run(async {
        let cluster = Cluster::start(1).await;
        let leader = cluster.wait_leader(0).await;
        let ctx = cluster.ctx(leader);
        let epoch = cluster.view(leader, 0).expect("leads").epoch.get();
        let follower = leader % 3 + 1;
        let image = ctx.meta.image();
        let incarnation = image.brokers[&broker_base::types::BrokerId(follower)]
            .epoch
            .get();
        let code = |response: FetchResponse| response.responses[0].partitions[0].error_code;
        assert_eq!(code(follow(ctx, follower, incarnation, epoch).await), 0);
        assert_eq!(
            code(follow(ctx, follower, incarnation, epoch - 1).await),
            74
        );
        assert_eq!(
            code(follow(ctx, follower, incarnation, epoch + 1).await),
            75
        );
        assert_eq!(
            code(follow(ctx, follower, incarnation - 1, epoch).await),
            6,
            "an earlier life"
        );
        assert_eq!(code(follow(ctx, 9, 1, epoch).await), 75, "no replica");
        assert_eq!(
            follow(ctx, -1, -1, epoch).await.error_code,
            42,
            "a consumer at this door"
        );
        assert_eq!(
            follow(ctx, leader, incarnation, epoch).await.error_code,
            42,
            "itself"
        );
        // And a follower on the client listener.
        let request = FetchRequest::default().with_replica_id(BrokerId(follower));
        let mut body = body(fetch::handle(ctx, 12, request)).await;
        let response = FetchResponse::decode(&mut body, 12).expect("a Fetch response");
        assert_eq!(response.error_code, 42);
    });
}

#[test]
fn acks_0_has_no_response_and_closes_the_connection_when_it_fails() {
    run(async {
        let cluster = Cluster::start(1).await;
        let leader = cluster.wait_leader(0).await;
        let ctx = cluster.ctx(leader);
        let request = || produce_request(0, 0, 1_000, batch(&numbered("c", 2)));
        assert!(matches!(
            produce::handle(ctx, 9, request()).await,
            Reply::NoAnswer
        ));
        wait_for("it to be committed all the same", || {
            cluster.view(leader, 0).expect("leads").hw.get() == 2
        })
        .await;
        assert_eq!(read_all(ctx, 0, 1 << 20).await.len(), 2);
        let follower = cluster.ctx(leader % 3 + 1);
        let refused = produce::handle(follower, 9, request()).await;
        assert!(matches!(refused, Reply::Close(_)), "{refused:?}");
    });
}

/// Every version that is served can be encoded, errors included.
#[test]
fn every_version_of_a_response_can_be_encoded() {
    run(async {
        let cluster = Cluster::start(1).await;
        let leader = cluster.wait_leader(0).await;
        for ctx in [cluster.ctx(leader), cluster.ctx(leader % 3 + 1)] {
            for version in 3..=11 {
                let request = produce_request(0, 1, 1_000, batch(&numbered("d", 1)));
                body(produce::handle(ctx, version, request)).await;
                let refused = produce_request(0, 7, 1_000, Bytes::new());
                body(produce::handle(ctx, version, refused)).await;
            }
            for version in 4..=12 {
                let request = committed_fetch(TOPIC, 0, 0, 1 << 20);
                body(fetch::handle(ctx, version, request)).await;
            }
            for version in 1..=7 {
                for timestamp in [-1, -2, -3, 0, i64::MAX, -9] {
                    list_offsets(ctx, version, 0, timestamp).await;
                }
            }
        }
    });
}

#[test]
fn a_fetch_session_omits_idle_partitions_until_an_append_ends_the_long_poll() {
    run(async {
        let mut cluster = Cluster::start(1).await;
        let leader = cluster.wait_leader(0).await;
        let id = 1 + leader % 3;
        cluster.stop(id).await;
        let (ctx, image) = (cluster.ctx(leader), cluster.controller.image());
        let state = ReplicaState::default()
            .with_replica_id(BrokerId(id))
            .with_replica_epoch(image.brokers[&broker_base::types::BrokerId(id)].epoch.get());
        let request = |session: i32, epoch: i32, wait_ms: i32| {
            FetchRequest::default()
                .with_replica_state(state.clone())
                .with_session_id(session)
                .with_session_epoch(epoch)
                .with_max_wait_ms(wait_ms)
                .with_min_bytes(1)
                .with_max_bytes(1 << 20)
        };
        let decoded = async |pending| FetchResponse::decode(&mut body(pending).await, 18).unwrap();
        let partition = FetchPartition::default()
            .with_current_leader_epoch(cluster.view(leader, 0).expect("leads").epoch.get())
            .with_high_watermark(0)
            .with_log_start_offset(0)
            .with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default()
            .with_topic_id(image.topic_by_name(TOPIC).expect("created").id.0)
            .with_partitions(vec![partition]);
        let full = request(0, 0, 0).with_topics(vec![topic]);
        let full = decoded(replica_fetch::handle(ctx, 18, full)).await;
        assert_eq!(full.responses.len(), 1);
        let send =
            |epoch, wait| replica_fetch::handle(ctx, 18, request(full.session_id, epoch, wait));
        for epoch in 1..=3 {
            let idle = decoded(send(epoch, 0)).await;
            assert_eq!((idle.error_code, idle.responses.len()), (0, 0));
        }
        let poll = send(4, 60_000);
        produced(ctx, 0, 1, batch(&numbered("a", 1))).await;
        let woken = decoded(poll).await;
        assert_eq!(values(&woken.responses[0].partitions[0]).len(), 1);
        assert_eq!(decoded(send(4, 0)).await.error_code, 71);
    });
}
