//! Finds the servers among the processes of a container, with their ports.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::MetadataExt as _;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::control;
use crate::host;
use crate::sidecar::{self, Survey};

/// What an agent sees in the container whose process namespace it shares.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Inspection {
    /// The processes that listen on a port, if the agent may examine them.
    pub servers: Vec<Process>,
    /// Their listeners, and the connections of the whole pod.
    pub survey: Survey,
    /// The owner of the container's first process.
    pub user: Option<User>,
}

/// The ids under which a process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// The user id.
    pub uid: u32,
    /// The group id.
    pub gid: u32,
}

/// A process that listens on a port.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Process {
    /// Its TCP ports.
    pub ports: BTreeSet<u16>,
    /// A hash of its command line, which may contain secrets.
    pub command: u64,
    /// Why it cannot be paused, as a trial has shown.
    pub pause_error: Option<String>,
    /// Why it cannot be killed, as a trial has shown.
    pub kill_error: Option<String>,
}

/// Identifies a server across restarts: by its port, or by its command while it is starting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessKey {
    /// A port that it listens on.
    pub port: u16,
    /// See [`Process::command`].
    pub command: u64,
}

impl ProcessKey {
    pub(super) fn find(self) -> Option<i32> {
        let sockets = Vec::from_iter(host::sockets());
        let listener = host::processes().find(|pid| ports_of(*pid, &sockets).contains(&self.port));
        listener.or_else(|| host::processes().find(|pid| command_of(*pid) == Some(self.command)))
    }
}

pub(super) fn inspect() -> io::Result<Inspection> {
    let sockets = Vec::from_iter(host::sockets());
    let mut servers = Vec::new();
    for pid in host::processes().filter(|pid| pid.cast_unsigned() != std::process::id()) {
        let ports = ports_of(pid, &sockets);
        if !ports.is_empty() {
            servers.push(Process {
                ports,
                command: command_of(pid).unwrap_or_default(),
                pause_error: control::try_pause(pid).err().map(|why| why.to_string()),
                kill_error: control::try_kill(pid).err().map(|why| why.to_string()),
            });
        }
    }
    // The ports of sidecars, and of the node for a pod on its network, are sent nothing.
    let is_own = |port| servers.iter().any(|server| server.ports.contains(&port));
    let survey = sidecar::survey(true, is_own)?;
    let user = fs::metadata("/proc/1").ok().map(|owner| User {
        uid: owner.uid(),
        gid: owner.gid(),
    });
    Ok(Inspection {
        servers,
        survey,
        user,
    })
}

fn ports_of(pid: i32, sockets: &[host::Socket]) -> BTreeSet<u16> {
    let files = BTreeSet::from_iter(host::open_files(pid));
    let listeners = sockets.iter().filter(|socket| socket.listens);
    let own = listeners.filter(|socket| files.contains(&socket.file));
    own.map(|socket| socket.port).collect()
}

fn command_of(pid: i32) -> Option<u64> {
    let command = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let mut hasher = DefaultHasher::new();
    command.hash(&mut hasher);
    Some(hasher.finish())
}
