//! Opens `--driver` or `--compose` before the schedule is drawn, because it decides how many
//! brokers there are and which faults are possible.

use harness_base::exit::Exit;
use harness_run::{Config, OpenDriver};
use nemesis::{Action, FaultKind, Listener, Schedule};

use crate::args::RunArgs;

/// Opens the driver, if any, and updates `args` with its broker count and supported faults.
pub fn open(args: &mut RunArgs) -> Result<Option<OpenDriver>, (Exit, String)> {
    // Each run of a series is a separate process that locks the cluster itself.
    let lock = args.dry_run.is_none() && args.seeds == 1;
    open_with(args, lock)
}

/// [`open`]. With `lock`, no other run can use the cluster meanwhile.
pub fn open_with(args: &mut RunArgs, lock: bool) -> Result<Option<OpenDriver>, (Exit, String)> {
    let Some(open) = args.resolve(0).open_driver(lock)? else {
        // A request fault may be aimed at any broker, so the schedule needs their number.
        if !args.is_given("brokers") && kinds(args).iter().any(|kind| kind.is_of_the_wire()) {
            args.brokers = args.resolve(0).count_brokers().unwrap_or(args.brokers);
        }
        return Ok(None);
    };
    let (driver, brokers) = (&open.driver, open.brokers);
    if args.is_given("brokers") && args.brokers != brokers {
        let (asked, name) = (args.brokers, driver.name());
        let why =
            format!("--brokers {asked} cannot be applied: {name} has {brokers}; leave it out");
        return Err((Exit::Usage, why));
    }
    args.brokers = brokers;
    args.set_driver_services(&driver.services());
    // Only now can a schedule file be checked against the cluster's brokers and services.
    let checked = args.read_schedule();
    checked.map_err(|error| (Exit::Usage, format!("{error:#}")))?;
    let in_all = |kind: &FaultKind| why_not(&open, *kind).is_none() && driver.is_in_all(*kind);
    args.driven = Some(FaultKind::every().filter(in_all).collect());
    let refused = |kind| Some(format!("--nemesis {kind}: {}", why_not(&open, kind)?));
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

/// Why a driver's cluster cannot have a fault, and what would enable it.
pub fn why_not(open: &OpenDriver, kind: FaultKind) -> Option<String> {
    // The harness runs the clients and the Kafka proxy, so their faults need no driver support.
    match kind.is_of_clients() || kind.is_of_the_wire() {
        true => None,
        false => open.driver.why_not(kind),
    }
}

/// Prints the driver's part of `--dry-run`.
pub fn describe(config: &Config, schedule: &Schedule) {
    let kinds = Vec::from_iter(schedule.faults.iter().map(|fault| fault.action.kind()));
    let drivers = config.cluster.open_driver.iter();
    for line in drivers.flat_map(|open| open.driver.describe(&kinds)) {
        to_stderr!("{line}");
    }
}

/// The kinds that were asked for, and those of a replayed schedule.
fn kinds(args: &RunArgs) -> Vec<FaultKind> {
    let given = args.faults.iter().flatten().map(|it| it.action.kind());
    args.nemesis().0.into_iter().chain(given).collect()
}

fn needs_more_than_a_firewall(args: &RunArgs) -> bool {
    let Some(faults) = &args.faults else {
        return args.cut_clients && args.nemesis().0.contains(&FaultKind::Partition);
    };
    faults.iter().any(|fault| {
        matches!(&fault.action, Action::Partition { clients, spares, .. }
            if *clients || spares.contains(&Listener::Replication))
    })
}
