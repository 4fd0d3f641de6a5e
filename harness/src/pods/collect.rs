//! `harness collect`, which takes over from a launcher that has died, and that part of `heal`.

use std::path::{Path, PathBuf};

use clap::Args;
use harness_base::exit::Exit;
use harness_cluster::kubernetes::{Kubectl, Namespace};
use harness_cluster::runtime::Healed;
use harness_hunt::Refusal;

use super::forward::{self, Manner};
use super::job::{self, Job, JobFolder, LABEL};
use super::{infrastructure, spread};
use crate::dry_run::{Description, DryRun};

#[derive(Debug, Args)]
pub struct CollectArgs {
    /// The Job's name [default: the one that was started with this --out].
    job: Option<String>,
    /// The Job's namespace, with its context.
    #[arg(long, value_name = "CONTEXT/NAMESPACE")]
    kubernetes: Option<Namespace>,
    /// The folder for results. Give that of the first launcher, which has what it has collected.
    #[arg(long, default_value = "results", value_name = "DIR")]
    out: PathBuf,
    /// Interrupt the pods, instead of waiting until they have finished.
    #[arg(long)]
    stop: bool,
    /// Remove the Job at once, and discard the results that were not collected.
    #[arg(long, conflicts_with = "stop")]
    remove: bool,
    /// Print a hunt's result as one JSON object on standard output.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

pub fn collect(args: &CollectArgs) -> Result<Exit, Refusal> {
    let Some(namespace) = &args.kubernetes else {
        let why = "give --kubernetes CONTEXT/NAMESPACE; the current context is never assumed";
        return Err((Exit::Usage, why.to_owned()));
    };
    let kubectl = Kubectl::new(namespace.clone());
    let find_job = || {
        job::require_rights(&kubectl, &job::RIGHTS)?;
        choose_job(args, &kubectl)
    };
    if let Some(form) = args.dry_run.form {
        let name = args.job.clone().map_or_else(find_job, Ok)?;
        describe(args, &name, namespace).print(form, args.json);
        return Ok(Exit::Valid);
    }
    let name = find_job()?;
    if args.remove {
        remove(&kubectl, &name, &args.out).map_err(infrastructure)?;
        to_stderr!("removed the Job {name}");
        return Ok(Exit::Valid);
    }
    let job = Job::attach(kubectl, &name, &args.out).map_err(infrastructure)?;
    match &job.assignment.hunt {
        Some(hunt) => spread::follow(&job, hunt, args.stop, args.json),
        None if args.stop => forward::collect(&job, Manner::Stopping),
        None => forward::collect(&job, Manner::Watching),
    }
}

fn describe(args: &CollectArgs, name: &str, namespace: &Namespace) -> Description {
    let mut steps = Vec::new();
    if !args.remove {
        let verb = if args.stop { "interrupt" } else { "wait for" };
        let out = args.out.display();
        steps.push(format!(
            "{verb} the pods of the Job {name}, and copy their results to {out}"
        ));
    }
    steps.push(format!("remove the Job {name}, with all that it owns"));
    Description::new(format!("In {namespace}, this will"), steps)
}

/// Collecting removes a Job, so that of a colleague must never be chosen by default.
fn choose_job(args: &CollectArgs, kubectl: &Kubectl) -> Result<String, Refusal> {
    let namespace = kubectl.namespace();
    let arguments = [
        "get",
        "jobs",
        "--selector",
        LABEL,
        "--output=jsonpath={.items[*].metadata.name}",
    ];
    let listed = job::call(kubectl, &arguments, &[]).map_err(infrastructure)?;
    let listed = String::from_utf8_lossy(&listed);
    let in_cluster = Vec::from_iter(listed.split_whitespace());
    let mut in_out = JobFolder::all_in(&args.out);
    in_out.retain(|_, of_job| of_job == namespace);

    let only_one = in_out.keys().next().filter(|_| in_out.len() == 1);
    let exists = |name: &&String| in_cluster.contains(&name.as_str()) || in_out.contains_key(*name);
    if let Some(name) = args.job.as_ref().or(only_one).filter(exists) {
        return Ok(name.clone());
    }
    let why = match in_cluster.is_empty() {
        true => format!("{namespace} has no Job of the harness"),
        false => format!(
            "name one of the harness's Jobs in {namespace}: {}",
            in_cluster.join(", ")
        ),
    };
    Err((Exit::Usage, why))
}

fn remove(kubectl: &Kubectl, name: &str, out: &Path) -> anyhow::Result<()> {
    // A command on the user's own cluster must first heal its faults.
    let attached = Job::attach(kubectl.clone(), name, out).ok();
    if let Some(job) = attached.filter(|job| job.assignment.hunt.is_none()) {
        forward::follow(&job, Manner::Healing).map_err(|(_, why)| anyhow::Error::msg(why))?;
    }
    let folder = JobFolder::open(out, name, kubectl.namespace())?;
    job::delete(kubectl, name)?;
    folder.remove()
}

/// Ends the commands that killed launchers have left on the user's clusters. A hunt in many pods
/// harms nobody, and has results to lose, so it is only named.
pub fn heal(out: &Path) -> Result<Healed, String> {
    let mut healed = Healed::default();
    for (name, namespace) in JobFolder::all_in(out) {
        let what = format!("the Job {name} in {namespace}");
        let kubectl = Kubectl::new(namespace);
        let is_hunt =
            JobFolder::assignment_of(out, &name).is_none_or(|assignment| assignment.hunt.is_some());
        if JobFolder::has_launcher(out, &name) {
            healed
                .alive
                .push(format!("{what}, whose launcher is alive"));
        } else if is_hunt {
            let command = job::collect_command(&kubectl, &name, out);
            healed
                .alive
                .push(format!("{what}, which has results for: {command}"));
        } else {
            remove(&kubectl, &name, out).map_err(|error| format!("{what} is left: {error:#}"))?;
            healed.removed.push(what);
        }
    }
    Ok(healed)
}
