//! A pipeline: the inputs that clients sent to an application, each with the outputs that name it.
//! The inputs of a source are what it has listed as sent, and a sink lists its outputs.
//!
//! An input's value is a number that is unique in the whole topic. Consecutive inputs of a
//! partition with the same anomaly are one finding, which counts as many.

use checker_base::text::{clip, visible};
use checker_history::application::{
    APPLICATION_FAILED, APPLICATION_UNCHECKED, END_OF_OUTPUT, INPUT_TOPIC, LISTING, Output,
    SAME_INPUT_MAX,
};
use checker_history::{History, KeyId, OpId, Value};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::{Value as Json, json};

use crate::evidence::losses::ProvenLosses;
use crate::facts::{Facts, NONE};
use crate::findings::{Details, Finding, Findings};
use crate::kind::Kind;
use crate::lookup::{Lookup, integer};
use crate::wording::{field, has};

/// A finding says where this many outputs of its first input are.
const OUTPUTS_LISTED: usize = 4;

/// One message of the input topic.
pub struct Input<'h> {
    pub value: Value,
    /// For a source, its place in the list.
    pub offset: i64,
    /// Its id, if a source has listed it.
    pub id: Option<&'h str>,
    pub writer: OpId,
    /// It was acknowledged, and the brokers have not lost it.
    pub is_due: bool,
    /// The input topic itself has it twice.
    pub is_duplicated: bool,
    pub outputs: Vec<Output<'h>>,
}

pub struct Pipeline<'h> {
    history: &'h History,
    /// The inputs whose offsets are known, by partition and in order. A source's have no partition.
    pub partitions: Vec<(Option<KeyId>, Vec<Input<'h>>)>,
    /// The outputs that name no input, or one of `filtered`.
    pub unexpected: Vec<Output<'h>>,
    pub filtered: FxHashSet<i64>,
    /// A sink has listed its outputs, all at once.
    is_listed: bool,
    /// No further output can come.
    pub is_complete: bool,
}

impl<'h> Pipeline<'h> {
    /// Returns `None` unless the run checks a pipeline.
    pub fn of(facts: &Facts<'h>, losses: &ProvenLosses) -> Option<Self> {
        let history = facts.history;
        history.guarantee()?;
        if history.observed(APPLICATION_UNCHECKED).next().is_some() {
            return None;
        }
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
        let filtered = FxHashSet::from_iter(history.not_due("filtered"));
        let early = FxHashSet::from_iter(history.not_due("early"));
        let mut partitions = Vec::new();
        for key in facts.keys.iter().filter(|it| history.is_input(it.key)) {
            let inputs = (0..).zip(&key.messages).filter_map(|(number, message)| {
                let (value, first) = (message.value, key.first(message));
                let integer = value.as_integer().filter(|it| !filtered.contains(it))?;
                let outputs = outputs.remove(&Some(integer));
                Some(Input {
                    value,
                    offset: (first != NONE).then(|| key.log.offsets.at(first))?,
                    id: None,
                    writer: message.writer()?,
                    is_due: message.acknowledged()
                        && !losses.holds(key.key, number)
                        && !early.contains(&integer),
                    is_duplicated: first != key.last(message),
                    outputs: outputs.unwrap_or_default(),
                })
            });
            let mut inputs = Vec::from_iter(inputs);
            inputs.sort_by_key(|it| it.offset);
            partitions.push((Some(key.key), inputs));
        }
        if let Some((writer, sent)) = history.sent_by_source() {
            let inputs = (1..).zip(sent).filter_map(|(offset, (number, id))| {
                Some(Input {
                    value: Value::inline(number)?,
                    offset,
                    id: Some(id),
                    writer,
                    is_due: true,
                    is_duplicated: false,
                    outputs: outputs.remove(&Some(number)).unwrap_or_default(),
                })
            });
            partitions.push((None, inputs.collect()));
        }
        // A source goes on sending after its list was taken, and an unfinished run has no list.
        if !history.config.contains_key(INPUT_TOPIC) {
            outputs.retain(|number, _| number.is_none());
        }
        let mut unexpected = Vec::from_iter(outputs.into_values().flatten());
        unexpected.sort_by_key(|it| (it.op, it.partition, it.offset));
        Some(Self {
            history,
            partitions,
            unexpected,
            filtered,
            is_listed: seen.iter().any(|it| it.0 == LISTING),
            is_complete: history.observed(END_OF_OUTPUT).next().is_some(),
        })
    }

    /// Reports consecutive inputs of a partition. The anomaly came about between the two `ops`.
    pub fn report(
        &self,
        (kind, key): (Kind, Option<KeyId>),
        inputs: &[Input],
        ops: [OpId; 2],
        findings: &mut Findings,
    ) {
        let mut affected = inputs.iter();
        let Some(first) = affected.next() else {
            return;
        };
        let last = affected.next_back().unwrap_or(first);
        // The time of a list says nothing about that of an output.
        let ops = [if self.is_listed { first.writer } else { ops[0] }, ops[1]];
        findings.add_several(kind, inputs.len() as u64, key.map(Into::into), || {
            let details = Details::new(self.history);
            let details = match key {
                Some(key) => details.key(key).value(first.value),
                None => details
                    .json("value", first.value.as_integer())
                    .json("id", first.id),
            };
            let details = details.json("offset", first.offset);
            let details = details.json("last-offset", last.offset);
            let details = details.json("count", inputs.len()).ops("ops", &ops);
            let places = first.outputs.iter().take(OUTPUTS_LISTED);
            let places = Vec::from_iter(places.map(|it| json!([it.partition, it.offset])));
            let details = details.json("outputs", places);
            match key {
                Some(_) => details.op("writer", Some(first.writer)).finish(),
                None => details.finish(),
            }
        });
    }
}

/// The outputs that name a finding's first input, each once, from the raw history.
pub fn outputs_of<'h>(raw: &Lookup<'h>, finding: &Finding) -> Result<usize, &'static str> {
    let number = match finding.key {
        Some(_) => sent_by_client(raw, finding)?,
        None => {
            let (listed, number) = (raw.history.sent_by_source(), integer(finding, "value"));
            let mut listed = listed.into_iter().flat_map(|it| it.1);
            let input = listed.find(|it| Some(it.0) == number);
            input.ok_or("the source has listed that input")?.0
        }
    };
    let outputs = raw.history.outputs().filter(|it| it.number == Some(number));
    Ok(FxHashSet::from_iter(outputs.map(|it| (it.partition, it.offset))).len())
}

fn sent_by_client(raw: &Lookup, finding: &Finding) -> Result<i64, &'static str> {
    let (seen, offset) = (raw.message(finding)?, integer(finding, "offset"));
    let is_there = seen
        .sends
        .iter()
        .chain(&seen.polls)
        .any(|(_, at)| *at == offset);
    let number = integer(finding, "value").filter(|_| is_there && !seen.sends.is_empty());
    number.ok_or("a client sent that input, and it is at that offset")
}

/// Names a finding's inputs, and continues with the verb for one or for several.
pub fn inputs(witness: &Json, one: &str, several: &str) -> String {
    let [count, key, value, from, to] =
        ["count", "key", "value", "offset", "last-offset"].map(|name| field(witness, name));
    let id = visible(&clip(witness["id"].as_str().unwrap_or_default(), 80));
    match witness["count"] == 1 {
        true if has(witness, "id") => {
            format!("input `{id}`, which the application lists as sent, {one}")
        }
        false if has(witness, "id") => format!(
            "the {count} inputs from `{id}` on, which the application lists as sent, {several}"
        ),
        true => format!("input {value} at offset {from} of {key} {one}"),
        false => format!(
            "the {count} inputs at offsets {from} to {to} of {key} (the first is number {value}) \
             {several}"
        ),
    }
}
