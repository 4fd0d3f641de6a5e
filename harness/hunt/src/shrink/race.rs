//! Lets candidates run against the best plan so far. The first that fails at least as quickly
//! replaces it. A wrong rejection merely leaves the plan larger.

use super::{Effort, rounds};
use crate::experiment::Tally;
use crate::{Experiments, Plan, Trial};

/// The share of the time that is kept for measuring the final plan.
const RESERVE: f64 = 0.2;
/// The given plan is repeated for at most this share of the time, but at least once.
const SHARE_OF_GIVEN: f64 = 0.1;
/// By this share, two runs of one plan may differ in length.
const JITTER: f64 = 0.1;
/// One clean run rejects no candidate that can still win.
const LEAST_PATIENCE: u64 = 2;

/// Makes other versions of a plan.
type Edit<'a> = &'a dyn Fn(&Plan) -> Vec<Plan>;

/// A round, its repetitions, and its results so far.
#[derive(Clone)]
pub(super) struct Candidate {
    pub round: Plan,
    pub rounds: u32,
    pub tally: Tally,
    /// That of its last failure.
    seed: u64,
}

impl Candidate {
    pub fn of(plan: Plan) -> Self {
        Self::repeating(plan, 1)
    }

    pub fn repeating(round: Plan, rounds: u32) -> Self {
        Self {
            round,
            rounds,
            tally: Tally::default(),
            seed: 0,
        }
    }

    pub fn plan(&self) -> Plan {
        rounds::repeated(&self.round, self.rounds)
    }

    pub fn trial(&self) -> Trial {
        let mut trial = Trial::new(self.plan(), self.seed);
        trial.rounds = self.rounds;
        trial
    }

    /// Whether it has failed in all its runs, so that only a shorter plan can be quicker.
    pub fn is_certain(&self) -> bool {
        self.tally.failed > 0 && self.tally.failed == self.tally.runs
    }

    pub fn with_fewer_rounds(&self) -> Vec<Self> {
        let with = |rounds| Self::repeating(self.round.clone(), rounds);
        vec![with(1), with(self.rounds.div_ceil(2))]
    }

    /// The longest time to a failure that its runs cannot tell from its own: one standard error.
    fn tolerated_seconds(&self) -> f64 {
        let share = self.tally.rate().share();
        let error = ((1.0 - share) / self.tally.failed.max(1) as f64).sqrt();
        self.tally.seconds_per_failure() * (1.0 + JITTER + error)
    }
}

/// The terms on which candidates enter a race.
#[derive(Clone, Copy)]
pub(super) struct Entry {
    /// A candidate that has never failed loses after so many runs.
    patience: u64,
    /// A candidate that is no simpler must be clearly quicker.
    is_simpler: bool,
}

impl Entry {
    pub fn simpler(patience: u64) -> Self {
        Self {
            patience,
            is_simpler: true,
        }
    }

    pub fn faster(patience: u64) -> Self {
        Self {
            patience,
            is_simpler: false,
        }
    }
}

/// What a candidate must show to win.
#[derive(Clone, Copy)]
struct Bar {
    seconds_per_failure: f64,
    runs: u64,
    failures: u64,
    patience: u64,
}

impl Bar {
    fn is_on_course(self, tally: Tally) -> bool {
        tally.failed > 0 && tally.seconds_per_failure() <= self.seconds_per_failure
    }

    fn missing_runs(self, tally: Tally) -> u64 {
        let failures = self.failures.saturating_sub(tally.failed);
        self.runs.saturating_sub(tally.runs).max(failures)
    }

    fn is_out_of_reach(self, tally: Tally) -> bool {
        if tally.runs == 0 {
            return false;
        }
        let most_runs = match tally.failed {
            0 => self.patience,
            _ => self.patience + self.runs,
        };
        // Even if every further run fails, the clean ones weigh too much.
        let runs_left = (self.patience + self.runs).saturating_sub(tally.runs);
        let seconds = tally.seconds + tally.seconds_per_run() * runs_left as f64;
        let at_best = seconds / (tally.failed + runs_left) as f64;
        let is_overdue = tally.seconds > self.seconds_per_failure * (tally.failed + 2) as f64;
        tally.runs >= most_runs || at_best > self.seconds_per_failure || is_overdue
    }
}

pub(super) struct Race<'a> {
    pub best: Candidate,
    pub effort: Effort,
    /// How much longer a run of the given plan takes than its main phase.
    pub overhead_ms: u64,
    is_out_of_time: bool,
    experiments: &'a mut dyn Experiments,
}

impl<'a> Race<'a> {
    /// Repeats the given trial, to learn how quickly it fails.
    pub fn begin(given: &Trial, effort: Effort, experiments: &'a mut dyn Experiments) -> Self {
        let mut best = Candidate::repeating(rounds::first(&given.plan, given.rounds), given.rounds);
        best.seed = given.seed;
        let mut race = Self {
            best,
            effort,
            overhead_ms: 0,
            is_out_of_time: false,
            experiments,
        };
        for _ in 0..=effort.least_runs / race.batch_size() {
            race.repeat_best(race.batch_size());
            let is_known = race.best.tally.runs >= effort.least_runs && race.has_failed();
            if is_known || race.experiments.time_left() < 1.0 - SHARE_OF_GIVEN {
                break;
            }
        }
        let run_ms = (race.best.tally.seconds_per_run() * 1e3) as u64;
        race.overhead_ms = run_ms.saturating_sub(given.lasted_ms.max(given.plan.time_ms));
        race
    }

    /// Whether the best plan has failed since shrinking began.
    pub fn has_failed(&self) -> bool {
        self.best.tally.failed > 0
    }

    /// Whether every race so far has been run to its end, against a plan that fails.
    pub fn is_complete(&self) -> bool {
        self.has_failed() && !self.is_out_of_time
    }

    /// The versions of the best round, each repeated as often as that is.
    pub fn edits(&self, edit: Edit<'_>) -> Vec<Candidate> {
        edits_of(&self.best, edit)
    }

    /// Applies an edit until none of its results wins.
    pub fn repeat(&mut self, edit: Edit<'_>, entry: Entry) {
        self.repeat_with(&|best| edits_of(best, edit), entry);
    }

    pub fn repeat_with(&mut self, pass: &dyn Fn(&Candidate) -> Vec<Candidate>, entry: Entry) {
        let mut start = 0;
        loop {
            let mut candidates = pass(&self.best);
            let count = candidates.len().max(1);
            // Those before the last winner have lost once, and so come last.
            candidates.rotate_left(start % count);
            match self.run(candidates, entry) {
                Some(position) => start = (start + position) % count,
                None => return,
            }
        }
    }

    /// Returns the position of the winner, if there is one.
    pub fn run(&mut self, candidates: Vec<Candidate>, entry: Entry) -> Option<usize> {
        let bar = self.bar(entry);
        let mut field = self.admitted(candidates);
        while !field.is_empty() {
            self.is_out_of_time |= self.experiments.time_left() <= RESERVE;
            if self.is_out_of_time {
                return None;
            }
            self.run_batch(&mut field, bar);
            let has_won = |(_, candidate): &&(usize, Candidate)| {
                bar.is_on_course(candidate.tally) && bar.missing_runs(candidate.tally) == 0
            };
            let winners = field.iter().filter(has_won);
            if let Some((position, winner)) = winners.min_by(|a, b| by_quickness(&a.1, &b.1)) {
                self.best = winner.clone();
                self.experiments.accept(&self.best.trial());
                self.repeat_best(self.effort.least_runs.saturating_sub(self.best.tally.runs));
                return Some(*position);
            }
            field.retain(|(_, candidate)| !bar.is_out_of_reach(candidate.tally));
        }
        None
    }

    /// Measures the best plan anew, because the runs that chose it overstate its rate. Returns it,
    /// or else the `given` one if that is quicker after all.
    pub fn end(mut self, given: Candidate) -> Candidate {
        let is_given = self.best.plan() == given.plan();
        let of_race = self.best.tally;
        if !is_given {
            self.best.tally = Tally::default();
        }
        self.repeat_best(self.effort.confirm.saturating_sub(self.best.tally.runs));
        if self.best.tally.runs == 0 {
            // The time is up, and a test with this rate is better than none.
            self.best.tally = of_race;
        }
        let is_as_quick = self.best.tally.seconds_per_failure() <= given.tolerated_seconds();
        if is_given || is_as_quick {
            return self.best;
        }
        self.experiments.accept(&given.trial());
        given
    }

    fn bar(&self, entry: Entry) -> Bar {
        let seconds_per_failure = match entry.is_simpler {
            true => self.best.tolerated_seconds(),
            false => self.best.tally.seconds_per_failure() * (1.0 - JITTER),
        };
        let patience = match self.effort.is_repeatable {
            true => entry.patience,
            false => entry.patience.max(LEAST_PATIENCE),
        };
        // Any plan that fails is better than one that has not.
        let (runs, failures) = match self.has_failed() {
            true => (self.effort.least_runs, self.effort.least_failures),
            false => (1, 1),
        };
        Bar {
            seconds_per_failure,
            runs,
            failures,
            patience,
        }
    }

    /// The candidates that are new and can be run, with their positions.
    fn admitted(&self, candidates: Vec<Candidate>) -> Vec<(usize, Candidate)> {
        let mut plans = vec![self.best.plan()];
        let mut field = Vec::new();
        for (position, candidate) in candidates.into_iter().enumerate() {
            let plan = candidate.plan();
            let can_fail = self.effort.may_need_time || !plan.faults.is_empty();
            if can_fail && !plans.contains(&plan) && self.experiments.admits(&plan) {
                field.push((position, candidate));
            }
            plans.push(plan);
        }
        field
    }

    fn batch_size(&self) -> u64 {
        let jobs = self.experiments.jobs() as u64;
        match self.effort.is_repeatable {
            true => jobs.max(self.effort.least_runs),
            false => jobs,
        }
    }

    fn repeat_best(&mut self, runs: u64) {
        let mut trials = Vec::new();
        for _ in 0..runs {
            let mut trial = self.best.trial();
            trial.seed = self.experiments.fresh_seed();
            trials.push(trial);
        }
        let attempts = self.experiments.run(&trials).into_iter();
        for attempt in attempts.filter(|attempt| attempt.shows.is_some()) {
            self.best.tally.add(attempt);
        }
    }

    fn run_batch(&mut self, field: &mut [(usize, Candidate)], bar: Bar) {
        let turns = self.turns(field, bar);
        let mut trials = Vec::new();
        for (number, &turn) in turns.iter().enumerate() {
            let candidate = &field[turn].1;
            let is_first = candidate.tally.runs == 0 && !turns[..number].contains(&turn);
            let mut trial = candidate.trial();
            // With the seed that failed, a simulation stays close to that run.
            trial.seed = match is_first && self.effort.is_repeatable {
                true => self.best.seed,
                false => self.experiments.fresh_seed(),
            };
            trials.push(trial);
        }
        let attempts = self.experiments.run(&trials);
        for ((turn, trial), attempt) in turns.into_iter().zip(trials).zip(attempts) {
            let candidate = &mut field[turn].1;
            candidate.tally.add(attempt);
            if attempt.shows == Some(true) {
                candidate.seed = trial.seed;
            }
        }
    }

    /// The leader gets the runs that it lacks. The other jobs go to the candidates that have cost
    /// least for each failure, which puts short plans first.
    fn turns(&self, field: &[(usize, Candidate)], bar: Bar) -> Vec<usize> {
        let candidate = |turn: &usize| &field[*turn].1;
        let on_course = (0..field.len()).filter(|turn| bar.is_on_course(candidate(turn).tally));
        let leader = on_course.min_by(|a, b| by_quickness(candidate(a), candidate(b)));
        let mut turns = Vec::new();
        if let Some(leader) = leader {
            turns.resize(bar.missing_runs(candidate(&leader).tally) as usize, leader);
        }
        while (turns.len() as u64) < self.batch_size() {
            let runs = |turn: &usize| {
                let planned = turns.iter().filter(|other| *other == turn).count();
                candidate(turn).tally.runs + planned as u64
            };
            let cost = |turn: &usize| {
                let Candidate { round, rounds, .. } = candidate(turn);
                let run_ms = round.time_ms * u64::from(*rounds) + self.overhead_ms;
                run_ms * (runs(turn) + 1) / (candidate(turn).tally.failed + 1)
            };
            let may_run = |turn: &usize| {
                runs(turn) < bar.patience + candidate(turn).tally.failed.min(1) * bar.runs
            };
            match (0..field.len()).filter(may_run).min_by_key(cost) {
                Some(turn) => turns.push(turn),
                None => break,
            }
        }
        turns
    }
}

fn edits_of(best: &Candidate, edit: Edit<'_>) -> Vec<Candidate> {
    let rounds = edit(&best.round).into_iter();
    Vec::from_iter(rounds.map(|round| Candidate::repeating(round, best.rounds)))
}

fn by_quickness(one: &Candidate, other: &Candidate) -> std::cmp::Ordering {
    (one.tally.seconds_per_failure()).total_cmp(&other.tally.seconds_per_failure())
}
