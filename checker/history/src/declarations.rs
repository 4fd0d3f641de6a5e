//! What a user has declared about a cluster, where it differs from Apache Kafka by design.

use serde_json::Value as Json;

use crate::History;

/// The setting that says that any broker serves any partition.
pub const LEADERLESS: &str = "leaderless";
/// The setting with the longest time, in ms, for which an acknowledged record may be invisible.
pub const VISIBILITY_DELAY: &str = "visibility-delay";
/// The setting with the time, in ms, by which a search may find too old a record.
pub const SEARCH_TOLERANCE: &str = "search-tolerance";

impl History {
    /// Whether any broker serves any partition.
    pub fn is_leaderless(&self) -> bool {
        self.config.get(LEADERLESS) == Some(&Json::Bool(true))
    }

    /// Whether the brokers keep all records in a shared store.
    pub fn has_shared_storage(&self) -> bool {
        self.config.get("durability").and_then(Json::as_str) == Some("shared")
    }

    /// The bound of a declared difference, in ms, or 0.
    pub fn declared_ms(&self, setting: &str) -> i64 {
        let bound = self.config.get(setting).and_then(Json::as_f64);
        bound.map_or(0, |milliseconds| milliseconds.max(0.0) as i64)
    }
}
