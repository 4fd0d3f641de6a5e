//! The engine: whether it answers, what its errors mean, and the labels by which everything of
//! ours is found again.

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use bollard::Docker;
use bollard::errors::Error;
use bollard::models::{ContainerState, ContainerSummary};
use nemesis::{ClusterError, NodeId};
use tokio::time::{Instant, sleep, timeout};

use super::endpoint;
use crate::runtime::{RuntimeError, refused};

/// On everything that a run makes: the run's id.
pub const RUN: &str = "harness.run";
/// The path of the run's journal, whose lock says whether the run is alive.
pub const JOURNAL: &str = "harness.journal";
/// On which machine that path means something.
pub const HOST: &str = "harness.host";

/// An engine that is there answers within this.
const PATIENCE: Duration = Duration::from_secs(10);
const AGAIN: Duration = Duration::from_millis(20);

/// An engine that answers.
pub struct Engine {
    pub docker: Docker,
    pub is_podman: bool,
    /// Which, and where, in words.
    pub description: String,
}

impl Engine {
    /// Finds it. The error says what is wrong and what would help.
    ///
    /// No version of the API is agreed on: bollard sends none, so each engine answers in its own.
    pub async fn find() -> Result<Self, String> {
        let host = endpoint::find()?;
        let help = |error: Error| {
            let advice = match host.starts_with("unix://") {
                true => "is the engine running?",
                false => "only unix:// is spoken here: run the harness on the engine's machine",
            };
            format!("no engine answers at {host}: {error}; {advice}")
        };
        let docker = Docker::connect_with_host(&host).map_err(help)?;
        let Ok(version) = timeout(PATIENCE, docker.version()).await else {
            let seconds = PATIENCE.as_secs();
            return Err(format!(
                "the engine at {host} does not answer within {seconds} s"
            ));
        };
        let version = version.map_err(help)?;
        let mut parts = version.components.iter().flatten();
        let is_podman = parts.any(|part| part.name.starts_with("Podman"));
        let name = if is_podman { "Podman" } else { "Docker" };
        let number = version.version.as_deref().unwrap_or("of no version");
        Ok(Self {
            docker,
            is_podman,
            description: format!("{name} {number} answers at {host}"),
        })
    }
}

/// The client of [`Engine::find`].
pub async fn connect() -> Result<Docker, String> {
    Ok(Engine::find().await?.docker)
}

/// Whether the engine says that there is no such thing.
pub fn is_missing(error: &Error) -> bool {
    has_status(error, &[404])
}

/// Whether the engine says that a container is in the wanted state already: what is to be started
/// runs, what is to be killed does not.
pub fn is_so_already(error: &Error) -> bool {
    // Podman says it with 500.
    has_status(error, &[304, 409]) || message(error).starts_with("can only kill running")
}

/// Takes as done what the engine says is so already.
pub fn settled(done: Result<(), bollard::errors::Error>) -> Result<(), bollard::errors::Error> {
    match done {
        Err(error) if is_so_already(&error) => Ok(()),
        other => other,
    }
}

/// Asks about containers until the answer can be read: those of Podman pass through states that
/// Docker's API does not have (`stopped`, `initialized`).
pub async fn steadily<T, F: Future<Output = Result<T, Error>>>(
    ask: impl Fn() -> F,
) -> Result<T, Error> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match ask().await {
            Err(Error::JsonDataError { .. }) if Instant::now() < deadline => sleep(AGAIN).await,
            answer => return answer,
        }
    }
}

/// The state of a container.
pub async fn state(docker: &Docker, container: &str) -> Result<ContainerState, Error> {
    let inspected = steadily(|| docker.inspect_container(container, None)).await?;
    Ok(inspected.state.unwrap_or_default())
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

/// The error of something that failed on one node.
pub fn on(node: NodeId, what: &str) -> impl Fn(Error) -> ClusterError + use<> {
    let what = what.to_owned();
    move |error| refused(&what, node, message(&error))
}

/// What the engine said, without our client's words around it.
pub fn message(error: &Error) -> String {
    match error {
        Error::DockerResponseServerError { message, .. } => message.clone(),
Error::JsonDataError { message, .. } if message.contains("`initialized`") => {
"Podman has a container that was attached to and never started; `podman ps -a` shows it \
             as Initialized, `podman rm -f` removes it".to_owned()
}
        other => other.to_string(),
    }
}

/// This machine, as far as journals are concerned: its kernel's boot, and its host name, which a
/// container that was given the engine's socket does not share.
pub fn this_host() -> String {
    let read = |name: &str| {
        let text = std::fs::read_to_string(Path::new("/proc/sys/kernel").join(name));
        text.unwrap_or_default().trim().to_owned()
    };
    format!("{}/{}", read("random/boot_id"), read("hostname"))
}

/// The labels of a run.
pub fn labels(run: &str, journal: &Path) -> HashMap<String, String> {
    let journal = std::path::absolute(journal).unwrap_or_else(|_| journal.to_owned());
    HashMap::from([
        (RUN.to_owned(), run.to_owned()),
        (JOURNAL.to_owned(), journal.display().to_string()),
        (HOST.to_owned(), this_host()),
    ])
}

/// A filter for things with one of our labels: of one run, or of any.
pub fn filter(run: Option<&str>) -> HashMap<String, Vec<String>> {
    let label = match run {
        Some(run) => format!("{RUN}={run}"),
        None => RUN.to_owned(),
    };
    HashMap::from([("label".to_owned(), vec![label])])
}
