//! Waits until every ISR is complete, which a chain needs at its start.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::effect::process::has_any_exited;
use crate::effect::{Context, EXITED_FOR};

/// The cluster has recovered if two looks this far apart show full ISRs. Right after a restart,
/// the metadata may still list a broker on the strength of its previous process.
pub(super) const RECOVERY_POLL: Duration = Duration::from_millis(300);
/// After a wait in vain, the next ones take this fraction of the healing limit. A replica that is
/// stuck would otherwise cost that limit once for each chain.
const LATER_WAITS: u32 = 20;

/// What the chains of one schedule know of the cluster's recovery.
#[derive(Default)]
pub(super) struct Recovery {
    /// The longest wait, if it is to be shorter than the cluster's healing limit.
    longest_wait: Option<Duration>,
    was_last_wait_in_vain: AtomicBool,
}

impl Recovery {
    pub fn new(longest_wait: Option<Duration>) -> Self {
        Self {
            longest_wait,
            ..Self::default()
        }
    }

    /// Returns false if the time is up or the run is ending.
    pub(crate) async fn until_isrs_are_complete(&self, context: &Context) -> bool {
        let healing_limit = context.cluster.healing_limit();
        let mut limit = healing_limit.min(self.longest_wait.unwrap_or(Duration::MAX));
        if self.was_last_wait_in_vain.load(Ordering::Relaxed) {
            limit = (limit / LATER_WAITS).max(RECOVERY_POLL * 2);
        }
        let is_complete = until_complete(context, Instant::now() + limit).await;
        self.was_last_wait_in_vain
            .store(!is_complete, Ordering::Relaxed);
        is_complete
    }
}

/// A follower that is slow cannot be told from one that is stuck, so only a broker that has exited
/// ends the wait early.
async fn until_complete(context: &Context, deadline: Instant) -> bool {
    let mut halt = context.halt.clone();
    let mut was_complete = false;
    let mut looked_for_exits_at = Instant::now();
    let mut had_exited = false;
    loop {
        let sets = context.roles.replica_sets().await;
        let mut sets = sets.iter().flatten().peekable();
        let is_complete =
            sets.peek().is_some() && sets.all(|set| set.in_sync.len() >= set.replicas.len());
        if is_complete && was_complete {
            return true;
        }
        was_complete = is_complete;

        // The healing limit of the reference broker is short already.
        if context.foreign && looked_for_exits_at.elapsed() >= EXITED_FOR {
            let has_exited = has_any_exited(context).await;
            if has_exited && had_exited {
                return false;
            }
            had_exited = has_exited;
            looked_for_exits_at = Instant::now();
        }

        let again = Instant::now() + RECOVERY_POLL;
        if again > deadline || !halt.sleep_until(again).await {
            return false;
        }
    }
}
