//! Rechecks a cycle: it must be closed, and each edge must follow from its two operations.

use checker_history::{Op, Outcome, RunKind};
use serde_json::Value as Json;

use super::{Confirmed, Listed, Lookup, integers, require};

/// The run kinds that are writes and reads in a model.
struct Accesses {
    write: RunKind,
    read: RunKind,
}

/// Checks a cycle of logs.
pub fn of_logs(raw: &Lookup, finding: &Listed) -> Confirmed {
    let (write, read) = (RunKind::Send, RunKind::Poll);
    check(raw, finding, &Accesses { write, read })
}

/// Checks a cycle of lists.
pub fn of_lists(raw: &Lookup, finding: &Listed) -> Confirmed {
    let (write, read) = (RunKind::Append, RunKind::Read);
    check(raw, finding, &Accesses { write, read })
}

fn check(raw: &Lookup, finding: &Listed, by: &Accesses) -> Confirmed {
    let cycle = finding.details.get("cycle").ok_or("it has no cycle")?;
    let cycle: Vec<i64> = integers(cycle).collect();
    let steps = finding.details.get("steps").and_then(Json::as_array);
    let steps = steps.ok_or("it has no steps")?;
    require(
        cycle.len() == steps.len() + 1 && cycle.len() > 2 && cycle.first() == cycle.last(),
        "its operations make a cycle",
    )?;
    for (pair, step) in cycle.windows(2).zip(steps) {
        let a = raw
            .by_index(pair[0])
            .ok_or("its operations are in the history")?;
        let b = raw
            .by_index(pair[1])
            .ok_or("its operations are in the history")?;
        edge(raw, step, a, b, by)?;
    }
    Ok(())
}

fn edge(raw: &Lookup, step: &Json, a: &Op, b: &Op, by: &Accesses) -> Confirmed {
    let key = step.get("key").and_then(Json::as_str).unwrap_or("");
    let has = |op: &Op, kind: RunKind, field: &str| {
        step.get(field)
            .is_some_and(|value| raw.has(op, kind, key, value))
    };
    match step.get("type").and_then(Json::as_str) {
        Some("ww") => {
            require(
                has(a, by.write, "value"),
                "the first wrote the earlier value",
            )?;
            require(
                has(b, by.write, "value'"),
                "the second wrote the later value",
            )
        }
        Some("wr") => {
            require(has(a, by.write, "value"), "the first wrote what was read")?;
            require(has(b, by.read, "value"), "the second read it")
        }
        Some("rw") => {
            let empty = step.get("value").is_none_or(Json::is_null);
            require(
                empty || has(a, by.read, "value"),
                "the first read the earlier value",
            )?;
            require(
                has(b, by.write, "value'"),
                "the second wrote the later value",
            )
        }
        Some("process") => require(
            a.process == b.process && a.completed.seq < b.completed.seq,
            "one process did one after the other",
        ),
        Some("realtime") => require(
            a.outcome == Outcome::Ok && a.precedes(b),
            "the first was over when the second began",
        ),
        _ => Err("each step has a type"),
    }
}
