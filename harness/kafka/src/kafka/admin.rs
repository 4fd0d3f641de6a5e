//! Metadata requests, and creating and deleting topics and groups.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteGroupsRequest, DeleteTopicsRequest, DescribeGroupsRequest, GroupId,
    LeaveGroupRequest, MetadataRequest, MetadataResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::{Conn, RequestError, name_of};

const METADATA_VERSION_MAX: i16 = 12;
/// Before this version a request cannot forbid a broker to create the topics that it names.
const METADATA_WITHOUT_CREATION: i16 = 4;
const CREATE_TOPICS_VERSION_MAX: i16 = 7;
/// The last version that takes a plain list of topic names.
const DELETE_TOPICS_VERSION_MAX: i16 = 5;
const DELETE_GROUPS_VERSION_MAX: i16 = 2;
const DESCRIBE_GROUPS_VERSION_MAX: i16 = 4;
/// The first version that takes a list of members.
const LEAVE_GROUP_VERSION: i16 = 3;
/// The codes that leave no doubt whether a topic exists.
const DEFINITE: [&str; 2] = ["NONE", "UNKNOWN_TOPIC_OR_PARTITION"];

/// A broker as another broker advertises it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerView {
    pub id: i32,
    /// The advertised `host:port`.
    pub address: String,
}

/// A partition as one broker sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionView {
    pub leader: Option<i32>,
    /// The leader epoch, or -1 if the broker did not report it.
    pub epoch: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
}

/// The cluster as one broker sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterView {
    /// Brokers that are not fenced.
    pub brokers: Vec<BrokerView>,
    pub controller: Option<i32>,
    /// The id of the requested topic, if the broker reports it.
    pub topic_id: Option<uuid::Uuid>,
    /// The partitions of the requested topic; empty if it is unknown.
    pub partitions: BTreeMap<i32, PartitionView>,
}

/// Requests one broker's Metadata, including `topic` if given. An unknown topic is not an error,
/// but has no partitions.
pub async fn describe_cluster(
    conn: &mut Conn,
    topic: Option<&str>,
    within: Duration,
) -> Result<ClusterView, RequestError> {
    metadata(conn, topic, false, within).await.map(view_of)
}

/// Like [`describe_cluster`], and also returns those of the first `partitions` that the broker
/// reports as nonexistent. Other errors, such as a missing leader or authorization, do not count.
pub(super) async fn describe_topic(
    conn: &mut Conn,
    topic: &str,
    partitions: i32,
    within: Duration,
) -> Result<(ClusterView, BTreeSet<i32>), RequestError> {
    let response = metadata(conn, Some(topic), false, within).await?;
    let code = response
        .topics
        .first()
        .map(|topic| name_of(topic.error_code));
    let definite = code.is_none_or(|code| DEFINITE.contains(&&*code));
    let listed = response.topics.iter().flat_map(|topic| &topic.partitions);
    let listed = listed.filter(|one| name_of(one.error_code) != "UNKNOWN_TOPIC_OR_PARTITION");
    let listed: BTreeSet<i32> = listed.map(|one| one.partition_index).collect();
    let unknown = (0..partitions).filter(|partition| definite && !listed.contains(partition));
    let unknown = unknown.collect();
    Ok((view_of(response), unknown))
}

/// Like [`describe_cluster`], but lets the broker auto-create the topic.
pub async fn touch_topic(
    conn: &mut Conn,
    topic: &str,
    within: Duration,
) -> Result<ClusterView, RequestError> {
    metadata(conn, Some(topic), true, within).await.map(view_of)
}

async fn metadata(
    conn: &mut Conn,
    topic: Option<&str>,
    create: bool,
    within: Duration,
) -> Result<MetadataResponse, RequestError> {
    let version = conn.version_within::<MetadataRequest>(0..=13, METADATA_VERSION_MAX)?;
    let named = topic.map(|name| {
        let name = TopicName(StrBytes::from_string(name.to_owned()));
        MetadataRequestTopic::default().with_name(Some(name))
    });
    let request = MetadataRequest::default().with_topics(Some(named.into_iter().collect()));
    let request = match version {
        METADATA_WITHOUT_CREATION.. => request.with_allow_auto_topic_creation(create),
        _ if create || topic.is_none() => request,
        // All topics are requested: by an empty list in version 0, and by null later.
        0 => request.with_topics(Some(Vec::new())),
        _ => request.with_topics(None),
    };
    let mut response = match conn.request(&request, version, within).await {
        // Otherwise not even `harness conform` could start, and say which versions are broken.
        Err(error @ RequestError::Malformed { .. })
            if conn.falls_back::<MetadataRequest>(version) =>
        {
            return Box::pin(metadata(conn, topic, create, within))
                .await
                .or(Err(error));
        }
        response => response?,
    };
    response.topics.retain(|one| {
        let name = one.name.as_ref();
        name.is_none_or(|name| Some(name.as_str()) == topic)
    });
    Ok(response)
}

fn view_of(response: MetadataResponse) -> ClusterView {
    let ids =
        |nodes: Vec<kafka_protocol::messages::BrokerId>| nodes.iter().map(|id| id.0).collect();
    let known = |id: i32| (id >= 0).then_some(id);
    let brokers = response
        .brokers
        .into_iter()
        .map(|broker| BrokerView {
            id: broker.node_id.0,
            address: format!("{}:{}", broker.host, broker.port),
        })
        .collect();
    let topic_id = response.topics.first().map(|topic| topic.topic_id);
    let partitions = response
        .topics
        .into_iter()
        .filter(|topic| topic.error_code == 0)
        .flat_map(|topic| topic.partitions)
        .map(|partition| {
            let view = PartitionView {
                leader: known(partition.leader_id.0),
                epoch: partition.leader_epoch,
                replicas: ids(partition.replica_nodes),
                isr: ids(partition.isr_nodes),
            };
            (partition.partition_index, view)
        })
        .collect();
    ClusterView {
        brokers,
        controller: known(response.controller_id.0),
        topic_id: topic_id.filter(|id| !id.is_nil()),
        partitions,
    }
}

#[derive(Clone, Debug)]
pub struct CreateTopic<'a> {
    pub name: &'a str,
    pub partitions: i32,
    pub replication_factor: i16,
    /// `min.insync.replicas`, or the brokers' default.
    pub min_insync_replicas: Option<i32>,
    pub settings: &'a [(String, String)],
}

/// Creates a topic through a broker, which forwards to the controller if necessary.
/// `TOPIC_ALREADY_EXISTS` is an error.
pub async fn create_topic(
    conn: &mut Conn,
    topic: &CreateTopic<'_>,
    within: Duration,
) -> Result<(), RequestError> {
    create(conn, creatable(topic), &["NONE"], within).await
}

pub(super) fn creatable(topic: &CreateTopic<'_>) -> CreatableTopic {
    let min_isr = topic.min_insync_replicas;
    let min_isr = min_isr.map(|n| topic_config("min.insync.replicas", &n.to_string()));
    let settings = topic.settings.iter();
    let settings = settings.map(|(name, value)| topic_config(name, value));
    CreatableTopic::default()
        .with_name(TopicName(StrBytes::from_string(topic.name.to_owned())))
        .with_num_partitions(topic.partitions)
        .with_replication_factor(topic.replication_factor)
        .with_configs(min_isr.into_iter().chain(settings).collect())
}

pub(super) fn topic_config(name: &str, value: &str) -> CreatableTopicConfig {
    CreatableTopicConfig::default()
        .with_name(name.to_owned().into())
        .with_value(Some(value.to_owned().into()))
}

/// Creates `topic`. The error codes in `good` count as success.
pub(super) async fn create(
    conn: &mut Conn,
    topic: CreatableTopic,
    good: &[&str],
    within: Duration,
) -> Result<(), RequestError> {
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    send_creation(conn, request, good, within).await
}

pub(super) async fn send_creation(
    conn: &mut Conn,
    request: CreateTopicsRequest,
    good: &[&str],
    within: Duration,
) -> Result<(), RequestError> {
    let version = conn.version_up_to::<CreateTopicsRequest>(CREATE_TOPICS_VERSION_MAX)?;
    let request = request.with_timeout_ms(millis(within));
    let response = conn.request(&request, version, within).await?;
    conn.throttle_time = duration(response.throttle_time_ms);
    let mut results = response.topics.into_iter();
    match results.find(|one| !good.contains(&&*name_of(one.error_code))) {
        None => Ok(()),
        Some(one) => Err(conn.refused("CreateTopics", one.error_code, one.error_message)),
    }
}

fn duration(millis: i32) -> Duration {
    Duration::from_millis(u64::try_from(millis).unwrap_or(0))
}

pub(super) fn millis(time: Duration) -> i32 {
    i32::try_from(time.as_millis()).unwrap_or(i32::MAX)
}

/// Deletes topics through a broker, which forwards to the controller if necessary. An unknown topic
/// is not an error; a missing API is [`RequestError::Unsupported`].
pub async fn delete_topics(
    conn: &mut Conn,
    topics: &[String],
    within: Duration,
) -> Result<(), RequestError> {
    delete(conn, topics, &DEFINITE, within).await
}

/// Deletes one topic. An unknown topic is an error: the broker's metadata may be stale.
pub async fn delete_topic(
    conn: &mut Conn,
    topic: &str,
    within: Duration,
) -> Result<(), RequestError> {
    delete(conn, &[topic.to_owned()], &["NONE"], within).await
}

async fn delete(
    conn: &mut Conn,
    topics: &[String],
    good: &[&str],
    within: Duration,
) -> Result<(), RequestError> {
    let version = conn.version_up_to::<DeleteTopicsRequest>(DELETE_TOPICS_VERSION_MAX)?;
    let names = topics.iter().cloned().map(StrBytes::from_string);
    let request = DeleteTopicsRequest::default().with_topic_names(names.map(TopicName).collect());
    send_deletion(conn, (request, version), good, within).await
}

pub(super) async fn send_deletion(
    conn: &mut Conn,
    (request, version): (DeleteTopicsRequest, i16),
    good: &[&str],
    within: Duration,
) -> Result<(), RequestError> {
    let request = request.with_timeout_ms(millis(within));
    let response = conn.request(&request, version, within).await?;
    conn.throttle_time = duration(response.throttle_time_ms);
    let mut results = response.responses.into_iter();
    match results.find(|one| !good.contains(&&*name_of(one.error_code))) {
        None => Ok(()),
        Some(one) => Err(conn.refused("DeleteTopics", one.error_code, one.error_message)),
    }
}

/// Asks one broker to delete groups, and removes those that are gone from `groups`.
pub(super) async fn delete_groups(
    conn: &mut Conn,
    groups: &mut Vec<String>,
    within: Duration,
) -> Result<(), RequestError> {
    let version = conn.version_up_to::<DeleteGroupsRequest>(DELETE_GROUPS_VERSION_MAX)?;
    let names = groups.iter().map(|name| GroupId(name.clone().into()));
    let request = DeleteGroupsRequest::default().with_groups_names(names.collect());
    let mut refusals = Vec::new();
    for result in conn.request(&request, version, within).await?.results {
        match name_of(result.error_code).as_str() {
            "NONE" | "GROUP_ID_NOT_FOUND" => groups.retain(|name| name != result.group_id.as_str()),
            code => {
                if code == "NON_EMPTY_GROUP" {
                    // If this fails, the members' sessions will expire.
                    let _ = remove_members(conn, result.group_id, within).await;
                }
                refusals.push(conn.refused("DeleteGroups", result.error_code, None));
            }
        }
    }
    let relevant = |error: &RequestError| error.code() != "NOT_COORDINATOR";
    let most_relevant = refusals.into_iter().max_by_key(relevant);
    most_relevant.map_or(Ok(()), Err)
}

/// Empties a classic group, so that the next attempt can delete it. A static or killed member does
/// not leave, and its session may last for minutes.
async fn remove_members(
    conn: &mut Conn,
    group: GroupId,
    within: Duration,
) -> Result<(), RequestError> {
    if conn.version_of::<LeaveGroupRequest>(LEAVE_GROUP_VERSION)? < LEAVE_GROUP_VERSION {
        return Ok(());
    }
    let version = conn.version_of::<DescribeGroupsRequest>(DESCRIBE_GROUPS_VERSION_MAX)?;
    let request = DescribeGroupsRequest::default().with_groups(vec![group.clone()]);
    let described = conn.request(&request, version, within).await?;
    let members = described.groups.into_iter().flat_map(|it| it.members);
    let members = members.map(|it| {
        MemberIdentity::default()
            .with_member_id(it.member_id)
            .with_group_instance_id(it.group_instance_id)
    });
    let request = LeaveGroupRequest::default()
        .with_group_id(group)
        .with_members(members.collect());
    conn.request(&request, LEAVE_GROUP_VERSION, within).await?;
    Ok(())
}
