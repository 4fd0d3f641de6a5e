//! What a client records about the requests behind an operation: who responded, what it
//! retried, and whether it reset its position.

use crate::{History, KeyId, Op};

/// The field of a `send` with the broker that acknowledged all its messages, by key.
pub const ACKNOWLEDGED_BY: &str = "acknowledged-by";
/// The field of a `poll` or `txn` with the leader that returned all its records, by key.
pub const SERVED_BY: &str = "served-by";
/// The field of a `send` with the keys for which the client may have repeated a request.
pub const RETRIED: &str = "retried";
/// The field of a `poll` or `txn` that says that the consumer has passed offsets without fetching
/// them, since its previous poll.
pub const RESET: &str = "reset";
/// The field of an `assign` or `subscribe` with what the consumer does when its offset is out of
/// range.
pub const AUTO_OFFSET_RESET: &str = "auto-offset-reset";
/// The field of an `assign` or `subscribe` that promises [`RESET`] wherever it applies.
pub const RECORDS_RESETS: &str = "records-resets";

impl History {
    /// The broker that acknowledged a send's messages of one key, if that is recorded.
    pub fn acknowledged_by(&self, send: &Op, key: KeyId) -> Option<i64> {
        self.responder(send, ACKNOWLEDGED_BY, key)
    }

    /// The leader that returned a poll's records of one key, if that is recorded. A consumer with a
    /// rack may have fetched from a follower (KIP-392), and its client does not tell.
    pub fn served_by(&self, poll: &Op, key: KeyId) -> Option<i64> {
        let broker = self.responder(poll, SERVED_BY, key)?;
        (!self.may_poll_followers()).then_some(broker)
    }

    /// Whether consumers have a `client.rack`, so that any replica may serve them.
    pub fn may_poll_followers(&self) -> bool {
        let client_config = self.config.get("client-config");
        client_config.is_some_and(|config| config.get("client.rack").is_some())
    }

    /// Whether a send may have repeated a request for one key; `None` if its client does not tell.
    pub fn was_retried(&self, send: &Op, key: KeyId) -> Option<bool> {
        let keys = self.detail(send)?.other.get(RETRIED)?.as_array()?;
        let name = self.keys().name(key);
        let is_named = |entry: &serde_json::Value| match entry.as_str() {
            Some(text) => text == name,
            None => name.parse().ok() == entry.as_i64(),
        };
        Some(keys.iter().any(is_named))
    }

    fn responder(&self, op: &Op, field: &str, key: KeyId) -> Option<i64> {
        let by_key = self.detail(op)?.other.get(field)?;
        let broker = by_key.get(self.keys().name(key))?.as_i64()?;
        (broker >= 0 && !self.is_leaderless()).then_some(broker)
    }
}
