//! The checker's commands on a stored run. They contact no cluster.

use checker::command_line::{Check, Explain, Report};
use checker_base::CheckError;
use checker_report::stored::EarlierCheck;
use harness_base::exit::{Exit, exit_of};
use harness_hunt::Refusal;

fn refusal(error: impl Into<anyhow::Error>) -> Refusal {
    let error = error.into();
    match error.downcast_ref() {
        Some(CheckError::Usage(_)) => (Exit::Usage, format!("{error:#}")),
        _ => (Exit::BadInput, format!("{error:#}")),
    }
}

/// Unlike `checker check`, it takes the options of the run's stored verdict as defaults.
pub fn check(args: &Check) -> Result<Exit, Refusal> {
    let earlier = EarlierCheck::read(&args.path).map_err(refusal)?;
    if let Some(warning) = args.by.of_the_other_model() {
        warning!(StoredSettingIgnored, "{warning}");
    }
    let given = args.by.options();
    let is_as_stored = given.profile.is_empty() && given.unusual() == Default::default();
    let options = match &earlier {
        Some(earlier) => earlier.options(given),
        None => given,
    };
    let (verdict, text) = args.run(&options).map_err(refusal)?;
    to_stdout_raw!("{text}");
    // An earlier version may have used other rules or unrecorded facts.
    let earlier = earlier.filter(|_| is_as_stored);
    if let Some(difference) = earlier.and_then(|earlier| earlier.difference(&verdict)) {
        warning!(StoredVerdictDiffers, "{difference}");
    }
    Ok(exit_of(verdict.verdict))
}

pub fn report(args: &Report) -> Result<Exit, Refusal> {
    let text = args.run().map_err(refusal)?;
    to_stdout_raw!("{text}");
    Ok(Exit::Valid)
}

pub fn explain(args: &Explain) -> Result<Exit, Refusal> {
    let text = args.run().map_err(refusal)?;
    to_stdout_raw!("{text}");
    let shrunk = args.path.join(harness_hunt::investigation::SHRUNK);
    if shrunk.is_dir() {
        let shrunk = harness_base::program::quoted(&shrunk.to_string_lossy());
        to_stderr!(
            "This run was shrunk: {} explain {shrunk}",
            harness_base::invocation::program_name()
        );
    }
    Ok(Exit::Valid)
}
