//! `fetch-skip`: a fetch passed a committed message at or after the requested offset.
//!
//! A consumer goes on after the last whole batch of a response. Every message up to there must be
//! in it, unless compaction may have removed it. At read_uncommitted, that includes the messages of
//! aborted transactions. An empty response passes nothing. No deletion explains a skip, because a
//! fetch below the log start offset gets OFFSET_OUT_OF_RANGE (`UnifiedLog.read`).

use std::cell::LazyCell;
use std::collections::BTreeMap;

use checker_history::{Acks, KeyId};

use super::shared::read_witnesses::EXCEPTIONS;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::compaction::acknowledged_offsets;
use crate::facts::Facts;
use crate::findings::Findings;
use crate::kind::Kind;
use crate::lookup::reads::{raw_read, was_stored};
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "fetch-skip",
    title: "Messages left out of a fetch",
    meaning: "A fetch returned later records, and left out a committed one at or after the \
              requested offset.",
    cause: "The fetch begins at the next batch when its offset is inside a batch, or skips a batch \
            that exceeds its byte limit.",
    sketch: "fetch from 5  ·  got 8 9",
    rank: 292,
    describe: Describe::As(
        "a fetch from offset {requested} went on to offset {returned} without {message} \
         (Fetch{request}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a fetch returns the records from the requested offset on",
        "Kafka protocol guide, Fetch; KIP-74",
    ),
    exceptions: EXCEPTIONS,
    tags: &[Tag::Compaction],
    counted: Counted::Each("fetch left out messages", "fetches left out messages"),
    needs: &[Need::Fetches],
    ..InLogs::found_by(Search::Alone(find), recheck)
};

fn find(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    let uncommitted = LazyCell::new(|| uncommitted_messages(context.facts));
    let fetches = context.facts.random_reads().fetches.iter();
    for fetch in fetches.filter(|fetch| fetch.is_ok) {
        let mut returned = Vec::from_iter(fetch.value.records.iter().map(|record| record.0));
        returned.sort_unstable();
        let is_missing = |offset: i64| returned.binary_search(&offset).is_err();
        let passed = fetch.value.at..fetch.value.offset.unwrap_or(0);
        let mut due = context.uncompacted(fetch, passed.clone());
        let mut skipped = due.find(|(offset, _)| is_missing(*offset));
        if skipped.is_none() && !fetch.value.read_committed && !passed.is_empty() {
            let removal = context.removal_for(fetch);
            let messages = &context.facts.key(fetch.key).messages;
            let mut due = uncommitted.range((fetch.key, passed.start)..(fetch.key, passed.end));
            skipped = due.find_map(|(&(_, offset), &number)| {
                let message = &messages[number as usize];
                // A message that was sent later has taken the offset after a truncation.
                let was_sent = message
                    .writer()
                    .is_some_and(|send| !history.op(fetch.op).precedes(history.op(send)));
                let is_skipped =
                    was_sent && is_missing(offset) && removal.of_compacted(number).is_none();
                is_skipped.then_some((offset, message))
            });
        }
        if let Some((offset, message)) = skipped {
            findings.add(
                Kind::FetchSkip,
                context.claim_of_read(fetch, offset),
                || {
                    let details = context.read_details(fetch, offset);
                    details.value(message.value)
                },
            );
        }
    }
}

/// By key and offset, the messages that were acknowledged with acks=all, in a transaction that is
/// not known to have committed.
fn uncommitted_messages(facts: &Facts) -> BTreeMap<(KeyId, i64), u32> {
    let is_replicated = facts.acks == Acks::All;
    let all = acknowledged_offsets(facts)
        .into_iter()
        .filter(|_| is_replicated);
    all.map(|((key, number), offset)| ((key, offset), number))
        .collect()
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let (fetch, offset) = (
        raw_read(raw, raw.op(finding, "op"))?,
        integer(finding, "offset"),
    );
    require(
        (Some(fetch.at)..fetch.offset).contains(&offset),
        "the fetch passed that offset",
    )?;
    require(
        fetch.records.iter().all(|it| Some(it.0) != offset),
        "it returned nothing there",
    )?;
    was_stored(raw, finding)
}
