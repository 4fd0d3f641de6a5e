//! The brokers' data directories and logs in a run's folder. Data is kept there for brokers that
//! are plain processes or have FUSE disks.

use std::fs;
use std::io::{self, Read as _, Seek as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use harness_base::capture;
use harness_base::threads::on_thread;
use nemesis_core::NodeId;

use super::{Healed, RuntimeError, disks};

/// The directory's name, and the marker file that permits the harness to remove it.
const DATA: &str = "data";
const MARK: &str = ".data-of-a-harness-run";
const LOGS: &str = "brokers";
/// The most that a failed run keeps of one broker's data.
pub const SAVED_BYTES: u64 = 128 << 20;
/// Lists the files for which that has left no room.
const LEFT_OUT: &str = "LEFT-OUT.txt";
const TAIL_BYTES: u64 = 64 << 10;
const TAIL_LINES: usize = 10;
const TAIL_COLUMNS: usize = 300;
const ERROR_WORDS: [&str; 6] = [
    "ERROR",
    "FATAL",
    "Exception",
    "panic: ",
    "panicked at",
    "fatal error: ",
];

pub fn make(run_dir: &Path) -> Result<PathBuf, RuntimeError> {
    let data = run_dir.join(DATA);
    let making = format!("creating {}", data.display());
    fs::create_dir_all(&data).map_err(RuntimeError::at(making))?;
    fs::write(data.join(MARK), "").map_err(RuntimeError::at("marking the data directory"))?;
    Ok(data)
}

/// Removes the data of a finished run, if it has the marker.
pub fn remove(run_dir: &Path, healed: &mut Healed) -> Result<(), RuntimeError> {
    let data = run_dir.join(DATA);
    if !data.join(MARK).exists() {
        return Ok(());
    }
    let unmounting = format!("unmounting everything under {}", data.display());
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

/// Creates a directory that only this user can read, because a broker may store credentials.
pub fn make_private(dir: &Path) -> io::Result<()> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
}

/// Copies the smallest files below `from` that together fit into [`SAVED_BYTES`].
pub async fn save(from: PathBuf, to: &Path) -> io::Result<()> {
    let to = to.to_owned();
    on_thread("saving data", move || save_up_to(&from, &to, SAVED_BYTES)).await
}

fn save_up_to(from: &Path, to: &Path, most_bytes: u64) -> io::Result<()> {
    let mut files = Vec::new();
    let mut pending = vec![PathBuf::new()];
    while let Some(dir) = pending.pop() {
        // A running broker may remove its files at any time.
        for entry in fs::read_dir(from.join(&dir))
            .into_iter()
            .flatten()
            .flatten()
        {
            let path = dir.join(entry.file_name());
            match entry.metadata() {
                Ok(metadata) if metadata.is_dir() => pending.push(path),
                Ok(metadata) if metadata.is_file() => files.push((metadata.len(), path)),
                _ => {}
            }
        }
    }
    files.sort_unstable();

    make_private(to)?;
    let mut total = 0;
    let mut left_out = String::new();
    for (bytes, path) in files {
        total += bytes;
        let copy = to.join(&path);
        fs::create_dir_all(copy.parent().unwrap_or(to))?;
        if total > most_bytes || fs::copy(from.join(&path), copy).is_err() {
            left_out += &format!("{}\t{bytes} bytes\n", path.display());
        }
    }
    match left_out.is_empty() {
        true => Ok(()),
        false => fs::write(to.join(LEFT_OUT), left_out),
    }
}

/// Removes everything in a directory, durably. Returns the bytes that its files held.
pub fn empty(dir: &Path) -> io::Result<u64> {
    let bytes = size(dir)?;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true => fs::remove_dir_all(entry.path())?,
            false => fs::remove_file(entry.path())?,
        }
    }
    sync(dir).map(|()| bytes)
}

/// The bytes in the files below a directory.
fn size(dir: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        bytes += match entry.file_type()?.is_dir() {
            true => size(&entry.path())?,
            false => entry.metadata()?.len(),
        };
    }
    Ok(bytes)
}

/// Syncs a directory, and everything below it.
pub fn sync(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        match entry.file_type()? {
            kind if kind.is_dir() => sync(&entry.path())?,
            kind if kind.is_file() => fs::File::open(entry.path())?.sync_all()?,
            _ => {}
        }
    }
    fs::File::open(dir)?.sync_all()
}

/// Shows the end of a failed process's log, and returns a clause for the error, which becomes the
/// verdict's sentence and so must be short.
pub fn report_log(file: &Path) -> String {
    notice!("{}", log_tail(file));
    let name = file.file_name().unwrap_or_default().display();
    format!("see {LOGS}/{name} in the run's folder")
}

/// The last part of what a log has from the position `from` on.
pub fn end_of_log(file: &Path, from: u64) -> String {
    capture::catch_up();
    let read = || {
        let mut file = fs::File::open(file)?;
        let start = file.metadata()?.len().saturating_sub(TAIL_BYTES);
        file.seek(io::SeekFrom::Start(start.max(from)))?;
        let mut bytes = Vec::new();
        file.take(TAIL_BYTES).read_to_end(&mut bytes).map(|_| bytes)
    };
    String::from_utf8_lossy(&read().unwrap_or_default()).into_owned()
}

/// The end of a log, as the last clause of a message.
pub fn log_tail(file: &Path) -> String {
    let text = end_of_log(file, 0);
    // The frames of a Java stack trace would push its message out.
    let is_frame = |line: &str| line.starts_with("\tat ") || line.starts_with("\t... ");
    // Go ends with the stacks of its goroutines, unless the program was started again.
    let mut is_in_stack = false;
    let lines = text.lines().filter(|line| {
        let continues =
            line.starts_with('\t') || line.ends_with(')') || line.starts_with("created by ");
        is_in_stack = line.starts_with("goroutine ") || is_in_stack && continues;
        !is_in_stack
    });
    let lines = Vec::from_iter(lines.filter(|line| !line.trim().is_empty() && !is_frame(line)));
    let (earlier, last) = lines.split_at(lines.len().saturating_sub(TAIL_LINES));
    if last.is_empty() {
        return format!("{} is empty", file.display());
    }
    // A broker often logs many lines of its shutdown after the reason for it.
    let is_error = |line: &&str| ERROR_WORDS.iter().any(|word| line.contains(word));
    let error = earlier.iter().copied().rfind(is_error);
    let error = error.filter(|_| !last.iter().any(is_error));
    let shown = error
        .into_iter()
        .flat_map(|line| [line, "..."])
        .chain(last.iter().copied());
    let shown = shown.map(|line| line.chars().take(TAIL_COLUMNS).collect::<String>());
    let shown = Vec::from_iter(shown).join("\n  ");
    format!("{} ends:\n  {shown}", file.display())
}

pub fn make_logs(run_dir: &Path) -> Result<(), RuntimeError> {
    let logs = run_dir.join(LOGS);
    let making = format!("creating {}", logs.display());
    fs::create_dir_all(&logs).map_err(RuntimeError::at(making))
}

pub fn log_file(run_dir: &Path, node: NodeId) -> PathBuf {
    run_dir.join(LOGS).join(format!("{}.log", node.0))
}

pub fn of_node(run_dir: &Path, node: NodeId) -> PathBuf {
    run_dir.join(DATA).join(node.0.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_data_stays_within_its_limit_and_names_what_is_missing() {
        let dir = tempfile::tempdir().expect("a folder");
        let [from, to] = ["from", "to"].map(|name| dir.path().join(name));
        fs::create_dir_all(from.join("topic")).expect("a folder");
        for (name, bytes) in [("topic/0.log", 60), ("topic/0.index", 100), ("meta", 40)] {
            fs::write(from.join(name), vec![7; bytes]).expect("a file");
        }
        save_up_to(&from, &to, 100).expect("a copy");
        assert_eq!(fs::read(to.join("topic/0.log")).expect("a file"), [7; 60]);
        assert!(to.join("meta").exists() && !to.join("topic/0.index").exists());
        let left_out = fs::read_to_string(to.join(LEFT_OUT)).expect("a list");
        assert_eq!(left_out, "topic/0.index\t100 bytes\n");
    }
}
