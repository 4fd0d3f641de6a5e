//! A pipeline: the inputs that clients sent to an application, each with the outputs that name it.
//!
//! An input's value is a number that is unique in the whole topic. Consecutive inputs of a
//! partition with the same anomaly are one finding, which counts as many.

use checker_history::application::{APPLICATION_FAILED, END_OF_OUTPUT, Output, SAME_INPUT_MAX};
use checker_history::{History, KeyId, OpId, Value};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::{Value as Json, json};

use crate::evidence::losses::ProvenLosses;
use crate::facts::{Facts, NONE};
use crate::findings::{Details, Finding, Findings};
use crate::kind::Kind;
use crate::lookup::{Lookup, integer};
use crate::wording::field;

/// A finding says where this many outputs of its first input are.
const OUTPUTS_LISTED: usize = 4;

/// One message of the input topic.
pub struct Input<'h> {
    pub value: Value,
    pub offset: i64,
    pub writer: OpId,
    /// It was acknowledged, and the brokers have not lost it.
    pub is_due: bool,
    /// The input topic itself has it twice.
    pub is_duplicated: bool,
    pub outputs: Vec<Output<'h>>,
}

pub struct Pipeline<'h> {
    history: &'h History,
    /// The inputs whose offsets are known, by partition and in order.
    pub partitions: Vec<(KeyId, Vec<Input<'h>>)>,
    /// The outputs that name no input.
    pub unexpected: Vec<Output<'h>>,
    /// No further output can come.
    pub is_complete: bool,
}

impl<'h> Pipeline<'h> {
    /// Returns `None` unless the run checks a pipeline.
    pub fn of(facts: &Facts<'h>, losses: &ProvenLosses) -> Option<Self> {
        let history = facts.history;
        history.guarantee()?;
        let mut outputs: FxHashMap<Option<i64>, Vec<Output>> = FxHashMap::default();
        let mut seen = FxHashSet::default();
        for it in history.outputs() {
            // A record may be read again.
            if seen.insert((it.partition, it.offset, it.number)) {
                outputs.entry(it.number).or_default().push(it);
            }
        }
        // The test bed has said so, and nothing follows for any input.
        let name_one =
            outputs.len() == 1 && !outputs.contains_key(&None) && seen.len() >= SAME_INPUT_MAX;
        if name_one && history.observed(APPLICATION_FAILED).next().is_some() {
            return None;
        }
        let mut partitions = Vec::new();
        for key in facts.keys.iter().filter(|it| history.is_input(it.key)) {
            let inputs = (0..).zip(&key.messages).filter_map(|(number, message)| {
                let (value, first) = (message.value, key.first(message));
                let outputs = outputs.remove(&Some(value.as_integer()?));
                Some(Input {
                    value,
                    offset: (first != NONE).then(|| key.log.offsets.at(first))?,
                    writer: message.writer()?,
                    is_due: message.acknowledged() && !losses.holds(key.key, number),
                    is_duplicated: first != key.last(message),
                    outputs: outputs.unwrap_or_default(),
                })
            });
            let mut inputs = Vec::from_iter(inputs);
            inputs.sort_by_key(|it| it.offset);
            partitions.push((key.key, inputs));
        }
        let mut unexpected = Vec::from_iter(outputs.into_values().flatten());
        unexpected.sort_by_key(|it| (it.op, it.partition, it.offset));
        Some(Self {
            history,
            partitions,
            unexpected,
            is_complete: history.observed(END_OF_OUTPUT).next().is_some(),
        })
    }

    /// Reports consecutive inputs of a partition. The anomaly came about between the two `ops`.
    pub fn report(
        &self,
        (kind, key): (Kind, KeyId),
        inputs: &[Input],
        ops: [OpId; 2],
        findings: &mut Findings,
    ) {
        let mut affected = inputs.iter();
        let Some(first) = affected.next() else {
            return;
        };
        let last = affected.next_back().unwrap_or(first);
        findings.add_several(kind, inputs.len() as u64, Some(key.into()), || {
            let details = Details::new(self.history).key(key).value(first.value);
            let details = details.json("offset", first.offset);
            let details = details.json("last-offset", last.offset);
            let details = details.json("count", inputs.len()).ops("ops", &ops);
            let places = first.outputs.iter().take(OUTPUTS_LISTED);
            let places = Vec::from_iter(places.map(|it| json!([it.partition, it.offset])));
            details
                .json("outputs", places)
                .op("writer", Some(first.writer))
                .finish()
        });
    }
}

/// The outputs that name a finding's first input, each once, from the raw history.
pub fn outputs_of<'h>(raw: &Lookup<'h>, finding: &Finding) -> Result<usize, &'static str> {
    let (seen, offset) = (raw.message(finding)?, integer(finding, "offset"));
    let is_there = seen
        .sends
        .iter()
        .chain(&seen.polls)
        .any(|(_, at)| *at == offset);
    let number = integer(finding, "value").filter(|_| is_there && !seen.sends.is_empty());
    let number = number.ok_or("a client sent that input, and it is at that offset")?;
    let outputs = raw.history.outputs().filter(|it| it.number == Some(number));
    Ok(FxHashSet::from_iter(outputs.map(|it| (it.partition, it.offset))).len())
}

/// Names a finding's inputs, and continues with the verb for one or for several.
pub fn inputs(witness: &Json, one: &str, several: &str) -> String {
    let [count, key, value, from, to] =
        ["count", "key", "value", "offset", "last-offset"].map(|name| field(witness, name));
    match witness["count"] == 1 {
        true => format!("input {value} at offset {from} of {key} {one}"),
        false => format!(
            "the {count} inputs at offsets {from} to {to} of {key} (the first is number {value}) \
             {several}"
        ),
    }
}
