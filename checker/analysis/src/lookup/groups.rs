//! Looks up the group offsets of an operation, for rechecks.

use checker_history::{Op, RunKind};

use super::{Listed, Lookup, text};

/// The offsets that an operation committed or fetched for the finding's key and group. `None` is a
/// response without a committed offset.
pub fn offsets_of(raw: &Lookup, op: &Op, finding: &Listed) -> Vec<Option<i64>> {
    let group = text(finding, "group");
    let mut all = Vec::new();
    let entries = raw.history.group_offsets.iter();
    for entry in entries.filter(|entry| entry.group == group) {
        if raw.history.op(entry.op).index != op.index {
            continue;
        }
        let of_key = entry.offsets.iter();
        let of_key = of_key.filter(|(key, _)| Some(*key) == finding.key);
        all.extend(of_key.map(|&(_, offset)| offset));
        all.extend(entry.offsets.is_empty().then_some(None));
    }
    let sent = raw.history.detail(op).map(|detail| &detail.sent_offsets);
    let sent = sent.into_iter().flatten().filter(|(of, _)| of == group);
    let sent = sent.flat_map(|(_, offsets)| offsets);
    let of_key = sent.filter(|(key, _)| Some(*key) == finding.key);
    all.extend(of_key.map(|&(_, offset)| Some(offset)));
    all
}

/// The first offset that an operation polled from the finding's key.
pub fn began_at(raw: &Lookup, op: &Op, finding: &Listed) -> Option<i64> {
    let runs = raw.history.runs(op).iter();
    let polled = runs.filter(|run| run.kind == RunKind::Poll && Some(run.key) == finding.key);
    let mut records = polled.flat_map(|run| raw.history.records(run));
    records.next()?.offset()
}
