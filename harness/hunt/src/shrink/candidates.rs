//! Makes the simpler plans that shrinking tries. An episode is a group of faults that overlap.

use harness_base::flag::{Registry, Setting, Shrink};
use harness_options::flags::{COMPARE_REPLICAS, NO_RESTART};
use nemesis_core::Trigger;

use super::rounds;
use crate::Plan;

/// The plan up to each of its episodes.
pub(super) fn beginnings(plan: &Plan) -> Vec<Plan> {
    let episodes = plan.episodes();
    let up_to = |end| plan.without(&episodes[end..].concat());
    (1..episodes.len()).map(up_to).collect()
}

/// The plan without the final restart, without the comparison of replicas, and without both.
pub(super) fn briefer_endings(plan: &Plan) -> Vec<Plan> {
    let no_restart = Setting::of(&NO_RESTART, true);
    let no_comparison = Setting::of(&COMPARE_REPLICAS, "off".to_owned());
    let with = |plan: &Plan, setting: &Setting| {
        let mut brief = plan.clone();
        if plan.settings.iter().all(|other| other != setting) {
            brief.settings.insert(setting.clone());
        }
        brief
    };
    let without_restart = with(plan, &no_restart);
    let without_both = with(&without_restart, &no_comparison);
    vec![without_both, without_restart, with(plan, &no_comparison)]
}

/// Each episode alone and at once, and the plan without each episode.
pub(super) fn fewer_episodes(plan: &Plan, flags: Registry) -> Vec<Plan> {
    let episodes = plan.episodes();
    let mut candidates = Vec::new();
    if episodes.len() > 1 {
        let alone = |ids: &Vec<u32>| rounds::of_faults(plan, ids, &[]);
        let alone = episodes.iter().rev().map(alone);
        candidates.extend(alone.map(|round| without_prolonging_settings(&round, flags)));
        candidates.extend(episodes.iter().map(|ids| plan.without(ids)));
    }
    candidates
}

/// The plan without each half of its faults, and without each single fault.
pub(super) fn fewer_faults(plan: &Plan) -> Vec<Plan> {
    let ids = Vec::from_iter(plan.faults.iter().map(|fault| fault.id));
    let mut candidates = Vec::new();
    if ids.len() > 3 {
        let halves = ids.chunks(ids.len().div_ceil(2));
        candidates.extend(halves.map(|half| plan.without(half)));
    }
    candidates.extend(ids.iter().map(|id| plan.without(&[*id])));
    candidates
}

/// The plan without the settings that would make its run last longer than its time.
pub(super) fn without_prolonging_settings(plan: &Plan, flags: Registry) -> Plan {
    let mut brief = plan.clone();
    for flag in flags {
        if let Shrink::WithTime(least) = flag.shrink
            && let Ok(least) = flag.setting(least)
            && plan.settings.iter().all(|setting| *setting != least)
        {
            brief.settings.insert(least);
        }
    }
    brief
}

/// Defaults instead of settings, and the fewest partitions and clients.
pub(super) fn fewer_settings(plan: &Plan, flags: Registry) -> Vec<Plan> {
    let is_removable = |setting: &Setting| setting.flag.shrink == Shrink::Remove;
    let mut with_defaults = plan.clone();
    with_defaults
        .settings
        .retain(|setting| !is_removable(setting));

    let mut candidates = vec![with_defaults];
    let removable = Vec::from_iter(plan.settings.iter().filter(|setting| is_removable(setting)));
    // A hunt draws dozens, and a failure needs few of them.
    for group_size in [removable.len().div_ceil(4).max(1), 1] {
        for group in removable.chunks(group_size) {
            let mut smaller = plan.clone();
            smaller.settings.retain(|setting| !group.contains(&setting));
            candidates.push(smaller);
        }
    }
    for flag in flags {
        if let Shrink::To(least) = flag.shrink
            && let Ok(least) = flag.setting(least)
            && plan.settings.iter().all(|setting| *setting != least)
        {
            let mut smaller = plan.clone();
            smaller.settings.insert(least);
            candidates.push(smaller);
        }
    }
    candidates
}

/// Each fault replaced by a milder one, or started sooner.
pub(super) fn weaker_faults(plan: &Plan) -> Vec<Plan> {
    let mut candidates = Vec::new();
    for (position, fault) in plan.faults.iter().enumerate() {
        if let Some(action) = fault.action.milder() {
            let mut milder = plan.clone();
            milder.faults[position].action = action;
            candidates.push(milder);
        }
        candidates.extend(started_sooner(plan, fault.id));
    }
    candidates
}

/// The plan with a chained fault that starts without its wait, or else without its trigger.
fn started_sooner(plan: &Plan, fault: u32) -> Option<Plan> {
    let mut sooner = plan.clone();
    let mut timings = sooner.chains.iter_mut().flat_map(|chain| &mut chain.faults);
    let timing = timings.find(|timing| timing.fault == fault)?;
    if timing.wait_ms > 0 {
        timing.wait_ms = 0;
    } else {
        timing.when = Trigger::PreviousFault;
    }
    Some(sooner)
}
