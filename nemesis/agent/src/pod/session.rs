//! The session of `pod process`. It has the messages and the lease of [`crate::serve`].

use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{io, thread};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::control::{self, Hold};
use super::inspection::{self, ProcessKey};
use crate::serve::{self, Greeting, PROTOCOL, Request};
use crate::{AgentReply, connections, host, relay, work};

/// Only one session in a pod can bind it.
const LOCK: &str = "nemesis-agent.process";
/// A container may run scripts before its broker.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What `pod process` does besides the commands of every agent.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ProcessRequest {
    /// Reports an [`Inspection`](super::Inspection).
    Inspect,
    /// Reports the local and the remote address of each established connection.
    Connections,
    /// Reports a new port on the loopback interface that leads to this address.
    Relay(SocketAddrV4),
    /// Pauses a process.
    Pause(ProcessKey),
    /// Ends a process, and keeps its container from restarting if that is possible.
    End {
        /// The process.
        process: ProcessKey,
        /// The time from SIGTERM to SIGKILL. With none, there is no SIGTERM.
        grace: Duration,
    },
    /// Resumes a paused process, or lets the container of an ended one restart.
    Release,
    /// Resumes a process that a killed agent had paused by a signal.
    Continue(ProcessKey),
}

impl ProcessRequest {
    /// Its form in a [`Request`].
    pub fn arguments(&self) -> Vec<String> {
        vec![json!(self).to_string()]
    }
}

pub(super) fn run() -> io::Result<()> {
    let lock = UnixListener::bind_addr(&SocketAddr::from_abstract_name(LOCK)?);
    serve::send(&Greeting {
        protocol: PROTOCOL,
        occupied: lock.is_err(),
        ..Greeting::default()
    })?;
    let _lock = lock?;
    let (events, received) = mpsc::channel();
    serve::forward_input(events);
    let mut hold = None;
    while let Some(line) = serve::next_line(&received) {
        if let Ok((id, arguments)) = serde_json::from_str::<Request>(&line) {
            let reply = respond(arguments, &mut hold).unwrap_or_else(AgentReply::failed);
            serve::send(&(id, reply))?;
        }
    }
    Ok(())
}

fn respond(arguments: Vec<String>, hold: &mut Option<Hold>) -> io::Result<AgentReply> {
    let Ok(request) = serde_json::from_str(&arguments.concat()) else {
        let request = serve::parse(arguments, &[]).map_err(io::Error::other)?;
        return Ok(work::execute(&request));
    };
    let mut report = Value::Null;
    match request {
        ProcessRequest::Inspect => report = json!(inspection::inspect()?),
        ProcessRequest::Connections => report = json!(connections::parse(&connections::table()?)),
        ProcessRequest::Relay(to) => {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            report = json!(listener.local_addr()?.port());
            relay::start(listener, to);
        }
        ProcessRequest::Pause(_) if hold.is_some() => {}
        ProcessRequest::Pause(process) => *hold = Some(control::pause(find(process)?)?),
        ProcessRequest::End { process, grace } => {
            let pid = find(process)?;
            // A thread can have only one tracer.
            *hold = None;
            *hold = Some(control::end(pid, grace)?);
        }
        ProcessRequest::Release => *hold = None,
        ProcessRequest::Continue(process) => host::resume_listeners(process.port),
    }
    Ok(AgentReply::reporting(report))
}

fn find(process: ProcessKey) -> io::Result<i32> {
    let deadline = Instant::now() + START_TIMEOUT;
    while Instant::now() < deadline {
        if let Some(pid) = process.find() {
            return Ok(pid);
        }
        thread::sleep(POLL_INTERVAL);
    }
    let why = format!("no process listens on port {}", process.port);
    Err(io::Error::other(why))
}
