//! `harness supervise COMMAND...`: the parent of a user's program, which leaves no process behind.
//!
//! It is a child subreaper, so whatever the program starts remains its descendant, even a daemon.
//! When the program exits, it ends the other descendants, and exits with the program's code. Its
//! standard input is a pipe from the harness. When that closes, even because the harness was
//! killed, it kills all descendants.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use nix::libc;
use nix::sys::prctl;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitStatus, wait};
use nix::unistd::Pid;

/// The first argument of the harness in this role.
pub const ROLE: &str = "supervise";
/// With this variable, the program reads the pipe from the harness as its standard input.
pub(crate) const SHARES_INPUT: &str = "HARNESS_INTERNAL_SHARES_INPUT";
/// The time between SIGTERM and SIGKILL for processes that the program left behind. It is longer
/// than that of a graceful shutdown, in which a shell exits before the service that it started.
const GRACE: Duration = Duration::from_secs(11);
const POLL: Duration = Duration::from_millis(10);
/// A shell's code for a command that cannot be run.
const NOT_STARTED: u8 = 127;

/// The living descendants of a process, each with the letter of its state.
pub(crate) fn descendants(root: u32) -> Vec<(u32, char)> {
    let mut children: BTreeMap<u32, Vec<(u32, char)>> = BTreeMap::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let pid = entry.file_name().to_str().and_then(|it| it.parse().ok());
        if let Some((pid, (state, parent))) = pid.and_then(|it| Some((it, status(it)?))) {
            children.entry(parent).or_default().push((pid, state));
        }
    }
    let (mut found, mut at) = (children.remove(&root).unwrap_or_default(), 0);
    while let Some(&(pid, _)) = found.get(at) {
        found.extend(children.remove(&pid).unwrap_or_default());
        at += 1;
    }
    // A process whose first thread has exited looks like a zombie.
    let threads = |pid| fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count);
    found.retain(|&(pid, state)| !matches!(state, 'Z' | 'X') || threads(pid) > 1);
    found
}

/// The ids of the living descendants of a process.
pub fn descendant_ids(root: u32) -> Vec<u32> {
    descendants(root).into_iter().map(|(pid, _)| pid).collect()
}

/// The letter of a process's state, and its parent.
pub(crate) fn status(pid: u32) -> Option<(char, u32)> {
    let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // The name may hold spaces and brackets; the state comes after the last bracket.
    let mut fields = stat.rsplit_once(") ")?.1.split(' ');
    Some((fields.next()?.chars().next()?, fields.next()?.parse().ok()?))
}

/// Sends a signal to the descendants of a process, and returns how many there were.
pub fn signal_descendants(root: u32, signal: Option<Signal>) -> usize {
    let all = descendants(root);
    for (pid, _) in &all {
        // It may have exited since.
        let _ = kill(Pid::from_raw(pid.cast_signed()), signal);
    }
    all.len()
}

/// Repeats a signal until no descendant is left. One that belongs to another user may never go.
fn signal_until_gone(signal: Option<Signal>) {
    let deadline = Instant::now() + GRACE;
    while signal_descendants(std::process::id(), signal) > 0 && Instant::now() < deadline {
        thread::sleep(POLL);
    }
}

/// Runs the program, and returns its exit code: 128 + n for signal n.
pub fn main(mut words: impl Iterator<Item = OsString>) -> ExitCode {
    let program = words.next().unwrap_or_default();
    let code = supervise(Command::new(&program).args(words));
    ExitCode::from(code.unwrap_or_else(|error| {
        eprintln!("harness: {} cannot be started: {error}", program.display());
        NOT_STARTED
    }))
}

/// Waits until the harness has closed the pipe, without reading what is meant for the program.
fn await_end_of_input() {
    // A hang-up is reported even if no event is asked for.
    let mut input = libc::pollfd {
        fd: libc::STDIN_FILENO,
        events: 0,
        revents: 0,
    };
    // SAFETY: the pointer is to one valid entry.
    while unsafe { libc::poll(&raw mut input, 1, -1) } < 1 {
        thread::sleep(POLL);
    }
}

fn supervise(command: &mut Command) -> io::Result<u8> {
    use std::os::unix::process::CommandExt as _;
    prctl::set_pdeathsig(None)?;
    prctl::set_child_subreaper(true)?;
    // In a group of its own, a script's `kill 0` spares the supervisor.
    command.process_group(0).env_remove(SHARES_INPUT);
    if std::env::var_os(SHARES_INPUT).is_none() {
        command.stdin(Stdio::null());
    }
    let child = command.spawn()?;
    let program = Pid::from_raw(child.id().cast_signed());
    thread::spawn(|| {
        await_end_of_input();
        signal_until_gone(Some(Signal::SIGKILL));
    });
    let code = loop {
        match wait()? {
            WaitStatus::Exited(pid, code) if pid == program => break code,
            WaitStatus::Signaled(pid, signal, _) if pid == program => break 128 + signal as i32,
            _ => {}
        }
    };
    thread::spawn(|| while wait().is_ok() {});
    // After a shutdown they all have had the signal, and may take a second one as an abort.
    let signal = (code != 128 + Signal::SIGTERM as i32).then_some(Signal::SIGTERM);
    if signal_descendants(std::process::id(), signal) > 0 {
        signal_until_gone(None);
        signal_until_gone(Some(Signal::SIGKILL));
    }
    Ok(code as u8)
}
