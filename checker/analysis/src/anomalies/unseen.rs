//! `unseen`: a message was acknowledged and never read.
//!
//! In the checker's own dialect this is the fallback when no loss can be proven: the message was
//! acknowledged, no poll of any outcome returned it, it is not `lost-write`, `lost-tail` or
//! `vanished`, and it was not deleted. It may be merely slow, so by itself it makes a run
//! `stalled`. jepsen.tests.kafka counts, at the last ok operation, what ok operations sent and no
//! ok operation polled.
//!
//! If an ok poll does not record its result, it is unknown which messages went unread. Neither this
//! type nor any other that depends on that is reported then.
//!
//! (jepsen.tests.kafka merges its sets so that it counts all messages of a key whose first ok poll
//! is the very last ok operation, and to which no ok operation sent. The Jepsen dialect keeps this
//! quirk.)

use std::cell::{Cell, LazyCell};
use std::collections::BTreeMap;

use checker_base::text::in_words;
use checker_history::{KeyId, OpId, Outcome, RunKind, Value};
use serde_json::{Map, Value as Json};

use crate::definition::{Anomaly, Context, Counted, InLogs, Search, Tag};
use crate::evidence::full_reads::FullReads;
use crate::evidence::losses::ProvenLosses;
use crate::evidence::watermarks::KeyResponses;
use crate::facts::compaction::END;
use crate::facts::{Dialect, Facts, KeyFacts, Message, NONE};
use crate::findings::{About, Details, Finding, Findings};
use crate::kind::Kind;
use crate::lookup::{Claim, Lookup, claim, unseen_messages};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};
use crate::wording::{few, fields};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "unseen",
    title: "Unseen messages",
    meaning: "Messages were acknowledged and never polled, but nothing proves that they are lost.",
    cause: "A consumer or the high watermark is stuck.",
    sketch: "ack 7 8 9  ·  read up to 6",
    rank: 630,
    describe: Some(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "an acknowledged message eventually becomes readable",
        "this checker: stalled, not invalid",
    ),
    exceptions: &[
        rule(
            Allowed::LeaderChangedUnread,
            "the message may be lost under these settings",
            source::ACKS,
        )
        .under(ProfileId::Acks1),
        rule(
            Allowed::Always,
            "the message may be lost under these settings",
            source::ACKS,
        )
        .under(ProfileId::AtMostOnce),
        rule(
            Allowed::LeaderChanged,
            "the message may be lost under these settings",
            source::KIP_966,
        )
        .under(ProfileId::OneCopy),
        rule(
            Allowed::Never,
            "every acknowledged message is eventually polled",
            source::JEPSEN_KAFKA,
        )
        .under(ProfileId::Jepsen),
    ],
    guarantee: Some(Guarantee::Durability),
    tags: &[Tag::Jepsen, Tag::Grave, Tag::Liveness, Tag::Compaction],
    needs: &[Need::Acknowledgements],
    counted: Counted::Each(
        "acknowledged message was never polled",
        "acknowledged messages were never polled",
    ),
    ..InLogs::found_by(Search::Messages(find), recheck)
};

/// The types that depend on knowing that a message was not delivered.
const NEED_POLL_RESULTS: [Kind; 10] = [
    Kind::LostWrite,
    Kind::LostTail,
    Kind::Vanished,
    Kind::TornTransaction,
    Kind::CommittedOffsetOverrun,
    Kind::ReadSkew,
    Kind::GNonadjacentItem,
    Kind::G2Item,
    Kind::EmptyTransactionGraph,
    Kind::Unseen,
];

/// Finds unseen messages, and reports them all in one finding.
fn find(context: &Context, _: &FullReads, losses: &mut ProvenLosses, findings: &mut Findings) {
    let (facts, watermarks) = (context.facts, context.watermarks);
    let limit = context.options.limit;
    if facts.history.untold > 0 {
        findings.forget(&NEED_POLL_RESULTS);
        return;
    }
    let last = facts
        .data_ops()
        .filter(|(_, op)| op.outcome == Outcome::Ok)
        .last();
    let deletes = facts.history.deletes_records();
    let last_deletions = last_deletions(facts);
    let mut unseen: BTreeMap<KeyId, Vec<Value>> = BTreeMap::new();
    for key in &facts.keys {
        let responses = watermarks.of(key.key);
        let requested = responses.requested_below(u32::MAX);
        let log_start = responses.log_start.filter(|_| deletes).max(requested);
        let expired = LazyCell::new(|| last_expiry(facts, key, responses));
        let expired_so_far = Cell::new(0);
        let deleted = |message: &Message| match key.last(message) {
            // Without an offset, it may have been deleted unless it was sent too late for that.
            NONE => {
                let sent = message
                    .writer()
                    .map_or(0, |id| facts.history.op(id).invoked.seq);
                last_deletions.get(&key.key).is_some_and(|&end| sent < end)
                    || expired.is_some_and(|(end, vacant)| {
                        sent < end && expired_so_far.replace(expired_so_far.get() + 1) < vacant
                    })
            }
            last => log_start.is_some_and(|start| key.log.offsets.at(last) < start),
        };
        let start = key
            .messages
            .iter()
            .enumerate()
            .filter(|&(number, message)| match facts.dialect {
                Dialect::Jepsen => message.sent_ok() && !message.read_ok(),
                Dialect::Own => {
                    message.acknowledged()
                        && !message.read()
                        && !deleted(message)
                        && !(facts.compaction()).may_have_removed(key.key, number as u32, END)
                        && !losses.holds(key.key, number as u32)
                }
            });
        let values: Vec<Value> = start.map(|(_, message)| message.value).collect();
        if !values.is_empty() {
            unseen.insert(key.key, values);
        }
    }
    if let Some((id, _)) = last.filter(|_| facts.dialect == Dialect::Jepsen) {
        quirk(facts, id, &mut unseen);
    }
    if unseen.is_empty() {
        return;
    }
    let time = last.map_or(-1, |(_, op)| op.completed.time);
    let total = unseen.values().map(|values| values.len() as u64).sum();
    let mut keys = unseen.iter().map(|(&key, values)| {
        let of_key = facts.key(key);
        let mut numbers = values.iter().filter_map(|it| of_key.find(*it));
        let was_committed = |it| facts.was_committed_later(key, &of_key.messages[it as usize]);
        About::from(key).inexcusable(numbers.any(was_committed))
    });
    let most_severe = keys.find(|&about| !findings.allows(Kind::Unseen, about));
    let (counts, messages) = detail(facts, unseen, limit);
    findings.add_several(Kind::Unseen, total, most_severe, || {
        Details::new(facts.history)
            .json("time", time)
            .json("unseen", counts)
            .json("messages", messages)
            .finish()
    });
}

/// By key, the end of the last request that may have deleted records. An indeterminate request may
/// take effect later, but only below the offset that it named, which later sends are not.
fn last_deletions(facts: &Facts) -> BTreeMap<KeyId, u32> {
    let mut ends: BTreeMap<KeyId, u32> = BTreeMap::new();
    for deletion in facts.history.deletions() {
        if deletion.op.outcome != Outcome::Fail && deletion.before > 0 {
            let end = ends.entry(deletion.key).or_default();
            *end = deletion.op.completed.seq.max(*end);
        }
    }
    ends
}

/// The event from which on no message can have got an offset that retention has deleted, and at
/// which no other message is known; and the number of such offsets.
fn last_expiry(facts: &Facts, key: &KeyFacts, responses: &KeyResponses) -> Option<(u32, i64)> {
    let start = responses
        .log_start
        .filter(|_| facts.history.expires_records())?;
    let vacant = (0..start).rfind(|it| key.log.index_of(*it).is_none())?;
    let passed = responses
        .answers
        .iter()
        .find(|it| it.sample.high_watermark.max(it.sample.log_start) > Some(vacant));
    let known = key.log.offsets.iter().take_while(|it| *it < start).count();
    passed.map(|it| (it.completed, start - known as i64))
}

fn detail(
    facts: &Facts,
    unseen: BTreeMap<KeyId, Vec<Value>>,
    limit: usize,
) -> (Map<String, Json>, Map<String, Json>) {
    let table = facts.history.values();
    let mut counts = Map::new();
    let mut messages = Map::new();
    for (key, mut values) in unseen {
        let name = facts.history.keys().name(key);
        values.sort_by(|&a, &b| table.compare(a, b));
        counts.insert(name.to_owned(), Json::from(values.len()));
        let listed: Vec<_> = values
            .into_iter()
            .take(limit)
            .map(|v| table.json(v))
            .collect();
        messages.insert(name.to_owned(), Json::from(listed));
    }
    (counts, messages)
}

/// Adds the keys that the last ok operation polled, and that no ok operation sent or polled before.
fn quirk(facts: &Facts, last: OpId, unseen: &mut BTreeMap<KeyId, Vec<Value>>) {
    let mut touched = vec![false; facts.keys.len()];
    for (id, op) in facts.data_ops().filter(|(_, op)| op.outcome == Outcome::Ok) {
        for run in facts.history.runs(op) {
            if id != last || run.kind == RunKind::Send {
                touched[run.key.at()] = true;
            }
        }
    }
    let runs = facts.history.runs(facts.history.op(last)).iter();
    for run in runs.filter(|run| run.kind == RunKind::Poll && !touched[run.key.at()]) {
        let values = unseen.entry(run.key).or_default();
        for (record, number) in facts.messages_of(run) {
            if number != NONE && !values.contains(&record.value) {
                values.push(record.value);
            }
        }
    }
    unseen.retain(|_, values| !values.is_empty());
}

/// Confirms that each listed message was sent, and that no ok poll returned it. The last operation
/// is excluded, because jepsen.tests.kafka counts messages that it was the first to read.
fn recheck(raw: &Lookup, finding: &Finding) -> Claim {
    let ok = |id: OpId| raw.history.op(id).outcome == Outcome::Ok;
    let data = raw
        .history
        .iter()
        .filter(|(id, op)| op.function.is_data() && ok(*id));
    let last = data.map(|(id, _)| id).last();
    let mut any = false;
    for message in unseen_messages(raw.history, finding) {
        any = true;
        let seen = raw
            .seen
            .get(&message)
            .ok_or("its messages are in the history")?;
        let read = |&(id, _): &(OpId, Option<i64>)| ok(id) && Some(id) != last;
        claim(!seen.polls.iter().any(read), "no ok poll returned it")?;
        let last_read = seen.polls.iter().any(|&(id, _)| Some(id) == last);
        claim(!seen.sends.is_empty() || last_read, "somebody sent it")?;
    }
    claim(any, "it lists messages")
}

fn describe(witness: &Json) -> String {
    let Some(counts) = witness.get("unseen").and_then(Json::as_object) else {
        return fields(witness);
    };
    let messages = witness.get("messages");
    let parts = counts.iter().take(12).map(|(key, count)| {
        let noun = match count.as_u64() {
            Some(1) => "message",
            _ => "messages",
        };
        let named = match messages.and_then(|messages| messages.get(key)) {
            Some(of_key) => format!(" ({})", few(of_key)),
            None => String::new(),
        };
        format!("{} {noun} of {key}{named}", in_words(count))
    });
    let parts: Vec<String> = parts.collect();
    format!("Never polled: {}.", parts.join(", "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn acknowledged_and_never_read() {
        let findings = own("
            0 ok send x=1@0 x=2@1 y=5@0
            1 ok poll x:1@0
        ");
        let found = &findings.get(Kind::Unseen).expect("found").listed[0].details;
        assert_eq!(found["unseen"], json!({"x": 1, "y": 1}));
        assert_eq!(found["messages"], json!({"x": [2], "y": [5]}));
        assert_eq!(findings.total(Kind::Unseen), 2);
    }

    #[test]
    fn a_poll_without_a_recorded_result_may_have_returned_anything() {
        let script = |poll: &str| {
            own(&format!(
                r#"
                0 ok send x=1@0 x=2@1 x=3@2 x=4@3
                1 ok poll x:1@0
                {{"process":1,"type":"ok","f":"poll","value":{poll}}}
                1 ok poll x:3@2
            "#
            ))
        };
        let known = script(r#"[["poll",{}]]"#);
        assert_eq!(names(&known), ["lost-write", "poll-skip", "unseen"]);
        for poll in [r#"[["poll"]]"#, r#"[ ["poll", null] ]"#, "null"] {
            let findings = script(poll);
            assert!(
                names(&findings).is_empty(),
                "{poll}: {:?}",
                names(&findings)
            );
        }
    }

    #[test]
    fn expired_messages_are_not_unseen() {
        let findings = own(r#"
            {"process":"sampler","type":"ok","f":"config","value":{"topic-config":{"retention.ms":1000}}}
            0 ok send x=1@0 x=2@1
            1 ok poll x:2@1
            sample x start=1 hw=2 epoch=0 asked=1
        "#);
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
        let findings = own(r#"
            {"process":"sampler","type":"ok","f":"config","value":{"topic-config":{}}}
            0 ok send x=1@0 x=2@1
            1 ok poll x:1@0
            sample x start=2 hw=2 epoch=1 asked=2
        "#);
        assert_eq!(
            names(&findings),
            ["wrong-log-start", "unseen"],
            "nobody had asked for a deletion"
        );
    }

    #[test]
    fn a_deletion_excuses_only_earlier_messages_without_an_offset() {
        let value = json!({"key": "x", "before": 1});
        let event = |it| json!({"process": 7, "type": it, "f": "delete-records", "value": value});
        for (outcome, unseen) in [("ok", 1), ("info", 1), ("fail", 2)] {
            let (invoked, completed) = (event("invoke"), event(outcome));
            let findings = own(&format!(
                "0 ok send x=1\n{invoked}\n{completed}\n0> send x=2\n0< ok send x=2"
            ));
            assert_eq!(findings.total(Kind::Unseen), unseen, "{outcome}");
        }
    }

    #[test]
    fn unacknowledged_messages_may_stay_unread() {
        let findings = own("
            0 info send x=1
            1 fail send x=2
            2> send x=3
        ");
        assert!(names(&findings).is_empty());
    }
}
