//! Checks a stored run again, and draws its report again. Nothing here talks to a cluster.

use std::path::Path;

use checker::{CheckError, Options, Verdict};

use crate::exit::{Exit, exit_of};

/// Checks a run's folder or a history file.
pub fn check(path: &Path, profile: Option<&str>, json: bool) -> Exit {
    let profile = profile.map(str::to_owned).or_else(|| judged_by(path));
    let options = Options {
        // None: the one that fits the history's settings.
        profile: profile.unwrap_or_default(),
        ..Options::default()
    };
    match checker::check_path(path, &options) {
        Ok(verdict) => {
            print(&verdict, json);
            exit_of(verdict.verdict)
        }
        Err(error) => {
            say!("{error}");
            match error {
                CheckError::Usage(_) => Exit::Usage,
                _ => Exit::BadInput,
            }
        }
    }
}

/// The profile by which the run in that folder was judged.
fn judged_by(folder: &Path) -> Option<String> {
    let text = std::fs::read(folder.join("verdict.json")).ok()?;
    let verdict: serde_json::Value = serde_json::from_slice(&text).ok()?;
    verdict["profile"].as_str().map(str::to_owned)
}

fn print(verdict: &Verdict, json: bool) {
    if json {
        let text = serde_json::to_string(verdict).expect("a verdict is JSON");
        tell!("{text}");
    } else {
        tell!("{}", verdict.sentence);
        for (name, total) in &verdict.totals {
            tell!("  {name}: {total}");
        }
    }
}

/// Draws a run's report again.
pub fn report(dir: &Path, json: bool) -> Exit {
    let of_a_run = ["history.jsonl", "verdict.json", "run.json"];
    if dir.is_dir() && !of_a_run.iter().any(|file| dir.join(file).exists()) {
        let dir = dir.display();
        say!(
            "{dir} is no run's folder: it has none of {}",
            of_a_run.join(", ")
        );
        return Exit::BadInput;
    }
    match checker::report::render(dir) {
        Ok(files) => {
            match json {
                true => tell!("{}", serde_json::json!({ "report": files.html })),
                false => tell!("{}", files.html.display()),
            }
            Exit::Valid
        }
        Err(error) => {
            say!("{error}");
            Exit::BadInput
        }
    }
}
