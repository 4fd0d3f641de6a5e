//! Unclean recovery before metadata format 6, which a cluster has until every broker is upgraded.
//!
//! The controller then elects the last known leader. Before it serves, it compares its log with the
//! positions in the others' fetch requests, and hands the partition over to a longer log. It does
//! not know which of them were in sync, so it cannot always rank them.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::controller::election::follows_kip_966;
use broker_base::types::{BrokerEpoch, BrokerId, LeaderEpoch};

use crate::replication::cluster::PartitionMeta;
use crate::replication::leader::FollowerFetch;
use crate::replication::log_facts::LogFacts;
use crate::replication::settings::Settings;

/// The state of a leader that has not begun to serve its leader epoch.
#[derive(Clone, Debug)]
pub struct UncleanRecovery {
    meta: PartitionMeta,
    /// When it stops waiting for replicas that do not fetch.
    deadline: Duration,
    fetches: BTreeMap<BrokerId, FollowerFetch>,
}

/// What the elected replica does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryStep {
    /// A replica has not fetched yet.
    Wait,
    /// Adds this replica, whose log is longer, to the ISR.
    Expand(BrokerId, BrokerEpoch),
    /// Resigns, which elects the replica that it added.
    Resign,
    /// Begins to serve.
    Lead,
}

impl UncleanRecovery {
    /// Begins a recovery if `meta` elects this replica as the last known leader. Call it only for a
    /// replica that has not been in sync since its unclean restart.
    pub fn begin(settings: &Settings, meta: &PartitionMeta, now: Duration) -> Option<Self> {
        let is_needed = meta.leader == Some(settings.me)
            && meta.isr.len() == 1
            && meta.last_known_elr.is_empty()
            && meta.leader_epoch > LeaderEpoch(0)
            // A minimum of 1 asks for availability, and promises nothing after a power loss.
            && meta.min_isr > 1
            && follows_kip_966(settings.bugs);
        is_needed.then(|| Self {
            meta: meta.clone(),
            deadline: now + settings.lag_time_max,
            fetches: BTreeMap::new(),
        })
    }

    /// The latest metadata, which the core has not seen.
    pub fn meta(&self) -> &PartitionMeta {
        &self.meta
    }

    /// Continues with newer metadata, unless that ends the leader epoch.
    pub fn adopt(self, meta: &PartitionMeta) -> Option<Self> {
        (meta.leader_epoch == self.meta.leader_epoch).then(|| Self {
            meta: meta.clone(),
            ..self
        })
    }

    /// Records a follower's position. Only in this leader epoch is its log certain not to change.
    pub fn record(&mut self, fetch: &FollowerFetch) {
        if fetch.leader_epoch == self.meta.leader_epoch {
            self.fetches.insert(fetch.replica, *fetch);
        }
    }

    /// Decides the next step.
    pub fn step(&self, log: &impl LogFacts, now: Duration) -> RecoveryStep {
        if self.meta.isr.len() > 1 {
            return RecoveryStep::Resign;
        }
        let is_current = |fetch: &&FollowerFetch| {
            let peer = self.meta.peers.get(&fetch.replica);
            peer.is_some_and(|it| it.eligible && it.broker_epoch == fetch.broker_epoch)
        };
        // A log whose records were all deleted has an end offset, but no epoch.
        let comparable = |fetch: &FollowerFetch| FollowerFetch {
            last_epoch: fetch.last_epoch.or(log.last_epoch()),
            ..*fetch
        };
        let fetches = Vec::from_iter(self.fetches.values().filter(is_current).map(comparable));
        let missing = (self.meta.replicas.len() - 1).saturating_sub(fetches.len());
        if missing > 0 && now < self.deadline {
            return RecoveryStep::Wait;
        }
        let agreeing = fetches
            .iter()
            .filter(|it| it.last_epoch <= log.last_epoch());
        let may_have_committed = 1 + missing + agreeing.count() >= self.meta.min_isr;
        let position = |fetch: &FollowerFetch| (fetch.last_epoch, fetch.offset);
        let longest = (fetches.into_iter())
            .filter(|it| position(it) > (log.last_epoch(), log.log_end()))
            .filter(|it| it.offset > log.log_start())
            // A deposed leader can have a higher epoch and yet lack records, which this replica
            // committed later without writing any of its own. Mere crashes must never lose those.
            .filter(|it| self.extends(it, log) || !may_have_committed)
            .max_by_key(position);
        longest.map_or(RecoveryStep::Lead, |it| {
            RecoveryStep::Expand(it.replica, it.broker_epoch)
        })
    }

    /// Whether a longer log is certain to contain every record of this one.
    fn extends(&self, fetch: &FollowerFetch, log: &impl LogFacts) -> bool {
        // One leader epoch without a leader lies between this replica's last two.
        let last_led = LeaderEpoch(self.meta.leader_epoch.get() - 2);
        log.last_epoch().is_none() || [log.last_epoch(), Some(last_led)].contains(&fetch.last_epoch)
    }
}

#[cfg(test)]
#[path = "during_upgrade_test.rs"]
mod tests;
