//! `wrong-aggregate`: the final value of a key is not the count or the sum of its inputs.
//!
//! The application has stopped, and its output was then read to the end. Each acknowledged input
//! must count once. One that the brokers lost may count or not, and one that is in its topic twice
//! may count again. One whose send was indeterminate may count or not, unless reads of the input
//! topic have settled whether it was stored. A key without a result has the value 0.
//!
//! A key whose last inputs the application has not got to is `application-stalled` instead.

use checker_history::application::{Aggregate, END_OF_OUTPUT, LISTING};
use serde_json::Value as Json;

use super::shared::aggregation::{self, KeyTotals};
use super::shared::pipeline;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::evidence::full_reads::FullReads;
use crate::findings::losses::ProvenLosses;
use crate::findings::{Details, Finding, Findings};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require, text};
use crate::need::Need;
use crate::promise::{Allowed, rule, source};
use crate::wording::field;

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "wrong-aggregate",
    title: "Wrong aggregates",
    meaning: "The final value of a key is not the count or the sum of its acknowledged inputs.",
    cause: "The application does not commit its state and its offsets together, so it counts \
            inputs twice or forgets them.",
    sketch: "in a a a  ·  out a=4",
    rank: 525,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "each key's final value is the count or the sum of its inputs",
        source::APPLICATION,
    ),
    tags: &[Tag::Keyless],
    counted: Counted::Each(
        "key has a wrong final value",
        "keys have wrong final values",
    ),
    picture: Picture::Recovery,
    needs: &[Need::Application],
    ..InLogs::found_by(Search::Messages(find), recheck)
};

fn find(context: &Context, _: &FullReads, losses: &mut ProvenLosses, findings: &mut Findings) {
    let facts = context.facts;
    let history = facts.history;
    // A part of a history lacks some of the inputs.
    let Some(end) = history
        .observed(END_OF_OUTPUT)
        .next()
        .filter(|_| !history.partial)
    else {
        return;
    };
    for (position, destination) in pipeline::checked_destinations(history) {
        let Some(aggregate @ (Aggregate::Count | Aggregate::Sum)) = destination.aggregate else {
            continue;
        };
        let keys = aggregation::keys_of(facts, losses, position.unwrap_or(0), &destination);
        for (name, key) in keys {
            if key.is_right() {
                continue;
            }
            let kind = match key.is_stalled() {
                true => Kind::ApplicationStalled,
                false => Kind::WrongAggregate,
            };
            let shown = key.first_sign(facts).unwrap_or(end.id);
            let details = pipeline::details_about(history, position, &destination)
                .json("aggregate", aggregate.name())
                .record_key(serde_json::json!(name))
                .op(Some(shown));
            findings.add_whole(kind, 1, || with_totals(details, &key));
        }
    }
}

fn with_totals(details: Details, key: &KeyTotals) -> Finding {
    let last = key.last();
    let acknowledged = key.inputs.iter().filter(|input| input.is_due).count();
    details
        .json("total", last.map(|last| number(last.total)))
        .json("partition", last.map(|last| last.partition))
        .offset(last.map(|last| last.offset))
        .json("least", number(key.bounds.least))
        .json("most", number(key.bounds.most))
        .json("acknowledged", acknowledged)
        .json("in-doubt", key.inputs.len() - acknowledged)
        .writer(key.inputs.first().map(|input| input.writer))
        .finish()
}

/// An integer if it is one, and null if it is infinite.
fn number(value: f64) -> Json {
    match value.fract() == 0.0 && value.abs() < 1e15 {
        true => Json::from(value as i64),
        false => Json::from(value),
    }
}

pub(super) fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let value = |name| finding.details.get(name).and_then(Json::as_f64);
    let totals = raw.history.totals(pipeline::destination_of(finding));
    let last = totals
        .filter(|total| total.key == text(finding, "record-key"))
        .filter(|total| value("total").is_none() || total.partition == text(finding, "partition"))
        .max_by_key(|total| total.offset);
    require(
        last.map(|last| (last.offset, last.total))
            == integer(finding, "offset").zip(value("total")),
        "that is the key's last value",
    )?;
    let total = value("total").unwrap_or(0.0);
    let is_too_low = value("least").is_some_and(|least| total < least);
    let is_too_high = value("most").is_some_and(|most| total > most);
    require(is_too_low || is_too_high, "it is out of bounds")
}

pub(super) fn describe(witness: &Json) -> String {
    // Twelve digits hide the noise of adding decimal fractions.
    let [total, least, most] = ["total", "least", "most"].map(|name| match &witness[name] {
        value if value.is_i64() => value.as_f64(),
        value => format!("{:.11e}", value.as_f64()?).parse::<f64>().ok(),
    });
    let expected = match (least, most) {
        (Some(least), Some(most)) if least < most => format!("between {least} and {most}"),
        (Some(least), None) => format!("at least {least}"),
        (None, Some(most)) => format!("at most {most}"),
        _ => least.unwrap_or_default().to_string(),
    };
    let found = match total {
        Some(total) if witness["partition"] == LISTING => {
            format!("is listed with the value {total}")
        }
        Some(total) => format!(
            "ends with the value {total} (offset {} of {})",
            field(witness, "offset"),
            field(witness, "partition")
        ),
        None => "has no value".to_owned(),
    };
    let doubt = match witness["in-doubt"].as_u64() {
        Some(count @ 1..) => format!(", since {count} of them may not have been stored"),
        _ => String::new(),
    };
    format!(
        "the key {}{} {found}, but the {} of its inputs is {expected}{doubt}.",
        pipeline::record_key(witness),
        pipeline::place(witness),
        field(witness, "aggregate"),
    )
}
