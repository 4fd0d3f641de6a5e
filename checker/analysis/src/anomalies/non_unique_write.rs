//! `non-unique-write`: the workload sent the same value to one key twice.
//!
//! Every analysis identifies messages by value, so such a history proves nothing about those
//! values. The verdict is `unknown`, unless the rest of the history contains an anomaly.

use checker_history::{KeyId, RunKind};
use serde_json::Value as Json;

use crate::definition::{
    Anomaly, Context, Counted, Describe, InLists, InLogs, ListContext, ListSearch, Picture, Search,
};
use crate::facts::{Facts, Message};
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::list_append::detail::report_elements;
use crate::lookup::lists::appends;
use crate::lookup::logs::among;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require, text};
use crate::promise::{Allowed, rule};
use crate::wording::{fill, has};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "non-unique-write",
    title: "Non-unique writes",
    meaning: "The workload wrote the same value twice, but the checker needs unique values.",
    cause: "A bug in the test, not in the broker.",
    sketch: "send A  ·  send A",
    rank: 350,
    describe: Describe::By(describe),
    lists: Some(InLists {
        under_every_model: Some("elements must be unique, or they cannot be told apart"),
        search: ListSearch::Alone(find_in_lists),
        recheck: recheck_in_lists,
    }),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "message values must be unique, or they cannot be told apart",
        "history format",
    ),
    counted: Counted::Each("value was sent twice", "values were sent twice"),
    picture: Picture::WrongMessage,
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// Finds values that were sent more than once.
fn find(context: &Context, findings: &mut Findings) {
    let facts = context.facts;
    for key in &facts.keys {
        for message in key.messages.iter().filter(|message| message.sends > 1) {
            findings.add(Kind::NonUniqueWrite, key.key, || {
                Details::new(facts.history)
                    .key(key.key)
                    .value(message.value)
                    .count(times(facts, key.key, message))
                    .writer(message.writer())
            });
        }
    }
}

/// The number of sends of a message. `Message::sends` saturates at 255.
fn times(facts: &Facts, key: KeyId, message: &Message) -> usize {
    if message.sends < u8::MAX {
        return usize::from(message.sends);
    }
    let runs = facts.data_ops().flat_map(|(_, op)| facts.history.runs(op));
    let sends = runs.filter(|run| run.kind == RunKind::Send && run.key == key);
    let records = sends.flat_map(|run| facts.history.records(run));
    records
        .filter(|record| record.value == message.value)
        .count()
}

/// Finds elements that were appended twice. Elle has no verdict on those.
fn find_in_lists(context: &ListContext, findings: &mut Findings) {
    report_elements(
        context.lists,
        Kind::NonUniqueWrite,
        |one| one.appends > 1,
        findings,
    );
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let seen = raw.message(finding)?;
    let count = integer(finding, "count");
    let times = i64::try_from(seen.sends.len()).ok();
    require(
        seen.sends.len() > 1 && (count.is_none() || count == times),
        "it was sent so often",
    )?;
    require(
        among(raw, raw.op(finding, "writer"), &seen.sends),
        "its writer sent it",
    )
}

/// Confirms that an element was appended more than once.
fn recheck_in_lists(raw: &Lookup, finding: &Listed) -> Confirmed {
    let (key, value) = (text(finding, "key"), &finding.details["value"]);
    let runs = raw.history.ops().iter().flat_map(|op| raw.history.runs(op));
    let times = runs.filter(|run| {
        let records = raw.history.records(run).iter();
        let mut values = records.map(|record| raw.history.values().json(record.value));
        appends(raw, run, key) && values.any(|one| one == *value)
    });
    require(times.count() > 1, "it was appended more than once")
}

fn describe(witness: &Json) -> String {
    let sentence = if has(witness, "count") {
        "message {value} of {key} was written {count} times, but the workload must write each \
         value once."
    } else {
        "message {value} of {key} was written more than once, but the workload must write each \
         value once."
    };
    fill(witness, sentence)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn sent_twice() {
        let findings = own("
            0 fail send x=1
            0 ok send x=1@0
            1 ok poll x:1@0
        ");
        assert_eq!(findings.total(Kind::NonUniqueWrite), 1);
    }

    #[test]
    fn one_value_may_go_to_two_keys() {
        let findings = own("
            0 ok send x=1@0 y=1@0
            1 ok poll x:1@0 y:1@0
        ");
        assert!(names(&findings).is_empty());
    }
}
