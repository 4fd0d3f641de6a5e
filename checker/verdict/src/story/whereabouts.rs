//! Locates a missing message from replica audits, sampled offsets and other consumers' reads.

use std::collections::BTreeSet;

use checker_analysis::Kind;
use checker_analysis::facts::Facts;
use checker_history::{Audit, AuditRecord};

use super::{Piece, Subject, piece_of};
use crate::Whereabouts;

/// What each audited replica holds at the message's offset.
pub(super) fn audited(facts: &Facts, subject: &Subject) -> Vec<(u32, Piece)> {
    let history = facts.history;
    let audits = history
        .audits
        .iter()
        .filter(|audit| audit.key == subject.key && !audit.is_incomplete());
    let pieces = audits.map(|audit| {
        let op = history.op(audit.op);
        let held = held(facts, audit, subject);
        let actor = format!("broker {}", audit.broker);
        let present = Some(matches!(held, Held::It(_)));
        let says = match held {
            Held::It(record) => {
                format!(
                    "holds it at offset {} (leader epoch {})",
                    record.offset, record.epoch
                )
            }
            Held::Another(record) => format!(
                "holds {} at its offset (leader epoch {})",
                history.describe_record(record),
                record.epoch
            ),
            Held::Nothing => match audit.records.last() {
                Some(last) => format!(
                    "does not hold it; its log end offset is {}",
                    last.offset + 1
                ),
                None => "does not hold it; its log is empty".to_owned(),
            },
        };
        piece_of(op, actor, "audit", present, says)
    });
    pieces.collect()
}

enum Held<'a> {
    It(&'a AuditRecord),
    Another(&'a AuditRecord),
    Nothing,
}

fn held<'a>(facts: &Facts, audit: &'a Audit, subject: &Subject) -> Held<'a> {
    let value = facts.key(subject.key).messages[subject.number as usize].value;
    let at_offset = subject.offset.and_then(|offset| {
        let at = audit
            .records
            .binary_search_by_key(&offset, |record| record.offset)
            .ok()?;
        Some(&audit.records[at])
    });
    let is_subject = |record: &&_| facts.may_be_stored_as(subject.key, subject.number, record);
    if let Some(record) = at_offset.filter(is_subject)
        && (record.value == value || !is_offset_reused(facts, subject))
    {
        return Held::It(record);
    }
    match (
        audit.records.iter().find(|record| record.value == value),
        at_offset,
    ) {
        (Some(record), _) => Held::It(record),
        (None, Some(other)) => Held::Another(other),
        (None, None) => Held::Nothing,
    }
}

/// Whether a send that completed later got the same offset. A record without a value at that offset
/// then does not show that the earlier message still exists.
fn is_offset_reused(facts: &Facts, subject: &Subject) -> bool {
    let key = facts.key(subject.key);
    let Some(index) = subject.offset.and_then(|offset| key.log.index_of(offset)) else {
        return false;
    };
    let completion = |number: u32| {
        let writer = key.messages[number as usize].writer()?;
        Some(facts.history.op(writer).completed.seq)
    };
    let conflicts = key.log.conflicts.iter();
    conflicts
        .filter_map(|&(at, number)| (at == index).then_some(number))
        .chain([key.log.order[index as usize]])
        .any(|number| completion(number) > completion(subject.number))
}

/// The conclusion from all evidence.
pub(super) fn whereabouts(facts: &Facts, subject: &Subject, pieces: &[Piece]) -> Whereabouts {
    let audits = facts
        .history
        .audits
        .iter()
        .filter(|audit| audit.key == subject.key && !audit.is_incomplete());
    let (mut brokers, mut replaced) = (BTreeSet::new(), false);
    for audit in audits {
        match held(facts, audit, subject) {
            Held::It(_) => return Whereabouts::ServedElsewhere,
            Held::Another(_) => replaced = true,
            Held::Nothing => {}
        }
        brokers.insert(audit.broker);
    }
    let is_read = |piece: &&Piece| matches!(&*piece.kind, "fetch" | "drain");
    // A later consumer received it, so it exists and the earlier fetch was served wrongly.
    let first_absent = pieces.iter().position(|piece| piece.present == Some(false));
    let found_again = first_absent.is_some_and(|at| {
        let mut later = pieces[at..].iter().filter(is_read);
        later.any(|piece| piece.present == Some(true))
    });
    // A deposed leader may still serve a message that it truncates later.
    let is_replaced = replaced || offset_taken(facts, subject);
    let last_read = pieces.iter().rfind(is_read);
    let is_gone_again = is_replaced && last_read.is_some_and(|read| read.present == Some(false));
    if found_again && !is_gone_again {
        return Whereabouts::ServedElsewhere;
    }
    if is_replaced {
        return Whereabouts::Replaced;
    }
    if brokers.len() >= replicas(facts) {
        return Whereabouts::OnNoReplica;
    }
    let answers = facts.timeline.watermarks.of(subject.key);
    let stable = answers
        .answers
        .iter()
        .filter_map(|one| one.sample.last_stable)
        .max();
    let stable = stable.filter(|_| !facts.history.reads_uncommitted());
    let beyond = subject.offset.zip(stable.or(answers.highest_watermark));
    if subject.kind == Some(Kind::Unseen) && beyond.is_some_and(|(offset, end)| offset >= end) {
        return Whereabouts::NotYetVisible;
    }
    Whereabouts::Unknown
}

/// Another message was seen at the same offset.
fn offset_taken(facts: &Facts, subject: &Subject) -> bool {
    let log = &facts.key(subject.key).log;
    let index = subject.offset.and_then(|offset| log.index_of(offset));
    index.is_some_and(|index| {
        log.order[index as usize] != subject.number
            || log.conflicts.iter().any(|&(at, _)| at == index)
    })
}

/// The replication factor from the run's settings, or else the number of brokers that responded.
fn replicas(facts: &Facts) -> usize {
    let configured = facts.history.replication_factor();
    let responding = || {
        let answers = facts
            .timeline
            .watermarks
            .iter()
            .flat_map(|(_, key)| &key.answers);
        let brokers: BTreeSet<_> = answers
            .filter_map(|response| response.sample.asked)
            .collect();
        brokers.len().max(1)
    };
    configured.map_or_else(responding, |rf| usize::try_from(rf).unwrap_or(usize::MAX))
}

/// A human-readable description.
pub(super) fn says(whereabouts: Whereabouts) -> &'static str {
    match whereabouts {
        Whereabouts::NotYetVisible => {
            "it is not yet visible: it is not below any broker's high watermark or last stable \
             offset"
        }
        Whereabouts::ServedElsewhere => {
            "it still exists: a broker holds it, or another consumer polled it"
        }
        Whereabouts::OnNoReplica => "no replica holds it",
        Whereabouts::Replaced => "another message has its offset",
        Whereabouts::Unknown => "nothing shows that a broker still has it",
    }
}
