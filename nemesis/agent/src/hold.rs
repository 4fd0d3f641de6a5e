//! `nemesis-agent hold`: the process that owns a node's network namespace.
//!
//! It is PID 1 of the holder container, so it reaps children. It runs the delayer, and responds to
//! the other commands on an abstract Unix socket, which is visible only in that network namespace.
//! It uses one thread, one `poll` and no locks; [`super::intercept`] has threads of its own.

use std::io::{self, BufRead, BufReader};
use std::os::fd::AsFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use super::delayer::{Delayer, Direction};
use super::pressure::Pressure;
use super::{LineStatus, Manner, write_line};

const NAME: &[u8] = b"nemesis-agent.hold";
const REQUEST_BYTES_MAX: u64 = 4_096;
/// The timeout is short because the peer is local and writes its line immediately.
const PATIENCE: Duration = Duration::from_secs(2);

/// A request from another command to the holder.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// Opens the delay lines of a fault.
    Open {
        /// The fault's tag.
        tag: String,
        /// The inbound delay; 0 opens no line.
        inbound_ms: u32,
        /// The outbound delay; 0 opens no line.
        outbound_ms: u32,
    },
    /// Opens both lines of a fault.
    Impair {
        /// The fault's tag.
        tag: String,
        /// The impairment of both lines.
        manner: Manner,
    },
    /// Applies CPU and memory pressure.
    Press {
        /// The fault's tag.
        tag: String,
        /// Busy threads for each processor.
        threads_per_cpu: u32,
        /// The memory to allocate.
        mib: u32,
    },
    /// Flushes held packets, stops delaying new ones, and ends CPU and memory pressure.
    Release {
        /// The fault's tag, or `None` for all faults.
        tag: Option<String>,
    },
    /// Closes lines whose rules have been deleted.
    Close {
        /// The fault's tag, or `None` for all faults.
        tag: Option<String>,
    },
    /// Only reports the counters.
    Count,
}

/// The holder's response.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct Response {
    /// The reason if the request failed.
    pub error: Option<String>,
    /// The queue of the inbound line.
    pub inbound: Option<u16>,
    /// The queue of the outbound line.
    pub outbound: Option<u16>,
    /// Packets held.
    pub held: u64,
    /// The packet counters of each line.
    pub lines: Vec<LineStatus>,
    /// Busy threads.
    pub threads: u64,
    /// Allocated memory.
    pub mib: u64,
}

/// The holder's state.
#[derive(Default)]
struct Held {
    delayer: Delayer,
    pressures: Vec<Pressure>,
}

/// Runs until SIGTERM or SIGINT. `on_ready` is called when the holder can be reached.
pub fn run(on_ready: impl FnOnce()) -> io::Result<()> {
    let address = SocketAddr::from_abstract_name(NAME)?;
    let listener = UnixListener::bind_addr(&address)?;
    let wanted = SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT, Signal::SIGCHLD]);
    wanted.thread_block()?;
    let signals = SignalFd::with_flags(&wanted, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?;
    let mut held = Held::default();
    super::intercept::listen()?;
    on_ready();
    loop {
        let next = held.delayer.turn(Instant::now())?;
        let (signalled, asked) = wait(&signals, &listener, &held.delayer, next)?;
        if signalled && !still_wanted(&signals)? {
            return Ok(());
        }
        if asked {
            // A client that disconnects must not stop the holder.
            let _ = listener
                .accept()
                .and_then(|(stream, _)| serve(&stream, &mut held));
        }
    }
}

/// Waits for an event. Returns whether a signal arrived, and whether a request did.
fn wait(
    signals: &SignalFd,
    listener: &UnixListener,
    delayer: &Delayer,
    next: Option<Instant>,
) -> io::Result<(bool, bool)> {
    let timeout = match next {
        None => PollTimeout::NONE,
        Some(due) => {
            // Rounded up: waking a moment early would spin.
            let left = due.saturating_duration_since(Instant::now());
            let millis = left.as_micros().div_ceil(1_000).min(60_000) as u16;
            PollTimeout::from(millis)
        }
    };
    let mut fds = vec![
        PollFd::new(signals.as_fd(), PollFlags::POLLIN),
        PollFd::new(listener.as_fd(), PollFlags::POLLIN),
    ];
    fds.extend(delayer.fds().map(|fd| PollFd::new(fd, PollFlags::POLLIN)));
    match poll(&mut fds, timeout) {
        Ok(_) => {}
        Err(Errno::EINTR) => return Ok((false, false)),
        Err(error) => return Err(error.into()),
    }
    let ready = |at: usize| fds[at].any().unwrap_or(false);
    Ok((ready(0), ready(1)))
}

/// Reaps children. Returns false once a signal has requested shutdown.
fn still_wanted(signals: &SignalFd) -> io::Result<bool> {
    while let Some(info) = signals.read_signal()? {
        if info.ssi_signo != Signal::SIGCHLD as u32 {
            return Ok(false);
        }
    }
    while let Ok(status) = waitpid(Pid::from_raw(-1), Some(WaitPidFlag::WNOHANG)) {
        if status == WaitStatus::StillAlive {
            break;
        }
    }
    Ok(true)
}

fn serve(stream: &UnixStream, held: &mut Held) -> io::Result<()> {
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    let mut line = String::new();
    let limited = io::Read::take(stream, REQUEST_BYTES_MAX);
    BufReader::new(limited).read_line(&mut line)?;
    let done = match serde_json::from_str(&line) {
        Ok(request) => execute(request, held).map_err(|error| error.to_string()),
        Err(error) => Err(format!("not a request: {error}")),
    };
    let mut response = done.unwrap_or_else(|why| Response {
        error: Some(why),
        ..Response::default()
    });
    response.held = held.delayer.held();
    response.lines = held.delayer.lines();
    for (threads, mib) in held.pressures.iter().map(Pressure::taken) {
        response.threads += threads;
        response.mib += mib;
    }
    write_line(stream, &response)
}

fn execute(request: Request, held: &mut Held) -> io::Result<Response> {
    let delayer = &mut held.delayer;
    let mut response = Response::default();
    match request {
        Request::Open {
            tag,
            inbound_ms,
            outbound_ms,
        } => {
            let mut open = |direction, ms: u32| {
                let manner = Manner {
                    delay_ms: ms,
                    ..Manner::default()
                };
                let wanted = ms > 0;
                wanted
                    .then(|| delayer.open(&tag, direction, manner))
                    .transpose()
            };
            response.inbound = open(Direction::Inbound, inbound_ms)?;
            response.outbound = open(Direction::Outbound, outbound_ms)?;
        }
        Request::Impair { tag, manner } => {
            response.inbound = Some(delayer.open(&tag, Direction::Inbound, manner)?);
            response.outbound = Some(delayer.open(&tag, Direction::Outbound, manner)?);
        }
        Request::Press {
            tag,
            threads_per_cpu,
            mib,
        } => {
            held.pressures.retain(|pressure| pressure.tag != tag);
            let pressure = Pressure::begin(&tag, threads_per_cpu, mib)?;
            held.pressures.push(pressure);
        }
        Request::Release { tag } => {
            let other = |pressure: &Pressure| tag.as_ref().is_some_and(|tag| *tag != pressure.tag);
            held.pressures.retain(other);
            delayer.release(tag.as_deref())?;
        }
        Request::Close { tag } => delayer.close(tag.as_deref())?,
        Request::Count => {}
    }
    Ok(response)
}

/// Sends a request to this network namespace's holder. `ConnectionRefused` means there is none.
pub fn ask(request: &Request) -> io::Result<Response> {
    let stream = UnixStream::connect_addr(&SocketAddr::from_abstract_name(NAME)?)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    write_line(&stream, request)?;
    let mut answer = String::new();
    BufReader::new(&stream).read_line(&mut answer)?;
    let response: Response = serde_json::from_str(&answer)?;
    match response.error {
        Some(error) => Err(io::Error::other(error)),
        None => Ok(response),
    }
}
