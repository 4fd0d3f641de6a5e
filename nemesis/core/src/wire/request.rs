//! The Kafka requests that a fault can affect, by the names of Kafka's APIs in kebab case.

use std::fmt;
use std::str::FromStr;

use rand::Rng;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::node::Listener;

macro_rules! requests {
    ($($variant:ident = $key:literal, $name:literal, $listener:ident;)+) => {
        /// The type of request that a fault affects. Where both clients and brokers use an API, the
        /// brokers' requests have the prefix `Replica` or `Controller`, after their receiver.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Request {
            $(#[doc = concat!("`", $name, "` requests.")] $variant,)+
        }

        impl Request {
            /// Every type of request.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// Its name in schedules and histories.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            /// The API key in its header.
            pub fn api_key(self) -> i16 {
                match self {
                    $(Self::$variant => $key,)+
                }
            }

            /// The listener that receives it.
            pub fn listener(self) -> Listener {
                match self {
                    $(Self::$variant => Listener::$listener,)+
                }
            }
        }
    };
}

requests! {
    Produce = 0, "produce", Client;
    Fetch = 1, "fetch", Client;
    ListOffsets = 2, "list-offsets", Client;
    Metadata = 3, "metadata", Client;
    LeaderAndIsr = 4, "leader-and-isr", Replication;
    StopReplica = 5, "stop-replica", Replication;
    UpdateMetadata = 6, "update-metadata", Replication;
    ControlledShutdown = 7, "controlled-shutdown", Replication;
    OffsetCommit = 8, "offset-commit", Client;
    OffsetFetch = 9, "offset-fetch", Client;
    FindCoordinator = 10, "find-coordinator", Client;
    JoinGroup = 11, "join-group", Client;
    Heartbeat = 12, "heartbeat", Client;
    LeaveGroup = 13, "leave-group", Client;
    SyncGroup = 14, "sync-group", Client;
    DescribeGroups = 15, "describe-groups", Client;
    ListGroups = 16, "list-groups", Client;
    SaslHandshake = 17, "sasl-handshake", Client;
    ApiVersions = 18, "api-versions", Client;
    CreateTopics = 19, "create-topics", Client;
    DeleteTopics = 20, "delete-topics", Client;
    DeleteRecords = 21, "delete-records", Client;
    InitProducerId = 22, "init-producer-id", Client;
    OffsetForLeaderEpoch = 23, "offset-for-leader-epoch", Client;
    AddPartitionsToTxn = 24, "add-partitions-to-txn", Client;
    AddOffsetsToTxn = 25, "add-offsets-to-txn", Client;
    EndTxn = 26, "end-txn", Client;
    WriteTxnMarkers = 27, "write-txn-markers", Replication;
    TxnOffsetCommit = 28, "txn-offset-commit", Client;
    DescribeAcls = 29, "describe-acls", Client;
    CreateAcls = 30, "create-acls", Client;
    DeleteAcls = 31, "delete-acls", Client;
    DescribeConfigs = 32, "describe-configs", Client;
    AlterConfigs = 33, "alter-configs", Client;
    AlterReplicaLogDirs = 34, "alter-replica-log-dirs", Client;
    DescribeLogDirs = 35, "describe-log-dirs", Client;
    SaslAuthenticate = 36, "sasl-authenticate", Client;
    CreatePartitions = 37, "create-partitions", Client;
    CreateDelegationToken = 38, "create-delegation-token", Client;
    RenewDelegationToken = 39, "renew-delegation-token", Client;
    ExpireDelegationToken = 40, "expire-delegation-token", Client;
    DescribeDelegationToken = 41, "describe-delegation-token", Client;
    DeleteGroups = 42, "delete-groups", Client;
    ElectLeaders = 43, "elect-leaders", Client;
    IncrementalAlterConfigs = 44, "incremental-alter-configs", Client;
    AlterPartitionReassignments = 45, "alter-partition-reassignments", Client;
    ListPartitionReassignments = 46, "list-partition-reassignments", Client;
    OffsetDelete = 47, "offset-delete", Client;
    DescribeClientQuotas = 48, "describe-client-quotas", Client;
    AlterClientQuotas = 49, "alter-client-quotas", Client;
    DescribeUserScramCredentials = 50, "describe-user-scram-credentials", Client;
    AlterUserScramCredentials = 51, "alter-user-scram-credentials", Client;
    Vote = 52, "vote", Controller;
    BeginQuorumEpoch = 53, "begin-quorum-epoch", Controller;
    EndQuorumEpoch = 54, "end-quorum-epoch", Controller;
    DescribeQuorum = 55, "describe-quorum", Client;
    AlterPartition = 56, "alter-partition", Controller;
    UpdateFeatures = 57, "update-features", Client;
    Envelope = 58, "envelope", Controller;
    FetchSnapshot = 59, "fetch-snapshot", Controller;
    DescribeCluster = 60, "describe-cluster", Client;
    DescribeProducers = 61, "describe-producers", Client;
    BrokerRegistration = 62, "broker-registration", Controller;
    BrokerHeartbeat = 63, "broker-heartbeat", Controller;
    UnregisterBroker = 64, "unregister-broker", Client;
    DescribeTransactions = 65, "describe-transactions", Client;
    ListTransactions = 66, "list-transactions", Client;
    AllocateProducerIds = 67, "allocate-producer-ids", Controller;
    ConsumerGroupHeartbeat = 68, "consumer-group-heartbeat", Client;
    ConsumerGroupDescribe = 69, "consumer-group-describe", Client;
    ControllerRegistration = 70, "controller-registration", Controller;
    GetTelemetrySubscriptions = 71, "get-telemetry-subscriptions", Client;
    PushTelemetry = 72, "push-telemetry", Client;
    AssignReplicasToDirs = 73, "assign-replicas-to-dirs", Controller;
    ListConfigResources = 74, "list-config-resources", Client;
    DescribeTopicPartitions = 75, "describe-topic-partitions", Client;
    ShareGroupHeartbeat = 76, "share-group-heartbeat", Client;
    ShareGroupDescribe = 77, "share-group-describe", Client;
    ShareFetch = 78, "share-fetch", Client;
    ShareAcknowledge = 79, "share-acknowledge", Client;
    AddRaftVoter = 80, "add-raft-voter", Client;
    RemoveRaftVoter = 81, "remove-raft-voter", Client;
    UpdateRaftVoter = 82, "update-raft-voter", Controller;
    InitializeShareGroupState = 83, "initialize-share-group-state", Replication;
    ReadShareGroupState = 84, "read-share-group-state", Replication;
    WriteShareGroupState = 85, "write-share-group-state", Replication;
    DeleteShareGroupState = 86, "delete-share-group-state", Replication;
    ReadShareGroupStateSummary = 87, "read-share-group-state-summary", Replication;
    DescribeShareGroupOffsets = 90, "describe-share-group-offsets", Client;
    AlterShareGroupOffsets = 91, "alter-share-group-offsets", Client;
    DeleteShareGroupOffsets = 92, "delete-share-group-offsets", Client;
    ReplicaFetch = 1, "replica-fetch", Replication;
    ReplicaOffsetForLeaderEpoch = 23, "replica-offset-for-leader-epoch", Replication;
    ReplicaAddPartitionsToTxn = 24, "replica-add-partitions-to-txn", Replication;
    ControllerFetch = 1, "controller-fetch", Controller;
    ControllerCreateTopics = 19, "controller-create-topics", Controller;
}

impl Request {
    /// Prefers produce requests, because they have side effects.
    pub(crate) fn draw(rng: &mut impl Rng) -> Self {
        if rng.random_ratio(3, 4) {
            Self::Produce
        } else {
            Self::Fetch
        }
    }

    /// Whether brokers and controllers send it to each other.
    pub fn is_between_brokers(self) -> bool {
        self.listener() != Listener::Client
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The error for a name that is not that of a Kafka request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown Kafka request `{0}`")]
#[non_exhaustive]
pub struct UnknownRequest(pub String);

impl FromStr for Request {
    type Err = UnknownRequest;

    /// Also accepts the spellings of Kafka's documents and logs: `EndTxn` and `END_TXN`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let letters = |name: &str| name.replace(['-', '_'], "").to_ascii_lowercase();
        let wanted = letters(text).replace("offsetsforleader", "offsetforleader");
        let mut all = Self::ALL.iter().copied();
        let found = all.find(|request| letters(request.name()) == wanted);
        found.ok_or_else(|| UnknownRequest(text.to_owned()))
    }
}

impl Serialize for Request {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl<'de> Deserialize<'de> for Request {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = String::deserialize(deserializer)?;
        name.parse().map_err(serde::de::Error::custom)
    }
}
