//! `precommitted-read`: an operation polled a message that it sent itself.
//!
//! Consumers see only committed records, and a transaction commits after its last poll. Completions
//! of any type count. There is at most one finding per operation.

use checker_history::{KeyId, Op, RunKind, Value};
use rustc_hash::FxHashMap;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::excuses::late_end_txn::blaming_for;
use crate::facts::late_end_txn::End;
use crate::facts::{Facts, NONE};
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;
use crate::lookup::logs::among;
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "precommitted-read",
    title: "Precommitted reads",
    meaning: "A transaction polled a message that it had sent but not yet committed.",
    cause: "Open transactions are visible.",
    sketch: "txn sends A, reads A",
    rank: 170,
    describe: Describe::As(
        "operation {op} polled {message}, which it had sent but not yet committed.",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::READ_UNCOMMITTED,
        "a transaction does not see its own uncommitted messages",
        source::KIP_98,
    ),
    exceptions: &[
        rule(
            Allowed::BEFORE_KIP_890,
            "a delayed commit of an earlier transaction may commit a later one before it ends",
            source::KIP_890,
        )
        .under(ProfileId::Txn),
        rule(
            Allowed::Never,
            "no reads of uncommitted messages",
            source::JEPSEN_KAFKA,
        )
        .under(ProfileId::Jepsen),
    ],
    guarantee: Some(Guarantee::TransactionsAndGroups),
    tags: &[Tag::Jepsen],
    needs: &[Need::Transactions, Need::TransactionsThatPoll],
    counted: Counted::Each(
        "transaction polled its own uncommitted messages",
        "transactions polled their own uncommitted messages",
    ),
    picture: Picture::WrongMessage,
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// Finds precommitted reads.
fn find(context: &Context, findings: &mut Findings) {
    let facts = context.facts;
    for (id, op) in facts.data_ops() {
        if let Some((key, value)) = own_read(facts, op) {
            // Only a commit exposes records early. It may also tear an indeterminate transaction.
            let end = |op: &Op| match End::against(op) {
                End::Either => End::Either,
                End::Commit | End::Abort => End::Commit,
            };
            let claim = blaming_for(facts, Claim::from(key), &[id], end);
            findings.add(Kind::PrecommittedRead, claim, || {
                Details::new(facts.history)
                    .op(Some(id))
                    .key(key)
                    .value(value)
            });
        }
    }
}

/// A message that the operation sent and also polled. Of the keys that have one, it takes the key
/// to which the operation first sent anything, and then the first such message of that key.
fn own_read(facts: &Facts, op: &Op) -> Option<(KeyId, Value)> {
    let runs = facts.history.runs(op);
    let of = |kind: RunKind, key: Option<KeyId>| {
        let runs = runs
            .iter()
            .filter(move |run| run.kind == kind && key.is_none_or(|k| run.key == k));
        runs.flat_map(|run| {
            facts
                .messages_of(run)
                .map(|(record, number)| (run.key, record, number))
        })
        .filter(|&(_, _, number)| number != NONE)
    };
    if !runs
        .iter()
        .any(|run| run.kind == RunKind::Poll && run.len > 0)
    {
        return None;
    }
    let polled =
        |key: KeyId, sent: u32| of(RunKind::Poll, Some(key)).any(|(_, _, number)| number == sent);
    let mut first_values: FxHashMap<KeyId, Value> = FxHashMap::default();
    for (key, record, sent) in of(RunKind::Send, None) {
        let is_first = !first_values.contains_key(&key) && polled(key, sent);
        if is_first {
            first_values.insert(key, record.value);
        }
    }
    let mut sends = runs.iter().filter(|run| run.kind == RunKind::Send);
    sends.find_map(|run| first_values.remove_entry(&run.key))
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let seen = raw.message(finding)?;
    let op = raw.op(finding, "op");
    require(
        among(raw, op, &seen.sends) && among(raw, op, &seen.polls),
        "one operation sent and polled it",
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn a_transaction_read_its_own_send() {
        let findings = own("0 ok txn y=9@4 x=1@0 x:1@0");
        let found = &findings.get(Kind::PrecommittedRead).expect("found").listed[0].details();
        assert_eq!((&found["key"], &found["value"]), (&json!("x"), &json!(1)));
    }

    #[test]
    fn of_several_messages_the_one_sent_first_is_shown() {
        let findings = own("0 ok txn y=8@0 x=3@0 x:3@0 y:8@0");
        let found = &findings.get(Kind::PrecommittedRead).expect("found").listed[0].details();
        assert_eq!((&found["key"], &found["value"]), (&json!("y"), &json!(8)));
    }

    #[test]
    fn reading_what_an_earlier_transaction_sent_is_fine() {
        let findings = own("
            0 ok txn x=1@0
            0 ok txn x=2@2 x:1@0
            0 ok poll x:2@2
        ");
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }

    #[test]
    fn a_send_that_was_not_polled_also_puts_its_key_first() {
        let findings = own("0 ok txn a=1@0 b=2@0 a=3@1 a:3@1 b:2@0");
        let found = &findings.get(Kind::PrecommittedRead).expect("found").listed[0].details();
        assert_eq!((&found["key"], &found["value"]), (&json!("a"), &json!(3)));
    }
}
