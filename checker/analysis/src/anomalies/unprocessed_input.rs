//! `unprocessed-input`: a group's committed offset passed a message that only aborted transactions
//! had consumed.
//!
//! A transaction commits its group's offsets and its output together, or neither (KIP-447). So a
//! message that an aborted transaction polled is polled again, until one commits. A transaction is
//! aborted if none of its output was read, and it either failed or a final read covered an offset
//! of its output. Offsets that were committed without polling, as by an operator, skip messages on
//! purpose. A message that the group never polled is `committed-offset-overrun`.

use std::collections::BTreeMap;

use checker_history::{Function, KeyId, OpId, Outcome, RunKind, Value};

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::group_offsets::{Delivery, Entry, GroupOffsets, Source};
use crate::excuses::Excuse;
use crate::excuses::late_end_txn::blaming;
use crate::facts::NONE;
use crate::facts::compaction::END;
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;
use crate::lookup::groups::offsets_of;
use crate::lookup::logs::among;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "unprocessed-input",
    title: "Unprocessed input",
    meaning: "A group's committed offset passed a message, although every transaction that \
              consumed it was aborted.",
    cause: "The offsets of a transaction were committed, and its output was not.",
    sketch: "txn consumes A, aborts  ·  committed past A",
    rank: 222,
    describe: Describe::As(
        "{message} was consumed only by aborted transactions ({operations}), but group {group} is \
         at offset {committed} (operation {op}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a transaction's offsets are committed only together with its output",
        source::KIP_447,
    ),
    exceptions: &[
        rule(
            Allowed::ONLY_COPY,
            "the output may have been on the lost disk",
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
    needs: &[
        Need::Transactions,
        Need::OffsetsInTransactions,
        Need::ReadCommitted,
    ],
    counted: Counted::Each(
        "message was passed without being processed",
        "messages were passed without being processed",
    ),
    ..InLogs::found_by(Search::Groups(find), recheck)
};

fn find(context: &Context, offsets: &GroupOffsets, findings: &mut Findings) {
    let (facts, history) = (context.facts, context.facts.history);
    if history.reads_uncommitted() {
        return;
    }
    for (group, key, entries) in offsets.iter() {
        let Some((from, highest)) = consumed_range(context, key, entries) else {
            continue;
        };
        if offsets.unknown_between(0, highest.completed) || offsets.auto_commit_enabled() {
            continue;
        }
        let polls = offsets.delivered(group, key);
        let unprocessed = only_aborted(context, key, polls);
        let committed_polls = starts_of_committed_polls(context, polls);
        let mut unknown_transactions = offsets.unknown_transactions(group);
        let mut explained_gap = None;
        for (&offset, (value, ops)) in unprocessed.range(from..highest.offset.max(from)) {
            // A transaction with an unknown poll may have processed one gap between known ones.
            let gap = Some(committed_polls.partition_point(|&start| start <= offset));
            if gap == explained_gap || unknown_transactions.use_one_before(highest.completed) {
                explained_gap = gap;
                continue;
            }
            // A late TxnOffsetCommit may have added their offsets to a later transaction.
            let is_late = |it: &Entry| {
                let is_certain = history.op(it.op).outcome == Outcome::Fail;
                it.completed == u32::MAX && is_certain && ops.contains(&it.op)
            };
            let claim = Claim::of_coordinator(key).missed(history.op(highest.op).completed.seq);
            let claim = match entries.iter().find(|it| is_late(it)) {
                Some(late) => {
                    let reason = Excuse::LateCommit.because([Some(late.op.into())]);
                    claim.transactional(true).because(reason)
                }
                None => blaming(facts, claim, ops),
            };
            findings.add(Kind::UnprocessedInput, claim, || {
                Details::new(history)
                    .key(key)
                    .value(*value)
                    .offset(offset)
                    .group(group.to_owned())
                    .json("committed", highest.offset)
                    .ops(ops)
                    .op(Some(highest.op))
            });
        }
    }
}

/// The offset from which transactions alone moved the group, and the highest committed offset.
fn consumed_range<'e>(
    context: &Context,
    key: KeyId,
    entries: &'e [Entry],
) -> Option<(i64, &'e Entry)> {
    let history = context.facts.history;
    let has_consumed = |entry: &Entry| {
        let op = history.op(entry.op);
        let mut polls = history.runs_of(op, RunKind::Poll);
        op.function == Function::Txn && polls.any(|run| run.key == key)
    };
    entries.iter().find(|it| has_consumed(it))?;
    let proofs = entries.iter();
    let proofs = proofs.filter(|entry| entry.proven && entry.offset >= 0);
    let lowest = proofs.clone().map(|it| it.offset).min();
    let highest = proofs.rev().max_by_key(|it| it.offset)?;
    let others = entries.iter();
    let others = others.filter(|it| it.source == Source::Attempt && !has_consumed(it));
    let deleted = context
        .excuses
        .removal(key, history.op(highest.op).completed);
    let from = others
        .map(|it| it.offset)
        .max()
        .max(lowest)?
        .max(deleted.bound());
    Some((from, highest))
}

/// The first offset of each poll whose operation completed ok, ascending.
fn starts_of_committed_polls(context: &Context, polls: &[Delivery]) -> Vec<i64> {
    let history = context.facts.history;
    let is_committed =
        |poll: &&Delivery| !poll.is_rebalance() && history.op(poll.op).outcome == Outcome::Ok;
    let mut starts = Vec::from_iter(polls.iter().filter(is_committed).map(|poll| poll.first));
    starts.sort_unstable();
    starts
}

/// By offset, each message that only aborted transactions polled, with those transactions.
fn only_aborted(
    context: &Context,
    key: KeyId,
    polls: &[Delivery],
) -> BTreeMap<i64, (Value, Vec<OpId>)> {
    let history = context.facts.history;
    let polls = polls.iter().filter(|poll| !poll.is_rebalance());
    let (aborted, others): (Vec<&Delivery>, Vec<_>) =
        polls.partition(|poll| is_aborted(context, poll.op));
    let mut messages: BTreeMap<i64, (Value, Vec<OpId>)> = BTreeMap::new();
    for poll in aborted {
        let runs = history.runs_of(history.op(poll.op), RunKind::Poll);
        let runs = runs.filter(|run| run.key == key);
        let records = runs.flat_map(|run| context.facts.messages_of(run));
        // Compaction may remove a message before it is polled again.
        let compaction = context.facts.compaction();
        let stays = |number| number != NONE && !compaction.may_have_removed(key, number, END);
        for (record, _) in records.filter(|&(_, number)| stays(number)) {
            let entry = messages.entry(record.offset);
            let (_, ops) = entry.or_insert((record.value, Vec::new()));
            if ops.last() != Some(&poll.op) {
                ops.push(poll.op);
            }
        }
    }
    for poll in others {
        while let Some((&offset, _)) = messages.range(poll.first..poll.next).next() {
            messages.remove(&offset);
        }
    }
    messages
}

fn is_aborted(context: &Context, id: OpId) -> bool {
    let (facts, history) = (context.facts, context.facts.history);
    let op = history.op(id);
    if op.function != Function::Txn || op.outcome == Outcome::Ok {
        return false;
    }
    let mut is_passed = false;
    for run in history.runs_of(op, RunKind::Send) {
        for (record, number) in facts.messages_of(run).filter(|&(_, it)| it != NONE) {
            if facts.key(run.key).messages[number as usize].read() {
                return false;
            }
            let mut reads = history.drains.iter().filter(|it| it.key == run.key);
            is_passed |= facts.compaction().would_stay(run.key, number)
                && reads.any(|read| {
                    let removal = (context.excuses).removal(run.key, history.op(read.op).completed);
                    (read.from.max(removal.bound())..read.to).contains(&record.offset)
                });
        }
    }
    // An indeterminate transaction may be visible in another part of the history.
    op.outcome == Outcome::Fail || is_passed && !history.partial
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let seen = raw.message(finding)?;
    let ops = raw.ops(finding, "ops");
    let is_undone = |op| among(raw, Some(op), &seen.polls) && op.outcome != Outcome::Ok;
    require(
        !ops.is_empty() && ops.iter().copied().all(is_undone),
        "transactions that did not complete ok polled it",
    )?;
    let proof = raw.op(finding, "op").ok_or("an offset was committed")?;
    let committed = integer(finding, "committed");
    require(
        proof.outcome == Outcome::Ok && offsets_of(raw, proof, finding).contains(&committed),
        "that offset was committed",
    )?;
    require(integer(finding, "offset") < committed, "it is past it")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::own;

    /// Counts the findings if a transaction with this outcome consumed offset 0, and the group is
    /// at offset 1 after `more`.
    fn found(outcome: &str, more: &str) -> u64 {
        let findings = own(&format!(
            r#"9 ok send x=1@0
            {{"process":1,"type":"ok","f":"commit-offsets","value":{{"group":"g","offsets":{{"x":0}}}}}}
            {{"process":2,"type":"{outcome}","f":"txn","value":[["poll",{{"x":[[0,1]]}}],["send","y",[0,5]],["offsets","g",{{"x":1}}]]}}
            {more}
            {{"process":1,"type":"ok","f":"fetch-offsets","value":{{"group":"g","offsets":{{"x":1}}}}}}"#
        ));
        findings.total(Kind::UnprocessedInput)
    }

    #[test]
    fn an_indeterminate_transaction_is_aborted_if_a_final_read_passed_its_output() {
        let read = |polled| format!("3> drain\n3 ok poll y:{polled}\n3< ok drain y=0..2");
        assert_eq!(found("info", &read("")), 1);
        assert_eq!(found("info", &read("5@0")), 0);
        assert_eq!(found("info", ""), 0);
    }

    #[test]
    fn an_operator_may_skip_a_message() {
        let skip = r#"{"process":1,"type":"ok","f":"commit-offsets","value":{"group":"g","offsets":{"x":1}}}"#;
        assert_eq!(found("fail", ""), 1);
        assert_eq!(found("fail", skip), 0);
    }
}
