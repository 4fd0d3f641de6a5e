//! `wrong-fetch`: a fetch returned a record that is not the one at its offset.
//!
//! The record differs from what was sent, or consumers polled another message there, or an earlier
//! fetch returned it with another timestamp, or the fetch was read_committed and its send failed.
//! What a poll returned too is left to the anomalies of polls.

use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, InLogs, Search};
use crate::evidence::random_reads::Read;
use crate::evidence::read_witnesses::{EXCEPTIONS, raw_read, request};
use crate::findings::{Finding, Findings};
use crate::kind::Kind;
use crate::lookup::{Claim, Lookup, claim, integer};
use crate::promise::{Allowed, rule, source};
use crate::wording::field;

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "wrong-fetch",
    title: "Wrong record in a fetch",
    meaning: "A fetch returned a record that was changed, was aborted, or belongs at another \
              offset.",
    cause: "Old records are read by other code than recent ones, or a fetch that begins inside a \
            batch or a transaction is handled wrongly.",
    sketch: "poll 5: A  ·  fetch 5: B",
    rank: 95,
    describe: Some(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "every fetch of an offset returns the same record",
        source::DESIGN,
    ),
    exceptions: EXCEPTIONS,
    counted: Counted::Each(
        "fetch returned a wrong record",
        "fetches returned a wrong record",
    ),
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
        let mut records = fetch.value.records.iter();
        if let Some(finding) = records.find_map(|it| compare(context, fetch, it)) {
            findings.add(Kind::WrongFetch, fetch.key, || finding);
        }
    }
}

fn compare(
    context: &Context,
    fetch: &Read,
    &(offset, ref json, timestamp, _): &(i64, Json, i64, i64),
) -> Option<Finding> {
    let (facts, key) = (context.facts, context.facts.key(fetch.key));
    let details = |difference: String| {
        let details = context.read_details(fetch, offset);
        details
            .json("fetched", json.clone())
            .json("difference", difference)
    };
    if let Some(why) = json["corrupt"].as_str() {
        return Some(
            details(format!("a changed record: {why}"))
                .json("corrupt", why)
                .finish(),
        );
    }
    let value = facts.history.values().find(json)?;
    let Some((_, polled)) = context.committed_at(fetch.key, offset) else {
        let message = &key.messages[key.find(value)? as usize];
        let writer = message.writer()?;
        let is_aborted = message.failed() && message.sends == 1 && !facts.is_excused(writer);
        return (fetch.value.read_committed && is_aborted && !message.read()).then(|| {
            let details = details(format!("message {json}, which was aborted or refused"));
            details.op("writer", Some(writer)).finish()
        });
    };
    if polled.value != value {
        let polled = facts.history.values().json(polled.value);
        return Some(details(format!("message {json}, where consumers polled {polled}")).finish());
    }
    let first = facts.random_reads().at(fetch.key, offset)?;
    (first.value == value && first.timestamp != timestamp).then(|| {
        let difference = format!(
            "the timestamp {timestamp}, which had been {}",
            first.timestamp
        );
        details(difference).ops("ops", &[first.op]).finish()
    })
}

fn recheck(raw: &Lookup, finding: &Finding) -> Claim {
    let records = raw_read(raw, raw.op(finding, "op"))?.records;
    let named = (integer(finding, "offset"), finding.details.get("fetched"));
    claim(
        records.iter().any(|it| (Some(it.0), Some(&it.1)) == named),
        "it returned that record",
    )
}

fn describe(witness: &Json) -> String {
    let is = |name: &str| field(witness, name);
    format!(
        "at offset {} of {}, a fetch from offset {} returned {} ({}).",
        is("offset"),
        is("key"),
        is("requested"),
        witness["difference"].as_str().unwrap_or("?"),
        request("Fetch", witness)
    )
}
