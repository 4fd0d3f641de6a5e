//! `wrongly-fenced`: a transactional producer was fenced without a reason.
//!
//! A coordinator fences a producer only for an InitProducerId request with its transactional id, or
//! because its transaction timed out (KIP-98, KIP-360). Both must be ruled out:
//!
//! * No other process may have initialised the id since this producer began to, or last committed.
//!   A `txn` may initialise it unless its invocation names the `producer`.
//! * No InitProducerId request for the id can be under way: none went unanswered, or each has
//!   already fenced a producer.
//! * The transaction took less than half its timeout, which leaves room for clocks that drift. In
//!   transaction version 1 a late request can open a transaction, so its time counts from the
//!   producer's first request that may have been late.
//!
//! Only clients that record `unanswered` are checked.

use checker_history::transactions::FENCED;
use checker_history::{History, Op, OpId, Outcome};
use rustc_hash::FxHashMap;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::received_errors::named_api;
use crate::evidence::timeouts;
use crate::excuses::fencing::Fencing;
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require, text};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "wrongly-fenced",
    title: "Wrongly fenced producers",
    meaning: "A producer was fenced, although it had no successor and its transaction had not \
              timed out.",
    cause: "The coordinator lost the producer's id or epoch in a failover, or took a retry for a \
            request from an older epoch.",
    sketch: "only producer  ·  PRODUCER_FENCED",
    rank: 165,
    describe: Describe::As(
        "the only producer with the transactional id {transactional-id} got {error} (operation \
         {op}), {age:duration} into a transaction that times out after {timeout:duration}.",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a producer is fenced only by its successor, or when its transaction times out",
        source::KIP_98,
    ),
    exceptions: &[rule(
        Allowed::ONLY_COPY,
        "the producer's epoch may have been on the lost disk",
        source::KIP_966,
    )
    .under(ProfileId::OneCopy)],
    guarantee: Some(Guarantee::TransactionsAndGroups),
    tags: &[Tag::Keyless],
    needs: &[
        Need::Transactions,
        Need::TransactionTimeout,
        Need::SteadyClocks,
        Need::UnansweredRequests,
    ],
    counted: Counted::Each(
        "producer was fenced without a reason",
        "producers were fenced without a reason",
    ),
    ..InLogs::found_by(Search::Alone(find), recheck)
};

fn error_code<'h>(history: &'h History, op: &Op) -> Option<&'h str> {
    history.error(op)?.get("code")?.as_str()
}

fn find(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    let Some(timeout) = timeouts::transaction_timeout(history) else {
        return;
    };
    let mut by_id: FxHashMap<&str, Vec<OpId>> = FxHashMap::default();
    let mut fenced: Vec<(OpId, &str, &str)> = Vec::new();
    for (id, op) in history.iter().filter(|(_, op)| op.transactional) {
        let detail = history.detail(op);
        let Some(name) = detail.and_then(|it| it.transactional_id.as_deref()) else {
            continue;
        };
        by_id.entry(name).or_default().push(id);
        let code = error_code(history, op).filter(|code| FENCED.contains(code));
        let is_checked = op.outcome != Outcome::Ok && history.unanswered(op).is_some();
        fenced.extend(code.filter(|_| is_checked).map(|code| (id, name, code)));
    }
    let mut fencing = Fencing::of(history, timeout);
    for (id, name, code) in fenced {
        let Some((claim, age)) = fencing.claim(context.excuses, (id, code), &by_id[name]) else {
            continue;
        };
        findings.add(Kind::WronglyFenced, claim, || {
            let detail = history.detail(history.op(id));
            let api = detail.and_then(|detail| named_api(detail.error.as_ref()?));
            Details::new(history)
                .transactional_id(name.to_owned())
                .error(code.to_owned())
                .apis(api.map(|api| vec![api.name().to_owned()]))
                .json("age", age)
                .json("timeout", timeout)
                .op(Some(id))
        });
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let op = raw.op(finding, "op").ok_or("it names a transaction")?;
    let detail = raw.history.detail(op).ok_or("it has an error")?;
    let code = detail.error.as_ref().map(|error| &error["code"]);
    require(
        op.outcome != Outcome::Ok && code.is_some_and(|it| it == text(finding, "error")),
        "it failed with that error",
    )?;
    require(
        detail.transactional_id.as_deref() == Some(text(finding, "transactional-id")),
        "it has that transactional id",
    )?;
    require(
        Some(op.completed.time - op.invoked.time) < integer(finding, "timeout"),
        "it ended before its timeout",
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;
    use crate::testing::own;

    /// A transaction between two times in seconds. It initialises its producer at the time 0.
    fn txn(process: i64, (from, to): (i64, i64), unanswered: &[&str], code: &str) -> [Json; 2] {
        let event = |kind: &str, seconds: i64| {
            json!({"time": seconds * 1_000_000_000, "process": process, "type": kind, "f": "txn",
                "value": [], "transactional-id": "t", "producer": [7, process]})
        };
        let kind = if code.is_empty() { "ok" } else { "fail" };
        let (mut invocation, mut completion) = (event("invoke", from), event(kind, to));
        if from == 0 || process > 0 {
            invocation["producer"] = Json::Null;
        }
        completion["unanswered"] = json!(unanswered);
        completion["error"] = json!({"code": code});
        [invocation, completion]
    }

    fn found(version: u8, transactions: &[[Json; 2]]) -> u64 {
        let settings = json!({"transaction-timeout-ms": 10_000, "transaction-version": version});
        let config = json!({
            "time": 0, "process": "sampler", "type": "ok", "f": "config", "value": settings,
        });
        let events = [&config].into_iter().chain(transactions.iter().flatten());
        let lines = Vec::from_iter(events.map(Json::to_string));
        own(&lines.join("\n")).total(Kind::WronglyFenced)
    }

    #[test]
    fn a_successor_a_timeout_or_a_late_request_explains_fencing() {
        let first = |unanswered| txn(0, (0, 1), unanswered, "");
        let fenced = |to| txn(0, (20, to), &[], "PRODUCER_FENCED");
        assert_eq!(found(1, &[first(&[]), fenced(21)]), 1);
        assert_eq!(found(1, &[first(&[]), fenced(26)]), 0);
        let successor = txn(1, (2, 3), &[], "");
        assert_eq!(found(1, &[first(&[]), successor, fenced(21)]), 0);
        assert_eq!(found(2, &[first(&["InitProducerId"]), fenced(21)]), 0);
        assert_eq!(found(1, &[first(&["AddPartitionsToTxn"]), fenced(21)]), 0);
        assert_eq!(found(2, &[first(&["EndTxn"]), fenced(21)]), 1);
    }
}
