//! The pods of a cluster during a run. A watch follows each node from pod to pod, [`agents`] keeps
//! agents in them, and [`processes`] ends and restarts their servers.

mod agents;
mod processes;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use nemesis_core::NodeId;
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use self::agents::{Agent, AgentKind};
use self::processes::Outage;
use super::objects::{ContainerStatus, Pod, StateDetails};
use super::selection::{RETRY_BACKOFF, Selection};
use super::survey::{Node, Topology};
use crate::runtime::driver::NodeEvent;
use crate::runtime::lock;
use crate::runtime::rules::Rules;

/// The time that Kubernetes gets to bring a container back. It exceeds the longest back-off.
pub const SCHEDULING_TIME: Duration = Duration::from_secs(330);
const POLL_INTERVAL: Duration = Duration::from_millis(25);

struct Member {
    node: Node,
    state: Mutex<State>,
    /// Held while the node's rules change, so that a healed fault is never applied again.
    changing_rules: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    /// The latest pod, as last seen.
    pod: Pod,
    /// The latest address that a pod has had.
    address: Option<Ipv4Addr>,
    agents: BTreeMap<AgentKind, Arc<Agent>>,
    /// Why an agent could not be started, until one has been.
    agent_error: Option<String>,
    outage: Option<Outage>,
    /// The server of the current container has not responded yet.
    is_starting: bool,
    /// The container has ended without a fault, and may not be back yet.
    is_disturbed: bool,
    /// The uid of the pod that a rollout replaces, until its successor is ready.
    rolled_pod: Option<String>,
    /// The logs of containers that faults have ended.
    earlier_logs: Vec<u8>,
}

impl Member {
    fn pod(&self) -> Pod {
        lock(&self.state).pod.clone()
    }

    /// Whether its container has exited with an error, and the kubelet has not restarted it yet.
    fn has_failed(&self, state: &State) -> bool {
        let status = state.pod.status_of(&self.node.container);
        let status = status.filter(|status| status.state.running.is_none());
        let end = status.and_then(ContainerStatus::last_end);
        !state.pod.is_ending() && end.is_some_and(StateDetails::is_own_failure)
    }

    /// Waits until `found` returns something. The error says what the node is waiting for.
    async fn until<T>(
        &self,
        limit: Duration,
        found: impl Fn(&State) -> Option<T>,
    ) -> Result<T, String> {
        let deadline = Instant::now() + limit;
        while Instant::now() < deadline {
            if let Some(result) = found(&lock(&self.state)) {
                return Ok(result);
            }
            sleep(POLL_INTERVAL).await;
        }
        let state = lock(&self.state);
        let why = match &state.agent_error {
            Some(why) if state.pod.running(&self.node.container).is_some() => why.clone(),
            _ if state.pod.is_ready() => format!("pod {} is unchanged", self.node.pod),
            _ => state.pod.why_not_ready(),
        };
        Err(format!("after {} s, {why}", limit.as_secs()))
    }
}

/// A cluster whose pods are being watched.
pub struct Attached {
    topology: Topology,
    members: Vec<Member>,
    rules: Rules,
    began: Instant,
    has_new_address: Notify,
    /// Why the pods cannot be seen, while they cannot.
    watch_error: Mutex<Option<String>>,
    events: Mutex<Vec<NodeEvent>>,
    tasks: Mutex<JoinSet<()>>,
}

#[derive(Deserialize)]
struct WatchEvent {
    r#type: String,
    object: Pod,
}

impl Attached {
    /// Starts the watch and the agents, which run until [`Attached::close`].
    pub async fn to(topology: &Topology, rules: Rules) -> Result<Arc<Self>, String> {
        let member = |node: &Node| {
            let mut state = State::default();
            state.pod.metadata.name.clone_from(&node.pod);
            Member {
                node: node.clone(),
                state: Mutex::new(state),
                changing_rules: tokio::sync::Mutex::default(),
            }
        };
        let attached = Arc::new(Self {
            topology: topology.clone(),
            members: topology.nodes.iter().map(member).collect(),
            rules,
            began: Instant::now(),
            has_new_address: Notify::new(),
            watch_error: Mutex::default(),
            events: Mutex::default(),
            tasks: Mutex::default(),
        });
        for pod in attached.selection().pods().await? {
            attached.update(pod);
        }
        let mut tasks = JoinSet::new();
        tasks.spawn(attached.clone().watch());
        tasks.spawn(attached.clone().follow_addresses());
        for index in 0..attached.members.len() {
            for kind in attached.agent_kinds() {
                tasks.spawn(attached.clone().keep_agent(index, *kind));
            }
        }
        *lock(&attached.tasks) = tasks;
        Ok(attached)
    }

    /// Waits until every node has its agents, or has failed.
    pub async fn until_complete(&self) -> Result<(), String> {
        let each = self
            .members
            .iter()
            .map(|member| self.until_agents_run(member));
        try_join_all(each).await.map(drop)
    }

    /// Ends the agents' sessions, and with them all faults.
    pub async fn close(&self) {
        let mut tasks = std::mem::take(&mut *lock(&self.tasks));
        tasks.shutdown().await;
        let mut agents = Vec::new();
        for member in &self.members {
            agents.extend(std::mem::take(&mut lock(&member.state).agents).into_values());
        }
        join_all(agents.iter().map(|agent| agent.session.close())).await;
    }

    fn selection(&self) -> &Selection {
        &self.topology.launcher.selection
    }

    fn member(&self, id: NodeId) -> Result<&Member, String> {
        let member = self.members.iter().find(|member| member.node.id == id);
        member.ok_or(format!("{id:#} has no pod"))
    }

    fn note(&self, sentence: String) {
        notice!("{sentence}");
        lock(&self.events).push(NodeEvent::Note(sentence));
    }

    /// Waits for the nodes that have ended without a fault, so that the time which Kubernetes takes
    /// is not held against the brokers. Returns what has happened since the last call.
    pub async fn settle(&self) -> Vec<NodeEvent> {
        for member in &self.members {
            let is_disturbed = std::mem::take(&mut lock(&member.state).is_disturbed);
            if is_disturbed
                && !harness_base::interrupt::is_interrupted()
                && let Err(why) = self.revive(member).await
            {
                lock(&self.events).push(NodeEvent::TestbedFailure(why));
            }
        }
        let mut events = std::mem::take(&mut *lock(&self.events));
        events.extend(
            lock(&self.watch_error)
                .clone()
                .map(NodeEvent::TestbedFailure),
        );
        events
    }

    async fn watch(self: Arc<Self>) {
        loop {
            // The API server ends each watch after a while. A list shows whether it still responds.
            self.watch_once().await;
            let listed = self.selection().pods().await;
            *lock(&self.watch_error) = listed.as_ref().err().cloned();
            listed
                .into_iter()
                .flatten()
                .for_each(|pod| self.update(pod));
            sleep(RETRY_BACKOFF).await;
        }
    }

    async fn watch_once(&self) -> Option<()> {
        let selector = self.selection().argument();
        let arguments = [
            "get",
            "pods",
            &selector,
            "--watch",
            "--output-watch-events",
            "--output=json",
        ];
        let mut kubectl = self.selection().spawn(&arguments).ok()?;
        let mut lines = BufReader::new(kubectl.stdout.take()?).lines();
        while let Some(line) = lines.next_line().await.ok()? {
            let mut event: WatchEvent = serde_json::from_str(&line).ok()?;
            if event.r#type == "DELETED" {
                event
                    .object
                    .metadata
                    .deletion_timestamp
                    .get_or_insert_default();
            }
            self.update(event.object);
        }
        Some(())
    }

    fn update(&self, pod: Pod) {
        let Some(member) = self.members.iter().find(|member| member.node.runs_in(&pod)) else {
            return;
        };
        let may_lack_a_service = self.may_lack_a_service();
        let mut state = lock(&member.state);
        let is_same_pod = state.pod.metadata.uid == pod.metadata.uid;
        // A Deployment creates the successor before the last news of the old pod.
        if !is_same_pod && pod.is_ending() {
            return;
        }
        let container = &member.node.container;
        let before = state.pod.running(container);
        if before.is_some() && before != pod.running(container) {
            let survivor = Some(&pod).filter(|pod| is_same_pod && !pod.is_ending());
            let is_ordered = (survivor.is_none() && state.rolled_pod.is_some())
                || state.outage.as_ref().is_some_and(Outage::is_end);
            if !is_ordered {
                state.is_disturbed = true;
                self.report_end(
                    &member.node,
                    survivor,
                    state.is_starting || may_lack_a_service,
                );
            }
            state.is_starting = true;
        }
        if pod.address().is_some() && pod.address() != state.address {
            state.address = pod.address();
            self.has_new_address.notify_one();
        }
        state
            .rolled_pod
            .take_if(|old| *old != pod.metadata.uid && pod.is_ready());
        state.pod = pod;
    }

    /// As on other clusters, a broker may exit while a fault takes a service away from it.
    fn may_lack_a_service(&self) -> bool {
        let mut services = self
            .members
            .iter()
            .filter(|member| member.node.service.is_some());
        let has_rules = !self.rules.is_empty();
        services.any(|member| {
            let state = lock(&member.state);
            has_rules || state.outage.is_some() || state.rolled_pod.is_some()
        })
    }

    /// Reports a container that no fault has ended. The kubelet's restart must not hide a crash.
    fn report_end(&self, node: &Node, surviving_pod: Option<&Pod>, may_exit: bool) {
        let name = &node.pod;
        let Some(status) = surviving_pod.and_then(|pod| pod.status_of(&node.container)) else {
            return self.note(format!(
                "Pod {name} was deleted or evicted, but not by a fault."
            ));
        };
        let end = status.last_end().cloned().unwrap_or_default();
        let how = format!("exit code {}, {}", end.exit_code, end.reason);
        if may_exit || node.service.is_some() || !end.is_own_failure() {
            return self.note(format!(
                "The container of pod {name} ended ({how}), but not by a fault."
            ));
        }
        let what = format!("{:#} exited unexpectedly in pod {name} ({how})", node.id);
        lock(&self.events).push(NodeEvent::Exit {
            node: node.id,
            what,
        });
    }
}
