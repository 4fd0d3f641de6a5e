//! Computes the worst lag during one shared scan ([`crate::evidence::reach`]), for histories with
//! monotonic time.
//!
//! Offsets that become known after a poll do not make it stale, and a higher offset becomes known
//! no earlier than a lower one. So the exact time is looked up only if that lower bound would make
//! a poll the worst, which is rare.

use checker_history::{Function, History, KeyId, Op, OpId, Outcome, ProcessId};
use rustc_hash::FxHashMap;

use super::{Known, RealtimeLag};

/// Whether time never goes back from one completion to the next, nor from an invocation to its own.
fn is_monotonic(history: &History) -> bool {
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

/// Tracks the worst lag so far.
#[derive(Default)]
pub(crate) struct WorstLag {
    known: Vec<Known>,
    positions: FxHashMap<ProcessId, Tracked>,
    worst: Option<RealtimeLag>,
}

impl WorstLag {
    /// Returns `None` unless the history's time is monotonic.
    pub fn new(history: &History) -> Option<WorstLag> {
        let mut lag = WorstLag::default();
        lag.known.resize_with(history.keys().len(), Known::default);
        is_monotonic(history).then_some(lag)
    }

    /// The worst lag so far. Operations must be processed in order.
    pub fn worst(&self) -> Option<RealtimeLag> {
        self.worst
    }

    /// Processes an assign or subscribe.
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

    /// Processes a data operation with the highest offset of each run. This is for the checker's
    /// own dialect; jepsen.tests.kafka uses another rule.
    pub fn reached(&mut self, history: &History, (id, op): (OpId, &Op), runs: &[Reach]) {
        let ok = op.outcome == Outcome::Ok;
        if !ok && op.outcome != Outcome::Info {
            return;
        }
        // An empty poll leaves the position before the start of the log.
        let runs = || {
            let lowest = |run: &Reach| if run.sent { 0 } else { -1 };
            let with_offsets = runs.iter().filter(|run| !run.sent || run.offset.is_some());
            with_offsets.map(move |run| (run.key, run.offset.unwrap_or(-1).max(lowest(run))))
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

    /// Drops the state of a process that has no further operations.
    pub fn ended(&mut self, process: ProcessId) {
        self.positions.remove(&process);
    }
}

/// The positions of one process.
#[derive(Default)]
struct Tracked {
    positions: Vec<Earliest>,
    /// A lower bound on `next_since` over all positions.
    earliest: i64,
}

/// A process's position in a key, and the earliest time at which the next offset may have been
/// known to exist.
#[derive(Clone, Copy)]
struct Earliest {
    key: KeyId,
    offset: i64,
    next_since: i64,
    /// `next_since` is exact, not just a lower bound.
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

    /// The lag of a poll at this position, if it is the worst so far.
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
            // An offset that is still unknown can only become known later.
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

/// Advances a process's positions to the offsets that a poll returned.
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
    /// The key.
    pub key: KeyId,
    /// Whether the run was sent rather than polled.
    pub sent: bool,
    /// `None` if the run is empty or has no known offset.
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
            let mut lag = WorstLag::new(&history);
            assert!(lag.is_some(), "time does not go back");
            reach::walk(&history, &mut lag, |_, _, _| ());
            let each = worst(&history, Dialect::Own);
            assert!(each.is_some_and(|worst| worst.lag > 0), "seed {seed}");
            assert_eq!(lag.and_then(|lag| lag.worst()), each, "seed {seed}");
        }
    }
}
