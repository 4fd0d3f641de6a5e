//! Decides what a run amounts to. [`Decision::of`] is the only place where that happens.

use checker_analysis::Kind;
use checker_analysis::definition::Tag;
use checker_analysis::facts::Dialect;

use super::{CheckedHistory, notes, short_read};
use crate::compaction::Removed;
use crate::missing_results::missing_results;
use crate::unfinished::{Unfinished, truncated_history, unfinished};
use crate::{Conclusion, Criterion, application, asked, messages, reasons, testbed, vacuity};

/// Whether a correct cluster can show this anomaly in a run that was interrupted, and so had less
/// time to recover. A dead broker or a missed failover is a failure even then.
pub fn needs_whole_run(kind: Kind) -> bool {
    let is_proven_at_once = matches!(
        kind,
        Kind::BrokerExit | Kind::BrokerUnavailable | Kind::WritesBlocked
    );
    kind.is(Tag::Liveness) && !is_proven_at_once
}

/// The conclusion about a run, and what it rests on besides the findings.
pub(super) struct Decision {
    pub conclusion: Conclusion,
    /// What the run had to exercise to be called valid.
    pub criteria: Vec<Criterion>,
    pub testbed_failures: Vec<String>,
    /// Why the history cannot show that the run was valid.
    pub doubt: Option<String>,
    /// The causes of the conclusion, as far as the history shows them.
    pub causes: Vec<String>,
}

impl Decision {
    pub fn of(checked: &CheckedHistory) -> Self {
        match checked.facts.dialect {
            Dialect::Own => Self::by_own_rules(checked),
            Dialect::Jepsen => Self::by_jepsens_rules(checked),
        }
    }

    fn by_own_rules(checked: &CheckedHistory) -> Self {
        let circumstances = Circumstances::of(checked);
        let criteria = circumstances.criteria();
        let doubt = circumstances.doubt();

        let conclusion = if circumstances.proves_violation() {
            Conclusion::Invalid
        } else if !circumstances.testbed_failures.is_empty() {
            Conclusion::Infrastructure
        } else if circumstances.proves_stall() {
            Conclusion::Stalled
        } else if circumstances.exercised_too_little(&criteria) {
            Conclusion::Vacuous
        } else if doubt.is_some() || circumstances.has_ambiguous_messages() {
            Conclusion::Unknown
        } else {
            Conclusion::Valid
        };

        Self {
            conclusion,
            causes: circumstances.causes(conclusion, &criteria),
            criteria,
            doubt,
            testbed_failures: circumstances.testbed_failures,
        }
    }

    /// Jepsen's checker knows nothing of test beds, stalls or vacuous runs.
    fn by_jepsens_rules(checked: &CheckedHistory) -> Self {
        let has_anomaly = checked
            .forbidden()
            .any(|kind| !checked.follows_from_no_writes(kind));
        let doubt = missing_results(checked.history()).or_else(|| checked.lack_of_messages());

        let conclusion = if has_anomaly {
            Conclusion::Invalid
        } else if doubt.is_some() {
            Conclusion::Unknown
        } else {
            Conclusion::Valid
        };

        Self {
            conclusion,
            criteria: Vec::from_iter(checked.compaction_criterion()),
            testbed_failures: Vec::new(),
            doubt,
            causes: Vec::new(),
        }
    }
}

/// A history, and the circumstances of its run for which the cluster is not to blame.
struct Circumstances<'a> {
    checked: &'a CheckedHistory<'a>,
    testbed_failures: Vec<String>,
    /// How the run or its history ended early, if it did.
    early_end: Option<Unfinished>,
    /// Why the records of a user's application could not be checked.
    unchecked_application: Option<String>,
}

impl<'a> Circumstances<'a> {
    fn of(checked: &'a CheckedHistory<'a>) -> Self {
        let history = checked.history();
        let early_end = unfinished(
            history,
            &checked.facts.timeline.faults,
            &checked.counts,
            checked.findings,
        )
        .or_else(|| truncated_history(history, checked.findings));
        Self {
            checked,
            testbed_failures: testbed::failures(history, &checked.facts.timeline.faults),
            early_end,
            unchecked_application: application::unchecked(history),
        }
    }

    fn was_cut_short(&self) -> bool {
        self.early_end.as_ref().is_some_and(|end| end.is_cut_short)
    }

    /// A violation of safety counts however the run ended.
    fn proves_violation(&self) -> bool {
        self.checked.forbidden().any(|kind| match kind {
            // The workload's mistake, and not the cluster's.
            Kind::NonUniqueWrite => false,
            // A command may fail because its cluster is gone.
            Kind::ApplicationFailed | Kind::ClientFailed if !self.testbed_failures.is_empty() => {
                false
            }
            _ if self.was_provoked(kind) => false,
            _ => !kind.is(Tag::Liveness),
        })
    }

    /// A lack of progress counts only if the cluster had the time and the quota to make any.
    fn proves_stall(&self) -> bool {
        let mut of_liveness = self
            .checked
            .forbidden()
            .filter(|kind| kind.is(Tag::Liveness));
        of_liveness.any(|kind| match kind {
            _ if reasons::is_throttled(self.checked.history(), kind) => false,
            _ if self.was_provoked(kind) => false,
            _ => !(needs_whole_run(kind) && self.was_cut_short()),
        })
    }

    /// Whether the finding accuses a user's client of not surviving what Kafka never does.
    fn was_provoked(&self, kind: Kind) -> bool {
        notes::accuses_users_client(kind) && !notes::provocations(self.checked).is_empty()
    }

    /// A run that had no chance to meet its criteria is unknown instead of vacuous.
    fn could_meet_criteria(&self) -> bool {
        !self.was_cut_short() && self.unchecked_application.is_none()
    }

    fn exercised_too_little(&self, criteria: &[Criterion]) -> bool {
        self.could_meet_criteria() && criteria.iter().any(|criterion| !criterion.met)
    }

    /// Of two writes of one value, a read cannot tell which it has seen.
    fn has_ambiguous_messages(&self) -> bool {
        self.checked
            .forbidden()
            .any(|kind| kind == Kind::NonUniqueWrite)
    }

    fn criteria(&self) -> Vec<Criterion> {
        let checked = self.checked;

        let mut criteria = vacuity::criteria(checked.history(), &checked.facts.timeline);
        criteria.extend(asked::criteria(
            checked.history(),
            &checked.facts.timeline.faults,
        ));
        criteria.extend(checked.compaction_criterion());
        criteria.extend(application::criterion(checked.facts));
        let losses = &checked.evidence.claims;
        criteria.extend(application::criterion_of_latest_values(
            checked.facts,
            losses,
        ));
        criteria
    }

    /// The first reason why the history cannot show that the run was valid.
    fn doubt(&self) -> Option<String> {
        let checked = self.checked;
        let history = checked.history();
        (self.unchecked_application.clone())
            .or_else(|| self.early_end.as_ref().map(|end| end.reason.clone()))
            .or_else(|| self.throttling())
            .or_else(|| missing_results(history))
            .or_else(|| checked.lack_of_messages())
            .or_else(|| messages::not_judged(history, checked.findings, &checked.evidence.accounts))
            .or_else(|| short_read::doubt(checked.facts, checked.evidence))
            .or_else(|| notes::doubt(checked))
    }

    fn throttling(&self) -> Option<String> {
        let is_throttled = |kind| reasons::is_throttled(self.checked.history(), kind);
        let gave_up = self.checked.forbidden().any(is_throttled);
        gave_up.then(|| "the clients gave up waiting for the cluster".to_owned())
    }

    fn causes(&self, conclusion: Conclusion, criteria: &[Criterion]) -> Vec<String> {
        let CheckedHistory {
            facts,
            findings,
            evidence,
            ..
        } = self.checked;
        match conclusion {
            Conclusion::Invalid => Vec::from_iter(reasons::of_loss(facts, findings, evidence)),
            Conclusion::Stalled => Vec::from_iter(reasons::of_stall(facts, findings)),
            Conclusion::Vacuous | Conclusion::Unknown if self.could_meet_criteria() => {
                self.causes_of_idleness(criteria)
            }
            _ => Vec::new(),
        }
    }

    /// Why a run that was not stopped did too little.
    fn causes_of_idleness(&self, criteria: &[Criterion]) -> Vec<String> {
        let history = self.checked.history();
        let mut unmet = criteria.iter().filter(|criterion| !criterion.met);
        let lacks_acknowledgements =
            self.checked.counts.acknowledged == 0 || unmet.any(vacuity::is_about_acknowledgements);

        let mut causes = Vec::new();
        if lacks_acknowledgements {
            causes.extend(reasons::of_failed_sends(history));
        } else if self.checked.counts.polled == 0 {
            causes.extend(reasons::of_failed_operations(history));
        }
        causes.extend(reasons::throttling(history));
        causes.extend(vacuity::too_short(&self.checked.facts.timeline.faults));
        causes
    }
}

impl CheckedHistory<'_> {
    /// The types of the findings that the profile forbids, and that no reason excuses.
    fn forbidden(&self) -> impl Iterator<Item = Kind> {
        self.findings.forbidden().map(|(kind, _)| kind)
    }

    /// If nothing was acknowledged, an empty dependency graph is expected.
    fn follows_from_no_writes(&self, kind: Kind) -> bool {
        kind == Kind::EmptyTransactionGraph && self.counts.acknowledged == 0
    }

    fn compaction_criterion(&self) -> Option<Criterion> {
        Removed::of(self.facts, self.evidence).map(Removed::criterion)
    }

    /// Says so if nothing was written or read, unless an anomaly shows all the same.
    fn lack_of_messages(&self) -> Option<String> {
        let is_anomaly = |kind| kind != Kind::NonUniqueWrite && !self.follows_from_no_writes(kind);
        if self.forbidden().any(is_anomaly) {
            return None;
        }
        let lack = if self.counts.ops == 0 {
            "the history is empty"
        } else if self.counts.acknowledged == 0 {
            "no message was acknowledged"
        } else if self.counts.polled == 0 {
            "no message was polled"
        } else {
            return None;
        };
        Some(lack.to_owned())
    }
}
