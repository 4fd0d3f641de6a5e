//! `producer-stuck`: a transactional id stayed unusable after the last fault, while other producers
//! could write.
//!
//! InitProducerId completes whatever an id's earlier producers have left (KIP-98), so a new
//! producer must be able to take the id. The clock starts when the last fault is verified as
//! healed, or at the first of the id's final series of failed initialisations, whichever is later.
//! The last of them must have begun after the recovery limit. A transaction that fails in another
//! way proves nothing about the id, so it ends a series. A restart of all brokers ends the check.
//!
//! If nobody could write, that is `not-recovered` instead. If no transaction was ever committed,
//! the clients' settings or rights may be wrong, so nothing is reported.

use std::collections::BTreeMap;

use checker_history::observation::RECOVERED;
use checker_history::{History, Op, OpId, Outcome, RunKind};

use super::not_recovered::last_verified;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::evidence::timeouts::{self, Timer};
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require, text};
use crate::need::Need;
use crate::promise::{Allowed, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "producer-stuck",
    title: "Stuck transactional producers",
    meaning: "After the last fault, a transactional id stayed unusable beyond the recovery limit, \
              although other producers could write.",
    cause: "The coordinator never completes the id's last transaction, or never loads its state.",
    sketch: "healed  ·  InitProducerId fails",
    rank: 648,
    describe: Describe::As(
        "after the last fault was healed, no new producer could initialise the transactional id \
         {transactional-id} for {waited:duration} ({operations}). The recovery limit is \
         {limit:duration}.",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "InitProducerId completes the transaction that an earlier producer has left",
        source::KIP_98,
    ),
    tags: &[Tag::Liveness, Tag::Keyless],
    needs: &[
        Need::Transactions,
        Need::UnansweredRequests,
        Need::HealedFault,
    ],
    counted: Counted::Each(
        "transactional id stayed unusable",
        "transactional ids stayed unusable",
    ),
    picture: Picture::Recovery,
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// Consecutive failed initialisations of one transactional id.
struct Failures {
    first: OpId,
    last: OpId,
}

fn find(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    let Some(healed) = last_verified(history) else {
        return;
    };
    let is_committed = |op: &Op| op.transactional && op.outcome == Outcome::Ok;
    if !history.ops().iter().any(is_committed) {
        return;
    }
    let limit = timeouts::recovery_limit(history, context.options);
    let timer = Timer::new(history, limit);
    for (name, failures) in final_failures(history, healed) {
        let since = healed.max(history.op(failures.first).invoked.time);
        let last = history.op(failures.last);
        let is_overdue = last.invoked.time >= timer.deadline(since);
        if is_overdue && only_others_succeeded(history, name, since) {
            findings.add_whole(Kind::ProducerStuck, 1, || {
                Details::new(history)
                    .transactional_id(name.to_owned())
                    .json("first-attempt", since)
                    .json("waited", last.completed.time.saturating_sub(since))
                    .json("limit", limit)
                    .ops(&[failures.first, failures.last])
            });
        }
    }
}

fn transactional_id<'h>(history: &'h History, op: &Op) -> Option<&'h str> {
    history.detail(op)?.transactional_id.as_deref()
}

/// The position of the event that ends the check.
fn end_of_check(history: &History) -> u32 {
    let restart = history.restarts().next();
    restart.map_or(u32::MAX, |(began, _)| began)
}

/// The ids whose last producers after the time `healed` could not initialise them.
fn final_failures(history: &History, healed: i64) -> BTreeMap<&str, Failures> {
    let end = end_of_check(history);
    let mut by_name = BTreeMap::new();
    for (id, op) in history.iter() {
        let is_checked = op.transactional && op.completed.time >= healed && op.completed.seq < end;
        if !is_checked {
            continue;
        }
        let Some(name) = transactional_id(history, op) else {
            continue;
        };
        if failed_to_initialise(history, op) {
            let new_series = Failures {
                first: id,
                last: id,
            };
            by_name.entry(name).or_insert(new_series).last = id;
        } else {
            by_name.remove(name);
        }
    }
    by_name
}

fn failed_to_initialise(history: &History, op: &Op) -> bool {
    let has_producer = history
        .detail(op)
        .is_some_and(|detail| detail.producer.is_some());
    let unanswered = history.unanswered(op).unwrap_or_default();
    op.outcome == Outcome::Fail && !has_producer && unanswered == ["InitProducerId"]
}

/// Whether the cluster accepted writes, but no transaction of this id, after the time `since`.
/// The harness retries an id when its other producers have ended, so its last check of recovery
/// counts too.
fn only_others_succeeded(history: &History, name: &str, since: i64) -> bool {
    let end = end_of_check(history);
    let is_success =
        |op: &&Op| op.outcome == Outcome::Ok && op.completed.time > since && op.completed.seq < end;
    let successes = || history.ops().iter().filter(is_success);
    let is_own = |op: &Op| transactional_id(history, op) == Some(name);
    let writes = |op: &Op| history.runs_of(op, RunKind::Send).next().is_some();
    let checks = history.observed(RECOVERED);
    let last_check = checks.filter(|check| check.op.completed.seq < end).last();
    let has_recovered = last_check.is_some_and(|check| check.op.outcome == Outcome::Ok);
    (has_recovered || successes().any(writes)) && !successes().any(is_own)
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let [first, last] = raw.pair(finding, "it names two transactions")?;
    let since = integer(finding, "first-attempt").ok_or("it says when the failures began")?;
    let limit = integer(finding, "limit").ok_or("there is a limit")?;
    for op in [first, last] {
        let detail = raw.history.detail(op).ok_or("both have details")?;
        let name = detail.transactional_id.as_deref();
        require(
            name == Some(text(finding, "transactional-id")),
            "both have that id",
        )?;
        require(op.outcome != Outcome::Ok, "neither was committed")?;
    }
    require(first.invoked.time <= since, "the first had begun by then")?;
    require(
        last.invoked.time >= since.saturating_add(limit),
        "the last began after the limit",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::own;

    const STUCK: &str = include_str!("../../../tests/gallery/kafka/producer-stuck/bad.jsonl");

    fn found_with(original: &str, replacement: &str) -> u64 {
        assert!(STUCK.contains(original), "{original}");
        own(&STUCK.replace(original, replacement)).total(Kind::ProducerStuck)
    }

    #[test]
    fn the_last_attempt_must_begin_after_the_limit() {
        assert_eq!(found_with("45000000000", "41000000000"), 1);
        assert_eq!(found_with("45000000000", "40999999999"), 0);
    }

    #[test]
    fn failed_sends_do_not_start_the_clock() {
        let first_failure = r#"["InitProducerId"],"error":{"code":"_TIMED_OUT"}"#;
        let failed_send = r#"[],"error":{"code":"_MSG_TIMED_OUT"}"#;
        assert_eq!(found_with(first_failure, failed_send), 0);
    }

    #[test]
    fn an_earlier_write_counts_only_if_the_cluster_has_recovered() {
        let mut lines = Vec::from_iter(STUCK.lines());
        let first_attempt = lines.remove(4).replace("11000000000", "15000000000");
        lines.insert(8, &first_attempt);
        let history = lines.join("\n").replace("index", "line");
        assert_eq!(own(&history).total(Kind::ProducerStuck), 0);
        for (outcome, expected) in [("ok", 1), ("fail", 0)] {
            let check = serde_json::json!({
                "time": 56_000_000_000_i64, "process": "sampler", "type": outcome, "f": RECOVERED,
                "value": {"topic": "x", "seconds": 1.5, "missing": ""},
            });
            let findings = own(&format!("{history}\n{check}"));
            assert_eq!(findings.total(Kind::ProducerStuck), expected, "{outcome}");
        }
    }

    #[test]
    fn another_failure_or_a_lasting_fault_is_no_evidence() {
        assert_eq!(found_with("InitProducerId", "EndTxn"), 0);
        assert_eq!(found_with("verified", "healed"), 0);
    }

    #[test]
    fn transactions_must_have_worked_at_some_time() {
        let lines = STUCK
            .lines()
            .map(|line| match line.contains(r#""process":1"#) {
                true => line
                    .replace("txn", "send")
                    .replace("transactional-id", "note"),
                false => line.to_owned(),
            });
        let history = Vec::from_iter(lines).join("\n");
        assert_eq!(own(&history).total(Kind::ProducerStuck), 0);
    }
}
