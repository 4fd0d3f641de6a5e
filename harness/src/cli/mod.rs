//! Parses the command line and dispatches the command; the default is `run`.
//!
//! Results go to standard output, everything else to standard error. Usage errors exit with 64,
//! because clap's own 2 would mean "unknown verdict".

mod check;
mod command;
mod diff;
mod exec;
mod failure;
mod help;
mod list;
mod pages;

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _};

pub use crate::args::{
    Choice, CiArgs, DurabilityName, Form, OddList, RunArgs, RuntimeName, Setting, SimArgs, SubVia,
    Target, TargetArgs, Workload, settings,
};
pub use crate::bench::BenchArgs;
pub use crate::matrix::MatrixArgs;
pub use crate::run::{PowerLossArgs, ReplayArgs, ReplayTargets, ReplayTimes};
pub use command::{Cli, Command};
pub use diff::DiffArgs;
pub use harness_results::index::IndexArgs;
pub use harness_results::power::PowerArgs;
pub use list::Listing;

use crate::args::defaults_of_programs;
use crate::run::availability::{examine, given_cluster_flags};
use crate::run::doctor_with;
use harness_base::exit::Exit;

#[must_use]
pub fn main(arguments: impl IntoIterator<Item = OsString>) -> Exit {
    main_in(arguments, &settings::Surroundings::of_process())
}

/// Like [`main`], with the given environment variables and configuration files.
#[must_use]
pub fn main_in(
    arguments: impl IntoIterator<Item = OsString>,
    around: &settings::Surroundings,
) -> Exit {
    match understand(arguments.into_iter().collect(), around) {
        Ok(command) => carry_out(command),
        Err(exit) => exit,
    }
}

/// Commands that set nothing up, and must work even if a configuration file is invalid.
const WITHOUT_SETTINGS: [&str; 11] = [
    "index",
    "diff",
    "client",
    "doctor",
    "check",
    "report",
    "list",
    "confidence",
    "completions",
    "man",
    "help",
];

/// Parses the command and applies all settings. `Err` holds the exit code if nothing is left to do.
fn understand(arguments: Vec<OsString>, around: &settings::Surroundings) -> Result<Command, Exit> {
    let clap = Cli::command();
    let arguments = exec::as_run(&clap, arguments).map_err(|error| print_usage(&error))?;
    let (arguments, off) = settings::without_switches(&clap, arguments);
    let matches = clap.clone().try_get_matches_from(&arguments);
    let matches = matches.map_err(|error| print_usage(&error))?;
    let (name, own) = match matches.subcommand() {
        Some((name, own)) => (name, own),
        None => (settings::RUN, &matches),
    };
    // Their variants of `Command` are released, and have no fields for these flags.
    if ["doctor", "list"].contains(&name)
        && let flags @ [_, ..] = &given_cluster_flags(own)[..]
    {
        return Err(of_cluster(&command_of(&matches)?, flags.to_vec()));
    }
    if name == "list"
        && own.get_flag(list::DETAILS)
        && let Command::List { what, json } = command_of(&matches)?
    {
        return Err(list::list(what, json, true));
    }
    if failure::COMMANDS.contains(&name) {
        return Err(failure::main(name, own));
    }
    if WITHOUT_SETTINGS.contains(&name) {
        return command_of(&matches);
    }
    let wrong = |error: settings::SettingError| {
        to_stderr!(
            "error: {}",
            harness_security::secrets::masked(&error.to_string())
        );
        Exit::Usage
    };
    let mut layers = settings::layers(&clap, around).map_err(wrong)?;
    if crate::search::COMMANDS.contains(&name) {
        log_to_stderr("off");
        let of_run = settings::resolve(&clap, settings::RUN, None, &[], &layers);
        let own_flags = settings::resolve(&clap, name, Some(own), &off, &[]);
        return Err(crate::search::main(name, own, own_flags, of_run));
    }
    if name == "config" {
        let run = settings::resolve(&clap, settings::RUN, Some(own), &off, &layers);
        layers.extend(settings::workload_of(&run));
        layers.push(defaults_of_programs(&run));
        settings::show(&clap, own, &off, &layers);
        return Err(Exit::Valid);
    }
    let mut all = settings::resolve(&clap, name, Some(own), &off, &layers);
    if name == settings::RUN
        && let Some(path) = all.get("schedule").and_then(|path| path.values.first())
    {
        let layer = settings::schedule_layer(&clap, path).map_err(wrong)?;
        layers.insert(0, layer);
        all = settings::resolve(&clap, name, Some(own), &off, &layers);
        // `nemesis` and `overlap` from files or the environment apply only without a schedule.
        let strong = |origin: &settings::Origin| *origin == settings::Origin::Flag;
        all.retain(|flag, setting| {
            !["nemesis", "overlap"].contains(&flag.as_str()) || strong(&setting.origin)
        });
    }
    if name == settings::RUN {
        let defaults = settings::workload_of(&all).into_iter();
        let defaults = Vec::from_iter(defaults.chain([defaults_of_programs(&all)]));
        let more = settings::resolve(&clap, name, Some(own), &off, &defaults);
        more.into_iter().for_each(|(flag, setting)| {
            all.entry(flag).or_insert(setting);
        });
    }
    let words = all.iter().flat_map(|(flag, setting)| setting.words(flag));
    let line: Vec<OsString> = if settings::COMMANDS.contains(&name) {
        let head = ["harness", name].map(str::to_owned);
        head.into_iter().chain(words).map(OsString::from).collect()
    } else {
        let more = all
            .iter()
            .filter(|(_, setting)| setting.origin != settings::Origin::Flag);
        let more = more.flat_map(|(flag, setting)| setting.words(flag));
        arguments
            .into_iter()
            .chain(more.map(OsString::from))
            .collect()
    };
    let matches = clap.clone().try_get_matches_from(line);
    let matches = matches.map_err(|error| print_usage(&error))?;
    let mut command = command_of(&matches)?;
    if let (Command::Matrix(args), Some((_, own))) = (&command, matches.subcommand()) {
        log_to_stderr("off");
        return Err(crate::matrix::main_with_hunts(args, own));
    }
    if let (Command::Run(args), Some((_, own))) = (&mut command, matches.subcommand()) {
        args.given = settings::given(&clap, settings::RUN, own);
        args.drop_inapplicable(&all).map_err(|why| {
            to_stderr!("error: {why}");
            Exit::Usage
        })?;
    }
    Ok(command)
}

/// Runs `doctor` or `list` for the cluster that `flags` select.
fn of_cluster(command: &Command, flags: Vec<String>) -> Exit {
    let done = match *command {
        Command::Doctor { json } => examine(flags, true).map(|it| doctor_with(&it, json)),
        Command::List {
            what: Listing::Nemeses,
            json,
        } => examine(flags, false).map(|it| list::faults(&it, json)),
        _ => Err((
            Exit::Usage,
            "only `list nemeses` depends on a cluster".into(),
        )),
    };
    done.unwrap_or_else(|(exit, why)| {
        to_stderr!("error: {why}");
        exit
    })
}

/// Prints clap's message. `--help` and `--version` are not errors.
fn print_usage(error: &clap::Error) -> Exit {
    if let Some(refusal) = settings::refusal_of_secret(error) {
        to_stderr!("{refusal}");
        return Exit::Usage;
    }
    // Nothing can be done if standard error is closed.
    let _ = error.print();
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => Exit::Valid,
        _ => Exit::Usage,
    }
}

fn command_of(matches: &ArgMatches) -> Result<Command, Exit> {
    let cli = Cli::from_arg_matches(matches).map_err(|error| print_usage(&error))?;
    Ok(cli.command.unwrap_or(Command::Run(Box::new(cli.run))))
}

/// librdkafka logs each lost connection as an error, and faults are meant to cause those. The
/// history has the errors that reach an operation, and `RUST_LOG` shows the rest.
const WARNINGS: &str = "warn,librdkafka=off,rdkafka=off";

fn carry_out(command: Command) -> Exit {
    log_to_stderr(match &command {
        // Simulated brokers run in this process, and would log every fault.
        Command::Run(args) if args.runtime == RuntimeName::Sim => "off",
        Command::Replay(_) | Command::Matrix(_) | Command::PowerLoss(_) => "off",
        _ => WARNINGS,
    });
    match command {
        Command::Run(args) => crate::run::main(&args),
        Command::Replay(args) => crate::run::replay(&args),
        Command::Bench(args) => crate::bench::main(&args),
        Command::Matrix(args) => crate::matrix::main(&args),
        Command::PowerLoss(args) => crate::run::power_loss(&args),
        Command::Power(args) => harness_results::power::main(&args),
        Command::Index(args) => harness_results::index::main(&args),
        Command::Diff(args) => diff::diff(&args),
        Command::Completions { shell } => pages::completions(shell),
        Command::Man { command } => pages::manual(command.as_deref()),
        Command::Pages { dir } => pages::pages(&dir),
        Command::Heal { out, json } => crate::run::heal(&out, json),
        Command::Doctor { json } => crate::run::doctor(json),
        Command::Check {
            path,
            json,
            profile,
        } => check::check(&path, profile.as_deref(), json),
        Command::Report { dir, json } => check::report(&dir, json),
        Command::Client => harness_workload::clients::apart::serve(),
        Command::List { what, json } => list::list(what, json, false),
        // Already printed while the settings were read.
        Command::Config(_) => Exit::Valid,
    }
}

/// Logs as `RUST_LOG` specifies, or else as `default` does.
fn log_to_stderr(default: &str) {
    let filter = tracing_subscriber::EnvFilter::try_from_default_env()
        .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new(default));
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(harness_base::output::colours())
        .with_writer(|| harness_base::output::Lines);
    // Fails if the process already has a subscriber (in tests), which then stays.
    let _ = subscriber.try_init();
}

#[cfg(test)]
#[path = "cli_test.rs"]
mod tests;
