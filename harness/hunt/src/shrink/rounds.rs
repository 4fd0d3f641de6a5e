//! Plans that repeat a few faults. One repetition is a round, and is a plan itself.

use nemesis_core::Trigger;
use nemesis_core::executor::ExecutedFault;

use crate::Plan;

/// The time before the first fault.
const LEAD_IN_MS: u64 = 1_500;
/// The time that a cluster gets after an episode. A fault waits longer if the cluster needs that.
const RECOVERY_MS: u64 = 1_500;
/// A chain that took longer has waited for something that did not come.
const LONGEST_CHAIN_MS: u64 = 30_000;
/// The length of a round without faults, and of a chain whose length is not known.
const QUIET_MS: u64 = 5_000;

/// A round with these faults of `plan`, in which each episode comes right after the other.
pub(super) fn of_faults(plan: &Plan, kept: &[u32], executed: &[ExecutedFault]) -> Plan {
    let mut round = plan.clone();
    let mut next_ms = LEAD_IN_MS;
    let mut removed = Vec::new();
    for episode in plan.episodes() {
        let (own, others): (Vec<u32>, Vec<u32>) = episode.iter().partition(|id| kept.contains(id));
        let is_whole = others.is_empty();
        removed.extend(others);
        let faults = round.faults.iter_mut();
        let mut faults = Vec::from_iter(faults.filter(|fault| own.contains(&fault.id)));
        let Some(first_ms) = faults.first().map(|first| first.at_ms) else {
            continue;
        };
        for fault in &mut faults {
            fault.at_ms = next_ms + fault.at_ms.saturating_sub(first_ms);
        }
        let is_chain = plan.timing(own[0]).is_some();
        let end_ms = if is_chain {
            next_ms + chain_ms(plan, &own, is_whole, executed).min(LONGEST_CHAIN_MS)
        } else {
            let ends_ms = faults.iter().map(|fault| fault.at_ms + fault.for_ms);
            ends_ms.fold(next_ms, u64::max)
        };
        next_ms = end_ms + RECOVERY_MS;
    }
    round.time_ms = if kept.is_empty() { QUIET_MS } else { next_ms };
    remove_waits_for(&mut round, &removed);
    round.without(&removed)
}

/// Lets no fault of a chain wait for as long as these faults did, or for their end.
fn remove_waits_for(plan: &mut Plan, removed: &[u32]) {
    for chain in &mut plan.chains {
        let mut follows_removed = false;
        for timing in &mut chain.faults {
            let is_removed = removed.contains(&timing.fault);
            if is_removed || follows_removed && timing.when == Trigger::PreviousHealed {
                timing.when = Trigger::PreviousFault;
                timing.wait_ms = 0;
            }
            follows_removed = is_removed;
        }
    }
}

/// Estimates how long a chain takes that has only these faults.
fn chain_ms(plan: &Plan, ids: &[u32], is_whole: bool, executed: &[ExecutedFault]) -> u64 {
    // Such a fault has lasted for as long as faults did that are now missing.
    let is_standing = |done: &&ExecutedFault| {
        let end = plan.timing(done.fault.id).and_then(|timing| timing.until);
        !is_whole && matches!(end, Some(Trigger::LastFault | Trigger::Recovered))
    };
    let faults = executed.iter().filter(|done| ids.contains(&done.fault.id));
    let (standing, others): (Vec<_>, Vec<_>) = faults.partition(is_standing);
    let from_ms = others.iter().filter_map(|done| done.asked_ms).min();
    let to_ms = others.iter().filter_map(|done| done.healed_ms).max();
    let Some((from_ms, to_ms)) = from_ms.zip(to_ms) else {
        return QUIET_MS;
    };
    let lingering_ms = standing.iter().map(|done| done.fault.for_ms).max();
    to_ms.saturating_sub(from_ms) + lingering_ms.unwrap_or(0)
}

pub(crate) fn repeated(round: &Plan, rounds: u32) -> Plan {
    let mut plan = round.clone();
    for _ in 1..rounds {
        let earlier_faults = plan.faults.len() as u32;
        for mut fault in round.faults.iter().cloned() {
            fault.id += earlier_faults;
            fault.at_ms += plan.time_ms;
            plan.faults.push(fault);
        }
        for mut chain in round.chains.iter().cloned() {
            for timing in &mut chain.faults {
                timing.fault += earlier_faults;
            }
            plan.chains.push(chain);
        }
        plan.time_ms += round.time_ms;
    }
    plan
}

/// The round of which `plan` has so many.
pub(crate) fn first(plan: &Plan, rounds: u32) -> Plan {
    if rounds <= 1 {
        return plan.clone();
    }
    let later = plan.faults.iter().skip(plan.faults.len() / rounds as usize);
    let mut round = plan.without(&Vec::from_iter(later.map(|fault| fault.id)));
    round.time_ms /= u64::from(rounds);
    round
}
