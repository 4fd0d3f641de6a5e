//! How far into its log each run of records reaches: one walk through the history for all that ask.
//!
//! Three analyses want the highest offset of every run: what was acknowledged and what was
//! delivered before a broker was asked for its watermark ([`crate::stale_watermark`],
//! [`crate::visible_above_watermark`]), and what was known to exist when a consumer polled
//! ([`crate::realtime_lag`]). Records are most of a history, so they are walked over once.

use checker_history::{Function, History, KeyId, Op, OpId, Outcome, Record, RunKind};

use crate::facts::{Dialect, Facts};
use crate::findings::Findings;
use crate::named_ends::NamedEnds;
use crate::realtime_lag::{self, RealtimeLag, WorstInTime};
use crate::watermarks::{Frontiers, Watermarks};
use crate::{stale_watermark, visible_above_watermark};

/// The highest offset of one run.
pub(super) struct Reach {
    /// Of which key.
    pub key: KeyId,
    /// Sent, or polled.
    pub sent: bool,
    /// None where no offset is known, or there is no record.
    pub offset: Option<i64>,
}

/// Finds watermarks that are too low, and says how far behind a consumer was at worst.
pub(super) fn find(
    facts: &Facts,
    (watermarks, ends): (&Watermarks, &NamedEnds),
    findings: &mut Findings,
) -> Option<RealtimeLag> {
    let history = facts.history;
    if facts.dialect == Dialect::Jepsen {
        return realtime_lag::worst(history, facts.dialect);
    }
    let mut lag = WorstInTime::new(history);
    let mut acknowledged = Frontiers::new(watermarks);
    let mut delivered = Frontiers::new(watermarks);
    let asked = !history.samples.is_empty();
    walk(history, &mut lag, |id, op, runs| {
        if asked && op.outcome != Outcome::Open {
            stale_watermark::note(&mut acknowledged, id, op, runs);
            visible_above_watermark::note(&mut delivered, id, op, runs);
        }
    });
    stale_watermark::find(facts, watermarks, &acknowledged, findings);
    visible_above_watermark::find(facts, (watermarks, ends), &delivered, findings);
    match lag {
        Some(lag) => lag.worst(),
        None => realtime_lag::worst(history, facts.dialect),
    }
}

/// Calls `visit` for each operation that carries messages, in order.
pub(super) fn walk(
    history: &History,
    lag: &mut Option<WorstInTime>,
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
                    // The offset that stands for "not known" is the lowest of all.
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
