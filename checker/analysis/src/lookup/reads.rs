//! Helpers shared by the rechecks of reads at any offset, time or leader epoch.

use checker_history::Op;
use checker_history::random_reads::RandomRead;

use super::{Confirmed, Listed, Lookup, integer, require};

/// The request and the result of an operation, for a recheck.
pub fn raw_read(raw: &Lookup, op: Option<&Op>) -> Result<RandomRead, &'static str> {
    let value = op.and_then(|op| raw.history.detail(op)?.other.get("value"));
    value.and_then(RandomRead::of).ok_or("it names a read")
}

/// The offset, timestamp and leader epoch of a finding's witness, in the fetch that it names.
pub fn raw_record(raw: &Lookup, finding: &Listed) -> Result<(i64, i64, i64), &'static str> {
    let records = raw_read(raw, raw.ops(finding, "ops").pop())?.records;
    let record = records
        .iter()
        .find(|it| Some(it.0) == integer(finding, "offset"));
    record
        .map(|it| (it.0, it.2, it.3))
        .ok_or("a fetch returned that offset")
}

/// Confirms that the finding's message was polled or acknowledged at its offset.
pub fn was_stored(raw: &Lookup, finding: &Listed) -> Confirmed {
    let seen = raw.message(finding)?;
    let mut all = seen.polls.iter().chain(&seen.sends);
    require(
        all.any(|it| it.1 == integer(finding, "offset")),
        "it was polled or acknowledged there",
    )
}

/// Whether a poll, a fetch or a search returned a record at that offset of the finding's key.
pub fn has_returned(raw: &Lookup, op: &Op, finding: &Listed, offset: Option<i64>) -> bool {
    if let Ok(read) = raw_read(raw, Some(op)) {
        return read.offset == offset || read.records.iter().any(|it| Some(it.0) == offset);
    }
    let runs = raw.history.runs(op).iter();
    let runs = runs.filter(|run| Some(run.key) == finding.key);
    let mut records = runs.flat_map(|run| raw.history.records(run));
    records.any(|record| record.offset() == offset)
}
