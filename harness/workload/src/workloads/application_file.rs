//! Application files (`--application FILE`), which describe a service as it is. An empty one is the
//! contract of `--guarantee`. `docs/application-files.md` is the reference.

mod container;
mod document;
pub(super) mod ids;
pub(super) mod inputs;
mod json_spans;
pub(super) mod outputs;
pub(super) mod rendering;
mod samples;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use checker_history::application::{AT_LEAST_ONCE, Destination};
use harness_base::containers::{Description, Source};
use harness_base::source::{self, Parsed, Scalar, SourceError, Text};
use harness_base::template::{self, OUTPUT_MIB_MAX, Template};
use serde_json::json;
use toml::Spanned;

use document::{
    Document, Guarantee, InputTable, OF_INPUT, OF_RUN, OffsetReset, command, condition, excludes,
    given, list_of, value_of,
};
use ids::IdPlace;
use outputs::{Output, Outputs};

const SAMPLES_MIB_MAX: u64 = 16;
/// As the name of a variable, one of these has slipped below the header of `[env]`.
#[rustfmt::skip]
const MISPLACED_KEYS: [&str; 11] = [
    "guarantee", "in-order", "partitioned-by-key", "instances", "topics", "allow-existing",
    "restart", "setup", "env", "input", "output",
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
        let name = path.display().to_string();
        let text = source::read_with_scripts(path)?;
        let file = &Text {
            name: &name,
            text: &text,
        };
        let mut top: Document = file.deserialize()?;
        let path = std::path::absolute(path).unwrap_or_default();
        let dir = path.parent().unwrap_or(Path::new("/"));
        let is_described = top.input.is_some() || top.output.is_some();
        let input_at = top.input.as_ref().map_or(0..0, Spanned::span);
        let output_at = top.output.as_ref().map_or(0..0, Spanned::span);
        let input = top
            .input
            .take()
            .map(|table| input(file, table.into_inner(), dir));
        let input = input.transpose()?.unwrap_or_default();
        let outputs = Outputs::read(file, &mut top, &input)?;

        let listed_in = outputs.iter().filter_map(|output| output.list_in.clone());
        let listed_in: Vec<String> = listed_in.collect();
        let needs_project = !listed_in.is_empty();
        let container = top
            .container
            .map(|table| container::read(file, table, dir, listed_in));
        let container = container.transpose()?;
        let source = container.as_ref().map(|container| &container.source);
        if needs_project && !matches!(source, Some(Source::Service(_))) {
            let why = "`list-in` names a service of a Compose project; add `compose` and `service` \
                       to [container], or remove `list-in`";
            return Err(file.error_at(output_at, why));
        }

        let guarantee = top.guarantee.map(Guarantee::name);
        let read = Self {
            container,
            guarantee: guarantee.or(is_described.then_some(AT_LEAST_ONCE)),
            in_order: top.in_order,
            allows_existing: top.allow_existing,
            restarts: top.restart,
            other_topics: list_of(top.topics).map(|topic| topic.0).collect(),
            setup: command(file, &top.setup)?,
            env: environment(file, &top.env)?,
            outputs,
            instances: top.instances.map(|count| count.0),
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
        inputs::try_out(&read, input_at)?;
        Ok(read)
    }

    pub(super) fn source(&self) -> Text<'_> {
        Text {
            name: &self.name,
            text: &self.text,
        }
    }

    /// Whether the user has written it.
    pub fn is_given(&self) -> bool {
        !self.name.is_empty()
    }

    /// How many copies of the command run at the same time.
    pub fn instances(&self) -> u32 {
        self.instances.unwrap_or(1)
    }

    /// Whether one of its outputs is a count or a sum.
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
    pub fn has_exactly_once_output(&self) -> bool {
        self.outputs
            .iter()
            .any(|output| output.destination.is_exactly_once())
    }

    /// What a history must say about the outputs, unless the run's flags say it all.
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

fn environment(
    file: &Text<'_>,
    table: &BTreeMap<Spanned<String>, Scalar>,
) -> Parsed<BTreeMap<String, Template>> {
    let mut templates = BTreeMap::new();
    for (key, value) in table {
        let name = key.get_ref().as_str();
        if MISPLACED_KEYS.contains(&name) {
            let why = "this key is inside a table here; move it above the first [table]";
            return Err(file.error_at(key.span(), why));
        }
        if name.is_empty() || name.contains(['=', '\0']) {
            let why = "the name of a variable cannot be empty or contain `=`";
            return Err(file.error_at(key.span(), why));
        }
        templates.insert(name.to_owned(), Template::of(file, value, &OF_RUN)?);
    }
    Ok(templates)
}

fn input(file: &Text<'_>, table: InputTable, dir: &Path) -> Parsed<Input> {
    let of_topics = given!(
        table: topic, value, samples, key, headers, filtered, tombstone, auto_offset_reset, encode
    );
    excludes(
        file,
        &given!(table: list),
        &of_topics,
        "a source makes its own inputs",
    )?;
    let values = given!(table: samples, value);
    excludes(file, &values[..1], &values[1..], "both give the values")?;
    let samples = table
        .samples
        .map(|name| samples(file, &name, dir, table.id.as_ref()));
    let template = |value: Scalar, known| Template::of(file, &value, known);
    let headers = table.headers.into_iter().flat_map(Spanned::into_inner);
    let headers = headers.map(|(name, value)| Ok((name, template(value, &OF_INPUT[..4])?)));
    Ok(Input {
        topic: value_of(&table.topic).map(|topic| topic.0),
        value: table
            .value
            .map(|value| template(value, &OF_INPUT[..3]))
            .transpose()?,
        samples: samples.transpose()?.unwrap_or_default(),
        key: table
            .key
            .map(|key| template(key, &OF_INPUT[..4]))
            .transpose()?,
        headers: headers.collect::<Parsed<_>>()?,
        starts_at_latest: value_of(&table.auto_offset_reset) == Some(OffsetReset::Latest),
        list: command(file, &table.list)?,
        encode: command(file, &table.encode)?,
        filtered: condition(file, &table.filtered)?,
        tombstone: condition(file, &table.tombstone)?,
        id: table.id,
    })
}

fn samples(
    file: &Text<'_>,
    name: &Spanned<String>,
    dir: &Path,
    id: Option<&IdPlace>,
) -> Parsed<Vec<String>> {
    let path = dir.join(name.get_ref());
    let text = user_file::read_text(&path, SAMPLES_MIB_MAX).map_err(|error| {
        let why = format!("{} cannot be read: {error}", path.display());
        file.error_at(name.span(), why)
    })?;
    let samples = samples::parse(&path, &text, id)?;
    if samples.is_empty() {
        return Err(file.error_at(name.span(), "this file is empty; put a value on each line"));
    }
    Ok(samples)
}

#[cfg(test)]
#[path = "application_file/file_test.rs"]
mod tests;
