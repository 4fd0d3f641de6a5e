//! Records that come back, and operations whose outcome is misreported.

use harness_base::rng::Rng;
use serde_json::json;

use super::{Planted, Stored, pick, some_read};
use crate::blind_spots::{self, BlindSpot};
use crate::draft::Draft;
use crate::history::{Message, Outcome, Read, Source};
use crate::runs::Run;

/// A message of an aborted transaction, and the polls that rightly went past it.
fn some_aborted<'r>(run: &'r Run, rng: &mut Rng) -> Option<(&'r Message, Vec<&'r Read>)> {
    let history = &run.history;
    let is_aborted = |message: &&Message| {
        let is_transactional = history.completion_of(&message.op)["f"] == "txn";
        is_transactional && message.outcome == Outcome::Fail && message.offset.is_some()
    };
    let aborted: Vec<&Message> = history.messages.iter().filter(is_aborted).collect();
    let message = *pick(rng, &aborted)?;
    let offset = message.offset?;
    let hides_it =
        |read: &&Read| read.source == Source::Poll && read.surrounds(offset) && !read.has(offset);
    let polls: Vec<&Read> = history.reads_of(&message.key).filter(hides_it).collect();
    let is_isolated = history.setting("isolation") == "read_committed";
    (is_isolated && !polls.is_empty()).then_some((message, polls))
}

pub fn show_aborted_record<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let (message, polls) = some_aborted(run, rng)?;
    let poll = *pick(rng, &polls)?;
    let offset = message.offset?;
    let mut draft = Draft::of(&run.history);
    draft.insert_record(poll, offset, message.value);
    let what = format!(
        "event {} has the aborted offset {offset}",
        poll.op.completion
    );
    let is_hidden = blind_spots::may_have_met_late_end_txn(&run.history, &message.op);
    Some(Planted::new(draft, what).hidden_by(BlindSpot::LateRequest.when(is_hidden)))
}

pub fn commit_abort<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let (message, _) = some_aborted(run, rng)?;
    // Compaction may hide a committed record as well as an abort does.
    if message.record_key.is_some() {
        return None;
    }
    let mut draft = Draft::of(&run.history);
    let completion = draft.event(message.op.completion);
    completion["type"] = json!("ok");
    completion.as_object_mut()?.remove("error");
    let what = format!(
        "event {} commits an aborted transaction",
        message.op.completion
    );
    let is_hidden = blind_spots::may_have_met_late_end_txn(&run.history, &message.op);
    Some(Planted::new(draft, what).hidden_by(BlindSpot::LateRequest.when(is_hidden)))
}

pub fn fail_success<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let history = &run.history;
    let op = &Stored::some(run, rng)?.message.op;
    let is_transaction = history.completion_of(op)["f"] == "txn";
    if is_transaction && history.setting("isolation") != "read_committed" {
        return None;
    }
    let code = match is_transaction {
        true => "_ABORTED",
        false => "NOT_ENOUGH_REPLICAS",
    };
    let mut draft = Draft::of(history);
    let completion = draft.event(op.completion);
    completion["type"] = json!("fail");
    completion["error"] = json!({"code": code, "message": "planted"});
    if !is_transaction {
        // A message with an offset was acknowledged, even if the rest of its send failed.
        completion.as_object_mut()?.remove("ack-times");
        for micro_op in completion["value"].as_array_mut()? {
            micro_op[2][0] = json!(null);
        }
    }
    let what = format!(
        "event {} fails although its records were read",
        op.completion
    );
    let is_hidden = is_transaction && blind_spots::may_have_met_late_end_txn(history, op);
    Some(Planted::new(draft, what).hidden_by(BlindSpot::LateRequest.when(is_hidden)))
}

/// A consumer's first poll begins with a record below its leader's log start offset.
pub fn show_deleted_record<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let history = &run.history;
    let poll = some_read(run, rng, Source::Poll)?;
    if history.poll_before(poll).is_some() || poll.final_read.is_none() {
        return None;
    }
    let began = history.events[poll.final_read?]["time"].as_i64()?;
    let states = (run.truth).states(&poll.key, None, &(began..=*poll.op.span.end()));
    let log_start = states.iter().map(|state| state.log_start).min()?;
    let below = |message: &&Message| {
        message.outcome == Outcome::Ok && message.offset.is_some_and(|offset| offset < log_start)
    };
    let deleted = history.messages_of(&poll.key).filter(below);
    let stored = Stored::of(run, deleted.max_by_key(|message| message.offset)?)?;
    let offset = stored.record.offset;
    let mut earlier_polls = history.reads_of(&poll.key);
    if earlier_polls.any(|other| other.final_read == poll.final_read && other.op.precedes(&poll.op))
    {
        return None;
    }

    let mut draft = Draft::of(history);
    draft.insert_record(poll, offset, stored.message.value);
    let is_witnessed = history.samples_of(&poll.key).any(|sample| {
        let is_of_this_leader = sample.epoch == Some(states[0].epoch);
        let has_ended = *sample.op.span.end() < began;
        is_of_this_leader && has_ended && sample.log_start > Some(offset)
    });
    let what = format!(
        "event {} has the deleted offset {offset}",
        poll.op.completion
    );
    Some(Planted::new(draft, what).hidden_by(BlindSpot::UnwitnessedOffset.when(!is_witnessed)))
}

/// The last final read has an old value of a record key whose tombstone is gone.
pub fn show_deleted_key<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let history = &run.history;
    let stored = Stored::some(run, rng).filter(|stored| !stored.message.is_tombstone)?;
    let (message, offset) = (stored.message, stored.record.offset);
    message.record_key.as_ref()?;
    let of_record_key = |other: &&Message| other.record_key == message.record_key;
    let updates: Vec<&Message> = history
        .messages_of(&message.key)
        .filter(of_record_key)
        .collect();

    let polls = history.last_final_read(&message.key);
    let is_read = |update: &&Message| {
        let mut records = polls.iter().flat_map(|poll| &poll.records);
        records.any(|record| record.value == Some(update.value))
    };
    let is_later_tombstone = |update: &&Message| {
        update.is_tombstone && update.offset > message.offset && Stored::of(run, update).is_some()
    };
    if updates.iter().any(is_read) || !updates.iter().any(is_later_tombstone) {
        return None;
    }
    let poll = polls.iter().find(|poll| poll.surrounds(offset))?;
    let mut draft = Draft::of(history);
    draft.insert_record(poll, offset, message.value);
    let what = format!(
        "event {} has offset {offset} of a deleted key",
        poll.op.completion
    );
    let is_hidden = blind_spots::may_outlast_tombstone(history, &message.op, poll);
    Some(Planted::new(draft, what).hidden_by(BlindSpot::EarlyRemoval.when(is_hidden)))
}
