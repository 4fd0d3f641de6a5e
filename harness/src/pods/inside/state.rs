//! The files through which the processes of a pod communicate: its supervisor, its command, and
//! each call of the launcher.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use serde::de::DeserializeOwned;

use crate::pods::archive;
use crate::pods::protocol::{Assignment, JOURNAL, Message, RESULTS, SETTINGS, WORK};

pub const POLL_PERIOD: Duration = Duration::from_millis(200);

/// Has the position up to which the launcher has stored the journal. It is written at every read.
const ACKNOWLEDGED: &str = "acknowledged";
const STOP: &str = "stop";
/// Has a file for each run that the launcher has uploaded, with the anomaly to shrink it for.
const UPLOADS: &str = "uploads";

/// The pod's index in its Job, from 0.
pub fn index() -> anyhow::Result<u64> {
    let index = std::env::var("JOB_COMPLETION_INDEX");
    Ok(index
        .context("this is not a pod of an Indexed Job")?
        .parse()?)
}

/// Reads a key of the Job's ConfigMap.
pub fn setting<T: DeserializeOwned>(key: &str) -> anyhow::Result<T> {
    let unreadable = || format!("{SETTINGS}/{key} cannot be read");
    let bytes = fs::read(Path::new(SETTINGS).join(key)).with_context(unreadable)?;
    serde_json::from_slice(&bytes).with_context(unreadable)
}

pub fn wait_until(mut condition: impl FnMut() -> bool) {
    while !condition() {
        std::thread::sleep(POLL_PERIOD);
    }
}

fn path_of(name: &str) -> PathBuf {
    Path::new(WORK).join(name)
}

fn open_journal() -> io::Result<File> {
    let mut options = File::options();
    options.create(true).append(true).read(true);
    options.open(path_of(JOURNAL))
}

pub fn append(message: &Message) -> io::Result<()> {
    let line = serde_json::to_string(message)? + "\n";
    open_journal()?.write_all(line.as_bytes())
}

pub fn journal_length() -> u64 {
    fs::metadata(path_of(JOURNAL)).map_or(0, |metadata| metadata.len())
}

pub fn read_journal(position: u64) -> io::Result<Vec<u8>> {
    let mut journal = open_journal()?;
    journal.seek(SeekFrom::Start(position))?;
    let mut bytes = Vec::new();
    journal.read_to_end(&mut bytes)?;
    Ok(bytes)
}

pub fn acknowledge(position: u64) -> io::Result<()> {
    fs::write(path_of(ACKNOWLEDGED), position.to_string())
}

pub fn acknowledged_position() -> u64 {
    let text = fs::read_to_string(path_of(ACKNOWLEDGED)).unwrap_or_default();
    text.parse().unwrap_or(0)
}

pub fn is_all_acknowledged() -> bool {
    acknowledged_position() >= journal_length()
}

pub fn is_launcher_gone(assignment: &Assignment) -> bool {
    let last_read = fs::metadata(path_of(ACKNOWLEDGED)).and_then(|metadata| metadata.modified());
    let silence = last_read.ok().and_then(|time| time.elapsed().ok());
    silence > Some(assignment.longest_silence())
}

pub fn request_stop() -> io::Result<()> {
    fs::write(path_of(STOP), "")
}

pub fn is_stop_requested() -> bool {
    path_of(STOP).exists()
}

/// The names of the runs that the launcher has uploaded.
pub fn uploads() -> Vec<String> {
    let entries = fs::read_dir(path_of(UPLOADS)).into_iter().flatten();
    let names = entries.flatten().map(|entry| entry.file_name());
    names.filter_map(|name| name.into_string().ok()).collect()
}

/// The run's most severe anomaly may be an accepted one.
pub fn anomaly_to_shrink(upload: &str) -> Option<String> {
    fs::read_to_string(path_of(UPLOADS).join(upload)).ok()
}

pub fn store_upload(name: &str, packed: &[u8], anomaly: &str) -> io::Result<()> {
    archive::check_name(name)?;
    archive::verify(packed)?;
    let mark = path_of(UPLOADS).join(name);
    // A launcher that takes over sends it again, and must not undo the work on it.
    if mark.exists() {
        return Ok(());
    }
    fs::create_dir_all(RESULTS)?;
    archive::unpack(packed, Path::new(RESULTS))?;
    fs::create_dir_all(path_of(UPLOADS))?;
    let unfinished = path_of("upload");
    fs::write(&unfinished, anomaly)?;
    fs::rename(unfinished, mark)
}
