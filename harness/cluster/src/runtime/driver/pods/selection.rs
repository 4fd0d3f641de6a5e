//! The pods that `--kubernetes` and `--selector` name, and the rights that the driver uses on them.

use std::fmt;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use harness_base::interrupt;
use harness_base::limits::Limits;
use nix::sys::prctl;
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use tokio::process::{Child, Command};
use tokio::time::sleep;

use super::objects::{List, Pod};
use crate::kubernetes::{Kubectl, Namespace, Right};

const ROLE: &str = "harness";
pub(super) const RETRY_BACKOFF: Duration = Duration::from_secs(1);

pub(super) const CREATE_PODS: Right = Right::new("create", "", "pods");
pub(super) const DELETE_PODS: Right = Right::new("delete", "", "pods");
pub(super) const PATCH_PODS: Right = Right::new("patch", "", "pods");
pub(super) const GET_SETS: Right = Right::new("get", "apps", "statefulsets");
pub(super) const PATCH_SETS: Right = Right::new("patch", "apps", "statefulsets");
const LIST_PODS: Right = Right::new("list", "", "pods");
const GET_PODS: Right = Right::new("get", "", "pods");
const LIST_SERVICES: Right = Right::new("list", "", "services");
const FORWARD_PORTS: Right = Right::new("create", "", "pods/portforward");

/// Every right that the driver uses.
pub const RIGHTS: &[Right] = &[
    GET_PODS,
    LIST_PODS,
    LIST_SERVICES,
    FORWARD_PORTS,
    Right::new("watch", "", "pods"),
    DELETE_PODS,
    Right::new("get", "", "pods/log"),
    Right::new("create", "", "pods/exec"),
    Right::new("get", "", "pods/ephemeralcontainers"),
    Right::new("patch", "", "pods/ephemeralcontainers"),
    CREATE_PODS,
    PATCH_PODS,
    GET_SETS,
    PATCH_SETS,
];
const TO_FIND_BROKERS: [Right; 4] = [GET_PODS, LIST_PODS, LIST_SERVICES, FORWARD_PORTS];
const OPTIONAL: [Right; 4] = [CREATE_PODS, PATCH_PODS, GET_SETS, PATCH_SETS];

/// What a driver is opened for, which decides what it may do to the pods.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// A dry run, which adds no agent.
    Description,
    /// Only requests are sent. Agents are added if the brokers cannot be found without them.
    Requests,
    #[default]
    Faults,
}

/// A cluster in Kubernetes, as the user names it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Selection {
    pub namespace: Namespace,
    pub selector: String,
    /// The image of the agents.
    pub image: String,
    /// The user's changes to the pod in which that image is tried.
    #[serde(skip)]
    pub pod_patch: Option<PathBuf>,
    /// How long that pod may wait for its node.
    #[serde(skip)]
    pub scheduling_timeout: Duration,
    #[serde(skip)]
    pub purpose: Purpose,
    /// The user has declared that the records are not on the brokers' own disks.
    #[serde(skip)]
    pub has_shared_storage: bool,
    /// A Metadata response need not list every broker.
    #[serde(skip)]
    pub is_leaderless: bool,
    /// The limits that follow from the user's flags.
    #[serde(skip)]
    pub limits: Limits,
}

impl fmt::Display for Selection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "`{}` in {}", self.selector, self.namespace)
    }
}

impl Selection {
    pub fn new(namespace: Namespace, selector: String, image: String) -> Self {
        Self {
            namespace,
            selector,
            image,
            pod_patch: None,
            scheduling_timeout: Duration::ZERO,
            purpose: Purpose::default(),
            has_shared_storage: false,
            is_leaderless: false,
            limits: Limits::default(),
        }
    }

    pub(super) fn kubectl(&self) -> Kubectl {
        Kubectl::new(self.namespace.clone())
    }

    pub(super) fn argument(&self) -> String {
        format!("--selector={}", self.selector)
    }

    /// Starts a kubectl that runs until it is dropped, or the harness dies.
    pub(super) fn spawn(&self, arguments: &[&str]) -> Result<Child, String> {
        let mut command = Command::from(self.kubectl().command(arguments));
        command.stdin(Stdio::piped()).kill_on_drop(true);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        // SAFETY: between fork and exec, only one system call is made.
        unsafe {
            command.pre_exec(|| Ok(prctl::set_pdeathsig(Signal::SIGKILL)?));
        }
        let child = command.spawn();
        child.map_err(|error| format!("kubectl cannot be started: {error}"))
    }

    /// Fails if a right is missing that the purpose needs, and returns the other missing ones.
    pub(super) async fn check_rights(&self) -> Result<Vec<Right>, String> {
        let missing = self.kubectl().missing_rights(RIGHTS).await?;
        let mut needed = missing.clone();
        needed.retain(|right| match self.purpose {
            Purpose::Faults => !OPTIONAL.contains(right),
            Purpose::Description | Purpose::Requests => TO_FIND_BROKERS.contains(right),
        });
        match needed.is_empty() {
            true => Ok(missing),
            false => Err(self.kubectl().explain_missing(ROLE, &needed)),
        }
    }

    /// The matching pods, without those of Jobs and those that have finished.
    pub(super) async fn pods(&self) -> Result<Vec<Pod>, String> {
        let arguments = ["get", "pods", &self.argument()];
        let mut pods = self.kubectl().json::<List<Pod>>(&arguments).await?.items;
        pods.retain(|pod| pod.workload().is_none_or(|owner| owner.kind != "Job"));
        pods.retain(|pod| !pod.has_finished());
        Ok(pods)
    }

    /// Waits until every matching pod passes its readiness probe.
    pub(super) async fn ready_pods(&self) -> Result<Vec<Pod>, String> {
        let wait = self.limits.start().wait(&interrupt::is_interrupted);
        loop {
            let pods = self.pods().await?;
            if pods.is_empty() {
                let Namespace { context, name } = &self.namespace;
                return Err(format!(
                    "no pod matches the selector {self}; `kubectl --context {context} -n {name} \
                     get pods --show-labels` lists the labels"
                ));
            }
            let Some(unready) = pods.iter().find(|pod| !pod.is_ready()) else {
                return Ok(pods);
            };
            if let Err(why) = wait.check(unready.why_not_ready()) {
                return Err(format!(
                    "{why}; every pod of {self} must be ready before a test"
                ));
            }
            sleep(RETRY_BACKOFF * 2).await;
        }
    }
}
