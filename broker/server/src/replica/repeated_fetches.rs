//! The times of fetches that only repeat the last one, for which an idle actor is not woken.
//!
//! They still count for R8, so the actor reads them before its log can grow.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_base::types::BrokerId;
use tokio::time::Instant;

/// When one follower last repeated its fetch at the log end offset, in one leader epoch.
#[derive(Clone)]
pub struct RepeatedFetch {
    /// The origin of the core's clock.
    started: Instant,
    /// 0 once the actor has read it.
    micros: Arc<AtomicU64>,
}

impl RepeatedFetch {
    /// Records that the follower repeated its fetch at `now`.
    pub fn note(&self, now: Instant) {
        let micros = now.saturating_duration_since(self.started).as_micros();
        let micros = u64::try_from(micros).unwrap_or(0);
        self.micros.store(micros, Ordering::Relaxed);
    }
}

/// The [`RepeatedFetch`] of each follower.
pub(crate) struct RepeatedFetches(Vec<(BrokerId, RepeatedFetch)>);

impl RepeatedFetches {
    pub fn new(started: Instant, followers: impl Iterator<Item = BrokerId>) -> Self {
        let never = |id| {
            let micros = Arc::default();
            (id, RepeatedFetch { started, micros })
        };
        Self(followers.map(never).collect())
    }

    pub fn of(&self, follower: BrokerId) -> Option<&RepeatedFetch> {
        Some(&self.0.iter().find(|(id, _)| *id == follower)?.1)
    }

    /// The times that were noted since the last call.
    pub fn take(&self) -> impl Iterator<Item = (BrokerId, Duration)> {
        self.0.iter().filter_map(|(id, repeated)| {
            let micros = repeated.micros.swap(0, Ordering::Relaxed);
            (micros > 0).then(|| (*id, Duration::from_micros(micros)))
        })
    }
}
