//! `nemesis-agent serve`: a resident agent on a node of an external cluster, controlled over its
//! standard input and output with one line of JSON for each message.
//!
//! Its faults are leased. When the input closes, stays silent for [`LEASE`], or a signal asks it to
//! exit, it removes all its rules, ends its pressure, and resumes the broker.

use std::ffi::OsString;
use std::io;
use std::net::Ipv4Addr;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use clap::Parser;
use nix::sys::signal::{SigSet, Signal};
use serde::{Deserialize, Serialize};

use super::cli::Invocation;
use super::{AgentCommand, AgentReply, hold, host, work, write_line};

/// The subcommand.
pub const COMMAND: &str = "serve";
/// Changes with every incompatible change of the messages.
pub const PROTOCOL: u32 = 2;
/// The harness sends a line, which may be empty, at least this often.
pub const HEARTBEAT: Duration = Duration::from_secs(1);
/// Faults end when no line has arrived for this long.
pub const LEASE: Duration = Duration::from_secs(10);
const SSH_PORT: u16 = 22;

/// Serves commands from standard input, and heals everything when it closes or falls silent.
#[derive(Debug, Parser)]
#[command(name = "nemesis-agent serve")]
pub(crate) struct ServeArgs {
    /// The broker's TCP port: a stopped process that listens there is resumed at the end
    #[arg(long)]
    broker_port: Option<u16>,
    /// TCP ports that no fault affects, besides those of SSH
    #[arg(long, value_delimiter = ',')]
    spare: Vec<u16>,
}

/// The agent's first line.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct Greeting {
    /// The agent's [`PROTOCOL`].
    pub protocol: u32,
    /// Whether another agent serves this network namespace. If so, this one exits.
    pub occupied: bool,
    /// Why it cannot change the packet filter, if it cannot.
    pub filter_error: Option<String>,
    /// The number of rules that an earlier agent had left, and this one removed.
    pub removed: usize,
    /// The node's addresses, without loopback.
    pub addresses: Vec<Ipv4Addr>,
}

/// A request's id, and the result of [`AgentCommand::arguments`].
pub type Request = (u64, Vec<String>);
/// A request's id, and its result. Responses can overtake each other.
pub type Response = (u64, AgentReply);

pub(crate) enum Event {
    Line(String),
    End,
}

pub(crate) fn run(args: &ServeArgs) -> io::Result<()> {
    // Threads inherit the mask. The holder reads SIGTERM and SIGINT. A hangup also closes the
    // input.
    let signals = [
        Signal::SIGTERM,
        Signal::SIGINT,
        Signal::SIGCHLD,
        Signal::SIGHUP,
    ];
    SigSet::from_iter(signals).thread_block()?;
    let (events, received) = mpsc::channel();
    let mut greeting = Greeting {
        protocol: PROTOCOL,
        addresses: host::addresses()?,
        ..Greeting::default()
    };
    match start_holder(events.clone()) {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
            greeting.occupied = true;
            return send(&greeting);
        }
        started => started?,
    }
    greeting.removed = work::execute(&AgentCommand::Status).rules.len();
    greeting.filter_error = heal_all().error;
    send(&greeting)?;
    forward_input(events);

    let mut spare = args.spare.clone();
    spare.extend([SSH_PORT].into_iter().chain(host::session_ports()));
    spare.sort_unstable();
    spare.dedup();
    let is_leased = Arc::new(Mutex::new(true));
    while let Some(line) = next_line(&received) {
        if let Ok(request) = serde_json::from_str::<Request>(&line) {
            let (spare, is_leased) = (spare.clone(), is_leased.clone());
            // Without a thread the request times out. The lease must still be watched.
            let _ = thread::Builder::new().spawn(move || respond(request, &spare, &is_leased));
        }
    }
    *is_leased.lock().unwrap_or_else(PoisonError::into_inner) = false;
    let healed = heal_all();
    args.broker_port
        .into_iter()
        .for_each(host::resume_listeners);
    match healed.error.filter(|_| greeting.filter_error.is_none()) {
        Some(why) => Err(io::Error::other(why)),
        None => Ok(()),
    }
}

/// Reads the standard input on a thread.
pub(crate) fn forward_input(events: Sender<Event>) {
    thread::spawn(move || {
        let lines = io::stdin().lines().map_while(Result::ok).map(Event::Line);
        // Nobody receives once the lease has ended.
        let _ = lines
            .chain([Event::End])
            .try_for_each(|event| events.send(event));
    });
}

/// Runs the holder on a thread, and returns when it can be reached.
fn start_holder(events: Sender<Event>) -> io::Result<()> {
    let (report, started) = mpsc::channel();
    thread::spawn(move || {
        let result = hold::run(|| drop(report.send(Ok(()))));
        // Only one of these has a receiver left.
        let _ = report.send(result);
        let _ = events.send(Event::End);
    });
    started.recv().map_err(io::Error::other)?
}

/// `None` when the lease has ended. It counts timeouts rather than time, so that an agent which was
/// frozen with its broker first reads the heartbeats that arrived meanwhile.
pub(crate) fn next_line(events: &Receiver<Event>) -> Option<String> {
    for _ in 0..LEASE.as_millis() / HEARTBEAT.as_millis() {
        match events.recv_timeout(HEARTBEAT) {
            Ok(Event::Line(line)) => return Some(line),
            Ok(Event::End) | Err(RecvTimeoutError::Disconnected) => return None,
            Err(RecvTimeoutError::Timeout) => {}
        }
    }
    None
}

fn respond((id, arguments): Request, spare: &[u16], is_leased: &Mutex<bool>) {
    let response = match parse(arguments, spare) {
        Ok(command @ (AgentCommand::Probe(_) | AgentCommand::Flood(_) | AgentCommand::Strain)) => {
            work::execute(&command)
        }
        Ok(request) => {
            // The lock keeps a rule from being installed after the final healing.
            let is_leased = is_leased.lock().unwrap_or_else(PoisonError::into_inner);
            if !*is_leased {
                return;
            }
            work::execute(&request)
        }
        Err(why) => AgentReply::failed(why),
    };
    // If the output is closed, so is the input.
    let _ = send(&(id, response));
}

/// Parses a command, and exempts the ports that control the node from it. The other commands
/// affect only the broker's ports.
pub(crate) fn parse(arguments: Vec<String>, spare: &[u16]) -> Result<AgentCommand, String> {
    let words = [OsString::from("nemesis-agent")].into_iter();
    let parsed = Invocation::try_parse_from(words.chain(arguments.into_iter().map(Into::into)));
    let Invocation::Request(mut request) = parsed.map_err(|error| error.to_string())? else {
        return Err("a resident agent has no such command".to_owned());
    };
    match &mut request {
        AgentCommand::Cut(cut) => cut.spare.extend(spare),
        AgentCommand::Impair(impair) => impair.spare.extend(spare),
        AgentCommand::Silence(_) => {
            return Err("it would cut the agent off".to_owned());
        }
        _ => {}
    }
    Ok(request)
}

fn heal_all() -> AgentReply {
    work::execute(&AgentCommand::Heal { tag: None })
}

pub(crate) fn send(message: &impl Serialize) -> io::Result<()> {
    write_line(io::stdout(), message)
}
