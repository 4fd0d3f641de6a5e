//! `harness replay --bisect`, whose exit code tells `git bisect run` whether a build has a finding.

use harness_base::exit::Exit;
use harness_hunt::investigation::SmallestRun;
use harness_hunt::regression::{self, Status, Test};
use harness_hunt::{Accepted, Refusal};

use super::args::Repetition;
use super::progress;
use crate::runs::replay::{MovedFiles, again};
use crate::runs::{ReplayArgs, Sparing};

/// Git takes every other code below 128 for a bad build, so an error must not have its own.
pub(super) fn main(
    args: &ReplayArgs,
    repetition: &Repetition,
    moved: &MovedFiles,
    sparing: &Sparing,
) -> Exit {
    let (exit, sentence) = match judge(args, repetition, moved, sparing) {
        Ok((Status::Failed, sentence)) => (Exit::Invalid, format!("bad: {sentence}")),
        Ok((Status::Passed, sentence)) => (Exit::Valid, format!("good: {sentence}")),
        Err((exit @ Exit::BisectionImpossible, why)) => (exit, format!("stop: {why}")),
        Ok((_, why)) | Err((_, why)) => (Exit::Untestable, format!("skip: {why}")),
    };
    match args.json {
        true => to_stdout!("{}", serde_json::json!({"sentence": sentence})),
        false => to_stdout!("{sentence}"),
    }
    exit
}

fn judge(
    args: &ReplayArgs,
    repetition: &Repetition,
    moved: &MovedFiles,
    sparing: &Sparing,
) -> Result<(Status, String), Refusal> {
    let stored = SmallestRun::of(&args.dir, repetition.anomaly.as_deref());
    let stored = stored.map_err(|(_, why)| (Exit::BisectionImpossible, why))?;
    let of_smallest = ReplayArgs {
        dir: stored.folder.clone(),
        ..args.clone()
    };
    let again = again(&of_smallest).map_err(|error| (Exit::Usage, format!("{error:#}")))?;
    let options = sparing.options_of_replay(again, moved)?;
    let (mut subject, test) = Test::of_finding(stored, &options)?;
    subject.set_jobs(repetition.jobs.0)?;
    if test.is_futile() {
        let why = "the finding has not shown on new clusters when it was shrunk, so no build can be \
                   called good; shrink it for longer, or try each build with `replay --for`";
        return Err((Exit::BisectionImpossible, why.to_owned()));
    }
    if !test.has_rate() {
        note!(
            Advice,
            "a build counts as good after {} clean runs, which suits only a failure that always \
             shows; `harness shrink` measures how often it does",
            test.clean_runs()
        );
    }

    let mut result = (Status::Inconclusive, "it was interrupted".to_owned());
    let observer = progress::quiet();
    let ran = regression::run(
        &subject,
        &[test],
        &Accepted::default(),
        &observer,
        |ended| {
            result = (ended.status, ended.sentence);
            Ok(())
        },
    );
    ran.map_err(|error| (Exit::Infrastructure, format!("{error:#}")))?;
    Ok(result)
}
