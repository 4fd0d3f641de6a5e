//! A client of a group's coordinator, which commits and fetches offsets. It never retries, so an
//! error describes the only attempt.

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    EndTxnRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest, TopicName,
};
use kafka_protocol::protocol::{Request, StrBytes};

use super::conn::{Conn, RequestError};
use super::coordinator::{CoordinatorKey, locate};
use super::errors::name_of;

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
        }
    }

    /// Makes [`Self::committed`] fail with UNSTABLE_OFFSET_COMMIT while a transaction's offsets are
    /// pending (KIP-447).
    #[must_use]
    pub fn requiring_stable(mut self, requires_stable: bool) -> Self {
        self.requires_stable = requires_stable;
        self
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

    /// Whether the coordinator supports this version of `R`.
    async fn supports<R: Request>(&mut self, version: i16) -> Result<bool, GroupError> {
        let conn = self.take_connection().await?;
        let newest = self.conn.insert(conn).version_of::<R>(version)?;
        Ok(newest == version)
    }

    async fn find(&mut self) -> Result<Conn, GroupError> {
        let address = &self.bootstrap[self.turn % self.bootstrap.len()];
        self.turn += 1;
        let mut conn = Conn::open(address, self.within).await?;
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
            Some(found) => Ok(Conn::open(&found.address, self.within).await?),
            None => Err(GroupError::NoCoordinator),
        }
    }

    pub(super) async fn request<R: Request>(
        &mut self,
        what: &'static str,
        request: &R,
        version_max: i16,
        within: Duration,
    ) -> Result<R::Response, GroupError> {
        let mut conn = self.take_connection().await?;
        let version = conn.version_of::<R>(version_max)?;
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
        });
        let topic = OffsetCommitRequestTopic::default()
            .with_name(self.topic.clone())
            .with_partitions(partitions.collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(membership.member.clone())
            .with_generation_id_or_member_epoch(membership.generation)
            .with_topics(vec![topic]);
        let response = self
            .request("OffsetCommit", &request, COMMIT_VERSION_MAX, self.within)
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
        let topic = OffsetFetchRequestTopic::default()
            .with_name(self.topic.clone())
            .with_partition_indexes(partitions.to_vec());
        let stable = self.requires_stable
            && (self.supports::<OffsetFetchRequest>(STABLE_FETCH_VERSION)).await?;
        let request = OffsetFetchRequest::default()
            .with_require_stable(stable)
            .with_group_id(self.group.clone())
            .with_topics(Some(vec![topic]));
        let response = self
            .request("OffsetFetch", &request, FETCH_VERSION_MAX, self.within)
            .await?;
        // For an unknown group Apache Kafka reports no offsets; other brokers return this error.
        let unknown = ResponseError::GroupIdNotFound.code();
        if response.error_code == unknown {
            return Ok(partitions.iter().map(|&one| (one, None)).collect());
        }
        self.accepted(response.error_code)?;
        let each = partitions.iter().map(|&partition| {
            let mut result = response.topics.iter().flat_map(|topic| &topic.partitions);
            let result = result.find(|result| result.partition_index == partition);
            let result = result.ok_or(GroupError::Lacks("a partition"))?;
            if result.error_code == unknown {
                return Ok((partition, None));
            }
            self.accepted(result.error_code)?;
            Ok((
                partition,
                Some(result.committed_offset).filter(|offset| *offset >= 0),
            ))
        });
        each.collect()
    }
}
