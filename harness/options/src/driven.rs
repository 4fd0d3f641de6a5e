//! Opens the driver of a cluster before the schedule is drawn, because it decides how many
//! brokers there are and which faults are possible.

use checker_base::text::clip;
use harness_base::exit::Exit;
use harness_base::folder::Folder;
use harness_base::threads::block_on;
use harness_cluster::runtime::docker::ComposeDriver;
use harness_cluster::runtime::driver::pods::Reach;
use harness_run::OpenDriver;
use harness_run::safety::{self, Restarts};
use nemesis_core::Capability;
use nemesis_core::{Action, FaultKind, Listener};

use crate::RunOptions;
use crate::flags;

/// Opens the driver, if any, and updates `args` with its broker count and supported faults.
pub fn open(args: &mut RunOptions) -> Result<Option<OpenDriver>, (Exit, String)> {
    // Each run of a series is a separate process that locks the cluster itself.
    let lock = args.get(&flags::DRY_RUN).is_none() && args.get(&flags::SEEDS) == 1;
    open_with(args, lock)
}

/// [`open`]. With `lock`, no other run can use the cluster meanwhile.
pub fn open_with(args: &mut RunOptions, lock: bool) -> Result<Option<OpenDriver>, (Exit, String)> {
    // As a flag it is stored, so that a replay from another shell kills no other project's brokers.
    if !args.is_given(&flags::COMPOSE_PROJECT)
        && let Some(file) = args.get(&flags::COMPOSE)
        && let Some(name) = ComposeDriver::project_of_environment(&file)
    {
        args.set(&flags::COMPOSE_PROJECT, name);
    }
    let config = args.resolve(0);
    let open = config.open_driver(lock)?;
    safety::check_topics(&config, open.as_ref()).map_err(|why| (Exit::Usage, why))?;
    let Some(open) = open else {
        // These faults may name any broker, so the schedule needs their number.
        let names_brokers =
            |kind: &FaultKind| kind.is_of_the_wire() || kind.needs(Capability::Reassignments);
        if !args.is_given(&flags::BROKERS) && kinds(args).iter().any(names_brokers) {
            let brokers = args
                .resolve(0)
                .count_brokers()
                .unwrap_or(args.get(&flags::BROKERS));
            args.derive(&flags::BROKERS, brokers);
        }
        return Ok(None);
    };
    let (driver, brokers) = (&open.driver, open.brokers);
    if args.is_given(&flags::BROKERS) && args.get(&flags::BROKERS) != brokers {
        let (asked, name) = (args.get(&flags::BROKERS), driver.name());
        let why =
            format!("--brokers {asked} cannot be applied: {name} has {brokers}; leave it out");
        return Err((Exit::Usage, why));
    }
    args.derive(&flags::BROKERS, brokers);
    args.leave_time_for_faults();
    args.driver_services = Some(driver.services());
    // Only now can a schedule file be checked against the cluster's brokers and services.
    let checked = args.read_schedule();
    checked.map_err(|error| (Exit::Usage, format!("{error:#}")))?;
    args.validate_layout().map_err(|why| (Exit::Usage, why))?;
    let restarts = Restarts {
        config: &config,
        open: &open,
    };
    let in_all = |kind: &FaultKind| {
        let is_possible = why_not(&restarts, *kind).is_none();
        is_possible && driver.is_in_all(*kind) && !restarts.loses_data(*kind)
    };
    args.driven = Some(FaultKind::every().filter(in_all).collect());
    let refused = |kind| {
        let why = match args.faults {
            // Their targets are known, so `check_run` asks only for those.
            Some(_) => why_unsupported(&open, kind),
            None => why_not(&restarts, kind),
        };
        Some(format!("--nemesis {kind}: {}", why?))
    };
    if let Some(why) = kinds(args).into_iter().find_map(refused) {
        return Err((Exit::Usage, why));
    }
    if !driver.has_agents() && needs_more_than_a_firewall(args) {
        let why = "a driver's `cut` cuts replication between brokers, and no clients: add `exec`, \
                   or remove --cut-clients, or a schedule's `clients` and `spares = \
                   [\"replication\"]`";
        return Err((Exit::Usage, why.to_owned()));
    }
    Ok(Some(open))
}

/// From where the cluster of `--selector` can be tested. Other clusters and dry runs need no pod.
pub fn reach(args: &RunOptions) -> Result<Reach, (Exit, String)> {
    let is_dry_run = args.get(&flags::DRY_RUN).is_some();
    let Some(mut selection) = args.selected_pods().filter(|_| !is_dry_run) else {
        return Ok(Reach::FromHere);
    };
    let mut args = args.clone();
    args.read_secrets().map_err(|why| (Exit::Usage, why))?;
    let config = args.resolve(0);
    selection.limits = config.limits();
    let connector = &config.access.connector;
    let tried = block_on(Reach::of(&selection, connector.as_deref()));
    let tried = tried.map_err(|error| (Exit::Internal, error.to_string()))?;
    tried.map_err(|why| (Exit::Infrastructure, why))
}

/// Stores and quotes the logs of a Compose project in which no cluster was found. Returns the run's
/// folder, which is only asked for if there are logs.
pub fn keep_container_logs(
    args: &RunOptions,
    folder: impl FnOnce() -> Option<Folder>,
) -> Option<Folder> {
    let file = args.get(&flags::COMPOSE)?;
    let name = args.get(&flags::COMPOSE_PROJECT);
    let logs = block_on(ComposeDriver::project_logs(&file, name.as_deref())).ok()?;
    let logs = logs.ok().filter(|logs| !logs.is_empty())?;
    let folder = folder()?;
    for (container, log) in logs {
        to_stderr!("{}", keep_log(&folder, &container, &log));
    }
    Some(folder)
}

/// Stores a container's log, and quotes both ends: a wrong setting is usually reported first.
fn keep_log(folder: &Folder, container: &str, log: &[u8]) -> String {
    const AT_EACH_END: usize = 3;
    let log = String::from_utf8_lossy(log).into_owned();
    let file = format!("brokers/{container}.log");
    let place = match std::fs::write(folder.file(&file), &log) {
        Ok(()) => folder.shown(&file),
        Err(error) => format!("not stored: {error}"),
    };
    let mut lines = Vec::from_iter(log.lines().filter(|line| !line.trim().is_empty()));
    if lines.len() > 2 * AT_EACH_END {
        lines.splice(AT_EACH_END..lines.len() - AT_EACH_END, ["..."]);
    }
    let quoted = lines.iter().map(|line| format!("\n  {}", clip(line, 300)));
    format!("log of {container} ({place}):{}", String::from_iter(quoted))
}

/// Why a driver's cluster cannot have a fault, and what would enable it.
pub fn why_not(restarts: &Restarts<'_>, kind: FaultKind) -> Option<String> {
    why_unsupported(restarts.open, kind).or_else(|| restarts.check_kind(kind).err())
}

fn why_unsupported(open: &OpenDriver, kind: FaultKind) -> Option<String> {
    // The harness runs the clients and the Kafka proxy, so their faults need no driver support.
    open.driver.why_not(kind).filter(|_| kind.needs_brokers())
}

/// The kinds that were asked for, and those of a replayed schedule.
fn kinds(args: &RunOptions) -> Vec<FaultKind> {
    let given = args.faults.iter().flatten().map(|it| it.action.kind());
    args.nemesis().0.into_iter().chain(given).collect()
}

fn needs_more_than_a_firewall(args: &RunOptions) -> bool {
    let Some(faults) = &args.faults else {
        return args.get(&flags::CUT_CLIENTS) && args.nemesis().0.contains(&FaultKind::Partition);
    };
    faults.iter().any(|fault| {
        matches!(&fault.action, Action::Partition { clients, spares, .. }
            if *clients || spares.contains(&Listener::Replication))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_of_a_container_is_stored_and_its_first_line_is_quoted() {
        let out = tempfile::tempdir().expect("temp dir");
        let folder = Folder::create(out.path(), 1).expect("created");
        let log = format!("voter 4 is unknown\n{}", "no quorum\n".repeat(500));
        let quoted = keep_log(&folder, "kafka-1", log.as_bytes());
        assert_eq!(quoted.lines().nth(1), Some("  voter 4 is unknown"));
        assert_eq!(quoted.lines().count(), 8, "{quoted}");
        let stored = std::fs::read_to_string(folder.file("brokers/kafka-1.log"));
        assert_eq!(stored.expect("it is stored"), log);
    }
}
