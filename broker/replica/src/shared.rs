//! What the actors of all partitions of one broker share.

use std::sync::Arc;

use broker_meta::handle::MetadataHandle;
use broker_replication::alarm::{AlarmCounts, Limits};
use broker_replication::core::Settings;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::partition::Inbox;

/// What all partitions of a broker share.
pub struct Shared {
    /// The unchanging part of every core.
    pub settings: Settings,
    /// Where proposals go.
    pub meta: MetadataHandle,
    /// When the process began: the zero of every core's clock.
    pub started: Instant,
    /// Bumped when a partition begins to follow somebody: fetchers look for work.
    pub following: watch::Sender<u64>,
    /// Bytes in mailboxes.
    pub inbox: Arc<Inbox>,
    /// When to raise an alarm.
    pub alarm_limits: Limits,
    /// Alarms that were raised.
    pub alarms: Arc<AlarmCounts>,
}
