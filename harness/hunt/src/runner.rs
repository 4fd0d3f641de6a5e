//! Runs the seeds of a series side by side, and passes on their results in order.
//!
//! A simulation runs in this process. A real run gets a process of its own: a hang or a crash then
//! takes no other run with it, and namespaces can be entered only once.

use std::io::ErrorKind;
use std::ops::ControlFlow;
use std::process::{Command, Output, Stdio};
use std::sync::OnceLock;

use anyhow::Context as _;
use harness_base::exit::{Exit, exit_of};
use harness_base::folder::Folder;
use harness_base::interrupt::{self, ChildKind};
use harness_base::invocation::{PROGRAM_NAME_VARIABLE, executable, program_name};
use harness_base::pool::{Order, Pool, cores};
use harness_kafka::secure::concealed;
use harness_run::{Event, Observer, Outcome, ShutdownSignal, report_leftovers_in};
use nemesis_core::Schedule;

use harness_options::repeat;
use harness_options::store::{self, Start};
use harness_options::{RunOptions, RuntimeName, flags, settings};

/// The variable that passes a child the folder that the runner created for its run.
pub const FOLDER: &str = "HARNESS_INTERNAL_FOLDER";

/// Refuses a `--jobs` that the cluster of these flags rules out.
pub fn check_jobs(args: &RunOptions) -> Result<(), String> {
    match (args.get(&flags::JOBS), why_one_job(args)) {
        (Some(jobs @ 2..), Some(why)) => Err(format!("--jobs {jobs}: {why}; leave it out")),
        _ => Ok(()),
    }
}

fn why_one_job(args: &RunOptions) -> Option<&'static str> {
    if args.runtime() == RuntimeName::External {
        Some("an external cluster is one job, because each run would meet the others' faults")
    } else if args.get(&flags::TUI) {
        Some("--tui shows one run")
    } else {
        None
    }
}

/// The pool for the runs with these flags.
pub fn pool_for(args: &RunOptions) -> Pool {
    let asked = args.get(&flags::JOBS);
    if args.runtime() == RuntimeName::Sim {
        let cores = cores();
        if let Some(jobs) = asked.filter(|jobs| *jobs > cores) {
            notice!("--jobs {jobs} is lowered to {cores}: each simulation needs a core");
        }
        return Pool::of(asked.unwrap_or(cores).min(cores));
    }
    match may_have_several_clusters(args) {
        true => Pool::measured(asked),
        false => Pool::of(1),
    }
}

pub fn may_have_several_clusters(args: &RunOptions) -> bool {
    // Only the user knows whether two runs would share a database, a port or a bucket.
    let may_share_something = args.is_given(&flags::EXEC)
        || args.is_given(&flags::APPLICATION)
        || args.get(&flags::ALLOW_OUTSIDE_ACCESS)
        || args.get(&flags::KEEP);
    let asked = args.get(&flags::JOBS);
    why_one_job(args).is_none() && asked.map_or(!may_share_something, |jobs| jobs > 1)
}

/// One run. A real run regenerates its schedule from the flags.
pub struct Job<'a> {
    pub args: &'a RunOptions,
    pub schedule: Schedule,
}

pub struct Finished {
    pub schedule: Schedule,
    pub start: Start,
    pub outcome: Outcome,
    /// The verdict's exit code, or the child's if it produced no verdict.
    pub exit: Exit,
    /// What its process has printed, if it ran beside others.
    pub output: Option<Output>,
}

pub struct Runner {
    observer: Observer,
    pool: Pool,
    /// Whether the output of child processes is hidden.
    quiet: bool,
    /// Set up with the first child, so the first Ctrl-C still ends a simulation.
    signals: OnceLock<std::io::Result<ShutdownSignal>>,
}

impl Runner {
    pub fn new(pool: Pool, quiet: bool, observer: Observer) -> Self {
        let signals = OnceLock::new();
        Self {
            observer,
            pool,
            quiet,
            signals,
        }
    }

    pub fn is_interrupted(&self) -> bool {
        matches!(self.signals.get(), Some(Ok(shutdown)) if shutdown.is_requested())
    }

    /// Runs the jobs, and passes each result with its index to `each`, in the order of the jobs.
    /// No job starts after `each` has returned false, after an error, or after a signal. A real run
    /// that has begun by then has a folder, and is still passed on.
    pub fn run_all<'a>(
        &self,
        jobs: impl Iterator<Item = anyhow::Result<Job<'a>>>,
        mut each: impl FnMut(usize, Finished) -> anyhow::Result<bool>,
    ) -> anyhow::Result<()> {
        let mut jobs = jobs.take_while(|_| !self.is_interrupted()).enumerate();
        let next = |_| Some((jobs.next()?, self.pool.size() == 1));
        let work = |_, ((index, job), is_alone): ((usize, anyhow::Result<Job<'a>>), bool)| {
            (index, job.and_then(|job| self.run_job(job, is_alone)))
        };
        let mut goes_on = true;
        let receive = |(index, finished): (usize, anyhow::Result<Option<Finished>>)| {
            let went_on = std::mem::take(&mut goes_on);
            let counts = |finished: &Finished| went_on || finished.outcome.folder.is_some();
            if let Some(finished) = finished?.filter(counts) {
                goes_on = each(index, finished)? && went_on;
            }
            match goes_on {
                true => Ok(ControlFlow::Continue(())),
                false => Ok(ControlFlow::Break(())),
            }
        };
        self.pool.run(Order::OfJobs, next, work, receive)
    }

    /// Runs one job. Returns `None` if a signal ended it before it had a verdict.
    pub fn run(&self, job: Job<'_>) -> anyhow::Result<Option<Finished>> {
        self.run_job(job, true)
    }

    fn run_job(&self, job: Job<'_>, is_alone: bool) -> anyhow::Result<Option<Finished>> {
        let Job { args, schedule } = job;
        let (start, seed) = (Start::now(), schedule.seed);
        let ended = if args.runtime() == RuntimeName::Sim {
            let outcome = harness_run::run(&args.resolve(seed), &schedule, self.observer.clone())?;
            Some((exit_of(outcome.verdict.verdict), outcome, None))
        } else {
            self.run_child(args, seed, is_alone)?
        };
        Ok(ended.map(|(exit, outcome, output)| Finished {
            schedule,
            start,
            outcome,
            exit,
            output: output.filter(|_| !is_alone),
        }))
    }

    /// Handles signals from now on, so that they end the series rather than the process.
    fn signals(&self) -> anyhow::Result<&ShutdownSignal> {
        let observer = self.observer.clone();
        let print = move |level| observer(Event::Interrupted(level));
        let signals = self.signals.get_or_init(|| ShutdownSignal::listen(print));
        let signals = signals.as_ref().map_err(|error| anyhow::anyhow!("{error}"));
        signals.context("cannot install signal handlers")
    }

    fn run_child(
        &self,
        args: &RunOptions,
        seed: u64,
        is_alone: bool,
    ) -> anyhow::Result<Option<(Exit, Outcome, Option<Output>)>> {
        let shutdown = self.signals()?;
        report_leftovers_in(&args.get(&flags::OUT));
        let folder = Folder::create(&args.get(&flags::OUT), seed);
        let folder = folder.with_context(|| {
            format!(
                "cannot create a folder in {}",
                args.get(&flags::OUT).display()
            )
        })?;

        let program = executable().context("cannot find the harness's own executable")?;
        let mut command = Command::new(program);
        command.args(repeat::flags(args, seed)).arg("--out");
        command
            .arg(args.get(&flags::OUT))
            .args(args.get(&flags::JSON).then_some("--json"));
        command
            .env(settings::NONE, "1")
            .env(PROGRAM_NAME_VARIABLE, program_name());
        command.env(FOLDER, folder.path()).stdin(Stdio::null());
        let settings = [
            args.get(&flags::BROKER_CONFIG),
            args.get(&flags::TOPIC_CONFIG),
        ]
        .concat();
        let secret = settings
            .iter()
            .filter(|(key, value)| concealed::value(key, value) != value);
        command.envs(secret.map(|(key, value)| (concealed::variable(key), value)));
        command.envs(harness_base::secrets::commands::withheld().iter());
        if self.quiet {
            command.stdout(Stdio::null()).stderr(Stdio::piped());
        } else if !is_alone {
            command.stdout(Stdio::piped()).stderr(Stdio::piped());
        }
        let remove_if_empty = || {
            let _ = [folder.file("brokers"), folder.file("")].map(std::fs::remove_dir);
        };
        let start = || command.spawn();
        let started = interrupt::spawn(ChildKind::Harness, start, |process| Some(process.id()));
        let (process, child) = match started {
            Err(error) if error.kind() == ErrorKind::Interrupted => {
                remove_if_empty();
                return Ok(None);
            }
            started => started.context("a run cannot be started")?,
        };
        let output = process.wait_with_output();
        child.has_exited();
        let output = output.context("waiting for a run failed")?;

        let is_its = |exit: &Exit| Some(i32::from(exit.code())) == output.status.code();
        let exit = Exit::ALL.iter().copied().find(is_its);
        let outcome = Outcome::load(&folder);
        // A signal has ended it before its run began, or before its clean-up was over.
        let was_ended = exit.is_none() || exit == Some(Exit::Unknown) && outcome.is_none();
        if was_ended && shutdown.is_requested() {
            remove_if_empty();
            return Ok(None);
        }
        let exit = exit.unwrap_or(Exit::Internal);
        if let Some(outcome) = outcome {
            return Ok(Some((exit, outcome, Some(output))));
        }
        let mut why = format!("the run ended without a verdict ({})", exit.meaning());
        if let Some(last) = String::from_utf8_lossy(&output.stderr).lines().last() {
            why = format!("{why}: {last}");
        }
        let outcome = store::failure(args, seed, Some(&folder), &why)?;
        Ok(Some((exit, outcome, Some(output))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use harness_options::schedule_of;

    #[test]
    fn results_come_in_order_and_no_job_starts_after_a_stop() {
        let flags = "--runtime=sim --nemesis=none --time=1 --messages=1 --brokers=1 --members=0";
        let args = &RunOptions::parsed(flags.split(' ').map(str::to_owned))
            .unwrap()
            .sized();
        let (mut started, mut seeds) = (0, Vec::new());
        let jobs = (10..1000).map(|seed| {
            started += 1;
            let schedule = schedule_of(args, seed)?;
            Ok(Job { args, schedule })
        });
        let each = |index, finished: Finished| {
            seeds.push(finished.schedule.seed);
            Ok(index < 2)
        };
        let runner = Runner::new(Pool::of(2), true, std::sync::Arc::new(|_| {}));
        runner.run_all(jobs, each).unwrap();
        assert_eq!(seeds, [10, 11, 12]);
        assert!(started < 990, "{started}");
    }
}
