//! The format of `bench.json`.

use super::load::Measured;
use super::{failover, floor, groups};

/// What `bench.json` holds: all results for one cluster configuration, whose cases run one after
/// the other.
#[derive(Debug, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Report {
    /// In UTC.
    pub started: String,
    /// `fsync` or `replicated`; `None` if unknown.
    pub durability: Option<String>,
    /// The runtime, or the address of an external cluster.
    pub cluster: String,
    /// Three, or the number of brokers if that is lower.
    pub replication_factor: i16,
    /// The binary that ran, as in `run.json`; only for the reference broker.
    pub broker: Option<serde_json::Value>,
    pub machine: serde_json::Value,
    pub cases: Vec<Measured>,
    pub groups: Vec<groups::Timed>,
    pub failovers: Vec<failover::Failover>,
    pub transactions: Vec<groups::Timed>,
    /// The plain relay, measured beside the idle reference broker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub floor: Option<floor::Floor>,
    /// The disk alone, right after each case with fsync at a fixed rate.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub disk: Vec<groups::Timed>,
}
