//! What a history says about a user's application: its promise, and the test bed's observations of
//! its process and of its outputs.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::{History, KeyId, OpId};

/// The setting with the application's promise: [`AT_LEAST_ONCE`] or [`EXACTLY_ONCE`].
pub const GUARANTEE: &str = "guarantee";
/// Every input has an output.
pub const AT_LEAST_ONCE: &str = "at-least-once";
/// Every input has one output.
pub const EXACTLY_ONCE: &str = "exactly-once";
/// The setting that says whether outputs must keep the order of their inputs.
pub const IN_ORDER: &str = "in-order";
/// The setting that names the topic which the application reads.
pub const INPUT_TOPIC: &str = "input-topic";
/// The setting with a list of [`Destination`]s. An observation names one by its position, in the
/// field `"output"`, and concerns the first one without that field.
pub const DESTINATIONS: &str = "application-outputs";

/// The setting with the application's command line.
pub const COMMAND: &str = "exec";

/// In place of a partition, for the outputs that a sink's command lists. An offset is a line.
pub const LISTING: &str = "listing";

/// Inputs that need no output: `"filtered"` are the numbers that must have none, and `"early"`
/// those that were sent before the application's consumer began at the latest offset. Without the
/// field `"output"`, this holds for every destination.
pub const NOT_DUE: &str = "not-due";
/// A source's command has listed what it sent: `"ids": [[number, id], ...]`.
pub const SENT: &str = "sent";
/// The application's records cannot be checked, and the message says why.
pub const APPLICATION_UNCHECKED: &str = "application-unchecked";
/// Records of the output topic were read: `"records": {partition: [[offset, number], ...]}`.
/// A third item is the record's key.
pub const OUTPUT: &str = "output";
/// What inputs add to an aggregation: `"inputs": [[number, key, amount], ...]`. For
/// [`Aggregate::Latest`], the amount is the input's number, or [`ABSENT`] if it deletes its key.
pub const AMOUNTS: &str = "amounts";
/// Results of an aggregation were read: `"records": {partition: [[offset, key, total], ...]}`.
pub const TOTALS: &str = "totals";
/// A sink has listed the outputs of the inputs in `"numbers"`, and its last list lacks them.
pub const REMOVED_OUTPUTS: &str = "removed-outputs";
/// A sink's list after its shutdown failed or proves nothing. Its outputs are those of an earlier
/// list, which can show a violation, but cannot make the run valid.
pub const LISTED_EARLY: &str = "listed-before-shutdown";
/// The application has stopped, and its output topic was then read to its end.
pub const END_OF_OUTPUT: &str = "end-of-output";
/// A command that was expected to end has exited with code 0.
pub const APPLICATION_FINISHED: &str = "application-finished";
/// The application exited with an error, or although it was expected to keep running.
pub const APPLICATION_FAILED: &str = "application-failed";
/// The application did not begin to write, or did not end, in time.
pub const APPLICATION_STALLED: &str = "application-stalled";

/// The value of a key that is deleted, or was never written. No input has this number.
pub const ABSENT: i64 = 0;

/// If this many outputs all name the same input, the number was read from the wrong place.
pub const SAME_INPUT_MAX: usize = 50;

/// What an aggregation computes for each key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Aggregate {
    /// The number of its inputs.
    Count,
    /// The sum of their amounts.
    Sum,
    /// The number of its last input, as a cache or a search index keeps it.
    Latest,
}

impl Aggregate {
    /// `count`, `sum` or `latest`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Count => "count",
            Self::Sum => "sum",
            Self::Latest => "latest",
        }
    }
}

/// A place where each input must arrive, with the application's promises about it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct Destination {
    /// An input needs an output in one of these. A sink has none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub topics: Vec<String>,
    /// Takes the place of the setting [`GUARANTEE`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guarantee: Option<String>,
    /// Takes the place of the setting [`IN_ORDER`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_order: Option<bool>,
    /// In each topic, all outputs with the same key must be in one partition.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub partitioned_by_key: bool,
    /// Its records are totals by key, and name no inputs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub aggregate: Option<Aggregate>,
}

impl Destination {
    /// Whether no input may arrive twice.
    pub fn is_exactly_once(&self) -> bool {
        self.guarantee.as_deref() == Some(EXACTLY_ONCE)
    }

    /// `topic billing`, or `output 2` if it has no named topic and this position.
    pub fn name(&self, position: usize) -> String {
        match self.topics.is_empty() {
            true => format!("output {}", position + 1),
            false => format!("topic {}", self.topics.join(" or ")),
        }
    }
}

/// What one input adds to an aggregation.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Amount<'h> {
    /// The input's number.
    pub number: i64,
    /// The key to whose total it belongs.
    pub key: &'h str,
    /// It is 1 in a count.
    pub amount: f64,
}

/// One result of an aggregation.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Total<'h> {
    /// The observation that has it.
    pub op: OpId,
    /// The name of its partition.
    pub partition: &'h str,
    /// Its offset.
    pub offset: i64,
    /// Whose total it is.
    pub key: &'h str,
    /// The count, the sum, or the number of the input whose value a sink has kept.
    pub total: f64,
}

/// How much adding this amount may change a sum by rounding, in whatever order it is added.
/// Integers of ordinary size add up exactly.
pub fn rounding_of(amount: f64) -> f64 {
    let is_exact = amount.fract() == 0.0 && amount.abs() < 1e9;
    if is_exact { 0.0 } else { amount.abs() * 1e-9 }
}

/// The position of the destination that an observation or a finding concerns.
pub fn destination_in(fields: &Json) -> usize {
    fields["output"].as_u64().unwrap_or(0) as usize
}

/// One record of the application's output topic.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Output<'h> {
    /// The observation that has it.
    pub op: OpId,
    /// The name of its partition.
    pub partition: &'h str,
    /// Its offset.
    pub offset: i64,
    /// The number of the input that it names, if it names any.
    pub number: Option<i64>,
    /// The position of its destination.
    pub destination: usize,
    /// Its key, if that was recorded.
    pub key: Option<&'h str>,
}

impl<'h> Output<'h> {
    /// The topic of its partition.
    pub fn topic(&self) -> &'h str {
        let parts = self.partition.rsplit_once('-');
        parts.map_or(self.partition, |(topic, _)| topic)
    }
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

/// The records of an observation, each with the name of its partition.
fn records(observation: &Json) -> impl Iterator<Item = (&str, &Json)> {
    let partitions = observation["records"].as_object().into_iter().flatten();
    partitions.flat_map(|(name, records)| items(records).map(move |record| (name.as_str(), record)))
}

impl History {
    /// The application's promise, if the run checks a pipeline.
    pub fn guarantee(&self) -> Option<&str> {
        let named = self.config.get(GUARANTEE)?.as_str();
        named.filter(|it| [AT_LEAST_ONCE, EXACTLY_ONCE].contains(it))
    }

    /// Whether a user's command ran beside the history's own clients.
    pub fn has_application(&self) -> bool {
        let command = self.config.get(COMMAND).and_then(Json::as_str);
        command.is_some_and(|it| !it.is_empty()) || self.guarantee().is_some()
    }

    /// The setting [`DESTINATIONS`], if it is valid.
    pub fn declared_destinations(&self) -> Option<Vec<Destination>> {
        let declared = Vec::<Destination>::deserialize(self.config.get(DESTINATIONS)?).ok()?;
        (!declared.is_empty()).then_some(declared)
    }

    /// The destinations of a pipeline, in which the run's settings fill the gaps.
    pub fn destinations(&self) -> Vec<Destination> {
        let Some(of_run) = self.guarantee() else {
            return Vec::new();
        };
        let declared = self.declared_destinations();
        let mut destinations = declared.unwrap_or_else(|| vec![Destination::default()]);
        for destination in &mut destinations {
            let guarantee = destination.aggregate.map_or(of_run, |_| EXACTLY_ONCE);
            destination
                .guarantee
                .get_or_insert_with(|| guarantee.to_owned());
            destination.in_order.get_or_insert(self.promises_order());
        }
        destinations
    }

    /// The numbers in this field of the observations [`NOT_DUE`] that hold for every destination.
    pub fn not_due<'h>(&'h self, field: &'h str) -> impl Iterator<Item = i64> + 'h {
        self.observed(NOT_DUE)
            .filter(|observation| observation.value["output"].is_null())
            .flat_map(move |observation| items(&observation.value[field]))
            .filter_map(Json::as_i64)
    }

    /// The inputs that must have no output in this destination.
    pub fn filtered_from(&self, destination: usize) -> impl Iterator<Item = i64> + '_ {
        self.observed(NOT_DUE)
            .filter(move |observation| observation.value["output"] == destination)
            .flat_map(|observation| items(&observation.value["filtered"]))
            .filter_map(Json::as_i64)
            .chain(self.not_due("filtered"))
    }

    /// The inputs whose outputs a sink has removed, each with the observation that says so.
    pub fn removed_from(&self, destination: usize) -> impl Iterator<Item = (i64, OpId)> + '_ {
        self.observed(REMOVED_OUTPUTS)
            .filter(move |observation| destination_in(observation.value) == destination)
            .flat_map(|observation| {
                let numbers = items(&observation.value["numbers"]).filter_map(Json::as_i64);
                numbers.map(move |number| (number, observation.id))
            })
    }

    /// What the inputs add to the aggregation of this destination.
    pub fn amounts(&self, destination: usize) -> impl Iterator<Item = Amount<'_>> {
        self.observed(AMOUNTS)
            .filter(move |observation| destination_in(observation.value) == destination)
            .flat_map(|observation| items(&observation.value["inputs"]))
            .filter_map(|input| {
                Some(Amount {
                    number: input[0].as_i64()?,
                    key: input[1].as_str()?,
                    amount: input[2].as_f64()?,
                })
            })
    }

    /// The results of that aggregation, in the order in which they were read.
    pub fn totals(&self, destination: usize) -> impl Iterator<Item = Total<'_>> {
        self.observed(TOTALS)
            .filter(move |read| destination_in(read.value) == destination)
            .flat_map(|read| {
                records(read.value).filter_map(move |(partition, record)| {
                    Some(Total {
                        op: read.id,
                        partition,
                        offset: record[0].as_i64()?,
                        key: record[1].as_str()?,
                        total: record[2].as_f64()?,
                    })
                })
            })
    }

    /// What a source has listed as sent: the observation, and the number and id of each input.
    pub fn sent_by_source(&self) -> Option<(OpId, Vec<(i64, &str)>)> {
        let listed = self.observed(SENT).last()?;
        let ids = listed.value["ids"].as_array().into_iter().flatten();
        let ids = ids.filter_map(|it| Some((it[0].as_i64()?, it[1].as_str()?)));
        Some((listed.id, ids.collect()))
    }

    /// Whether outputs must keep the order of their inputs.
    pub fn promises_order(&self) -> bool {
        self.config.get(IN_ORDER) == Some(&Json::Bool(true))
    }

    /// Whether this key is a partition of the topic that the application reads.
    pub fn is_input(&self, key: KeyId) -> bool {
        let topic = self.keys().name(key).rsplit_once('-').map(|it| it.0);
        topic.is_some() && topic == self.config.get(INPUT_TOPIC).and_then(Json::as_str)
    }

    /// The records of all destinations, in the order in which they were read.
    pub fn outputs(&self) -> impl Iterator<Item = Output<'_>> {
        self.observed(OUTPUT).flat_map(|read| {
            records(read.value).filter_map(move |(partition, record)| {
                Some(Output {
                    op: read.id,
                    partition,
                    offset: record[0].as_i64()?,
                    number: record[1].as_i64(),
                    destination: destination_in(read.value),
                    key: record[2].as_str(),
                })
            })
        })
    }
}
