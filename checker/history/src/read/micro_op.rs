//! Parses micro-ops: the value of `send`, `poll` and `txn`, and the keys of `assign` and
//! `subscribe`.
//!
//! Everything here appends to the arenas of the [`Batch`]; consecutive sends to one key share a
//! run. The input is validated field by field, and nothing is guessed.

use super::repeats;
use super::scan::{Scan, Scanner, Within};
use crate::batch::Batch;
use crate::{KeyId, Record, RunKind, Value};

/// A list of micro-ops.
pub(super) fn micro_ops(batch: &mut Batch, scanner: &mut Scanner) -> Scan<()> {
    scanner.expect(b'[', "a list of micro-ops")?;
    if scanner.eat(b']') {
        return Ok(());
    }
    let mut index = 0;
    loop {
        if plain(batch, scanner, index).is_none() {
            micro_op(batch, scanner, index).within_item(index as usize)?;
        }
        if !scanner.more(b']', "`,` or `]`")? {
            return Ok(());
        }
        index += 1;
    }
}

/// Speculatively parses a value whose meaning is not known yet, if it is a list of [`plain`]
/// micro-ops. Those add no key or value to the tables, so [`Batch::abandon_event`] undoes
/// everything.
pub(super) fn read_ahead(batch: &mut Batch, scanner: &mut Scanner) -> bool {
    let mut ahead = scanner.clone();
    let mut index = 0;
    let mut more = ahead.eat_exact(b"[");
    while more && plain(batch, &mut ahead, index).is_some() {
        if ahead.eat_exact(b"]") {
            *scanner = ahead;
            return true;
        }
        index += 1;
        more = ahead.eat_exact(b",");
    }
    if index > 0 {
        batch.abandon_event();
    }
    false
}

/// The fast path for a micro-op as the harness's recorder writes it, with recently seen keys. Has
/// no effect on any other input.
#[inline(always)]
fn plain(batch: &mut Batch, scanner: &mut Scanner, index: u32) -> Option<()> {
    let start = scanner.at();
    let done = match scanner.first_letter() {
        Some(b's') => plain_send(batch, scanner, index),
        Some(b'p') => plain_poll(batch, scanner, index),
        Some(b'a') => plain_append(batch, scanner, index),
        Some(b'r') => plain_read(batch, scanner, index),
        _ => None,
    };
    if done.is_none() {
        *scanner = scanner.moved_to(start);
    }
    done
}

/// Parses a key that was seen before.
#[inline(always)]
fn known_key(batch: &Batch, scanner: &mut Scanner) -> Option<KeyId> {
    match scanner.short_text() {
        Some(text) => batch.recent_keys.get(text),
        None => known_long_key(batch, scanner),
    }
}

/// Names of real topics are seldom short.
#[inline(never)]
fn known_long_key(batch: &Batch, scanner: &mut Scanner) -> Option<KeyId> {
    batch.known_key(scanner.raw_text().ok()?.0)
}

#[inline(always)]
fn plain_send(batch: &mut Batch, scanner: &mut Scanner, index: u32) -> Option<()> {
    scanner.exact(b"[\"send\",")?;
    let key = known_key(batch, scanner)?;
    scanner.exact(b",")?;
    let record = match scanner.pair() {
        Some(record) => record,
        None => Record {
            offset: Record::NO_OFFSET,
            value: Value::inline(scanner.digits()?)?,
        },
    };
    scanner.exact(b"]")?;
    batch.push_send(key, index, record);
    Some(())
}

#[inline(always)]
fn plain_poll(batch: &mut Batch, scanner: &mut Scanner, index: u32) -> Option<()> {
    if scanner.eat_exact(b"[\"poll\"]") {
        batch.note_missing_result();
        return Some(());
    }
    scanner.exact(b"[\"poll\",{")?;
    let (runs, records) = (batch.runs.len(), batch.records.len());
    let done = plain_polled(batch, scanner, index);
    if done.is_none() {
        batch.runs.truncate(runs);
        batch.forget_records(records);
    }
    done
}

#[inline(always)]
fn plain_polled(batch: &mut Batch, scanner: &mut Scanner, index: u32) -> Option<()> {
    batch.begin_poll();
    loop {
        let key = known_key(batch, scanner)?;
        if batch.polled_before(key) {
            return None;
        }
        scanner.exact(b":[")?;
        let start = batch.records.len();
        if !scanner.plain_pairs(|record| batch.records.push(record)) {
            return None;
        }
        batch.push_run(RunKind::Poll, key, index, start);
        if !scanner.eat_exact(b",") {
            return scanner.exact(b"}]");
        }
    }
}

#[inline(always)]
fn plain_append(batch: &mut Batch, scanner: &mut Scanner, index: u32) -> Option<()> {
    scanner.exact(b"[\"append\",")?;
    let key = known_key(batch, scanner)?;
    scanner.exact(b",")?;
    let value = Value::inline(scanner.digits()?)?;
    scanner.exact(b"]")?;
    let start = batch.records.len();
    batch.records.push(Record {
        offset: Record::NO_OFFSET,
        value,
    });
    batch.push_run(RunKind::Append, key, index, start);
    Some(())
}

#[inline(always)]
fn plain_read(batch: &mut Batch, scanner: &mut Scanner, index: u32) -> Option<()> {
    scanner.exact(b"[\"r\",")?;
    let key = known_key(batch, scanner)?;
    let start = batch.records.len();
    if scanner.eat_exact(b",null]") {
        batch.push_run(RunKind::ReadUnknown, key, index, start);
        return Some(());
    }
    scanner.exact(b",[")?;
    if !repeats::elements(batch, scanner, key) || !scanner.eat_exact(b"]") {
        batch.forget_records(start);
        return None;
    }
    batch.push_run(RunKind::Read, key, index, start);
    Some(())
}

fn micro_op(batch: &mut Batch, scanner: &mut Scanner, index: u32) -> Scan<()> {
    scanner.expect(b'[', "a micro-op such as [\"send\", key, value]")?;
    scanner.peek();
    let before = scanner.clone();
    match scanner.raw_text()?.0 {
        b"send" => send(batch, scanner, index),
        b"poll" => poll(batch, scanner, index),
        b"append" => append(batch, scanner, index),
        b"r" => read(batch, scanner, index),
        b"offsets" => sent_offsets(batch, scanner),
        b"w" => before.syntax_error(
            "\"send\", \"poll\", \"offsets\", \"append\" or \"r\": registers (\"w\") are not \
             supported",
        ),
        _ => before.syntax_error("\"send\", \"poll\", \"offsets\", \"append\" or \"r\""),
    }
}

fn comma(scanner: &mut Scanner) -> Scan<()> {
    scanner.expect(b',', "`,`")
}

fn close(scanner: &mut Scanner) -> Scan<()> {
    scanner.expect(b']', "`]`")
}

/// A key: a string or an integer; `7` and `"7"` are one key.
#[inline]
pub(super) fn key(batch: &mut Batch, scanner: &mut Scanner) -> Scan<KeyId> {
    let before = scanner.at();
    let Some(text) = scanner.short_text() else {
        return any_key(batch, scanner);
    };
    if let Some(key) = batch.recent_keys.get(text) {
        return Ok(key);
    }
    let end = scanner.at();
    *scanner = scanner.moved_to(before);
    let key = any_key(batch, scanner)?;
    // It ends elsewhere if what seemed to close it was an escaped quote.
    if scanner.at() == end {
        batch.recent_keys.note(text, key);
    }
    Ok(key)
}

fn any_key(batch: &mut Batch, scanner: &mut Scanner) -> Scan<KeyId> {
    if scanner.peek() == Some(b'"') {
        let before = scanner.clone();
        let raw = scanner.raw_text()?.0;
        if let Some(key) = batch.known_key(raw) {
            return Ok(key);
        }
        *scanner = before;
        let name = scanner.text()?;
        return Ok(batch.intern_key(raw, &name));
    }
    let before = scanner.clone();
    match scanner.try_integer() {
        // Written without a sign, an integer's bytes are its name.
        Some(0..) if scanner.since(&before)[0] != b'-' => {
            let text = scanner.since(&before);
            if let Some(key) = batch.known_key(text) {
                return Ok(key);
            }
            let name = String::from_utf8_lossy(text).into_owned();
            Ok(batch.intern_key(text, &name))
        }
        Some(integer) => Ok(batch.keys.intern(&integer.to_string())),
        None => scanner.syntax_error("a key: a string or an integer"),
    }
}

/// An offset, or null where it is not known.
fn offset(scanner: &mut Scanner) -> Scan<i64> {
    if scanner.null()? {
        return Ok(Record::NO_OFFSET);
    }
    match scanner.integer()? {
        // The sentinel for an unknown offset is as absurd as its neighbour, so use that instead.
        Record::NO_OFFSET => Ok(Record::NO_OFFSET + 1),
        offset => Ok(offset),
    }
}

pub(super) fn value(batch: &mut Batch, scanner: &mut Scanner) -> Scan<Value> {
    match scanner.try_integer() {
        Some(integer) => Ok(batch.values.integer(integer)),
        None => Ok(batch.values.scalar(scanner.scalar()?)),
    }
}

/// `["send", key, v]` or `["send", key, [offset, v]]`.
fn send(batch: &mut Batch, scanner: &mut Scanner, index: u32) -> Scan<()> {
    comma(scanner)?;
    let key = key(batch, scanner).within("key")?;
    comma(scanner)?;
    let record = if let Some(record) = scanner.pair() {
        record
    } else if scanner.eat(b'[') {
        let offset = offset(scanner).within("offset")?;
        comma(scanner)?;
        let value = value(batch, scanner).within("value")?;
        close(scanner)?;
        Record { offset, value }
    } else {
        Record {
            offset: Record::NO_OFFSET,
            value: value(batch, scanner).within("value")?,
        }
    };
    batch.push_send(key, index, record);
    close(scanner)
}

/// `["poll"]`, `["poll", null]` or `["poll", {key: [[offset, v], ...], ...}]`.
fn poll(batch: &mut Batch, scanner: &mut Scanner, index: u32) -> Scan<()> {
    if scanner.eat(b']') {
        batch.note_missing_result();
        return Ok(());
    }
    comma(scanner)?;
    if scanner.null()? {
        batch.note_missing_result();
        return close(scanner);
    }
    batch.begin_poll();
    scanner.object("an object of records by key", |scanner| {
        let before = scanner.clone();
        let key = key(batch, scanner)?;
        if batch.polled_before(key) {
            return before.syntax_error("each key once");
        }
        scanner.expect(b':', "`:`")?;
        records(batch, scanner, key, index).within(batch.keys.name(key))
    })?;
    close(scanner)
}

fn records(batch: &mut Batch, scanner: &mut Scanner, key: KeyId, micro_op: u32) -> Scan<()> {
    let start = batch.records.len();
    let expected = "a list of [offset, value] pairs";
    scanner.list(expected, |scanner, _| record(batch, scanner))?;
    batch.push_run(RunKind::Poll, key, micro_op, start);
    Ok(())
}

/// `[offset, v]`, or `[offset, null, {"corrupt": why}]`.
fn record(batch: &mut Batch, scanner: &mut Scanner) -> Scan<()> {
    scanner.expect(b'[', "an [offset, value] pair")?;
    let offset = offset(scanner).within("offset")?;
    comma(scanner)?;
    let value = value(batch, scanner).within("value")?;
    batch.records.push(Record { offset, value });
    if scanner.more(b']', "`,` or `]`")? {
        let remark = scanner.json()?;
        if let Some(why) = remark.get("corrupt") {
            let why = why.as_str().map_or_else(|| why.to_string(), str::to_owned);
            if let Some(record) = batch.records.last_mut() {
                record.value = Value::NULL;
            }
            batch.note_corrupt(why);
        }
        close(scanner)?;
    }
    Ok(())
}

/// list-append: `["append", key, v]`.
fn append(batch: &mut Batch, scanner: &mut Scanner, index: u32) -> Scan<()> {
    comma(scanner)?;
    let key = key(batch, scanner).within("key")?;
    comma(scanner)?;
    let value = value(batch, scanner).within("value")?;
    let start = batch.records.len();
    batch.records.push(Record {
        offset: Record::NO_OFFSET,
        value,
    });
    batch.push_run(RunKind::Append, key, index, start);
    close(scanner)
}

/// list-append: `["r", key, [v, ...]]`, or null, or nothing, where the result is not known.
fn read(batch: &mut Batch, scanner: &mut Scanner, index: u32) -> Scan<()> {
    comma(scanner)?;
    let key = key(batch, scanner).within("key")?;
    let start = batch.records.len();
    if !scanner.more(b']', "`,` or `]`")? {
        batch.push_run(RunKind::ReadUnknown, key, index, start);
        return Ok(());
    }
    if scanner.null()? {
        batch.push_run(RunKind::ReadUnknown, key, index, start);
        return close(scanner);
    }
    scanner.expect(
        b'[',
        "a list of elements, or null: registers are not supported",
    )?;
    let opened = scanner.at();
    let done = repeats::elements(batch, scanner, key);
    let begun = scanner.at() > opened;
    if !done && (begun || !scanner.eat(b']')) {
        loop {
            let value = value(batch, scanner)?;
            batch.records.push(Record {
                offset: Record::NO_OFFSET,
                value,
            });
            if !scanner.more(b']', "`,` or `]`")? {
                break;
            }
        }
    }
    batch.push_run(RunKind::Read, key, index, start);
    close(scanner)
}

/// `["offsets", group, {key: offset}]`: offsets sent to the transaction.
fn sent_offsets(batch: &mut Batch, scanner: &mut Scanner) -> Scan<()> {
    comma(scanner)?;
    let group = match scanner.try_integer() {
        Some(group) => group.to_string(),
        None => scanner.text().within("group")?.into_owned(),
    };
    comma(scanner)?;
    let mut offsets = Vec::new();
    scanner.object("an object of offsets by key", |scanner| {
        let key = key(batch, scanner)?;
        scanner.expect(b':', "`:`")?;
        offsets.push((key, scanner.integer().within("offset")?));
        Ok(())
    })?;
    batch.note_sent_offsets(group, offsets);
    close(scanner)
}

/// The value of `assign` and `subscribe`: a list of keys.
pub(super) fn assigned_keys(batch: &mut Batch, scanner: &mut Scanner) -> Scan<()> {
    scanner.list("a list of keys", |scanner, index| {
        let key = key(batch, scanner)?;
        let start = batch.records.len();
        batch.push_run(RunKind::Assign, key, index as u32, start);
        Ok(())
    })
}

/// Parses a `rebalance-log`, `[{"keys": [...]}, ...]`. Returns all keys, and those not marked as
/// revoked.
pub(super) fn rebalance_log(
    batch: &mut Batch,
    scanner: &mut Scanner,
) -> Scan<(Vec<KeyId>, Vec<KeyId>)> {
    let (mut keys, mut assigned) = (Vec::new(), Vec::new());
    if scanner.null()? {
        return Ok((keys, assigned));
    }
    let start = scanner.at();
    let log = scanner.json()?;
    for entry in log.as_array().into_iter().flatten() {
        for name in entry["keys"].as_array().into_iter().flatten() {
            let name = name
                .as_str()
                .map_or_else(|| name.to_string(), str::to_owned);
            let key = batch.keys.intern(&name);
            keys.push(key);
            assigned.extend((entry["assigned"] != false).then_some(key));
        }
    }
    if log.is_array() {
        Ok((keys, assigned))
    } else {
        scanner.moved_to(start).syntax_error("a list")
    }
}
