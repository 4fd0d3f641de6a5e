//! `fetch-skip`: a fetch passed a committed message at or after the requested offset.
//!
//! A consumer goes on after the last whole batch of a response. Every message up to there must be
//! in it, unless retention, DeleteRecords or compaction may have removed it. An empty response
//! passes nothing.

use serde_json::Value as Json;

use super::shared::read_witnesses::{EXCEPTIONS, request};
use crate::definition::{Anomaly, Context, Counted, InLogs, Search, Tag};
use crate::findings::{Finding, Findings};
use crate::kind::Kind;
use crate::lookup::reads::{raw_read, was_stored};
use crate::lookup::{Claim, Lookup, claim, integer};
use crate::promise::{Allowed, rule};
use crate::wording::{field, message};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "fetch-skip",
    title: "Messages left out of a fetch",
    meaning: "A fetch returned later records, and left out a committed one at or after the \
              requested offset.",
    cause: "The fetch begins at the next batch when its offset is inside a batch, or skips a batch \
            that exceeds its byte limit.",
    sketch: "fetch from 5  ·  got 8 9",
    rank: 292,
    describe: Some(describe),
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
    ..InLogs::found_by(Search::Alone(find), recheck)
};

fn find(context: &Context, findings: &mut Findings) {
    for fetch in context
        .facts
        .random_reads()
        .fetches
        .iter()
        .filter(|it| it.is_ok)
    {
        let mut returned = Vec::from_iter(fetch.value.records.iter().map(|it| it.0));
        returned.sort_unstable();
        let mut due = context.retained(fetch, fetch.value.at..fetch.value.offset.unwrap_or(0));
        if let Some((offset, _)) = due.find(|it| returned.binary_search(&it.0).is_err()) {
            findings.add(Kind::FetchSkip, context.about_read(fetch, offset), || {
                context.read_details(fetch, offset).finish()
            });
        }
    }
}

fn recheck(raw: &Lookup, finding: &Finding) -> Claim {
    let (fetch, offset) = (
        raw_read(raw, raw.op(finding, "op"))?,
        integer(finding, "offset"),
    );
    claim(
        (Some(fetch.at)..fetch.offset).contains(&offset),
        "the fetch passed that offset",
    )?;
    claim(
        fetch.records.iter().all(|it| Some(it.0) != offset),
        "it returned nothing there",
    )?;
    was_stored(raw, finding)
}

fn describe(witness: &Json) -> String {
    let is = |name: &str| field(witness, name);
    format!(
        "a fetch from offset {} went on to offset {} without {} ({}).",
        is("requested"),
        is("returned"),
        message(witness),
        request("Fetch", witness)
    )
}
