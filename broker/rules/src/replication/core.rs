//! The state machine of one partition replica: leader or follower, according to the latest metadata
//! image.
//!
//! All replication decisions are made here. A shell feeds it events (images, appends, fsyncs,
//! fetches, responses, time) and executes the effects it returns. The model does the same, with a
//! list as the log.

use std::time::Duration;

use broker_base::seeded_bug::SeededBug;
use broker_base::types::{Acks, BrokerId, LeaderEpoch, Offset, PartitionEpoch};

use crate::replication::cluster::PartitionMeta;
pub use crate::replication::effect::Effect;
use crate::replication::follower::{FetchAnswer, FetchPosition, FollowStep, Follower};
use crate::replication::isr::{AlterReply, Proposal};
use crate::replication::leader::{
    AppendRefusal, Completion, FetchOutcome, FetchRefusal, FollowerFetch, Leader,
};
use crate::replication::log_facts::LogFacts;
pub use crate::replication::settings::Settings;
use crate::replication::unclean_recovery::Recovery;
use crate::replication::watermark::FollowerHw;

/// Leader or follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// This replica is the leader.
    Leader(Leader),
    /// Another replica is the leader, or there is none.
    Follower(Follower),
}

/// One replica of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ReplicaCore {
    settings: Settings,
    role: Role,
    recovery: Option<Box<Recovery>>,
}

impl ReplicaCore {
    /// Creates a replica at startup: a follower with no leader until it receives an image.
    pub fn new(settings: Settings, checkpoint_hw: Offset, log: &impl LogFacts) -> Self {
        let hw = FollowerHw::recovered(checkpoint_hw, log.log_start(), log.held_end());
        let role = Role::Follower(Follower::begin(
            LeaderEpoch(-1),
            PartitionEpoch(-1),
            None,
            hw,
        ));
        Self {
            settings,
            role,
            recovery: None,
        }
    }

    /// The replica's fixed settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Leader or follower.
    pub fn role(&self) -> &Role {
        &self.role
    }

    /// The leader state, if this replica is the leader.
    pub fn as_leader(&self) -> Option<&Leader> {
        match &self.role {
            Role::Leader(leader) => Some(leader),
            Role::Follower(_) => None,
        }
    }

    /// The current leader epoch.
    pub fn epoch(&self) -> LeaderEpoch {
        match &self.role {
            Role::Leader(leader) => leader.epoch(),
            Role::Follower(follower) => follower.epoch(),
        }
    }

    /// The latest partition epoch that this replica knows.
    pub fn partition_epoch(&self) -> PartitionEpoch {
        match &self.role {
            Role::Leader(leader) => leader.isr().partition_epoch(),
            Role::Follower(follower) => follower.partition_epoch(),
        }
    }

    /// The leader, as far as this replica knows.
    pub fn leader_id(&self) -> Option<BrokerId> {
        match &self.role {
            Role::Leader(_) => Some(self.settings.me),
            Role::Follower(follower) => follower.leader(),
        }
    }

    /// The high watermark as this replica knows it.
    pub fn hw(&self) -> Offset {
        match &self.role {
            Role::Leader(leader) => leader.hw().get(),
            Role::Follower(follower) => follower.hw().get(),
        }
    }

    /// Applies a newer metadata image. Images must arrive in order.
    ///
    /// An image that does not contain this incarnation is ignored: a broker leads only in an epoch
    /// that was granted after its current registration.
    pub fn adopt(
        &mut self,
        meta: &PartitionMeta,
        log: &impl LogFacts,
        now: Duration,
    ) -> Vec<Effect> {
        let me = meta.peers.get(&self.settings.me);
        let knows_me = me.is_some_and(|peer| peer.broker_epoch == self.settings.broker_epoch);
        if !knows_me || meta.partition_epoch < self.partition_epoch() {
            return Vec::new();
        }
        let deadline = now + self.settings.lag_time_max;
        self.recovery = Recovery::of(self.recovery.take(), meta, deadline);
        if meta.leader_epoch > self.epoch() {
            return self.begin_epoch(meta, log, now);
        }
        match &mut self.role {
            Role::Leader(leader) => leader.adopt(&self.settings, meta, log, now),
            Role::Follower(follower) => {
                follower.adopt(meta.partition_epoch);
                Vec::new()
            }
        }
    }

    /// Whether the partition is offline until its logs are compared. That needs ticks.
    pub fn is_recovering(&self) -> bool {
        self.recovery.is_some()
    }

    fn recover(&mut self, log: &impl LogFacts, now: Duration) -> Vec<Effect> {
        let recovery = self.recovery.as_mut();
        Vec::from_iter(recovery.and_then(|it| it.propose(&self.settings, log, now)))
    }

    fn begin_epoch(
        &mut self,
        meta: &PartitionMeta,
        log: &impl LogFacts,
        now: Duration,
    ) -> Vec<Effect> {
        let mut effects = Vec::new();
        let local = match &self.role {
            Role::Leader(leader) => {
                if !self.waiters_outlive() {
                    effects.push(Effect::LeadershipEnded(leader.epoch()));
                }
                FollowerHw::deposed(leader.hw())
            }
            Role::Follower(follower) => follower.hw(),
        };
        effects.push(Effect::EpochBegan(meta.leader_epoch));
        if meta.leader == Some(self.settings.me) {
            let stale = self.settings.bugs.has(SeededBug::HwFromMetadata);
            let cut = (stale && local.get() < log.log_end()).then_some(local.get());
            let log_end = cut.unwrap_or(log.log_end());
            let mut leader = Leader::begin(&self.settings, meta, local, log_end, now);
            match cut {
                Some(to) => effects.push(Effect::Truncate(to)),
                None => effects.extend(leader.log_grew(&self.settings, log, now)),
            }
            self.role = Role::Leader(leader);
        } else {
            let follower =
                Follower::begin(meta.leader_epoch, meta.partition_epoch, meta.leader, local);
            let cut = follower.truncation_at_begin(&self.settings, log);
            effects.extend(cut.map(Effect::Truncate));
            self.role = Role::Follower(follower);
        }
        effects
    }

    /// R1: checks that a batch may be appended, and returns the leader epoch to stamp it with.
    ///
    /// # Errors
    /// This replica is not the leader, or too few replicas are in sync for acks=all.
    pub fn admit(&self, acks: Acks) -> Result<LeaderEpoch, AppendRefusal> {
        let leader = self.as_leader().ok_or(AppendRefusal::NotLeader)?;
        leader.admit(&self.settings, acks)
    }

    /// Whether records up to `last` (inclusive), appended in leader epoch `epoch`, may be
    /// acknowledged; `None` if that epoch has ended.
    pub fn completion(
        &self,
        epoch: LeaderEpoch,
        acks: Acks,
        last: Offset,
        log: &impl LogFacts,
    ) -> Option<Completion> {
        if self.waiters_outlive() && epoch != self.epoch() {
            let done = self.hw() > last;
            return Some(if done {
                Completion::Done
            } else {
                Completion::Wait
            });
        }
        let leader = self.as_leader().filter(|leader| leader.epoch() == epoch)?;
        Some(leader.completion(&self.settings, acks, last, log))
    }

    /// M53: waiting requests belong to the partition instead of to a leader epoch.
    fn waiters_outlive(&self) -> bool {
        self.settings.bugs.has(SeededBug::WaitersOutliveEpoch)
    }

    /// Handles growth of the local log, or of its durable part.
    pub fn log_grew(&mut self, log: &impl LogFacts, now: Duration) -> Vec<Effect> {
        match &mut self.role {
            Role::Leader(leader) => leader.log_grew(&self.settings, log, now),
            Role::Follower(_) => Vec::new(),
        }
    }

    /// R2 to R5: handles a follower's fetch.
    pub fn fetch(
        &mut self,
        fetch: &FollowerFetch,
        log: &impl LogFacts,
        now: Duration,
    ) -> (FetchOutcome, Vec<Effect>) {
        match &mut self.role {
            Role::Leader(leader) => leader.fetch(&self.settings, fetch, log, now),
            Role::Follower(follower) => {
                let refusal = match fetch.leader_epoch.cmp(&follower.epoch()) {
                    std::cmp::Ordering::Less => FetchRefusal::FencedEpoch,
                    std::cmp::Ordering::Equal => FetchRefusal::NotLeader,
                    std::cmp::Ordering::Greater => FetchRefusal::UnknownEpoch,
                };
                if let Some(recovery) = &mut self.recovery {
                    recovery.record(fetch);
                }
                (FetchOutcome::Refused(refusal), self.recover(log, now))
            }
        }
    }

    /// R4: records that `follower` repeated its last fetch at the earlier time `at`. Ignored unless
    /// that fetch is at the log end offset, so it has no effects.
    pub fn fetch_repeated(&mut self, follower: BrokerId, log: &impl LogFacts, at: Duration) {
        if let Role::Leader(leader) = &mut self.role {
            leader.fetch_repeated(follower, log.log_end(), at);
        }
    }

    /// R9: handles the outcome of `proposal`.
    pub fn alter_reply(
        &mut self,
        proposal: &Proposal,
        reply: &AlterReply,
        log: &impl LogFacts,
        now: Duration,
    ) -> Vec<Effect> {
        if let Some(recovery) = &mut self.recovery {
            recovery.alter_reply(proposal, reply);
        }
        match &mut self.role {
            Role::Leader(leader) if leader.epoch() == proposal.leader_epoch => {
                leader.alter_reply(&self.settings, proposal.partition_epoch, reply, log, now)
            }
            _ => Vec::new(),
        }
    }

    /// Handles a timer tick.
    pub fn tick(&mut self, log: &impl LogFacts, now: Duration) -> Vec<Effect> {
        match &mut self.role {
            Role::Leader(leader) => leader.tick(&self.settings, log, now),
            Role::Follower(_) => self.recover(log, now),
        }
    }

    /// Returns the next fetch position, if this replica follows a leader or reports its log.
    pub fn position(&self, log: &impl LogFacts) -> Option<FetchPosition> {
        if let Some(recovery) = &self.recovery {
            return recovery.position(self.settings.me, log);
        }
        match &self.role {
            Role::Leader(_) => None,
            Role::Follower(follower) => follower.position(&self.settings, log),
        }
    }

    /// Returns the log operation that a fetch response requires. After performing it, call
    /// [`ReplicaCore::followed`].
    pub fn follow(&self, response: &FetchAnswer, log: &impl LogFacts) -> FollowStep {
        match &self.role {
            Role::Leader(_) => FollowStep::Ignore,
            Role::Follower(follower) => follower.step(&self.settings, response, log),
        }
    }

    /// Reports that the step from [`ReplicaCore::follow`], or an [`Effect::Truncate`], was
    /// performed. `leader_hw` is the high watermark in the response.
    pub fn followed(&mut self, leader_hw: Option<Offset>, log: &impl LogFacts) -> Vec<Effect> {
        let Role::Follower(follower) = &mut self.role else {
            return Vec::new();
        };
        let moved = follower.followed(leader_hw, log);
        let hw = follower.hw().get();
        moved
            .then_some(Effect::HighWatermark(hw))
            .into_iter()
            .collect()
    }
}

#[cfg(test)]
#[path = "core_test.rs"]
mod tests;
