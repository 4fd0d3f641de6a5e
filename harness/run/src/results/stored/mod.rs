//! Finds the runs in a folder, in their own folders or in [`series`] records. Reads no history.

pub mod coverage;
mod run;
mod run_file;
pub mod series;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub use run::{DRAWN, Run, Setup, Setups, is_drawn, night};
pub use run_file::{RunFile, Suspicion};

#[derive(Default)]
pub struct Found {
    /// The runs, without duplicates.
    pub runs: Vec<Run>,
    pub series: Vec<series::Progress>,
    /// What each hunt has covered.
    pub coverage: Vec<coverage::Coverage>,
    /// A message for each path that could not be read.
    pub unreadable: Vec<String>,
    setups: Setups,
}

/// How the sentence of a run begins that counts as valid because its findings were accepted.
pub const ACCEPTED: &str = "Accepted";
/// The folder, in that of a run, of the smallest run that is known to fail like it.
pub const SHRUNK: &str = "shrunk";
/// The folder, in that of a failed run, with a copy of each broker's data. It is hidden, because
/// GitHub uploads no hidden files.
pub const BROKER_DATA: &str = ".broker-data";
/// The folder of the runs that a hunt has stopped. They have no verdict, and no index counts them.
pub const INTERRUPTED: &str = "interrupted-runs";
/// The folder of the runs that a hunt keeps although their findings are accepted. No index counts
/// them a second time.
pub const ACCEPTED_RUNS: &str = "accepted-runs";

/// The runs of a folder, and of folders up to `depth` levels below it.
pub fn find(dir: &Path, depth: usize) -> Found {
    let mut found = Found::default();
    found.search(dir, depth);
    found.runs.iter_mut().for_each(Run::tell_shrunk);
    found.runs.iter_mut().for_each(Run::relocate_command);
    found
}

impl Found {
    fn search(&mut self, dir: &Path, depth: usize) {
        let mut folders: BTreeMap<String, Run> = BTreeMap::new();
        let mut recorded = Vec::new();
        for (name, path) in self.entries(dir, std::fs::FileType::is_dir) {
            match name.as_str() {
                series::FOLDER => self.records(&path, &mut recorded),
                // Other tools also have folders of this name, but no records beside them.
                coverage::FOLDER if dir.join(series::FOLDER).is_dir() => self.coverage_in(&path),
                INTERRUPTED | ACCEPTED_RUNS => continue,
                _ => {}
            }
            match Run::read(&path, &mut self.setups) {
                Some(run) => _ = folders.insert(name, run),
                None if depth > 0 => self.search(&path, depth - 1),
                None => {}
            }
        }
        for run in &mut recorded {
            let Some(own) = folders.remove(&run.digest.name) else {
                continue;
            };
            run.folder = own.folder;
            // Its history, or the rules, may have changed since it was recorded.
            let is_worse = own.digest.checked && own.digest.verdict < run.digest.verdict;
            if is_worse && run.digest.known.is_empty() {
                run.digest = own.digest;
            }
        }
        self.runs
            .extend(recorded.into_iter().chain(folders.into_values()));
    }

    fn records(&mut self, dir: &Path, runs: &mut Vec<Run>) {
        let files = self.entries(dir, std::fs::FileType::is_file).into_iter();
        for (_, path) in files.filter(|(name, _)| name.ends_with(".jsonl")) {
            match series::read(&path, runs) {
                Ok(progress) => self.series.push(progress),
                Err(error) => self.cannot_read(&path, &error),
            }
        }
    }

    fn coverage_in(&mut self, dir: &Path) {
        let files = self.entries(dir, std::fs::FileType::is_file).into_iter();
        for (_, path) in files.filter(|(name, _)| name.ends_with(".json")) {
            match coverage::Coverage::read(&path) {
                Ok(coverage) => self.coverage.push(coverage),
                Err(error) => self.cannot_read(&path, &error),
            }
        }
    }

    /// Symlinks are not followed: `latest` links to a run that is found anyway.
    fn entries(
        &mut self,
        dir: &Path,
        is: fn(&std::fs::FileType) -> bool,
    ) -> BTreeMap<String, PathBuf> {
        let entries = std::fs::read_dir(dir).map_err(|error| self.cannot_read(dir, &error));
        let entries = entries.into_iter().flatten().flatten();
        entries
            .filter(|entry| entry.file_type().is_ok_and(|kind| is(&kind)))
            .map(|entry| {
                (
                    entry.file_name().to_string_lossy().into_owned(),
                    entry.path(),
                )
            })
            // The root of a volume has `lost+found`, which only the root user may read.
            .filter(|(name, _)| !name.starts_with('.') && name != "lost+found")
            .collect()
    }

    fn cannot_read(&mut self, path: &Path, why: &dyn std::fmt::Display) {
        self.unreadable
            .push(format!("{} cannot be read: {why:#}", path.display()));
    }
}
