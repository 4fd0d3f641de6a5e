//! The agent's binary.

use std::process::ExitCode;

fn main() -> ExitCode {
    nemesis_agent::process::main(std::env::args_os())
}
