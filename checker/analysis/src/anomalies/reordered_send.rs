//! `reordered-send`: a send was stored before one that had already been acknowledged.
//!
//! One producer's message was acknowledged, another producer then began a send to the same
//! partition, and that send has the lower offset. A leader appends a message before it acknowledges
//! it, so only a truncation of the log can free a lower offset. Neither a retry nor a declared
//! visibility delay explains it. Two sends of one producer are left to `nonmonotonic-send`, and two
//! messages at one offset to `inconsistent-offsets`.

use checker_history::{Op, OpId, Process, RunKind};
use serde_json::Value as Json;

use super::nonmonotonic_send::allowing_for_a_loss;
use crate::definition::{Anomaly, Context, Counted, InLogs, Search, Tag};
use crate::excuses::About;
use crate::facts::{Facts, KeyFacts, idempotent};
use crate::findings::{Details, Finding, Findings};
use crate::kind::Kind;
use crate::lookup::logs::{among, seen_at};
use crate::lookup::{Claim, Lookup, claim, integers};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};
use crate::wording::{field, operations_of, pair};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "reordered-send",
    title: "Sends out of real-time order",
    meaning: "A send began after another producer's message was acknowledged, and got a lower \
              offset.",
    cause: "Brokers reserve ranges of offsets, or the log was truncated.",
    sketch: "acknowledged at 4  ·  later send at 3",
    rank: 315,
    describe: Some(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a message is appended after every message that was acknowledged before it was sent",
        source::DESIGN,
    ),
    exceptions: &[
        rule(
            Allowed::LeaderChangedUnread,
            "one of the messages may be lost, and the other may get a lower offset",
            source::ACKS,
        )
        .under(ProfileId::Acks1),
        rule(
            Allowed::LeaderChangedUnread,
            "one of the messages may be lost, and the other may get a lower offset",
            source::ACKS,
        )
        .under(ProfileId::AtMostOnce),
        rule(
            Allowed::LeaderChanged,
            "an earlier message may be lost, and a later one may get a lower offset",
            source::KIP_966,
        )
        .under(ProfileId::OneCopy),
    ],
    guarantee: Some(Guarantee::Order),
    tags: &[Tag::Grave],
    needs: &[Need::Acknowledgements],
    counted: Counted::Each(
        "time a later send was stored before an acknowledged one",
        "times a later send was stored before an acknowledged one",
    ),
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// An entry of a log, and the operation that sent it.
#[derive(Clone, Copy)]
struct Stored<'h> {
    index: u32,
    writer: OpId,
    send: &'h Op,
}

/// Scans each log in the order of its offsets, and remembers the send that began last.
fn find(context: &Context, findings: &mut Findings) {
    if !context.excuses.sends_are_awaited() {
        return;
    }
    let facts = context.facts;
    for key in &facts.keys {
        let mut latest: Option<Stored> = None;
        for (index, &number) in (0..).zip(&key.log.order) {
            let message = &key.messages[number as usize];
            let Some(writer) = message.writer().filter(|_| message.sends == 1) else {
                continue;
            };
            let send = facts.history.op(writer);
            let stored = Stored {
                index,
                writer,
                send,
            };
            match latest {
                Some(later) if is_overtaken(facts, key, stored, later) => {
                    report(context, key, [stored, later], findings);
                    // One misplaced send is one finding, however many it has overtaken.
                    latest = Some(stored);
                }
                Some(later) if later.send.invoked.seq >= send.invoked.seq => {}
                _ => latest = Some(stored),
            }
        }
    }
}

/// Whether `earlier` was acknowledged at its offset, or above, before another producer sent
/// `later`.
#[inline]
fn is_overtaken(facts: &Facts, key: &KeyFacts, earlier: Stored, later: Stored) -> bool {
    if !earlier.send.precedes(later.send) {
        return false;
    }
    let history = facts.history;
    let process = earlier.send.process;
    let is_one_producer =
        process == later.send.process && history.process(process) != Process::Unknown;
    let message = key.at_index(earlier.index);
    // An attempt that its producer gave up may be stored at any time.
    let is_acknowledged_copy = || {
        let runs = history.runs_of(earlier.send, RunKind::Send);
        let of_key = runs.filter(|run| run.key == key.key);
        let mut records = of_key.flat_map(|run| history.records(run));
        let offset = key.log.offsets.at(earlier.index);
        records.any(|record| record.value == message.value && record.offset >= offset)
    };
    let is_only_copy = || key.first(message) == earlier.index && idempotent(history, facts.acks);
    !is_one_producer && message.acknowledged() && (is_only_copy() || is_acknowledged_copy())
}

fn report(context: &Context, key: &KeyFacts, both: [Stored; 2], findings: &mut Findings) {
    let [earlier, later] = both;
    let messages = both.map(|stored| key.at_index(stored.index));
    let offsets = both.map(|stored| key.log.offsets.at(stored.index));
    let [first, second] = messages;
    let is_acknowledged_copy = second.acknowledged() && key.first(second) == key.last(second);
    let appended_by = match is_acknowledged_copy {
        true => later.send.completed.seq,
        false => u32::MAX,
    };
    let about = About::from(key.key).between(earlier.send.invoked.seq, appended_by);
    let placed = [(first.value, offsets[0]), (second.value, offsets[1])];
    let about = allowing_for_a_loss(context, findings, Kind::ReorderedSend, about, placed);
    findings.add(Kind::ReorderedSend, about, || {
        Details::new(context.facts.history)
            .key(key.key)
            .values("values", [first.value, second.value])
            .json("offsets", offsets.to_vec())
            .ops("ops", &[earlier.writer, later.writer])
            .finish()
    });
}

fn recheck(raw: &Lookup, finding: &Finding) -> Claim {
    let [earlier, later] = raw.ops(finding, "ops")[..] else {
        return Err("it names two sends");
    };
    claim(
        earlier.precedes(later),
        "the first completed before the second was invoked",
    )?;
    let offsets = finding.details.get("offsets").into_iter();
    let [higher, lower] = Vec::from_iter(offsets.flat_map(integers))[..] else {
        return Err("it has two offsets");
    };
    claim(lower < higher, "the second has the lower offset")?;
    let values = finding.details.get("values").and_then(Json::as_array);
    let Some([first, second]) = values.map(Vec::as_slice) else {
        return Err("it has two messages");
    };
    for (send, value, offset) in [(earlier, first, higher), (later, second, lower)] {
        let message = finding.key.zip(raw.history.values().find(value));
        let seen = message.and_then(|message| raw.seen.get(&message));
        let seen = seen.ok_or("its messages are in the history")?;
        claim(among(raw, Some(send), &seen.sends), "each sent its message")?;
        claim(seen_at(seen, offset), "each was seen at its offset")?;
    }
    Ok(())
}

fn describe(witness: &Json) -> String {
    format!(
        "On {}, messages {} got the offsets {}, although the second was sent after the first had \
         been acknowledged ({}).",
        field(witness, "key"),
        pair(witness, "values", "and"),
        pair(witness, "offsets", "and"),
        operations_of(witness)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::own;

    fn count(script: &str) -> u64 {
        own(script).total(Kind::ReorderedSend)
    }

    #[test]
    fn only_sends_that_overlap_may_be_stored_in_any_order() {
        assert_eq!(count("0 ok send x=1@1\n1 ok send x=2@0"), 1);
        let overlapping = "0> send x=1\n1> send x=2\n0< ok send x=1@1\n1< ok send x=2@0";
        assert_eq!(count(overlapping), 0);
        assert_eq!(count("0 ok send x=1@1\n1 ok send y=2@0"), 0);
    }

    #[test]
    fn an_indeterminate_send_may_be_stored_late_but_not_early() {
        let polled = "2 ok poll x:2@0,1@1";
        let late = format!("0 info send x=1\n1 ok send x=2@0\n{polled}");
        assert_eq!(count(&late), 0);
        let early = format!("0 ok send x=1@1\n1 info send x=2\n{polled}");
        assert_eq!(count(&early), 1);
    }

    #[test]
    fn of_several_copies_the_acknowledged_one_counts() {
        let acknowledged_at = |offset: i64| {
            count(&format!(
                "0 ok send x=1@{offset}\n1 ok send x=2@1\n2 ok poll x:1@0,2@1,1@2"
            ))
        };
        assert_eq!((acknowledged_at(0), acknowledged_at(2)), (0, 1));
    }

    #[test]
    fn one_misplaced_send_is_one_finding() {
        let script = "0 ok send x=1@1 x=2@2\n1 ok send x=3@3\n2 ok send x=4@0";
        assert_eq!(count(script), 1);
    }
}
