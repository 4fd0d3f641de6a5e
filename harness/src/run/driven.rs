//! Somebody else's cluster that is worked by a driver: read before anything else, because it says
//! how many brokers there are and which faults are possible.

use std::sync::Arc;

use nemesis::{Action, FaultKind, Listener};

use super::exclusive::Locks;
use crate::args::RunArgs;
use harness_base::exit::Exit;
use harness_base::threads::block_on;
use harness_cluster::runtime::docker::ComposeDriver;
use harness_cluster::runtime::driver::file::Verb;
use harness_cluster::runtime::driver::{Driver, FileDriver};

/// How the harness ends, and why.
type Refusal = (Exit, String);

/// The driver that is asked for, and the flags as they are with it. Its cluster is locked.
///
/// # Errors
/// The exit of a file that cannot be used, of faults that it does not offer, or of brokers that
/// cannot be found, and why.
pub fn read(
    args: &RunArgs,
    locks: &mut Locks,
) -> Result<(RunArgs, Option<Arc<dyn Driver>>), Refusal> {
    // Each run of a series is a process of its own, and takes the locks itself.
    let runs = args.dry_run.is_none() && args.seeds == 1;
    if let Some(file) = args.compose.as_ref().filter(|_| runs) {
        locks.project(file).map_err(|why| (Exit::Usage, why))?;
    }
    let connector = args.clients.access.connector.as_deref();
    let driver: Arc<dyn Driver> = match (&args.driver, &args.compose) {
        (None, None) => return Ok((args.clone(), None)),
        (Some(path), _) => match FileDriver::read(path) {
            Ok(driver) => Arc::new(driver),
            Err(error) => return failed(Exit::BadInput, &error),
        },
        (None, Some(path)) => match block_on(ComposeDriver::find_secured(path, connector)) {
            Ok(Ok(driver)) => Arc::new(driver),
            Ok(Err(why)) => return failed(Exit::Infrastructure, &why),
            Err(error) => return failed(Exit::Internal, &error),
        },
    };
    let asked = block_on(async { driver.nodes().await });
    let nodes = match asked.and_then(|nodes| nodes.map_err(anyhow::Error::msg)) {
        Ok(nodes) => nodes,
        Err(error) => {
            let error = error.context(driver.name());
            return failed(Exit::Infrastructure, &format!("{error:#}"));
        }
    };
    for node in nodes.iter().filter(|_| runs) {
        locks
            .broker(&node.address)
            .map_err(|why| (Exit::Usage, why))?;
    }
    let brokers = u32::try_from(nodes.len()).unwrap_or(u32::MAX);
    if args.is_given("brokers") && args.brokers != brokers {
        let (asked, name) = (args.brokers, driver.name());
        let why =
            format!("--brokers {asked} cannot be applied: {name} has {brokers}; leave it out");
        return failed(Exit::Usage, &why);
    }
    let mut args = args.clone();
    args.brokers = brokers;
    // Clients are ours, whoever works the brokers.
    let offers = |kind: FaultKind| kind.is_of_clients() || driver.offers(kind);
    args.driven = Some(FaultKind::every().filter(|kind| offers(*kind)).collect());
    if let Some(kind) = args.nemesis().0.iter().find(|kind| !offers(**kind)) {
        let lacks: Vec<String> = Verb::needed(*kind)
            .iter()
            .filter(|verb| !driver.has(**verb))
            .map(|verb| format!("`{}`", verb.name()))
            .collect();
        let why = match lacks.is_empty() {
true if *kind == FaultKind::Partition => "has no commands `cut`, `heal` and `reaches`, by which a --driver works somebody else's network".to_owned(),
            true if Verb::needed(*kind).is_empty() => "cannot do it to its brokers".to_owned(),
            true => "says that its brokers lose what they hold (`keeps-data = false`)".to_owned(),
            false => format!("has no command {}", lacks.join(" and no command ")),
        };
        let why = format!(
            "--nemesis {kind}: {} {why} (see docs/bring-your-own-broker.md)",
            driver.name()
        );
        return failed(Exit::Usage, &why);
    }
    if needs_more_than_a_firewall(&args) {
        let why = "a driver's partition cuts replication between brokers, and no clients: leave \
                   away --cut-clients, or a schedule's `clients` and `spares = [\"replication\"]`";
        return failed(Exit::Usage, &why);
    }
    Ok((args, Some(driver)))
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

fn failed<T>(exit: Exit, why: &dyn std::fmt::Display) -> Result<T, Refusal> {
    Err((exit, why.to_string()))
}
