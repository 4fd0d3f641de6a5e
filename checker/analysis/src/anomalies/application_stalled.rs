//! `application-stalled`: the application stopped making progress.
//!
//! The last acknowledged inputs of a partition have no output, although the test bed waited after
//! the last fault. They may still come, so they are not called lost. The test bed also records this
//! as an observation if the application never wrote, or if a command did not end in time.

use serde_json::Value as Json;

use super::shared::observed;
use super::shared::pipeline::{self, Pipeline};
use super::{stale_value, wrong_aggregate};
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::evidence::full_reads::FullReads;
use crate::findings::Findings;
use crate::findings::losses::ProvenLosses;
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::need::Need;
use crate::promise::{Allowed, rule, source};
use crate::wording::has;

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "application-stalled",
    title: "Stalled application",
    meaning: "The application never wrote, did not end, or did not catch up with its input after \
              the faults.",
    cause: "The application hangs, or is slower than its input, or reads or writes another topic.",
    sketch: "in 1 2 3  ·  out 1  ·  nothing more",
    rank: 660,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "the application makes progress once the faults are healed",
        source::APPLICATION,
    ),
    tags: &[Tag::Liveness],
    counted: Counted::Once("the application stopped making progress"),
    picture: Picture::Recovery,
    needs: &[Need::Application],
    ..InLogs::found_by(Search::Messages(find), recheck)
};

fn find(context: &Context, _: &FullReads, losses: &mut ProvenLosses, findings: &mut Findings) {
    observed::report(context.facts.history, Kind::ApplicationStalled, findings);
    for pipeline in Pipeline::all(context.facts, losses) {
        if pipeline.is_complete {
            find_in(&pipeline, findings);
        }
    }
}

fn find_in(pipeline: &Pipeline, findings: &mut Findings) {
    // What a source has listed as sent is not still to come.
    for (key, inputs) in pipeline.partitions.iter().filter(|it| it.0.is_some()) {
        let done = inputs.iter().rposition(|input| input.done_at().is_some());
        let rest = &inputs[done.map_or(0, |at| at + 1)..];
        let first = rest.iter().position(|it| it.is_due);
        if let Some((first, last)) = first.zip(rest.iter().rposition(|it| it.is_due)) {
            let before = done.and_then(|at| inputs[at].done_at());
            let before = before.unwrap_or(rest[first].writer);
            let (waiting, ops) = (&rest[first..=last], [before, rest[first].writer]);
            pipeline.report((Kind::ApplicationStalled, *key), waiting, ops, findings);
        }
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    match finding.key {
        Some(_) => require(
            pipeline::outputs_of(raw, finding)? == 0,
            "no output names it",
        ),
        None if finding.details.contains_key("aggregate") => wrong_aggregate::recheck(raw, finding),
        None if finding.details.contains_key("record-key") => stale_value::recheck(raw, finding),
        None => observed::recheck(raw, finding),
    }
}

fn describe(witness: &Json) -> String {
    if has(witness, "key") {
        let inputs = pipeline::inputs(witness, "has", "have");
        let place = pipeline::place(witness);
        format!("{inputs} no output{place}, nor does any later input.")
    } else if has(witness, "aggregate") {
        wrong_aggregate::describe(witness) + " The last inputs have had no result."
    } else if has(witness, "record-key") {
        stale_value::describe(witness) + " The sink has no later input of that partition either."
    } else {
        observed::describe(witness)
    }
}
