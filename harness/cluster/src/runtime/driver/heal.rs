//! Undoes the faults that a killed harness left on an external cluster. The run's folder records
//! the driver, and the journal records the affected nodes.

use std::path::Path;
use std::sync::Arc;

use futures_util::future::join_all;
use nemesis_core::journal::{Found, Lease};
use nemesis_core::{Cluster as _, ClusterChange, FaultKind};
use serde_json::Value as Json;

use super::{Driven, Driver, DriverRun, FileDriver, STARTED_KIND, pods};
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
            "healing what a killed run left on an external cluster",
            format!("{error}; if you repair it by hand, remove {path}"),
        )
    })
}

/// Restores the nodes of open leases until they respond, and stops those that were started for the
/// run. On error, the caller must keep the journal.
pub async fn heal(dir: &Path, open: &[Lease], healed: &mut Healed) -> Result<(), RuntimeError> {
    let path = dir.join(STORED);
    if !path.exists() {
        return Ok(());
    }
    let stored = read(&path);
    if let Ok(stored) = &stored
        && stored["driver"] == pods::STORED_NAME
    {
        // Kubernetes restarts the brokers, whose addresses need not be reachable from here.
        let removed = pods::heal(stored, open).await;
        healed
            .removed
            .extend(removed.map_err(RuntimeError::at("healing the pods"))?);
        return Ok(());
    }
    let (driver, access) = match stored.and_then(|stored| restored(&stored)) {
        Ok(restored) => restored,
        // No fault is in effect, so a driver file that has gone must not block later runs.
        Err(_) if open.is_empty() => return Ok(()),
        Err(why) => {
            let reading = format!("reading {}", path.display());
            return Err(RuntimeError::failed(reading, why));
        }
    };
    let what = format!("cleaning up after {}", driver.name());
    let removed = driver.clean_up(dir, open).await;
    healed
        .removed
        .extend(removed.map_err(RuntimeError::at(what))?);
    if open.is_empty() || driver.is_disposable() {
        return Ok(());
    }
    let run = DriverRun::new(String::new(), dir, Path::new(""), Vec::new());
    let cluster = Driven::of(driver, &run, &access).await?;
    let nodes_of = |is_wanted: fn(&str) -> bool| {
        let leases = open.iter().filter(|lease| is_wanted(&lease.kind));
        Vec::from_iter(leases.flat_map(|lease| lease.nodes.clone()))
    };
    let started = nodes_of(|kind| kind == STARTED_KIND);
    // Links first: an isolated broker may never finish starting.
    if let Some(firewall) = cluster.firewall() {
        for node in nodes_of(|kind| kind == FaultKind::Partition.name()) {
            firewall.heal(node).await?;
        }
    }
    let mut hit = nodes_of(|kind| kind != STARTED_KIND);
    hit.sort_unstable();
    hit.dedup();
    hit.retain(|node| !started.contains(node));
    // All at once: a broker may not respond until a quorum of the others is up.
    let restored = join_all(hit.iter().map(|node| cluster.restore(*node))).await;
    for (node, restored) in hit.into_iter().zip(restored) {
        restored?;
        let what = if cluster.is_service(node) {
            "service"
        } else {
            "broker"
        };
        healed.removed.push(format!("a fault on {what} {}", node.0));
    }
    if open.iter().any(|it| it.kind == FaultKind::AddBroker.name()) {
        cluster.change(ClusterChange::DecommissionBroker).await?;
        healed
            .removed
            .push("the broker that a fault had added".to_owned());
    }
    cluster.end(&started).await?;
    for node in started {
        healed
            .removed
            .push(format!("broker {}, which that run had started", node.0));
    }
    Ok(())
}

fn read(path: &Path) -> Result<Json, String> {
    let text = std::fs::read_to_string(path).map_err(|error| error.to_string())?;
    serde_json::from_str(&text).map_err(|error| error.to_string())
}

fn restored(stored: &Json) -> Result<(Arc<dyn Driver>, Access), String> {
    let source: Source = serde_json::from_value(stored["client"].clone()).unwrap_or_default();
    let access = source.read().map_err(|error| error.0)?;
    match stored["driver"].as_str() {
        Some("compose") => Ok((Arc::new(ComposeDriver::restored(stored)?), access)),
        Some("file") => Ok((Arc::new(FileDriver::restored(stored)?), access)),
        other => Err(format!("there is no driver {other:?}")),
    }
}
