use harness_options::flags::{BATCH, PRODUCERS};
use nemesis_core::{Action, Chain, NodeId, Target, Trigger};
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::Step;
use crate::experiment::tests::model;
use crate::fixtures::{ACKS, FLAGS, ZOMBIES, executed, kill, pause};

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
        ..Story::default()
    };
    (Trial::new(plan, 1_000_000), story)
}

fn count(trial: &Trial, kind: FaultKind) -> usize {
    ids_of(&trial.plan, kind).len()
}

/// With acks=1, each kill has one chance in eight to show the bug.
fn rare_race(trial: &Trial) -> bool {
    let mut rng = ChaCha8Rng::seed_from_u64(trial.seed);
    let is_hit = (0..count(trial, FaultKind::Kill)).any(|_| rng.random_ratio(1, 8));
    is_hit && trial.plan.settings.get(&ACKS) == Some(1)
}

#[test]
fn a_rare_failure_becomes_frequent_and_keeps_one_kind_within_forty_runs() {
    let (original, story) = long_run();
    let before = model(rare_race).measure(&original.plan, 200);
    assert!(before.high < 0.25, "{before}");

    let mut experiments = model(rare_race);
    experiments.runs_left = 40;
    let shrunk = shrink(original, &story, FLAGS, &mut experiments);
    assert_eq!(shrunk.best.plan.kinds(), [FaultKind::Kill]);
    assert!(shrunk.are_kinds_needed && shrunk.finished && rare_race(&shrunk.best));
    assert!(shrunk.best.plan.time_ms <= LONGEST_MS);
    assert_eq!(shrunk.rate.runs, 10);
    let after = model(rare_race).measure(&shrunk.best.plan, 200);
    assert!(after.share() > 0.5, "{after}");
}

#[test]
fn the_first_run_has_only_the_suspects_their_twins_and_what_they_wait_for() {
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
    plan.fit_time();
    let starts_ms = [1_000, 1_000, 10_000, 11_500, 13_000, 14_000];
    let faults = plan.faults.iter().zip(starts_ms);
    let story = Story {
        suspects: vec![5, 1],
        executed: Vec::from_iter(faults.map(|(fault, start_ms)| executed(fault, Some(start_ms)))),
        ..Story::default()
    };

    let mut experiments = model(|_: &Trial| true);
    experiments.runs_left = 1;
    let best = shrink(Trial::new(plan, 1), &story, FLAGS, &mut experiments).best;
    let round = rounds::first(&best.plan, best.rounds);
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
fn a_plan_that_has_passed_once_gets_twice_the_rounds() {
    let (original, story) = long_run();
    let usual_kills = USUAL_MS.div_ceil(4_000) as usize;
    let needs_luck_or_time = |trial: &Trial| {
        let kills = count(trial, FaultKind::Kill);
        kills > usual_kills || kills > 0 && trial.seed.is_multiple_of(2)
    };
    let shrunk = shrink(original, &story, FLAGS, &mut model(needs_luck_or_time));
    assert_eq!(count(&shrunk.best, FaultKind::Kill), 2 * usual_kills);
    assert_eq!((shrunk.rate.failed, shrunk.rate.runs), (10, 10));
}

#[test]
fn a_race_that_repeated_faults_do_not_show_gets_busier_clients() {
    let has_busy_clients = |trial: &Trial| trial.plan.settings.get(&PRODUCERS) > 8;
    let race = |trial: &Trial| count(trial, FaultKind::Kill) > 0 && has_busy_clients(trial);

    let (original, mut story) = long_run();
    let unshrunk = shrink(original.clone(), &story, FLAGS, &mut model(race));
    assert_eq!(unshrunk.best.plan, original.plan);

    story.may_add_load = true;
    let shrunk = shrink(original.clone(), &story, FLAGS, &mut model(race));
    assert_eq!(shrunk.best.plan.kinds(), [FaultKind::Kill]);
    assert_eq!((shrunk.rate.failed, shrunk.rate.runs), (10, 10));

    let needs_kill = |trial: &Trial| count(trial, FaultKind::Kill) > 0;
    let shrunk = shrink(original, &story, FLAGS, &mut model(needs_kill));
    assert!(!shrunk.best.plan.settings.is_given(&BATCH));
}

#[test]
fn a_failure_that_busier_clients_prevent_is_shrunk_with_its_own() {
    let (original, mut story) = long_run();
    story.may_add_load = true;
    let needs_both_and_large_batches = |trial: &Trial| {
        let has_both = count(trial, FaultKind::Kill) * count(trial, FaultKind::TornWrites) > 0;
        has_both && trial.plan.settings.get(&BATCH) > 4
    };
    let mut model = model(needs_both_and_large_batches);
    let shrunk = shrink(original, &story, FLAGS, &mut model);
    assert_eq!(shrunk.best.plan.faults.len(), 2);
    assert!(shrunk.best.plan.time_ms < 10_000);
}

#[test]
fn the_episode_before_the_story_is_tried_too() {
    let (original, story) = long_run();
    let needs_both =
        |trial: &Trial| count(trial, FaultKind::Kill) * count(trial, FaultKind::TornWrites) > 0;
    let shrunk = shrink(original, &story, FLAGS, &mut model(needs_both));
    assert_eq!(shrunk.best.plan.faults.len(), 2);
    assert!(needs_both(&shrunk.best) && shrunk.best.plan.time_ms < 10_000);
    assert!(!shrunk.best.plan.settings.get(&ZOMBIES));
}

#[test]
fn a_story_that_blames_the_wrong_fault_leaves_the_whole_plan() {
    let (original, mut story) = long_run();
    story.suspects = vec![2];
    let needs_kill = |trial: &Trial| count(trial, FaultKind::Kill) > 0;
    let shrunk = shrink(original, &story, FLAGS, &mut model(needs_kill));
    assert_eq!(shrunk.best.plan.kinds(), [FaultKind::Kill]);
}

#[test]
fn a_whole_plan_is_as_long_as_its_run_even_if_the_times_of_its_faults_are_not_stored() {
    let (mut original, mut story) = long_run();
    original.lasted_ms = original.plan.time_ms;
    original.plan.time_ms = 2_000;
    story.executed.clear();
    let faults = original.plan.faults.len();
    let needs_all = |trial: &Trial| trial.plan.kinds() == original.plan.kinds();
    let mut experiments = model(|trial: &Trial| {
        assert!(!needs_all(trial) || trial.plan.faults.len() <= 2 * faults);
        needs_all(trial)
    });
    story.suspects = vec![2];
    let shrunk = shrink(original.clone(), &story, FLAGS, &mut experiments);
    assert!(shrunk.are_kinds_needed);
}

#[test]
fn a_failure_of_the_clients_requests_keeps_their_setting_and_no_fault() {
    let (original, story) = long_run();
    let needs_setting = |trial: &Trial| trial.plan.settings.get(&ZOMBIES);
    let shrunk = shrink(original, &story, FLAGS, &mut model(needs_setting));
    assert_eq!(shrunk.best.plan.faults, []);
    assert!(needs_setting(&shrunk.best) && shrunk.best.plan.settings.get(&ACKS).is_none());
}

#[test]
fn a_cluster_on_which_every_plan_fails_does_not_remove_the_needed_fault() {
    let (original, story) = long_run();
    let mut experiments = model(|trial: &Trial| count(trial, FaultKind::Kill) > 0);
    experiments.fails_when_reused = true;
    let shrunk = shrink(original, &story, FLAGS, &mut experiments);
    assert_eq!(shrunk.best.plan.kinds(), [FaultKind::Kill]);
}

#[test]
fn a_failure_that_never_returns_leaves_its_plan_and_claims_nothing() {
    let (original, story) = long_run();
    let mut experiments = model(|_: &Trial| false);
    let shrunk = shrink(original.clone(), &story, FLAGS, &mut experiments);
    assert_eq!(shrunk.best.plan, original.plan);
    assert!(!shrunk.finished && !shrunk.are_kinds_needed && shrunk.rate.failed == 0);
}

#[test]
fn shrinking_continues_with_the_rounds_of_an_earlier_result() {
    let (original, story) = long_run();
    let needs_many = |trial: &Trial| count(trial, FaultKind::Kill) >= 10;
    let mut experiments = model(needs_many);
    experiments.runs_left = 2;
    let first = shrink(original, &story, FLAGS, &mut experiments);
    assert!(!first.finished && !first.are_kinds_needed);
    let round = rounds::first(&first.best.plan, first.best.rounds);
    assert_eq!(round.faults.len(), 1);
    assert_eq!(rounds::repeated(&round, first.best.rounds), first.best.plan);

    let story = Story {
        earlier_rate: Some(first.rate),
        ..Story::default()
    };
    let second = shrink(first.best.clone(), &story, FLAGS, &mut model(needs_many));
    assert_eq!(second.best.rounds, first.best.rounds);
    assert_eq!(second.best.plan.kinds(), [FaultKind::Kill]);
}
