//! Shortens the waits of a plan: before, between, during and after its faults.

use std::collections::BTreeMap;

use harness_base::flag::Registry;

use super::candidates::without_prolonging_settings;
use crate::Plan;

/// Clients need about this long to meet a fault, or to get over one.
pub(super) const SHORTEST_MS: u64 = 400;
/// The least `--time`.
const SHORTEST_PLAN_MS: u64 = 1_000;

fn least(wait_ms: u64) -> u64 {
    wait_ms.min(SHORTEST_MS)
}

fn half(wait_ms: u64) -> u64 {
    match wait_ms > 3 * SHORTEST_MS {
        true => wait_ms / 2,
        false => least(wait_ms),
    }
}

/// The plan with every wait as short as possible, and with every wait halved.
pub(super) fn all_shorter(plan: &Plan, flags: Registry) -> Vec<Plan> {
    let shorter = [least, half].map(|shorten| retimed(plan, &mut |wait_ms| shorten(wait_ms)));
    changed(plan, shorter.into(), flags)
}

/// The same for one wait at a time, the longest first.
pub(super) fn each_shorter(plan: &Plan, flags: Registry) -> Vec<Plan> {
    let mut waits = Vec::new();
    retimed(plan, &mut |wait_ms| {
        waits.push((wait_ms, waits.len()));
        wait_ms
    });
    waits.retain(|(wait_ms, _)| *wait_ms > 2 * SHORTEST_MS);
    waits.sort_unstable_by(|one, other| other.cmp(one));

    let mut shorter = Vec::new();
    for (_, chosen) in waits {
        for shorten in [least, half] {
            let mut positions = 0..;
            let mut edit = |wait_ms| match positions.next() == Some(chosen) {
                true => shorten(wait_ms),
                false => wait_ms,
            };
            shorter.push(retimed(plan, &mut edit));
        }
    }
    changed(plan, shorter, flags)
}

fn changed(plan: &Plan, mut shorter: Vec<Plan>, flags: Registry) -> Vec<Plan> {
    shorter.retain(|other| other != plan);
    let brief = |other| without_prolonging_settings(other, flags);
    shorter.iter().map(brief).collect()
}

/// Passes each wait to `edit`, which returns its new length. The faults keep their order.
fn retimed(plan: &Plan, edit: &mut dyn FnMut(u64) -> u64) -> Plan {
    let is_chained = |id| plan.timing(id).is_some();
    let mut moments = BTreeMap::from([(0, 0), (plan.time_ms, 0)]);
    for fault in &plan.faults {
        moments.insert(fault.at_ms, 0);
        if !is_chained(fault.id) {
            moments.insert(fault.at_ms + fault.for_ms, 0);
        }
    }
    let mut previous_ms = 0;
    let mut elapsed_ms = 0;
    for (old_ms, new_ms) in &mut moments {
        elapsed_ms += edit(old_ms - previous_ms);
        previous_ms = *old_ms;
        *new_ms = elapsed_ms;
    }

    let mut retimed = plan.clone();
    retimed.time_ms = moments[&plan.time_ms].max(SHORTEST_PLAN_MS);
    for fault in &mut retimed.faults {
        let start_ms = moments[&fault.at_ms];
        fault.for_ms = match is_chained(fault.id) {
            true => edit(fault.for_ms),
            false => moments[&(fault.at_ms + fault.for_ms)] - start_ms,
        };
        fault.at_ms = start_ms;
    }
    for timing in retimed
        .chains
        .iter_mut()
        .flat_map(|chain| &mut chain.faults)
    {
        timing.wait_ms = edit(timing.wait_ms);
    }
    retimed
}
