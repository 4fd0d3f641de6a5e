//! Starts the agent in a shell on a node, and copies it there first if necessary.
//!
//! `exec` gets the single argument `sh`, and everything else goes to that shell's input. So it does
//! not matter whether the transport parses its arguments again, as SSH does. A shell may read
//! ahead, so each step waits for the output of the one before.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use harness_base::program::quoted;
use nemesis_core::agent::serve::{Greeting, PROTOCOL};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Child;
use tokio::time::timeout;

use super::session::Pipes;
use crate::artifacts::portable::loaded_length;
use crate::artifacts::{Executable, Role, libraries};

/// Begins the lines that the shell prints for us. A login may print others.
const MARK: &str = "harness-exec:";
const CHUNK_BYTES: usize = 256 << 10;
const INSTALL_IT: &str = "install nemesis-agent there, and name it in the key `agent`";

/// Runs the agent with `arguments`, which are shell words. `program` is its path on the node;
/// without one, this program is used. `limit` applies to each step.
pub(super) async fn start(
    child: Child,
    program: Option<&str>,
    arguments: &str,
    limit: Duration,
) -> Result<(Pipes, Greeting), String> {
    let mut shell = RemoteShell {
        pipes: Pipes::of(child)?,
        limit,
    };
    match shell.start(program, arguments).await {
        Ok(greeting) => Ok((shell.pipes, greeting)),
        Err(why) => Err(format!("{why}{}", shell.pipes.abandon().await)),
    }
}

struct RemoteShell {
    pipes: Pipes,
    limit: Duration,
}

impl RemoteShell {
    async fn start(&mut self, program: Option<&str>, arguments: &str) -> Result<Greeting, String> {
        let machine = self.ask("", "$(uname -m)").await.map_err(|why| {
            format!(
                "no shell responded ({why}); the command must run its arguments on the node and \
                 pass on its standard input, without a prompt or a terminal"
            )
        })?;
        let command = match program {
            Some(path) => command_of(path),
            None => self.provide(&machine).await?,
        };
        self.write(format!("{command} {arguments}; exit\n").as_bytes())
            .await?;
        let line = self.read("{").await.map_err(|why| match program {
            Some(path) => format!("the agent {path} did not start ({why})"),
            None => format!(
                "the agent did not start ({why}); if programs cannot run from the node's \
                 temporary directory, {INSTALL_IT}"
            ),
        })?;
        let greeting: Greeting = serde_json::from_str(&line).unwrap_or_default();
        match greeting.protocol {
            PROTOCOL => Ok(greeting),
            _ => Err(format!(
                "the agent is not from this release of the harness: it printed {line}"
            )),
        }
    }

    /// Makes this program available on the node, and returns the command that runs it as an agent.
    async fn provide(&mut self, machine: &str) -> Result<String, String> {
        let this = Executable::this().map_err(|error| format!("opening the harness: {error}"))?;
        let (path, role) = (quoted(&this.path().to_string_lossy()), Role::Agent.word());
        let pid = std::process::id();
        let is_here = format!("$([ -x {path} ] && [ {path} -ef /proc/{pid}/exe ] && echo yes)");
        if self.ask("", &is_here).await? == "yes" {
            return Ok(format!("{path} {role}"));
        }
        let ours = std::env::consts::ARCH;
        if machine != ours {
            return Err(format!(
                "the node is {machine} and the harness is built for {ours}; {INSTALL_IT}"
            ));
        }
        let (files, has_loader) = files_of(&this)?;
        let copied = self.copy(&files).await;
        copied.map_err(|why| format!("copying the agent failed ({why}); or {INSTALL_IT}"))?;
        Ok(match has_loader {
            true => format!(r#""$dir/loader" --library-path "$dir" "$dir/harness" {role}"#),
            false => format!(r#""$dir/harness" {role}"#),
        })
    }

    /// Copies files into a private directory `$dir`, which the shell removes when it exits.
    async fn copy(&mut self, files: &[(String, Bytes)]) -> Result<(), String> {
        let create = r#"dir=$(mktemp -d "${TMPDIR:-/tmp}/harness-agent.XXXXXX") || exit; "#;
        let remove = r#"trap 'rm -rf "$dir"' EXIT; trap exit HUP INT PIPE TERM; "#;
        self.ask(&format!("{create}{remove}"), "").await?;
        for (name, content) in files {
            let (file, bytes) = (format!(r#""$dir"/{}"#, quoted(name)), content.len());
            // On a failure the shell must exit, or it would execute the rest of the file.
            let receive = format!(
                "echo {MARK}; head -c {bytes} >{file} && chmod +x {file} || exit; echo {MARK}\n"
            );
            self.write(receive.as_bytes()).await?;
            self.read(MARK).await?;
            for chunk in content.chunks(CHUNK_BYTES) {
                self.write(chunk).await?;
            }
            self.read(MARK).await?;
        }
        Ok(())
    }

    /// Runs `commands`, and returns the value of the shell expression `value`.
    async fn ask(&mut self, commands: &str, value: &str) -> Result<String, String> {
        let line = format!("{commands}echo; echo \"{MARK}{value}\"\n");
        self.write(line.as_bytes()).await?;
        Ok(self.read(MARK).await?[MARK.len()..].to_owned())
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<(), String> {
        match timeout(self.limit, self.pipes.input.write_all(bytes)).await {
            Ok(written) => written.map_err(|_| "it exited".to_owned()),
            Err(_) => Err(self.too_slow()),
        }
    }

    /// Reads the next line that begins with `prefix`.
    async fn read(&mut self, prefix: &str) -> Result<String, String> {
        let (limit, pipes) = (self.limit, &mut self.pipes);
        let wanted = async {
            loop {
                let line = pipes.line().await?;
                if line.starts_with(prefix) {
                    return Some(line);
                }
            }
        };
        match timeout(limit, wanted).await {
            Ok(line) => line.ok_or_else(|| "it exited".to_owned()),
            Err(_) => Err(self.too_slow()),
        }
    }

    fn too_slow(&self) -> String {
        format!(
            "it did not finish within `timeout-seconds` ({})",
            self.limit.as_secs_f64()
        )
    }
}

/// The command for an installed `nemesis-agent` or `harness`.
fn command_of(path: &str) -> String {
    let name = path.rsplit('/').next().unwrap_or(path);
    match name.starts_with("harness") {
        true => format!("{} {}", quoted(path), Role::Agent.word()),
        false => quoted(path),
    }
}

/// The program and, so that the node's libc does not matter, its loader and libraries. Also returns
/// whether it has a loader.
fn files_of(program: &Executable) -> Result<(Vec<(String, Bytes)>, bool), String> {
    let unreadable = |path: &Path, error| format!("reading {}: {error}", path.display());
    let path = program.path();
    let content = program.mapped().map_err(|error| unreadable(path, error))?;
    let needed = libraries::of(path, &content)?;
    let length = loaded_length(&content).unwrap_or(content.len());
    let mut files = vec![("harness".to_owned(), content.slice(..length))];
    let loader = needed.loader.map(|path| ("loader".to_owned(), path));
    let has_loader = loader.is_some();
    for (name, path) in loader.into_iter().chain(needed.files) {
        let content = std::fs::read(&path).map_err(|error| unreadable(&path, error))?;
        files.push((name, content.into()));
    }
    Ok((files, has_loader))
}
