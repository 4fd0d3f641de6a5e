//! The summary of a stored run, small enough to load thousands.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use checker_history::application::INPUT_TOPIC;
use checker_history::limits::LIMITS;
use checker_history::note::ASKED;
use checker_report::digest::{self, Digest};
use checker_verdict::{Conclusion, Incident, Verdict};
use harness_base::folder::Folder;
use harness_base::invocation::program_name;
use harness_base::program;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};

use super::RunFile;

/// Settings that are not part of a setup: those that follow from the seed or are equal by
/// definition, and the broker's program, which its checksum identifies better.
pub const DRAWN: [&str; 5] = ["seed", "faults", "clock-rates", "links", "broker-program"];

/// Whether a setting differs between runs of one setup: one of [`DRAWN`], or a topic's name.
pub fn is_drawn(name: &str) -> bool {
    // The limits follow from other settings, and from response times that vary.
    let follows_from_others = [ASKED, INPUT_TOPIC, LIMITS].contains(&name);
    DRAWN.contains(&name) || follows_from_others
}

#[derive(Clone, Debug)]
pub struct Run {
    pub digest: Digest,
    /// The setup, shared with runs that differ only in their seed.
    pub sort: Arc<Setup>,
    /// Whether it was stored regardless of its verdict. Only such runs count towards a bound.
    pub sample: bool,
    /// Whether it did too little for a valid verdict to count.
    pub slight: bool,
    /// `None` for the valid seeds of a simulated series.
    pub folder: Option<PathBuf>,
    /// Set if the digest has the sentence, the incidents and the command of its shrunk run.
    pub own_incidents: Option<Vec<Incident>>,
}

/// A run's setup: its settings, explicit fault schedule and builds.
#[derive(Debug)]
pub struct Setup {
    /// As in `run.json`.
    pub json: Json,
    /// Identifies the setup, including its builds.
    pub key: String,
    /// Identifies the setup across builds, so that its runs can be compared from night to night.
    pub setup: String,
}

impl Setup {
    pub fn new(mut json: Json) -> Arc<Self> {
        // A float's seventeenth digit can change when it is written and parsed again.
        if let Some(rate) = json.pointer_mut("/settings/rate") {
            *rate = json!(rate.as_f64().map(|rate| (rate * 1e3).round() / 1e3));
        }
        let setup = format!("{}{}", json["settings"], json["faults"]);
        let setup = format!("{:08x}-{}", crc32c::crc32c(setup.as_bytes()), setup.len());
        let key = format!("{setup}{}", json["builds"]);
        Arc::new(Self { json, key, setup })
    }
}

/// Interns setups, so that runs share one copy of each.
#[derive(Default)]
pub struct Setups(BTreeMap<String, Arc<Setup>>);

impl Setups {
    fn shared(&mut self, json: Json) -> Arc<Setup> {
        let sort = Setup::new(json);
        self.0.entry(sort.key.clone()).or_insert(sort).clone()
    }
}

#[derive(Deserialize)]
struct VerdictFile {
    verdict: Conclusion,
}

fn parsed<T: DeserializeOwned>(dir: &Path, name: &str) -> Option<T> {
    checker_report::stored::json(&dir.join(name)).ok()?
}

impl Run {
    /// Reads a run's folder, or returns `None` if it is not one. A run with unreadable files is
    /// never skipped: it is returned without a verdict.
    pub fn read(dir: &Path, setups: &mut Setups) -> Option<Self> {
        let marks = [RunFile::NAME, "verdict.json", digest::FILE, "history.jsonl"];
        if !marks.iter().any(|file| dir.join(file).exists()) {
            return None;
        }
        let file = RunFile::read(dir).unwrap_or_default();
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        let stored = Digest::current(dir);
        let sort = file.setup.clone();
        Some(Self {
            digest: stored.unwrap_or_else(|| without_history(dir, &name, &json!(file))),
            sample: sort.is_some(),
            sort: setups.shared(sort.unwrap_or_else(|| {
                let mut settings = file.config.as_object().cloned().unwrap_or_default();
                settings.retain(|name, _| !is_drawn(name));
                json!({"settings": settings})
            })),
            slight: false,
            folder: Some(dir.to_owned()),
            own_incidents: None,
        })
    }

    /// Takes the story from the shrunk run, if there is one: it has no faults that do not matter.
    /// The verdict and the types of findings stay, because they decide whether a job fails.
    pub fn tell_shrunk(&mut self) {
        let own = &mut self.digest;
        let folder = self.folder.as_ref().filter(|_| !own.findings.is_empty());
        let shrunk = folder.and_then(|it| parsed::<Digest>(&it.join(super::SHRUNK), digest::FILE));
        let Some(shrunk) = shrunk.filter(|it| it.verdict == own.verdict) else {
            return;
        };
        for finding in shrunk.findings {
            if let Some(same) = own.findings.iter_mut().find(|it| it.name == finding.name) {
                *same = finding;
            }
        }
        own.sentence = shrunk.sentence;
        own.notes = shrunk.notes;
        own.command = shrunk.command;
        let replaced = std::mem::replace(&mut own.incidents, shrunk.incidents);
        self.own_incidents.get_or_insert(replaced);
    }

    /// Makes a command that replays the run's folder name the place where that is now. It may have
    /// been written on another machine.
    pub(super) fn relocate_command(&mut self) {
        let Some(folder) = &self.folder else {
            return;
        };
        let words = program::words(&self.digest.command).unwrap_or_default();
        let stored = match &words[..] {
            [.., command, stored] if command == "replay" => Path::new(stored),
            _ => return,
        };
        let present = match stored.ends_with(super::SHRUNK) {
            true => folder.join(super::SHRUNK),
            false => folder.clone(),
        };
        if let Ok(present) = Folder::open(&present) {
            let shown = program::quoted(&present.shown(""));
            self.digest.command = format!("{} replay {shown}", program_name());
        }
    }

    /// Whether its sentence, its incidents and its command are those of its shrunk run.
    pub fn is_told_shrunk(&self) -> bool {
        self.own_incidents.is_some()
    }

    /// The name of the run that its story is about.
    pub fn label_of_story(&self) -> String {
        match self.is_told_shrunk() {
            true => format!("the shrunk run of {}", self.digest.label()),
            false => self.digest.label(),
        }
    }

    /// The UTC date on which the run started.
    pub fn night(&self) -> &str {
        night(&self.digest.started)
    }
}

/// The date part of a digest's timestamp.
pub fn night(started: &str) -> &str {
    started.get(..10).unwrap_or("(no date)")
}

/// For a run that has not ended, or whose folder has no history.
fn without_history(dir: &Path, name: &str, run: &Json) -> Digest {
    let verdict = parsed::<Verdict>(dir, "verdict.json");
    let mut digest = Digest::of(name, run, verdict.as_ref(), None);
    if verdict.is_none() && dir.join("verdict.json").exists() {
        digest.sentence = "Its verdict.json cannot be parsed.".to_owned();
        if let Some(VerdictFile { verdict }) = parsed(dir, "verdict.json") {
            (digest.verdict, digest.checked) = (verdict, true);
        }
    }
    digest
}
