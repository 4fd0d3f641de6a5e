//! `missing-output`: an application skipped an acknowledged input.
//!
//! It wrote the output of a later input of the same partition, and its output topic was read to the
//! end after it had stopped. An input that the brokers lost is not due, and neither is one whose
//! send was indeterminate. What a source lists as sent is due even without a later output. So is
//! an input whose output a sink has removed, or whose destination stayed empty while another
//! destination caught up.

use serde_json::Value as Json;

use super::shared::pipeline::{self, Pipeline};
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search};
use crate::evidence::full_reads::FullReads;
use crate::findings::Findings;
use crate::findings::losses::ProvenLosses;
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::need::Need;
use crate::promise::{Allowed, rule, source};
use crate::wording::has;

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "missing-output",
    title: "Missing outputs",
    meaning: "An application wrote no output for an acknowledged input, and went on with later \
              ones.",
    cause: "The application commits its offsets before its output is stored, or ignores a failed \
            write.",
    sketch: "in 1 2 3  ·  out 1 3",
    rank: 520,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "every input has an output",
        source::APPLICATION,
    ),
    counted: Counted::Each("input has no output", "inputs have no output"),
    picture: Picture::Recovery,
    needs: &[Need::Application],
    ..InLogs::found_by(Search::Messages(find), recheck)
};

fn find(context: &Context, _: &FullReads, losses: &mut ProvenLosses, findings: &mut Findings) {
    for pipeline in Pipeline::all(context.facts, losses) {
        if pipeline.is_complete {
            find_in(&pipeline, findings);
        }
    }
}

fn find_in(pipeline: &Pipeline, findings: &mut Findings) {
    for (key, inputs) in &pipeline.partitions {
        let mut before = None;
        for stretch in inputs.split_inclusive(|it| !it.outputs.is_empty()) {
            let (gap, after) = match stretch.split_last() {
                Some((next, gap)) if !next.outputs.is_empty() => (gap, next.outputs[0].op),
                _ => {
                    let last = stretch.iter().rposition(|input| input.passed_at.is_some());
                    let shown = stretch.iter().find_map(|input| input.passed_at);
                    let Some((last, shown)) = last.zip(shown) else {
                        continue;
                    };
                    (&stretch[..=last], shown)
                }
            };
            let first = if key.is_some() {
                stretch[0].writer
            } else {
                after
            };
            for missing in gap.split(|it| !it.is_due) {
                let ops = [before.unwrap_or(first), after];
                pipeline.report((Kind::MissingOutput, *key), missing, ops, findings);
            }
            before = Some(after);
        }
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    require(
        pipeline::outputs_of(raw, finding)? == 0,
        "no output names it",
    )
}

fn describe(witness: &Json) -> String {
    let end = match has(witness, "id") {
        true => "",
        false => ", although the application got past that point",
    };
    let inputs = pipeline::inputs(witness, "has", "have");
    format!("{inputs} no output{}{end}.", pipeline::place(witness))
}
