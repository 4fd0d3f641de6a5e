//! Sample group requests with every list non-empty, for the shape tests.

use bytes::Bytes;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Decodable;

use super::{encoded, text};

/// Two elements if the version has the list.
fn two<T: Clone>(has: bool, element: T) -> Vec<T> {
    vec![element; if has { 2 } else { 0 }]
}

pub fn sample(key: ApiKey, version: i16) -> Bytes {
    let ids = two(true, GroupId(text("group")));
    match key {
        ApiKey::OffsetCommit => {
            let topic = offset_commit_request::OffsetCommitRequestTopic::default()
                .with_partitions(two(true, Default::default()));
            encoded(
                &OffsetCommitRequest::default().with_topics(two(true, topic)),
                version,
            )
        }
        ApiKey::OffsetFetch => {
            use offset_fetch_request::*;
            let topic = OffsetFetchRequestTopic::default().with_partition_indexes(vec![1, 2]);
            let topics = OffsetFetchRequestTopics::default().with_partition_indexes(vec![1, 2]);
            let group = OffsetFetchRequestGroup::default().with_topics(Some(vec![topics]));
            let request = OffsetFetchRequest::default().with_topics(Some(two(version < 8, topic)));
            encoded(&request.with_groups(two(version >= 8, group)), version)
        }
        ApiKey::OffsetDelete => {
            let topic = offset_delete_request::OffsetDeleteRequestTopic::default()
                .with_partitions(two(true, Default::default()));
            encoded(
                &OffsetDeleteRequest::default().with_topics(two(true, topic)),
                version,
            )
        }
        ApiKey::JoinGroup => encoded(
            &JoinGroupRequest::default()
                .with_session_timeout_ms(45_000)
                .with_protocols(two(true, Default::default())),
            version,
        ),
        ApiKey::Heartbeat => encoded(
            &HeartbeatRequest::default().with_member_id(text("member")),
            version,
        ),
        ApiKey::LeaveGroup => encoded(
            &LeaveGroupRequest::default().with_members(two(version >= 3, Default::default())),
            version,
        ),
        ApiKey::SyncGroup => encoded(
            &SyncGroupRequest::default().with_assignments(two(true, Default::default())),
            version,
        ),
        ApiKey::DescribeGroups => {
            encoded(&DescribeGroupsRequest::default().with_groups(ids), version)
        }
        ApiKey::ListGroups => encoded(
            &ListGroupsRequest::default().with_states_filter(two(version >= 4, text("Stable"))),
            version,
        ),
        ApiKey::DeleteGroups => encoded(
            &DeleteGroupsRequest::default().with_groups_names(ids),
            version,
        ),
        ApiKey::ConsumerGroupHeartbeat => {
            let owned = consumer_group_heartbeat_request::TopicPartitions::default()
                .with_partitions(vec![1, 2]);
            let request = ConsumerGroupHeartbeatRequest::default()
                .with_subscribed_topic_names(Some(two(true, text("topic").into())))
                .with_topic_partitions(Some(two(true, owned)));
            encoded(&request, version)
        }
        ApiKey::ConsumerGroupDescribe => encoded(
            &ConsumerGroupDescribeRequest::default().with_group_ids(ids),
            version,
        ),
        other => super::of_transactions::sample(other, version),
    }
}

pub fn decoded_length(key: ApiKey, version: i16, body: &Bytes) -> Option<usize> {
    let rest = &mut body.clone();
    let decoded = match key {
        ApiKey::OffsetCommit => OffsetCommitRequest::decode(rest, version).is_ok(),
        ApiKey::OffsetFetch => OffsetFetchRequest::decode(rest, version).is_ok(),
        ApiKey::JoinGroup => JoinGroupRequest::decode(rest, version).is_ok(),
        ApiKey::Heartbeat => HeartbeatRequest::decode(rest, version).is_ok(),
        ApiKey::LeaveGroup => LeaveGroupRequest::decode(rest, version).is_ok(),
        ApiKey::SyncGroup => SyncGroupRequest::decode(rest, version).is_ok(),
        ApiKey::DescribeGroups => DescribeGroupsRequest::decode(rest, version).is_ok(),
        ApiKey::ListGroups => ListGroupsRequest::decode(rest, version).is_ok(),
        ApiKey::DeleteGroups => DeleteGroupsRequest::decode(rest, version).is_ok(),
        ApiKey::OffsetDelete => OffsetDeleteRequest::decode(rest, version).is_ok(),
        ApiKey::ConsumerGroupHeartbeat => {
            ConsumerGroupHeartbeatRequest::decode(rest, version).is_ok()
        }
        ApiKey::ConsumerGroupDescribe => {
            ConsumerGroupDescribeRequest::decode(rest, version).is_ok()
        }
        other => super::of_transactions::decodes(other, version, rest),
    };
    decoded.then(|| body.len() - rest.len())
}
