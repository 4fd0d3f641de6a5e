//! `reordered-output`: an application that promises order wrote an output after that of a later
//! input.
//!
//! Kafka has no order across partitions, so the two inputs share a partition, and so do the two
//! outputs. Only an input's first output in each topic counts: at-least-once lets an application
//! replay.

use serde_json::Value as Json;

use super::shared::pipeline::{self, Order, Pipeline};
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search};
use crate::evidence::full_reads::FullReads;
use crate::findings::Findings;
use crate::findings::losses::ProvenLosses;
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::need::Need;
use crate::promise::{Allowed, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "reordered-output",
    title: "Reordered outputs",
    meaning: "An application that promises order wrote the first output of an input after that of \
              a later input.",
    cause: "The application processes a partition in several threads, or retries a send after \
            later ones.",
    sketch: "in 1 2 3  ·  out 1 3 2",
    rank: 540,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "outputs keep the order of their inputs, where that is asked for",
        source::APPLICATION,
    ),
    counted: Counted::Each("output is out of order", "outputs are out of order"),
    picture: Picture::Recovery,
    needs: &[Need::Application],
    ..InLogs::found_by(Search::Messages(find), recheck)
};

fn find(context: &Context, _: &FullReads, losses: &mut ProvenLosses, findings: &mut Findings) {
    for pipeline in Pipeline::all(context.facts, losses) {
        if pipeline.destination.in_order == Some(true) {
            find_in(&pipeline, findings);
        }
    }
}

fn find_in(pipeline: &Pipeline, findings: &mut Findings) {
    for (key, inputs) in &pipeline.partitions {
        let overtaken = Order::of(inputs).overtaken;
        let mut at = 0;
        for run in overtaken.chunk_by(|a, b| a.is_some() == b.is_some()) {
            if let Some(ops) = run[0] {
                let late = &inputs[at..at + run.len()];
                pipeline.report((Kind::ReorderedOutput, *key), late, ops, findings);
            }
            at += run.len();
        }
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    require(
        pipeline::outputs_of(raw, finding)? > 0,
        "an output names it",
    )?;
    let is_later = |ops: &[_]| matches!(ops, [a, b] if a <= b);
    let read = Vec::from_iter(raw.ops(finding, "ops").iter().map(|op| op.completed.seq));
    require(is_later(&read), "another output was read first")
}

fn describe(witness: &Json) -> String {
    let inputs = pipeline::inputs(witness, "was", "were");
    let place = pipeline::place(witness);
    format!("{inputs} written to the output{place} after a later input.")
}
