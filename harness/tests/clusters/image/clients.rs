//! Third-party clients, run as processes.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::process::Command;

const SCRIPT: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/clusters/image/client.py"
);
/// Nothing here takes longer, unless it hangs.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A client program.
pub enum Client {
    /// `kcat`, on whatever librdkafka the system has.
    Kcat,
    /// A Python that has confluent-kafka.
    Python(PathBuf),
}

impl Client {
    /// The Python that `CLIENTS_PYTHON` names.
    pub fn python() -> Self {
        let python = std::env::var_os("CLIENTS_PYTHON").unwrap_or_else(|| "python3".into());
        Self::Python(python.into())
    }

    /// The client's listing of the cluster's metadata.
    pub async fn list(&self, bootstrap: &str) -> String {
        run(self.command(&["-L"], "list", bootstrap, ""), "").await
    }

    /// Sends each line as a message, and waits for every acknowledgement (acks=all).
    pub async fn produce(&self, bootstrap: &str, topic: &str, lines: &[String]) {
        let options = ["-P", "-t", topic, "-X", "acks=all"];
        let command = self.command(&options, "produce", bootstrap, topic);
        run(command, &(lines.join("\n") + "\n")).await;
    }

    /// Reads all partitions from the beginning to the end.
    pub async fn consume(&self, bootstrap: &str, topic: &str, count: usize) -> Vec<String> {
        let options = ["-C", "-t", topic, "-o", "beginning", "-e", "-q"];
        let mut command = self.command(&options, "consume", bootstrap, topic);
        if matches!(self, Self::Python(_)) {
            command.arg(count.to_string());
        }
        let told = run(command, "").await;
        told.lines().map(str::to_owned).collect()
    }

    fn command(&self, options: &[&str], verb: &str, bootstrap: &str, topic: &str) -> Command {
        match self {
            Self::Kcat => {
                let mut command = Command::new("kcat");
                command.args(["-b", bootstrap]).args(options);
                // Debian's librdkafka assumes too old a version for a broker that it cannot
                // identify.
                command.args(["-X", "broker.version.fallback=2.3.0"]);
                command
            }
            Self::Python(python) => {
                let mut command = Command::new(python);
                command.args([SCRIPT, verb, bootstrap, topic]);
                command
            }
        }
    }
}

/// Runs a client, which must succeed, and returns its output.
async fn run(mut command: Command, input: &str) -> String {
    command.kill_on_drop(true).stdin(Stdio::piped());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the client starts");
    let mut stdin = child.stdin.take().expect("it has an input");
    let input = input.to_owned();
    let fed = tokio::spawn(async move { stdin.write_all(input.as_bytes()).await });
    let ended = tokio::time::timeout(TIMEOUT, child.wait_with_output()).await;
    let output = ended.expect("the client comes to an end").expect("ends");
    let told = String::from_utf8_lossy(&output.stdout).into_owned();
    let complaints = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "{command:?}: {}\n{told}\n{complaints}",
        output.status
    );
    fed.await.expect("not aborted").expect("it read its input");
    told
}

/// Uniquely numbered messages.
pub fn lines(count: usize) -> Vec<String> {
    (0..count)
        .map(|n| format!("{n:06} {}", "x".repeat(100)))
        .collect()
}

/// Order is kept within a partition only.
pub fn sorted(lines: &[String]) -> Vec<&str> {
    let mut lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    lines.sort_unstable();
    lines
}
