//! Rechecks a stored run and regenerates its report, without contacting a cluster.

use std::path::Path;

use checker_base::{CheckError, Options};
use checker_report::stored::EarlierCheck;
use checker_verdict::Verdict;

use harness_base::exit::{Exit, exit_of};

/// Checks a run directory or a history file.
pub fn check(path: &Path, profile: Option<&str>, json: bool) -> Exit {
    // Empty selects the profile of the stored verdict, or that which fits the history's settings.
    let mut options = Options::default().with_profile(profile.unwrap_or_default());
    let earlier = match EarlierCheck::read(path) {
        Ok(earlier) => earlier,
        Err(error) => {
            to_stderr!("{error}");
            return Exit::BadInput;
        }
    };
    if let Some(earlier) = &earlier {
        options = earlier.options(options);
    }
    match checker_verdict::check_path(path, &options) {
        Ok(mut verdict) => {
            verdict.options = options.unusual();
            print(&verdict, json, path);
            // An earlier version may have used other rules or unrecorded facts.
            let earlier = earlier.filter(|_| profile.is_none());
            if let Some(difference) = earlier.and_then(|earlier| earlier.difference(&verdict)) {
                warning!(StoredVerdictDiffers, "{difference}");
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
