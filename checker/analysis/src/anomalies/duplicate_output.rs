//! `duplicate-output`: an application that promises exactly-once wrote two outputs for one input.
//!
//! Both were read with read_committed. An input that is in its own topic twice may have two.

use serde_json::Value as Json;

use super::shared::pipeline::{self, Input, Pipeline};
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search};
use crate::evidence::full_reads::FullReads;
use crate::findings::Findings;
use crate::findings::losses::ProvenLosses;
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::need::Need;
use crate::promise::{Allowed, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "duplicate-output",
    title: "Duplicate outputs",
    meaning: "An application that promises exactly-once wrote more than one output for an input.",
    cause: "The application commits its offsets outside the transaction of its output, or its \
            producer is not idempotent.",
    sketch: "in 1 2 3  ·  out 1 2 2 3",
    rank: 530,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "under exactly-once every input has one output",
        source::APPLICATION,
    ),
    counted: Counted::Each("input has several outputs", "inputs have several outputs"),
    picture: Picture::Recovery,
    needs: &[Need::Application],
    ..InLogs::found_by(Search::Messages(find), recheck)
};

fn find(context: &Context, _: &FullReads, losses: &mut ProvenLosses, findings: &mut Findings) {
    for pipeline in Pipeline::all(context.facts, losses) {
        if pipeline.destination.is_exactly_once() {
            find_in(&pipeline, findings);
        }
    }
}

fn find_in(pipeline: &Pipeline, findings: &mut Findings) {
    let is_correct = |input: &Input| input.outputs.len() < 2 || input.is_duplicated;
    for (key, inputs) in &pipeline.partitions {
        for repeated in inputs.split(is_correct).filter(|it| !it.is_empty()) {
            let ops = [0, 1].map(|copy| repeated[0].outputs[copy].op);
            pipeline.report((Kind::DuplicateOutput, *key), repeated, ops, findings);
        }
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    require(
        pipeline::outputs_of(raw, finding)? > 1,
        "several outputs name it",
    )
}

fn describe(witness: &Json) -> String {
    let inputs = pipeline::inputs(witness, "has", "each have");
    let topic = |copy: usize| Some(witness["outputs"][copy][0].as_str()?.rsplit_once('-')?.0);
    let remark = match topic(0) == topic(1) {
        true => "",
        false => {
            ", in topics that are listed as alternatives (for a copy in each topic, give \
                  each its own [[output]])"
        }
    };
    format!(
        "{inputs} more than one output{}{remark}.",
        pipeline::place(witness)
    )
}
