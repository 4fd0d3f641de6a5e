//! Reads a run's folder leniently. Missing or broken files become remarks on the page, because an
//! interrupted run needs its report the most.

use std::path::Path;
use std::{fs, io};

use checker_base::Options;
use checker_base::text::capitalised;
use checker_history::History;
use checker_history::read::history_file;
use checker_verdict::{Verdict, check};
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};

use crate::RenderError;
use crate::broker_log::{self, BrokerLog};
use crate::digest::Digest;
use crate::files::{open, text};
use crate::metrics::{self, Metrics};
use crate::stored::{EarlierCheck, VERDICT_FILE};

/// The contents of a run's folder.
#[derive(Debug, Default)]
pub struct Folder {
    /// Name of the folder.
    pub name: String,
    /// Whether it is the folder `shrunk` of another run.
    pub is_shrunk: bool,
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

/// Reads whichever files exist, and checks the history.
///
/// # Errors
/// If a file exists but cannot be read.
pub fn read(dir: &Path) -> Result<Folder, RenderError> {
    read_with(dir, None)
}

/// The same without the check, if its result is known.
pub(crate) fn read_with(dir: &Path, verdict: Option<Verdict>) -> Result<Folder, RenderError> {
    let mut folder = Folder {
        name: name(dir),
        is_shrunk: name(dir) == "shrunk" && dir.join("../shrink.json").exists(),
        verdict,
        ..Folder::default()
    };
    read_history(&mut folder, dir);
    if folder.verdict.is_none() {
        judge(&mut folder, dir)?;
    }
    if folder.verdict.is_none() && !dir.join(VERDICT_FILE).exists() {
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

/// Only a folder without a history gets its stored verdict.
fn judge(folder: &mut Folder, dir: &Path) -> Result<(), RenderError> {
    let Some(history) = &folder.history else {
        if history_file(dir).is_err() {
            folder.verdict = json(&mut folder.remarks, dir, VERDICT_FILE)?;
        }
        return Ok(());
    };
    let earlier: Option<EarlierCheck> = json(&mut folder.remarks, dir, VERDICT_FILE)?;
    if earlier.is_none() && history.cut_off() {
        return Ok(());
    }
    let mut options = Options::default();
    if let Some(earlier) = &earlier {
        options = earlier.options(options);
    }
    match check(history, &options) {
        Ok(verdict) => {
            let difference = earlier.and_then(|earlier| earlier.difference(&verdict));
            folder
                .remarks
                .extend(difference.map(|text| capitalised(&text)));
            folder.verdict = Some(verdict);
        }
        Err(error) => folder.remarks.push(format!("No verdict: {error}")),
    }
    Ok(())
}

/// Reads and checks a history file that has no run's folder around it.
pub(crate) fn of_history(path: &Path) -> Result<Folder, RenderError> {
    let unreadable = |error| RenderError::unreadable(path, io::Error::other(error));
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

fn json<T: DeserializeOwned>(
    remarks: &mut Vec<String>,
    dir: &Path,
    name: &str,
) -> Result<Option<T>, RenderError> {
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
