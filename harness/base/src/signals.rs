//! Signals to a child process, and its state as the kernel reports it.

use std::time::Duration;
use std::{fs, io};

use nemesis::NodeState;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::time::{Instant, sleep};

use crate::process::Process;

const STOP_WITHIN: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(2);

/// Sends SIGSTOP, and waits until the process has stopped.
pub async fn freeze(process: &Process) -> io::Result<()> {
    send(process, Signal::SIGSTOP)?;
    // A process has stopped only once each of its threads has been scheduled.
    let deadline = Instant::now() + STOP_WITHIN;
    while state_of(process) == NodeState::Running && Instant::now() < deadline {
        sleep(POLL).await;
    }
    Ok(())
}

/// The current state of a process, according to the kernel.
pub fn state_of(process: &Process) -> NodeState {
    if let Some(code) = process.ended() {
        return NodeState::Stopped { code };
    }
    match state_letter(process.pid()) {
        Some('T' | 't') => NodeState::Paused,
        Some('Z' | 'X') | None => NodeState::Stopped { code: None },
        Some(_) => NodeState::Running,
    }
}

/// Sends a signal, unless the process has exited.
pub fn send(process: &Process, signal: Signal) -> io::Result<()> {
    if process.ended().is_none() {
        kill(Pid::from_raw(process.pid() as i32), signal)?;
    }
    Ok(())
}

fn state_letter(pid: u32) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name may hold spaces and brackets; the state comes after the last bracket.
    let (_, fields) = stat.rsplit_once(") ")?;
    fields.chars().next()
}
