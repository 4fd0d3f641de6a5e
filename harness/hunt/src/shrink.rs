//! Shrinks a failing plan. Failures are not repeatable once a plan is edited, so a candidate is
//! accepted at its first failure, and rejected only after as many clean runs as the failure rate
//! calls for. A wrong rejection merely leaves the plan larger.
//!
//! That suits simulations, whose runs are cheap, and applications. `frequent` shrinks the failure
//! of a real cluster.

mod candidates;
mod clients;
pub(crate) mod frequent;
pub(crate) mod rounds;
pub(crate) mod story;

use harness_base::flag::Registry;

use crate::statistics::Rate;
use crate::{Experiments, Plan, Trial};

/// The share of the time that is kept for measuring the final plan.
const RESERVE: f64 = 0.2;
/// One clean run rejects no candidate, however often the plan fails.
const FEWEST_TRIES: u64 = 2;
/// A shrunk plan typically keeps this many faults and settings.
const PARTS_THAT_STAY: u64 = 5;

/// How many runs a step may take.
#[derive(Clone, Copy, Debug)]
pub struct Effort {
    /// For an estimate of the failure rate.
    pub estimate: u64,
    /// The most for one candidate.
    pub tries: u64,
    /// For the failure rate of the final plan.
    pub confirm: u64,
    /// Whether a seed repeats its run exactly.
    pub is_repeatable: bool,
    /// Whether a failure may need no fault, but only time. An application has been tried without.
    pub may_need_time: bool,
}

impl Effort {
    pub(crate) const SIMULATED: Self = Self {
        estimate: 16,
        tries: 36,
        confirm: 40,
        is_repeatable: true,
        may_need_time: true,
    };
    pub(crate) const REAL: Self = Self {
        estimate: 0,
        tries: 3,
        confirm: 10,
        is_repeatable: false,
        may_need_time: true,
    };
    pub const APPLICATION: Self = Self {
        confirm: 3,
        may_need_time: false,
        ..Self::REAL
    };

    /// Roughly how many runs it takes to shrink this plan.
    pub(crate) fn runs_for(self, plan: &Plan) -> u64 {
        let parts = plan.faults.len() + plan.optional_settings().count();
        let of_estimates = 3 * self.estimate;
        // Each removal costs a run or two, and each part that stays costs all its tries.
        let of_removals = 2 * parts as u64;
        let of_rejections = PARTS_THAT_STAY * self.tries;
        of_estimates + of_removals + of_rejections + self.confirm
    }
}

/// The result of shrinking.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The smallest plan, and a seed with which it failed.
    pub best: Trial,
    /// How often it fails with fresh seeds.
    pub rate: Rate,
    /// False if time ran out before every candidate was tried.
    pub finished: bool,
    /// Whether each kind of fault that remains has been tried away.
    pub are_kinds_needed: bool,
}

/// Makes simpler candidates of a plan.
type Pass<'a> = &'a dyn Fn(&Plan) -> Vec<Plan>;

/// How hard a pass tries to make a candidate fail.
#[derive(Clone, Copy)]
enum Care {
    /// It gives a candidate all the runs that the failure rate calls for.
    Thorough,
    /// It gives it a third of them.
    Quick,
}

impl Care {
    fn tries(self, most: u64) -> u64 {
        let tries = match self {
            Self::Thorough => most,
            Self::Quick => most / 3,
        };
        tries.max(FEWEST_TRIES)
    }
}

/// Shrinks the plan of a trial that failed.
pub fn shrink(
    original: Trial,
    flags: Registry,
    effort: Effort,
    experiments: &mut dyn Experiments,
) -> Shrunk {
    let mut shrinker = Shrinker {
        best: original,
        rate: Rate::new(0, 0),
        flags,
        effort,
        experiments,
    };
    if effort.may_need_time {
        shrinker.try_without_faults();
    } else {
        shrinker.try_each_episode_briefly();
    }
    if effort.is_repeatable {
        shrinker.isolate_failing_episode();
    }
    shrinker.repeat(&candidates::fewer_episodes, Care::Quick);
    shrinker.repeat(
        &|plan| Vec::from_iter(candidates::shorter(plan, flags)),
        Care::Quick,
    );

    shrinker.estimate_rate();
    shrinker.repeat(&candidates::fewer_faults, Care::Thorough);

    shrinker.estimate_rate();
    shrinker.repeat_unless_failure_gets_rare(&|plan| candidates::fewer_settings(plan, flags));
    shrinker.repeat_unless_failure_gets_rare(&candidates::weaker_faults);

    shrinker.confirm()
}

struct Shrinker<'a> {
    /// The smallest trial that has failed.
    best: Trial,
    /// The last estimate of how often its plan fails.
    rate: Rate,
    flags: Registry,
    effort: Effort,
    experiments: &'a mut dyn Experiments,
}

impl Shrinker<'_> {
    /// The faults may only have made the run long enough.
    fn try_without_faults(&mut self) {
        let whole = self.best.at_full_length();
        let without_faults = whole.without(&whole.episodes().concat());
        let tries = Care::Quick.tries(self.effort.tries);
        self.accept_one_of(vec![without_faults], tries);
    }

    fn try_each_episode_briefly(&mut self) {
        let mut plans = Vec::new();
        for episode in candidates::each_episode(&self.best.plan) {
            plans.push(candidates::shorter(&episode, self.flags).unwrap_or(episode));
        }
        self.accept_one_of(plans, FEWEST_TRIES);
    }

    /// Drops the episodes after the one that fails, and then those before it.
    fn isolate_failing_episode(&mut self) {
        // A simulation repeats itself up to the first change, so one run decides each beginning.
        let tries_of_beginning = 1;
        self.accept_one_of(candidates::beginnings(&self.best.plan), tries_of_beginning);
        let last_episode = candidates::last_episode(&self.best.plan);
        self.accept_one_of(vec![last_episode], self.effort.tries);
    }

    /// Applies a pass until none of its candidates fails.
    fn repeat(&mut self, pass: Pass<'_>, care: Care) {
        let tries = care.tries(self.rate.clean_runs_to_reject().min(self.effort.tries));
        loop {
            let Some(failure) = self.find_failure(pass(&self.best.plan), tries) else {
                return;
            };
            self.accept(failure);
        }
    }

    /// Lucky acceptances lower the failure rate. That is a fair price for fewer faults, but not for
    /// a plan that is merely tidier, so the pass is undone if the rate has halved.
    fn repeat_unless_failure_gets_rare(&mut self, pass: Pass<'_>) {
        let earlier = self.best.clone();
        let earlier_rate = self.rate;
        self.repeat(pass, Care::Quick);
        if self.best.plan == earlier.plan {
            return;
        }
        self.estimate_rate();
        if self.rate.share() < earlier_rate.share() / 2.0 {
            self.restore(earlier, earlier_rate);
        }
    }

    /// Goes back to an earlier trial, if it still fails.
    fn restore(&mut self, earlier: Trial, rate: Rate) {
        let results = self.experiments.run(std::slice::from_ref(&earlier), true);
        if results == [Some(true)] {
            self.accept(earlier);
            self.rate = rate;
        }
    }

    /// Measures how often the final plan fails.
    fn confirm(self) -> Shrunk {
        let finished = self.has_time();
        self.experiments.use_new_clusters();
        let rate = self
            .experiments
            .measure(&self.best.plan, self.effort.confirm);
        Shrunk {
            best: self.best,
            rate,
            finished,
            are_kinds_needed: finished,
        }
    }

    fn has_time(&self) -> bool {
        self.experiments.time_left() > RESERVE
    }

    fn estimate_rate(&mut self) {
        if self.has_time() {
            self.rate = (self.experiments).measure(&self.best.plan, self.effort.estimate);
        }
    }

    fn accept_one_of(&mut self, plans: Vec<Plan>, tries: u64) {
        if let Some(failure) = self.find_failure(plans, tries) {
            self.accept(failure);
        }
    }

    fn accept(&mut self, failure: Trial) {
        self.experiments.accept(&failure);
        self.best = failure;
    }

    /// Runs each of the plans up to `tries` times, until one fails.
    fn find_failure(&mut self, mut plans: Vec<Plan>, tries: u64) -> Option<Trial> {
        plans.dedup();
        plans.retain(|plan| self.effort.may_need_time || !plan.faults.is_empty());
        plans.retain(|plan| *plan != self.best.plan && self.experiments.admits(plan));

        let failure = self.run_in_turns(&plans, tries)?;
        if !failure.plan.faults.is_empty() {
            return Some(failure);
        }
        // Warm brokers may fail without a fault where new ones do not. Any plan would then fail.
        let was_cluster_reused = self.experiments.use_new_clusters();
        match was_cluster_reused {
            true => self.run_in_turns(&plans, tries),
            false => Some(failure),
        }
    }

    /// The plans take turns, which favours those that fail most often. The first round has the seed
    /// that failed, with which a simulation stays close to that run.
    fn run_in_turns(&mut self, plans: &[Plan], rounds: u64) -> Option<Trial> {
        let mut trials = Vec::new();
        let mut seed = self.best.seed;
        for _ in 0..rounds {
            trials.extend(plans.iter().map(|plan| Trial::new(plan.clone(), seed)));
            seed = self.experiments.fresh_seed();
        }
        // The batches are small, so that the reserve is respected.
        let batch_size = (self.effort.estimate as usize).max(1);
        for batch in trials.chunks(batch_size) {
            if !self.has_time() {
                break;
            }
            let results = self.experiments.run(batch, true);
            let failed = results.iter().position(|fails| *fails == Some(true));
            if let Some(position) = failed {
                return Some(batch[position].clone());
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use nemesis_core::{Action, Chain, FaultKind, Target};

    use super::candidates::LEAD_IN_MS;
    use super::*;
    use crate::Step;
    use crate::experiment::tests::model;
    use crate::fixtures::{ACKS, FLAGS, PRODUCERS, ZOMBIES, pause};

    fn large() -> Trial {
        let mut plan = Plan::default();
        plan.settings.set(&ACKS, 1);
        plan.settings.set(&ZOMBIES, true);
        plan.settings.set(&PRODUCERS, 4);
        plan.push(2_000, 9_000, pause());
        let target = Target::Leader { partition: 0 };
        let power_loss = Action::PowerLoss { target, torn: true };
        for (at_ms, second) in [(12_000, pause()), (13_000, power_loss)] {
            let steps = [pause(), second, pause()].map(|action| Step::new(action, 100));
            plan.push_chain(at_ms, Chain::new(0, 1_000), steps.to_vec());
        }
        plan.fit_time();
        Trial::new(plan, 1_000_000)
    }

    /// A failure in a third of the runs that end a leader with acks=1.
    fn flaky(trial: &Trial) -> bool {
        let kinds = trial.plan.kinds();
        let ends_leader = kinds.iter().any(|kind| *kind != FaultKind::Pause);
        ends_leader && trial.plan.settings.get(&ACKS) == Some(1) && trial.seed % 3 == 1
    }

    #[test]
    fn a_flaky_failure_is_shrunk_to_what_it_needs() {
        let shrunk = shrink(large(), FLAGS, Effort::SIMULATED, &mut model(flaky));
        let plan = &shrunk.best.plan;
        assert_eq!(plan.kinds(), [FaultKind::Kill]);
        assert_eq!((plan.faults.len(), plan.faults[0].at_ms), (1, LEAD_IN_MS));
        assert_eq!(plan.settings.get(&PRODUCERS), Some(1));
        assert!(!plan.settings.get(&ZOMBIES));
        assert!(flaky(&shrunk.best) && shrunk.finished);
        assert!((13..=14).contains(&shrunk.rate.failed) && shrunk.rate.runs == 40);
    }

    #[test]
    fn a_plan_that_fails_only_on_a_reused_cluster_is_no_result() {
        let needs_kill =
            |trial: &Trial| trial.plan.kinds().iter().any(|it| *it != FaultKind::Pause);
        let mut experiments = model(needs_kill);
        experiments.fails_when_reused = true;
        let shrunk = shrink(large(), FLAGS, Effort::REAL, &mut experiments);
        assert_eq!(shrunk.best.plan.kinds(), [FaultKind::Kill]);

        // Where no fault is tried away first, the rate still tells the truth.
        let mut experiments = model(|_: &Trial| false);
        experiments.fails_when_reused = true;
        let rate = shrink(large(), FLAGS, Effort::APPLICATION, &mut experiments).rate;
        assert_eq!((rate.failed, rate.runs), (0, 3));
    }

    #[test]
    fn a_setting_stays_if_the_failure_is_much_rarer_without_it() {
        let fails = |trial: &Trial| {
            let is_likely = trial.plan.settings.get(&ZOMBIES);
            is_likely || trial.seed.is_multiple_of(10)
        };
        let shrunk = shrink(large(), FLAGS, Effort::SIMULATED, &mut model(fails));
        assert_eq!(shrunk.rate.failed, shrunk.rate.runs, "{shrunk:?}");
    }

    #[test]
    fn the_best_plan_so_far_is_kept_when_time_runs_out() {
        let mut experiments = model(flaky);
        experiments.runs_left = 20;
        let shrunk = shrink(large(), FLAGS, Effort::SIMULATED, &mut experiments);
        assert!(!shrunk.finished && flaky(&shrunk.best));
        assert!(shrunk.best.plan.faults.len() < large().plan.faults.len());
    }

    #[test]
    fn faults_that_only_make_the_run_longer_are_all_removed() {
        let needs_time = |it: &Trial| it.plan.time_ms >= 30_000 || it.plan.chains.len() == 2;
        let original = Trial {
            lasted_ms: 40_000,
            ..large()
        };
        for effort in [Effort::SIMULATED, Effort::REAL] {
            let shrunk = shrink(original.clone(), FLAGS, effort, &mut model(needs_time));
            assert_eq!(shrunk.best.plan.faults, []);
        }
        let changes = crate::cause::changes(&original.at_full_length());
        assert!(changes.iter().all(|change| change.plan.time_ms == 40_000));
    }
}
