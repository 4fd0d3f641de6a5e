//! The place of one node's broker where brokers are plain processes: what signals do to it, and
//! what became of it. Clients that are processes are treated alike.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use nemesis::{ClusterError, NodeId, NodeState};
use nix::sys::signal::Signal;
use tokio::time::timeout;

use super::data;
use crate::artifacts::Executable;
use harness_base::process::{Process, Spawner};
use harness_base::signals::{freeze, send, state_of};

/// A process that was sent SIGKILL is gone within this, unless the disk hangs.
const DEATH_LIMIT: Duration = Duration::from_secs(10);

/// The broker of one node: none yet, one that runs, or one that ended.
#[derive(Debug)]
pub struct Slot {
    node: NodeId,
    /// Its data directory.
    pub data: PathBuf,
    /// Where its output goes.
    pub log: PathBuf,
    process: Mutex<Option<Process>>,
}

impl Slot {
    /// An empty one, with its files in a run's folder.
    pub fn new(run_dir: &Path, node: NodeId) -> Self {
        Self {
            node,
            data: data::of_node(run_dir, node),
            log: data::log_file(run_dir, node),
            process: Mutex::new(None),
        }
    }

    /// The broker, if it was ever started; ended ones stay until the next start.
    pub fn process(&self) -> Option<Process> {
        let process = self.process.lock().unwrap_or_else(PoisonError::into_inner);
        process.clone()
    }

    /// Starts a broker, in a network namespace if one is given; its process id. Settings come from
    /// the arguments alone, as in a container.
    pub async fn start(
        &self,
        spawner: &Spawner,
        program: &Executable,
        arguments: Vec<String>,
        namespace: Option<Arc<OwnedFd>>,
    ) -> Result<u32, ClusterError> {
        let failed = |error: io::Error| refused("starting the broker", self.node, &error);
        fs::create_dir_all(&self.data).map_err(failed)?;
        let log = fs::File::options()
            .create(true)
            .append(true)
            .open(&self.log);
        let log = log.map_err(failed)?;
        let mut command = program.command_alone();
        command.args(arguments);
        command.stdout(log.try_clone().map_err(failed)?).stderr(log);
        let process = spawner.silent(command, namespace).await.map_err(failed)?;
        let pid = process.pid();
        *self.process.lock().unwrap_or_else(PoisonError::into_inner) = Some(process);
        Ok(pid)
    }

    /// See [`super::Runtime::copy_data`].
    pub fn copy_data(&self, to: &Path) -> Result<(), ClusterError> {
        let what = "copying the data directory";
        if !matches!(self.state(), NodeState::Stopped { .. }) {
            return Err(refused(what, self.node, &"its broker runs"));
        }
        data::link_or_copy(&self.data, to).map_err(|error| refused(what, self.node, &error))
    }

    /// Whether there is a process, whatever it does.
    pub fn is_taken(&self) -> bool {
        self.process().is_some_and(|it| it.ended().is_none())
    }

    /// SIGKILL, and waits for the end.
    pub async fn kill(&self) -> Result<(), ClusterError> {
        if self.end(Signal::SIGKILL, DEATH_LIMIT).await? {
            return Ok(());
        }
        Err(ClusterError::TimedOut {
            what: "kill -9 of the broker".to_owned(),
            node: self.node,
            limit: DEATH_LIMIT,
        })
    }

    /// SIGTERM, and waits for the end up to `grace`; then as [`Slot::kill`].
    pub async fn stop(&self, grace: Duration) -> Result<(), ClusterError> {
        if self.end(Signal::SIGTERM, grace).await? {
            return Ok(());
        }
        self.kill().await
    }

    async fn end(&self, signal: Signal, limit: Duration) -> Result<bool, ClusterError> {
        let Some(broker) = self.process() else {
            return Ok(true);
        };
        let sent = send(&broker, signal);
        sent.map_err(|error| refused(&format!("{signal} to the broker"), self.node, &error))?;
        Ok(timeout(limit, broker.wait()).await.is_ok())
    }

    /// SIGSTOP, and waits until it stands still.
    pub async fn pause(&self) -> Result<(), ClusterError> {
        let failed = |error: io::Error| refused("SIGSTOP to the broker", self.node, &error);
        let Some(broker) = self.process() else {
            return Err(failed(io::Error::other("it was never started")));
        };
        freeze(&broker).await.map_err(failed)
    }

    /// SIGCONT.
    pub fn resume(&self) -> Result<(), ClusterError> {
        let Some(broker) = self.process() else {
            return Ok(());
        };
        let sent = send(&broker, Signal::SIGCONT);
        sent.map_err(|error| refused("SIGCONT to the broker", self.node, &error))
    }

    /// What became of it, as the kernel says now.
    pub fn state(&self) -> NodeState {
        let never = NodeState::Stopped { code: None };
        self.process().map_or(never, |broker| state_of(&broker))
    }
}

/// For errors of one node.
pub fn refused(what: &str, node: NodeId, why: &dyn std::fmt::Display) -> ClusterError {
    ClusterError::Refused {
        what: what.to_owned(),
        node,
        why: why.to_string(),
    }
}
