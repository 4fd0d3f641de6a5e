//! The `[container]` table of an application file.

use std::path::Path;

use harness_base::containers::{ComposeService, Description, Source};
use harness_base::program;
use harness_base::table::{Parsed, Table};

use super::entries::{excludes, section};
use super::outputs::Outputs;

const KEYS: [&str; 6] = [
    "image", "compose", "service", "command", "replaces", "durable",
];

/// `dir` is the file's folder.
pub(super) fn read(top: &Table<'_>, dir: &Path, outputs: &Outputs) -> Parsed<Option<Description>> {
    let listed_in = outputs.iter().filter_map(|output| output.list_in.clone());
    let listed_in = Vec::from_iter(listed_in);
    let description = top.get("container", |value| {
        let table = section(top, value, "[container]", &KEYS)?;
        Ok(Description {
            source: source(&table, dir, listed_in.clone())?,
            command: command(&table)?,
        })
    })?;
    let source = description.as_ref().map(|description| &description.source);
    if let Some(output) = top.entries.get("output")
        && !listed_in.is_empty()
        && !matches!(source, Some(Source::Service(_)))
    {
        let why = "`list-in` names a service of a Compose project; add `compose` and `service` to \
                   [container], or remove `list-in`";
        return Err(top.file.error_at(output.span(), why));
    }
    Ok(description)
}

fn source(table: &Table<'_>, dir: &Path, listed_in: Vec<String>) -> Parsed<Source> {
    let of_projects = ["compose", "service", "replaces", "durable"];
    excludes(
        table,
        "image",
        &of_projects,
        "an image runs without a project",
    )?;
    if let Some(image) = table.get("image", |value| table.string(value))? {
        return Ok(Source::Image(image.to_owned()));
    }
    let files = names(table, "compose")?.filter(|files| !files.is_empty());
    let service = table.get("service", |value| table.string(value))?;
    let Some((files, service)) = files.zip(service) else {
        let why = "[container] needs an `image`, or a `compose` file with the application's \
                   `service`";
        return Err(table.file.error_at(table.at.clone(), why));
    };
    Ok(Source::Service(ComposeService {
        files: files.iter().map(|file| dir.join(file)).collect(),
        name: service.to_owned(),
        replaces: names(table, "replaces")?,
        durable: names(table, "durable")?.unwrap_or_default(),
        listed_in,
    }))
}

/// One string, or a list of them.
fn names(table: &Table<'_>, key: &str) -> Parsed<Option<Vec<String>>> {
    table.get(key, |value| {
        let all = value.get_ref().as_array();
        let all = all.map_or(std::slice::from_ref(value), |list| &list[..]);
        all.iter()
            .map(|one| table.string(one).map(str::to_owned))
            .collect()
    })
}

/// A list of words, or a line that is split as in Compose.
fn command(table: &Table<'_>) -> Parsed<Option<Vec<String>>> {
    let Some(value) = table.entries.get("command") else {
        return Ok(None);
    };
    match value.get_ref().as_str().map(program::words) {
        Some(words) => words
            .map(Some)
            .map_err(|why| table.file.error_at(value.span(), why)),
        None => names(table, "command"),
    }
}
