//! Kills and pauses a process from inside its container, even if it is PID 1, to which the kernel
//! delivers neither SIGKILL nor SIGSTOP from there.
//!
//! Both prefer `ptrace`, whose effects end with the tracing thread, even if the agent is killed.
//! The kubelet would restart a killed broker at once. Its main thread is therefore held at the
//! beginning of its exit, where it can never run again, and its sockets are shut down for it.

use std::collections::BTreeSet;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{fs, io, ptr};

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{Shutdown, shutdown};
use nix::unistd::Pid;

use crate::host;

const INIT: i32 = 1;
const POLL_INTERVAL: Duration = Duration::from_millis(2);
const KILL_TIMEOUT: Duration = Duration::from_secs(20);

/// Keeps a process paused, or keeps its container from ending, until this is dropped.
pub(super) struct Hold {
    release: mpsc::Sender<()>,
    tracer: Option<JoinHandle<()>>,
    /// A process that was paused by a signal.
    stopped: Option<Pid>,
}

impl Hold {
    /// Runs `trace` on a thread that lives as long as the result.
    fn by(trace: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<Self> {
        let (release, released) = mpsc::channel();
        let (report, result) = mpsc::channel();
        let tracer = thread::Builder::new().spawn(move || {
            // Either fails only if the hold has been dropped.
            let _ = report.send(trace());
            let _ = released.recv();
        })?;
        let hold = Self {
            release,
            tracer: Some(tracer),
            stopped: None,
        };
        result.recv().map_err(io::Error::other)??;
        Ok(hold)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        // These fail only if the thread or the process has ended already.
        let _ = self.release.send(());
        let _ = self.tracer.take().map(JoinHandle::join);
        let _ = self.stopped.map(|pid| kill(pid, Signal::SIGCONT));
    }
}

fn ptrace(request: impl Into<i64>, thread: i32, data: i32) -> nix::Result<()> {
    let (request, thread, data) = (request.into(), i64::from(thread), i64::from(data));
    // SAFETY: none of the requests that this module makes reads or writes memory.
    let result = unsafe { libc::syscall(libc::SYS_ptrace, request, thread, 0_i64, data) };
    Errno::result(result).map(drop)
}

/// Attaches to a thread without stopping it.
fn seize(thread: i32, options: i32) -> nix::Result<()> {
    // The previous tracer can be joined a moment before the kernel detaches it.
    for _ in 0..100 {
        match ptrace(libc::PTRACE_SEIZE, thread, options) {
            Err(Errno::EPERM) => thread::sleep(POLL_INTERVAL),
            result => return result,
        }
    }
    Err(Errno::EPERM)
}

fn threads_of(pid: i32) -> impl Iterator<Item = i32> {
    host::numbered_entries(&format!("/proc/{pid}/task"))
}

fn has_exited(thread: i32) -> bool {
    let status = fs::read_to_string(format!("/proc/{thread}/status"));
    !status.is_ok_and(|status| !status.contains("State:\tZ"))
}

/// Tries what [`pause`] needs, without pausing.
pub(super) fn try_pause(pid: i32) -> io::Result<()> {
    match pid {
        INIT => Hold::by(move || Ok(seize(pid, 0)?)).map(drop),
        _ => Ok(kill(Pid::from_raw(pid), None)?),
    }
}

/// Tries what [`end`] needs, without killing.
pub(super) fn try_kill(pid: i32) -> io::Result<()> {
    kill(Pid::from_raw(pid), None)?;
    try_pause(pid).or_else(|_| limit_cpu_time(pid, None))
}

pub(super) fn pause(pid: i32) -> io::Result<Hold> {
    let traced = Hold::by(move || stop_threads(pid));
    if traced.is_ok() || pid == INIT {
        return traced;
    }
    let pid = Pid::from_raw(pid);
    let mut hold = Hold::by(move || Ok(kill(pid, Signal::SIGSTOP)?))?;
    hold.stopped = Some(pid);
    Ok(hold)
}

fn stop_threads(pid: i32) -> io::Result<()> {
    let mut seen = BTreeSet::new();
    loop {
        let running = Vec::from_iter(threads_of(pid).filter(|thread| seen.insert(*thread)));
        if running.is_empty() {
            return Ok(());
        }
        for thread in running {
            let stopped = seize(thread, 0).and_then(|()| ptrace(libc::PTRACE_INTERRUPT, thread, 0));
            if stopped.is_err() && !has_exited(thread) {
                stopped?;
            }
        }
        // A thread may have been starting another.
        thread::sleep(POLL_INTERVAL);
    }
}

/// Ends a process: with SIGTERM if it has a grace period, and with SIGKILL after that. Without the
/// right to take its sockets it is not held, and this agent may end with it.
pub(super) fn end(pid: i32, grace: Duration) -> io::Result<Hold> {
    Hold::by(move || {
        let can_take_sockets = matches!(duplicate(pid, 0), Ok(_) | Err(Errno::EBADF));
        // Killing PID 1 takes a second tracer, on another of its threads.
        let has_spare_thread = pid != INIT || threads_of(pid).count() > 1;
        let is_held =
            can_take_sockets && has_spare_thread && seize(pid, libc::PTRACE_O_TRACEEXIT).is_ok();
        let ends_within = |limit| {
            let deadline = Instant::now() + limit;
            while Instant::now() < deadline {
                if (is_held && is_at_exit(pid)) || has_exited(pid) {
                    return true;
                }
                thread::sleep(POLL_INTERVAL);
            }
            false
        };
        if !grace.is_zero() {
            kill(Pid::from_raw(pid), Signal::SIGTERM)?;
        }
        if !ends_within(grace) {
            send_sigkill(pid)?;
            if !ends_within(KILL_TIMEOUT) {
                return Err(io::Error::other("the process has survived SIGKILL"));
            }
        }
        shut_down_sockets(pid)
    })
}

/// Whether a traced thread has stopped at its exit. A signal that has stopped it is passed on.
fn is_at_exit(thread: i32) -> bool {
    let mut status = 0;
    // SAFETY: the kernel writes one integer.
    let changed = unsafe { libc::waitpid(thread, &raw mut status, libc::__WALL | libc::WNOHANG) };
    if changed != thread || !libc::WIFSTOPPED(status) {
        return false;
    }
    let signal = match status >> 16 {
        libc::PTRACE_EVENT_EXIT => return true,
        0 => libc::WSTOPSIG(status),
        _ => 0,
    };
    // It may have been killed meanwhile.
    let _ = ptrace(libc::PTRACE_CONT, thread, signal);
    false
}

/// For PID 1, the kernel must be the sender. It kills a process whose tracer has asked for that
/// and exits, and one that exceeds its limit of CPU time.
fn send_sigkill(pid: i32) -> io::Result<()> {
    if pid != INIT {
        return Ok(kill(Pid::from_raw(pid), Signal::SIGKILL)?);
    }
    // The main thread may have a tracer already.
    let thread = threads_of(pid).find(|thread| *thread != pid).unwrap_or(pid);
    let traced = Hold::by(move || Ok(seize(thread, libc::PTRACE_O_EXITKILL)?)).map(drop);
    let no_time = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    traced.or_else(|_| limit_cpu_time(pid, Some(&no_time)))
}

/// Without a limit, it only checks the permission.
fn limit_cpu_time(pid: i32, limit: Option<&libc::rlimit>) -> io::Result<()> {
    let limit = limit.map_or(ptr::null(), ptr::from_ref);
    // SAFETY: the kernel reads one `rlimit`, if the pointer is not null.
    Errno::result(unsafe { libc::prlimit(pid, libc::RLIMIT_CPU, limit, ptr::null_mut()) })?;
    Ok(())
}

/// Copies a file descriptor of another process.
fn duplicate(pid: i32, descriptor: i32) -> nix::Result<OwnedFd> {
    // SAFETY: these calls take no pointers, and each returns a new descriptor that nothing owns.
    unsafe {
        let process = Errno::result(libc::syscall(libc::SYS_pidfd_open, pid, 0))?;
        let process = OwnedFd::from_raw_fd(process as i32);
        let copy = libc::syscall(libc::SYS_pidfd_getfd, process.as_raw_fd(), descriptor, 0);
        Ok(OwnedFd::from_raw_fd(Errno::result(copy)? as i32))
    }
}

fn shut_down_sockets(pid: i32) -> io::Result<()> {
    for descriptor in host::numbered_entries(&format!("/proc/{pid}/fd")) {
        match duplicate(pid, descriptor) {
            // This fails for a file, and for a socket that is not connected.
            Ok(copy) => _ = shutdown(copy.as_raw_fd(), Shutdown::Both),
            Err(Errno::EBADF | Errno::ESRCH) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
