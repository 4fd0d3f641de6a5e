//! The times of fetches that only repeat the last one, for which an idle actor is not woken.
//!
//! They still count for R8, so the actor reads them before its log can grow.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_base::types::BrokerId;
use tokio::time::Instant;

/// When each follower last repeated its fetch at the log end offset, in one leader epoch.
pub(crate) struct RepeatedFetches {
    /// The origin of the core's clock.
    started: Instant,
    /// In microseconds; 0 if the actor has read it.
    times: Vec<(BrokerId, AtomicU64)>,
}

impl RepeatedFetches {
    pub fn new(started: Instant, followers: impl Iterator<Item = BrokerId>) -> Self {
        let times = followers.map(|id| (id, AtomicU64::new(0))).collect();
        Self { started, times }
    }

    pub fn note(&self, follower: BrokerId, at: Instant) {
        let micros = at.saturating_duration_since(self.started).as_micros();
        if let Some((_, time)) = self.times.iter().find(|(id, _)| *id == follower) {
            time.fetch_max(u64::try_from(micros).unwrap_or(0), Ordering::Relaxed);
        }
    }

    /// The times that were noted since the last call.
    pub fn take(&self) -> impl Iterator<Item = (BrokerId, Duration)> {
        let times = self.times.iter();
        let times = times.map(|(id, time)| (*id, time.swap(0, Ordering::Relaxed)));
        times
            .filter(|(_, micros)| *micros > 0)
            .map(|(id, micros)| (id, Duration::from_micros(micros)))
    }
}
