//! A profile as a set of accepted reasons for each type of anomaly.

use checker_history::KeyId;

use super::{AppliedProfile, PROFILES};
use crate::excuses::replication::Risks;
use crate::excuses::{Claim, Excuse, Judge, Lack, Ruling, rule};
use crate::kind::Kind;
use crate::promise::{Allowed, ProfileId};

impl Judge for AppliedProfile {
    fn outright(&self, kind: Kind, claim: &Claim) -> Option<Ruling> {
        if self.always_forbidden.contains(&kind) {
            return Some(Ruling::Forbidden);
        }
        if self.may_be_compacted(kind) {
            return Some(Ruling::NotJudged(Lack::RecordKeys));
        }
        let promises_nothing = |allowed| match allowed {
            Allowed::Never | Allowed::For { .. } => false,
            Allowed::Always => true,
            Allowed::Subscribed => self.subscribed,
            Allowed::WriteDependencies => self.ww_deps,
            Allowed::NotIsolated => !claim.is_cycle_of_reads,
            Allowed::UnlessStrictReads => !self.strict_reads,
        };
        let is_allowed = self.clauses(kind).any(promises_nothing);
        is_allowed.then_some(Ruling::Allowed)
    }

    fn accepts(&self, kind: Kind, excuse: Excuse) -> bool {
        let fits_settings = match excuse {
            Excuse::Rebalance => self.subscribed,
            Excuse::NotIdempotent => !self.idempotent,
            Excuse::ReadUncommitted => self.reads_uncommitted,
            Excuse::LateAbort | Excuse::LateCommit => self.before_kip_890,
            _ => true,
        };
        fits_settings && self.clauses(kind).any(|allowed| allowed.names(excuse))
    }

    fn risks(&self) -> Option<&Risks> {
        self.risks.as_deref()
    }
}

impl AppliedProfile {
    /// The profiles for weak replication only add to what `safe` allows.
    fn clauses(&self, kind: Kind) -> impl Iterator<Item = Allowed> {
        let adds_to_safe = matches!(self.profile.id, ProfileId::OneCopy | ProfileId::Acks1);
        let safe = adds_to_safe.then(|| &PROFILES[ProfileId::Safe as usize]);
        let profiles = safe.into_iter().chain([self.profile]);
        profiles.map(move |profile| profile.clause(kind).allowed)
    }

    /// Whether a finding of a run in progress may turn out to have a reason. `may_end_late` says
    /// that a late EndTxn request has not been ruled out.
    pub fn may_allow(&self, kind: Kind, may_end_late: bool) -> bool {
        let may_end_late = may_end_late && self.excuses_aborts();
        let claim = Claim::from(KeyId(0)).transactional(may_end_late);
        let mut unrefuted = vec![
            Excuse::Rebalance,
            Excuse::NotIdempotent,
            Excuse::LogStartInCrash,
        ];
        unrefuted.extend(may_end_late.then_some(Excuse::LateAbort));
        let reasons = unrefuted.into_iter().map(|excuse| excuse.because([]));
        let mut claims = reasons.map(|reason| claim.because(reason));
        claims.any(|claim| rule(self, kind, &claim) != Ruling::Forbidden)
    }
}
