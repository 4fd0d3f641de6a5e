//! `unwritten-read`: a poll returned a message that was never sent, or a corrupt one.
//!
//! A send that failed or never completed is still a send, so reading its message is `G1a` or legal.
//! A record with a bad checksum counts whether or not it was sent; its value is null, and the
//! reason is recorded with it. (jepsen.tests.kafka throws an exception here: section 7.)

use checker_history::{Op, OpId, Record, RunKind, Value};
use serde_json::Value as Json;

use crate::definition::{
    Anomaly, Context, Counted, Describe, InLists, InLogs, ListContext, ListSearch, Picture, Search,
    Tag,
};
use crate::facts::Facts;
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::list_append::detail::report_elements;
use crate::lookup::logs::among;
use crate::lookup::{Confirmed, Listed, Lookup, require, text};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule};
use crate::wording::{fill, has};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "unwritten-read",
    title: "Corrupt or unwritten messages",
    meaning: "A client read a value that was never written, or a message with a wrong checksum.",
    cause: "Corruption on disk or on the wire, or messages from another partition.",
    sketch: "sent 5 6 7  ·  read 5 ? 7",
    rank: 70,
    describe: Describe::By(describe),
    lists: Some(InLists {
        under_every_model: Some("only appended elements are read, under every model"),
        search: ListSearch::Alone(find_in_lists),
        recheck: recheck_in_lists,
    }),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "consumers poll only messages that were sent, and get them intact",
        "record batch checksum",
    ),
    guarantee: Some(Guarantee::Integrity),
    tags: &[Tag::Jepsen],
    needs: &[Need::Deliveries],
    counted: Counted::Each(
        "polled message was corrupt or never sent",
        "polled messages were corrupt or never sent",
    ),
    picture: Picture::WrongMessage,
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// Finds reads of messages that were never sent.
fn find(context: &Context, findings: &mut Findings) {
    let facts = context.facts;
    for key in &facts.keys {
        for message in key.messages.iter().filter(|message| message.sends == 0) {
            findings.add(Kind::UnwrittenRead, key.key, || {
                let offset = key.first_offset(message);
                Details::new(facts.history)
                    .key(key.key)
                    .value(message.value)
                    .offset(offset)
                    .reader(message.first_reader())
            });
        }
    }
    for (id, op) in facts.data_ops() {
        let corrupt = facts
            .history
            .detail(op)
            .map_or(&[][..], |detail| &detail.corrupt);
        for (position, why) in corrupt {
            damaged(facts, findings, (id, op), *position, why);
        }
    }
}

fn damaged(
    facts: &Facts,
    findings: &mut Findings,
    (id, op): (OpId, &Op),
    position: u32,
    why: &str,
) {
    let mut before = 0;
    let run = facts.history.runs(op).iter().find(|run| {
        before += run.len;
        before > position
    });
    let Some(run) = run.filter(|run| run.kind == RunKind::Poll) else {
        return;
    };
    let at = position - (before - run.len);
    let record: Record = facts.history.records(run)[at as usize];
    findings.add(Kind::UnwrittenRead, run.key, || {
        Details::new(facts.history)
            .key(run.key)
            .value(Value::NULL)
            .offset(record.offset())
            .reader(Some(id))
            .corrupt(why.to_owned())
    });
}

/// Finds elements that were read but never appended. Elle has no verdict on those.
fn find_in_lists(context: &ListContext, findings: &mut Findings) {
    report_elements(
        context.lists,
        Kind::UnwrittenRead,
        |one| one.appends == 0,
        findings,
    );
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    if finding.details.contains_key("corrupt") {
        return require(raw.op(finding, "reader").is_some(), "a consumer polled it");
    }
    let seen = raw.message(finding)?;
    require(seen.sends.is_empty(), "nobody sent it")?;
    require(
        among(raw, raw.op(finding, "reader"), &seen.polls),
        "the reader polled it",
    )
}

/// Confirms that an element was read and never appended.
fn recheck_in_lists(raw: &Lookup, finding: &Listed) -> Confirmed {
    let ops = raw.history.ops().iter();
    let (key, value) = (text(finding, "key"), &finding.details["value"]);
    let (mut read, mut wrote) = (false, false);
    for op in ops {
        read |= raw.has(op, RunKind::Read, key, value);
        wrote |= raw.has(op, RunKind::Append, key, value);
    }
    require(read && !wrote, "it was read, and nobody appended it")
}

fn describe(witness: &Json) -> String {
    let sentence = if has(witness, "corrupt") {
        "operation {reader} polled a corrupt message from {key} at offset {offset}: {corrupt}."
    } else if has(witness, "reader") {
        "operation {reader} polled {message}, which no producer sent."
    } else {
        "{message} was read, but never written."
    };
    fill(witness, sentence)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn a_phantom_and_a_damaged_record() {
        let findings = own(r#"
            0 ok send x=1@0
            1 ok poll x:1@0,77@1
            {"process":2,"type":"ok","f":"poll","value":[["poll",{"x":[[0,1],[2,null,{"corrupt":"crc"}]]}]]}
        "#);
        let found = &findings.get(Kind::UnwrittenRead).expect("found").listed;
        assert_eq!(found.len(), 2);
        assert_eq!(
            (&found[0].details()["value"], &found[0].details()["reader"]),
            (&json!(77), &json!(3))
        );
        assert_eq!(found[1].details()["corrupt"], json!("crc"));
        assert_eq!(
            (&found[1].details()["key"], &found[1].details()["offset"]),
            (&json!("x"), &json!(2))
        );
    }

    #[test]
    fn null_is_a_message_like_any_other() {
        let sent = r#"{"type":"ok","f":"send","value":[["send","x",[0,null]],["send","x",[1,1]]]}"#;
        let read = r#"{"type":"ok","f":"poll","value":[["poll",{"x":[[0,null],[1,1]]}]]}"#;
        assert!(names(&own(&format!("{sent}\n{read}"))).is_empty());
        assert_eq!(own(read).total(Kind::UnwrittenRead), 2);
        let lost = own(&format!("{sent}\n{}", read.replace("[0,null],", "")));
        assert_eq!(lost.total(Kind::LostWrite), 1);
    }

    #[test]
    fn a_send_that_never_completed_may_be_read() {
        let findings = own("
            0> send x=1
            1 ok poll x:1@0
        ");
        assert!(names(&findings).is_empty());
    }
}
