//! Starts a container again if it exits soon after the harness has started it.
//!
//! A correct broker may do so while it lacks a service, or while ZooKeeper still has the session of
//! its previous process. In production a supervisor would start it again. Any other exit of a
//! broker is reported, so that the restart does not hide a crash in its recovery.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use nemesis_core::cluster::ProcessCommand;
use nemesis_core::{DiskOrder, NodeId, NodeState};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::agents::Agents;
use super::containers;
use crate::runtime::docker::engine;
use crate::runtime::driver::NodeEvent;
use crate::runtime::lock;

/// A later exit is not a failure to start.
const WINDOW: Duration = Duration::from_secs(60);
/// With [`RESTARTS_MAX`], this outlasts ZooKeeper's default session timeout of 18 s.
const INTERVAL: Duration = Duration::from_secs(4);
const RESTARTS_MAX: u32 = 6;
/// Apache Kafka logs this when its id is still registered in ZooKeeper.
const OLD_SESSION: &str = "NodeExistsException";
/// Enough for Apache Kafka's shutdown, and too few to reach back over its start.
const LOG_LINES: &str = "200";
/// Enough if a restart policy has started it again meanwhile.
const LOG_LINES_WITH_START: &str = "2000";

/// A container that has just been started.
pub struct Started {
    pub node: NodeId,
    pub container: String,
    /// The containers of the project's services.
    pub services: BTreeMap<NodeId, String>,
    pub agents: Option<Arc<Agents>>,
}

/// The containers that have been started lately.
#[derive(Default)]
pub struct Restarts {
    /// When each was started. It is held during a restart, so that no kill can overlap one.
    watched: Mutex<BTreeMap<NodeId, Instant>>,
    of_run: std::sync::Mutex<OfRun>,
}

#[derive(Default)]
struct OfRun {
    /// The number of restarts, by container.
    counts: BTreeMap<String, u32>,
    /// The brokers whose disk may keep them from starting.
    excused: BTreeSet<NodeId>,
    /// What is said of the first crash of each broker.
    crashes: BTreeMap<NodeId, String>,
}

impl Restarts {
    pub fn begin_run(&self) {
        *lock(&self.of_run) = OfRun::default();
    }

    pub async fn watch(self: &Arc<Self>, started: Started) {
        let since = Instant::now();
        let mut by_policy = restarts_by_policy(&started.container).await;
        self.watched.lock().await.insert(started.node, since);
        let this = self.clone();
        tokio::spawn(async move {
            let mut restarts = 0;
            let mut has_lacked_service = this.lacks_service(&started).await;
            while restarts < RESTARTS_MAX && since.elapsed() < WINDOW {
                sleep(INTERVAL).await;
                let lacks_service = this.lacks_service(&started).await;
                has_lacked_service |= lacks_service;
                let watched = this.watched.lock().await;
                if watched.get(&started.node) != Some(&since) {
                    return;
                }
                // After an error the node stays down, which healing reports.
                if this
                    .restart(&started, has_lacked_service, &mut by_policy)
                    .await
                    == Ok(true)
                {
                    restarts += 1;
                    has_lacked_service = lacks_service;
                }
            }
        });
    }

    /// Whether a service is down, may still be starting, or may be cut off by a fault.
    async fn lacks_service(&self, started: &Started) -> bool {
        if started.services.is_empty() {
            return false;
        }
        let Ok(docker) = engine::connect().await else {
            return true;
        };
        for (node, name) in &started.services {
            let since = self.watched.lock().await.get(node).copied();
            let is_starting = since.is_some_and(|since| since.elapsed() < WINDOW);
            if is_starting || containers::state(&docker, name).await != Ok(NodeState::Running) {
                return true;
            }
        }
        match &started.agents {
            Some(agents) => !agents.rules.is_empty(),
            None => false,
        }
    }

    /// Starts a container if it has exited and no restart policy starts it. Returns whether it has
    /// exited. `by_policy` is the number of the policy's restarts that have been seen.
    async fn restart(
        &self,
        started: &Started,
        has_lacked_service: bool,
        by_policy: &mut Option<i64>,
    ) -> Result<bool, String> {
        let name = &started.container;
        let docker = engine::connect().await?;
        let found = containers::inspect(&docker, name).await?;
        let state = found.state.unwrap_or_default();
        let is_down = state.running == Some(false) && state.restarting != Some(true);
        let was_restarted = by_policy.is_some() && found.restart_count > *by_policy;
        *by_policy = found.restart_count;
        if !is_down && !was_restarted {
            return Ok(false);
        }
        let lines = if is_down {
            LOG_LINES
        } else {
            LOG_LINES_WITH_START
        };
        let log = containers::log(&docker, name, lines).await;
        let log = log.unwrap_or_default();
        self.record_exit(started, &String::from_utf8_lossy(&log), has_lacked_service);
        if !is_down {
            return Ok(true);
        }
        let start = containers::act(&docker, name, ProcessCommand::Start);
        match &started.agents {
            Some(agents) => agents.start(started.node, name, start).await?,
            None => start.await?,
        }
        Ok(true)
    }

    fn record_exit(&self, started: &Started, log: &str, has_lacked_service: bool) {
        let Started {
            node,
            container,
            services,
            ..
        } = started;
        let mut run = lock(&self.of_run);
        *run.counts.entry(container.clone()).or_default() += 1;
        let may_exit =
            has_lacked_service || log.contains(OLD_SESSION) || run.excused.contains(node);
        if !may_exit && !services.contains_key(node) {
            let what = format!("{node:#} exited soon after its start in container {container}");
            run.crashes.entry(*node).or_insert(what);
        }
    }

    /// The exits of brokers that nothing excuses, since the last call.
    pub(crate) fn take_crashes(&self) -> Vec<NodeEvent> {
        let crashes = std::mem::take(&mut lock(&self.of_run).crashes);
        let event = |(node, what)| NodeEvent::Exit { node, what };
        crashes.into_iter().map(event).collect()
    }

    /// Lets a broker fail to start for the rest of the run, because a fault has broken its disk.
    pub fn excuse(&self, node: NodeId) {
        lock(&self.of_run).excused.insert(node);
    }

    /// Leaves a node down from now on, because a fault may stop it.
    pub async fn forget(&self, node: NodeId) {
        self.watched.lock().await.remove(&node);
    }

    pub(crate) async fn forget_all(&self) {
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
        lock(&self.of_run).counts.iter().map(note).collect()
    }
}

async fn restarts_by_policy(name: &str) -> Option<i64> {
    let docker = engine::connect().await.ok()?;
    containers::inspect(&docker, name).await.ok()?.restart_count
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

/// Whether a broker may fail to start after this order. It must recover from a power loss.
pub fn may_prevent_start(order: &DiskOrder) -> bool {
    may_stop_broker(order) && !matches!(order, DiskOrder::LosePower { .. })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exit_after_a_start_is_a_crash_unless_something_explains_it() {
        let restarts = Restarts::default();
        let is_crash = |node, log, has_lacked_service| {
            let started = Started {
                node: NodeId(node),
                container: "kafka".to_owned(),
                services: [(NodeId(9001), "zookeeper".to_owned())].into(),
                agents: None,
            };
            restarts.record_exit(&started, log, has_lacked_service);
            !restarts.take_crashes().is_empty()
        };
        assert!(is_crash(1, "corrupt index", false));
        assert!(!is_crash(1, "KeeperException$NodeExistsException", false));
        assert!(!is_crash(1, "connection refused", true));
        assert!(!is_crash(9001, "", false));
        restarts.excuse(NodeId(1));
        assert!(!is_crash(1, "no space left", false));
        restarts.begin_run();
        assert!(is_crash(1, "no space left", false));
    }
}
