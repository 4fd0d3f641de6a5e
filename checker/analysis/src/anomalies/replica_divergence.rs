//! `replica-divergence`: two replicas hold different records at an offset below both their high
//! watermarks.
//!
//! Below its high watermark a replica's log is committed and immutable, so the audits need not be
//! simultaneous. Records differ if their values or epochs differ, or if one log has a hole where
//! the other has a record. An audit covers the range from its log start offset to its log end
//! offset, since the start may have been deleted and the end may lag. If it omits them, it covers
//! the range from its first record to its last. An audit without a high watermark proves nothing.
//! Replicas of a compacted log are cleaned independently, so they must agree only on the records
//! that compaction has to keep ([`crate::facts::compaction`]).

use std::collections::BTreeMap;

use checker_history::{Audit, AuditRecord, KeyId};
use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search};
use crate::facts::{Facts, Message};
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};
use crate::wording::fill;

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "replica-divergence",
    title: "Diverged replicas",
    meaning: "Two replicas hold different messages at an offset below both their high watermarks.",
    cause: "A follower did not truncate messages that the new leader never had.",
    sketch: "broker 1: 5 6 A  ·  broker 2: 5 6 B",
    rank: 50,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "all replicas hold the same messages below the high watermark",
        source::KIP_101,
    ),
    exceptions: &[rule(
        Allowed::ONLY_COPY,
        "messages that were committed before the loss are replaced after it",
        source::KIP_966,
    )
    .under(ProfileId::OneCopy)],
    guarantee: Some(Guarantee::Replication),
    needs: &[Need::SeveralReplicas, Need::ReplicaLogs],
    counted: Counted::Each(
        "offset below the high watermark differs between replicas",
        "offsets below the high watermark differ between replicas",
    ),
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// Finds replicas that hold different records.
fn find(context: &Context, findings: &mut Findings) {
    let facts = context.facts;
    let mut by_key: BTreeMap<KeyId, Vec<&Audit>> = BTreeMap::new();
    for audit in facts
        .history
        .audits
        .iter()
        .filter(|audit| audit.high_watermark.is_some())
    {
        by_key.entry(audit.key).or_default().push(audit);
    }
    for audits in by_key.values() {
        for (at, a) in audits.iter().enumerate() {
            for b in &audits[at + 1..] {
                compare(facts, a, b, findings);
            }
        }
    }
}

/// Walks two logs side by side, both sorted by offset.
fn compare(facts: &Facts, a: &Audit, b: &Audit, findings: &mut Findings) {
    let Some((from, to)) = common_range(a, b) else {
        return;
    };
    let (left, right) = (committed(a, from, to), committed(b, from, to));
    let (mut i, mut j) = (0, 0);
    while i < left.len() || j < right.len() {
        let (x, y) = (left.get(i), right.get(j));
        let offset = match (x, y) {
            (Some(x), Some(y)) => x.offset.min(y.offset),
            (Some(one), None) | (None, Some(one)) => one.offset,
            (None, None) => break,
        };
        let x = x.filter(|record| record.offset == offset);
        let y = y.filter(|record| record.offset == offset);
        i += usize::from(x.is_some());
        j += usize::from(y.is_some());
        // Replicas compact their logs independently.
        let compacted = match (x, y) {
            (Some(held), None) => may_lack(facts, b, (a, held)),
            (None, Some(held)) => may_lack(facts, a, (b, held)),
            _ => false,
        };
        if differ(x, y) && !compacted {
            let claim = Claim::from(a.key).missed(facts.history.op(b.op).completed.seq);
            findings.add(Kind::ReplicaDivergence, claim, || {
                let mut ops = vec![a.op, b.op];
                ops.dedup();
                Details::new(facts.history)
                    .key(a.key)
                    .offset(offset)
                    .brokers(vec![a.broker, b.broker])
                    .held([x, y].map(|record| Some(record?.value)))
                    .epochs([x, y].map(|record| Some(record?.epoch)))
                    .ops(&ops)
            });
        }
    }
}

/// Whether compaction may have removed from one replica a record that another holds. A record that
/// no client knows at its offset may be a marker, or aborted.
fn may_lack(facts: &Facts, audit: &Audit, (holder, held): (&Audit, &AuditRecord)) -> bool {
    let (log, compaction) = (&facts.key(audit.key).log, facts.compaction());
    if !compaction.is_judged() {
        return facts.history.compacts();
    }
    // A disk holds aborted records, but a read_committed consumer must not get them.
    let (key, history) = (facts.key(audit.key), facts.history);
    let message = key.find(held.value).map(|it| &key.messages[it as usize]);
    let failed = message
        .filter(|it| it.failed() && it.sends == 1)
        .and_then(Message::writer);
    let is_served = !history.time_to_read(holder).is_zero() && !history.reads_uncommitted();
    if is_served && failed.is_some_and(|writer| !facts.is_excused(writer)) {
        return false;
    }
    let read = history.op(audit.op).completed;
    log.index_of(held.offset).is_none_or(|index| {
        let number = log.order[index as usize];
        let is_known = key.at_index(index).value == held.value;
        !is_known && !compaction.is_tombstone(audit.key, number)
            || compaction.may_have_removed(audit.key, number, read)
    })
}

/// Whether the values differ, the epochs differ (if both are known), or only one log has a record.
fn differ(x: Option<&AuditRecord>, y: Option<&AuditRecord>) -> bool {
    let (Some(x), Some(y)) = (x, y) else {
        return x.is_some() != y.is_some();
    };
    let known = x.epoch >= 0 && y.epoch >= 0;
    x.value != y.value || known && x.epoch != y.epoch
}

/// The offset range that both audits cover, below both high watermarks.
fn common_range(a: &Audit, b: &Audit) -> Option<(i64, i64)> {
    let bounds = |audit: &Audit| {
        let first = audit.records.first().map(|record| record.offset);
        let last = audit.records.last().map(|record| record.offset);
        let end = audit.log_end.or(last.map(|last| last.saturating_add(1)));
        Some((audit.log_start.or(first)?, audit.high_watermark?.min(end?)))
    };
    let ((first_a, end_a), (first_b, end_b)) = (bounds(a)?, bounds(b)?);
    Some((first_a.max(first_b), end_a.min(end_b)))
}

fn committed(audit: &Audit, from: i64, to: i64) -> &[AuditRecord] {
    let start = audit.records.partition_point(|record| record.offset < from);
    let end = audit.records.partition_point(|record| record.offset < to);
    &audit.records[start..end.max(start)]
}

/// Confirms that two replicas differ at an offset below both high watermarks.
fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let offset = integer(finding, "offset").ok_or("it has an offset")?;
    let ops = raw.ops(finding, "ops");
    let logs = raw.history.audits.iter().filter(|audit| {
        let index = raw.history.op(audit.op).index;
        Some(audit.key) == finding.key && ops.iter().any(|op| op.index == index)
    });
    let covering = logs.filter(|audit| audit.high_watermark.is_some_and(|hw| offset < hw));
    let held = covering.map(|audit| {
        let there = audit.records.iter();
        let there = there.filter(|record| record.offset == offset);
        there
            .map(|record| (record.epoch, record.value))
            .collect::<Vec<_>>()
    });
    let held: Vec<_> = held.collect();
    require(
        held.iter().any(|one| *one != held[0]),
        "two logs differ there, below both watermarks",
    )
}

fn describe(witness: &Json) -> String {
    let mut known = witness["epochs"].as_array().into_iter().flatten();
    let end = match known.any(|epoch| epoch.as_i64() >= Some(0)) {
        true => ", from leader epochs {epochs} ({operations}).",
        false => " ({operations}).",
    };
    let start = "at offset {offset} of {key}, below their high watermarks, brokers {brokers} hold \
                 different messages: {values}";
    fill(witness, &[start, end].concat())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn another_record_and_a_hole() {
        let findings = own(r#"
            {"process":7,"type":"ok","f":"audit","value":{"x":{"broker":1,"high-watermark":4,"records":[[0,0,1],[1,0,2],[2,0,3],[3,1,4]]}}}
            {"process":7,"type":"ok","f":"audit","value":{"x":{"broker":2,"high-watermark":9,"records":[[0,0,1],[1,1,9],[3,1,4],[4,1,5]]}}}
        "#);
        let found = &findings.get(Kind::ReplicaDivergence).expect("found").listed;
        assert_eq!(found.len(), 2);
        assert_eq!(
            (&found[0].details()["offset"], &found[0].details()["values"]),
            (&json!(1), &json!([2, 9]))
        );
        assert_eq!(found[0].details()["epochs"], json!([0, 1]));
        assert_eq!(
            (&found[1].details()["offset"], &found[1].details()["values"]),
            (&json!(2), &json!([3, null]))
        );
        assert_eq!(found[1].details()["brokers"], json!([1, 2]));
    }

    #[test]
    fn a_record_missing_within_reported_bounds_is_a_divergence() {
        let history = |bounds: &str| {
            own(&format!(
                r#"
            {{"process":7,"type":"ok","f":"audit","value":{{"x":{{"broker":1,"high-watermark":4,"records":[[0,0,1],[1,0,2],[2,0,3],[3,0,4]]}}}}}}
            {{"process":7,"type":"ok","f":"audit","value":{{"x":{{"broker":2,"high-watermark":4,{bounds}"records":[[1,0,2],[2,0,3]]}}}}}}
        "#
            ))
        };
        let missing = |bounds: &str| {
            let found = history(bounds);
            let found = found.get(Kind::ReplicaDivergence);
            found.map_or(0, |found| found.total)
        };
        assert_eq!(missing(r#""log-start":0,"log-end":4,"#), 2);
        assert_eq!(missing(r#""log-start":1,"log-end":4,"#), 1);
        assert_eq!(
            missing(r#""log-start":1,"log-end":3,"#),
            0,
            "deleted, and behind"
        );
        assert_eq!(missing(""), 0);
    }

    #[test]
    fn above_a_watermark_and_beyond_an_end_logs_may_differ() {
        let findings = own(r#"
            {"process":7,"type":"ok","f":"audit","value":{"x":{"broker":1,"high-watermark":1,"records":[[0,0,1],[1,0,2],[2,0,3]]}}}
            {"process":7,"type":"ok","f":"audit","value":{"x":{"broker":2,"high-watermark":3,"records":[[0,0,1],[1,1,9]]}}}
            {"process":7,"type":"ok","f":"audit","value":{"x":{"broker":3,"high-watermark":3,"records":[]}}}
        "#);
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
