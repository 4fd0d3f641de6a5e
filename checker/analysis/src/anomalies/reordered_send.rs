//! `reordered-send`: a send was stored before one that had already been acknowledged.
//!
//! One message was acknowledged, a producer then began a send to the same
//! partition, and that send has the lower offset. A leader appends a message before it acknowledges
//! it, so only a truncation of the log can free a lower offset. Neither a retry nor a declared
//! visibility delay explains it. Two sends of one producer count only if the types that compare
//! its consecutive messages would miss or excuse them. Two messages at one offset are left to
//! `inconsistent-offsets`.
//!
//! The same holds for a send that began after a leader had reported a high watermark above its
//! offset.

use checker_history::{Acks, Op, OpId, Process, RunKind, Sample};
use serde_json::Value as Json;

use super::nonmonotonic_send::allowing_for_a_loss;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::settings::elects_uncleanly;
use crate::excuses::Claim;
use crate::facts::{KeyFacts, idempotent};
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::logs::{among, samples, seen_at};
use crate::lookup::{Confirmed, Listed, Lookup, integer, integers, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};
use crate::timeline::watermarks::{KeyResponses, ListOffsetsResponse};
use crate::wording::{fill, has};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "reordered-send",
    title: "Sends out of real-time order",
    meaning: "A send got a lower offset than one that had been acknowledged, or reported as \
              committed, before it began.",
    cause: "Brokers reserve ranges of offsets, the log was truncated, or a high watermark was too \
            high.",
    sketch: "acknowledged at 4  ·  later send at 3",
    rank: 315,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a message is appended after every message that was acknowledged or committed before it \
         was sent",
        source::DESIGN,
    ),
    exceptions: &[
        rule(
            Allowed::UNREPLICATED,
            "one of the messages may be lost, and the other may get a lower offset",
            source::ACKS,
        )
        .under(ProfileId::Acks1),
        rule(
            Allowed::UNREPLICATED,
            "one of the messages may be lost, and the other may get a lower offset",
            source::ACKS,
        )
        .under(ProfileId::AtMostOnce),
        rule(
            Allowed::ONLY_COPY,
            "an earlier message may be lost, and a later one may get a lower offset",
            source::KIP_966,
        )
        .under(ProfileId::OneCopy),
    ],
    guarantee: Some(Guarantee::Order),
    tags: &[Tag::Grave],
    needs: &[Need::Acknowledgements],
    counted: Counted::Each(
        "time a send was stored out of real-time order",
        "times a send was stored out of real-time order",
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

/// The ListOffsets responses of one partition, for sends in the order of their invocations.
struct Reports<'w> {
    later: &'w [ListOffsetsResponse],
    /// Of the earlier ones that have no finding yet, the one that reports most as committed.
    highest: Option<&'w ListOffsetsResponse>,
}

/// The offset below which a response reports every record as committed.
fn committed_by(response: &ListOffsetsResponse) -> Option<i64> {
    response
        .sample
        .high_watermark
        .max(response.sample.last_stable)
}

impl<'w> Reports<'w> {
    fn of(responses: &'w KeyResponses) -> Self {
        Self {
            later: &responses.answers,
            highest: None,
        }
    }

    /// Takes a response that covered an offset before the event `sent`.
    fn take_above(&mut self, offset: i64, sent: u32) -> Option<&'w ListOffsetsResponse> {
        while let Some(response) = self.later.first().filter(|next| next.completed < sent) {
            self.later = &self.later[1..];
            if committed_by(response) >= self.highest.and_then(committed_by) {
                self.highest = Some(response);
            }
        }
        self.highest
            .take_if(|response| response.completed < sent && committed_by(response) > Some(offset))
    }
}

/// Scans each log in the order of its offsets, and remembers the send that began last.
fn find(context: &Context, findings: &mut Findings) {
    if !context.excuses.sends_are_awaited() {
        return;
    }
    let facts = context.facts;
    for key in &facts.keys {
        let mut latest: Option<Stored> = None;
        // A polled message whose finding may be excused, because what it overtook was never polled.
        let mut suspect: Option<Stored> = None;
        let mut reports = Reports::of(context.watermarks.of(key.key));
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
            let has_overtaken =
                |later: &mut Stored| message.read() && is_overtaken(context, key, stored, *later);
            if let Some(later) = suspect.take_if(has_overtaken) {
                report(context, key, [stored, later], findings);
                latest = Some(stored);
                continue;
            }
            match latest {
                Some(later) if is_overtaken(context, key, stored, later) => {
                    report(context, key, [stored, later], findings);
                    if facts.acks == Acks::Leader && !message.read() {
                        suspect = suspect
                            .or(Some(later).filter(|later| key.at_index(later.index).read()));
                    }
                    // One misplaced send is one finding, however many it has overtaken.
                    latest = Some(stored);
                }
                Some(later) if later.send.invoked.seq >= send.invoked.seq => {}
                _ => {
                    latest = Some(stored);
                    let offset = key.log.offsets.at(index);
                    if let Some(response) = reports.take_above(offset, send.invoked.seq)
                        && !key.log.has_conflict(index)
                    {
                        report_watermark(context, key, response, stored, findings);
                    }
                }
            }
        }
    }
}

/// Whether `earlier` was acknowledged at its offset, or above, before `later` was sent.
#[inline]
fn is_overtaken(context: &Context, key: &KeyFacts, earlier: Stored, later: Stored) -> bool {
    if !earlier.send.precedes(later.send) {
        return false;
    }
    let facts = context.facts;
    let history = facts.history;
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
    message.acknowledged()
        && (is_only_copy() || is_acknowledged_copy())
        && !is_nonmonotonic_send(context, key, earlier, later)
}

/// Whether one producer sent both, and a step back between its consecutive messages shows their
/// order. Without idempotence, a retry may excuse such a step within one send.
fn is_nonmonotonic_send(context: &Context, key: &KeyFacts, earlier: Stored, later: Stored) -> bool {
    let history = context.facts.history;
    let process = earlier.send.process;
    if process != later.send.process || history.process(process) == Process::Unknown {
        return false;
    }
    let steps = &context.jumps().across_sends;
    let after_earlier = &steps[steps.partition_point(|step| step.to_op <= earlier.writer)..];
    let mut between = after_earlier
        .iter()
        .take_while(|step| step.to_op <= later.writer);
    idempotent(history, context.facts.acks)
        || between.any(|step| step.key == key.key && history.op(step.to_op).process == process)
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
    let claim = Claim::from(key.key).between(earlier.send.invoked.seq, appended_by);
    let placed = [(first.value, offsets[0]), (second.value, offsets[1])];
    let claim = allowing_for_a_loss(context, findings, Kind::ReorderedSend, claim, placed);
    findings.add(Kind::ReorderedSend, claim, || {
        Details::new(context.facts.history)
            .key(key.key)
            .values("values", [first.value, second.value])
            .offsets(offsets.to_vec())
            .ops(&[earlier.writer, later.writer])
    });
}

fn report_watermark(
    context: &Context,
    key: &KeyFacts,
    response: &ListOffsetsResponse,
    stored: Stored,
    findings: &mut Findings,
) {
    let offset = key.log.offsets.at(stored.index);
    let mut claim = Claim::from(key.key)
        .between(response.invoked, u32::MAX)
        .at(offset);
    let message = key.at_index(stored.index);
    if message.acknowledged() && key.first(message) == key.last(message) {
        claim.missed = stored.send.completed.seq;
        let acknowledgement = context.excuses.acknowledgement(key.key, message);
        let epochs = acknowledgement.map(|known| known.epochs);
        claim.loss.missed_in = epochs.map(|epochs| epochs.highest);
        // With acks=1, a deposed leader may have acknowledged it. But that leader commits nothing
        // that its successor lacks, unless the successor was elected uncleanly.
        let is_committed = message.read() && !elects_uncleanly(context.facts.history);
        let is_of_later_epoch = |term: &i64| epochs.is_some_and(|epochs| epochs.lowest >= *term);
        claim.loss.committed_in =
            (response.term).filter(|term| is_committed || is_of_later_epoch(term));
    }
    findings.add(Kind::ReorderedSend, claim, || {
        Details::new(context.facts.history)
            .key(key.key)
            .value(message.value)
            .offset(offset)
            .high_watermark(committed_by(response))
            .asked(response.sample.asked)
            .ops(&[response.sample.op, stored.writer])
    });
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let [earlier, later] = raw.pair(finding, "it names two operations")?;
    require(
        earlier.precedes(later),
        "the first completed before the second was invoked",
    )?;
    match integer(finding, "offset") {
        Some(offset) => recheck_watermark(raw, finding, [earlier, later], offset),
        None => recheck_sends(raw, finding, [earlier, later]),
    }
}

fn recheck_watermark(
    raw: &Lookup,
    finding: &Listed,
    [request, send]: [&Op; 2],
    offset: i64,
) -> Confirmed {
    let covers = |sample: &Sample| sample.high_watermark.max(sample.last_stable) > Some(offset);
    require(
        samples(raw, request, finding).any(covers),
        "the response covers that offset",
    )?;
    let seen = raw.message(finding)?;
    require(
        among(raw, Some(send), &seen.sends),
        "the second sent the message",
    )?;
    require(seen_at(seen, offset), "it was seen at that offset")
}

fn recheck_sends(raw: &Lookup, finding: &Listed, [earlier, later]: [&Op; 2]) -> Confirmed {
    let offsets = finding.details.get("offsets").into_iter();
    let [higher, lower] = Vec::from_iter(offsets.flat_map(integers))[..] else {
        return Err("it has two offsets");
    };
    require(lower < higher, "the second has the lower offset")?;
    let values = finding.details.get("values").and_then(Json::as_array);
    let Some([first, second]) = values.map(Vec::as_slice) else {
        return Err("it has two messages");
    };
    for (send, value, offset) in [(earlier, first, higher), (later, second, lower)] {
        let message = finding.key.zip(raw.history.values().find(value));
        let seen = message.and_then(|message| raw.seen.get(&message));
        let seen = seen.ok_or("its messages are in the history")?;
        require(among(raw, Some(send), &seen.sends), "each sent its message")?;
        require(seen_at(seen, offset), "each was seen at its offset")?;
    }
    Ok(())
}

fn describe(witness: &Json) -> String {
    let sentence = if has(witness, "offset") {
        "On {key}, message {value} got the offset {offset}, although it was sent after \
         ListOffsets had returned the high watermark {high-watermark} ({operations})."
    } else {
        "On {key}, messages {values:and} got the offsets {offsets:and}, although the second was \
         sent after the first had been acknowledged ({operations})."
    };
    fill(witness, sentence)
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
    fn a_send_gets_no_offset_below_an_earlier_high_watermark() {
        let reported = |end: i64| format!("sample x hw={end} epoch=0 asked=1");
        let after = |end: i64| count(&format!("{}\n0 ok send x=1@3 x=2@4", reported(end)));
        assert_eq!((after(3), after(4), after(5)), (0, 1, 1));
        let during = format!("0> send x=1\n{}\n0< ok send x=1@3", reported(4));
        assert_eq!(count(&during), 0);
    }

    #[test]
    fn a_retry_does_not_excuse_the_order_of_one_producers_sends() {
        let config =
            r#"{"process":"sampler","type":"ok","f":"config","value":{"idempotence":false}}"#;
        let sends = "0 ok send x=1@3 x=2@1\n0 ok send x=3@2 x=4@4";
        assert_eq!(count(&format!("{config}\n{sends}")), 1);
    }

    #[test]
    fn one_misplaced_send_is_one_finding() {
        let script = "0 ok send x=1@1 x=2@2\n1 ok send x=3@3\n2 ok send x=4@0";
        assert_eq!(count(script), 1);
    }
}
