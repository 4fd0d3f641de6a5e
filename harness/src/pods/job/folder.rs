//! `OUT/.jobs/NAME`, from which a second launcher learns all that the first one knew. It is removed
//! with the Job.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use harness_cluster::kubernetes::Namespace;
use serde::{Deserialize, Serialize};

use crate::pods::protocol::{ASSIGNMENT, Assignment, JOURNAL, Line};

const JOBS: &str = ".jobs";
const NAMESPACE: &str = "namespace";

/// A line of a pod's journal, in the launcher's journal.
#[derive(Serialize, Deserialize)]
pub struct Entry {
    pub pod: String,
    pub index: u64,
    pub line: Line,
}

pub struct JobFolder {
    path: PathBuf,
    /// It is locked while its launcher lives.
    journal: File,
}

impl JobFolder {
    pub fn open(out: &Path, name: &str, namespace: &Namespace) -> anyhow::Result<Self> {
        let unwritable = || format!("{} cannot be written; give another --out", out.display());
        let path = out.join(JOBS).join(name);
        fs::create_dir_all(&path).with_context(unwritable)?;
        let mut options = File::options();
        let journal = options.create(true).append(true).open(path.join(JOURNAL));
        let journal = journal.with_context(unwritable)?;
        anyhow::ensure!(
            !is_locked(&journal),
            "another harness is still following the Job {name}; interrupt that one instead"
        );
        fs::write(path.join(NAMESPACE), namespace.to_string()).with_context(unwritable)?;
        Ok(Self { path, journal })
    }

    /// The Jobs that have a folder in `out`, by name.
    pub fn all_in(out: &Path) -> BTreeMap<String, Namespace> {
        let entries = fs::read_dir(out.join(JOBS)).into_iter().flatten().flatten();
        let jobs = entries.filter_map(|entry| {
            let namespace = fs::read_to_string(entry.path().join(NAMESPACE)).ok()?;
            Some((
                entry.file_name().into_string().ok()?,
                namespace.parse().ok()?,
            ))
        });
        jobs.collect()
    }

    pub(crate) fn assignment_of(out: &Path, name: &str) -> Option<Assignment> {
        let file = out.join(JOBS).join(name).join(ASSIGNMENT);
        serde_json::from_slice(&fs::read(file).ok()?).ok()
    }

    pub(crate) fn has_launcher(out: &Path, name: &str) -> bool {
        let journal = File::open(out.join(JOBS).join(name).join(JOURNAL));
        journal.is_ok_and(|journal| is_locked(&journal))
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// A run as a pod has it, for the pod that is to work on it.
    pub fn archive(&self, run: &str) -> PathBuf {
        self.file(&format!("{run}.tar.gz"))
    }

    pub fn append(&self, entry: &Entry) -> anyhow::Result<()> {
        let line = serde_json::to_string(entry)? + "\n";
        let written = (&self.journal).write_all(line.as_bytes());
        written.with_context(|| format!("{} cannot be written", self.file(JOURNAL).display()))
    }

    /// Passes on the stored entries, and drops a last one that a kill has cut off.
    pub fn replay(
        &self,
        mut take_in: impl FnMut(Entry) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let path = self.file(JOURNAL);
        let mut reader = BufReader::new(File::open(&path)?);
        let mut line = Vec::new();
        let mut length = 0;
        while reader.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
            let damaged = || format!("{} is damaged; give another --out", path.display());
            take_in(serde_json::from_slice(&line).with_context(damaged)?)?;
            length += line.len() as u64;
            line.clear();
        }
        Ok(self.journal.set_len(length)?)
    }

    pub fn remove(&self) -> anyhow::Result<()> {
        fs::remove_dir_all(&self.path)?;
        // This fails while it has another Job.
        let _ = self.path.parent().map(fs::remove_dir);
        Ok(())
    }
}

/// Takes the lock if it is free. Some shared volumes have no locks.
fn is_locked(file: &File) -> bool {
    matches!(file.try_lock(), Err(TryLockError::WouldBlock))
}
