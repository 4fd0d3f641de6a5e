//! Schedules as TOML: printed by `--dry-run=toml`, stored by each run as `schedule.toml`, and
//! executed by `--schedule FILE`. People edit them, so every error includes its line.
//!
//! ```toml
//! [run]                  # settings of `run`; flags on the command line win
//! seed = 42
//! brokers = 3
//!
//! [[fault]]
//! at-ms = 2_000          # since the main phase began
//! for-ms = 6_000
//! kind = "kill"
//! target = { role = "leader", partition = 0 }
//! ```
//!
//! A regression test also has a table `[test]`, which only `harness test` reads.
//!
//! A fault has the same fields as in `schedule.json`. This module does not list the fault kinds:
//! [`nemesis_core::Action`] decides which fields exist and which values are valid.

mod chain;
mod check;
mod fault;

use std::fmt::Write as _;
use std::ops::Range;
use std::path::Path;

use anyhow::Context as _;
use nemesis_core::{Chain, Fault, Layout, Platform, Schedule, Timing};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value as Json;
use toml::Spanned;
use toml::de::DeValue;

use harness_base::source::{SourceError, Text};

#[derive(Clone, Debug)]
pub struct ScheduleFile {
    name: String,
    text: String,
    entries: Vec<Entry>,
    chains: Vec<Chain>,
}

/// One fault and its position in the file.
#[derive(Clone, Debug)]
struct Entry {
    fault: Fault,
    /// The whole table.
    whole: Range<usize>,
    /// The value of its target, its nodes, or its kind.
    target: Range<usize>,
    /// The value of `for-ms`.
    length: Range<usize>,
    /// If it belongs to a chain, that chain's index and the fault's timing.
    chain: Option<(usize, Timing)>,
}

/// The properties of a run that a schedule must fit.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of partitions. They are numbered from 0.
    pub partitions: u32,
    pub main_ms: u64,
    pub platform: Platform,
    /// The reason why there is no group coordinator, if there is none.
    pub no_group: Option<&'static str>,
    /// The reason why there is no transaction coordinator, if there is none.
    pub no_transactions: Option<&'static str>,
}

impl ScheduleFile {
    /// Reads and parses a file. A parse error includes the line.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let name = path.display().to_string();
        let text = harness_base::source::read(path)
            .with_context(|| format!("the schedule {name} cannot be read"))?;
        Ok(Self::parse(&name, text)?)
    }

    /// Parses `text`. Errors refer to it as `name`, and include the line.
    pub fn parse(name: &str, text: String) -> Result<Self, SourceError> {
        let (mut entries, mut chains) = entries(Text { name, text: &text })?;
        // Fault ids follow the start times.
        entries.sort_by_key(|entry| entry.fault.at_ms);
        for (id, entry) in (1..).zip(&mut entries) {
            entry.fault.id = id;
            if let Some((index, timing)) = &mut entry.chain {
                timing.fault = id;
                chains[*index].faults.push(*timing);
            }
        }
        Ok(Self {
            name: name.to_owned(),
            text,
            entries,
            chains,
        })
    }

    /// Which of the faults wait for triggers.
    pub fn chains(&self) -> &[Chain] {
        &self.chains
    }

    pub fn source(&self) -> Text<'_> {
        Text {
            name: &self.name,
            text: &self.text,
        }
    }

    /// The faults, in order of time.
    pub fn faults(&self) -> Vec<Fault> {
        let faults = self.entries.iter().map(|entry| entry.fault.clone());
        faults.collect()
    }

    /// Checks that a run with these limits can execute the schedule. The error names the first
    /// fault that does not fit, its line, and a fix.
    pub(crate) fn check(&self, limits: &Limits, layout: &Layout) -> Result<(), SourceError> {
        chain::check(self.source(), &self.entries, &self.chains, limits)?;
        check::check(self.source(), &self.entries, limits, layout)
    }
}

/// The parts of a file. Each is read by itself, because its keys depend on its values.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Outline {
    test: IgnoredAny,
    run: IgnoredAny,
    fault: Vec<IgnoredAny>,
    chain: Vec<IgnoredAny>,
}

fn entries(source: Text<'_>) -> Result<(Vec<Entry>, Vec<Chain>), SourceError> {
    source.deserialize::<Outline>()?;
    let table = source.parse()?;
    let faults = tables(table.get("fault")).map(|written| fault::read(source, written, None));
    let (mut entries, mut chains) = (faults.collect::<Result<Vec<_>, _>>()?, Vec::new());
    for written in tables(table.get("chain")) {
        chains.push(chain::read(source, written, chains.len(), &mut entries)?);
    }
    Ok((entries, chains))
}

fn tables<'a, 'i>(
    list: Option<&'a Spanned<DeValue<'i>>>,
) -> impl Iterator<Item = &'a Spanned<DeValue<'i>>> {
    let list = list.and_then(|list| list.get_ref().as_array());
    list.into_iter().flatten()
}

/// Formats the schedule as TOML. `settings` are the run's (flag, value) pairs.
pub fn to_toml(
    schedule: &Schedule,
    chains: &[Chain],
    settings: &[(String, toml::Value)],
) -> String {
    let heading = format!(
        "# The fault schedule of seed {}. `harness run --schedule FILE` executes it.\n# Times are \
         milliseconds since the main phase began.\n",
        schedule.seed
    );
    heading + &without_heading(schedule, chains, settings)
}

/// The tables of [`to_toml`].
pub fn without_heading(
    schedule: &Schedule,
    chains: &[Chain],
    settings: &[(String, toml::Value)],
) -> String {
    let mut text = String::new();
    let mut line = |line: String| {
        writeln!(text, "{line}").expect("writing to a string cannot fail");
    };
    line("\n[run]".to_owned());
    for (flag, value) in settings {
        line(format!("{flag} = {value}"));
    }
    for fault in &schedule.faults {
        let (id, action) = (fault.id, &fault.action);
        let chained = chains.iter().find_map(|it| Some((it, it.timing(id)?)));
        if let Some((chain, _)) = chained.filter(|(it, _)| it.faults[0].fault == id) {
            line(chain::header(chain, fault.at_ms));
        }
        line(format!("\n# {id}: {}: {}", action.kind(), fault.describe()));
        line(match chained {
            Some((_, timing)) => chain::fault_header(timing),
            None => format!("[[fault]]\nat-ms = {}", fault.at_ms),
        });
        line(format!("for-ms = {}", fault.for_ms));
        for (field, value) in fields(fault) {
            line(format!("{field} = {value}"));
        }
    }
    text
}

/// The fields of an action, its kind first.
fn fields(fault: &Fault) -> Vec<(String, toml::Value)> {
    let written = serde_json::to_value(&fault.action).expect("an action is plain data");
    let Json::Object(mut fields) = written else {
        unreachable!("an action has fields");
    };
    if let Some(topic) = &fault.topic {
        match fields.get_mut("target").and_then(Json::as_object_mut) {
            Some(target) => target.insert("topic".to_owned(), topic.clone().into()),
            None => fields.insert("topic".to_owned(), topic.clone().into()),
        };
    }
    let kind = fields.remove("kind").map(|kind| ("kind".to_owned(), kind));
    let all = kind.into_iter().chain(fields);
    let toml = |value: Json| toml::Value::try_from(value).expect("it has no null in it");
    all.map(|(field, value)| (field, toml(value))).collect()
}

#[cfg(test)]
mod tests;
