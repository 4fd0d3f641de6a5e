//! `lost-write`: an acknowledged message that should have been read was not.
//!
//! For each key, the bound is the highest *first* index of any message that an ok poll returned: a
//! consumer that read that far should have read everything before it. Every message whose *last*
//! index is at or below the bound must have been read. An unread one is lost if its write is known
//! to have happened.
//!
//! Using first and last indices gives a message seen at two offsets the benefit of the doubt. In
//! the checker's own dialect, a message that any poll returned is not a lost write (a later loss is
//! `vanished`), nor is one below a log start offset that had been reported, where no consumer
//! looks. It must have been [removed](crate::excuses::removal) by the time when a consumer first
//! skipped it. Messages beyond the bound are `lost-tail` or `unseen`.

use crate::findings::Role;
use std::cell::LazyCell;
use std::ops::RangeInclusive;

use checker_history::{KeyId, OpId, Outcome, RunKind};
use rustc_hash::FxHashMap;

use super::shared::compaction::details_of_missing;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::consumer_starts::Reset;
use crate::evidence::full_reads::FullReads;
use crate::evidence::jumps::Jump;
use crate::evidence::survivors::Survivors;
use crate::excuses::Ruling;
use crate::excuses::removal::Reading;
use crate::facts::compaction::END;
use crate::facts::{Dialect, Facts, KeyFacts, Message, NONE};
use crate::findings::Findings;
use crate::findings::losses::ProvenLosses;
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, Rule, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "lost-write",
    title: "Lost writes",
    meaning: "A message was acknowledged and consumers read past its offset, but no consumer ever \
              polled it.",
    cause: "The message was acknowledged before it was safely stored, or it is stored and not \
            served.",
    sketch: "ack 7  ·  read 5 6 _ 8 9",
    rank: 10,
    describe: Describe::As(
        "{message} was acknowledged (operation {writer}) and never polled, although a consumer \
         read past its offset (operation {max-read}).{despite-compaction}",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "an acknowledged message is never lost, because every replica in the ISR has it",
        source::ACKS,
    ),
    exceptions: EXCEPTIONS,
    guarantee: Some(Guarantee::Durability),
    tags: &[Tag::Jepsen, Tag::Loss, Tag::Compaction],
    needs: &[Need::Acknowledgements, Need::Deliveries],
    counted: Counted::Each(
        "acknowledged message was lost",
        "acknowledged messages were lost",
    ),
    ..InLogs::found_by(Search::Messages(find), recheck)
};

/// The profiles that allow a loss, whichever anomaly proves it.
pub(super) const EXCEPTIONS: &[(ProfileId, Rule)] = &[
    rule(
        Allowed::UNREPLICATED,
        "only the leader had it",
        source::ACKS,
    )
    .under(ProfileId::Acks1),
    rule(
        Allowed::UNREAD,
        "the producer did not wait for an acknowledgement",
        source::ACKS,
    )
    .under(ProfileId::AtMostOnce),
    rule(
        Allowed::ONLY_COPY,
        "the ISR may have been a single broker, which lost it",
        source::KIP_966,
    )
    .under(ProfileId::OneCopy),
    rule(
        Allowed::BEFORE_KIP_890,
        "a delayed abort of an earlier transaction may abort a later one that is then \
         committed",
        source::KIP_890,
    )
    .under(ProfileId::Txn),
];

/// Finds lost writes.
fn find(
    context: &Context,
    full_reads: &FullReads,
    losses: &mut ProvenLosses,
    findings: &mut Findings,
) {
    let facts = context.facts;
    let excuses = context.excuses;
    let mut skips = None;
    for key in &facts.keys {
        let read_ok = key.messages.iter().filter(|message| message.read_ok());
        let Some(bound) = read_ok
            .map(|message| key.first(message))
            .filter(|&i| i != NONE)
            .max()
        else {
            continue;
        };
        let max_read = reader_at(key, bound);
        let passed = max_read.map_or(END, |reader| facts.history.op(reader).completed);
        let removal = LazyCell::new(|| excuses.removal(key.key, passed));
        let mut unread: Vec<(u32, &Message)> = (0..)
            .zip(&key.messages)
            .filter(|(_, message)| key.last(message) != NONE && key.last(message) <= bound)
            .filter(|(_, message)| is_unread(facts, message))
            .collect();
        if facts.dialect == Dialect::Own && !unread.is_empty() {
            let passed = passed_by_consumers(context, key.key);
            unread.retain(|(_, message)| {
                let offset = key.log.offsets.at(key.last(message));
                (passed.as_ref()).is_none_or(|all| all.iter().any(|range| range.contains(&offset)))
            });
        }
        unread.sort_by_key(|(_, message)| key.last(message));
        let responses = context.watermarks.of(key.key);
        let survivors = Survivors::new(facts, key, responses, full_reads.of(key.key));
        for (number, message) in unread {
            let offset = key.log.offsets.at(key.last(message));
            let mut claim = excuses.of_missing(key.key, number, Some(offset), &removal);
            if claim.dismissal().is_some() || removal.is_below_reported_start(offset) {
                let skips = skips.get_or_insert_with(|| first_skips(context, findings));
                if let Some(&skipped) = skips.get(&(key.key, number)) {
                    let then = excuses.removal_during(key.key, skipped);
                    claim = excuses.of_missing(key.key, number, Some(offset), &then);
                } else if claim.dismissal().is_none() {
                    continue;
                }
            }
            let claim = excuses.beside_survivors(claim, number, &survivors);
            let ruling = findings.add(Kind::LostWrite, claim, || {
                details_of_missing(facts, key.key, number)
                    .key(key.key)
                    .value(message.value)
                    .json("index", key.first(message))
                    .json("max-read-index", bound)
                    .writer(message.writer())
                    .named(Role::MaxRead, max_read)
            });
            losses.missed(&claim, number, ruling);
        }
    }
}

/// Whether a message is known to have been written, and was never read.
fn is_unread(facts: &Facts, message: &Message) -> bool {
    let Some(writer) = message.writer() else {
        return false;
    };
    match facts.dialect {
        Dialect::Jepsen => !message.read_ok() && facts.must_have_committed(writer),
        Dialect::Own => {
            let is_committed =
                || facts.history.op(writer).transactional && facts.must_have_committed(writer);
            !message.read() && (message.acknowledged() || is_committed())
        }
    }
}

/// The offsets that each consumer has passed, if any has `auto.offset.reset=latest`. Such a
/// consumer never asked for what precedes its first record.
fn passed_by_consumers(context: &Context, key: KeyId) -> Option<Vec<RangeInclusive<i64>>> {
    let history = context.facts.history;
    let starts = context.excuses.consumer_starts();
    if !starts.has_latest {
        return None;
    }
    let mut passed = FxHashMap::default();
    for (_, op) in context.facts.data_ops() {
        let polls = history
            .runs_of(op, RunKind::Poll)
            .filter(|run| run.key == key);
        let is_latest = (starts.before(op)).is_some_and(|start| start.reset == Some(Reset::Latest));
        for record in polls.flat_map(|run| history.records(run)) {
            let from = if is_latest { record.offset } else { 0 };
            let range = passed.entry(op.process).or_insert(from..=record.offset);
            *range = from.min(*range.start())..=record.offset.max(*range.end());
        }
    }
    Some(passed.into_values().collect())
}

/// For each unread message, the read that first skipped it although neither a deletion nor a
/// rebalance had moved its consumer, or that polled another message at its offset. Retention that
/// came later does not excuse its loss.
fn first_skips(context: &Context, findings: &Findings) -> FxHashMap<(KeyId, u32), Reading> {
    let facts = context.facts;
    let excuses = context.excuses;
    let was_moved = |jump: &Jump, rebalance| {
        let claim = excuses.of_jump_between_polls(jump, rebalance);
        let ruling = findings.rule(Kind::PollSkip, &claim);
        claim
            .reason()
            .is_some_and(|it| ruling == Ruling::Excused(it))
            || ruling == Ruling::Allowed
    };
    let across = (context.jumps_across_polls())
        .filter(|&(jump, rebalance)| jump.delta() > 1 && !was_moved(jump, rebalance));
    let within = (context.jumps_within_polls())
        .filter(|(jump, rebalance)| jump.delta() > 1 && rebalance.is_none());
    let mut skips: FxHashMap<(KeyId, u32), Reading> = replacements(facts).collect();
    let in_jumps = within.chain(across).map(|(jump, _)| excuses.skip_in(jump));
    let first_polls = excuses.consumer_starts().first_polls.iter();
    for skip in in_jumps.chain(first_polls.filter_map(|first| excuses.skip_before(first))) {
        let claim = excuses.of_skip(&skip, skip.key.into());
        if claim.is_none_or(|it| it.dismissal().is_some()) {
            continue;
        }
        let key = facts.key(skip.key);
        let was_missed = |&number: &u32| {
            let message = &key.messages[number as usize];
            let sent = message
                .writer()
                .map(|writer| facts.history.op(writer).invoked.seq);
            !message.read() && sent < Some(skip.reading.until.seq)
        };
        let skipped = skip
            .indices
            .clone()
            .flat_map(|index| key.log.messages_at(index));
        for number in skipped.filter(was_missed) {
            let first = skips.entry((skip.key, number)).or_insert(skip.reading);
            *first = std::cmp::min_by_key(*first, skip.reading, |reading| reading.until.seq);
        }
    }
    skips
}

/// The unread messages at whose offset another one was polled, each with the moment by which both
/// that poll and their own send had ended.
fn replacements<'f>(facts: &'f Facts) -> impl Iterator<Item = ((KeyId, u32), Reading)> + 'f {
    facts.keys.iter().flat_map(move |key| {
        let conflicts = key.log.conflicts.iter();
        let rivals = conflicts
            .flat_map(|&(index, number)| [(index, number), (index, key.log.order[index as usize])]);
        rivals.filter_map(move |(index, number)| {
            let message = &key.messages[number as usize];
            let stored = facts.history.op(message.writer()?).completed;
            let poll = facts.history.op(reader_at(key, index)?);
            let replaced = std::cmp::max_by_key(stored, poll.completed, |moment| moment.seq);
            (!message.read()).then_some(((key.key, number), Reading::any(replaced)))
        })
    })
}

/// The first operation that read the message whose last index is `index`.
fn reader_at(key: &KeyFacts, index: u32) -> Option<OpId> {
    let numbers = key.log.messages_at(index);
    let messages = numbers.map(|number| &key.messages[number as usize]);
    let mut ending_here = messages.filter(|message| key.last(message) == index);
    ending_here.find_map(Message::first_reader)
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let seen = raw.message(finding)?;
    let read_ok = |&(id, _): &(_, _)| raw.history.op(id).outcome == Outcome::Ok;
    require(!seen.polls.iter().any(read_ok), "no ok poll returned it")?;
    let writer = raw.op(finding, "writer").ok_or("somebody sent it")?;
    let sent = |&(id, _): &(OpId, _)| raw.history.op(id).index == writer.index;
    require(seen.sends.iter().any(sent), "its writer sent it")?;
    // There is no such reader if the message at that index was also seen at a later one.
    let max_read = raw.op(finding, "max-read");
    require(
        max_read.is_none_or(|op| raw.touches(op, RunKind::Poll, finding.key)),
        "a poll of the key read past its offset",
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;
    use crate::testing::{names, own};

    fn detail(findings: &Findings, field: &str) -> Json {
        let found = findings.get(Kind::LostWrite).expect("a lost write");
        found.listed[0].details()[field].clone()
    }

    #[test]
    fn a_message_that_a_consumer_read_past_is_lost() {
        let findings = own("
            0 ok send x=1@0 x=2@1 x=3@2
            1 ok poll x:1@0,3@2
        ");
        assert_eq!(findings.total(Kind::LostWrite), 1);
        assert_eq!(detail(&findings, "value"), json!(2));
        assert_eq!(detail(&findings, "index"), json!(1));
        assert_eq!(detail(&findings, "max-read-index"), json!(2));
        assert_eq!(detail(&findings, "writer"), json!(1));
        assert_eq!(detail(&findings, "max-read"), json!(3));
    }

    #[test]
    fn messages_that_were_read_or_lie_beyond_the_bound_are_not_lost() {
        let findings = own("
            0 ok send x=1@0 x=2@1 x=3@2 x=4@3
            1 ok poll x:1@0,2@1
            2 ok poll x:1@0,2@1,3@2
        ");
        assert_eq!(names(&findings), ["unseen"]);
    }

    #[test]
    fn a_timed_out_neighbour_hides_nothing() {
        let findings = own("
            0 info send x=1@0 x=2
            1 ok send x=3@2
            2 ok poll x:3@2
        ");
        assert_eq!(detail(&findings, "value"), json!(1));
        assert_eq!(
            findings.total(Kind::LostWrite),
            1,
            "2 was never acknowledged"
        );
    }

    #[test]
    fn retention_is_no_loss() {
        let findings = own(r#"
            0 ok send x=1@0 x=2@1
            1 ok poll x:2@1
            {"process":"sampler","type":"ok","f":"list-offsets","value":{"x":{"log-start":1,"high-watermark":2,"epoch":0,"asked":1}}}
        "#);
        assert_eq!(findings.total(Kind::LostWrite), 0);
    }

    #[test]
    fn a_log_start_that_rises_later_and_without_retention_excuses_nothing() {
        let nothing_is_deleted =
            r#"{"process":"sampler","type":"ok","f":"config","value":{"topic-config":{}}}"#;
        let findings = own(&format!(
            "{nothing_is_deleted}
            0 ok send x=1@0 x=2@1 x=3@2
            1 ok poll x:1@0,3@2
            sample x start=2 hw=3 epoch=0 asked=1"
        ));
        assert_eq!(detail(&findings, "value"), json!(2));
        let findings = own(&format!(
            "{nothing_is_deleted}
            0 ok send x=1@0 x=2@1 x=3@2
            sample x start=2 hw=3 epoch=0 asked=1
            1 ok poll x:3@2"
        ));
        let found = ["wrong-log-start", "unseen"];
        assert_eq!(names(&findings), found, "nobody asked for what lies before");
    }
}
