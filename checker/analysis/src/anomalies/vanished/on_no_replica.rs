//! `vanished`, proven from the replicas' logs: a message that was in the log is on no replica.
//!
//! The message was acknowledged, or returned by an ok poll, before the replicas' logs were read
//! (`audit`), and no replica holds it at its offset. Every replica must have been read. If the
//! replication factor is unknown, that means every broker that the history names, or several of
//! which one considers the offset committed; a later delivery of the message then proves that
//! another replica has it.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use checker_history::{Audit, History, KeyId, Outcome, RunKind};
use rustc_hash::FxHashSet;

use crate::anomalies::shared::compaction::details_of_missing;
use crate::definition::Context;
use crate::evidence::presence::{known_since, proven_at};
use crate::facts::Facts;
use crate::findings::Findings;
use crate::findings::losses::ProvenLosses;
use crate::kind::Kind;

/// Finds messages that are on no replica, and that no other analysis has reported as lost.
pub(super) fn find(context: &Context, losses: &mut ProvenLosses, findings: &mut Findings) {
    let facts = context.facts;
    let excuses = context.excuses;
    if facts.history.audits.is_empty() {
        return;
    }
    let run = Run::of(facts.history);
    for key in &facts.keys {
        let audits = facts.history.audits.iter();
        let audits: Vec<&Audit> = audits.filter(|audit| audit.key == key.key).collect();
        let Some(last) = audits.last() else {
            continue;
        };
        // An empty log may begin anywhere.
        let begins = audits.iter().filter_map(|audit| audit.records.first());
        let begins = begins.map(|first| first.offset).min().unwrap_or(i64::MAX);
        let reported = context.watermarks.of(key.key).log_start.unwrap_or(0);
        let removal = excuses.removal_shown_by(key.key, last.op, begins.max(reported));
        let delivered_later = LazyCell::new(|| delivered_after(facts, key.key, &audits));
        for (number, message) in (0..).zip(&key.messages) {
            if losses.holds(key.key, number) {
                continue;
            }
            let Some(offset) = proven_at(facts, key, (number, message)) else {
                continue;
            };
            let later = audits.iter().copied().filter(|audit| {
                let read = facts.history.op(audit.op).invoked.seq;
                read > known_since(facts, message)
            });
            let later: Vec<&Audit> = later.collect();
            // The audit of a further replica began too early to prove a loss, but has it.
            let is_elsewhere = || {
                let is_further = |it: &&&Audit| later.iter().all(|one| one.broker != it.broker);
                let mut further = audits.iter().filter(is_further);
                further.any(|it| holds(facts, it, offset, number))
            };
            if !is_missing(facts, &run, &later, offset, number)
                || run.replicas.is_none() && (delivered_later.contains(&number) || is_elsewhere())
            {
                continue;
            }
            let claim = excuses.of_missing(key.key, number, Some(offset), &removal);
            let ruling = findings.add(Kind::Vanished, claim, || {
                let brokers: BTreeSet<i64> = later.iter().map(|audit| audit.broker).collect();
                details_of_missing(facts, key.key, number)
                    .key(key.key)
                    .value(message.value)
                    .offset(offset)
                    .brokers(brokers.into_iter().collect::<Vec<_>>())
                    .writer(message.writer())
                    .reader(message.first_reader())
                    .op(later.last().map(|audit| audit.op))
            });
            losses.missed(&claim, number, ruling);
        }
    }
}

/// Properties of the whole run.
struct Run {
    /// The replication factor, if recorded.
    replicas: Option<u64>,
    /// The brokers named in ListOffsets responses.
    brokers: BTreeSet<i64>,
}

impl Run {
    fn of(history: &History) -> Run {
        let samples = history.samples.iter();
        Run {
            replicas: history.replication_factor(),
            brokers: samples
                .flat_map(|one| [one.leader, one.asked])
                .flatten()
                .filter(|&broker| broker >= 0)
                .collect(),
        }
    }
}

/// The messages of a key that were returned by polls invoked after these audits.
fn delivered_after(facts: &Facts, key: KeyId, audits: &[&Audit]) -> FxHashSet<u32> {
    let read = audits.iter().map(|audit| facts.history.op(audit.op));
    let read = read.map(|op| op.completed.seq).max().unwrap_or(u32::MAX);
    let polls = facts.history.iter().filter(|(_, op)| {
        op.function.is_data() && op.outcome == Outcome::Ok && op.invoked.seq > read
    });
    let runs = polls.flat_map(|(_, op)| facts.history.runs(op));
    let runs = runs.filter(|run| run.kind == RunKind::Poll && run.key == key);
    let delivered = runs.flat_map(|run| facts.messages_of(run));
    delivered.map(|(_, number)| number).collect()
}

fn holds(facts: &Facts, audit: &Audit, offset: i64, number: u32) -> bool {
    let at = audit
        .records
        .partition_point(|record| record.offset < offset);
    let records = audit.records[at..].iter();
    let mut there = records.take_while(|record| record.offset == offset);
    there.any(|record| facts.may_be_stored_as(audit.key, number, record))
}

fn is_missing(facts: &Facts, run: &Run, audits: &[&Audit], offset: i64, number: u32) -> bool {
    let may_hold = |it: &&Audit| {
        holds(facts, it, offset, number) || it.is_incomplete() && it.log_end <= Some(offset)
    };
    if audits.is_empty() || audits.iter().any(may_hold) {
        return false;
    }
    let committed = |audit: &&Audit| audit.high_watermark.is_some_and(|hw| offset < hw);
    let brokers: BTreeSet<i64> = audits.iter().map(|audit| audit.broker).collect();
    match run.replicas {
        Some(all) => brokers.len() as u64 >= all,
        None => {
            let all = run.brokers.is_subset(&brokers);
            brokers.len() > 1 && (all || audits.iter().any(committed))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    fn audited(watermark: i64, logs: &[&str]) -> String {
        let audits = logs.iter().zip(1..).map(|(records, broker)| {
            format!(
                r#"{{"process":"sampler","type":"invoke","f":"audit"}}
                {{"process":"sampler","type":"ok","f":"audit","value":{{"x":{{"broker":{broker},"high-watermark":{watermark},"records":{records}}}}}}}"#
            )
        });
        let audits: Vec<_> = audits.collect();
        format!(
            r#"{{"process":"sampler","type":"ok","f":"config","value":{{"topic-config":{{}},"replication-factor":2}}}}
            0 ok send x=1@0 x=2@1 x=3@2
            1 ok poll x:1@0,2@1,3@2
            {}"#,
            audits.join("\n")
        )
    }

    #[test]
    fn a_delivered_message_is_on_no_replica() {
        let gone = "[[0,1,1],[1,1,2],[2,1,7]]";
        let findings = own(&audited(3, &[gone, gone]));
        let found = &findings.get(Kind::Vanished).expect("found").listed[0].details();
        assert_eq!((&found["value"], &found["offset"]), (&json!(3), &json!(2)));
        assert_eq!(found["brokers"], json!([1, 2]));
        // Every replica was read, so their high watermarks do not matter.
        let findings = own(&audited(1, &[gone, "[[0,1,1]]"]));
        assert_eq!(findings.total(Kind::Vanished), 1);
    }

    #[test]
    fn the_replication_factor_is_unknown() {
        let short = "[[0,1,1],[1,1,2]]";
        let known = audited(2, &[short, short]).replace(r#","replication-factor":2"#, "");
        assert_eq!(own(&known).total(Kind::Vanished), 1);
        // A later delivery proves that there was a third replica.
        let findings = own(&format!("{known}\n2 ok poll x:1@0,2@1,3@2"));
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }

    #[test]
    fn an_audit_that_began_before_the_acknowledgement_shows_a_further_replica() {
        let (whole, short) = ("[[0,1,1],[1,1,2],[2,1,3]]", "[[0,1,1],[1,1,2]]");
        let invocation = r#"{"process":"sampler","type":"invoke","f":"audit"}"#;
        let early = audited(2, &[whole, short, short])
            .replace(r#","replication-factor":2"#, "")
            .replacen(invocation, "", 1)
            .replacen("0 ok send", &format!("{invocation}\n0 ok send"), 1);
        assert_eq!(own(&early).total(Kind::Vanished), 0);
        // A later audit of the same replica lacks it.
        let again = early.replace(r#""broker":3"#, r#""broker":1"#);
        assert_eq!(own(&again).total(Kind::Vanished), 1);
    }

    #[test]
    fn one_replica_has_it_or_not_all_were_audited() {
        let whole = "[[0,1,1],[1,1,2],[2,1,3]]";
        for (watermark, logs) in [
            (2, vec!["[[0,1,1],[1,1,2]]", whole]),
            (2, vec!["[[0,1,1],[1,1,2]]"]),
        ] {
            let findings = own(&audited(watermark, &logs));
            assert!(names(&findings).is_empty(), "{:?}", names(&findings));
        }
    }
}
