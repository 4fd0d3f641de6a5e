//! Derives the verdict from the findings.
//!
//! If several conclusions apply, the order in history.md decides: invalid, infrastructure, stalled,
//! vacuous, unknown, valid. `--profile jepsen` yields only invalid or valid, like Jepsen's checker,
//! and unknown if the history has too little data for either.

use std::collections::BTreeMap;

use checker_analysis::definition::Tag;
use checker_analysis::excuses::Excuse;
use checker_analysis::facts::{Dialect, Facts, KeyFacts, Message, NONE};
use checker_analysis::profile::{self, Allowed, AppliedProfile, PROTOCOL, Profile};
use checker_analysis::read_skew::{Looked, OPERATIONS_MAX};
use checker_analysis::{Evidence, Findings, Found, Kind, ReportedWatermarks, coverage, final_end};
use checker_base::Options;
use checker_base::text::plural;
use checker_history::observation::NOTE;
use checker_history::{History, KeyId, Outcome, Process, RunKind};
use rustc_hash::FxHashSet;
use serde_json::{Map, Value as Json};

use crate::compaction::Removed;
use crate::faults::faults;
use crate::messages::{self, Explained, Messages, Missing};
use crate::missing_results::{fix_hint, missing_results};
use crate::phrase::phrase;
use crate::sentence::{self, Summary};
use crate::unfinished::{truncated_history, unfinished};
use crate::{
    Conclusion, Counts, Criterion, Lag, Verdict, application, hints, incident, reasons, settings,
    story, testbed, vacuity,
};

/// Operations that are not parsed, yet not reported as unknown: one is for human readers, and of
/// the other only its occurrence matters.
const NOTED: [&str; 2] = ["recovered", "delete-records"];

/// The note for a history whose last line is incomplete.
pub(super) const CUT_OFF: &str = "The history is truncated: its last line is incomplete.";

/// Allowed findings are informational: at most this many of each type are listed.
const ALLOWED_LISTED: usize = 32;

/// The maximum number of distinct errors listed for indeterminate operations.
const CAUSES_LISTED: usize = 32;

/// Builds the verdict.
#[must_use]
pub fn conclude(
    facts: &Facts,
    applied: &AppliedProfile,
    findings: &Findings,
    evidence: &Evidence,
    options: &Options,
) -> Verdict {
    let history = facts.history;
    let own = facts.dialect == Dialect::Own;
    let faults = faults(history, &evidence.watermarks);
    let mut criteria = if own {
        vacuity::criteria(history, &faults, &evidence.watermarks)
    } else {
        Vec::new()
    };
    let removed = Removed::of(facts, evidence);
    criteria.extend(removed.map(Removed::criterion));
    criteria.extend(application::criterion(facts).filter(|_| own));
    let counts = count(facts, evidence);
    let testbed_failures = if own {
        testbed::failures(history, &faults)
    } else {
        Vec::new()
    };
    let cut = unfinished(history, &faults, &counts, findings).filter(|_| own);
    let insufficient_data =
        missing_results(history).or_else(|| insufficient_data(&counts, findings));
    let why_unknown = || why_unknown(facts, findings, evidence).filter(|_| own);
    let cut = cut.or_else(|| truncated_history(history, findings).filter(|_| own));
    let excused = cut.as_ref().is_some_and(|cut| cut.excuses);
    let mut forbidden = findings.forbidden().map(|(kind, _)| kind);
    let throttled = forbidden.any(|kind| reasons::is_throttled(history, kind)) && own;
    let stalls = |kind: Kind| {
        // A dead broker or a missed failover is a failure even if the run was interrupted.
        let excusable = !matches!(
            kind,
            Kind::BrokerExit | Kind::BrokerUnavailable | Kind::WritesBlocked
        );
        !(excused && excusable || reasons::is_throttled(history, kind))
    };
    let too_slow = throttled.then(|| "the clients gave up waiting for the cluster".to_owned());
    let unchecked = application::unchecked(history).filter(|_| own);
    let insufficient_data = cut.map(|cut| cut.reason).or(too_slow).or(insufficient_data);
    let insufficient_data = unchecked.clone().or(insufficient_data).or_else(why_unknown);
    let verdict = match own {
        true => rank(
            findings,
            &stalls,
            &testbed_failures,
            &criteria,
            insufficient_data.as_deref(),
            excused || unchecked.is_some(),
        ),
        false
            if findings
                .forbidden()
                .any(|(kind, _)| !is_vacuous(kind, &counts)) =>
        {
            Conclusion::Invalid
        }
        false if insufficient_data.is_some() => Conclusion::Unknown,
        false => Conclusion::Valid,
    };
    let because = match verdict {
        _ if !own => Vec::new(),
        Conclusion::Invalid => Vec::from_iter(reasons::of_loss(facts, findings, evidence)),
        Conclusion::Stalled => Vec::from_iter(reasons::of_stall(facts, findings, evidence)),
        Conclusion::Vacuous | Conclusion::Unknown if !excused && unchecked.is_none() => {
            let unmet = |one: &Criterion| !one.met && vacuity::is_about_acknowledgements(one);
            let error = match counts.acknowledged == 0 || criteria.iter().any(unmet) {
                true => reasons::of_failed_sends(history),
                false if counts.polled == 0 => reasons::of_failed_operations(history),
                false => None,
            };
            error
                .into_iter()
                .chain(reasons::throttling(history))
                .chain(vacuity::too_short(&faults))
                .collect()
        }
        _ => Vec::new(),
    };
    let (losses, others): (Vec<_>, Vec<_>) =
        of_late_end_txn(applied, findings).partition(|(kind, _)| kind.is(Tag::Loss));
    // One message may count as lost under several types.
    let lost = (!losses.is_empty()).then(|| phrase(Kind::LostWrite, counts.lost));
    let others = others.into_iter().map(|(kind, it)| phrase(kind, it.total));
    let late_end_txn = Vec::from_iter(lost.into_iter().chain(others));
    let is_excerpt = history.excerpt_for().and_then(Kind::named).is_some();
    let accounts = Some(&evidence.accounts).filter(|_| !is_excerpt);
    let messages = accounts.map(Messages::of);
    let summary = Summary {
        messages: messages.unwrap_or_default(),
        unexcused_losses: evidence.claims.unexcused() as u64,
        late_end_txn: &late_end_txn,
        verdict,
        findings,
        counts: &counts,
        criteria: &criteria,
        faults: &faults,
        testbed_failures: &testbed_failures,
        insufficient_data: insufficient_data.as_deref(),
        because: &because,
        unreplicated: history.replication_factor() == Some(1) && history.first_move(None).is_none(),
    };
    let listed = if own { ALLOWED_LISTED } else { usize::MAX };
    let notes = notes(history).into_iter();
    let notes = notes.chain(testbed_failures.iter().cloned());
    let notes = notes.chain(observed_notes(history));
    let notes = notes.chain(without_epochs(evidence).filter(|_| own));
    let notes = notes.chain(fix_hint(history));
    let notes = notes.chain(skipped_searches(evidence));
    let notes = notes.chain(of_lists(history, &counts));
    let notes = notes.chain(excuse(history, applied, findings));
    let notes = notes.chain(hints::hints(history, findings));
    let notes = notes.chain(renewed(findings));
    let notes = notes
        .chain(missing_process_note(history).filter(|_| own))
        .collect();
    let stories = story::stories(facts, findings, evidence, &faults, options.stories);
    let sources = incident::Sources {
        facts,
        findings,
        evidence,
        faults: &faults,
    };
    let incidents = match verdict {
        Conclusion::Invalid | Conclusion::Stalled => incident::incidents(&sources),
        _ => Vec::new(),
    };
    let sentence = || {
        application::amend(
            sentence::sentence(&summary),
            verdict,
            facts,
            findings,
            &incidents,
        )
    };
    let sentence = excerpt(history, &summary).unwrap_or_else(sentence);
    Verdict {
        schema: 1,
        incidents,
        verdict,
        sentence,
        anomalies: list(findings.forbidden(), usize::MAX),
        allowed: list(findings.allowed(), listed),
        excused: harmful(applied, findings),
        totals: totals(findings),
        counts,
        messages,
        missing: accounts.map_or_else(Vec::new, |it| Missing::list(history, it)),
        explained: Explained::list(history, findings),
        worst_realtime_lag: lag(facts, evidence),
        info_txn_causes: causes(history),
        profile: applied.profile.name.to_owned(),
        clauses: clauses(applied, findings),
        stories,
        criteria,
        faults: faults.into_iter().map(|fault| fault.window).collect(),
        not_checked: coverage::not_checked(facts, evidence, findings),
        notes,
        ..Verdict::default()
    }
}

/// The sentence for a valid excerpt. It makes no claim about the omitted operations.
fn excerpt(history: &History, summary: &Summary) -> Option<String> {
    let kind = history.excerpt_for().and_then(Kind::named)?.name();
    let shown = summary.findings.allowed().next().is_some();
    (summary.verdict == Conclusion::Valid).then(|| {
        if shown {
            format!("Valid: this excerpt shows `{kind}`, which the profile allows.")
        } else {
            format!("Valid: this excerpt was meant to show `{kind}`, but does not.")
        }
    })
}

/// The clause that each forbidden type violates, and a note for types that the protocol permits.
fn clauses(applied: &AppliedProfile, findings: &Findings) -> BTreeMap<String, String> {
    let text = |kind: Kind, allowed| applied.explain(kind, allowed);
    let forbidden = findings
        .forbidden()
        .map(|(kind, _)| (kind.name().to_owned(), text(kind, false)));
    let permitted = of_late_end_txn(applied, findings).map(|(kind, _)| {
        (
            kind.name().to_owned(),
            format!("{PROTOCOL}: {}", text(kind, true)),
        )
    });
    permitted.chain(forbidden).collect()
}

/// Counts the allowed findings that are severe, or that safe settings would forbid.
fn harmful(applied: &AppliedProfile, findings: &Findings) -> BTreeMap<String, u64> {
    let is_harmful = |kind| {
        sentence::is_severe(kind)
            || applied.profile.clause(kind).allowed == Allowed::BeforeKip890
            || Profile::named("safe").is_ok_and(|it| it.clause(kind).allowed == Allowed::Never)
    };
    let harmful = findings.allowed().filter(|&(kind, _)| is_harmful(kind));
    let excused = harmful.map(|(kind, found)| {
        let not_judged = findings.not_judged().filter(|(_, of, _)| *of == kind);
        let not_judged: u64 = not_judged.map(|(.., case)| case.total).sum();
        (
            kind.name().to_owned(),
            found.total.saturating_sub(not_judged),
        )
    });
    excused.filter(|(_, total)| *total > 0).collect()
}

/// The findings that are allowed because a late EndTxn request explains them.
fn of_late_end_txn<'f>(
    applied: &'f AppliedProfile,
    findings: &'f Findings,
) -> impl Iterator<Item = (Kind, &'f Found)> {
    findings.allowed().filter(|&(kind, _)| {
        applied.profile.clause(kind).allowed == Allowed::BeforeKip890
            && !applied.may_be_compacted(kind)
    })
}

/// Picks the highest-ranking conclusion that applies.
fn rank(
    findings: &Findings,
    stalls: &dyn Fn(Kind) -> bool,
    testbed_failures: &[String],
    criteria: &[Criterion],
    insufficient_data: Option<&str>,
    excused: bool,
) -> Conclusion {
    let found = |kinds: &dyn Fn(Kind) -> bool| findings.forbidden().any(|(kind, _)| kinds(kind));
    let proves_nothing = |kind: Kind| kind == Kind::NonUniqueWrite;
    // A command may fail because its cluster is gone.
    let is_excused = |kind| kind == Kind::ApplicationFailed && !testbed_failures.is_empty();
    if found(&|kind| !kind.is(Tag::Liveness) && !proves_nothing(kind) && !is_excused(kind)) {
        Conclusion::Invalid
    } else if !testbed_failures.is_empty() {
        Conclusion::Infrastructure
    } else if found(&|kind| kind.is(Tag::Liveness) && stalls(kind)) {
        Conclusion::Stalled
    } else if !excused && criteria.iter().any(|criterion| !criterion.met) {
        Conclusion::Vacuous
    } else if insufficient_data.is_some() || found(&proves_nothing) {
        Conclusion::Unknown
    } else {
        Conclusion::Valid
    }
}

pub(super) fn list<'f>(
    found: impl Iterator<Item = (Kind, &'f Found)>,
    limit: usize,
) -> Map<String, Json> {
    let types = found.map(|(kind, found)| {
        let details = found.listed.iter().take(limit);
        let mut details = details.map(|finding| Json::Object(finding.details.clone()));
        let json = match kind {
            Kind::Unseen => details.next().unwrap_or(Json::Null),
            Kind::EmptyTransactionGraph => Json::Bool(true),
            _ => Json::Array(details.collect()),
        };
        (kind.name().to_owned(), json)
    });
    types.collect()
}

pub(super) fn totals(findings: &Findings) -> BTreeMap<String, u64> {
    let mut totals = BTreeMap::new();
    for (kind, found) in findings.forbidden().chain(findings.allowed()) {
        *totals.entry(kind.name().to_owned()).or_insert(0) += found.total;
    }
    totals
}

fn count(facts: &Facts, evidence: &Evidence) -> Counts {
    let history = facts.history;
    let messages = || facts.keys.iter().flat_map(|key| &key.messages);
    let mut indeterminate = 0;
    for (_, op) in facts.data_ops() {
        if matches!(op.outcome, Outcome::Info | Outcome::Open) {
            let runs = history
                .runs(op)
                .iter()
                .filter(|run| run.kind == RunKind::Send);
            let records = runs.flat_map(|run| history.records(run));
            let acknowledged = |record| checker_analysis::facts::acknowledged(op, record);
            indeterminate += records.filter(|&&record| !acknowledged(record)).count() as u64;
        }
    }
    let holds_data = |key: &&checker_analysis::facts::KeyFacts| {
        key.messages.iter().any(|message| message.acknowledged())
    };
    let passes = facts.keys.iter().filter(holds_data).map(|key| {
        let answers = &evidence.watermarks.of(key.key).answers;
        let of_key = evidence.passes.of(key.key).iter();
        // An incomplete read ends below an offset that was known to exist when it began.
        let complete = of_key.clone().filter(|pass| {
            let mut earlier = of_key.clone().filter(|one| one.completed < pass.invoked);
            let further = earlier.all(|one| one.drain.to <= pass.drain.to);
            let before = answers
                .iter()
                .filter(|response| response.completed < pass.invoked);
            let end = before
                .filter_map(|response| response.sample.high_watermark)
                .max();
            further && end.is_none_or(|end| pass.drain.to >= end)
        });
        complete.count() as u64
    });
    // The harness restarts every broker at the end; no fault caused those elections.
    let restart = history.phases.iter().find(|p| p.name == "restart");
    let restart = restart.map_or(u32::MAX, |phase| phase.at.seq);
    Counts {
        acknowledged: messages().filter(|message| message.acknowledged()).count() as u64,
        polled: messages().filter(|message| message.read_ok()).count() as u64,
        deleted: deleted(facts, evidence),
        lost: evidence.claims.len() as u64,
        indeterminate,
        passes: passes.min().unwrap_or(0),
        leader_changes: evidence
            .watermarks
            .iter()
            .map(|(_, key)| key.epochs_begun(restart))
            .sum(),
        transactions: crate::Transactions::of(history),
        ..client_counts(history)
    }
}

/// Counts messages that were acknowledged, never read, and are below the log start offset.
fn deleted(facts: &Facts, evidence: &Evidence) -> u64 {
    let of_key = |key: &KeyFacts| {
        let start = evidence.watermarks.of(key.key).log_start.unwrap_or(0);
        let gone = |message: &&Message| {
            let last = key.last(message);
            let unread = message.acknowledged() && !message.read();
            unread && last != NONE && key.log.offsets.at(last) < start
        };
        if start > 0 {
            key.messages.iter().filter(gone).count() as u64
        } else {
            0
        }
    };
    facts.keys.iter().map(of_key).sum()
}

/// The counts that need no analysis, only the events.
pub(super) fn client_counts(history: &History) -> Counts {
    Counts {
        ops: u64::from(history.events),
        ok: history.totals.ok,
        fail: history.totals.fail,
        info: history.totals.info,
        ..Counts::default()
    }
}

/// The errors of indeterminate data operations, as jepsen.tests.kafka lists them.
pub(super) fn causes(history: &History) -> Vec<Json> {
    // Most operations share their error details.
    let mut looked_at = FxHashSet::default();
    let mut causes: Vec<Json> = Vec::new();
    let why_unknown = history.ops().iter();
    let why_unknown = why_unknown.filter(|op| op.function.is_data() && op.outcome == Outcome::Info);
    for op in why_unknown.filter(|op| looked_at.insert(op.detail)) {
        let error = history.detail(op).and_then(|detail| detail.error.as_ref());
        if let Some(error) = error.filter(|error| !causes.contains(error)) {
            causes.push(error.clone());
        }
        if causes.len() == CAUSES_LISTED {
            break;
        }
    }
    causes
}

/// Returns why the result is unknown although messages were acknowledged and read.
fn why_unknown(facts: &Facts, findings: &Findings, evidence: &Evidence) -> Option<String> {
    if let Some(why) = messages::not_judged(facts.history, findings, &evidence.accounts) {
        return Some(why);
    }
    let name = |key: KeyId| facts.history.keys().name(key);
    let (key, end, offset) = short_pass(facts, evidence)?;
    Some(format!(
        "the last final read of {} ended at offset {end}, before a message that had been at offset \
         {offset}, and the history does not show whether the log ended there: no leader responded \
         to a later ListOffsets request, or the high watermarks that they returned lag",
        name(key)
    ))
}

/// Finds a key whose last full read ended early while its log end offset is unknown. Returns the
/// key, the read's end offset, and the offset of a message beyond it.
fn short_pass(facts: &Facts, evidence: &Evidence) -> Option<(KeyId, i64, i64)> {
    let ends = ReportedWatermarks::new(facts, &evidence.watermarks);
    facts.keys.iter().find_map(|key| {
        let last = evidence.passes.of(key.key).last()?;
        let highest = key.log.offsets.iter().last()?;
        if highest < last.drain.to {
            return None;
        }
        let behind = (0..).zip(&key.messages).find_map(|(number, message)| {
            let first = key.first(message);
            let proven = evidence.passes.proven_at(key.key, number) < last.invoked;
            let offset = (first != NONE && proven).then(|| key.log.offsets.at(first))?;
            let open = offset >= last.drain.to
                && !evidence.claims.holds(key.key, number)
                && !ends.delivered_since(last.invoked, key.key, number);
            open.then_some(offset)
        });
        let offset = behind?;
        let has_end = final_end(key.key, &evidence.passes, &evidence.watermarks).is_some();
        let known = has_end && (last.asked_on || !ends.lag(key.key));
        (!known).then_some((key.key, last.drain.to, offset))
    })
}

/// A note on why an idempotent producer's message may be duplicated.
fn renewed(findings: &Findings) -> Option<String> {
    let duplicates = findings
        .excused()
        .filter(|&(excuse, kind, _)| kind == Kind::Duplicate && excuse != Excuse::NotIdempotent);
    let sentences = Vec::from_iter(duplicates.map(|(excuse, _, case)| {
        let messages = plural(case.total, "message is", "messages are");
        format!("{messages} duplicated: {}.", excuse.definition().because)
    }));
    (!sentences.is_empty()).then(|| sentences.join(" "))
}

/// If nothing was acknowledged, an empty dependency graph is expected and is not the broker's
/// fault.
fn is_vacuous(kind: Kind, counts: &Counts) -> bool {
    kind == Kind::EmptyTransactionGraph && counts.acknowledged == 0
}

/// Returns the reason if there is too little data for a verdict.
fn insufficient_data(counts: &Counts, findings: &Findings) -> Option<String> {
    if findings
        .forbidden()
        .any(|(kind, _)| kind != Kind::NonUniqueWrite && !is_vacuous(kind, counts))
    {
        return None;
    }
    match (counts.acknowledged, counts.polled) {
        _ if counts.ops == 0 => Some("the history is empty".to_owned()),
        (0, _) => Some("no message was acknowledged".to_owned()),
        (_, 0) => Some("no message was polled".to_owned()),
        _ => None,
    }
}

fn lag(facts: &Facts, evidence: &Evidence) -> Option<Lag> {
    Some(evidence.worst_lag.as_ref().map_or(
        Lag {
            key: None,
            process: None,
            time: 0,
            lag: 0,
        },
        |worst| Lag {
            key: Some(facts.history.keys().name(worst.key).to_owned()),
            process: Some(facts.history.process(worst.process).json()),
            time: worst.time,
            lag: worst.lag,
        },
    ))
}

/// Notes recorded by the test bed, and a note on throttling.
fn observed_notes(history: &History) -> impl Iterator<Item = String> {
    let throttling = reasons::throttling(history).map(|text| format!("Throttling: {text}."));
    let noted = history.observed(NOTE).map(|one| one.message().to_owned());
    noted.chain(throttling)
}

/// A note on high watermarks left unchecked because brokers report no leader epochs.
fn without_epochs(evidence: &Evidence) -> Option<String> {
    let keys = evidence.watermarks.iter();
    let responses = keys.flat_map(|(_, key)| &key.answers);
    let responses = responses.filter(|one| one.sample.epoch.is_none() && !one.is_of_follower());
    let (all, unattributed) = responses.fold((0, 0), |(all, unattributed), one| {
        (all + 1, unattributed + u64::from(one.term.is_none()))
    });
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
        Looked::Throughout => return None,
        Looked::Within => "were searched for up to a limit, so there may be more, or shorter ones",
        Looked::Not => &format!(
            "were not searched for, because there are more than {OPERATIONS_MAX} operations"
        ),
    };
    Some(format!(
        "rw cycles on polls, which the profile allows, {how} (--strict-reads always searches)."
    ))
}

/// Suggests a profile that fits the run's settings and may allow the forbidden findings.
fn excuse(history: &History, applied: &AppliedProfile, findings: &Findings) -> Option<String> {
    let name = applied.profile.name;
    let excused = |by: Allowed, profile: &str| {
        let profile = Profile::named(profile).ok()?;
        let mut kinds = findings.forbidden().map(|(kind, _)| profile.clause(kind));
        kinds.any(|clause| clause.allowed == by).then_some(())
    };
    let alone = history.min_isr().is_some_and(|min| min < 2);
    if name == "safe" && alone && excused(Allowed::LeaderChanged, "one-copy").is_some() {
        return Some(
            "min.insync.replicas is 1, so the lost messages may have been on only one broker. \
             `--profile one-copy` allows losses that a failed disk explains."
                .to_owned(),
        );
    }
    let old = name == "safe" && profile::before_kip_890(history);
    (old && excused(Allowed::BeforeKip890, "txn").is_some()).then(|| {
        "transaction-version is below 2, where a late EndTxn request may tear transactions. \
         `--profile txn` reports those cases separately."
            .to_owned()
    })
}

/// A note for a history that has only list-append operations, which were not checked.
fn of_lists(history: &History, counts: &Counts) -> Option<String> {
    let nothing = counts.acknowledged == 0 && counts.polled == 0;
    let lists = |kind| matches!(kind, RunKind::Append | RunKind::Read | RunKind::ReadUnknown);
    let mut ops = history.ops().iter().filter(|_| nothing);
    let any = ops.any(|op| history.runs(op).iter().any(|run| lists(run.kind)));
    any.then(|| {
        "The history has list operations, which were not checked: use `--model list-append`."
            .to_owned()
    })
}

pub(super) fn notes(history: &History) -> Vec<String> {
    let mut notes = settings::ignored(history);
    notes.extend(history.remarks.iter().cloned());
    if history.truncated {
        notes.push(CUT_OFF.to_owned());
    }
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
