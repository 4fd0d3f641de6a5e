use harness_options::flags::{BATCH, NO_RESTART, PRODUCERS};
use nemesis_core::{Action, Chain, FaultKind, NodeId, Target, Trigger};
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::experiment::tests::{Model, model};
use crate::fixtures::{ACKS, FLAGS, ZOMBIES, executed, kill, pause};
use crate::{Plan, Step};

/// The id of the only kill, which is in a chain with two pauses.
const KILL: u32 = 8;

/// Twelve faults in a minute and a half. The sixth is a power loss.
fn long_run() -> (Trial, Story) {
    let mut plan = Plan::default();
    plan.settings.set(&ACKS, 1);
    plan.settings.set(&ZOMBIES, true);
    for at_ms in [2_000, 12_000, 22_000, 32_000, 42_000] {
        plan.push(at_ms, 3_000, pause());
    }
    let target = Target::Controller;
    plan.push(52_000, 1_000, Action::PowerLoss { target, torn: true });
    let steps = [pause(), kill(), pause()].map(|action| Step::new(action, 1_000));
    plan.push_chain(60_000, Chain::new(0, 1_000), steps.to_vec());
    for at_ms in [70_000, 80_000, 90_000] {
        plan.push(at_ms, 3_000, pause());
    }
    plan.fit_time();
    let faults = plan.faults.iter();
    let story = Story {
        suspects: vec![KILL],
        executed: Vec::from_iter(faults.map(|fault| executed(fault, Some(fault.at_ms)))),
        may_add_load: false,
    };
    (Trial::new(plan, 1_000_000), story)
}

fn count(trial: &Trial, kind: FaultKind) -> usize {
    let faults = trial.plan.faults.iter();
    faults.filter(|fault| fault.action.kind() == kind).count()
}

fn has_kill(trial: &Trial) -> bool {
    count(trial, FaultKind::Kill) > 0
}

fn shrunk(effort: Effort, fails: impl Fn(&Trial) -> bool) -> Shrunk {
    let (original, story) = long_run();
    shrink(original, &story, FLAGS, effort, &mut model(fails))
}

/// What the plan really costs, whatever shrinking believes.
fn seconds_per_failure(plan: &Plan, fails: impl Fn(&Trial) -> bool) -> f64 {
    let trials = Vec::from_iter((5_000..5_400).map(|seed| Trial::new(plan.clone(), seed)));
    let mut tally = Tally::default();
    for attempt in model(fails).run(&trials) {
        tally.add(attempt);
    }
    tally.seconds_per_failure()
}

/// With acks=1, each kill has one chance in eight to show the bug.
fn rare_race(trial: &Trial) -> bool {
    let mut rng = ChaCha8Rng::seed_from_u64(trial.seed);
    let is_hit = (0..count(trial, FaultKind::Kill)).any(|_| rng.random_ratio(1, 8));
    is_hit && trial.plan.settings.get(&ACKS) == Some(1)
}

#[test]
fn a_certain_failure_keeps_its_fault_its_setting_and_one_second() {
    for effort in [Effort::SIMULATED, Effort::REAL, Effort::APPLICATION] {
        let needs_acks = |trial: &Trial| trial.plan.settings.is_given(&ACKS);
        let shrunk = shrunk(effort, |trial| has_kill(trial) && needs_acks(trial));
        let plan = &shrunk.best.plan;
        assert_eq!((plan.faults.len(), plan.time_ms), (1, 1_000));
        assert!(plan.settings.get(&NO_RESTART) && !plan.settings.get(&ZOMBIES));
        assert!(shrunk.finished && shrunk.are_kinds_needed);
        assert_eq!(shrunk.tally.failed, effort.confirm);
    }
}

#[test]
fn a_rare_failure_comes_ten_times_sooner() {
    let before = seconds_per_failure(&long_run().0.plan, rare_race);
    for effort in [Effort::SIMULATED, Effort::REAL] {
        let shrunk = shrunk(effort, rare_race);
        let after = seconds_per_failure(&shrunk.best.plan, rare_race);
        assert!(after * 10.0 < before, "{after} s, and {before} s before");
        assert!(rare_race(&shrunk.best));
    }
}

#[test]
fn a_quick_test_is_repeated_first_and_never_made_slower() {
    let mut plan = Plan::default();
    plan.push(500, 700, kill());
    plan.time_ms = 2_000;
    let story = Story {
        suspects: vec![1],
        may_add_load: true,
        ..Story::default()
    };
    for runs_left in [1, 3, 10, 1_000] {
        let mut experiments = Model {
            runs_left,
            ..model(has_kill)
        };
        let given = Trial::new(plan.clone(), 1);
        let best = shrink(given, &story, FLAGS, Effort::REAL, &mut experiments).best;
        assert_eq!(experiments.plans[0], plan);
        assert!(best.plan.time_ms <= 2_000 && best.plan.faults.len() == 1);
    }
}

#[test]
fn a_winner_that_was_only_lucky_gives_way_to_the_given_plan() {
    let (original, _) = long_run();
    let earlier = std::cell::RefCell::new(Vec::new());
    let runs_of = |plan: &Plan| earlier.borrow().iter().filter(|one| *one == plan).count() as u64;
    let fails = |trial: &Trial| {
        earlier.borrow_mut().push(trial.plan.clone());
        let is_lucky = runs_of(&trial.plan) <= Effort::REAL.least_runs;
        trial.plan == original.plan || is_lucky
    };
    let shrunk = shrunk(Effort::REAL, fails);
    assert_eq!(shrunk.best.plan, original.plan);
    assert_eq!(shrunk.tally.failed, runs_of(&original.plan));
}

#[test]
fn a_wait_that_the_failure_needs_stays() {
    let is_long = |trial: &Trial| trial.plan.faults.iter().any(|fault| fault.for_ms >= 1_400);
    let plan = shrunk(Effort::REAL, is_long).best.plan;
    let lengths = Vec::from_iter(plan.faults.iter().map(|fault| fault.for_ms));
    assert_eq!((lengths, plan.time_ms), (vec![1_500], 3_000));
}

#[test]
fn a_setting_stays_if_the_failure_is_much_rarer_without_it() {
    let fails = |trial: &Trial| trial.plan.settings.get(&ZOMBIES) || trial.seed.is_multiple_of(10);
    for effort in [Effort::SIMULATED, Effort::REAL] {
        let shrunk = shrunk(effort, fails);
        assert_eq!(shrunk.best.plan.faults, []);
        assert!(shrunk.best.plan.settings.get(&ZOMBIES));
    }
}

#[test]
fn the_first_candidate_has_only_the_suspects_their_twins_and_what_they_wait_for() {
    let pause_of = |node| {
        let target = Target::Node { node: NodeId(node) };
        Step::new(Action::Pause { target }, 100).until(Trigger::LastFault)
    };
    let target = Target::Controller;
    let power_loss = Action::PowerLoss { target, torn: true };
    let steps = vec![
        pause_of(1),
        pause_of(2),
        Step::new(power_loss.clone(), 1_000).when(Trigger::PreviousFault, 9_000),
        Step::new(kill(), 2_000).when(Trigger::PreviousHealed, 500),
        Step::new(kill(), 1_000).when(Trigger::NewLeader, 7),
        Step::new(power_loss, 1_000).when(Trigger::PreviousHealed, 0),
    ];
    let mut plan = Plan::default();
    plan.push_chain(1_000, Chain::new(0, 1_000), steps);
    plan.time_ms = 15_000;
    let starts_ms = [1_000, 1_000, 10_000, 11_500, 13_000, 14_000];
    let faults = plan.faults.iter().zip(starts_ms);
    let story = Story {
        suspects: vec![5, 1],
        executed: Vec::from_iter(faults.map(|(fault, start_ms)| executed(fault, Some(start_ms)))),
        may_add_load: false,
    };

    let mut experiments = model(|_: &Trial| true);
    let given = Trial::new(plan.clone(), 1);
    shrink(given, &story, FLAGS, Effort::REAL, &mut experiments);
    let round = experiments.plans.iter().find(|other| **other != plan);
    let round = round.expect("a candidate");
    let kinds = Vec::from_iter(round.faults.iter().map(|fault| fault.action.kind()));
    let (pause, kill) = (FaultKind::Pause, FaultKind::Kill);
    assert_eq!(kinds, [pause, pause, kill, kill]);
    let timings = round.chains[0].faults.iter();
    let waits = Vec::from_iter(timings.map(|timing| (timing.when, timing.wait_ms)));
    assert_eq!(
        waits[2..],
        [(Trigger::PreviousFault, 0), (Trigger::NewLeader, 7)]
    );
    assert!(round.time_ms < 6_000, "{} ms", round.time_ms);
}

#[test]
fn a_race_gets_busier_clients_only_where_that_is_allowed() {
    let race = |trial: &Trial| has_kill(trial) && trial.plan.settings.get(&PRODUCERS) > 8;
    let (original, mut story) = long_run();
    assert_eq!(shrunk(Effort::REAL, race).best.plan, original.plan);

    story.may_add_load = true;
    let shrunk = shrink(original, &story, FLAGS, Effort::REAL, &mut model(race));
    assert_eq!(shrunk.best.plan.kinds(), [FaultKind::Kill]);
    assert_eq!((shrunk.tally.failed, shrunk.best.rounds), (10, 1));
}

#[test]
fn a_failure_keeps_the_earlier_episode_and_the_load_that_it_needs() {
    let needs_both = |trial: &Trial| {
        let has_both = has_kill(trial) && count(trial, FaultKind::TornWrites) > 0;
        has_both && trial.plan.settings.get(&BATCH) > 4
    };
    let plan = shrunk(Effort::REAL, needs_both).best.plan;
    assert!(plan.faults.len() == 2 && plan.time_ms < 3_000, "{plan:?}");
}

#[test]
fn a_story_that_blames_the_wrong_fault_only_costs_time() {
    let (original, mut story) = long_run();
    story.suspects = vec![2];
    let shrunk = shrink(original, &story, FLAGS, Effort::REAL, &mut model(has_kill));
    assert_eq!(shrunk.best.plan.kinds(), [FaultKind::Kill]);
}

#[test]
fn faults_that_only_make_the_run_longer_are_all_removed() {
    let needs_time = |trial: &Trial| trial.plan.time_ms >= 30_000;
    for effort in [Effort::SIMULATED, Effort::REAL] {
        let plan = shrunk(effort, needs_time).best.plan;
        assert!(plan.faults.is_empty() && plan.time_ms < 60_000, "{plan:?}");
    }
}

#[test]
fn a_failure_that_never_returns_leaves_its_plan_and_claims_nothing() {
    let shrunk = shrunk(Effort::REAL, |_| false);
    assert_eq!(shrunk.best.plan, long_run().0.plan);
    assert!(!shrunk.finished && !shrunk.are_kinds_needed && shrunk.tally.failed == 0);
}

#[test]
fn shrinking_continues_from_a_plan_with_rounds() {
    let mut round = Plan::default();
    round.push(1_500, 1_000, kill());
    round.fit_time();
    let mut given = Trial::new(rounds::repeated(&round, 8), 1);
    given.rounds = 8;
    let needs_two = |trial: &Trial| count(trial, FaultKind::Kill) >= 2;
    let story = Story::default();
    let best = shrink(given, &story, FLAGS, Effort::REAL, &mut model(needs_two)).best;
    assert_eq!((best.rounds, best.plan.faults.len()), (2, 2));
}
