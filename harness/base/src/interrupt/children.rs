//! The child processes that an interrupted harness ends before it exits. A command has a process
//! group of its own, so no Ctrl-C reaches it, and it would go on changing the cluster.

use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{io, thread};

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;

use crate::supervisor;
use crate::threads::lock;

/// Another harness has the same deadline, but got the signal a little later.
const HARNESS_ENDS_WITHIN: Duration = Duration::from_millis(1_500);
const POLL: Duration = Duration::from_millis(10);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChildKind {
    /// A command in a process group of its own, with its name for the user.
    Command(String),
    /// A harness, which is passed the signals, and ends its own children.
    Harness,
}

static CHILDREN: Mutex<Vec<(u32, ChildKind)>> = Mutex::new(Vec::new());

/// A child that is ended with an interrupted harness, even after this has been dropped.
#[derive(Debug)]
pub struct Child {
    pid: Option<u32>,
}

impl Child {
    /// Notes that it has exited. This never returns once the harness is killing its children, so
    /// that nothing takes their end for a failure of the cluster.
    pub fn has_exited(self) {
        lock(&CHILDREN).retain(|(pid, _)| Some(*pid) != self.pid);
    }
}

/// Starts a child with `start`. This never returns once the harness is killing its children.
pub fn spawn<T>(
    kind: ChildKind,
    start: impl FnOnce() -> io::Result<T>,
    pid_of: impl FnOnce(&T) -> Option<u32>,
) -> io::Result<(T, Child)> {
    let mut children = lock(&CHILDREN);
    if kind == ChildKind::Harness && super::is_interrupted() {
        // It would miss the signal that has been passed on already.
        return Err(io::ErrorKind::Interrupted.into());
    }
    let process = start()?;
    let pid = pid_of(&process);
    children.extend(pid.map(|pid| (pid, kind)));
    Ok((process, Child { pid }))
}

/// Like [`spawn`], for a child that is running already.
pub fn adopt(kind: ChildKind, pid: u32) -> Child {
    lock(&CHILDREN).push((pid, kind));
    Child { pid: Some(pid) }
}

/// Whether this PID still belongs to a running child. Another process may have it by now.
fn is_running(pid: u32) -> bool {
    let status = supervisor::status(pid);
    status.is_some_and(|(state, parent)| parent == std::process::id() && state != 'Z')
}

fn running_harnesses(children: &[(u32, ChildKind)]) -> impl Iterator<Item = u32> {
    let is_harness = |(pid, kind): &(u32, ChildKind)| (*kind == ChildKind::Harness).then_some(*pid);
    let harnesses = children.iter().filter_map(is_harness);
    harnesses.filter(|pid| is_running(*pid))
}

/// Interrupts the child harnesses. A signal to the process group has reached them too, and they
/// count both as one.
pub(super) fn forward_signal() {
    for pid in running_harnesses(&lock(&CHILDREN)) {
        // It may have just exited.
        let _ = kill(Pid::from_raw(pid.cast_signed()), Signal::SIGINT);
    }
}

/// Kills all children, lets no more start, and returns the names of the commands among them.
pub(super) fn end_all() -> Vec<String> {
    let children = lock(&CHILDREN);
    let mut killed = Vec::new();
    for (pid, kind) in children.iter() {
        if let ChildKind::Command(name) = kind
            && is_running(*pid)
        {
            kill_with_descendants(*pid);
            killed.push(name.clone());
        }
    }
    let deadline = Instant::now() + HARNESS_ENDS_WITHIN;
    while running_harnesses(&children).next().is_some() && Instant::now() < deadline {
        thread::sleep(POLL);
    }
    running_harnesses(&children).for_each(kill_with_descendants);
    std::mem::forget(children);
    killed
}

/// A descendant may have left the group, as under `timeout`, and a member may have lost its parent.
fn kill_with_descendants(pid: u32) {
    let leader = Pid::from_raw(pid.cast_signed());
    // All are stopped first: a shell would run its next command when the current one is killed.
    // An error means that the process is gone, or leads no group.
    let _ = kill(leader, Signal::SIGSTOP);
    let _ = killpg(leader, Signal::SIGSTOP);
    supervisor::signal_descendants(pid, Some(Signal::SIGSTOP));
    supervisor::signal_descendants(pid, Some(Signal::SIGKILL));
    let _ = killpg(leader, Signal::SIGKILL);
    let _ = kill(leader, Signal::SIGKILL);
}
