//! The notes of a verdict: what a reader should know, and what follows from it.

use checker_analysis::acknowledges_one_copy;
use checker_analysis::excuses::Excuse;
use checker_analysis::profile::{self, Allowed, AppliedProfile, Profile};
use checker_analysis::read_skew::{OPERATIONS_MAX, SearchExtent};
use checker_analysis::{Evidence, Findings, Kind, Watermarks};
use checker_base::text::{as_clause, clip, plural, visible};
use checker_history::declarations::{SEARCH_TOLERANCE, VISIBILITY_DELAY};
use checker_history::note::Consequence;
use checker_history::observation::NOTE;
use checker_history::{History, Moment, Process};

use super::CheckedHistory;
use crate::error_codes::is_unreal;
use crate::missing_results::fix_hint;
use crate::{Conclusion, Counts, hints, reasons, settings};

/// Operations that are not parsed, yet not reported as unknown: one is for human readers, and of
/// the other only its occurrence matters.
const NOTED: [&str; 2] = ["recovered", "delete-records"];

/// The note for a history whose last line is incomplete.
const CUT_OFF: &str = "The history is truncated: its last line is incomplete.";

/// A kind of note that the checker writes.
pub struct NoteKind {
    pub name: &'static str,
    pub consequence: Consequence,
    /// What it says. If nothing follows from it, also why that is safe.
    pub about: &'static str,
    of: fn(&CheckedHistory) -> Vec<String>,
}

/// In the order in which they are shown.
pub static NOTE_KINDS: &[NoteKind] = &[
    NoteKind {
        name: "unreal-error-code",
        consequence: Consequence::Unknown,
        about: "A user's client failed after an error code that Kafka never sends there",
        of: provocations,
    },
    NoteKind {
        name: "invalid-setting",
        consequence: Consequence::Unknown,
        about: "A setting of the history has an invalid value, so a check may be missing",
        of: |checked| settings::invalid(checked.history()),
    },
    NoteKind {
        name: "unread-events",
        consequence: Consequence::Unknown,
        about: "The last line is cut off, or an unknown operation has sends or polls",
        of: |checked| on_unread_events(checked.history()),
    },
    NoteKind {
        name: "how-it-was-read",
        consequence: Consequence::Nothing,
        about: "The history has unknown names, or was reordered. Its known events are all judged",
        of: |checked| on_reading(checked.history()),
    },
    NoteKind {
        name: "declared",
        consequence: Consequence::Nothing,
        about: "The user has declared that the cluster promises less than Kafka does",
        of: |checked| on_declarations(checked.history()),
    },
    NoteKind {
        name: "not-shown",
        consequence: Consequence::Nothing,
        about: "The history lacks what one check needs, or the profile allows what it would find",
        of: on_checks_left_out,
    },
    NoteKind {
        name: "explanation",
        consequence: Consequence::Nothing,
        about: "A cause of the verdict, or a way to a better one. The verdict already reflects it",
        of: explanations,
    },
];

/// All notes: those of the test bed, and then the checker's.
pub(super) fn all(checked: &CheckedHistory, testbed_failures: &[String]) -> Vec<String> {
    let history = checked.history();
    let decisive = history.notes_that_mean(Consequence::Infrastructure);
    let failures = testbed_failures.iter();
    let mut notes = checked.warnings();
    notes.extend(
        failures
            .filter(|failure| !decisive.contains(failure))
            .cloned(),
    );
    notes.extend(history.observed(NOTE).map(|one| one.message().to_owned()));
    for note in NOTE_KINDS.iter().flat_map(|kind| (kind.of)(checked)) {
        if !notes.contains(&note) {
            notes.push(note);
        }
    }
    notes
}

/// The first note after which the history cannot show that the run was valid.
pub(super) fn doubt(checked: &CheckedHistory) -> Option<String> {
    let recorded = checked.history().notes_that_mean(Consequence::Unknown);
    let kinds = NOTE_KINDS.iter();
    let kinds = kinds.filter(|kind| kind.consequence == Consequence::Unknown);
    let own = kinds.flat_map(|kind| (kind.of)(checked));
    recorded
        .into_iter()
        .chain(own.map(|note| as_clause(&note)))
        .next()
}

/// A note if a user's client has failed, and no incident had shown before the first fault with an
/// error code that Kafka never sends.
pub(super) fn provocations(checked: &CheckedHistory) -> Vec<String> {
    let mut forbidden = checked.findings.forbidden();
    let has_failed = forbidden.any(|(kind, _)| accuses_users_client(kind));
    let applied = checked
        .facts
        .timeline
        .faults
        .iter()
        .filter(|fault| !fault.skipped);
    let unreal = applied.filter(|fault| is_unreal(fault));
    let first = unreal
        .filter_map(|fault| fault.asked.and_then(Moment::ns))
        .min();
    let Some(first) = first.filter(|_| has_failed) else {
        return Vec::new();
    };
    let incidents = checked.incidents(Conclusion::Invalid);
    let mut shown = incidents.iter().map(|incident| incident.to);
    if shown.all(|time| time.is_some_and(|time| time >= first)) {
        vec!["The client under test failed after a fault that it need not survive.".to_owned()]
    } else {
        Vec::new()
    }
}

/// Whether the anomaly is one of a user's application or client library.
pub(super) fn accuses_users_client(kind: Kind) -> bool {
    kind.is_of_application() || matches!(kind, Kind::ClientFailed | Kind::ClientStalled)
}

fn on_checks_left_out(checked: &CheckedHistory) -> Vec<String> {
    let mut notes = Vec::from_iter(skipped_searches(checked.evidence));
    if !checked.is_judged_like_jepsen() {
        notes.extend(without_epochs(&checked.facts.timeline.watermarks));
        notes.extend(missing_process_note(checked.history()));
    }
    notes
}

fn explanations(checked: &CheckedHistory) -> Vec<String> {
    let history = checked.history();
    let throttling = reasons::throttling(history).map(|text| format!("Throttling: {text}."));
    let mut notes = Vec::from_iter(throttling);
    notes.extend(fix_hint(history));
    notes.extend(of_lists(history, &checked.counts));
    notes.extend(fitting_profile(history, checked.profile, checked.findings));
    notes.extend(hints::hints(history, checked.findings));
    notes.extend(excused_duplicates(checked.findings));
    notes
}

/// The notes that need no check.
pub(crate) fn on_history(history: &History) -> Vec<String> {
    [
        settings::invalid(history),
        on_unread_events(history),
        on_reading(history),
    ]
    .concat()
}

fn on_unread_events(history: &History) -> Vec<String> {
    let mut notes = Vec::from_iter(history.truncated.then(|| CUT_OFF.to_owned()));
    if let Some(name) = &history.unknown_with_messages {
        notes.push(format!(
            "The messages of the operation `{}` were not checked; name it `send`, `poll` or `txn`.",
            visible(&clip(name, 60))
        ));
    }
    notes
}

fn on_reading(history: &History) -> Vec<String> {
    let mut notes = settings::misspelled(history);
    notes.extend(history.remarks.iter().cloned());
    if let Some(name) = history.excerpt_for() {
        notes.push(match Kind::named(name) {
            Some(_) => format!(
                "This is an excerpt of a longer history that shows `{name}`. Nothing else was \
                 checked."
            ),
            None => format!(
                "This excerpt claims to show `{name}`, which is not an anomaly type, so everything \
                 was checked."
            ),
        });
    }
    if history.renumbered {
        notes.push(
            "Several events have the same index, so operations are numbered by their position in \
             the history, from 0."
                .to_owned(),
        );
    }
    let unknown = history.unknown_functions.iter();
    for (name, count) in unknown.filter(|(name, _)| !NOTED.contains(&name.as_str())) {
        notes.push(format!(
            "{} ignored: the operation `{name}` is unknown.",
            plural(*count, "event was", "events were")
        ));
    }
    notes
}

/// What the user's declarations have changed.
fn on_declarations(history: &History) -> Vec<String> {
    let mut notes = Vec::new();
    if history.is_leaderless() {
        notes.push(
            "The cluster is declared to be leaderless, so dual-leader, epoch-regression and \
             wrong-epoch-end did not apply. Every broker's offsets were checked as a leader's are."
                .to_owned(),
        );
    }
    if let delay @ 1.. = history.declared_ms(VISIBILITY_DELAY) {
        notes.push(format!(
            "As declared, a message could become visible up to {delay} ms after its \
             acknowledgement. A longer delay is a stale-watermark."
        ));
    }
    if let tolerance @ 1.. = history.declared_ms(SEARCH_TOLERANCE) {
        notes.push(format!(
            "As declared, a search by time could find a message that is up to {tolerance} ms too \
             old. An older message is a search-too-early."
        ));
    }
    notes
}

/// A note on high watermarks left unchecked because brokers report no leader epochs.
fn without_epochs(watermarks: &Watermarks) -> Option<String> {
    let partitions = watermarks.iter();
    let responses = partitions
        .flat_map(|(_, responses)| &responses.answers)
        .filter(|response| response.sample.epoch.is_none() && !response.is_of_follower());
    let mut all = 0;
    let mut unattributed = 0;
    for response in responses {
        all += 1;
        unattributed += u64::from(response.term.is_none());
    }
    (unattributed > 0).then(|| {
        format!(
            "{unattributed} of {} without a leader epoch may have come from a deposed leader, so \
             their high watermarks were not checked.",
            plural(all, "ListOffsets response", "ListOffsets responses")
        )
    })
}

/// A note on cycle searches that were limited or skipped because of a bound.
fn skipped_searches(evidence: &Evidence) -> Option<String> {
    let how = match evidence.read_skew {
        SearchExtent::Throughout => return None,
        SearchExtent::Within => {
            "were searched for up to a limit, so there may be more cycles, or shorter cycles"
        }
        SearchExtent::Not => &format!(
            "were not searched for, because there are more than {OPERATIONS_MAX} operations"
        ),
    };
    Some(format!(
        "rw cycles on polls, which the profile allows, {how} (--strict-reads always searches)."
    ))
}

/// A note for a history that has only list-append operations, which were not checked.
fn of_lists(history: &History, counts: &Counts) -> Option<String> {
    if counts.acknowledged > 0 || counts.polled > 0 {
        return None;
    }

    let mut runs = history.ops().iter().flat_map(|op| history.runs(op));
    runs.any(|run| run.kind.is_of_lists()).then(|| {
        "The history has list operations, which were not checked: use `--model list-append`."
            .to_owned()
    })
}

/// Suggests a profile that fits the run's settings and may allow the forbidden findings.
fn fitting_profile(
    history: &History,
    applied: &AppliedProfile,
    findings: &Findings,
) -> Option<String> {
    if applied.profile.name != "safe" {
        return None;
    }
    let may_allow_any = |profile: &str, condition: Allowed| {
        Profile::named(profile).is_ok_and(|profile| {
            let mut forbidden = findings.forbidden();
            forbidden.any(|(kind, _)| profile.clause(kind).allowed == condition)
        })
    };
    let may_have_one_copy = acknowledges_one_copy(history) && !history.has_shared_storage();
    let suggestion = if may_have_one_copy && may_allow_any("one-copy", Allowed::ONLY_COPY) {
        "min.insync.replicas is 1, so a missing message may have been on only one broker. \
         `--profile one-copy` allows losses that a failed disk explains."
    } else if profile::before_kip_890(history) && may_allow_any("txn", Allowed::BEFORE_KIP_890) {
        "transaction-version is below 2, where a late EndTxn request may tear transactions. \
         `--profile txn` reports those cases separately."
    } else {
        return None;
    };
    Some(suggestion.to_owned())
}

/// A note on why an idempotent producer's message may be duplicated.
fn excused_duplicates(findings: &Findings) -> Option<String> {
    let duplicates = findings
        .excused()
        .filter(|&(excuse, kind, _)| kind == Kind::Duplicate && excuse != Excuse::NotIdempotent);
    let sentences = Vec::from_iter(duplicates.map(|(excuse, _, checked)| {
        let messages = plural(checked.total, "message is", "messages are");
        format!("{messages} duplicated: {}.", excuse.definition().because)
    }));
    (!sentences.is_empty()).then(|| sentences.join(" "))
}

/// A note on operations without a `process`, if there are any.
fn missing_process_note(history: &History) -> Option<String> {
    let unknown = history.process_of(Process::Unknown)?;
    let ops = history.ops().iter();
    let ops = ops.filter(|op| op.process == unknown && op.function.is_data());
    let count = Some(ops.count() as u64).filter(|&count| count > 0)?;
    Some(format!(
        "{} missing a `process`, so the order in which each client saw messages was not checked \
         there.",
        plural(count, "operation is", "operations are")
    ))
}
