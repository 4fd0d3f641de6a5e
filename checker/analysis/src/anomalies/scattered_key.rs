//! `scattered-key`: an application that promises to partition by key wrote one key to two
//! partitions of a topic.
//!
//! Kafka has no order across partitions, so consumers may get that key's records in any order. Each
//! key is one finding, however many topics have it.

use rustc_hash::FxHashSet;
use serde_json::Value as Json;

use super::shared::pipeline::{self, Pipeline};
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::evidence::full_reads::FullReads;
use crate::findings::Findings;
use crate::findings::losses::ProvenLosses;
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, require, text};
use crate::need::Need;
use crate::promise::{Allowed, rule, source};
use crate::wording::field;

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "scattered-key",
    title: "Scattered keys",
    meaning: "An application that promises to partition by key wrote one key to several \
              partitions of a topic.",
    cause: "The application's partitioner ignores the key, or its outputs have no key.",
    sketch: "out-0 a b  ·  out-1 a",
    rank: 545,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "each key stays in one partition, where that is asked for",
        source::APPLICATION,
    ),
    tags: &[Tag::Keyless],
    counted: Counted::Each(
        "key is in several partitions",
        "keys are in several partitions",
    ),
    picture: Picture::Recovery,
    needs: &[Need::Application],
    ..InLogs::found_by(Search::Messages(find), recheck)
};

fn find(context: &Context, _: &FullReads, losses: &mut ProvenLosses, findings: &mut Findings) {
    let mut reported = FxHashSet::default();
    for pipeline in Pipeline::all(context.facts, losses) {
        if pipeline.destination.partitioned_by_key {
            find_in(&pipeline, &mut reported, findings);
        }
    }
}

fn find_in<'h>(
    pipeline: &Pipeline<'h>,
    reported: &mut FxHashSet<&'h str>,
    findings: &mut Findings,
) {
    for ((_, key), outputs) in pipeline.outputs_by_key() {
        let first = outputs[0];
        let Some(other) = outputs
            .iter()
            .find(|output| output.partition != first.partition)
        else {
            continue;
        };
        if !reported.insert(key) {
            continue;
        }
        findings.add_whole(Kind::ScatteredKey, 1, || {
            pipeline
                .details()
                .record_key(serde_json::json!(key))
                .json("partition", first.partition)
                .offset(first.offset)
                .json("other-partition", other.partition)
                .json("other-offset", other.offset)
                .op(Some(other.op))
                .ops(&[first.op, other.op])
        });
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let key = Some(text(finding, "record-key"));
    let topic_with_key = |partition: &str| {
        let mut outputs = raw.history.outputs();
        let output = outputs.find(|output| output.key == key && output.partition == partition);
        output
            .map(|output| output.topic())
            .ok_or("that key was read from both partitions")
    };
    let [one, other] = ["partition", "other-partition"].map(|name| text(finding, name));
    require(
        one != other && topic_with_key(one)? == topic_with_key(other)?,
        "they are two partitions of one topic",
    )
}

fn describe(witness: &Json) -> String {
    format!(
        "the outputs for the key {} are in two partitions: at offset {} of {}, and at offset {} \
         of {}.",
        pipeline::record_key(witness),
        field(witness, "offset"),
        field(witness, "partition"),
        field(witness, "other-offset"),
        field(witness, "other-partition"),
    )
}
