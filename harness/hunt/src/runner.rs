//! Runs many jobs side by side, and passes on their results in order: the simulations of a hunt,
//! and the seeds of a series.
//!
//! A simulation runs in this process. A real run gets a process of its own: a hang or a crash then
//! takes no other run with it, and namespaces can be entered only once.

use std::io::ErrorKind;
use std::ops::ControlFlow;
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use anyhow::Context as _;
use harness_base::exit::{Exit, exit_of};
use harness_base::folder::Folder;
use harness_base::in_order;
use harness_base::interrupt::{self, ChildKind};
use harness_base::invocation::{PROGRAM_NAME_VARIABLE, executable, program_name};
use harness_kafka::secure::concealed;
use harness_run::{Event, Observer, Outcome, ShutdownSignal, report_leftovers_in};
use nemesis_core::Schedule;

use harness_options::repeat;
use harness_options::store::{self, Start};
use harness_options::{RunOptions, RuntimeName, flags, settings};

/// The variable that passes a child the folder that the runner created for its run.
pub const FOLDER: &str = "HARNESS_INTERNAL_FOLDER";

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
}

pub struct Runner {
    observer: Observer,
    parallelism: usize,
    /// Whether the output of child processes is hidden.
    quiet: bool,
    /// Set up with the first child, so the first Ctrl-C still ends a simulation.
    signals: OnceLock<std::io::Result<ShutdownSignal>>,
}

impl Runner {
    pub fn new(parallelism: usize, quiet: bool, observer: Observer) -> Self {
        let signals = OnceLock::new();
        Self {
            observer,
            parallelism,
            quiet,
            signals,
        }
    }

    pub fn is_interrupted(&self) -> bool {
        matches!(self.signals.get(), Some(Ok(shutdown)) if shutdown.is_requested())
    }

    /// Runs the jobs, and passes each result with its index to `each`, in the order of the jobs.
    /// No job starts after `each` has returned false, after an error, or after a signal.
    pub fn run_all<'a>(
        &self,
        jobs: impl Iterator<Item = anyhow::Result<Job<'a>>> + Send,
        mut each: impl FnMut(usize, Finished) -> anyhow::Result<bool> + Send,
    ) -> anyhow::Result<()> {
        let receive = |index, finished| match each(index, finished)? {
            true => Ok(ControlFlow::Continue(())),
            false => Ok(ControlFlow::Break(())),
        };
        self.in_order(jobs, |job| self.run(job), receive)
    }

    /// The same for any kind of job. `work` returns `None` if a signal has ended it.
    pub(crate) fn in_order<J: Send, R: Send>(
        &self,
        jobs: impl Iterator<Item = anyhow::Result<J>> + Send,
        work: impl Fn(J) -> anyhow::Result<Option<R>> + Sync,
        receive: impl FnMut(usize, R) -> anyhow::Result<ControlFlow<()>> + Send,
    ) -> anyhow::Result<()> {
        let jobs = jobs.take_while(|_| !self.is_interrupted());
        in_order::run(self.parallelism, jobs, |job| work(job?), receive)
    }

    /// Runs one job. Returns `None` if a signal ended it before it had a verdict.
    pub fn run(&self, Job { args, schedule }: Job<'_>) -> anyhow::Result<Option<Finished>> {
        let (start, seed) = (Start::now(), schedule.seed);
        let ended = if args.runtime() == RuntimeName::Sim {
            let outcome = harness_run::run(&args.resolve(seed), &schedule, self.observer.clone())?;
            Some((exit_of(outcome.verdict.verdict), outcome))
        } else {
            self.run_child(args, seed)?
        };
        Ok(ended.map(|(exit, outcome)| Finished {
            schedule,
            start,
            outcome,
            exit,
        }))
    }

    /// Handles signals from now on, so that they end the series rather than the process.
    pub(crate) fn signals(&self) -> anyhow::Result<&ShutdownSignal> {
        let observer = self.observer.clone();
        let print = move |level| observer(Event::Interrupted(level));
        let signals = self.signals.get_or_init(|| ShutdownSignal::listen(print));
        let signals = signals.as_ref().map_err(|error| anyhow::anyhow!("{error}"));
        signals.context("cannot install signal handlers")
    }

    fn run_child(&self, args: &RunOptions, seed: u64) -> anyhow::Result<Option<(Exit, Outcome)>> {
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
            return Ok(Some((exit, outcome)));
        }
        let mut why = format!("the run ended without a verdict ({})", exit.meaning());
        if let Some(last) = String::from_utf8_lossy(&output.stderr).lines().last() {
            why = format!("{why}: {last}");
        }
        let outcome = store::failure(args, seed, Some(&folder), &why)?;
        Ok(Some((exit, outcome)))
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
        let runner = Runner::new(2, true, std::sync::Arc::new(|_| {}));
        runner.run_all(jobs, each).unwrap();
        assert_eq!(seeds, [10, 11, 12]);
        assert!(started < 990, "{started}");
    }
}
