//! Single read requests to one broker, at any offset, time or leader epoch.
//!
//! They are no polls, because a poll implies that its consumer has passed all earlier records. The
//! invocation's value is the request, and the completion's adds the result.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

/// The `f` of a Fetch request.
pub const FETCH_AT: &str = "fetch-at";
/// The `f` of a ListOffsets request for a timestamp.
pub const OFFSET_FOR_TIME: &str = "offset-for-time";
/// The `f` of an OffsetForLeaderEpoch request.
pub const OFFSET_FOR_EPOCH: &str = "offset-for-epoch";
/// The timestamp that asks for the record with the highest one (KIP-734).
pub const MAX_TIMESTAMP: i64 = -3;

/// The value of any of these operations.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct RandomRead {
    /// The partition.
    pub key: String,
    /// The offset, timestamp or leader epoch that was requested.
    pub at: i64,
    /// The broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked: Option<i64>,
    /// The request's version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<i16>,
    /// The current leader epoch in the request, by which the broker fences it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<i64>,
    /// Whether the isolation level was read_committed.
    #[serde(default)]
    pub read_committed: bool,
    /// The lower of a fetch's two byte limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<i32>,
    /// The latest offset that the broker reported before a search, at its isolation level.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<i64>,
    /// The offset that was found, or after a fetch, the one at which a consumer would go on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<i64>,
    /// The timestamp that a search returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timestamp: Option<i64>,
    /// What a consumer would get of a fetch: offset, message, timestamp and leader epoch. A record
    /// that differs from what was sent has `{"corrupt": reason}` for its message.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub records: Vec<(i64, Json, i64, i64)>,
}

pub(crate) fn accepts(value: &Json) -> bool {
    RandomRead::deserialize(value).is_ok()
}

impl RandomRead {
    /// Reads the value of an operation.
    pub fn of(value: &Json) -> Option<Self> {
        Self::deserialize(value).ok()
    }
}
