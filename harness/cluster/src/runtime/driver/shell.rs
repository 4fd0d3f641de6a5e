//! Runs the commands of a `driver.toml` with `sh -c`, in the file's directory.
//!
//! Each command has its own process group, so interrupting the harness does not kill brokers in the
//! background, and a timeout kills the command with all its children. An action's output goes to a
//! file, because a broker in the background would hold a pipe open. A command that
//! is still running when an interrupted harness ends is killed in the same way.
//!
//! Values reach a command as environment variables, and are never pasted into its text.

use std::fmt::Display;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use harness_base::capture;
use harness_base::interrupt::{self, ChildKind};
use harness_base::secrets;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::file::NodeEntry;

/// How much of the end of a failed command's output is reported.
const OUTPUT_TAIL_BYTES: u64 = 400;

pub type Variables = Vec<(&'static str, String)>;

/// The environment variables that identify a broker.
pub fn variables(node: &NodeEntry) -> Variables {
    let (host, port) = node.address.rsplit_once(':').unwrap_or((&node.address, ""));
    vec![
        ("NODE_ID", node.id.to_string()),
        ("NODE_ADDRESS", node.address.clone()),
        ("NODE_HOST", host.to_owned()),
        ("NODE_PORT", port.to_owned()),
    ]
}

/// The file in `dir` for the output of the commands on one node, or on the whole cluster.
pub fn commands_log(dir: &Path, subject: impl Display) -> PathBuf {
    dir.join(format!("{subject}.commands.log"))
}

#[derive(Clone, Debug)]
pub struct Shell {
    /// Their working directory.
    pub dir: PathBuf,
    /// How long one may take.
    pub limit: Duration,
    /// Environment variables for every command.
    pub common: Vec<(String, String)>,
}

impl Shell {
    /// Runs a command and appends its output to `log`. The error includes the end of the output.
    pub async fn act(
        &self,
        command: &str,
        variables: &Variables,
        log: &Path,
    ) -> Result<(), String> {
        let unwritable = |error: std::io::Error| format!("{}: {error}", log.display());
        let text = capture::lasting_output_for(log).map_err(unwritable)?;
        let mut file = File::open(log).map_err(unwritable)?;
        let before = file.metadata().map_err(unwritable)?.len();
        let mut process = self.command(command, variables);
        process.stdout(text.try_clone().map_err(unwritable)?);
        process.stderr(text);
        let (mut child, registered) = spawn_until_interrupted(&mut process, command)?;
        // This does not wait for its background children.
        let status = self.within_limit(child.id(), child.wait()).await;
        registered.has_exited();
        // It has the output open too.
        drop(process);
        capture::catch_up();
        let status = status?;
        if status.success() {
            return Ok(());
        }
        let length = file.metadata().map_err(unwritable)?.len();
        let from = before.max(length.saturating_sub(OUTPUT_TAIL_BYTES));
        file.seek(SeekFrom::Start(from)).map_err(unwritable)?;
        let mut bytes = Vec::new();
        // Brokers that it started may still be writing, so the read is bounded.
        let reading = file.take(OUTPUT_TAIL_BYTES).read_to_end(&mut bytes);
        reading.map_err(unwritable)?;
        Err(failure(status, &String::from_utf8_lossy(&bytes)))
    }

    /// Runs a command and returns its stdout. The error includes its stderr.
    pub async fn query(&self, command: &str, variables: &Variables) -> Result<Vec<u8>, String> {
        let mut process = self.command(command, variables);
        process.stdout(Stdio::piped()).stderr(Stdio::piped());
        let (child, registered) = spawn_until_interrupted(&mut process, command)?;
        let group = child.id();
        let output = self.within_limit(group, child.wait_with_output()).await;
        registered.has_exited();
        let output = output?;
        match output.status.success() {
            true => Ok(output.stdout),
            false => Err(failure(
                output.status,
                &String::from_utf8_lossy(&output.stderr),
            )),
        }
    }

    /// Starts a command with pipes for its input and both outputs. It has no timeout, and is not
    /// killed with the harness: an agent removes its rules when its input closes.
    pub fn pipe(&self, command: &str, variables: &Variables) -> Result<Child, String> {
        let mut process = self.command(command, variables);
        process.stdin(Stdio::piped());
        process.stdout(Stdio::piped()).stderr(Stdio::piped());
        process.spawn().map_err(cannot_run)
    }

    fn command(&self, command: &str, variables: &Variables) -> Command {
        let mut process = Command::new("sh");
        // Every user can read arguments; only this one can read the environment.
        match secrets::remember_in(command) {
            true => process
                .args(["-c", r#"eval "unset DRIVER_COMMAND; $DRIVER_COMMAND""#])
                .env("DRIVER_COMMAND", command),
            false => process.args(["-c", command]),
        };
        process.current_dir(&self.dir).stdin(Stdio::null());
        process.envs(self.common.iter().cloned());
        process.envs(variables.iter().map(|(name, value)| (name, value)));
        process.process_group(0);
        process
    }

    /// Waits for a command, and kills its process group if it takes too long.
    async fn within_limit<T>(
        &self,
        group: Option<u32>,
        exit: impl Future<Output = std::io::Result<T>>,
    ) -> Result<T, String> {
        if let Ok(ended) = timeout(self.limit, exit).await {
            return ended.map_err(|error| format!("waiting for it failed: {error}"));
        }
        if let Some(group) = group.and_then(|id| i32::try_from(id).ok()) {
            // It may have just exited.
            let _ = killpg(Pid::from_raw(group), Signal::SIGKILL);
        }
        Err(format!(
            "it did not finish within {} s and was killed; run long-lived processes in the \
             background (`&`), or raise `timeout-seconds`",
            self.limit.as_secs_f64()
        ))
    }
}

/// Starts a command that does not outlive an interrupted harness.
fn spawn_until_interrupted(
    process: &mut Command,
    command: &str,
) -> Result<(Child, interrupt::Child), String> {
    let command = secrets::hidden(&secrets::masked(command));
    let first_line = command.trim().lines().next().unwrap_or_default();
    let kind = ChildKind::Command(format!("the driver's command `{first_line}`"));
    interrupt::spawn(kind, || process.spawn(), Child::id).map_err(cannot_run)
}

fn cannot_run(error: std::io::Error) -> String {
    format!("sh cannot be run: {error}")
}

fn failure(status: ExitStatus, text: &str) -> String {
    let text = secrets::hidden(text.trim());
    match text.is_empty() {
        true => format!("it ended with {status} and printed nothing"),
        false => format!("it ended with {status}: {text}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A shell in a temporary directory, and the path of a log there.
    fn shell(limit: Duration) -> (tempfile::TempDir, Shell, PathBuf) {
        let owned = tempfile::tempdir().expect("temp dir");
        let (dir, common) = (owned.path().to_owned(), Vec::new());
        let log = dir.join("log");
        (owned, Shell { dir, limit, common }, log)
    }

    #[tokio::test]
    async fn an_action_does_not_wait_for_what_it_leaves_in_the_background() {
        let (_dir, shell, log) = shell(Duration::from_secs(10));
        let command = "sleep 60 & echo $! >pid; echo up $NODE_ID";
        let variables = vec![("NODE_ID", "7".to_owned())];
        let began = std::time::Instant::now();
        shell
            .act(command, &variables, &log)
            .await
            .expect("it is done");
        assert!(began.elapsed() < Duration::from_secs(9));
        let text = std::fs::read_to_string(&log).expect("a log");
        assert_eq!(text, "up 7\n");
        shell
            .act("kill $(cat pid)", &variables, &log)
            .await
            .expect("it was running");
    }

    #[tokio::test]
    async fn a_command_that_fails_reports_only_its_own_output() {
        let (_dir, shell, log) = shell(Duration::from_secs(10));
        std::fs::write(&log, "of an earlier one\n").expect("written");
        let none = Vec::new();
        let failed = shell.act("echo no such unit; exit 4", &none, &log);
        let why = failed.await.expect_err("it fails");
        assert!(why.ends_with("no such unit"), "{why}");
        assert!(why.contains('4') && !why.contains("earlier"), "{why}");
        let asked = shell.query("echo 3 h:1; echo hm >&2", &Vec::new()).await;
        assert_eq!(asked, Ok(b"3 h:1\n".to_vec()));
        let asked = shell.query("echo hm >&2; false", &Vec::new()).await;
        assert!(asked.expect_err("it fails").ends_with("hm"));
    }

    async fn written_pid(file: &Path) -> i32 {
        loop {
            let text = std::fs::read_to_string(file).unwrap_or_default();
            if let Ok(pid) = text.trim().parse() {
                return pid;
            }
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn a_command_that_does_not_end_is_ended_with_all_that_it_began() {
        let (_dir, shell, log) = shell(Duration::from_secs(300));
        let none = Vec::new();
        let acting = shell.act("sleep 600 & echo $! >pid; wait", &none, &log);
        let expiring = async {
            let pid = written_pid(&shell.dir.join("pid")).await;
            tokio::time::pause();
            tokio::time::advance(shell.limit).await;
            tokio::time::resume();
            pid
        };
        let (failed, pid) = tokio::join!(acting, expiring);
        let why = failed.expect_err("it takes too long");
        assert!(why.contains("`&`"), "{why}");
        // The process that adopts it reaps it, so poll until it is no longer running.
        let stat = format!("/proc/{pid}/stat");
        let gone = || !std::fs::read_to_string(&stat).is_ok_and(|text| !text.contains(") Z"));
        while !gone() {
            // poll
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}
