//! State shared by all partition actors of a broker.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use broker_meta::handle::MetadataHandle;
use broker_rules::replication::alarm::{AlarmCounts, Limits};
use broker_rules::replication::core::Settings;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::replica::changes::Counters;
use crate::replica::isr_proposals::Queued;
use crate::replica::partition::{Inbox, Message};

/// State shared by all partition actors of a broker.
pub struct Shared {
    /// The settings of every replication core.
    pub settings: Settings,
    /// For proposals to the controller.
    pub meta: MetadataHandle,
    /// The queue of ISR proposals.
    pub(crate) isr_proposals: mpsc::UnboundedSender<Queued>,
    /// The mailboxes that the next tick goes to.
    pub(crate) ticks: mpsc::UnboundedSender<mpsc::WeakUnboundedSender<Message>>,
    /// Counts each partition's views.
    pub(crate) counters: Counters,
    /// The process's start time, and the origin of every core's clock.
    pub started: Instant,
    /// Incremented when a partition starts following a leader, to wake the fetchers.
    pub following: watch::Sender<u64>,
    /// Bytes in mailboxes.
    pub inbox: Arc<Inbox>,
    /// The alarm thresholds.
    pub alarm_limits: Limits,
    /// Counts of fired alarms.
    pub alarms: Arc<AlarmCounts>,
    /// Producers have expired since memory was last returned to the operating system.
    pub has_freed_memory: AtomicBool,
}
