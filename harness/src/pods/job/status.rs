//! The pods of a Job, and the Job itself, as Kubernetes reports them.

use harness_base::threads::block_on;
use harness_cluster::kubernetes::{CONTAINER, wrong_architecture};
use serde_json::Value as Json;

use super::{Job, LABEL, is_not_found};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    Pending,
    Running,
    Succeeded,
    Failed,
}

pub struct Pod {
    pub name: String,
    /// Its place in the Job, from 0. A replacement has the same.
    pub index: u64,
    pub phase: Phase,
    pub is_terminating: bool,
    pub(super) obstacle: Option<Obstacle>,
}

/// Why a pod does not run, in the words of Kubernetes.
pub enum Obstacle {
    Unschedulable(String),
    NotPulled {
        image: String,
        why: String,
    },
    /// With a whole sentence.
    WrongArchitecture(String),
    Failed(String),
}

fn text(value: &Json) -> &str {
    value.as_str().unwrap_or_default().trim()
}

fn items(value: &Json) -> impl Iterator<Item = &Json> {
    value.as_array().into_iter().flatten()
}

impl Pod {
    fn of(pod: &Json) -> Option<Self> {
        let (metadata, status) = (&pod["metadata"], &pod["status"]);
        let index = &metadata["annotations"]["batch.kubernetes.io/job-completion-index"];
        // An injected sidecar can outlive the harness, and keep the pod running.
        let mut containers = items(&status["containerStatuses"]);
        let own = containers.find(|container| container["name"] == CONTAINER);
        let exit_code = own.and_then(|own| own["state"]["terminated"]["exitCode"].as_i64());
        let phase = match (text(&status["phase"]), exit_code) {
            ("Succeeded", _) | (_, Some(0)) => Phase::Succeeded,
            ("Failed", _) | (_, Some(_)) => Phase::Failed,
            ("Running", None) => Phase::Running,
            _ => Phase::Pending,
        };
        Some(Self {
            name: text(&metadata["name"]).to_owned(),
            index: text(index).parse().ok()?,
            phase,
            is_terminating: metadata["deletionTimestamp"].is_string(),
            obstacle: obstacle_of_pod(status),
        })
    }
}

fn obstacle_of_pod(status: &Json) -> Option<Obstacle> {
    let mut conditions = items(&status["conditions"]);
    if let Some(condition) = conditions.find(|condition| condition["reason"] == "Unschedulable") {
        // What follows the first sentence is about preemption.
        let why = text(&condition["message"]).split(". ").next()?;
        return Some(Obstacle::Unschedulable(why.to_owned()));
    }
    if status["phase"] == "Failed" && status["message"].is_string() {
        return Some(Obstacle::Failed(text(&status["message"]).to_owned()));
    }
    let init_containers = items(&status["initContainerStatuses"]);
    let mut containers = init_containers.chain(items(&status["containerStatuses"]));
    containers.find_map(obstacle_of_container)
}

fn obstacle_of_container(container: &Json) -> Option<Obstacle> {
    let waiting = &container["state"]["waiting"];
    let terminated = &container["state"]["terminated"];
    let message = [text(&waiting["message"]), text(&terminated["message"])].concat();
    if let Some(sentence) = wrong_architecture(text(&container["image"]), &message) {
        return Some(Obstacle::WrongArchitecture(sentence));
    }
    if terminated["exitCode"]
        .as_i64()
        .is_some_and(|code| code != 0)
    {
        let last_line = text(&terminated["message"]).lines().last();
        let why = last_line.filter(|_| terminated["reason"] != "OOMKilled");
        let why = why.unwrap_or(text(&terminated["reason"]));
        return Some(Obstacle::Failed(why.to_owned()));
    }
    let why = text(&waiting["message"]);
    match text(&waiting["reason"]) {
        "ErrImagePull" | "ImagePullBackOff" | "ErrImageNeverPull" | "InvalidImageName" => {
            Some(Obstacle::NotPulled {
                image: text(&container["image"]).to_owned(),
                // Each layer of the runtime repeats the image's name, in quotes, before the cause.
                why: why.rsplit("\": ").next()?.to_owned(),
            })
        }
        "CreateContainerConfigError" | "CreateContainerError" => {
            Some(Obstacle::Failed(why.to_owned()))
        }
        _ => None,
    }
}

impl Job {
    fn get(&self, words: &[&str]) -> anyhow::Result<Json> {
        Ok(block_on(self.kubectl.json(&[&["get"], words].concat()))??)
    }

    /// The oldest first, so that a pod is read before its replacement.
    pub(super) fn pods(&self) -> anyhow::Result<Vec<Pod>> {
        let list = self.get(&["pods", &format!("--selector={LABEL}={}", self.name)])?;
        let mut pods = Vec::from_iter(items(&list["items"]));
        pods.sort_by_key(|pod| text(&pod["metadata"]["creationTimestamp"]));
        Ok(pods.into_iter().filter_map(Pod::of).collect())
    }

    /// Whether the Job has finished, or has been deleted.
    pub(super) fn is_over(&self) -> anyhow::Result<bool> {
        let job = match self.get(&["job", &self.name]) {
            Err(error) if is_not_found(&error) => return Ok(true),
            job => job?,
        };
        let has_finished = items(&job["status"]["conditions"]).any(|condition| {
            matches!(text(&condition["type"]), "Complete" | "Failed")
                && condition["status"] == "True"
        });
        Ok(has_finished)
    }

    /// Why the API server has refused to create a pod, as for a quota or for Pod Security.
    pub(super) fn refusal_of_pods(&self) -> anyhow::Result<Option<String>> {
        let fields = format!(
            "--field-selector=involvedObject.name={},reason=FailedCreate",
            self.name
        );
        let events = self.get(&["events", &fields])?;
        let mut messages = items(&events["items"]).map(|event| text(&event["message"]));
        // The Job's own account is created a moment after the Job.
        let own_account = format!("serviceaccount \"{}\" not found", self.name);
        let message = messages.find(|message| !message.contains(&own_account));
        let why = message.and_then(|message| message.rsplit("is forbidden: ").next());
        Ok(why.map(str::to_owned))
    }
}
