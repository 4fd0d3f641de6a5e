//! `read-below-log-start`: a fetch, a search by time or a poll returned a deleted record.
//!
//! Before the request, the same broker had reported a higher log start offset, or a DeleteRecords
//! request for the record had been acknowledged. A search for the highest timestamp is not checked,
//! because KIP-734 does not say that it leaves deleted records out. There is one finding for each
//! key and log start offset.
//!
//! A poll may return records that were fetched long before. So it counts only if a leader had
//! reported the higher log start offset before its consumer began.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use checker_history::random_reads::FETCH_AT;
use checker_history::{KeyId, Op, OpId, Outcome, RunKind};
use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::visibility_delay::VisibilityDelay;
use crate::facts::random_reads::Read;
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::logs::samples;
use crate::lookup::reads::has_returned;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, rule};
use crate::timeline::watermarks::ListOffsetsResponse;
use crate::wording::fill;

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "read-below-log-start",
    title: "Deleted records were read",
    meaning: "A fetch, a search by time or a poll returned an offset below the log start offset.",
    cause: "The first segment still holds deleted records, and reads do not leave them out.",
    sketch: "log start offset 4  ·  search finds 0",
    rank: 107,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::CRASHED_OR_REPLACED,
        "deleted records are not served, unless the broker crashes or another one takes over",
        "KIP-107 (DeleteRecords)",
    ),
    tags: &[Tag::Grave],
    counted: Counted::Each(
        "read returned a deleted record",
        "reads returned a deleted record",
    ),
    needs: &[Need::LogStart],
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// A log start offset that held before a read.
struct Start {
    offset: i64,
    shown_by: OpId,
    /// The event from which a crash may have undone it.
    since: u32,
    /// The broker that served the read has reported it, and can have lost it only in a crash.
    is_own: bool,
    /// The event at which the deletion was acknowledged, unless a response has shown it.
    acknowledged: Option<u32>,
}

fn find(context: &Context, findings: &mut Findings) {
    find_in_requests(context, findings);
    let mut keys = context.watermarks.iter();
    if keys.any(|(_, responses)| responses.log_start > Some(0)) {
        find_in_polls(context, findings);
    }
}

fn find_in_polls(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    let mut reported = BTreeSet::new();
    for (id, poll) in history.iter().filter(|(_, op)| op.outcome == Outcome::Ok) {
        for run in history.runs_of(poll, RunKind::Poll) {
            let first = history.records(run).first();
            let Some(offset) = first.and_then(|record| record.offset()) else {
                continue;
            };
            let Some(response) = response_before_consumer(context, run.key, poll) else {
                continue;
            };
            let Some(log_start) = response.sample.log_start.filter(|start| offset < *start) else {
                continue;
            };
            let span = (response.invoked, poll.completed.seq);
            let is_own = is_served_by(context, run.key, poll, response);
            let leader = match is_own {
                true => (response.sample.asked, response.term),
                false => (None, None),
            };
            let claim = (context.excuses).of_lower_log_start(run.key, leader, span, is_own);
            // Each replica applies retention by itself, so another leader may rightly have more.
            let responses = context.watermarks.of(run.key);
            if claim.has_grounds() && !responses.was_requested(offset, response.completed) {
                continue;
            }
            if !reported.insert((run.key, log_start, claim.has_grounds())) {
                continue;
            }
            findings.add(Kind::ReadBelowLogStart, claim, || {
                Details::new(history)
                    .key(run.key)
                    .offset(offset)
                    .json("log-start", log_start)
                    .ops(&[response.sample.op])
                    .op(Some(id))
            });
        }
    }
}

/// Whether only the leader of `response` can have served a poll. A final read follows the recovery
/// of the cluster, so it meets no deposed leader.
fn is_served_by(context: &Context, key: KeyId, poll: &Op, response: &ListOffsetsResponse) -> bool {
    let history = context.facts.history;
    let mut final_reads = history.drains.iter().map(|drain| history.op(drain.op));
    let is_in_final_read = final_reads.any(|final_read| {
        let span = final_read.invoked.seq..final_read.completed.seq;
        final_read.process == poll.process && span.contains(&poll.completed.seq)
    });
    let responses = context.watermarks.of(key).answers.iter();
    let mut later = responses.filter(|later| later.invoked > poll.completed.seq);
    let has_same_leader = |later: &ListOffsetsResponse| {
        later.term.is_some() && later.term == response.term && !history.is_leaderless()
    };
    is_in_final_read && later.next().is_some_and(has_same_leader)
}

/// The last response of a key's leader that every broker must have known when a poll's consumer
/// began to fetch.
fn response_before_consumer<'c>(
    context: &'c Context,
    key: KeyId,
    poll: &Op,
) -> Option<&'c ListOffsetsResponse> {
    let history = context.facts.history;
    let start = context.excuses.consumer_starts().before(poll)?;
    let began = VisibilityDelay::of(history).before(history.op(start.op).invoked);
    let all = &context.watermarks.of(key).answers;
    let earlier = &all[..all.partition_point(|response| response.completed < began.seq)];
    earlier.iter().rfind(|response| !response.is_of_follower())
}

fn find_in_requests(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    let mut reported = BTreeSet::new();
    let reads = context.facts.random_reads().of_records();
    let delay = VisibilityDelay::of(history);
    let deletions = LazyCell::new(|| Vec::from_iter(history.deletions()));
    for read in reads.filter(|it| it.value.at >= 0 && it.highest_record().is_some()) {
        let op = history.op(read.op);
        let first = read
            .value
            .records
            .iter()
            .map(|it| it.0)
            .filter(|it| *it >= read.value.at);
        let Some(offset) = first.min().or(read
            .highest_record()
            .filter(|_| read.value.records.is_empty()))
        else {
            continue;
        };
        let term = context.serving_term(read);
        let requested = || {
            let earlier = deletions
                .iter()
                .filter(|it| it.key == read.key && it.op.precedes(op))
                .filter(|deletion| delay.has_passed(deletion.id, read.op));
            let mut acknowledged = earlier.filter(|it| it.op.outcome == Outcome::Ok);
            acknowledged.rfind(|it| it.before > offset).map(|it| Start {
                offset: it.before,
                shown_by: it.id,
                since: it.op.invoked.seq,
                is_own: false,
                acknowledged: Some(it.op.completed.seq),
            })
        };
        let was_requested = context
            .watermarks
            .of(read.key)
            .was_requested(offset, op.invoked.seq);
        let start = own_start(context, read, term, offset);
        let Some(start) = start.or_else(|| was_requested.then(requested).flatten()) else {
            continue;
        };
        let leader = (read.value.asked, term);
        let span = (start.since, op.completed.seq);
        let excuses = &context.excuses;
        let of_deposed = start
            .acknowledged
            .and_then(|deleted| excuses.of_deletion_by_successor(read.key, term, deleted, read.op));
        let is_deposed = of_deposed.is_some();
        let claim = of_deposed
            .unwrap_or_else(|| excuses.of_lower_log_start(read.key, leader, span, start.is_own));
        if !reported.insert((read.key, start.offset, claim.has_grounds(), is_deposed)) {
            continue;
        }
        findings.add(Kind::ReadBelowLogStart, claim, || {
            Details::new(history)
                .key(read.key)
                .offset(offset)
                .json("log-start", start.offset)
                .json("request", history.function_name(op))
                .asked(read.value.asked)
                .json("version", read.value.version)
                .ops(&[start.shown_by])
                .op(Some(read.op))
        });
    }
}

/// The log start offset in the last response of the read's broker before the read, if it is above
/// `offset`.
fn own_start(context: &Context, read: &Read, term: Option<i64>, offset: i64) -> Option<Start> {
    let all = &context.watermarks.of(read.key).answers;
    let broker = read.value.asked?;
    let op = context.facts.history.op(read.op);
    let invoked = op.invoked.seq;
    let earlier = &all[..all.partition_point(|it| it.completed < invoked)];
    let response = earlier.iter().rfind(|it| it.sample.asked == Some(broker))?;
    Some(Start {
        offset: response.sample.log_start.filter(|start| offset < *start)?,
        shown_by: response.sample.op,
        since: response.invoked,
        is_own: (context.excuses).keeps_log_start(read.key, response, term, op.completed.seq),
        acknowledged: None,
    })
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let read = raw.op(finding, "op").ok_or("it names a read")?;
    let earlier = raw
        .ops(finding, "ops")
        .pop()
        .ok_or("it names the deletion")?;
    let offset = integer(finding, "offset");
    let start = integer(finding, "log-start");
    require(
        has_returned(raw, read, finding, offset),
        "it returned that offset",
    )?;
    let is_reported = samples(raw, earlier, finding).any(|it| it.log_start == start);
    let mut deletions = raw.history.deletions();
    let is_requested = deletions.any(|it| it.op.index == earlier.index && Some(it.before) == start);
    require(
        earlier.precedes(read) && offset < start && (is_reported || is_requested),
        "the log had started above it",
    )
}

fn describe(witness: &Json) -> String {
    let api = match witness["request"].as_str() {
        Some(FETCH_AT) | None => "Fetch",
        Some(_) => "ListOffsets",
    };
    let parts = [
        "a {who-read} offset {offset} of {key}, although the log start offset had been \
         {log-start} (",
        api,
        "{request}).",
    ];
    fill(witness, &parts.concat())
}
