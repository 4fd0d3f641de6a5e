//! The record keys and tombstones of a compacted topic.
//!
//! They stand beside the value of the operation that sends them, and name messages by their values:
//! `"record-keys": {key: [[value, record key], ...]}` and `"tombstones": {key: [value, ...]}`.

use std::time::Duration;

use rustc_hash::FxHashSet;
use serde_json::Value as Json;

use crate::{Audit, AuditRecord, Detail, History, KeyId, Op, Value};

/// The field of a `send` or `txn` with the record key of each message.
pub const RECORD_KEYS: &str = "record-keys";
/// The field of a `send` or `txn` that lists the messages that are tombstones.
pub const TOMBSTONES: &str = "tombstones";
/// The field of an `audit` that says how long a consumer took to read it.
pub const READ_MS: &str = "read-ms";

/// A message that was sent with a record key.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Keyed<'h> {
    /// Its partition.
    pub key: KeyId,
    /// The message.
    pub value: Value,
    /// Its record key.
    pub record_key: &'h Json,
    /// Whether it deletes its record key.
    pub is_tombstone: bool,
}

impl History {
    /// Whether the topic is compacted and the history has record keys, so that it can be told which
    /// messages compaction may remove.
    pub fn has_record_keys(&self) -> bool {
        let has = |detail: &Detail| detail.other.contains_key(RECORD_KEYS);
        self.compacts() && self.details.iter().any(has)
    }

    /// The messages that an operation sent with a record key.
    pub fn keyed(&self, op: &Op) -> Vec<Keyed<'_>> {
        let entries = |field: &str| {
            let by_key = self
                .detail(op)
                .and_then(|it| it.other.get(field)?.as_object());
            let lists = by_key.into_iter().flatten();
            let lists = lists.filter_map(|(name, it)| self.keys().find(name).zip(it.as_array()));
            lists.flat_map(|(key, list)| list.iter().map(move |entry| (key, entry)))
        };
        let message = |(key, value)| Some((key, self.values().find(value)?));
        let tombstones: FxHashSet<_> = entries(TOMBSTONES).filter_map(message).collect();
        let keyed = entries(RECORD_KEYS).filter_map(|(key, pair)| {
            let (key, value) = message((key, pair.get(0)?))?;
            Some(Keyed {
                key,
                value,
                record_key: pair.get(1)?,
                is_tombstone: tombstones.contains(&(key, value)),
            })
        });
        keyed.collect()
    }

    /// The topic's `delete.retention.ms`, if recorded.
    pub fn delete_retention(&self) -> Option<Duration> {
        let of = |field: &str, name: &str| self.config.get(field)?.get(name);
        let value = of("topic-config", "delete.retention.ms")
            .or_else(|| of("broker-config", "log.cleaner.delete.retention.ms"))?;
        let text = || value.as_str()?.trim().parse().ok();
        value.as_u64().or_else(text).map(Duration::from_millis)
    }

    /// Whether a replica's record may be this message. With `random-records`, some messages have
    /// their identity in a header, and a disk shows them as null.
    pub fn may_be(&self, record: &AuditRecord, message: Value) -> bool {
        record.value == message
            || self.config.get("random-records") == Some(&Json::Bool(true))
                && self.has_no_value(record)
    }

    /// Whether an audit shows null in place of this record's value, which it also does for a
    /// payload that it could not read.
    pub fn has_no_value(&self, record: &AuditRecord) -> bool {
        self.values().json(record.value).is_null()
    }

    /// What a replica's record is, such as "message 7".
    pub fn describe_record(&self, record: &AuditRecord) -> String {
        if record.value.is_null() {
            "a transaction marker or a corrupt record".to_owned()
        } else if self.has_no_value(record) {
            "a record without a value".to_owned()
        } else {
            format!("message {}", self.values().json(record.value))
        }
    }

    /// How long it took to read a replica. A disk is read as of one instant.
    pub fn time_to_read(&self, audit: &Audit) -> Duration {
        let detail = self.detail(self.op(audit.op));
        let millis = detail.and_then(|it| it.other.get(READ_MS)?.as_u64());
        Duration::from_millis(millis.unwrap_or(0))
    }
}
