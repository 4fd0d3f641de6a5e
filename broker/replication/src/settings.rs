//! What a replica knows of its broker.

use std::time::Duration;

use broker_base::seeded_bug::BugSet;
use broker_base::types::{BrokerEpoch, BrokerId, Durability};

/// What does not change while a broker's process lives.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// This broker.
    pub me: BrokerId,
    /// Its incarnation.
    pub broker_epoch: BrokerEpoch,
    /// When a record counts as held.
    pub durability: Durability,
    /// How long a follower may be behind before it leaves the ISR.
    pub lag_time_max: Duration,
    /// Rules that are switched off.
    pub bugs: BugSet,
}
