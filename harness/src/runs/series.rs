//! `--seeds`: consecutive seeds with the same flags. A single simulation is a series of one.
//!
//! Every real run has a folder. In a simulated series only failing seeds have one; the others are a
//! line in the series' record.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use checker_base::text::plural;
use checker_report::digest::Excused;
use checker_verdict::Conclusion;
use harness_base::exit::{Exit, exit_of};
use harness_base::folder::Folder;
use harness_cluster::artifacts::{Artifacts, Executable};
use harness_hunt::Accepted;
use harness_hunt::index::{Publisher, Results};
use harness_hunt::investigation::Reproduction;
use harness_kafka::secure::concealed;
use harness_run::results::ci::Shard;
use harness_run::results::confidence::bound;
use harness_run::results::stored::series::Ending;
use harness_run::results::stored::{Run, Setups};
use harness_run::{IS_DETERMINISTIC, Outcome};
use serde_json::{Value as Json, json};

use super::console::{self, print_next_steps, print_not_checked, print_verdict};
use super::publish;
use super::record::Record;
use harness_hunt::runner::{Finished, Job, Runner, pool_for};
use harness_options::store::{self, Stored};
use harness_options::{RunOptions, RuntimeName, flags, schedule_of};

/// Runs this shard's seeds, starting at `first`. The first failure ends the series unless
/// `--keep-going` is set. A vacuous run does not end it. With a `reproduction`, it says whether the
/// runs have shown a stored finding again.
pub fn run(
    args: &RunOptions,
    first: u64,
    shard: Shard,
    mut reproduction: Option<Reproduction>,
    publisher: &Publisher,
    accepted: &Accepted,
) -> anyhow::Result<Results> {
    let mut tally = Tally::new();
    let simulated_broker = if args.runtime() == RuntimeName::Sim {
        let harness = Executable::this().context("cannot find the harness's own executable")?;
        let broker = Artifacts::of_itself(&harness, None);
        to_stderr!("broker: {broker}");
        Some(broker.describe())
    } else {
        concealed::wipe_command_line()?;
        None
    };
    let is_series = args.get(&flags::SEEDS) > 1;
    let record = is_series.then(|| Record::begin(args, first, shard, publisher, accepted));
    let mut record = record.transpose()?;
    let seeds = shard.seeds(first, args.get(&flags::SEEDS));
    let count = seeds.clone().count();
    let jobs = (1..).zip(seeds).map(|(number, seed)| {
        if simulated_broker.is_none() {
            to_stderr!("run {number} of {count}: seed {seed}");
        }
        let schedule = schedule_of(args, seed)?;
        Ok(Job { args, schedule })
    });
    let mut results = Results::none();
    let runner = Runner::new(pool_for(args), false, console::brief());
    let mut first_failure = None;
    let ran = runner.run_all(jobs, |_, mut finished| {
        let mut run = if simulated_broker.is_some() {
            accepted.judge(&mut finished.outcome, args, &[]);
            let summary = &mut finished.outcome.summary;
            summary.broker.clone_from(&simulated_broker);
            tally.add_simulated(args, &finished)
        } else {
            if let Some(output) = &finished.output {
                to_stderr!("{}", String::from_utf8_lossy(&output.stderr).trim_end());
                to_stdout_raw!("{}", String::from_utf8_lossy(&output.stdout));
            }
            tally.add(finished.exit, finished.schedule.seed);
            let folder = finished.outcome.folder.as_ref().map(Folder::path);
            let run = folder.and_then(|dir| Run::read(dir, &mut Setups::default()));
            run.context("the folder of a run is gone")?
        };
        if let Some(reproduction) = &mut reproduction {
            reproduction.count(&finished.outcome.verdict);
        }
        tally.excused.add(&run.digest);
        if finished.exit != exit_of(run.digest.verdict) {
            results.delegated = results.delegated.or_worse(finished.exit);
        }
        let goes_on = record
            .as_mut()
            .map_or(Ok(true), |record| record.add(&mut run));
        tally.accepted += u64::from(run.digest.has_only_known_findings());
        results.runs.push(run);
        if matches!(goes_on, Ok(false)) && first_failure.is_none() {
            first_failure = finished.outcome.folder;
        }
        goes_on
    });
    // Runs beside it may have begun later.
    let ran = ran.and_then(|()| Ok(first_failure.iter().try_for_each(Folder::make_latest)?));
    if let Err(error) = ran {
        if record.is_none() {
            return Err(error);
        }
        to_stderr!("error: {error:#}");
        results.ending = publish::cut_short_by(&format!("{error:#}"));
    } else if results.delegated != Exit::Valid {
        let why = format!("a run has ended with {}", results.delegated.meaning());
        results.ending = publish::cut_short_by(&why);
    } else if runner.is_interrupted() && results.runs.len() < count {
        let done = results.runs.len();
        let sentence = format!("The series did not finish: it was interrupted after {done} runs.");
        results.ending = Ending::cut_short(Conclusion::Unknown, &sentence);
    }
    let excused = tally
        .excused
        .sentence()
        .map_or_else(String::new, |it| it + "\n");
    match (&simulated_broker, args.get(&flags::JSON)) {
        (None, _) => to_stderr!("{excused}{}", tally.by_verdict()),
        (_, true) => {
            let mut object = tally.to_json();
            if let Some(reproduction) = &reproduction {
                object["reproduction"] = reproduction.to_json();
            }
            to_stdout!("{object}");
        }
        (_, false) => {
            to_stdout!("{excused}{}", tally.sentence());
            if let Some(reproduction) = &reproduction {
                to_stdout!("{}", reproduction.lines().join("\n"));
            }
        }
    }
    if let Some(record) = record {
        record.end(&results.ending);
    } else if let Some(folder) = results.runs.first().and_then(|run| run.folder.as_ref()) {
        // The stored summary also quotes the run's logs and requests.
        return Ok(publish::one(folder));
    }
    Ok(results)
}

/// The results of a series so far.
struct Tally {
    began: Instant,
    /// The seeds by their exit code.
    seeds: BTreeMap<u8, Vec<u64>>,
    /// Valid simulations with enough activity to count towards the confidence bound.
    counted: u64,
    /// Vacuous simulations. They may be too many to list, so `seeds` has them as valid.
    vacuous: u64,
    /// Simulated seeds that failed, in order.
    failed: Vec<u64>,
    /// How many failures `--accepted` has accepted. They still count by their verdicts.
    accepted: u64,
    excused: Excused,
    simulated: Duration,
    /// What `--json` prints of each stored simulation.
    stored: Vec<Json>,
}

impl Tally {
    fn new() -> Self {
        Self {
            began: Instant::now(),
            seeds: BTreeMap::new(),
            counted: 0,
            vacuous: 0,
            failed: Vec::new(),
            accepted: 0,
            excused: Excused::default(),
            simulated: Duration::ZERO,
            stored: Vec::new(),
        }
    }

    fn add(&mut self, exit: Exit, seed: u64) {
        self.seeds.entry(exit.code()).or_default().push(seed);
    }

    fn runs(&self) -> usize {
        self.seeds.values().map(Vec::len).sum()
    }

    /// Counts a simulation, and stores and prints it if it failed or is the only one.
    fn add_simulated(&mut self, args: &RunOptions, finished: &Finished) -> Run {
        let (outcome, seed) = (&finished.outcome, finished.schedule.seed);
        let failed = !matches!(finished.exit, Exit::Valid | Exit::Vacuous);
        let substantial = outcome.summary.is_substantial();
        self.add(if failed { finished.exit } else { Exit::Valid }, seed);
        self.failed.extend(failed.then_some(seed));
        self.counted += u64::from(finished.exit == Exit::Valid && substantial);
        self.vacuous += u64::from(finished.exit == Exit::Vacuous);
        self.simulated += outcome.summary.elapsed;

        let mut file = store::run_file(args, seed, &finished.start, outcome);
        // A run stored only because it failed would bias the statistics of its setup.
        file.setup.take_if(|_| args.get(&flags::SEEDS) > 1);
        let mut folder = None;
        let is_rejected = args
            .get(&flags::FAIL_ON)
            .is_some_and(|it| it.rejects(&outcome.verdict.excused));
        if failed || is_rejected || args.get(&flags::SEEDS) == 1 {
            match store::outcome(args, Some(&finished.schedule), outcome, &mut file) {
                Ok(stored) => {
                    self.print(args, seed, outcome, &stored);
                    folder = Some(stored.folder);
                }
                Err(error) => publish::announce_unstored(outcome, &file, &error),
            }
        }
        if self.runs().is_multiple_of(50) {
            to_stderr!("{}", self.sentence());
        }
        publish::run_of(outcome, &file, folder.as_ref())
    }

    fn print(&mut self, args: &RunOptions, seed: u64, outcome: &Outcome, stored: &Stored) {
        let (verdict, report) = (&outcome.verdict, stored.folder.shown("report.html"));
        if args.get(&flags::JSON) {
            return self.stored.push(json!({
                "seed": seed,
                "verdict": verdict,
                "replay": stored.replay,
                "report": report,
                "folder": stored.folder.path(),
            }));
        }
        print_not_checked(verdict);
        print_verdict(verdict, &format!("seed {seed}: "), stored.folder.path());
        let summary = &outcome.summary;
        for lines in [&summary.panics, &summary.testbed_failures, &summary.exits] {
            lines.iter().for_each(|line| to_stdout!("  {line}"));
        }
        to_stdout!("replay: {}", stored.replay);
        print_next_steps(verdict, &stored.folder);
        if !IS_DETERMINISTIC {
            to_stdout!(
                "  (this build repeats a seed's faults, but not the order of its tasks; for that, \
                 build with RUSTFLAGS=\"--cfg tokio_unstable\")"
            );
        }
        to_stdout!("report: {report}");
    }

    /// Returns the failures and trials for the confidence bound. A failed seed always counts, so
    /// beside one, short valid runs count too.
    fn trials(&self) -> Option<(u64, u64)> {
        let failed = self.failed.len() as u64;
        Some((failed, self.clean() + failed)).filter(|(_, trials)| *trials > 0)
    }

    fn clean(&self) -> u64 {
        if self.failed.is_empty() {
            self.counted
        } else {
            self.valid()
        }
    }

    fn to_json(&self) -> Json {
        json!({
            "seeds": self.runs(),
            "repeats-exactly": IS_DETERMINISTIC,
            "counted": self.clean(),
            "excused": self.excused,
            "failed": self.failed,
            "accepted-runs": self.accepted,
            "simulated-seconds": self.simulated.as_secs_f64(),
            "seconds": self.began.elapsed().as_secs_f64(),
            "failure-probability-below": self.trials().map(|(k, n)| bound::upper(k, n)),
            "confidence": bound::CONFIDENCE,
            "stored": self.stored,
        })
    }

    /// The summary of a simulated series.
    fn sentence(&self) -> String {
        let simulated = self.simulated.as_secs_f64();
        let took = self.began.elapsed().as_secs_f64();
        let verdicts = self.by_verdict();
        let mut text = format!("{verdicts}; simulated {simulated:.0} s in {took:.1} s");
        if let Some((failed, trials)) = self.trials().filter(|it| bound::is_informative(it.0, it.1))
        {
            text += &format!("; {}", bound::sentence("a run", failed, trials));
        }
        // A short series gets no bound anyway, so what it lacks for one does not matter.
        let slight = self.valid().saturating_sub(self.clean());
        if slight > 0 && self.runs() as u64 >= bound::RUNS_MIN {
            text += &format!(
                "; {} did too little to count towards a confidence bound, which takes 1,000 \
                 acknowledged messages, a leader election and 30 s per run",
                plural(slight, "valid run", "valid runs")
            );
        }
        text
    }

    fn valid(&self) -> u64 {
        self.seeds.get(&Exit::Valid.code()).map_or(0, Vec::len) as u64 - self.vacuous
    }

    /// How many runs had each verdict, with the seeds of those that failed the series.
    fn by_verdict(&self) -> String {
        let passed = [(self.valid(), "valid"), (self.vacuous, "vacuous")].into_iter();
        let passed = passed.filter(|(runs, _)| *runs > 0);
        let passed = passed.map(|(runs, word)| format!("{runs} {word}"));
        let others = Exit::ALL.iter().filter(|exit| **exit != Exit::Valid);
        let others = others.filter_map(|exit| {
            let seeds = self.seeds.get(&exit.code())?;
            let word = exit.meaning().split(':').next()?;
            let noun = if seeds.len() == 1 { "seed" } else { "seeds" };
            let listed = Vec::from_iter(seeds.iter().map(u64::to_string)).join(", ");
            Some(format!("{} {word} ({noun} {listed})", seeds.len()))
        });
        let accepted = (self.accepted > 0).then(|| format!("of which {} accepted", self.accepted));
        let runs = plural(self.runs() as u64, "run", "runs");
        format!(
            "{runs}: {}",
            Vec::from_iter(passed.chain(others).chain(accepted)).join(", ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_simulated_series_gives_its_verdicts_and_only_a_bound_that_says_something() {
        let of = |runs, vacuous, counted| {
            let mut tally = Tally::new();
            (1..=runs).for_each(|seed| tally.add(Exit::Valid, seed));
            (tally.vacuous, tally.counted) = (vacuous, counted);
            tally.sentence()
        };
        let few = of(3, 1, 2);
        assert!(few.starts_with("3 runs: 2 valid, 1 vacuous; "), "{few}");
        assert!(!few.contains("confidence"), "{few}");
        assert!(of(10, 0, 10).ends_with("below 26 %"));
        let slight = of(12, 0, 0);
        assert!(slight.contains("12 valid runs did too little"), "{slight}");
    }

    #[test]
    fn a_series_names_the_runs_that_were_not_valid() {
        let mut tally = Tally::new();
        let exits = [Exit::Valid, Exit::Vacuous, Exit::Invalid, Exit::Invalid];
        for (seed, exit) in (1..).zip(exits) {
            tally.add(exit, seed);
        }
        assert_eq!(
            tally.by_verdict(),
            "4 runs: 1 valid, 2 invalid (seeds 3, 4), 1 vacuous (seed 2)"
        );
    }
}
