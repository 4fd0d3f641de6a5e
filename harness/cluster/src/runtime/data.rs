//! The brokers' data directories and logs in a run's folder. Data is kept there for brokers that
//! are plain processes or have FUSE disks.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use nemesis::NodeId;

use super::{Healed, RuntimeError, disks};

/// The directory's name, and the marker file that permits the harness to remove it.
const DATA: &str = "data";
const MARK: &str = ".data-of-a-harness-run";
const LOGS: &str = "brokers";

pub fn make(run_dir: &Path) -> Result<PathBuf, RuntimeError> {
    let data = run_dir.join(DATA);
    let making = format!("making {}", data.display());
    fs::create_dir_all(&data).map_err(RuntimeError::at(making))?;
    fs::write(data.join(MARK), "").map_err(RuntimeError::at("marking the data"))?;
    Ok(data)
}

/// Removes the data of a finished run, if it has the marker.
pub fn remove(run_dir: &Path, healed: &mut Healed) -> Result<(), RuntimeError> {
    let data = run_dir.join(DATA);
    if !data.join(MARK).exists() {
        return Ok(());
    }
    let unmounting = format!("unmounting what is below {}", data.display());
    let stale = disks::unmount_below(&data).map_err(RuntimeError::at(unmounting))?;
    let lines = stale.iter().map(|at| format!("mount {}", at.display()));
    healed.removed.extend(lines);
    let removing = format!("removing {}", data.display());
    fs::remove_dir_all(&data).map_err(RuntimeError::at(removing))?;
    healed.removed.push(format!("data {}", data.display()));
    Ok(())
}

/// Copies a directory, with hard links where the file system allows them.
pub fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (kind, target) = (entry.file_type()?, to.join(entry.file_name()));
        if kind.is_dir() {
            link_or_copy(&entry.path(), &target)?;
        } else if kind.is_file() && fs::hard_link(entry.path(), &target).is_err() {
            fs::copy(entry.path(), &target)?;
        }
    }
    Ok(())
}

pub fn make_logs(run_dir: &Path) -> Result<(), RuntimeError> {
    let logs = run_dir.join(LOGS);
    let making = format!("making {}", logs.display());
    fs::create_dir_all(&logs).map_err(RuntimeError::at(making))
}

pub fn log_file(run_dir: &Path, node: NodeId) -> PathBuf {
    run_dir.join(LOGS).join(format!("{}.log", node.0))
}

pub fn of_node(run_dir: &Path, node: NodeId) -> PathBuf {
    run_dir.join(DATA).join(node.0.to_string())
}
