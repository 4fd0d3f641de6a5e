//! Runs `kubectl` in one namespace, with a time limit and typed errors.

use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::io::AsyncWriteExt;

use super::Namespace;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// Earlier releases refuse `--subresource=ephemeralcontainers`.
const OLDEST_MINOR_RELEASE: u32 = 32;
/// What the kernel and the container runtimes say of an image for another architecture.
const OF_WRONG_ARCHITECTURE: [&str; 3] = [
    "exec format error",
    "no match for platform",
    "no matching manifest",
];

/// Fails if this kubectl is too old to add agents to pods. One that does not say is given a try.
pub fn check_release(kubectl: &Path) -> Result<(), String> {
    let mut command = Command::new(kubectl);
    let output = command
        .args(["version", "--client", "--output=json"])
        .output();
    let printed = output.map(|output| output.stdout).unwrap_or_default();
    match minor_release(&printed) {
        Some(minor) if minor < OLDEST_MINOR_RELEASE => Err(format!(
            "kubectl 1.{minor} cannot add the harness's agents to pods; use kubectl \
             1.{OLDEST_MINOR_RELEASE} or newer, also for `harness image`"
        )),
        _ => Ok(()),
    }
}

/// Vendors append a sign, as in `30+`.
fn minor_release(printed: &[u8]) -> Option<u32> {
    let versions: serde_json::Value = serde_json::from_slice(printed).ok()?;
    let minor = versions["clientVersion"]["minor"].as_str()?;
    minor
        .trim_end_matches(|letter: char| !letter.is_ascii_digit())
        .parse()
        .ok()
}

/// If Kubernetes's `message` means that a node cannot run an image, this says so, with the fix.
pub fn wrong_architecture(image: &str, message: &str) -> Option<String> {
    let message = message.to_lowercase();
    let sign = OF_WRONG_ARCHITECTURE
        .iter()
        .find(|sign| message.contains(**sign))?;
    Some(format!(
        "the image {image} is built for another processor architecture than its node has \
         ({sign}); use an image for the nodes' architecture or for both (docs/container-image.md), \
         or choose other nodes with a nodeSelector in --pod-patch"
    ))
}

/// Why a call of `kubectl` failed. Each message is a whole sentence.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KubectlError {
    #[error("--kubernetes needs `kubectl`, which is not on the PATH; install it")]
    NotInstalled,
    /// The API server has no such object.
    #[error("{0}")]
    NotFound(String),
    /// A right is missing, or an admission controller such as Pod Security refused.
    #[error("{0}")]
    Forbidden(String),
    /// The object has changed since it was read, or exists already.
    #[error("{0}")]
    Conflict(String),
    #[error("{0}")]
    Failed(String),
}

impl From<KubectlError> for String {
    fn from(error: KubectlError) -> Self {
        error.to_string()
    }
}

/// `kubectl`, bound to a context and a namespace.
#[derive(Clone, Debug)]
pub struct Kubectl {
    namespace: Namespace,
    timeout: Duration,
}

impl Kubectl {
    pub fn new(namespace: Namespace) -> Self {
        Self {
            namespace,
            timeout: DEFAULT_TIMEOUT,
        }
    }

    /// A copy whose calls may take this long.
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        let namespace = self.namespace.clone();
        Self { namespace, timeout }
    }

    pub fn namespace(&self) -> &Namespace {
        &self.namespace
    }

    /// The command, for a caller that streams its input or output. It has a process group of its
    /// own, so that Ctrl-C does not end a call that the cleanup needs.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("kubectl");
        command.arg(format!("--context={}", self.namespace.context));
        command.arg(format!("--namespace={}", self.namespace.name));
        command.args(arguments).process_group(0);
        command
    }

    /// Runs a command, and returns its standard output.
    pub async fn run(&self, arguments: &[&str]) -> Result<Vec<u8>, KubectlError> {
        self.run_with_input(arguments, &[]).await
    }

    /// Runs a command with `--output=json`, and parses what it prints.
    pub async fn json<T: DeserializeOwned>(&self, arguments: &[&str]) -> Result<T, KubectlError> {
        let output = self.run(&[arguments, &["--output=json"]].concat()).await?;
        serde_json::from_slice(&output)
            .map_err(|error| self.error(arguments, &format!("its output is unexpected: {error}")))
    }

    /// [`Kubectl::run`] with a standard input, as for `create --filename=-`.
    pub async fn run_with_input(
        &self,
        arguments: &[&str],
        input: &[u8],
    ) -> Result<Vec<u8>, KubectlError> {
        let mut command = tokio::process::Command::from(self.command(arguments));
        command.stdin(Stdio::piped()).kill_on_drop(true);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => KubectlError::NotInstalled,
            _ => self.error(arguments, &error.to_string()),
        })?;
        let mut pipe = child.stdin.take().expect("it is piped");
        let write = async move {
            // If kubectl ends before it has read everything, its own message says why.
            let _ = pipe.write_all(input).await;
        };
        let call = async { tokio::join!(write, child.wait_with_output()).1 };
        let Ok(output) = tokio::time::timeout(self.timeout, call).await else {
            let why = format!("there was no response within {} s", self.timeout.as_secs());
            return Err(self.error(arguments, &why));
        };
        let output = output.map_err(|error| self.error(arguments, &error.to_string()))?;
        if output.status.success() {
            return Ok(output.stdout);
        }
        Err(self.error(arguments, &String::from_utf8_lossy(&output.stderr)))
    }

    /// Classifies what kubectl wrote to its standard error.
    fn error(&self, arguments: &[&str], printed: &str) -> KubectlError {
        let context = &self.namespace.context;
        if printed.contains("context was not found")
            || printed.contains(&format!("context \"{context}\" does not exist"))
        {
            return KubectlError::Failed(format!(
                "kubectl has no context `{context}`; `kubectl config get-contexts` lists the \
                 contexts, and KUBECONFIG names their file"
            ));
        }
        // Warnings and the log of retries come before the reason.
        let reason = printed.trim().lines().last().unwrap_or("it gave no reason");
        let verb = arguments.first().copied().unwrap_or_default();
        let message = format!("`kubectl {verb}` failed in {}: {reason}", self.namespace);
        if printed.contains("(NotFound)") {
            KubectlError::NotFound(message)
        } else if printed.contains("(Forbidden)") || printed.contains("denied the request") {
            KubectlError::Forbidden(message)
        } else if printed.contains("(Conflict)") || printed.contains("(AlreadyExists)") {
            KubectlError::Conflict(message)
        } else {
            KubectlError::Failed(message)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_release_of_a_vendors_kubectl_is_read() {
        let printed = br#"{"clientVersion": {"major": "1", "minor": "30+"}}"#;
        assert_eq!(minor_release(printed), Some(30));
        assert_eq!(minor_release(b"unknown flag: --output"), None);
    }
}
