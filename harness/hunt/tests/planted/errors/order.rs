//! Records that are repeated or reordered, in one poll or in the log itself.

use harness_base::rng::Rng;
use serde_json::json;

use super::{Planted, Stored, position_below, some_read, up_to};
use crate::blind_spots::{self, BlindSpot};
use crate::draft::Draft;
use crate::history::Source;
use crate::runs::Run;

/// The most offsets between two records that an error confuses.
const FARTHEST: usize = 20;

pub fn repeat_in_poll<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let poll = some_read(run, rng, Source::Poll)?;
    let (record, position) = match run.history.poll_before(poll) {
        Some(before) if rng.percent(50) => (before.last(), 0),
        _ => {
            let original = position_below(rng, poll.records.len());
            let distance = up_to(rng, poll.records.len() - original);
            (poll.records[original], original + distance)
        }
    };
    let mut draft = Draft::of(&run.history);
    let copy = json!([record.offset, record.value?]);
    draft.records(poll).insert(position, copy);
    let what = format!(
        "event {} repeats offset {}",
        poll.op.completion, record.offset
    );
    Some(Planted::new(draft, what))
}

pub fn reorder_poll<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let poll = some_read(run, rng, Source::Poll).filter(|poll| poll.records.len() > 1)?;
    let mut draft = Draft::of(&run.history);
    let records = draft.records(poll);
    let first = position_below(rng, records.len() - 1);
    let count = 1 + up_to(rng, records.len() - 1 - first);
    records[first..first + count].reverse();
    let what = format!("event {} reverses {count} records", poll.op.completion);
    Some(Planted::new(draft, what))
}

/// A later message is never sent, and its offset holds a second copy of an earlier message.
pub fn store_twice<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let original = Stored::some(run, rng)?;
    let replaced = original.after(run, up_to(rng, FARTHEST))?;
    let (key, message) = (original.key(), replaced.message);
    // The cleaner would have removed the first copy, whose record key is the same.
    if message.record_key.is_some() {
        return None;
    }

    let mut draft = Draft::of(&run.history);
    draft.replace_value(key, replaced.record, original.message.value);
    let unsent = json!(["send", key, message.value]);
    let invoked = draft.list(message.op.invocation, "/value")?;
    invoked.retain(|micro_op| *micro_op != unsent);
    let completed = draft.list(message.op.completion, "/value")?;
    completed.remove(message.micro_op);
    if completed.is_empty() {
        return None;
    }
    if let Some(times) = draft.list(message.op.completion, "/ack-times") {
        times.remove(message.micro_op);
    }

    let (first, second) = (original.record.offset, replaced.record.offset);
    let what = format!("offsets {first} and {second} of {key} hold one message");
    let send = &original.message.op;
    let is_hidden = blind_spots::may_have_retried(&run.history, send, key)
        || blind_spots::may_have_met_new_leader(&run.history, send, key, first);
    Some(Planted::new(draft, what).hidden_by(BlindSpot::UnseenRetry.when(is_hidden)))
}

/// Two messages of one send change places in the log.
pub fn reorder_batch<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let first = Stored::some(run, rng)?;
    let second = first.after(run, up_to(rng, FARTHEST))?;
    let send = &first.message.op;
    if send.completion != second.message.op.completion {
        return None;
    }
    let is_hidden = blind_spots::may_have_retried(&run.history, send, first.key());
    Some(swap(run, &first, &second).hidden_by(BlindSpot::UnseenRetry.when(is_hidden)))
}

/// A message is stored before another one that was acknowledged before it was sent.
pub fn overtake<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let first = Stored::some(run, rng)?;
    let second = first.after(run, up_to(rng, FARTHEST))?;
    let later_send = &second.message.op;
    // A message that is read before it is sent would be another error.
    let is_read_too_early = first.reads[0].op.precedes(later_send);
    let fits = first.message.op.precedes(later_send) && !is_read_too_early;
    let blind_spot =
        BlindSpot::WeakSettings.when(blind_spots::has_no_acknowledgements(&run.history));
    fits.then(|| swap(run, &first, &second).hidden_by(blind_spot))
}

fn swap<'r>(run: &'r Run, first: &Stored<'r>, second: &Stored<'r>) -> Planted<'r> {
    let key = first.key();
    let mut draft = Draft::of(&run.history);
    for (one, other) in [(first, second), (second, first)] {
        draft.replace_value(key, one.record, other.message.value);
        draft.acknowledge_at(one.message, other.record.offset);
    }
    let (lower, higher) = (first.record.offset, second.record.offset);
    let what = format!("the messages at offsets {lower} and {higher} of {key} change places");
    Planted::new(draft, what)
}
