//! The broker-level settings of a replica.

use std::time::Duration;

use broker_base::seeded_bug::BugSet;
use broker_base::types::{BrokerEpoch, BrokerId, Durability};

/// Settings that are fixed for the lifetime of the broker process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// This broker.
    pub me: BrokerId,
    /// This broker's epoch.
    pub broker_epoch: BrokerEpoch,
    /// When a record counts as held.
    pub durability: Durability,
    /// How long a follower may be behind before it leaves the ISR.
    pub lag_time_max: Duration,
    /// Enabled seeded bugs.
    pub bugs: BugSet,
}
