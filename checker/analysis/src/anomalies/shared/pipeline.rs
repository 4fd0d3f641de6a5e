//! A pipeline: the inputs that clients sent to an application, each with the outputs that name it.
//! The inputs of a source are what it has listed as sent, and a sink lists its outputs. An
//! application has one pipeline for each of its destinations.
//!
//! An input's value is a number that is unique in the whole topic. Consecutive inputs of a
//! partition with the same anomaly are one finding, which counts as many.

use std::collections::BTreeMap;

use checker_base::text::{clip, visible};
use checker_history::application::{
    APPLICATION_FAILED, APPLICATION_UNCHECKED, Destination, END_OF_OUTPUT, INPUT_TOPIC, LISTING,
    Output, SAME_INPUT_MAX,
};
use checker_history::{History, KeyId, OpId, Value};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::{Value as Json, json};

use crate::excuses::Claim;
use crate::facts::{Facts, NONE};
use crate::findings::losses::ProvenLosses;
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::{Listed, Lookup, integer};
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
    /// The observation which shows that the application is done with it, even without a later
    /// output: a sink has removed its output, or its destination is empty and another is complete.
    pub passed_at: Option<OpId>,
}

pub struct Pipeline<'h> {
    history: &'h History,
    pub destination: Destination,
    /// The destination's position, if there are several.
    position: Option<usize>,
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

/// The destinations that can be checked, each with its position if there are several.
pub fn checked_destinations(history: &History) -> Vec<(Option<usize>, Destination)> {
    let destinations = history.destinations();
    if destinations.is_empty() || history.observed(APPLICATION_UNCHECKED).next().is_some() {
        return Vec::new();
    }
    let has_several = destinations.len() > 1;
    let positions = (0..).map(|position| has_several.then_some(position));
    positions.zip(destinations).collect()
}

/// Begins a finding, which names its destination if there are several.
pub fn details_about<'h>(
    history: &'h History,
    position: Option<usize>,
    destination: &Destination,
) -> Details<'h> {
    let details = Details::new(history);
    match position {
        Some(position) => details
            .json("output", position)
            .json("place", destination.name(position)),
        None => details,
    }
}

/// How the outputs of one input partition keep its order.
pub struct Order {
    /// For each input that was overtaken, the observations of a later input's output and its own.
    pub overtaken: Vec<Option<[OpId; 2]>>,
    /// By topic, the number of outputs that were compared with that of a later input.
    pub compared: BTreeMap<String, u64>,
}

impl Order {
    pub fn of(inputs: &[Input]) -> Self {
        let mut overtaken = vec![None; inputs.len()];
        let mut compared = BTreeMap::new();
        // By output partition, the earliest output of any later input.
        let mut earliest: FxHashMap<&str, Output> = FxHashMap::default();
        for (input, ops) in inputs.iter().zip(&mut overtaken).rev() {
            for own in input.first_outputs() {
                let later = earliest.entry(own.partition).or_insert(own);
                // One record may name several inputs.
                if later.offset != own.offset {
                    *compared.entry(own.topic().to_owned()).or_default() += 1;
                }
                if later.offset < own.offset {
                    *ops = Some([later.op, own.op]);
                } else {
                    *later = own;
                }
            }
        }
        Self {
            overtaken,
            compared,
        }
    }
}

impl<'h> Input<'h> {
    /// Its first output in each topic. A topic with copies in several partitions has none, since
    /// the copy that was read first may be the replay.
    fn first_outputs(&self) -> impl Iterator<Item = Output<'h>> {
        let mut by_topic = BTreeMap::new();
        for output in self.outputs.iter().filter(|_| !self.is_duplicated) {
            let first = by_topic.entry(output.topic()).or_insert(Some(*output));
            first.take_if(|first| first.partition != output.partition);
        }
        by_topic.into_values().flatten()
    }

    /// The observation which shows that the application is done with it.
    pub(crate) fn done_at(&self) -> Option<OpId> {
        self.outputs
            .first()
            .map(|output| output.op)
            .or(self.passed_at)
    }
}

impl<'h> Pipeline<'h> {
    /// One for each destination. That of an aggregation has no inputs.
    pub fn all(facts: &Facts<'h>, losses: &ProvenLosses) -> Vec<Self> {
        let mut pipelines = Vec::new();
        for (position, destination) in checked_destinations(facts.history) {
            pipelines.extend(Self::of(facts, losses, position, destination));
        }
        if pipelines.len() > 1 {
            Self::mark_passed_inputs(&mut pipelines);
        }
        pipelines
    }

    /// An application that has delivered a partition to its end in one destination has left out
    /// any destination that is still empty. A destination that has outputs may merely have stalled.
    fn mark_passed_inputs(pipelines: &mut [Self]) {
        let mut delivered: FxHashMap<Option<KeyId>, BTreeMap<i64, OpId>> = FxHashMap::default();
        for (key, inputs) in pipelines.iter().flat_map(|pipeline| &pipeline.partitions) {
            let last = inputs.iter().rfind(|input| input.is_due);
            if last.is_some_and(|input| !input.outputs.is_empty()) {
                let done = inputs
                    .iter()
                    .filter_map(|input| Some((input.offset, input.done_at()?)));
                delivered.entry(*key).or_default().extend(done);
            }
        }
        for (key, inputs) in pipelines
            .iter_mut()
            .filter(|pipeline| pipeline.inputs().all(|input| input.outputs.is_empty()))
            .flat_map(|pipeline| &mut pipeline.partitions)
        {
            let Some(delivered) = delivered.get(key) else {
                continue;
            };
            for input in inputs {
                let next = delivered.range(input.offset..).next();
                input.passed_at = input.passed_at.or(next.map(|(_, op)| *op));
            }
        }
    }

    fn of(
        facts: &Facts<'h>,
        losses: &ProvenLosses,
        position: Option<usize>,
        destination: Destination,
    ) -> Option<Self> {
        let history = facts.history;
        let own = position.unwrap_or(0);
        let mut outputs: FxHashMap<Option<i64>, Vec<Output>> = FxHashMap::default();
        let mut seen = FxHashSet::default();
        for output in history.outputs().filter(|output| output.destination == own) {
            // A record may be read again.
            if seen.insert((output.partition, output.offset, output.number)) {
                outputs.entry(output.number).or_default().push(output);
            }
        }
        // The test bed has said so, and nothing follows for any input.
        let name_one =
            outputs.len() == 1 && !outputs.contains_key(&None) && seen.len() >= SAME_INPUT_MAX;
        if name_one && history.observed(APPLICATION_FAILED).next().is_some() {
            return None;
        }
        let filtered = FxHashSet::from_iter(history.filtered_from(own));
        let removed = FxHashMap::from_iter(history.removed_from(own));
        let early = FxHashSet::from_iter(history.not_due("early"));
        let mut partitions = Vec::new();
        let keys = facts.keys.iter().filter(|key| history.is_input(key.key));
        for key in keys.filter(|_| destination.aggregate.is_none()) {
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
                    passed_at: removed.get(&integer).copied(),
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
                    passed_at: Some(writer),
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
            destination,
            position,
            partitions,
            unexpected,
            filtered,
            is_listed: seen.iter().any(|it| it.0 == LISTING),
            is_complete: history.observed(END_OF_OUTPUT).next().is_some(),
        })
    }

    /// The position of its destination.
    pub fn position(&self) -> usize {
        self.position.unwrap_or(0)
    }

    pub fn details(&self) -> Details<'h> {
        details_about(self.history, self.position, &self.destination)
    }

    pub fn inputs(&self) -> impl Iterator<Item = &Input<'h>> {
        self.partitions.iter().flat_map(|(_, inputs)| inputs)
    }

    /// The outputs that have a key, by topic and key, in the order in which they were read.
    pub(crate) fn outputs_by_key(&self) -> BTreeMap<(&'h str, &'h str), Vec<Output<'h>>> {
        let mut by_key = BTreeMap::<_, Vec<_>>::new();
        for output in self.history.outputs() {
            if let Some(key) = output.key.filter(|_| output.destination == self.position()) {
                by_key
                    .entry((output.topic(), key))
                    .or_default()
                    .push(output);
            }
        }
        by_key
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
        let claim = key.map_or_else(Claim::of_run, Claim::from);
        findings.add_several(kind, inputs.len() as u64, claim, || {
            let details = self.details();
            let details = match key {
                Some(key) => details.key(key).value(first.value),
                None => details
                    .json("value", first.value.as_integer())
                    .json("id", first.id),
            };
            let details = details.offset(first.offset);
            let details = details.json("last-offset", last.offset);
            let details = details.count(inputs.len()).ops(&ops);
            let places = first.outputs.iter().take(OUTPUTS_LISTED);
            let places = Vec::from_iter(places.map(|it| json!([it.partition, it.offset])));
            let details = details.json("outputs", places);
            match key {
                Some(_) => details.writer(Some(first.writer)).finish(),
                None => details.finish(),
            }
        });
    }
}

/// The outputs that name a finding's first input, each once, from the raw history.
pub fn outputs_of<'h>(raw: &Lookup<'h>, finding: &Listed) -> Result<usize, &'static str> {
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
    let outputs = outputs.filter(|output| output.destination == destination_of(finding));
    Ok(FxHashSet::from_iter(outputs.map(|it| (it.partition, it.offset))).len())
}

/// The position of the destination that a finding is about.
pub fn destination_of(finding: &Listed) -> usize {
    integer(finding, "output").unwrap_or(0) as usize
}

/// ` in topic billing`, if the application has several destinations.
pub fn place(witness: &Json) -> String {
    match witness["place"].as_str() {
        Some(place) => format!(" in {}", visible(&clip(place, 200))),
        None => String::new(),
    }
}

/// The key of the records that a finding is about, in quotes.
pub fn record_key(witness: &Json) -> String {
    let key = witness["record-key"].as_str().unwrap_or_default();
    format!("`{}`", visible(&clip(key, 80)))
}

fn sent_by_client(raw: &Lookup, finding: &Listed) -> Result<i64, &'static str> {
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
