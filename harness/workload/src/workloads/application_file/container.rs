//! The `[container]` table of an application file.

use std::path::Path;

use harness_base::containers::{ComposeService, Description, Source};
use harness_base::program;
use harness_base::source::{OneOrMany, Parsed, Text};
use toml::Spanned;

use super::document::{ContainerTable, excludes, given, list_of};

/// `dir` is the file's folder, and `listed_in` the services in which outputs are listed.
pub(super) fn read(
    file: &Text<'_>,
    table: Spanned<ContainerTable>,
    dir: &Path,
    listed_in: Vec<String>,
) -> Parsed<Description> {
    let (at, table) = (table.span(), table.into_inner());
    let of_projects =
        given!(table: compose, service, replaces, starts, omits, keeps, empties, durable);
    let why = "an image runs without a project";
    excludes(file, &given!(table: image), &of_projects, why)?;
    let files: Vec<_> = list_of(table.compose).map(|name| dir.join(name)).collect();
    let source = match (table.image, table.service) {
        (Some(image), _) => Source::Image(image.into_inner()),
        (None, Some(service)) if !files.is_empty() => Source::Service(Box::new(ComposeService {
            folder: dir.to_owned(),
            files,
            name: service.into_inner(),
            replaces: table.replaces.map(|names| list_of(Some(names)).collect()),
            starts: list_of(table.starts).collect(),
            omits: list_of(table.omits).collect(),
            keeps: list_of(table.keeps).collect(),
            empties: list_of(table.empties).collect(),
            durable: list_of(table.durable).collect(),
            listed_in,
        })),
        (None, _) => {
            let why = "[container] needs an `image`, or a `compose` file with the application's \
                       `service`";
            return Err(file.error_at(at, why));
        }
    };
    let command = table.command.map(|command| words(file, command));
    Ok(Description {
        source,
        command: command.transpose()?,
    })
}

/// A list of words, or a line that is split as in Compose.
fn words(file: &Text<'_>, command: Spanned<OneOrMany<String>>) -> Parsed<Vec<String>> {
    match command.get_ref() {
        OneOrMany::One(line) => {
            program::words(line).map_err(|why| file.error_at(command.span(), why))
        }
        OneOrMany::Many(_) => Ok(list_of(Some(command)).collect()),
    }
}
