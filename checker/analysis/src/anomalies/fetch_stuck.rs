//! `fetch-stuck`: with no fault in effect, fetches of one offset made no progress.
//!
//! One process repeated the request for the silence limit, and every response was empty, out of
//! range, or an error that no change of leader explains. The offset is not below the log start
//! offset, and a message at or after it had been polled, and must still be there. The first batch
//! is due even if it exceeds the byte limits (KIP-74).

use std::collections::BTreeMap;

use checker_history::{FaultStage, History};

use super::shared::read_witnesses::EXCEPTIONS;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::timeouts::{self, Timer};
use crate::facts::random_reads::Read;
use crate::findings::Findings;
use crate::kind::Kind;
use crate::lookup::reads::{raw_read, was_stored};
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::need::Need;
use crate::promise::{Allowed, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "fetch-stuck",
    title: "Fetches without progress",
    meaning: "After the last fault, fetches of one offset stayed empty or failed, although \
              committed messages follow it.",
    cause: "A batch that exceeds the byte limit is not returned, or an offset inside a batch, in \
            a gap or at the log start is not found.",
    sketch: "fetch from 5: nothing  ·  polled 5 6",
    rank: 634,
    describe: Describe::As(
        "for {waited:duration}, fetches from offset {requested} got {response}, although \
         {message} had been polled (Fetch{request}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a fetch below the last stable offset makes progress",
        "Kafka protocol guide, Fetch; KIP-74",
    ),
    exceptions: EXCEPTIONS,
    tags: &[Tag::Liveness, Tag::Compaction],
    counted: Counted::Each(
        "offset could not be fetched",
        "offsets could not be fetched",
    ),
    needs: &[Need::Fetches],
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// For a history without a silence limit, whose reader has not insisted for much longer.
const DEFAULT_LIMIT_NS: i64 = 5_000_000_000;
const ATTEMPTS: usize = 3;
/// The errors that are about the request, and not about which broker leads.
const ERRORS: [&str; 6] = [
    "OFFSET_OUT_OF_RANGE",
    "UNKNOWN_SERVER_ERROR",
    "CORRUPT_MESSAGE",
    "INVALID_REQUEST",
    "MALFORMED",
    "DISCONNECTED",
];

fn find(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    let steps = BTreeMap::from_iter(
        history
            .nemesis
            .iter()
            .map(|it| ((&it.fault, &it.id), it.step)),
    );
    if steps.values().any(|it| *it < FaultStage::Healed) {
        return;
    }
    let calm = history.nemesis.last().map_or(0, |it| it.at.seq);
    let mut series: BTreeMap<_, Vec<&Read>> = BTreeMap::new();
    for fetch in &context.facts.random_reads().fetches {
        let op = history.op(fetch.op);
        let attempts = series
            .entry((op.process, fetch.key, fetch.value.at))
            .or_default();
        match op.invoked.seq > calm && response(history, fetch).is_some() {
            true => attempts.push(fetch),
            false => attempts.clear(),
        }
    }
    let limit = timeouts::silence_limit(history, context.options);
    let timer = Timer::new(history, limit.unwrap_or(DEFAULT_LIMIT_NS));
    for attempts in series.values().filter(|it| it.len() >= ATTEMPTS) {
        let (first, last) = (history.op(attempts[0].op), attempts[attempts.len() - 1]);
        let last_began = history.op(last.op).invoked.time;
        let waited = last_began.saturating_sub(first.completed.time);
        let is_overdue = last_began >= timer.deadline(first.completed.time);
        if !is_overdue || last.value.at < context.removal_for(last).bound() {
            continue;
        }
        let mut due = context.retained(last, last.value.at..i64::MAX);
        let due = due.find(|it| {
            it.1.first_reader()
                .is_some_and(|it| history.op(it).precedes(first))
        });
        if let Some((offset, _)) = due {
            findings.add(
                Kind::FetchStuck,
                context.claim_of_read(last, offset),
                || {
                    let details = context.read_details(last, offset).ops(&[attempts[0].op]);
                    details
                        .json("waited", waited)
                        .json("response", response(history, last))
                },
            );
        }
    }
}

/// What a fetch got in place of records.
fn response<'h>(history: &'h History, fetch: &Read) -> Option<&'h str> {
    if fetch.is_ok {
        return (fetch.value.offset <= Some(fetch.value.at)).then_some("no records");
    }
    let error = history.error(history.op(fetch.op))?;
    error["code"].as_str().filter(|it| ERRORS.contains(it))
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let first = raw_read(raw, raw.ops(finding, "ops").pop())?;
    let last = raw_read(raw, raw.op(finding, "op"))?;
    require(
        first.at == last.at && first.offset.max(last.offset) <= Some(last.at),
        "neither fetch made progress",
    )?;
    was_stored(raw, finding)
}
