//! `stale-value`: a sink that keeps each key's latest value does not end with that value.
//!
//! The key has an older value, is back although it was deleted, or is missing. Only the final list
//! counts, because at-least-once delivery lets a sink repeat older inputs on its way there. An
//! input whose send was indeterminate may be the latest, unless reads of the input topic show that
//! it is absent or comes earlier.
//!
//! A key whose last input the application has not got to is `application-stalled` instead.

use checker_history::application::{ABSENT, Aggregate, END_OF_OUTPUT};
use serde_json::Value as Json;

use super::shared::aggregation::latest;
use super::shared::pipeline;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::evidence::full_reads::FullReads;
use crate::findings::Findings;
use crate::findings::losses::ProvenLosses;
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require, text};
use crate::need::Need;
use crate::promise::{Allowed, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "stale-value",
    title: "Stale values",
    meaning: "A sink that keeps each key's latest value ends with an older value, with a key that \
              was deleted, or without a key.",
    cause: "The application repeats a write after later ones, ignores a failed write, or commits \
            its offsets before it has written.",
    sketch: "in a=1 a=2  ·  out a=1",
    rank: 527,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "each key's final value is that of its latest input",
        source::APPLICATION,
    ),
    tags: &[Tag::Keyless],
    counted: Counted::Each(
        "key lacks its latest value",
        "keys lack their latest values",
    ),
    picture: Picture::Recovery,
    needs: &[Need::Application],
    ..InLogs::found_by(Search::Messages(find), recheck)
};

fn find(context: &Context, _: &FullReads, losses: &mut ProvenLosses, findings: &mut Findings) {
    let facts = context.facts;
    let history = facts.history;
    // A part of a history lacks some of the inputs.
    let end = history.observed(END_OF_OUTPUT).next();
    let Some(end) = end.filter(|_| !history.partial) else {
        return;
    };
    for (position, destination) in pipeline::checked_destinations(history) {
        if destination.aggregate != Some(Aggregate::Latest) {
            continue;
        }
        for (name, key) in latest::keys_of(facts, losses, position.unwrap_or(0)) {
            let Some(mismatch) = key.mismatch() else {
                continue;
            };
            let kind = match key.was_passed {
                true => Kind::StaleValue,
                false => Kind::ApplicationStalled,
            };
            let (listed, latest) = (mismatch.listed, mismatch.latest);
            findings.add_whole(kind, 1, || {
                pipeline::details_about(history, position, &destination)
                    .record_key(serde_json::json!(name))
                    .json("listed", listed.map(|row| row.total as i64))
                    .json("latest", latest.map(|update| update.number))
                    .json(
                        "deleted",
                        latest.is_some_and(|update| update.value == ABSENT),
                    )
                    .writer(latest.map(|update| update.writer))
                    .op(Some(end.id))
            });
        }
    }
}

pub(super) fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let position = pipeline::destination_of(finding);
    let key = text(finding, "record-key");
    let listed = integer(finding, "listed");
    let mut rows = raw.history.totals(position).filter(|row| row.key == key);
    let is_as_listed = match listed {
        Some(number) => rows.any(|row| row.total as i64 == number),
        None => rows.next().is_none(),
    };
    require(is_as_listed, "that is what the sink has listed for the key")?;
    let Some(latest) = integer(finding, "latest") else {
        return Ok(());
    };
    let mut inputs = raw.history.amounts(position);
    let input = inputs.find(|input| input.number == latest && input.key == key);
    require(
        input.is_some_and(|input| input.amount as i64 != listed.unwrap_or(ABSENT)),
        "the key's latest input gives it another value",
    )
}

pub(super) fn describe(witness: &Json) -> String {
    let problem = match (witness["listed"].as_i64(), witness["latest"].as_i64()) {
        (Some(listed), Some(latest)) if witness["deleted"] == true => {
            format!("has the value of input {listed}, although input {latest} deleted it later")
        }
        (Some(listed), Some(latest)) => {
            format!("has the value of input {listed}, although input {latest} came later")
        }
        (Some(listed), None) => format!("has the value of input {listed}, which was not stored"),
        (None, latest) => format!(
            "is missing, although input {} gave it a value",
            latest.unwrap_or_default()
        ),
    };
    let (key, place) = (pipeline::record_key(witness), pipeline::place(witness));
    format!("the key {key}{place} {problem}.")
}
