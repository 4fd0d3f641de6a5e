//! Rechecks a stored run and regenerates its report, without contacting a cluster.

use std::path::Path;

use checker_base::{CheckError, Options};
use checker_verdict::Verdict;

use harness_base::exit::{Exit, exit_of};

/// Checks a run directory or a history file.
pub fn check(path: &Path, profile: Option<&str>, json: bool) -> Exit {
    let chosen = profile.is_some();
    // Older histories do not record the profile that their run was checked with.
    let judged_by = || Some(stored(path)?["profile"].as_str()?.to_owned());
    let profile = profile.map(str::to_owned).or_else(judged_by);
    // Empty selects the profile that fits the history's settings.
    let options = Options::default().with_profile(profile.unwrap_or_default());
    match checker_verdict::check_path(path, &options) {
        Ok(verdict) => {
            print(&verdict, json, path);
            if let Some(stored) = stored(path).filter(|_| !chosen) {
                compare(&stored, &verdict);
            }
            exit_of(verdict.verdict)
        }
        Err(error) => {
            to_stderr!("{error}");
            match error {
                CheckError::Usage(_) => Exit::Usage,
                _ => Exit::BadInput,
            }
        }
    }
}

fn stored(folder: &Path) -> Option<serde_json::Value> {
    serde_json::from_slice(&std::fs::read(folder.join("verdict.json")).ok()?).ok()
}

/// Warns if the verdicts differ: an earlier version may have used other rules or unrecorded facts.
fn compare(stored: &serde_json::Value, verdict: &Verdict) {
    if stored["verdict"] != serde_json::json!(verdict.verdict)
        && let Some(sentence) = stored["sentence"].as_str()
    {
        to_stderr!("warning: the stored verdict.json differs: {sentence}");
    }
}

fn print(verdict: &Verdict, json: bool, path: &Path) {
    if json {
        let text = serde_json::to_string(verdict).expect("a verdict is JSON");
        to_stdout!("{text}");
    } else {
        crate::runs::print_verdict(verdict, "", path);
        for (name, total) in &verdict.totals {
            to_stdout!("  {name}: {total}");
        }
        crate::runs::print_not_checked(verdict);
    }
}

/// Regenerates a run's report.
pub fn report(dir: &Path, json: bool) -> Exit {
    let of_a_run = ["history.jsonl", "verdict.json", "run.json"];
    if dir.is_dir() && !of_a_run.iter().any(|file| dir.join(file).exists()) {
        let dir = dir.display();
        to_stderr!(
            "{dir} is not a run's folder: it has none of {}",
            of_a_run.join(", ")
        );
        return Exit::BadInput;
    }
    match checker_report::render(dir) {
        Ok(files) => {
            match json {
                true => to_stdout!("{}", serde_json::json!({ "report": files.html })),
                false => to_stdout!("{}", files.html.display()),
            }
            Exit::Valid
        }
        Err(error) => {
            to_stderr!("{error}");
            Exit::BadInput
        }
    }
}
