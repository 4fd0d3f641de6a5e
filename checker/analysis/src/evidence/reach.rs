//! Computes the highest offset of each run of records, in one scan of the history.
//!
//! Three analyses need it: `stale-watermark` and `visible-above-watermark`, for what was
//! acknowledged and delivered before a ListOffsets request, and [`crate::realtime_lag`], for what
//! was known to exist when a consumer polled. Records make up most of a history, so they are
//! scanned only once.

use checker_history::{Function, History, Op, OpId, Outcome, Record, RunKind};

use crate::facts::{Dialect, Facts};
use crate::realtime_lag::{self, Reach, RealtimeLag, WorstLag};
use crate::timeline::watermarks::{Frontiers, Watermarks};

/// Calls `visit` for each operation that carries messages, in order.
pub(crate) fn walk(
    history: &History,
    lag: &mut Option<WorstLag>,
    mut visit: impl FnMut(OpId, &Op, &[Reach]),
) {
    let last = history.last_ops();
    let mut reached = Vec::new();
    for (id, op) in history.iter() {
        if op.function.is_data() {
            reached.clear();
            for run in history.runs(op) {
                let sent = run.kind == RunKind::Send;
                if sent || run.kind == RunKind::Poll {
                    // `NO_OFFSET` is lower than every other offset.
                    let offsets = history.records(run).iter().map(|record| record.offset);
                    reached.push(Reach {
                        key: run.key,
                        sent,
                        offset: offsets.max().filter(|&offset| offset != Record::NO_OFFSET),
                    });
                }
            }
            visit(id, op, &reached);
        }
        if let Some(lag) = lag {
            match op.function {
                Function::Assign | Function::Subscribe => lag.assigned(history, op),
                _ if op.function.is_data() => lag.reached(history, (id, op), &reached),
                _ => {}
            }
            if last[op.process.at()] == id {
                lag.ended(op.process);
            }
        }
    }
}

/// The highest offsets known at the time of each ListOffsets request.
pub(crate) struct Reached {
    /// Acknowledged to producers.
    pub acknowledged: Frontiers,
    /// Delivered to consumers.
    pub delivered: Frontiers,
}

/// Scans the history. Also returns the worst realtime lag.
pub(crate) fn collect(facts: &Facts, watermarks: &Watermarks) -> (Reached, Option<RealtimeLag>) {
    let history = facts.history;
    let mut reached = Reached {
        acknowledged: Frontiers::new(watermarks),
        delivered: Frontiers::new(watermarks),
    };
    let mut lag = None;
    if facts.dialect == Dialect::Own {
        lag = WorstLag::new(history);
        let asked = !history.samples.is_empty();
        walk(history, &mut lag, |id, op, runs| {
            if asked && op.outcome != Outcome::Open {
                reached.note(id, op, runs);
            }
        });
    }
    match lag {
        Some(lag) => (reached, lag.worst()),
        None => (reached, realtime_lag::worst(history, facts.dialect)),
    }
}

impl Reached {
    fn note(&mut self, id: OpId, op: &Op, runs: &[Reach]) {
        // A message with an offset was acknowledged, whatever happened to the rest of its batch. A
        // transactional message is acknowledged only with its whole transaction.
        let alone = op.function == Function::Send && !op.transactional;
        let acknowledged = alone || op.function != Function::Poll && op.outcome == Outcome::Ok;
        for run in runs {
            let known = match run.sent {
                true if acknowledged => &mut self.acknowledged,
                true => continue,
                false => &mut self.delivered,
            };
            if let Some(offset) = run.offset {
                known.advance(run.key, op.completed.seq, offset, id);
            }
        }
    }
}
