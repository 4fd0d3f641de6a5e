//! The dry runs of `harness heal` and `harness doctor`.

use std::path::Path;

use harness_base::exit::Exit;
use harness_base::flag::Settings;
use harness_base::threads::block_on;
use harness_cluster::runtime::docker;
use harness_kafka::secure::claim::Claim;
use harness_run::journal_dir;
use nemesis_core::journal::{self, Found};

use crate::dry_run::Description;
use harness_options::availability::examine;
use harness_options::flags;

/// Lists what killed runs have left, and removes nothing.
pub fn heal(out: &Path) -> Result<Description, (Exit, String)> {
    let dir = journal_dir(out);
    let mut dead = journal::find(&dir).map_err(|error| {
        let why = format!("the journals in {} cannot be read: {error}", dir.display());
        (Exit::Infrastructure, why)
    })?;
    dead.retain(|journal| !journal.alive());
    let mut steps = Vec::from_iter(dead.iter().flat_map(steps_of_run));
    let in_engine = block_on(docker::abandoned(&dead))
        .map_err(|error| (Exit::Internal, format!("{error:#}")))?
        .map_err(|error| (Exit::Infrastructure, error.to_string()))?;
    steps.extend(in_engine.iter().map(|what| format!("remove the {what}")));
    for claim in Claim::abandoned(&dir) {
        steps.push(format!("delete the {claim}"));
    }
    if steps.is_empty() {
        steps.push("change no cluster, since nothing was left behind".to_owned());
    }
    let heading = format!("For the runs in {}, `harness heal` will", out.display());
    Ok(Description::new(heading, steps))
}

fn steps_of_run(journal: &Found) -> Vec<String> {
    let Some(owner) = &journal.owner else {
        return Vec::new();
    };
    let mut steps = vec![format!(
        "end the processes and agents of the killed run {} ({}), and remove its data in {}",
        owner.run,
        owner.runtime,
        owner.dir.display()
    )];
    for lease in &journal.open {
        let nodes = Vec::from_iter(lease.nodes.iter().map(|node| node.0.to_string())).join(", ");
        steps.push(match lease.kind.parse() {
            Ok(nemesis_core::FaultKind::AddBroker) => {
                "DECOMMISSION THE BROKER that it added".to_owned()
            }
            Ok(kind) => format!(
                "undo its fault `{kind}` on the nodes {nodes}: remove its rules, and start or \
                 resume what it stopped"
            ),
            Err(_) if lease.kind == harness_cluster::runtime::driver::STARTED_KIND => {
                format!("stop the brokers {nodes}, which were down before that run")
            }
            Err(_) => format!("undo `{}` on the nodes {nodes}", lease.kind),
        });
    }
    steps
}

/// Checks the flags of a cluster as `harness doctor` does, but starts no agent on its nodes.
pub fn doctor(cluster: Settings) -> Result<Description, (Exit, String)> {
    let mut steps = vec![
        "try this machine's container engine, namespaces and disks, and leave nothing there"
            .to_owned(),
    ];
    if let Some(file) = cluster.get(&flags::DRIVER) {
        steps.push(format!(
            "if {} has `exec`, start an agent on each of its nodes, and remove it again",
            file.display()
        ));
    }
    if let Some(file) = cluster.get(&flags::COMPOSE) {
        steps.push(format!(
            "list the sockets of the containers of {}, from containers of its own",
            file.display()
        ));
    }
    if let Some(selector) = cluster.get(&flags::SELECTOR) {
        steps.push(format!(
            "try the image in a pod, and add ephemeral containers to the pods of `{selector}`"
        ));
    }
    if let Some(bootstrap) = cluster.get(&flags::BOOTSTRAP) {
        steps.push(format!("ask the cluster at {bootstrap} for its brokers"));
    }
    if cluster.iter().len() > 0 {
        examine(cluster, false)?;
    }
    steps.push("inject no fault, and change no topic and no setting".to_owned());
    Ok(Description::new("`harness doctor` will", steps))
}
