//! A write-ahead journal of active faults. A lease is written before a fault is applied, and
//! released after its healing is verified, so that a killed harness can be cleaned up after.
//!
//! Each run has a file, `DIR/<run>.jsonl`: one line for the owner, then one for each lease and
//! release. The owner holds a lock on the file, which the kernel releases when the process dies, in
//! any PID namespace. So a file that can be locked needs cleanup, and one that cannot belongs to a
//! run in progress. [`Journal::close`] removes the file.
//!
//! Lines are not fsynced, because they only need to outlive the process. If the machine goes down,
//! so do its network namespaces and processes, and containers are found by their labels.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use crate::node::NodeId;

const EXTENSION: &str = "jsonl";

/// The run that a journal belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Owner {
    /// The run's id.
    pub run: String,
    /// The runtime's name.
    pub runtime: String,
    /// The run's folder.
    pub dir: PathBuf,
    /// The harness's PID in its own namespace. Only informative: the lock shows whether it is
    /// alive.
    pub pid: u32,
}

/// A fault that is, or is about to be, in effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Lease {
    /// The fault's id in its schedule.
    pub fault: u32,
    /// Its kind.
    pub kind: String,
    /// The nodes on which something was installed.
    pub nodes: Vec<NodeId>,
    /// The tag of its rules.
    pub tag: String,
    /// When it should be healed, in milliseconds since the Unix epoch.
    pub deadline_ms: u64,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Line {
    Owner(Owner),
    Lease(Lease),
    Released { fault: u32 },
}

/// The open journal of this run.
#[derive(Debug)]
pub struct Journal {
    path: PathBuf,
    /// `None` if no fault can outlive this process.
    file: Option<Mutex<File>>,
}

impl Journal {
    /// Returns a journal that writes nothing, for a simulation.
    pub fn unwritten() -> Self {
        Self {
            path: PathBuf::new(),
            file: None,
        }
    }

    /// Creates the journal of a run. Fails with `AlreadyExists` if there is one of that name.
    pub fn open(dir: &Path, owner: &Owner) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        let path = dir.join(&owner.run).with_extension(EXTENSION);
        let file = OpenOptions::new()
            .append(true)
            .create_new(true)
            .open(&path)?;
        file.lock()?;
        let journal = Self {
            path,
            file: Some(Mutex::new(file)),
        };
        journal.write(&Line::Owner(owner.clone()))?;
        Ok(journal)
    }

    /// The file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Records that a fault is about to be applied.
    pub fn lease(&self, lease: &Lease) -> io::Result<()> {
        self.write(&Line::Lease(lease.clone()))
    }

    /// Records that a fault's healing has been verified.
    pub fn release(&self, fault: u32) -> io::Result<()> {
        self.write(&Line::Released { fault })
    }

    /// Removes the file, after the run has been cleaned up.
    pub fn close(self) -> io::Result<()> {
        match self.file {
            Some(_) => fs::remove_file(&self.path),
            None => Ok(()),
        }
    }

    fn write(&self, line: &Line) -> io::Result<()> {
        let Some(file) = &self.file else {
            return Ok(());
        };
        let mut text = serde_json::to_vec(line)?;
        text.push(b'\n');
        // A single write, so that the lines are complete whenever the process dies.
        let mut file = file.lock().expect("no holder of this lock panics");
        file.write_all(&text)
    }
}

/// A journal found on disk.
#[derive(Debug)]
pub struct Found {
    /// The file.
    pub path: PathBuf,
    /// `None` if the owner died before it wrote the first line.
    pub owner: Option<Owner>,
    /// Faults that were not released.
    pub open: Vec<Lease>,
    /// Held while this process cleans up a dead run, so that a second cleaner sees it as alive.
    /// `None` if the run is alive.
    lock: Option<File>,
}

impl Found {
    /// Whether its owner is alive.
    pub fn alive(&self) -> bool {
        self.lock.is_none()
    }

    /// Removes the file, after the run has been cleaned up.
    pub fn close(self) -> io::Result<()> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }
}

/// Returns all journals in a directory, sorted by name, and locks those of dead runs.
pub fn find(dir: &Path) -> io::Result<Vec<Found>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other?,
    };
    let mut found = Vec::new();
    for entry in entries {
        let path = entry?.path();
        if path.extension().is_some_and(|e| e == EXTENSION) {
            found.extend(read(path)?);
        }
    }
    found.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(found)
}

/// Whether the run that wrote this journal is alive. A missing file means that it has ended. An
/// unreadable one is another user's and counts as alive, so that their cluster on a shared
/// container engine is left alone.
pub fn alive(path: &Path) -> bool {
    match read(path.to_owned()) {
        Ok(found) => found.is_some_and(|found| found.alive()),
        Err(error) => error.kind() == io::ErrorKind::PermissionDenied,
    }
}

fn read(path: PathBuf) -> io::Result<Option<Found>> {
    let file = match OpenOptions::new().read(true).append(true).open(&path) {
        // It was closed between the listing and now.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other?,
    };
    let lock = match file.try_lock() {
        Ok(()) => Some(file),
        Err(TryLockError::WouldBlock) => None,
        Err(TryLockError::Error(error)) => return Err(error),
    };
    let text = match fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other?,
    };
    let mut owner = None;
    let mut open: Vec<Lease> = Vec::new();
    for line in text.lines() {
        // The last line of a killed owner may be truncated.
        match serde_json::from_str(line) {
            Ok(Line::Owner(it)) => owner = Some(it),
            Ok(Line::Lease(lease)) => open.push(lease),
            Ok(Line::Released { fault }) => open.retain(|lease| lease.fault != fault),
            Err(_) => {}
        }
    }
    Ok(Some(Found {
        path,
        owner,
        open,
        lock,
    }))
}

/// Returns the milliseconds since the Unix epoch.
pub fn unix_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |since| since.as_millis() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner(run: &str) -> Owner {
        Owner {
            run: run.to_owned(),
            runtime: "namespaces".to_owned(),
            dir: PathBuf::from("results/r1"),
            pid: 7,
        }
    }

    fn lease(fault: u32) -> Lease {
        Lease {
            fault,
            kind: "partition".to_owned(),
            nodes: vec![NodeId(1), NodeId(3)],
            tag: format!("f{fault}"),
            deadline_ms: 12,
        }
    }

    #[test]
    fn open_leases_are_found_after_the_owner_dies() {
        let dir = tempfile::tempdir().unwrap();
        let journal = Journal::open(dir.path(), &owner("r1")).unwrap();
        let path = journal.path().to_owned();
        journal.lease(&lease(1)).unwrap();
        journal.lease(&lease(2)).unwrap();
        journal.release(1).unwrap();
        let found = find(dir.path()).unwrap();
        assert!(found.len() == 1 && found[0].alive() && alive(&path));
        // Like a crash, dropping releases the lock and keeps the file.
        drop(journal);
        fs::write(
            &path,
            fs::read_to_string(&path).unwrap() + "{\"lease\":{\"fau",
        )
        .unwrap();
        assert!(!alive(&path));
        let mut found = find(dir.path()).unwrap();
        let left = found.pop().unwrap();
        assert_eq!(left.owner, Some(owner("r1")));
        assert_eq!(left.open, vec![lease(2)]);
        assert!(!left.alive());
        // The cleaner holds the lock, so no other process starts a cleanup.
        assert!(find(dir.path()).unwrap()[0].alive());
        left.close().unwrap();
        assert!(find(dir.path()).unwrap().is_empty());
        assert!(!alive(&path));
    }

    #[test]
    fn the_run_of_another_user_is_not_taken_for_dead() {
        use std::os::unix::fs::PermissionsExt as _;
        let file = tempfile::NamedTempFile::new().unwrap();
        assert!(!alive(file.path()));
        fs::set_permissions(&file, fs::Permissions::from_mode(0o444)).unwrap();
        // Root can open any file, so this thread briefly becomes the user `no_clients`.
        let before = nix::unistd::setfsuid(65_534.into());
        let found = alive(file.path());
        nix::unistd::setfsuid(before);
        assert!(found);
    }

    #[test]
    fn a_run_has_one_journal_and_removes_it() {
        let dir = tempfile::tempdir().unwrap();
        let journal = Journal::open(&dir.path().join("new"), &owner("r1")).unwrap();
        let again = Journal::open(&dir.path().join("new"), &owner("r1"));
        assert_eq!(again.unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        journal.close().unwrap();
        assert!(find(&dir.path().join("new")).unwrap().is_empty());
        assert!(find(&dir.path().join("never")).unwrap().is_empty());
    }
}
