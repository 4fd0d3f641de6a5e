//! The table of APIs: which versions each listener advertises and serves.
//!
//! An API that is not fully implemented is not advertised. A range covers the versions that
//! kafka-protocol can decode and whose every field we honour.

use broker_base::types::ListenerKind;
use kafka_protocol::messages::ApiKey;

/// The supported versions of one API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApiVersionRange {
    /// The API.
    pub key: ApiKey,
    /// The lowest version that ApiVersions advertises.
    pub advertised_min: i16,
    /// Lowest version that is served; lower ones close the connection.
    pub served_min: i16,
    /// Highest version, advertised and served.
    pub max: i16,
}

const fn api(key: ApiKey, min: i16, max: i16) -> ApiVersionRange {
    ApiVersionRange {
        key,
        advertised_min: min,
        served_min: min,
        max,
    }
}

/// The APIs of the client listener.
pub const CLIENT: &[ApiVersionRange] = &[
    ApiVersionRange {
        key: ApiKey::Produce,
        // KAFKA-18659: librdkafka up to 2.8 disables compression if the lowest version is above 2.
        // No client that uses ApiVersions sends 0-2, whose message format we do not store.
        advertised_min: 0,
        served_min: 3,
        max: 11,
    },
    api(ApiKey::Fetch, 4, 12),
    api(ApiKey::ListOffsets, 1, 10),
    api(ApiKey::Metadata, 0, 12),
    api(ApiKey::FindCoordinator, 0, 4),
    api(ApiKey::OffsetCommit, 2, 9),
    api(ApiKey::OffsetFetch, 1, 9),
    api(ApiKey::JoinGroup, 0, 9),
    api(ApiKey::Heartbeat, 0, 4),
    api(ApiKey::LeaveGroup, 0, 5),
    api(ApiKey::SyncGroup, 0, 5),
    api(ApiKey::DescribeGroups, 0, 6),
    api(ApiKey::ListGroups, 0, 5),
    api(ApiKey::DeleteGroups, 0, 2),
    api(ApiKey::OffsetDelete, 0, 0),
    api(ApiKey::ConsumerGroupHeartbeat, 0, 1),
    api(ApiKey::ConsumerGroupDescribe, 0, 1),
    api(ApiKey::ApiVersions, 0, 3),
    api(ApiKey::CreateTopics, 2, 7),
    api(ApiKey::DeleteRecords, 0, 2),
    api(ApiKey::InitProducerId, 0, 4),
    api(ApiKey::OffsetForLeaderEpoch, 2, 4),
    api(ApiKey::DescribeConfigs, 1, 4),
    api(ApiKey::DescribeCluster, 0, 2),
    api(ApiKey::DeleteTopics, 1, 6),
    api(ApiKey::AlterConfigs, 0, 2),
    api(ApiKey::AlterReplicaLogDirs, 1, 2),
    api(ApiKey::DescribeLogDirs, 1, 4),
    api(ApiKey::CreatePartitions, 0, 3),
    api(ApiKey::ElectLeaders, 0, 2),
    api(ApiKey::IncrementalAlterConfigs, 0, 1),
    api(ApiKey::AlterPartitionReassignments, 0, 1),
    api(ApiKey::ListPartitionReassignments, 0, 0),
    api(ApiKey::DescribeQuorum, 0, 2),
    api(ApiKey::ListConfigResources, 0, 1),
    api(ApiKey::DescribeTopicPartitions, 0, 0),
    api(ApiKey::SaslHandshake, 0, 1),
    api(ApiKey::SaslAuthenticate, 0, 2),
    api(ApiKey::DescribeUserScramCredentials, 0, 0),
    api(ApiKey::AlterUserScramCredentials, 0, 0),
    api(ApiKey::DescribeClientQuotas, 0, 1),
];

/// The APIs of the replication listener. Followers fetch by topic id (v13+), and send their broker
/// epoch (v15+) and high watermark (v18).
pub const REPLICATION: &[ApiVersionRange] =
    &[api(ApiKey::Fetch, 15, 18), api(ApiKey::ApiVersions, 0, 3)];

/// The table of a listener.
#[must_use]
pub const fn table(listener: ListenerKind) -> &'static [ApiVersionRange] {
    match listener {
        ListenerKind::Client => CLIENT,
        ListenerKind::Replication => REPLICATION,
    }
}

/// The row of an API, if the listener has it.
#[must_use]
pub fn find(listener: ListenerKind, key: ApiKey) -> Option<&'static ApiVersionRange> {
    table(listener).iter().find(|row| row.key == key)
}
