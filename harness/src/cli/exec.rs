//! `harness exec FLAGS -- COMMAND...`, which is `harness run FLAGS --exec=COMMAND`. As a flag, the
//! command is stored and replayed like every other setting.

use std::ffi::OsString;

use clap::{Arg, Args as _, Command};
use harness_base::exit;
use harness_workload::workloads::EXEC;

use super::help;
use crate::args::{RunArgs, settings};
use crate::run::quoted;

const COMMAND: &str = "command";

/// The flags that `-h` shows here, though not for `run`.
const COMMON: [&str; 3] = ["guarantee", "in-order", "exit-within"];

const EXAMPLES: &str = "\
The command gets the brokers' addresses in $KAFKA_BOOTSTRAP_SERVERS. The harness's own clients watch
the brokers with a lighter workload than the defaults below; `harness config --exec true` shows it.

Examples:
  harness exec --nemesis kill --time 120 -- pytest    # your tests, while brokers are killed
  harness exec --nemesis kill,application-kill --guarantee at-least-once -- python3 service.py
  harness exec                                        # a cluster, until Ctrl-C";

pub fn command() -> Command {
    let words = Arg::new(COMMAND)
        .value_name("COMMAND")
        .num_args(0..)
        .last(true);
    let words =
        words.help("The program and its arguments [default: keep the cluster up until Ctrl-C]");
    let shown = |flag: Arg| match flag.get_long() {
        Some(name) if COMMON.contains(&name) => flag.hide_short_help(false),
        Some(name) if name == EXEC.name => flag.hide(true).conflicts_with(COMMAND),
        _ => flag,
    };
    RunArgs::augment_args(Command::new(EXEC.name))
        .about("Run your own application against a cluster under faults")
        .mut_args(|flag| shown(help::arrange(flag)))
        .arg(words)
        .before_help(EXAMPLES)
        .after_help(help::FOOTER)
        .after_long_help(exit::table())
}

/// Turns the arguments of `exec` into those of `run`, and leaves any others as they are.
pub fn as_run(clap: &Command, mut arguments: Vec<OsString>) -> Result<Vec<OsString>, clap::Error> {
    if arguments.get(1).is_none_or(|it| it != EXEC.name) {
        return Ok(arguments);
    }
    let end = arguments.iter().position(|it| it == "--");
    let command = arguments.split_off(end.unwrap_or(arguments.len()));
    let (flags, _) = settings::without_switches(clap, arguments.clone());
    let matches = clap
        .clone()
        .try_get_matches_from(flags.into_iter().chain(command))?;
    let own = matches.subcommand_matches(EXEC.name);
    let words = own.and_then(|it| it.get_many::<String>(COMMAND));
    let line = Vec::from_iter(words.into_iter().flatten().map(|it| quoted(it))).join(" ");
    arguments[1] = settings::RUN.into();
    if own.is_none_or(|it| !it.contains_id(EXEC.name)) {
        arguments.push(format!("--{}={line}", EXEC.name).into());
    }
    Ok(arguments)
}
