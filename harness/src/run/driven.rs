//! Opens `--driver` or `--compose` before the schedule is drawn, because it decides how many
//! brokers there are and which faults are possible.

use harness_base::exit::Exit;
use harness_cluster::runtime::driver::file::Verb;
use harness_run::OpenDriver;
use nemesis::{Action, FaultKind, Listener};

use crate::args::RunArgs;

/// Opens the driver, if any, and updates `args` with its broker count and supported faults.
pub fn open(args: &mut RunArgs) -> Result<Option<OpenDriver>, (Exit, String)> {
    // Each run of a series is a separate process that locks the cluster itself.
    let lock = args.dry_run.is_none() && args.seeds == 1;
    let Some(open) = args.resolve(0).open_driver(lock)? else {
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
    // The harness runs the clients, so client faults need no driver support.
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
        return Err((Exit::Usage, why));
    }
    if needs_more_than_a_firewall(args) {
        let why = "a driver's partition cuts replication between brokers, and no clients: leave \
                   away --cut-clients, or a schedule's `clients` and `spares = [\"replication\"]`";
        return Err((Exit::Usage, why.to_owned()));
    }
    Ok(Some(open))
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
