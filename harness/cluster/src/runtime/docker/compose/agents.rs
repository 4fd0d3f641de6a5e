//! Keeps an agent on every node of a project, across kills and restarts of its containers.
//!
//! A container loses its network namespace and its addresses when it stops. So a *stand-in* takes
//! its place on its networks until it starts again: peers are refused, as after any crash, and
//! faults can still be measured. Each new agent gets the rules that are in effect, and if a node's
//! addresses have changed, so do its peers.
//!
//! Docker hands out the lowest free address. Stand-ins therefore start one at a time, in the order
//! of the addresses, and a container normally gets its own back.
//!
//! A container that the harness starts is paused until its rules are back. One that its restart
//! policy starts runs without them until the next poll notices it.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bollard::models::{ContainerInspectResponse, EndpointSettings};
use futures_util::future::{join_all, try_join_all};
use nemesis_core::NodeId;
use nemesis_core::agent::counters::ProcessCounters;
use nemesis_core::agent::{AgentCommand, AgentReply};
use tokio::sync::Mutex;

use super::containers::{self, inspect};
use crate::runtime::docker::launcher::{Launcher, Network, Sidecar};
use crate::runtime::docker::signals;
use crate::runtime::driver::addresses::AddressBook;
use crate::runtime::lock;
use crate::runtime::rules::Rules;

/// How often to look for containers that have exited or restarted by themselves.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// A container may exit while its agent starts.
const ATTEMPTS: usize = 3;

struct Node {
    id: NodeId,
    container: String,
    /// The address by which faults know it.
    address: Ipv4Addr,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    agent: Option<Sidecar>,
    /// When the container that the agent joined was started; `None` for a stand-in.
    started_at: Option<String>,
}

/// The agents of one run. None starts before the first command.
pub struct Agents {
    launcher: Launcher,
    /// Sorted by address.
    nodes: Vec<Node>,
    pub rules: Rules,
    book: std::sync::Mutex<AddressBook>,
    /// Held while an agent is replaced, and taken before any node's state. True after the run.
    closed: Mutex<bool>,
    in_use: AtomicBool,
}

impl Agents {
    /// `nodes`: each node's container and fixed address.
    pub fn new(
        launcher: Launcher,
        nodes: Vec<(NodeId, String, Ipv4Addr)>,
        rules: Rules,
    ) -> Arc<Self> {
        let node = |(id, container, address)| Node {
            id,
            container,
            address,
            state: Mutex::default(),
        };
        let mut nodes = Vec::from_iter(nodes.into_iter().map(node));
        nodes.sort_by_key(|node| node.address);
        Arc::new(Self {
            launcher,
            nodes,
            rules,
            book: std::sync::Mutex::default(),
            closed: Mutex::default(),
            in_use: AtomicBool::new(false),
        })
    }

    /// Starts the agents that are missing.
    pub async fn attach(self: &Arc<Self>) -> Result<(), String> {
        if !self.in_use.swap(true, Ordering::Relaxed) {
            tokio::spawn(watch(Arc::downgrade(self)));
        }
        let all = self.nodes.iter().map(|node| self.refresh(node));
        try_join_all(all).await.map(drop)
    }

    fn node(&self, id: NodeId) -> Result<&Node, String> {
        let found = self.nodes.iter().find(|node| node.id == id);
        found.ok_or(format!("{id:#} has no network of its own"))
    }

    /// Runs a command on a node.
    pub async fn execute(
        self: &Arc<Self>,
        id: NodeId,
        request: &AgentCommand,
    ) -> Result<AgentReply, String> {
        let node = self.node(id)?;
        let mut attempts = 0;
        loop {
            // A probe needs something at the other end. A power loss must not wait for that.
            let is_probe = matches!(request, AgentCommand::Probe(_) | AgentCommand::Flood(_));
            match is_probe || !self.in_use.load(Ordering::Relaxed) {
                true => self.attach().await?,
                false => self.refresh(node).await?,
            }
            let state = node.state.lock().await;
            let name = state.agent.as_ref().map(|agent| agent.name.clone());
            let name = name.ok_or(format!("container {} keeps restarting", node.container))?;
            // Only commands that change rules must not overlap the replacement of the agent.
            let held = (!is_probe).then_some(state);
            let response = self.send(node, &name, request).await;
            drop(held);
            attempts += 1;
            if response.is_ok() || attempts == ATTEMPTS {
                return response;
            }
            // The agent has been replaced meanwhile, or has died.
            let mut state = node.state.lock().await;
            if let Some(agent) = state.agent.take_if(|agent| agent.name == name) {
                self.launcher.remove(agent).await?;
            }
        }
    }

    async fn send(
        &self,
        node: &Node,
        agent: &str,
        request: &AgentCommand,
    ) -> Result<AgentReply, String> {
        let book = lock(&self.book).clone();
        let execute = async |command| self.launcher.execute(agent, &command).await;
        book.send(node.address, request, execute).await
    }

    /// Reads the counters of the processes that listen on a port of a node.
    pub async fn counters(&self, id: NodeId, port: u16) -> Result<ProcessCounters, String> {
        let container = &self.node(id)?.container;
        self.launcher.counters(container, port).await
    }

    /// Starts a node's container with `start`. It is then frozen until the rules in effect apply.
    pub async fn start(
        &self,
        id: NodeId,
        container: &str,
        start: impl Future<Output = Result<(), String>>,
    ) -> Result<(), String> {
        let docker = &self.launcher.docker;
        let (Ok(node), true) = (self.node(id), self.in_use.load(Ordering::Relaxed)) else {
            return start.await;
        };
        let closed = self.closed.lock().await;
        if *closed || started_at(&inspect(docker, container).await?).is_some() {
            return start.await;
        }
        self.replace_below(node).await?;
        let has_rules = !self.rules.is_empty();
        if let Some(stand_in) = node.state.lock().await.agent.take() {
            self.launcher.remove(stand_in).await?;
        }
        start.await?;
        let is_frozen = has_rules && docker.pause_container(container).await.is_ok();
        let replaced = self.replace(node).await;
        if is_frozen {
            // This fails only if it has exited, which its state will show.
            let _ = signals::resume(docker, container).await;
        }
        replaced
    }

    /// Replaces a node's agent if its container has stopped or restarted.
    async fn refresh(&self, node: &Node) -> Result<(), String> {
        let found = inspect(&self.launcher.docker, &node.container).await?;
        if is_current(&*node.state.lock().await, &found) {
            return Ok(());
        }
        let closed = self.closed.lock().await;
        if *closed {
            return Err("the run has ended".to_owned());
        }
        self.replace_below(node).await?;
        self.replace(node).await
    }

    /// Fills the free addresses below a node's.
    async fn replace_below(&self, node: &Node) -> Result<(), String> {
        for lower in self.nodes.iter().take_while(|it| it.id != node.id) {
            self.replace(lower).await?;
        }
        Ok(())
    }

    /// [`Self::refresh`] for a caller that holds `closed`.
    async fn replace(&self, node: &Node) -> Result<(), String> {
        let addresses = || lock(&self.book).0.get(&node.address).cloned();
        let before = addresses();
        let mut replaced = self.try_replace(node).await;
        for _ in 1..ATTEMPTS {
            if replaced.is_err() {
                replaced = self.try_replace(node).await;
            }
        }
        replaced.map_err(|why| format!("container {}: {why}", node.container))?;
        if addresses() != before {
            for peer in self.nodes.iter().filter(|peer| peer.id != node.id) {
                let mut state = peer.state.lock().await;
                // Its next agent gets the rules instead.
                if self.restore_rules(peer, &state).await.is_err()
                    && let Some(agent) = state.agent.take()
                {
                    self.launcher.remove(agent).await?;
                }
            }
        }
        Ok(())
    }

    async fn try_replace(&self, node: &Node) -> Result<(), String> {
        let (launcher, docker) = (&self.launcher, &self.launcher.docker);
        let mut state = node.state.lock().await;
        let found = inspect(docker, &node.container).await?;
        if is_current(&state, &found) {
            return Ok(());
        }
        if let Some(old) = state.agent.take() {
            launcher.remove(old).await?;
        }
        state.started_at = started_at(&found);
        let (agent, owner) = if state.started_at.is_some() {
            (launcher.attach(Network::Of(&node.container)).await?, found)
        } else {
            let like = |(network, end): (String, EndpointSettings)| {
                let fixed = EndpointSettings {
                    ipam_config: end.ipam_config,
                    ..EndpointSettings::default()
                };
                (network, fixed)
            };
            let networks = endpoints(found).into_iter().map(like).collect();
            let stand_in = launcher.attach(Network::Own(&networks)).await?;
            let found = inspect(docker, &stand_in.name).await?;
            (stand_in, found)
        };
        let addresses = containers::addresses_of(&endpoints(owner));
        lock(&self.book).0.insert(node.address, addresses);
        state.agent = Some(agent);
        let restored = self.restore_rules(node, &state).await;
        if let Some(agent) = state.agent.take_if(|_| restored.is_err()) {
            launcher.remove(agent).await?;
        }
        restored
    }

    async fn restore_rules(&self, node: &Node, state: &State) -> Result<(), String> {
        let Some(agent) = &state.agent else {
            return Ok(());
        };
        for command in &self.rules.to_restore(node.id) {
            let response = self.send(node, &agent.name, command).await?;
            // The proxy refuses a port that does not respond, as that of a stopped broker.
            if !matches!(command, AgentCommand::Intercept(_)) {
                response.error.map_or(Ok(()), Err)?;
            }
        }
        Ok(())
    }

    /// Removes all rules and agents.
    pub async fn close(&self) -> Result<(), String> {
        *self.closed.lock().await = true;
        if !self.in_use.load(Ordering::Relaxed) {
            return Ok(());
        }
        let each = self.nodes.iter().map(|node| async move {
            let closed = self.close_one(node).await;
            closed.map_err(|why| format!("healing {}: {why}", node.container))
        });
        join_all(each).await.into_iter().collect()
    }

    async fn close_one(&self, node: &Node) -> Result<(), String> {
        let launcher = &self.launcher;
        let agent = node.state.lock().await.agent.take();
        if let Some(agent) = agent {
            let heal = AgentCommand::Heal { tag: None };
            let healed = launcher.execute(&agent.name, &heal).await;
            let removed = launcher.remove(agent).await;
            if healed.is_ok_and(|response| response.error.is_none()) {
                return removed;
            }
        }
        // An agent that was removed by force leaves its rules. A new one removes them.
        let found = inspect(&launcher.docker, &node.container).await?;
        let is_restarting = found.state.iter().any(|it| it.restarting == Some(true));
        if is_restarting || started_at(&found).is_none() {
            return Ok(());
        }
        let agent = launcher.attach(Network::Of(&node.container)).await?;
        launcher.remove(agent).await
    }
}

async fn watch(agents: Weak<Agents>) {
    loop {
        tokio::time::sleep(WATCH_INTERVAL).await;
        let Some(agents) = agents.upgrade() else {
            return;
        };
        if *agents.closed.lock().await {
            return;
        }
        // The next command reports a failure that persists.
        let _ = join_all(agents.nodes.iter().map(|node| agents.refresh(node))).await;
    }
}

fn started_at(found: &ContainerInspectResponse) -> Option<String> {
    let state = found.state.as_ref()?;
    let is_running = state.running == Some(true);
    state.started_at.clone().filter(|_| is_running)
}

/// A container that its restart policy is about to start needs its address, so it gets no stand-in.
fn is_current(state: &State, found: &ContainerInspectResponse) -> bool {
    let is_restarting = found.state.iter().any(|it| it.restarting == Some(true));
    is_restarting || (state.agent.is_some() && state.started_at == started_at(found))
}

fn endpoints(found: ContainerInspectResponse) -> BTreeMap<String, EndpointSettings> {
    let networks = found.network_settings.and_then(|it| it.networks);
    networks.into_iter().flatten().collect()
}
