//! `nemesis-agent pod`: the agent in an ephemeral container of a Kubernetes pod.
//!
//! The container runs `wait`, and the harness starts a session in it with `kubectl exec`. A pod
//! gets two such containers. That for `process` shares the broker's process namespace, and so ends
//! with the broker. That for `network` does not, so that its rules never outlive their agent.

mod control;
mod inspection;
mod session;

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, thread};

use clap::Parser;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};

use crate::serve::{self, ServeArgs};

pub use inspection::{Inspection, Process, ProcessKey, User};
pub use session::ProcessRequest;

/// The subcommand.
pub const COMMAND: &str = "pod";
/// An ephemeral container cannot be restarted, so it waits this long for another session.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Parser)]
#[command(name = "nemesis-agent pod")]
pub(crate) enum PodArgs {
    /// Keeps the container running while it has sessions.
    Wait { container: String },
    /// Serves network faults.
    Network {
        container: String,
        #[command(flatten)]
        serve: ServeArgs,
    },
    /// Inspects, kills and pauses the processes of the broker's container.
    Process { container: String },
}

pub(crate) fn run(args: &PodArgs) -> io::Result<()> {
    let join = |container| UnixStream::connect_addr(&SocketAddr::from_abstract_name(container)?);
    match args {
        PodArgs::Wait { container } => wait(container),
        PodArgs::Network { container, serve } => {
            let _presence = join(container)?;
            serve::run(serve)
        }
        PodArgs::Process { container } => {
            let _presence = join(container)?;
            session::run()
        }
    }
}

fn wait(container: &str) -> io::Result<()> {
    // PID 1 ignores SIGTERM by default, which would delay the deletion of the pod.
    let termination = SigSet::from(Signal::SIGTERM);
    termination.thread_block()?;
    let signals = SignalFd::with_flags(&termination, SfdFlags::SFD_NONBLOCK)?;
    let listener = UnixListener::bind_addr(&SocketAddr::from_abstract_name(container)?)?;
    listener.set_nonblocking(true)?;
    let sessions = Arc::new(());
    let mut last_used = Instant::now();
    while last_used.elapsed() < IDLE_TIMEOUT && signals.read_signal()?.is_none() {
        thread::sleep(POLL_INTERVAL);
        if let Ok((mut stream, _)) = listener.accept() {
            let session = sessions.clone();
            thread::spawn(move || {
                // An error ends the session too.
                let _ = io::copy(&mut stream, &mut io::sink());
                drop(session);
            });
            last_used = Instant::now();
        }
        if Arc::strong_count(&sessions) > 1 {
            last_used = Instant::now();
        }
    }
    Ok(())
}
