//! Kills, stops and pauses containers, on engines with and without a cgroup freezer.

use std::time::Duration;

use bollard::Docker;
use bollard::errors::Error;
use bollard::query_parameters::{KillContainerOptionsBuilder, StopContainerOptionsBuilder};

use super::engine::{ignore_already_in_state, state};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PausedBy {
    /// The freezer of its cgroup.
    Freezer,
    /// SIGSTOP to its first process. The engine still reports it as running.
    Signal,
}

/// Signals a container's first process, if it is running.
pub async fn send(docker: &Docker, container: &str, signal: &str) -> Result<(), Error> {
    let options = KillContainerOptionsBuilder::default()
        .signal(signal)
        .build();
    ignore_already_in_state(docker.kill_container(container, Some(options)).await)
}

/// Shuts a container down gracefully, and kills it after `seconds`.
pub async fn stop(docker: &Docker, container: &str, seconds: i32) -> Result<(), Error> {
    let options = StopContainerOptionsBuilder::default().t(seconds).build();
    // The engine responds only when the container has exited.
    let grace = Duration::from_secs(seconds.unsigned_abs().into());
    let docker = docker.clone().with_timeout(docker.timeout() + grace);
    ignore_already_in_state(docker.stop_container(container, Some(options)).await)
}

/// Pauses a container. A rootless engine has a freezer only with delegated cgroups v2.
pub async fn pause(docker: &Docker, container: &str) -> Result<PausedBy, Error> {
    let paused = ignore_already_in_state(docker.pause_container(container).await);
    if paused.is_ok() || is_frozen(docker, container).await? {
        return Ok(PausedBy::Freezer);
    }
    send(docker, container, "STOP").await?;
    Ok(PausedBy::Signal)
}

/// Resumes a container, however it was paused.
pub async fn resume(docker: &Docker, container: &str) -> Result<(), Error> {
    match is_frozen(docker, container).await? {
        true => ignore_already_in_state(docker.unpause_container(container).await),
        false => send(docker, container, "CONT").await,
    }
}

async fn is_frozen(docker: &Docker, container: &str) -> Result<bool, Error> {
    Ok(state(docker, container).await?.paused == Some(true))
}
