//! The start of the program.
//!
//! On a node it also serves as the broker or the agent: `harness broker ..`, `harness agent ..`.
//! `harness supervise ..` is the parent of a user's program. These have their own command lines, so
//! they are dispatched before anything else starts.

use std::ffi::OsString;
use std::panic::catch_unwind;
use std::process::ExitCode;

use harness_base::exit::Exit;
use harness_base::{interrupt, output, supervisor};
use harness_cluster::artifacts::Role;
use harness_cluster::runtime::docker::gateway;
use harness_cluster::runtime::in_image;

/// Takes the role that the arguments name, or else calls `command` with them.
pub fn start(command: fn(Vec<OsString>) -> Exit) -> ExitCode {
    let role = std::env::args_os().nth(1).and_then(|word| Role::of(&word));
    let arguments = std::env::args_os().skip(1);
    match role {
        None if std::env::args_os()
            .nth(1)
            .is_some_and(|it| it == supervisor::ROLE) =>
        {
            return supervisor::main(arguments.skip(1));
        }
        None if std::env::args_os().nth(1) == Some(in_image::ROLE.into()) => {
            let Err(error) = in_image::become_node(&Vec::from_iter(arguments.skip(1)));
            to_stderr!("error: the node cannot start: {error}");
            return ExitCode::from(Exit::Infrastructure.code());
        }
        Some(Role::Broker) => return broker::process::main(arguments),
        Some(Role::Agent) if std::env::args_os().nth(2) == Some(gateway::COMMAND.into()) => {
            return gateway::main();
        }
        Some(Role::Agent) => {
            nemesis_core::agent::intercept::provide(harness_kafka::in_agent::start);
            return nemesis_core::agent::process::main(arguments);
        }
        None => {}
    }
    if let Err(error) = interrupt::install() {
        to_stderr!("error: cannot install signal handlers: {error}");
        return ExitCode::from(Exit::Internal.code());
    }
    // A panic has already been printed, and the next start cleans up what it left behind.
    let exit = catch_unwind(|| command(std::env::args_os().collect()));
    interrupt::conclude();
    let mut exit = exit.unwrap_or(Exit::Internal);
    if output::unwritten().is_some() {
        exit = exit.or_worse(Exit::Infrastructure);
    }
    ExitCode::from(exit.code())
}
