//! One stored run, as far as it is needed among thousands.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use checker::Verdict;
use checker::report::digest::{self, Digest};
use checker::verdict::Conclusion;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};

use super::RunFile;

/// What follows from the seed, or is the same by definition; and the broker's program, which its
/// checksum tells better.
pub const DRAWN: [&str; 5] = ["seed", "faults", "clock-rates", "links", "broker-program"];

/// A run.
#[derive(Clone, Debug)]
pub struct Run {
    /// What came of it.
    pub digest: Digest,
    /// All that it shares with runs that differ in their seed alone.
    pub sort: Arc<Sort>,
    /// Whether it was stored whatever its verdict would be: only such runs support a bound.
    pub sample: bool,
    /// Whether it did too little for a valid verdict to count.
    pub slight: bool,
    /// Its folder; the valid seeds of a simulated series have none.
    pub folder: Option<PathBuf>,
}

/// Settings, written faults and builds.
#[derive(Debug)]
pub struct Sort {
    /// As in `run.json`.
    pub json: Json,
    /// The same for all runs of the sort.
    pub key: String,
    /// The same for other builds, too: the runs of one setup are compared from night to night.
    pub setup: String,
}

impl Sort {
    /// Of what `run.json` calls `sort`.
    #[must_use]
    pub fn new(mut json: Json) -> Arc<Self> {
        // The last of seventeen digits changes when a quotient is written and read again.
        if let Some(rate) = json.pointer_mut("/settings/rate") {
            *rate = json!(rate.as_f64().map(|rate| (rate * 1e3).round() / 1e3));
        }
        let setup = format!("{}{}", json["settings"], json["faults"]);
        let setup = format!("{:08x}-{}", crc32c::crc32c(setup.as_bytes()), setup.len());
        let key = format!("{setup}{}", json["builds"]);
        Arc::new(Self { json, key, setup })
    }
}

/// Each sort once, however many runs have it.
#[derive(Default)]
pub struct Sorts(BTreeMap<String, Arc<Sort>>);

impl Sorts {
    fn shared(&mut self, json: Json) -> Arc<Sort> {
        let sort = Sort::new(json);
        self.0.entry(sort.key.clone()).or_insert(sort).clone()
    }
}

#[derive(Deserialize)]
struct VerdictFile {
    verdict: Conclusion,
}

fn parsed<T: DeserializeOwned>(dir: &Path, name: &str) -> Option<T> {
    serde_json::from_str(&std::fs::read_to_string(dir.join(name)).ok()?).ok()
}

impl Run {
    /// Reads a run's folder; nothing where it is none. What cannot be read of it makes a run
    /// without a verdict, never one that is overlooked.
    #[must_use]
    pub fn read(dir: &Path, sorts: &mut Sorts) -> Option<Self> {
        let marks = [RunFile::NAME, "verdict.json", digest::FILE, "history.jsonl"];
        if !marks.iter().any(|file| dir.join(file).exists()) {
            return None;
        }
        let file = RunFile::read(dir).unwrap_or_default();
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        let stored = parsed::<Digest>(dir, digest::FILE);
        let stored = stored.filter(|stored| stored.schema == digest::SCHEMA && stored.checked);
        let sort = file.setup.clone();
        Some(Self {
            digest: stored.unwrap_or_else(|| without_history(dir, &name, &json!(file))),
            sample: sort.is_some(),
            sort: sorts.shared(sort.unwrap_or_else(|| {
                let mut settings = file.config.as_object().cloned().unwrap_or_default();
                settings.retain(|name, _| !DRAWN.contains(&name.as_str()));
                json!({"settings": settings})
            })),
            slight: false,
            folder: Some(dir.to_owned()),
        })
    }

    /// The day on which it began, in UTC.
    #[must_use]
    pub fn night(&self) -> &str {
        night(&self.digest.started)
    }
}

/// The day of a moment as digests hold it.
#[must_use]
pub fn night(started: &str) -> &str {
    started.get(..10).unwrap_or("(no date)")
}

/// A folder without `digest.json` has no figures: reading its history would take seconds.
fn without_history(dir: &Path, name: &str, run: &Json) -> Digest {
    let verdict = parsed::<Verdict>(dir, "verdict.json");
    let mut digest = Digest::of(name, run, verdict.as_ref(), None);
    if verdict.is_none() && dir.join("verdict.json").exists() {
        digest.sentence = "Its verdict.json cannot be understood.".to_owned();
        if let Some(VerdictFile { verdict }) = parsed(dir, "verdict.json") {
            (digest.verdict, digest.checked) = (verdict, true);
        }
    }
    digest
}
