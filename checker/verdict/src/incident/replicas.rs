//! What the replicas of an incident's partition held when they were compared after the run.
//!
//! A difference is dated only by the earliest send of a message at that offset. Records that a
//! replica has truncated since do not show.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

use checker_analysis::facts::Facts;
use checker_base::text::{capitalised, moment};
use checker_history::{Audit, AuditRecord, History, KeyId};

use super::draft::partition;
use crate::phrase::joined;

/// What one replica held at the end of the run, in words.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct Replica {
    /// Its broker.
    pub broker: i64,
    /// At the incident's first offset.
    pub at_incident: Option<String>,
    /// At the lowest offset at which the replicas differ.
    pub at_first_difference: Option<String>,
    /// Where its log ends.
    pub last_record: String,
}

/// It is empty if the replicas were not compared.
#[derive(Default)]
pub(super) struct Comparison {
    pub replicas: Vec<Replica>,
    pub first_difference: Option<i64>,
    /// The same in sentences.
    pub text: String,
}

/// Compares the replicas at the incident's `offset`, where they first differ, and at their ends.
pub(super) fn compare(facts: &Facts, key: KeyId, offset: Option<i64>) -> Comparison {
    let history = facts.history;
    let of_key = history.audits.iter().filter(|audit| audit.key == key);
    let by_broker: BTreeMap<_, _> = of_key.map(|audit| (audit.broker, audit)).collect();
    let audits: Vec<&Audit> = by_broker.into_values().collect();
    if audits.len() < 2 {
        return Comparison::default();
    }
    let first_difference = first_difference(history, &audits);
    let held_at = |offset| by_description(&audits, |audit| held(history, audit, offset));
    let name = partition(history, key);
    let mut sentences = Vec::new();
    if let Some(offset) = offset {
        sentences.push(format!(
            "At offset {offset} of {name}, {}.",
            held_at(offset)
        ));
    }
    sentences.push(match first_difference {
        None => format!("The replicas of {name} agree wherever two of them have a record."),
        first if first == offset => "That is the first offset at which they differ.".to_owned(),
        Some(first) => format!(
            "The replicas of {name} first differ at offset {first}, where {}.",
            held_at(first)
        ),
    });
    sentences.extend(first_difference.and_then(|first| first_send(facts, &audits, first)));
    sentences.push(capitalised(&by_description(&audits, end)) + ".");
    let replica = |audit: &&Audit| Replica {
        broker: audit.broker,
        at_incident: offset.map(|offset| cell(history, audit, offset)),
        at_first_difference: first_difference.map(|first| cell(history, audit, first)),
        last_record: match audit.records.last().filter(|_| !audit.is_incomplete()) {
            Some(last) => format!("offset {}{}", last.offset, of_epoch(last)),
            None => end(audit),
        },
    };
    Comparison {
        replicas: audits.iter().map(replica).collect(),
        first_difference,
        text: sentences.join(" "),
    }
}

/// `brokers 1 and 2 held X; broker 3 held Y`
fn by_description(audits: &[&Audit], describe: impl Fn(&Audit) -> String) -> String {
    let mut groups: Vec<(String, Vec<String>)> = Vec::new();
    for audit in audits {
        let description = describe(audit);
        let broker = audit.broker.to_string();
        match groups.iter_mut().find(|(known, _)| *known == description) {
            Some((_, brokers)) => brokers.push(broker),
            None => groups.push((description, vec![broker])),
        }
    }
    let clause = |(description, brokers): &(String, Vec<String>)| {
        let noun = if brokers.len() == 1 {
            "broker"
        } else {
            "brokers"
        };
        format!("{noun} {} {description}", joined(brokers))
    };
    Vec::from_iter(groups.iter().map(clause)).join("; ")
}

fn record_at(audit: &Audit, offset: i64) -> Option<&AuditRecord> {
    let position = audit
        .records
        .binary_search_by_key(&offset, |record| record.offset);
    let record = &audit.records[position.ok()?];
    let marks_unread_rest = audit.is_incomplete() && Some(offset) == audit.log_end;
    (!marks_unread_rest).then_some(record)
}

fn held(history: &History, audit: &Audit, offset: i64) -> String {
    let Some(record) = record_at(audit, offset) else {
        let absence = if audit.log_start > Some(offset) {
            "had deleted the record"
        } else if audit.is_incomplete() && audit.log_end <= Some(offset) {
            "could not be read"
        } else if !history.time_to_read(audit).is_zero() {
            // A consumer has read it, and may have skipped an aborted record.
            "served no message"
        } else {
            "had no message"
        };
        return absence.to_owned();
    };
    let what = history.describe_record(record);
    format!("held {what}{}", of_epoch(record))
}

/// The same for a table.
fn cell(history: &History, audit: &Audit, offset: i64) -> String {
    match record_at(audit, offset) {
        Some(record) => history.describe_record(record) + &of_epoch(record),
        None => held(history, audit, offset),
    }
}

fn end(audit: &Audit) -> String {
    match audit.records.last() {
        _ if audit.is_incomplete() => "could not be read to the end".to_owned(),
        Some(last) => format!(
            "had the last record at offset {}{}",
            last.offset,
            of_epoch(last)
        ),
        None => "had no record".to_owned(),
    }
}

fn of_epoch(record: &AuditRecord) -> String {
    match record.epoch {
        ..0 => String::new(),
        epoch => format!(" (leader epoch {epoch})"),
    }
}

/// The lowest offset at which two replicas hold different records, or one has a hole. Replicas of a
/// compacted topic are cleaned independently, so their holes do not count.
fn first_difference(history: &History, audits: &[&Audit]) -> Option<i64> {
    let has_holes = history.compacts();
    let differs = |record: &AuditRecord, other: &Audit| match record_at(other, record.offset) {
        Some(theirs) => {
            let are_epochs_known = record.epoch >= 0 && theirs.epoch >= 0;
            record.value != theirs.value || are_epochs_known && record.epoch != theirs.epoch
        }
        None => !has_holes && covers(other, record.offset),
    };
    let first_of = |audit: &&Audit| {
        let mut records = audit.records.iter();
        let is_real = |record: &AuditRecord| record_at(audit, record.offset).is_some();
        let found = records
            .find(|record| audits.iter().any(|other| differs(record, other)) && is_real(record));
        found.map(|record| record.offset)
    };
    audits.iter().filter_map(first_of).min()
}

/// Whether an offset lies within a replica's log. Without stated bounds, its records are those.
fn covers(audit: &Audit, offset: i64) -> bool {
    let first = audit.records.first().map(|record| record.offset);
    let after_last = audit
        .records
        .last()
        .map(|last| last.offset.saturating_add(1));
    let (start, end) = (audit.log_start.or(first), audit.log_end.or(after_last));
    start
        .zip(end)
        .is_some_and(|(start, end)| (start..end).contains(&offset))
}

/// The replicas cannot have differed before any of their messages at an offset was sent.
fn first_send(facts: &Facts, audits: &[&Audit], offset: i64) -> Option<String> {
    let sent_at = |audit: &&Audit| {
        let key = facts.key(audit.key);
        let message = key.find(record_at(audit, offset)?.value)?;
        let writer = key.messages[message as usize].writer()?;
        Some(facts.history.op(writer).invoked.time).filter(|time| *time >= 0)
    };
    let earliest = audits.iter().filter_map(sent_at).min()?;
    Some(format!(
        "The earliest message there was sent at {}.",
        moment(earliest)
    ))
}

#[cfg(test)]
mod tests {
    use checker_base::Options;
    use checker_history::script::script;
    use serde_json::{Value as Json, json};

    /// The evidence for the loss of message 2, which was acknowledged at offset 1.
    fn evidence(logs: &[Json]) -> String {
        let mut history =
            "0 ok send t-0=1@0 t-0=2@1\n0 ok send t-0=3@2\n1 ok poll t-0:1@0,3@2\n".to_owned();
        for (broker, records) in (1..).zip(logs) {
            let value = json!({"t-0": {"broker": broker, "records": records}});
            let audit = json!({"process": 7, "type": "ok", "f": "audit", "value": value});
            history += &format!("{audit}\n");
        }
        let verdict = crate::check(&script(&history), &Options::default()).expect("a verdict");
        verdict.incidents[0].replicas.clone()
    }

    #[test]
    fn each_replica_is_named_with_what_it_held_and_where_it_ended() {
        let whole = json!([[0, 0, 1], [1, 0, 2], [2, 1, 3]]);
        let text = evidence(&[whole.clone(), json!([[0, 0, 1], [2, 1, 3]]), whole]);
        let held = "At offset 1 of partition 0, brokers 1 and 3 held message 2 (leader epoch 0); \
                    broker 2 had no message. That is the first offset at which they differ.";
        assert!(text.starts_with(held), "{text}");
        let ends = "Brokers 1, 2 and 3 had the last record at offset 2 (leader epoch 1).";
        assert!(text.ends_with(ends), "{text}");
    }

    #[test]
    fn an_earlier_difference_is_found_and_a_shorter_log_is_none() {
        let text = evidence(&[json!([[0, 0, 1], [2, 1, 3]]), json!([[0, 1, 1], [2, 1, 3]])]);
        let first = "first differ at offset 0, where broker 1 held message 1 (leader epoch 0); \
                     broker 2 held message 1 (leader epoch 1).";
        assert!(text.contains(first), "{text}");
        let text = evidence(&[json!([[0, 0, 1], [2, 1, 3]]), json!([[0, 0, 1]])]);
        assert!(text.contains("agree wherever"), "{text}");
    }

    #[test]
    fn a_record_without_a_value_is_not_called_a_message() {
        let log = json!([[0, 0, 1], [1, 0, null], [2, 1, 3]]);
        let text = evidence(&[log.clone(), log]);
        assert!(text.contains("held a record without a value"), "{text}");
    }

    #[test]
    fn one_log_is_no_comparison() {
        assert_eq!(evidence(&[json!([[0, 0, 1], [2, 1, 3]])]), "");
    }
}
