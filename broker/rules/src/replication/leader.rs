//! The leader of one partition in one leader epoch: rules R1 to R9.
//!
//! Pure: time is passed in as `now` and the log as [`LogFacts`], and actions are returned as
//! [`Effect`]s. Only this file computes a high watermark.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_base::invariants::{Invariant, uphold};
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{Acks, BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch};

use crate::replication::cluster::PartitionMeta;
use crate::replication::effect::Effect;
use crate::replication::isr::{AlterReply, Isr, IsrState, Proposal};
use crate::replication::log_facts::{EpochEnd, LogFacts};
use crate::replication::progress::Progress;
use crate::replication::settings::Settings;
use crate::replication::watermark::{FollowerHw, LeaderHw};

/// A follower's fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FollowerFetch {
    /// The follower.
    pub replica: BrokerId,
    /// The follower's broker epoch.
    pub broker_epoch: BrokerEpoch,
    /// The follower's current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The fetch offset. The follower holds everything below it (durably, in fsync mode).
    pub offset: Offset,
    /// Epoch of the last record below `offset`; `None` when it has none.
    pub last_epoch: Option<LeaderEpoch>,
}

/// The outcome of a follower's fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FetchOutcome {
    /// Rejected; no progress was recorded.
    Refused(FetchRefusal),
    /// OFFSET_OUT_OF_RANGE: the follower's log does not overlap the leader's.
    OutOfRange {
        /// The leader's log start offset.
        log_start: Offset,
    },
    /// The logs diverge below the fetch offset; no progress was recorded.
    Diverging(EpochEnd),
    /// Progress was recorded. Respond with the records from the fetch offset on.
    Recorded,
}

/// Why a fetch was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FetchRefusal {
    /// FENCED_LEADER_EPOCH (74): the follower is behind.
    FencedEpoch,
    /// UNKNOWN_LEADER_EPOCH (75): this replica is behind, or does not know the follower yet.
    UnknownEpoch,
    /// NOT_LEADER_OR_FOLLOWER (6).
    NotLeader,
    /// NOT_LEADER_OR_FOLLOWER (6): the follower's incarnation has been replaced (KIP-903).
    StaleBroker,
}

/// Why a batch is not appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AppendRefusal {
    /// NOT_LEADER_OR_FOLLOWER (6).
    NotLeader,
    /// NOT_ENOUGH_REPLICAS (19): nothing was appended.
    NotEnoughReplicas,
}

/// Whether a produce request can be completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Completion {
    /// Not yet.
    Wait,
    /// The records are held as `acks` demands.
    Done,
    /// NOT_ENOUGH_REPLICAS_AFTER_APPEND (20): appended, and may be committed later.
    NotEnoughReplicas,
}

/// A leader's state in one leader epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Leader {
    epoch: LeaderEpoch,
    /// The log end offset when the epoch began. Below it, the high watermark may be stale.
    epoch_start: Offset,
    hw: LeaderHw,
    isr: Isr,
    min_isr: usize,
    /// The state of each follower.
    progress: BTreeMap<BrokerId, Progress>,
}

impl Leader {
    /// Starts a leader epoch, with no knowledge of the followers' progress.
    pub fn begin(
        settings: &Settings,
        meta: &PartitionMeta,
        local: FollowerHw,
        log_end: Offset,
        now: Duration,
    ) -> Self {
        // A replica's high watermark never exceeds its log.
        let complete = local.get() <= log_end;
        uphold(Invariant::LeaderComplete, settings.bugs, complete);
        let others = meta.replicas.iter().filter(|id| **id != settings.me);
        let progress = others
            .map(|id| {
                let in_isr = meta.isr.contains(id);
                (
                    *id,
                    Progress::begin(meta.peers.get(id).copied(), in_isr, now),
                )
            })
            .collect();
        Self {
            epoch: meta.leader_epoch,
            epoch_start: log_end,
            hw: LeaderHw::inherit(local),
            isr: Isr::committed_at(meta.isr.clone(), meta.partition_epoch),
            min_isr: meta.min_isr,
            progress,
        }
    }

    /// The leader epoch.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The leader epoch start offset (LESO): the log end offset when the epoch began.
    pub fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    /// The high watermark.
    pub fn hw(&self) -> LeaderHw {
        self.hw
    }

    /// The in-sync replicas.
    pub fn isr(&self) -> &Isr {
        &self.isr
    }

    /// The minimum ISR size needed to commit records.
    pub fn min_isr(&self) -> usize {
        self.min_isr
    }

    /// The state of each follower.
    pub fn progress(&self) -> &BTreeMap<BrokerId, Progress> {
        &self.progress
    }

    /// Applies a newer image of the same leader epoch.
    pub fn adopt(
        &mut self,
        settings: &Settings,
        meta: &PartitionMeta,
        log: &impl LogFacts,
        now: Duration,
    ) -> Vec<Effect> {
        for (id, progress) in &mut self.progress {
            progress.register(meta.peers.get(id).copied());
        }
        self.min_isr = meta.min_isr;
        self.isr.adopt(&meta.isr, meta.partition_epoch);
        self.reconsider(settings, log, now)
    }

    /// R1: whether a batch may be appended.
    ///
    /// # Errors
    /// With acks=all, when the committed ISR is too small.
    pub fn admit(&self, settings: &Settings, acks: Acks) -> Result<LeaderEpoch, AppendRefusal> {
        if acks == Acks::All && !self.has_min_isr(settings) {
            return Err(AppendRefusal::NotEnoughReplicas);
        }
        Ok(self.epoch)
    }

    /// Whether records up to `last` (inclusive) that were appended in this epoch may be
    /// acknowledged.
    pub fn completion(
        &self,
        settings: &Settings,
        acks: Acks,
        last: Offset,
        log: &impl LogFacts,
    ) -> Completion {
        let done = |held_below: Offset| {
            uphold(Invariant::AckedIsHeld, settings.bugs, last < held_below);
            Completion::Done
        };
        let end = log.held_end();
        let local_only = acks != Acks::All || settings.bugs.has(SeededBug::AcksAllAs1);
        if local_only {
            let early = acks != Acks::All && settings.bugs.has(SeededBug::AckBeforeAppend);
            return if end > last || early {
                done(end)
            } else {
                Completion::Wait
            };
        }
        if self.hw.get() <= last {
            return Completion::Wait;
        }
        if self.still_has_min_isr(settings) {
            done(self.hw.get())
        } else {
            Completion::NotEnoughReplicas
        }
    }

    /// R2 to R5: handles a follower's fetch.
    pub fn fetch(
        &mut self,
        settings: &Settings,
        fetch: &FollowerFetch,
        log: &impl LogFacts,
        now: Duration,
    ) -> (FetchOutcome, Vec<Effect>) {
        match self.judge(settings, fetch, log) {
            FetchOutcome::Recorded => {}
            refused => return (refused, Vec::new()),
        }
        let fenced = fetch.leader_epoch == self.epoch;
        uphold(Invariant::EpochFenced, settings.bugs, fenced);
        let progress = self
            .progress
            .get_mut(&fetch.replica)
            .expect("judged: it is a replica");
        progress.record(fetch.broker_epoch, fetch.offset, log.log_end(), now);
        (FetchOutcome::Recorded, self.reconsider(settings, log, now))
    }

    pub(crate) fn fetch_repeated(&mut self, follower: BrokerId, log_end: Offset, at: Duration) {
        if let Some(progress) = self.progress.get_mut(&follower) {
            progress.repeat(log_end, at);
        }
    }

    /// Whether the passing of time alone changes nothing: no proposal is pending, and the whole log
    /// is committed and on every ISR member.
    pub fn is_steady(&self, log: &impl LogFacts) -> bool {
        let end = log.log_end();
        let holds_all = |(id, progress): (&BrokerId, &Progress)| {
            !self.isr.committed().contains(id) || progress.offset() >= Some(end)
        };
        self.isr.is_settled() && self.hw.get() >= end && self.progress.iter().all(holds_all)
    }

    fn judge(
        &self,
        settings: &Settings,
        fetch: &FollowerFetch,
        log: &impl LogFacts,
    ) -> FetchOutcome {
        // R2 and invariant I10: a fetch from another epoch changes nothing.
        if !settings.bugs.has(SeededBug::NoEpochFence) {
            if fetch.leader_epoch < self.epoch {
                return FetchOutcome::Refused(FetchRefusal::FencedEpoch);
            }
            if fetch.leader_epoch > self.epoch {
                return FetchOutcome::Refused(FetchRefusal::UnknownEpoch);
            }
        }
        let Some(progress) = self.progress.get(&fetch.replica) else {
            return FetchOutcome::Refused(FetchRefusal::UnknownEpoch);
        };
        if progress.is_stale(fetch.broker_epoch) {
            return FetchOutcome::Refused(FetchRefusal::StaleBroker);
        }
        let log_start = log.log_start();
        if fetch.offset < log_start {
            return FetchOutcome::OutOfRange { log_start };
        }
        // R3. An empty log has no epoch to compare, so only its offset can be wrong.
        match fetch.last_epoch {
            // This log was restarted at this offset, so it cannot tell whether the follower's last
            // record was committed. That record and all before it are deleted anyway.
            Some(_) if fetch.offset == log_start && !log.knows_before_start() => {
                FetchOutcome::OutOfRange { log_start }
            }
            Some(epoch) => {
                let own = log.end_offset_for(epoch);
                match diverged(settings.bugs, epoch, fetch.offset, own) {
                    Some(end) => FetchOutcome::Diverging(end),
                    None => FetchOutcome::Recorded,
                }
            }
            None if fetch.offset > log.log_end() => FetchOutcome::OutOfRange { log_start },
            None => FetchOutcome::Recorded,
        }
    }

    /// Handles growth of the local log, or of its durable part.
    pub fn log_grew(
        &mut self,
        settings: &Settings,
        log: &impl LogFacts,
        now: Duration,
    ) -> Vec<Effect> {
        self.advance(settings, log, now).into_iter().collect()
    }

    /// R9: handles the outcome of a proposal.
    pub fn alter_reply(
        &mut self,
        settings: &Settings,
        proposed_at: PartitionEpoch,
        reply: &AlterReply,
        log: &impl LogFacts,
        now: Duration,
    ) -> Vec<Effect> {
        self.isr.reply(proposed_at, reply, settings.bugs);
        self.advance(settings, log, now).into_iter().collect()
    }

    /// Handles a timer tick: retries undecided proposals, and proposes removing lagging followers.
    pub fn tick(&mut self, settings: &Settings, log: &impl LogFacts, now: Duration) -> Vec<Effect> {
        self.propose_shrink(settings, log.log_end(), now);
        let mut effects = self.reconsider(settings, log, now);
        effects.extend(self.take_proposal(settings));
        effects
    }

    /// Called after any event that can advance the high watermark or let a follower join the ISR.
    fn reconsider(
        &mut self,
        settings: &Settings,
        log: &impl LogFacts,
        now: Duration,
    ) -> Vec<Effect> {
        let mut effects: Vec<_> = self.advance(settings, log, now).into_iter().collect();
        if self.propose_expand(settings, now) {
            effects.extend(self.take_proposal(settings));
        }
        effects
    }

    /// R5: the only rule that advances the high watermark.
    fn advance(
        &mut self,
        settings: &Settings,
        log: &impl LogFacts,
        now: Duration,
    ) -> Option<Effect> {
        let under = settings.bugs.has(SeededBug::HwMovesUnderMinIsr);
        if !self.still_has_min_isr(settings) && !under {
            return None;
        }
        let mut target = log.held_end();
        for (id, progress) in &self.progress {
            if settings.bugs.has(SeededBug::HwAtLocalFsync) {
                break;
            }
            if self.counts(settings, *id) {
                target = target.min(progress.offset()?);
            } else if progress.is_eligible()
                && progress.is_caught_up(log.log_end(), now, settings.lag_time_max)
                && let Some(offset) = progress.offset()
            {
                // Wait for a caught-up follower outside the ISR. If the high watermark ran ahead,
                // it could never join (R7 requires a fetch at or above the high watermark).
                target = target.min(offset);
            }
        }
        if !self.hw.raise(target) {
            return None;
        }
        let holds = |id: &BrokerId| {
            *id == settings.me || self.progress.get(id).and_then(Progress::offset) >= Some(target)
        };
        let maximal = self.isr.maximal();
        let all_count = |id: &BrokerId| *id == settings.me || self.counts(settings, *id);
        let counted = maximal.iter().all(all_count);
        uphold(Invariant::MaximalIsr, settings.bugs, counted);
        let overlap = self.isr.committed().iter().all(all_count);
        uphold(Invariant::QuorumsOverlap, settings.bugs, overlap && counted);
        let within = maximal.iter().all(holds);
        uphold(Invariant::HwWithinMaximalIsr, settings.bugs, within);
        let enough = self.isr.committed().len() >= self.min_isr;
        uphold(Invariant::HwNeedsMinIsr, settings.bugs, enough);
        Some(Effect::HighWatermark(target))
    }

    /// R7: proposes adding a follower that has every possibly committed record and is still
    /// fetching. Without the latter, a follower that died at a high watermark frozen by a small ISR
    /// would be added back as soon as it was removed.
    fn propose_expand(&mut self, settings: &Settings, now: Duration) -> bool {
        if !self.isr.is_settled() {
            return false;
        }
        let hw = self.hw.get();
        let joiner = self.progress.iter().find_map(|(id, progress)| {
            let offset = progress.offset()?;
            let complete =
                offset >= self.epoch_start || settings.bugs.has(SeededBug::ExpandWithoutLeso);
            let joins = !self.isr.committed().contains(id)
                && offset >= hw
                && complete
                && progress.is_fetching(now, settings.lag_time_max)
                && progress.is_eligible();
            joins.then_some((*id, offset))
        });
        let Some((joiner, offset)) = joiner else {
            return false;
        };
        let complete = offset >= hw && offset >= self.epoch_start;
        uphold(Invariant::JoinerComplete, settings.bugs, complete);
        let epoch = self.progress[&joiner].broker_epoch();
        self.isr.expand_by_incarnation(joiner, epoch);
        true
    }

    /// R8: proposes removing followers that have lagged for too long.
    fn propose_shrink(&mut self, settings: &Settings, log_end: Offset, now: Duration) {
        if !self.isr.is_settled() || settings.bugs.has(SeededBug::IsrNeverShrinks) {
            return;
        }
        let leavers: BTreeSet<_> = self
            .progress
            .iter()
            .filter(|(id, progress)| {
                self.isr.committed().contains(id)
                    && progress.lags(log_end, now, settings.lag_time_max)
            })
            .map(|(id, _)| *id)
            .collect();
        if !leavers.is_empty() {
            self.isr.shrink(leavers);
        }
    }

    fn take_proposal(&mut self, settings: &Settings) -> Option<Effect> {
        let members = self.isr.take_due()?;
        let new_isr = members
            .into_iter()
            .map(|id| {
                let known = match self.progress.get(&id) {
                    Some(progress) => self.isr.epoch_of_joiner(id).or(progress.broker_epoch()),
                    None => Some(settings.broker_epoch),
                };
                // The controller rejects a member with no known registration.
                (id, known.unwrap_or(BrokerEpoch(-1)))
            })
            .collect();
        Some(Effect::Propose(Proposal {
            leader_epoch: self.epoch,
            partition_epoch: self.isr.partition_epoch(),
            new_isr,
        }))
    }

    fn counts(&self, settings: &Settings, id: BrokerId) -> bool {
        self.isr.counts(id, settings.bugs) && !self.is_zombie(settings)
    }

    fn has_min_isr(&self, settings: &Settings) -> bool {
        self.isr.committed().len() >= self.min_isr || self.is_zombie(settings)
    }

    /// The check after the append: before the high watermark advances, and before acknowledging.
    fn still_has_min_isr(&self, settings: &Settings) -> bool {
        self.has_min_isr(settings) || settings.bugs.has(SeededBug::MinIsrOnlyAtAppend)
    }

    /// M12, M07: a leader with a pending shrink, or a proposal with an unknown outcome, acts as if
    /// it were the only ISR member.
    fn is_zombie(&self, settings: &Settings) -> bool {
        let wants_out = matches!(self.isr.state(), IsrState::PendingShrink { .. });
        settings.bugs.has(SeededBug::ZombieSelfIsr) && wants_out
            || settings.bugs.has(SeededBug::QuorumFallback1) && self.isr.is_indeterminate()
    }
}

/// R3: returns the diverging epoch, if any. `last_epoch` is the epoch of the fetcher's last record
/// below `offset`, and `own` is the end of that epoch in the local log.
pub fn diverged(
    bugs: BugSet,
    last_epoch: LeaderEpoch,
    offset: Offset,
    own: EpochEnd,
) -> Option<EpochEnd> {
    if bugs.has(SeededBug::NoTruncate) {
        return None;
    }
    (own.epoch < last_epoch || own.end < offset).then_some(own)
}

#[cfg(test)]
#[path = "leader_test.rs"]
mod tests;
