//! `harness test`, which runs regression tests against the current cluster.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Instant;

use checker_base::text::plural;
use checker_verdict::Conclusion;
use clap::{Arg, Args};
use harness_base::exit::Exit;
use harness_base::flag::{AnyFlag as _, Definition, Scope, Settings};
use harness_base::interrupt;
use harness_base::invocation::program_name;
use harness_base::program::quoted;
use harness_hunt::index::{Publisher, Results};
use harness_hunt::regression::{self, Record, Status, Test, TestResult};
use harness_hunt::{Refusal, Subject};
use harness_kafka::secure::concealed;
use harness_options::settings::{Origin, Origins};
use harness_options::{Form, RunOptions, command_of_file, flags};
use harness_run::results::stored::series::Ending;
use serde_json::{Value as Json, json};

use super::{dry_run, progress};
use crate::dry_run::Footprint;
use crate::runs::publish;

pub const EXIT_CODES: &str = "\
Exit codes:
   0  each test has passed, or is of an open bug
   1  a test has failed, with an invalid run
   2  a test's runs could not be judged, or the command was interrupted
   3  the cluster cannot run a test, or its runs were vacuous
   4  a test has failed, with a stalled run
   5  infrastructure: there was no cluster
  64  usage: the command line is wrong
  65  bad input: a test is malformed; the others have run
  70  internal error: a bug in the harness";

#[derive(Debug, Args)]
pub struct TestArgs {
    /// Tests as `harness shrink` writes them, and folders whose .toml files are such tests.
    #[arg(value_name = "TESTS", required = true)]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    flags: TestFlags,
}

#[derive(Debug)]
struct TestFlags(Settings);

flags::clap_args!(
    TestFlags,
    flags::ALL.iter().copied().filter(|flag| is_of_tests(flag)),
    arrange,
    |settings| Ok(Self(settings))
);

fn is_of_tests(flag: &Definition) -> bool {
    let further = [
        flags::SEED.name,
        flags::JOBS.name,
        flags::JSON.name,
        flags::OUT.name,
        flags::ACCEPTED.name,
        flags::DRY_RUN.name,
        flags::RECOVERY_LIMIT.name,
        flags::RESPONSE_LIMIT.name,
        flags::START_LIMIT.name,
    ];
    flags::describes_cluster(flag)
        || flags::names_program(flag)
        || flags::is_sparing(flag)
        || flags::is_allowance(flag.name)
        || further.contains(&flag.name)
}

fn arrange(flag: &Definition, arg: Arg) -> Arg {
    let common = [flags::TARGET.name, flags::RUNTIME.name, flags::LABEL.name];
    let is_of_job = flag.scope == Scope::Invocation;
    let arg = arg.help_heading(if is_of_job { "The job" } else { "The cluster" });
    let arg = arg.hide_short_help(!is_of_job && !common.contains(&flag.name));
    match flag.name {
        "seed" => arg.help("The seed of each test's first run [default: the test's own]"),
        "dry-run" => arg.help("Say what each test would do to the cluster, and run none"),
        _ => arg,
    }
}

pub(crate) fn main(args: &TestArgs, origins: &Origins) -> Result<Exit, Refusal> {
    let given = &args.flags.0;
    publish::around(given, |publisher| {
        let current = applicable(given, origins)?;
        let mut tests = Vec::new();
        let mut unusable = Vec::new();
        for path in files_in(&args.paths)? {
            let name = path.file_stem().unwrap_or_default().to_string_lossy();
            match Test::read(&path, &name, &current) {
                Ok(test) => tests.push(test),
                Err((status, why)) => unusable.push(TestResult::without_runs(&name, status, &why)),
            }
        }
        let subject = subject_of(&current)?;
        match given.get(&flags::DRY_RUN) {
            Some(form) => describe(&subject, &tests, &unusable, form, given),
            None => run(&subject, &tests, unusable, given, publisher),
        }
    })
}

/// The flags of the command that apply to its cluster.
fn applicable(given: &Settings, origins: &Origins) -> Result<Settings, Refusal> {
    let usage = |why| (Exit::Usage, why);
    let mut current = RunOptions::new(given.clone());
    let application = given.get(&flags::APPLICATION);
    if let Some(line) = application.as_deref().and_then(command_of_file)
        && !given.is_given(&flags::EXEC)
    {
        current.insert(flags::EXEC.setting(line).map_err(usage)?);
    }
    let origin = |flag: &str| Some(origins.stored(flag).cloned().unwrap_or(Origin::Flag));
    current.drop_inapplicable(origin).map_err(usage)?;
    Ok(current.settings)
}

fn subject_of(current: &Settings) -> Result<Subject, Refusal> {
    let mut shared = current.clone();
    shared.retain(|setting| setting.flag.scope != Scope::Invocation);
    let is_dry_run = current.is_given(&flags::DRY_RUN);
    let mut subject = Subject::open(shared, &current.get(&flags::OUT), &[], is_dry_run)?;
    subject.args.validate().map_err(|why| (Exit::Usage, why))?;
    subject.set_jobs(current.get(&flags::JOBS))?;
    Ok(subject)
}

fn files_in(paths: &[PathBuf]) -> Result<Vec<PathBuf>, Refusal> {
    let mut files = Vec::new();
    for path in paths {
        let refusal = |why: String| (Exit::Usage, format!("{}: {why}", path.display()));
        let unreadable = |error| refusal(format!("{error}; give a test, or a folder of tests"));
        if !path.metadata().map_err(unreadable)?.is_dir() {
            files.push(path.clone());
            continue;
        }
        let entries = path.read_dir().map_err(unreadable)?.flatten();
        let mut tests = Vec::from_iter(entries.map(|entry| entry.path()));
        tests.retain(|file| is_test(file));
        if tests.is_empty() {
            let why = "it has no .toml file; `harness shrink` writes a test";
            return Err(refusal(why.to_owned()));
        }
        tests.sort();
        files.extend(tests);
    }
    Ok(files)
}

/// Editors and macOS leave hidden files beside others.
fn is_test(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    !name.starts_with('.') && name.to_lowercase().ends_with(".toml")
}

fn describe(
    subject: &Subject,
    tests: &[Test],
    unusable: &[TestResult],
    form: Form,
    given: &Settings,
) -> Result<Results, Refusal> {
    dry_run::print_warnings(subject);
    let mut steps = Vec::new();
    for test in tests {
        let options = test.prepare(subject).and_then(|mut options| {
            options.read_secrets()?;
            Ok(options)
        });
        match options {
            Ok(options) => {
                let runs = plural(test.clean_runs(), "run", "runs");
                steps.push(format!(
                    "repeat {} until it fails, or for {runs}",
                    test.name
                ));
                let kinds = test.plan.kinds();
                let footprint = Footprint::new(&options, subject.driver.as_ref(), kinds);
                let mut own = footprint.of_runs("").steps;
                own.retain(|step| !steps.contains(step));
                steps.extend(own);
            }
            Err(why) => steps.push(format!("not run {}: {why}", test.name)),
        }
    }
    for result in unusable {
        steps.push(format!("not run {}: {}", result.name, result.sentence));
    }
    let footprint = Footprint::new(&subject.args, subject.driver.as_ref(), Vec::new());
    let description = footprint.description("the tests will", steps);
    description.print(form, given.get(&flags::JSON));
    let mut results = Results::none();
    if unusable
        .iter()
        .any(|result| result.status == Status::Malformed)
    {
        results.delegated = Exit::BadInput;
    }
    Ok(results)
}

fn run(
    subject: &Subject,
    tests: &[Test],
    unusable: Vec<TestResult>,
    given: &Settings,
    publisher: &Publisher,
) -> Result<Results, Refusal> {
    let began = Instant::now();
    let accepted = crate::accepted::read(given.get(&flags::ACCEPTED).as_deref())?;
    let record = Record::begin(
        &given.get(&flags::OUT),
        &typed_command(),
        given.get(&flags::LABEL),
    );
    let mut record = record.map_err(|error| (Exit::Infrastructure, format!("{error:#}")))?;
    publisher.hand_over_to_record();

    let as_json = given.get(&flags::JSON);
    let expected = tests.len() + unusable.len();
    let mut objects: Vec<Json> = Vec::new();
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    let mut receive = |mut result: TestResult| {
        let folder = record.add(&mut result)?;
        let name = &result.name;
        let status = result.status.word();
        *counts.entry(status).or_default() += 1;
        objects.push(json!({
            "name": name,
            "status": status,
            "sentence": result.sentence,
            "runs": result.runs,
            "build": result.build,
            "seconds": began.elapsed().as_secs_f64(),
            "folder": folder.as_ref().map(|folder| folder.path()),
        }));
        if !as_json {
            to_stdout!("{status}: {name}: {}", result.sentence);
            if let Some(folder) = folder {
                to_stdout!("  report: {}", folder.shown("report.html"));
            }
        }
        Ok(())
    };
    let ran = (unusable.into_iter().try_for_each(&mut receive))
        .and_then(|()| regression::run(subject, tests, &accepted, &progress::quiet(), receive));

    let ending = match ran {
        Err(error) => {
            to_stderr!("error: {error:#}");
            publish::cut_short_by(&format!("{error:#}"))
        }
        Ok(()) if interrupt::is_interrupted() && objects.len() < expected => {
            let sentence = "The tests did not finish: they were interrupted.";
            to_stderr!("{sentence}");
            Ending::cut_short(Conclusion::Unknown, sentence)
        }
        Ok(()) => Ending::Finished,
    };
    let seconds = began.elapsed().as_secs_f64();
    if as_json {
        to_stdout!("{}", json!({"tests": objects, "seconds": seconds}));
    } else {
        let each = counts
            .iter()
            .map(|(status, count)| format!("{count} {status}"));
        let tests = plural(expected as u64, "test", "tests");
        let each = Vec::from_iter(each).join(", ");
        to_stdout!("{tests} in {seconds:.1} s: {each}");
    }
    let mut results = Results::new(record.end(&ending), ending);
    if counts.contains_key(Status::Malformed.word()) {
        results.delegated = Exit::BadInput;
    }
    Ok(results)
}

fn typed_command() -> String {
    let words = concealed::arguments().into_iter().skip(1);
    words.fold(program_name(), |line, word| {
        format!("{line} {}", quoted(&word))
    })
}
