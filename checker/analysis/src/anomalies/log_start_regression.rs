//! `log-start-regression`: a leader reports a log start offset below an acknowledged DeleteRecords,
//! or below one that it has itself reported in the same leader epoch.
//!
//! Kafka responds once the live replicas have the new log start offset, and checkpoints it only
//! from time to time and at a graceful shutdown (KIP-107). So a broker may forget it in a crash,
//! and one that was down may be elected without it. A broker may also lag by the declared
//! visibility delay, but not behind itself. Consecutive responses with the same log start offset
//! are one finding.

use checker_history::deletion::Deletion;
use checker_history::{KeyId, Outcome};
use rustc_hash::FxHashMap;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::visibility_delay::VisibilityDelay;
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::logs::samples;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule};
use crate::timeline::watermarks::{KeyResponses, ListOffsetsResponse};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "log-start-regression",
    title: "Deleted records came back",
    meaning: "ListOffsets returned a log start offset below the offset of an acknowledged \
              DeleteRecords request, or below an earlier response of the same leader.",
    cause: "The log start offset is kept only in memory, or is derived from the first segment.",
    sketch: "delete below 9  ·  log start offset 4",
    rank: 105,
    describe: Describe::As(
        "the records of {key} below offset {from} were deleted, and afterwards broker {asked} \
         returned log start offset {to} ({operations}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::CRASHED_OR_REPLACED,
        "deleted records stay deleted, unless the broker crashes or another one takes over",
        "KIP-107 (DeleteRecords)",
    ),
    guarantee: Some(Guarantee::Watermarks),
    tags: &[Tag::Grave],
    needs: &[Need::Deletions, Need::LogStart],
    counted: Counted::Each(
        "time deleted records came back",
        "times deleted records came back",
    ),
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// By broker, its responses whose log start offset is above those of all its later responses.
#[derive(Default)]
struct OwnReports<'r>(FxHashMap<i64, Vec<&'r ListOffsetsResponse>>);

impl<'r> OwnReports<'r> {
    /// Adds a response. Returns its broker's last earlier response with a higher log start offset.
    fn add(&mut self, response: &'r ListOffsetsResponse) -> Option<&'r ListOffsetsResponse> {
        let start = response.sample.log_start;
        let reports = self.0.entry(response.sample.asked?).or_default();
        reports.truncate(reports.partition_point(|report| report.sample.log_start > start));
        let mut higher = reports.iter().copied();
        let higher = higher.rfind(|report| report.completed < response.invoked);
        reports.push(response);
        higher
    }
}

fn find(context: &Context, findings: &mut Findings) {
    find_after_requests(context, findings);
    for (key, responses) in context.watermarks.iter() {
        find_within_terms(context, key, responses, findings);
    }
}

/// A leader only ever raises its log start offset (`UnifiedLog.maybeIncrementLogStartOffset`).
fn find_within_terms(
    context: &Context,
    key: KeyId,
    responses: &KeyResponses,
    findings: &mut Findings,
) {
    let history = context.facts.history;
    for (earlier, later) in responses.log_starts_taken_back() {
        let is_after_request = history.deletions().any(|deletion| {
            let was_acknowledged =
                deletion.op.outcome == Outcome::Ok && deletion.op.completed.seq < later.invoked;
            was_acknowledged
                && deletion.key == key
                && Some(deletion.before) > later.sample.log_start
        });
        // Without leaders, the brokers share no leader epoch.
        if is_after_request || later.is_of_follower() || history.is_leaderless() {
            continue;
        }
        let leader = (later.sample.asked, later.term);
        let span = (earlier.invoked, later.completed);
        let claim = context.excuses.of_lower_log_start(key, leader, span, true);
        findings.add(Kind::LogStartRegression, claim, || {
            Details::new(history)
                .key(key)
                .from(earlier.sample.log_start)
                .to(later.sample.log_start)
                .asked(later.sample.asked)
                .ops(&[earlier.sample.op, later.sample.op])
        });
    }
}

fn find_after_requests(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    let delay = VisibilityDelay::of(history);
    // By key, each deletion that went further than all before it.
    let mut deletions: FxHashMap<KeyId, Vec<Deletion>> = FxHashMap::default();
    for deletion in history
        .deletions()
        .filter(|it| it.op.outcome == Outcome::Ok)
    {
        let of_key = deletions.entry(deletion.key).or_default();
        if of_key.last().is_none_or(|it| it.before < deletion.before) {
            of_key.push(deletion);
        }
    }
    for (key, responses) in context.watermarks.iter() {
        let Some(deletions) = deletions.get(&key) else {
            continue;
        };
        let mut latest_term = None;
        let mut reported = None;
        let mut own_reports = OwnReports::default();
        for response in &responses.answers {
            let Some(start) = response.sample.log_start else {
                continue;
            };
            let higher = own_reports.add(response);
            if response.is_of_follower() || response.term < latest_term {
                continue;
            }
            latest_term = response.term;
            let broker = response.sample.asked;
            let done = deletions.partition_point(|it| it.op.completed.seq < response.invoked);
            let visible = deletions[..done].partition_point(|deletion| {
                higher.is_some() || delay.has_passed(deletion.id, response.sample.op)
            });
            let Some(deletion) = deletions[..visible].last().filter(|it| it.before > start) else {
                continue;
            };
            let excuses = &context.excuses;
            let higher = higher.filter(|report| {
                excuses.keeps_log_start(key, report, response.term, response.completed)
                    && !excuses.may_have_crashed_after(report, deletion.op.invoked.seq)
            });
            let had_it = higher.is_some();
            // A crash does not explain the loss of what the broker reported after that crash.
            let held_from = higher.map_or(0, |report| report.invoked);
            let span = (held_from.max(deletion.op.invoked.seq), response.completed);
            let leader = (broker, response.term);
            let details = || {
                Details::new(history)
                    .key(key)
                    .from(deletion.before)
                    .to(start)
                    .asked(broker)
                    .ops(&[deletion.id, response.sample.op])
                    .finish()
            };
            let deleted = deletion.op.completed.seq;
            let of_deposed =
                excuses.of_deletion_by_successor(key, response.term, deleted, response.sample.op);
            if let Some(claim) = of_deposed.filter(|_| !had_it) {
                findings.add(Kind::LogStartRegression, claim, details);
                continue;
            }
            let claim = excuses.of_lower_log_start(key, leader, span, had_it);
            let stands = !claim.has_grounds();
            if reported.is_some_and(|(at, worst)| at == start && worst >= stands) {
                continue;
            }
            reported = Some((start, stands));
            findings.add(Kind::LogStartRegression, claim, details);
        }
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let [request, response] = raw.pair(finding, "it names two operations")?;
    let (from, to) = (integer(finding, "from"), integer(finding, "to"));
    let mut deletions = raw
        .history
        .deletions()
        .filter(|it| it.op.index == request.index);
    let is_requested = deletions.any(|it| (Some(it.key), Some(it.before)) == (finding.key, from));
    let is_reported = samples(raw, request, finding).any(|sample| sample.log_start == from);
    require(
        is_requested || is_reported,
        "the first deleted up to that offset, or reported it",
    )?;
    require(
        request.outcome == Outcome::Ok && request.precedes(response),
        "it was acknowledged before the second",
    )?;
    require(
        to < from && samples(raw, response, finding).any(|it| it.log_start == to),
        "the second returned a lower log start offset",
    )
}
