//! Draws long outages: one that the cluster must ride out, or one that outlasts clients' timeouts.

use nemesis_core::Trigger::LastFault;
use nemesis_core::wire::{InjectedError, Request};
use nemesis_core::{Action, FaultKind, NodeId, Target, WireFault};
use rand::Rng as _;

use super::Chains;
use crate::Step;

/// The request and session timeouts that a library gets from the harness are below this.
const SHORT_TIMEOUTS_MS: u64 = 8_000;
/// A library may ignore those settings, and it notices an expired timeout only now and then.
const MOST_EXCESS_MS: u64 = 15_000;
/// The share of the outages that outlast the delivery timeout too.
const BEYOND_DELIVERY_PERCENT: u32 = 35;

impl Chains<'_> {
    /// One broker is away for a long time.
    pub fn outage(&mut self, for_ms: u64) -> Vec<Step> {
        let leader = self.leader();
        let follower = self.follower();
        let cut = self.usually(60, self.cut_replication(&follower));
        let cut = cut.filter(|_| self.capabilities.has_followers());
        let target = self.rng.pick(&[leader, follower]);
        let action = cut.or_else(|| self.aimed(FaultKind::Kill, &target));
        Vec::from_iter(action.map(|it| Step::new(it, for_ms)))
    }

    /// A partition has no leader, no broker responds, or else every write is refused, until
    /// timeouts of the clients have expired.
    pub fn outage_beyond_timeouts(&mut self) -> Vec<Step> {
        let timeout_ms = match self.rng.percent(BEYOND_DELIVERY_PERCENT) {
            true => self.facts.delivery_timeout_ms.max(SHORT_TIMEOUTS_MS),
            false => SHORT_TIMEOUTS_MS,
        };
        let excess_ms = self.rng.0.random_range(0..=MOST_EXCESS_MS);
        // Some timeouts begin only when the cluster has noticed the outage.
        let for_ms = timeout_ms + self.speed.failover_ms + excess_ms;
        if self.facts.replicas > 1 && self.offered.contains(&FaultKind::Pause) {
            return pause_of_all_brokers(self.facts.brokers, for_ms);
        }
        let leader = self.leader();
        // A client waits for a paused leader before it learns that the partition has none.
        let shutdown = self.aimed(FaultKind::Stop, &leader);
        let stop = shutdown.or_else(|| self.stop(&leader));
        let refusal = self.offers(refusal_of(Request::Produce));
        let action = match self.facts.replicas {
            1 => stop.or(refusal),
            // A successor would end the outage within seconds.
            _ => refusal.or(stop),
        };
        Vec::from_iter(action.map(|action| Step::new(action, for_ms)))
    }
}

/// Unlike a kill of all brokers, this puts no record at risk, whatever the cluster promises.
pub fn pause_of_all_brokers(brokers: u32, for_ms: u64) -> Vec<Step> {
    let pause = |node| {
        let target = Target::Node { node };
        Step::new(Action::Pause { target }, for_ms).until(LastFault)
    };
    (1..=brokers).map(NodeId).map(pause).collect()
}

/// Makes every request of this type fail.
pub fn refusal_of(request: Request) -> Action {
    let wire = WireFault::ErrorCode {
        request,
        percent: 100,
        partition: None,
        error: InjectedError::NotLeader,
    };
    Action::Wire { target: None, wire }
}
