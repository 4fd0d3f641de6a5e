//! Shrinks a failing plan. Failures are not repeatable once a plan is edited, so a candidate is
//! accepted at its first failure, and rejected only after as many clean runs as the failure rate
//! calls for. A wrong rejection merely leaves the plan larger.

use harness_base::flag::{Registry, Shrink};
use nemesis_core::Trigger;

use crate::statistics::Rate;
use crate::{Experiments, Plan, Trial};

/// The share of the time that is kept for measuring the final plan.
const RESERVE: f64 = 0.2;
/// The time before the first fault, and between two episodes, once the gaps are closed.
const LEAD_IN_MS: u64 = 1_500;

/// How many runs a step may take.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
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
    pub const SIMULATED: Self = Self {
        estimate: 16,
        tries: 36,
        confirm: 40,
        is_repeatable: true,
        may_need_time: true,
    };
    pub const REAL: Self = Self {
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
    #[must_use]
    pub fn runs_for(self, plan: &Plan) -> u64 {
        let settings = plan.optional_settings().count();
        // Each removal costs a run or two, and each part that stays costs all its tries.
        let (parts, staying) = ((plan.faults.len() + settings) as u64, 5);
        self.estimate * 3 + parts * 2 + staying * self.tries + self.confirm
    }
}

/// The result of shrinking.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Shrunk {
    /// The smallest plan, and a seed with which it failed.
    pub best: Trial,
    /// How often it fails with fresh seeds, each on a new cluster.
    pub rate: Rate,
    /// False if time ran out before every candidate was tried.
    pub finished: bool,
}

/// Makes simpler candidates of a plan.
type Pass<'a> = &'a dyn Fn(&Plan) -> Vec<Plan>;

/// Shrinks the plan of a trial that failed.
pub fn shrink(
    original: Trial,
    flags: Registry,
    effort: Effort,
    experiments: &mut dyn Experiments,
) -> Shrunk {
    let whole = original.at_full_length();
    let without_faults = whole.without(&whole.episodes().concat());
    let mut shrinker = Shrinker {
        rate: Rate::new(0, 0),
        best: original,
        effort,
        experiments,
    };
    if effort.may_need_time {
        shrinker.accept_one_of(&|_| vec![without_faults.clone()], (effort.tries / 3).max(2));
    } else {
        let brief = |it: Plan| shorter(&it, flags).pop().unwrap_or(it);
        shrinker.accept_one_of(
            &|plan| each_episode(plan).into_iter().map(brief).collect(),
            2,
        );
    }
    if effort.is_repeatable {
        // A simulation repeats itself up to the first change, so one run decides each beginning.
        shrinker.accept_one_of(&beginnings, 1);
        shrinker.accept_one_of(&last_episode, effort.tries);
    }
    shrinker.repeat(&fewer_episodes, 3);
    shrinker.repeat(&|plan| shorter(plan, flags), 3);
    shrinker.estimate();
    shrinker.repeat(&fewer_faults, 1);
    // Lucky acceptances lower the rate. That is a fair price for fewer faults, but not for these.
    shrinker.estimate();
    let fewer_settings: Pass<'_> = &|plan| fewer_settings(plan, flags);
    for pass in [fewer_settings, &weaker_faults] {
        let (before, rate) = (shrinker.best.clone(), shrinker.rate);
        if shrinker.repeat(pass, 3) && shrinker.estimate().share() < rate.share() / 2.0 {
            shrinker.restore(before, rate);
        }
    }
    let finished = shrinker.has_time();
    let Shrinker { best, .. } = shrinker;
    experiments.use_new_clusters();
    let rate = experiments.measure(&best.plan, effort.confirm);
    Shrunk {
        best,
        rate,
        finished,
    }
}

struct Shrinker<'a> {
    best: Trial,
    /// The last estimate of how often the plan fails.
    rate: Rate,
    effort: Effort,
    experiments: &'a mut dyn Experiments,
}

impl Shrinker<'_> {
    fn has_time(&self) -> bool {
        self.experiments.time_left() > RESERVE
    }

    fn estimate(&mut self) -> Rate {
        if self.has_time() {
            self.rate = (self.experiments).measure(&self.best.plan, self.effort.estimate);
        }
        self.rate
    }

    /// Applies a pass until none of its candidates fails, and returns whether any did. A pass that
    /// matters less divides its tries by `thrift`.
    fn repeat(&mut self, pass: Pass<'_>, thrift: u64) -> bool {
        let tries = self.rate.clean_runs_to_reject().min(self.effort.tries);
        let mut helped = false;
        while self.accept_one_of(pass, (tries / thrift).max(2)) {
            helped = true;
        }
        helped
    }

    fn accept_one_of(&mut self, pass: Pass<'_>, tries: u64) -> bool {
        let mut failure = self.first_failure(pass, tries);
        // Warm brokers may fail without a fault where new ones do not. Any plan would then fail.
        let has_no_fault = failure.iter().any(|it| it.plan.faults.is_empty());
        if has_no_fault && self.experiments.use_new_clusters() {
            failure = self.first_failure(pass, tries);
        }
        let Some(trial) = failure else { return false };
        self.experiments.accept(&trial);
        self.best = trial;
        true
    }

    /// The candidates take turns, which favours those that fail most often. The first round has
    /// the seed that failed, with which a simulation stays close to that run.
    fn first_failure(&mut self, pass: Pass<'_>, tries: u64) -> Option<Trial> {
        let (mut candidates, mut seed) = (pass(&self.best.plan), self.best.seed);
        candidates.dedup();
        candidates.retain(|it| self.effort.may_need_time || !it.faults.is_empty());
        candidates.retain(|it| *it != self.best.plan && self.experiments.admits(it));
        let mut trials = Vec::new();
        for _ in 0..tries {
            trials.extend(candidates.iter().map(|it| Trial::new(it.clone(), seed)));
            seed = self.experiments.fresh_seed();
        }
        // Small batches, so that the reserve is respected.
        for batch in trials.chunks((self.effort.estimate as usize).max(1)) {
            if !self.has_time() {
                break;
            }
            let results = self.experiments.run(batch, true);
            if let Some(at) = results.iter().position(|it| *it == Some(true)) {
                return Some(batch[at].clone());
            }
        }
        None
    }

    fn restore(&mut self, earlier: Trial, rate: Rate) {
        if self.experiments.run(std::slice::from_ref(&earlier), true) == [Some(true)] {
            self.experiments.accept(&earlier);
            (self.best, self.rate) = (earlier, rate);
        }
    }
}

/// The plan up to each of its episodes.
fn beginnings(plan: &Plan) -> Vec<Plan> {
    let episodes = plan.episodes();
    let until = |end| plan.without(&episodes[end..].concat());
    (1..episodes.len()).map(until).collect()
}

fn last_episode(plan: &Plan) -> Vec<Plan> {
    let mut earlier = plan.episodes();
    earlier.pop();
    vec![plan.without(&earlier.concat())]
}

/// Each episode alone.
fn each_episode(plan: &Plan) -> Vec<Plan> {
    let episodes = plan.episodes();
    let all = episodes.concat();
    let only = |kept: &Vec<u32>| {
        let others = all.iter().copied().filter(|id| !kept.contains(id));
        plan.without(&Vec::from_iter(others))
    };
    episodes.iter().map(only).collect()
}

/// Those, and the plan without each episode.
fn fewer_episodes(plan: &Plan) -> Vec<Plan> {
    let (episodes, mut candidates) = (plan.episodes(), each_episode(plan));
    if episodes.len() > 2 {
        candidates.extend(episodes.iter().map(|ids| plan.without(ids)));
    }
    candidates
}

/// The plan without each half of its faults, and without each single one.
fn fewer_faults(plan: &Plan) -> Vec<Plan> {
    let ids = Vec::from_iter(plan.faults.iter().map(|fault| fault.id));
    let halves = ids
        .chunks(ids.len().div_ceil(2).max(1))
        .filter(|_| ids.len() > 3);
    halves
        .chain(ids.chunks(1))
        .map(|it| plan.without(it))
        .collect()
}

/// The plan with its first fault early, and its end right after the last.
fn shorter(plan: &Plan, flags: Registry) -> Vec<Plan> {
    let mut short = plan.clone();
    let first = plan.faults.first().map_or(0, |fault| fault.at_ms);
    for fault in &mut short.faults {
        fault.at_ms -= first.saturating_sub(LEAD_IN_MS);
    }
    short.fit_time();
    if plan.faults.is_empty() {
        short.time_ms = (plan.time_ms / 2).max(LEAD_IN_MS);
    }
    for flag in flags {
        if let Shrink::WithTime(least) = flag.shrink {
            (flag.setting(least).into_iter()).for_each(|it| short.settings.insert(it));
        }
    }
    Vec::from_iter((short.time_ms < plan.time_ms).then_some(short))
}

/// Defaults instead of settings, and the fewest partitions and clients.
fn fewer_settings(plan: &Plan, flags: Registry) -> Vec<Plan> {
    let mut defaults = plan.clone();
    defaults
        .settings
        .retain(|it| it.flag.shrink != Shrink::Remove);
    let removable = plan
        .settings
        .iter()
        .filter(|it| it.flag.shrink == Shrink::Remove);
    let mut candidates = vec![defaults];
    candidates.extend(removable.map(|it| plan.without_setting(it)));
    for flag in flags {
        if let Shrink::To(least) = flag.shrink
            && let Ok(least) = flag.setting(least)
            && plan.settings.iter().all(|it| *it != least)
        {
            let mut smaller = plan.clone();
            smaller.settings.insert(least);
            candidates.push(smaller);
        }
    }
    candidates
}

/// Each fault replaced by a milder one, or started without its wait.
fn weaker_faults(plan: &Plan) -> Vec<Plan> {
    let mut candidates = Vec::new();
    for (at, fault) in plan.faults.iter().enumerate() {
        if let Some(action) = fault.action.milder() {
            let mut candidate = plan.clone();
            candidate.faults[at].action = action;
            candidates.push(candidate);
        }
        let mut prompt = plan.clone();
        let mut timings = prompt.chains.iter_mut().flat_map(|chain| &mut chain.faults);
        if let Some(timing) = timings.find(|it| it.fault == fault.id) {
            match timing.wait_ms {
                0 => timing.when = Trigger::PreviousFault,
                _ => timing.wait_ms = 0,
            }
            candidates.push(prompt);
        }
    }
    candidates
}

#[cfg(test)]
mod tests {
    use nemesis_core::{Action, Chain, FaultKind, Target};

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
        assert!(changes.iter().all(|(_, plan)| plan.time_ms == 40_000));
    }
}
