//! The times in which a broker certainly served no request.

use std::collections::BTreeMap;

use checker_history::{History, Moment};

use super::disturbances::{Disturbances, Effect, Outage};
use super::probes::Probes;

/// A broker may have run for this many ns before its response or the end of its pause was recorded.
const RETURN_NOTICED_WITHIN: i64 = 1_000_000_000;

/// The broker served nothing between two events.
#[derive(Clone, Copy, Debug)]
struct Absence {
    from: u32,
    to: u32,
    is_pause: bool,
}

/// The absences of each broker, in order.
#[derive(Clone, Debug)]
pub(super) struct Absences(BTreeMap<i64, Vec<Absence>>);

impl Absences {
    pub fn of(history: &History, faults: &Disturbances, probes: &Probes) -> Self {
        let mut by_broker: BTreeMap<i64, Vec<Absence>> = BTreeMap::new();
        for fault in faults.iter() {
            let Some(outage) = &fault.outage else {
                continue;
            };
            let is_pause = fault.effect < Effect::Shutdown;
            for &broker in &outage.brokers {
                let from = outage.from.seq;
                let response = probes.first_response(broker, from);
                let to = end_of(history, outage, response, is_pause).max(from);
                let absence = Absence { from, to, is_pause };
                by_broker.entry(broker).or_default().push(absence);
            }
        }
        Self(by_broker)
    }

    /// Whether a broker was absent all the time between two events.
    pub fn cover(&self, broker: i64, from: u32, to: u32) -> bool {
        let mut absences = self.of_broker(broker);
        absences.any(|absence| absence.from < from && to < absence.to)
    }

    /// When a broker's process first ended after the event `after`, if the broker was not back
    /// before the event `until`.
    pub fn end_of_process(&self, broker: i64, after: u32, until: u32) -> Option<u32> {
        let ends = self.of_broker(broker).filter(|absence| !absence.is_pause);
        let ends = ends.filter(|absence| after < absence.from && until <= absence.to);
        ends.map(|absence| absence.from).min()
    }

    fn of_broker(&self, broker: i64) -> impl Iterator<Item = &Absence> {
        self.0.get(&broker).into_iter().flatten()
    }
}

/// `response` is the broker's first response since the outage began.
fn end_of(history: &History, outage: &Outage, response: Option<Moment>, is_pause: bool) -> u32 {
    let shortly_before = |noticed: Moment| {
        if noticed.time < 0 {
            return 0;
        }
        let event = history.first_event_from(noticed.time - RETURN_NOTICED_WITHIN);
        event.min(noticed.seq)
    };
    let healed = outage.until.map_or(u32::MAX, |until| until.seq);
    if let Some(response) = response.filter(|response| response.seq < healed) {
        return shortly_before(response);
    }
    // A paused broker serves the waiting requests at once, but a new process has to start first.
    outage
        .until
        .filter(|_| is_pause)
        .map_or(healed, shortly_before)
}
