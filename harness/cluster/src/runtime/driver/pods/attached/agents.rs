//! Keeps agents in the current pod of each node, and the network faults in effect.
//!
//! A new pod has a new address and no rules. Its agent gets the node's rules, and the rules of the
//! other nodes get the address.

use std::sync::Arc;

use futures_util::future::{join_all, try_join_all};
use nemesis_core::NodeId;
use nemesis_core::agent::counters::{Listeners, ProcessCounters};
use nemesis_core::agent::{AgentCommand, AgentReply};
use tokio::time::{Instant, sleep};

use super::super::containers::Duty;
use super::super::objects::{Container, Pod};
use super::{Attached, Member, RETRY_BACKOFF, SCHEDULING_TIME, State};
use crate::runtime::driver::addresses::{AddressBook, Addresses};
use crate::runtime::driver::exec::session::Session;
use crate::runtime::{lock, probing};

/// A pod may end while its agent executes a command.
const ATTEMPTS: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AgentKind {
    Process,
    Network,
}

pub(super) struct Agent {
    pub session: Session,
    /// See [`Member::host_of`].
    pub host: String,
}

impl Member {
    /// The id of the container or pod that an agent ends with; `None` if none can run at present.
    fn host_of<'a>(&self, kind: AgentKind, pod: &'a Pod) -> Option<&'a str> {
        let is_scheduled = pod.spec.node_name.is_some() && !pod.is_ending();
        match kind {
            AgentKind::Process => pod.running(&self.node.container),
            AgentKind::Network => is_scheduled.then_some(&pod.metadata.uid),
        }
    }

    pub(super) fn current(&self, kind: AgentKind, state: &State) -> Option<Arc<Agent>> {
        let agent = state.agents.get(&kind)?;
        let is_current = self.host_of(kind, &state.pod) == Some(&agent.host)
            && state.pod.address().is_some()
            && !agent.session.has_ended();
        is_current.then(|| agent.clone())
    }

    pub(super) async fn agent(&self, kind: AgentKind) -> Result<Arc<Agent>, String> {
        self.until(SCHEDULING_TIME, |state| self.current(kind, state))
            .await
    }

    fn duty(&self, kind: AgentKind, pod: &Pod) -> Duty<'_> {
        let (container, user) = (&self.node.container, self.node.user);
        let ports = self.node.ports();
        let tested = [ports.client, ports.replication, ports.controller];
        let probed = pod.container(container).and_then(Container::liveness_port);
        let spared_port = probed.filter(|port| !tested.contains(port));
        match kind {
            AgentKind::Process => Duty::Process { container, user },
            AgentKind::Network => Duty::Network { spared_port },
        }
    }
}

impl Attached {
    pub(super) fn agent_kinds(&self) -> &'static [AgentKind] {
        match self.topology.has_network_agents {
            true => &[AgentKind::Network, AgentKind::Process],
            false => &[AgentKind::Process],
        }
    }

    /// It also returns if the server fails at its start, for which Kubernetes is not to blame.
    pub(super) async fn until_agents_run(&self, member: &Member) -> Result<(), String> {
        let is_settled = |state: &State| {
            let mut kinds = self.agent_kinds().iter();
            let has_agents = kinds.all(|kind| member.current(*kind, state).is_some());
            (has_agents || member.has_failed(state)).then_some(())
        };
        member.until(SCHEDULING_TIME, is_settled).await
    }

    pub(super) async fn keep_agent(self: Arc<Self>, index: usize, kind: AgentKind) {
        let member = &self.members[index];
        let mut backoff = RETRY_BACKOFF;
        loop {
            let host_of = |state: &State| member.host_of(kind, &state.pod).map(str::to_owned);
            let Ok(host) = member.until(SCHEDULING_TIME, host_of).await else {
                continue;
            };
            let is_gone = |state: &State| (host_of(state).as_ref() != Some(&host)).then_some(());
            let until_gone =
                async { while member.until(SCHEDULING_TIME, is_gone).await.is_err() {} };
            let serve = async {
                match self.start_agent(member, kind, &host).await {
                    Ok(agent) => {
                        backoff = RETRY_BACKOFF;
                        agent.session.ended().await;
                    }
                    Err(why) => {
                        tracing::debug!("no agent in pod {}: {why}", member.node.pod);
                        lock(&member.state).agent_error = Some(why);
                        // Each attempt may leave a container in the pod.
                        backoff = (backoff * 2).min(SCHEDULING_TIME / 10);
                    }
                }
                // If the container has ended, the watch will soon show it.
                sleep(backoff * 2).await;
            };
            tokio::select! {
                () = until_gone => {}
                () = serve => {}
            }
        }
    }

    async fn start_agent(
        &self,
        member: &Member,
        kind: AgentKind,
        host: &str,
    ) -> Result<Arc<Agent>, String> {
        let (pod, began) = (member.pod(), Instant::now());
        // With a shared process namespace, the previous agent outlives the container.
        lock(&member.state).agents.remove(&kind);
        let (session, _) = self
            .topology
            .launcher
            .start(&pod, member.duty(kind, &pod))
            .await?;
        let agent = Arc::new(Agent {
            session,
            host: host.to_owned(),
        });
        let _changing = member.changing_rules.lock().await;
        if kind == AgentKind::Network && self.apply_rules(member, &agent).await? > 0 {
            self.note(format!(
                "The network faults of pod {} ended with the pod or its agent, and were applied \
                 again within {:.1} s.",
                pod.name(),
                began.elapsed().as_secs_f64()
            ));
        }
        let mut state = lock(&member.state);
        state.agents.insert(kind, agent.clone());
        state.agent_error = None;
        Ok(agent)
    }

    pub(super) async fn follow_addresses(self: Arc<Self>) {
        loop {
            self.has_new_address.notified().await;
            join_all(self.members.iter().map(|member| self.renew_rules(member))).await;
        }
    }

    async fn renew_rules(&self, member: &Member) {
        let _changing = member.changing_rules.lock().await;
        let agent = member.current(AgentKind::Network, &lock(&member.state));
        if let Some(agent) = agent
            && self.apply_rules(member, &agent).await.is_err()
        {
            // Its successor gets the rules.
            agent.session.close().await;
        }
    }

    /// Applies a node's faults with the current addresses, and returns how many it has applied.
    async fn apply_rules(&self, member: &Member, agent: &Agent) -> Result<usize, String> {
        let mut applied = 0;
        for command in self.rules.to_restore(member.node.id) {
            // A proxy needs a broker that responds, and keeps the senders that it began with.
            if matches!(command, AgentCommand::Intercept(_)) {
                self.note(format!(
                    "A fault of the requests to pod {} has ended for the pod that was replaced.",
                    member.node.pod
                ));
                continue;
            }
            let reply = self.send(member, agent, &command).await?;
            reply.error.map_or(Ok(()), Err)?;
            applied += 1;
        }
        Ok(applied)
    }

    async fn send(
        &self,
        member: &Member,
        agent: &Agent,
        request: &AgentCommand,
    ) -> Result<AgentReply, String> {
        let entry = |member: &Member| {
            let current = lock(&member.state).address.unwrap_or(member.node.address);
            (
                member.node.address,
                Addresses::from([(String::new(), current)]),
            )
        };
        let book = AddressBook(self.members.iter().map(entry).collect());
        let execute = async |command| agent.session.send(&command).await;
        book.send(member.node.address, request, execute).await
    }

    /// Reads the counters of the processes that listen on a port of a node.
    pub async fn counters(&self, id: NodeId, port: u16) -> Result<ProcessCounters, String> {
        let member = self.member(id)?;
        let agent = member.current(AgentKind::Process, &lock(&member.state));
        let agent = agent.ok_or("its container has no agent at present")?;
        let request = AgentCommand::ProcessCounters(Listeners::new(port));
        agent.session.send(&request).await?.report()
    }

    /// Executes a request on a node. A measurement waits until the nodes at both ends have pods.
    pub async fn execute(&self, id: NodeId, request: &AgentCommand) -> Result<AgentReply, String> {
        let (member, kind) = (self.member(id)?, self.agent_kinds()[0]);
        let destinations = match request {
            AgentCommand::Probe(probe) => probe.to.clone(),
            AgentCommand::Flood(flood) => vec![flood.to],
            _ => Vec::new(),
        };
        if kind == AgentKind::Process && self.is_down(id) {
            // The node's only agent has ended with its container, and so have its listeners.
            let probes = destinations.into_iter().map(probing::refused).collect();
            return Ok(AgentReply::probed(probes));
        }
        let is_destination =
            |peer: &&Member| destinations.iter().any(|to| *to.ip() == peer.node.address);
        let mut involved = vec![member];
        involved.extend(self.members.iter().filter(is_destination));
        for _ in 0..ATTEMPTS {
            let agents = try_join_all(involved.iter().map(|member| member.agent(kind))).await?;
            let changing = member.changing_rules.lock().await;
            let _changing = destinations.is_empty().then_some(changing);
            let reply = self.send(member, &agents[0], request).await;
            let are_unchanged = involved.iter().zip(&agents).all(|(member, before)| {
                let now = member.current(kind, &lock(&member.state));
                now.is_some_and(|now| Arc::ptr_eq(&now, before))
            });
            if are_unchanged {
                return reply;
            }
        }
        Err(format!("the agent of pod {} keeps ending", member.node.pod))
    }
}
