//! `torn-transaction`: some, but not all, of a transaction's messages are visible.
//!
//! If a transaction's message was read, the transaction committed, and all its messages must be
//! visible. It is torn if one message was read and another was never returned, although a full read
//! at read_committed covered its position. That is its offset or, if the offset is unknown, the
//! whole log up to every reported high watermark. The full read may have begun before the
//! transaction ended: without a marker, the last stable offset would have stopped it below that
//! position. Messages that were read before and are missing now are `vanished`.

use checker_base::text::{clip, in_words};
use checker_history::{KeyId, Op, OpId, Outcome, RunKind};
use rustc_hash::FxHashMap;
use serde_json::Value as Json;

use super::vanished::{covers_whole_log, removal_for};
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::full_reads::FullReads;
use crate::excuses::late_end_txn::blaming;
use crate::facts::{Facts, NONE};
use crate::findings::losses::ProvenLosses;
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};
use crate::wording::field;

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "torn-transaction",
    title: "Torn transactions",
    meaning: "Only some of a transaction's messages are visible.",
    cause: "A transaction marker was not written to every partition.",
    sketch: "txn {A, B}  ·  read A _",
    rank: 150,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::READ_UNCOMMITTED,
        "all messages of a committed transaction are visible",
        source::KIP_98,
    ),
    exceptions: &[
        rule(
            Allowed::ONLY_COPY,
            "one of its partitions may have lost its part",
            source::KIP_966,
        )
        .under(ProfileId::OneCopy),
        rule(
            Allowed::BEFORE_KIP_890,
            "a delayed EndTxn of an earlier transaction may end part of a later one",
            source::KIP_890,
        )
        .under(ProfileId::Txn),
    ],
    guarantee: Some(Guarantee::TransactionsAndGroups),
    tags: &[Tag::Compaction],
    needs: &[Need::Transactions, Need::FullRead, Need::ReadCommitted],
    counted: Counted::Each(
        "transaction was only partly visible",
        "transactions were only partly visible",
    ),
    ..InLogs::found_by(Search::Messages(find), recheck)
};

/// One message of a transaction.
#[derive(Clone, Copy)]
struct Sent {
    key: KeyId,
    number: u32,
    offset: Option<i64>,
}

/// Finds torn transactions.
fn find(context: &Context, full_reads: &FullReads, _: &mut ProvenLosses, findings: &mut Findings) {
    let facts = context.facts;
    if facts.history.drains.is_empty() || facts.history.reads_uncommitted() {
        return;
    }
    let read_at = first_reads(facts);
    let mut later = Later::default();
    for (id, op) in facts.data_ops() {
        if !op.transactional || op.outcome == Outcome::Fail {
            continue;
        }
        let sent = sent(facts, op);
        let read = |sent: &&Sent| read_at[sent.key.at()][sent.number as usize] != NONE;
        let visible: Vec<Sent> = sent.iter().filter(read).copied().collect();
        let first_read = visible
            .iter()
            .map(|sent| read_at[sent.key.at()][sent.number as usize])
            .min();
        let Some(first_read) = first_read.filter(|_| visible.len() < sent.len()) else {
            continue;
        };
        // A message was read, so the client requested the commit, and all messages were stored
        // before that, whatever response the client got.
        let committed = op.completed.seq.min(first_read);
        let missing = sent
            .iter()
            .filter(|sent| !facts.key(sent.key).messages[sent.number as usize].read());
        let missing: Vec<(Sent, OpId)> = missing
            .filter_map(|&sent| {
                let behind = later.behind(facts, op, sent.key, &visible);
                let missed = missed_by(context, full_reads, &sent, committed, behind);
                Some((sent, missed?))
            })
            .collect();
        if !missing.is_empty() {
            report(facts, findings, id, &visible, &missing);
        }
    }
}

/// By key and message: when an ok poll first returned the message.
fn first_reads(facts: &Facts) -> Vec<Vec<u32>> {
    let mut first: Vec<Vec<u32>> = facts
        .keys
        .iter()
        .map(|key| vec![NONE; key.messages.len()])
        .collect();
    for (_, op) in facts.data_ops().filter(|(_, op)| op.outcome == Outcome::Ok) {
        for run in facts.history.runs_of(op, RunKind::Poll) {
            for (_, number) in facts.messages_of(run).filter(|&(_, n)| n != NONE) {
                let slot = &mut first[run.key.at()][number as usize];
                *slot = (*slot).min(op.completed.seq);
            }
        }
    }
    first
}

/// The messages that only this operation sent.
fn sent(facts: &Facts, op: &Op) -> Vec<Sent> {
    let sends = facts.history.runs_of(op, RunKind::Send);
    let messages = sends.flat_map(|run| {
        let messages = facts.messages_of(run).filter(|&(_, n)| n != NONE);
        messages.map(move |(record, number)| Sent {
            key: run.key,
            number,
            offset: record.offset().filter(|&offset| offset >= 0),
        })
    });
    messages
        .filter(|sent| facts.key(sent.key).messages[sent.number as usize].sends == 1)
        .collect()
}

/// By key: the invocation of each message's send, latest first, with the running minimum of the
/// offsets.
#[derive(Default)]
struct Later(FxHashMap<KeyId, Vec<(u32, i64)>>);

impl Later {
    /// An offset that proves a consumer got past everything a transaction sent to a key: that of a
    /// message sent after it completed, or of one of its own visible messages, which implies its
    /// marker.
    fn behind(&mut self, facts: &Facts, op: &Op, key: KeyId, visible: &[Sent]) -> Option<i64> {
        let of_key = facts.key(key);
        let place = |number: usize| of_key.first_offset(&of_key.messages[number]);
        let own = visible.iter().filter(|sent| sent.key == key);
        let own = own.filter_map(|sent| place(sent.number as usize)).min();
        let sent = self.0.entry(key).or_insert_with(|| {
            let messages = of_key.messages.iter().enumerate();
            let sent = messages.filter_map(|(number, message)| {
                let writer = facts.history.op(message.writer()?);
                Some((writer.invoked.seq, place(number)?))
            });
            let mut sent: Vec<_> = sent.collect();
            sent.sort_unstable_by_key(|&(invoked, _)| std::cmp::Reverse(invoked));
            let mut lowest = i64::MAX;
            for (_, offset) in &mut sent {
                lowest = lowest.min(*offset);
                *offset = lowest;
            }
            sent
        });
        let after = sent.partition_point(|&(invoked, _)| invoked > op.completed.seq);
        let others = after.checked_sub(1).map(|last| sent[last].1);
        own.into_iter().chain(others).min()
    }
}

/// The first full read that covered the message's position and did not return it.
fn missed_by(
    context: &Context,
    full_reads: &FullReads,
    sent: &Sent,
    committed: u32,
    behind: Option<i64>,
) -> Option<OpId> {
    let responses = context.watermarks.of(sent.key);
    let ends = context.ends;
    let missed = full_reads.of(sent.key).iter().find(|full_read| {
        !full_read.returned(sent.number)
            && (removal_for(context, full_read).of_message(sent.number, sent.offset)).is_none()
            && match sent.offset {
                Some(offset) => (full_read.drain.from..full_read.drain.to).contains(&offset),
                // Without any ListOffsets response, a later record must prove that the last stable
                // offset did not stop the full read.
                None if responses.answers.is_empty() => {
                    let behind = behind.is_some_and(|behind| behind < full_read.drain.to);
                    full_read.drain.from == 0 && full_read.invoked > committed && behind
                }
                None => {
                    full_read.completed > committed
                        && covers_whole_log(full_read, committed, responses, ends)
                }
            }
    });
    missed.map(|full_read| full_read.drain.op)
}

fn report(
    facts: &Facts,
    findings: &mut Findings,
    id: OpId,
    visible: &[Sent],
    missing: &[(Sent, OpId)],
) {
    let (first, full_read) = missing[0];
    let sent = facts.history.op(id);
    let missed = facts.history.op(full_read);
    let claim = Claim::from(first.key).between(sent.invoked.seq, missed.completed.seq);
    let claim = blaming(facts, claim, &[id]);
    findings.add(Kind::TornTransaction, claim, || {
        let history = facts.history;
        let shown = |sent: &Sent| {
            let value = facts.key(sent.key).messages[sent.number as usize].value;
            serde_json::json!([history.keys().name(sent.key), history.values().json(value)])
        };
        let visible: Vec<_> = visible.iter().map(shown).collect();
        let lost: Vec<_> = missing.iter().map(|(sent, _)| shown(sent)).collect();
        let reader = facts.key(first.key).messages.get(first.number as usize);
        let value = reader.map(|message| message.value);
        let mut details = Details::new(history).key(first.key);
        if let Some(value) = value {
            details = details.value(value);
        }
        details
            .offset(first.offset)
            .json("visible", visible)
            .json("missing", lost)
            .writer(Some(id))
            .op(Some(full_read))
    });
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let seen = raw.message(finding)?;
    let writer = raw.op(finding, "writer").ok_or("somebody sent it")?;
    require(
        seen.polls.is_empty(),
        "no consumer polled the missing messages",
    )?;
    let sent = ["visible", "missing"].iter().all(|field| {
        let pairs = finding.details.get(*field).and_then(Json::as_array);
        pairs.is_some_and(|pairs| {
            !pairs.is_empty()
                && pairs.iter().all(|pair| {
                    raw.has(
                        writer,
                        RunKind::Send,
                        pair[0].as_str().unwrap_or(""),
                        &pair[1],
                    )
                })
        })
    });
    require(sent, "one transaction sent all of it")
}

fn describe(witness: &Json) -> String {
    let is = |name: &str| field(witness, name);
    format!(
        "transaction {} is only partly visible: {} can be read, but {} cannot.",
        is("writer"),
        messages(witness, "visible"),
        messages(witness, "missing")
    )
}

/// Formats pairs of partition and message.
fn messages(witness: &Json, name: &str) -> String {
    let pairs = witness.get(name).and_then(Json::as_array);
    let pairs = pairs.into_iter().flatten().take(6);
    let named = pairs.map(|pair| {
        let part = |at: usize| pair.get(at).map_or_else(|| "?".to_owned(), in_words);
        format!("{} of {}", clip(&part(1), 40), clip(&part(0), 60))
    });
    let named: Vec<String> = named.collect();
    if named.is_empty() {
        "nothing".to_owned()
    } else {
        format!("message {}", named.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn one_half_is_there_and_the_other_is_nowhere() {
        // The message has a known offset; or none, in an indeterminate transaction.
        for (txn, more) in [
            ("0 ok txn x=1@0 y=1@3", ""),
            ("0 info txn x=1 y=1", "sample y hw=2 epoch=0 asked=1"),
        ] {
            let to = if more.is_empty() { "2..9" } else { "0..2" };
            let findings = own(&format!(
                "
                {txn}
                5 ok send y=7@0
                1 ok poll x:1@0
                {more}
                2> drain
                2 ok poll y:7@0
                2< ok drain y={to}
            "
            ));
            let found = findings.get(Kind::TornTransaction);
            let found = &found
                .unwrap_or_else(|| panic!("{txn}: {:?}", names(&findings)))
                .listed[0];
            assert_eq!(found.details()["visible"], json!([["x", 1]]));
            assert_eq!(found.details()["missing"], json!([["y", 1]]));
            assert_eq!(found.details()["writer"], json!(1));
        }
    }

    #[test]
    fn a_message_that_may_still_appear_is_not_missing() {
        let findings = own("
            0 info txn x=1 y=1
            1 ok poll x:1@0
            2> drain
            2 ok poll y:
            2< ok drain y=0..0
            sample y hw=2 epoch=0 asked=1
            3 fail txn z=1 w=1
        ");
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
