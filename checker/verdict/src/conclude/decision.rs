//! Decides what a run amounts to. [`Decision::of`] is the only place where that happens.

use checker_analysis::Kind;
use checker_analysis::definition::Tag;
use checker_analysis::facts::Dialect;

use super::{Case, short_read};
use crate::compaction::Removed;
use crate::missing_results::missing_results;
use crate::unfinished::{Unfinished, truncated_history, unfinished};
use crate::{Conclusion, Criterion, application, messages, reasons, testbed, vacuity};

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
    pub fn of(case: &Case) -> Self {
        match case.facts.dialect {
            Dialect::Own => Self::by_own_rules(case),
            Dialect::Jepsen => Self::by_jepsens_rules(case),
        }
    }

    fn by_own_rules(case: &Case) -> Self {
        let run = Run::of(case);
        let criteria = run.criteria();
        let doubt = run.doubt();

        let conclusion = if run.proves_violation() {
            Conclusion::Invalid
        } else if !run.testbed_failures.is_empty() {
            Conclusion::Infrastructure
        } else if run.proves_stall() {
            Conclusion::Stalled
        } else if run.exercised_too_little(&criteria) {
            Conclusion::Vacuous
        } else if doubt.is_some() || run.has_ambiguous_messages() {
            Conclusion::Unknown
        } else {
            Conclusion::Valid
        };

        Self {
            conclusion,
            causes: run.causes(conclusion, &criteria),
            criteria,
            doubt,
            testbed_failures: run.testbed_failures,
        }
    }

    /// Jepsen's checker knows nothing of test beds, stalls or vacuous runs.
    fn by_jepsens_rules(case: &Case) -> Self {
        let has_anomaly = case
            .forbidden()
            .any(|kind| !case.follows_from_no_writes(kind));
        let doubt = missing_results(case.history()).or_else(|| case.lack_of_messages());

        let conclusion = if has_anomaly {
            Conclusion::Invalid
        } else if doubt.is_some() {
            Conclusion::Unknown
        } else {
            Conclusion::Valid
        };

        Self {
            conclusion,
            criteria: Vec::from_iter(case.compaction_criterion()),
            testbed_failures: Vec::new(),
            doubt,
            causes: Vec::new(),
        }
    }
}

/// A case, and the circumstances of its run for which the cluster is not to blame.
struct Run<'a> {
    case: &'a Case<'a>,
    testbed_failures: Vec<String>,
    /// How the run or its history ended early, if it did.
    early_end: Option<Unfinished>,
    /// Why the records of a user's application could not be checked.
    unchecked_application: Option<String>,
}

impl<'a> Run<'a> {
    fn of(case: &'a Case<'a>) -> Self {
        let history = case.history();
        let early_end = unfinished(history, &case.faults, &case.counts, case.findings)
            .or_else(|| truncated_history(history, case.findings));
        Self {
            case,
            testbed_failures: testbed::failures(history, &case.faults),
            early_end,
            unchecked_application: application::unchecked(history),
        }
    }

    fn was_stopped_from_outside(&self) -> bool {
        self.early_end.as_ref().is_some_and(|end| end.excuses)
    }

    /// A violation of safety counts however the run ended.
    fn proves_violation(&self) -> bool {
        self.case.forbidden().any(|kind| match kind {
            // The workload's mistake, and not the cluster's.
            Kind::NonUniqueWrite => false,
            // A command may fail because its cluster is gone.
            Kind::ApplicationFailed if !self.testbed_failures.is_empty() => false,
            _ => !kind.is(Tag::Liveness),
        })
    }

    /// A lack of progress counts only if the cluster had the time and the quota to make any.
    fn proves_stall(&self) -> bool {
        let mut of_liveness = self.case.forbidden().filter(|kind| kind.is(Tag::Liveness));
        of_liveness.any(|kind| match kind {
            _ if reasons::is_throttled(self.case.history(), kind) => false,
            // A dead broker or a missed failover is a failure even if the run was interrupted.
            Kind::BrokerExit | Kind::BrokerUnavailable | Kind::WritesBlocked => true,
            _ => !self.was_stopped_from_outside(),
        })
    }

    /// A run that had no chance to meet its criteria is unknown instead of vacuous.
    fn could_meet_criteria(&self) -> bool {
        !self.was_stopped_from_outside() && self.unchecked_application.is_none()
    }

    fn exercised_too_little(&self, criteria: &[Criterion]) -> bool {
        self.could_meet_criteria() && criteria.iter().any(|criterion| !criterion.met)
    }

    /// Of two writes of one value, a read cannot tell which it has seen.
    fn has_ambiguous_messages(&self) -> bool {
        self.case
            .forbidden()
            .any(|kind| kind == Kind::NonUniqueWrite)
    }

    fn criteria(&self) -> Vec<Criterion> {
        let case = self.case;
        let watermarks = &case.evidence.watermarks;
        let mut criteria = vacuity::criteria(case.history(), &case.faults, watermarks);
        criteria.extend(case.compaction_criterion());
        criteria.extend(application::criterion(case.facts));
        criteria
    }

    /// The first reason why the history cannot show that the run was valid.
    fn doubt(&self) -> Option<String> {
        let case = self.case;
        let history = case.history();
        (self.unchecked_application.clone())
            .or_else(|| self.early_end.as_ref().map(|end| end.reason.clone()))
            .or_else(|| self.throttling())
            .or_else(|| missing_results(history))
            .or_else(|| case.lack_of_messages())
            .or_else(|| messages::not_judged(history, case.findings, &case.evidence.accounts))
            .or_else(|| short_read::doubt(case.facts, case.evidence))
    }

    fn throttling(&self) -> Option<String> {
        let is_throttled = |kind| reasons::is_throttled(self.case.history(), kind);
        let gave_up = self.case.forbidden().any(is_throttled);
        gave_up.then(|| "the clients gave up waiting for the cluster".to_owned())
    }

    fn causes(&self, conclusion: Conclusion, criteria: &[Criterion]) -> Vec<String> {
        let Case {
            facts,
            findings,
            evidence,
            ..
        } = self.case;
        match conclusion {
            Conclusion::Invalid => Vec::from_iter(reasons::of_loss(facts, findings, evidence)),
            Conclusion::Stalled => Vec::from_iter(reasons::of_stall(facts, findings, evidence)),
            Conclusion::Vacuous | Conclusion::Unknown if self.could_meet_criteria() => {
                self.causes_of_idleness(criteria)
            }
            _ => Vec::new(),
        }
    }

    /// Why a run that was not stopped did too little.
    fn causes_of_idleness(&self, criteria: &[Criterion]) -> Vec<String> {
        let history = self.case.history();
        let mut unmet = criteria.iter().filter(|criterion| !criterion.met);
        let lacks_acknowledgements =
            self.case.counts.acknowledged == 0 || unmet.any(vacuity::is_about_acknowledgements);

        let mut causes = Vec::new();
        if lacks_acknowledgements {
            causes.extend(reasons::of_failed_sends(history));
        } else if self.case.counts.polled == 0 {
            causes.extend(reasons::of_failed_operations(history));
        }
        causes.extend(reasons::throttling(history));
        causes.extend(vacuity::too_short(&self.case.faults));
        causes
    }
}

impl Case<'_> {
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
