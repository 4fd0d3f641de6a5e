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

/// SIGSTOP to a process, and waits until it stands still.
pub async fn freeze(process: &Process) -> io::Result<()> {
    send(process, Signal::SIGSTOP)?;
    // A process stops when each of its threads comes by.
    let deadline = Instant::now() + STOP_WITHIN;
    while state_of(process) == NodeState::Running && Instant::now() < deadline {
        sleep(POLL).await;
    }
    Ok(())
}

/// What became of a process, as the kernel says now.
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

/// A signal to a process; to one that ended it is nothing.
pub fn send(process: &Process, signal: Signal) -> io::Result<()> {
    if process.ended().is_none() {
        kill(Pid::from_raw(process.pid() as i32), signal)?;
    }
    Ok(())
}

/// The state that the kernel gives a process: `R`, `S`, `T`, ...
fn state_letter(pid: u32) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name may hold spaces and brackets; the state comes after the last bracket.
    let (_, fields) = stat.rsplit_once(") ")?;
    fields.chars().next()
}
