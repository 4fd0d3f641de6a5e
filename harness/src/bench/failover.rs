//! Measures how long writes stall when a leader is killed, which may also be the controller.
//!
//! One producer sends a message every few milliseconds (acks=all) to one partition, whose leader is
//! killed. The longest gap between two acknowledgements is the outage as a client sees it,
//! including its own failure detection and retries.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, bail};
use nemesis_core::{NodeId, Roles as _};
use serde::Serialize;
use tokio::time::Instant;

use super::cluster::BenchCluster;
use harness_base::threads::on_thread;
use harness_run::roles::MetadataRoles;
use harness_workload::clients::{Acks, BatchProducer, Outgoing};

/// Enough partitions that the controller leads some, but not all.
const PARTITIONS: i32 = 12;
const PERIOD: Duration = Duration::from_millis(2);
const BEFORE: Duration = Duration::from_secs(2);
/// The outage that is reported if the cluster does not recover.
const AFTER: Duration = Duration::from_secs(20);
/// The least time that one measurement takes.
pub const TAKES: Duration = Duration::from_secs(BEFORE.as_secs() + AFTER.as_secs() / 2);
const AGAIN: Duration = Duration::from_millis(50);

/// The result of killing one leader.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Failover {
    pub controller_too: bool,
    pub node: u32,
    /// The longest gap between two acknowledgements.
    pub unavailable_ms: f64,
    pub recovered: bool,
}

/// Kills `deaths` leaders that are not the controller, and as many that are.
pub async fn all(bed: &BenchCluster, deaths: u32) -> anyhow::Result<Vec<Failover>> {
    let mut failovers = Vec::new();
    for controller_too in [false, true] {
        for _ in 0..deaths {
            let failover = one(bed, controller_too).await?;
            to_stderr!(
                "failover after killing a leader{}: {:.0} ms",
                if controller_too {
                    " that is also the controller"
                } else {
                    ""
                },
                failover.unavailable_ms
            );
            failovers.push(failover);
        }
    }
    Ok(failovers)
}

async fn one(bed: &BenchCluster, controller_too: bool) -> anyhow::Result<Failover> {
    let runtime = bed
        .testbed
        .runtime
        .clone()
        .context("brokers of an external cluster are never killed")?;
    let topic = bed.topic(PARTITIONS).await?;
    let roles = MetadataRoles::new(bed.testbed.brokers.clone(), Arc::from(topic.as_str()));
    let (partition, node) = chosen(&roles, controller_too).await?;
    let settings = bed.settings(Acks::All);
    let stop = Arc::new(AtomicBool::new(false));
    let (stopped, to) = (stop.clone(), topic.clone());
    let producing = tokio::spawn(on_thread("failover", move || {
        acknowledgements(&settings, &to, partition, &stopped)
    }));
    tokio::time::sleep(BEFORE).await;
    let killed = Instant::now();
    runtime.kill(node).await?;
    tokio::time::sleep(AFTER / 2).await;
    runtime.start(node).await?;
    stop.store(true, Ordering::Relaxed);
    let times = producing.await.context("the producer's task")??;
    bed.whole(&topic, PARTITIONS).await?;
    let recovered = times.iter().any(|at| *at > killed + AGAIN * 4);
    let gaps = times.windows(2).map(|pair| pair[1] - pair[0]);
    let worst = match recovered {
        true => gaps.max().unwrap_or(AFTER),
        false => AFTER,
    };
    Ok(Failover {
        controller_too,
        node: node.0,
        unavailable_ms: worst.as_secs_f64() * 1e3,
        recovered,
    })
}

/// Finds a partition, and its leader, that is the controller if and only if `controller_too`.
async fn chosen(roles: &MetadataRoles, controller_too: bool) -> anyhow::Result<(i32, NodeId)> {
    let deadline = Instant::now() + AFTER;
    loop {
        let controller = roles.controller().await;
        for partition in 0..PARTITIONS {
            let leader = roles.leader(partition.unsigned_abs()).await;
            if let (Some(leader), Some(controller)) = (leader, controller)
                && (leader.node == controller) == controller_too
            {
                return Ok((partition, leader.node));
            }
        }
        if Instant::now() > deadline {
            bail!("no leader to kill: controller {controller:?}");
        }
        tokio::time::sleep(AGAIN).await;
    }
}

/// Sends one message at a time, and returns the time of each acknowledgement.
fn acknowledgements(
    settings: &harness_workload::clients::ClientSettings,
    topic: &str,
    partition: i32,
    stop: &AtomicBool,
) -> anyhow::Result<Vec<Instant>> {
    let mut producer = BatchProducer::new(settings)?;
    let mut times = Vec::new();
    let mut value = 0;
    while !stop.load(Ordering::Relaxed) {
        let message = Outgoing {
            partition,
            value,
            bytes: 100,
        };
        let give_up = || stop.load(Ordering::Relaxed);
        let outcome = producer.send_batch(topic, 0, &[message], &give_up);
        times.extend(outcome.heard.into_iter().flatten());
        value += 1;
        std::thread::sleep(PERIOD);
    }
    Ok(times)
}
