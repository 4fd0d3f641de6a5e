//! Starts a container again if it exits soon after the harness has started it.
//!
//! A correct broker may do so: Apache Kafka exits while ZooKeeper still has the session of its
//! previous process. In production a supervisor would start it again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use nemesis_core::cluster::ProcessCommand;
use nemesis_core::{DiskOrder, NodeId};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::agents::Agents;
use super::containers;
use crate::runtime::docker::engine;
use crate::runtime::lock;

/// A later exit is not a failure to start.
const WINDOW: Duration = Duration::from_secs(60);
/// With [`RESTARTS_MAX`], this outlasts ZooKeeper's default session timeout of 18 s.
const INTERVAL: Duration = Duration::from_secs(4);
const RESTARTS_MAX: u32 = 6;

/// The containers that have been started lately.
#[derive(Default)]
pub struct Restarts {
    /// When each was started. It is held during a restart, so that no kill can overlap one.
    watched: Mutex<BTreeMap<NodeId, Instant>>,
    /// The number of restarts, by container.
    counts: std::sync::Mutex<BTreeMap<String, u32>>,
}

impl Restarts {
    /// Watches a container that has just been started.
    pub async fn watch(self: &Arc<Self>, node: NodeId, name: &str, agents: Option<Arc<Agents>>) {
        let since = Instant::now();
        self.watched.lock().await.insert(node, since);
        let (this, name) = (self.clone(), name.to_owned());
        tokio::spawn(async move {
            let mut restarts = 0;
            while restarts < RESTARTS_MAX && since.elapsed() < WINDOW {
                sleep(INTERVAL).await;
                let watched = this.watched.lock().await;
                if watched.get(&node) != Some(&since) {
                    return;
                }
                // After an error the node stays down, which healing reports.
                if restart(node, &name, agents.as_deref()).await == Ok(true) {
                    restarts += 1;
                    *lock(&this.counts).entry(name.clone()).or_default() += 1;
                }
            }
        });
    }

    /// Leaves a node down from now on, because a fault may stop it.
    pub async fn forget(&self, node: NodeId) {
        self.watched.lock().await.remove(&node);
    }

    pub async fn forget_all(&self) {
        self.watched.lock().await.clear();
    }

    /// Notes for the verdict.
    pub fn notes(&self) -> Vec<String> {
        let note = |(name, count): (&String, &u32)| {
            format!(
                "Container {name} exited soon after a start, and was started again (restarts: \
                 {count}); its log says why."
            )
        };
        lock(&self.counts).iter().map(note).collect()
    }
}

/// Whether a broker may exit because of this order.
pub fn may_stop_broker(order: &DiskOrder) -> bool {
    !matches!(
        order,
        DiskOrder::Slow(_)
            | DiskOrder::Full(false)
            | DiskOrder::FailSync(false)
            | DiskOrder::FailReads(false)
    )
}

/// Starts a container if it has exited and no restart policy starts it. Returns whether it did.
async fn restart(node: NodeId, name: &str, agents: Option<&Agents>) -> Result<bool, String> {
    let docker = engine::connect().await?;
    let found = containers::inspect(&docker, name).await?;
    let state = found.state.unwrap_or_default();
    if state.running != Some(false) || state.restarting == Some(true) {
        return Ok(false);
    }
    match agents {
        Some(agents) => agents.start(node, name).await?,
        None => containers::act(&docker, name, ProcessCommand::Start).await?,
    }
    Ok(true)
}
