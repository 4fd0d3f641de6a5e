//! The one function that rules on a claim, and what it asks of a profile.

use super::replication::Risks;
use super::{Claim, Excuse, Lack, Lost, Reason, Ruling};
use crate::kind::Kind;

/// A profile: what it promises, and which reasons it accepts.
pub trait Judge: Sync {
    /// The ruling, if it depends on no reason.
    fn outright(&self, kind: Kind, claim: &Claim) -> Option<Ruling>;

    fn accepts(&self, _: Kind, _: Excuse) -> bool {
        false
    }

    /// The run's faults and elections, if they are all known.
    fn risks(&self) -> Option<&Risks> {
        None
    }
}

/// Promises everything, and accepts only ordinary behaviour.
pub struct Strict;

impl Judge for Strict {
    fn outright(&self, _: Kind, _: &Claim) -> Option<Ruling> {
        None
    }
}

/// The one way to a ruling.
#[inline]
pub(crate) fn rule(judge: &dyn Judge, kind: Kind, claim: &Claim) -> Ruling {
    if let Some(ruling) = claim.dismissal().or_else(|| judge.outright(kind, claim)) {
        return ruling;
    }
    let accepts = |excuse| judge.accepts(kind, excuse);
    // A message that was read was committed, and no EndTxn can undo that.
    let is_refuted = |reason: &Reason| {
        claim.was_read && matches!(reason.excuse, Excuse::LateAbort | Excuse::LateCommit)
    };
    if let Some(reason) = claim.reason()
        && accepts(reason.excuse)
        && !is_refuted(&reason)
    {
        return Ruling::Excused(reason);
    }
    if claim.transactional && accepts(Excuse::ReadUncommitted) {
        return Ruling::Excused(Excuse::ReadUncommitted.because([]));
    }
    if !claim.was_read && accepts(Excuse::NoAcknowledgement) {
        return Ruling::Excused(Excuse::NoAcknowledgement.because([]));
    }
    let search = match claim.lost {
        Lost::Tail if !claim.was_read && accepts(Excuse::Unreplicated) => Risks::loss_with_acks_1,
        Lost::Nothing => return Ruling::Forbidden,
        _ if !accepts(Excuse::OnlyCopy) => return Ruling::Forbidden,
        Lost::Tail | Lost::PolledHole | Lost::Middle => Risks::loss_of_only_copy,
        Lost::CoordinatorState => Risks::loss_by_coordinator,
    };
    match judge.risks() {
        Some(risks) => search(risks, claim),
        None => Ruling::NotJudged(Lack::LeaderEpochs),
    }
}
