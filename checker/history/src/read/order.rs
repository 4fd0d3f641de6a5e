//! Reorders events that are out of real-time order in the file, for example in concatenated
//! per-client logs.
//!
//! File order should be real-time order, so a `time` or `index` that goes back reveals a problem.
//! The events are then sorted by those fields, unless the result is less plausible, as with two
//! runs in one file. Clocks are read just before an event is written, so times that go back a
//! little are normal, unless the file order is impossible.

use std::io::{self, Cursor, Read};
use std::path::Path;

use checker_base::CheckError;
use rustc_hash::{FxHashMap, FxHashSet};

use super::scan::Scanner;
use super::ties::{read_by, sent_by};
use super::{Format, Source, edn_file_to_jsonl, event, joined, read_from, ties, unreadable};
use crate::batch::{Batch, CLOCK_JITTER, Head};
use crate::{History, KeyId, Moment, Process, ProcessId, Value};

/// The maximum size of a history that is reordered, since all its events must be in memory at once.
const BYTES_MAX: u64 = 2 << 30;

/// Rereads the history in order of its times or indices, if that is more plausible than file order.
pub(super) fn reorder(history: History, file: &Path) -> Result<History, CheckError> {
    let name = file.display().to_string();
    let too_many = "there are too many to sort here: sort them by `time`";
    if history.partial {
        return require_order(history, &name, too_many);
    }
    if !is_suspect(&history) {
        return Ok(in_file_order(history));
    }
    let text = events_of(file, &name)?;
    if text.len() as u64 > BYTES_MAX {
        return require_order(history, &name, too_many);
    }
    // Smaller steps that are suspect all the same may be in a coarser unit than nanoseconds.
    let is_coarse = history.step_back < CLOCK_JITTER;
    let Some(sorted) = sorted(&text, if is_coarse { 1 } else { CLOCK_JITTER }) else {
        return Ok(in_file_order(history));
    };
    let mut again = read_from(Cursor::new(sorted), &name)?;
    let (before, after) = (flaws(&history), flaws(&again));
    if after.all > after.of_one_client && has_several_clocks(&history, before, after) {
        return Err(several_clocks(&name));
    }
    if after > before || (after == before && history.indexed) {
        let text = "The events are not in time order, and were judged in the file's order, \
                    because sorting them gives an impossible order.";
        return Ok(match history.indexed {
            true => in_file_order(history),
            false => remark(in_file_order(history), text),
        });
    }
    again.remarks = history.remarks;
    ties::make_concurrent(&mut again);
    Ok(remark(
        again,
        "The events in the file are not in time order, so they were sorted by time.",
    ))
}

/// Whether reads that precede their sends in time order show that the clients' clocks differ. The
/// file then consists of their separate logs, so its own order says nothing about real time either.
fn has_several_clocks(history: &History, in_file: Flaws, sorted: Flaws) -> bool {
    let are_logs_intact = sorted.of_one_client <= in_file.of_one_client;
    let is_concatenated = history.jumps_back || in_file.all < sorted.all;
    are_logs_intact && is_concatenated && !history.indexed && !history.has_late_invocations()
}

fn several_clocks(name: &str) -> CheckError {
    let reason = "its events are not in time order, and by their times a message is read before it \
                  is sent, so they come from clocks that differ; take every `time` from one \
                  monotonic clock";
    unreadable(name, io::Error::new(io::ErrorKind::InvalidData, reason))
}

/// Like [`reorder`], for input that cannot be reread.
pub(super) fn of_stream(history: History, name: &str) -> Result<History, CheckError> {
    require_order(history, name, "give a file, which the checker can sort")
}

/// Rejects a history that cannot be sorted and is impossible in its given order.
fn require_order(history: History, name: &str, fix: &str) -> Result<History, CheckError> {
    if !is_suspect(&history) {
        return Ok(in_file_order(history));
    }
    let flaws = flaws(&history);
    // Clock jitter beside a flaw that sorting would not remove is no reason.
    let is_jitter = history.step_back < CLOCK_JITTER && !history.misnumbered;
    let is_possible = flaws.all == 0 || is_jitter && !flaws.times_contradict;
    // Separate logs may give a possible order, but hardly the real one.
    if is_possible && (history.indexed || !history.jumps_back || !has_overlapping_logs(&history)) {
        let text = format!("The events are not in time order, and were judged as they are; {fix}.");
        return Ok(remark(in_file_order(history), &text));
    }
    let reason = format!("its events are not in time order; {fix}");
    let reason = io::Error::new(io::ErrorKind::InvalidData, reason);
    Err(unreadable(name, reason))
}

/// Whether the file has the operations of one client before those of another, although by their
/// times the second began before the first had ended.
fn has_overlapping_logs(history: &History) -> bool {
    let mut latest = i64::MIN;
    let mut known = FxHashSet::default();
    history.ops().iter().any(|op| {
        let time = op.completed.time;
        let is_behind = time >= 0 && time.saturating_add(CLOCK_JITTER) < latest;
        latest = latest.max(time);
        known.insert(op.process) && is_behind
    })
}

/// Trusts the file's order, among equal times too unless a read shows that it is arbitrary there.
fn in_file_order(mut history: History) -> History {
    if !ties::are_arbitrary(&history) {
        return history;
    }
    ties::make_concurrent(&mut history);
    remark(
        history,
        "A read stands before its send at the same time, so events with equal times count as \
         concurrent.",
    )
}

fn remark(mut history: History, remark: &str) -> History {
    history.remarks.push(remark.to_owned());
    history
}

/// Whether the event order is suspect: it is impossible, or no index confirms it.
fn is_suspect(history: &History) -> bool {
    match (history.misnumbered || history.jumps_back, history.indexed) {
        (true, false) => true,
        (false, true) => false,
        (true, true) => flaws(history).all > 0,
        (false, false) => history.step_back > 0 && flaws(history).all > 0,
    }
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

/// The impossibilities in a history's order. Of two orders, the lesser is the more plausible.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Flaws {
    /// Those of one client, and messages read before they were sent.
    all: usize,
    /// Operations that completed before they began, and clients with concurrent operations.
    of_one_client: usize,
    /// Some message is read before it is sent, but not by the times.
    times_contradict: bool,
}

fn flaws(history: &History) -> Flaws {
    let data = || history.data_ops();
    let mut sent: FxHashMap<(KeyId, Value), Moment> = FxHashMap::default();
    for op in data() {
        for message in sent_by(history, op) {
            let first = sent.entry(message).or_insert(op.invoked);
            if op.invoked.seq < first.seq {
                *first = op.invoked;
            }
        }
    }
    let mut busy: FxHashMap<ProcessId, u32> = FxHashMap::default();
    let never_began = match history.totals.invoke {
        0 => 0,
        _ => history.uninvoked,
    };
    let mut flaws = Flaws {
        all: never_began,
        of_one_client: never_began,
        times_contradict: false,
    };
    for op in data() {
        let is_later = |sent: &Moment| {
            sent.seq > op.completed.seq && !ties::is_tie(history, *sent, op.completed)
        };
        let (began, over) = (op.invoked, op.completed);
        let sends = read_by(history, op).filter_map(|message| sent.get(&message).copied());
        for send in sends.filter(is_later) {
            flaws.all += 1;
            flaws.times_contradict |= (0..over.time).contains(&{ send.time });
        }
        // In the order of completions; those that never ended come last.
        let busy = busy.insert(op.process, over.seq).filter(|_| began.seq > 0);
        let known = history.process(op.process) != Process::Unknown;
        let at_once = known && busy.is_some_and(|until| began.seq < until);
        flaws.of_one_client += usize::from(at_once);
        flaws.all += usize::from(at_once);
    }
    flaws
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
