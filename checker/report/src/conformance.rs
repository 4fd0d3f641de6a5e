//! The page of a conformance run, which also compares several.

mod script;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use askama::Template;
use checker_base::text::in_words;
use checker_history::conformance::{CaseResult, Status, by_symptom};
use checker_verdict::Verdict;

use crate::digest::{Digest, transcript};
use crate::folder::{self, Folder};
use crate::shell::Shell;
use crate::{RenderError, write};

pub use script::{script, script_path};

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

/// Some results, such as those of one case in all its versions.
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

    fn count(&self, status: &Status) -> usize {
        self.0.iter().filter(|case| case.status == *status).count()
    }

    /// The results of each of its cases.
    fn each_case(&self) -> Vec<Self> {
        let cases = self.0.chunk_by(|a, b| a.case() == b.case());
        cases.map(|same| Self(same.to_vec())).collect()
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

    fn of_area(&self, area: &str) -> Results<'_> {
        self.select(|case| case.area() == area)
    }

    /// The cases that fail, by their harm, and then those that are accepted or differ.
    fn findings(&self) -> Vec<Results<'_>> {
        let shown = self.verdict.cases.iter().filter(|case| has_card(case));
        let (failures, others): (Vec<_>, Vec<_>) = shown.partition(|case| case.is_failure());
        let groups = by_symptom(failures).into_iter().chain(by_symptom(others));
        groups.map(Results).collect()
    }

    fn versions(&self) -> Vec<i16> {
        let cells = self.verdict.cases.iter().flat_map(cells);
        let newest = cells.map(|(_, version)| version).max();
        (0..=newest.unwrap_or(-1).min(VERSIONS_MAX)).collect()
    }

    /// By API, the results of each version.
    fn matrix(&self) -> BTreeMap<&str, Vec<Results<'_>>> {
        let versions = self.versions();
        let mut rows = BTreeMap::new();
        for (api, _) in self.verdict.cases.iter().flat_map(cells) {
            let cell =
                |version: &i16| self.select(|case| cells(case).any(|cell| cell == (api, *version)));
            rows.entry(api)
                .or_insert_with(|| versions.iter().map(cell).collect());
        }
        rows
    }
}

/// The APIs and versions at which the matrix shows a case: its own, and that at which it failed.
fn cells(case: &CaseResult) -> impl Iterator<Item = (&str, i16)> {
    let own = case.version.map(|version| (case.api.as_str(), version));
    let failed = case.last_request().filter(|_| case.status == Status::Fails);
    own.into_iter().chain(failed)
}

impl Page<'_> {
    fn areas(&self) -> BTreeSet<&str> {
        let cases = self.runs.iter().flat_map(|run| &run.verdict.cases);
        cases.map(CaseResult::area).collect()
    }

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
    case.status <= Status::Differs || case.is_worse()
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

/// Writes the script of each failure that has one into a run's folder.
pub(crate) fn write_scripts(dir: &Path, cases: &[CaseResult]) -> Result<(), RenderError> {
    for case in cases {
        let Some(text) = script(case) else {
            continue;
        };
        let path = dir.join(script_path(case));
        // If the folder cannot be created, writing into it says why.
        let _ = std::fs::create_dir_all(path.parent().unwrap_or(dir));
        write(&path, &text)?;
    }
    Ok(())
}
