//! Signals to a child process, and its state as the kernel reports it.

use std::io;
use std::time::Duration;

use nemesis_core::NodeState;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::time::{Instant, sleep};

use crate::process::Process;
use crate::supervisor;

const STOP_WITHIN: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(2);

/// Sends SIGSTOP, and waits until the process has stopped.
pub async fn freeze(process: &Process) -> io::Result<()> {
    // A process has stopped only once each of its threads has been scheduled, and it may have
    // started another meanwhile.
    let deadline = Instant::now() + STOP_WITHIN;
    while state_of(process) == NodeState::Running && Instant::now() < deadline {
        send(process, Signal::SIGSTOP)?;
        sleep(POLL).await;
    }
    Ok(())
}

/// The current state of a process, according to the kernel.
pub fn state_of(process: &Process) -> NodeState {
    if let Some(code) = process.ended() {
        return NodeState::Stopped { code };
    }
    if process.is_supervisor {
        let all = supervisor::descendants(process.pid());
        return match !all.is_empty() && all.iter().all(|(_, state)| matches!(state, 'T' | 't')) {
            true => NodeState::Paused,
            false => NodeState::Running,
        };
    }
    match supervisor::status(process.pid()).map(|(state, _)| state) {
        Some('T' | 't') => NodeState::Paused,
        Some('Z' | 'X') | None => NodeState::Stopped { code: None },
        Some(_) => NodeState::Running,
    }
}

/// Sends a signal, unless the process has exited.
pub fn send(process: &Process, signal: Signal) -> io::Result<()> {
    match process.ended() {
        None if process.is_supervisor => {
            _ = supervisor::signal_descendants(process.pid(), Some(signal))
        }
        None => kill(Pid::from_raw(process.pid() as i32), signal)?,
        Some(_) => {}
    }
    Ok(())
}
