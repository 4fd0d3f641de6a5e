//! What `shrink` and `cause` add to a run's folder.

use std::path::Path;

use crate::statistics::Rate;
use anyhow::Context as _;
use checker_base::text::plural;
use checker_report::stored::{self, StoredError};
use checker_verdict::Fingerprint;
use harness_base::folder::Folder;
use nemesis_core::FaultKind;
use serde::{Deserialize, Serialize};

pub use harness_run::results::stored::SHRUNK;

pub const CAUSE_FILE: &str = "cause.json";
pub const SHRINK_FILE: &str = "shrink.json";

/// The contents of `shrink.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ShrinkFile {
    pub schema: u32,
    pub anomaly: String,
    /// That of the finding which every smaller plan had to show.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<Fingerprint>,
    pub faults_before: usize,
    /// The faults of one round.
    pub faults: Vec<String>,
    /// How often a run repeats those faults, if more than once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rounds: Option<u32>,
    /// Whether the plan is still the original one, since no other has shown the finding.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unchanged: bool,
    pub settings: Vec<String>,
    /// The fault kinds that the failure is known to need. Later failures are grouped by them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub needs: Vec<FaultKind>,
    /// How often the shrunk plan fails on fresh runs.
    pub rate: Rate,
    /// How long those took on average, in real or simulated time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds_per_run: Option<f64>,
    /// The path of its test, if one of them has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test: Option<String>,
    /// False if time ran out, or it was interrupted.
    pub finished: bool,
    pub replay: String,
    pub runs: u64,
    pub seconds: f64,
    #[serde(skip)]
    pub interrupted: bool,
}

impl ShrinkFile {
    pub fn read(dir: &Path) -> Result<Option<Self>, StoredError> {
        stored::json(&dir.join(SHRINK_FILE))
    }

    /// The same, unless it is about another anomaly than the wanted one.
    pub fn read_for(dir: &Path, wanted: Option<&str>) -> Result<Option<Self>, StoredError> {
        let is_wanted = |file: &Self| wanted.is_none_or(|anomaly| anomaly == file.anomaly);
        Ok(Self::read(dir)?.filter(is_wanted))
    }

    pub fn sentence(&self) -> String {
        let mut faults = plural(self.faults.len() as u64, "fault", "faults");
        if self.unchanged {
            let runs = plural(self.runs, "run", "runs");
            faults = format!("no other plan showed the finding sooner in {runs}");
        } else if self.faults_before > 0 && self.faults.len() >= self.faults_before {
            faults = format!("still {faults}");
        } else {
            faults += &format!(" of {}", self.faults_before);
        }
        if let Some(rounds) = self.rounds.filter(|_| !self.faults.is_empty()) {
            faults += &format!(", {rounds} times in each run");
        }
        let rate = match self.rate.runs {
            0 => "the time for shrinking ran out before its failure rate was measured".to_owned(),
            _ => format!("fails in {} fresh runs", self.rate),
        };
        let rate = match self.seconds_per_run {
            Some(seconds) => format!("{rate} of {seconds:.1} s"),
            None => rate,
        };
        let end = if self.finished {
            "not reduced further"
        } else {
            "shrinking is not finished"
        };
        format!("{faults}; {rate}; {end}")
    }

    /// The sentence, after words that say whether shrinking has removed any fault.
    pub fn headline(&self) -> String {
        let has_all_faults = self.faults_before > 0 && self.faults.len() >= self.faults_before;
        if self.unchanged {
            format!("not shrunk: {}", self.sentence())
        } else if has_all_faults {
            format!("no fault was removed: {}", self.sentence())
        } else {
            format!("shrunk: {}", self.sentence())
        }
    }

    pub fn lines(&self) -> Vec<String> {
        let mut lines = vec![self.headline()];
        if !self.unchanged {
            lines.extend(self.faults.iter().map(|fault| format!("  {fault}")));
            if !self.settings.is_empty() {
                lines.push(format!("  settings: {}", self.settings.join(" ")));
            }
        }
        lines.extend(self.next_steps());
        lines
    }

    pub fn next_steps(&self) -> Vec<String> {
        let mut lines = vec![format!("replay: {}", self.replay)];
        lines.extend(self.test.iter().map(|path| format!("test: {path}")));
        lines
    }
}

/// Writes a result into a run's folder and that of its shrunk run, and draws their reports again.
pub fn publish(dir: &Path, name: &str, result: &impl Serialize) -> anyhow::Result<()> {
    let runs = [dir.join(SHRUNK), dir.to_owned()];
    for dir in runs.iter().filter(|run| run.is_dir()) {
        let written = Folder::open(dir).and_then(|folder| folder.write_json(name, result));
        written.with_context(|| format!("{} cannot be written", dir.join(name).display()))?;
        checker_report::render(dir)?;
    }
    Ok(())
}

/// The verdict of the run to which the run in `dir` was shrunk.
pub fn shrunk_verdict(dir: &Path) -> Option<checker_verdict::Verdict> {
    stored::verdict(&dir.join(SHRUNK)).ok()
}
