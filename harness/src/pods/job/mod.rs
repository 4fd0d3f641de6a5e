//! The launcher's side of a Job: it creates the Job, calls into its pods, and removes it.
//!
//! * `manifest`: its objects; `status`: its pods as Kubernetes reports them
//! * `follow`: the loop that reads the pods' journals; `startup`: why a pod does not start
//! * `source`: where a pod's results are read; `folder`: what the launcher keeps in `--out`

mod folder;
mod follow;
mod manifest;
mod source;
mod startup;
mod status;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use harness_base::exit::Exit;
use harness_base::interrupt::{self, Interrupted, Leftover, Reminder};
use harness_base::invocation::program_name;
use harness_base::program::quoted;
use harness_base::threads::block_on;
use harness_cluster::artifacts::image::PROGRAM;
use harness_cluster::kubernetes::{CONTAINER, Kubectl, KubectlError, Right};
use harness_hunt::Refusal;
use harness_kafka::secure::concealed;
use serde_json::{Value as Json, json};

use super::infrastructure;
use super::protocol::{ASSIGNMENT, Assignment, RELEASE, RESULTS};
use super::relocation::Relocation;
pub use folder::{Entry, JobFolder};
pub use follow::{Endings, Follower};
pub use manifest::{Blueprint, Confinement, LABEL};
pub use status::Pod;

pub const RIGHTS: [Right; 14] = [
    Right::new("create", "batch", "jobs"),
    Right::new("get", "batch", "jobs"),
    Right::new("list", "batch", "jobs"),
    Right::new("delete", "batch", "jobs"),
    Right::new("get", "", "pods"),
    Right::new("list", "", "pods"),
    Right::new("delete", "", "pods"),
    Right::new("create", "", "pods/exec"),
    Right::new("get", "", "pods/log"),
    Right::new("create", "", "configmaps"),
    Right::new("get", "", "configmaps"),
    Right::new("patch", "", "configmaps"),
    Right::new("create", "", "secrets"),
    Right::new("list", "", "events"),
];

const TRANSFER_TIMEOUT: Duration = Duration::from_secs(600);
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(90);

pub struct Job {
    kubectl: Kubectl,
    pub name: String,
    pub assignment: Assignment,
    pub out: PathBuf,
    /// That of the assignment, with `out`.
    pub relocation: Relocation,
    pub folder: JobFolder,
    /// Whether this launcher has created it.
    pub is_new: bool,
    _reminder: Reminder,
}

/// Runs kubectl to its end.
pub fn call(kubectl: &Kubectl, arguments: &[&str], input: &[u8]) -> anyhow::Result<Vec<u8>> {
    Ok(block_on(kubectl.run_with_input(arguments, input))??)
}

fn is_not_found(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(KubectlError::NotFound(_)))
}

pub fn require_rights(kubectl: &Kubectl, rights: &[Right]) -> Result<(), Refusal> {
    let checked = block_on(kubectl.require_rights("harness-launcher", rights));
    checked.map_err(infrastructure)?.map_err(infrastructure)
}

pub fn collect_command(kubectl: &Kubectl, name: &str, out: &Path) -> String {
    let namespace = quoted(&kubectl.namespace().to_string());
    let out = quoted(&out.to_string_lossy());
    format!(
        "{} collect {name} --kubernetes {namespace} --out {out}",
        program_name()
    )
}

/// Deletes a Job, and waits until its pods are gone. Its other objects go with their owner.
pub fn delete(kubectl: &Kubectl, name: &str) -> anyhow::Result<()> {
    let kubectl = &kubectl.with_timeout(TRANSFER_TIMEOUT);
    let own = format!("--selector={LABEL}={name}");
    let delete = |words: &[&str]| {
        let common = ["delete", &own, "--wait=false", "--ignore-not-found"];
        call(kubectl, &[&common, words].concat(), &[])
    };
    // With their full grace period, the pods would take this for an eviction and wait for their
    // results to be collected. The kubelet does not shorten a grace period that has begun, so they
    // are deleted before their Job.
    let pods = [
        "pods",
        "--grace-period=1",
        "--field-selector=status.phase!=Succeeded",
    ];
    // An error must not spare the Job. The second attempt reports it, and meets any replacements.
    let _ = delete(&pods);
    delete(&["jobs"])?;
    delete(&pods)?;
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    while !call(kubectl, &["get", "pods", &own, "--output=name"], &[])?.is_empty() {
        if Instant::now() > deadline {
            warning!(
                PodTrouble,
                "Kubernetes is still deleting pods of the Job {name}"
            );
            break;
        }
        std::thread::sleep(Duration::from_secs(1));
    }
    Ok(())
}

impl Job {
    fn open(
        kubectl: Kubectl,
        name: &str,
        assignment: Assignment,
        out: &Path,
    ) -> anyhow::Result<Self> {
        interrupt::listen(|interrupted| {
            if interrupted == Interrupted::Once {
                to_stderr!("interrupted: stopping the pods, and collecting their results");
            }
        })?;
        let mut relocation = assignment.relocation.clone();
        relocation.add(RESULTS, out);
        let command = collect_command(&kubectl, name, out);
        let leftover = format!("the Job {name} in Kubernetes; run: {command} --stop");
        let folder = JobFolder::open(out, name, kubectl.namespace())?;
        std::fs::write(folder.file(ASSIGNMENT), serde_json::to_vec(&assignment)?)?;
        Ok(Self {
            folder,
            kubectl,
            name: name.to_owned(),
            assignment,
            out: out.to_owned(),
            relocation,
            is_new: false,
            _reminder: interrupt::remind_of(Leftover::ForTheUser(leftover)),
        })
    }

    /// Creates the Job and its other objects, or nothing.
    pub fn create(kubectl: Kubectl, blueprint: &Blueprint, out: &Path) -> Result<Self, Refusal> {
        let bad_input = |error: anyhow::Error| (Exit::BadInput, format!("{error:#}"));
        let manifest = blueprint.job(&kubectl).map_err(bad_input)?;
        let companions = blueprint.companions().map_err(bad_input)?;
        // The secrets among the flags have been copied for the pods.
        concealed::wipe_command_line().map_err(bad_input)?;
        let assignment = blueprint.assignment.clone();
        let mut job =
            Self::open(kubectl, &blueprint.name, assignment, out).map_err(infrastructure)?;
        job.is_new = true;
        if let Err(error) = job.submit(&manifest, companions) {
            job.remove();
            return Err(infrastructure(error));
        }
        to_stderr!(
            "created the Job {}; if this command dies, continue with: {}",
            job.name,
            job.collect_command()
        );
        Ok(job)
    }

    /// The Job comes first, because it owns the others. Its pods wait until those exist.
    fn submit(&self, manifest: &Json, mut companions: Vec<Json>) -> anyhow::Result<()> {
        let create = [
            "create",
            "--filename=-",
            "--output=jsonpath={.metadata.uid}",
        ];
        let uid = String::from_utf8(self.call(&create, manifest.to_string().as_bytes())?)?;
        let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": self.name, "uid": uid});
        for object in &mut companions {
            object["metadata"]["ownerReferences"] = json!([owner]);
        }
        let list = json!({"apiVersion": "v1", "kind": "List", "items": companions});
        // To validate a list, kubectl would fetch and parse the schema of the whole API.
        let create_list = ["create", "--filename=-", "--validate=false"];
        self.call(&create_list, list.to_string().as_bytes())?;
        Ok(())
    }

    /// Takes over a Job that another launcher has created.
    pub fn attach(kubectl: Kubectl, name: &str, out: &Path) -> anyhow::Result<Self> {
        // With the copy in `out`, what was collected is not lost if somebody has deleted the Job.
        let mut assignment = JobFolder::assignment_of(out, name);
        if assignment.is_none() {
            let settings: Json = block_on(kubectl.json(&["get", "configmap", name]))??;
            let text = settings["data"][ASSIGNMENT].as_str().unwrap_or_default();
            assignment = serde_json::from_str(text).ok();
        }
        let assignment = assignment.filter(|assignment| assignment.release == RELEASE);
        let assignment = assignment.with_context(|| {
            format!(
                "another release of the harness has created the Job {name}; collect it with that"
            )
        })?;
        Self::open(kubectl, name, assignment, out)
    }

    fn call(&self, arguments: &[&str], input: &[u8]) -> anyhow::Result<Vec<u8>> {
        call(&self.kubectl, arguments, input)
    }

    /// Changes the Job's ConfigMap.
    pub(crate) fn patch_settings(&self, change: &Json) -> anyhow::Result<()> {
        let arguments = [
            "patch",
            "configmap",
            &self.name,
            "--type=merge",
            "--patch-file=/dev/stdin",
        ];
        self.call(&arguments, change.to_string().as_bytes())
            .map(drop)
    }

    /// Runs a brief command of `harness pod` in a pod.
    fn ask(&self, pod: &str, words: &[&str]) -> anyhow::Result<Vec<u8>> {
        exec(&self.kubectl, pod, words, &[])
    }

    fn download(&self, pod: &str, name: &str) -> anyhow::Result<Vec<u8>> {
        let kubectl = self.kubectl.with_timeout(TRANSFER_TIMEOUT);
        exec(&kubectl, pod, &["download", name], &[])
    }

    /// Sends the run that the Job's folder has an archive of. A hunt shrinks it for `anomaly`.
    pub fn upload(&self, pod: &str, name: &str, anomaly: Option<&str>) -> anyhow::Result<()> {
        let packed = std::fs::read(self.folder.archive(name))?;
        let bytes = packed.len().to_string();
        let words = [&["upload", name, &bytes], anomaly.as_slice()].concat();
        let kubectl = self.kubectl.with_timeout(TRANSFER_TIMEOUT);
        exec(&kubectl, pod, &words, &packed).map(drop)
    }

    fn collect_command(&self) -> String {
        collect_command(&self.kubectl, &self.name, &self.out)
    }

    /// Removes it from Kubernetes and from `--out`. A failure must not cost the user the result.
    fn remove(&self) {
        if let Err(error) = delete(&self.kubectl, &self.name).and_then(|()| self.folder.remove()) {
            warning!(
                PodTrouble,
                "{error:#}; run: {} --remove",
                self.collect_command()
            );
        }
    }
}

fn exec(kubectl: &Kubectl, pod: &str, words: &[&str], input: &[u8]) -> anyhow::Result<Vec<u8>> {
    let stdin = format!("--stdin={}", !input.is_empty());
    let exec = [
        "exec",
        pod,
        &stdin,
        "--container",
        CONTAINER,
        "--",
        PROGRAM,
        "pod",
    ];
    call(kubectl, &[&exec, words].concat(), input)
}
