//! Shrinks a failure on a real cluster, where there is time for only a few dozen runs. So few runs
//! cannot tell which parts a rare failure needs. The failure is therefore first made frequent, by
//! repeating the faults of its incident many times in each run, and by making the clients busier. A
//! part is then removed only if the failure stays frequent without it.
//!
//! First the rounds that `story` offers take turns, each with the plan's own clients and with
//! busier ones, until one has failed twice and in at least half of its runs. Then kinds of fault
//! are left out, the least suspect first, and then single faults, repetitions and settings. The
//! last quarter of the time goes to fresh runs, which alone give the failure rate.
//!
//! The runs share a cluster, which earlier faults may leave in a state in which any plan fails. So
//! a failure without faults is repeated on a new cluster, and all further runs get new clusters,
//! provided that the harness starts them.

use std::cmp::{Ordering, Reverse};
use std::time::Duration;

use harness_base::flag::Registry;
use nemesis_core::FaultKind;

use super::story::Story;
use super::{Effort, Shrunk, candidates, clients, rounds};
use crate::{Experiments, Plan, Trial};

/// No decision about a candidate takes more runs than these.
const RUNS_AT_ONCE: usize = 4;
/// The rounds of a run take about this long together.
const USUAL_MS: u64 = 45_000;
/// The time of such a run, with its start and its final reads.
pub(crate) const USUAL_RUN: Duration = Duration::from_secs(60);
/// A first round typically has this many faults.
const USUAL_FAULTS: u64 = 4;
/// The rounds of a plan that has both failed and passed are doubled, up to this length.
const LONGEST_MS: u64 = 100_000;
/// The most runs in the search for a plan that fails often.
const SEARCH_RUNS: u64 = 40;
/// The whole plan takes longest, and has the faults of the incident only once.
const PRIOR_OF_WHOLE_PLAN: Tally = Tally { failed: 0, runs: 1 };
/// Busier clients meet more races, but they send less data, which another bug may need.
const PRIOR_OF_OWN_CLIENTS: Tally = Tally { failed: 0, runs: 1 };
/// Once any plan has failed, the search leaves this share of the time.
const LEFT_AFTER_SEARCH: f64 = 0.45;
/// The share of the time that is kept for measuring the final plan.
const RESERVE: f64 = 0.25;

/// How often another plan must fail to be kept.
#[derive(Clone, Copy)]
struct Bar {
    failures: u64,
    most_clean_runs: u64,
}

/// More rounds cannot make a failure rarer, so they only need a failed run that can be stored.
const ONCE: Bar = Bar {
    failures: 1,
    most_clean_runs: 1,
};
/// Fewer faults are worth a somewhat rarer failure.
const OFTEN: Bar = Bar {
    failures: 2,
    most_clean_runs: 1,
};
/// Fewer settings are not.
const REGULARLY: Bar = Bar {
    failures: 3,
    most_clean_runs: 0,
};
/// Fewer rounds always make a failure rarer, unless a single one makes it certain.
const ALWAYS: Bar = Bar {
    failures: 5,
    most_clean_runs: 0,
};

#[derive(Clone, Copy, Default)]
struct Tally {
    failed: u64,
    runs: u64,
}

impl Tally {
    fn clean_runs(self) -> u64 {
        self.runs - self.failed
    }
}

/// A round, its repetitions, and its results so far.
#[derive(Clone)]
struct Candidate {
    round: Plan,
    rounds: u32,
    results: Tally,
    /// The results that it is taken to have had before its first run.
    prior: Tally,
    /// Whether a candidate with twice its rounds runs in its place.
    is_replaced: bool,
}

impl Candidate {
    fn new(round: Plan, rounds: u32) -> Self {
        Self {
            round,
            rounds,
            results: Tally::default(),
            prior: Tally::default(),
            is_replaced: false,
        }
    }

    fn of_usual_length(round: Plan) -> Self {
        let rounds = USUAL_MS.div_ceil(round.time_ms.max(1_000));
        Self::new(round, rounds as u32)
    }

    fn plan(&self) -> Plan {
        rounds::repeated(&self.round, self.rounds)
    }

    fn is_same_plan(&self, other: &Self) -> bool {
        self.round == other.round && self.rounds == other.rounds
    }

    fn evidence(&self) -> Tally {
        Tally {
            failed: self.prior.failed + self.results.failed,
            runs: self.prior.runs + self.results.runs,
        }
    }

    /// The probability that its next run fails, by Laplace's rule of succession.
    fn promise(&self) -> f64 {
        let Tally { failed, runs } = self.evidence();
        (failed + 1) as f64 / (runs + 2) as f64
    }

    /// Of two that are as promising, one that has shown the failure is the better.
    fn compare_promise(&self, other: &Self) -> Ordering {
        let by_failures = self.evidence().failed.cmp(&other.evidence().failed);
        self.promise().total_cmp(&other.promise()).then(by_failures)
    }

    fn is_frequent(&self) -> bool {
        let Tally { failed, runs } = self.results;
        failed >= OFTEN.failures && 2 * failed >= runs
    }

    /// The same with up to twice the rounds, if it fails only sometimes. A few runs cannot tell a
    /// rate of a third from one of two thirds, and more rounds raise both.
    fn doubled(&self) -> Option<Self> {
        let fails_sometimes = self.results.failed > 0 && self.results.clean_runs() > 0;
        let most_rounds = LONGEST_MS / self.round.time_ms.max(1_000);
        let rounds = (2 * self.rounds).min(most_rounds as u32);
        (fails_sometimes && rounds > self.rounds).then(|| Self {
            prior: self.evidence(),
            ..Self::new(self.round.clone(), rounds)
        })
    }
}

/// Roughly how many runs it takes to shrink this plan. Most of them go to its settings.
pub(crate) fn usual_runs(plan: &Plan) -> u64 {
    let of_faults = (1 + USUAL_FAULTS) * OFTEN.failures;
    let of_settings = plan.optional_settings().count() as u64 * REGULARLY.failures;
    of_faults + ALWAYS.failures + of_settings + Effort::REAL.confirm
}

/// Shrinks the plan of a trial that failed.
pub(crate) fn shrink(
    original: Trial,
    story: &Story,
    flags: Registry,
    experiments: &mut dyn Experiments,
) -> Shrunk {
    let suspect_kinds = story.suspect_kinds(&original.plan);
    let mut shrinker = Shrinker {
        best: original,
        is_out_of_time: false,
        experiments,
    };
    let mut are_kinds_needed = false;
    let mut has_failed = false;
    if let Some(mut kept) = shrinker.make_frequent(story, flags) {
        has_failed = true;
        let fewer_kinds = |from: &Candidate| fewer_kinds(from, &suspect_kinds);
        shrinker.reduce(&mut kept, &fewer_kinds, OFTEN);
        are_kinds_needed = kept.is_frequent() && !shrinker.is_out_of_time;
        shrinker.reduce(&mut kept, &fewer_faults, OFTEN);
        shrinker.reduce(&mut kept, &|from| Vec::from_iter(from.doubled()), ONCE);
        if kept.evidence().clean_runs() == 0 {
            shrinker.reduce(&mut kept, &fewer_rounds, ALWAYS);
        }
        shrinker.reduce(&mut kept, &|from| fewer_settings(from, flags), REGULARLY);
    }
    // The runs that chose the plan would overstate its rate.
    let rate = (shrinker.experiments).measure(&shrinker.best.plan, Effort::REAL.confirm);
    Shrunk {
        best: shrinker.best,
        rate,
        finished: has_failed && !shrinker.is_out_of_time,
        are_kinds_needed,
    }
}

struct Shrinker<'a> {
    /// The best trial that has failed.
    best: Trial,
    is_out_of_time: bool,
    experiments: &'a mut dyn Experiments,
}

impl Shrinker<'_> {
    /// Runs the most promising candidate, until one fails often. Returns the best that has failed.
    fn make_frequent(&mut self, story: &Story, flags: Registry) -> Option<Candidate> {
        let mut all = self.first_candidates(story, flags);
        let mut best = story.earlier_rate.map(|_| 0);
        for _ in 0..SEARCH_RUNS {
            let is_done = |position: usize| {
                let best: &Candidate = &all[position];
                best.is_frequent() && !best.is_replaced
                    || self.experiments.time_left() <= LEFT_AFTER_SEARCH
            };
            if best.is_some_and(is_done) || self.is_out_of_time {
                break;
            }
            // Of equals, `max_by` takes the last.
            let by_promise = |a: &usize, b: &usize| all[*a].compare_promise(&all[*b]);
            let running = (0..all.len()).filter(|position| !all[*position].is_replaced);
            let next = running.rev().max_by(by_promise)?;
            if let Some(failure) = self.run(&mut all[next], RUNS_AT_ONCE) {
                let is_no_better = |best: usize| all[best].promise() <= all[next].promise();
                if all[next].is_frequent() || best.is_none_or(is_no_better) {
                    self.accept(failure);
                    best = Some(next);
                }
            }
            if let Some(doubled) = all[next].doubled() {
                all[next].is_replaced = self.add(&mut all, doubled);
            }
        }
        Some(all.swap_remove(best?))
    }

    /// The result of earlier shrinking, the parts of the story, and at last the whole plan. Only
    /// the smallest part is first tried with the clients as they were, which is often enough.
    fn first_candidates(&self, story: &Story, flags: Registry) -> Vec<Candidate> {
        let plan = &self.best.plan;
        let mut all = Vec::new();
        if let Some(rate) = story.earlier_rate {
            all.push(Candidate {
                results: Tally {
                    failed: rate.failed,
                    runs: rate.runs,
                },
                ..Candidate::new(rounds::first(plan, self.best.rounds), self.best.rounds)
            });
        }
        for (position, faults) in story.faults_to_try(plan).into_iter().enumerate() {
            let round = rounds::of_faults(plan, &faults, &story.executed);
            let unprolonged = candidates::without_prolonging_settings(&round, flags);
            let round = match self.experiments.admits(&unprolonged) {
                true => unprolonged,
                false => round,
            };
            let busy = Candidate::of_usual_length(clients::busier(&round));
            let has_busier_twin =
                story.may_add_load && busy.round != round && self.experiments.admits(&busy.plan());
            let mut usual = Candidate::of_usual_length(round);
            if has_busier_twin && position > 0 {
                usual.prior = PRIOR_OF_OWN_CLIENTS;
            }
            self.add(&mut all, usual);
            if has_busier_twin {
                self.add(&mut all, busy);
            }
        }
        if story.earlier_rate.is_none() {
            let mut whole = self.best.at_full_length();
            let ends_ms = story.executed.iter().filter_map(|done| done.healed_ms);
            whole.time_ms = ends_ms.fold(whole.time_ms, u64::max);
            let whole = Candidate {
                prior: PRIOR_OF_WHOLE_PLAN,
                ..Candidate::of_usual_length(whole)
            };
            self.add(&mut all, whole);
        }
        all
    }

    /// Returns whether the candidate is new, and can be run.
    fn add(&self, all: &mut Vec<Candidate>, new: Candidate) -> bool {
        let is_known = all.iter().any(|known| known.is_same_plan(&new));
        let is_added = !is_known && self.experiments.admits(&new.plan());
        if is_added {
            all.push(new);
        }
        is_added
    }

    /// Tries each candidate of a pass once, and goes on from each that clears the bar.
    fn reduce(&mut self, kept: &mut Candidate, pass: Pass<'_>, bar: Bar) {
        let mut rejected = 0;
        while let Some(mut smaller) = pass(kept).into_iter().nth(rejected) {
            let is_possible =
                !smaller.is_same_plan(kept) && self.experiments.admits(&smaller.plan());
            match is_possible && self.clears(&mut smaller, bar) {
                true => *kept = smaller,
                false => rejected += 1,
            }
        }
    }

    /// Runs a candidate until it has cleared the bar and is accepted, or has missed it.
    fn clears(&mut self, candidate: &mut Candidate, bar: Bar) -> bool {
        while candidate.results.clean_runs() <= bar.most_clean_runs {
            self.is_out_of_time |= self.experiments.time_left() <= RESERVE;
            if self.is_out_of_time {
                break;
            }
            // One run after another could miss the bar only after so many.
            let certain_runs = bar.most_clean_runs - candidate.results.clean_runs() + 1;
            if let Some(failure) = self.run(candidate, RUNS_AT_ONCE.min(certain_runs as usize))
                && candidate.results.failed >= bar.failures
            {
                self.accept(failure);
                return true;
            }
        }
        false
    }

    /// Runs a candidate once on each of a few clusters, and returns the last trial that has failed.
    fn run(&mut self, candidate: &mut Candidate, most_runs: usize) -> Option<Trial> {
        let mut trials = Vec::new();
        for ahead in 0..self.experiments.jobs().min(most_runs) {
            let seed = match candidate.results.runs + ahead as u64 {
                0 => self.best.seed,
                _ => self.experiments.fresh_seed(),
            };
            let mut trial = Trial::new(candidate.plan(), seed);
            trial.rounds = candidate.rounds;
            trials.push(trial);
        }
        let mut results = self.experiments.run(&trials, false);
        // Earlier faults may have left the cluster in a state in which any plan fails.
        let has_failed_unprovoked =
            results.contains(&Some(true)) && trials[0].plan.faults.is_empty();
        if has_failed_unprovoked && self.experiments.use_new_clusters() {
            results = self.experiments.run(&trials, false);
        }
        let was_cut_short = self.experiments.time_left() == 0.0;
        let mut counted = Vec::from_iter(trials.into_iter().zip(results));
        counted.retain(|(_, result)| result.is_some() || !was_cut_short);
        self.is_out_of_time |= counted.is_empty();
        candidate.results.runs += counted.len() as u64;
        counted.retain(|(_, result)| *result == Some(true));
        candidate.results.failed += counted.len() as u64;
        counted.pop().map(|(trial, _)| trial)
    }

    fn accept(&mut self, failure: Trial) {
        self.experiments.accept(&failure);
        self.best = failure;
    }
}

/// Makes the smaller candidates of one.
type Pass<'a> = &'a dyn Fn(&Candidate) -> Vec<Candidate>;

fn ids_of(round: &Plan, kind: FaultKind) -> Vec<u32> {
    let faults = round.faults.iter();
    let of_kind = faults.filter(|fault| fault.action.kind() == kind);
    of_kind.map(|fault| fault.id).collect()
}

/// The round without each kind of fault, the least suspect first.
fn fewer_kinds(from: &Candidate, suspects: &[FaultKind]) -> Vec<Candidate> {
    let mut kinds = from.round.kinds();
    let rank = |kind: &FaultKind| suspects.iter().position(|suspect| suspect == kind);
    kinds.sort_by_key(|kind| Reverse(rank(kind).unwrap_or(usize::MAX)));
    let without = |kind| from.round.without(&ids_of(&from.round, kind));
    let rounds = kinds.into_iter().map(without);
    Vec::from_iter(rounds.map(|round| Candidate::new(round, from.rounds)))
}

/// The round without each fault that is not the last of its kind.
fn fewer_faults(from: &Candidate) -> Vec<Candidate> {
    let mut smaller = Vec::new();
    for fault in &from.round.faults {
        if ids_of(&from.round, fault.action.kind()).len() > 1 {
            smaller.push(Candidate::new(from.round.without(&[fault.id]), from.rounds));
        }
    }
    smaller
}

fn fewer_rounds(from: &Candidate) -> Vec<Candidate> {
    let mut numbers = vec![1, from.rounds.div_ceil(2)];
    numbers.dedup();
    let with_rounds = |rounds| Candidate::new(from.round.clone(), rounds);
    numbers.into_iter().map(with_rounds).collect()
}

fn fewer_settings(from: &Candidate, flags: Registry) -> Vec<Candidate> {
    let rounds = candidates::fewer_settings(&from.round, flags).into_iter();
    Vec::from_iter(rounds.map(|round| Candidate::new(round, from.rounds)))
}

#[cfg(test)]
#[path = "frequent_test.rs"]
mod tests;
