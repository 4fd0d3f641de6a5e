//! Application files (`--application FILE`), which describe a service as it is. An empty one is the
//! contract of `--guarantee`. `docs/application-files.md` is the reference.

mod container;
mod entries;
pub(super) mod ids;
pub(super) mod inputs;
mod json_spans;
pub(super) mod outputs;
pub(super) mod rendering;
mod samples;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use checker_history::application::{AT_LEAST_ONCE, Destination, EXACTLY_ONCE};
use harness_base::containers::Description;
use harness_base::source::{SourceError, Text};
use harness_base::table::{self, Parsed, Table};
use harness_base::template::{self, OUTPUT_MIB_MAX, Template};
use serde_json::json;

use entries::{
    KEYS, OF_INPUT, OF_RUN, command, condition, excludes, one_of, place, section, templates, topic,
    topics,
};
use ids::IdPlace;
use outputs::{Output, Outputs};

const SAMPLES_MIB_MAX: u64 = 16;
const INSTANCES_MAX: u32 = 16;

const INPUT_KEYS: [&str; 11] = [
    "topic",
    "value",
    "samples",
    "key",
    "headers",
    "id",
    "filtered",
    "tombstone",
    "auto-offset-reset",
    "list",
    "encode",
];

#[derive(Debug, Default)]
pub struct ApplicationFile {
    name: String,
    text: String,
    dir: PathBuf,
    /// What it promises, if it describes inputs or outputs.
    pub guarantee: Option<&'static str>,
    pub in_order: bool,
    /// Its topics may exist already, and its lists may have the ids of others.
    pub allows_existing: bool,
    /// Its image or Compose service, if it is no command.
    pub container: Option<Description>,
    /// It is started again when it exits.
    pub(super) restarts: bool,
    /// Those that are created, and not checked.
    pub(super) other_topics: Vec<String>,
    pub(super) setup: Option<Template>,
    env: BTreeMap<String, Template>,
    pub(super) input: Input,
    pub(super) outputs: Outputs,
    instances: Option<u32>,
}

#[derive(Debug, Default)]
pub(super) struct Input {
    pub topic: Option<String>,
    pub value: Option<Template>,
    pub samples: Vec<String>,
    pub key: Option<Template>,
    pub headers: BTreeMap<String, Template>,
    pub id: Option<IdPlace>,
    pub filtered: Option<Template>,
    /// The condition for the inputs that are sent without a value.
    pub tombstone: Option<Template>,
    /// The application's consumer begins at the end of the topic.
    pub starts_at_latest: bool,
    /// The command of a source.
    pub list: Option<Template>,
    /// The command that turns the text of a record into its bytes.
    pub encode: Option<Template>,
}

impl ApplicationFile {
    /// Reads a file, and tries its templates. An error has its line.
    pub fn read(path: &Path) -> Result<Self, SourceError> {
        let (name, text) = (
            path.display().to_string(),
            table::normalised(&table::read(path)?),
        );
        let file = Text {
            name: &name,
            text: &text,
        };
        let document = file.parse()?;
        let top = Table::new(file, &document, 0..0, &KEYS, &[])?;
        let path = std::path::absolute(path).unwrap_or_default();
        let dir = path.parent().unwrap_or(Path::new("/"));
        let of_input = top.get("input", |value| {
            section(&top, value, "[input]", &INPUT_KEYS)
        })?;
        let input = of_input
            .as_ref()
            .map(|it| input(it, dir))
            .transpose()?
            .unwrap_or_default();
        let is_described = of_input.is_some() || top.entries.contains_key("output");
        let guarantee = one_of(&top, "guarantee", [AT_LEAST_ONCE, EXACTLY_ONCE])?;
        let switch = |key| Ok(top.get(key, |it| top.switch(it))?.unwrap_or(false));
        let outputs = Outputs::read(&top, &input)?;
        let read = Self {
            container: container::read(&top, dir, &outputs)?,
            guarantee: guarantee.or(is_described.then_some(AT_LEAST_ONCE)),
            in_order: switch("in-order")?,
            allows_existing: switch("allow-existing")?,
            restarts: switch("restart")?,
            other_topics: topics(&top, "topics")?,
            setup: command(&top, "setup")?,
            env: templates(&top, "env", &OF_RUN)?,
            outputs,
            instances: instances(&top)?,
            input,
            dir: dir.to_owned(),
            name: name.clone(),
            text: text.clone(),
        };
        if let Some(tombstone) = &read.input.tombstone
            && read.outputs.iter().any(|output| !output.keeps_latest())
        {
            let why = "a tombstone has no id that an output could name; say `latest = true` in \
                       each output, or remove `tombstone`";
            return Err(file.error_at(tombstone.at.clone(), why));
        }
        read.environment(&read.variables("host:9092", "group", Path::new("/dir"), 1))?;
        inputs::try_out(&read, of_input.map_or(0..0, |it| it.at))?;
        Ok(read)
    }

    pub(super) fn source(&self) -> Text<'_> {
        Text {
            name: &self.name,
            text: &self.text,
        }
    }

    /// Whether the user has written it.
    #[must_use]
    pub fn is_given(&self) -> bool {
        !self.name.is_empty()
    }

    /// How many copies of the command run at the same time.
    #[must_use]
    pub fn instances(&self) -> u32 {
        self.instances.unwrap_or(1)
    }

    /// Whether one of its outputs is a count or a sum.
    #[must_use]
    pub fn aggregates(&self) -> bool {
        self.outputs
            .iter()
            .any(|output| output.aggregation.is_some())
    }

    /// Whether no output names an input.
    fn needs_no_ids(&self) -> bool {
        self.outputs
            .iter()
            .all(|output| output.aggregation.is_some())
    }

    /// Whether an output promises exactly-once, whatever the run's guarantee is.
    #[must_use]
    pub fn has_exactly_once_output(&self) -> bool {
        self.outputs
            .iter()
            .any(|output| output.destination.is_exactly_once())
    }

    /// What a history must say about the outputs, unless the run's flags say it all.
    #[must_use]
    pub fn declared_destinations(&self) -> Option<Vec<Destination>> {
        let is_plain = self.outputs.len() == 1 && self.outputs.iter().all(Output::is_plain);
        let destinations = self.outputs.iter().map(|output| output.destination.clone());
        (!is_plain).then(|| destinations.collect())
    }

    /// What commands and `[env]` can read.
    pub(super) fn variables(
        &self,
        bootstrap: &str,
        group: &str,
        dir: &Path,
        instance: u32,
    ) -> template::Value {
        let env = std::env::vars_os()
            .filter_map(|(name, it)| Some((name.into_string().ok()?, it.into_string().ok()?)));
        template::Value::from_serialize(json!({
            "bootstrap": bootstrap,
            "group": group,
            "instance": instance,
            "dir": dir.to_string_lossy(),
            "here": self.dir.to_string_lossy(),
            "env": BTreeMap::from_iter(env),
        }))
    }

    pub(super) fn environment(&self, variables: &template::Value) -> Parsed<Vec<(String, String)>> {
        let mut environment = Vec::new();
        let mut bytes = 0;
        for (name, template) in &self.env {
            let value = template.render(&self.source(), variables, false)?;
            bytes += value.len();
            if bytes > OUTPUT_MIB_MAX << 20 {
                let why =
                    format!("[env] gives more than the limit of {OUTPUT_MIB_MAX} MiB; shorten it");
                return Err(self.source().error_at(template.at.clone(), why));
            }
            environment.push((name.clone(), value));
        }
        Ok(environment)
    }
}

fn instances(top: &Table<'_>) -> Parsed<Option<u32>> {
    top.get("instances", |value| {
        let number = harness_base::source::word(value).and_then(|word| word.parse().ok());
        let why = format!("`instances` is a number from 1 to {INSTANCES_MAX}");
        number
            .filter(|number| (1..=INSTANCES_MAX).contains(number))
            .ok_or_else(|| top.file.error_at(value.span(), why))
    })
}

fn input(table: &Table<'_>, dir: &Path) -> Parsed<Input> {
    let of_topics = Vec::from_iter(
        INPUT_KEYS
            .into_iter()
            .filter(|it| !["list", "id"].contains(it)),
    );
    excludes(table, "list", &of_topics, "a source makes its own inputs")?;
    excludes(table, "samples", &["value"], "both give the values")?;
    let id = place(table, "id")?;
    let samples = table.get("samples", |value| {
        let path = dir.join(table.string(value)?);
        let text = harness_base::source::read_up_to(&path, SAMPLES_MIB_MAX).map_err(|error| {
            table.file.error_at(
                value.span(),
                format!("{} cannot be read: {error}", path.display()),
            )
        })?;
        match samples::parse(&path, &text, id.as_ref())? {
            samples if samples.is_empty() => Err(table
                .file
                .error_at(value.span(), "this file is empty; put a value on each line")),
            samples => Ok(samples),
        }
    })?;
    Ok(Input {
        topic: table.get("topic", |it| topic(table, it))?,
        value: table.get("value", |it| table.template(it, &OF_INPUT[..3]))?,
        samples: samples.unwrap_or_default(),
        key: table.get("key", |it| table.template(it, &OF_INPUT[..4]))?,
        headers: templates(table, "headers", &OF_INPUT[..4])?,
        starts_at_latest: one_of(table, "auto-offset-reset", ["earliest", "latest"])?
            == Some("latest"),
        list: command(table, "list")?,
        encode: command(table, "encode")?,
        filtered: condition(table, "filtered")?,
        tombstone: condition(table, "tombstone")?,
        id,
    })
}

#[cfg(test)]
#[path = "application_file/file_test.rs"]
mod tests;
