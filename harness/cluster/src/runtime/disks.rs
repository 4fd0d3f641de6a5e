//! Fault-injecting disks for the brokers' data directories.
//!
//! Each is a FUSE file system, served by an agent process on this machine and controlled over its
//! stdin and stdout. It is mounted before its broker starts, and only in runs with disk faults,
//! because every write passes through the extra process.
//!
//! It unmounts itself when the harness exits. If both are killed, the journal leads the next
//! harness to the stale mount, which [`unmount_below`] removes.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use harness_base::process::Spawner;
use harness_base::starvation::{self, Subject, Watched};
use harness_base::threads::on_thread;
use nemesis_core::agent::disk::{
    DiskReply, DiskRequest, DiskSpec, DiskUsage, PointReport, PointRequest, SOURCE, UsageRequest,
    WRITE_THROUGH, fusermount, intercept_syncs, unmount,
};
use nemesis_core::agent::{AgentCommand, Silence};
use nemesis_core::{Cluster, ClusterError, DiskOrder, DiskReport, NodeId, Platform};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::refused;
use crate::artifacts::Executable;

const DEVICE: &str = "/dev/fuse";
const CONFIG: &str = "/etc/fuse.conf";
/// A file under the mount point. It is visible only where the mount is not.
pub(super) const COVERED: &str = ".not-mounted";
/// Ample for any request on a healthy machine.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// The tag of the firewall rules that silence a node during a power loss.
const POWER_LOSS_TAG: &str = "power";

/// Checks that this user can use FUSE. The error includes a remedy.
pub fn possible() -> Result<(), String> {
    match fs::OpenOptions::new().read(true).write(true).open(DEVICE) {
        Ok(_) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(format!(
            "{DEVICE} does not exist: run `sudo modprobe fuse`, or in a container add --device \
             {DEVICE} --cap-add SYS_ADMIN"
        )),
        Err(error) => Err(format!(
            "{DEVICE}: {error}; run as root, or give all users access (sudo chmod 666 {DEVICE}, as \
             most distributions do)"
        )),
    }
}

/// [`possible`] for one runtime. In namespaces every user is root, but a container's broker runs as
/// a different user from the one who mounts, which needs `user_allow_other`.
pub(crate) fn possible_on(platform: Platform) -> Result<(), String> {
    possible()?;
    if platform != Platform::Docker || nix::unistd::geteuid().is_root() {
        return Ok(());
    }
    let lacking = if fusermount().is_none() {
        "fusermount3 (Debian: sudo apt install fuse3)".to_owned()
    } else if !allows_others(&fs::read_to_string(CONFIG).unwrap_or_default()) {
        format!("a line in {CONFIG} (echo user_allow_other | sudo tee -a {CONFIG})")
    } else {
        return Ok(());
    };
    Err(format!(
        "without root, disk faults in containers need {lacking}; --runtime namespaces does not \
         have this requirement"
    ))
}

fn allows_others(config: &str) -> bool {
    let mut lines = config.lines().filter_map(|line| line.split('#').next());
    lines.any(|line| line.trim() == "user_allow_other")
}

struct Pipes {
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    /// The responses that have not been read. A caller may be cancelled while it waits for its own.
    unread: usize,
}

impl Pipes {
    /// Reads the response to the last request.
    async fn last_response<T: DeserializeOwned>(&mut self) -> Result<T, String> {
        let mut line = String::new();
        while self.unread > 0 {
            let read = timeout(RESPONSE_TIMEOUT, self.output.next_line()).await;
            let seconds = RESPONSE_TIMEOUT.as_secs();
            let read = read.map_err(|_| format!("no response within {seconds} s"))?;
            line = read.map_err(|error| error.to_string())?.unwrap_or_default();
            self.unread -= 1;
        }
        serde_json::from_str(&line).map_err(|error| format!("{error}: {line:?}"))
    }
}

/// One mounted FUSE disk.
pub struct Disk {
    node: NodeId,
    spec: DiskSpec,
    _watched: Option<Watched>,
    process: Mutex<Child>,
    pipes: Mutex<Pipes>,
    /// The node has lost power: its traffic is dropped until it is started.
    powered_off: AtomicBool,
}

impl Disk {
    /// Mounts an empty disk at `<dir>/<node>`, backed by a directory next to it.
    pub async fn mount(
        agent: &Executable,
        dir: &Path,
        node: NodeId,
        (ordered, seed): (bool, u64),
    ) -> Result<Self, String> {
        possible()?;
        let io = |error: io::Error| error.to_string();
        let dir = std::path::absolute(dir).map_err(io)?;
        let spec = DiskSpec {
            at: dir.join(node.0.to_string()),
            backing: dir.join(format!("{}.disk", node.0)),
            ordered,
            seed: seed ^ u64::from(node.0),
        };
        for dir in [&spec.at, &spec.backing] {
            fs::create_dir_all(dir).map_err(io)?;
        }
        fs::write(spec.at.join(COVERED), "").map_err(io)?;
        let mut command = Command::from(agent.command_alone());
        command.args(spec.arguments());
        command.envs(std::env::var_os(WRITE_THROUGH).map(|value| (WRITE_THROUGH, value)));
        // Ctrl-C must reach only the harness, which shuts down gracefully.
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .process_group(0);
        let mut process = command.spawn().map_err(io)?;
        let (Some(input), Some(output)) = (process.stdin.take(), process.stdout.take()) else {
            return Err("the agent has no standard input or output".to_owned());
        };
        let pipes = Pipes {
            input,
            output: BufReader::new(output).lines(),
            // The disk reports once it is mounted.
            unread: 1,
        };
        let disk = Self {
            node,
            spec,
            _watched: process.id().map(Subject::Own).map(starvation::watch),
            process: Mutex::new(process),
            pipes: Mutex::new(pipes),
            powered_off: AtomicBool::new(false),
        };
        report_of(disk.pipes.lock().await.last_response().await?)?;
        Ok(disk)
    }

    pub fn at(&self) -> &Path {
        &self.spec.at
    }

    /// Where it accepts the calls of `sync` and `syncfs`.
    pub fn sync_socket(&self) -> PathBuf {
        self.spec.sync_socket()
    }

    /// Returns a spawner whose processes call `sync` and `syncfs` on this disk alone.
    pub async fn spawner(&self) -> io::Result<Spawner> {
        let socket = self.sync_socket();
        // The spawner's thread inherits the filter of this one.
        let start = move || intercept_syncs(&socket).map(|()| Spawner::start());
        on_thread("syncs", start).await
    }

    async fn exchange<T: DeserializeOwned>(&self, request: &impl Serialize) -> Result<T, String> {
        let mut line = serde_json::to_vec(request).map_err(|error| error.to_string())?;
        line.push(b'\n');
        let mut pipes = self.pipes.lock().await;
        let sent = pipes.input.write_all(&line).await;
        sent.map_err(|error| format!("the disk is gone: {error}"))?;
        pipes.unread += 1;
        pipes.last_response().await
    }

    async fn send(&self, request: &DiskRequest) -> Result<DiskReport, String> {
        report_of(self.exchange(request).await?)
    }

    /// See [`Cluster::disk_points`].
    pub async fn points(&self, request: &PointRequest) -> Result<PointReport, ClusterError> {
        let report = self.exchange(request).await;
        report.map_err(|why| refused("asking the disk about its points", self.node, why))
    }

    /// See [`Cluster::disk_usage`].
    pub async fn usage(&self, request: UsageRequest) -> Result<DiskUsage, ClusterError> {
        let usage = self.exchange(&request).await;
        usage.map_err(|why| refused("asking the disk about its use", self.node, why))
    }

    pub async fn report(&self) -> Result<DiskReport, ClusterError> {
        let report = self.send(&DiskRequest::Report).await;
        report.map_err(|why| refused("sending a command to the disk", self.node, why))
    }

    /// Applies a fault. A power loss first drops the node's traffic: a killed process would close
    /// its connections, but a machine without power sends nothing.
    pub async fn obey(&self, cluster: &dyn Cluster, order: DiskOrder) -> Result<(), ClusterError> {
        if let DiskOrder::LosePower { .. } = order {
            let tag = POWER_LOSS_TAG.to_owned();
            let peers = peers(cluster, self.node)?;
            self.powered_off.store(true, Ordering::Relaxed);
            let silence = AgentCommand::Silence(Silence { tag, peers });
            self.agent(cluster, &silence).await?;
            cluster.kill(self.node).await?;
        }
        let done = self.send(&DiskRequest::Order(order)).await;
        done.map_err(|why| refused(format!("the disk command {order:?}"), self.node, why))?;
        Ok(())
    }

    /// Restores the node's network after a power loss. Call it before the broker starts.
    pub(crate) async fn power_on(&self, cluster: &dyn Cluster) -> Result<(), ClusterError> {
        if self.powered_off.load(Ordering::Relaxed) {
            let tag = Some(POWER_LOSS_TAG.to_owned());
            self.agent(cluster, &AgentCommand::Heal { tag }).await?;
            self.powered_off.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    async fn agent(&self, cluster: &dyn Cluster, order: &AgentCommand) -> Result<(), ClusterError> {
        let response = cluster.agent(self.node, order).await?;
        match response.error {
            Some(why) if !response.ok => {
                Err(refused(format!("`{}`", order.name()), self.node, why))
            }
            _ => Ok(()),
        }
    }

    /// Unmounts the disk. Its broker must have exited.
    pub async fn down(&self) -> io::Result<()> {
        if mounts_below(self.at())?.is_empty() {
            return Ok(());
        }
        unmount(self.at())?;
        self.process.lock().await.kill().await
    }
}

fn report_of(response: DiskReply) -> Result<DiskReport, String> {
    match (response.error, response.report) {
        (Some(error), _) => Err(error),
        (None, Some(report)) => Ok(report),
        (None, None) => Err("it returned no report".to_owned()),
    }
}

fn peers(cluster: &dyn Cluster, node: NodeId) -> Result<Vec<std::net::Ipv4Addr>, ClusterError> {
    let mut peers = cluster.client_addresses();
    let services = cluster.services().into_iter().map(|service| service.node);
    let all = cluster.nodes().into_iter().chain(services);
    for other in all.filter(|other| *other != node) {
        peers.push(cluster.address(other)?);
    }
    Ok(peers)
}

/// Our mounts at `dir` and below it, the deepest first.
fn mounts_below(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let dir = std::path::absolute(dir)?;
    let table = fs::read_to_string("/proc/self/mountinfo")?;
    let ours = table.lines().filter_map(|line| {
        let (left, right) = line.split_once(" - ")?;
        // The fifth field is the mount point; spaces are written as `\040`.
        let at = left.split(' ').nth(4)?.replace("\\040", " ");
        let source = right.split(' ').nth(1)?;
        (source == SOURCE).then(|| PathBuf::from(at))
    });
    let mut below: Vec<PathBuf> = ours.filter(|at| at.starts_with(&dir)).collect();
    below.sort_by(|a, b| b.cmp(a));
    Ok(below)
}

/// Removes mounts whose agent has exited.
pub(crate) fn unmount_below(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let stale = mounts_below(dir)?;
    for at in &stale {
        match unmount(at) {
            // The disk noticed the harness's death, and unmounted itself first.
            Err(_) if mounts_below(at)?.is_empty() => {}
            other => other?,
        }
    }
    Ok(stale)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_is_commented_out_allows_nothing() {
        assert!(!allows_others(
            "# user_allow_other - a text\n#user_allow_other\n"
        ));
        assert!(allows_others("mount_max = 9\n user_allow_other # ours\n"));
    }
}
