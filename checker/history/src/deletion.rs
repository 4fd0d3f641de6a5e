//! Requests to delete records: `delete-records` with the value `{"key": k, "before": offset}`.
//!
//! They are stored like observations, and paired with their invocations. With any other value the
//! operation stays unknown, and says only that some records were deleted.

use serde_json::Value as Json;

use crate::{History, KeyId, Op, OpId};

/// The operation's `f`.
pub const DELETE_RECORDS: &str = "delete-records";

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

/// The key's name and the offset, if the value has both.
pub(crate) fn request(value: &Json) -> Option<(String, i64)> {
    let key = match value.get("key")? {
        Json::String(name) => name.clone(),
        number => number.as_i64()?.to_string(),
    };
    let before = value.get("before")?.as_i64()?;
    (before >= 0).then_some((key, before))
}

impl History {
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
