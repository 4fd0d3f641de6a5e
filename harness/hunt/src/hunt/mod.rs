//! The hunt: it runs drawn plans until its time is up, and stores and shrinks what fails.
//!
//! [`Hunt::search`] is the loop. `survey` finds out what may be drawn, `conformance` and
//! `unsupported` narrow that down, `plans` chooses them for real clusters, `results` takes in each
//! run, and `record` and `summary` keep the accounts. `interrupted` keeps the run that was stopped
//! when the time was up. [`divided`] spreads a hunt over workers.

pub mod application;
pub mod client_library;
mod clients;
mod comparing;
mod conformance;
pub mod divided;
mod group;
mod interrupted;
mod plans;
mod record;
mod results;
mod summary;
pub mod survey;
mod suspicions;
mod unsupported;

use std::ops::ControlFlow;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use checker_report::digest::Excused;
use harness_base::flag::Settings;
use harness_options::flags;
use harness_run::results::ci::Shard;
use harness_run::results::stored::Run;

use crate::comparison::{self, Comparison};
use crate::draw::{Capabilities, Exclusion, draw_trial};
use crate::executor::Executor;
use crate::investigation::{self, Failure};
use crate::testbed::Testbed;
use crate::timetable::Timetable;
use crate::{Accepted, Event, Observer, Refusal, Subject, infrastructure};
pub use clients::Clients;
use divided::{Report, Worker};
pub use group::Group;
pub use interrupted::InterruptedRun;
use plans::Seeds;
use record::Record;
pub use summary::Summary;
use survey::Choices;
pub use suspicions::Suspected;

/// A simulated hunt runs the conformance cases after this many runs. Those take no longer, and
/// their failures can be shrunk and explained.
const RUNS_BEFORE_CASES: u64 = 10;
/// When the time is up before any drawn plan has run, this many may still be tried.
const ATTEMPTS_AT_FIRST_PLAN: u64 = 5;
/// Shrinking one failure usually gets this fraction of the time that is left: a third.
const SHRINK_SHARE: u32 = 3;

/// Is called when a hunt's record has changed, with `true` if a finding was stored or shrunk.
pub type OnRecord = Box<dyn Fn(&Summary, bool) + Send + Sync>;

/// All that a user decides about a hunt.
pub struct Setup {
    pub subject: Subject,
    pub choices: Choices,
    /// Whether the user has named the kinds of faults, so that each must take effect.
    pub requires_kinds: bool,
    pub limits: Limits,
    pub shard: Shard,
    pub accepted: Accepted,
    /// With a baseline, only a regression fails the hunt.
    pub baseline: Option<comparison::Terms>,
    /// Whether the first run with each of those is stored.
    pub keeps_accepted_runs: bool,
    /// Where the ledger of points is written.
    pub ledger_file: PathBuf,
    /// The folder for results.
    pub out: PathBuf,
    /// The command of a hunt that draws the same plans.
    pub command: String,
    /// Set if a launcher merges the results of this hunt with those of others.
    pub worker: Option<Worker>,
}

/// When a hunt ends, and what it skips.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub time: Duration,
    pub plans: Option<u64>,
    pub stops_at_first_failure: bool,
    pub runs_cases: bool,
    pub shrinks: bool,
}

/// What a hunt has found.
pub struct Outcome {
    pub summary: Summary,
    /// Its runs, as the index reads them.
    pub runs: Vec<Run>,
}

impl Setup {
    /// Whether the hunt runs the conformance cases.
    pub fn runs_cases(&self) -> bool {
        let args = &self.subject.args;
        self.limits.runs_cases
            && !args.is_given(&flags::TOPIC)
            && !client_library::is_sole_subject(args)
            && args.odd().is_empty()
            && self.choices.application.is_none()
    }
}

/// Hunts. An error of the search itself is in the summary, beside what was found before it.
pub fn run(mut setup: Setup, observer: Observer, on_record: OnRecord) -> Result<Outcome, Refusal> {
    let began = Instant::now();
    let kinds = setup.choices.kinds.clone();
    let executor = Executor::new(&setup.subject, kinds, &observer).map_err(infrastructure)?;
    let comparison = setup.baseline.as_ref().map(|terms| {
        let (tested, shrinks) = (setup.subject.clone(), setup.limits.shrinks);
        let seeds = (setup.shard, setup.choices.first_seed);
        Comparison::begin(terms, tested, seeds, shrinks, &executor, &observer)
    });
    let comparison = comparison.transpose().map_err(infrastructure)?;
    let features = executor.features(&setup.subject, &Settings::default());
    let features = features.map_err(infrastructure)?;
    let capabilities = setup.choices.capabilities(&mut setup.subject, features);
    let mut hunt =
        Hunt::new(setup, capabilities, began, observer, on_record).map_err(infrastructure)?;
    hunt.comparison = comparison;

    let searched = hunt.search(&executor);

    let was_interrupted = harness_base::interrupt::is_interrupted();
    let is_whole = searched.is_ok() && !was_interrupted;
    let searched = searched.and(hunt.end_comparison(&executor, is_whole));
    // This removes the clusters, which counts towards the time of the hunt.
    drop(executor);
    hunt.end(searched, was_interrupted).map_err(infrastructure)
}

struct Hunt {
    setup: Setup,
    observer: Observer,
    on_record: OnRecord,
    /// What may be drawn. It narrows as runs show what the cluster lacks.
    capabilities: Capabilities,
    record: Record,
    comparison: Option<Comparison>,
    summary: Summary,
    began: Instant,
    /// No run begins after this, except for the first drawn plan.
    deadline: Instant,
    timetable: Timetable,
    /// The number of seeds whose runs have ended.
    seeds_used: u64,
    /// Those that no real cluster has had yet.
    seeds: Seeds,
    /// No seed is left whose plan would end in time.
    has_run_out_of_plans: bool,
    are_cases_due: bool,
    /// The anomalies that are true of the `--odd` brokers, or that a failed case explains.
    explained_anomalies: Vec<&'static str>,
    testbed: Testbed,
    /// Whether an HTTP fault has ever taken effect.
    has_seen_http: bool,
    /// Whether a request between brokers has ever been held.
    has_held: bool,
}

impl Hunt {
    fn new(
        setup: Setup,
        capabilities: Capabilities,
        began: Instant,
        observer: Observer,
        on_record: OnRecord,
    ) -> anyhow::Result<Self> {
        let first_seed = setup.choices.first_seed;
        let oddities = setup.subject.args.odd();
        let true_of_oddities = oddities.iter().flat_map(|oddity| oddity.truths());
        let time = setup.limits.time;
        let timetable = Timetable::new(began, time);
        let deadline = match capabilities.is_simulated {
            true => began + time,
            false => timetable.last_start(),
        };
        let mut summary = Summary::new(first_seed, &setup.accepted, &capabilities);
        if setup.requires_kinds {
            summary.required_kinds.clone_from(&setup.choices.kinds);
        }
        let plans = setup
            .limits
            .plans
            .map_or(usize::MAX, |plans| plans as usize);
        let seeds = setup.shard.seeds(first_seed, u64::MAX).take(plans);
        Ok(Self {
            record: Record::begin(&setup)?,
            comparison: None,
            summary,
            began,
            deadline,
            timetable,
            seeds_used: 0,
            seeds: Seeds::new(seeds, capabilities.seeds_per_cluster),
            has_run_out_of_plans: false,
            are_cases_due: setup.runs_cases(),
            explained_anomalies: true_of_oddities.copied().collect(),
            testbed: Testbed::default(),
            has_seen_http: false,
            has_held: false,
            setup,
            observer,
            on_record,
            capabilities,
        })
    }

    fn search(&mut self, executor: &Executor) -> anyhow::Result<()> {
        self.report(Event::HuntBegan {
            first_seed: self.setup.choices.first_seed,
            capabilities: &self.capabilities,
        });
        self.send(Report::Began {
            first_seed: self.setup.choices.first_seed,
            kinds: self.capabilities.kinds.clone(),
            required_kinds: self.summary.required_kinds.clone(),
        })?;
        if !self.capabilities.is_simulated && self.capabilities.application.is_none() {
            self.get_to_know_real_cluster(executor)?;
        }
        if let Some(comparison) = &mut self.comparison {
            comparison.set_deadline(self.deadline);
        }
        loop {
            if self.setup.worker.is_some() {
                self.follow_orders(executor)?;
            } else if self.comparison.is_some() {
                self.compare(executor)?;
            } else {
                self.shrink_new_groups(executor)?;
            }
            if self.is_over() || executor.is_interrupted() {
                return Ok(());
            }
            if self.are_cases_due && self.summary.runs >= RUNS_BEFORE_CASES {
                // Simulated plans are cheap, so they need not avoid what a case shows to be broken.
                self.run_cases(executor)?;
            } else if self.capabilities.is_simulated {
                self.simulate_plans(executor)?;
            } else {
                self.run_plans(executor, true)?;
            }
        }
    }

    /// Runs on a real cluster are few, so none should be spent on a known bug or on wrong timing.
    fn get_to_know_real_cluster(&mut self, executor: &Executor) -> anyhow::Result<()> {
        while self.are_cases_due {
            let cases = self.run_cases(executor)?;
            self.avoid_what_fails(&cases)?;
        }
        if !self.has_failure_to_stop_at() {
            self.calibrate(executor)?;
        }
        Ok(())
    }

    /// Measures how fast the cluster reacts, and scales the timing of all plans to that.
    fn calibrate(&mut self, executor: &Executor) -> anyhow::Result<()> {
        let brokers = self.setup.subject.args.get(&flags::BROKERS);
        let trial = survey::calibration(&self.capabilities, brokers, self.setup.choices.first_seed);
        let Some(ran) = executor.run_one(&self.setup.subject, trial)? else {
            return Ok(());
        };
        let was_limit_drawn = !self
            .capabilities
            .fixed
            .contains(&flags::FAILOVER_LIMIT.name);
        self.summary.speed = survey::adopt_speed(&ran, &mut self.capabilities);
        if was_limit_drawn && self.capabilities.has_constant_isr {
            let what = &Exclusion::of_flag(&flags::FAILOVER_LIMIT);
            let why = "the ISR did not shrink while a follower was cut off, so the harness cannot \
                       tell how long writes may wait; give the flag to have it checked";
            self.report(Event::Excluded { what, why });
        }
        survey::adopt_sharing(&self.setup.choices, &mut self.capabilities);
        survey::adopt_replicas(&ran, &mut self.setup.subject, &mut self.capabilities);
        self.take_in_trial(ran)?;
        self.report_plan(None)?;
        if let Some(speed) = self.summary.speed {
            self.report(Event::Calibrated(speed));
        }
        Ok(())
    }

    fn is_over(&self) -> bool {
        let is_time_up = Instant::now() >= self.deadline;
        // A hunt that has run no drawn plan has not hunted, however long its start took.
        let owes_a_plan = self.summary.drawn_plans == 0 && self.seeds_used < ATTEMPTS_AT_FIRST_PLAN;
        self.has_failure_to_stop_at() || self.has_no_plan() || (is_time_up && !owes_a_plan)
    }

    fn has_no_plan(&self) -> bool {
        self.plans_left() == 0 || self.has_run_out_of_plans
    }

    fn has_failure_to_stop_at(&self) -> bool {
        self.setup.limits.stops_at_first_failure
            && match &self.comparison {
                Some(comparison) => comparison.has_regression(),
                None => !self.summary.groups.is_empty(),
            }
    }

    fn plans_left(&self) -> u64 {
        self.setup.limits.plans.unwrap_or(u64::MAX) - self.seeds_used
    }

    fn unused_seeds(&self) -> impl Iterator<Item = u64> + use<> {
        let all = (self.setup.shard).seeds(self.setup.choices.first_seed, u64::MAX);
        all.skip(self.seeds_used as usize)
    }

    fn has_failure_to_investigate(&self) -> bool {
        match (&self.setup.worker, &self.comparison) {
            (Some(worker), _) => worker.has_order(),
            // The plans of real clusters and the trials run side by side.
            (None, Some(comparison)) => {
                comparison.has_follow_up() || self.capabilities.is_simulated && self.has_trial()
            }
            (None, None) => {
                self.setup.limits.shrinks && self.summary.groups.iter().any(Group::awaits_shrinking)
            }
        }
    }

    /// Simulates the plans of the next seeds, until the loop has something else to do: to shrink a
    /// new failure, to draw from less or from other points, to run the cases, or to end. It always
    /// runs one.
    fn simulate_plans(&mut self, executor: &Executor) -> anyhow::Result<()> {
        // The runs change the hunt while further plans are drawn from these copies.
        let subject = self.setup.subject.clone();
        let capabilities = self.capabilities.clone();
        let deadline = self.deadline;

        let mut most = self.plans_left();
        if self.are_cases_due {
            most = most.min(RUNS_BEFORE_CASES - self.summary.runs);
        }
        let trials = (0..most)
            .take_while(|&number| number == 0 || Instant::now() < deadline)
            .zip(self.unused_seeds())
            .map(|(_, seed)| draw_trial(seed, &capabilities, &subject).map_err(anyhow::Error::msg));

        self.summary.jobs = executor.jobs();
        executor.run_in_order(&subject, trials, |ran| {
            self.take_in_plan(ran)?;
            let draws_less = self.capabilities.excluded != capabilities.excluded;
            let has_tried_points = self.capabilities.ledger != capabilities.ledger;
            let has_failure = self.has_failure_to_stop_at() || self.has_failure_to_investigate();
            match has_failure || draws_less || has_tried_points {
                true => Ok(ControlFlow::Break(())),
                false => Ok(ControlFlow::Continue(())),
            }
        })
    }

    /// Shrinks the first failure of each new finding.
    fn shrink_new_groups(&mut self, executor: &Executor) -> anyhow::Result<()> {
        for position in 0..self.summary.groups.len() {
            let time = self.time_for_shrinking();
            let group = &mut self.summary.groups[position];
            let Some(trial) = group.take_unshrunk_trial() else {
                continue;
            };
            let Some(run_folder) = group.folder.clone().filter(|_| !time.is_zero()) else {
                continue;
            };
            let failure = Failure {
                is_edited: false,
                baseline: None,
                subject: self.setup.subject.clone(),
                trial,
                anomaly: group.worst_anomaly().to_owned(),
                run_folder,
                // Only an estimate for the user needs it, and a hunt gives none.
                took: Duration::ZERO,
            };
            let shrunk = investigation::shrink_with(executor, &failure, time, &self.observer)?;
            (self.observer)(Event::Shrunk {
                result: &shrunk.file.headline(),
                headline: shrunk.headline.as_deref(),
            });
            group.adopt(shrunk.file, shrunk.headline);
            (self.on_record)(&self.summary, true);
        }
        Ok(())
    }

    fn time_for_shrinking(&self) -> Duration {
        let limits = self.setup.limits;
        if !limits.shrinks {
            return Duration::ZERO;
        }
        let left = self.deadline.saturating_duration_since(Instant::now());
        // Runs of an application are slow, and its first bug is the one to fix.
        let takes_all = limits.stops_at_first_failure || self.capabilities.application.is_some();
        let share = if takes_all { left } else { left / SHRINK_SHARE };
        share.min(investigation::usual_time(self.capabilities.is_simulated))
    }

    /// Stops drawing something, unless the user has asked for it.
    fn exclude(&mut self, what: Exclusion, why: &str) {
        let is_fixed = self.capabilities.fixed.contains(&what.flag);
        if is_fixed || self.capabilities.excluded.contains(&what) {
            return;
        }
        self.report(Event::Excluded { what: &what, why });
        let refused = &mut self.summary.clients.refused;
        refused.insert(what.to_string(), why.to_owned());
        self.capabilities.excluded.push(what);
    }

    fn report(&self, event: Event<'_>) {
        (self.observer)(event);
    }

    fn end(
        mut self,
        searched: anyhow::Result<()>,
        was_interrupted: bool,
    ) -> anyhow::Result<Outcome> {
        let summary = &mut self.summary;
        summary.interrupted = was_interrupted;
        summary.has_missed_cases = self.are_cases_due;
        summary.error = searched.err().map(|error| format!("{error:#}"));
        summary.seconds = self.began.elapsed().as_secs_f64();
        summary.clients.list_unused_versions();
        summary.points = self.capabilities.ledger.coverage();
        summary.ledger = summary.points.map(|_| self.setup.ledger_file.clone());
        self.report_end()?;

        let mut summary = self.summary;
        let runs = self.record.end(&mut summary);
        summary.excused = Excused::of(runs.iter().map(|run| &run.digest));
        Ok(Outcome { summary, runs })
    }
}
