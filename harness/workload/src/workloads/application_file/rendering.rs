//! Renders the inputs of an application. Any input may be the first for which a template exceeds
//! its limits, so each is tried in a child process before this process renders it.

use std::cell::Cell;
use std::ops::Range;
use std::time::{Duration, Instant};

use checker_history::application::ABSENT;
use harness_base::record::Record;
use harness_base::source::Parsed;
use harness_base::template::{self, OUTPUT_MIB_MAX, Template, Value};
use serde_json::{Value as Json, json};

use super::ApplicationFile;
use super::ids::{self, Part};
use super::outputs::Output;

/// Tells tombstones and the inputs of an aggregation apart, which may otherwise be equal.
const NUMBER_HEADER: &str = "harness-input";
/// A batch ends with the input that makes it this large.
const BATCH_BYTES: usize = 16 << 20;
/// How many inputs are tried before a run, as far as [`TRIAL_TIME`] allows.
const INPUTS_TRIED: i64 = 10_000;
const TRIAL_TIME: Duration = Duration::from_millis(200);
/// How long the input is searched for that has failed such a trial.
const SEARCH_TIME: Duration = Duration::from_secs(10);
const INPUTS_TRIED_AHEAD: i64 = 200;
const INPUTS_PER_SEARCH_STEP: usize = 50;
/// A timestamp of the usual size, in 2027.
const TRIAL_TIMESTAMP: i64 = 1_800_000_000_000;

/// One input, before it has a partition.
#[derive(Debug)]
pub(super) struct Input {
    pub record: Record,
    pub is_filtered: bool,
    /// What it must cause in each of the file's outputs.
    pub expected: Vec<Expected>,
    bytes: usize,
}

/// What an input must cause in one output.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::workloads) enum Expected {
    Nothing,
    Record,
    /// It adds this much to the total of a key, which by default is its own.
    Amount {
        key: Option<String>,
        amount: f64,
    },
    /// Its key then has this value: its number, or [`ABSENT`].
    Latest(i64),
}

/// Who holds the templates to their limits.
#[derive(Clone, Copy)]
enum Guard {
    /// Each is tried in a process of its own, so that an error has its place.
    EachTemplate,
    /// The caller, which tries many inputs in one process.
    Caller,
}

/// Tries inputs before they are needed, since a child process for each small batch is costly.
#[derive(Debug, Default)]
pub(super) struct Lookahead {
    /// The inputs below this number are within the limits.
    end: i64,
    has_failed: bool,
}

impl Lookahead {
    /// Whether these inputs, which follow those of the last call, are known to fit the limits.
    fn covers(&mut self, file: &ApplicationFile, numbers: &Range<i64>) -> bool {
        let mut templates = file
            .input
            .value
            .iter()
            .chain(templates_after_the_value(file));
        if self.has_failed || templates.any(|template| template.uses("timestamp")) {
            return false;
        }
        if numbers.end > self.end {
            let ahead = numbers.start.max(self.end)..numbers.end + INPUTS_TRIED_AHEAD;
            let attempt = |number| drop(render(file, number, TRIAL_TIMESTAMP, Guard::Caller));
            self.has_failed = !template::fits(|| ahead.clone().for_each(attempt));
            self.end = ahead.end;
        }
        !self.has_failed
    }
}

/// Renders input `number`.
pub(super) fn one(file: &ApplicationFile, number: i64, timestamp: i64) -> Parsed<Input> {
    render(file, number, timestamp, Guard::EachTemplate)
}

/// Renders these inputs, or the first of them if they are large.
pub(super) fn batch(
    file: &ApplicationFile,
    numbers: Range<i64>,
    timestamp: i64,
    lookahead: &mut Lookahead,
) -> Parsed<Vec<Input>> {
    let render_all = |guard| {
        let mut inputs = Vec::new();
        let mut bytes = 0;
        for number in numbers.clone() {
            let input = render(file, number, timestamp, guard)?;
            bytes += input.bytes;
            inputs.push(input);
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        Ok(inputs)
    };
    if !has_templates(file)
        || lookahead.covers(file, &numbers)
        || template::fits(|| drop(render_all(Guard::Caller)))
    {
        let rendered = template::on_large_stack(|| render_all(Guard::Caller));
        return rendered.map_err(|why| file.source().error_at(0..0, why))?;
    }
    render_all(Guard::EachTemplate)
}

/// Refuses a file before its run, if a short trial finds an input beyond the limits.
pub(super) fn try_later_inputs(file: &ApplicationFile) -> Parsed<()> {
    // The run may never reach an input, so any other error is left to the run.
    let attempt = |number| drop(render(file, number, TRIAL_TIMESTAMP, Guard::Caller));
    // Most limits are exceeded from some input on, so the high numbers come first.
    let numbers = || {
        [100, 1_000, INPUTS_TRIED]
            .into_iter()
            .chain(1..INPUTS_TRIED)
    };
    let trial = || {
        let began = Instant::now();
        let in_time = numbers().take_while(|_| began.elapsed() < TRIAL_TIME);
        in_time.for_each(attempt);
    };
    if !has_templates(file) || template::fits_once((&file.text, &file.input.samples), trial) {
        return Ok(());
    }
    let began = Instant::now();
    for step in Vec::from_iter(numbers()).chunks(INPUTS_PER_SEARCH_STEP) {
        let is_suspect = !template::fits(|| step.iter().copied().for_each(attempt));
        for &number in step {
            if began.elapsed() > SEARCH_TIME {
                return Ok(());
            }
            if is_suspect && !template::fits(|| attempt(number)) {
                one(file, number, TRIAL_TIMESTAMP)?;
            }
        }
    }
    Ok(())
}

fn has_templates(file: &ApplicationFile) -> bool {
    file.input.value.is_some() || templates_after_the_value(file).next().is_some()
}

fn templates_after_the_value(file: &ApplicationFile) -> impl Iterator<Item = &Template> {
    let input = &file.input;
    let of_outputs = file.outputs.iter().flat_map(Output::templates);
    input
        .key
        .iter()
        .chain(&input.filtered)
        .chain(&input.tombstone)
        .chain(input.headers.values())
        .chain(of_outputs)
}

fn is_true(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("true")
}

/// `text` renders a template for the input. `own_value` is its number, or [`ABSENT`] for a
/// tombstone.
fn expected_in(
    file: &ApplicationFile,
    output: &Output,
    own_value: i64,
    text: impl Fn(&Template) -> Parsed<String>,
) -> Parsed<Expected> {
    if let Some(condition) = &output.when
        && !is_true(&text(condition)?)
    {
        return Ok(Expected::Nothing);
    }
    if output.keeps_latest() {
        return Ok(match &output.deletes {
            Some(condition) if is_true(&text(condition)?) => Expected::Latest(ABSENT),
            _ => Expected::Latest(own_value),
        });
    }
    let Some(aggregation) = &output.aggregation else {
        return Ok(Expected::Record);
    };
    let mut amount = 1.0;
    if let Some(template) = &aggregation.amount {
        let given = text(template)?;
        amount = given.trim().parse().unwrap_or(f64::NAN);
        if !amount.is_finite() {
            let why = format!(
                "`sum` gives {}, and must give a number",
                ids::quoted(&given)
            );
            return Err(file.source().error_at(template.at.clone(), why));
        }
        if amount < 0.0 && !output.destination.is_exactly_once() {
            let why = "with negative amounts, at-least-once allows any total; remove `guarantee`";
            return Err(file.source().error_at(template.at.clone(), why));
        }
    }
    let key = aggregation.group_by.as_ref().map(text).transpose()?;
    Ok(Expected::Amount { key, amount })
}

fn render(file: &ApplicationFile, number: i64, timestamp: i64, guard: Guard) -> Parsed<Input> {
    let input = &file.input;
    let source = file.source();
    let bytes = Cell::new(0);
    let text = |template: &Template, variables: &Json| {
        let variables = Value::from_serialize(variables);
        let rendered = match guard {
            Guard::EachTemplate => template.render(&source, &variables, false),
            Guard::Caller => template.render_again(&source, &variables, false),
        };
        let text = rendered.map_err(|mut error| {
            error.what += &format!(" (in input {number})");
            error
        })?;
        bytes.set(bytes.get() + text.len());
        if bytes.get() > OUTPUT_MIB_MAX << 20 {
            let why = format!(
                "input {number} is larger than the limit of {OUTPUT_MIB_MAX} MiB; shorten it"
            );
            return Err(source.error_at(template.at.clone(), why));
        }
        Ok(text)
    };
    let mut variables = json!({"id": number, "uuid": ids::uuid(number), "timestamp": timestamp});
    let sample = input
        .samples
        .get((number - 1) as usize % input.samples.len().max(1));
    let value = match (&input.value, sample) {
        (Some(template), _) => text(template, &variables)?,
        (None, Some(sample)) => {
            bytes.set(sample.len());
            let id = input.id.as_ref().filter(|id| id.part == Part::Value);
            let renumbered = id.and_then(|id| id.renumber(sample, number));
            renumbered.unwrap_or_else(|| sample.clone())
        }
        (None, None) => number.to_string(),
    };
    // Parsed JSON can be a hundred times as large as its text.
    if templates_after_the_value(file).any(|template| template.uses("value")) {
        variables["value"] = serde_json::from_str(&value).unwrap_or_else(|_| json!(value));
    }
    let key = input.key.as_ref().map(|key| text(key, &variables));
    let key = key.transpose()?;
    let mut headers = Vec::new();
    for (name, template) in &input.headers {
        let header = text(template, &variables)?;
        headers.push((name.clone().into_bytes(), Some(header.into_bytes())));
    }
    variables["key"] = json!(key);
    let holds = |condition: &Option<Template>| match condition {
        Some(template) => text(template, &variables).map(|result| is_true(&result)),
        None => Ok(false),
    };
    let is_filtered = holds(&input.filtered)?;
    let is_tombstone = holds(&input.tombstone)?;
    if file.needs_no_ids() || is_tombstone {
        let number = number.to_string().into_bytes();
        headers.push((NUMBER_HEADER.into(), Some(number)));
    }
    let own_value = if is_tombstone { ABSENT } else { number };
    let mut expected = Vec::new();
    for output in file.outputs.iter() {
        expected.push(match is_filtered {
            true => Expected::Nothing,
            false => expected_in(file, output, own_value, |template| {
                text(template, &variables)
            })?,
        });
    }
    Ok(Input {
        is_filtered,
        expected,
        record: Record {
            key: key.map(String::into_bytes),
            value: (!is_tombstone).then(|| value.into_bytes()),
            headers,
            timestamp: None,
        },
        bytes: bytes.get(),
    })
}
