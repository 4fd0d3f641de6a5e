//! `search-too-early`: a search by time returned a message with a lower timestamp.
//!
//! A consumer that seeks there reads more than it asked for, but misses nothing. Some brokers
//! return the end of the log when no record is new enough, so only an offset counts that was
//! readable before the search. A user may declare a tolerance, within which nothing is reported.

use checker_history::declarations::SEARCH_TOLERANCE;
use serde_json::Value as Json;

use super::shared::read_witnesses::EXCEPTIONS;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search};
use crate::findings::Findings;
use crate::kind::Kind;
use crate::lookup::reads::{raw_read, raw_record, was_stored};
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::need::Need;
use crate::promise::{Allowed, rule};
use crate::wording::fill;

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "search-too-early",
    title: "Search by time too early",
    meaning: "A search by time returned a message whose timestamp is below the requested one. \
              Consumers read too much, but miss nothing.",
    cause: "The search returns the first offset of a batch or a segment, or the record before the \
            right one.",
    sketch: "time 10 at 5  ·  search 20: 5",
    rank: 296,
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
    counted: Counted::Each(
        "search by time returned too old a message",
        "searches by time returned too old a message",
    ),
    needs: &[Need::Searches],
    ..InLogs::found_by(Search::Alone(find), recheck)
};

fn find(context: &Context, findings: &mut Findings) {
    let reads = context.facts.random_reads();
    let tolerance_ms = context.facts.history.declared_ms(SEARCH_TOLERANCE);
    for search in reads.searches.iter().filter(|it| it.is_ok) {
        let result = &search.value;
        let found = result.offset.filter(|it| Some(*it) < result.end);
        let found = found.and_then(|it| reads.at(search.key, it));
        // For the highest timestamp, the offset must be that of the timestamp in the response.
        let least = if result.at < 0 {
            result.timestamp
        } else {
            Some(result.at)
        };
        if let Some(record) = found.filter(|record| {
            Some(record.timestamp.saturating_add(tolerance_ms)) < least
                && context.is_retained(search, record.offset, record.value)
        }) {
            let claim = context.claim_of_read(search, record.offset);
            findings.add(Kind::SearchTooEarly, claim, || {
                let details = context
                    .read_details(search, record.offset)
                    .ops(&[record.op]);
                details
                    .json("timestamp", record.timestamp)
                    .json("least", least)
            });
        }
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let search = raw_read(raw, raw.op(finding, "op"))?;
    let (offset, timestamp, _) = raw_record(raw, finding)?;
    require(search.offset == Some(offset), "the search returned it")?;
    require(
        timestamp < search.at || search.at < 0 && Some(timestamp) < search.timestamp,
        "its timestamp is too low",
    )?;
    was_stored(raw, finding)
}

fn describe(witness: &Json) -> String {
    let search = match witness["requested"] == witness["least"] {
        true => "a search for timestamp {least}",
        false => "a search for the highest timestamp {least}",
    };
    let end = "returned {message}, whose timestamp is {timestamp} (ListOffsets{request}).";
    fill(witness, &[search, end].join(" "))
}
