//! Reads `shrink.json` and `cause.json`, the results of the harness's search for a failure's cause.
//!
//! Both files are optional and untrusted. One that cannot be used becomes a note on the page.

use std::path::Path;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;

use crate::files;

/// The most conditions shown, which bounds the height of their plot.
const MOST_CONDITIONS: usize = 100;

/// What a run's folder says about the cause of its failure.
#[derive(Default)]
pub(crate) struct Cause {
    pub shrink: Option<Shrink>,
    pub experiments: Option<Experiments>,
    /// Whether `shrunk/report.html` exists.
    pub has_shrunk_report: bool,
    /// What could not be shown, and why.
    pub notes: Vec<String>,
}

/// How often runs failed, with a 95 % Wilson interval.
#[derive(Clone, Copy, Deserialize)]
pub(crate) struct Rate {
    failed: u64,
    runs: u64,
    low: Option<f64>,
    high: Option<f64>,
}

impl Rate {
    /// The lower bound, the share that failed and the upper bound in percent, if it was measured.
    pub fn percent(self) -> Option<[f64; 3]> {
        (self.runs > 0).then(|| {
            let share = self.failed as f64 / self.runs as f64;
            let shares = [self.low.unwrap_or(0.0), share, self.high.unwrap_or(1.0)];
            shares.map(|share| share.clamp(0.0, 1.0) * 100.0)
        })
    }

    /// `6 of 30 (10-37 %)`
    pub fn text(self) -> String {
        let Some([low, _, high]) = self.percent() else {
            return "not measured".to_owned();
        };
        let (low, high) = (low.round(), high.round());
        format!("{} of {} ({low}-{high} %)", self.failed, self.runs)
    }
}

/// `shrink.json`.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Shrink {
    pub anomaly: String,
    pub faults_before: u64,
    /// The faults of one round.
    pub faults: Vec<String>,
    /// How often a run repeats them, if more than once.
    pub rounds: Option<u32>,
    pub settings: Vec<String>,
    pub rate: Rate,
    pub finished: bool,
    pub replay: String,
    pub runs: u64,
    pub seconds: f64,
}

/// `cause.json`.
#[derive(Deserialize)]
pub(crate) struct Experiments {
    pub anomaly: String,
    pub finished: bool,
    pub unchanged: Rate,
    pub conditions: Vec<Condition>,
    pub untested: Vec<String>,
    pub timeline: Option<Forks>,
}

/// The plan with one change.
#[derive(Deserialize)]
pub(crate) struct Condition {
    pub change: String,
    pub rate: Rate,
    pub p: Option<f64>,
    pub effect: Effect,
}

/// How a change affects the failure rate.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Effect {
    LessOften,
    MoreOften,
    Undecided,
}

/// Failure rates of runs that share their beginning. Times count from the start of the main phase.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Forks {
    pub with_later_faults: Vec<Fork>,
    pub without_later_faults: Vec<Fork>,
    pub faults: Vec<Band>,
    pub moment: Option<Moment>,
    pub sentence: String,
    pub changes: Vec<Event>,
    pub logs: Vec<Event>,
}

impl Forks {
    /// The two curves with their names.
    pub fn curves(&self) -> [(&'static str, &[Fork]); 2] {
        [
            ("with the later faults", self.with_later_faults.as_slice()),
            (
                "with all faults healed",
                self.without_later_faults.as_slice(),
            ),
        ]
    }
}

/// The runs that were replayed up to `ms`, and then finished with other timing.
#[derive(Deserialize)]
pub(crate) struct Fork {
    pub ms: f64,
    pub rate: Rate,
}

/// A fault of the shrunk run.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Band {
    pub id: usize,
    pub kind: String,
    pub from_ms: f64,
    pub to_ms: Option<f64>,
}

/// The interval in which the failure was decided.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Moment {
    pub from_ms: f64,
    pub to_ms: f64,
}

/// An election, an ISR change or a log line.
#[derive(Deserialize)]
pub(crate) struct Event {
    pub ms: f64,
    pub broker: Option<i64>,
    pub text: String,
}

/// Reads whichever of the two files exist.
pub(crate) fn read(dir: &Path) -> Cause {
    let mut notes = Vec::new();
    let shrink = file(dir, "shrink.json", &mut notes);
    let mut experiments: Option<Experiments> = file(dir, "cause.json", &mut notes);
    if let Some(all) = &mut experiments {
        let total = all.conditions.len();
        if total > MOST_CONDITIONS {
            all.conditions.truncate(MOST_CONDITIONS);
            notes.push(format!(
                "The first {MOST_CONDITIONS} of {total} conditions are shown; cause.json has all."
            ));
        }
    }
    Cause {
        shrink,
        experiments,
        has_shrunk_report: dir.join("shrunk/report.html").is_file(),
        notes,
    }
}

fn file<T: DeserializeOwned>(dir: &Path, name: &str, notes: &mut Vec<String>) -> Option<T> {
    let parsed = match files::text(&dir.join(name)) {
        Ok(text) => parse(&text?),
        // The error names the folder's path, which must not change the page.
        Err(_) => Err("the file is unreadable".to_owned()),
    };
    match parsed {
        Ok(contents) => Some(contents),
        Err(why) => {
            notes.push(format!("{name} cannot be shown: {why}."));
            None
        }
    }
}

fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    let json: Json = serde_json::from_str(text).map_err(|error| error.to_string())?;
    if json["schema"].as_u64() != Some(1) {
        return Err("this version reads only schema 1".to_owned());
    }
    serde_json::from_value(json).map_err(|error| error.to_string())
}
