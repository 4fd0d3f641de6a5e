//! The agent's entry point. It runs one command, prints one line of JSON, and exits with 0
//! (success), 1 (failure) or 64 (usage).

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::process::ExitCode;

use clap::Parser;
use nix::sched::{CloneFlags, unshare};

use super::cli::{HoldArgs, Invocation};
use super::link::Links;
use super::pod::{self, PodArgs};
use super::serve::ServeArgs;
use super::{AgentReply, disk, echo, enter, hold, relay, serve, work};

const USAGE: u8 = 64;

/// Runs the command in `arguments`, which begin with the program's name.
pub fn main(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let arguments = Vec::from_iter(arguments);
    let served = match arguments.get(1).and_then(|word| word.to_str()) {
        Some(serve::COMMAND) => {
            Some(ServeArgs::try_parse_from(&arguments[1..]).map(|args| serve::run(&args)))
        }
        Some(pod::COMMAND) => {
            Some(PodArgs::try_parse_from(&arguments[1..]).map(|args| pod::run(&args)))
        }
        _ => None,
    };
    if let Some(served) = served {
        return match served {
            Ok(Ok(())) => ExitCode::SUCCESS,
            Ok(Err(error)) => {
                // Nothing can be done if standard error is closed.
                let _ = writeln!(io::stderr(), "{error}");
                ExitCode::FAILURE
            }
            Err(error) => usage(&error),
        };
    }
    if let Some(code) = super::sidecar::main(&arguments) {
        return code;
    }
    let reply = match Invocation::try_parse_from(arguments) {
        Ok(invocation) => run(invocation).unwrap_or_else(AgentReply::failed),
        Err(error) => return usage(&error),
    };
    // A caller that has timed out no longer reads it.
    let _ = writeln!(io::stdout(), "{}", serde_json::json!(reply));
    ExitCode::from(u8::from(!reply.ok))
}

fn usage(error: &clap::Error) -> ExitCode {
    let _ = error.print();
    ExitCode::from(if error.use_stderr() { USAGE } else { 0 })
}

fn run(invocation: Invocation) -> io::Result<AgentReply> {
    let done = match invocation {
        Invocation::Request(request) => return Ok(work::execute(&request)),
        Invocation::Hold(HoldArgs { new_network }) => {
            if new_network {
                unshare(CloneFlags::CLONE_NEWNET)?;
            }
            Links::open()?.up("lo")?;
            hold::run(|| println!("{}", serde_json::json!(AgentReply::reporting(()))))
        }
        Invocation::Link(args) => {
            let mut links = Links::open()?;
            links.add_address(&args.name, args.address, args.prefix)?;
            links.up(&args.name)
        }
        Invocation::Enter(args) => {
            let processes = !args.no_process_namespace;
            if args.check {
                enter::choose(processes).map(|_| ())
            } else {
                enter::run(&args.command, processes).map(|never| match never {})
            }
        }
        Invocation::Disk(args) => disk::run(&args),
        Invocation::WithDisk(args) => args.run().map(|never| match never {}),
        Invocation::Echo(args) => {
            echo::run(args.address, &args.port, &args.peer, args.data.as_deref())
        }
        Invocation::Relay(args) => relay::run(args.first_port, &args.to),
    };
    done.map(AgentReply::reporting)
}
