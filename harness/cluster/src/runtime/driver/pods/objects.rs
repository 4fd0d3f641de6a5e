//! The parts of Kubernetes' objects that the driver reads.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

/// Declares structs in which every field may be missing.
macro_rules! objects {
    ($($name:ident { $($(#[$attribute:meta])* $field:ident: $type:ty,)+ })+) => {$(
        #[derive(Clone, Debug, Default, Deserialize)]
        #[serde(rename_all = "camelCase", default)]
        pub struct $name { $($(#[$attribute])* pub $field: $type,)+ }
    )+};
}

objects! {
    Pod {
        metadata: Metadata,
        spec: PodSpec,
        status: PodStatus,
    }
    Metadata {
        name: String,
        uid: String,
        labels: BTreeMap<String, String>,
        owner_references: Vec<Workload>,
        deletion_timestamp: Option<String>,
    }
    PodSpec {
        containers: Vec<Container>,
        ephemeral_containers: Vec<Container>,
        volumes: Vec<Volume>,
        node_name: Option<String>,
        host_network: bool,
        termination_grace_period_seconds: u64,
        security_context: SecurityContext,
        image_pull_secrets: Json,
        tolerations: Json,
    }
    Container {
        name: String,
        image: String,
        command: Vec<String>,
        args: Vec<String>,
        env: Vec<Variable>,
        target_container_name: Option<String>,
        ports: Vec<ContainerPort>,
        volume_mounts: Vec<Mount>,
        liveness_probe: Option<Probe>,
        security_context: SecurityContext,
        resources: Json,
    }
    Variable {
        name: String,
        value: String,
    }
    SecurityContext {
        run_as_user: Option<u32>,
        run_as_group: Option<u32>,
    }
    ContainerPort {
        name: String,
        container_port: u16,
    }
    Mount {
        name: String,
        mount_path: PathBuf,
    }
    Volume {
        name: String,
        persistent_volume_claim: Option<Claim>,
        #[serde(flatten)]
        other_source: BTreeMap<String, Json>,
    }
    Claim {
        claim_name: String,
    }
    Probe {
        period_seconds: u64,
        timeout_seconds: u64,
        failure_threshold: u64,
        #[serde(alias = "httpGet", alias = "grpc")]
        tcp_socket: Option<Json>,
    }
    PodStatus {
        phase: String,
        #[serde(rename = "podIP")]
        pod_ip: String,
        #[serde(rename = "hostIP")]
        host_ip: String,
        conditions: Vec<Condition>,
        container_statuses: Vec<ContainerStatus>,
        ephemeral_container_statuses: Vec<ContainerStatus>,
    }
    Condition {
        r#type: String,
        status: String,
        message: String,
    }
    ContainerStatus {
        name: String,
        #[serde(rename = "containerID")]
        container_id: String,
        restart_count: u32,
        state: ContainerState,
        last_state: ContainerState,
    }
    ContainerState {
        running: Option<Json>,
        waiting: Option<StateDetails>,
        terminated: Option<StateDetails>,
    }
    StateDetails {
        reason: String,
        message: String,
        exit_code: i32,
    }
    Service {
        spec: ServiceSpec,
    }
    ServiceSpec {
        selector: BTreeMap<String, String>,
        ports: Vec<Json>,
    }
}

#[derive(Deserialize)]
pub struct List<T> {
    pub items: Vec<T>,
}

/// The owner of a pod, such as a StatefulSet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Workload {
    pub kind: String,
    pub name: String,
}

impl Workload {
    pub(crate) const STATEFUL_SET: &str = "StatefulSet";
    pub(crate) const STRIMZI: &str = "StrimziPodSet";

    /// Whether the successor of a pod has its name.
    pub(crate) fn keeps_names(&self) -> bool {
        [Self::STATEFUL_SET, Self::STRIMZI].contains(&self.kind.as_str())
    }
}

impl Pod {
    pub fn name(&self) -> &str {
        &self.metadata.name
    }

    pub fn workload(&self) -> Option<&Workload> {
        self.metadata.owner_references.first()
    }

    /// The name of its workload, or its own if it has none.
    pub fn group(&self) -> &str {
        self.workload().map_or(self.name(), |owner| &owner.name)
    }

    /// Whether it has a lasting name or a claim, as controllers and stores do.
    pub(crate) fn has_state(&self) -> bool {
        self.workload().is_some_and(Workload::keeps_names) || !self.claims().is_empty()
    }

    pub fn claims(&self) -> Vec<String> {
        let volumes = self.spec.volumes.iter();
        let claims = volumes.flat_map(|volume| &volume.persistent_volume_claim);
        claims.map(|claim| claim.claim_name.clone()).collect()
    }

    pub fn volume(&self, mount: &Mount) -> Option<&Volume> {
        let mut volumes = self.spec.volumes.iter();
        volumes.find(|volume| volume.name == mount.name)
    }

    /// Whether a mount's files outlive the pod.
    pub(crate) fn is_persistent(&self, mount: &Mount) -> bool {
        let volume = self.volume(mount);
        volume.is_some_and(|volume| {
            volume.persistent_volume_claim.is_some() || volume.other_source.contains_key("nfs")
        })
    }

    /// Sorts first the container that is most likely the server: by its ports, then by its data.
    pub(crate) fn server_rank(
        &self,
        container: &Container,
        is_port: impl Fn(u16) -> bool,
    ) -> (bool, bool) {
        let has_port = container.ports.iter().any(|it| is_port(it.container_port));
        let mut mounts = container.volume_mounts.iter();
        (!has_port, !mounts.any(|mount| self.is_persistent(mount)))
    }

    pub fn address(&self) -> Option<Ipv4Addr> {
        self.status.pod_ip.parse().ok()
    }

    pub fn has_finished(&self) -> bool {
        ["Succeeded", "Failed"].contains(&self.status.phase.as_str())
    }

    pub fn is_ending(&self) -> bool {
        self.metadata.deletion_timestamp.is_some() || self.has_finished()
    }

    fn condition(&self, name: &str, status: &str) -> Option<&Condition> {
        let mut conditions = self.status.conditions.iter();
        conditions.find(|condition| condition.r#type == name && condition.status == status)
    }

    pub fn is_ready(&self) -> bool {
        !self.is_ending() && self.condition("Ready", "True").is_some()
    }

    pub fn container(&self, name: &str) -> Option<&Container> {
        let mut containers = self.spec.containers.iter();
        containers.find(|container| container.name == name)
    }

    /// The status of an ordinary or an ephemeral container.
    pub(crate) fn status_of(&self, container: &str) -> Option<&ContainerStatus> {
        let ordinary = self.status.container_statuses.iter();
        let mut all = ordinary.chain(&self.status.ephemeral_container_statuses);
        all.find(|status| status.name == container)
    }

    /// The id of a running container, which changes with each restart.
    pub fn running(&self, container: &str) -> Option<&str> {
        let status = self.status_of(container)?;
        let is_running = status.state.running.is_some() && !self.is_ending();
        is_running.then_some(&status.container_id)
    }

    /// A sentence on why it is not ready.
    pub(crate) fn why_not_ready(&self) -> String {
        let name = self.name();
        if let Some(condition) = self.condition("PodScheduled", "False") {
            let reason = condition.message.split(". ").next().unwrap_or_default();
            return format!("pod {name} cannot be scheduled: {reason}");
        }
        let mut statuses = self.status.container_statuses.iter();
        match statuses.find_map(|status| status.state.waiting.as_ref()) {
            _ if self.is_ending() => format!("pod {name} has ended, and has not been replaced"),
            Some(waiting) => format!("pod {name} is not running: {}", waiting.reason),
            None => format!("pod {name} is not ready"),
        }
    }
}

impl ContainerStatus {
    pub fn last_end(&self) -> Option<&StateDetails> {
        let earlier = self.last_state.terminated.as_ref();
        self.state.terminated.as_ref().or(earlier)
    }
}

impl StateDetails {
    /// Whether the program has failed or exceeded its memory, and was not ended from outside.
    pub fn is_own_failure(&self) -> bool {
        let is_signalled = [128 + 15, 128 + 9].contains(&self.exit_code);
        self.reason == "OOMKilled" || (self.reason == "Error" && !is_signalled)
    }
}

impl Container {
    /// The declared port whose name contains the earliest of these words.
    pub(crate) fn port_named(&self, words: &[&str]) -> Option<u16> {
        let named = |word: &&str| self.ports.iter().find(|port| port.name.contains(word));
        words.iter().find_map(named).map(|port| port.container_port)
    }

    /// The port to which the kubelet connects for the liveness probe.
    pub(crate) fn liveness_port(&self) -> Option<u16> {
        let port = &self.liveness_probe.as_ref()?.tcp_socket.as_ref()?["port"];
        match self.ports.iter().find(|declared| *port == declared.name) {
            Some(declared) => Some(declared.container_port),
            None => port.as_u64()?.try_into().ok(),
        }
    }

    /// The shortest silence after which the liveness probe restarts it.
    pub(crate) fn liveness_limit(&self) -> Option<Duration> {
        let probe = self.liveness_probe.as_ref()?;
        let until_last = probe.failure_threshold.saturating_sub(1) * probe.period_seconds;
        Some(Duration::from_secs(until_last + probe.timeout_seconds))
    }
}
