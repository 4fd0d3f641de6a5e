//! Draws chains in which a broker loses its disk while the other replicas restart. The controller
//! then no longer trusts any of them, and may take the empty log for the last complete one.
//! With shared storage, any number of brokers lose theirs.

use nemesis_core::Trigger::{Acknowledgement, LastFault, PreviousFault};
use nemesis_core::{FaultKind, Listener, NodeId, Replica, Shape, Target};

use super::Chains;
use crate::Step;

impl Chains<'_> {
    pub fn around_lost_disk(&mut self) -> Vec<Step> {
        if !self.facts.can_lose_a_replica() {
            return self.around_replication();
        }
        if self.facts.has_shared_storage {
            return self.wiped_disks();
        }
        let followers = [Replica::FirstFollower, Replica::LastFollower];
        let followers = followers.map(|which| Target::Replica { which });
        let mut replicas = vec![self.leader()];
        replicas.extend(followers.into_iter().take(self.facts.replicas as usize - 1));
        let lost = match self.rng.percent(75) {
            true => replicas.remove(0),
            false => replicas.remove(1),
        };
        // The disk goes at once, while every broker can still tell that it is not the last copy.
        let Some(new_disk) = self.aimed(FaultKind::NewDisk, &lost) else {
            return Vec::new();
        };
        let away_ms = self.long_delay_ms() + self.speed.failover_ms / 2;
        let mut steps = Vec::new();
        if self.rng.percent(70) {
            // A machine that is gone refuses no connection, so the controller notices it late.
            let target = lost.clone();
            let silence = self.cut(Shape::Isolate { target }, &[Listener::Controller], &[]);
            steps.extend(silence.map(|cut| Step::new(cut, away_ms).until(LastFault)));
        }
        steps.push(Step::new(new_disk, away_ms).until(LastFault));
        for replica in &replicas {
            steps.extend(self.restart(replica));
        }
        steps
    }

    /// Wipes the disks of some brokers, or of all, right after an acknowledgement. None of them is
    /// back before the last has gone.
    fn wiped_disks(&mut self) -> Vec<Step> {
        let mut nodes = Vec::from_iter((1..=self.facts.brokers).map(NodeId));
        if self.rng.percent(50) {
            nodes = self.rng.some(&nodes, 1..=nodes.len());
        }
        let away_ms = self.long_delay_ms();
        let mut steps = Vec::new();
        for node in nodes {
            let when = match steps.is_empty() {
                true => Acknowledgement,
                false => PreviousFault,
            };
            let wipe = self.aimed(FaultKind::NewDisk, &Target::Node { node });
            steps.extend(wipe.map(|wipe| Step::new(wipe, away_ms).when(when, 0).until(LastFault)));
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
