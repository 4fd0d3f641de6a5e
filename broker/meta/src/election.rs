//! The Raft election timer with pre-vote: this broker starts an election after a randomized timeout
//! without a leader, and only if a majority would vote for it.
//!
//! Pre-vote (Raft thesis 9.6) prevents a partitioned broker from rejoining with a higher term and
//! deposing a healthy leader. openraft 0.9 lacks it, so its own timer is disabled and this one
//! triggers its elections.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use rand::Rng;
use rand_chacha::ChaCha8Rng;

use crate::raft::Core;
use crate::rpc::{Request, Response};

/// Returns a random duration in `from..to`.
fn draw(rng: &mut ChaCha8Rng, (from, to): (Duration, Duration)) -> Duration {
    let spread = to.saturating_sub(from).as_micros();
    let extra = rng.random_range(0..u64::try_from(spread).unwrap_or(u64::MAX).max(1));
    from + Duration::from_micros(extra)
}

/// Starts an election whenever the election timeout expires. Runs until it is dropped.
pub async fn run(core: Arc<Core>, mut rng: ChaCha8Rng, started: Arc<AtomicU64>) {
    let (least, most) = core.config.raft_election_timeout;
    let heartbeat = core.config.raft_heartbeat_interval;
    let alone = core.peers.majority() == 1;
    // A restarted broker knows no leader yet, and a pre-vote is harmless, so start one early.
    let mut timeout = if alone {
        Duration::ZERO
    } else {
        draw(&mut rng, (heartbeat * 2, least.max(heartbeat * 3)))
    };
    let mut since = core.now();
    loop {
        let deadline = since.max(core.last_contact().unwrap_or_default()) + timeout;
        let now = core.now();
        if now < deadline {
            let ended = tokio::time::timeout(deadline - now, core.leader_ended.notified());
            if ended.await.is_ok() {
                // The leader will not be heard again, so wait only for the other voters' leases.
                since = Duration::ZERO;
                timeout = least + draw(&mut rng, (heartbeat / 8, heartbeat));
            }
            continue;
        }
        since = now;
        let may_campaign = core.recovery_state().may_elect(core.store.last_log_id());
        if core.leads() || !is_voter(&core) || !may_campaign {
            timeout = if alone {
                heartbeat
            } else {
                draw(&mut rng, (least, most))
            };
        } else if alone || would_win(&core).await {
            tracing::info!(broker = %core.config.id, "stands for the metadata leadership");
            started.fetch_add(1, Ordering::Relaxed);
            if core.raft.trigger().elect().await.is_err() {
                return;
            }
            // Allow time to persist the votes. Retry a split vote after a randomized timeout.
            since = core.now();
            timeout = draw(&mut rng, (least / 2, least));
        } else {
            since = core.now();
            timeout = draw(&mut rng, (heartbeat, heartbeat * 2));
        }
    }
}

/// Whether the group has been formed with this broker as a voter.
fn is_voter(core: &Core) -> bool {
    let metrics = core.metrics.borrow();
    let voters = metrics.membership_config.membership();
    let is_me = |node: u64| metrics.id == node;
    voters.voter_ids().any(is_me)
}

/// Sends a pre-vote to all peers concurrently. Returns true as soon as a majority grants it.
async fn would_win(core: &Core) -> bool {
    let last_log_id = core.store.last_log_id();
    let timeout = core.lease() / 2;
    let query = |peer: &Arc<crate::raft_net::Peer>| {
        let peer = peer.clone();
        async move {
            let request = Request::PreVote { last_log_id };
            let response = peer.call(request, timeout).await;
            matches!(response, Ok(Response::PreVote { granted: true }))
        }
    };
    let mut responses: FuturesUnordered<_> = core.peers.iter().map(query).collect();
    let mut granted = 1;
    while granted < core.peers.majority() {
        match responses.next().await {
            Some(true) => granted += 1,
            Some(false) => {}
            None => return false,
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn draws_stay_within_their_bounds() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let bounds = (Duration::from_millis(10), Duration::from_millis(20));
        let draws: Vec<_> = (0..1000).map(|_| draw(&mut rng, bounds)).collect();
        assert!(draws.iter().all(|d| (bounds.0..bounds.1).contains(d)));
        assert!(draws.iter().any(|d| *d > Duration::from_millis(18)));
        let none = (bounds.0, bounds.0);
        assert_eq!(draw(&mut rng, none), bounds.0);
    }
}
