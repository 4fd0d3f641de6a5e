//! Finds the ACLs that a run lacks on an external cluster, before any client starts. Without this,
//! a denied client would look like a broken broker.
//!
//! Only an explicit denial counts. The probes write no record and commit no offset, and any broker
//! can respond to them, because authorization comes before leadership and coordination.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, DeleteGroupsRequest, FetchRequest, GroupId,
    HeartbeatRequest, InitProducerIdRequest, MetadataRequest, TopicName, TransactionalId,
};
use kafka_protocol::protocol::Request;

use harness_base::note::{self, Note};
use harness_conform::Creation;
use harness_kafka::kafka::{Brokers, Conn, name_of};
use harness_kafka::secure::claim::Claim;
use harness_workload::traffic::{committed, transactions};
use harness_workload::workloads::{CHANGE_TOPICS, DELETE_RECORDS};

use super::Testbed;
use crate::config::Config;
use crate::flags;
use crate::replicas::{Method, uses_existing_topic};

const WITHIN: Duration = Duration::from_secs(5);
const MANUAL: &str = "docs/connect.md#the-rights-that-a-run-needs";

/// An ACL operation: its name, and its bit in Metadata's authorized operations.
type Operation = (&'static str, u8);
const READ: Operation = ("Read", 3);
const WRITE: Operation = ("Write", 4);
const DELETE: Operation = ("Delete", 6);
const DESCRIBE: Operation = ("Describe", 8);
const DESCRIBE_CONFIGS: Operation = ("DescribeConfigs", 10);
const ALTER_CONFIGS: Operation = ("AlterConfigs", 11);

/// What the cluster denies.
#[derive(Default)]
pub(super) struct Missing {
    /// By resource, the operations without which there can be no run.
    required: BTreeMap<String, Vec<&'static str>>,
    /// Flags that would avoid the need for one of them.
    alternatives: Vec<&'static str>,
    /// Other rights, each with the consequence.
    notes: Vec<Note>,
}

impl Missing {
    /// Adds the right to create `topic`, which only an attempt reveals.
    pub(crate) fn and_create(mut self, topic: &str) -> Self {
        self.require("Create", format!("topic {topic}"));
        self.alternatives.push("--topic NAME needs no Create");
        self
    }

    /// Returns the notes, or fails if a required right is missing.
    pub(crate) fn into_notes(self, config: &Config) -> anyhow::Result<Vec<Note>> {
        if self.required.is_empty() {
            return Ok(self.notes);
        }
        let each = self.required.iter();
        let each = each.map(|(resource, all)| format!("{} on {resource}", all.join(", ")));
        let denied = Vec::from_iter(each).join("; ");
        let prefix = &config.get(&flags::PREFIX);
        let prefixed = match denied.contains(&format!(" {prefix}")) {
            true => format!(", prefixed ones for `{prefix}`"),
            false => String::new(),
        };
        let more = [&self.alternatives[..], &[MANUAL]].concat().join("; ");
        anyhow::bail!("the cluster denies this user {denied}; add the ACLs{prefixed} ({more})")
    }

    fn require(&mut self, operation: &'static str, resource: String) {
        self.required.entry(resource).or_default().push(operation);
    }

    fn note(&mut self, right: &str, consequence: &str) {
        let note = format!("This user lacks {right}, so {consequence} ({MANUAL}).");
        self.notes.push(Note::new(note::Kind::RightMissing, note));
    }
}

/// Probes the rights on `topic`, and on the group and transactional ids that begin with `stem`.
pub(super) async fn missing(
    brokers: &Brokers,
    config: &Config,
    topic: &str,
    stem: &str,
) -> Missing {
    let mut missing = Missing::default();
    let Some(conn) = &mut connect(brokers).await else {
        return missing;
    };
    let spec = &config.workload;
    let denied = denied_on_topic(conn, topic).await;
    let changes_topics = spec.get(&CHANGE_TOPICS);
    let removes_topic = spec.existing_topic().is_none() && !config.get(&flags::KEEP);
    let deletes_records = spec.get(&DELETE_RECORDS);
    for &operation in &denied {
        let is_required = match operation {
            DESCRIBE | READ | WRITE => true,
            DELETE => changes_topics || deletes_records,
            _ => changes_topics,
        };
        let right = format!("{} on topic {topic}", operation.0);
        match operation {
            _ if is_required => missing.require(operation.0, format!("topic {topic}")),
            DELETE if removes_topic => missing.note(&right, "the topic will stay on the cluster"),
            DESCRIBE_CONFIGS => missing.note(
                &right,
                "its retention, cleanup policy and min.insync.replicas are unknown",
            ),
            _ => {}
        }
    }
    if spec.has_group() || spec.has_idle_clients() {
        let group = committed::group_of(stem);
        if is_denied(join_code(conn, &group).await) {
            missing.require(READ.0, format!("group {group}"));
        }
        if !config.get(&flags::KEEP) && is_denied(deletion_code(conn, &group).await) {
            let right = format!("Delete on group {group}");
            missing.note(&right, "the group will stay until its offsets expire");
        }
    }
    if spec.get(&flags::TRANSACTIONS) {
        let id = transactions::id_of(stem, 0);
        if is_denied(producer_code(conn, Some(&id)).await) {
            missing.require(WRITE.0, format!("transactional id {id}"));
        }
    } else if spec.is_idempotent()
        // Since Kafka 2.8, Write on any topic includes IdempotentWrite.
        && !denied.contains(&WRITE)
        && is_denied(producer_code(conn, None).await)
    {
        missing.require("IdempotentWrite", "the cluster".to_owned());
        missing
            .alternatives
            .push("--no-idempotence needs no IdempotentWrite");
    }
    let elects = Method::of(config) == Method::Elect && !uses_existing_topic(config);
    if elects && is_denied(reassignment_code(conn).await) {
        missing.require("Alter", "the cluster".to_owned());
        missing
            .alternatives
            .push("--compare-replicas off needs no Alter");
    }
    missing
}

impl Testbed {
    /// Returns notes about the rights that only some conformance cases need. Fails if most cases
    /// could not run, or if what they create could not be removed.
    pub(crate) async fn check_rights_of_cases(
        &self,
        config: &Config,
        topic: &str,
        creation: Creation,
    ) -> anyhow::Result<Vec<Note>> {
        let mut missing = Missing::default();
        let Some(conn) = &mut connect(&self.direct).await else {
            return Ok(Vec::new());
        };
        let of_topic = || format!("topic {topic}");
        if creation == Creation::Denied {
            missing.require("Create", of_topic());
            // Nothing is left to remove.
            self.claim.iter().try_for_each(Claim::clear)?;
        }
        let mut leaves_something = false;
        for operation in denied_on_topic(conn, topic).await {
            let right = format!("{} on topic {topic}", operation.0);
            match operation {
                DESCRIBE | READ | WRITE => missing.require(operation.0, of_topic()),
                DELETE if !config.get(&flags::KEEP) => {
                    missing.require(operation.0, of_topic());
                    leaves_something = true;
                }
                _ => missing.note(&right, "the cases that need it are skipped"),
            }
        }
        // The names of groups begin like those of topics.
        let group = topic;
        if is_denied(join_code(conn, group).await) {
            let right = format!("Read on group {group}");
            missing.note(&right, "the cases of groups are skipped");
        } else if !config.get(&flags::KEEP) && is_denied(deletion_code(conn, group).await) {
            missing.require(DELETE.0, format!("group {group}"));
            leaves_something = true;
        }
        if leaves_something {
            let alternative = "--keep needs no Delete, and leaves hundreds of topics and groups";
            missing.alternatives.push(alternative);
        }
        missing.into_notes(config)
    }
}

async fn connect(brokers: &Brokers) -> Option<Conn> {
    for (_, address) in brokers.addresses() {
        if let Ok(conn) = brokers.open(address, WITHIN).await {
            return Some(conn);
        }
    }
    None
}

fn is_denied(code: Option<i16>) -> bool {
    code.is_some_and(|code| name_of(code).ends_with("_AUTHORIZATION_FAILED"))
}

/// The response, if the broker offers the API in a version up to `up_to` and responds.
async fn send<R: Request>(conn: &mut Conn, request: &R, up_to: i16) -> Option<R::Response> {
    let version = conn.version_of::<R>(up_to).ok()?;
    let response = conn.request_as("a check of ACLs", request, version, WITHIN);
    response.await.ok()
}

async fn denied_on_topic(conn: &mut Conn, topic: &str) -> Vec<Operation> {
    const METADATA: i16 = 12;
    const WITHOUT_CREATION: i16 = 4;
    const WITH_OPERATIONS: i16 = 8;
    let name = TopicName(topic.to_owned().into());
    let version = conn.version_of::<MetadataRequest>(METADATA).unwrap_or(0);
    let named = MetadataRequestTopic::default().with_name(Some(name.clone()));
    let request = MetadataRequest::default()
        .with_topics(Some(vec![named]))
        .with_allow_auto_topic_creation(false)
        .with_include_topic_authorized_operations(version >= WITH_OPERATIONS);
    if version >= WITHOUT_CREATION
        && let Some(response) = send(conn, &request, METADATA).await
        && let Some(described) = response.topics.first()
    {
        // Read and Write would each imply Describe.
        if is_denied(Some(described.error_code)) {
            return vec![DESCRIBE, WRITE, READ];
        }
        let allows = |(_, bit): &Operation| described.topic_authorized_operations >> bit & 1 == 1;
        // The topic was just described, so a list without Describe was not filled in.
        if allows(&DESCRIBE) {
            let all = [WRITE, READ, DELETE, DESCRIBE_CONFIGS, ALTER_CONFIGS];
            return all.into_iter().filter(|one| !allows(one)).collect();
        }
    }
    // Write has no harmless probe. Producers report its denial themselves.
    Vec::from_iter(is_denied(fetch_code(conn, name).await).then_some(READ))
}

/// Fetches at most one batch.
async fn fetch_code(conn: &mut Conn, topic: TopicName) -> Option<i16> {
    /// Later versions name topics by id.
    const FETCH: i16 = 11;
    let topic = FetchTopic::default()
        .with_topic(topic)
        .with_partitions(vec![FetchPartition::default().with_partition_max_bytes(1)]);
    let request = FetchRequest::default().with_topics(vec![topic]);
    let response = send(conn, &request, FETCH).await?;
    Some(response.responses.first()?.partitions.first()?.error_code)
}

/// A heartbeat of an unknown member needs the same right as joining.
async fn join_code(conn: &mut Conn, group: &str) -> Option<i16> {
    let request = HeartbeatRequest::default()
        .with_group_id(GroupId(group.to_owned().into()))
        .with_member_id("harness".into());
    Some(send(conn, &request, 3).await?.error_code)
}

/// Deletes the run's group, which does not exist yet.
async fn deletion_code(conn: &mut Conn, group: &str) -> Option<i16> {
    let names = vec![GroupId(group.to_owned().into())];
    let request = DeleteGroupsRequest::default().with_groups_names(names);
    Some(send(conn, &request, 2).await?.results.first()?.error_code)
}

/// Reassigns no partition.
async fn reassignment_code(conn: &mut Conn) -> Option<i16> {
    let request = AlterPartitionReassignmentsRequest::default();
    Some(send(conn, &request, 0).await?.error_code)
}

async fn producer_code(conn: &mut Conn, transactional_id: Option<&str>) -> Option<i16> {
    let id = transactional_id.map(|id| TransactionalId(id.to_owned().into()));
    let request = InitProducerIdRequest::default()
        .with_transactional_id(id)
        .with_transaction_timeout_ms(10_000);
    Some(send(conn, &request, 1).await?.error_code)
}
