//! Makes followers lag: all of them a little, which widens every race of replication, or one of
//! them far.

use nemesis_core::Trigger::{IsrShrunk, Recovered};
use nemesis_core::{Action, NodeId, Target};

use super::{Chains, collide};
use crate::Step;

/// The range of a standing delay. Followers stay in the ISR, and clients hardly notice.
const LEAST_DELAY_MS: u64 = 10;
const MOST_DELAY_MS: u64 = 120;

impl Chains<'_> {
    /// Delays the replication from every broker until the cluster has recovered from the chain.
    pub fn with_standing_delay(&mut self, steps: Vec<Step>) -> Vec<Step> {
        let delay_ms = self.rng.log_uniform(LEAST_DELAY_MS, MOST_DELAY_MS) as u32;
        let (inbound_ms, outbound_ms) = self.rng.pick(&[(delay_ms, 0), (0, delay_ms)]);
        let delay_of = |node| Action::DelayWatermark {
            target: Target::Node { node },
            inbound_ms,
            outbound_ms,
        };
        let any_delay = delay_of(NodeId(1));
        let has_own_delay = steps.iter().any(|step| collide(&step.action, &any_delay));
        let is_possible = self.capabilities.has_followers() && self.offers(any_delay).is_some();
        if steps.is_empty() || has_own_delay || !is_possible {
            return steps;
        }
        let delays = (1..=self.facts.brokers).map(NodeId).map(delay_of);
        let mut all = Vec::from_iter(delays.map(|delay| Step::new(delay, 1).until(Recovered)));
        all.extend(steps);
        all
    }

    /// A follower is away for several failovers, and the leader changes meanwhile. It then copies
    /// many batches at once, from a log that may have been cleaned or have lost its beginning.
    pub(super) fn far_behind(&mut self) -> Vec<Step> {
        let follower = self.follower();
        let Some(away) = self.stop_replicating(&follower) else {
            return Vec::new();
        };
        // An election trusts the ISR, which may still list a broker that has lost writes.
        let may_elect = !away.kind().loses_unsynced();
        let slowest_ms = self.speed.slowest_ms();
        let away_ms = self.rng.log_uniform(slowest_ms * 2, slowest_ms * 4);
        let mut steps = vec![Step::new(away, away_ms)];
        let wait_ms = self.long_delay_ms();
        let elections = self.burst_of_elections().filter(|_| may_elect);
        steps.extend(elections.map(|elections| elections.when(IsrShrunk, wait_ms)));
        steps
    }
}
