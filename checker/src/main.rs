//! The `checker` binary: parses arguments, calls the library, prints the verdict and exits.

use std::io::{BufWriter, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::process::ExitCode;

use anyhow::Context;
use checker::command_line::files::{convert_to, into_file, unwritable};
use checker::command_line::{Check, Cli, Command, Generate, print};
use checker_analysis::consume_counts::consume_counts;
use checker_analysis::profile::{PROFILES, Profile};
use checker_base::CheckError;
use checker_base::duration::Limits;
use checker_base::memory::LargeTables;
use checker_base::text::{visible, without_runner_commands};
use checker_history::compression::Output;
use checker_history::read::{Format, Source, copy, edn_file_to_jsonl, jsonl_to_edn, read_path};
use checker_report as report;
use checker_simulate::generate;
use clap::error::ErrorKind;
use clap::{ArgMatches, CommandFactory, FromArgMatches};
use mimalloc::MiMalloc;

#[global_allocator]
static MEMORY: LargeTables<MiMalloc> = LargeTables(MiMalloc);

const USAGE: u8 = 64;
const BAD_INPUT: u8 = 65;
const INTERNAL: u8 = 70;

fn main() -> ExitCode {
    let cli = match parse_arguments() {
        Ok(cli) => cli,
        Err(error) => {
            let is_help = matches!(
                error.kind(),
                ErrorKind::DisplayHelp | ErrorKind::DisplayVersion
            );
            // There is nowhere to report a failure to print.
            let _ = error.print();
            return ExitCode::from(if is_help { 0 } else { USAGE });
        }
    };
    // A panic is a checker bug, and must not look like a verdict.
    match catch_unwind(AssertUnwindSafe(|| run(&cli.command))) {
        Ok(Ok(code)) => ExitCode::from(code),
        Ok(Err(error)) => {
            print_error(&format!("{error:#}"));
            ExitCode::from(exit_code(&error))
        }
        Err(_) => {
            eprintln!("checker: internal error; please report it with the history");
            ExitCode::from(INTERNAL)
        }
    }
}

fn parse_arguments() -> Result<Cli, clap::Error> {
    let matches = Cli::command().try_get_matches()?;
    let cli = Cli::from_arg_matches(&matches)?;
    if let Some((_, arguments)) = matches.subcommand() {
        warn_of_implausible_limit(arguments);
    }
    Ok(cli)
}

/// Only the text as it was typed shows whether the duration had a unit.
fn warn_of_implausible_limit(arguments: &ArgMatches) {
    const LIMITS: Limits = Limits::seconds(0, u64::MAX).plausible_up_to_seconds(3_600);
    let Ok(Some(texts)) = arguments.try_get_raw("recovery_limit") else {
        return;
    };
    for text in texts.filter_map(|text| text.to_str()) {
        if let Some(doubt) = LIMITS.doubt(text) {
            print_error(&format!("--recovery-limit {text}: {doubt}"));
        }
    }
}

fn exit_code(error: &anyhow::Error) -> u8 {
    match error.downcast_ref::<CheckError>() {
        Some(error) => u8::try_from(error.exit_code()).unwrap_or(INTERNAL),
        None if error.is::<report::RenderError>() => BAD_INPUT,
        None if error.is::<report::stored::StoredError>() => BAD_INPUT,
        None => INTERNAL,
    }
}

fn run(command: &Command) -> anyhow::Result<u8> {
    match command {
        Command::Check(check) => run_check(check),
        Command::Explain(arguments) => write_out(&arguments.run()?).map(|()| 0),
        Command::Trace(arguments) => write_out(&arguments.run()?).map(|()| 0),
        Command::ConsumeCounts { path, json } => {
            let counts = consume_counts(&read_path(path)?);
            let text = if *json {
                serde_json::to_string(&counts).context("counts are JSON")? + "\n"
            } else {
                print::consume_counts(&counts)
            };
            write_out(&text)?;
            Ok(0)
        }
        Command::Convert { path, output } => run_convert(path, output),
        Command::Report(report) => write_out(&report.run()?).map(|()| 0),
        Command::Generate(generate) => run_generate(generate),
        Command::Profiles { name, json } => {
            let profiles = match name {
                Some(name) => vec![Profile::named(name)?],
                None => PROFILES.iter().collect(),
            };
            let text = if *json {
                print::profiles_json(&profiles)
            } else {
                print::profiles(&profiles)
            };
            write_out(&text)?;
            Ok(0)
        }
    }
}

fn run_check(check: &Check) -> anyhow::Result<u8> {
    if let Some(warning) = check.by.of_the_other_model() {
        print_error(&warning.to_string());
    }
    let (verdict, text) = check.run(&check.by.options())?;
    write_out(&text)?;
    Ok(u8::try_from(verdict.verdict.exit_code()).unwrap_or(INTERNAL))
}

fn run_convert(path: &Path, output: &Path) -> anyhow::Result<u8> {
    let source = Source::open(path)?;
    let (name, format) = (source.name, source.format);
    let translate = |out: &mut dyn Write| -> Result<bool, CheckError> {
        let mut out = BufWriter::new(out);
        let whole = match (format, convert_to(output, format)?) {
            (Format::Edn, Format::JsonLines) => {
                edn_file_to_jsonl(path, source.reader, &name, &mut out)?
            }
            (Format::JsonLines, Format::Edn) => jsonl_to_edn(source.reader, &name, &mut out)?,
            _ => copy(source.reader, &name, &mut out)?,
        };
        out.flush().map_err(|error| unwritable(output, &error))?;
        Ok(whole)
    };
    let whole = if output == Path::new("-") {
        translate(&mut ExitOnBrokenPipe(std::io::stdout().lock()))?
    } else {
        report::overwrite::refuse(output, &[path])?;
        into_file(output, translate)?
    };
    if !whole {
        eprintln!("checker: {name} is truncated; the complete events were converted");
    }
    Ok(0)
}

fn run_generate(arguments: &Generate) -> anyhow::Result<u8> {
    let plan = arguments.plan();
    let file = arguments
        .output
        .as_ref()
        .filter(|path| *path != Path::new("-"));
    let written = match file {
        Some(path) => {
            let mut output = Output::create(path).map_err(|error| unwritable(path, &error))?;
            generate(&plan, &mut output).and_then(|injected| output.finish().map(|()| injected))
        }
        None => generate(&plan, &mut BufWriter::new(std::io::stdout().lock())),
    };
    if let Ok(injected) = &written {
        for (name, times) in injected {
            eprintln!("injected {name}: {times}");
        }
        // `all` does not imply the anomalies of the other model.
        let meant = arguments.inject.iter().filter(|named| named.is_one());
        for one in meant.flat_map(|named| &named.0) {
            if !injected.contains_key(one.name()) {
                eprintln!("checker: {}", arguments.why_not(*one));
            }
        }
    }
    match written {
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(0),
        other => other.context("cannot write the history").map(|_| 0),
    }
}

/// A writer for standard output that exits successfully on a broken pipe (`| head`).
struct ExitOnBrokenPipe<W>(W);

impl<W: Write> Write for ExitOnBrokenPipe<W> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.write(bytes).inspect_err(|error| {
            if error.kind() == std::io::ErrorKind::BrokenPipe {
                std::process::exit(0);
            }
        })
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.0.flush()
    }
}

/// Prints to standard error. Messages quote histories, so terminal and CI commands are escaped.
fn print_error(message: &str) {
    eprintln!("checker: {}", without_runner_commands(&visible(message)));
}

/// Prints to standard output. A broken pipe (`| head`) is not an error.
fn write_out(text: &str) -> anyhow::Result<()> {
    let text = without_runner_commands(text);
    match std::io::stdout().lock().write_all(text.as_bytes()) {
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
        other => other.context("cannot write to standard output"),
    }
}
