//! `harness hunt --pods`: one hunt in many pods, each with a whole cluster.
//!
//! * `args`, `blueprint`: from the flags to a Job
//! * `coordinator`: merges the pods' reports, and has each finding shrunk; `progress`: shows them

mod args;
mod blueprint;
mod coordinator;
mod progress;

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use checker_base::text::plural;
use harness_base::exit::Exit;
use harness_base::flag::Settings;
use harness_base::folder::Folder;
use harness_cluster::kubernetes::Kubectl;
use harness_hunt::Refusal;
use harness_hunt::hunt::Outcome;
use harness_hunt::hunt::divided::Merger;
use harness_hunt::index::{Publisher, Results};
use harness_hunt::ledger::Ledger;
use harness_options::flags;
use harness_options::settings::Origins;
use harness_run::results::stored::Run;
use harness_run::results::stored::series::{self, Writer};

use super::job::{self, Blueprint, Endings, Job};
use super::protocol::{DividedHunt, OVERTIME};
use crate::dry_run::Description;
use crate::hunt::{self, HuntArgs, shown_time};
use crate::runs::publish;
pub use args::PodArgs;
use coordinator::Coordinator;

pub fn spread_hunt(
    count: u64,
    pods: &PodArgs,
    args: &HuntArgs,
    given: &Settings,
    origins: &Origins,
) -> Result<Exit, Refusal> {
    let Some(namespace) = given.get(&flags::KUBERNETES) else {
        let why =
            "--pods needs --kubernetes CONTEXT/NAMESPACE; the current context is never assumed";
        return Err((Exit::Usage, why.to_owned()));
    };
    let blueprint = blueprint::of(count, pods, args, given, origins)?;
    let kubectl = Kubectl::new(namespace);
    let as_json = given.get(&flags::JSON);
    if let Some(form) = given.get(&flags::DRY_RUN) {
        describe(&blueprint, &kubectl)?.print(form, as_json);
        return Ok(Exit::Valid);
    }
    publish::around(given, |publisher| {
        job::require_rights(&kubectl, &job::RIGHTS)?;
        let job = Job::create(kubectl, &blueprint, &given.get(&flags::OUT))?;
        let hunt = job.assignment.hunt.as_ref();
        let hunt = hunt.expect("it is the Job of a hunt");
        results_of(&job, hunt, false, as_json, publisher)
    })
}

fn describe(blueprint: &Blueprint, kubectl: &Kubectl) -> Result<Description, Refusal> {
    let assignment = &blueprint.assignment;
    let pods = plural(assignment.pods(), "pod", "pods");
    let image = (blueprint.broker_image.as_ref()).unwrap_or(&blueprint.harness_image);
    let steps = vec![
        format!(
            "create the Job below, with {pods} of {image}, and a ConfigMap and a Secret for it"
        ),
        "run a whole cluster inside each pod, and inject faults only there".to_owned(),
        format!(
            "have Kubernetes end the Job {} after --for, if it is still running then",
            shown_time(OVERTIME)
        ),
        "collect the results, and remove all that it has created".to_owned(),
    ];
    let heading = format!(
        "In {}, a hunt of {} will",
        kubectl.namespace(),
        shown_time(assignment.time)
    );
    let manifest = blueprint.job(kubectl);
    let manifest = manifest.map_err(|error| (Exit::BadInput, format!("{error:#}")))?;
    let mut description = Description::new(heading, steps);
    description.details = format!("{manifest:#}").lines().map(str::to_owned).collect();
    Ok(description)
}

/// Follows the Job of a hunt to its end, prints the result, and removes the Job.
pub fn follow(job: &Job, hunt: &DividedHunt, stops: bool, as_json: bool) -> Result<Exit, Refusal> {
    let fail_on = hunt.fail_on.as_ref().and_then(|list| list.parse().ok());
    let out = Some(job.out.clone());
    let name = format!("unfinished-{}", job.name);
    Publisher::around(out, fail_on.unwrap_or_default(), name, |publisher| {
        results_of(job, hunt, stops, as_json, publisher)
    })
}

fn results_of(
    job: &Job,
    hunt: &DividedHunt,
    stops: bool,
    as_json: bool,
    publisher: &Publisher,
) -> Result<Results, Refusal> {
    let records = job.out.join(series::FOLDER);
    let record = records.join(format!("{}.jsonl", job.name));
    let merger = begin(job, hunt, &record).map_err(|error| job.left_after(&error))?;
    publisher.hand_over_to_record();
    let mut coordinator = Coordinator::new(job, hunt, merger, publisher);
    let followed = job.follow(&mut coordinator, stops);
    let has_runs = coordinator.merger.summary().runs > 0;
    let results = followed.and_then(|endings| {
        let outcome = end(job, hunt, coordinator, &endings, &record);
        let outcome = outcome.map_err(|error| job.left_after(&error))?;
        let results = hunt::conclude(outcome, as_json);
        job.finish(&endings);
        Ok(results)
    });
    match results {
        // What it has found so far still counts.
        Err((_, why)) if has_runs => {
            to_stderr!("error: {why}");
            let runs = runs_in(job, &record).unwrap_or_default();
            Ok(Results::new(runs, publish::cut_short_by(&why)))
        }
        // The index would report a hunt that never began as still running.
        results => results.inspect_err(|_| _ = fs::remove_file(&record)),
    }
}

/// A second launcher writes the record again, from the journal of the first.
fn begin(job: &Job, hunt: &DividedHunt, record: &Path) -> anyhow::Result<Merger> {
    let mut plan = series::Plan::open_ended(job.name.clone(), hunt.command.clone());
    plan.first = hunt.first_seed;
    let writer = fs::create_dir_all(job.out.join(series::FOLDER))
        .and_then(|()| Writer::begin(File::create(record)?, &plan))
        .with_context(|| format!("{} cannot be written", record.display()))?;
    let ledger = given_ledger(hunt)
        .map(|file| Ledger::read(&file))
        .transpose();
    let ledger = ledger.map_err(anyhow::Error::msg)?.unwrap_or_default();
    Ok(Merger::new(
        &job.out,
        writer,
        ledger,
        job.assignment.began_unix_ms,
    ))
}

/// `--ledger`, unless the Job is collected on a machine that lacks its folder.
fn given_ledger(hunt: &DividedHunt) -> Option<PathBuf> {
    let file = hunt.ledger_file.clone();
    file.filter(|file| file.parent().is_some_and(Path::is_dir))
}

fn end(
    job: &Job,
    hunt: &DividedHunt,
    coordinator: Coordinator,
    endings: &Endings,
    record: &Path,
) -> anyhow::Result<Outcome> {
    let error = coordinator.unfinished_pods(endings);
    let ledger = coordinator.merger.ledger().clone();
    let mut summary = coordinator.merger.end(error, endings.was_interrupted)?;
    summary.seed = hunt.first_seed;
    summary.index = job.out.join("index.html");
    if summary.points.is_some() {
        let new_ledger = || job.out.join(format!("ledger-{}.json", hunt.first_seed));
        // A Job that is kept will be collected again, which must not add its points twice.
        let continued = given_ledger(hunt).filter(|_| !endings.has_unread_pod);
        let file = continued.unwrap_or_else(new_ledger);
        let written = ledger.write(&file);
        written.with_context(|| format!("the ledger {} cannot be written", file.display()))?;
        summary.ledger = Some(file);
    }
    // `shrink` and `explain` have more to say about a plan than about a conformance case.
    let latest = summary
        .groups
        .iter()
        .max_by_key(|group| group.cases.is_empty());
    if let Some(folder) = latest.and_then(|group| group.folder.as_ref()) {
        Folder::open(folder)?.make_latest()?;
    }
    hunt::store_coverage(&summary, &job.out, &job.name);
    let runs = runs_in(job, record)?;
    Ok(Outcome { summary, runs })
}

fn runs_in(job: &Job, record: &Path) -> anyhow::Result<Vec<Run>> {
    let mut runs = Vec::new();
    series::read(record, &mut runs)?;
    for run in runs.iter_mut().filter(|run| !run.digest.name.is_empty()) {
        run.folder = Some(job.out.join(&run.digest.name));
        run.tell_shrunk();
    }
    Ok(runs)
}
