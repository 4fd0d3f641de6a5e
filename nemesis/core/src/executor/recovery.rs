//! Waits until every ISR is complete, which a chain needs at its start.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::effect::Context;
use crate::effect::process::{has_exited, verify_all_responsive};
use crate::roles::ReplicaSet;

/// The cluster has recovered if two looks this far apart show full ISRs. Right after a restart,
/// the metadata may still list a broker on the strength of its previous process.
pub(super) const RECOVERY_POLL: Duration = Duration::from_millis(300);
/// After a wait in vain, the next ones take this fraction of the healing limit. A replica that is
/// stuck would otherwise cost that limit once for each chain.
const LATER_WAITS: u32 = 20;
/// The time between two looks at the brokers' processes.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// The healing limit allows for a slow start. Once all brokers respond, some replica joins an ISR
/// within this time, or the rest are stuck.
const PROGRESS_WITHIN: Duration = Duration::from_secs(30);

/// What the chains of one schedule know of the cluster's recovery.
#[derive(Default)]
pub(super) struct Recovery {
    was_last_wait_in_vain: AtomicBool,
}

impl Recovery {
    /// Returns false if the time is up or the run is ending.
    pub async fn until_isrs_are_complete(&self, context: &Context) -> bool {
        let mut limit = context.cluster.healing_limit();
        if self.was_last_wait_in_vain.load(Ordering::Relaxed) {
            limit = (limit / LATER_WAITS).max(RECOVERY_POLL * 2);
        }
        let is_complete = until_complete(context, Instant::now() + limit).await;
        self.was_last_wait_in_vain
            .store(!is_complete, Ordering::Relaxed);
        is_complete
    }
}

async fn until_complete(context: &Context, deadline: Instant) -> bool {
    let mut halt = context.halt.clone();
    let mut prospect = Prospect::new();
    let mut was_complete = false;
    loop {
        let missing = missing_replicas(context).await;
        let is_complete = missing == Some(0);
        if is_complete && was_complete {
            return true;
        }
        was_complete = is_complete;
        // The healing limit of the reference broker is short already.
        if context.foreign && !is_complete && prospect.is_hopeless(context, missing).await {
            return false;
        }
        let again = Instant::now() + RECOVERY_POLL;
        if again > deadline || !halt.sleep_until(again).await {
            return false;
        }
    }
}

/// The number of replicas that are in no ISR, if a broker has told.
async fn missing_replicas(context: &Context) -> Option<usize> {
    let sets = context.roles.replica_sets().await?;
    let missing = |set: &ReplicaSet| set.replicas.len().saturating_sub(set.in_sync.len());
    (!sets.is_empty()).then(|| sets.iter().map(missing).sum())
}

/// Tells a cluster that is slow to recover from one that will not. Giving up only skips a chain:
/// the run's own wait for recovery decides the verdict.
struct Prospect {
    looked_at: Instant,
    had_exited: bool,
    fewest_missing: usize,
    progressed_at: Instant,
}

impl Prospect {
    fn new() -> Self {
        Self {
            looked_at: Instant::now(),
            had_exited: false,
            fewest_missing: usize::MAX,
            progressed_at: Instant::now(),
        }
    }

    async fn is_hopeless(&mut self, context: &Context, missing: Option<usize>) -> bool {
        if let Some(fewer) = missing.filter(|missing| *missing < self.fewest_missing) {
            self.fewest_missing = fewer;
            self.progressed_at = Instant::now();
        }
        if self.looked_at.elapsed() < LOOK_EVERY {
            return false;
        }
        let responses = verify_all_responsive(context, &context.cluster.nodes()).await;
        let had_exited = self.had_exited;
        self.looked_at = Instant::now();
        self.had_exited = false;
        let Err(failure) = responses else {
            return self.progressed_at.elapsed() >= PROGRESS_WITHIN;
        };
        // A broker that is still starting gets the whole healing limit.
        *self = Self::new();
        self.had_exited = has_exited(context, &failure).await;
        self.had_exited && had_exited
    }
}
