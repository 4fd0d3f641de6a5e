//! The record of a series, or of one shard of it, while it runs.

use anyhow::Context as _;
use checker_verdict::Conclusion;
use harness_base::output;
use harness_hunt::Accepted;
use harness_hunt::index::{Publisher, Results};
use harness_options::{RunOptions, flags, repeat};
use harness_run::results::ci::Shard;
use harness_run::results::stored::Run;
use harness_run::results::stored::series::{self, Ending, Plan, Writer};

pub struct Record<'a> {
    args: &'a RunOptions,
    publisher: &'a Publisher,
    accepted: &'a Accepted,
    writer: Writer,
    has_failure: bool,
}

impl<'a> Record<'a> {
    pub fn begin(
        args: &'a RunOptions,
        first: u64,
        shard: Shard,
        publisher: &'a Publisher,
        accepted: &'a Accepted,
    ) -> anyhow::Result<Self> {
        let schedule = args.get(&flags::SCHEDULE);
        let schedule = schedule.map(|path| path.display().to_string());
        let seeds = args.get(&flags::SEEDS);
        let mut command = format!("{} --seeds {seeds}", repeat::command_of_seed(args, first));
        if args.get(&flags::KEEP_GOING) {
            command += " --keep-going";
        }
        let mut flags = repeat::flags(args, first);
        flags.extend(schedule);
        let plan = Plan {
            schema: series::SCHEMA,
            first,
            seeds,
            shard,
            command,
            flags,
        };
        let out = args.get(&flags::OUT);
        let writer = Writer::create(&out, &plan).with_context(|| {
            let out = out.display();
            format!("the series cannot be recorded in {out}; use another --out")
        })?;
        publisher.hand_over_to_record();
        Ok(Self {
            args,
            publisher,
            accepted,
            writer,
            has_failure: false,
        })
    }

    /// Applies `--accepted` to a single run. Its folder has its plain verdict, so only a record can
    /// say that it was accepted.
    pub fn accept_single(
        args: &'a RunOptions,
        publisher: &'a Publisher,
        accepted: &'a Accepted,
        results: &mut Results,
    ) {
        let is_single = args.get(&flags::SEEDS) == 1 && args.get(&flags::ACCEPTED).is_some();
        let Some(run) = results.runs.first_mut().filter(|_| is_single) else {
            return;
        };
        let seed = run.digest.seed.unwrap_or_default();
        let record = Self::begin(args, seed, Shard::WHOLE, publisher, accepted);
        match record.and_then(|mut record| record.add(run).map(|_| record)) {
            Ok(record) => record.end(&results.ending),
            Err(error) => output::report_unwritten(format!("{error:#}")),
        }
    }

    /// Records a run, and returns whether to continue. The series continues after a failure that
    /// `--fail-on` ignores; otherwise a job could pass with most of its seeds not run.
    pub fn add(&mut self, run: &mut Run) -> anyhow::Result<bool> {
        if self.args.get(&flags::ACCEPTED).is_some() {
            self.accepted.judge_stored(run);
        }
        if run.digest.has_only_known_findings() {
            to_stderr!("{}: {}", run.digest.label(), run.digest.sentence);
        }
        let written = self.writer.append(run);
        written.context("the record of the series cannot be written")?;
        let verdict = self.publisher.fail_on().verdict_of(&run.digest);
        let is_failure = !matches!(verdict, Conclusion::Valid | Conclusion::Vacuous);
        if is_failure && !self.has_failure || self.publisher.is_refresh_due() {
            self.publisher.refresh();
        }
        self.has_failure |= is_failure;
        Ok(!is_failure || self.args.get(&flags::KEEP_GOING))
    }

    pub fn end(mut self, ending: &Ending) {
        if let Err(error) = self.writer.end(ending) {
            let why = format!("the record of the series cannot be written: {error}");
            output::report_unwritten(why);
        }
        let index = self.args.get(&flags::OUT).join("index.html");
        to_stderr!("index: {}", index.display());
    }
}
