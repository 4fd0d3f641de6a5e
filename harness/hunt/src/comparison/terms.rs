//! What the user has asked a comparison for.

use std::path::PathBuf;

use harness_options::RuntimeName;

use super::baseline::{self, Choice, Difference, LAST_GREEN};
use super::last_green;
use crate::{Refusal, Subject, usage};

#[derive(Clone)]
pub struct Terms {
    /// `None` stands for the last green build.
    pub(super) differences: Option<Vec<Difference>>,
    /// The folder that is kept from night to night.
    pub(super) state: Option<PathBuf>,
}

impl Terms {
    /// Checks `--baseline` and `--state`, and starts nothing.
    pub fn new(
        choices: &[Choice],
        state: Option<PathBuf>,
        tested: &Subject,
    ) -> Result<Self, Refusal> {
        if tested.args.runtime() == RuntimeName::External {
            return Err(usage(
                "the harness must start both builds, and an external cluster is only one; describe \
                 the broker in a file for --target, and name its other build with --baseline \
                 image=NAME or --baseline target=FILE",
            ));
        }
        if choices == [Choice::LastGreen] {
            if state.is_none() {
                return Err(usage(format!(
                    "{LAST_GREEN} needs --state DIR, which keeps that build"
                )));
            }
            last_green::build_of(tested).map_err(usage)?;
            let differences = None;
            return Ok(Self { differences, state });
        }
        let mut differences = Vec::new();
        for choice in choices {
            match choice {
                Choice::Differing(difference) => differences.push(difference.clone()),
                Choice::LastGreen => {
                    return Err(usage(format!("give either {LAST_GREEN} or flags")));
                }
            }
        }
        baseline::subject_of(&differences, tested)?;
        let differences = Some(differences);
        Ok(Self { differences, state })
    }

    /// The name of the baseline.
    pub fn name(&self) -> String {
        self.differences
            .as_deref()
            .map_or(LAST_GREEN.to_owned(), baseline::name_of)
    }
}
