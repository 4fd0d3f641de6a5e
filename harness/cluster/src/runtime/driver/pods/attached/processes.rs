//! Kills, stops, pauses and restarts the server of a pod, and collects its logs.
//!
//! The kubelet restarts a container at once only the first time, and then waits up to five minutes.
//! So a container that has been restarted before is brought back by deleting its pod.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use harness_base::secrets;
use nemesis_core::agent::pod::ProcessRequest;
use nemesis_core::cluster::ProcessCommand;
use nemesis_core::{NodeId, NodeState};
use tokio::time::{Instant, sleep};

use super::super::containers::ask;
use super::super::objects::{Container, Pod};
use super::super::rollout;
use super::agents::{Agent, AgentKind};
use super::{Attached, Member, POLL_INTERVAL, SCHEDULING_TIME, State};
use crate::runtime::lock;

/// The kubelet notices within this time that a container has ended, and restarts it.
const KUBELET_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_GRACE: Duration = Duration::from_secs(100);
/// A hunt replaces pods for hours.
const MAX_LOG_BYTES: usize = 16 << 20;
/// A pause ends this long before the liveness probe could restart the container.
const LIVENESS_MARGIN: Duration = Duration::from_secs(2);

/// A fault of a node's process.
#[derive(Clone)]
pub(super) struct Outage {
    command: ProcessCommand,
    /// The agent that has applied it.
    agent: Arc<Agent>,
    pod_uid: String,
    began: Instant,
}

impl Outage {
    /// Whether it ends the container.
    pub fn is_end(&self) -> bool {
        self.command != ProcessCommand::Pause
    }
}

impl Attached {
    pub async fn act(&self, id: NodeId, command: ProcessCommand) -> Result<(), String> {
        let member = self.member(id)?;
        match command {
            ProcessCommand::Kill
            | ProcessCommand::Stop
            | ProcessCommand::Pause
            | ProcessCommand::Resume
                if self.is_down(id) =>
            {
                Ok(())
            }
            ProcessCommand::Kill | ProcessCommand::Stop | ProcessCommand::Pause => {
                let begun = self.begin_outage(member, command).await;
                begun.inspect_err(|_| lock(&member.state).outage = None)
            }
            ProcessCommand::Start | ProcessCommand::Resume => self.end_outage(member).await,
        }
    }

    /// Whether a fault has ended the node's process, and has not been healed.
    pub fn is_down(&self, id: NodeId) -> bool {
        self.outage(id).is_some_and(|outage| outage.is_end())
    }

    fn outage(&self, id: NodeId) -> Option<Outage> {
        lock(&self.member(id).ok()?.state).outage.clone()
    }

    /// Corrects the state that a probe implies. A Service refuses connections to a pod that is not
    /// ready, which is no sign of an exit. The watch reports those.
    pub fn broker_state(&self, id: NodeId, probed: NodeState) -> NodeState {
        if self.is_down(id) {
            return NodeState::Stopped { code: None };
        }
        match (probed, self.member(id)) {
            (NodeState::Running, Ok(member)) => {
                lock(&member.state).is_starting = false;
                NodeState::Running
            }
            (_, Ok(member)) if member.has_failed(&lock(&member.state)) => {
                NodeState::Stopped { code: None }
            }
            _ => NodeState::Paused,
        }
    }

    pub fn service_state(&self, id: NodeId) -> Result<NodeState, String> {
        let member = self.member(id)?;
        let is_running = member.pod().running(&member.node.container).is_some();
        Ok(match self.outage(id) {
            None if is_running => NodeState::Running,
            Some(outage) if is_running && !outage.is_end() => NodeState::Paused,
            _ => NodeState::Stopped { code: None },
        })
    }

    async fn begin_outage(&self, member: &Member, command: ProcessCommand) -> Result<(), String> {
        let agent = member.agent(AgentKind::Process).await?;
        let (pod, process) = (member.pod(), member.node.process);
        let grace = Duration::from_secs(pod.spec.termination_grace_period_seconds).min(MAX_GRACE);
        let request = match command {
            ProcessCommand::Pause => ProcessRequest::Pause(process),
            ProcessCommand::Stop => ProcessRequest::End { process, grace },
            _ => ProcessRequest::End {
                process,
                grace: Duration::ZERO,
            },
        };
        lock(&member.state).outage = Some(Outage {
            command,
            agent: agent.clone(),
            pod_uid: pod.metadata.uid,
            began: Instant::now(),
        });
        match ask(&agent.session, request).await {
            // An agent that cannot hold the process ends with it, before it can respond.
            Err(why) if agent.session.has_ended() && command != ProcessCommand::Pause => {
                let has_ended = |state: &State| {
                    (state.pod.running(&member.node.container) != Some(&agent.host)).then_some(())
                };
                member.until(KUBELET_TIMEOUT, has_ended).await.or(Err(why))
            }
            done => done,
        }
    }

    async fn end_outage(&self, member: &Member) -> Result<(), String> {
        match self.outage(member.node.id) {
            Some(outage) if outage.is_end() => self.restart(member, &outage).await?,
            Some(outage) => release(&outage.agent).await?,
            None => {}
        }
        lock(&member.state).outage = None;
        self.until_agents_run(member).await
    }

    /// Returns when the node has a new container.
    async fn restart(&self, member: &Member, outage: &Outage) -> Result<(), String> {
        let container = &member.node.container;
        let is_back = |state: &State| {
            let status = state.pod.status_of(container)?;
            let is_new =
                !status.container_id.is_empty() && status.container_id != outage.agent.host;
            (is_new && !state.pod.is_ending()).then_some(())
        };
        let pod = member.pod();
        let is_same_pod = pod.metadata.uid == outage.pod_uid && !pod.is_ending();
        let restarts = pod
            .status_of(container)
            .map_or(0, |status| status.restart_count);
        let is_waiting = is_same_pod && is_back(&lock(&member.state)).is_none();
        if is_waiting && restarts > 0 {
            // The server is dead, so its preStop hook and its grace period would only be a delay.
            self.delete(member, &pod, "--grace-period=1").await?;
        }
        release(&outage.agent).await?;
        if is_waiting && restarts == 0 && member.until(KUBELET_TIMEOUT, is_back).await.is_err() {
            // A script around the server keeps the container running.
            self.delete(member, &pod, "--grace-period=-1").await?;
        }
        self.until_started(member, 1, is_back).await
    }

    /// Waits for something that needs so many pods to be scheduled and started in turn.
    async fn until_started(
        &self,
        member: &Member,
        pods: usize,
        found: impl Fn(&State) -> Option<()>,
    ) -> Result<(), String> {
        let limit = self.selection().limits.start();
        let for_each = SCHEDULING_TIME.max(limit.time());
        let for_all: Duration = std::iter::repeat_n(for_each, pods).sum();
        let started = member.until(for_all, found).await;
        let flag = limit.named().kind.flag();
        let seconds = for_each.as_secs();
        started.map_err(|why| format!("{why}; to give each pod over {seconds} s, raise --{flag}"))
    }

    async fn delete(&self, member: &Member, pod: &Pod, grace: &str) -> Result<(), String> {
        if let Some(why) = &member.node.why_irreplaceable {
            return Err(why.clone());
        }
        self.keep_logs(member, pod).await;
        if member.pod().metadata.uid != pod.metadata.uid {
            // Its successor has the same name.
            return Ok(());
        }
        let arguments = [
            "delete",
            "pod",
            pod.name(),
            grace,
            "--wait=false",
            "--ignore-not-found",
        ];
        self.selection().kubectl().run(&arguments).await?;
        Ok(())
    }

    /// Waits for a node that Kubernetes is restarting by itself.
    pub(super) async fn revive(&self, member: &Member) -> Result<(), String> {
        self.until_agents_run(member).await?;
        // A broker that has been started and does not become ready is for the checker to judge.
        let is_ready = |state: &State| state.pod.is_ready().then_some(());
        let limit = self.selection().limits.start();
        let _ = member.until(limit.time(), is_ready).await;
        Ok(())
    }

    /// Waits until every node runs again after a killed run, and has lost that run's rules.
    pub async fn recover(&self) -> Result<(), String> {
        for member in &self.members {
            self.until_agents_run(member).await?;
            let agent = member.current(AgentKind::Process, &lock(&member.state));
            if let Some(agent) = agent {
                let request = ProcessRequest::Continue(member.node.process);
                ask::<()>(&agent.session, request).await?;
            }
        }
        let each = self.members.iter().map(|member| self.revive(member));
        try_join_all(each).await.map(drop)
    }

    /// See [`nemesis_core::Cluster::until_outage_ends`].
    pub async fn until_outage_ends(&self, id: NodeId) {
        loop {
            if let Ok(member) = self.member(id)
                && let Some(why) = why_outage_ends(member)
            {
                return self.note(format!(
                    "A fault of pod {} ended early: {why}.",
                    member.node.pod
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Has one workload after another replace its pods.
    pub async fn roll_out(&self) -> Result<(), String> {
        let pods = self.members.iter().map(Member::pod).collect();
        for (workload, old) in rollout::by_workload(pods) {
            for member in &self.members {
                if let Some(pod) = old.iter().find(|pod| member.node.runs_in(pod)) {
                    self.keep_logs(member, pod).await;
                    lock(&member.state).rolled_pod = Some(pod.metadata.uid.clone());
                }
            }
            rollout::begin(&self.selection().kubectl(), &workload, &old).await?;
            let is_replaced = |state: &State| state.rolled_pod.is_none().then_some(());
            let each = self
                .members
                .iter()
                .map(|member| self.until_started(member, old.len(), is_replaced));
            try_join_all(each).await?;
        }
        self.until_complete().await
    }

    /// What a pod's current and previous container have logged during the run.
    async fn logs_of(&self, member: &Member, pod: &Pod) -> Result<Vec<u8>, String> {
        for container in &pod.spec.containers {
            secrets::remember_words(&[&container.command[..], &container.args].concat());
            for variable in &container.env {
                secrets::remember_variable(&variable.name, &variable.value);
            }
        }
        let (kubectl, container) = (self.selection().kubectl(), &member.node.container);
        let since = format!("--since={}s", self.began.elapsed().as_secs() + 1);
        let current = ["logs", pod.name(), "--container", container, &since];
        let mut logs = Vec::new();
        if pod
            .status_of(container)
            .is_some_and(|status| status.restart_count > 0)
        {
            // The kubelet may have removed it.
            let previous = [&current[..], &["--previous"]].concat();
            logs = kubectl.run(&previous).await.unwrap_or_default();
        }
        logs.extend(kubectl.run(&current).await?);
        Ok(logs)
    }

    async fn keep_logs(&self, member: &Member, pod: &Pod) {
        let logs = self.logs_of(member, pod).await;
        let logs = logs.unwrap_or_else(|why| format!("{why}\n").into_bytes());
        let kept = &mut lock(&member.state).earlier_logs;
        kept.extend(logs);
        kept.drain(..kept.len().saturating_sub(MAX_LOG_BYTES));
    }

    /// A node's log, across its pods.
    pub async fn log(&self, id: NodeId) -> Result<Vec<u8>, String> {
        let member = self.member(id)?;
        let earlier = lock(&member.state).earlier_logs.clone();
        match self.logs_of(member, &member.pod()).await {
            Err(why) if earlier.is_empty() => Err(why),
            current => Ok([earlier, current.unwrap_or_default()].concat()),
        }
    }
}

async fn release(agent: &Agent) -> Result<(), String> {
    let released = ask(&agent.session, ProcessRequest::Release).await;
    // An agent that has ended holds nothing.
    if agent.session.has_ended() {
        Ok(())
    } else {
        released
    }
}

fn why_outage_ends(member: &Member) -> Option<&'static str> {
    let state = lock(&member.state);
    let (outage, container) = (state.outage.as_ref()?, &member.node.container);
    if outage.is_end() {
        let is_back = state.pod.running(container)? != outage.agent.host;
        return is_back.then_some("Kubernetes has restarted its container");
    }
    if outage.agent.session.has_ended() {
        return Some("its container or its agent has ended");
    }
    let limit = state
        .pod
        .container(container)
        .and_then(Container::liveness_limit)?;
    let is_due = outage.began.elapsed() + LIVENESS_MARGIN >= limit;
    is_due.then_some("its liveness probe allows no longer pause")
}
