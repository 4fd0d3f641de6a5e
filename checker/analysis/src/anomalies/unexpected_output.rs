//! `unexpected-output`: an application wrote an output that matches no input.
//!
//! It has no id, one that no client sent, or that of an input which the application is to filter
//! out. All such outputs of a destination are one finding.

use serde_json::Value as Json;

use super::shared::pipeline::Pipeline;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::evidence::full_reads::FullReads;
use crate::findings::Findings;
use crate::findings::losses::ProvenLosses;
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, rule, source};
use crate::wording::{field, has};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "unexpected-output",
    title: "Unexpected outputs",
    meaning: "An application wrote an output that matches no input.",
    cause: "The output has its input's id in another place, or the application has invented it.",
    sketch: "in 1 2 3  ·  out 1 2 7",
    rank: 515,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "every output matches an input",
        source::APPLICATION,
    ),
    tags: &[Tag::Keyless],
    counted: Counted::Each("output matches no input", "outputs match no input"),
    picture: Picture::Recovery,
    needs: &[Need::Application],
    ..InLogs::found_by(Search::Messages(find), recheck)
};

fn find(context: &Context, _: &FullReads, losses: &mut ProvenLosses, findings: &mut Findings) {
    for pipeline in Pipeline::all(context.facts, losses) {
        // Its input may be in another part of the history.
        if !context.facts.history.partial {
            find_in(&pipeline, findings);
        }
    }
}

fn find_in(pipeline: &Pipeline, findings: &mut Findings) {
    let Pipeline {
        unexpected,
        filtered,
        ..
    } = pipeline;
    if let Some(first) = unexpected.first() {
        findings.add_whole(Kind::UnexpectedOutput, unexpected.len() as u64, || {
            let details = pipeline.details().json("partition", first.partition);
            let details = details.offset(first.offset).json("number", first.number);
            let mut details = details.count(unexpected.len());
            if first.number.is_some_and(|it| filtered.contains(&it)) {
                details = details.json("filtered", true);
            }
            if let Some(aggregate) = pipeline.destination.aggregate {
                details = details.json("aggregate", aggregate.name());
            }
            details.op(Some(first.op))
        });
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let named = (integer(finding, "offset"), integer(finding, "number"));
    let mut outputs = raw.history.outputs();
    let is_read = outputs.any(|it| (Some(it.offset), it.number) == named);
    require(is_read, "that output was read")
}

fn describe(witness: &Json) -> String {
    let [offset, partition, number] =
        ["offset", "partition", "number"].map(|it| field(witness, it));
    let what = if has(witness, "filtered") {
        format!("the number {number}, whose input is to be filtered out")
    } else if has(witness, "number") {
        format!("the number {number}, which no input has")
    } else if has(witness, "aggregate") {
        "no key or no total".to_owned()
    } else {
        "no input's id".to_owned()
    };
    format!("the output at offset {offset} of {partition} has {what}.")
}
