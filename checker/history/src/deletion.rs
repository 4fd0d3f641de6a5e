//! Requests to delete records: `delete-records` with the value `{"key": k, "before": offset}`.
//!
//! They are stored like observations, and paired with their invocations. Any other value says
//! only that some records were deleted, of the `key` if it names one.

use serde_json::Value as Json;

use crate::{Function, History, KeyId, Op, OpId, Outcome};

/// The operation's `f`.
pub const DELETE_RECORDS: &str = Function::DeleteRecords.name();

/// One request to delete the records of a key below an offset.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Deletion<'h> {
    /// Its number among the operations.
    pub id: OpId,
    /// Its time and outcome.
    pub op: &'h Op,
    /// The partition.
    pub key: KeyId,
    /// The first offset that is to stay.
    pub before: i64,
}

fn key_name(value: &Json) -> Option<String> {
    match value.get("key")? {
        Json::String(name) => Some(name.clone()),
        number => Some(number.as_i64()?.to_string()),
    }
}

/// The key's name and the offset, if the value has both. An offset of -1 stands for the high
/// watermark, which the request does not record.
fn request(value: &Json) -> Option<(String, i64)> {
    let before = value.get("before")?.as_i64().filter(|it| *it >= 0)?;
    Some((key_name(value)?, before))
}

impl History {
    /// The requests that did not fail and do not record their offset. With a key, only those that
    /// may be for it.
    #[doc(hidden)]
    pub fn deletions_without_offset(&self, key: Option<KeyId>) -> impl Iterator<Item = OpId> {
        let name = key.map(|key| self.keys().name(key));
        let requests = self.observed(DELETE_RECORDS).filter(move |one| {
            let is_for_key = key_name(one.value).zip(name).is_none_or(|(a, b)| a == b);
            is_for_key && one.op.outcome != Outcome::Fail && request(one.value).is_none()
        });
        requests.map(|one| one.id)
    }

    /// The requests to delete records of known keys, whatever their outcome.
    pub fn deletions(&self) -> impl Iterator<Item = Deletion<'_>> {
        self.observed(DELETE_RECORDS).filter_map(|one| {
            let (key, before) = request(one.value)?;
            let (op, key) = (one.op, self.keys().find(&key)?);
            Some(Deletion {
                id: one.id,
                op,
                key,
                before,
            })
        })
    }
}
