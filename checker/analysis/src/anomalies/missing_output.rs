//! `missing-output`: an application skipped an acknowledged input.
//!
//! It wrote the output of a later input of the same partition, and its output topic was read to the
//! end after it had stopped. An input that the brokers lost is not due, and neither is one whose
//! send was indeterminate.

use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, InLogs, Picture, Search};
use crate::evidence::full_reads::FullReads;
use crate::evidence::losses::ProvenLosses;
use crate::evidence::pipeline::{self, Pipeline};
use crate::findings::{Finding, Findings};
use crate::kind::Kind;
use crate::lookup::{Claim, Lookup, claim};
use crate::promise::{Allowed, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "missing-output",
    title: "Missing outputs",
    meaning: "An application wrote no output for an acknowledged input, and went on with later \
              ones.",
    cause: "The application commits its offsets before its output is acknowledged, or ignores a \
            failed send.",
    sketch: "in 1 2 3  ·  out 1 3",
    rank: 520,
    describe: Some(describe),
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
    ..InLogs::found_by(Search::Messages(find), recheck)
};

fn find(context: &Context, _: &FullReads, losses: &mut ProvenLosses, findings: &mut Findings) {
    let Some(pipeline) = Pipeline::of(context.facts, losses).filter(|it| it.is_complete) else {
        return;
    };
    for (key, inputs) in &pipeline.partitions {
        let mut before = None;
        for stretch in inputs.split_inclusive(|it| !it.outputs.is_empty()) {
            let Some((next, gap)) = stretch.split_last() else {
                continue;
            };
            let Some(after) = next.outputs.first() else {
                continue;
            };
            for missing in gap.split(|it| !it.is_due) {
                let ops = [before.unwrap_or(stretch[0].writer), after.op];
                pipeline.report((Kind::MissingOutput, *key), missing, ops, findings);
            }
            before = Some(after.op);
        }
    }
}

fn recheck(raw: &Lookup, finding: &Finding) -> Claim {
    claim(
        pipeline::outputs_of(raw, finding)? == 0,
        "no output names it",
    )
}

fn describe(witness: &Json) -> String {
    pipeline::inputs(witness, "has", "have") + " no output, although later inputs have."
}
