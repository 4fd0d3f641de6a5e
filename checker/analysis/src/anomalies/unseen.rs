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
//! (jepsen.tests.kafka also reports the polled messages of a key whose first ok poll is the very
//! last ok operation, and to which no ok operation sent. That decides verdicts, so the Jepsen
//! dialect does the same.)

use std::collections::{BTreeMap, BTreeSet};

use checker_base::text::in_words;
use checker_history::{KeyId, OpId, Outcome, RunKind, Value};
use serde_json::{Map, Value as Json};

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::full_reads::FullReads;
use crate::excuses::Grounds;
use crate::excuses::{Lack, Ruling};
use crate::facts::{Dialect, Facts, KeyFacts, NONE};
use crate::findings::losses::ProvenLosses;
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, require, unseen_messages};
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
    describe: Describe::By(describe),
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
            Allowed::UNREPLICATED,
            "the message may be lost under these settings",
            source::ACKS,
        )
        .under(ProfileId::Acks1),
        rule(
            Allowed::UNREAD,
            "the message may be lost under these settings",
            source::ACKS,
        )
        .under(ProfileId::AtMostOnce),
        rule(
            Allowed::ONLY_COPY,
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

/// Finds unseen messages. Those that the profile forbids are one finding, and so are the others.
fn find(
    context: &Context,
    full_reads: &FullReads,
    losses: &mut ProvenLosses,
    findings: &mut Findings,
) {
    let facts = context.facts;
    let limit = context.options.limit;
    if facts.history.untold > 0 {
        findings.forget(&NEED_POLL_RESULTS);
        return;
    }
    let last = facts
        .data_ops()
        .filter(|(_, op)| op.outcome == Outcome::Ok)
        .last();
    let time = last.map_or(-1, |(_, op)| op.completed.time);
    let report = |unseen: Unseen, claim: Option<Claim>, findings: &mut Findings| {
        let total = unseen.values().map(|values| values.len() as u64).sum();
        if total == 0 {
            return;
        }
        let claim = claim.unwrap_or_else(Claim::of_run);
        findings.add_several(Kind::Unseen, total, claim, || {
            let (counts, messages) = detail(facts, unseen, limit);
            Details::new(facts.history)
                .time(time)
                .json("unseen", counts)
                .json("messages", messages)
        });
    };
    if facts.dialect == Dialect::Jepsen {
        let mut unseen = by_jepsen(facts);
        if let Some((id, _)) = last {
            add_keys_first_polled_by(facts, id, &mut unseen);
        }
        return report(unseen, None, findings);
    }
    let [mut forbidden, mut allowed] = [(); 2].map(|()| (Unseen::new(), None));
    for key in &facts.keys {
        for (number, claim) in unremoved(context, full_reads, key, losses, findings) {
            let ruling = findings.rule(Kind::Unseen, &claim.on(Grounds::None));
            let (messages, most_severe) = match ruling {
                Ruling::Forbidden => &mut forbidden,
                _ => &mut allowed,
            };
            let value = key.messages[number as usize].value;
            messages.entry(key.key).or_default().push(value);
            if most_severe.is_none() || matches!(ruling, Ruling::NotJudged(_)) {
                *most_severe = Some(claim.on(Grounds::None));
            }
            let unread = claim.dismissal().unwrap_or(Ruling::NotJudged(Lack::Read));
            let is_forbidden = ruling == Ruling::Forbidden;
            losses.unproven(key.key, number, if is_forbidden { unread } else { ruling });
        }
    }
    report(forbidden.0, forbidden.1, findings);
    report(allowed.0, allowed.1, findings);
}

/// The unseen messages by key.
type Unseen = BTreeMap<KeyId, Vec<Value>>;

fn by_jepsen(facts: &Facts) -> Unseen {
    let of_key = |key: &KeyFacts| {
        let unread = key
            .messages
            .iter()
            .filter(|it| it.sent_ok() && !it.read_ok());
        (key.key, Vec::from_iter(unread.map(|message| message.value)))
    };
    let all = facts.keys.iter().map(of_key);
    all.filter(|(_, values)| !values.is_empty()).collect()
}

/// The messages of a key that were never polled, and on which nothing else has ruled.
fn unremoved(
    context: &Context,
    full_reads: &FullReads,
    key: &KeyFacts,
    losses: &mut ProvenLosses,
    findings: &mut Findings,
) -> Vec<(u32, Claim)> {
    let mut removal = context.excuses.final_removal(key.key, full_reads);
    let mut vacancies = None;
    let mut unseen = Vec::new();
    for (number, message) in (0..).zip(&key.messages) {
        if !message.acknowledged() || message.read() || losses.ruling(key.key, number).is_some() {
            continue;
        }
        let mut removed = removal.of(number);
        if removed.is_none() && key.last(message) == NONE {
            let vacancies = vacancies.get_or_insert_with(|| removal.vacancies());
            removed = vacancies.take(message);
        }
        let removed = removed.or_else(|| removal.of_skipped(message));
        let claim = removed.unwrap_or_else(|| context.excuses.of_message(key.key, message));
        match claim.dismissal() {
            None | Some(Ruling::NotJudged(Lack::ReadBelowLogStart)) => {
                unseen.push((number, claim.missed(u32::MAX)));
            }
            Some(ruling) => {
                findings.count_ruling(Kind::Unseen, 1, claim, ruling);
                // The accounts find the removal of a message with an offset again.
                if key.last(message) == NONE || matches!(ruling, Ruling::NotJudged(_)) {
                    losses.unproven(key.key, number, ruling);
                }
            }
        }
    }
    unseen
}

fn detail(facts: &Facts, unseen: Unseen, limit: usize) -> (Map<String, Json>, Map<String, Json>) {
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

/// Adds what the `last` ok operation polled of keys that no ok operation sent to, and that no other
/// one polled.
fn add_keys_first_polled_by(facts: &Facts, last: OpId, unseen: &mut Unseen) {
    let history = facts.history;
    let polls = history.runs_of(history.op(last), RunKind::Poll);
    let mut untouched: BTreeSet<KeyId> = polls.map(|run| run.key).collect();
    for (id, op) in facts.data_ops().filter(|(_, op)| op.outcome == Outcome::Ok) {
        if untouched.is_empty() {
            return;
        }
        for run in history.runs(op) {
            if id != last || run.kind == RunKind::Send {
                untouched.remove(&run.key);
            }
        }
    }
    for key in untouched {
        let messages = facts.key(key).messages.iter();
        for message in messages.filter(|message| message.read_ok()) {
            unseen.entry(key).or_default().push(message.value);
        }
    }
}

/// Confirms that each listed message was sent, and that no ok poll returned it. The last operation
/// is excluded, because jepsen.tests.kafka counts messages that it was the first to read.
fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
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
        require(!seen.polls.iter().any(read), "no ok poll returned it")?;
        let last_read = seen.polls.iter().any(|&(id, _)| Some(id) == last);
        require(!seen.sends.is_empty() || last_read, "somebody sent it")?;
    }
    require(any, "it lists messages")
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
        let found = &findings.get(Kind::Unseen).expect("found").listed[0].details();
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
    fn below_a_wrong_log_start_only_due_offsets_explain_messages_without_one() {
        // Offsets 0 and 4 are vacant, and the latter is never due. A record has up to 200 bytes.
        for (bytes, sent, unseen) in [(1200, "x=1", 0), (1400, "x=1", 1), (1200, "x=1 x=9", 1)] {
            let config = json!({"process": "sampler", "type": "ok", "f": "config",
                "value": {"size": [0, 0], "topic-config": {"retention.bytes": bytes}}});
            let findings = own(&format!(
                "
                {config}
                0 ok send {sent}
                1 ok send x=2@1 x=3@2 x=4@3 x=5@5
                2 ok poll x:2@1,3@2,4@3,5@5
                sample x start=6 hw=6 epoch=0 leader=1 asked=1"
            ));
            assert_eq!(findings.total(Kind::Unseen), unseen, "{bytes} {sent}");
            assert!(names(&findings).contains(&"wrong-log-start"));
        }
    }

    #[test]
    fn a_due_vacancy_does_not_hide_the_premature_deletion_of_another() {
        // Offsets 0 and 4 are vacant. Offset 4 is due only under the lower limit.
        for (bytes, unseen) in [(600, 0), (800, 1)] {
            let config = json!({"process": "sampler", "type": "ok", "f": "config",
                "value": {"size": [0, 0], "topic-config": {"retention.bytes": bytes}}});
            let findings = own(&format!(
                "
                {config}
                3 info send x=7
                0 ok send x=2@1 x=3@2 x=4@3
                0 ok send x=1
                0 ok send x=5@5
                2 ok poll x:2@1,3@2,4@3,5@5
                sample x start=5 hw=6 epoch=0 leader=1 asked=1"
            ));
            assert_eq!(findings.total(Kind::Unseen), unseen, "{bytes}");
        }
    }

    #[test]
    fn a_message_cannot_have_had_an_offset_that_a_consumer_had_already_passed() {
        let config = json!({"process": "sampler", "type": "ok", "f": "config",
            "value": {"size": [0, 0], "topic-config": {"retention.bytes": 1}}});
        let send = "0 ok send x=1";
        let poll = "1 ok send x=2@1\n2 ok poll x:2@1";
        let sample = "sample x start=1 hw=2 epoch=0 leader=1 asked=1";
        for (first, second, unseen) in [(send, poll, 0), (poll, send, 1)] {
            let findings = own(&format!("{config}\n{first}\n{second}\n{sample}"));
            assert_eq!(findings.total(Kind::Unseen), unseen, "{first}");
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
