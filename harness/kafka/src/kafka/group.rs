//! A client of a group's coordinator, which commits and fetches offsets. It never retries, so an
//! error describes the only attempt.

use std::ops::RangeInclusive;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::{
    DeleteGroupsRequest, EndTxnRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest, TopicName,
};
use kafka_protocol::protocol::{Request, StrBytes};

use super::conn::{Conn, RequestError};
use super::coordinator::{CoordinatorKey, locate};
use super::errors::name_of;
use super::versions::RandomVersions;

const COMMIT_VERSION_MAX: i16 = 9;
/// Later versions are batched.
const FETCH_VERSION_MAX: i16 = 7;
/// The first version of OffsetFetch with `require_stable`.
const STABLE_FETCH_VERSION: i16 = 7;

/// Why a request to a coordinator failed.
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    /// Nothing was sent.
    #[error("FindCoordinator returned no coordinator")]
    NoCoordinator,
    /// There was no response.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The response has an error code.
    #[error("the coordinator returned {}", name_of(.0.code()))]
    Refused(ResponseError),
    #[error("the coordinator's response lacks {0}")]
    Lacks(&'static str),
}

impl GroupError {
    /// Whether the broker lacks the API, so that retrying is pointless.
    #[must_use]
    pub fn is_unsupported(&self) -> bool {
        matches!(self, Self::Request(RequestError::Unsupported { .. }))
    }
}

/// The member and generation on whose behalf a request is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The member id that the coordinator assigned.
    pub member: StrBytes,
    /// The generation that it joined.
    pub generation: i32,
}

impl Membership {
    /// For a client that is not a member.
    #[must_use]
    pub fn none() -> Self {
        Self {
            member: StrBytes::default(),
            generation: -1,
        }
    }
}

/// The coordinator of a group that consumes one topic. It is rediscovered after a failure.
pub struct Coordinator {
    bootstrap: Vec<String>,
    /// Round-robin index of the bootstrap server to query next.
    turn: usize,
    conn: Option<Conn>,
    pub(super) group: GroupId,
    pub(super) topic: TopicName,
    /// The timeout of requests that do not wait for other members.
    pub(super) within: Duration,
    /// `group` is a transactional id, and this is its transaction coordinator.
    pub(super) is_of_transactions: bool,
    requires_stable: bool,
    /// Members of the consumer protocol must commit in the newest version (KIP-848).
    pub(super) is_of_consumer_protocol: bool,
    versions: Option<RandomVersions>,
    /// The metadata of each committed offset.
    metadata: StrBytes,
}

impl Coordinator {
    /// Connects on first use.
    #[must_use]
    pub fn new(bootstrap: &str, group: &str, topic: &str, within: Duration) -> Self {
        Self {
            bootstrap: bootstrap
                .split(',')
                .map(|address| address.trim().to_owned())
                .collect(),
            turn: 0,
            conn: None,
            group: GroupId(group.to_owned().into()),
            topic: TopicName(topic.to_owned().into()),
            within,
            is_of_transactions: false,
            requires_stable: false,
            is_of_consumer_protocol: false,
            versions: None,
            metadata: StrBytes::default(),
        }
    }

    /// Makes [`Self::committed`] fail with UNSTABLE_OFFSET_COMMIT while a transaction's offsets are
    /// pending (KIP-447).
    #[must_use]
    pub fn requiring_stable(mut self, requires_stable: bool) -> Self {
        self.requires_stable = requires_stable;
        self
    }

    /// See [`Conn::with_versions`].
    #[must_use]
    pub fn with_versions(self, versions: Option<RandomVersions>) -> Self {
        Self { versions, ..self }
    }

    /// Commits this text with each offset.
    #[must_use]
    pub fn with_metadata(self, metadata: String) -> Self {
        Self {
            metadata: metadata.into(),
            ..self
        }
    }

    /// Finds the coordinator and connects to it, unless it is connected. After this, a request
    /// that gets no response is known to have been sent.
    pub async fn connect(&mut self) -> Result<(), GroupError> {
        let conn = self.take_connection().await?;
        self.conn = Some(conn);
        Ok(())
    }

    async fn take_connection(&mut self) -> Result<Conn, GroupError> {
        match self.conn.take() {
            Some(conn) => Ok(conn),
            None => self.find().await,
        }
    }

    /// See [`Conn::version_within`].
    pub(super) async fn version<R: Request>(
        &mut self,
        possible: RangeInclusive<i16>,
        usual: i16,
    ) -> Result<i16, GroupError> {
        let conn = self.take_connection().await?;
        Ok(self
            .conn
            .insert(conn)
            .version_within::<R>(possible, usual)?)
    }

    async fn find(&mut self) -> Result<Conn, GroupError> {
        let address = &self.bootstrap[self.turn % self.bootstrap.len()];
        self.turn += 1;
        let (versions, within) = (self.versions.as_ref(), self.within);
        let mut conn = Conn::open(address, within)
            .await?
            .with_versions(versions, within)
            .await?;
        // A broker without such a coordinator may report COORDINATOR_NOT_AVAILABLE forever.
        let key = if self.is_of_transactions {
            conn.version_of::<EndTxnRequest>(i16::MAX)?;
            CoordinatorKey::Transactions(&self.group)
        } else {
            conn.version_of::<OffsetFetchRequest>(FETCH_VERSION_MAX)?;
            CoordinatorKey::Group(&self.group)
        };
        match locate(&mut conn, key, self.within).await? {
            Some(found) if found.address == *address => Ok(conn),
            Some(found) => Ok(Conn::open(&found.address, within)
                .await?
                .with_versions(versions, within)
                .await?),
            None => Err(GroupError::NoCoordinator),
        }
    }

    pub(super) async fn request<R: Request>(
        &mut self,
        what: &'static str,
        request: &R,
        versions: RangeInclusive<i16>,
        within: Duration,
    ) -> Result<R::Response, GroupError> {
        let mut conn = self.take_connection().await?;
        let version = conn.version_within::<R>(versions.clone(), *versions.end())?;
        let response = conn.request(what, request, version, within).await?;
        self.conn = Some(conn);
        Ok(response)
    }

    /// Turns an error code into a result, and forgets a coordinator that has moved.
    pub(super) fn accepted(&mut self, code: i16) -> Result<(), GroupError> {
        let Some(error) = ResponseError::try_from_code(code) else {
            return Ok(());
        };
        if matches!(
            error,
            ResponseError::NotCoordinator | ResponseError::CoordinatorNotAvailable
        ) {
            self.conn = None;
        }
        Err(GroupError::Refused(error))
    }

    /// Commits the next offset to read for each partition. Fails unless all are committed.
    pub async fn commit(
        &mut self,
        membership: &Membership,
        next: &[(i32, i64)],
    ) -> Result<(), GroupError> {
        let partitions = next.iter().map(|&(partition, offset)| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(partition)
                .with_committed_offset(offset)
                .with_committed_metadata(Some(self.metadata.clone()))
        });
        let topic = OffsetCommitRequestTopic::default()
            .with_name(self.topic.clone())
            .with_partitions(partitions.collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(membership.member.clone())
            .with_generation_id_or_member_epoch(membership.generation)
            .with_topics(vec![topic]);
        let oldest = if self.is_of_consumer_protocol {
            COMMIT_VERSION_MAX
        } else {
            0
        };
        let response = self
            .request(
                "OffsetCommit",
                &request,
                oldest..=COMMIT_VERSION_MAX,
                self.within,
            )
            .await?;
        let result = response.topics.iter().flat_map(|topic| &topic.partitions);
        if result.clone().count() != next.len() {
            return Err(GroupError::Lacks("a partition"));
        }
        result
            .into_iter()
            .try_for_each(|partition| self.accepted(partition.error_code))
    }

    /// Fetches the committed offset, if any, of each partition. Fails unless all are reported.
    pub async fn committed(
        &mut self,
        partitions: &[i32],
    ) -> Result<Vec<(i32, Option<i64>)>, GroupError> {
        let (code, results) = self.fetch_offsets(partitions.to_vec()).await?;
        // For an unknown group Apache Kafka reports no offsets; other brokers return this error.
        let unknown = ResponseError::GroupIdNotFound.code();
        if code == unknown {
            return Ok(partitions.iter().map(|&one| (one, None)).collect());
        }
        self.accepted(code)?;
        let each = partitions.iter().map(|&partition| {
            let result = results.iter().find(|result| result.0 == partition);
            let &(_, code, offset) = result.ok_or(GroupError::Lacks("a partition"))?;
            if code == unknown {
                return Ok((partition, None));
            }
            self.accepted(code)?;
            Ok((partition, (offset >= 0).then_some(offset)))
        });
        each.collect()
    }

    /// The group's error code, and each partition with its error code and offset.
    async fn fetch_offsets(
        &mut self,
        partitions: Vec<i32>,
    ) -> Result<(i16, Vec<(i32, i16, i64)>), GroupError> {
        let oldest = if self.requires_stable {
            STABLE_FETCH_VERSION
        } else {
            0
        };
        let version = self
            .version::<OffsetFetchRequest>(oldest..=9, FETCH_VERSION_MAX)
            .await?;
        let (group, name) = (self.group.clone(), self.topic.clone());
        let request = OffsetFetchRequest::default()
            .with_require_stable(self.requires_stable && version >= STABLE_FETCH_VERSION);
        let request = if version > FETCH_VERSION_MAX {
            let topic = OffsetFetchRequestTopics::default()
                .with_name(name)
                .with_partition_indexes(partitions);
            request.with_groups(vec![
                OffsetFetchRequestGroup::default()
                    .with_group_id(group)
                    .with_topics(Some(vec![topic])),
            ])
        } else {
            let topic = OffsetFetchRequestTopic::default()
                .with_name(name)
                .with_partition_indexes(partitions);
            request.with_group_id(group).with_topics(Some(vec![topic]))
        };
        let response = self
            .request("OffsetFetch", &request, version..=version, self.within)
            .await?;
        let group = response.groups.first();
        let batched = group
            .iter()
            .flat_map(|it| &it.topics)
            .flat_map(|it| &it.partitions);
        let batched = batched.map(|it| (it.partition_index, it.error_code, it.committed_offset));
        let single = response.topics.iter().flat_map(|it| &it.partitions);
        let single = single.map(|it| (it.partition_index, it.error_code, it.committed_offset));
        Ok((
            group.map_or(response.error_code, |it| it.error_code),
            single.chain(batched).collect(),
        ))
    }

    /// Deletes the group, which must have no members, with its offsets.
    pub async fn delete(&mut self) -> Result<(), GroupError> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![self.group.clone()]);
        let response = self
            .request("DeleteGroups", &request, 0..=2, self.within)
            .await?;
        self.accepted(
            response
                .results
                .first()
                .ok_or(GroupError::Lacks("the group"))?
                .error_code,
        )
    }
}
