//! Reorders events that are out of real-time order in the file, for example in concatenated
//! per-client logs.
//!
//! File order should be real-time order, so a `time` or `index` that goes back reveals a problem.
//! The events are then sorted by those fields, unless the result is less plausible, as with two
//! runs in one file. Clocks are read just before an event is written, so times that go back by less
//! than a millisecond are normal, unless the file order is impossible.

use std::io::{self, Cursor, Read};
use std::path::Path;

use checker_base::CheckError;
use rustc_hash::FxHashMap;

use super::scan::Scanner;
use super::{Format, Source, edn_file_to_jsonl, event, joined, read_from, unreadable};
use crate::batch::{Batch, CLOCK_JITTER, Head};
use crate::{History, KeyId, Op, Process, ProcessId, RunKind, Value};

/// The maximum size of a history that is reordered, since all its events must be in memory at once.
const BYTES_MAX: u64 = 2 << 30;

/// Rereads the history in order of its times or indices, if that is more plausible than file order.
pub(super) fn reorder(history: History, file: &Path) -> Result<History, CheckError> {
    let is_coarse = has_coarse_times(&history);
    if !is_coarse && !is_suspect(&history) {
        return Ok(history);
    }
    let name = file.display().to_string();
    let text = events_of(file, &name)?;
    if text.len() as u64 > BYTES_MAX {
        return Ok(remark(
            history,
            "The events are not in time order, and there are too many to sort here: sort them by \
             `time`.",
        ));
    }
    let jitter = if is_coarse { 1 } else { CLOCK_JITTER };
    let Some(sorted) = sorted(&text, jitter) else {
        return Ok(history);
    };
    let mut again = read_from(Cursor::new(sorted), &name)?;
    let (before, after) = (flaws(&history), flaws(&again));
    if after > before || (after == before && (history.indexed || is_coarse)) {
        return Ok(history);
    }
    again.remarks = history.remarks;
    Ok(remark(
        again,
        "The events in the file are not in time order, so they were sorted by time.",
    ))
}

/// Like [`reorder`], for input that cannot be reread: rejects a history that is impossible in its
/// given order.
pub(super) fn require_order(history: History, name: &str) -> Result<History, CheckError> {
    if !is_suspect(&history) {
        return Ok(history);
    }
    if flaws(&history) == 0 {
        return Ok(remark(history, "The events are not in time order."));
    }
    let reason = "its events are not in time order: sort them by `time`, or give a file, which \
                  the checker can sort";
    let reason = io::Error::new(io::ErrorKind::InvalidData, reason);
    Err(unreadable(name, reason))
}

fn remark(mut history: History, remark: &str) -> History {
    history.remarks.push(remark.to_owned());
    history
}

/// Whether the event order is suspect: it is impossible, or no index confirms it.
fn is_suspect(history: &History) -> bool {
    history.disordered && !history.partial && (!history.indexed || flaws(history) > 0)
}

/// Whether an impossible order may come from times that are not nanoseconds.
fn has_coarse_times(history: &History) -> bool {
    let passes_for_jitter = history.jumps_back && !history.disordered;
    passes_for_jitter && !history.partial && flaws(history) > 0
}

/// A file's events, one per line. Stops just beyond the size limit.
fn events_of(file: &Path, name: &str) -> Result<Vec<u8>, CheckError> {
    let source = Source::open(file)?;
    let mut text = Vec::new();
    match source.format {
        Format::Edn => {
            edn_file_to_jsonl(file, source.reader, name, &mut text)?;
        }
        Format::JsonLines => {
            joined::lines(source.reader, name, |reader| {
                let read = reader.take(BYTES_MAX + 1).read_to_end(&mut text);
                read.map_err(|reason| unreadable(name, reason))
            })?;
        }
    }
    Ok(text)
}

/// The events in order; `None` if they already are, or if nothing determines an order.
fn sorted(text: &[u8], jitter: i64) -> Option<Vec<u8>> {
    let mut batch = Batch::default();
    let mut events: Vec<(&[u8], Head)> = Vec::new();
    for line in text.split(|&byte| byte == b'\n') {
        let content = line.trim_ascii();
        // The last line may be truncated.
        if event::event(&mut batch, Scanner::new(content)).is_ok() {
            events.extend(batch.events.pop().map(|event| (content, event.head)));
        }
        batch.clear();
    }
    let heads: Vec<Head> = events.iter().map(|&(_, head)| head).collect();
    let order = order(&heads, jitter)?;
    let mut sorted = Vec::with_capacity(text.len());
    for at in order {
        sorted.extend_from_slice(events[at].0);
        sorted.push(b'\n');
    }
    Some(sorted)
}

/// The order in which the events happened, if it differs from file order.
fn order(heads: &[Head], jitter: i64) -> Option<Vec<usize>> {
    let mut last = -1;
    // An event without a time happened after the one before it.
    let times = heads.iter().map(|head| {
        last = head.time.filter(|&time| time >= 0).unwrap_or(last);
        last
    });
    let times: Vec<i64> = times.collect();
    let in_time = |order: &[usize]| {
        let mut highest = i64::MIN;
        order.iter().all(|&at| {
            highest = highest.max(times[at]);
            times[at] > highest - jitter
        })
    };
    let file_order: Vec<usize> = (0..heads.len()).collect();
    let timed = times.last() != Some(&-1);
    if timed && in_time(&file_order) {
        return None;
    }
    let indices: Option<Vec<i64>> = heads.iter().map(|head| head.index).collect();
    let by_index = indices.and_then(|indices| {
        let mut order = file_order.clone();
        order.sort_by_key(|&at| indices[at]);
        let unique = order
            .windows(2)
            .all(|two| indices[two[0]] < indices[two[1]]);
        (unique && (!timed || in_time(&order))).then_some(order)
    });
    let order = by_index.or_else(|| {
        let mut order = file_order.clone();
        order.sort_by_key(|&at| times[at]);
        timed.then_some(order)
    });
    order.filter(|order| *order != file_order)
}

/// Counts the impossibilities in a history's order: messages read before they were sent, operations
/// that completed before they began, and clients with concurrent operations.
fn flaws(history: &History) -> usize {
    let data = || history.ops().iter().filter(|op| op.function.is_data());
    let of = |op: &Op, kinds: [RunKind; 2]| -> Vec<(KeyId, Value)> {
        let runs = history.runs(op).iter();
        let runs = runs.filter(|run| kinds.contains(&run.kind));
        let records = runs.flat_map(|run| history.records(run).iter().map(|r| (run.key, r.value)));
        records.collect()
    };
    let mut sent: FxHashMap<(KeyId, Value), u32> = FxHashMap::default();
    for op in data() {
        for message in of(op, [RunKind::Send, RunKind::Append]) {
            let first = sent.entry(message).or_insert(u32::MAX);
            *first = op.invoked.seq.min(*first);
        }
    }
    let mut busy: FxHashMap<ProcessId, u32> = FxHashMap::default();
    let invoked = history.totals.invoke > 0;
    let flaws = data().map(|op| {
        let read = of(op, [RunKind::Poll, RunKind::Read]).into_iter();
        let early = |message| {
            sent.get(&message)
                .is_some_and(|&sent| sent > op.completed.seq)
        };
        let early = read.filter(|&message| early(message)).count();
        // Without an invocation an operation is taken to have begun before everything.
        let (began, over) = (op.invoked, op.completed);
        let never_began = invoked && began.seq == 0 && over.seq > 0 && began.time == over.time;
        // In the order of completions; those that never ended come last.
        let busy = busy.insert(op.process, over.seq).filter(|_| began.seq > 0);
        let known = history.process(op.process) != Process::Unknown;
        let at_once = known && busy.is_some_and(|until| began.seq < until);
        early + usize::from(never_began) + usize::from(at_once)
    });
    flaws.sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn heads(fields: &[(Option<i64>, Option<i64>)]) -> Vec<Head> {
        let text = r#"{"process":0,"type":"ok","f":"send","value":[]}"#;
        let mut batch = Batch::default();
        event::event(&mut batch, Scanner::new(text.as_bytes())).expect("an event");
        let head = batch.events[0].head;
        let fields = fields.iter().map(|&(index, time)| Head {
            index,
            time,
            ..head
        });
        fields.collect()
    }

    #[test]
    fn time_decides_and_else_the_index() {
        let order = |heads: &[Head]| order(heads, CLOCK_JITTER);
        let ms = |ms: i64| Some(ms * CLOCK_JITTER);
        // Normal jitter, and events without time or index.
        assert_eq!(
            order(&heads(&[(None, Some(900_000)), (None, Some(5))])),
            None
        );
        assert_eq!(order(&heads(&[(None, None), (None, None)])), None);
        // Times take precedence over indices that contradict them.
        assert_eq!(order(&heads(&[(Some(7), ms(1)), (Some(3), ms(2))])), None);
        let swapped = Some(vec![1, 0]);
        assert_eq!(order(&heads(&[(None, ms(3)), (None, ms(1))])), swapped);
        assert_eq!(order(&heads(&[(Some(1), None), (Some(0), None)])), swapped);
        assert_eq!(
            order(&heads(&[(Some(1), ms(3)), (Some(0), ms(1))])),
            swapped
        );
        assert_eq!(
            order(&heads(&[(Some(0), ms(3)), (Some(0), ms(1))])),
            swapped
        );
    }
}
