//! The objects of a Job. All have its name, and the harness's label.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use harness_base::threads::block_on;
use harness_cluster::artifacts::image::{PROGRAM, USER, architecture};
use harness_cluster::artifacts::portable;
use harness_cluster::kubernetes::{CONTAINER, Kubectl, Right};
use serde_json::{Value as Json, json};

use crate::pods::archive;
use crate::pods::protocol::{
    ASSIGNMENT, Assignment, COMMAND_LINE, CommandLine, EVICTION_GRACE, OVERTIME, RELEASE, SETTINGS,
    WORK,
};

/// Its value is the Job's name.
pub const LABEL: &str = "kafka-log-harness/job";
/// A finished Job that nobody collects is removed after a week.
const KEPT_SECONDS: u64 = 7 * 86_400;
/// One with rights on the user's cluster, and perhaps its passwords, is removed after a day.
const KEPT_SECONDS_WITH_ACCOUNT: u64 = 86_400;
/// How often a pod is replaced. Those that Kubernetes marks as disrupted do not count.
const REPLACEMENTS: u32 = 10;
const LARGEST_SECRET_BYTES: usize = 1_000_000;
const RBAC: &str = "rbac.authorization.k8s.io";

/// What a pod may do on its node.
#[derive(Clone, Copy)]
pub enum Confinement {
    /// It passes the strictest level of Pod Security.
    Restricted,
    /// Without root or capabilities, but it may create user namespaces, and mount in them.
    Unconfined { user: u32 },
    /// It may open `/dev/fuse`.
    Privileged,
}

pub struct Blueprint {
    pub name: String,
    pub assignment: Assignment,
    pub line: CommandLine,
    /// Further keys of the ConfigMap.
    pub settings: BTreeMap<&'static str, String>,
    pub harness_image: String,
    /// The image in which the harness runs, if it is not its own.
    pub broker_image: Option<String>,
    pub pull_secrets: Json,
    pub confinement: Confinement,
    pub resources: Json,
    /// Those of the pod. Without any, it gets no token.
    pub rights: Vec<Right>,
    /// The user's changes to the pod.
    pub patch: Option<PathBuf>,
}

impl Blueprint {
    pub fn new_name(command: &str) -> String {
        format!(
            "harness-{command}-{}",
            &uuid::Uuid::new_v4().to_string()[..8]
        )
    }

    fn metadata(&self) -> Json {
        json!({"name": self.name, "labels": {LABEL: self.name}})
    }

    pub fn job(&self, kubectl: &Kubectl) -> anyhow::Result<Json> {
        let mut pod = self.patched_pod(kubectl)?;
        pod["metadata"]["labels"][LABEL] = json!(self.name);
        let metadata = self.metadata();
        let mut spec = json!({
            "completionMode": "Indexed",
            "completions": self.assignment.pods(),
            "parallelism": self.assignment.pods(),
            "activeDeadlineSeconds": (self.assignment.time + OVERTIME).as_secs(),
            "ttlSecondsAfterFinished": KEPT_SECONDS,
            // The replacement must learn where the evicted pod has stopped.
            "podReplacementPolicy": "Failed",
            "template": {"metadata": pod["metadata"], "spec": pod["spec"]},
        });
        if self.assignment.hunt.is_some() {
            let disrupted = json!([{"type": "DisruptionTarget", "status": "True"}]);
            let rule = json!({"action": "Ignore", "onPodConditions": disrupted});
            spec["podFailurePolicy"] = json!({"rules": [rule]});
            spec["backoffLimitPerIndex"] = json!(REPLACEMENTS);
        } else {
            // A second pod would inject the faults into the user's cluster a second time.
            spec["backoffLimit"] = json!(0);
            spec["ttlSecondsAfterFinished"] = json!(KEPT_SECONDS_WITH_ACCOUNT);
        }
        Ok(json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec}))
    }

    fn patched_pod(&self, kubectl: &Kubectl) -> anyhow::Result<Json> {
        let pod =
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {}, "spec": self.pod_spec()});
        let patched = block_on(kubectl.patched_pod(pod, self.patch.as_deref()))?;
        patched.map_err(anyhow::Error::msg)
    }

    fn pod_spec(&self) -> Json {
        let own = json!({"name": self.name});
        let mut volumes = vec![
            json!({"name": "work", "emptyDir": {}}),
            json!({"name": "job", "projected": {"sources": [{"configMap": own}, {"secret": own}]}}),
        ];
        let mut mounts = vec![mount("work", WORK), mount("job", SETTINGS)];
        let mut init_containers = Vec::new();
        if self.broker_image.is_some() {
            volumes.push(json!({"name": "programs", "emptyDir": {}}));
            mounts.push(mount("programs", portable::DIRECTORY));
            let mut install = self.container("install", &self.harness_image);
            install["args"] = json!(["install", RELEASE, "/programs"]);
            install["volumeMounts"] = json!([mount("programs", "/programs")]);
            init_containers.push(install);
        }
        let image = self.broker_image.as_ref().unwrap_or(&self.harness_image);
        let mut main = self.container(CONTAINER, image);
        main["args"] = json!(["supervise", RELEASE]);
        main["volumeMounts"] = json!(mounts);
        json!({
            "restartPolicy": "Never",
            "terminationGracePeriodSeconds": EVICTION_GRACE.as_secs(),
            "automountServiceAccountToken": !self.rights.is_empty(),
            "serviceAccountName": if self.rights.is_empty() { "default" } else { &self.name },
            // A Service called `kafka` would set KAFKA_PORT, which images take for a setting.
            "enableServiceLinks": false,
            "nodeSelector": node_selector(),
            "imagePullSecrets": self.pull_secrets,
            "volumes": volumes,
            "initContainers": init_containers,
            "containers": [main],
        })
    }

    fn container(&self, name: &str, image: &str) -> Json {
        json!({
            "name": name,
            "image": image,
            "command": [PROGRAM, "pod"],
            "resources": self.resources,
            "securityContext": self.confinement.security_context(),
            "terminationMessagePolicy": "FallbackToLogsOnError",
        })
    }

    /// The objects that the Job owns.
    pub fn companions(&self) -> anyhow::Result<Vec<Json>> {
        let mut settings = self.settings.clone();
        settings.insert(ASSIGNMENT, serde_json::to_string(&self.assignment)?);
        let line = archive::compress(&serde_json::to_vec(&self.line)?)?;
        anyhow::ensure!(
            line.len() <= LARGEST_SECRET_BYTES,
            "the files that the command names do not fit into a Secret, which holds 1 MB; \
             shorten them"
        );
        let secret = json!({COMMAND_LINE: BASE64_STANDARD.encode(line)});
        let mut objects = vec![
            json!({"apiVersion": "v1", "kind": "ConfigMap", "data": settings}),
            json!({"apiVersion": "v1", "kind": "Secret", "immutable": true, "data": secret}),
        ];
        if !self.rights.is_empty() {
            objects.extend(self.account());
        }
        for object in &mut objects {
            object["metadata"] = self.metadata();
        }
        Ok(objects)
    }

    fn account(&self) -> [Json; 3] {
        let rules = self.rights.iter().map(|right| {
            let Right {
                group,
                resource,
                verb,
                ..
            } = right;
            json!({"apiGroups": [group], "resources": [resource], "verbs": [verb]})
        });
        let version = format!("{RBAC}/v1");
        [
            json!({"apiVersion": "v1", "kind": "ServiceAccount"}),
            json!({"apiVersion": version, "kind": "Role", "rules": Vec::from_iter(rules)}),
            json!({
                "apiVersion": version,
                "kind": "RoleBinding",
                "roleRef": {"apiGroup": RBAC, "kind": "Role", "name": self.name},
                "subjects": [{"kind": "ServiceAccount", "name": self.name}],
            }),
        ]
    }
}

/// An image that the launcher has built has its architecture. A launcher that runs in the released
/// image has built none, and that image has both architectures.
fn node_selector() -> Json {
    match Path::new(PROGRAM).is_symlink() {
        true => json!({}),
        false => json!({"kubernetes.io/arch": architecture()}),
    }
}

fn mount(volume: &str, path: &str) -> Json {
    json!({"name": volume, "mountPath": path})
}

impl Confinement {
    fn security_context(self) -> Json {
        let without_root = |user: u32, seccomp: &str| {
            json!({
                "runAsNonRoot": true,
                "runAsUser": user,
                "allowPrivilegeEscalation": false,
                "capabilities": {"drop": ["ALL"]},
                "seccompProfile": {"type": seccomp},
            })
        };
        match self {
            Self::Restricted => without_root(USER, "RuntimeDefault"),
            Self::Unconfined { user } => {
                let mut context = without_root(user, "Unconfined");
                context["appArmorProfile"] = json!({"type": "Unconfined"});
                context
            }
            Self::Privileged => json!({"privileged": true, "runAsUser": 0}),
        }
    }
}
