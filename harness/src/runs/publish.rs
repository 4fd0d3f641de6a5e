//! Publishes a verdict: updates the results index, reports to GitHub, and applies `--fail-on`.

use std::path::Path;
use std::time::Instant;

use anyhow::Context as _;
use checker_report::ci::summary;
use checker_report::digest::Digest;
use checker_verdict::Conclusion;

use harness_base::exit::Exit;
use harness_index as index;
use harness_options::repeat;
use harness_options::{RunOptions, RuntimeName, flags, settings};
use harness_results::ci::Shard;
use harness_results::ci::github::{self, Annotation};
use harness_results::stored::series::{self, Plan, Writer};
use harness_results::stored::{Run, Setups};

/// Whether a run fails the CI job.
fn is_red(args: &RunOptions, run: &Digest) -> bool {
    match (&args.get(&flags::FAIL_ON), run.verdict) {
        (Some(list), _) => list.matches(run),
        (None, Conclusion::Vacuous) => args.runtime() != RuntimeName::Sim,
        (None, verdict) => verdict != Conclusion::Valid,
    }
}

/// Publishes the run in `folder`. `usual` is its exit code without `--fail-on`.
pub fn one(args: &RunOptions, folder: &Path, usual: Exit) -> Exit {
    // A parent harness publishes all of its runs together.
    if std::env::var_os(settings::NONE).is_some() {
        return usual;
    }
    index::refresh(&args.get(&flags::OUT));
    let Some(Run { digest: run, .. }) = Run::read(folder, &mut Setups::default()) else {
        return usual;
    };
    let of_the_run = (run.verdict != Conclusion::Valid).then(|| {
        (
            format!("{}: {}", run.verdict.word(), run.title),
            run.sentence.clone(),
        )
    });
    let found = run.findings.iter().map(|one| (one.heading(), one.text()));
    let annotations = of_the_run
        .into_iter()
        .chain(found)
        .map(|(title, text)| Annotation {
            red: is_red(args, &run),
            title,
            text,
            command: run.command.clone(),
        });
    github::report(&summary::document(&run), &Vec::from_iter(annotations));
    chosen(args, [&run], usual)
}

fn chosen<'a>(args: &RunOptions, runs: impl IntoIterator<Item = &'a Digest>, usual: Exit) -> Exit {
    // Usage and internal errors are not verdicts, so `--fail-on` never suppresses them.
    let list = args
        .get(&flags::FAIL_ON)
        .filter(|_| usual.code() < Exit::Usage.code());
    let exit = list.map_or(usual, |list| list.worst_exit(runs));
    if exit != usual {
        to_stderr!(
            "--fail-on: exit code {} instead of {}",
            exit.code(),
            usual.code()
        );
    }
    exit
}

/// A series, or one shard of it, in progress.
pub struct Series<'a> {
    args: &'a RunOptions,
    record: Writer,
    runs: Vec<Run>,
    index_due: Instant,
}

impl<'a> Series<'a> {
    pub fn begin(args: &'a RunOptions, first: u64, shard: Shard) -> anyhow::Result<Self> {
        let schedule = args
            .get(&flags::SCHEDULE)
            .map(|path| path.display().to_string());
        let going = if args.get(&flags::KEEP_GOING) {
            " --keep-going"
        } else {
            ""
        };
        let plan = Plan {
            schema: series::SCHEMA,
            first,
            seeds: args.get(&flags::SEEDS),
            shard,
            command: format!(
                "{} --seeds {}{going}",
                repeat::command_of_seed(args, first),
                args.get(&flags::SEEDS)
            ),
            flags: repeat::flags(args, first)
                .into_iter()
                .chain(schedule)
                .collect(),
        };
        let record = Writer::create(&args.get(&flags::OUT), &plan).with_context(|| {
            format!(
                "the series cannot be recorded in {}; use another --out",
                args.get(&flags::OUT).display()
            )
        })?;
        Ok(Self {
            args,
            record,
            runs: Vec::new(),
            index_due: Instant::now(),
        })
    }

    /// Records a run, and returns whether to continue. The series continues after a failure that
    /// `--fail-on` ignores; otherwise a job could pass with most of its seeds not run.
    pub fn add(&mut self, run: Run) -> anyhow::Result<bool> {
        let failed = is_red(self.args, &run.digest) && run.digest.verdict != Conclusion::Vacuous;
        let last = failed && !self.args.get(&flags::KEEP_GOING);
        self.record
            .append(&run, last)
            .context("the record of the series cannot be written")?;
        self.runs.push(run);
        let began = Instant::now();
        if began >= self.index_due {
            index::refresh(&self.args.get(&flags::OUT));
            // Spend at most 2 % of the time on the index, however many runs the folder holds.
            self.index_due = began + began.elapsed() * 50;
        }
        Ok(!last)
    }

    /// Publishes all runs. `usual` is the exit code without `--fail-on`.
    pub fn end(self, usual: Exit) -> Exit {
        index::refresh(&self.args.get(&flags::OUT));
        to_stderr!(
            "index: {}",
            self.args.get(&flags::OUT).join("index.html").display()
        );
        index::report_to_github(&self.runs, &|run| is_red(self.args, run));
        chosen(self.args, self.runs.iter().map(|run| &run.digest), usual)
    }
}
