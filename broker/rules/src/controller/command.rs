//! The commands in the metadata log, and their results.
//!
//! A command carries every input that it needs (ids, random draws, but no time), so `apply` is a
//! pure function of state and command, with the same result on every broker.

use std::collections::BTreeMap;

use broker_base::types::{
    BrokerEpoch, BrokerId, Endpoint, LeaderEpoch, PartitionEpoch, ProducerId, TopicId,
    TopicPartition,
};
use serde::{Deserialize, Serialize};

use crate::controller::codec::{CodecError, Format};
use crate::controller::image::{Configs, METADATA_VERSION, Profile, Resource};
use crate::controller::users::Credentials;

/// One entry of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// Registers a process as broker `id` (KIP-631). It stays fenced until a heartbeat shows that
    /// it has caught up.
    RegisterBroker {
        /// The broker.
        id: BrokerId,
        /// Drawn at process start.
        incarnation: uuid::Uuid,
        /// Used by the first registration of a cluster, ignored afterwards.
        cluster_id: String,
        /// Listener for clients.
        client: Endpoint,
        /// Listener for followers.
        replication: Endpoint,
        /// The broker's claim about the completeness of its log.
        log: LogClaim,
    },
    /// The broker has caught up, and may now lead and follow.
    UnfenceBroker {
        /// The broker.
        id: BrokerId,
        /// The broker epoch; a stale one is rejected.
        epoch: BrokerEpoch,
    },
    /// The broker's session expired.
    FenceBroker {
        /// The broker.
        id: BrokerId,
        /// The broker epoch.
        epoch: BrokerEpoch,
    },
    /// Starts a controlled shutdown: moves the broker's leaderships and keeps it out of ISRs
    /// (KIP-841).
    BeginControlledShutdown {
        /// The broker.
        id: BrokerId,
        /// The broker epoch.
        epoch: BrokerEpoch,
    },
    /// Create one topic.
    CreateTopic {
        /// Name.
        name: String,
        /// Drawn by the proposer.
        id: TopicId,
        /// Number of partitions, at least 1.
        partitions: i32,
        /// Replicas per partition, 1 to 3.
        replication_factor: i16,
        /// Topic settings.
        configs: BTreeMap<String, String>,
    },
    /// A leader proposes a new ISR (KIP-497). From metadata format 6 on, it also ends an unclean
    /// recovery: the last known leader proposes the replica with the longest log.
    AlterPartition(AlterPartition),
    /// A leader hands over to another in-sync replica, so that it can refetch records that its own
    /// log has lost.
    Resign {
        /// The partition.
        partition: TopicPartition,
        /// The resigning leader.
        leader: BrokerId,
        /// Its broker epoch.
        leader_broker_epoch: BrokerEpoch,
        /// The leader epoch that it gives up.
        leader_epoch: LeaderEpoch,
    },
    /// An operator's unclean election of `leader` for an offline partition, even if it lacks
    /// records.
    ElectUnclean {
        /// The partition.
        partition: TopicPartition,
        /// One of its replicas.
        leader: BrokerId,
    },
    /// A block of producer ids for one broker (KIP-730).
    AllocateProducerIds {
        /// The requesting broker.
        id: BrokerId,
        /// Its broker epoch.
        epoch: BrokerEpoch,
        /// The size of the block.
        count: i32,
    },
    /// Records the profiles that brokers reported to the controller. The first one covers all
    /// voters and starts metadata format 2, which adds this command and those below.
    SetProfiles(Vec<(BrokerId, BrokerEpoch, Profile)>),
    /// A no-op. A broker that has applied it has seen everything committed before it was proposed.
    Barrier,
    /// Create one topic with a manual replica assignment.
    CreatePlacedTopic {
        /// Name.
        name: String,
        /// Drawn by the proposer.
        id: TopicId,
        /// The replicas of each partition, preferred leader first.
        replicas: Vec<Vec<BrokerId>>,
        /// Topic settings.
        configs: Configs,
    },
    /// Delete one topic permanently.
    DeleteTopic(TopicId),
    /// Add partitions to a topic.
    CreatePartitions {
        /// The topic.
        topic: TopicId,
        /// The new total number of partitions.
        count: i32,
        /// The manual replica assignment of each new partition, if any.
        replicas: Option<Vec<Vec<BrokerId>>>,
    },
    /// Replace all settings of one resource.
    SetConfigs {
        /// The resource.
        resource: Resource,
        /// The index of the image that the new settings are based on, for compare-and-swap.
        seen: u64,
        /// The new settings.
        configs: Configs,
    },
    /// Elect the preferred replica of each partition, if it is in sync and the leader epoch
    /// matches.
    ElectPreferred(Vec<(TopicPartition, LeaderEpoch)>),
    /// Reorder a partition's replicas, which changes its preferred leader.
    ReorderReplicas {
        /// The partition.
        partition: TopicPartition,
        /// The partition epoch that the proposer saw, for compare-and-swap.
        partition_epoch: PartitionEpoch,
        /// The same replicas, in the new order.
        replicas: Vec<BrokerId>,
    },
    /// Replace all credentials of one user. Requires metadata format 3.
    SetUser {
        /// The user name.
        name: String,
        /// The user's index as the proposer saw it, 0 for a new one: compare-and-swap.
        seen: u64,
        /// The new credentials; empty deletes the user.
        credentials: Credentials,
    },
    /// Finalizes the feature `transaction.version`, and starts metadata format 4. It names the
    /// registrations of all voters, each of which has reported support.
    EnableTransactions(Vec<(BrokerId, BrokerEpoch)>),
    /// Raises the finalized metadata version, like Kafka's `metadata.version`. Starts metadata
    /// format 5.
    FinalizeVersion {
        /// The highest version that all voters support.
        version: u8,
        /// The registrations that reported their support, one for each voter.
        voters: Vec<(BrokerId, BrokerEpoch)>,
    },
    /// Several ISR proposals, each decided on its own and in order. Requires metadata format 5.
    AlterPartitions(Vec<AlterPartition>),
    /// [`Self::FinalizeVersion`] from format 6 on. Brokers of format 5 accept any version in that
    /// command, and would then decide differently. A broker without the version cannot read this.
    RequireVersion {
        /// The highest version that all voters support.
        #[serde(deserialize_with = "supported_version")]
        version: u8,
        /// The registrations that reported their support, one for each voter.
        voters: Vec<(BrokerId, BrokerEpoch)>,
    },
    /// Starts, replaces or cancels a reassignment (KIP-455). Requires metadata format 7.
    Reassign {
        /// The partition.
        partition: TopicPartition,
        /// The partition epoch that the proposer saw, for compare-and-swap.
        partition_epoch: PartitionEpoch,
        /// The new replicas, preferred leader first; `None` cancels.
        target: Option<Vec<BrokerId>>,
    },
}

fn supported_version<'de, D: serde::Deserializer<'de>>(from: D) -> Result<u8, D::Error> {
    match u8::deserialize(from)? {
        version @ ..=METADATA_VERSION => Ok(version),
        version => Err(serde::de::Error::custom(format!(
            "metadata format {version} needs a newer broker"
        ))),
    }
}

/// A starting broker's claim about the completeness of its log (invariant I16).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LogClaim {
    /// Fsync mode: recovery accepted the log, so it contains everything that the broker ever
    /// acknowledged. Its ISR and ELR memberships stay valid.
    Recovered,
    /// Replicated mode: the broker epoch in the clean-shutdown marker. It is valid only if it
    /// matches the broker's last registration.
    CleanShutdown(BrokerEpoch),
    /// Acknowledged records may be missing: the broker leaves every ISR and ELR.
    Unclean,
    /// The log was replaced. Like [`LogClaim::Unclean`], but the broker also stops being the last
    /// known leader of its partitions, and no unclean recovery counts on it.
    Lost,
}

/// A leader's ISR proposal (KIP-497, with the broker epochs of KIP-903).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AlterPartition {
    /// The proposing leader.
    pub leader: BrokerId,
    /// The leader's broker epoch.
    pub leader_broker_epoch: BrokerEpoch,
    /// The partition.
    pub partition: TopicPartition,
    /// The leader's current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the leader saw, for compare-and-swap.
    pub partition_epoch: PartitionEpoch,
    /// The whole new ISR, each member with the broker epoch of its last fetch (the leader with its
    /// own). Epochs of current ISR members are not checked: a member that re-registered has left
    /// the ISR, which changed the partition epoch.
    pub new_isr: Vec<(BrokerId, BrokerEpoch)>,
}

/// The result of an accepted command.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Applied {
    /// There is no result.
    Done,
    /// The registration's epoch (also for a retried registration of the same incarnation).
    Registered {
        /// The epoch granted.
        epoch: BrokerEpoch,
    },
    /// The topic exists.
    TopicCreated {
        /// The topic's id.
        id: TopicId,
    },
    /// The ISR was committed.
    PartitionAltered {
        /// The partition epoch after the change.
        partition_epoch: PartitionEpoch,
        /// Committed ISR.
        isr: Vec<BrokerId>,
    },
    /// Producer ids `first .. first + count`.
    ProducerIds {
        /// First id of the block.
        first: ProducerId,
        /// Size of the block.
        count: i32,
    },
    /// The decision on each proposal of a [`Command::AlterPartitions`].
    Each(Vec<Result<Applied, Rejected>>),
}

/// The reason why a command was rejected. Each maps to one Kafka error code. A rejected command
/// changes nothing, except for [`Rejected::IneligibleReplica`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
pub enum Rejected {
    /// DUPLICATE_BROKER_REGISTRATION and related errors.
    #[error("broker {0} is not registered")]
    UnknownBroker(BrokerId),
    /// STALE_BROKER_EPOCH (77).
    #[error("broker epoch is stale: the current one is {current}")]
    StaleBrokerEpoch {
        /// The current epoch.
        current: BrokerEpoch,
    },
    /// TOPIC_ALREADY_EXISTS (36).
    #[error("topic {0} exists already")]
    TopicExists(String),
    /// UNKNOWN_TOPIC_OR_PARTITION (3).
    #[error("no such topic or partition")]
    UnknownPartition,
    /// INVALID_TOPIC_EXCEPTION (17).
    #[error(
        "{0:?} is no topic name: 1 to 249 of ASCII letters, digits, '.', '_', '-'; not '.' or '..'"
    )]
    InvalidTopicName(String),
    /// INVALID_PARTITIONS (37).
    #[error("{0} partitions: at least 1 and at most 10000 are allowed")]
    InvalidPartitions(i32),
    /// INVALID_REPLICATION_FACTOR (38).
    #[error("replication factor {wanted}: {available} brokers are available")]
    InvalidReplicationFactor {
        /// The requested replication factor.
        wanted: i16,
        /// Brokers that can be given replicas.
        available: usize,
    },
    /// INVALID_CONFIG (40).
    #[error("{0}")]
    InvalidConfig(String),
    /// FENCED_LEADER_EPOCH (74) or NEW_LEADER_ELECTED: the proposer no longer leads.
    #[error("leader epoch is fenced: the current one is {current}")]
    FencedLeaderEpoch {
        /// The current epoch.
        current: LeaderEpoch,
    },
    /// INVALID_UPDATE_VERSION (95): the compare-and-swap failed.
    #[error("partition epoch differs: the current one is {current}")]
    InvalidUpdateVersion {
        /// The current epoch.
        current: PartitionEpoch,
    },
    /// INELIGIBLE_REPLICA (107): a proposed member is fenced, shutting down, or an old incarnation.
    ///
    /// This is the only rejection after which a leader rolls back its proposal, so it also bumps
    /// the partition epoch. Then no copy of the proposal that is still in flight can be committed
    /// without the leader's knowledge (M56 with a delayed copy).
    #[error("broker {0} may not be in the ISR")]
    IneligibleReplica(BrokerId),
    /// INVALID_REQUEST (42).
    #[error("{0}")]
    InvalidRequest(String),
    /// POLICY_VIOLATION (44): more partitions than a cluster may have.
    #[error("{wanted} partitions more: the cluster has {existing}, and {limit} are allowed")]
    TooManyPartitions {
        /// The number of new partitions requested.
        wanted: usize,
        /// The number of existing partitions.
        existing: usize,
        /// The limit over all topics.
        limit: usize,
    },
    /// INVALID_REPLICA_ASSIGNMENT (39).
    #[error("{0}")]
    InvalidAssignment(String),
    /// INVALID_PARTITIONS (37).
    #[error("the topic has {0} partitions already: ask for more than that, in all")]
    HasPartitions(usize),
    /// The compare-and-swap failed; the proposer must read the settings again.
    #[error("the settings were altered by somebody else meanwhile")]
    ConfigsChanged,
    /// UNSUPPORTED_VERSION (35). The proposer returns it before the command reaches the log.
    #[error("not every broker of the cluster has run this version yet: finish the upgrade first")]
    NotUpgraded,
}

/// The serialization format of a command.
pub const FORMAT: Format = Format {
    what: "metadata command",
    version: 1,
};

/// The maximum size of an encoded command. A larger one is rejected before it is proposed.
pub const MAX_COMMAND_BYTES: usize = 64 << 10;

/// The most partitions in one [`Command::ElectPreferred`], so that it fits [`MAX_COMMAND_BYTES`].
pub const MAX_ELECTIONS: usize = 500;

impl Command {
    /// Whether a broker of metadata format 1 cannot read it.
    pub const fn needs_upgrade(&self) -> bool {
        match self {
            Self::RegisterBroker { .. }
            | Self::UnfenceBroker { .. }
            | Self::FenceBroker { .. }
            | Self::BeginControlledShutdown { .. }
            | Self::CreateTopic { .. }
            | Self::AlterPartition(_)
            | Self::Resign { .. }
            | Self::ElectUnclean { .. }
            | Self::AllocateProducerIds { .. } => false,
            Self::SetProfiles(_)
            | Self::Barrier
            | Self::CreatePlacedTopic { .. }
            | Self::DeleteTopic(_)
            | Self::CreatePartitions { .. }
            | Self::SetConfigs { .. }
            | Self::SetUser { .. }
            | Self::EnableTransactions(_)
            | Self::FinalizeVersion { .. }
            | Self::RequireVersion { .. }
            | Self::AlterPartitions(_)
            | Self::ElectPreferred(_)
            | Self::Reassign { .. }
            | Self::ReorderReplicas { .. } => true,
        }
    }

    /// Encodes the command: a version byte, then JSON.
    pub fn encode(&self) -> Vec<u8> {
        FORMAT.encode(self)
    }

    /// Decodes a command.
    ///
    /// # Errors
    /// [`CodecError`], also for a command that is too large.
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        if bytes.len() > MAX_COMMAND_BYTES {
            return Err(CodecError::Malformed {
                what: FORMAT.what,
                reason: format!("{} bytes, {MAX_COMMAND_BYTES} are allowed", bytes.len()),
            });
        }
        FORMAT.decode(bytes)
    }

    /// Rejects a command that is too large for the log. Called by the proposer.
    ///
    /// # Errors
    /// [`Rejected::InvalidRequest`].
    pub fn check_size(&self) -> Result<(), Rejected> {
        let size = self.encode().len();
        if size > MAX_COMMAND_BYTES {
            return Err(Rejected::InvalidRequest(format!(
                "a metadata command of {size} bytes, {MAX_COMMAND_BYTES} are allowed"
            )));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_round_trip() {
        let proposal = AlterPartition {
            leader: BrokerId(1),
            leader_broker_epoch: BrokerEpoch(7),
            partition: TopicPartition {
                topic: TopicId(uuid::Uuid::from_u128(9)),
                partition: 3,
            },
            leader_epoch: LeaderEpoch(4),
            partition_epoch: PartitionEpoch(5),
            new_isr: vec![(BrokerId(1), BrokerEpoch(7)), (BrokerId(2), BrokerEpoch(8))],
        };
        let create = Command::CreateTopic {
            name: "t".to_owned(),
            id: TopicId(uuid::Uuid::from_u128(9)),
            partitions: 1,
            replication_factor: 3,
            configs: BTreeMap::from([("a".to_owned(), "b".to_owned())]),
        };
        for command in [Command::AlterPartition(proposal), create] {
            assert_eq!(Command::decode(&command.encode()), Ok(command));
        }
    }

    #[test]
    fn oversized_and_malformed_commands_are_refused() {
        let huge = Command::CreateTopic {
            name: "t".to_owned(),
            id: TopicId::default(),
            partitions: 1,
            replication_factor: 1,
            configs: BTreeMap::from([("a".to_owned(), "b".repeat(MAX_COMMAND_BYTES))]),
        };
        assert!(huge.check_size().is_err());
        assert!(Command::decode(&huge.encode()).is_err());
        assert!(Command::decode(b"\x02{}").is_err());
        assert!(Command::decode(b"").is_err());
    }
}
