//! `inconsistent-offsets`: one offset of a key holds two or more different messages.
//!
//! Polls of any outcome count: a consumer must never receive unsafe data, whether or not its own
//! transaction commits. Two acknowledgements with the same offset count even if nothing is read.

use checker_history::{History, KeyId};
use serde_json::{Map, Value as Json};

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::presence::known_since;
use crate::evidence::survivors::Acknowledgement;
use crate::excuses::Lost;
use crate::facts::Message;
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;
use crate::lookup::logs::seen_at;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "inconsistent-offsets",
    title: "Two messages at one offset",
    meaning: "Different messages were seen at the same offset of the same partition.",
    cause: "The log was truncated and written again, or a response had the wrong offset.",
    sketch: "offset 7: A  ·  offset 7: B",
    rank: 40,
    describe: Describe::As("Offset {offset} of {key} held different messages: {values}."),
    hint: Some(hint),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "an offset always holds the same message, for every client",
        source::KIP_101,
    ),
    exceptions: &[
        rule(
            Allowed::UNREPLICATED,
            "the offset of a lost message is reused",
            source::ACKS,
        )
        .under(ProfileId::Acks1),
        rule(
            Allowed::UNREPLICATED,
            "the offset of a lost message is reused",
            source::ACKS,
        )
        .under(ProfileId::AtMostOnce),
        rule(
            Allowed::ONLY_COPY,
            "the offset of a lost message is reused",
            source::KIP_966,
        )
        .under(ProfileId::OneCopy),
    ],
    guarantee: Some(Guarantee::UniqueOffsets),
    tags: &[Tag::Jepsen, Tag::Grave],
    needs: &[Need::Acknowledgements],
    counted: Counted::Each(
        "offset held two different messages",
        "offsets each held two different messages",
    ),
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// Finds inconsistent offsets.
fn find(context: &Context, findings: &mut Findings) {
    let facts = context.facts;
    let table = facts.history.values();
    for key in &facts.keys {
        for conflict in key.log.conflicts.chunk_by(|a, b| a.0 == b.0) {
            let index = conflict[0].0;
            let others = conflict.iter().map(|&(_, number)| number);
            let numbers = std::iter::once(key.log.order[index as usize]).chain(others);
            let messages = numbers.map(|number| &key.messages[number as usize]);
            let mut values: Vec<_> = messages.clone().map(|message| message.value).collect();
            values.sort_by(|&a, &b| table.compare(a, b));
            // A delivered message was replicated, so no new leader may reuse its offset. (A message
            // that was retried may have been delivered from another offset.)
            let here =
                |message: &&Message| message.read() && key.first(message) == key.last(message);
            let delivered = messages.clone().filter(here).count();
            // A message with several offsets may have reached this one at any time.
            let known = |message: &Message| match key.first(message) == key.last(message) {
                true => known_since(facts, message),
                false => u32::MAX,
            };
            let replaced = messages.clone().map(known).max().unwrap_or(u32::MAX);
            let acknowledgement = common_acknowledgement(context, key.key, messages.clone());
            let stored = messages.filter_map(|message| Some(facts.history.op(message.writer()?)));
            let sent = stored.clone().map(|writer| writer.invoked.seq).min();
            let sent = sent
                .filter(|_| !facts.history.has_late_invocations())
                .unwrap_or(0);
            let stored = stored.map(|writer| writer.completed.seq).min();
            let claim =
                Claim::of_message(key.key, delivered > 1).stored(stored.unwrap_or(u32::MAX));
            let claim = claim.between(sent, replaced).at(key.log.offsets.at(index));
            let is_of_one_term =
                acknowledgement.is_some_and(|known| is_of_one_term(context, known, &claim));
            let claim = Claim {
                acknowledgement,
                lost: if is_of_one_term {
                    Lost::Middle
                } else {
                    Lost::Tail
                },
                ..claim
            };
            findings.add(Kind::InconsistentOffsets, claim, || {
                Details::new(facts.history)
                    .key(key.key)
                    .offset(key.log.offsets.at(index))
                    .json("index", index)
                    .values("values", values)
            });
        }
    }
}

/// The broker that acknowledged all these messages, if it was the same, and its epochs meanwhile.
fn common_acknowledgement<'m>(
    context: &Context,
    key: KeyId,
    mut messages: impl Iterator<Item = &'m Message>,
) -> Option<Acknowledgement> {
    let mut common = context.excuses.acknowledgement(key, messages.next()?)?;
    for message in messages {
        let next = context.excuses.acknowledgement(key, message)?;
        if next.broker != common.broker {
            return None;
        }
        common.epochs.lowest = common.epochs.lowest.min(next.epochs.lowest);
        common.epochs.highest = common.epochs.highest.max(next.epochs.highest);
    }
    Some(common)
}

/// Whether the broker was the leader throughout, so that it truncated nothing. After a restart, it
/// may report its old epoch again.
fn is_of_one_term(context: &Context, acknowledgement: Acknowledgement, claim: &Claim) -> bool {
    let Acknowledgement { broker, epochs } = acknowledgement;
    if epochs.lowest != epochs.highest {
        return false;
    }
    let responses = &context.watermarks.of(claim.key).answers;
    let later = &responses[responses.partition_point(|other| other.completed < claim.missed)..];
    let mut own = later
        .iter()
        .filter(|response| response.sample.asked == Some(broker));
    let confirmation = own.find(|response| response.invoked > claim.missed);
    let until = confirmation.map_or(u32::MAX, |response| response.completed);
    let faults = &context.excuses.risks().disturbances;
    faults
        .restarts(Some(broker), claim.sent, until)
        .next()
        .is_none()
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let offset = integer(finding, "offset").ok_or("it has an offset")?;
    let values = finding.details["values"]
        .as_array()
        .ok_or("it has values")?;
    let seen = values.iter().map(|value| {
        let value = raw.history.values().find(value)?;
        raw.seen.get(&(finding.key?, value))
    });
    let all = seen
        .collect::<Option<Vec<_>>>()
        .ok_or("its values are in the history")?;
    require(all.len() > 1, "there are several of them")?;
    require(
        all.into_iter().all(|seen| seen_at(seen, offset)),
        "each was seen there",
    )
}

/// Points out that a recreated topic puts two successive logs under one key.
fn hint(history: &History, details: &[&Map<String, Json>]) -> Option<String> {
    let mut functions = history.unknown_functions.keys();
    let changes_topics = functions.any(|name| name.contains("topic"));
    let from_the_start = || {
        details
            .iter()
            .any(|one| one.get("offset") == Some(&0.into()))
    };
    (changes_topics || from_the_start()).then(|| {
        "`inconsistent-offsets`: a topic that was deleted and recreated has new logs. If that \
         happened here, give its partitions new keys from then on."
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn two_acknowledgements_of_one_offset() {
        let findings = own("
            0 ok send x=5@3
            1 info send x=4@3 x=6
        ");
        let found = &findings
            .get(Kind::InconsistentOffsets)
            .expect("found")
            .listed[0]
            .details();
        assert_eq!((&found["offset"], &found["index"]), (&json!(3), &json!(0)));
        assert_eq!(found["values"], json!([4, 5]));
    }

    #[test]
    fn an_offset_of_a_message_that_was_not_acknowledged_claims_nothing() {
        let findings = own("
            0 ok send x=1@0
            1 info txn x=2@0
            2 ok poll x:1@0
        ");
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
