//! Adds the ephemeral containers in which the agents run, and starts sessions in them.
//!
//! Such a container cannot be removed from its pod. So a running one is used again, and Pod
//! Security and the image are tried before the first is added.

use std::time::Duration;

use harness_base::interrupt::{self, Deferral};
use nemesis_core::agent::pod::{self, Inspection, ProcessRequest, User};
use nemesis_core::agent::serve::{Greeting, LEASE, PROTOCOL};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep, timeout};

use super::objects::{Container, Pod};
use super::selection::{CREATE_PODS, DELETE_PODS, RETRY_BACKOFF, Selection};
use crate::kubernetes::{CONTAINER, KubectlError, Right, check_release, wrong_architecture};
use crate::runtime::driver::exec::session::{Pipes, Session};

const AGENT: [&str; 3] = ["harness", "agent", pod::COMMAND];
/// A node may have to pull the image.
const START_TIMEOUT: Duration = Duration::from_secs(180);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const TRIAL_LABEL: &str = "kafka-log-harness/image-trial";
const ROOT: User = User { uid: 0, gid: 0 };
const NOBODY: u32 = 65_532;

/// What an agent is for.
#[derive(Clone, Copy)]
pub enum Duty<'a> {
    /// No fault affects the spared port.
    Network { spared_port: Option<u16> },
    /// It shares the process namespace of this container.
    Process { container: &'a str, user: User },
}

impl<'a> Duty<'a> {
    const ANY_NETWORK: Self = Self::Network { spared_port: None };

    fn word(self) -> &'static str {
        match self {
            Self::Network { .. } => "network",
            Self::Process { .. } => "process",
        }
    }

    fn user(self) -> User {
        match self {
            Self::Network { .. } => ROOT,
            Self::Process { user, .. } => user,
        }
    }

    fn target(self) -> Option<&'a str> {
        match self {
            Self::Network { .. } => None,
            Self::Process { container, .. } => Some(container),
        }
    }
}

/// A container of a pod, with a session of the agent that has looked into it.
pub struct Inspected {
    pub pod: Pod,
    pub container: Container,
    pub user: User,
    pub inspection: Inspection,
    pub session: Session,
}

/// Starts agents.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Launcher {
    #[serde(flatten)]
    pub selection: Selection,
    /// Why the agents get no capabilities, if they do not.
    pub restriction: Option<String>,
}

impl Launcher {
    /// Tries which privileges an agent may have, and whether its image runs.
    pub async fn tried(
        selection: &Selection,
        pods: &[Pod],
        missing_rights: &[Right],
    ) -> Result<Self, String> {
        check_release("kubectl".as_ref())?;
        let mut launcher = Self {
            selection: selection.clone(),
            restriction: None,
        };
        let pod = pods.first().ok_or("there is no pod")?;
        let duty = Duty::Process {
            container: &pod.spec.containers[0].name,
            user: ROOT,
        };
        let containers =
            [duty, Duty::ANY_NETWORK].map(|duty| launcher.container(duty, &new_name(duty.word())));
        if let Err(error) = launcher.add(pod, &containers, "--dry-run=server").await {
            let why = error.to_string();
            // Admission webhooks and policies choose their own status, and say that they deny.
            if !matches!(error, KubectlError::Forbidden(_)) && !why.contains("denied") {
                return Err(why);
            }
            launcher.restriction = Some(match why.contains("violates PodSecurity") {
                true => format!(
                    "Pod Security denies the agent NET_ADMIN and SYS_PTRACE; label the namespace \
                     {} with pod-security.kubernetes.io/enforce=privileged",
                    selection.namespace.name
                ),
                false => format!("an agent with NET_ADMIN and SYS_PTRACE is refused: {why}"),
            });
        }
        let runs_image = |pod: &Pod| launcher.running_containers(pod).next().is_some();
        let may_try =
            !missing_rights.contains(&CREATE_PODS) && !missing_rights.contains(&DELETE_PODS);
        if may_try && !pods.iter().any(runs_image) {
            launcher.try_image(pod).await?;
        }
        Ok(launcher)
    }

    /// Runs the image in a pod of its own, beside `neighbor`.
    async fn try_image(&self, neighbor: &Pod) -> Result<(), String> {
        let (name, kubectl) = (new_name("trial"), self.selection.kubectl());
        let user = User {
            uid: NOBODY,
            gid: NOBODY,
        };
        notice!("trying the image {} in pod {name}", self.selection.image);
        let _until_deleted = Deferral::begin().map_err(|error| error.to_string())?;
        // A harness that was killed during a trial has left its pod.
        let of_trials = format!("--selector={TRIAL_LABEL}={}", neighbor.metadata.uid);
        kubectl
            .run(&["delete", "pods", &of_trials, "--wait=false"])
            .await?;
        let command = [&AGENT[..], &["--help"]].concat();
        let trial = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name, "labels": {TRIAL_LABEL: neighbor.metadata.uid}},
            "spec": {
                "nodeName": neighbor.spec.node_name,
                "tolerations": neighbor.spec.tolerations,
                "imagePullSecrets": neighbor.spec.image_pull_secrets,
                "restartPolicy": "Never",
                "automountServiceAccountToken": false,
                "activeDeadlineSeconds": self.start_timeout().as_secs(),
                "containers": [{
                    "name": CONTAINER,
                    "image": self.selection.image,
                    "command": command,
                    // Without a request, it gets no CPU time on a busy node.
                    "resources": {"requests": {"cpu": "100m"}},
                    "securityContext": security_context(user, &[]),
                    "terminationMessagePolicy": "FallbackToLogsOnError",
                }],
            },
        });
        let patch = self.selection.pod_patch.as_deref();
        let trial = kubectl.patched_pod(trial, patch).await?.to_string();
        let create = ["create", "--filename=-", "--validate=false"];
        if kubectl
            .run_with_input(&create, trial.as_bytes())
            .await
            .is_err()
        {
            // A quota or a policy may forbid this pod. The first agent then tries the image.
            return Ok(());
        }
        let has_ended = |pod: &Pod| {
            let status = pod.status_of(CONTAINER);
            interrupt::is_interrupted()
                || pod.has_finished()
                || status.is_some_and(|status| status.state.terminated.is_some())
        };
        let tried = self.wait_for(&name, CONTAINER, has_ended).await;
        kubectl
            .run(&["delete", "pod", &name, "--force", "--grace-period=0"])
            .await?;
        tried
    }

    fn container(&self, duty: Duty<'_>, name: &str) -> Json {
        let capabilities: &[&str] = match duty {
            _ if self.restriction.is_some() => &[],
            Duty::Network { .. } => &["NET_ADMIN"],
            Duty::Process { .. } => &["SYS_PTRACE", "KILL", "DAC_OVERRIDE"],
        };
        let command = [&AGENT[..], &["wait", name]].concat();
        json!({
            "name": name,
            "image": self.selection.image,
            "command": command,
            "targetContainerName": duty.target().unwrap_or_default(),
            "securityContext": security_context(duty.user(), capabilities),
            "terminationMessagePolicy": "FallbackToLogsOnError",
        })
    }

    async fn add(&self, pod: &Pod, containers: &[Json], dry_run: &str) -> Result<(), KubectlError> {
        let patch = format!(
            "--patch={}",
            json!({"spec": {"ephemeralContainers": containers}})
        );
        let subresource = "--subresource=ephemeralcontainers";
        let arguments = ["patch", "pod", pod.name(), subresource, dry_run, &patch];
        self.selection.kubectl().run(&arguments).await?;
        Ok(())
    }

    fn start_timeout(&self) -> Duration {
        START_TIMEOUT.max(self.selection.scheduling_timeout)
    }

    /// Waits for a condition of a pod, unless a container of our image fails in it.
    async fn wait_for(
        &self,
        pod: &str,
        container: &str,
        is_done: impl Fn(&Pod) -> bool,
    ) -> Result<(), String> {
        let deadline = Instant::now() + self.start_timeout();
        let why = loop {
            sleep(POLL_INTERVAL).await;
            let found: Pod = match self.selection.kubectl().json(&["get", "pod", pod]).await {
                // Giving up after one slow response would add a second container.
                Err(KubectlError::Failed(_)) if Instant::now() < deadline => continue,
                found => found?,
            };
            let state = found
                .status_of(container)
                .map(|status| status.state.clone());
            let state = state.unwrap_or_default();
            let waiting = state.waiting.unwrap_or_default();
            let message = state
                .terminated
                .as_ref()
                .map_or(&waiting.message, |end| &end.message);
            if let Some(why) = wrong_architecture(&self.selection.image, message) {
                return Err(why);
            } else if waiting.reason.contains("Image") {
                break format!("cannot be pulled ({})", waiting.reason);
            } else if waiting.reason.contains("Error") {
                break format!("cannot be started ({})", waiting.message);
            } else if let Some(end) = state.terminated.filter(|end| end.exit_code != 0) {
                break format!(
                    "does not run this release's agent (exit code {})",
                    end.exit_code
                );
            } else if is_done(&found) {
                return Ok(());
            } else if Instant::now() >= deadline {
                return Err(format!(
                    "the container {container} has not started within {} s ({}); check the load \
                     of the node, and the events of pod {pod}",
                    self.start_timeout().as_secs(),
                    waiting.reason
                ));
            }
        };
        let Selection {
            image, namespace, ..
        } = &self.selection;
        Err(format!(
            "the image {image} {why} in {namespace}; build it with `harness image NAME`, push it \
             to a registry that the nodes can reach, and give --harness-image NAME"
        ))
    }

    fn running_containers<'a>(&self, pod: &'a Pod) -> impl Iterator<Item = &'a Container> {
        pod.spec.ephemeral_containers.iter().filter(|container| {
            container.image == self.selection.image && pod.running(&container.name).is_some()
        })
    }

    /// Starts a session, in a new container if no running one fits.
    pub async fn start(&self, pod: &Pod, duty: Duty<'_>) -> Result<(Session, Greeting), String> {
        let fits = |container: &&Container| {
            container
                .name
                .starts_with(&format!("harness-{}-", duty.word()))
                && container.target_container_name.as_deref() == duty.target()
                && container.security_context.run_as_user == Some(duty.user().uid)
                && container.security_context.run_as_group == Some(duty.user().gid)
        };
        let mut started = None;
        let running = self.running_containers(pod).filter(fits).last();
        if let Some(container) = running {
            // It may have just ended.
            started = self.exec(pod, &container.name, duty).await.ok();
        }
        let (session, greeting) = match started {
            Some(started) => started,
            None => {
                let name = new_name(duty.word());
                self.add(pod, &[self.container(duty, &name)], "--dry-run=none")
                    .await?;
                let is_running = |pod: &Pod| pod.running(&name).is_some();
                self.wait_for(pod.name(), &name, is_running).await?;
                self.exec(pod, &name, duty).await?
            }
        };
        if greeting.occupied {
            return Err(format!(
                "another run is using pod {}, and each would take the other's faults for crashes; \
                 wait for it to end",
                pod.name()
            ));
        }
        Ok((session, greeting))
    }

    /// Waits until the lease of a killed run's agent must have ended.
    async fn exec(
        &self,
        pod: &Pod,
        container: &str,
        duty: Duty<'_>,
    ) -> Result<(Session, Greeting), String> {
        let mut arguments = vec![
            "exec",
            "--stdin",
            pod.name(),
            "--container",
            container,
            "--",
        ];
        arguments.extend(AGENT);
        arguments.extend([duty.word(), container]);
        let spare = match duty {
            Duty::Network { spared_port } => spared_port.map(|port| format!("--spare={port}")),
            Duty::Process { .. } => None,
        };
        arguments.extend(spare.as_deref());
        let deadline = Instant::now() + LEASE * 3 / 2;
        loop {
            let mut pipes = Pipes::of(self.selection.spawn(&arguments)?)?;
            let line = timeout(RESPONSE_TIMEOUT, pipes.line()).await.ok().flatten();
            let greeting: Greeting =
                serde_json::from_str(&line.unwrap_or_default()).unwrap_or_default();
            if greeting.protocol != PROTOCOL {
                let output = pipes.abandon().await;
                return Err(format!(
                    "the agent in pod {} did not start{output}",
                    pod.name()
                ));
            }
            if !greeting.occupied || Instant::now() >= deadline {
                return Ok((Session::new(pipes), greeting));
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// Tries whether an agent can change the packet filter of a pod.
    pub(crate) async fn try_network(&self, pod: &Pod) -> Result<(), String> {
        if let Some(why) = &self.restriction {
            return Err(why.clone());
        }
        let (session, greeting) = self.start(pod, Duty::ANY_NETWORK).await?;
        session.close().await;
        greeting.filter_error.map_or(Ok(()), |why| {
            Err(format!(
                "the agent in pod {} cannot use nftables: {why}",
                pod.name()
            ))
        })
    }

    /// Looks into the pod's main container. For a broker, that is the one with its listener.
    pub async fn inspect(&self, pod: &Pod, client_port: Option<u16>) -> Result<Inspected, String> {
        let mut containers = pod.spec.containers.clone();
        containers.sort_by_key(|it| pod.server_rank(it, |port| Some(port) == client_port));
        for container in &containers {
            let mut found = self
                .inspect_as(pod, container, self.user_for(pod, container))
                .await?;
            // Without capabilities, an agent needs the ids of the broker, which its image may set.
            if let Some(user) = found.inspection.user
                && self.restriction.is_some()
                && found.inspection.servers.is_empty()
                && user != found.user
            {
                found.session.close().await;
                found = self.inspect_as(pod, container, user).await?;
            }
            let mut listeners = found.inspection.survey.listeners.iter();
            let is_broker =
                listeners.any(|(port, apis)| Some(*port) == client_port || !apis.is_empty());
            if is_broker || client_port.is_none() {
                return Ok(found);
            }
            found.session.close().await;
        }
        let hint = self.restriction.iter().map(|why| format!(": {why}"));
        Err(format!(
            "the agent sees no broker's process in pod {}{}",
            pod.name(),
            String::from_iter(hint)
        ))
    }

    fn user_for(&self, pod: &Pod, container: &Container) -> User {
        if self.restriction.is_none() {
            return ROOT;
        }
        let (own, shared) = (&container.security_context, &pod.spec.security_context);
        User {
            uid: own.run_as_user.or(shared.run_as_user).unwrap_or(NOBODY),
            gid: own.run_as_group.or(shared.run_as_group).unwrap_or(ROOT.gid),
        }
    }

    async fn inspect_as(
        &self,
        pod: &Pod,
        container: &Container,
        user: User,
    ) -> Result<Inspected, String> {
        let duty = Duty::Process {
            container: &container.name,
            user,
        };
        let (session, _) = self.start(pod, duty).await?;
        Ok(Inspected {
            pod: pod.clone(),
            container: container.clone(),
            user,
            inspection: ask(&session, ProcessRequest::Inspect).await?,
            session,
        })
    }
}

/// Sends a request to a process agent, and returns its report.
pub async fn ask<T: DeserializeOwned>(
    session: &Session,
    request: ProcessRequest,
) -> Result<T, String> {
    let reply = timeout(START_TIMEOUT, session.send_arguments(request.arguments())).await;
    reply.map_err(|_| "the agent does not respond")??.report()
}

fn new_name(purpose: &str) -> String {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    format!("harness-{purpose}-{:x}", now.as_micros())
}

/// Without capabilities and root, this satisfies the Pod Security level `restricted`.
fn security_context(user: User, capabilities: &[&str]) -> Json {
    // The kernel lets a process trace only those whose capabilities it has too.
    let needs_defaults = user.uid == ROOT.uid && capabilities.is_empty();
    let dropped = Vec::from_iter((!needs_defaults).then_some("ALL"));
    json!({
        "runAsUser": user.uid,
        "runAsGroup": user.gid,
        "runAsNonRoot": user.uid != ROOT.uid,
        "allowPrivilegeEscalation": false,
        "readOnlyRootFilesystem": true,
        "seccompProfile": {"type": "RuntimeDefault"},
        "capabilities": {"drop": dropped, "add": capabilities},
    })
}
