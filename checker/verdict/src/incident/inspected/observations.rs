//! Reads the observations of an inspection. One that is malformed is left out, as if it had not
//! been made. Rows are JSON arrays, whose elements are in the order of the fields here.

use std::collections::BTreeMap;

use checker_history::observation::{
    CLUSTER_STATE, COORDINATOR_RECORDS, LOG_BATCHES, REPLICA_EPOCHS, TRANSACTIONS_TOPIC,
};
use checker_history::{History, Moment};
use serde::Deserialize;
use serde_json::Value as Json;

use super::election::Election;

#[derive(Default)]
pub(crate) struct Inspection {
    /// In the order of time.
    pub(super) states: Vec<(Moment, State)>,
    /// By key.
    pub(super) logs: BTreeMap<String, Log>,
    pub(super) transaction_logs: Vec<CoordinatorLog<TransactionChange>>,
    pub(super) offset_logs: Vec<CoordinatorLog<Commit>>,
    /// In the order of time.
    pub elections: Vec<(Moment, Election)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub struct Producer {
    pub id: i64,
    pub epoch: i64,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct State {
    pub after_restart: bool,
    pub partitions: Vec<PartitionState>,
    pub transactions: Vec<TransactionState>,
    pub groups: Vec<GroupState>,
    pub quorum: Option<Quorum>,
    pub silent: Vec<i64>,
    pub stopped_services: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct PartitionState {
    pub key: String,
    pub leader: Option<i64>,
    pub replicas: Vec<i64>,
    pub isr: Vec<i64>,
    pub log_ends: Vec<LogEnd>,
    pub producers: Option<Vec<ProducerState>>,
}

#[derive(Clone, Copy, Deserialize)]
pub struct LogEnd {
    pub broker: i64,
    pub offset: i64,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ProducerState {
    pub id: i64,
    pub epoch: i64,
    pub transaction_start: Option<i64>,
}

#[derive(Deserialize)]
pub struct TransactionState {
    pub id: String,
    pub coordinator: i64,
    pub state: String,
    pub producer: Producer,
    pub keys: Vec<String>,
}

#[derive(Deserialize)]
pub struct GroupState {
    pub id: String,
    pub coordinator: i64,
    pub state: Option<String>,
    pub members: Option<u64>,
}

#[derive(Deserialize)]
pub struct Quorum {
    pub leader: i64,
    pub epoch: i64,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Log {
    pub key: String,
    pub broker: i64,
    pub log_start: i64,
    pub read_to_end: bool,
    /// Those that it had at the end.
    pub batches: Vec<Batch>,
    /// Those, and the ones that retention or the cleaner removed after they had been read.
    #[serde(default, rename = "earlier")]
    pub all_batches: Vec<Batch>,
}

pub fn transactional_batch_at(batches: &[Batch], offset: i64) -> Option<&Batch> {
    let position = batches.partition_point(|it| it.offsets.last < offset);
    let batch = batches.get(position)?;
    (batch.offsets.first <= offset && batch.kind == BatchKind::Transactional).then_some(batch)
}

#[derive(Clone, Copy, Deserialize)]
pub struct Batch {
    pub offsets: Offsets,
    _leader_epoch: i64,
    pub producer: Producer,
    pub sequence: i64,
    pub kind: BatchKind,
}

#[derive(Clone, Copy, Deserialize)]
pub struct Offsets {
    pub first: i64,
    pub last: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BatchKind {
    Idempotent,
    Transactional,
    Commit,
    Abort,
    /// A marker whose record compaction has removed.
    #[serde(other)]
    Control,
}

#[derive(Deserialize)]
pub struct CoordinatorLog<T> {
    /// It was read to its end, and compaction had removed nothing.
    pub complete: bool,
    pub records: Vec<CoordinatorRecord<T>>,
}

#[derive(Deserialize)]
pub struct CoordinatorRecord<T> {
    pub offset: i64,
    pub leader_epoch: i64,
    /// By the coordinator's clock, since the history began.
    pub ms: i64,
    /// The group or the transactional id.
    pub name: String,
    pub value: T,
}

#[derive(Deserialize)]
pub struct TransactionChange {
    pub state: TransactionPhase,
    pub producer: Producer,
    pub keys: Vec<String>,
}

/// Kafka's `TransactionState`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum TransactionPhase {
    Ongoing,
    PrepareCommit,
    PrepareAbort,
    CompleteCommit,
    CompleteAbort,
    #[serde(other)]
    Other,
}

#[derive(Deserialize)]
pub struct Commit {
    pub key: String,
    pub offset: i64,
}

impl TransactionState {
    pub fn phase(&self) -> TransactionPhase {
        let name = Json::from(self.state.as_str());
        TransactionPhase::deserialize(name).unwrap_or(TransactionPhase::Other)
    }
}

impl Batch {
    pub(crate) fn is_marker(&self) -> bool {
        !matches!(self.kind, BatchKind::Idempotent | BatchKind::Transactional)
    }

    /// The sequence number that its producer's next batch must have.
    pub fn next_sequence(&self) -> i64 {
        let span = self.offsets.last.saturating_sub(self.offsets.first);
        self.sequence.saturating_add(span).saturating_add(1)
    }
}

impl Inspection {
    pub fn of(history: &History) -> Self {
        let mut all = Self::default();
        for observation in history.observations() {
            let (at, value) = (observation.op.completed, observation.value);
            let _malformed = all.add(observation.kind, at, value);
        }
        all
    }

    /// The producer id and epoch of the transactional batch that a partition has at an offset.
    pub(crate) fn transactional_producer_at(&self, key: &str, offset: i64) -> Option<(i64, i64)> {
        let batch = transactional_batch_at(&self.logs.get(key)?.batches, offset)?;
        Some((batch.producer.id, batch.producer.epoch))
    }

    fn add(&mut self, kind: &str, at: Moment, value: &Json) -> serde_json::Result<()> {
        let key = value["key"].as_str().unwrap_or_default();
        match kind {
            CLUSTER_STATE => self.states.push((at, State::deserialize(value)?)),
            LOG_BATCHES => {
                let mut log = Log::deserialize(value)?;
                log.all_batches.extend(&log.batches);
                log.all_batches.sort_by_key(|batch| batch.offsets.first);
                self.logs.insert(log.key.clone(), log);
            }
            COORDINATOR_RECORDS if key.starts_with(TRANSACTIONS_TOPIC) => {
                self.transaction_logs.push(Deserialize::deserialize(value)?);
            }
            COORDINATOR_RECORDS => self.offset_logs.push(Deserialize::deserialize(value)?),
            REPLICA_EPOCHS => self.elections.push((at, Election::deserialize(value)?)),
            _ => {}
        }
        Ok(())
    }
}
