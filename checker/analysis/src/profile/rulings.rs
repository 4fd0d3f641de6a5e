//! Applies a profile's clause to one finding: which excuses it accepts, if they have a reason.

use super::{AppliedProfile, PROFILES};
use crate::excuses::replication::Risks;
use crate::excuses::{Excuse, Lack, Ruling};
use crate::findings::{About, Judge};
use crate::kind::Kind;
use crate::promise::{Allowed, ProfileId};

impl Judge for AppliedProfile {
    fn allows(&self, kind: Kind, about: Option<About>) -> bool {
        self.rule(kind, about.as_ref()) != Ruling::Forbidden
    }

    fn rule(&self, kind: Kind, about: Option<&About>) -> Ruling {
        if self.always_forbidden.contains(&kind) {
            return Ruling::Forbidden;
        }
        if self.may_be_compacted(kind) {
            return Ruling::NotJudged(Lack::RecordKeys);
        }
        // These profiles only add to what `safe` allows.
        if matches!(self.profile.id, ProfileId::OneCopy | ProfileId::Acks1) {
            let safe = PROFILES[ProfileId::Safe as usize].clause(kind);
            let ruling = self.rule_by(safe.allowed, about);
            if ruling != Ruling::Forbidden {
                return ruling;
            }
        }
        match (self.profile.clause(kind).allowed, self.profile.id) {
            (Allowed::Always, ProfileId::OneCopy) => {
                self.by_risks(about, Risks::loss_by_coordinator)
            }
            (Allowed::Always, ProfileId::AtMostOnce) if kind == Kind::Unseen => {
                Ruling::Excused(Excuse::NoAcknowledgement.because([]))
            }
            (allowed, _) => self.rule_by(allowed, about),
        }
    }
}

impl AppliedProfile {
    /// Applies the condition of a clause.
    fn rule_by(&self, allowed: Allowed, about: Option<&About>) -> Ruling {
        let is = |property: fn(&About) -> bool| about.is_some_and(property);
        let is_excusable = !is(|it| it.inexcusable);
        let allowed_if = |holds: bool| match holds {
            true => Ruling::Allowed,
            false => Ruling::Forbidden,
        };
        let by_setting = |holds: bool, excuse: Excuse| match holds {
            true => Ruling::Excused(excuse.because([])),
            false => Ruling::Forbidden,
        };
        // A caller that has no history at hand gives no reason.
        let by_candidate = |holds: bool| match about.and_then(|it| it.candidate) {
            Some(reason) if holds => Ruling::Excused(reason),
            _ => allowed_if(holds),
        };
        match allowed {
            Allowed::Never => Ruling::Forbidden,
            Allowed::Always => Ruling::Allowed,
            Allowed::Subscribed => allowed_if(self.subscribed),
            Allowed::WriteDependencies => allowed_if(self.ww_deps),
            Allowed::NotIsolated => allowed_if(is_excusable),
            Allowed::UnlessStrictReads => allowed_if(!self.strict_reads),
            Allowed::Rebalanced => by_candidate(self.subscribed && is_excusable),
            Allowed::CrashedOrReplaced => by_candidate(is_excusable),
            Allowed::NotIdempotent if self.idempotent => by_candidate(is(|it| it.renewed)),
            Allowed::NotIdempotent if is(|about| about.candidate.is_some()) => by_candidate(true),
            Allowed::NotIdempotent => {
                by_setting(!is(|about| about.is_beyond_retry), Excuse::NotIdempotent)
            }
            Allowed::ReadUncommitted => {
                let is_transactional = about.is_none_or(|it| it.transactional);
                by_setting(
                    self.reads_uncommitted && is_transactional,
                    Excuse::ReadUncommitted,
                )
            }
            Allowed::Unread => by_setting(!is(|it| it.was_read), Excuse::NoAcknowledgement),
            // A message that was read was committed, and no EndTxn can undo that.
            Allowed::BeforeKip890 => by_candidate(
                self.before_kip_890 && is_excusable && is(|it| it.transactional && !it.was_read),
            ),
            Allowed::LeaderChangedUnread if is(|it| it.was_read || it.inexcusable) => {
                Ruling::Forbidden
            }
            Allowed::LeaderChangedUnread => self.by_risks(about, Risks::loss_with_acks_1),
            Allowed::LeaderChanged | Allowed::LeaderChangedOrRebalanced => {
                self.by_risks(about, Risks::loss_of_only_copy)
            }
        }
    }

    fn by_risks(&self, about: Option<&About>, rule: fn(&Risks, &About) -> Ruling) -> Ruling {
        match self.risks.as_deref().zip(about) {
            Some((risks, about)) => rule(risks, about),
            None => Ruling::NotJudged(Lack::LeaderEpochs),
        }
    }
}
