//! Records that are lost, or that one read skips.

use harness_base::rng::Rng;
use serde_json::json;

use super::{Planted, Stored, pick, position_below, some_read, up_to};
use crate::blind_spots::{self, BlindSpot};
use crate::draft::Draft;
use crate::history::{History, Message, Outcome, Read, Record, Source};
use crate::runs::Run;

/// No producer of the harness gets this far.
const UNUSED_VALUE: i64 = 1_000_000_000;

pub fn lose_everywhere<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let stored = Stored::some(run, rng)?;
    remove(run, &stored.reads, &[stored.record])
}

pub fn lose_in_last_restart<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let mut stored = Stored::some(run, rng)?;
    let began = run
        .history
        .last_final_read(stored.key())
        .first()?
        .final_read?;
    stored.reads.retain(|read| read.op.invocation > began);
    remove(run, &stored.reads, &[stored.record])
}

pub fn skip_in_poll<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let poll = some_read(run, rng, Source::Poll)?;
    let skipped = some_records(rng, poll);
    let is_head = skipped.contains(&poll.first());
    let planted = remove(run, &[poll], skipped)?;
    let is_start = is_head && run.history.poll_before(poll).is_none();
    let has_unknown_start = is_start && blind_spots::starts_anywhere(&run.history, poll);
    let blind_spot = (planted.blind_spot).or(BlindSpot::UnknownStart.when(has_unknown_start));
    Some(planted.hidden_by(blind_spot))
}

pub fn skip_in_fetch<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let fetch = some_read(run, rng, Source::Fetch)?;
    remove(run, &[fetch], some_records(rng, fetch))
}

/// Consecutive records from the head, the middle or the tail of a read.
fn some_records<'r>(rng: &mut Rng, read: &'r Read) -> &'r [Record] {
    let count = match rng.percent(50) {
        true => 1,
        false => up_to(rng, read.records.len()),
    };
    let last_start = read.records.len() - count;
    let starts = [0, position_below(rng, last_start + 1), last_start];
    let start = rng.pick(&starts);
    &read.records[start..start + count]
}

/// Removes records from reads, unless the log cleaner was entitled to remove them all.
fn remove<'r>(run: &'r Run, reads: &[&'r Read], records: &[Record]) -> Option<Planted<'r>> {
    let history = &run.history;
    let key = &reads.first()?.key;
    let mut draft = Draft::of(history);
    let mut is_error = false;
    let mut is_hidden = true;
    for &record in records {
        let message = history.message_of(key, record)?;
        let mut other_reads = history.reads_with(key, record);
        other_reads.retain(|other| !reads.iter().any(|read| std::ptr::eq(*read, *other)));
        for &read in reads {
            draft.remove_record(read, record.offset);
            let is_head_of_poll = read.source == Source::Poll && records.contains(&read.first());
            let previous = is_head_of_poll.then(|| history.poll_before(read)).flatten();
            let since = previous.unwrap_or(read);
            let Some(read) = passing(history, read, records) else {
                continue;
            };
            // Each replica removes records by itself, but none gets them back.
            let is_later_read_of_leader = |other: &&&Read| {
                let span = *read.op.span.start()..=*other.op.span.end();
                let is_of_same_leader = !run.truth.has_election(key, &span);
                other.source != Source::Audit && read.op.precedes(&other.op) && is_of_same_leader
            };
            let mut later_reads = other_reads
                .iter()
                .filter(is_later_read_of_leader)
                .peekable();
            let is_allowed = later_reads.peek().is_none() && is_cleanable(run, read, message);
            if read.source == Source::Audit || is_allowed {
                continue;
            }
            is_error = true;
            let has_predecessor = read.first().offset < records[0].offset;
            let may_be_removed =
                blind_spots::may_be_deleted(history, read, record, has_predecessor)
                    || blind_spots::may_be_compacted(history, read, message);
            let is_refuted =
                later_reads.any(|later| blind_spots::is_refuted_by(run, since, read, later));
            is_hidden &= may_be_removed && !is_refuted;
        }
    }
    let lines: Vec<usize> = reads.iter().map(|read| read.op.completion).collect();
    let (first, last) = (records.first()?.offset, records.last()?.offset);
    let what = format!("events {lines:?} lack offsets {first} to {last} of {key}");
    let may_be_aborted = |&record: &Record| {
        let is_gone = history.reads_with(key, record).len() == reads.len();
        let send = history.message_of(key, record).map(|message| &message.op);
        send.filter(|op| is_gone && history.completion_of(op)["f"] == "txn")
            .is_some_and(|op| blind_spots::may_have_met_late_end_txn(history, op))
    };
    let is_allowed_loss = |&record: &Record| is_allowed_loss(run, reads, record);
    let is_unwitnessed = |&record: &Record| {
        let is_gone = history.reads_with(key, record).len() == reads.len();
        let message = history.message_of(key, record);
        let is_unplaced = |message: &Message| match message.offset {
            Some(acknowledged) => acknowledged != record.offset,
            None => message.outcome == Outcome::Info,
        };
        is_gone && message.is_some_and(is_unplaced)
    };
    let blind_spot = (BlindSpot::EarlyRemoval.when(is_hidden))
        .or_else(|| BlindSpot::WeakSettings.when(records.iter().all(is_allowed_loss)))
        .or_else(|| BlindSpot::LateRequest.when(records.iter().all(may_be_aborted)))
        .or_else(|| BlindSpot::UnwitnessedOffset.when(records.iter().all(is_unwitnessed)));
    is_error.then(|| Planted::new(draft, what).hidden_by(blind_spot))
}

/// Whether the run's settings could explain that a record is missing, if no read has it any more.
fn is_allowed_loss(run: &Run, reads: &[&Read], record: Record) -> bool {
    let history = &run.history;
    let first_read = reads[0];
    let is_gone = history.reads_with(&first_read.key, record).len() == reads.len();
    let Some(message) = history
        .message_of(&first_read.key, record)
        .filter(|_| is_gone)
    else {
        return false;
    };
    // A truncated record leaves no hole, unless markers, compaction or deletions leave others.
    let mut samples = history.samples_of(&first_read.key);
    let has_gaps = history.setting("transactions") == true
        || message.record_key.is_some()
        || samples.any(|sample| sample.log_start > Some(0));
    blind_spots::has_no_acknowledgements(history)
        || has_gaps && blind_spots::is_beside_election(run, &message.op, first_read)
}

/// The read which shows that its client has gone past these records of `read`. A poll may return
/// fewer records, so if they are its last, that is the consumer's next poll.
fn passing<'r>(history: &'r History, read: &'r Read, records: &[Record]) -> Option<&'r Read> {
    match read.source == Source::Poll && records.contains(&read.last()) {
        true => history.poll_after(read),
        false => Some(read),
    }
}

/// Whether, in truth, the log cleaner was entitled to remove this message before the read ended.
fn is_cleanable(run: &Run, read: &Read, message: &Message) -> bool {
    if message.record_key.is_none() {
        return false;
    }
    let stable = run.truth.stable_by(&message.key, *read.op.span.end());
    if message.is_tombstone && message.offset.is_some_and(|offset| offset < stable) {
        return true;
    }
    run.history.messages_of(&message.key).any(|later| {
        let is_successor = later.record_key == message.record_key && later.offset > message.offset;
        is_successor && later.offset.is_some_and(|offset| offset < stable)
    })
}

/// A send gets one more message, which is acknowledged at the offset of another record. That is
/// how a truncation looks.
pub fn overwrite<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let history = &run.history;
    let drawn = pick(rng, &history.messages)?;
    let of_send = |message: &&Message| message.op.completion == drawn.op.completion;
    let last = Stored::of(run, history.messages_of(&drawn.key).filter(of_send).last()?)?;
    let next = last.after(run, 1)?;
    let (key, op, offset) = (last.key(), &last.message.op, next.record.offset);

    let has_weak_settings = blind_spots::has_weak_settings(history);
    let until_reused = *op.span.start()..=*next.reads[0].op.span.end();
    if has_weak_settings && run.truth.has_election(key, &until_reused) {
        return None;
    }

    let mut draft = Draft::of(history);
    let position = last.message.micro_op + 1;
    let invoked = draft.list(op.invocation, "/value")?;
    invoked.insert(
        position.min(invoked.len()),
        json!(["send", key, UNUSED_VALUE]),
    );
    let completed = draft.list(op.completion, "/value")?;
    completed.insert(position, json!(["send", key, [offset, UNUSED_VALUE]]));
    if let Some(times) = draft.list(op.completion, "/ack-times") {
        times.insert(position, times[position - 1].clone());
    }
    if let Some(record_keys) = draft.list(op.invocation, &format!("/record-keys/{key}")) {
        record_keys.push(json!([UNUSED_VALUE, "unused"]));
    }

    let is_hidden = blind_spots::is_beside_election(run, op, next.reads[0]);
    let what = format!(
        "event {} acknowledges another message at offset {offset}",
        op.completion
    );
    Some(Planted::new(draft, what).hidden_by(BlindSpot::WeakSettings.when(is_hidden)))
}
