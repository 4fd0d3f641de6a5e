//! DescribeQuorum (55): the leader of the metadata log, and each voter's log end offset. Offsets
//! count Raft entries. The time of a voter's last fetch is not reported.
//!
//! Version notes: v2 adds error messages and the voters' addresses.

use std::sync::Arc;

use broker_meta::handle::Quorum;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use kafka_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::{Context, Reply, encode};

/// Kafka's name for the metadata log, which has one partition.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// Queries the active controller.
pub async fn handle(ctx: Arc<Context>, version: i16, request: DescribeQuorumRequest) -> Reply {
    let quorum = ctx.meta.quorum().await;
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|requested| {
            let known =
                topic.topic_name.as_str() == METADATA_TOPIC && requested.partition_index == 0;
            let entry = match &quorum {
                _ if !known => refused(ResponseError::UnknownTopicOrPartition),
                None => refused(ResponseError::NotLeaderOrFollower),
                Some(quorum) => described(quorum),
            };
            entry
                .with_partition_index(requested.partition_index)
                .with_error_message(None)
        });
        TopicData::default()
            .with_partitions(partitions.collect())
            .with_topic_name(topic.topic_name)
    });
    let nodes = ctx
        .config
        .voters
        .iter()
        .filter(|_| version >= 2)
        .map(|voter| {
            let listener = Listener::default()
                .with_name(StrBytes::from_static_str("CONTROLLER"))
                .with_host(StrBytes::from_string(voter.controller.host.clone()))
                .with_port(voter.controller.port);
            Node::default()
                .with_node_id(voter.id.get().into())
                .with_listeners(vec![listener])
        });
    let response = DescribeQuorumResponse::default()
        .with_error_message(None)
        .with_topics(topics.collect())
        .with_nodes(nodes.collect());
    encode(&response, version)
}

fn refused(error: ResponseError) -> PartitionData {
    PartitionData::default()
        .with_error_code(error.code())
        .with_leader_id((-1).into())
}

fn described(quorum: &Quorum) -> PartitionData {
    let voters = quorum.voters.iter().map(|(id, held)| {
        ReplicaState::default()
            .with_replica_id(id.get().into())
            .with_log_end_offset(held.map_or(-1, u64::cast_signed))
    });
    PartitionData::default()
        .with_leader_id(quorum.leader.get().into())
        .with_leader_epoch(i32::try_from(quorum.term).unwrap_or(i32::MAX))
        .with_high_watermark(quorum.committed.cast_signed())
        .with_current_voters(voters.collect())
}
