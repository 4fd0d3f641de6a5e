//! Parses the command line and dispatches the command; the default is `run`.
//!
//! Results go to standard output, everything else to standard error. Usage errors exit with 64,
//! because clap's own 2 would mean "unknown verdict".

mod check;
mod command;
mod conform;
mod diff;
mod dry_runs;
mod exec;
mod fault;
mod from_pod;
mod help;
mod list;
mod manual;
mod parse;
mod stored_settings;
mod unparsed;

use std::ffi::OsString;

use checker_base::duration::Limits;
use clap::CommandFactory as _;
use clap::error::ErrorKind;
use harness_base::exit::Exit;
use harness_base::secrets;

use crate::dry_run::Description;
use crate::{bench, bundle, hunt, pods, runs};
pub use command::Cli;
pub(crate) use command::Command;
use harness_options::availability::{ClusterFlags, examine};
use harness_options::settings::Origins;
use harness_options::{Form, RuntimeName, flags, settings};
use list::Listing;
use parse::{ParseError, parse};

pub fn main(arguments: impl IntoIterator<Item = OsString>) -> Exit {
    main_in(arguments, &settings::Surroundings::of_process())
}

/// Like [`main`], with the given environment variables and configuration files.
pub fn main_in(
    arguments: impl IntoIterator<Item = OsString>,
    around: &settings::Surroundings,
) -> Exit {
    let arguments = Vec::from_iter(arguments);
    secrets::remember_environment();
    secrets::remember_words(&Vec::from_iter(
        arguments.iter().map(|word| word.to_string_lossy()),
    ));
    let mut origins = Origins::default();
    let parsed = parse(arguments.clone(), around, &mut origins);
    if parsed.as_ref().is_err_and(ParseError::is_refusal) {
        unparsed::publish_refusal(&arguments, around, "its flags or settings are wrong.");
    }
    let done = match parsed {
        Ok(command) => {
            origins.warn();
            origins.warn_of_units(duration_limits);
            dispatch(command, &origins)
        }
        Err(ParseError::Clap(error)) => {
            let exit = print_usage(&error);
            origins.explain(&error.to_string());
            Ok(exit)
        }
        Err(error) => Err((Exit::Usage, secrets::masked(&error.to_string()))),
    };
    let exit = done.unwrap_or_else(|(exit, why)| {
        to_stderr!("error: {}", why.trim_end());
        if exit == Exit::Usage {
            origins.explain(&why);
        }
        exit
    });
    // Git would take an old commit's wrong settings for the bug.
    let is_bisecting = arguments.iter().any(|word| word == "--bisect");
    match exit {
        Exit::Usage if is_bisecting => Exit::Untestable,
        exit => exit,
    }
}

fn duration_limits(flag: &str) -> Option<Limits> {
    match flag {
        "for" => Some(crate::hunt::DURATIONS),
        "seconds" => Some(bench::CASE_DURATIONS),
        _ => flags::named(flag)?.duration_limits(),
    }
}

/// Prints clap's message. `--help` and `--version` are not errors.
fn print_usage(error: &clap::Error) -> Exit {
    if let Some(refusal) = settings::refusal_of_secret(error) {
        to_stderr!("{refusal}");
        return Exit::Usage;
    }
    if error.use_stderr() && secrets::remember_in(&error.to_string()) {
        to_stderr!("{}", error.to_string().trim_end());
        return Exit::Usage;
    }
    // Nothing can be done if standard error is closed.
    let _ = error.print();
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => Exit::Valid,
        _ => Exit::Usage,
    }
}

/// Runs a command. An error has its exit code and its message.
fn dispatch(command: Command, origins: &Origins) -> Result<Exit, (Exit, String)> {
    log_to_stderr(log_filter(&command));
    if let Some(exit) = from_pod::run_if_needed(&command, origins)? {
        return Ok(exit);
    }
    let is_given = |cluster: &ClusterFlags| cluster.0.iter().len() > 0;
    Ok(match command {
        Command::Run(options) => runs::main(&options)?,
        Command::Exec(_) => unreachable!("`exec` is parsed as `run --exec`"),
        Command::Conform(args) => conform::main(*args, origins)?,
        Command::Fault(args) => fault::main(args)?,
        Command::Hunt {
            args, flags, pods, ..
        } => match pods.pods {
            Some(count) => pods::spread_hunt(count, &pods, &args, &flags.0, origins)?,
            None => hunt::main(&args, &flags.0, origins, pods::inside::join_job)?,
        },
        Command::Shrink(args) => hunt::shrink(&args)?,
        Command::Cause(args) => hunt::cause(&args)?,
        Command::Test(args) => hunt::regression::main(&args, origins)?,
        Command::Explain(args) => check::explain(&args)?,
        Command::Bundle(args) => bundle::main(&args).map(|()| Exit::Valid)?,
        Command::Replay {
            args,
            repetition,
            moved,
            sparing,
        } => hunt::replay(&args, &repetition, &moved, &sparing)?,
        Command::Bench(args) => bench::main(&args),
        Command::Confidence(args) => harness_run::results::confidence::main(&args),
        Command::Index(args) => {
            let file = args.accepted.as_deref();
            let accepted = crate::accepted::read(file)?;
            harness_hunt::index::main(&args, file.and(Some(&accepted)))
        }
        Command::Image(args) => pods::build_image(&args)?,
        Command::Collect(args) => pods::collect(&args)?,
        Command::Pod(command) => pods::inside::main(command)?,
        Command::Diff(args) => diff::diff(&args)?,
        Command::Completions { shell } => completions(shell),
        Command::Heal { out, json, dry_run } => match dry_run.form {
            Some(form) => described(&dry_runs::heal(&out)?, form, json),
            None => runs::heal_after(pods::heal(&out), &out, json)?,
        },
        Command::Doctor {
            json,
            dry_run,
            cluster,
        } => match dry_run.form {
            Some(form) => described(&dry_runs::doctor(cluster.0)?, form, json),
            None if is_given(&cluster) => runs::doctor(&examine(cluster.0, true)?, json)?,
            None => runs::doctor(&[], json)?,
        },
        Command::Check(args) => check::check(&args)?,
        Command::Report(args) => check::report(&args)?,
        Command::Client => harness_workload::clients::subprocess::serve(),
        Command::Job => harness_hunt::serve_as_job().map(|()| Exit::Valid)?,
        Command::List {
            what,
            json,
            details,
            cluster,
        } => match what {
            _ if !is_given(&cluster) => list::list(what, json, details),
            Listing::Nemeses => list::faults(&examine(cluster.0, false)?, json),
            _ => {
                return Err((
                    Exit::Usage,
                    "only `list nemeses` depends on a cluster".into(),
                ));
            }
        },
        Command::Config { run, listed } => {
            listed.print(run.get(&flags::JSON));
            Exit::Valid
        }
    })
}

fn described(description: &Description, form: Form, as_json: bool) -> Exit {
    description.print(form, as_json);
    Exit::Valid
}

fn completions(shell: clap_complete::Shell) -> Exit {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "harness", &mut script);
    to_stdout_raw!("{}", String::from_utf8_lossy(&script));
    Exit::Valid
}

/// Simulated brokers run in this process, and would log every fault. librdkafka logs each lost
/// connection as an error, and faults are meant to cause those. The history has the errors that
/// reach an operation, and `RUST_LOG` shows the rest.
fn log_filter(command: &Command) -> &'static str {
    match command {
        Command::Run(options) if options.runtime() == RuntimeName::Sim => "off",
        Command::Conform(args) if args.is_simulated() => "off",
        Command::Hunt { .. } | Command::Shrink(_) | Command::Cause(_) => "off",
        Command::Replay { .. } | Command::Test(_) | Command::Job => "off",
        Command::Doctor { .. } | Command::List { .. } => "off",
        _ => "warn,librdkafka=off,rdkafka=off",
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
mod settings_test;
#[cfg(test)]
#[path = "commands_test.rs"]
mod tests;
