//! `wrong-epoch-end`: OffsetForLeaderEpoch contradicts the leader epochs of committed batches.
//!
//! Records of the requested epoch or an earlier one are below the end offset, and those of later
//! epochs are not. A witness was fetched before the request, from a leader of no higher epoch than
//! the responding one, which therefore has it.

use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, InLogs, Search};
use crate::evidence::random_reads::Fetched;
use crate::evidence::read_witnesses::{EXCEPTIONS, raw_read, raw_record, request, was_stored};
use crate::findings::{Finding, Findings};
use crate::kind::Kind;
use crate::lookup::{Claim, Lookup, claim};
use crate::promise::{Allowed, rule, source};
use crate::wording::{field, message};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "wrong-epoch-end",
    title: "Wrong end of a leader epoch",
    meaning: "The end offset of a leader epoch contradicts the epochs of committed batches. \
              Consumers report a truncation that did not happen, or miss one.",
    cause: "The leader epoch cache is not rebuilt after a restart, a truncation or a deletion.",
    sketch: "epoch 1 at 7  ·  epoch 1 ends at 5",
    rank: 142,
    describe: Some(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a leader epoch ends where the next one begins",
        source::KIP_320,
    ),
    exceptions: EXCEPTIONS,
    counted: Counted::Each(
        "leader epoch had a wrong end offset",
        "leader epochs had a wrong end offset",
    ),
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// Epochs never decrease along a log, so the records next to the end offset decide.
const NEIGHBOURS: usize = 256;

fn find(context: &Context, findings: &mut Findings) {
    let (history, reads) = (context.facts.history, context.facts.random_reads());
    for read in reads.epoch_ends.iter().filter(|it| it.is_ok) {
        let Some((end, current)) = read.value.offset.zip(context.serving_epoch(read)) else {
            continue;
        };
        let (below, above) = reads.split(read.key, end);
        let newer = below
            .iter()
            .rev()
            .take(NEIGHBOURS)
            .filter(|it| it.epoch > read.value.at);
        let older = above
            .iter()
            .take(NEIGHBOURS)
            .filter(|it| (0..=read.value.at).contains(&it.epoch));
        let is_witness = |it: &&Fetched| {
            let served_in = context.highest_serving_epoch(&reads.fetches[it.fetch]);
            served_in.is_some_and(|epoch| epoch <= current)
                && history.op(it.op).precedes(history.op(read.op))
                && context.is_retained(read, it)
        };
        if let Some(record) = older.chain(newer).find(is_witness) {
            let about = context.about_read(read, record.offset);
            findings.add(Kind::WrongEpochEnd, about, || {
                let details = context
                    .read_details(read, record.offset)
                    .ops("ops", &[record.op]);
                details
                    .json("epoch", record.epoch)
                    .json("isolation", Json::Null)
                    .finish()
            });
        }
    }
}

fn recheck(raw: &Lookup, finding: &Finding) -> Claim {
    let read = raw_read(raw, raw.op(finding, "op"))?;
    let (offset, _, epoch) = raw_record(raw, finding)?;
    claim(
        (Some(offset) < read.offset) == (epoch > read.at),
        "it is on the wrong side of the end offset",
    )?;
    was_stored(raw, finding)
}

fn describe(witness: &Json) -> String {
    let is = |name: &str| field(witness, name);
    format!(
        "leader epoch {} was said to end at offset {}, although {} is of epoch {} ({}).",
        is("requested"),
        is("returned"),
        message(witness),
        is("epoch"),
        request("OffsetForLeaderEpoch", witness)
    )
}
