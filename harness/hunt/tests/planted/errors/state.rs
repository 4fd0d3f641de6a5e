//! State that a broker gets wrong: producer ids, transactional ids, and a replica's log.

use harness_base::rng::Rng;
use serde_json::json;

use super::{Planted, pick};
use crate::blind_spots::BlindSpot;
use crate::draft::Draft;
use crate::history::{Outcome, Source};
use crate::runs::Run;

/// A new producer gets the id of another one, with or without a transactional id.
pub fn reuse_producer_id<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let events = &run.history.events;
    let ids = events.iter().enumerate().filter_map(|(line, event)| {
        let id = match event["transactional-id"].is_string() {
            true => &event["producer"][0],
            false if event["value"]["kind"] == "producer-id" => &event["value"]["producer"][0],
            false => return None,
        };
        Some((line, id.as_i64()?))
    });
    let ids: Vec<(usize, i64)> = ids.collect();
    let &(line, id) = pick(rng, &ids)?;
    let mut draft = Draft::of(&run.history);
    draft.observe_after(line, &json!({"kind": "producer-id", "producer": [id, 0]}));
    let what = format!("a new producer gets the id {id} after event {line}");
    Some(Planted::new(draft, what))
}

/// A transaction that was aborted is refused instead, soon after its producer's last commit.
pub fn expire_transactional_id<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let history = &run.history;
    let messages = history.messages.iter();
    let aborted: Vec<_> = messages
        .filter(|sent| sent.outcome == Outcome::Fail)
        .collect();
    let op = &pick(rng, &aborted)?.op;
    let completion = history.completion_of(op);
    let name = completion.get("transactional-id")?;
    let mut earlier = history.messages.iter().filter(|sent| sent.op.precedes(op));
    let commit =
        earlier.rfind(|sent| history.completion_of(&sent.op)["transactional-id"] == *name)?;
    let since_commit = commit.op.until(op);
    let mut meanwhile = history.events[since_commit.invocation..=op.completion].iter();
    let has_rival = meanwhile.any(|event| {
        event["transactional-id"] == *name && event["process"] != completion["process"]
    });
    let settings = &history.events[0]["value"];
    let half_timeout = settings["transaction-timeout-ms"].as_i64()? * 500_000;
    let lifetime = history.lifetime("transactional-id-expiration-ms", 1);
    let age = since_commit.span.end() - since_commit.span.start();
    let is_young = age < lifetime.unwrap_or(i64::MAX).min(half_timeout);
    let has_wrong_clock = history.has_fault_during("clock", &since_commit);
    let was_initialised = history.events[op.invocation]["producer"].is_array();
    if commit.outcome != Outcome::Ok
        || !was_initialised
        || has_rival
        || !is_young
        || has_wrong_clock
    {
        return None;
    }
    let mut draft = Draft::of(history);
    draft.event(op.completion)["error"] = json!({"code": "INVALID_PRODUCER_ID_MAPPING"});
    let what = format!("event {} finds its transactional id expired", op.completion);
    let mut before = history.events[..=op.completion].iter();
    let has_late_request = before.any(|event| {
        event["transactional-id"] == *name
            && event["unanswered"]
                .as_array()
                .is_some_and(|it| !it.is_empty())
    });
    let has_late_request = has_late_request
        || ["delay-request", "duplicate-request"].iter().any(|kind| {
            history.events[..op.completion]
                .iter()
                .any(|event| event["f"] == *kind)
        });
    let blind_spot = (BlindSpot::LateRequest.when(has_late_request))
        .or(BlindSpot::WeakSettings.when(settings["profile"] == "one-copy"));
    Some(Planted::new(draft, what).hidden_by(blind_spot))
}

/// A replica's log ends in a corrupt batch, so the harness records that instead of the log.
pub fn break_replica<'r>(run: &'r Run, rng: &mut Rng) -> Option<Planted<'r>> {
    let reads = run.history.reads.iter();
    let audits: Vec<_> = reads.filter(|read| read.source == Source::Audit).collect();
    let audit = pick(rng, &audits)?;
    let (line, key) = (audit.op.completion, &audit.key);
    let mut draft = Draft::of(&run.history);
    let log = draft.event(line)["value"].as_object_mut()?.remove(key)?;
    let what = format!(
        "broker {} cannot be read to the end of {key}",
        log["broker"]
    );
    let value = json!({"kind": "unreadable-replica", "message": what, "broker": log["broker"]});
    draft.observe_after(line, &value);
    Some(Planted::new(draft, what))
}
