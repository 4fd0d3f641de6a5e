//! `--dry-run`: what a command may do to a cluster, in words.
//!
//! Each command resolves its options as it would for real, and then prints a [`Description`].
//! [`Footprint`] has the steps of runs, which most commands share.

mod footprint;

use std::fmt;

use clap::Args;
use serde::Serialize;

pub(crate) use footprint::Footprint;
use harness_options::Form;

/// The help of the flag, for the commands that have no schedule to print.
pub(crate) const HELP: &str = "Say what this command may do to which cluster, and do nothing";

/// The flag of those commands.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct DryRun {
    #[arg(id = "dry-run", long = "dry-run", help = HELP, value_enum, value_name = "FORM",
        num_args = 0..=1, require_equals = true, default_missing_value = "text")]
    pub form: Option<Form>,
}

/// What a command may do.
#[derive(Debug, Serialize)]
pub(crate) struct Description {
    /// The beginning of a sentence, which each step completes.
    pub heading: String,
    pub steps: Vec<String>,
    /// What a driver says about its nodes, as lines of text.
    pub details: Vec<String>,
}

impl Description {
    pub fn new(heading: impl Into<String>, steps: Vec<String>) -> Self {
        Self {
            heading: heading.into(),
            steps,
            details: Vec::new(),
        }
    }

    /// Prints it on standard output. `--json` overrides the form.
    pub fn print(&self, form: Form, as_json: bool) {
        match form.or_json(as_json) {
            Form::Text => to_stdout!("{self}"),
            Form::Json => to_stdout!("{}", serde_json::json!(self)),
            Form::Toml => {
                let text = toml::to_string_pretty(self).expect("it has only strings");
                to_stdout_raw!("{text}");
            }
        }
    }
}

impl fmt::Display for Description {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.heading)?;
        for step in &self.steps {
            write!(f, "\n  {step}")?;
        }
        for line in &self.details {
            write!(f, "\n{line}")?;
        }
        Ok(())
    }
}
