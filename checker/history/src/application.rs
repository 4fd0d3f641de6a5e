//! What a history says about a user's application: its promise, and the test bed's observations of
//! its process and of its output topic.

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

/// The setting with the application's command line.
pub const COMMAND: &str = "exec";

/// In place of a partition, for the outputs that a sink's command lists. An offset is a line.
pub const LISTING: &str = "listing";

/// Inputs that need no output: `"filtered"` are the numbers that must have none, and `"early"`
/// those that were sent before the application's consumer began at the latest offset.
pub const NOT_DUE: &str = "not-due";
/// A source's command has listed what it sent: `"ids": [[number, id], ...]`.
pub const SENT: &str = "sent";
/// The application's records cannot be checked, and the message says why.
pub const APPLICATION_UNCHECKED: &str = "application-unchecked";
/// Records of the output topic were read: `"records": {partition: [[offset, number], ...]}`.
pub const OUTPUT: &str = "output";
/// The application has stopped, and its output topic was then read to its end.
pub const END_OF_OUTPUT: &str = "end-of-output";
/// A command that was expected to end has exited with code 0.
pub const APPLICATION_FINISHED: &str = "application-finished";
/// The application exited with an error, or although it was expected to keep running.
pub const APPLICATION_FAILED: &str = "application-failed";
/// The application did not begin to write, or did not end, in time.
pub const APPLICATION_STALLED: &str = "application-stalled";

/// If this many outputs all name the same input, the number was read from the wrong place.
pub const SAME_INPUT_MAX: usize = 50;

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
}

impl History {
    /// The application's promise, if the run checks a pipeline.
    #[must_use]
    pub fn guarantee(&self) -> Option<&str> {
        let named = self.config.get(GUARANTEE)?.as_str();
        named.filter(|it| [AT_LEAST_ONCE, EXACTLY_ONCE].contains(it))
    }

    /// Whether a user's command ran beside the history's own clients.
    #[must_use]
    pub fn has_application(&self) -> bool {
        let command = self.config.get(COMMAND).and_then(Json::as_str);
        command.is_some_and(|it| !it.is_empty()) || self.guarantee().is_some()
    }

    /// The numbers in this field of the observations [`NOT_DUE`].
    pub fn not_due<'h>(&'h self, field: &'h str) -> impl Iterator<Item = i64> + 'h {
        let lists = self
            .observed(NOT_DUE)
            .filter_map(move |it| it.value[field].as_array());
        lists.flatten().filter_map(Json::as_i64)
    }

    /// What a source has listed as sent: the observation, and the number and id of each input.
    #[must_use]
    pub fn sent_by_source(&self) -> Option<(OpId, Vec<(i64, &str)>)> {
        let listed = self.observed(SENT).last()?;
        let ids = listed.value["ids"].as_array().into_iter().flatten();
        let ids = ids.filter_map(|it| Some((it[0].as_i64()?, it[1].as_str()?)));
        Some((listed.id, ids.collect()))
    }

    /// Whether outputs must keep the order of their inputs.
    #[must_use]
    pub fn promises_order(&self) -> bool {
        self.config.get(IN_ORDER) == Some(&Json::Bool(true))
    }

    /// Whether this key is a partition of the topic that the application reads.
    #[must_use]
    pub fn is_input(&self, key: KeyId) -> bool {
        let topic = self.keys().name(key).rsplit_once('-').map(|it| it.0);
        topic.is_some() && topic == self.config.get(INPUT_TOPIC).and_then(Json::as_str)
    }

    /// The records of the output topic, in the order in which they were read.
    pub fn outputs(&self) -> impl Iterator<Item = Output<'_>> {
        self.observed(OUTPUT).flat_map(|read| {
            let partitions = read.value["records"].as_object().into_iter().flatten();
            partitions.flat_map(move |(partition, records)| {
                let records = records.as_array().into_iter().flatten();
                records.filter_map(move |record| {
                    Some(Output {
                        op: read.id,
                        partition,
                        offset: record[0].as_i64()?,
                        number: record[1].as_i64(),
                    })
                })
            })
        })
    }
}
