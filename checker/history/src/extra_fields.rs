//! The rare fields of sends, polls and transactions, which [`Detail::other`] keeps by name so that
//! an operation stays small. The reader, the writer and excerpts follow this list.

use serde_json::Value as Json;

use crate::attempts::{ACKNOWLEDGED_BY, RESET, RETRIED, SERVED_BY};
use crate::record_keys::{RECORD_KEYS, TOMBSTONES};
use crate::transactions::{UNANSWERED, UNANSWERED_COUNTS};
use crate::{Detail, History, KeyId, Value};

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
