//! Picks the fields that the log keeps out of a request or a response of any API.
//!
//! Only the fields that are named here are kept, so no payload, setting or credential can be.

use std::sync::Arc;

use checker_history::requests::Fields;
use uuid::Uuid;

use crate::kafka::{Batch, name_of};
use crate::schema::{Message, Visitor};

/// The longest name of a topic.
const NAME_BYTES_MAX: usize = 249;
const PARTITIONS_MAX: usize = 256;
const ABORTED_MAX: usize = 16;
/// FindCoordinator's `key_type` for a transactional id.
const TRANSACTION: i64 = 1;

#[derive(Default)]
pub(super) struct Summary {
    pub group: Option<String>,
    pub transactional_id: Option<String>,
    /// The fields outside any partition.
    pub whole: Fields,
    pub partitions: Vec<Partition>,
}

pub(super) struct Partition {
    pub topic: Topic,
    pub number: i32,
    /// They include the fields of the whole message that precede the partition.
    pub fields: Fields,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) enum Topic {
    Name(Arc<str>),
    Id(Uuid),
}

/// What a struct of a message stands for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Partition,
    AbortedTransaction,
    /// Its fields have the names of fields that are kept, but other meanings.
    Ignored,
    /// A topic or a group, whose fields count as those of the whole message.
    Container,
}

fn role_of(structure: &str) -> Role {
    match structure {
        "partitions"
        | "partition_data"
        | "partition_responses"
        | "partition_result"
        | "results_by_partition" => Role::Partition,
        "aborted_transactions" => Role::AbortedTransaction,
        "topics"
        | "topic_data"
        | "responses"
        | "groups"
        | "coordinators"
        | "results"
        | "topic_partitions"
        | "replica_election_results"
        | "v3_and_below_topics"
        | "results_by_topic_v3_and_below" => Role::Container,
        _ => Role::Ignored,
    }
}

pub(super) fn name(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(NAME_BYTES_MAX)]).into_owned()
}

#[derive(Default)]
struct Picker {
    summary: Summary,
    is_request: bool,
    topic: Option<Topic>,
    /// The partition whose struct is being read.
    partition: Option<Partition>,
    /// The producer id and the first offset of the aborted transaction that is being read.
    aborted: Option<(i64, i64)>,
    /// How many of the enclosing structs are ignored.
    ignored: usize,
    key_type: i64,
}

impl Summary {
    /// Returns `None` if the body cannot be decoded.
    pub fn of(schema: &Message, version: i16, body: &[u8]) -> Option<Self> {
        if !(0..=schema.last_version).contains(&version) {
            return None;
        }
        let mut picker = Picker {
            is_request: schema.name.ends_with("Request"),
            ..Picker::default()
        };
        schema.visit(version, body, &mut picker).ok()?;
        let mut summary = picker.summary;
        if picker.key_type == TRANSACTION {
            summary.transactional_id = summary.group.take();
        }
        // In OffsetFetch, the error of the whole response follows the partitions.
        for partition in &mut summary.partitions {
            if partition.fields.error.is_none() {
                partition.fields.error.clone_from(&summary.whole.error);
            }
        }
        Some(summary)
    }

    /// Its entry for the partition of another message.
    pub fn partition(&self, other: &Partition) -> Option<&Partition> {
        let mut all = self.partitions.iter();
        all.find(|own| own.number == other.number && own.topic == other.topic)
    }

    pub(crate) fn fields_of(&self, other: &Partition) -> &Fields {
        self.partition(other).map_or(&self.whole, |own| &own.fields)
    }
}

impl Picker {
    fn begin_partition(&mut self, number: i32) {
        self.partition = self.topic.clone().map(|topic| Partition {
            topic,
            number,
            fields: self.summary.whole.clone(),
        });
    }

    fn end_partition(&mut self) {
        let has_room = self.summary.partitions.len() < PARTITIONS_MAX;
        let ended = self.partition.take().filter(|_| has_room);
        self.summary.partitions.extend(ended);
    }

    fn fields(&mut self) -> &mut Fields {
        match &mut self.partition {
            Some(partition) => &mut partition.fields,
            None => &mut self.summary.whole,
        }
    }

    fn records(&mut self, records: &[u8]) {
        let Some((first, last)) = Batch::outer_headers(records) else {
            return;
        };
        let is_request = self.is_request;
        let fields = self.fields();
        if !is_request {
            fields.offset = Some(first.base_offset());
            fields.last_offset = Some(last.last_offset());
            return;
        }
        let span = first.last_offset().saturating_sub(first.base_offset());
        fields.records = i32::try_from(span.saturating_add(1)).ok();
        let sequence = first.sequence();
        if sequence.producer >= 0 {
            fields.producer_id = Some(sequence.producer);
            fields.producer_epoch = Some(sequence.epoch.into());
            fields.sequence = Some(sequence.first);
        }
    }
}

impl Visitor for Picker {
    fn enter(&mut self, field: &'static str) {
        match role_of(field) {
            _ if self.ignored > 0 => self.ignored += 1,
            Role::Ignored => self.ignored = 1,
            Role::Partition => self.begin_partition(-1),
            Role::AbortedTransaction => self.aborted = Some((-1, -1)),
            Role::Container => {}
        }
    }

    fn leave(&mut self, field: &'static str) {
        if self.ignored > 0 {
            self.ignored -= 1;
        } else if let Some(aborted) = self.aborted.take() {
            let listed = &mut self.fields().aborted;
            if listed.len() < ABORTED_MAX {
                listed.push(aborted);
            }
        } else if role_of(field) == Role::Partition {
            self.end_partition();
        }
    }

    fn integer(&mut self, field: &'static str, value: i64) {
        if self.ignored > 0 {
            return;
        }
        if let Some((producer, first_offset)) = &mut self.aborted {
            match field {
                "producer_id" => *producer = value,
                _ => *first_offset = value,
            }
            return;
        }
        // Kafka writes -1 for a value that is absent.
        let long = (value >= 0).then_some(value);
        let int = long.and_then(|value| i32::try_from(value).ok());
        match field {
            "index" | "partition" | "partition_index" | "partition_id" => {
                if let Some(partition) = &mut self.partition {
                    partition.number = value as i32;
                }
            }
            "partitions" | "partition_indexes" => {
                self.begin_partition(value as i32);
                self.end_partition();
            }
            "error_code" | "partition_error_code" if value != 0 => {
                self.fields().error = Some(name_of(value as i16));
            }
            "producer_id" | "v3_and_below_producer_id" => self.fields().producer_id = long,
            "producer_epoch" | "v3_and_below_producer_epoch" => self.fields().producer_epoch = int,
            "offset" | "base_offset" | "fetch_offset" | "committed_offset" | "end_offset" => {
                self.fields().offset = long;
            }
            "timestamp" if self.is_request => self.fields().timestamp = Some(value),
            "timestamp" => self.fields().timestamp = long,
            "leader_epoch" | "current_leader_epoch" => self.fields().leader_epoch = int,
            "generation_id" | "generation_id_or_member_epoch" | "member_epoch" => {
                self.fields().generation = int;
            }
            "log_start_offset" | "low_watermark" if value > 0 => self.fields().log_start = long,
            "last_stable_offset" => self.fields().lso = long,
            "high_watermark" if !self.is_request => self.fields().high_watermark = long,
            "committed" => self.fields().commit = Some(value != 0),
            "node_id" => self.fields().coordinator = int,
            "key_type" => self.key_type = value,
            _ => {}
        }
    }

    fn bytes(&mut self, field: &'static str, value: &[u8]) {
        match field {
            _ if self.ignored > 0 => {}
            "name" | "topic" => self.topic = Some(Topic::Name(name(value).into())),
            "topic_id" => self.topic = Uuid::from_slice(value).ok().map(Topic::Id),
            "group_id" | "groups_names" | "key" | "coordinator_keys" => {
                self.summary.group = Some(name(value));
            }
            "transactional_id" | "v3_and_below_transactional_id" => {
                self.summary.transactional_id = Some(name(value));
            }
            "records" => self.records(value),
            _ => {}
        }
    }
}
