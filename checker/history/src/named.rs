//! The operations and the extra fields that a history keeps by name.
//!
//! [`crate::Function`], [`crate::Op`] and [`Detail`] are released types, and cannot grow. A new
//! operation or field is a line in a list here, and an accessor on [`History`] that reads it from
//! [`Detail::other`]. The reader, the writer and excerpts follow these lists.

use serde_json::Value as Json;

use crate::attempts::{ACKNOWLEDGED_BY, RESET, RETRIED, SERVED_BY};
use crate::deletion::DELETE_RECORDS;
use crate::record_keys::{RECORD_KEYS, TOMBSTONES};
use crate::transactions::{UNANSWERED, UNANSWERED_COUNTS};
use crate::{Detail, History, KeyId, Value, random_reads};

/// An operation of [`crate::Function::Other`] that keeps its value: see [`History::observed`].
pub struct Operation {
    /// Its `f`.
    pub name: &'static str,
    /// Whether an event's value is understood. If not, the event is counted as unknown.
    pub(crate) accepts: fn(&Json) -> bool,
}

const OPERATIONS: &[Operation] = &[
    Operation {
        name: DELETE_RECORDS,
        accepts: |_| true,
    },
    Operation {
        name: random_reads::FETCH_AT,
        accepts: random_reads::accepts,
    },
    Operation {
        name: random_reads::OFFSET_FOR_TIME,
        accepts: random_reads::accepts,
    },
    Operation {
        name: random_reads::OFFSET_FOR_EPOCH,
        accepts: random_reads::accepts,
    },
];

/// The operation with this `f`.
#[must_use]
pub fn operation(name: &str) -> Option<&'static Operation> {
    OPERATIONS.iter().find(|known| known.name == name)
}

/// An extra field of `send`, `poll` and `txn`, whose other unknown fields are skipped for speed.
/// Other operations keep every field of their completion.
pub(crate) struct Field {
    pub name: &'static str,
    /// The invocation may have it, and not only the completion.
    pub is_of_invocation: bool,
    /// It is `{key: [message, ...]}` or `{key: [[message, ...], ...]}`.
    lists_messages: bool,
}

pub(crate) const FIELDS: &[Field] = &[
    Field::of_completion(UNANSWERED),
    Field::of_completion(UNANSWERED_COUNTS),
    Field::of_completion(ACKNOWLEDGED_BY),
    Field::of_completion(SERVED_BY),
    Field::of_completion(RETRIED),
    Field::of_completion(RESET),
    Field::of_messages(RECORD_KEYS),
    Field::of_messages(TOMBSTONES),
];

impl Field {
    const fn of_completion(name: &'static str) -> Field {
        Field {
            name,
            is_of_invocation: false,
            lists_messages: false,
        }
    }

    const fn of_messages(name: &'static str) -> Field {
        Field {
            name,
            is_of_invocation: true,
            lists_messages: true,
        }
    }
}

impl History {
    /// Removes the entries of the messages that `keeps` does not select.
    pub(crate) fn retain_listed(&self, detail: &mut Detail, keeps: impl Fn(KeyId, Value) -> bool) {
        for field in FIELDS.iter().filter(|field| field.lists_messages) {
            let by_key = detail.other.get_mut(field.name);
            for (name, list) in by_key.and_then(Json::as_object_mut).into_iter().flatten() {
                if let Some((key, list)) = self.keys().find(name).zip(list.as_array_mut()) {
                    let value = |entry: &Json| self.values().find(entry.get(0).unwrap_or(entry));
                    list.retain(|entry| value(entry).is_some_and(|it| keeps(key, it)));
                }
            }
        }
    }
}
