//! `resurrected-key`: a log has a value of a record key, but not the tombstone that deleted it.
//!
//! Compaction removes a key's older values before its tombstone, and keeps the tombstone for
//! another `delete.retention.ms`. So a consumer that has polled a value, and reads past the key's
//! last committed record, must get that record if it is a tombstone. Otherwise it rebuilds a state
//! in which the key exists. A tombstone that nobody has read counts as committed if a committed
//! value before it is gone, because only committed records replace others. That includes one of an
//! indeterminate send or transaction, whose offset the log does not show.
//!
//! A consumer may miss the tombstone if it takes longer than `delete.retention.ms` from its assign
//! to the tombstone's offset, unless another consumer had found the tombstone gone before it began.
//! It may also miss it if the leader changed meanwhile, because replicas are cleaned independently.
//! Members of groups are not checked. A replica's log (`audit`) is checked like a consumer's. There
//! is one finding per tombstone.

use std::ops::Range;

use checker_history::{Audit, Function, History, KeyId, Moment, OpId, Outcome, ProcessId, RunKind};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::evidence::full_reads::read_is_proof;
use crate::facts::compaction::CompactedLog;
use crate::facts::{Facts, KeyFacts, Message, NONE};
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};
use crate::wording::{fill, has};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "resurrected-key",
    title: "Resurrected keys",
    meaning: "A compacted log has an old value of a record key, but not the tombstone that deleted \
              the key.",
    cause: "A replica was away while the other replicas removed the tombstone, and kept the old \
            value. Or the cleaner removed the tombstone too early.",
    sketch: "k=A, k=∅  ·  read k=A _",
    rank: 55,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a consumer that reads a compacted log within delete.retention.ms sees every deletion",
        source::COMPACTION,
    ),
    exceptions: &[rule(
        Allowed::ONLY_COPY,
        "the tombstone may have been on the lost disk",
        source::KIP_966,
    )
    .under(ProfileId::OneCopy)],
    guarantee: Some(Guarantee::Integrity),
    tags: &[Tag::Grave],
    needs: &[Need::Tombstones, Need::Deliveries],
    counted: Counted::Each("deleted key came back", "deleted keys came back"),
    picture: Picture::WrongMessage,
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// One pass over a log in ascending order: a consumer's polls since its assign, or an audit.
struct Pass {
    key: KeyId,
    began: Moment,
    /// By record key, the last message returned, its offset, and the operation that returned it.
    latest: FxHashMap<u32, (u32, i64, OpId)>,
    /// The offset below which it has read everything, after each operation.
    reached: Vec<(i64, OpId)>,
    /// The broker, if it is an audit.
    broker: Option<i64>,
}

impl Pass {
    fn new(key: KeyId, began: Moment) -> Self {
        Self {
            key,
            began,
            latest: FxHashMap::default(),
            reached: Vec::new(),
            broker: None,
        }
    }

    fn end(&self) -> i64 {
        self.reached.last().map_or(0, |(end, _)| *end)
    }

    /// The operation that read past `offset`.
    fn passed(&self, offset: i64) -> Option<OpId> {
        let at = self.reached.partition_point(|(end, _)| *end <= offset);
        self.reached.get(at).map(|(_, op)| *op)
    }

    /// The operation that read past all that had been committed by a moment. Whatever had replaced
    /// a record by then is in the pass too, unless it expired before that operation.
    fn reached_end(&self, context: &Context, at: Moment) -> Option<OpId> {
        let responses = context.watermarks.of(self.key);
        let answers = &responses.answers;
        let first = answers.partition_point(|response| response.completed < at.seq);
        let next = (first..answers.len()).find(|&position| {
            answers[position].invoked > at.seq && responses.is_from_leader(position, self.end())
        });
        let end = answers[next?].sample.high_watermark?;
        let op = self.passed(end.saturating_sub(1));
        op.filter(|_| !context.ends.lag(self.key))
    }

    /// Whether the log start offset explains why the operation `op` has gone past a record. A
    /// disk may keep a value below that offset, which the cleaner then ignores.
    fn may_miss_by_deletion(&self, context: &Context, op: OpId, [value, missed]: [i64; 2]) -> bool {
        let excuses = context.excuses;
        let op = context.facts.history.op(op);
        match op.function {
            Function::Poll => {
                let reading = excuses.reading_of_poll(op, self.began.seq);
                excuses.removal_during(self.key, reading).bound() > missed
            }
            _ => excuses.removal(self.key, op.completed).bound() > value,
        }
    }

    /// A tombstone that comes out of order has still been polled.
    fn add_late_tombstone(&mut self, log: &CompactedLog, number: u32, offset: i64, op: OpId) {
        let record_key = log.record_key.get(number as usize);
        let latest = record_key.and_then(|record_key| self.latest.get(record_key));
        if latest.is_some_and(|&(_, known, _)| known < offset) && log.is_tombstone[number as usize]
        {
            self.add(log, number, offset, op);
        }
    }

    fn add(&mut self, log: &CompactedLog, number: u32, offset: i64, op: OpId) {
        let record_key = log.record_key.get(number as usize);
        if let Some(&record_key) = record_key.filter(|it| **it != NONE) {
            self.latest.insert(record_key, (number, offset, op));
        }
    }
}

/// The passes of consumers with assigned partitions, and of final reads.
fn of_consumers(facts: &Facts) -> Vec<Pass> {
    let (history, mut passes) = (facts.history, Vec::new());
    let mut open: FxHashMap<ProcessId, Vec<Pass>> = FxHashMap::default();
    let mut drains: FxHashMap<OpId, Vec<_>> = FxHashMap::default();
    let mut final_reads: FxHashMap<(ProcessId, KeyId), Vec<_>> = FxHashMap::default();
    for drain in &history.drains {
        let op = history.op(drain.op);
        final_reads
            .entry((op.process, drain.key))
            .or_default()
            .push(op);
        drains.entry(drain.op).or_default().push(drain);
    }
    for (id, op) in history.iter() {
        let current = open.entry(op.process).or_default();
        let runs = history.runs(op).iter();
        let is_ok = op.outcome == Outcome::Ok && !op.untold;
        match op.function {
            Function::Assign if is_ok => {
                passes.append(current);
                current.extend(runs.map(|run| Pass::new(run.key, op.invoked)));
            }
            Function::Poll if is_ok => {
                for run in runs.filter(|run| run.kind == RunKind::Poll) {
                    // A final read needs no `assign`.
                    if current.iter().all(|it| it.key != run.key) {
                        let mut reads = final_reads
                            .get(&(op.process, run.key))
                            .into_iter()
                            .flatten();
                        let read = reads.find(|it| {
                            (it.invoked.seq..it.completed.seq).contains(&op.invoked.seq)
                        });
                        current.extend(read.map(|it| Pass::new(run.key, it.invoked)));
                    }
                    let pass = current.iter_mut().find(|it| it.key == run.key);
                    let Some((pass, log)) = pass.zip(facts.compaction().log(run.key)) else {
                        continue;
                    };
                    let mut end = pass.end();
                    for (record, number) in facts.messages_of(run) {
                        if record.offset >= end {
                            pass.add(log, number, record.offset, id);
                            end = record.offset.saturating_add(1);
                        } else {
                            pass.add_late_tombstone(log, number, record.offset, id);
                        }
                    }
                    pass.reached.push((end, id));
                }
            }
            Function::Drain if is_ok => {
                for drain in drains.get(&id).into_iter().flatten() {
                    let pass = current.iter_mut().find(|it| it.key == drain.key);
                    if let Some(pass) = pass.filter(|it| it.end() < drain.to) {
                        pass.reached.push((drain.to, id));
                    }
                }
                passes.append(current);
            }
            Function::Poll | Function::Send if op.outcome == Outcome::Fail => {}
            Function::Send => {}
            _ => passes.append(current),
        }
    }
    passes.extend(open.into_values().flatten());
    passes.sort_by_key(|it| (it.began.seq, it.key));
    passes
}

fn of_replica(facts: &Facts, audit: &Audit) -> Option<Pass> {
    let (key, log) = (facts.key(audit.key), facts.compaction().log(audit.key)?);
    let last = audit.records.last().map(|it| it.offset.saturating_add(1));
    let end = audit.high_watermark?.min(audit.log_end.or(last)?);
    let mut began = facts.history.op(audit.op).completed;
    let took = facts.history.time_to_read(audit).as_nanos();
    began.time = (began.time).saturating_sub(i64::try_from(took).unwrap_or(i64::MAX));
    let mut pass = Pass::new(audit.key, began);
    for record in audit.records.iter().filter(|it| it.offset < end) {
        // A disk also holds aborted records, and does not say which message a tombstone is.
        let known = key.log.index_of(record.offset);
        let known = known.map(|index| key.log.order[index as usize]);
        let number = key.find(record.value).or(known);
        if let Some(number) = number.filter(|it| !key.messages[*it as usize].failed()) {
            pass.add(log, number, record.offset, audit.op);
        }
    }
    pass.reached.push((end, audit.op));
    pass.broker = Some(audit.broker);
    Some(pass)
}

/// The offset of a message that is certainly committed there.
fn committed_at(facts: &Facts, key: &KeyFacts, number: u32) -> Option<i64> {
    let message = &key.messages[number as usize];
    let index = key.last(message);
    if index == NONE {
        return None;
    }
    let is_read = message.read_ok()
        && read_is_proof(facts, key.key, number)
        && facts.polled_at(key.key, index) == Some(number);
    let is_safe = facts.acks == checker_history::Acks::All && !facts.is_excused(message.writer()?);
    let is_sole = index == key.first(message) && !key.log.has_conflict(index);
    (is_read || is_sole && is_safe && message.acknowledged()).then(|| key.log.offsets.at(index))
}

/// The offsets and numbers of the committed messages of one record key, ascending.
fn committed_updates(
    facts: &Facts,
    key: &KeyFacts,
    log: &CompactedLog,
    record_key: u32,
) -> Vec<(i64, u32)> {
    let placed = |&number: &u32| Some((committed_at(facts, key, number)?, number));
    let mut updates = Vec::from_iter(log.messages[record_key as usize].iter().filter_map(placed));
    updates.sort_unstable();
    updates
}

/// The offset and number of a record key's last tombstone within some offsets, committed or not.
fn last_tombstone(
    key: &KeyFacts,
    log: &CompactedLog,
    record_key: u32,
    within: Range<i64>,
) -> Option<(i64, u32)> {
    let placed = |&number: &u32| {
        let message = &key.messages[number as usize];
        let index = key.last(message);
        let is_placed = log.is_tombstone[number as usize] && !message.failed() && index != NONE;
        (is_placed && !key.log.has_conflict(index)).then(|| (key.log.offsets.at(index), number))
    };
    let tombstones = log.messages[record_key as usize].iter().filter_map(placed);
    tombstones.filter(|(at, _)| within.contains(at)).max()
}

/// The last tombstone without an offset that was sent before an event, unless such a value may
/// have replaced the key's records just as well.
fn unplaced_tombstone(
    history: &History,
    key: &KeyFacts,
    log: &CompactedLog,
    record_key: u32,
    before: u32,
) -> Option<u32> {
    let mut last = None;
    for &number in &log.messages[record_key as usize] {
        let message = &key.messages[number as usize];
        let is_earlier = history.op(message.writer()?).invoked.seq < before;
        if message.failed() || key.last(message) != NONE || !is_earlier {
            continue;
        }
        if !log.is_tombstone[number as usize] {
            return None;
        }
        last = Some(number);
    }
    last
}

/// A tombstone that a pass has missed.
struct Deletion {
    tombstone: u32,
    offset: Option<i64>,
    /// The operation that had read past it.
    passed_by: OpId,
}

impl Deletion {
    /// The tombstone that is, or has replaced, the last committed record that a pass has missed.
    fn of(context: &Context, pass: &Pass, (missed_at, missed): (i64, u32)) -> Option<Self> {
        let (history, key) = (context.facts.history, context.facts.key(pass.key));
        let log = context.facts.compaction().log(pass.key)?;
        let record_key = log.record_key[missed as usize];
        let placed = match log.is_tombstone[missed as usize] {
            true => Some((missed_at, missed)),
            false => last_tombstone(key, log, record_key, missed_at..pass.end()),
        };
        if let Some((offset, tombstone)) = placed {
            return Some(Self {
                tombstone,
                offset: Some(offset),
                passed_by: pass.passed(offset)?,
            });
        }
        let skipped = history.op(pass.passed(missed_at)?).completed;
        if !log.may_be_replaced(missed, skipped) {
            return None;
        }
        Some(Self {
            tombstone: unplaced_tombstone(history, key, log, record_key, skipped.seq)?,
            offset: None,
            passed_by: pass.reached_end(context, skipped)?,
        })
    }
}

/// How long after its last response a deposed leader may still serve a consumer.
const DEPOSED_NANOS: i64 = 1_000_000_000;

/// Whether a key had one leader from one moment to another, as far as ListOffsets shows.
fn has_one_leader(history: &History, key: KeyId, from: Moment, to: Moment) -> bool {
    let (mut before, mut after) = (None, None);
    for sample in history.samples.iter().filter(|it| it.key == key) {
        let (op, term) = (history.op(sample.op), sample.epoch.or(sample.leader));
        let is_deposed = sample.epoch.is_some() && term < before;
        // The consumer may have begun on a deposed leader that still responds.
        let is_near = op.completed.time >= from.time.saturating_sub(DEPOSED_NANOS);
        if is_deposed && is_near {
            return false;
        }
        if op.completed.seq < from.seq {
            before = if sample.epoch.is_some() {
                before.max(term)
            } else {
                term
            };
            continue;
        }
        if term.is_some() {
            after = term;
            if term != before || op.invoked.seq > to.seq {
                return term == before;
            }
        }
    }
    after.is_none() && history.nemesis.is_empty() || after == before && before.is_some()
}

/// The leader of the highest epoch that ListOffsets had shown by then.
fn leader(history: &History, key: KeyId, at: Moment) -> Option<i64> {
    let samples = history.samples.iter();
    let known = samples.filter(|it| it.key == key && history.op(it.op).completed.seq < at.seq);
    known.max_by_key(|it| it.epoch)?.leader
}

/// The time in ns for which a tombstone certainly stayed, until a moment.
fn time_of_stay(context: &Context, tombstone: &Message, until: Moment) -> i64 {
    let history = context.facts.history;
    let sent = tombstone
        .writer()
        .map_or(0, |writer| history.op(writer).invoked.seq);
    let mut wrong_clocks = context
        .excuses
        .risks()
        .disturbances
        .of_clocks(sent, until.seq);
    let stay = context.facts.compaction().tombstones_stay;
    stay.filter(|_| wrong_clocks.next().is_none()).unwrap_or(0)
}

fn find(context: &Context, findings: &mut Findings) {
    let (facts, history) = (context.facts, context.facts.history);
    let compaction = facts.compaction();
    if !compaction.is_judged() {
        return;
    }
    let mut passes = of_consumers(facts);
    passes.extend(history.audits.iter().filter_map(|it| of_replica(facts, it)));
    let mut reported = FxHashSet::default();
    let mut committed = FxHashMap::default();
    for (at, pass) in passes.iter().enumerate() {
        let (key, Some(log)) = (facts.key(pass.key), compaction.log(pass.key)) else {
            continue;
        };
        let mut stale = Vec::from_iter(pass.latest.iter());
        stale.retain(|(_, (number, ..))| !log.is_tombstone[*number as usize]);
        stale.sort_by_key(|(_, (_, offset, _))| *offset);
        for (&record_key, &(number, offset, reader)) in stale {
            let updates = committed.entry((pass.key, record_key));
            let updates = updates.or_insert_with(|| committed_updates(facts, key, log, record_key));
            let passed = &updates[..updates.partition_point(|&(update, _)| update < pass.end())];
            let Some(&(missed_at, missed)) = passed.last().filter(|update| update.0 > offset)
            else {
                continue;
            };
            let Some(deletion) = Deletion::of(context, pass, (missed_at, missed)) else {
                continue;
            };
            let (tombstone, op) = (deletion.tombstone, deletion.passed_by);
            let passed = history.op(op).completed;
            let last_needed = match log.may_be_replaced(missed, passed) {
                true => pass.reached_end(context, passed),
                false => Some(op),
            };
            let Some(last_needed) = last_needed else {
                continue;
            };
            let until = history.op(last_needed.max(op)).completed;
            let took = until.time.saturating_sub(pass.began.time);
            let is_steady = |from| has_one_leader(history, pass.key, from, passed);
            let found_it_gone = |other: &Pass| {
                let Some(deleted_at) = deletion.offset else {
                    return false;
                };
                let op = other.passed(deleted_at).filter(|_| other.key == pass.key);
                op.is_some_and(|op| history.op(op).completed.seq < pass.began.seq)
                    && (other.latest.get(&record_key)).is_some_and(|it| it.1 < deleted_at)
                    && is_steady(other.began)
            };
            let is_quick = pass.began.time >= 0
                && took < time_of_stay(context, &key.messages[tombstone as usize], until);
            if reported.contains(&(pass.key, tombstone))
                || pass.may_miss_by_deletion(context, op, [offset, missed_at])
            {
                continue;
            }
            let has_one_replica = || {
                let polls = [history.op(reader), history.op(op)];
                let broker = (context.excuses).only_broker_between(pass.key, polls, pass.began.seq);
                broker.is_some() || is_steady(pass.began)
            };
            let is_proven = match pass.broker {
                Some(_) => is_quick || took == 0,
                None => is_quick && has_one_replica() || passes[..at].iter().any(found_it_gone),
            };
            if !is_proven {
                continue;
            }
            reported.insert((pass.key, tombstone));
            let (message, tombstone) = (number as usize, &key.messages[tombstone as usize]);
            let claim = Claim::from(pass.key).missed(passed.seq);
            findings.add(Kind::ResurrectedKey, claim, || {
                // A new leader may serve a consumer before it responds to ListOffsets.
                let served_by = (pass.broker)
                    .or_else(|| history.served_by(history.op(reader), pass.key))
                    .or_else(|| leader(history, pass.key, passed));
                Details::new(history)
                    .key(pass.key)
                    .value(key.messages[message].value)
                    .offset(offset)
                    .record_key(log.names[record_key as usize].clone())
                    .json("tombstone", history.values().json(tombstone.value))
                    .json("tombstone-offset", deletion.offset)
                    .broker(pass.broker)
                    .served_by(served_by)
                    .writer(key.messages[message].writer())
                    .ops(tombstone.writer().as_slice())
                    .reader(Some(reader))
                    .op(Some(op))
            });
        }
    }
}

/// Confirms that the reader got the value and not the tombstone, and that they share a record key.
fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let (history, seen) = (raw.history, raw.message(finding)?);
    let (offset, deleted_at) = (
        integer(finding, "offset"),
        integer(finding, "tombstone-offset"),
    );
    require(
        offset.is_some() && (deleted_at.is_none() || offset < deleted_at),
        "the tombstone is later",
    )?;
    let sent = |op, value, is_tombstone| {
        history.keyed(op).iter().any(|it| {
            (Some(it.key), Some(it.value), it.is_tombstone) == (finding.key, value, is_tombstone)
                && Some(it.record_key) == finding.details.get("record-key")
        })
    };
    let tombstone = (finding.details.get("tombstone")).and_then(|it| history.values().find(it));
    let deleters = raw.ops(finding, "ops");
    let writer = *deleters.first().ok_or("somebody deleted the key")?;
    require(
        sent(writer, tombstone, true),
        "it is a tombstone of the key",
    )?;
    let mut sends = seen.sends.iter().map(|(id, _)| history.op(*id));
    require(
        sends.any(|op| sent(op, finding.value, false)),
        "it is a value of the key",
    )?;
    let reader = raw.op(finding, "reader").ok_or("somebody read the value")?;
    let op = raw
        .op(finding, "op")
        .ok_or("somebody passed the tombstone")?;
    if reader.function == Function::Audit {
        let audits = history.audits.iter().filter(|it| {
            (history.op(it.op).index, Some(it.key)) == (op.index, finding.key)
                && Some(it.broker) == integer(finding, "broker")
        });
        let mut records = audits.flat_map(|it| &it.records);
        let has_value = records.clone().any(|it| Some(it.offset) == offset);
        // A replica that has diverged may have another message at the tombstone's offset.
        let has_tombstone = records.any(|it| {
            Some(it.offset) == deleted_at
                && (history.has_no_value(it) || Some(it.value) == tombstone)
        });
        return require(
            has_value && !has_tombstone,
            "the replica has only the value",
        );
    }
    let polled = |&(id, at): &(OpId, _)| history.op(id).index == reader.index && at == offset;
    require(seen.polls.iter().any(polled), "the reader polled the value")?;
    require(op.process == reader.process, "one consumer did both")?;
    let between = history.ops().iter().filter(|it| {
        it.process == op.process
            && (reader.completed.seq..=op.completed.seq).contains(&it.completed.seq)
    });
    let runs = between.flat_map(|it| history.runs_of(it, RunKind::Poll));
    let mut records = runs
        .filter(|it| Some(it.key) == finding.key)
        .flat_map(|it| history.records(it));
    require(
        !records.any(|it| Some(it.value) == tombstone),
        "it did not poll the tombstone",
    )
}

fn describe(witness: &Json) -> String {
    let start = match witness["tombstone-offset"].is_null() {
        true => "Record key {record-key} of {key} was deleted (operation {ops}), but",
        false => {
            "Record key {record-key} of {key} was deleted at offset {tombstone-offset} \
             (operation {ops}), but"
        }
    };
    let who = match (has(witness, "broker"), has(witness, "served-by")) {
        (true, _) => "broker {broker} still holds",
        (false, true) => "broker {served-by} later served",
        (false, false) => "a consumer later polled",
    };
    let end = "its old value at offset {offset} without the tombstone (operation {op}).";
    fill(witness, &[start, who, end].join(" "))
}
