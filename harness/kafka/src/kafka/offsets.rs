//! ListOffsets: one broker's offsets for the partitions that it believes it leads.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{
    BrokerId, ListOffsetsRequest, OffsetForLeaderEpochRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::{ClusterView, Conn, RequestError, describe_cluster, name_of};

const VERSION_MAX: i16 = 7;
/// Earlier versions have no isolation level, and so no last stable offset.
const WITH_ISOLATION: i16 = 2;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;

/// One broker's offsets for a partition; `None` where it returned an error.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionOffsets {
    /// The log start offset.
    pub log_start: Option<i64>,
    /// The last stable offset (the end for a read_committed consumer).
    pub lso: Option<i64>,
    /// The high watermark (the end for a read_uncommitted consumer).
    pub high_watermark: Option<i64>,
    /// Leader epoch that came with the high watermark.
    pub epoch: Option<i32>,
    /// The name of the last error code.
    pub refused: Option<String>,
}

/// Queries one broker for log start offset, last stable offset and high watermark, in this order,
/// so that on a correct broker each is at most the next. Errors of single partitions are part of
/// the result.
pub async fn list_offsets(
    conn: &mut Conn,
    topic: &str,
    partitions: i32,
    within: Duration,
) -> Result<BTreeMap<i32, PartitionOffsets>, RequestError> {
    let lookups = [
        (EARLIEST, READ_UNCOMMITTED),
        (LATEST, READ_COMMITTED),
        (LATEST, READ_UNCOMMITTED),
    ];
    look_up(conn, (topic, partitions), &lookups, within).await
}

/// Like [`list_offsets`], with one request instead of three if the broker leads no partition.
pub(super) async fn list_offsets_of_follower(
    conn: &mut Conn,
    topic: &str,
    partitions: i32,
    within: Duration,
) -> Result<BTreeMap<i32, PartitionOffsets>, RequestError> {
    let high_watermark = [(LATEST, READ_UNCOMMITTED)];
    let offsets = look_up(conn, (topic, partitions), &high_watermark, within).await?;
    match leads_nothing(&offsets) {
        true => Ok(offsets),
        false => list_offsets(conn, topic, partitions, within).await,
    }
}

/// Whether the broker has denied that it leads any of the partitions.
pub(super) fn leads_nothing(offsets: &BTreeMap<i32, PartitionOffsets>) -> bool {
    let is_denied = |offsets: &PartitionOffsets| {
        let refusal = offsets.refused.as_deref();
        offsets.high_watermark.is_none() && refusal == Some("NOT_LEADER_OR_FOLLOWER")
    };
    offsets.values().all(is_denied)
}

/// Sends one request for each timestamp and isolation level.
async fn look_up(
    conn: &mut Conn,
    (topic, partitions): (&str, i32),
    lookups: &[(i64, i8)],
    within: Duration,
) -> Result<BTreeMap<i32, PartitionOffsets>, RequestError> {
    let mut all: BTreeMap<i32, PartitionOffsets> = BTreeMap::new();
    for &(timestamp, isolation) in lookups {
        let version = conn.version_of::<ListOffsetsRequest>(VERSION_MAX)?;
        if isolation == READ_COMMITTED && version < WITH_ISOLATION {
            continue;
        }
        let request = request(topic, 0..partitions, timestamp, isolation);
        let response = conn.request(&request, version, within).await?;
        for partition in response.topics.into_iter().flat_map(|t| t.partitions) {
            let entry = all.entry(partition.partition_index).or_default();
            if partition.error_code != 0 {
                entry.refused = Some(name_of(partition.error_code));
                continue;
            }
            match (timestamp, isolation) {
                (EARLIEST, _) => entry.log_start = Some(partition.offset),
                (_, READ_COMMITTED) => entry.lso = Some(partition.offset),
                _ => {
                    entry.high_watermark = Some(partition.offset);
                    entry.epoch = (partition.leader_epoch >= 0).then_some(partition.leader_epoch);
                }
            }
        }
    }
    Ok(all)
}

/// As [`list_offsets`], for a broker whose ListOffsets responses have no leader epoch. The epoch is
/// taken from its Metadata, where that names broker `id` as leader in one epoch before and after.
pub(super) async fn list_offsets_in_epoch(
    conn: &mut Conn,
    id: i32,
    topic: &str,
    partitions: i32,
    within: Duration,
) -> Result<BTreeMap<i32, PartitionOffsets>, RequestError> {
    let before = describe_cluster(conn, Some(topic), within).await?;
    let mut all = list_offsets(conn, topic, partitions, within).await?;
    let after = describe_cluster(conn, Some(topic), within).await?;
    for (partition, offsets) in &mut all {
        let epoch = |view: &ClusterView| {
            let view = view.partitions.get(partition)?;
            // Brokers that do not count epochs report 0 for every leader.
            (view.leader == Some(id) && view.epoch > 0).then_some(view.epoch)
        };
        let steady = epoch(&before).filter(|before| Some(*before) == epoch(&after));
        offsets.epoch = offsets.epoch.or(steady);
    }
    Ok(all)
}

/// Queries a partition's leader for one offset; `None` if there is no such offset.
pub async fn offset_at(
    conn: &mut Conn,
    topic: &str,
    partition: i32,
    spec: OffsetSpec,
    within: Duration,
) -> Result<Option<i64>, RequestError> {
    let version = conn.version_of::<ListOffsetsRequest>(VERSION_MAX)?;
    let timestamp = match spec {
        OffsetSpec::Earliest => EARLIEST,
        OffsetSpec::Latest => LATEST,
        OffsetSpec::Time(millis) => millis,
    };
    let lookup = (timestamp, version >= WITH_ISOLATION);
    let found = conn
        .list_offset((topic, partition), lookup, version, within)
        .await?;
    Ok(found.map(|(offset, _)| offset))
}

impl Conn {
    /// Sends ListOffsets for one partition. Returns the offset and its timestamp, if there is one.
    pub async fn list_offset(
        &mut self,
        (topic, partition): (&str, i32),
        (timestamp, is_read_committed): (i64, bool),
        version: i16,
        within: Duration,
    ) -> Result<Option<(i64, i64)>, RequestError> {
        if is_read_committed && version < WITH_ISOLATION {
            return Err(self.unsupported::<ListOffsetsRequest>(version));
        }
        let request = request(
            topic,
            partition..partition + 1,
            timestamp,
            is_read_committed.into(),
        );
        let request = request.with_timeout_ms(super::admin::millis(within));
        let response = self.request(&request, version, within).await?;
        match response.topics.iter().flat_map(|it| &it.partitions).next() {
            Some(one) if one.error_code != 0 => {
                Err(self.refused("ListOffsets", one.error_code, None))
            }
            result => Ok(result
                .map(|it| (it.offset, it.timestamp))
                .filter(|it| it.0 >= 0)),
        }
    }

    /// Sends OffsetForLeaderEpoch as a consumer does after an election (KIP-320). Returns the end
    /// offset of `epoch`, if the leader of the `current` one knows it.
    pub async fn end_of_epoch(
        &mut self,
        (topic, partition): (&str, i32),
        (epoch, current): (i32, i32),
        version: i16,
        within: Duration,
    ) -> Result<Option<i64>, RequestError> {
        let what = "OffsetForLeaderEpoch";
        let partition = OffsetForLeaderPartition::default()
            .with_partition(partition)
            .with_current_leader_epoch(current)
            .with_leader_epoch(epoch);
        let topic = OffsetForLeaderTopic::default()
            .with_topic(TopicName(topic.to_owned().into()))
            .with_partitions(vec![partition]);
        let request = OffsetForLeaderEpochRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_topics(vec![topic]);
        let response = self.request(&request, version, within).await?;
        match response.topics.iter().flat_map(|it| &it.partitions).next() {
            Some(one) if one.error_code != 0 => Err(self.refused(what, one.error_code, None)),
            result => Ok(result.map(|it| it.end_offset).filter(|it| *it >= 0)),
        }
    }
}

/// Searches each partition for its first record from `millis` on, as a read_committed consumer.
/// Returns the offsets that were found.
pub(super) async fn search_by_time(
    conn: &mut Conn,
    (topic, partitions): (&str, i32),
    millis: i64,
    within: Duration,
) -> Result<BTreeMap<i32, i64>, RequestError> {
    let version = conn.version_of::<ListOffsetsRequest>(VERSION_MAX)?;
    if version < WITH_ISOLATION {
        return Ok(BTreeMap::new());
    }
    let request = request(topic, 0..partitions, millis, READ_COMMITTED);
    let response = conn.request(&request, version, within).await?;
    let results = response.topics.into_iter().flat_map(|it| it.partitions);
    let found = results.filter(|it| it.error_code == 0 && it.offset >= 0);
    Ok(found.map(|it| (it.partition_index, it.offset)).collect())
}

/// The offset to look up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The last stable offset, or the high watermark of a broker that has none.
    Latest,
    /// The first record with this timestamp (Unix ms) or a later one.
    Time(i64),
}

fn request(
    topic: &str,
    partitions: std::ops::Range<i32>,
    timestamp: i64,
    isolation: i8,
) -> ListOffsetsRequest {
    let partitions = partitions
        .map(|index| {
            ListOffsetsPartition::default()
                .with_partition_index(index)
                .with_current_leader_epoch(-1)
                .with_timestamp(timestamp)
        })
        .collect();
    let topic = ListOffsetsTopic::default()
        .with_name(TopicName(StrBytes::from_string(topic.to_owned())))
        .with_partitions(partitions);
    ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_isolation_level(isolation)
        .with_topics(vec![topic])
}
