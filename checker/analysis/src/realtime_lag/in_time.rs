//! The worst lag where time never goes back, in one walk, whoever walks
//! ([`crate::evidence::reach`]).
//!
//! What becomes known after a poll does not make it stale, and the offset after a position became
//! known no sooner than the one after an earlier position. So when it did is looked up only where
//! that earliest moment would make a poll the worst: hardly ever.

use checker_history::{Function, History, KeyId, Op, OpId, Outcome, ProcessId};
use rustc_hash::FxHashMap;

use super::{Known, RealtimeLag};

/// Whether time never goes back from one completion to the next, nor from an invocation to its own.
fn is_in_time(history: &History) -> bool {
    let mut last = i64::MIN;
    let mut closed = history
        .ops()
        .iter()
        .filter(|op| op.outcome != Outcome::Open);
    closed.all(|op| {
        let before = last.max(op.invoked.time);
        last = op.completed.time;
        before <= last
    })
}

/// The worst so far.
#[derive(Default)]
pub(crate) struct WorstInTime {
    known: Vec<Known>,
    positions: FxHashMap<ProcessId, Tracked>,
    worst: Option<RealtimeLag>,
}

impl WorstInTime {
    /// For a history of which that is true.
    pub fn new(history: &History) -> Option<WorstInTime> {
        let mut lag = WorstInTime::default();
        lag.known.resize_with(history.keys().len(), Known::default);
        is_in_time(history).then_some(lag)
    }

    /// What is known so far; operations must come in order.
    pub fn worst(&self) -> Option<RealtimeLag> {
        self.worst
    }

    /// Takes an operation that carries no messages.
    pub fn assigned(&mut self, history: &History, op: &Op) {
        if op.outcome != Outcome::Ok {
            return;
        }
        let tracked = self.positions.entry(op.process).or_default();
        let positions = &mut tracked.positions;
        tracked.earliest = i64::MIN;
        match op.function {
            Function::Subscribe => positions.clear(),
            Function::Assign => {
                let assigned = history.runs(op).iter().map(|run| {
                    let kept = positions.iter().find(|position| position.key == run.key);
                    kept.copied().unwrap_or(Earliest::new(run.key, -1))
                });
                *positions = assigned.collect();
            }
            _ => {}
        }
    }

    /// Takes one that does, and how far it reached. (Of our own dialect: that of
    /// jepsen.tests.kafka says it by another rule.)
    pub fn reached(&mut self, history: &History, (id, op): (OpId, &Op), runs: &[Reach]) {
        let ok = op.outcome == Outcome::Ok;
        if !ok && op.outcome != Outcome::Info {
            return;
        }
        // A poll that returned nothing leaves its process before the beginning.
        let runs = || {
            let lowest = |run: &Reach| if run.sent { 0 } else { -1 };
            let told = runs.iter().filter(|run| !run.sent || run.offset.is_some());
            told.map(move |run| (run.key, run.offset.unwrap_or(-1).max(lowest(run))))
        };
        for (key, offset) in runs().filter(|&(_, offset)| offset >= 0) {
            self.known[key.at()].note(offset, id);
        }
        if !ok || op.function == Function::Send {
            return;
        }
        let tracked = self.positions.entry(op.process).or_default();
        let before = tracked.positions.len();
        advance(&mut tracked.positions, runs());
        let worst = self.worst.map_or(-1, |worst| worst.lag);
        let known_keys = before == tracked.positions.len();
        if known_keys && op.invoked.time.saturating_sub(tracked.earliest).max(0) <= worst {
            return;
        }
        tracked.earliest = i64::MAX;
        for position in &mut tracked.positions {
            let lag = position.worse(history, op, &self.known, self.worst.as_ref());
            self.worst = lag.or(self.worst);
            tracked.earliest = tracked.earliest.min(position.next_since);
        }
    }

    /// Forgets a process that does nothing more.
    pub fn ended(&mut self, process: ProcessId) {
        self.positions.remove(&process);
    }
}

/// What a process reads.
#[derive(Default)]
struct Tracked {
    positions: Vec<Earliest>,
    /// No position's next offset was known before.
    earliest: i64,
}

/// Up to where a process has read a key, and the earliest moment at which the offset after it may
/// have been known to exist.
#[derive(Clone, Copy)]
struct Earliest {
    key: KeyId,
    offset: i64,
    next_since: i64,
    /// It was known then, and not before.
    exact: bool,
}

impl Earliest {
    fn new(key: KeyId, offset: i64) -> Self {
        Self {
            key,
            offset,
            next_since: i64::MIN,
            exact: false,
        }
    }

    /// How stale a poll was at this position, if it was the worst so far.
    fn worse(
        &mut self,
        history: &History,
        op: &Op,
        known: &[Known],
        worst: Option<&RealtimeLag>,
    ) -> Option<RealtimeLag> {
        let time = op.invoked.time;
        let lag = |since: i64| time.saturating_sub(since).max(0);
        let is_worse = |lag: i64| worst.is_none_or(|worst| lag > worst.lag);
        if !is_worse(lag(self.next_since)) {
            return None;
        }
        if !self.exact {
            let since = known[self.key.at()].since(history, self.offset.saturating_add(1));
            self.exact = since.is_some();
            // What is not known yet will not have been known before.
            self.next_since = since.unwrap_or(op.completed.time);
        }
        let lag = lag(self.next_since);
        is_worse(lag).then_some(RealtimeLag {
            key: self.key,
            process: op.process,
            time,
            lag,
        })
    }
}

/// What a poll returned moves its process's positions forward.
fn advance(positions: &mut Vec<Earliest>, offsets: impl Iterator<Item = (KeyId, i64)>) {
    for (key, offset) in offsets {
        match positions.iter_mut().find(|position| position.key == key) {
            Some(position) if position.offset >= offset => {}
            Some(position) => {
                position.offset = offset;
                position.exact = false;
            }
            None => positions.push(Earliest::new(key, offset)),
        }
    }
}

/// The highest offset of one run.
pub(crate) struct Reach {
    /// Of which key.
    pub key: KeyId,
    /// Sent, or polled.
    pub sent: bool,
    /// None where no offset is known, or there is no record.
    pub offset: Option<i64>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::reach;
    use crate::facts::Dialect;
    use crate::realtime_lag::worst;
    use checker_history::read::read_from;
    use checker_simulate::{Plan, generate};

    #[test]
    fn one_walk_finds_the_worst_of_each() {
        for seed in 0..40 {
            let plan = Plan {
                operations: 400,
                seed,
                transactions: f64::from(seed as u32 % 3) / 2.0,
                ..Plan::default()
            };
            let mut text = Vec::new();
            generate(&plan, &mut text).expect("written to memory");
            let history = read_from(&text[..], "a generated history").expect("it is well formed");
            let mut lag = WorstInTime::new(&history);
            assert!(lag.is_some(), "time does not go back");
            reach::walk(&history, &mut lag, |_, _, _| ());
            let each = worst(&history, Dialect::Own);
            assert!(each.is_some_and(|worst| worst.lag > 0), "seed {seed}");
            assert_eq!(lag.and_then(|lag| lag.worst()), each, "seed {seed}");
        }
    }
}
