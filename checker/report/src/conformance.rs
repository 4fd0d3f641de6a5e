//! The page of a conformance run, which also compares several.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use askama::Template;
use checker_base::text::in_words;
use checker_history::conformance::{CaseResult, Status};
use checker_verdict::Verdict;

use crate::digest::Digest;
use crate::folder::{self, Folder};
use crate::shell::Shell;
use crate::{RenderError, write};

const STYLE: &str = include_str!("../templates/conformance.css");
/// No API comes near this many versions, and a history may claim any number.
const VERSIONS_MAX: i16 = 40;

struct Run<'a> {
    broker: String,
    digest: Digest,
    verdict: &'a Verdict,
}

#[derive(Template)]
#[template(path = "conformance.html")]
struct Page<'a> {
    shell: Shell,
    runs: Vec<Run<'a>>,
}

/// The results of one case, in all its versions.
struct Results<'a>(Vec<&'a CaseResult>);

impl Results<'_> {
    /// A version that passes says more than one that is unsupported.
    fn worst(&self) -> Option<&CaseResult> {
        self.0.iter().copied().min_by_key(|it| {
            (
                matches!(it.status, Status::Skipped | Status::Unsupported),
                it.status,
            )
        })
    }

    /// The versions that have the worst status.
    fn versions(&self) -> String {
        let status = self.worst().map(|it| it.status);
        let same = Vec::from_iter(
            self.0
                .iter()
                .filter(|it| Some(it.status) == status)
                .filter_map(|it| it.version),
        );
        let ranges = same
            .chunk_by(|a, b| a.checked_add(1) == Some(*b))
            .map(|range| match range {
                [first, .., last] => format!("v{first}–{last}"),
                _ => format!("v{}", range[0]),
            });
        Vec::from_iter(ranges).join(", ")
    }
}

impl Run<'_> {
    fn select(&self, is_wanted: impl Fn(&CaseResult) -> bool) -> Results<'_> {
        Results(
            self.verdict
                .cases
                .iter()
                .filter(|it| is_wanted(it))
                .collect(),
        )
    }

    fn count(&self, status: &Status) -> usize {
        self.select(|it| it.status == *status).0.len()
    }

    fn of_case(&self, name: &str) -> Results<'_> {
        self.select(|it| it.case() == name)
    }

    /// The cases that fail, and then those that differ.
    fn findings(&self) -> Vec<Results<'_>> {
        let all = self
            .verdict
            .cases
            .chunk_by(|a, b| a.case() == b.case())
            .map(|it| Results(it.iter().collect()));
        let mut found = Vec::from_iter(all.filter(|it| it.worst().is_some_and(has_card)));
        found.sort_by_key(|it| it.worst().map(|it| (it.status, it.accepted.is_some())));
        found
    }

    fn versions(&self) -> Vec<i16> {
        let newest = self.verdict.cases.iter().filter_map(|it| it.version).max();
        (0..=newest.unwrap_or(-1).min(VERSIONS_MAX)).collect()
    }

    /// By API, the results of each version.
    fn matrix(&self) -> BTreeMap<&str, Vec<Results<'_>>> {
        let (mut rows, versions) = (BTreeMap::new(), self.versions());
        for api in self
            .verdict
            .cases
            .iter()
            .map(|it| &*it.api)
            .filter(|it| !it.is_empty())
        {
            let cell =
                |version: &i16| self.select(|it| it.api == api && it.version == Some(*version));
            rows.entry(api)
                .or_insert_with(|| versions.iter().map(cell).collect());
        }
        rows
    }
}

impl Page<'_> {
    /// Every case of any run, by name.
    fn cases(&self) -> BTreeMap<&str, &CaseResult> {
        self.runs
            .iter()
            .flat_map(|it| &it.verdict.cases)
            .map(|it| (it.case(), it))
            .collect()
    }
}

fn has_card(case: &CaseResult) -> bool {
    case.status <= Status::Differs
}

fn sign(status: &Status) -> &'static str {
    match status {
        Status::Passes => "✓",
        Status::Fails => "✗",
        Status::Differs => "≈",
        Status::Unsupported => "–",
        _ => "?",
    }
}

/// The page of these runs; `None` unless each has cases.
pub(crate) fn page(folders: &[Folder]) -> Option<Result<String, RenderError>> {
    let mut runs = Vec::new();
    for (folder, number) in folders.iter().zip(1..) {
        let verdict = folder.verdict.as_ref().filter(|it| !it.cases.is_empty())?;
        let mut name = broker(folder);
        if folders.iter().filter(|it| broker(it) == name).count() > 1 {
            name = format!("{name} ({number})");
        }
        runs.push(Run {
            broker: name,
            digest: folder.digest(),
            verdict,
        });
    }
    Some(
        Page {
            shell: Shell::new(STYLE, &[]),
            runs,
        }
        .render()
        .map_err(RenderError::from),
    )
}

/// What the user called the cluster.
fn broker(folder: &Folder) -> String {
    let run = folder.run.as_ref().unwrap_or_default();
    let flags = run["flags"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|it| it.as_str()?.split_once('='));
    let mut names =
        flags.filter(|it| ["--image", "--bootstrap", "--compose", "--driver"].contains(&it.0));
    match (names.next(), &*in_words(&run["config"]["target"])) {
        (Some((_, name)), _) => name.to_owned(),
        (_, "broker") => "reference broker".to_owned(),
        (_, "") => folder.name.clone(),
        (_, target) => target.to_owned(),
    }
}

/// Writes one page that compares the conformance runs in these folders.
///
/// # Errors
/// If a folder holds no such run, or the page cannot be written.
pub fn compare(dirs: &[PathBuf], into: &Path) -> Result<(), RenderError> {
    let read = |dir: &PathBuf| match folder::read(dir)? {
        folder if folder.verdict.iter().any(|it| !it.cases.is_empty()) => Ok(folder),
        _ => Err(RenderError::Unreadable {
            path: dir.clone(),
            reason: std::io::Error::other(
                "it has no conformance cases; give the folder of a run of `harness conform`",
            ),
        }),
    };
    let folders: Vec<Folder> = dirs.iter().map(read).collect::<Result<_, _>>()?;
    page(&folders).map_or(Ok(()), |page| write(into, &page?))
}

/// A case's exchanges as text, one line for each message.
#[must_use]
pub fn transcript(case: &CaseResult) -> String {
    let lines = case.exchanges.iter().map(|it| {
        format!(
            "{} request: {}\n{0} response: {}\n",
            it.api, it.request, it.response
        )
    });
    format!(
        "{}: {} ({})\n{}.\n{}",
        case.name,
        case.about,
        case.source,
        case.explanation(),
        String::from_iter(lines)
    )
}
