//! What a benchmark stores as `bench.json`.

use super::load::Measured;
use super::{failover, groups};

/// Everything that was measured of one kind of cluster; of our own, each case has a new one.
#[derive(Debug, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Results {
    /// When it was begun, UTC.
    pub started: String,
    /// `fsync`, `replicated`, or nothing known.
    pub durability: Option<String>,
    /// The runtime, or the address of somebody else's cluster.
    pub cluster: String,
    /// Replicas of each partition: three, or as many as there are brokers.
    pub replication_factor: i16,
    /// Which program ran, as in `run.json`, where it is our own broker.
    pub broker: Option<serde_json::Value>,
    /// The machine.
    pub machine: serde_json::Value,
    /// Each case with what came of it.
    pub cases: Vec<Measured>,
    /// Each case for a coordinator of groups.
    pub groups: Vec<groups::Timed>,
    /// Each death with how long it was felt.
    pub failovers: Vec<failover::Failover>,
}
