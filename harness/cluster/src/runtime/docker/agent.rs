//! Runs one command of the agent in a container.

use bollard::Docker;
use bollard::exec::{CreateExecOptions, StartExecResults};
use futures_util::StreamExt as _;
use nemesis_core::agent::{AgentCommand, AgentReply};

use super::engine;

/// `program` is the command line that runs the agent in `container`.
pub async fn execute(
    docker: &Docker,
    container: &str,
    program: &[String],
    request: &AgentCommand,
) -> Result<AgentReply, String> {
    let options = CreateExecOptions {
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        cmd: Some([program, &request.arguments()].concat()),
        ..CreateExecOptions::default()
    };
    let mut printed = String::new();
    let executed = async {
        let exec = docker.create_exec(container, options).await?;
        if let StartExecResults::Attached { mut output, .. } =
            docker.start_exec(&exec.id, None).await?
        {
            while let Some(piece) = output.next().await {
                printed.push_str(&piece?.to_string());
            }
        }
        Ok(())
    };
    executed.await.map_err(|error| engine::message(&error))?;
    serde_json::from_str(printed.trim()).map_err(|_| format!("the agent printed {printed:?}"))
}
