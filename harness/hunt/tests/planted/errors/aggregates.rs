//! Wrong aggregates. A simulation runs no application, so the results of a correct one are computed
//! from the true log.

use std::collections::BTreeSet;

use harness_base::rng::Rng;
use serde_json::{Value as Json, json};

use super::{Planted, position_below};
use crate::blind_spots::{self, BlindSpot};
use crate::draft::Draft;
use crate::history::Outcome;
use crate::runs::Run;

/// The number of record keys by which the application counts.
const KEYS: usize = 4;

fn key_of(value: i64) -> usize {
    value.unsigned_abs() as usize % KEYS
}

/// An application counts the records of a topic exactly once, but one count is off by one.
pub fn miscount<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let history = &run.history;
    // The inputs of an application need values that are unique in their topic.
    let key = &history.messages.first()?.key;
    let topic = key.strip_suffix("-0")?;
    if history.messages.iter().any(|sent| sent.key != *key) {
        return None;
    }
    let polls = history.last_final_read(key);
    let records = polls.iter().flat_map(|poll| &poll.records);
    let log: Vec<i64> = records.filter_map(|record| record.value).collect();
    let distinct: BTreeSet<i64> = log.iter().copied().collect();
    // What the application read of a log that has lost or doubled records depends on its timing.
    let mut acknowledged = history
        .messages
        .iter()
        .filter(|sent| sent.outcome == Outcome::Ok);
    let is_whole = acknowledged.all(|sent| distinct.contains(&sent.value));
    let is_removing = history
        .samples
        .iter()
        .any(|sample| sample.log_start > Some(0))
        || history
            .messages
            .iter()
            .any(|sent| sent.record_key.is_some());
    if !is_whole || is_removing || distinct.len() < log.len() {
        return None;
    }

    let mut counts = [0_i64; KEYS];
    for value in log {
        counts[key_of(value)] += 1;
    }
    let control = with_application(run, topic, counts);
    let wrong = position_below(rng, KEYS);
    let difference = rng.pick(&[-1, 1]);
    counts[wrong] += difference;
    let what = format!("the count of key {wrong} is off by {difference}");
    let mut inputs = history.messages.iter();
    let has_input_in_doubt = inputs.any(|sent| {
        let is_unread = sent.outcome == Outcome::Info && !distinct.contains(&sent.value);
        key_of(sent.value) == wrong && is_unread
    });
    let is_hidden =
        difference > 0 && has_input_in_doubt && blind_spots::may_lose_only_copy(history);
    let has_aborted_input = history.messages.iter().any(|sent| {
        key_of(sent.value) == wrong
            && sent.outcome == Outcome::Fail
            && distinct.contains(&sent.value)
            && blind_spots::may_have_met_late_end_txn(history, &sent.op)
    });
    let blind_spot = (BlindSpot::WeakSettings.when(is_hidden))
        .or(BlindSpot::LateRequest.when(difference < 0 && has_aborted_input));
    Some(Planted {
        control: Some(control),
        blind_spot,
        ..Planted::new(with_application(run, topic, counts), what)
    })
}

fn with_application<'r>(run: &'r Run, topic: &str, counts: [i64; KEYS]) -> Draft<'r> {
    let mut draft = Draft::of(&run.history);
    let settings = &mut draft.event(0)["value"];
    settings["guarantee"] = json!("exactly-once");
    settings["input-topic"] = json!(topic);
    settings["application-outputs"] = json!([{"aggregate": "count"}]);

    let inputs: Vec<Json> = (run.history.messages.iter())
        .map(|sent| json!([sent.value, key_of(sent.value).to_string(), 1]))
        .collect();
    let totals: Vec<Json> = (0..KEYS)
        .map(|key| json!([key, key.to_string(), counts[key]]))
        .collect();
    draft.observe(&json!({"kind": "amounts", "message": "", "inputs": inputs}));
    draft.observe(&json!({"kind": "totals", "message": "", "records": {"counts-0": totals}}));
    draft.observe(&json!({"kind": "end-of-output", "message": ""}));
    draft
}
