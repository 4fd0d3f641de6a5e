//! The leader's view of the ISR: committed, or with one change pending.
//!
//! The leader never changes the ISR itself; it sends a [`Proposal`] (KIP-497). Until it knows the
//! outcome, the high watermark uses the *maximal* ISR: the committed members, including those being
//! removed, plus any replica being added (R6, invariant I13). That is a superset of any set from
//! which the controller may elect a leader.

use std::collections::BTreeSet;

use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch};

/// An AlterPartition request: a compare-and-swap of the whole ISR.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Proposal {
    /// The proposer's leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the proposal is based on.
    pub partition_epoch: PartitionEpoch,
    /// The new ISR, each member with the broker epoch that the leader knows.
    pub new_isr: Vec<(BrokerId, BrokerEpoch)>,
}

/// The outcome of a proposal (R9).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum AlterReply {
    /// Committed. The leader adopts it if it is newer than its own state.
    Committed {
        /// The partition epoch after the change.
        partition_epoch: PartitionEpoch,
        /// The committed ISR.
        isr: BTreeSet<BrokerId>,
    },
    /// Rejected because of a proposed member: INELIGIBLE_REPLICA, OPERATION_NOT_ATTEMPTED.
    Ineligible,
    /// The controller is ahead of this leader (FENCED_LEADER_EPOCH, INVALID_UPDATE_VERSION,
    /// NEW_LEADER_ELECTED, unknown topic, invalid request). An earlier attempt may have been
    /// committed, so the change stays pending until a newer image arrives.
    Outdated,
    /// Rejected with no change; a retry may succeed.
    TryAgain,
    /// Indeterminate: it may be committed, now or later.
    Unknown,
}

/// The delivery state of a pending change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Attempt {
    /// A proposal is in flight; otherwise it is due to be sent or retried.
    in_flight: bool,
    /// An attempt ended with an unknown outcome, so a copy may still be in flight.
    indeterminate: bool,
    /// The incarnation of the joiner whose fetch led to the proposal.
    joiner_epoch: Option<BrokerEpoch>,
}

/// Whether an ISR change is pending.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum IsrState {
    /// No change is pending.
    Committed,
    /// A follower is being added.
    PendingExpand {
        /// The follower being added; it counts for the high watermark immediately.
        joiner: BrokerId,
        /// The proposal's delivery state.
        attempt: Attempt,
    },
    /// Followers are being removed.
    PendingShrink {
        /// The followers being removed; they count until the controller commits the change.
        leavers: BTreeSet<BrokerId>,
        /// The proposal's delivery state.
        attempt: Attempt,
    },
}

/// The ISR within one leader epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Isr {
    committed: BTreeSet<BrokerId>,
    partition_epoch: PartitionEpoch,
    state: IsrState,
}

impl Isr {
    /// Creates the ISR from the state in a metadata image.
    pub fn committed_at(committed: BTreeSet<BrokerId>, partition_epoch: PartitionEpoch) -> Self {
        Self {
            committed,
            partition_epoch,
            state: IsrState::Committed,
        }
    }

    /// The members that the controller has committed, as far as the leader knows.
    pub fn committed(&self) -> &BTreeSet<BrokerId> {
        &self.committed
    }

    /// The partition epoch of the committed ISR.
    pub fn partition_epoch(&self) -> PartitionEpoch {
        self.partition_epoch
    }

    /// The pending change, if any.
    pub fn state(&self) -> &IsrState {
        &self.state
    }

    /// Whether no change is pending, so that another may be proposed.
    pub fn is_settled(&self) -> bool {
        self.state == IsrState::Committed
    }

    /// The follower being added, if any.
    pub fn joiner(&self) -> Option<BrokerId> {
        match &self.state {
            IsrState::PendingExpand { joiner, .. } => Some(*joiner),
            IsrState::Committed | IsrState::PendingShrink { .. } => None,
        }
    }

    /// Whether an attempt of the pending proposal had an unknown outcome.
    pub(crate) fn is_indeterminate(&self) -> bool {
        match &self.state {
            IsrState::Committed => false,
            IsrState::PendingExpand { attempt, .. } | IsrState::PendingShrink { attempt, .. } => {
                attempt.indeterminate
            }
        }
    }

    /// R6: whether `id` counts for the high watermark.
    pub fn counts(&self, id: BrokerId, bugs: BugSet) -> bool {
        match &self.state {
            IsrState::PendingExpand { joiner, .. } if *joiner == id => {
                !bugs.has(SeededBug::ExpandAfterCommit)
            }
            IsrState::PendingShrink { leavers, .. }
                if bugs.has(SeededBug::ShrinkBeforeCommit) && leavers.contains(&id) =>
            {
                false
            }
            _ => self.committed.contains(&id),
        }
    }

    /// R6: the maximal ISR.
    pub fn maximal(&self) -> BTreeSet<BrokerId> {
        let mut maximal = self.committed.clone();
        if let IsrState::PendingExpand { joiner, .. } = self.state {
            maximal.insert(joiner);
        }
        maximal
    }

    /// R7: starts adding `joiner`. The proposal becomes due.
    pub fn expand(&mut self, joiner: BrokerId) {
        self.expand_by_incarnation(joiner, None);
    }

    /// Like [`Self::expand`], and remembers which incarnation of the joiner has caught up.
    pub(crate) fn expand_by_incarnation(&mut self, joiner: BrokerId, epoch: Option<BrokerEpoch>) {
        assert!(self.is_settled(), "one change of the ISR at a time");
        let attempt = Attempt {
            joiner_epoch: epoch,
            ..Attempt::default()
        };
        self.state = IsrState::PendingExpand { joiner, attempt };
    }

    /// The broker epoch with which `id` caught up, if it is being added. Every retry must name that
    /// epoch, because a later incarnation may have lost the records that were fetched (KIP-903).
    pub(crate) fn epoch_of_joiner(&self, id: BrokerId) -> Option<BrokerEpoch> {
        match &self.state {
            IsrState::PendingExpand { joiner, attempt } if *joiner == id => attempt.joiner_epoch,
            _ => None,
        }
    }

    /// R8: starts removing `leavers`. The proposal becomes due.
    pub fn shrink(&mut self, leavers: BTreeSet<BrokerId>) {
        assert!(self.is_settled(), "one change of the ISR at a time");
        let attempt = Attempt::default();
        self.state = IsrState::PendingShrink { leavers, attempt };
    }

    /// Returns the ISR to propose if a proposal is due, and marks it as in flight.
    pub(crate) fn take_due(&mut self) -> Option<BTreeSet<BrokerId>> {
        let mut proposed = self.committed.clone();
        let attempt = match &mut self.state {
            IsrState::Committed => return None,
            IsrState::PendingExpand { joiner, attempt } => {
                proposed.insert(*joiner);
                attempt
            }
            IsrState::PendingShrink { leavers, attempt } => {
                proposed.retain(|id| !leavers.contains(id));
                attempt
            }
        };
        if attempt.in_flight {
            return None;
        }
        attempt.in_flight = true;
        Some(proposed)
    }

    /// R9: adopts a committed state if it is newer. Returns whether it was.
    pub fn adopt(
        &mut self,
        committed: &BTreeSet<BrokerId>,
        partition_epoch: PartitionEpoch,
    ) -> bool {
        let newer = partition_epoch > self.partition_epoch;
        if newer {
            // Any pending change was based on an older state: either this state includes it, or its
            // compare-and-swap can no longer succeed.
            *self = Self::committed_at(committed.clone(), partition_epoch);
        }
        newer
    }

    /// R9: handles the outcome of the proposal that was based on `proposed_at`.
    pub fn reply(&mut self, proposed_at: PartitionEpoch, reply: &AlterReply, bugs: BugSet) {
        if proposed_at != self.partition_epoch {
            return;
        }
        if let AlterReply::Committed {
            partition_epoch,
            isr,
        } = reply
        {
            self.adopt(isr, *partition_epoch);
            return;
        }
        let (IsrState::PendingExpand { attempt, .. } | IsrState::PendingShrink { attempt, .. }) =
            &mut self.state
        else {
            return;
        };
        match reply {
            AlterReply::Committed { .. } | AlterReply::Outdated => {}
            AlterReply::TryAgain => attempt.in_flight = false,
            AlterReply::Unknown if bugs.has(SeededBug::RollbackOnUnknown) => {
                self.state = IsrState::Committed;
            }
            AlterReply::Unknown => {
                attempt.in_flight = false;
                attempt.indeterminate = true;
            }
            // An earlier attempt with no response may have been committed. The change stays pending
            // until the image of this rejection, which bumps the partition epoch, arrives.
            AlterReply::Ineligible if attempt.indeterminate => {}
            AlterReply::Ineligible => self.state = IsrState::Committed,
        }
    }
}

#[cfg(test)]
#[path = "isr_test.rs"]
mod tests;
