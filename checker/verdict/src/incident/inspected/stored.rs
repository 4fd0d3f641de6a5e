//! What the logs hold of an incident's transaction, refused batch or offset commit.

use std::collections::BTreeMap;

use checker_analysis::Kind;
use checker_base::text::moment;
use checker_history::{Function, History, KeyId, Op, OpId, RunKind};

use super::coordinator::Coordinator;
use super::epoch::FencedProducer;
use super::observations::{
    Batch, BatchKind, Commit, CoordinatorRecord, Log, Producer, TransactionChange,
    TransactionPhase, transactional_batch_at,
};
use super::place;
use crate::incident::Sources;
use crate::incident::groups::Group;
use crate::phrase::joined;

/// The timestamps of a coordinator's records are rounded twice.
const ROUNDING_MS: i64 = 2;
const NS_PER_MS: i64 = 1_000_000;
/// A broker remembers so many batches of each producer.
const BATCHES_REMEMBERED: usize = 5;
const PARTITIONS_NAMED: usize = 4;

#[derive(Default)]
pub enum Stored<'a> {
    /// The logs were not read, or cannot tell.
    #[default]
    Unknown,
    Transaction(Transaction<'a>),
    Fenced(FencedProducer<'a>),
    RefusedBatch(RefusedBatch),
    Commit(StoredCommit<'a>),
}

pub struct Transaction<'a> {
    /// For the partitions that have its records.
    pub endings: Vec<Ending<'a>>,
    pub logged: Logged<'a>,
}

/// What follows a transaction's last record in one partition.
pub struct Ending<'a> {
    pub key: &'a str,
    producer: Producer,
    /// The producer's next marker.
    pub marker: Option<&'a Batch>,
    /// Whether records of a later transaction come before that marker, or there is no marker.
    pub lacks_own_marker: bool,
}

/// A transaction in its coordinator's log.
pub enum Logged<'a> {
    Unknown,
    /// The complete log has no transaction of that producer at that time.
    Absent,
    /// The log lacks the transaction's beginning, but is not complete.
    Cleaned,
    Found {
        /// The decision, or without one the last record.
        last: &'a CoordinatorRecord<TransactionChange>,
        is_complete: bool,
    },
}

pub struct RefusedBatch {
    broker: i64,
    /// Whether that broker is the one that refused the batch. Another may have had another log.
    pub is_of_refuser: bool,
    pub sequence: i64,
    /// The batch with that sequence number, and whether it is one of the producer's last five.
    pub copy: Option<(Batch, bool)>,
    /// The producer's first and last batch in that epoch.
    pub ends: Option<(Batch, Batch)>,
    /// Whether the log has lost its beginning to retention or DeleteRecords.
    pub is_shortened: bool,
}

pub struct StoredCommit<'a> {
    offset: i64,
    pub is_transactional: bool,
    /// `None` if the complete log lacks it.
    pub record: Option<&'a CoordinatorRecord<Commit>>,
}

impl<'a> Stored<'a> {
    /// The partition from which its records are gone is left out.
    pub fn of_transaction(sources: &Sources<'a>, writer: OpId, gone_from: Option<KeyId>) -> Self {
        let history = sources.facts.history;
        let op = history.op(writer);
        let ending = |(key, last): (KeyId, Option<i64>)| {
            let log = sources.inspection.logs.get(history.keys().name(key))?;
            Ending::after(log, last?)
        };
        let mut offsets = last_offsets(history, op);
        offsets.retain(|key, _| Some(*key) != gone_from);
        let endings: Vec<_> = offsets.into_iter().filter_map(ending).collect();
        let Some(producer) = endings.first().map(|ending| ending.producer) else {
            return Self::Unknown;
        };
        let named = history.detail(op).and_then(|detail| detail.producer);
        if named.is_some_and(|(id, _)| endings.iter().any(|ending| ending.producer.id != id)) {
            return Self::Unknown;
        }
        let logged = logged(sources, op, producer).unwrap_or(Logged::Unknown);
        Self::Transaction(Transaction { endings, logged })
    }

    pub(crate) fn of_fenced(sources: &Sources<'a>, transaction: OpId) -> Self {
        match FencedProducer::of(sources, transaction) {
            Some(producer) => Self::Fenced(producer),
            None => Self::of_transaction(sources, transaction, None),
        }
    }

    pub(crate) fn of_refused_batch(sources: &Sources<'a>, group: &Group) -> Self {
        refused_batch(sources, group).map_or(Self::Unknown, Self::RefusedBatch)
    }

    pub fn of_commit(sources: &Sources<'a>, group: &Group, of: Option<&Coordinator>) -> Self {
        let commit = of.and_then(|coordinator| commit(sources, group, coordinator));
        commit.map_or(Self::Unknown, Self::Commit)
    }

    pub fn tell(&self, history: &History) -> String {
        match self {
            Self::Unknown => String::new(),
            Self::Transaction(transaction) => transaction.tell(history),
            Self::Fenced(producer) => producer.tell(),
            Self::RefusedBatch(batch) => batch.tell(),
            Self::Commit(StoredCommit {
                offset,
                record,
                is_transactional,
            }) => match record {
                Some(record) if *is_transactional => format!(
                    "The coordinator's log has offset {offset} as part of that transaction (at its offset {}, \
                     leader epoch {}).",
                    record.offset, record.leader_epoch
                ),
                Some(record) => format!(
                    "The coordinator's log has the commit of offset {offset} (at its offset {}, \
                     leader epoch {}).",
                    record.offset, record.leader_epoch
                ),
                None => format!("The coordinator's log has no commit of offset {offset}."),
            },
        }
    }
}

/// The last offset that an operation wrote in each partition; `None` if any is unknown there.
fn last_offsets(history: &History, op: &Op) -> BTreeMap<KeyId, Option<i64>> {
    let mut by_key = BTreeMap::new();
    for run in history.runs_of(op, RunKind::Send) {
        for record in history.records(run) {
            let last = by_key.entry(run.key).or_insert(record.offset());
            *last = last.zip(record.offset()).map(|(a, b)| a.max(b));
        }
    }
    by_key
}

impl<'a> Ending<'a> {
    fn after(log: &'a Log, offset: i64) -> Option<Self> {
        let own = transactional_batch_at(&log.all_batches, offset)?;
        let next = (log.all_batches).partition_point(|it| it.offsets.first <= own.offsets.first);
        let later = log.all_batches[next..].iter();
        let mut later = later.filter(|batch| batch.producer.id == own.producer.id);
        let next = later.clone().next();
        let marker = later.find(|batch| batch.is_marker());
        (marker.is_some() || log.read_to_end).then(|| Self {
            key: &log.key,
            producer: own.producer,
            marker,
            lacks_own_marker: next.is_none_or(|batch| !batch.is_marker()),
        })
    }

    /// Whether its own marker is an abort with a later epoch, which fences the producer.
    pub fn is_fenced(&self) -> bool {
        let fences = |marker: &Batch| {
            marker.kind == BatchKind::Abort && marker.producer.epoch > self.producer.epoch
        };
        !self.lacks_own_marker && self.marker.is_some_and(fences)
    }

    fn describe(&self) -> String {
        let marker = self.marker.map(|marker| match marker.kind {
            BatchKind::Commit => "a commit marker",
            BatchKind::Abort => "an abort marker",
            _ => "an emptied marker",
        });
        match (marker, self.lacks_own_marker) {
            (None, _) => "no marker".to_owned(),
            (Some(marker), false) => marker.to_owned(),
            (Some(marker), true) => format!("further records of its producer, and then {marker}"),
        }
    }
}

/// In transaction version 1 many transactions share an epoch, so only the time tells them apart.
fn logged<'a>(sources: &Sources<'a>, op: &Op, producer: Producer) -> Option<Logged<'a>> {
    if sources.timeline.has_wrong_clock() || op.invoked.time < 0 || op.completed.time < 0 {
        return None;
    }
    let id = sources
        .facts
        .history
        .detail(op)?
        .transactional_id
        .as_ref()?;
    let mut logs = sources.inspection.transaction_logs.iter();
    let log = logs.find(|log| log.records.iter().any(|record| record.name == *id))?;
    let records = Vec::from_iter(log.records.iter().filter(|record| record.name == *id));

    let in_ms = |ns: i64| ns / NS_PER_MS - ROUNDING_MS;
    let during = in_ms(op.invoked.time)..in_ms(op.completed.time);
    let is_ongoing = |position: usize| records[position].value.state == TransactionPhase::Ongoing;
    let begins_it = |position: &usize| {
        let record = records[*position];
        let is_first = position.checked_sub(1).is_none_or(|it| !is_ongoing(it));
        let is_own = record.value.producer == producer && during.contains(&record.ms);
        is_ongoing(*position) && is_first && is_own
    };
    let first = match Vec::from_iter((0..records.len()).filter(begins_it))[..] {
        [only] => only,
        [] if log.complete => {
            let mut own = records.iter().filter(|record| during.contains(&record.ms));
            let has_none = own.all(|record| record.value.state != TransactionPhase::Ongoing);
            return has_none.then_some(Logged::Absent);
        }
        // A read that broke off before the transaction says nothing about it.
        [] if log.records.iter().any(|record| record.ms >= during.end) => {
            return Some(Logged::Cleaned);
        }
        _ => return None,
    };
    let ended = (first..records.len()).find(|position| !is_ongoing(*position));
    let last = ended.unwrap_or(records.len() - 1);
    let is_complete = records.get(last + 1).is_some_and(|next| {
        use TransactionPhase::{CompleteAbort, CompleteCommit};
        matches!(next.value.state, CompleteCommit | CompleteAbort)
    });
    let last = records[last];
    let has_partitions = matches!(
        last.value.state,
        TransactionPhase::Ongoing
            | TransactionPhase::PrepareCommit
            | TransactionPhase::PrepareAbort
    );
    has_partitions.then_some(Logged::Found { last, is_complete })
}

impl Transaction<'_> {
    /// Whether the coordinator's log lacks this partition; `None` if it cannot tell.
    pub fn is_left_out(&self, ending: &Ending) -> Option<bool> {
        match &self.logged {
            Logged::Unknown | Logged::Cleaned => None,
            Logged::Absent => Some(true),
            Logged::Found { last, .. } => Some(last.value.keys.iter().all(|key| key != ending.key)),
        }
    }

    fn tell(&self, history: &History) -> String {
        let mut by_ending: BTreeMap<String, Vec<&Ending>> = BTreeMap::new();
        for ending in &self.endings {
            by_ending.entry(ending.describe()).or_default().push(ending);
        }
        let clause = |(what, endings): (&String, &Vec<&Ending>)| {
            let keys = Vec::from_iter(endings.iter().map(|ending| ending.key));
            let offset = match (&endings[..], endings[0].marker) {
                ([_], Some(marker)) => format!(" (offset {})", marker.offsets.first),
                _ => String::new(),
            };
            format!("in {} by {what}{offset}", places(history, &keys))
        };
        let clauses = Vec::from_iter(by_ending.iter().map(clause)).join("; ");
        let of_partitions = format!("The transaction's records are followed {clauses}.");
        match self.decision(history) {
            Some(decision) => format!("{of_partitions} {decision}"),
            None => of_partitions,
        }
    }

    fn decision(&self, history: &History) -> Option<String> {
        let (last, is_complete) = match self.logged {
            Logged::Unknown | Logged::Cleaned => return None,
            Logged::Absent => return Some("The coordinator's log lacks it.".to_owned()),
            Logged::Found { last, is_complete } => (last, is_complete),
        };
        let is_left_out = |ending: &&Ending| self.is_left_out(ending) == Some(true);
        let left_out = self.endings.iter().filter(is_left_out);
        let left_out = Vec::from_iter(left_out.map(|ending| ending.key));
        let which = match left_out.is_empty() {
            true => "with all those partitions".to_owned(),
            false => format!("without {}", places(history, &left_out)),
        };
        let end = match is_complete {
            true => "and then its completion",
            false => "and no completion",
        };
        Some(format!(
            "The coordinator's log has {:?} at {} (leader epoch {}) {which}, {end}.",
            last.value.state,
            moment(last.ms.saturating_mul(NS_PER_MS)),
            last.leader_epoch
        ))
    }
}

fn places(history: &History, keys: &[&str]) -> String {
    let named = keys.iter().take(PARTITIONS_NAMED);
    let mut names = Vec::from_iter(named.map(|key| place(history, key)));
    names.extend((keys.len() > names.len()).then(|| "others".to_owned()));
    joined(&names)
}

fn refused_batch(sources: &Sources, group: &Group) -> Option<RefusedBatch> {
    let lead = Some(group.lead()).filter(|lead| lead.kind == Kind::SequenceRefused)?;
    let producer = lead
        .finding
        .producer
        .map(|(id, epoch)| Producer { id, epoch })?;
    let sequence = lead.finding.sequence?;
    let key = sources.facts.history.keys().name(group.key?);
    let log = sources.inspection.logs.get(key)?;
    let batches = log.batches.iter().copied();
    let own = Vec::from_iter(batches.filter(|it| it.producer == producer && !it.is_marker()));
    let position = own.iter().rposition(|batch| batch.sequence == sequence);
    log.read_to_end.then(|| RefusedBatch {
        broker: log.broker,
        is_of_refuser: lead.finding.broker == Some(log.broker),
        sequence,
        copy: position.map(|it| (own[it], own.len() - it <= BATCHES_REMEMBERED)),
        ends: own.first().copied().zip(own.last().copied()),
        is_shortened: log.log_start > 0,
    })
}

impl RefusedBatch {
    fn tell(&self) -> String {
        let log = format!("The log of broker {}", self.broker);
        let Some((first, last)) = self.ends else {
            let caveat = match self.is_shortened {
                true => ", but its beginning had been deleted",
                false => "",
            };
            return format!("{log} has no batch of that producer and epoch{caveat}.");
        };
        let copy = match self.copy {
            Some((copy, _)) => format!("The refused batch is at offset {}", copy.offsets.first),
            None => "The refused batch is not among them".to_owned(),
        };
        format!(
            "{log} has that producer's sequence numbers from {} (offset {}) to {} (offset {}). \
             {copy}.",
            first.sequence,
            first.offsets.first,
            last.next_sequence() - 1,
            last.offsets.last
        )
    }
}

/// The commit that a later OffsetFetch did not return.
fn commit<'a>(
    sources: &Sources<'a>,
    group: &Group,
    coordinator: &Coordinator,
) -> Option<StoredCommit<'a>> {
    let (history, lead) = (sources.facts.history, group.lead());
    let kinds = [Kind::StaleCommittedOffset, Kind::CommittedOffsetRegression];
    let [earlier, later] = lead.ops[..] else {
        return None;
    };
    let is_transactional = history.op(earlier).transactional;
    let is_fetch = history.op(later).function == Function::FetchOffsets;
    if !kinds.contains(&lead.kind) || !is_fetch {
        return None;
    }
    if is_transactional && sources.timeline.has_wrong_clock() {
        return None;
    }
    let (name, offset) = (lead.finding.group.as_deref()?, lead.finding.from?);
    let key = history.keys().name(group.key?);
    let mut logs = sources.inspection.offset_logs.iter();
    let log = logs.find(|log| log.records.iter().any(|record| record.name == name))?;
    let records = log.records.iter();
    let mut records = records.filter(|record| record.name == name && record.value.key == key);
    // The log also has the offsets of earlier transactions that were aborted.
    let begun_ms = history.op(earlier).invoked.time / NS_PER_MS - ROUNDING_MS;
    let record = records.find(|record| {
        record.value.offset == offset && (!is_transactional || record.ms >= begun_ms)
    });
    // A lower commit or a tombstone before the OffsetFetch explains its response by itself.
    let fetched_ms = history.op(later).completed.time / NS_PER_MS + ROUNDING_MS;
    if records.any(|next| next.value.offset < offset && next.ms <= fetched_ms) {
        return None;
    }
    let is_certain = match record {
        // A member may have committed the same offset again, under the next coordinator.
        Some(record) => {
            Some(record.leader_epoch) <= coordinator.epoch_at(history.op(earlier).completed)
        }
        // With a wrong clock, the run's records may have been taken for older ones.
        None => log.complete && !sources.timeline.has_wrong_clock(),
    };
    is_certain.then_some(StoredCommit {
        offset,
        record,
        is_transactional,
    })
}
