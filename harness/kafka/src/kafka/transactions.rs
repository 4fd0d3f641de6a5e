//! The requests of a transactional producer to its coordinators, in both versions of the protocol
//! (KIP-890). Nothing is retried, so an error describes the only attempt.

use std::ops::RangeInclusive;
use std::time::Duration;

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, ApiVersionsRequest, EndTxnRequest,
    InitProducerIdRequest, ProducerId, TransactionalId, TxnOffsetCommitRequest,
};

use super::admin::millis;
use super::{Conn, Coordinator, GroupError, Membership, RequestError, Requirement};

/// Later versions are those of brokers.
const ADD_PARTITIONS_VERSION_MAX: i16 = 3;
const ADD_OFFSETS_VERSION_MAX: i16 = 4;
/// The first version of ApiVersions that reports features.
const FEATURES_VERSION: i16 = 3;
/// The first version in which InitProducerId names the current producer (KIP-360), and
/// TxnOffsetCommit the member (KIP-447).
const WITH_FENCING: i16 = 3;
const FEATURE: &str = "transaction.version";

/// A producer id and its epoch.
type Producer = (i64, i16);

/// The protocol of a producer's transactions. Brokers tell them apart by the requests' versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionVersion {
    /// The producer adds partitions to its transaction, and keeps its epoch.
    V1,
    /// Brokers add the partitions, and each transaction has its own epoch.
    V2,
}

impl TransactionVersion {
    /// The level of the feature `transaction.version`.
    pub fn level(self) -> u8 {
        match self {
            Self::V1 => 1,
            Self::V2 => 2,
        }
    }

    /// The newest version of Produce that selects this protocol.
    pub fn produce_version(self) -> i16 {
        10 + i16::from(self.level())
    }

    /// The versions of InitProducerId, TxnOffsetCommit and EndTxn that do, from `oldest` on.
    fn coordinator_versions(self, oldest: i16) -> RangeInclusive<i16> {
        match self {
            Self::V1 => oldest..=4,
            Self::V2 => 5..=5,
        }
    }
}

impl Conn {
    /// The newest protocol that the broker's finalized features and API versions allow.
    pub async fn transaction_version(
        &mut self,
        within: Duration,
    ) -> Result<TransactionVersion, RequestError> {
        let version = self.version_of::<ApiVersionsRequest>(FEATURES_VERSION);
        if !matches!(version, Ok(FEATURES_VERSION)) || !self.meets(Requirement::TransactionVersion2)
        {
            return Ok(TransactionVersion::V1);
        }
        let response = self.api_versions(FEATURES_VERSION, within).await?;
        let mut features = response.finalized_features.iter();
        let is_on = features.any(|it| it.name.as_str() == FEATURE && it.max_version_level >= 2);
        Ok(match is_on && response.finalized_features_epoch >= 0 {
            true => TransactionVersion::V2,
            false => TransactionVersion::V1,
        })
    }
}

/// The coordinator of a transactional id whose producer writes to one topic.
pub struct TransactionCoordinator {
    inner: Coordinator,
    id: TransactionalId,
    version: TransactionVersion,
}

impl TransactionCoordinator {
    /// The transactional id is what `inner` has in the place of a group.
    pub fn new(mut inner: Coordinator, version: TransactionVersion) -> Self {
        inner.is_of_transactions = true;
        let id = TransactionalId(inner.group.0.clone());
        Self { inner, id, version }
    }

    /// See [`Coordinator::connect`].
    pub async fn connect(&mut self) -> Result<(), GroupError> {
        self.inner.connect().await
    }

    /// Obtains a producer id and epoch, which fences earlier ones. A producer that names its
    /// `current` ones only bumps its epoch (KIP-360).
    pub async fn init(
        &mut self,
        current: Option<Producer>,
        timeout: Duration,
    ) -> Result<Producer, GroupError> {
        if current.is_some() {
            // Without them, a fenced producer would take the id back from its successor.
            self.inner
                .require::<InitProducerIdRequest>(WITH_FENCING)
                .await?;
        }
        let (id, epoch) = current.unwrap_or((-1, -1));
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_transaction_timeout_ms(millis(timeout))
            .with_producer_id(ProducerId(id))
            .with_producer_epoch(epoch);
        let oldest = current.map_or(0, |_| WITH_FENCING);
        let versions = self.version.coordinator_versions(oldest);
        let response = self.inner.request(&request, versions).await?;
        self.inner.accepted(response.error_code)?;
        Ok((response.producer_id.0, response.producer_epoch))
    }

    /// Adds partitions of the topic to the transaction. Only version 1 needs this.
    pub async fn add_partitions(
        &mut self,
        (id, epoch): Producer,
        partitions: &[i32],
    ) -> Result<(), GroupError> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(self.inner.topic.clone())
            .with_partitions(partitions.to_vec());
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id.clone())
            .with_v3_and_below_producer_id(ProducerId(id))
            .with_v3_and_below_producer_epoch(epoch)
            .with_v3_and_below_topics(vec![topic]);
        let sending = self.inner.request(&request, 0..=ADD_PARTITIONS_VERSION_MAX);
        let topics = sending.await?.results_by_topic_v3_and_below.into_iter();
        let results = topics.flat_map(|topic| topic.results_by_partition);
        let codes = results.map(|it| it.partition_error_code).collect();
        self.inner.all_accepted(codes, partitions.len())
    }

    /// Adds the offsets of `group` to the transaction. Only version 1 needs this.
    pub async fn add_offsets(
        &mut self,
        (id, epoch): Producer,
        group: &mut Coordinator,
    ) -> Result<(), GroupError> {
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(ProducerId(id))
            .with_producer_epoch(epoch)
            .with_group_id(group.group.clone());
        let sending = self.inner.request(&request, 0..=ADD_OFFSETS_VERSION_MAX);
        let response = sending.await?;
        self.inner.accepted(response.error_code)
    }

    /// Sends the next offsets to read to the coordinator of `group`, which checks the membership
    /// (KIP-447) and commits them with the transaction.
    pub async fn commit_offsets(
        &mut self,
        (id, epoch): Producer,
        (group, membership): (&mut Coordinator, &Membership),
        next: &[(i32, i64)],
    ) -> Result<(), GroupError> {
        if *membership != Membership::none() || group.instance.is_some() {
            // Otherwise the coordinator would rightly accept the offsets of a former member.
            group
                .require::<TxnOffsetCommitRequest>(WITH_FENCING)
                .await?;
        }
        let partitions = next.iter().map(|&(partition, offset)| {
            let metadata = group.arguments.metadata_of(offset);
            TxnOffsetCommitRequestPartition::default()
                .with_partition_index(partition)
                .with_committed_offset(offset)
                .with_committed_leader_epoch(metadata.leader_epoch)
                .with_committed_metadata(Some(metadata.text))
        });
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(group.topic.clone())
            .with_partitions(partitions.collect());
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(ProducerId(id))
            .with_producer_epoch(epoch)
            .with_group_id(group.group.clone())
            .with_member_id(membership.member.clone())
            .with_group_instance_id(group.instance.clone())
            .with_generation_id(membership.generation)
            .with_topics(vec![topic]);
        let versions = self.version.coordinator_versions(WITH_FENCING);
        let sending = group.request_within(&request, versions, self.inner.within);
        let results = sending.await?.topics.into_iter();
        let results = results.flat_map(|topic| topic.partitions);
        group.all_accepted(results.map(|it| it.error_code).collect(), next.len())
    }

    /// Commits or aborts the transaction. Returns the producer id and epoch of the next one.
    pub async fn end(
        &mut self,
        (id, epoch): Producer,
        commit: bool,
    ) -> Result<Producer, GroupError> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(ProducerId(id))
            .with_producer_epoch(epoch)
            .with_committed(commit);
        let versions = self.version.coordinator_versions(0);
        let response = self.inner.request(&request, versions).await?;
        self.inner.accepted(response.error_code)?;
        match self.version {
            TransactionVersion::V1 => Ok((id, epoch)),
            _ if response.producer_id.0 < 0 => Err(GroupError::Lacks("the next producer epoch")),
            _ => Ok((response.producer_id.0, response.producer_epoch)),
        }
    }
}
