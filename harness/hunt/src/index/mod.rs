//! Aggregates all runs of a folder into one `index.html`, `junit.xml` and `summary.md`.
//!
//! `overview` groups the runs that [`stored`] found, using `failures`, `bugs`, `missing` and
//! `trends`. `page` (with `charts` and `coverage`) and `summary` render the result.
//! [`Publisher`] keeps these files current while a command runs, and gives its exit code.

mod args;
mod bugs;
mod charts;
mod coverage;
mod failures;
mod missing;
mod overview;
mod page;
mod publisher;
mod summary;
mod trends;

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use checker_base::text::visible;
use checker_report::ci::{self, MARK, junit};
use checker_report::digest::{Digest, Standing};
use checker_verdict::Conclusion;
use serde_json::json;

use crate::Accepted;
use harness_base::exit::{Exit, exit_of};
use harness_base::output;
use harness_run::results::ci::{FailOn, github};
use harness_run::results::stored::coverage::Coverage;
use harness_run::results::stored::series::Ending;
use harness_run::results::stored::{self, Run, Setups};
use missing::Expected;
use overview::Overview;

pub use args::IndexArgs;
pub use publisher::{Publisher, Results};

const PAGE: &str = "index.html";
const FILES: [&str; 3] = [junit::FILE, ci::summary::FILE, PAGE];
/// The folder levels between the given folder and a run: night, job, shard, `results`.
const DEPTH: usize = 4;

/// `accepted` has the entries of `--accepted`.
pub fn main(args: &IndexArgs, accepted: Option<&Accepted>) -> Exit {
    index(args, accepted).unwrap_or_else(|error| {
        to_stderr!("error: {error:#}");
        Exit::BadInput
    })
}

fn index(args: &IndexArgs, accepted: Option<&Accepted>) -> anyhow::Result<Exit> {
    let _turn = turn(&args.dir)?;
    let earlier = args.trends.as_deref().map(trends::read).transpose()?;
    let mut found = stored::find(&args.dir, DEPTH);
    if let Some(accepted) = accepted {
        for run in &mut found.runs {
            accepted.judge_stored(run);
        }
    }
    let missing = missing::of(&found, Expected::AllShards);
    let mut all = Overview::new(&found.runs, missing, earlier.unwrap_or_default());
    all.fail_on = args.fail_on.clone().unwrap_or_default();
    print(args, &all);
    if let Some(path) = &args.trends
        && let Err(error) = replace(path, &trends::to_text(&all.points))
    {
        output::report_unwritten(format!("{error:#}"));
    }
    all.missing
        .extend(unwritten().and_then(|ending| ending.gap(None)));
    github::report(&summary::document(&all), &summary::annotations(&all));
    match write(&args.dir, &all, &found.coverage) {
        Err(error) if all.verdict() == Conclusion::Invalid => to_stderr!("error: {error:#}"),
        written => written?,
    }
    Ok(exit_of(all.verdict()))
}

/// The ending of a command that could not write one of its results.
fn unwritten() -> Option<Ending> {
    let sentence = format!("A result is lost: {}", output::unwritten()?);
    Some(Ending::cut_short(Conclusion::Infrastructure, &sentence))
}

fn print(args: &IndexArgs, all: &Overview<'_>) {
    let page = args.dir.join(PAGE);
    if args.json {
        let mut object = all.to_json();
        object["page"] = json!(page.to_string_lossy());
        to_stdout!("{object}");
    } else {
        to_stdout!("{}", all.sentence());
        for line in all.excused().lines() {
            to_stdout!("  {}", visible(&line));
        }
        for one in all.compared.iter().take(20) {
            let standing = one.standing.map_or("", Standing::word);
            to_stdout!("  {standing}: {}", visible(&one.label()));
        }
        for group in all.failures.iter().take(20) {
            to_stdout!("  {}", visible(&group.heading()));
        }
        for bug in all.bugs.iter().take(20) {
            to_stdout!("  {}: {}", visible(&bug.fingerprint), bug.state);
        }
        for gap in &all.missing {
            to_stdout!("  {}", visible(&gap.sentence));
        }
        to_stdout!("fingerprint: {}", all.fingerprint());
        to_stdout!("index: {}", page.display());
    }
}

/// Updates a folder's index files, as for a command without `--fail-on`.
pub fn refresh(dir: &Path) {
    refresh_under(dir, &FailOn::default(), None);
}

/// Whether a folder has an index, and no file of the user's in its place.
pub fn is_in(dir: &Path) -> bool {
    let is_ours = |name: &&str| ensure_ours(&dir.join(name)).is_ok();
    dir.join(PAGE).exists() && FILES.iter().all(is_ours)
}

/// `worst` is the worst result of the running command. A full disk may have kept it out of the
/// folder, but the files must not be greener than the exit code.
fn refresh_under(dir: &Path, fail_on: &FailOn, worst: Option<&Digest>) {
    let refreshed = turn(dir).and_then(|_turn| {
        let found = stored::find(dir, DEPTH);
        let missing = missing::of(&found, Expected::ShardsThatBegan);
        let mut all = Overview::new(&found.runs, missing, Vec::new());
        all.fail_on = fail_on.clone();
        if fail_on.verdict(worst) < all.verdict() {
            all.missing.extend(worst.cloned());
        }
        write(dir, &all, &found.coverage)
    });
    report_failure(refreshed);
}

fn report_failure(refreshed: anyhow::Result<()>) {
    if let Err(error) = refreshed {
        output::report_unwritten(format!("the index is not up to date: {error:#}"));
    }
}

/// Locks the folder against other indexers, so that the last page written shows the latest state.
fn turn(dir: &Path) -> anyhow::Result<File> {
    let shown = dir.display();
    ensure!(
        dir.is_dir(),
        "{shown} is not a folder; use the folder that was given to --out"
    );
    let is_run = Run::read(dir, &mut Setups::default()).is_some();
    ensure!(
        !is_run,
        "{shown} is the folder of one run; use its parent folder"
    );
    let folder = File::open(dir).with_context(|| format!("{shown} cannot be read"))?;
    // Some shared volumes lack locks. Files are still written atomically, at worst one run behind.
    let _ = folder.lock();
    Ok(folder)
}

fn write(dir: &Path, all: &Overview<'_>, hunts: &[Coverage]) -> anyhow::Result<()> {
    let junit = junit::of_job(&all.suites(), &|run| all.fail_on.is_red(run));
    let written = [
        write_file(&dir.join(junit::FILE), &junit),
        write_file(&dir.join(ci::summary::FILE), &summary::document(all)),
        write_file(&dir.join(PAGE), &page::render(dir, all, hunts)?),
    ];
    written.into_iter().collect()
}

fn ensure_ours(path: &Path) -> anyhow::Result<()> {
    let mut head = Vec::new();
    let read = File::open(path).and_then(|file| file.take(200).read_to_end(&mut head));
    ensure!(
        !read.is_ok_and(|bytes| bytes > 0) || String::from_utf8_lossy(&head).contains(MARK),
        "{} was not written by the harness; move it, or keep runs in another folder",
        path.display()
    );
    Ok(())
}

/// If it cannot be written, the earlier version does not stay either, because that may be green.
fn write_file(path: &Path, text: &str) -> anyhow::Result<()> {
    ensure_ours(path)?;
    let text = &harness_base::output::without_secrets(text);
    let replaced = replace(path, text);
    // Overwriting needs neither room for two versions nor the right to create a file.
    if replaced.is_err() && std::fs::write(path, text).is_err() {
        let _ = std::fs::remove_file(path);
        return replaced;
    }
    Ok(())
}

/// Writes a file atomically.
pub(crate) fn replace(path: &Path, text: &str) -> anyhow::Result<()> {
    // A process id would not be unique among containers that share a volume.
    let half = path.with_file_name(format!(".{}.half", uuid::Uuid::new_v4()));
    let written = std::fs::write(&half, text).and_then(|()| std::fs::rename(&half, path));
    written
        .inspect_err(|_| _ = std::fs::remove_file(&half))
        .with_context(|| format!("{} cannot be written", path.display()))
}

#[cfg(test)]
#[path = "index_test.rs"]
mod tests;
