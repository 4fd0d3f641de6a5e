//! The [`Host`] of an external cluster: its driver acts, and the effect is then observed.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use nemesis_core::agent::counters::ProcessCounters;
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::cluster::ProcessCommand;
use nemesis_core::{Cluster, ClusterChange, ClusterError, Firewall, Listener, NodeId, NodeState};
use tokio::time::{Instant, sleep};

use super::{Driven, EFFECT_TIMEOUT, POLL, command_failed};
use crate::runtime::host::{DiskFault, Host, NodeSignal};
use crate::runtime::plan::Node;
use crate::runtime::{RuntimeError, RuntimeKind, data, lock, refused};

impl Driven {
    async fn freeze(&self, node: NodeId) -> Result<(), ClusterError> {
        if matches!(self.state(node).await?, NodeState::Stopped { .. }) {
            self.platform
                .found_down
                .fetch_or(!self.is_service(node), Ordering::Relaxed);
            let why = "it is down".to_owned();
            return Err(command_failed(ProcessCommand::Pause, node, why));
        }
        self.act(node, ProcessCommand::Pause).await?;
        self.until(node, ProcessCommand::Pause, |state| {
            state == NodeState::Paused
        })
        .await
    }
}

#[async_trait]
impl Host for Driven {
    const KIND: RuntimeKind = RuntimeKind::External;

    fn locate(&self, node: &Node) -> Node {
        let mut located = *node;
        if let Some(network) = self.platform.driver.network(node.id) {
            located = Node::at(node.id, network.address, network.ports);
        }
        if let Ok(broker) = self.broker(node.id) {
            let advertised = broker.at();
            located.client = SocketAddr::V4(advertised);
            if located.ports.is_none() {
                located.ip = *advertised.ip();
            }
        }
        located
    }

    /// [`Host::start_process`] also resumes a paused broker.
    async fn has_process(&self, _node: NodeId) -> Result<bool, ClusterError> {
        Ok(false)
    }

    async fn start_process(&self, node: NodeId) -> Result<(), ClusterError> {
        match self.state(node).await? {
            NodeState::Running => return Ok(()),
            // A second broker on the same data would be worse than a paused one.
            NodeState::Paused if self.platform.driver.has(ProcessCommand::Resume) => {
                return self.resume(node).await;
            }
            NodeState::Paused | NodeState::Stopped { .. } => {
                self.act(node, ProcessCommand::Start).await?
            }
        }
        // A starting broker looks like a stopped one. Wait until it accepts connections, so that
        // it is not started twice.
        let deadline = Instant::now() + EFFECT_TIMEOUT;
        while matches!(self.state(node).await?, NodeState::Stopped { .. })
            && Instant::now() < deadline
        {
            sleep(POLL).await;
        }
        Ok(())
    }

    async fn signal(&self, node: NodeId, signal: NodeSignal) -> Result<(), ClusterError> {
        match signal {
            NodeSignal::Kill => self.take_down(node, ProcessCommand::Kill).await,
            NodeSignal::Terminate(_) => self.take_down(node, ProcessCommand::Stop).await,
            NodeSignal::Pause => self.freeze(node).await,
            NodeSignal::Resume => self.act(node, ProcessCommand::Resume).await,
        }
    }

    async fn process_state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        self.state_after(node, Duration::ZERO).await
    }

    async fn run_agent(
        &self,
        node: NodeId,
        request: &AgentCommand,
    ) -> Result<AgentReply, ClusterError> {
        self.ask_agent(node, request).await
    }

    async fn connect(
        &self,
        node: &Node,
        listener: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        let (node, begin) = (node.id, Instant::now());
        if self.is_service(node) {
            let running = self.state(node).await? == NodeState::Running;
            return Ok(running.then(|| begin.elapsed()));
        }
        if listener != Listener::Client {
            let why = "clients reach only the client port";
            return Err(refused(format!("probing the {listener} port"), node, why));
        }
        let probe = self.probe(self.broker(node)?, limit).await;
        Ok(probe.answer_us.map(|_| begin.elapsed()))
    }

    async fn apply_change(&self, change: ClusterChange) -> Result<(), ClusterError> {
        let broker = match change {
            ClusterChange::Upgrade(node) | ClusterChange::Downgrade(node) => {
                Some(self.broker(node)?)
            }
            _ => None,
        };
        let (entry, logs) = (broker.map(|it| &it.entry), self.logs());
        let node = broker.unwrap_or(&self.platform.brokers[0]).node;
        let done = self.platform.driver.change(change, entry, &logs).await;
        done.map_err(|why| refused(format!("`{}`", change.name()), node, why))
    }

    async fn outage_end(&self, node: NodeId) {
        self.platform.driver.until_outage_ends(node).await;
    }

    async fn expect(&self, node: NodeId, fault: DiskFault) {
        self.platform.driver.expect(node, fault).await;
    }

    fn own_firewall(&self) -> Option<&dyn Firewall> {
        self.platform.firewall.as_deref()
    }

    async fn failed_agents(&self) -> Vec<String> {
        self.silent_agents().await
    }

    async fn counters(
        &self,
        node: NodeId,
        port: u16,
    ) -> Result<Option<ProcessCounters>, ClusterError> {
        let counters = self.platform.driver.process_counters(node, port).await;
        counters.map_err(|why| refused("reading counters", node, why))
    }

    async fn release(&self, node: NodeId) -> Result<Option<String>, ClusterError> {
        let entry = &self.broker(node)?.entry;
        let release = self.platform.driver.running_release(entry).await;
        release.map_err(|why| refused("reading the release", node, why))
    }

    fn addresses_of_clients(&self) -> Vec<Ipv4Addr> {
        self.platform.driver.client_addresses()
    }

    /// The directories on a disk are mounted into the broker's container, so they must stay.
    async fn replace_data(&self, node: NodeId) -> Result<u64, ClusterError> {
        let what = "replacing the disk";
        let Some(disk) = self.disks.0.get(&node).cloned() else {
            let why = "the harness does not own this cluster's disks";
            return Err(refused(what, node, why));
        };
        let empty = move || {
            let dirs = std::fs::read_dir(disk.at())?;
            dirs.map(|dir| data::empty(&dir?.path())).sum()
        };
        let emptied = tokio::task::spawn_blocking(empty).await;
        let emptied: std::io::Result<u64> = emptied.unwrap_or_else(|error| Err(error.into()));
        emptied.map_err(|why| refused(what, node, why))
    }

    async fn copy_out(&self, node: NodeId, _to: &Path) -> Result<(), ClusterError> {
        let why = "the harness has no access to an external cluster's data";
        Err(refused("copying the data directory", node, why))
    }

    fn mark_as_kept(&self) -> Result<(), RuntimeError> {
        lock(&self.platform.started).clear();
        Ok(())
    }

    async fn remove_nodes(&self) -> Result<(), RuntimeError> {
        let started = std::mem::take(&mut *lock(&self.platform.started));
        if self.platform.driver.is_disposable() {
            return self.tear_down().await;
        }
        self.remove_rules().await;
        let ended = self.end(&started).await;
        ended.and(self.tear_down().await)
    }
}
