//! `vanished`: a message that was in the log is missing from a later full read.
//!
//! The message was acknowledged, or returned by an ok poll, before the full read was invoked. Its
//! offset is in the range of the full read, which did not return it, and it cannot have been
//! [removed](crate::excuses::removal) by then.
//! `lost-write` and `unseen` ignore every message that was ever read, so a loss after
//! everything was read once (a restart, a truncation) shows only here. There is one finding per
//! message, for the first full read that missed it.
//!
//! The replicas' logs can prove the loss too: see [`super::vanished::on_no_replica`].
//!
//! A message acknowledged without an offset has also vanished if a full read covered the whole log:
//! from its start to at least every reported high watermark, including one that the leader with the
//! highest epoch reported after the acknowledgement. If reported high watermarks lag
//! ([`crate::evidence::reported_watermarks`]), the consumer must have polled beyond that and
//! received nothing. If the beginning of the log was deleted, other messages must have all the
//! deleted offsets that it could have got: see [`taken_offsets`].

mod on_no_replica;
mod taken_offsets;

use std::cell::{LazyCell, OnceCell};

use checker_history::{History, Moment};
use serde_json::{Map, Value as Json};

use super::lost_write;
use super::shared::compaction::details_of_missing;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::full_reads::{FullRead, FullReads, UNPROVEN};
use crate::evidence::reported_watermarks::ReportedWatermarks;
use crate::evidence::survivors::Survivors;
use crate::excuses::removal::{Reader, Reading, Removal};
use crate::facts::{Facts, Message};
use crate::findings::losses::ProvenLosses;
use crate::findings::{Findings, Repeats};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule, source};
use crate::timeline::watermarks::KeyResponses;
use crate::wording::{despite_compaction, field, has, message};
use taken_offsets::TakenOffsets;

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "vanished",
    title: "Vanished messages",
    meaning: "A message was acknowledged or polled, but a later final read of its offset did not \
              return it.",
    cause: "The message did not survive a restart or a failover, was deleted too early, or is not \
            served.",
    sketch: "read 5 6 7 8  ·  after restart 5 6 _ 8",
    rank: 20,
    describe: Describe::By(describe),
    hint: Some(hint),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "an acknowledged or polled message stays readable",
        source::DESIGN,
    ),
    exceptions: lost_write::EXCEPTIONS,
    guarantee: Some(Guarantee::Durability),
    tags: &[Tag::Loss, Tag::Compaction],
    needs: &[Need::Acknowledgements, Need::FullRead],
    counted: Counted::Each(
        "acknowledged message was lost",
        "acknowledged messages were lost",
    ),
    ..InLogs::found_by(Search::Messages(find), recheck)
};

/// Finds vanished messages.
fn find(
    context: &Context,
    full_reads: &FullReads,
    losses: &mut ProvenLosses,
    findings: &mut Findings,
) {
    let (facts, watermarks, ends) = (context.facts, context.watermarks, context.ends);
    let mut repeats = Repeats::of(Kind::Vanished);
    for key in &facts.keys {
        let of_key = full_reads.of(key.key);
        if of_key.is_empty() {
            continue;
        }
        let responses = watermarks.of(key.key);
        let survivors = Survivors::new(facts, key, responses, of_key);
        let removals = Vec::from_iter(of_key.iter().map(|it| removal_for(context, it)));
        // A read has passed the records before its first one by the time that it returns that one.
        let removals_at_heads =
            Vec::from_iter(of_key.iter().map(|full_read| {
                Some(removal_until(context, full_read, full_read.first_delivery?))
            }));
        let first_returned = LazyCell::new(|| {
            let first = |full_read: &FullRead| {
                let mut order = key.log.order.iter();
                let index = order.position(|&number| full_read.returned(number));
                index.map_or(i64::MAX, |index| key.log.offsets.at(index as u32))
            };
            Vec::from_iter(of_key.iter().map(first))
        });
        let taken_offsets = Vec::from_iter(of_key.iter().map(|_| OnceCell::new()));
        let was_not_deleted = |at: usize, message: &Message| {
            let taken = taken_offsets[at].get_or_init(|| {
                let start = of_key[at].drain.from.max(responses.log_start.unwrap_or(0));
                TakenOffsets::below(context, key.key, start.max(removals[at].bound()))
            });
            taken.exclude(message)
        };
        for (number, message) in (0..).zip(&key.messages) {
            let proven = full_reads.proven_at(key.key, number);
            if proven == UNPROVEN {
                continue;
            }
            let offset = key.first_offset(message);
            for (at, full_read) in of_key.iter().enumerate() {
                let is_missed = proven < full_read.invoked
                    && !full_read.returned(number)
                    && match offset {
                        Some(offset) => {
                            (full_read.drain.from..full_read.drain.to).contains(&offset)
                        }
                        None => {
                            reaches_end_of_log(full_read, proven, responses, ends)
                                && (begins_at_zero(full_read, responses)
                                    || was_not_deleted(at, message))
                        }
                    };
                if !is_missed {
                    continue;
                }
                let is_at_head = offset < Some(first_returned[at]);
                let at_head = removals_at_heads[at].as_ref();
                let at_head = at_head.filter(|_| is_at_head && offset.is_some());
                let removal = at_head.unwrap_or(&removals[at]);
                let excuse = offset.and_then(|offset| {
                    let excuse = removal.excuse(message, offset)?;
                    (!removal.is_deletion_refuted(number, offset)).then_some(excuse)
                });
                if repeats.counts(findings, excuse) {
                    continue;
                }
                let mut claim = (context.excuses).of_missing(key.key, number, offset, removal);
                let has_reset = removal.deleted_below() > full_read.drain.from;
                if claim.dismissal().is_none() && has_reset && is_at_head {
                    claim = claim.dismissed(context.excuses.of_reset());
                }
                let claim = context.excuses.beside_survivors(claim, number, &survivors);
                let ruling = findings.add(Kind::Vanished, claim, || {
                    let again = of_key[at + 1..].iter().any(|it| it.returned(number));
                    detail(facts, full_read, (number, message), offset, again)
                });
                losses.missed(&claim, number, ruling);
                if claim.dismissal().is_none() {
                    break;
                }
            }
        }
    }
    repeats.flush(findings);
    on_no_replica::find(context, losses, findings);
}

/// What may have been removed while a full read was under way.
pub(super) fn removal_for<'h>(context: &Context<'h>, full_read: &FullRead) -> Removal<'h> {
    let ended = context.facts.history.op(full_read.drain.op).completed;
    removal_until(context, full_read, ended)
}

fn removal_until<'h>(context: &Context<'h>, full_read: &FullRead, until: Moment) -> Removal<'h> {
    let reading = Reading {
        since: full_read.invoked,
        until,
        reader: Reader::FinalRead,
        broker: None,
    };
    (context.excuses).removal_during(full_read.drain.key, reading)
}

pub(super) fn covers_whole_log(
    full_read: &FullRead,
    proven: u32,
    responses: &KeyResponses,
    ends: &ReportedWatermarks,
) -> bool {
    begins_at_zero(full_read, responses) && reaches_end_of_log(full_read, proven, responses, ends)
}

/// A log starts at 0 if nothing was deleted.
fn begins_at_zero(full_read: &FullRead, responses: &KeyResponses) -> bool {
    responses.log_start.is_none_or(|start| start == 0)
        && !responses.was_requested(0, full_read.completed)
        && full_read.drain.from == 0
}

fn reaches_end_of_log(
    full_read: &FullRead,
    proven: u32,
    responses: &KeyResponses,
    ends: &ReportedWatermarks,
) -> bool {
    let requested_since = responses
        .answers
        .iter()
        .enumerate()
        .any(|(position, response)| {
            let newest = response.term == responses.highest_term;
            let watermark = response.sample.high_watermark;
            let newest = newest && response.invoked > proven;
            // In a run that was cut off, the last broker to respond may have been deposed.
            newest && watermark.is_some_and(|next| responses.is_from_leader(position, next))
        });
    requested_since
        && responses
            .highest_watermark
            .is_some_and(|watermark| full_read.drain.to >= watermark)
        && (full_read.asked_on || !ends.lag(full_read.drain.key))
}

fn detail(
    facts: &Facts,
    full_read: &FullRead,
    (number, message): (u32, &Message),
    offset: Option<i64>,
    again: bool,
) -> crate::findings::Finding {
    details_of_missing(facts, full_read.drain.key, number)
        .key(full_read.drain.key)
        .value(message.value)
        .offset(offset)
        .json("range", vec![full_read.drain.from, full_read.drain.to])
        .returned_later(again)
        .writer(message.writer())
        .reader(message.first_reader())
        .op(Some(full_read.drain.op))
        .finish()
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let seen = raw.message(finding)?;
    if finding.details.contains_key("brokers") {
        let value = finding.value.ok_or("it is about a message")?;
        let offset = integer(finding, "offset").ok_or("it had an offset")?;
        let op = raw.op(finding, "op").ok_or("replicas were read")?;
        let audits = raw.history.audits.iter().filter(|audit| {
            let of = raw.history.op(audit.op).index;
            of == op.index && Some(audit.key) == finding.key
        });
        let mut records = audits.flat_map(|audit| &audit.records);
        let held = records.any(|record| record.offset == offset && record.value == value);
        return require(!held, "the replica does not hold it");
    }
    let op = raw.op(finding, "op").ok_or("a final read missed it")?;
    let within = seen
        .polls
        .iter()
        .map(|&(id, _)| raw.history.op(id))
        .any(|poll| {
            poll.process == op.process
                && poll.invoked.seq >= op.invoked.seq
                && poll.completed.seq <= op.completed.seq
        });
    require(!within, "the final read did not return it")
}

/// The history shows what the client reported, which need not be a broker's response.
fn hint(_: &History, details: &[&Map<String, Json>]) -> Option<String> {
    let lacks = |one: &Map<String, Json>, name| one.get(name).is_none_or(Json::is_null);
    let mut unseen = details.iter().filter(|one| lacks(one, "reader"));
    unseen.any(|one| lacks(one, "offset")).then(|| {
        "A `vanished` message was acknowledged without an offset, so the history does not show \
         that a broker acknowledged that message itself. An idempotent producer also reports a \
         batch as stored when the broker accepts a later sequence number, which it must do only \
         if it has the earlier ones (KAFKA-15591 breaks this rule for a producer's first batch)."
            .to_owned()
    })
}

fn describe(witness: &Json) -> String {
    if !has(witness, "offset") && !has(witness, "reader") {
        let (message, gone) = (message(witness), gone(witness));
        return format!("{message} was acknowledged without an offset, but {gone}.");
    }
    format!(
        "{} was in the log, but {}.{}",
        message(witness),
        gone(witness),
        despite_compaction(witness)
    )
}

/// Describes the evidence that a message is gone.
fn gone(witness: &Json) -> String {
    let is = |name: &str| field(witness, name);
    if has(witness, "brokers") {
        return format!("no replica holds it any more (brokers {})", is("brokers"));
    }
    "a later final read did not return it".to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn read_once_and_gone_after_the_restart() {
        let findings = own("
            0 ok send x=1@0 x=2@1 x=3@2
            1> drain
            1 ok poll x:1@0,2@1,3@2
            1< ok drain x=0..3
            2> drain
            2 ok poll x:1@0,3@2
            2< ok drain x=0..3
        ");
        assert_eq!(findings.total(Kind::Vanished), 1);
        let found = &findings.get(Kind::Vanished).expect("found").listed[0].details();
        assert_eq!((&found["value"], &found["offset"]), (&json!(2), &json!(1)));
        assert_eq!((&found["writer"], &found["op"]), (&json!(1), &json!(9)));
    }

    #[test]
    fn acknowledged_without_an_offset_and_nowhere() {
        let findings = own("
            0 ok send x=1@0 x=2
            sample x hw=1 epoch=0 asked=1
            1> drain
            1 ok poll x:1@0
            1< ok drain x=0..1
        ");
        let found = &findings.get(Kind::Vanished).expect("found").listed[0].details();
        assert_eq!(
            (&found["value"], &found["offset"]),
            (&json!(2), &json!(null))
        );
        assert_eq!(findings.total(Kind::Unseen), 0, "its loss is proven");
    }

    #[test]
    fn where_nothing_is_deleted_a_log_start_excuses_nothing() {
        for (settings, found) in [("{}", 0), (r#"{"topic-config":{}}"#, 2)] {
            let findings = own(&format!(
                r#"{{"process":"sampler","type":"ok","f":"config","value":{settings}}}
                0 ok send x=1@0 x=2@1 x=3@2
                1 ok poll x:1@0,2@1,3@2
                sample x start=2 hw=3 epoch=1 asked=1
                2> drain
                2 ok poll x:3@2
                2< ok drain x=0..3"#
            ));
            assert_eq!(findings.total(Kind::Vanished), found);
            assert_eq!(names(&findings).len(), usize::from(found > 0));
        }
    }

    #[test]
    fn a_full_read_proves_nothing_outside_its_scope() {
        let findings = own("
            0 ok send x=1@0 x=2@1 x=3@2
            9 ok poll x:1@0,2@1,3@2
            1> drain
            1 ok poll x:1@0
            1< info drain
            2> drain
            2 ok poll x:2@1
            2< ok drain x=1..2
            3> drain
            3 ok poll x:1@0,2@1,3@2
            0 ok send x=4@3
            4 ok poll x:4@3
            3< ok drain x=0..4
        ");
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
