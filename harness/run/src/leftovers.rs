//! Where `harness heal` looks on disk, and what it would find if this process ended now.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use harness_base::interrupt;
use harness_cluster::runtime::RuntimeKind;
use harness_cluster::runtime::driver::STARTED_KIND;
use harness_kafka::secure::claim::Claim;
use nemesis_core::FaultKind;
use nemesis_core::journal::{self, Found, Lease};

/// The directory of the fault journals and topic claims of the runs in `out`.
pub fn journal_dir(out: &Path) -> PathBuf {
    out.join(".journal")
}

/// Makes an interrupted harness say what it leaves for `harness heal` in the results folder `out`.
pub fn report_leftovers_in(out: &Path) {
    interrupt::report_on_folder(out, list);
}

/// The leftovers of this process and of dead ones. Other harnesses may be using the folder too.
fn list(out: &Path) -> Vec<String> {
    let dir = journal_dir(out);
    let open_files = open_files();
    let is_ours = |path: &Path| fs::canonicalize(path).is_ok_and(|path| open_files.contains(&path));
    let mut leftovers = Vec::new();
    match journal::find(&dir) {
        Ok(journals) => {
            let is_left = |found: &&Found| !found.alive() || is_ours(&found.path);
            leftovers.extend(journals.iter().filter(is_left).flat_map(describe_run));
        }
        Err(error) => leftovers.push(format!("whatever {} records ({error})", dir.display())),
    }
    leftovers.extend(Claim::describe_left(&dir, is_ours));
    leftovers
}

/// The files that this process has open. A PID does not identify it, because of PID namespaces.
fn open_files() -> BTreeSet<PathBuf> {
    let descriptors = fs::read_dir("/proc/self/fd")
        .into_iter()
        .flatten()
        .flatten();
    let targets = descriptors.filter_map(|entry| fs::read_link(entry.path()).ok());
    targets.collect()
}

fn describe_run(journal: &Found) -> Vec<String> {
    let Some(owner) = &journal.owner else {
        return Vec::new();
    };
    let run = &owner.run;
    if owner.runtime != RuntimeKind::External.name() {
        let runtime = &owner.runtime;
        return vec![format!(
            "the cluster of run {run} ({runtime}), and its data"
        )];
    }
    let mut lines = Vec::from_iter(journal.open.iter().map(describe_lease));
    lines.push(format!(
        "the journal of run {run}, and any containers that it has added"
    ));
    lines
}

fn describe_lease(lease: &Lease) -> String {
    let nodes = Vec::from_iter(lease.nodes.iter().map(|node| node.0.to_string()));
    let nodes = match &nodes[..] {
        [] => "the cluster".to_owned(),
        [node] => format!("node {node}"),
        several => format!("nodes {}", several.join(", ")),
    };
    match lease.kind.parse::<FaultKind>() {
        Ok(FaultKind::AddBroker) => format!("the broker that fault {} has added", lease.fault),
        Ok(FaultKind::Upgrade) => format!("the outage of {nodes} for its upgrade"),
        Ok(kind) => format!("fault {} ({}) on {nodes}", lease.fault, kind.title()),
        Err(_) if lease.kind == STARTED_KIND => format!("{nodes}, which the run has started"),
        Err(_) => format!("the outage of {nodes} for a restart"),
    }
}
