//! The input of a recheck ([`crate::recheck`]): the operations and messages that findings name,
//! looked up in the raw history.

pub mod cycles;
pub mod groups;
pub mod lists;
pub mod logs;
pub mod reads;

use checker_history::arena::Marked;
use checker_history::{History, KeyId, Op, OpId, RunKind, Value};
use rustc_hash::FxHashMap;
use serde_json::{Map, Value as Json};

pub use crate::confirmed::{Confirmed, require};
use crate::findings::{Finding, Role};

/// A finding as the verdict lists it. That is what a recheck verifies.
pub struct Listed {
    pub details: Map<String, Json>,
    pub key: Option<KeyId>,
    pub value: Option<Value>,
}

impl From<&Finding> for Listed {
    fn from(finding: &Finding) -> Self {
        Self {
            details: finding.details(),
            key: finding.key,
            value: finding.value,
        }
    }
}

/// Where one message was sent and polled: operations with offsets.
#[derive(Debug, Default)]
pub struct Seen {
    pub sends: Vec<(OpId, Option<i64>)>,
    pub polls: Vec<(OpId, Option<i64>)>,
}

/// A bit filter that rejects nearly all unwanted items before the hash lookup.
struct BitFilter(Vec<u64>);

impl BitFilter {
    /// The filter's size in bits.
    const BITS: u64 = 1 << 16;

    fn of(wanted: impl Iterator<Item = u64>) -> BitFilter {
        let mut words = vec![0; (BitFilter::BITS / 64) as usize];
        for number in wanted {
            let bit = number % BitFilter::BITS;
            words[(bit / 64) as usize] |= 1 << (bit % 64);
        }
        BitFilter(words)
    }

    #[inline]
    fn may_contain(&self, number: u64) -> bool {
        let bit = number % BitFilter::BITS;
        self.0[(bit / 64) as usize] & 1 << (bit % 64) != 0
    }
}

/// The operations and messages that findings name.
pub struct Lookup<'h> {
    pub history: &'h History,
    by_index: FxHashMap<i64, OpId>,
    pub seen: FxHashMap<(KeyId, Value), Seen>,
}

impl<'h> Lookup<'h> {
    /// Scans the history once, and indexes only what the findings name.
    pub fn new<'f>(history: &'h History, findings: impl Iterator<Item = &'f Listed>) -> Lookup<'h> {
        let mut raw = Lookup {
            history,
            by_index: FxHashMap::default(),
            seen: FxHashMap::default(),
        };
        let mut wanted: FxHashMap<i64, ()> = FxHashMap::default();
        for finding in findings {
            let fields = Role::ALL
                .iter()
                .filter_map(|role| finding.details.get(role.name()));
            wanted.extend(fields.flat_map(integers).map(|index| (index, ())));
            raw.want(finding);
        }
        if wanted.is_empty() && raw.seen.is_empty() {
            return raw;
        }
        let operations = BitFilter::of(wanted.keys().map(|&index| index as u64));
        let messages = BitFilter::of(raw.seen.keys().map(|(_, value)| value.code()));
        // Most records are read several times, and stored once.
        let wanted_records = match raw.seen.is_empty() {
            true => Marked::default(),
            false => history
                .records
                .marked(|record| messages.may_contain(record.value.code())),
        };
        for (id, op) in history.iter() {
            if operations.may_contain(op.index as u64) && wanted.contains_key(&op.index) {
                raw.by_index.insert(op.index, id);
            }
            if op.function.is_data() && !raw.seen.is_empty() {
                raw.see(id, op, &wanted_records);
            }
        }
        raw
    }

    fn want(&mut self, finding: &Listed) {
        let unseen = unseen_messages(self.history, finding);
        self.seen
            .extend(unseen.map(|message| (message, Seen::default())));
        let Some(key) = finding.key else { return };
        self.seen
            .extend(finding.value.map(|value| ((key, value), Seen::default())));
        let values = finding.details.get("values").and_then(Json::as_array);
        let values = values.into_iter().flatten();
        let values = values.filter_map(|value| self.history.values().find(value));
        self.seen
            .extend(values.map(|value| ((key, value), Seen::default())));
    }

    fn see(&mut self, id: OpId, op: &Op, wanted: &Marked) {
        let runs = self.history.runs(op).iter();
        for run in runs.filter(|run| wanted.any_of(run)) {
            for record in self.history.records(run) {
                let Some(seen) = self.seen.get_mut(&(run.key, record.value)) else {
                    continue;
                };
                match run.kind {
                    RunKind::Send => seen.sends.push((id, record.offset())),
                    RunKind::Poll => seen.polls.push((id, record.offset())),
                    RunKind::Assign | RunKind::Append | RunKind::Read | RunKind::ReadUnknown => {}
                }
            }
        }
    }

    /// The operation that a field names.
    pub fn op(&self, finding: &Listed, field: &str) -> Option<&'h Op> {
        let index = finding.details.get(field)?.as_i64()?;
        self.by_index(index)
    }

    pub fn by_index(&self, index: i64) -> Option<&'h Op> {
        self.by_index.get(&index).map(|&id| self.history.op(id))
    }

    /// The operations that a field lists, omitting any that are not in the history.
    pub fn ops(&self, finding: &Listed, field: &str) -> Vec<&'h Op> {
        let listed = finding.details.get(field).into_iter().flat_map(integers);
        listed.filter_map(|index| self.by_index(index)).collect()
    }

    /// The two operations that a finding names. `claim` is the error if it names another number.
    pub fn pair(&self, finding: &Listed, claim: &'static str) -> Result<[&'h Op; 2], &'static str> {
        self.ops(finding, "ops").try_into().map_err(|_| claim)
    }

    /// The message that a finding is about.
    pub fn message(&self, finding: &Listed) -> Result<&Seen, &'static str> {
        let message = finding.key.zip(finding.value);
        message
            .and_then(|message| self.seen.get(&message))
            .ok_or("it is about a message")
    }

    /// Whether an operation has a record of that kind with the given key name and JSON value.
    pub fn has(&self, op: &Op, kind: RunKind, key: &str, value: &Json) -> bool {
        self.history.runs(op).iter().any(|run| {
            run.kind == kind
                && self.history.keys().name(run.key) == key
                && self
                    .history
                    .records(run)
                    .iter()
                    .any(|record| self.history.values().json(record.value) == *value)
        })
    }

    /// Whether an operation did anything of that kind to a key.
    pub fn touches(&self, op: &Op, kind: RunKind, key: Option<KeyId>) -> bool {
        let mut runs = self.history.runs(op).iter();
        runs.any(|run| run.kind == kind && Some(run.key) == key)
    }
}

/// A sample of the messages that `unseen` lists, two per key.
pub fn unseen_messages(
    history: &History,
    finding: &Listed,
) -> impl Iterator<Item = (KeyId, Value)> {
    let by_key = finding.details.get("messages").and_then(Json::as_object);
    let by_key = by_key.into_iter().flatten();
    by_key.flat_map(move |(name, values)| {
        let key = history.keys().find(name);
        let values = values.as_array().into_iter().flatten().take(2);
        let values = values.filter_map(|value| history.values().find(value));
        values.filter_map(move |value| key.map(|key| (key, value)))
    })
}

pub fn integers(field: &Json) -> impl Iterator<Item = i64> {
    let one = field.as_i64();
    let list = field
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Json::as_i64);
    one.into_iter().chain(list)
}

pub fn text<'f>(finding: &'f Listed, field: &str) -> &'f str {
    finding
        .details
        .get(field)
        .and_then(Json::as_str)
        .unwrap_or("")
}

pub fn integer(finding: &Listed, field: &str) -> Option<i64> {
    finding.details.get(field)?.as_i64()
}
