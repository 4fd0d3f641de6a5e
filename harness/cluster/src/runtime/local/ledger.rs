//! Records broker processes, so that those of a killed harness can be found and killed.
//!
//! `<run>.processes`, next to the journal, has a line per started broker: its pid, start time and
//! boot id. The pid alone is not enough, because the kernel reuses it. This is a fallback: where it
//! can, the kernel kills the brokers when the harness dies.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use crate::runtime::plan::KILL_TIMEOUT;

const EXTENSION: &str = "processes";
const PAUSE: Duration = Duration::from_millis(5);

/// Identifies a process, even if its pid is reused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ProcessId {
    pub pid: u32,
    /// The start time, in clock ticks since boot.
    pub began: u64,
    /// The kernel's boot id.
    pub boot: String,
}

impl ProcessId {
    /// The process that has this id now.
    pub fn now(pid: u32) -> Option<Self> {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        // The name may contain spaces and parentheses, so fields are counted from the last
        // parenthesis, starting at the third. A zombie has exited.
        let (_, fields) = stat.rsplit_once(") ")?;
        let mut fields = fields.split_ascii_whitespace();
        if fields.next()? == "Z" {
            return None;
        }
        let began = fields.nth(18)?.parse().ok()?;
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        let boot = boot.trim().to_owned();
        Some(Self { pid, began, boot })
    }

    pub fn exists(&self) -> bool {
        Self::now(self.pid).as_ref() == Some(self)
    }
}

/// The ledger's path for a run's journal.
pub fn beside(journal: &Path) -> PathBuf {
    journal.with_extension(EXTENSION)
}

/// Appends a process to the ledger.
pub fn note(ledger: &Path, pid: u32) -> io::Result<()> {
    let Some(noted) = ProcessId::now(pid) else {
        // It has already exited.
        return Ok(());
    };
    let mut line = serde_json::to_vec(&noted)?;
    line.push(b'\n');
    let mut file = OpenOptions::new().create(true).append(true).open(ledger)?;
    file.write_all(&line)
}

/// Kills the recorded processes that still exist, and removes the file. Returns a line for each.
pub fn end_all(ledger: &Path) -> io::Result<Vec<String>> {
    let text = match fs::read_to_string(ledger) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other?,
    };
    // A killed harness may have left a partial last line.
    let noted = text
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok());
    let mut ended = Vec::new();
    for process in noted.filter(ProcessId::exists) {
        match kill(Pid::from_raw(process.pid as i32), Signal::SIGKILL) {
            Ok(()) | Err(Errno::ESRCH) => {}
            Err(error) => return Err(error.into()),
        }
        let deadline = Instant::now() + KILL_TIMEOUT;
        while process.exists() {
            if Instant::now() > deadline {
                let why = format!("process {} does not exit", process.pid);
                return Err(io::Error::other(why));
            }
            std::thread::sleep(PAUSE);
        }
        ended.push(format!("process {}", process.pid));
    }
    fs::remove_file(ledger)?;
    Ok(ended)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn recorded_processes_are_killed_and_reused_pids_are_spared() {
        let dir = tempfile::tempdir().unwrap();
        let ledger = beside(&dir.path().join("run.jsonl"));
        assert_eq!(ledger, dir.path().join("run.processes"));
        let sleeper = || Command::new("sleep").arg("600").spawn().unwrap();
        let (mut ours, mut other) = (sleeper(), sleeper());
        note(&ledger, ours.id()).unwrap();
        let mut stranger = ProcessId::now(other.id()).unwrap();
        assert!(stranger.exists());
        // Simulates a reused pid.
        stranger.began -= 1;
        assert!(!stranger.exists());
        let line = serde_json::to_string(&stranger).unwrap();
        let text = fs::read_to_string(&ledger).unwrap();
        fs::write(&ledger, format!("{text}{line}\n{{\"pid\":1")).unwrap();
        // It stays a zombie until it is reaped, which counts as exited.
        let ended = end_all(&ledger).unwrap();
        assert_eq!(ended, [format!("process {}", ours.id())]);
        assert!(!ours.wait().unwrap().success());
        assert_eq!(other.try_wait().unwrap(), None, "it is somebody else's");
        assert!(!ledger.exists() && end_all(&ledger).unwrap().is_empty());
        other.kill().unwrap();
        other.wait().unwrap();
    }
}
