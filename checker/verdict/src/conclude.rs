//! Builds the verdict from the findings. [`decision`] says what the run amounts to; everything else
//! here only reports.

mod counts;
mod decision;
mod listings;
mod notes;
mod short_read;

use checker_analysis::facts::{Dialect, Facts};
use checker_analysis::profile::AppliedProfile;
use checker_analysis::{Evidence, Findings, Kind, coverage};
use checker_base::Options;
use checker_history::History;

use crate::ExcusedErrors;
use crate::messages::{Explained, Messages, Missing};
use crate::sentence::{self, Summary};
use crate::{Conclusion, Counts, Incident, Verdict, application, client_library, incident, story};
use crate::{FaultWindow, error_codes};
pub(crate) use counts::{client_counts, info_txn_causes};
use decision::Decision;
pub use decision::needs_whole_run;
pub(crate) use listings::{list, totals};
pub(crate) use notes::on_history as notes;
pub use notes::{NOTE_KINDS, NoteKind};

/// Allowed findings are informational: at most this many of each type are listed.
const ALLOWED_LISTED: usize = 32;

/// All that is known about a history when its checks are done.
struct CheckedHistory<'a> {
    facts: &'a Facts<'a>,
    profile: &'a AppliedProfile,
    findings: &'a Findings<'a>,
    evidence: &'a Evidence,
    counts: Counts,
}

/// Builds the verdict.
pub fn conclude(
    facts: &Facts,
    profile: &AppliedProfile,
    findings: &Findings,
    evidence: &Evidence,
    options: &Options,
) -> Verdict {
    let history = facts.history;
    let checked = CheckedHistory {
        facts,
        profile,
        findings,
        evidence,

        counts: counts::count(facts, evidence),
    };
    let decision = Decision::of(&checked);
    let incidents = checked.incidents(decision.conclusion);

    Verdict {
        schema: 1,
        verdict: decision.conclusion,
        sentence: checked.sentence(&decision, &incidents),
        incidents,
        anomalies: list(findings.forbidden(), usize::MAX),
        allowed: list(findings.allowed(), checked.allowed_findings_listed()),
        excused: listings::harmful(profile, findings),
        permitted_by_protocol: listings::permitted_by_protocol(profile, findings),
        totals: totals(findings),
        allowed_totals: listings::allowed_totals(findings),
        messages: checked.account_of_messages(),
        missing: checked.missing_messages(),
        explained: Explained::list(history, findings),
        excused_errors: ExcusedErrors::list(history, findings),
        worst_realtime_lag: Some(counts::worst_lag(history, evidence)),
        info_txn_causes: info_txn_causes(history),
        library_fatal_errors: client_library::fatal_errors(history),
        doubt: (decision.doubt).filter(|_| decision.conclusion == Conclusion::Vacuous),
        profile: profile.profile.name.to_owned(),
        clauses: listings::clauses(profile, findings),
        stories: story::stories(facts, findings, evidence, options.stories),
        not_checked: coverage::not_checked(facts, findings),
        notes: notes::all(&checked, &decision.testbed_failures),
        criteria: decision.criteria,
        faults: FaultWindow::list(history, &facts.timeline.faults),
        counts: checked.counts,
        ..Verdict::default()
    }
}

impl CheckedHistory<'_> {
    fn history(&self) -> &History {
        self.facts.history
    }

    fn is_judged_like_jepsen(&self) -> bool {
        self.facts.dialect == Dialect::Jepsen
    }

    fn allowed_findings_listed(&self) -> usize {
        match self.is_judged_like_jepsen() {
            true => usize::MAX,
            false => ALLOWED_LISTED,
        }
    }

    /// If the history is an excerpt of a longer one, the anomaly that it was made to show.
    fn subject_of_excerpt(&self) -> Option<Kind> {
        self.history().excerpt_for().and_then(Kind::named)
    }

    /// An excerpt leaves out operations, so it cannot account for its messages.
    fn account_of_messages(&self) -> Option<Messages> {
        match self.subject_of_excerpt() {
            Some(_) => None,
            None => Some(Messages::of(&self.evidence.accounts)),
        }
    }

    fn missing_messages(&self) -> Vec<Missing> {
        match self.subject_of_excerpt() {
            Some(_) => Vec::new(),
            None => Missing::list(self.history(), &self.evidence.accounts),
        }
    }

    fn incidents(&self, conclusion: Conclusion) -> Vec<Incident> {
        if !matches!(conclusion, Conclusion::Invalid | Conclusion::Stalled) {
            return Vec::new();
        }
        incident::incidents(&incident::Sources {
            facts: self.facts,
            findings: self.findings,
            evidence: self.evidence,
            timeline: &self.facts.timeline,
            inspection: &incident::Inspection::of(self.history()),
        })
    }

    /// The notes without which the conclusion could mislead.
    fn warnings(&self) -> Vec<String> {
        error_codes::warnings(&self.facts.timeline.faults)
    }

    /// It ends with the warnings, because a run prints no notes.
    fn sentence(&self, decision: &Decision, incidents: &[Incident]) -> String {
        let mut sentences = vec![self.conclusion_in_words(decision, incidents)];
        sentences.extend(client_library::sentence_of_fatal_errors(self.history()));
        sentences.extend(self.warnings());
        sentences.join(" ")
    }

    fn conclusion_in_words(&self, decision: &Decision, incidents: &[Incident]) -> String {
        let conclusion = decision.conclusion;
        if conclusion == Conclusion::Valid
            && let Some(subject) = self.subject_of_excerpt()
        {
            return self.sentence_of_valid_excerpt(subject.name());
        }
        let history = self.history();
        let late_end_txn =
            listings::harms_of_late_end_txn(self.profile, self.findings, self.counts.lost);
        let was_moved = history.first_move(None).is_some();
        let of_cluster = sentence::sentence(&Summary {
            verdict: conclusion,
            messages: self.account_of_messages().unwrap_or_default(),
            unexcused_losses: self.evidence.claims.unexcused() as u64,
            late_end_txn: &late_end_txn,
            findings: self.findings,
            counts: &self.counts,
            criteria: &decision.criteria,
            faults: &self.facts.timeline.faults,
            testbed_failures: &decision.testbed_failures,
            insufficient_data: decision.doubt.as_deref(),
            because: &decision.causes,
            unreplicated: history.replication_factor() == Some(1) && !was_moved,
        });
        let of_cluster = client_library::amend(of_cluster, conclusion, self.facts, incidents);
        application::amend(
            of_cluster,
            conclusion,
            self.facts,
            self.findings,
            &self.evidence.claims,
            incidents,
        )
    }

    /// It makes no claim about the omitted operations.
    fn sentence_of_valid_excerpt(&self, subject: &str) -> String {
        let shows_it = self.findings.allowed().next().is_some();
        match shows_it {
            true => format!("Valid: this excerpt shows `{subject}`, which the profile allows."),
            false => format!("Valid: this excerpt was meant to show `{subject}`, but does not."),
        }
    }
}
