//! The transaction coordinator of one partition of `__transaction_state`.
//!
//! A request changes the state in memory. The shell then commits [`Coordinator::take_records`], and
//! only afterwards sends the response and the markers of [`Coordinator::take_decisions`]. So every
//! marker, even that of a deposed coordinator, carries a decision that can no longer change.
//!
//! CONCURRENT_TRANSACTIONS means that the last transaction's markers are still being written. The
//! request may be repeated after [`Coordinator::markers_written`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::config::transaction::TransactionConfig;
use crate::controller::image::MetadataImage;
use broker_base::records::marker::Marker;
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{
    LeaderEpoch, ProducerId, ProducerIdAndEpoch, TopicPartition, TransactionNumber,
};
use bytes::Bytes;
use kafka_protocol::ResponseError;

use crate::txn::Outcome;
use crate::txn::transaction::{PARTITION_SIZE, State, Transaction, TransactionVersion};

/// The longest transactional id, in bytes.
pub const ID_MAX: usize = 8 << 10;
/// Partitions that a transaction gets even when the large ones of others have used up the memory.
const ALWAYS_GRANTED: usize = 16;
/// Timeouts and expirations per tick, so that a burst of them does not stall requests.
const PER_TICK: usize = 1024;

/// The context of the requests that are handled at one instant and committed together.
#[derive(Clone, Copy)]
pub struct Turn<'a> {
    /// Monotonic time, for timeouts.
    pub now: Duration,
    /// Milliseconds since 1970, for stored timestamps.
    pub unix_millis: i64,
    coordinator_epoch: LeaderEpoch,
    config: &'a TransactionConfig,
    bugs: BugSet,
}

impl<'a> Turn<'a> {
    /// Creates the context. `coordinator_epoch` is the leader epoch of the coordinator's partition.
    pub const fn new(
        now: Duration,
        unix_millis: i64,
        coordinator_epoch: LeaderEpoch,
        config: &'a TransactionConfig,
        bugs: BugSet,
    ) -> Self {
        Self {
            now,
            unix_millis,
            coordinator_epoch,
            config,
            bugs,
        }
    }
}

/// A decided transaction, whose marker must be written to all its partitions.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Decision {
    /// The transactional id.
    pub id: Arc<str>,
    /// The marker.
    pub marker: Marker,
    /// The partitions.
    pub partitions: Vec<TopicPartition>,
}

/// The state of one coordinator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Coordinator {
    transactions: BTreeMap<Arc<str>, Transaction>,
    /// Ongoing transactions, and ids without one, by their deadlines.
    ongoing: BTreeSet<(Duration, Arc<str>)>,
    idle: BTreeSet<(Duration, Arc<str>)>,
    size: usize,
    max_size: usize,
    /// The ids whose records are yet to be written.
    changed: BTreeSet<Arc<str>>,
    decisions: Vec<Decision>,
}

impl Coordinator {
    /// Rebuilds the state from the latest record of each id, and resumes the decided transactions.
    /// It may use about `max_size` bytes.
    ///
    /// # Errors
    /// The id of a record that cannot be parsed.
    pub fn restore<'a>(
        records: impl IntoIterator<Item = (&'a str, &'a Bytes)>,
        max_size: usize,
        turn: &Turn,
    ) -> Result<Self, &'a str> {
        let mut coordinator = Self {
            max_size,
            ..Self::default()
        };
        for (id, value) in records {
            let mut txn = Transaction::decode(value).ok_or(id)?;
            let (since, lifetime) = match txn.state {
                State::Ongoing => (txn.started_ms, txn.timeout),
                _ => (txn.updated_ms, turn.config.id_expiration),
            };
            let age = u64::try_from(turn.unix_millis.saturating_sub(since)).unwrap_or(0);
            txn.deadline = turn.now + lifetime.saturating_sub(Duration::from_millis(age));
            let id = Arc::from(id);
            if !turn.bugs.has(SeededBug::PrepareNotResumed) {
                coordinator.decisions.extend(decision(&id, &txn, turn));
            }
            coordinator.insert(id, txn);
        }
        Ok(coordinator)
    }

    /// Handles InitProducerId. `expected` is the identity of a producer that asks for an epoch bump
    /// (KIP-360); without it, any earlier producer is fenced. `spare` is an unused producer id,
    /// which is taken if one is needed.
    pub fn init_producer_id(
        &mut self,
        id: &str,
        timeout_ms: i32,
        expected: Option<ProducerIdAndEpoch>,
        spare: &mut Option<ProducerId>,
        turn: &Turn,
    ) -> Outcome<ProducerIdAndEpoch> {
        if !(1..=ID_MAX).contains(&id.len()) {
            return Err(ResponseError::InvalidRequest);
        }
        let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
        if timeout.is_zero() || timeout > turn.config.max_timeout {
            return Err(ResponseError::InvalidTransactionTimeout);
        }
        let unused = spare.ok_or(ResponseError::CoordinatorLoadInProgress)?;
        let Some(txn) = self.transactions.get(id) else {
            let txn = Transaction::new(unused, timeout);
            self.make_room(txn.size(id), turn)?;
            *spare = None;
            self.insert(Arc::from(id), txn);
            return Ok(self.update(id, turn, |_| ()));
        };
        let is_retry = expected.is_some() && expected == txn.previous;
        if !is_retry && expected.is_some_and(|expected| expected != txn.producer) {
            return Err(ResponseError::ProducerFenced);
        }
        let max_epoch = turn.config.max_producer_epoch;
        match txn.state {
            State::Prepare(..) => Err(ResponseError::ConcurrentTransactions),
            State::Ongoing => {
                self.update(id, turn, |txn| {
                    txn.previous = expected;
                    txn.state = State::Prepare(false, txn.bump(max_epoch, spare));
                });
                Err(ResponseError::ConcurrentTransactions)
            }
            State::Empty | State::Complete(_) => Ok(self.update(id, turn, |txn| {
                if !is_retry {
                    txn.previous = expected;
                    txn.bump(max_epoch, spare);
                }
                (txn.state, txn.timeout) = (State::Empty, timeout);
            })),
        }
    }

    /// Adds partitions to the producer's transaction, which begins if none is ongoing.
    pub fn add_partitions(
        &mut self,
        id: &str,
        producer: ProducerIdAndEpoch,
        partitions: &[TopicPartition],
        version: TransactionVersion,
        turn: &Turn,
    ) -> Outcome<TransactionNumber> {
        let txn = self.known(id)?;
        txn.check(producer)?;
        if matches!(txn.state, State::Prepare(..)) {
            return Err(ResponseError::ConcurrentTransactions);
        }
        let is_new = |partition: &&TopicPartition| !txn.partitions.contains(partition);
        let new = partitions.iter().filter(is_new).count();
        if new == 0 && txn.state == State::Ongoing {
            return Ok(txn.number);
        }
        let is_large = txn.partitions.len() + new > ALWAYS_GRANTED;
        if is_large && self.size + new * PARTITION_SIZE > self.max_size {
            return Err(ResponseError::ThrottlingQuotaExceeded);
        }
        let was_changed = self.changed.contains(id);
        self.update(id, turn, |txn| {
            if txn.state != State::Ongoing {
                // With the coordinator epoch, numbers increase even if an unclean election has
                // shortened the transaction log.
                let lowest = i64::from(turn.coordinator_epoch.get()) << 32;
                txn.number = TransactionNumber(lowest.max(txn.number.get() + 1));
                (txn.state, txn.previous) = (State::Ongoing, None);
                (txn.started_ms, txn.deadline) = (turn.unix_millis, turn.now + txn.timeout);
            }
            txn.version = version;
            txn.partitions.extend(partitions);
        });
        if turn.bugs.has(SeededBug::OngoingNotStored) && !was_changed {
            self.changed.remove(id);
        }
        Ok(self.transactions[id].number)
    }

    /// Verifies for a partition's leader that the producer has added it to an ongoing transaction.
    pub fn verify(
        &self,
        id: &str,
        producer: ProducerIdAndEpoch,
        partition: TopicPartition,
    ) -> Outcome<TransactionNumber> {
        let txn = self.known(id)?;
        txn.check(producer)?;
        match txn.state == State::Ongoing && txn.partitions.contains(&partition) {
            true => Ok(txn.number),
            false => Err(ResponseError::TransactionAbortable),
        }
    }

    /// Handles EndTxn, and returns the identity for the producer's next transaction. Version 2
    /// needs a `spare` producer id at the highest epoch.
    pub fn end(
        &mut self,
        id: &str,
        producer: ProducerIdAndEpoch,
        committed: bool,
        version: TransactionVersion,
        spare: &mut Option<ProducerId>,
        turn: &Turn,
    ) -> Outcome<ProducerIdAndEpoch> {
        let txn = self.known(id)?;
        let is_v2 = version == TransactionVersion::V2;
        let is_retry = is_v2 && txn.previous == Some(producer);
        if !is_retry {
            txn.check(producer)?;
        }
        let max_epoch = turn.config.max_producer_epoch;
        match txn.state {
            State::Ongoing => {}
            State::Empty if is_retry => return Err(ResponseError::ProducerFenced),
            // INVALID_TXN_STATE would stop a Kafka Streams thread (KAFKA-20785).
            _ if is_retry && committed && txn.has_timed_out() => {
                return Err(ResponseError::ProducerFenced);
            }
            _ if is_retry || !is_v2 => {
                return match txn.committed() == Some(committed) {
                    true => Ok(txn.producer),
                    false => Err(ResponseError::InvalidTxnState),
                };
            }
            State::Prepare(..) => return Err(ResponseError::ConcurrentTransactions),
            State::Empty | State::Complete(_) if committed => {
                return Err(ResponseError::InvalidTxnState);
            }
            // The producer cannot know whether one of its batches began a transaction, or still
            // will. The bump fences that batch.
            State::Empty | State::Complete(_) => {}
        }
        if is_v2 && producer.epoch.get() >= max_epoch && spare.is_none() {
            return Err(ResponseError::CoordinatorLoadInProgress);
        }
        Ok(self.update(id, turn, |txn| {
            let mut of_markers = producer;
            if is_v2 && !turn.bugs.has(SeededBug::EndKeepsEpoch) {
                txn.previous = Some(producer);
                of_markers = txn.bump(max_epoch, spare);
            }
            txn.state = match txn.state {
                State::Ongoing => State::Prepare(committed, of_markers),
                _ => State::Complete(false),
            };
        }))
    }

    /// Completes a decided transaction, once every partition has committed `marker`. Returns
    /// whether it was still waiting for that.
    pub fn markers_written(&mut self, id: &str, marker: &Marker, turn: &Turn) -> bool {
        let waits = self.transactions.get(id).is_some_and(|txn| {
            matches!(txn.state, State::Prepare(..)) && Some(txn.number) == marker.number
        });
        if waits {
            self.update(id, turn, |txn| {
                txn.state = State::Complete(marker.committed);
                txn.partitions.clear();
            });
        }
        waits
    }

    /// Handles a timer tick: aborts transactions that have timed out, and deletes expired ids.
    pub fn tick(&mut self, turn: &Turn) {
        let due = |deadlines: &BTreeSet<(Duration, Arc<str>)>| -> Vec<_> {
            let due = deadlines.iter().take_while(|(at, _)| *at <= turn.now);
            due.take(PER_TICK).map(|(_, id)| id.clone()).collect()
        };
        for id in due(&self.ongoing) {
            self.update(&id, turn, |txn| {
                let (producer, max_epoch) = (txn.producer, turn.config.max_producer_epoch);
                let mut of_markers = producer;
                if !turn.bugs.has(SeededBug::TimeoutKeepsEpoch) {
                    of_markers = txn.bump(max_epoch, &mut None);
                    // As in Kafka, a version 2 producer may acknowledge the abort and continue.
                    let may_continue =
                        txn.version == TransactionVersion::V2 && producer.epoch.get() < max_epoch;
                    txn.previous = may_continue.then_some(producer);
                }
                txn.state = State::Prepare(false, of_markers);
            });
        }
        for id in due(&self.idle) {
            self.delete(&id);
        }
    }

    /// Takes the records to append: for each changed id its value, or a tombstone.
    pub fn take_records(
        &mut self,
        image: &MetadataImage,
        turn: &Turn,
    ) -> Vec<(Arc<str>, Option<Bytes>)> {
        let record = |id: Arc<str>| {
            let txn = self.transactions.get(&id);
            (id, txn.map(|txn| txn.encode(image, turn.bugs)))
        };
        let changed = std::mem::take(&mut self.changed);
        changed.into_iter().map(record).collect()
    }

    /// Takes the decisions whose markers must be written once the records are committed.
    pub fn take_decisions(&mut self) -> Vec<Decision> {
        std::mem::take(&mut self.decisions)
    }

    /// The state of one transactional id.
    pub fn get(&self, id: &str) -> Option<&Transaction> {
        self.transactions.get(id)
    }

    /// All transactional ids.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Transaction)> {
        self.transactions.iter().map(|(id, txn)| (&**id, txn))
    }

    fn known(&self, id: &str) -> Outcome<&Transaction> {
        self.get(id).ok_or(ResponseError::InvalidProducerIdMapping)
    }

    /// Makes room for a new id by deleting those that have been idle for longer than a transaction
    /// may last. A quarter of the memory is reserved for the partitions of existing ids.
    fn make_room(&mut self, size: usize, turn: &Turn) -> Outcome {
        let config = turn.config;
        while self.size + size > self.max_size / 4 * 3 {
            let abandoned = self.idle.first().filter(|(deadline, _)| {
                *deadline + config.max_timeout <= turn.now + config.id_expiration
            });
            let (_, id) = abandoned.ok_or(ResponseError::ThrottlingQuotaExceeded)?;
            self.delete(&id.clone());
        }
        Ok(())
    }

    /// Changes an existing id, and returns its producer's identity afterwards.
    fn update(
        &mut self,
        id: &str,
        turn: &Turn,
        change: impl FnOnce(&mut Transaction),
    ) -> ProducerIdAndEpoch {
        let (id, mut txn) = self.remove(id).expect("the caller has looked it up");
        change(&mut txn);
        txn.updated_ms = turn.unix_millis;
        if txn.state != State::Ongoing {
            txn.deadline = turn.now + turn.config.id_expiration;
        }
        let producer = txn.producer;
        self.decisions.extend(decision(&id, &txn, turn));
        self.changed.insert(id.clone());
        self.insert(id, txn);
        producer
    }

    fn delete(&mut self, id: &str) {
        let removed = self.remove(id);
        self.changed.extend(removed.map(|(id, _)| id));
    }

    fn insert(&mut self, id: Arc<str>, txn: Transaction) {
        self.size += txn.size(&id);
        if let Some(deadlines) = self.deadlines(txn.state) {
            deadlines.insert((txn.deadline, id.clone()));
        }
        self.transactions.insert(id, txn);
    }

    fn remove(&mut self, id: &str) -> Option<(Arc<str>, Transaction)> {
        let (id, txn) = self.transactions.remove_entry(id)?;
        self.size -= txn.size(&id);
        if let Some(deadlines) = self.deadlines(txn.state) {
            deadlines.remove(&(txn.deadline, id.clone()));
        }
        Some((id, txn))
    }

    /// The index of the ids in `state`. A decided transaction never expires.
    fn deadlines(&mut self, state: State) -> Option<&mut BTreeSet<(Duration, Arc<str>)>> {
        match state {
            State::Ongoing => Some(&mut self.ongoing),
            State::Empty | State::Complete(_) => Some(&mut self.idle),
            State::Prepare(..) => None,
        }
    }
}

fn decision(id: &Arc<str>, txn: &Transaction, turn: &Turn) -> Option<Decision> {
    let State::Prepare(committed, producer) = txn.state else {
        return None;
    };
    Some(Decision {
        id: id.clone(),
        marker: Marker::new(
            producer,
            committed,
            turn.coordinator_epoch,
            Some(txn.number),
        ),
        partitions: txn.partitions.iter().copied().collect(),
    })
}

#[cfg(test)]
#[path = "coordinator_test.rs"]
mod tests;
