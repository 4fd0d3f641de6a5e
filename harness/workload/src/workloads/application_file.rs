//! Application files (`--application FILE`), which describe a service as it is. An empty one is the
//! contract of `--guarantee`. `docs/application-files.md` is the reference.

pub(super) mod ids;
pub(super) mod inputs;
mod rendering;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use checker_history::application::{AT_LEAST_ONCE, EXACTLY_ONCE};
use harness_base::source::{SourceError, Text};
use harness_base::table::{self, Parsed, Table, Value};
use harness_base::template::{self, OUTPUT_MIB_MAX, Template};
use regex_lite::Regex;
use serde_json::{Value as Json, json};

use ids::{IdPlace, Part};

const SAMPLES_MIB_MAX: u64 = 16;

const KEYS: [&str; 9] = [
    "guarantee",
    "in-order",
    "topics",
    "allow-existing",
    "restart",
    "setup",
    "env",
    "input",
    "output",
];
const INPUT_KEYS: [&str; 9] = [
    "topic",
    "value",
    "samples",
    "key",
    "headers",
    "id",
    "filtered",
    "auto-offset-reset",
    "list",
];
const OUTPUT_KEYS: [&str; 3] = ["topic", "id", "list"];
const ID_KEYS: [&str; 4] = ["json", "key", "header", "pattern"];
const ID_EXAMPLES: &str =
    r#"{ json = "/order" }, { key = true }, { header = "NAME" } or { pattern = 'order-(\d+)' }"#;
/// The variables of commands and of `[env]`.
const OF_RUN: [&str; 5] = ["bootstrap", "group", "dir", "here", "env"];
/// Those of an input's value. Its key and headers can also read `value`, and the filter `key`.
const OF_INPUT: [&str; 5] = ["id", "uuid", "timestamp", "value", "key"];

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
    /// It is started again when it exits.
    pub(super) restarts: bool,
    /// Those that are created, and not checked.
    pub(super) other_topics: Vec<String>,
    pub(super) setup: Option<Template>,
    env: BTreeMap<String, Template>,
    pub(super) input: Input,
    pub(super) output: Output,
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
    /// The application's consumer begins at the end of the topic.
    pub starts_at_latest: bool,
    /// The command of a source.
    pub list: Option<Template>,
}

#[derive(Debug, Default)]
pub(super) struct Output {
    pub topics: Vec<String>,
    pub id: IdPlace,
    /// The command of a sink.
    pub list: Option<Template>,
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
        let (of_input, of_output) = (
            section(&top, "input", &INPUT_KEYS)?,
            section(&top, "output", &OUTPUT_KEYS)?,
        );
        let input = of_input
            .as_ref()
            .map(|it| input(it, dir))
            .transpose()?
            .unwrap_or_default();
        let output = match &of_output {
            Some(table) => output(table, &input)?,
            None => Output {
                id: input.id.clone().unwrap_or_default(),
                ..Output::default()
            },
        };
        let guarantee = one_of(&top, "guarantee", [AT_LEAST_ONCE, EXACTLY_ONCE])?;
        let switch = |key| Ok(top.get(key, |it| top.switch(it))?.unwrap_or(false));
        let read = Self {
            guarantee: guarantee.or(of_input
                .as_ref()
                .or(of_output.as_ref())
                .map(|_| AT_LEAST_ONCE)),
            in_order: switch("in-order")?,
            allows_existing: switch("allow-existing")?,
            restarts: switch("restart")?,
            other_topics: topics(&top, "topics")?,
            setup: command(&top, "setup")?,
            env: templates(&top, "env", &OF_RUN)?,
            input,
            output,
            dir: dir.to_owned(),
            name: name.clone(),
            text: text.clone(),
        };
        read.environment(&read.variables("host:9092", "group", Path::new("/dir")))?;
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

    /// What commands and `[env]` can read.
    pub(super) fn variables(&self, bootstrap: &str, group: &str, dir: &Path) -> template::Value {
        let env = std::env::vars_os()
            .filter_map(|(name, it)| Some((name.into_string().ok()?, it.into_string().ok()?)));
        template::Value::from_serialize(json!({
            "bootstrap": bootstrap,
            "group": group,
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

fn section<'a>(top: &Table<'a>, key: &str, known: &[&str]) -> Parsed<Option<Table<'a>>> {
    top.get(key, |value| {
        let entries = top.table(value, &format!("[{key}]"))?;
        // `topics` is more likely to be a misspelt `topic`.
        let at_the_top = Vec::from_iter(KEYS.into_iter().filter(|it| *it != "topics"));
        Table::new(top.file, entries, value.span(), known, &at_the_top)
    })
}

fn one_of(table: &Table<'_>, key: &str, names: [&'static str; 2]) -> Parsed<Option<&'static str>> {
    table.get(key, |value| {
        let name = table.string(value)?;
        let known = names.into_iter().find(|it| *it == name);
        known.ok_or_else(|| table.file.unknown(value.span(), key, name, names))
    })
}

fn command(table: &Table<'_>, key: &str) -> Parsed<Option<Template>> {
    table.get(key, |value| match value.get_ref().as_str() {
        Some(_) => table.template(value, &OF_RUN),
        None => Err(table.expected(value, "a shell command in quotes")),
    })
}

fn templates(table: &Table<'_>, key: &str, known: &[&str]) -> Parsed<BTreeMap<String, Template>> {
    let entries = table.get(key, |it| table.table(it, r#"{ NAME = "TEXT" }"#))?;
    let each = entries.into_iter().flatten().map(|(name, value)| {
        let text: &str = name.get_ref();
        let why = match () {
            () if key != "env" => return Ok((text.to_owned(), table.template(value, known)?)),
            () if KEYS.contains(&text) => {
                "this key is inside a table here; move it above the first [table]"
            }
            () if text.is_empty() || text.contains(['=', '\0']) => {
                "the name of a variable cannot be empty or contain `=`"
            }
            () => return Ok((text.to_owned(), table.template(value, known)?)),
        };
        Err(table.file.error_at(name.span(), why))
    });
    each.collect()
}

fn topic<'a>(table: &Table<'a>, value: &'a Value<'a>) -> Parsed<String> {
    let name = table.string(value)?;
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let why = match () {
        () if name.starts_with("__") => {
            "this is the name of an internal topic; name the application's own"
        }
        () if (1..250).contains(&name.len()) && name.chars().all(is_legal) => {
            return Ok(name.to_owned());
        }
        () => "a topic's name has 1 to 249 letters, digits, `.`, `_` and `-`",
    };
    Err(table.file.error_at(value.span(), why))
}

/// One name, or a list of them.
fn topics(table: &Table<'_>, key: &str) -> Parsed<Vec<String>> {
    let names = table.get(key, |value| match value.get_ref().as_array() {
        Some(list) => list.iter().map(|it| topic(table, it)).collect(),
        None => Ok(vec![topic(table, value)?]),
    })?;
    Ok(names.unwrap_or_default())
}

fn id_place(of: &Table<'_>) -> Parsed<Option<IdPlace>> {
    of.get("id", |value| {
        let entries = of.table(value, ID_EXAMPLES)?;
        let table = Table::new(of.file, entries, value.span(), &ID_KEYS, &[])?;
        let is_key = table.get("key", |it| table.switch(it))?.unwrap_or(false);
        let part = match (is_key, table.get("header", |it| table.string(it))?) {
            (true, Some(_)) => {
                let why = "an id is in the key or in a header; remove one";
                return Err(of.file.error_at(value.span(), why));
            }
            (true, None) => Part::Key,
            (false, name) => name.map_or(Part::Value, |it| Part::Header(it.to_owned())),
        };
        let pointer = table.get("json", |value| match table.string(value)? {
            pointer if pointer.is_empty() || pointer.starts_with('/') => Ok(pointer.to_owned()),
            path => {
                let meant = path.trim_start_matches(['$', '.']).replace('.', "/");
                let why = format!("a JSON pointer begins with `/`; did you mean `/{meant}`?");
                Err(of.file.error_at(value.span(), why))
            }
        })?;
        let pattern = table.get("pattern", |value| {
            Regex::new(table.string(value)?).map_err(|error| {
                let why = format!("invalid regular expression: {error}");
                of.file.error_at(value.span(), why)
            })
        })?;
        Ok(IdPlace {
            part,
            pointer,
            pattern,
        })
    })
}

/// Refuses the first of `others` that stands beside `key`.
fn excludes(table: &Table<'_>, key: &str, others: &[&str], why: &str) -> Parsed<()> {
    let mut keys = table
        .entries
        .keys()
        .filter(|_| table.entries.contains_key(key));
    match keys.find(|it| others.contains(&&**it.get_ref())) {
        Some(other) => {
            let why = format!("`{}` excludes `{key}`: {why}; remove one", other.get_ref());
            Err(table.file.error_at(other.span(), why))
        }
        None => Ok(()),
    }
}

fn input(table: &Table<'_>, dir: &Path) -> Parsed<Input> {
    let of_topics = Vec::from_iter(
        INPUT_KEYS
            .into_iter()
            .filter(|it| !["list", "id"].contains(it)),
    );
    excludes(table, "list", &of_topics, "a source makes its own inputs")?;
    excludes(table, "samples", &["value"], "both give the values")?;
    let id = id_place(table)?;
    let filtered = table.get("filtered", |value| {
        let expression = table.string(value)?;
        match expression.contains("{{") {
            true => table.template(value, &OF_INPUT),
            false => Template::new(
                &table.file,
                &format!("{{{{ ({expression}) | bool }}}}"),
                value.span(),
                &OF_INPUT,
            ),
        }
    })?;
    let samples = table.get("samples", |value| {
        let path = dir.join(table.string(value)?);
        let text = harness_base::source::read_up_to(&path, SAMPLES_MIB_MAX).map_err(|error| {
            table.file.error_at(
                value.span(),
                format!("{} cannot be read: {error}", path.display()),
            )
        })?;
        match samples(&path, &table::normalised(&text), id.as_ref())? {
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
        id,
        filtered,
    })
}

/// The lines of a file, or the items of its JSON list, or its one JSON object.
fn samples(path: &Path, text: &str, id: Option<&IdPlace>) -> Parsed<Vec<String>> {
    let all = match serde_json::from_str(text) {
        Ok(Json::Array(items)) => items.iter().map(Json::to_string).collect(),
        Ok(object @ Json::Object(_)) => vec![object.to_string()],
        _ => Vec::from_iter(
            text.lines()
                .filter(|it| !it.trim().is_empty())
                .map(str::to_owned),
        ),
    };
    let id = id.filter(|it| it.part == Part::Value);
    let Some(number) = all
        .iter()
        .position(|it| id.is_some_and(|id| id.renumber(it, 1).is_none()))
    else {
        return Ok(all);
    };
    let start = text.find(&all[number]).unwrap_or(0);
    let why = format!(
        "sample {} has no id where `id` in [input] expects one; correct one of them",
        number + 1
    );
    let name = &path.display().to_string();
    Err(Text { name, text }.error_at(start..start + all[number].len(), why))
}

fn output(table: &Table<'_>, input: &Input) -> Parsed<Output> {
    excludes(table, "list", &["topic"], "a sink lists its outputs")?;
    let output = Output {
        topics: topics(table, "topic")?,
        id: id_place(table)?.or(input.id.clone()).unwrap_or_default(),
        list: command(table, "list")?,
    };
    let (key, why) = match () {
        () if input.list.is_some() && output.list.is_some() => (
            "list",
            "both sides have a `list`; give one of them a `topic`",
        ),
        () if input
            .topic
            .as_ref()
            .is_some_and(|it| output.topics.contains(it)) =>
        {
            (
                "topic",
                "this is the input topic; name the one that the application writes",
            )
        }
        () => return Ok(output),
    };
    let at = table.entries.get(key).map_or(table.at.clone(), Value::span);
    Err(table.file.error_at(at, why))
}

#[cfg(test)]
#[path = "application_file/file_test.rs"]
mod tests;
