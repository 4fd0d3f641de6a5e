//! `check` and `report`, which the harness has too.

use std::path::Path;

use checker_base::{CheckError, Options};
use checker_report::{RenderError, render_within, view};
use checker_verdict::{Verdict, check_path};

use super::{Check, Report, print};

impl Check {
    /// Returns the verdict, and what is to be printed of it.
    pub fn run(&self, options: &Options) -> Result<(Verdict, String), CheckError> {
        let mut verdict = check_path(&self.path, options)?;
        verdict.options = options.unusual();
        let text = if self.json {
            serde_json::to_string(&verdict).expect("a verdict is JSON") + "\n"
        } else {
            print::verdict(&verdict, |finding| to_explain(&self.path, finding))
        };
        Ok((verdict, text))
    }
}

const FILES_OF_A_RUN: [&str; 3] = ["history.jsonl", "verdict.json", "run.json"];

impl Report {
    /// Renders the report, and returns what is to be printed.
    pub fn run(&self) -> Result<String, RenderError> {
        // In any other folder, the report would replace files that are not its own.
        let is_there = |name: &&str| self.dir.join(name).exists();
        if self.dir.is_dir() && !FILES_OF_A_RUN.iter().any(is_there) {
            let path = self.dir.clone();
            return Err(RenderError::NotARun { path });
        }
        let page = render_within(&self.dir, self.max_size.unwrap_or(view::MOST_BYTES))?.html;
        Ok(match self.json {
            true => format!("{}\n", serde_json::json!({ "report": page })),
            false => format!("{}\n", page.display()),
        })
    }
}

/// The shell command that explains a finding of this check; `None` for a piped history.
fn to_explain(path: &Path, finding: &str) -> Option<String> {
    let arguments: Option<Vec<String>> = std::env::args_os()
        .skip(2)
        .map(|argument| argument.into_string().ok())
        .collect();
    // Give up on arguments that cannot be printed safely.
    let arguments = arguments.filter(|all| {
        let odd = |argument: &String| argument == "--" || argument.contains(char::is_control);
        path != Path::new("-") && !all.iter().any(odd)
    })?;
    let quoted = |text: &str| {
        let plain = |c: char| c.is_ascii_alphanumeric() || "-_./:,=@%+".contains(c);
        if !text.is_empty() && text.chars().all(plain) {
            text.to_owned()
        } else {
            format!("'{}'", text.replace('\'', r"'\''"))
        }
    };
    let history = arguments
        .iter()
        .rposition(|argument| Path::new(argument) == path)?;
    // Keep the program's path, because it may not be on `PATH`.
    let program = quoted(std::env::args_os().next()?.to_str()?);
    let mut words = vec![program, "explain".to_owned()];
    // Explain with the same options as the check.
    for (at, argument) in arguments.iter().enumerate() {
        match argument.as_str() {
            _ if at == history => words.extend([quoted(argument), finding.to_owned()]),
            // These are flags of a check alone.
            "--json" | "--accepted" => {}
            other if other.starts_with("--accepted=") => {}
            _ if at > 0 && arguments[at - 1] == "--accepted" => {}
            other => words.push(quoted(other)),
        }
    }
    Some(words.join(" ") + " --png why.png")
}
