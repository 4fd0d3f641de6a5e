//! Helpers shared by the rechecks of log anomalies.

use checker_history::{Op, OpId, Outcome, RunKind, Sample, TopicState};
use serde_json::Value as Json;

use super::reads::has_returned;
use super::{Confirmed, Listed, Lookup, Seen, integer, require, text};
use crate::evidence::topics::SETTLED;

/// An operation's ListOffsets samples for the finding's key.
pub fn samples<'r>(
    raw: &'r Lookup,
    op: &'r Op,
    finding: &Listed,
) -> impl Iterator<Item = &'r Sample> {
    let (key, index) = (finding.key, op.index);
    let samples = raw.history.samples.iter();
    samples
        .filter(move |sample| raw.history.op(sample.op).index == index && Some(sample.key) == key)
}

/// Whether a message was sent to that offset, or polled there.
pub fn seen_at(seen: &Seen, offset: i64) -> bool {
    let mut all = seen.sends.iter().chain(&seen.polls);
    all.any(|&(_, at)| at == Some(offset))
}

/// Whether an operation is one of these sends or polls.
pub fn among(raw: &Lookup, op: Option<&Op>, all: &[(OpId, Option<i64>)]) -> bool {
    op.is_some_and(|op| {
        all.iter()
            .any(|&(id, _)| raw.history.op(id).index == op.index)
    })
}

/// Confirms that one process stepped from one record to the next by a `wrong` distance.
pub fn jump_holds(
    raw: &Lookup,
    finding: &Listed,
    run: RunKind,
    wrong: fn(i64) -> bool,
) -> Confirmed {
    let delta = integer(finding, "delta").ok_or("it has a delta")?;
    require(wrong(delta), "its delta is of its type")?;
    let (from, to) = match finding.details.get("ops") {
        Some(_) => match raw.ops(finding, "ops")[..] {
            [from, to] => (from, to),
            _ => return Err("it names two operations"),
        },
        None => {
            let op = raw.op(finding, "op").ok_or("it names an operation")?;
            (op, op)
        }
    };
    require(from.process == to.process, "they are of one process")?;
    require(
        from.completed.seq <= to.completed.seq,
        "one came after the other",
    )?;
    let values = finding.details.get("values").and_then(Json::as_array);
    let Some([first, second]) = values.map(Vec::as_slice) else {
        return require(
            raw.touches(to, run, finding.key),
            "the later one is about the key",
        );
    };
    let key = text(finding, "key");
    require(
        raw.has(from, run, key, first),
        "the earlier one has the earlier value",
    )?;
    require(
        raw.has(to, run, key, second),
        "the later one has the later value",
    )
}

/// Confirms that the operation in field `by` knew an offset that a later high watermark does not
/// cover.
pub fn uncovered_holds(raw: &Lookup, finding: &Listed, by: &str, run: RunKind) -> Confirmed {
    let known = raw.op(finding, by).ok_or("somebody knew the offset")?;
    let queried = raw.op(finding, "op").ok_or("ListOffsets was sent")?;
    require(
        known.precedes(queried),
        "it was known before ListOffsets was sent",
    )?;
    let (offset, watermark) = (
        integer(finding, "offset"),
        integer(finding, "high-watermark"),
    );
    let stable = integer(finding, "lso");
    require(
        stable.or(watermark) <= offset && offset.is_some(),
        "the watermark does not cover it",
    )?;
    let runs = raw
        .history
        .runs(known)
        .iter()
        .filter(|r| r.kind == run && Some(r.key) == finding.key);
    let mut records = runs.flat_map(|run| raw.history.records(run));
    let was_read = !known.function.is_data() && has_returned(raw, known, finding, offset);
    require(
        was_read || records.any(|record| record.offset() == offset),
        "the operation has that offset",
    )?;
    let reports = samples(raw, queried, finding).any(|sample| {
        sample.high_watermark == watermark && (stable.is_none() || sample.last_stable == stable)
    });
    require(reports, "the response says so")
}

/// Confirms that the value that `select` returns decreased between two responses. If the finding
/// names one broker, both must come from it.
pub fn regression_holds(
    raw: &Lookup,
    finding: &Listed,
    [from, to]: [fn(&Sample) -> Option<i64>; 2],
) -> Confirmed {
    let [earlier, later] = raw.pair(finding, "it names two responses")?;
    require(
        earlier.precedes(later),
        "the first arrived before the second was requested",
    )?;
    require(
        integer(finding, "from") > integer(finding, "to"),
        "the second is lower",
    )?;
    let queried = integer(finding, "asked");
    let reports = |op: &Op, field: &str, select: fn(&Sample) -> Option<i64>| {
        let value = integer(finding, field);
        samples(raw, op, finding)
            .any(|sample| select(sample) == value && (queried.is_none() || sample.asked == queried))
    };
    require(
        reports(earlier, "from", from) && reports(later, "to", to),
        "the response says so",
    )
}

/// Confirms that a topic change was acknowledged, and that one broker contradicted it twice, far
/// enough apart.
pub fn contradiction_holds(
    raw: &Lookup,
    finding: &Listed,
    contradicts: impl Fn(&TopicState, &TopicState) -> bool,
) -> Confirmed {
    let [change, first, last] = raw.ops(finding, "ops")[..] else {
        return Err("it names three operations");
    };
    let state = |op: &Op| {
        let state = raw
            .history
            .topic_state(op)
            .filter(|state| state.topic == text(finding, "topic"));
        state
            .filter(|_| op.outcome == Outcome::Ok)
            .ok_or("each ended ok, about that topic")
    };
    let wanted = state(change)?;
    for reported in [state(first)?, state(last)?] {
        require(
            reported.asked == integer(finding, "asked"),
            "that broker responded",
        )?;
        require(
            contradicts(wanted, reported),
            "the responses contradict the change",
        )?;
    }
    let apart = last.invoked.time.saturating_sub(first.completed.time);
    require(
        change.precedes(first) && apart >= SETTLED,
        "the broker had time to hear of it",
    )
}
