//! Shrinks a failing plan, so that it takes as little time as possible to fail. That time is the
//! length of a run divided by the share of the runs that fail, so a plan gains both from being
//! shorter and from failing more often.
//!
//! The plan first runs as it is. Each pass then lets some candidates `race` against the best plan
//! so far. The last fifth of the time goes to fresh runs, which alone give the failure rate.

mod candidates;
mod clients;
mod race;
pub(crate) mod rounds;
pub(crate) mod story;
#[cfg(test)]
mod tests;
mod waits;

use harness_base::flag::Registry;

use crate::experiment::Tally;
use crate::{Experiments, Trial};
use race::{Candidate, Entry, Race};
use story::Story;

/// A plan repeats its faults for at most this long.
const LONGEST_MS: u64 = 100_000;
/// The excerpts of a failure that has not shown again race at most so often.
const MOST_SEARCHES: usize = 4;

/// How many runs a step may take.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Effort {
    /// A candidate wins only after so many runs,
    least_runs: u64,
    /// of which so many have failed.
    least_failures: u64,
    /// A candidate that has never failed loses after so many.
    patience: u64,
    /// For the failure rate of the final plan.
    confirm: u64,
    /// Whether a seed repeats its run exactly.
    is_repeatable: bool,
    /// Whether a failure may need no fault, but only time. An application has been tried without.
    may_need_time: bool,
    /// Whether it pays to repeat the faults within a run, whose start and end take long.
    repeats_faults: bool,
}

impl Effort {
    pub(crate) const SIMULATED: Self = Self {
        least_runs: 8,
        least_failures: 1,
        patience: 36,
        confirm: 40,
        is_repeatable: true,
        may_need_time: true,
        repeats_faults: false,
    };
    pub(crate) const REAL: Self = Self {
        least_runs: 2,
        least_failures: 2,
        patience: 3,
        confirm: 10,
        is_repeatable: false,
        may_need_time: true,
        repeats_faults: true,
    };
    pub(crate) const APPLICATION: Self = Self {
        confirm: 3,
        may_need_time: false,
        repeats_faults: false,
        ..Self::REAL
    };
}

/// The result of shrinking.
#[derive(Clone, Debug)]
pub(crate) struct Shrunk {
    /// The quickest plan, and a seed with which it failed.
    pub best: Trial,
    /// Its runs with fresh seeds.
    pub tally: Tally,
    /// False if time ran out before every candidate was tried.
    pub finished: bool,
    /// Whether each kind of fault that remains has been tried away.
    pub are_kinds_needed: bool,
}

/// Shrinks the plan of a trial that failed.
pub(crate) fn shrink(
    original: Trial,
    story: &Story,
    flags: Registry,
    effort: Effort,
    experiments: &mut dyn Experiments,
) -> Shrunk {
    let mut race = Race::begin(&original, effort, experiments);
    let given = race.best.clone();
    let thorough = Entry::simpler(effort.patience);
    let quick = Entry::simpler(effort.patience / 3);
    let faster = Entry::faster(effort.patience);

    if effort.is_repeatable {
        // A simulation repeats itself up to the first change, so one run decides each beginning.
        let beginnings = race.edits(&candidates::beginnings);
        race.run(beginnings, Entry::simpler(1));
    }
    for _ in 0..MOST_SEARCHES {
        race.run(excerpts(&original, story, &race, flags), thorough);
        if race.has_failed() || effort.is_repeatable {
            break;
        }
    }
    race.repeat(&candidates::briefer_endings, quick);
    race.repeat(&|plan| candidates::fewer_episodes(plan, flags), quick);
    race.repeat(&|plan| waits::all_shorter(plan, flags), quick);
    race.repeat(&clients::lighter, quick);
    race.repeat(&candidates::fewer_faults, thorough);
    let are_kinds_needed = race.is_complete();

    race.repeat_with(&|best| more_frequent(best, story, effort), faster);
    race.repeat_with(&Candidate::with_fewer_rounds, quick);
    race.repeat(&|plan| waits::each_shorter(plan, flags), quick);
    race.repeat(&|plan| candidates::fewer_settings(plan, flags), quick);
    race.repeat(&candidates::weaker_faults, quick);

    let finished = race.is_complete();
    let best = race.end(given.clone());
    let has_gained = best.plan() != given.plan();
    Shrunk {
        best: best.trial(),
        tally: best.tally,
        finished,
        are_kinds_needed: are_kinds_needed && (has_gained || finished),
    }
}

/// The parts of the run that its story points to, and the run without any fault. Each also comes
/// repeated and with busier clients, which a rare race needs.
fn excerpts(original: &Trial, story: &Story, race: &Race<'_>, flags: Registry) -> Vec<Candidate> {
    let plan = &original.plan;
    let mut excerpts = Vec::new();
    for faults in story.faults_to_try(plan) {
        let round = rounds::of_faults(plan, &faults, &story.executed);
        excerpts.push(candidates::without_prolonging_settings(&round, flags));
    }
    let mut all = Vec::from_iter(excerpts.iter().cloned().map(Candidate::of));
    for round in excerpts.iter().filter(|_| race.effort.repeats_faults) {
        // The faults then take two thirds of the run.
        let length_ms = (2 * race.overhead_ms).min(LONGEST_MS);
        let rounds = length_ms.div_ceil(round.time_ms).max(2) as u32;
        all.push(Candidate::repeating(round.clone(), rounds));
        if story.may_add_load {
            all.push(Candidate::repeating(clients::busier(round), rounds));
        }
    }
    let whole = original.at_full_length();
    all.push(Candidate::of(whole.without(&whole.episodes().concat())));
    if race.best.is_certain() {
        all.retain(|excerpt| excerpt.plan().time_ms <= whole.time_ms);
    }
    all
}

fn more_frequent(best: &Candidate, story: &Story, effort: Effort) -> Vec<Candidate> {
    let mut all = Vec::new();
    if best.is_certain() || !effort.repeats_faults {
        return all;
    }
    let rounds = 2 * best.rounds;
    if best.round.time_ms * u64::from(rounds) <= LONGEST_MS {
        all.push(Candidate::repeating(best.round.clone(), rounds));
    }
    if story.may_add_load {
        let busier = clients::busier(&best.round);
        all.push(Candidate::repeating(busier, best.rounds));
    }
    all
}
