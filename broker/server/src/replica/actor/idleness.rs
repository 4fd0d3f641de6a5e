//! What lets an idle partition's actor sleep: it asks for ticks only while one can have an effect,
//! and learns of repeated fetches afterwards.

use std::sync::Arc;

use super::Actor;
use crate::replica::repeated_fetches::RepeatedFetches;

impl Actor {
    /// Forgets the repeated fetches of the previous leader epoch.
    pub(super) fn reset_repeated_fetches(&mut self) {
        self.repeated = self.core.as_leader().map(|leader| {
            let followers = leader.progress().keys().copied();
            Arc::new(RepeatedFetches::new(self.shared.started, followers))
        });
    }

    /// R4: passes the repeated fetches to the core. Must precede any growth of the log.
    pub(super) fn record_repeated_fetches(&mut self) {
        for (follower, at) in self.repeated.iter().flat_map(|repeated| repeated.take()) {
            self.core.fetch_repeated(follower, &self.log, at);
        }
    }

    /// Asks for the next tick, if it can have an effect.
    pub(super) fn request_tick(&mut self) {
        if !self.awaits_tick && self.needs_tick() {
            self.awaits_tick = true;
            // The queue closes only when the incarnation ends.
            let _ = self.shared.ticks.send(self.own_mailbox.clone());
        }
    }

    fn needs_tick(&self) -> bool {
        if self.recovery.is_some() || self.core.is_recovering() || self.is_impaired() {
            return true;
        }
        let leader = self.core.as_leader();
        // Without followers there is no lag to check and nothing to propose.
        let Some(leader) = leader.filter(|leader| !leader.progress().is_empty()) else {
            return false;
        };
        self.changed_since_tick
            || !leader.is_steady(&self.log)
            || !self.produces.is_empty()
            // Some seeded bugs show only in a view that is published later.
            || !self.bugs().is_empty()
    }
}
