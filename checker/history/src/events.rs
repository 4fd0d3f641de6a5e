//! Operations other than sends and polls: samples, full reads, audits and nemesis steps.

use std::collections::BTreeMap;

use rustc_hash::FxHashSet;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use crate::key::KeyId;
use crate::op::{Moment, OpId};
use crate::value::Value;

/// One broker's `list-offsets` response for one key.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    /// The operation that sent the request.
    pub op: OpId,
    /// The requested key.
    pub key: KeyId,
    /// The log start offset.
    pub log_start: Option<i64>,
    /// Last stable offset: end for `read_committed` consumers.
    pub last_stable: Option<i64>,
    /// High watermark: end for `read_uncommitted` consumers.
    pub high_watermark: Option<i64>,
    /// The leader, according to this response.
    pub leader: Option<i64>,
    /// The leader epoch, according to this response.
    pub epoch: Option<i64>,
    /// The broker that was queried.
    pub asked: Option<i64>,
}

/// A full read: the process's polls returned every record that existed in `[from, to)`, between the
/// operation's invocation and its completion.
#[derive(Clone, Copy, Debug)]
pub struct Drain {
    /// The operation.
    pub op: OpId,
    /// The key read.
    pub key: KeyId,
    /// First offset of the range.
    pub from: i64,
    /// One past the last offset of the range.
    pub to: i64,
}

/// The contents of one replica's log.
#[derive(Clone, Debug)]
pub struct Audit {
    /// The operation.
    pub op: OpId,
    /// The partition.
    pub key: KeyId,
    /// The broker.
    pub broker: i64,
    /// Its high watermark, where it is known.
    pub high_watermark: Option<i64>,
    /// Its log start offset, if recorded.
    pub log_start: Option<i64>,
    /// Its log end offset, if recorded.
    pub log_end: Option<i64>,
    /// Its records, by offset.
    pub records: Vec<AuditRecord>,
}

impl Audit {
    /// Whether the rest of the log could not be read, which an entry without an epoch at its
    /// `log-end` says. It then shows what a replica has, but not what it lacks.
    pub fn is_incomplete(&self) -> bool {
        let last = self.records.last();
        last.is_some_and(|it| it.epoch < 0 && Some(it.offset) == self.log_end)
    }
}

/// One record of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuditRecord {
    /// Offset.
    pub offset: i64,
    /// Leader epoch in which it was appended.
    pub epoch: i64,
    /// Value.
    pub value: Value,
}

/// The stage that a fault has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultStage {
    /// The fault was requested.
    Asked,
    /// Its effect was observed.
    Effective,
    /// It was healed.
    Healed,
    /// The healing was verified.
    Verified,
    /// It was not applied, because no broker had the targeted role.
    Skipped,
    /// Anything else.
    Other,
}

/// One step of one fault.
#[derive(Clone, Debug)]
pub struct NemesisStep {
    /// The moment of the step (of its completion, if there is one).
    pub at: Moment,
    /// The fault's kind: `partition`, `kill`, ...
    pub fault: String,
    /// The id of the fault instance.
    pub id: String,
    /// The stage reached.
    pub step: FaultStage,
    /// Whether the step failed (type `fail`, or an `error` field).
    pub failed: bool,
    /// The targets, as the nemesis wrote them.
    pub targets: Json,
    /// The whole value, for the report.
    pub value: Json,
    /// The error, if the step failed.
    pub error: Option<Json>,
}

/// The start of a phase of the run.
#[derive(Clone, Debug)]
pub struct Phase {
    /// When.
    pub at: Moment,
    /// `setup`, `main`, `healed`, `drain`, `restart`, `drain-again`, ...
    pub name: String,
}

/// A group's offsets, committed or fetched.
#[derive(Clone, Debug)]
pub struct GroupOffsets {
    /// The operation.
    pub op: OpId,
    /// The group.
    pub group: String,
    /// Offset by key; `None` where there is none.
    pub offsets: Vec<(KeyId, Option<i64>)>,
}

/// A topic's requested or reported state. An omitted field is unchanged, or not reported.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct TopicState {
    /// Its name.
    pub topic: String,
    /// Whether the topic exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exists: Option<bool>,
    /// Topic configs, with names and values as in Kafka's protocol.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    /// The broker that reported the state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub asked: Option<i64>,
}

/// An operation's extra fields besides its value. Most operations have none.
#[derive(Clone, Debug, Default)]
pub struct Detail {
    /// The error, if it did not complete ok.
    pub error: Option<Json>,
    /// Keys assigned or revoked while it ran.
    pub rebalanced: Vec<KeyId>,
    /// The rebalanced keys that the rebalance log does not mark as revoked.
    pub assigned: Vec<KeyId>,
    /// `seek-to-beginning?` of an assign.
    pub seek_to_beginning: bool,
    /// `epoch-bumped`: the producer's epoch was bumped.
    pub epoch_bumped: bool,
    /// Consumer group.
    pub group: Option<String>,
    /// Member of the group.
    pub member: Option<String>,
    /// Generation of the group.
    pub generation: Option<i64>,
    /// Transactional id of the producer.
    pub transactional_id: Option<String>,
    /// Producer id and epoch.
    pub producer: Option<(i64, i64)>,
    /// Only the completion names the producer.
    pub producer_told_late: bool,
    /// Offsets sent to the transaction: `["offsets", group, {key: o}]`.
    pub sent_offsets: Vec<(String, Vec<(KeyId, i64)>)>,
    /// Records whose checksum was wrong: (position among the operation's records, why).
    pub corrupt: Vec<(u32, String)>,
    /// The value of `change-topic` and `inspect-topic`.
    pub topic: Option<Box<TopicState>>,
    /// The function's name, where it is [`crate::Function::Other`].
    pub function_name: Option<String>,
    /// Any other extra field, as it was written.
    pub other: Map<String, Json>,
}

impl Detail {
    /// The `group.instance.id` of a static member.
    pub fn instance(&self) -> Option<&str> {
        self.other.get("instance")?.as_str()
    }

    /// The offsets that the operation's transaction would commit: the last one sent for each group
    /// and key.
    pub fn offsets_to_commit(&self) -> Vec<(&str, KeyId, i64)> {
        let mut known = FxHashSet::default();
        let mut last = Vec::new();
        for (group, offsets) in self.sent_offsets.iter().rev() {
            let latest = offsets.iter().rev();
            let new = latest.filter(|(key, _)| known.insert((group.as_str(), *key)));
            last.extend(new.map(|&(key, offset)| (group.as_str(), key, offset)));
        }
        last.reverse();
        last
    }
}
