//! Realtime lag: how stale each poll provably was. This is a metric, not an anomaly.
//!
//! A consumer's position in a key is the highest offset that its ok polls and transactions have
//! polled or sent since it got the key. If another operation had already shown a higher offset when
//! a poll began, and the poll still did not get there, the time in between is the poll's lag.

mod monotonic;
mod positions;

use checker_history::{
    Function, History, KeyId, Op, OpId, Outcome, ProcessId, Record, Run, RunKind,
};
use rustc_hash::FxHashMap;

use crate::facts::Dialect;
use positions::{BEFORE_THE_LOG, Position, Positions};

pub(super) use monotonic::{Reach, WorstLag};

/// How stale one poll was on one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RealtimeLag {
    /// The key.
    pub key: KeyId,
    /// The process that polled.
    pub process: ProcessId,
    /// When the poll was invoked, in ns.
    pub time: i64,
    /// A lower bound on its staleness, in ns.
    pub lag: i64,
}

/// Steps in a chunk of [`Known`].
const CHUNK: usize = 1 << 12;

/// The operations that first proved each offset of a key to exist, as ascending steps. They are
/// stored in chunks, because there are as many as operations and a growing vector is copied.
#[derive(Default)]
struct Known(Vec<Chunk>);

struct Chunk {
    /// The first offset, from which the others are counted.
    base: i64,
    steps: Vec<(u32, OpId)>,
}

impl Chunk {
    fn distance(&self, offset: i64) -> Option<u32> {
        offset.checked_sub(self.base)?.try_into().ok()
    }

    fn highest(&self) -> i64 {
        let last = self.steps.last();
        self.base + last.map_or(0, |&(distance, _)| i64::from(distance))
    }
}

impl Known {
    fn note(&mut self, offset: i64, by: OpId) {
        let last = self.0.last_mut();
        if let Some(chunk) = last {
            if offset <= chunk.highest() {
                return;
            }
            let distance = chunk.distance(offset);
            if let Some(distance) = distance.filter(|_| chunk.steps.len() < CHUNK) {
                chunk.steps.push((distance, by));
                return;
            }
        }
        self.0.push(Chunk {
            base: offset,
            steps: vec![(0, by)],
        });
    }

    /// When this offset, or a higher one, was first known to exist, in ns.
    fn since(&self, history: &History, offset: i64) -> Option<i64> {
        let behind = |chunk: &Chunk| chunk.highest() < offset;
        let chunk = self.0.get(self.0.partition_point(behind))?;
        let known = |&(distance, _): &(u32, OpId)| chunk.base + i64::from(distance) < offset;
        let (_, by) = chunk.steps.get(chunk.steps.partition_point(known))?;
        Some(history.op(*by).completed.time)
    }
}

/// The worst lag, or the first if several are equal; `None` if no ok poll tracked any key.
pub fn worst(history: &History, dialect: Dialect) -> Option<RealtimeLag> {
    let mut worst: Option<RealtimeLag> = None;
    each(history, dialect, |poll| {
        if worst.is_none_or(|worst| poll.lag > worst.lag) {
            worst = Some(poll);
        }
    });
    worst
}

/// Visits the lag of each ok poll and transaction, in order, on each key that its process follows.
pub fn each(history: &History, dialect: Dialect, mut visit: impl FnMut(RealtimeLag)) {
    // Time may go backwards, so even a later operation can prove that a poll was stale.
    let known = known_offsets(history, dialect);
    let last_ops = history.last_ops();
    let mut consumers: FxHashMap<ProcessId, Positions> = FxHashMap::default();
    for (id, op) in history.iter() {
        let process = op.process;
        match (op.outcome, op.function) {
            (Outcome::Ok, Function::Subscribe) => {
                consumers.remove(&process);
            }
            (Outcome::Ok, Function::Assign) => {
                let keys = history.runs(op).iter().map(|run| run.key);
                consumers.entry(process).or_default().assign(keys);
            }
            (Outcome::Ok, Function::Poll | Function::Txn) => {
                let positions = consumers.entry(process).or_default();
                for position in attested(history, dialect, op) {
                    positions.advance(position);
                }
                let time = op.invoked.time;
                let overtaken = |position: Position| {
                    known[position.key.at()].since(history, position.offset.saturating_add(1))
                };
                for (key, since) in positions.stale_since(overtaken) {
                    let lag = since.map_or(0, |since| time.saturating_sub(since).max(0));
                    visit(RealtimeLag {
                        key,
                        process,
                        time,
                        lag,
                    });
                }
            }
            _ => {}
        }
        if last_ops[process.at()] == id {
            consumers.remove(&process);
        }
    }
}

/// By key: the operations that first showed its offsets.
fn known_offsets(history: &History, dialect: Dialect) -> Vec<Known> {
    let mut known: Vec<Known> = history.keys().iter().map(|_| Known::default()).collect();
    let counts =
        |op: &Op| op.function.is_data() && matches!(op.outcome, Outcome::Ok | Outcome::Info);
    for (id, op) in history.iter().filter(|(_, op)| counts(op)) {
        for position in attested(history, dialect, op).filter(|position| position.offset >= 0) {
            known[position.key.at()].note(position.offset, id);
        }
    }
    known
}

/// The highest offset that each run of an operation shows. In the Jepsen dialect, only the sends
/// after the last one without an offset count.
fn attested(history: &History, dialect: Dialect, op: &Op) -> impl Iterator<Item = Position> {
    let runs = history.runs(op);
    let lacks_offset = |record: &Record| record.offset().is_none();
    let has_gap =
        |run: &Run| run.kind == RunKind::Send && history.records(run).iter().any(lacks_offset);
    let last_gap = match dialect {
        Dialect::Jepsen => runs.iter().rposition(has_gap),
        Dialect::Own => None,
    };
    let highest = |records: &[Record]| records.iter().filter_map(|record| record.offset()).max();
    runs.iter().enumerate().filter_map(move |(at, run)| {
        let records = history.records(run);
        let offset = match run.kind {
            RunKind::Poll => highest(records).unwrap_or(BEFORE_THE_LOG),
            RunKind::Send => {
                let counted = match last_gap {
                    Some(gap) if at < gap => return None,
                    Some(gap) if at == gap => records.rsplit(lacks_offset).next()?,
                    _ => records,
                };
                highest(counted)?.max(0)
            }
            RunKind::Assign | RunKind::Append | RunKind::Read | RunKind::ReadUnknown => {
                return None;
            }
        };
        Some(Position {
            key: run.key,
            offset,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use checker_history::script::script;

    #[test]
    fn a_poll_that_misses_what_was_there_is_late() {
        let history = script(
            r#"
            {"time":10,"process":0,"type":"ok","f":"send","value":[["send","x",[0,1]]]}
            {"time":20,"process":0,"type":"ok","f":"send","value":[["send","x",[1,2]]]}
            {"time":50,"process":1,"type":"invoke","f":"poll","value":[["poll"]]}
            {"time":60,"process":1,"type":"ok","f":"poll","value":[["poll",{"x":[[0,1]]}]]}
        "#,
        );
        let worst = worst(&history, Dialect::Own).expect("a poll");
        assert_eq!((worst.time, worst.lag), (50, 30));
    }

    #[test]
    fn an_offset_known_only_later_is_no_lag() {
        let history = script(
            r#"
            {"time":50,"process":1,"type":"invoke","f":"poll","value":[["poll"]]}
            {"time":60,"process":1,"type":"ok","f":"poll","value":[["poll",{"x":[[0,1]]}]]}
            {"time":70,"process":0,"type":"ok","f":"send","value":[["send","x",[1,2]]]}
        "#,
        );
        let worst = worst(&history, Dialect::Own).expect("a poll");
        assert_eq!(worst.lag, 0);
    }
}
