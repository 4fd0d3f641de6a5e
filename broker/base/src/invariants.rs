//! The named safety invariants, and the functions that assert them.
//!
//! Assertions stay on in release builds: a broker in an inconsistent state stops instead of
//! responding. They are suspended only under a seeded bug, so that the anomaly reaches clients;
//! [`tripped`] then returns the ones that would have failed.
//!
//! `cargo xtask invariants` lists where each is asserted and checked, and which seeded bugs trip
//! it.

use std::fmt;

use crate::seeded_bug::BugSet;

/// A safety invariant that a running broker asserts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
pub enum Invariant {
    /// I1: the leader's high watermark never decreases within an epoch.
    HwMonotone = 1,
    /// I2: a raised high watermark is at most the fetch offset of every member of the maximal ISR.
    HwWithinMaximalIsr = 2,
    /// I3: the high watermark rises only while the ISR has at least `min.insync.replicas` members.
    HwNeedsMinIsr = 3,
    /// I4: log start offset <= LSO <= high watermark <= held end <= log end offset.
    ViewOrdered = 4,
    /// I5: a read never returns data above its bound.
    ReadWithinBound = 5,
    /// I6: a leader's log contains every committed offset; a leader asserts this up to its own high
    /// watermark.
    LeaderComplete = 6,
    /// I7: the log of every electable replica contains every committed offset.
    CandidatesComplete = 7,
    /// I8: two logs are equal below the lower of their high watermarks.
    LogsMatch = 8,
    /// I9: every electable replica counts for the high watermark.
    QuorumsOverlap = 9,
    /// I10: a message from another leader epoch changes nothing.
    EpochFenced = 10,
    /// I11: a follower truncates before its first append in an epoch, and never below what it
    /// knows to be committed.
    TruncateFirst = 11,
    /// I12: a replica joining the ISR has fetched in this epoch, at or above both the high
    /// watermark and the epoch start offset, and is the registered incarnation.
    JoinerComplete = 12,
    /// I13: a shrink counts after the controller has committed it, an expansion at once.
    MaximalIsr = 13,
    /// I14: leader, partition and broker epochs increase with every committed change.
    EpochsGrow = 14,
    /// I15: a leader is elected from the ISR, else from the ELR, else there is none.
    CleanElection = 15,
    /// I16: a broker whose log may lack acknowledged records leaves every ISR and ELR.
    LostLogsLeave = 16,
    /// I17: acks=all succeeds only below the high watermark, acks=1 only below the held end.
    AckedIsHeld = 17,
    /// I18: data counts as durable only after it was synced.
    SyncedBeforeDurable = 18,
    /// I19: producer state is a fold over the log.
    ProducersAreFolded = 19,
    /// I20: sequence numbers are contiguous, and a duplicate keeps its original offset.
    SequencesContiguous = 20,
    /// I21: a transaction is committed or aborted as a whole. A partition gets its records only
    /// after the coordinator has verified it, and a marker ends no other transaction.
    TransactionsAtomic = 21,
    /// I22: a coordinator serves requests only after replaying its log to the end of the epoch.
    CoordinatorLoaded = 22,
    /// I23: a group's committed offset is committed in the log, and came from a current member.
    OffsetsCommitted = 23,
    /// I24: within one generation a partition has at most one owner.
    OneOwner = 24,
    /// I25: a connection sends responses in request order.
    AnswersInOrder = 25,
    /// I26: a stored batch equals the admitted one, except for base offset and leader epoch.
    BatchesUntouched = 26,
    /// I27: topic deletions and config changes survive a restart.
    DecisionsLast = 27,
}

/// Asserts an invariant.
///
/// # Panics
/// If `holds` is false and no seeded bug is enabled.
#[track_caller]
#[inline]
pub fn uphold(which: Invariant, bugs: BugSet, holds: bool) {
    uphold_that(which, bugs, holds, || "no more is known");
}

/// Like [`uphold`], with a description that is computed only on a violation.
///
/// # Panics
/// If `holds` is false and no seeded bug is enabled.
#[track_caller]
#[inline]
pub fn uphold_that<T: fmt::Display>(
    which: Invariant,
    bugs: BugSet,
    holds: bool,
    what: impl FnOnce() -> T,
) {
    if holds {
        return;
    }
    note(which);
    assert!(
        !bugs.is_empty(),
        "safety invariant I{} ({which:?}) is violated: stopping rather than lying; {}",
        which as u8,
        what()
    );
}

#[cfg(feature = "seeded-bugs")]
mod tripped {
    use std::cell::RefCell;
    use std::collections::BTreeSet;

    use super::Invariant;

    thread_local! {
        static TRIPPED: RefCell<BTreeSet<Invariant>> = const { RefCell::new(BTreeSet::new()) };
    }

    pub(super) fn note(which: Invariant) {
        TRIPPED.with_borrow_mut(|tripped| tripped.insert(which));
    }

    /// Returns the invariants violated on this thread, under seeded bugs, since the last call.
    pub fn tripped() -> BTreeSet<Invariant> {
        TRIPPED.take()
    }
}

#[cfg(feature = "seeded-bugs")]
use tripped::note;
#[cfg(feature = "seeded-bugs")]
pub use tripped::tripped;

#[cfg(not(feature = "seeded-bugs"))]
fn note(_: Invariant) {}
