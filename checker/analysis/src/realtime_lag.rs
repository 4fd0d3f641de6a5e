//! Realtime lag: how stale each poll provably was. This is a metric, not an anomaly.
//!
//! For each ok poll or transaction and each key that its process tracks, the lag is the invocation
//! time minus the time at which the offset after the process's position was first known to exist,
//! or 0 if it was not. It is a lower bound, because the read may have happened at any time after
//! the invocation. An assign keeps the positions of retained keys and sets the others to before the
//! start; a subscribe clears all positions.

mod monotonic;

use checker_history::{Function, History, KeyId, Op, OpId, Outcome, ProcessId, Record, RunKind};
use rustc_hash::FxHashMap;

use crate::facts::Dialect;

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
#[must_use]
pub fn worst(history: &History, dialect: Dialect) -> Option<RealtimeLag> {
    let mut worst: Option<RealtimeLag> = None;
    each(history, dialect, |poll| {
        if worst.is_none_or(|worst| poll.lag > worst.lag) {
            worst = Some(poll);
        }
    });
    worst
}

/// Calls `visit` for each ok poll or transaction and each key that its process tracked then.
pub fn each(history: &History, dialect: Dialect, mut visit: impl FnMut(RealtimeLag)) {
    let mut known: Vec<Known> = Vec::new();
    known.resize_with(history.keys().len(), Known::default);
    let mut offsets = Vec::new();
    for (id, op) in history.iter().filter(|(_, op)| op.function.is_data()) {
        if matches!(op.outcome, Outcome::Ok | Outcome::Info) {
            highest_offsets(history, dialect, op, &mut offsets);
            for &(key, offset) in offsets.iter().filter(|&&(_, offset)| offset >= 0) {
                known[key.at()].note(offset, id);
            }
        }
    }
    let mut positions: FxHashMap<ProcessId, Vec<Position>> = FxHashMap::default();
    let last = history.last_ops();
    for (id, op) in history.iter() {
        match op.function {
            _ if op.outcome != Outcome::Ok => {}
            Function::Assign => {
                let positions = positions.entry(op.process).or_default();
                assign(history, op, &known, positions);
            }
            Function::Subscribe => positions.entry(op.process).or_default().clear(),
            Function::Poll | Function::Txn => {
                highest_offsets(history, dialect, op, &mut offsets);
                let positions = positions.entry(op.process).or_default();
                for (key, offset) in offsets.drain(..) {
                    match positions.iter_mut().find(|position| position.key == key) {
                        Some(position) if position.offset >= offset => {}
                        Some(position) => *position = Position::new(history, key, offset, &known),
                        None => positions.push(Position::new(history, key, offset, &known)),
                    }
                }
                let time = op.invoked.time;
                for position in positions.iter() {
                    visit(RealtimeLag {
                        key: position.key,
                        process: op.process,
                        time,
                        lag: time.saturating_sub(position.next_since).max(0),
                    });
                }
            }
            _ => {}
        }
        if last[op.process.at()] == id {
            positions.remove(&op.process);
        }
    }
}

/// A process's position in a key. Many keys are tracked for each one that a poll returns, so the
/// next offset is looked up when the position changes, not at every poll.
struct Position {
    key: KeyId,
    offset: i64,
    /// When the offset after it was first known to exist; `i64::MAX` where it never was.
    next_since: i64,
}

impl Position {
    fn new(history: &History, key: KeyId, offset: i64, known: &[Known]) -> Self {
        let since = known[key.at()].since(history, offset.saturating_add(1));
        Self {
            key,
            offset,
            next_since: since.unwrap_or(i64::MAX),
        }
    }
}

fn assign(history: &History, op: &Op, known: &[Known], positions: &mut Vec<Position>) {
    let offset_of = |key: KeyId| {
        let kept = positions.iter().find(|position| position.key == key);
        kept.map_or(-1, |position| position.offset)
    };
    let runs = history.runs(op).iter();
    let assigned = runs.map(|run| Position::new(history, run.key, offset_of(run.key), known));
    *positions = assigned.collect();
}

fn raise(positions: &mut Vec<(KeyId, i64)>, key: KeyId, offset: i64) {
    match positions.iter_mut().find(|(known, _)| *known == key) {
        Some((_, position)) => *position = offset.max(*position),
        None => positions.push((key, offset)),
    }
}

/// The highest offset of each key that an operation sent (at least 0) or polled (at least -1).
fn highest_offsets(history: &History, dialect: Dialect, op: &Op, offsets: &mut Vec<(KeyId, i64)>) {
    offsets.clear();
    for run in history.runs(op) {
        // `NO_OFFSET` is lower than every other offset.
        let records = history.records(run).iter();
        let highest = records.map(|record| record.offset).max();
        let known = highest.filter(|&offset| offset != Record::NO_OFFSET);
        let highest = match (run.kind, known) {
            (RunKind::Poll, known) => known.unwrap_or(-1).max(-1),
            (RunKind::Send, Some(offset)) if dialect == Dialect::Own => offset.max(0),
            _ => continue,
        };
        raise(offsets, run.key, highest);
    }
    if dialect == Dialect::Jepsen {
        for (key, offset) in sent_since_unknown(history, op) {
            raise(offsets, key, offset);
        }
    }
}

/// jepsen.tests.kafka forgets what an operation sent before a message whose offset is not known.
fn sent_since_unknown(history: &History, op: &Op) -> Vec<(KeyId, i64)> {
    let mut sent = Vec::new();
    let runs = history.runs(op).iter();
    for run in runs.filter(|run| run.kind == RunKind::Send) {
        for record in history.records(run) {
            match record.offset() {
                Some(offset) => raise(&mut sent, run.key, offset.max(0)),
                None => sent.clear(),
            }
        }
    }
    sent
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
