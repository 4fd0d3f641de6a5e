//! Shares the requests in transit among the transactions that findings blame, because each request
//! ends only one.

use std::collections::BTreeMap;

use checker_history::{History, OpId};
use rustc_hash::FxHashMap;

use super::reason;
use super::requests::{Requests, needed_for_records};
use crate::excuses::{Claim, Grounds};
use crate::facts::Facts;
use crate::facts::late_end_txn::{End, Victim};

/// For each victim that got all the requests that it needs, the transaction that left one of them.
#[derive(Default)]
pub(crate) struct Shares(FxHashMap<Victim, OpId>);

impl Shares {
    /// Gives each victim requests of its own, as far as they go.
    pub fn of(facts: &Facts, victims: impl Iterator<Item = Victim>) -> Self {
        let mut shares = Self::default();
        let Some(mut unused) = facts.late_end_txn().cloned() else {
            return shares;
        };
        for (transaction, needed) in needs(facts, victims) {
            if !Requests::among(unused.before(transaction)).cover(needed) {
                continue;
            }
            for end in [End::Commit, End::Abort, End::Either] {
                let senders = (0..needed.count(end)).filter_map(|_| unused.take(transaction, end));
                for sender in senders {
                    shares.give(transaction, end, sender);
                }
            }
        }
        shares
    }

    /// A request of one kind also explains the findings that either kind does.
    fn give(&mut self, transaction: OpId, end: End, sender: OpId) {
        for end in [end, End::Either] {
            self.0.entry(Victim { transaction, end }).or_insert(sender);
        }
    }

    /// Replaces a finding's provisional reason with the request that its victim got, if any.
    pub fn settle(&self, history: &History, claim: Claim) -> Claim {
        let Some(victim) = claim.victim() else {
            return claim;
        };
        match self.0.get(&victim) {
            Some(&sender) => claim.because(reason(history, sender, victim)),
            None => claim.on(Grounds::None),
        }
    }
}

/// The requests that each transaction needs, in the order in which they are to be given out.
fn needs(facts: &Facts, victims: impl Iterator<Item = Victim>) -> Vec<(OpId, Requests)> {
    let mut by_transaction = BTreeMap::new();
    for Victim { transaction, end } in victims {
        let for_records = || needed_for_records(facts, transaction).unwrap_or_default();
        let needed = by_transaction
            .entry(transaction)
            .or_insert_with(for_records);
        *needed = needed.including(end);
    }
    let mut needs = Vec::from_iter(by_transaction);
    // A transaction that any request explains must not take the one that another needs.
    needs.sort_by_key(|(_, needed)| needed.count(End::Either) > 0);
    needs
}
