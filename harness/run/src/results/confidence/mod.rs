//! Counts the clean runs of each setup, and derives an upper bound on the failure probability.
//!
//! A run counts if it is valid (no violation, and all coverage requirements met) or failed (invalid
//! or stalled). Vacuous, unknown, broken and interrupted runs do not count. Each seed counts once,
//! because a replay is not an independent sample.

mod args;
pub mod bound;
pub mod sort;

use std::collections::BTreeMap;
use std::path::Path;

use checker_verdict::Conclusion;
use serde_json::{Value as Json, json};

use crate::results::stored::{self, Run, Setups};
use harness_base::exit::Exit;

pub use args::ConfidenceArgs;

/// A key of `left-out` in `power.json`.
const REPEATED: &str = "of a seed that was counted";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Evidence {
    /// Nothing was wrong, and the run would have detected it.
    Clean,
    Failed,
    /// The run is inconclusive, for this reason.
    Nothing(&'static str),
}

/// The counts for the runs of one setup.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// Seeds whose counted runs were all clean.
    pub clean: u64,
    pub failed: u64,
    /// Runs that do not count, by reason.
    pub left_out: BTreeMap<&'static str, u64>,
    /// The folder names of the counted runs that have a folder.
    pub runs: Vec<String>,
}

impl Tally {
    pub fn of_runs<'a>(runs: impl IntoIterator<Item = &'a Run>) -> Self {
        let mut tally = Self::default();
        let mut seeds: BTreeMap<Option<u64>, bool> = BTreeMap::new();
        let runs = Vec::from_iter(runs);
        let has_failure = runs
            .iter()
            .any(|it| evidence(it, false) == Evidence::Failed);
        for run in runs {
            let clean = match evidence(run, has_failure) {
                Evidence::Nothing(why) => {
                    *tally.left_out.entry(why).or_default() += 1;
                    continue;
                }
                Evidence::Clean => true,
                Evidence::Failed => false,
            };
            tally
                .runs
                .extend(run.folder.as_ref().map(|_| run.digest.name.clone()));
            if seeds.contains_key(&run.digest.seed) {
                *tally.left_out.entry(REPEATED).or_default() += 1;
            }
            *seeds.entry(run.digest.seed).or_insert(true) &= clean;
        }
        tally.clean = seeds.values().filter(|clean| **clean).count() as u64;
        tally.failed = seeds.len() as u64 - tally.clean;
        tally
    }

    /// The upper bound on the failure probability, at [`bound::CONFIDENCE`].
    pub fn upper(&self) -> f64 {
        bound::upper(self.failed, self.clean + self.failed)
    }

    /// Whether enough runs count for the bound to be printed.
    pub fn has_bound(&self) -> bool {
        bound::is_informative(self.failed, self.clean + self.failed)
    }

    pub fn sentence(&self) -> String {
        let counted = self.clean + self.failed;
        let mut text = match (counted, self.failed) {
            (0, _) => "no run of this setup counts yet".to_owned(),
            (1, 0) => "the only run of this setup was clean".to_owned(),
            (1, _) => "the only run of this setup failed".to_owned(),
            (n, 0) => format!("all {n} runs of this setup were clean"),
            (n, k) => format!("{k} of {n} runs of this setup failed"),
        };
        if self.has_bound() {
            text += ": ";
            text += &bound::sentence("such a run", self.failed, counted);
        }
        if !self.left_out.is_empty() {
            let left_out = self.left_out.iter();
            let left_out = Vec::from_iter(left_out.map(|(why, n)| match *why {
                REPEATED => format!("{n} with a repeated seed"),
                why => format!("{n} {why}"),
            }));
            text += &format!("; not counted: {}", left_out.join(", "));
        }
        text
    }

    /// The contents of `power.json`.
    pub fn to_json(&self) -> Json {
        json!({
            "clean": self.clean,
            "failed": self.failed,
            "left-out": self.left_out,
            "confidence": bound::CONFIDENCE,
            "failure-probability-below": self.upper(),
            "sentence": self.sentence(),
            "runs": self.runs,
        })
    }
}

/// Short runs alone are no evidence that a broker is correct. But a failure counts however short it
/// was, so beside one, leaving them out would overstate the failure rate.
fn evidence(run: &Run, has_failure: bool) -> Evidence {
    let is_accepted = run.digest.has_only_known_findings();
    match run.digest.verdict {
        _ if !run.sample => Evidence::Nothing("kept only because they were not valid"),
        // A violation counts however the run ended.
        Conclusion::Invalid => Evidence::Failed,
        _ if run.digest.interrupted => Evidence::Nothing("interrupted"),
        _ if !run.digest.checked => Evidence::Nothing("without a verdict"),
        Conclusion::Valid if run.slight && (is_accepted || !has_failure) => {
            Evidence::Nothing("that did too little")
        }
        Conclusion::Valid => Evidence::Clean,
        Conclusion::Stalled => Evidence::Failed,
        Conclusion::Vacuous => Evidence::Nothing("vacuous"),
        Conclusion::Unknown => Evidence::Nothing("unknown"),
        // In a simulation the brokers are the test bed, so one of their assertions probably failed.
        Conclusion::Infrastructure if run.sort.json["settings"]["runtime"] == "sim" => {
            Evidence::Failed
        }
        Conclusion::Infrastructure => Evidence::Nothing("with a broken test bed"),
    }
}

/// Reads a run's folder. `None` if it holds no run, or the run is not a sample.
fn read(dir: &Path) -> Option<Run> {
    Run::read(dir, &mut Setups::default()).filter(|run| run.sample)
}

fn runs_of(out: &Path) -> Vec<Run> {
    let runs = stored::find(out, 0).runs.into_iter();
    runs.filter(|run| run.sample).collect()
}

/// Tallies this run and its siblings of the same setup, and writes `power.json` into its folder.
pub fn store(run: &Path) -> std::io::Result<Option<Tally>> {
    let (Some(own), Some(out)) = (read(run), run.parent()) else {
        return Ok(None);
    };
    let runs = runs_of(out);
    let tally = Tally::of_runs(runs.iter().filter(|other| other.sort.key == own.sort.key));
    let mut text = serde_json::to_string_pretty(&tally.to_json())?;
    text.push('\n');
    std::fs::write(run.join("power.json"), text)?;
    Ok(Some(tally))
}

pub fn main(args: &ConfidenceArgs) -> Exit {
    let mut setups: Vec<(Json, Vec<Run>)> = Vec::new();
    for dir in &args.dirs {
        if !dir.is_dir() {
            to_stderr!("error: {} is not a folder", dir.display());
            return Exit::BadInput;
        }
        // A run's own folder, or a folder of runs.
        let runs = match read(dir) {
            Some(run) => vec![run],
            None => runs_of(dir),
        };
        for run in runs {
            let sort = if args.across_builds {
                sort::across_builds(&run.sort.json)
            } else {
                run.sort.json.clone()
            };
            match setups.iter_mut().find(|(other, _)| *other == sort) {
                Some((_, runs)) => runs.push(run),
                None => setups.push((sort, vec![run])),
            }
        }
    }
    let names = sort::names(&setups.iter().map(|(sort, _)| sort).collect::<Vec<_>>());
    let named = names.into_iter().zip(&setups);
    let tallies = named.map(|(name, (sort, runs))| (name, sort, Tally::of_runs(runs)));
    if args.json {
        let list: Vec<Json> = tallies
            .map(|(name, sort, tally)| {
                let mut object = tally.to_json();
                object["name"] = json!(name);
                object["sort"] = sort.clone();
                object
            })
            .collect();
        to_stdout!("{}", json!(list));
        return Exit::Valid;
    }
    let mut lacks_bound = false;
    for (name, _, tally) in tallies {
        to_stdout!("{name}\n  {}", tally.sentence());
        lacks_bound |= !tally.has_bound();
    }
    if lacks_bound {
        let least = bound::RUNS_MIN;
        to_stdout!(
            "A confidence bound needs {least} clean runs of one setup: use --seeds {least}."
        );
    }
    if setups.is_empty() {
        to_stdout!("no runs");
    }
    Exit::Valid
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(out: &Path, name: &str, seed: u64, sort: &str, verdict: &str) {
        let dir = out.join(name);
        std::fs::create_dir(&dir).expect("made");
        let run = json!({"seed": seed, "sort": {"settings": {"nemesis": sort}}});
        std::fs::write(dir.join("run.json"), run.to_string()).expect("written");
        let verdict = json!({"verdict": verdict});
        std::fs::write(dir.join("verdict.json"), verdict.to_string()).expect("written");
    }

    #[test]
    fn runs_of_one_setup_count_once_a_seed_and_only_if_they_prove_something() {
        let out = tempfile::tempdir().expect("temp dir");
        let out = out.path();
        for seed in 1..=9 {
            run(out, &format!("a{seed}"), seed, "kill", "valid");
        }
        run(out, "b", 9, "kill", "valid");
        run(out, "c", 10, "kill", "vacuous");
        run(out, "d", 11, "pause", "invalid");
        run(out, "e", 12, "kill", "valid");
        std::os::unix::fs::symlink("e", out.join("latest")).expect("linked");
        let tally = store(&out.join("e")).expect("stored").expect("a run");
        assert_eq!((tally.clean, tally.failed), (10, 0));
        assert_eq!(tally.left_out["vacuous"], 1);
        assert_eq!(tally.left_out["of a seed that was counted"], 1);
        assert!((tally.upper() - 0.258_866).abs() < 1e-6);
        let sentence = tally.sentence();
        assert!(sentence.contains("all 10 runs"), "{sentence}");
        assert!(sentence.contains("below 26 %"), "{sentence}");
        let stored = std::fs::read_to_string(out.join("e/power.json")).expect("stored");
        assert!(stored.contains("\"clean\": 10"), "{stored}");
    }

    #[test]
    fn a_seed_of_which_one_run_failed_is_no_clean_one() {
        let out = tempfile::tempdir().expect("temp dir");
        run(out.path(), "a", 1, "kill", "valid");
        run(out.path(), "b", 1, "kill", "stalled");
        run(out.path(), "c", 2, "kill", "valid");
        let tally = Tally::of_runs(&runs_of(out.path()));
        assert_eq!((tally.clean, tally.failed), (1, 1));
        assert_eq!(
            tally.sentence(),
            "1 of 2 runs of this setup failed; not counted: 1 with a repeated seed"
        );
    }
}
