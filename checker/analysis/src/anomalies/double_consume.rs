//! `double-consume`: two committed transactions of one group consumed the same record.
//!
//! A transaction commits its group's offsets atomically with its writes, so a record below them is
//! consumed once (KIP-98, consume-transform-produce). A transaction consumed the records that its
//! polls returned below the offset it sent. It committed if it completed ok, or if one of its own
//! messages was read. If a client may have rewound the group's offset in between, consuming the
//! record again is legal.

use checker_history::{Function, KeyId, Op, OpId, Outcome, RunKind};
use rustc_hash::FxHashMap;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search};
use crate::evidence::group_offsets::GroupOffsets;
use crate::excuses::late_end_txn::blaming;
use crate::facts::NONE;
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, integers, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "double-consume",
    title: "Consumed twice",
    meaning: "Two committed transactions of one group consumed the same message.",
    cause: "The offsets of an aborted or fenced transaction were applied.",
    sketch: "txn 1 consumes A  ·  txn 2 consumes A",
    rank: 220,
    describe: Describe::As(
        "{message} was consumed by several committed transactions of group {group} \
         ({operations}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a group's transactions consume each message once",
        source::KIP_447,
    ),
    exceptions: &[
        rule(
            Allowed::ONLY_COPY,
            "the group's offsets may also have been on the lost disk",
            source::KIP_966,
        )
        .under(ProfileId::OneCopy),
        rule(
            Allowed::BEFORE_KIP_890,
            "a delayed EndTxn of an earlier transaction may end a later one, including its offsets",
            source::KIP_890,
        )
        .under(ProfileId::Txn),
    ],
    guarantee: Some(Guarantee::TransactionsAndGroups),
    needs: &[Need::Transactions, Need::OffsetsInTransactions],
    counted: Counted::Each(
        "message was consumed by two committed transactions",
        "messages were consumed by two committed transactions",
    ),
    picture: Picture::WrongMessage,
    ..InLogs::found_by(Search::Groups(find), recheck)
};

/// Reports each record that was consumed twice, once.
fn find(context: &Context, offsets: &GroupOffsets, findings: &mut Findings) {
    let facts = context.facts;
    let history = facts.history;
    let mut consumed: FxHashMap<(&str, KeyId, i64, u32), Vec<OpId>> = FxHashMap::default();
    for (id, op) in facts.data_ops() {
        let detail = history.detail(op).filter(|_| op.function == Function::Txn);
        let Some(detail) = detail.filter(|_| facts.must_have_committed(id)) else {
            continue;
        };
        for (group, key, end) in detail.offsets_to_commit() {
            let runs = history.runs(op).iter();
            for run in runs.filter(|run| run.kind == RunKind::Poll && run.key == key) {
                let messages = facts.messages_of(run).filter(|&(_, n)| n != NONE);
                for (record, number) in messages.filter(|(record, _)| record.offset < end) {
                    let by = consumed
                        .entry((group, key, record.offset, number))
                        .or_default();
                    if by.last() != Some(&id) {
                        by.push(id);
                    }
                }
            }
        }
    }
    let invoked = |id: &OpId| history.op(*id).invoked.seq;
    let mut twice: Vec<_> = consumed
        .into_iter()
        .filter(|(_, by)| by.len() > 1)
        .map(|(record, mut by)| {
            // A transaction whose response was lost may complete long after it committed.
            by.sort_by_key(invoked);
            (record, by)
        })
        .filter(|((group, key, offset, _), by)| {
            by.windows(2).any(|pair| {
                let [first, second] = [pair[0], pair[1]].map(|op| history.op(op));
                let (from, to) = (
                    first.invoked.seq,
                    first.completed.seq.max(second.completed.seq),
                );
                let others = offsets.of(group, *key).iter();
                let mut between =
                    others.filter(|entry| !by.contains(&entry.op) && entry.may_commit(from, to));
                !between.any(|entry| entry.offset <= *offset)
            })
        })
        .collect();
    twice.sort_by_key(|((_, key, offset, number), by)| (by[1], *key, *offset, *number));
    for ((group, key, offset, number), by) in twice {
        // Aborting the last of them would not explain why it got the record again.
        let (earlier, last) = (&by[..by.len() - 1], history.op(by[by.len() - 1]));
        let follows = earlier.iter().all(|&op| history.op(op).precedes(last));
        let ended = if follows && last.outcome == Outcome::Ok {
            earlier
        } else {
            &by
        };
        let claim =
            Claim::of_coordinator(key).between(history.op(by[0]).invoked.seq, last.completed.seq);
        let again = by[by.len() - 1];
        let expiry = (context.excuses).of_expired_offset((group, key), last.invoked.seq, again);
        let claim = blaming(facts, claim, ended).dismissed(expiry);
        findings.add(Kind::DoubleConsume, claim, || {
            Details::new(history)
                .key(key)
                .value(facts.key(key).messages[number as usize].value)
                .offset(offset)
                .group(group.to_owned())
                .ops(&by)
        });
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let seen = raw.message(finding)?;
    let listed = finding
        .details
        .get("ops")
        .map_or(0, |ops| integers(ops).count());
    let ops = raw.ops(finding, "ops");
    require(
        ops.len() > 1 && ops.len() == listed,
        "several operations consumed it",
    )?;
    let polled_it = |op: &&Op| {
        seen.polls
            .iter()
            .any(|&(id, _)| raw.history.op(id).index == op.index)
    };
    require(ops.iter().all(polled_it), "each polled it")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    fn txn(process: i64, kind: &str, end: i64) -> String {
        format!(
            r#"{{"process":{process},"type":"{kind}","f":"txn","value":[["poll",{{"x":[[0,1],[1,2]]}}],["send","y",[null,{process}]],["offsets","g",{{"x":{end}}}]]}}"#
        )
    }

    #[test]
    fn two_transactions_took_one_record() {
        let findings = own(&format!(
            "9 ok send x=1@0 x=2@1\n{}\n{}",
            txn(0, "ok", 1),
            txn(1, "ok", 2)
        ));
        let found = &findings.get(Kind::DoubleConsume).expect("found").listed;
        assert_eq!(found.len(), 1, "the first left the second record alone");
        assert_eq!(
            (&found[0].details()["value"], &found[0].details()["offset"]),
            (&json!(1), &json!(0))
        );
    }

    #[test]
    fn an_aborted_transaction_consumed_nothing() {
        let findings = own(&format!(
            "9 ok send x=1@0 x=2@1\n{}\n{}",
            txn(0, "fail", 2),
            txn(1, "ok", 2)
        ));
        assert_eq!(findings.total(Kind::DoubleConsume), 0);
        assert_eq!(names(&findings), ["unseen"]);
    }
}
