//! What a history records about transactions beside their messages.

use std::time::Duration;

use serde_json::Value as Json;

use crate::{History, Op, Sample};

/// The field of a `txn` or `commit-offsets` with the APIs of its requests that got no response.
pub const UNANSWERED: &str = "unanswered";
/// The field of a `txn` with the number of those requests, by API.
pub const UNANSWERED_COUNTS: &str = "unanswered-counts";
/// The field of a `list-offsets` with the results of a search by time, by key.
pub const BY_TIME: &str = "by-time";
/// The setting that holds the producers' `transaction.timeout.ms`.
pub const TIMEOUT_MS: &str = "transaction-timeout-ms";
/// The errors that say that a producer's id or epoch is no longer the current one.
pub const FENCED: [&str; 3] = [
    "PRODUCER_FENCED",
    "INVALID_PRODUCER_EPOCH",
    "INVALID_PRODUCER_ID_MAPPING",
];

impl History {
    /// The APIs of an operation's requests that got no response, and so may reach a broker at any
    /// later time; `None` if its client does not record them.
    pub fn unanswered(&self, op: &Op) -> Option<&[Json]> {
        let list = self.detail(op)?.other.get(UNANSWERED)?;
        list.as_array().map(Vec::as_slice)
    }

    /// How many of a transaction's requests of one API got no response, if its client counted them.
    pub fn unanswered_count(&self, op: &Op, api: &str) -> Option<u64> {
        let counts = self.detail(op)?.other.get(UNANSWERED_COUNTS)?;
        counts.get(api)?.as_u64()
    }

    /// The offset that a read_committed search by time returned just before this sample.
    pub fn found_by_time(&self, sample: &Sample) -> Option<i64> {
        let found = self.detail(self.op(sample.op))?.other.get(BY_TIME)?;
        found.get(self.keys().name(sample.key))?.as_i64()
    }

    /// The producers' `transaction.timeout.ms`, if recorded.
    pub fn transaction_timeout(&self) -> Option<Duration> {
        let millis = self.config.get(TIMEOUT_MS)?.as_u64()?;
        Some(Duration::from_millis(millis))
    }
}
