//! Reads a run's folder leniently. Missing or broken files become remarks on the page, because an
//! interrupted run needs its report the most.

use std::path::Path;
use std::{fs, io};

use checker_base::Options;
use checker_history::History;
use checker_verdict::{Verdict, check};
use serde_json::{Value as Json, json};

use crate::RenderError;
use crate::broker_log::{self, BrokerLog};
use crate::digest::Digest;
use crate::metrics::{self, Metrics};

/// The contents of a run's folder.
#[derive(Debug, Default)]
pub struct Folder {
    /// Name of the folder.
    pub name: String,
    /// The history, where it could be read.
    pub history: Option<History>,
    /// The verdict, where there is one.
    pub verdict: Option<Verdict>,
    /// `schedule.json`.
    pub schedule: Option<Json>,
    /// `run.json`.
    pub run: Option<Json>,
    /// `power.json`: the confidence that this run and those with the same setup give. It has
    /// nothing to do with power losses.
    pub power: Option<Json>,
    /// `metrics.jsonl`.
    pub metrics: Metrics,
    /// `brokers/*.log`, by broker.
    pub logs: Vec<BrokerLog>,
    /// Descriptions of missing or unreadable files.
    pub remarks: Vec<String>,
}

impl Folder {
    /// Builds the run's digest.
    #[must_use]
    pub fn digest(&self) -> Digest {
        let run = self.run.as_ref().unwrap_or(&Json::Null);
        Digest::of(
            &self.name,
            run,
            self.verdict.as_ref(),
            self.history.as_ref(),
        )
    }
}

/// The most bytes read from a JSON file. The harness's own files are far smaller.
const MOST_JSON: u64 = 64 << 20;

/// Reads whichever files exist.
///
/// # Errors
/// If a file exists but cannot be read.
pub fn read(dir: &Path) -> Result<Folder, RenderError> {
    let mut folder = Folder {
        name: name(dir),
        ..Folder::default()
    };
    read_history(&mut folder, dir);
    if let Some(text) = text(&dir.join("verdict.json"))? {
        match serde_json::from_str(&text) {
            Ok(verdict) => folder.verdict = Some(verdict),
            Err(error) => folder
                .remarks
                .push(format!("verdict.json cannot be parsed: {error}")),
        }
    } else if let Some(history) = folder.history.as_ref().filter(|it| !it.cut_off()) {
        folder.verdict = check(history, &Options::default()).ok();
    }
    if folder.verdict.is_none() && !dir.join("verdict.json").exists() {
        folder.remarks.push(
            "There is no verdict.json, because the run ended before it was checked. Run `checker \
             check` on this folder to check what was recorded."
                .to_owned(),
        );
    }
    folder.schedule = json(&mut folder.remarks, dir, "schedule.json")?;
    folder.run = json(&mut folder.remarks, dir, "run.json")?;
    folder.power = json(&mut folder.remarks, dir, "power.json")?;
    if let Some(file) = open(&dir.join("metrics.jsonl"))? {
        folder.metrics = metrics::read(io::BufReader::new(file));
    }
    folder.logs = logs(dir, folder.run.as_ref())?;
    if let Some(verdict) = &mut folder.verdict {
        let omitted = crate::add_quotes(verdict, dir);
        if omitted.dropped > 0 || omitted.undecodable > 0 {
            folder.remarks.push(format!(
                "An incident may lack some of its requests: {} lines from the middle of the run \
                 were dropped, and {} messages could not be decoded.",
                omitted.dropped, omitted.undecodable
            ));
        }
    }
    if folder
        .history
        .as_ref()
        .is_some_and(|history| history.truncated)
    {
        folder.remarks.push(
            "history.jsonl is truncated in the middle of a line. Everything before that line is \
             shown."
                .to_owned(),
        );
    }
    Ok(folder)
}

/// Reads and checks a history file that has no run's folder around it.
pub(crate) fn of_history(path: &Path) -> Result<Folder, RenderError> {
    let unreadable = |error| RenderError::Unreadable {
        path: path.to_owned(),
        reason: io::Error::other(error),
    };
    let history = checker_history::read::read_path(path).map_err(unreadable)?;
    Ok(Folder {
        name: name(path),
        run: Some(json!({"command": format!("checker check {}", path.display())})),
        verdict: Some(check(&history, &Options::default()).map_err(unreadable)?),
        history: Some(history),
        ..Folder::default()
    })
}

fn read_history(folder: &mut Folder, dir: &Path) {
    match checker_history::read::read_path(dir) {
        Ok(history) => folder.history = Some(history),
        Err(error) => folder.remarks.push(format!("No history: {error}")),
    }
}

/// The folder's real name, resolving links such as `results/latest`.
fn name(dir: &Path) -> String {
    let real = fs::canonicalize(dir).unwrap_or_else(|_| dir.to_owned());
    let name = real
        .file_name()
        .map(|name| name.to_string_lossy().into_owned());
    name.unwrap_or_else(|| "run".to_owned())
}

fn open(path: &Path) -> Result<Option<fs::File>, RenderError> {
    match fs::File::open(path) {
        Ok(file) => Ok(Some(file)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(reason) => Err(RenderError::Unreadable {
            path: path.to_owned(),
            reason,
        }),
    }
}

/// Reads a file of bounded size, if it exists.
pub(crate) fn text(path: &Path) -> Result<Option<String>, RenderError> {
    use io::Read as _;
    let Some(file) = open(path)? else {
        return Ok(None);
    };
    let mut bytes = Vec::new();
    let read = file.take(MOST_JSON).read_to_end(&mut bytes);
    read.map_err(|reason| RenderError::Unreadable {
        path: path.to_owned(),
        reason,
    })?;
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}

fn json(remarks: &mut Vec<String>, dir: &Path, name: &str) -> Result<Option<Json>, RenderError> {
    let Some(text) = text(&dir.join(name))? else {
        return Ok(None);
    };
    match serde_json::from_str(&text) {
        Ok(json) => Ok(Some(json)),
        Err(error) => {
            remarks.push(format!("{name} cannot be parsed: {error}"));
            Ok(None)
        }
    }
}

fn logs(dir: &Path, run: Option<&Json>) -> Result<Vec<BrokerLog>, RenderError> {
    let start = run.and_then(broker_log::started);
    let mut logs = Vec::new();
    for (name, path) in broker_log::files(dir) {
        if let Some(file) = open(&path)? {
            let log = broker_log::read(io::BufReader::new(file), name, start);
            logs.push(log.map_err(|reason| RenderError::Unreadable { path, reason })?);
        }
    }
    Ok(logs)
}
