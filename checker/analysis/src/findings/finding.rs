//! One occurrence of an anomaly. Later stages read its typed fields, and only [`Finding::details`]
//! turns it into the JSON of a verdict.

use std::collections::BTreeMap;

use checker_history::{History, KeyId, OpId, Value};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json, json};

use crate::excuses::Description;

/// Declares the typed fields, each with its name in a verdict and its setter in [`Details`].
macro_rules! finding {
    ($($(#[$doc:meta])* $field:ident: $type:ty = $name:literal,)*) => {
        /// Each type of anomaly fills the fields that apply to it.
        #[derive(Clone, Debug, Default)]
        pub struct Finding {
            pub key: Option<KeyId>,
            /// The message that it concerns.
            pub value: Option<Value>,
            /// The first messages that a consumer skipped.
            pub skipped: Vec<Value>,
            /// What each of two replicas holds at the offset.
            pub held: [Option<Value>; 2],
            /// Why it is allowed.
            pub reason: Option<Description>,
            $($(#[$doc])* pub $field: Option<$type>,)*
            named: BTreeMap<Role, Vec<Named>>,
            /// What only the anomaly's own sentence and recheck read.
            pub(crate) wording: Map<String, Json>,
        }

        impl Finding {
            fn typed_details(&self) -> Map<String, Json> {
                let mut details = Map::new();
                $(if let Some(value) = &self.$field {
                    details.insert($name.to_owned(), json!(value));
                })*
                details
            }
        }

        impl Details<'_> {
            $(pub fn $field(mut self, value: impl Into<Option<$type>>) -> Self {
                self.finding.$field = value.into();
                match self.finding.$field {
                    Some(_) => self,
                    None => self.json($name, Json::Null),
                }
            })*

            /// A field of an observation. One of an unexpected type is only quoted.
            pub(crate) fn observed(self, name: &str, value: &Json) -> Self {
                $(if name == $name && let Ok(typed) = <$type>::deserialize(value) {
                    return self.$field(typed);
                })*
                self.json(name, value.clone())
            }
        }
    };
}

finding! {
    offset: i64 = "offset",
    /// Those of a duplicate, or of a send that was reordered.
    offsets: Vec<i64> = "offsets",
    lso: i64 = "lso",
    high_watermark: i64 = "high-watermark",
    /// The end of the log that a response got wrong.
    field: End = "field",
    /// What went back, such as an offset or an epoch, went from here
    from: i64 = "from",
    /// to here.
    to: i64 = "to",
    /// The leader epochs of two responses, or of the records of two replicas.
    epochs: [Option<i64>; 2] = "epochs",
    /// The broker that responded.
    asked: i64 = "asked",
    /// The brokers of two responses.
    asked_in_turn: [Option<i64>; 2] = "asked",
    broker: i64 = "broker",
    served_by: i64 = "served-by",
    /// The replicas that were compared.
    brokers: Vec<i64> = "brokers",
    replicas: Vec<i64> = "replicas",
    isr: Vec<i64> = "isr",
    /// The brokers that one reassignment both adds and removes.
    added_and_removed: Vec<i64> = "added-and-removed",
    /// The partition of an observation, by its number or by its key.
    partition: i64 = "partition",
    partition_name: String = "key",
    group: String = "group",
    transactional_id: String = "transactional-id",
    /// The producer's id and epoch.
    producer: (i64, i64) = "producer",
    sequence: i64 = "sequence",
    /// The batch had been sent before.
    retry: bool = "retry",
    /// The message's transaction was aborted.
    aborted: bool = "aborted",
    record_key: Json = "record-key",
    /// The missing message is a tombstone that has not expired.
    tombstone: bool = "tombstone",
    /// Why a record differs from what was sent.
    corrupt: String = "corrupt",
    isolation: Isolation = "isolation",
    /// The offset that a search found.
    returned: i64 = "returned",
    /// The offset, the timestamp or the epoch that a read asked for.
    requested: i64 = "requested",
    /// That of its record.
    timestamp: i64 = "timestamp",
    /// A later read returned the message.
    returned_later: bool = "returned-later",
    /// How many offsets, sends or inputs it stands for.
    count: usize = "count",
    /// Kafka's name of an error, and the APIs that can have returned it.
    error: String = "error",
    apis: Vec<String> = "apis",
    /// What the test bed observed, in words.
    message: String = "message",
    /// These three are in ns.
    time: i64 = "time",
    healed: i64 = "healed",
    recovered: i64 = "recovered",
}

/// One of the ends of a log that ListOffsets reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum End {
    HighWatermark,
    Lso,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Isolation {
    ReadCommitted,
    ReadUncommitted,
}

/// The part that operations play in a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The one that shows it.
    Op,
    /// Those that show it together.
    Ops,
    Txns,
    Writer,
    Reader,
    /// The poll that read furthest.
    MaxRead,
    Cycle,
}

impl Role {
    /// In the order in which a finding's operations are listed.
    pub(crate) const ALL: [Self; 7] = [
        Self::Op,
        Self::Ops,
        Self::Txns,
        Self::Writer,
        Self::Reader,
        Self::MaxRead,
        Self::Cycle,
    ];

    /// Its name in a verdict.
    pub(crate) fn name(self) -> &'static str {
        ["op", "ops", "txns", "writer", "reader", "max-read", "cycle"][self as usize]
    }
}

/// An operation, with the index by which a verdict names it.
#[derive(Clone, Copy, Debug)]
struct Named {
    id: OpId,
    index: i64,
}

impl Finding {
    /// The operations in one role.
    pub fn named(&self, role: Role) -> Vec<OpId> {
        let named = self.named.get(&role).into_iter().flatten();
        named.map(|op| op.id).collect()
    }

    /// The operations in all roles.
    pub fn operations(&self) -> Vec<OpId> {
        let mut all: Vec<OpId> = self.named.values().flatten().map(|op| op.id).collect();
        all.dedup();
        all
    }

    /// Its fields, as `verdict.json` has them.
    pub fn details(&self) -> Map<String, Json> {
        let mut details = self.typed_details();
        for (role, ops) in &self.named {
            let mut indices = ops.iter().map(|op| op.index);
            let indices = match role {
                Role::Ops | Role::Txns | Role::Cycle => indices.collect(),
                _ => indices.next().into(),
            };
            details.insert(role.name().to_owned(), indices);
        }
        details.extend(
            self.reason
                .as_ref()
                .map(|reason| (REASON.to_owned(), json!(reason))),
        );
        details.extend(self.wording.clone());
        details
    }
}

/// The detail of an allowed finding that describes its ruling.
pub const REASON: &str = "reason";

/// Builds a finding.
pub struct Details<'h> {
    history: &'h History,
    finding: Finding,
}

impl<'h> Details<'h> {
    pub fn new(history: &'h History) -> Self {
        Self {
            history,
            finding: Finding::default(),
        }
    }

    pub fn key(mut self, key: KeyId) -> Self {
        self.finding.key = Some(key);
        let name = self.history.keys().name(key).to_owned();
        self.json("key", name)
    }

    pub fn value(mut self, value: Value) -> Self {
        self.finding.value = Some(value);
        let value = self.history.values().json(value);
        self.json("value", value)
    }

    /// A list of messages.
    pub fn values(self, name: &str, values: impl IntoIterator<Item = Value>) -> Self {
        let table = self.history.values();
        let values: Vec<_> = values.into_iter().map(|value| table.json(value)).collect();
        self.json(name, values)
    }

    pub fn skipped(mut self, messages: impl IntoIterator<Item = Value>) -> Self {
        let messages: Vec<Value> = messages.into_iter().collect();
        self.finding.skipped.clone_from(&messages);
        self.values("skipped", messages)
    }

    pub fn held(mut self, messages: [Option<Value>; 2]) -> Self {
        self.finding.held = messages;
        let table = self.history.values();
        self.json(
            "values",
            messages
                .map(|held| held.map(|value| table.json(value)))
                .to_vec(),
        )
    }

    pub fn named(mut self, role: Role, ops: impl IntoIterator<Item = OpId>) -> Self {
        let named = |id| Named {
            id,
            index: self.history.op(id).index,
        };
        self.finding
            .named
            .insert(role, ops.into_iter().map(named).collect());
        self
    }

    pub fn op(self, op: Option<OpId>) -> Self {
        self.named(Role::Op, op)
    }

    pub fn ops(self, ops: &[OpId]) -> Self {
        self.named(Role::Ops, ops.iter().copied())
    }

    pub fn writer(self, op: Option<OpId>) -> Self {
        self.named(Role::Writer, op)
    }

    pub fn reader(self, op: Option<OpId>) -> Self {
        self.named(Role::Reader, op)
    }

    /// A field that only the anomaly's own sentence and recheck read.
    pub fn json(mut self, name: &str, value: impl Into<Json>) -> Self {
        self.finding.wording.insert(name.to_owned(), value.into());
        self
    }

    pub fn finish(self) -> Finding {
        self.finding
    }
}

impl From<Details<'_>> for Finding {
    fn from(details: Details<'_>) -> Self {
        details.finish()
    }
}
