//! The checker's commands on a stored run. They contact no cluster.

use std::collections::BTreeSet;
use std::path::PathBuf;

use checker::command_line::{Check, Explain, Report};
use checker_base::CheckError;
use checker_report::digest::Digest;
use checker_report::stored::EarlierCheck;
use checker_verdict::Verdict;
use harness_base::exit::{Exit, exit_of};
use harness_hunt::groups::Symptoms;
use harness_hunt::{Acceptance, Refusal};
use harness_run::results::stored::RunFile;
use serde_json::{Value as Json, json};

use crate::accepted::{self, Proposal};

#[derive(Debug, clap::Args)]
pub struct CheckArgs {
    #[command(flatten)]
    pub check: Check,
    /// A TOML file of findings that are known. The exit code is 0 if it accepts all anomalies.
    #[arg(long, value_name = "FILE")]
    accepted: Option<PathBuf>,
}

fn refusal(error: impl Into<anyhow::Error>) -> Refusal {
    let error = error.into();
    match error.downcast_ref() {
        Some(CheckError::Usage(_)) => (Exit::Usage, format!("{error:#}")),
        _ => (Exit::BadInput, format!("{error:#}")),
    }
}

/// Unlike `checker check`, it takes the options of the run's stored verdict as defaults.
pub fn check(args: &CheckArgs) -> Result<Exit, Refusal> {
    let file = args.accepted.as_deref();
    let accepted = accepted::read(file)?;
    let args = &args.check;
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
    let (mut verdict, text) = args.run(&options).map_err(refusal)?;
    let acceptance = accepted.judge_folder(&mut verdict, &args.path, &[]);
    let known_bugs = verdict
        .incidents
        .iter()
        .filter_map(|one| one.known_bug.as_ref());
    let known_bugs = BTreeSet::from_iter(known_bugs);
    if args.json && (file.is_some() || !known_bugs.is_empty()) {
        to_stdout!("{}", json!(verdict));
    } else {
        to_stdout_raw!("{text}");
        for bug in known_bugs {
            to_stdout!("It has the evidence of a known bug of Apache Kafka: {bug}");
        }
        if file.is_some() {
            to_stdout_raw!("\n{}", acceptance_text(&verdict, &acceptance));
        }
    }
    // An earlier version may have used other rules or unrecorded facts.
    let earlier = earlier.filter(|_| is_as_stored);
    if let Some(difference) = earlier.and_then(|earlier| earlier.difference(&verdict)) {
        warning!(StoredVerdictDiffers, "{difference}");
    }
    if !acceptance.covers_all {
        return Ok(exit_of(verdict.verdict));
    }
    if RunFile::read(&args.path).is_ok_and(|run| run.interrupted) {
        to_stderr!("Unknown: all anomalies are accepted, but the run was interrupted.");
        return Ok(Exit::Unknown);
    }
    Ok(Exit::Valid)
}

/// A line for each incident, and the entries that would accept the others.
fn acceptance_text(verdict: &Verdict, acceptance: &Acceptance) -> String {
    let mut text = String::new();
    for incident in &verdict.incidents {
        let ruling = match &incident.accepted {
            Some(reason) => format!("Accepted ({reason})"),
            None => "Not accepted".to_owned(),
        };
        text += &format!("{ruling}: {}\n", incident.headline);
    }
    let mut digest = Digest::of("", &Json::Null, Some(verdict), None);
    digest.known.clone_from(&acceptance.anomalies);
    if let Some(symptoms) = Symptoms::of(&digest) {
        let mut proposal = Proposal::default();
        proposal.add(&symptoms);
        let anomalies = symptoms.anomalies.join(", ");
        text += &format!("No entry accepts all of: {anomalies}\n{proposal}");
    }
    text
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
