//! Changes the load of a plan. A race needs a request at the moment of a fault, and so busy
//! clients. Any other failure comes sooner with little data to send, to read and to check.

use harness_options::flags::{BATCH, PROCESSORS, PRODUCERS, RATE, SIZE, TRICKLES};

use crate::Plan;

/// Each has at most one transaction open, and may wait for long during a fault.
const BUSY_PRODUCERS: u32 = 16;
const BUSY_PROCESSORS: u32 = 6;
/// Three brokers on two cores still keep up with so many transactions.
const BATCHES_PER_SECOND: f64 = 60.0;
/// Faults meet requests, however few bytes those have.
const LARGEST_BATCH: u32 = 4;
const LARGEST_MESSAGE: usize = 4_000;
const LIGHT_RATE: f64 = 50.0;
const LIGHT_MESSAGE: usize = 200;

/// The plan with a light load of small batches, without trickles, and with small messages.
pub(super) fn lighter(plan: &Plan) -> Vec<Plan> {
    let mut candidates = Vec::new();
    let old = &plan.settings;
    // A rate of 0 is as fast as possible.
    let rate = old
        .get(&RATE)
        .filter(|rate| *rate > 0.0)
        .unwrap_or(f64::MAX);
    if rate.max(old.get(&BATCH).into()) > 4.0 * LIGHT_RATE {
        let mut slower = plan.clone();
        slower.settings.set(&RATE, rate.min(LIGHT_RATE));
        let batch = old.get(&BATCH).min(LARGEST_BATCH);
        slower.settings.set(&BATCH, batch);
        candidates.push(slower);
    }
    if old.get(&TRICKLES) > 0 {
        let mut without_trickles = plan.clone();
        without_trickles.settings.set(&TRICKLES, 0);
        candidates.push(without_trickles);
    }
    let sizes = old.get(&SIZE);
    if *sizes.end() > LARGEST_MESSAGE {
        let mut smaller = plan.clone();
        let smallest = LIGHT_MESSAGE.min(*sizes.start());
        smaller.settings.set(&SIZE, smallest..=LIGHT_MESSAGE);
        candidates.push(smaller);
    }
    candidates
}

/// The plan with more of the clients that it has, which send more and smaller batches.
pub(super) fn busier(plan: &Plan) -> Plan {
    let old = &plan.settings;
    let mut busy = plan.clone();
    let new = &mut busy.settings;

    new.set(&PRODUCERS, old.get(&PRODUCERS).max(BUSY_PRODUCERS));
    if old.get(&PROCESSORS) > 0 {
        new.set(&PROCESSORS, old.get(&PROCESSORS).max(BUSY_PROCESSORS));
    }

    let old_rate = old.get(&RATE);
    // A rate of 0 is as fast as possible.
    if old_rate == Some(0.0) {
        return busy;
    }
    let old_batches_per_second = old_rate.unwrap_or(0.0) / f64::from(old.get(&BATCH));
    let batches_per_second = old_batches_per_second.max(BATCHES_PER_SECOND);
    let batch = old.get(&BATCH).min(LARGEST_BATCH);
    new.set(&BATCH, batch);
    new.set(&RATE, (f64::from(batch) * batches_per_second).round());

    let sizes = old.get(&SIZE);
    let smallest = LARGEST_MESSAGE.min(*sizes.start());
    new.set(&SIZE, smallest..=LARGEST_MESSAGE.min(*sizes.end()));
    busy
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_large_batches_become_many_small_ones() {
        let mut plan = Plan::default();
        plan.settings.set(&BATCH, 5_000);
        plan.settings.set(&RATE, 5_000.0);
        plan.settings.set(&SIZE, 100..=150_000);
        let busy = busier(&plan).settings;
        assert_eq!((busy.get(&BATCH), busy.get(&RATE)), (4, Some(240.0)));
        assert_eq!((busy.get(&PRODUCERS), busy.get(&SIZE)), (16, 100..=4_000));
        assert!(!busy.is_given(&PROCESSORS));
    }

    #[test]
    fn clients_that_are_busier_already_stay_as_they_are() {
        for rate in [0.0, 400.0] {
            let mut plan = Plan::default();
            plan.settings.set(&PRODUCERS, 24);
            plan.settings.set(&PROCESSORS, 8);
            plan.settings.set(&BATCH, 4);
            plan.settings.set(&RATE, rate);
            plan.settings.set(&SIZE, 100..=200);
            let mut before = plan.settings.words();
            let mut after = busier(&plan).settings.words();
            before.sort();
            after.sort();
            assert_eq!(after, before);
        }
    }
}
