//! Streams a container's log to the run's folder, so that it survives a killed harness.

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use bollard::Docker;
use bollard::container::LogOutput;
use bollard::query_parameters::AttachContainerOptionsBuilder;
use futures_util::StreamExt;
use harness_base::capture;
use harness_base::program::Log;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::inspection::inspect;

const POLL: Duration = Duration::from_millis(10);
const SLOWEST_POLL: Duration = Duration::from_millis(500);

/// The task that writes a container's output. It goes on if this is dropped.
pub struct Output(JoinHandle<()>);

/// Appends a container's output to a file until it exits. Call it before each start, so that no
/// output is lost or repeated.
pub async fn follow(docker: &Docker, container: &str, file: &Path) -> Result<Output, String> {
    let open = || capture::append_to(file).map_err(|error| format!("{}: {error}", file.display()));
    copy(docker, container, open()?, open()?).await
}

/// [`follow`] for the bounded log of a user's program.
pub async fn follow_into(docker: &Docker, container: &str, log: Log) -> Result<Output, String> {
    copy(docker, container, log.stream(), log.stream()).await
}

/// Each stream has a writer of its own, since the other may interrupt it within a secret.
async fn copy<W: Write + Send + 'static>(
    docker: &Docker,
    container: &str,
    mut output: W,
    mut errors: W,
) -> Result<Output, String> {
    // For the secrets in its environment, which may come from its image.
    inspect(docker, container).await?;
    let options = AttachContainerOptionsBuilder::default().stream(true);
    let options = options.stdout(true).stderr(true).build();
    let attached = docker.attach_container(container, Some(options)).await;
    let mut attached = attached.map_err(|error| super::engine::message(&error))?;
    Ok(Output(tokio::spawn(async move {
        while let Some(Ok(piece)) = attached.output.next().await {
            let stream = match piece {
                LogOutput::StdErr { .. } => &mut errors,
                _ => &mut output,
            };
            // A full disk leaves a gap in the log, but does not end the run.
            let _ = stream.write_all(piece.as_ref());
        }
    })))
}

/// Waits until a container has exited and its output is in the file, and returns its exit code.
pub async fn until_exit(docker: Docker, container: String, output: Output) -> Option<i32> {
    let _ = output.0.await;
    // The engine learns of the exit a moment later, and a process may close its output early.
    let began = Instant::now();
    loop {
        if let Ok(state) = super::engine::state(&docker, &container).await
            && state.running == Some(false)
        {
            return state.exit_code.and_then(|code| i32::try_from(code).ok());
        }
        sleep((POLL + began.elapsed() / 10).min(SLOWEST_POLL)).await;
    }
}
