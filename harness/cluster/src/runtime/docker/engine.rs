//! The container engine: connecting, interpreting its errors, and the labels that identify a run's
//! resources.

pub(super) mod own_container;

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use bollard::Docker;
use bollard::errors::Error;
use bollard::models::{ContainerState, ContainerSummary, Mount, MountType};
use bollard::query_parameters::ContainerArchiveInfoOptionsBuilder;
use nemesis_core::{ClusterError, NodeId};
use tokio::time::{Instant, sleep, timeout};

use super::endpoint;
use crate::runtime::local::ledger::ProcessId;
use crate::runtime::{KAFKA_IMAGE, RuntimeError, refused};

/// The label with the run's id, on everything that a run creates.
pub const RUN: &str = "harness.run";
/// The label with the path of the run's journal, which is locked while the run is alive.
pub const JOURNAL: &str = "harness.journal";
/// The label with the host on which that path is valid.
pub const HOST: &str = "harness.host";
/// The owner's PID namespace. Containers on the host's network share its name, but not its files.
pub(super) const NAMESPACE: &str = "harness.pid-namespace";
/// The owner's [`ProcessId`] as JSON, for when its journal is hidden or was deleted.
pub(super) const PROCESS: &str = "harness.process";
/// The id of the container in which the owner runs, if that is one of this engine.
pub(super) const CONTAINER: &str = "harness.container";
/// The label of an empty volume that marks a cluster as kept, for runs that cannot see its folder.
pub(super) const KEPT: &str = "harness.kept";

const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

pub struct Engine {
    pub docker: Docker,
    pub is_podman: bool,
    /// Its name, version and address, for the user.
    pub description: String,
}

impl Engine {
    /// Connects to the engine. The error includes a remedy.
    ///
    /// No API version is negotiated: bollard sends none, so each engine uses its own.
    pub async fn find() -> Result<Self, String> {
        let host = endpoint::find()?;
        let help = |error: Error| {
            let advice = match host.starts_with("unix://") {
                true => "is the engine running?",
                false => "only unix:// is supported; run the harness on the engine's machine",
            };
            format!("no engine responds at {host}: {error}; {advice}")
        };
        let docker = Docker::connect_with_host(&host).map_err(help)?;
        let Ok(version) = timeout(TIMEOUT, docker.version()).await else {
            let seconds = TIMEOUT.as_secs();
            return Err(format!(
                "the engine at {host} did not respond within {seconds} s"
            ));
        };
        let version = version.map_err(help)?;
        own_container::learn_from(&docker).await;
        let mut parts = version.components.iter().flatten();
        let is_podman = parts.any(|part| part.name.starts_with("Podman"));
        let name = if is_podman { "Podman" } else { "Docker" };
        let number = version.version.as_deref().unwrap_or("(unknown version)");
        Ok(Self {
            docker,
            is_podman,
            description: format!("{name} {number} responds at {host}"),
        })
    }
}

pub async fn connect() -> Result<Docker, String> {
    Ok(Engine::find().await?.docker)
}

pub fn is_missing(error: &Error) -> bool {
    has_status(error, &[404])
}

/// Whether the error means that the container is already in the requested state.
pub fn is_already_in_state(error: &Error) -> bool {
    // Podman reports this as 500.
    has_status(error, &[304, 409]) || message(error).starts_with("can only kill running")
}

/// Treats "already in that state" as success.
pub fn ignore_already_in_state(done: Result<(), Error>) -> Result<(), Error> {
    match done {
        Err(error) if is_already_in_state(&error) => Ok(()),
        other => other,
    }
}

/// Retries a query until its response parses: Podman's containers pass through states that Docker's
/// API lacks (`stopped`, `initialized`).
pub async fn retry_unparsable<T, F: Future<Output = Result<T, Error>>>(
    query: impl Fn() -> F,
) -> Result<T, Error> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match query().await {
            Err(Error::JsonDataError { .. }) if Instant::now() < deadline => {
                sleep(RETRY_BACKOFF).await
            }
            result => return result,
        }
    }
}

pub async fn state(docker: &Docker, container: &str) -> Result<ContainerState, Error> {
    let inspected = retry_unparsable(|| docker.inspect_container(container, None)).await?;
    Ok(inspected.state.unwrap_or_default())
}

/// Whether a container has this file. It need not be running.
pub async fn has_file(docker: &Docker, container: &str, path: String) -> Result<bool, String> {
    let options = ContainerArchiveInfoOptionsBuilder::new().path(&path);
    let found = docker.get_container_archive_info(container, Some(options.build()));
    match found.await {
        Ok(_) => Ok(true),
        Err(error) if is_missing(&error) => Ok(false),
        Err(error) => Err(message(&error)),
    }
}

pub fn read_only_mount(source: &Path, target: &str) -> Mount {
    Mount {
        source: Some(source.display().to_string()),
        target: Some(target.to_owned()),
        typ: Some(MountType::BIND),
        read_only: Some(true),
        ..Mount::default()
    }
}

fn has_status(error: &Error, wanted: &[u16]) -> bool {
    match error {
        Error::DockerResponseServerError { status_code, .. } => wanted.contains(status_code),
        _ => false,
    }
}

pub fn ignore_missing(result: Result<(), Error>) -> Result<(), Error> {
    result.or_else(|error| is_missing(&error).then_some(()).ok_or(error))
}

pub fn name_of(container: &ContainerSummary) -> String {
    let name = container.names.iter().flatten().chain(&container.id).next();
    name.map_or("", |it| it.trim_start_matches('/')).to_owned()
}

pub fn failed(what: String) -> impl FnOnce(Error) -> RuntimeError {
    move |error| RuntimeError::failed(what, message(&error))
}

/// For `map_err`: an operation failed on one node.
pub fn on(node: NodeId, what: &str) -> impl Fn(Error) -> ClusterError + use<> {
    let what = what.to_owned();
    move |error| refused(&what, node, message(&error))
}

/// The engine's message, without bollard's wrapping.
pub fn message(error: &Error) -> String {
    match error {
        Error::DockerResponseServerError { message, .. } => message.clone(),
        Error::JsonDataError { message, .. } if message.contains("`initialized`") => {
            "Podman has a container that was attached to and never started; `podman ps -a` shows \
             it as Initialized, `podman rm -f` removes it"
                .to_owned()
        }
        other => other.to_string(),
    }
}

/// [`message`], or how to get the image if the engine lacks it.
pub(super) fn with_hint(image: &str, error: &Error) -> String {
    if !is_missing(error) {
        return message(error);
    }
    let (kafka, _) = KAFKA_IMAGE.split_once(':').unwrap_or_default();
    let hint = match image.split_once(':') {
        Some((name, version)) if name == kafka => {
            format!("; `targets/kafka/build-image.sh {version}` builds it")
        }
        _ => format!("; build it, or fetch it with `docker pull {image}`"),
    };
    format!("the engine lacks the image {image}{hint}")
}

/// Identifies where journal paths are valid: the boot id, and the host name, which differs inside a
/// container that was given the engine's socket.
pub fn this_host() -> String {
    let read = |name: &str| {
        let text = std::fs::read_to_string(Path::new("/proc/sys/kernel").join(name));
        text.unwrap_or_default().trim().to_owned()
    };
    format!("{}/{}", read("random/boot_id"), read("hostname"))
}

pub(super) fn this_namespace() -> String {
    let link = std::fs::read_link("/proc/self/ns/pid").unwrap_or_default();
    link.display().to_string()
}

pub fn labels(run: &str, journal: &Path) -> HashMap<String, String> {
    let journal = std::path::absolute(journal).unwrap_or_else(|_| journal.to_owned());
    let process = serde_json::to_string(&ProcessId::now(std::process::id()));
    let mut labels = HashMap::from([
        (RUN.to_owned(), run.to_owned()),
        (JOURNAL.to_owned(), journal.display().to_string()),
        (HOST.to_owned(), this_host()),
        (NAMESPACE.to_owned(), this_namespace()),
        (PROCESS.to_owned(), process.unwrap_or_default()),
    ]);
    labels.extend(own_container::get().map(|own| (CONTAINER.to_owned(), own.id.clone())));
    labels
}

/// A filter for the resources of one run, or of all runs.
pub fn filter(run: Option<&str>) -> HashMap<String, Vec<String>> {
    let label = match run {
        Some(run) => format!("{RUN}={run}"),
        None => RUN.to_owned(),
    };
    HashMap::from([("label".to_owned(), vec![label])])
}
