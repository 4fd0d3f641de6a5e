//! Runs the user's Compose CLI.

use std::ffi::OsString;
use std::process::Stdio;
use std::time::Duration;

use harness_base::interrupt::{self, ChildKind};
use harness_base::secrets;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::Value as Json;
use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::runtime::docker::endpoint;

const PROGRAMS: [&[&str]; 2] = [&["docker", "compose"], &["docker-compose"]];
/// For one command of the CLI, which may pull images and wait for health checks.
const CLI_TIMEOUT: Duration = Duration::from_secs(600);
const LAST_LINES: usize = 8;

/// Compose, with the options that precede each command.
#[derive(Clone)]
pub struct Cli {
    program: &'static [&'static str],
    options: Vec<OsString>,
}

impl Cli {
    pub async fn find() -> Result<Self, String> {
        for program in PROGRAMS {
            if run(program, &["version".into()], &[]).await.is_ok() {
                let options = Vec::new();
                return Ok(Self { program, options });
            }
        }
        Err("neither `docker compose` nor `docker-compose` is installed".to_owned())
    }

    /// Adds the option once for each value.
    pub fn with(mut self, option: &str, values: impl IntoIterator<Item: Into<OsString>>) -> Self {
        for value in values {
            self.options.extend([option.into(), value.into()]);
        }
        self
    }

    /// The resolved project. `input` is the file `-`.
    pub async fn config(&self, input: &[u8]) -> Result<Json, String> {
        let document = self.run(&["config", "--format=json"], input).await?;
        serde_json::from_slice(&document).map_err(|error| format!("`compose config`: {error}"))
    }

    pub async fn run(&self, words: &[&str], input: &[u8]) -> Result<Vec<u8>, String> {
        let mut arguments = self.options.clone();
        arguments.extend(words.iter().map(OsString::from));
        run(self.program, &arguments, input).await
    }
}

/// The process group of the CLI. Compose is a child of `docker`, and would outlive it.
struct KilledOnDrop(Option<u32>);

impl KilledOnDrop {
    fn disarm(&mut self) {
        self.0 = None;
    }
}

impl Drop for KilledOnDrop {
    fn drop(&mut self) {
        if let Some(leader) = self.0 {
            // It may have just exited.
            let _ = killpg(Pid::from_raw(leader.cast_signed()), Signal::SIGKILL);
        }
    }
}

/// Runs the CLI against our engine, and returns its output.
async fn run(program: &[&str], arguments: &[OsString], input: &[u8]) -> Result<Vec<u8>, String> {
    let failed = |why: String| format!("`{}` failed: {why}", program.join(" "));
    let mut command = Command::new(program[0]);
    command.args(&program[1..]).args(arguments);
    command.env("DOCKER_HOST", endpoint::find()?);
    command.env_remove("DOCKER_CONTEXT");
    // Ctrl-C must reach only the harness, which then removes the copy.
    command.process_group(0);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    command.stderr(Stdio::piped());
    let kind = ChildKind::Command(format!("`{}`", program.join(" ")));
    let started = interrupt::spawn(kind, || command.spawn(), Child::id);
    let (mut child, registered) = started.map_err(|error| failed(error.to_string()))?;
    let mut group = KilledOnDrop(child.id());
    let finished = async {
        if let Some(mut stdin) = child.stdin.take() {
            // A CLI that does not read it says why.
            let _ = stdin.write_all(input).await;
        }
        let output = child.wait_with_output().await;
        group.disarm();
        output
    };
    let output = timeout(CLI_TIMEOUT, finished).await;
    registered.has_exited();
    let output = output.unwrap_or_else(|elapsed| Err(elapsed.into()));
    match output.map_err(|error| failed(error.to_string()))? {
        output if output.status.success() => Ok(output.stdout),
        output => Err(failed(last_lines(&output.stderr))),
    }
}

/// The end of a program's output, indented and without secrets.
pub fn last_lines(output: &[u8]) -> String {
    let text = secrets::hidden(&String::from_utf8_lossy(output));
    let lines = Vec::from_iter(text.lines().filter(|line| !line.trim().is_empty()));
    lines[lines.len().saturating_sub(LAST_LINES)..].join("\n  ")
}
