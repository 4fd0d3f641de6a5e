//! Commits, fetches and deletes the offsets of a group.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::{
    DeleteGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest,
    OffsetFetchResponse, TopicName,
};

use super::arguments::OffsetMetadata;
use super::group::{Coordinator, FETCH_VERSION_MAX, GroupError, Membership};

const COMMIT_VERSION_MAX: i16 = 9;
/// The first versions of OffsetCommit with these fields.
const COMMIT_WITH_EPOCH: i16 = 6;
const COMMIT_WITH_INSTANCE: i16 = 7;
/// The first versions of OffsetFetch that can ask for all offsets, and that have `require_stable`.
const FETCH_OF_ALL: i16 = 2;
const STABLE_FETCH_VERSION: i16 = 7;

/// One partition of a response to OffsetFetch.
struct FetchedOffset {
    partition: i32,
    error_code: i16,
    offset: i64,
    metadata: OffsetMetadata,
}

struct FetchedOffsets {
    error_code: i16,
    partitions: Vec<FetchedOffset>,
    /// The request named no partition, so the response omits those without an offset.
    is_of_all: bool,
}

impl Coordinator {
    /// Commits the next offset to read for each partition. Fails unless all are committed.
    pub async fn commit(
        &mut self,
        membership: &Membership,
        next: &[(i32, i64)],
    ) -> Result<(), GroupError> {
        let oldest = match self.is_of_consumer_protocol {
            true => COMMIT_VERSION_MAX,
            false => 0,
        };
        let (version, instance) = self
            .version_and_instance::<OffsetCommitRequest>(
                oldest..=COMMIT_VERSION_MAX,
                COMMIT_VERSION_MAX,
                COMMIT_WITH_INSTANCE,
            )
            .await?;
        let partitions = next.iter().map(|&(partition, offset)| {
            let metadata = self.arguments.metadata_of(offset);
            let has_epoch = version >= COMMIT_WITH_EPOCH;
            OffsetCommitRequestPartition::default()
                .with_partition_index(partition)
                .with_committed_offset(offset)
                .with_committed_leader_epoch(if has_epoch { metadata.leader_epoch } else { -1 })
                .with_committed_metadata(self.metadata.clone().or(Some(metadata.text)))
        });
        let topic = OffsetCommitRequestTopic::default()
            .with_name(self.topic.clone())
            .with_partitions(partitions.collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(membership.member.clone())
            .with_group_instance_id(instance)
            .with_generation_id_or_member_epoch(membership.generation)
            .with_topics(vec![topic]);
        let response = self.request(&request, version..=version).await?;
        let results = response.topics.iter().flat_map(|topic| &topic.partitions);
        let codes = results.map(|partition| partition.error_code).collect();
        self.all_accepted(codes, next.len())
    }

    /// Fetches the committed offset, if any, of each partition. Fails unless all are reported.
    pub async fn committed(
        &mut self,
        partitions: &[i32],
    ) -> Result<Vec<(i32, Option<i64>)>, GroupError> {
        let fetched = self.fetch_offsets(partitions.to_vec()).await?;
        // For an unknown group Apache Kafka reports no offsets; other brokers return this error.
        let unknown = ResponseError::GroupIdNotFound.code();
        if fetched.error_code == unknown {
            return Ok(partitions.iter().map(|&one| (one, None)).collect());
        }
        self.accepted(fetched.error_code)?;
        let each = partitions.iter().map(|&partition| {
            let mut results = fetched.partitions.iter();
            let result = match results.find(|result| result.partition == partition) {
                Some(result) if result.error_code != unknown => result,
                None if !fetched.is_of_all => return Err(GroupError::Lacks("a partition")),
                _ => return Ok((partition, None)),
            };
            self.accepted(result.error_code)?;
            if result.offset < 0 {
                return Ok((partition, None));
            }
            let place = format!("{}-{partition} in group {}", self.topic.0, self.group.0);
            (self.arguments).check_metadata(&place, result.offset, &result.metadata);
            Ok((partition, Some(result.offset)))
        });
        each.collect()
    }

    async fn fetch_offsets(&mut self, partitions: Vec<i32>) -> Result<FetchedOffsets, GroupError> {
        let oldest = match self.requires_stable {
            true => STABLE_FETCH_VERSION,
            false => 0,
        };
        let version = self
            .version::<OffsetFetchRequest>(oldest..=9, FETCH_VERSION_MAX)
            .await?;
        // Apache Kafka leaves out a partition whose only offset is still in a transaction.
        let is_of_all =
            version >= FETCH_OF_ALL && !self.requires_stable && self.arguments.sometimes(30);
        let group = self.group.clone();
        let name = self.topic.clone();
        let request = OffsetFetchRequest::default()
            .with_require_stable(self.requires_stable && version >= STABLE_FETCH_VERSION);
        let request = if version > FETCH_VERSION_MAX {
            let topic = OffsetFetchRequestTopics::default()
                .with_name(name)
                .with_partition_indexes(partitions);
            let group = OffsetFetchRequestGroup::default()
                .with_group_id(group)
                .with_topics((!is_of_all).then(|| vec![topic]));
            request.with_groups(vec![group])
        } else {
            let topic = OffsetFetchRequestTopic::default()
                .with_name(name)
                .with_partition_indexes(partitions);
            let topics = (!is_of_all).then(|| vec![topic]);
            request.with_group_id(group).with_topics(topics)
        };
        let response = self.request(&request, version..=version).await?;
        let group = response.groups.first();
        Ok(FetchedOffsets {
            error_code: group.map_or(response.error_code, |group| group.error_code),
            partitions: offsets_in(&response, is_of_all.then_some(&self.topic)),
            is_of_all,
        })
    }

    /// Deletes the group, which must have no members, with its offsets.
    pub async fn delete(&mut self) -> Result<(), GroupError> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![self.group.clone()]);
        let response = self.request(&request, 0..=2).await?;
        let result = response.results.first();
        self.accepted(result.ok_or(GroupError::Lacks("the group"))?.error_code)
    }

    /// Deletes the offsets of some partitions, which no member may subscribe to (KIP-496).
    pub async fn delete_offsets(&mut self, partitions: &[i32]) -> Result<(), GroupError> {
        let partition =
            |number: &i32| OffsetDeleteRequestPartition::default().with_partition_index(*number);
        let topic = OffsetDeleteRequestTopic::default()
            .with_name(self.topic.clone())
            .with_partitions(partitions.iter().map(partition).collect());
        let request = OffsetDeleteRequest::default()
            .with_group_id(self.group.clone())
            .with_topics(vec![topic]);
        let response = self.request(&request, 0..=0).await?;
        self.accepted(response.error_code)?;
        let results = response.topics.iter().flat_map(|topic| &topic.partitions);
        let codes = results.map(|partition| partition.error_code).collect();
        self.all_accepted(codes, partitions.len())
    }
}

/// The partitions of one topic, or of all, in either layout of the response.
fn offsets_in(response: &OffsetFetchResponse, only: Option<&TopicName>) -> Vec<FetchedOffset> {
    macro_rules! offsets_of {
        ($topics:expr) => {
            $topics
                .filter(|topic| only.is_none_or(|name| topic.name == *name))
                .flat_map(|topic| &topic.partitions)
                .map(|result| FetchedOffset {
                    partition: result.partition_index,
                    error_code: result.error_code,
                    offset: result.committed_offset,
                    metadata: OffsetMetadata {
                        text: result.metadata.clone().unwrap_or_default(),
                        leader_epoch: result.committed_leader_epoch,
                    },
                })
        };
    }
    let batched = offsets_of!(response.groups.iter().flat_map(|group| &group.topics));
    offsets_of!(response.topics.iter()).chain(batched).collect()
}
