//! `read-past-lso`: a read_committed consumer got a record at or above the last stable offset.
//!
//! The last stable offset never decreases. So one that was requested after a record was delivered,
//! and does not cover it, shows that a transaction before or at that record was still open
//! (KIP-98). A record that the high watermark does not cover either is `visible-above-watermark`,
//! and the same responses are excused as there.

use checker_history::RunKind;
use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, InLogs, Search};
use crate::evidence::reach::Reached;
use crate::findings::{About, Details, Finding, Findings};
use crate::kind::Kind;
use crate::lookup::logs::samples;
use crate::lookup::{Claim, Lookup, claim, integer};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};
use crate::wording::field;

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "read-past-lso",
    title: "Reads past the last stable offset",
    meaning: "A read_committed consumer polled a message at or above the last stable offset that \
              ListOffsets returned later.",
    cause: "Fetch responses are bounded by the high watermark, whatever the isolation level.",
    sketch: "read 9  ·  last stable offset 7",
    rank: 135,
    describe: Some(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "read_committed consumers see only messages below the last stable offset",
        source::KIP_98,
    ),
    exceptions: &[rule(
        Allowed::LeaderChanged,
        "the next leader may lack the transaction's marker",
        source::KIP_966,
    )
    .under(ProfileId::OneCopy)],
    guarantee: Some(Guarantee::TransactionsAndGroups),
    needs: &[
        Need::Transactions,
        Need::ReadCommitted,
        Need::ListOffsets,
        Need::LastStableOffset,
        Need::KnownLeader,
    ],
    counted: Counted::Each(
        "read_committed poll went past the last stable offset",
        "read_committed polls went past the last stable offset",
    ),
    ..InLogs::found_by(Search::Reach(find), recheck)
};

/// Reports one finding per poll and key, for the first response that shows it.
fn find(context: &Context, reached: &Reached, findings: &mut Findings) {
    let history = context.facts.history;
    if history.reads_uncommitted() {
        return;
    }
    for (key, responses) in context.watermarks.iter() {
        let mut reported = None;
        for (position, response) in responses.answers.iter().enumerate() {
            let sample = &response.sample;
            let delivered = reached.delivered.before(key, response.invoked);
            let Some((stable, (offset, reader))) = sample.last_stable.zip(delivered) else {
                continue;
            };
            if stable > offset
                || sample.high_watermark.is_some_and(|end| end <= offset)
                || reported == Some(reader)
                || !responses.is_from_leader_by(position, offset, |it| it.last_stable)
                || context.ends.lag(key)
            {
                continue;
            }
            reported = Some(reader);
            findings.add(Kind::ReadPastLso, About::from(key), || {
                Details::new(history)
                    .key(key)
                    .json("offset", offset)
                    .json("lso", stable)
                    .json("epoch", sample.epoch)
                    .json("asked", sample.asked)
                    .op("reader", Some(reader))
                    .op("op", Some(sample.op))
                    .finish()
            });
        }
    }
}

fn recheck(raw: &Lookup, finding: &Finding) -> Claim {
    let reader = raw.op(finding, "reader").ok_or("a consumer polled")?;
    let request = raw.op(finding, "op").ok_or("ListOffsets was sent")?;
    claim(reader.precedes(request), "the poll came first")?;
    let (offset, stable) = (integer(finding, "offset"), integer(finding, "lso"));
    let runs = raw.history.runs_of(reader, RunKind::Poll);
    let runs = runs.filter(|run| Some(run.key) == finding.key);
    let mut records = runs.flat_map(|run| raw.history.records(run));
    claim(
        records.any(|record| record.offset() == offset),
        "the poll returned that offset",
    )?;
    let mut returned = samples(raw, request, finding);
    claim(
        stable <= offset && returned.any(|sample| sample.last_stable == stable),
        "the last stable offset does not cover it",
    )
}

fn describe(witness: &Json) -> String {
    let is = |name: &str| field(witness, name);
    format!(
        "a read_committed consumer polled offset {} of {} (operation {}), and afterwards \
         ListOffsets returned last stable offset {} (operation {}).",
        is("offset"),
        is("key"),
        is("reader"),
        is("lso"),
        is("op")
    )
}
