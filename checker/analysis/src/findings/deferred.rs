//! The findings that compete for one reason, and can be ruled on only when all of them are known.

use super::losses::ProvenLosses;
use super::{Finding, Findings};
use crate::excuses::late_end_txn::Shares;
use crate::excuses::{Claim, Ruling};
use crate::facts::Facts;
use crate::kind::Kind;

/// A finding that a late EndTxn request excuses, unless other findings use the requests up.
pub(super) struct Deferred {
    pub kind: Kind,
    pub total: u64,
    pub claim: Claim,
    /// The ruling that its analysis was given.
    pub provisional: Ruling,
    pub finding: Finding,
}

impl Deferred {
    /// Whether that ruling may yet change.
    #[inline]
    pub fn is_needed(claim: &Claim, ruling: Ruling) -> bool {
        claim.victim().is_some() && ruling != Ruling::Forbidden
    }
}

impl Findings<'_> {
    /// Whether all rulings so far are final.
    pub(crate) fn is_settled(&self) -> bool {
        self.deferred.is_empty()
    }

    /// Rules on the deferred findings of all analyses, and on the lost messages among them.
    pub(crate) fn settle(&mut self, facts: &Facts, losses: &mut ProvenLosses) {
        if self.is_settled() {
            return;
        }
        let all = std::mem::take(&mut self.deferred);
        let victims = all.iter().filter_map(|deferred| deferred.claim.victim());
        let shares = Shares::of(facts, victims);
        for Deferred {
            kind,
            total,
            claim,
            provisional,
            finding,
        } in all
        {
            let claim = shares.settle(facts.history, claim);
            let ruling = self.add_several(kind, total, claim, || finding);
            let key = facts.key(claim.key);
            if let Some(number) = claim.value.and_then(|value| key.find(value)) {
                losses.revise((claim.key, number), provisional, ruling);
            }
        }
        self.describe_rulings(facts.history);
    }
}
