//! `search-skip`: a search by time skipped a committed message whose timestamp is high enough.
//!
//! The result must be the lowest offset with at least that timestamp, which need not be the nearest
//! time. A search that finds nothing has passed all that the same broker had reported as readable,
//! and so has one for the highest timestamp. Timestamps are known from fetches.

use checker_history::random_reads::MAX_TIMESTAMP;
use serde_json::Value as Json;

use super::shared::read_witnesses::EXCEPTIONS;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::findings::Findings;
use crate::kind::Kind;
use crate::lookup::reads::{raw_read, raw_record, was_stored};
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::need::Need;
use crate::promise::{Allowed, rule};
use crate::wording::{fill, has};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "search-skip",
    title: "Messages passed by a search by time",
    meaning: "A search by time returned a later offset, or none, although a committed message has \
              a timestamp that is high enough.",
    cause: "The search assumes ordered timestamps, compares only one timestamp of each batch, or \
            uses a stale index.",
    sketch: "time 20 at 5  ·  search 20: 8",
    rank: 294,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a search finds the first record with at least that timestamp",
        "KIP-79 (search by time); KIP-734",
    ),
    exceptions: EXCEPTIONS,
    tags: &[Tag::Compaction],
    counted: Counted::Each(
        "search by time skipped a message",
        "searches by time skipped a message",
    ),
    needs: &[Need::Searches],
    ..InLogs::found_by(Search::Alone(find), recheck)
};

fn find(context: &Context, findings: &mut Findings) {
    let reads = context.facts.random_reads();
    for search in reads.searches.iter().filter(|it| it.is_ok) {
        let result = &search.value;
        let passed = match result.at {
            MAX_TIMESTAMP => result
                .timestamp
                .map(|it| it.saturating_add(1))
                .zip(result.end),
            time => Some(time)
                .filter(|it| *it >= 0)
                .zip(result.offset.or(result.end)),
        };
        let Some((time, below)) = passed else {
            continue;
        };
        let (records, start) = (
            reads.split(search.key, below).0,
            context.removal_for(search).bound(),
        );
        let first = records.partition_point(|it| it.max_timestamp < time || it.offset < start);
        let mut due = records[first..].iter().filter(|it| it.timestamp >= time);
        if let Some(record) = due.find(|it| context.is_retained(search, it.offset, it.value)) {
            let claim = context.claim_of_read(search, record.offset);
            findings.add(Kind::SearchSkip, claim, || {
                let details = context
                    .read_details(search, record.offset)
                    .ops(&[record.op]);
                details
                    .timestamp(record.timestamp)
                    .json("returned-timestamp", result.timestamp)
                    .finish()
            });
        }
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let search = raw_read(raw, raw.op(finding, "op"))?;
    let (offset, timestamp, _) = raw_record(raw, finding)?;
    let was_due = match search.at {
        MAX_TIMESTAMP => Some(timestamp) > search.timestamp && Some(offset) < search.end,
        time => timestamp >= time && Some(offset) < search.offset.or(search.end),
    };
    require(was_due, "the search passed it")?;
    was_stored(raw, finding)
}

fn describe(witness: &Json) -> String {
    let search = if witness["requested"] == MAX_TIMESTAMP {
        "a search for the highest timestamp returned {returned-timestamp},"
    } else if has(witness, "returned") {
        "a search for timestamp {requested} returned offset {returned},"
    } else {
        "a search for timestamp {requested} found nothing,"
    };
    let end = "although {message} has timestamp {timestamp} (ListOffsets{request}).";
    fill(witness, &[search, end].join(" "))
}
