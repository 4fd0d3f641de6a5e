//! Ending and freezing the process of a container, on engines with and without a freezer.

use bollard::Docker;
use bollard::errors::Error;
use bollard::query_parameters::{KillContainerOptionsBuilder, StopContainerOptionsBuilder};

use super::engine::{settled, state};

/// What makes a container stand still.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PausedBy {
    /// The freezer of its cgroup.
    Freezer,
    /// SIGSTOP to its first process. The engine goes on saying that it runs.
    Signal,
}

/// A signal to the first process of a container, if that runs.
pub async fn send(docker: &Docker, container: &str, signal: &str) -> Result<(), Error> {
    let options = KillContainerOptionsBuilder::default()
        .signal(signal)
        .build();
    settled(docker.kill_container(container, Some(options)).await)
}

/// Shuts a container down gracefully, and kills it after `seconds`.
pub async fn stop(docker: &Docker, container: &str, seconds: i32) -> Result<(), Error> {
    let options = StopContainerOptionsBuilder::default().t(seconds).build();
    settled(docker.stop_container(container, Some(options)).await)
}

/// Makes a container stand still. A rootless engine has a freezer only with delegated cgroups v2.
pub async fn pause(docker: &Docker, container: &str) -> Result<PausedBy, Error> {
    let paused = settled(docker.pause_container(container).await);
    if paused.is_ok() || is_frozen(docker, container).await? {
        return Ok(PausedBy::Freezer);
    }
    send(docker, container, "STOP").await?;
    Ok(PausedBy::Signal)
}

/// Lets it go on, however it was paused.
pub async fn resume(docker: &Docker, container: &str) -> Result<(), Error> {
    match is_frozen(docker, container).await? {
        true => settled(docker.unpause_container(container).await),
        false => send(docker, container, "CONT").await,
    }
}

async fn is_frozen(docker: &Docker, container: &str) -> Result<bool, Error> {
    Ok(state(docker, container).await?.paused == Some(true))
}
