//! `harness doctor` reports what this machine supports; `harness heal` cleans up after killed runs.

use std::path::Path;

use harness_base::exit::Exit;
use harness_base::threads::block_on;
use harness_cluster::runtime;
use harness_cluster::runtime::doctor::{Finding, Health};
use harness_kafka::secure::claim;
use harness_run::{journal_dir, report_leftovers_in};

use harness_options::availability::Availability;

/// Removes what killed runs left behind, and also reports what has been done about Jobs in
/// Kubernetes.
pub(crate) fn heal_after(
    of_jobs: Result<runtime::Healed, String>,
    out: &Path,
    json: bool,
) -> Result<Exit, (Exit, String)> {
    report_leftovers_in(out);
    let done = block_on(heal_all(&journal_dir(out))).map_err(internal)?;
    let (mut healed, mut left) = done.map_err(|error| (Exit::Infrastructure, error.to_string()))?;
    match of_jobs {
        Ok(of_jobs) => {
            healed.removed.extend(of_jobs.removed);
            healed.alive.extend(of_jobs.alive);
        }
        Err(why) => left.push(why),
    }
    let (removed, alive) = (&healed.removed, &healed.alive);
    if json {
        to_stdout!(
            "{}",
            serde_json::json!({"removed": removed, "left-alone": alive})
        );
    } else {
        removed.iter().for_each(|line| to_stdout!("removed {line}"));
        alive
            .iter()
            .for_each(|line| to_stdout!("left alone: {line}"));
        if removed.is_empty() && left.is_empty() {
            to_stdout!("nothing was left behind");
        }
    }
    left.iter().for_each(|line| to_stderr!("error: {line}"));
    match left.is_empty() {
        true => Ok(Exit::Valid),
        false => Ok(Exit::Infrastructure),
    }
}

fn internal(error: anyhow::Error) -> (Exit, String) {
    (Exit::Internal, format!("{error:#}"))
}

/// Returns what was cleaned up, and what remains on an external cluster. Topics are tried before
/// and after healing, which stops brokers that the run started and restarts those that it killed.
async fn heal_all(dir: &Path) -> Result<(runtime::Healed, Vec<String>), runtime::RuntimeError> {
    let (before, _) = claim::heal(dir).await;
    let mut healed = runtime::heal(dir, true).await?;
    let (after, left) = claim::heal(dir).await;
    healed.removed.extend(before.into_iter().chain(after));
    Ok((healed, left))
}

/// Reports what this machine supports, and then each of a cluster's `faults`. Exits with 0 if a run
/// is possible.
pub(crate) fn doctor(faults: &[Availability], json: bool) -> Result<Exit, (Exit, String)> {
    let mut findings = block_on(runtime::doctor::examine()).map_err(internal)?;
    if crate::in_pod::is_in_pod() {
        // These findings describe the pod, and the user would take them for their own machine's.
        findings.clear();
    }
    // The cluster was found, so it does not matter whether this machine could start another.
    for finding in findings.iter_mut().filter(|_| !faults.is_empty()) {
        if finding.health == Health::Needed {
            finding.health = Health::Missing;
        }
    }
    findings.extend(faults.iter().map(|fault| Finding {
        what: fault.kind.name(),
        health: (fault.why_not.as_ref()).map_or(Health::Good, |_| Health::Missing),
        detail: fault.detail().to_owned(),
        for_what: "--nemesis",
    }));
    let width = findings.iter().map(|it| it.what.len()).max().unwrap_or(0);
    let word = |health| match health {
        Health::Good => "good",
        Health::Missing => "missing",
        Health::Needed => "needed",
    };
    if json {
        let list = findings.iter().map(|finding| {
            serde_json::json!({
                "what": finding.what,
                "health": word(finding.health),
                "detail": finding.detail,
                "for": finding.for_what,
            })
        });
        to_stdout!("{}", serde_json::Value::from_iter(list));
    } else {
        for finding in &findings {
            let (what, for_what) = (finding.what, finding.for_what);
            to_stdout!(
                "{:8} {what:width$} {} (for {for_what})",
                word(finding.health),
                finding.detail
            );
        }
    }
    if findings
        .iter()
        .any(|finding| finding.health == Health::Needed)
    {
        return Ok(Exit::Infrastructure);
    }
    Ok(Exit::Valid)
}
