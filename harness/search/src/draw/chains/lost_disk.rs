//! Draws chains in which a broker loses its disk while the other replicas restart. The controller
//! then no longer trusts any of them, and may take the empty log for the last complete one.

use nemesis_core::Trigger::{LastFault, PreviousFault};
use nemesis_core::{FaultKind, Replica, Target};

use super::Chains;
use crate::Step;

impl Chains<'_> {
    pub fn around_lost_disk(&mut self) -> Vec<Step> {
        if !self.facts.can_lose_a_replica() {
            return self.around_replication();
        }
        let followers = [Replica::FirstFollower, Replica::LastFollower];
        let followers = followers.map(|which| Target::Replica { which });
        let mut replicas = vec![self.leader()];
        replicas.extend(followers.into_iter().take(self.facts.replicas as usize - 1));
        let lost = match self.rng.percent(75) {
            true => replicas.remove(0),
            false => replicas.remove(1),
        };
        // The disk goes first, while every broker can still tell that it is not the last copy.
        let Some(new_disk) = self.aimed(FaultKind::NewDisk, &lost) else {
            return Vec::new();
        };
        let mut steps = vec![Step::new(new_disk, self.long_delay_ms()).until(LastFault)];
        for replica in &replicas {
            steps.extend(self.restart(replica));
        }
        steps
    }

    /// Restarts a broker with all its writes.
    fn restart(&mut self, target: &Target) -> Option<Step> {
        let kind = self
            .rng
            .weighted(&[(4, FaultKind::Kill), (1, FaultKind::Stop)]);
        let action = self.aimed(kind, target)?;
        let down_ms = self.short_delay_ms();
        let wait_ms = self.short_delay_ms() / 4;
        Some(Step::new(action, down_ms).when(PreviousFault, wait_ms))
    }
}
