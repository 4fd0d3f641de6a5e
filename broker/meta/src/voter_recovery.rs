//! PURE: recovery of a Raft voter whose metadata store is new.
//!
//! Raft requires that a voter never votes twice in one term and never loses acknowledged entries. A
//! voter whose disk was replaced can guarantee neither: its vote could elect a second leader in one
//! term, or a leader that lacks committed metadata. A new store is therefore *recovering*, and
//! neither votes nor accepts entries until it knows what it may have promised. This adapts the
//! recovery protocol of Viewstamped Replication (Liskov and Cowling 2012, section 4.3).
//!
//! The voter requests every other voter's term and last log id. Each response postdates the
//! creation of the store, and thus every forgotten promise:
//! * A candidate that got a forgotten vote had that term itself, as does a majority if it won. So
//!   no forgotten vote is above the highest reported term. The voter does not vote in or below that
//!   term, and does not follow leaders of lower terms.
//! * An entry committed with its help is stored on another member of that majority, so the most
//!   up-to-date reported log contains it. The voter does not vote for a log behind that one.
//!
//! This is sound if every majority has a member that has forgotten nothing, so most other voters
//! must not be new. If *all* are new, the cluster is being bootstrapped and there is nothing to
//! recover. A voter that recovered during bootstrap remembers the others' store ids. If one of
//! those restarts before finishing its own recovery, this voter vouches for it, and it needs no
//! other response.

use std::collections::{BTreeMap, BTreeSet};

use broker_base::types::BrokerId;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::raft_types::LogId;

/// The lower bounds that a recovered voter must always respect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Floor {
    /// The highest term in which a forgotten vote may have been given.
    pub term: u64,
    /// The last log id of the most up-to-date log that it may have helped to commit.
    pub last: Option<LogId>,
}

/// The persistent id and recovery progress of a voter's store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryState {
    /// A random id generated with the store; nil for a legacy store.
    pub store: Uuid,
    /// Set once the voter has recovered.
    pub floor: Option<Floor>,
    /// The other voters' store ids, if this voter recovered during bootstrap and may thus form the
    /// group.
    pub founding: Option<BTreeMap<BrokerId, Uuid>>,
}

impl RecoveryState {
    /// The state of a newly created store.
    pub(crate) fn recovering(store: Uuid) -> Self {
        Self {
            store,
            floor: None,
            founding: None,
        }
    }

    /// The state of a legacy store, which has votes or entries but no recovery state. It has
    /// forgotten nothing.
    pub(crate) fn legacy() -> Self {
        Self {
            floor: Some(Floor::default()),
            founding: Some(BTreeMap::new()),
            store: Uuid::nil(),
        }
    }

    /// Whether the voter may neither vote nor follow yet.
    pub fn is_recovering(&self) -> bool {
        self.floor.is_none()
    }

    /// Whether the voter may vote for a candidate of `term` whose log ends at `last`.
    pub(crate) fn may_vote(&self, term: u64, last: Option<LogId>) -> bool {
        self.may_elect(last) && self.floor.is_some_and(|floor| term > floor.term)
    }

    /// Like `may_vote` without the term check, for pre-votes and the voter's own candidacy.
    pub fn may_elect(&self, last: Option<LogId>) -> bool {
        self.floor.is_some_and(|floor| last >= floor.last)
    }

    /// Whether the voter may accept entries from a leader of `term`.
    pub fn may_follow(&self, term: u64) -> bool {
        self.floor.is_some_and(|floor| term >= floor.term)
    }

    /// Whether `id` had this `store` when the cluster was bootstrapped.
    pub(crate) fn is_founder(&self, id: BrokerId, store: Uuid) -> bool {
        let founding = self.founding.as_ref();
        founding.is_some_and(|stores| stores.get(&id) == Some(&store))
    }
}

/// The recovery status that one voter reports to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// The reporting voter.
    pub id: BrokerId,
    /// Its store id.
    pub store: Uuid,
    /// It is still recovering.
    pub young: bool,
    /// Its persisted term.
    pub term: u64,
    /// Its last log id.
    pub last: Option<LogId>,
    /// Both it and the requester's store took part in the cluster's bootstrap.
    pub knew_you: bool,
}

/// The statuses that a recovering voter has collected since its process started.
#[derive(Debug)]
pub struct Recovery {
    others: BTreeSet<BrokerId>,
    /// Voters whose first status was "recovering". They may have recovered since.
    young: BTreeMap<BrokerId, Uuid>,
    recovered: BTreeMap<BrokerId, Floor>,
    vouched: bool,
}

/// The result of evaluating the collected statuses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// These voters have not responded yet.
    Wait(Vec<BrokerId>),
    /// All have responded, but too many stores are new to determine what they forgot.
    TooManyNew(Vec<BrokerId>),
    /// The voter has recovered.
    Grown(RecoveryState),
}

impl Recovery {
    /// Starts without any status.
    pub fn new(others: impl IntoIterator<Item = BrokerId>) -> Self {
        Self {
            others: others.into_iter().collect(),
            young: BTreeMap::new(),
            recovered: BTreeMap::new(),
            vouched: false,
        }
    }

    /// Records another voter's status, from a response or a request.
    pub fn observe(&mut self, reported: &Standing) {
        if !self.others.contains(&reported.id) {
            return;
        }
        self.vouched |= reported.knew_you;
        let first =
            !self.young.contains_key(&reported.id) && !self.recovered.contains_key(&reported.id);
        let replaced = self
            .young
            .get(&reported.id)
            .is_some_and(|store| *store != reported.store);
        if reported.young && (first || replaced) {
            self.young.insert(reported.id, reported.store);
        } else if !reported.young && (first || replaced) {
            self.young.remove(&reported.id);
            let floor = Floor {
                term: reported.term,
                last: reported.last,
            };
            self.recovered.insert(reported.id, floor);
        }
    }

    /// Decides whether `store` has recovered.
    pub(crate) fn evaluate(&self, store: Uuid) -> Verdict {
        let recovered = |floor, founding| {
            Verdict::Grown(RecoveryState {
                store,
                floor: Some(floor),
                founding,
            })
        };
        if self.vouched || self.young.len() == self.others.len() {
            return recovered(Floor::default(), Some(self.young.clone()));
        }
        let heard = |id: &&BrokerId| self.young.contains_key(id) || self.recovered.contains_key(id);
        let missing: Vec<_> = self
            .others
            .iter()
            .filter(|id| !heard(id))
            .copied()
            .collect();
        if !missing.is_empty() {
            return Verdict::Wait(missing);
        }
        // Every majority must have a member that has forgotten nothing.
        let voters = self.others.len() + 1;
        let majority = voters / 2 + 1;
        if self.recovered.len() + majority <= voters {
            return Verdict::TooManyNew(self.young.keys().copied().collect());
        }
        let floors = self.recovered.values();
        let floor = Floor {
            term: floors.clone().map(|floor| floor.term).max().unwrap_or(0),
            last: floors.map(|floor| floor.last).max().flatten(),
        };
        recovered(floor, None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log_id(term: u64, index: u64) -> Option<LogId> {
        let leader = openraft::CommittedLeaderId::new(term, 1);
        Some(LogId::new(leader, index))
    }

    fn reported(id: i32, term: Option<u64>, last: Option<LogId>) -> Standing {
        Standing {
            id: BrokerId(id),
            store: Uuid::from_u128(u128::from(id.unsigned_abs())),
            young: term.is_none(),
            term: term.unwrap_or(0),
            last,
            knew_you: false,
        }
    }

    const MINE: Uuid = Uuid::from_u128(99);

    fn recovery() -> Recovery {
        Recovery::new([BrokerId(2), BrokerId(3)])
    }

    #[test]
    fn a_single_voter_recovers_immediately() {
        let Verdict::Grown(state) = Recovery::new([]).evaluate(MINE) else {
            panic!("it is the cluster");
        };
        assert!(state.may_vote(1, None) && state.founding.is_some());
    }

    #[test]
    fn a_new_cluster_bootstraps_once_all_voters_respond() {
        let mut recovery = recovery();
        assert_eq!(
            recovery.evaluate(MINE),
            Verdict::Wait(vec![BrokerId(2), BrokerId(3)])
        );
        recovery.observe(&reported(2, None, None));
        assert_eq!(recovery.evaluate(MINE), Verdict::Wait(vec![BrokerId(3)]));
        recovery.observe(&reported(3, None, None));
        // The first response counts: a voter that has recovered since did so in the same bootstrap.
        recovery.observe(&reported(3, Some(1), log_id(1, 1)));
        let Verdict::Grown(state) = recovery.evaluate(MINE) else {
            panic!("all are young");
        };
        assert_eq!(state.floor, Some(Floor::default()));
        assert!(state.is_founder(BrokerId(2), Uuid::from_u128(2)));
        assert!(
            !state.is_founder(BrokerId(2), Uuid::from_u128(7)),
            "another disk"
        );
    }

    #[test]
    fn a_replaced_disk_respects_what_it_may_have_promised() {
        let mut recovery = recovery();
        recovery.observe(&reported(2, Some(4), log_id(3, 20)));
        assert_eq!(recovery.evaluate(MINE), Verdict::Wait(vec![BrokerId(3)]));
        recovery.observe(&reported(3, Some(5), log_id(4, 10)));
        let Verdict::Grown(state) = recovery.evaluate(MINE) else {
            panic!("both others have answered");
        };
        assert_eq!(state.founding, None, "it may not form a group");
        assert!(
            !state.may_vote(5, log_id(4, 10)),
            "it may have voted in term 5"
        );
        assert!(state.may_vote(6, log_id(4, 10)));
        assert!(
            !state.may_vote(6, log_id(3, 20)),
            "an older log may lack what it held"
        );
        assert!(!state.may_follow(4) && state.may_follow(5));
        assert!(
            !state.may_elect(None),
            "its own log, as long as it is empty"
        );
    }

    #[test]
    fn two_replaced_disks_of_three_are_too_many() {
        let mut recovery = recovery();
        recovery.observe(&reported(2, None, None));
        recovery.observe(&reported(3, Some(5), log_id(4, 10)));
        assert_eq!(
            recovery.evaluate(MINE),
            Verdict::TooManyNew(vec![BrokerId(2)])
        );
        let state = RecoveryState::recovering(MINE);
        assert!(!state.may_vote(9, log_id(9, 99)) && !state.may_follow(9));
    }

    #[test]
    fn a_founding_voter_needs_no_other_response() {
        let mut recovery = recovery();
        recovery.observe(&Standing {
            knew_you: true,
            ..reported(3, Some(5), log_id(4, 10))
        });
        let Verdict::Grown(state) = recovery.evaluate(MINE) else {
            panic!("it is vouched for");
        };
        assert_eq!(state.floor, Some(Floor::default()));
    }

    #[test]
    fn one_replaced_disk_of_five_asks_all_and_two_are_not_too_many() {
        let mut recovery = Recovery::new((2..=5).map(BrokerId));
        recovery.observe(&reported(2, None, None));
        for id in 3..=4 {
            recovery.observe(&reported(id, Some(2), log_id(2, 2)));
        }
        assert_eq!(recovery.evaluate(MINE), Verdict::Wait(vec![BrokerId(5)]));
        recovery.observe(&reported(5, Some(2), log_id(2, 2)));
        assert!(matches!(recovery.evaluate(MINE), Verdict::Grown(_)));
    }
}
