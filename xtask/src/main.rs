//! Commands that serve only this project's development, and are in no package.
//!
//! The runs that they start execute this program again, as the harness, a broker or an agent. Those
//! command lines go to the harness.

#[macro_use]
extern crate harness_base;

mod broker;
mod matrix;
mod pages;
mod power_loss;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use harness_base::exit::Exit;
use mimalloc::MiMalloc;

#[global_allocator]
static MEMORY: MiMalloc = MiMalloc;

/// Commands for the development of this project.
#[derive(Parser)]
#[command(name = "xtask", bin_name = "cargo xtask")]
enum Task {
    /// Run every seeded bug, oddity and gross failure, and count how often each raises an alarm.
    Matrix(Box<matrix::MatrixArgs>),
    /// Simulate power loss on one, two or all brokers, and show what survives.
    PowerLoss(power_loss::PowerLossArgs),
    /// List the oddities and ambushes with which the matrix tests the harness and the broker.
    Scenarios,
    /// Print the broker's rules, invariants and seeded bugs as Markdown.
    Invariants,
    /// Write the man pages and completion scripts of all programs into a folder.
    Pages { dir: PathBuf },
}

fn main() -> ExitCode {
    harness::start(dispatch)
}

fn dispatch(arguments: Vec<OsString>) -> Exit {
    let is_child = std::env::var_os(harness_options::settings::NONE).is_some();
    if is_child || arguments.get(1).is_some_and(|name| name == "client") {
        return harness::main(arguments);
    }
    let done = match Task::parse_from(arguments) {
        Task::Matrix(args) => matrix::run(&args),
        Task::PowerLoss(args) => power_loss::tabulate(&args),
        Task::Scenarios => print(&matrix::scenarios()),
        Task::Invariants => print(&broker::markdown()),
        Task::Pages { dir } => pages::write(&dir).map(|()| Exit::Valid),
    };
    done.unwrap_or_else(|error| {
        to_stderr!("error: {error:#}");
        Exit::Infrastructure
    })
}

fn print(text: &str) -> anyhow::Result<Exit> {
    to_stdout_raw!("{text}");
    Ok(Exit::Valid)
}
