//! Undoes the faults that a killed harness left on an external cluster. The run's folder records
//! the driver, and the journal records the affected nodes.

use std::path::Path;
use std::sync::Arc;

use nemesis::journal::{Found, Lease};
use nemesis::{FaultKind, NodeId};
use serde_json::Value as Json;

use super::{Driven, Driver, FileDriver, STARTED_KIND};
use crate::runtime::docker::ComposeDriver;
use crate::runtime::{Healed, RuntimeError};
use harness_kafka::secure::{Access, Source};

const STORED: &str = "driver.json";

/// Records the run's driver in its folder.
pub(super) fn store(dir: &Path, driver: &dyn Driver, access: &Access) -> Result<(), RuntimeError> {
    let path = dir.join(STORED);
    let writing = format!("writing {}", path.display());
    let mut stored = driver.stored();
    if access.connector.is_some() {
        stored["client"] =
            serde_json::to_value(&access.source).map_err(RuntimeError::at(&writing))?;
    }
    std::fs::write(&path, format!("{stored:#}\n")).map_err(RuntimeError::at(writing))
}

/// Calls [`heal`] for a dead run. The error explains how to recover by hand.
pub(super) async fn heal_run(journal: &Found, healed: &mut Healed) -> Result<(), RuntimeError> {
    let Some(owner) = &journal.owner else {
        return Ok(());
    };
    let result = heal(&owner.dir, &journal.open, healed).await;
    let path = journal.path.display();
    result.map_err(|error| {
        RuntimeError::failed(
            "healing what a killed run left on somebody else's cluster",
            format!("{error}; where it is mended by hand, remove {path}"),
        )
    })
}

/// Restores the nodes of open leases until they respond, and stops those that were started for the
/// run. On error, the caller must keep the journal.
pub async fn heal(dir: &Path, open: &[Lease], healed: &mut Healed) -> Result<(), RuntimeError> {
    let path = dir.join(STORED);
    if open.is_empty() || !path.exists() {
        return Ok(());
    }
    let (driver, access) =
        restored(&path).map_err(RuntimeError::at(format!("reading {}", path.display())))?;
    let cluster = Driven::of(driver, String::new(), dir, &access).await?;
    let (started, faults): (Vec<&Lease>, Vec<&Lease>) =
        open.iter().partition(|lease| lease.kind == STARTED_KIND);
    let started: Vec<NodeId> = started
        .iter()
        .flat_map(|lease| lease.nodes.clone())
        .collect();
    // Links first: an isolated broker may never finish starting.
    if let Some(firewall) = &cluster.firewall {
        let cuts = faults
            .iter()
            .filter(|lease| lease.kind == FaultKind::Partition.name());
        for node in cuts.flat_map(|lease| &lease.nodes) {
            firewall.heal(*node).await?;
        }
    }
    let mut hit: Vec<NodeId> = faults
        .iter()
        .flat_map(|lease| lease.nodes.clone())
        .collect();
    hit.sort_unstable();
    hit.dedup();
    hit.retain(|node| !started.contains(node));
    for node in hit {
        cluster.restore(node).await?;
        healed.removed.push(format!("a fault of broker {}", node.0));
    }
    cluster.end(&started).await?;
    for node in started {
        healed
            .removed
            .push(format!("broker {}, which was started for it", node.0));
    }
    Ok(())
}

fn restored(path: &Path) -> Result<(Arc<dyn Driver>, Access), String> {
    let text = std::fs::read_to_string(path).map_err(|error| error.to_string())?;
    let stored: Json = serde_json::from_str(&text).map_err(|error| error.to_string())?;
    let source: Source = serde_json::from_value(stored["client"].clone()).unwrap_or_default();
    let access = source.read().map_err(|error| error.0)?;
    match stored["driver"].as_str() {
        Some("compose") => Ok((Arc::new(ComposeDriver::restored(&stored)?), access)),
        Some("file") => Ok((Arc::new(FileDriver::restored(&stored)?), access)),
        other => Err(format!("there is no driver {other:?}")),
    }
}
