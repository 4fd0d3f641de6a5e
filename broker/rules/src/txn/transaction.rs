//! The state that the coordinator keeps for one transactional id.

use std::collections::BTreeSet;
use std::time::Duration;

use broker_base::types::{ProducerId, ProducerIdAndEpoch, TopicPartition, TransactionNumber};
use kafka_protocol::ResponseError;

use crate::txn::Outcome;

/// The approximate memory of a transactional id without its name, and of each of its partitions.
const OVERHEAD: usize = 400;
pub(crate) const PARTITION_SIZE: usize = 48;

/// The transaction protocol, which each request chooses by its version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TransactionVersion {
    /// One producer epoch lasts for many transactions.
    V1,
    /// Each end of a transaction bumps the producer epoch (KIP-890).
    V2,
}

/// Kafka's transaction states. The flag says whether the transaction is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum State {
    Empty,
    Ongoing,
    /// Decided. Markers with this producer id and epoch are being written.
    Prepare(bool, ProducerIdAndEpoch),
    Complete(bool),
}

/// One transactional id, with its current or last transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Transaction {
    /// The identity that the producer's next request must have.
    pub producer: ProducerIdAndEpoch,
    /// `transaction.timeout.ms`.
    pub timeout: Duration,
    /// The partitions that are owed a marker.
    pub partitions: BTreeSet<TopicPartition>,
    /// When the transaction began, in milliseconds since 1970; -1 before the first.
    pub started_ms: i64,
    /// The identity before the last epoch bump, if that producer may retry its request to learn the
    /// new one. A fenced producer may not.
    pub(crate) previous: Option<ProducerIdAndEpoch>,
    pub(crate) state: State,
    pub(crate) number: TransactionNumber,
    pub(crate) version: TransactionVersion,
    pub(crate) updated_ms: i64,
    /// When an ongoing transaction times out or an idle id expires, on the monotonic clock.
    pub(crate) deadline: Duration,
}

impl Transaction {
    /// Every state that Kafka's tools know.
    pub const STATE_NAMES: [&'static str; 8] = [
        "Empty",
        "Ongoing",
        "PrepareCommit",
        "PrepareAbort",
        "CompleteCommit",
        "CompleteAbort",
        "Dead",
        "PrepareEpochFence",
    ];

    pub(crate) fn new(id: ProducerId, timeout: Duration) -> Self {
        Self {
            producer: ProducerIdAndEpoch::new(id.get(), 0),
            timeout,
            partitions: BTreeSet::new(),
            started_ms: -1,
            previous: None,
            state: State::Empty,
            number: TransactionNumber(0),
            version: TransactionVersion::V1,
            updated_ms: 0,
            deadline: Duration::ZERO,
        }
    }

    /// Kafka's id of the state, which indexes [`Self::STATE_NAMES`].
    pub(crate) fn state_id(&self) -> u8 {
        match self.state {
            State::Empty => 0,
            State::Ongoing => 1,
            State::Prepare(true, _) => 2,
            State::Prepare(false, _) => 3,
            State::Complete(true) => 4,
            State::Complete(false) => 5,
        }
    }

    /// Kafka's name of the state.
    pub fn state_name(&self) -> &'static str {
        Self::STATE_NAMES[usize::from(self.state_id())]
    }

    pub(crate) fn size(&self, id: &str) -> usize {
        OVERHEAD + 2 * id.len() + PARTITION_SIZE * self.partitions.len()
    }

    /// Whether the last transaction was committed, if it is decided.
    pub(crate) fn committed(&self) -> Option<bool> {
        match self.state {
            State::Prepare(committed, _) | State::Complete(committed) => Some(committed),
            State::Empty | State::Ongoing => None,
        }
    }

    /// Whether the last transaction was aborted after its timeout.
    pub(crate) fn has_timed_out(&self) -> bool {
        let lasted = u64::try_from(self.updated_ms - self.started_ms).unwrap_or(0);
        self.committed() == Some(false)
            && self.started_ms >= 0
            && Duration::from_millis(lasted + 1) >= self.timeout
    }

    /// Checks that a request is from the current producer.
    pub(crate) fn check(&self, producer: ProducerIdAndEpoch) -> Outcome {
        let was_ours = self.previous.is_some_and(|old| old.id == producer.id);
        if producer == self.producer {
            Ok(())
        } else if producer.id == self.producer.id || was_ours {
            Err(ResponseError::ProducerFenced)
        } else {
            Err(ResponseError::InvalidProducerIdMapping)
        }
    }

    /// Bumps the epoch, and returns the identity for markers, which keeps the old producer id.
    /// Above `max_epoch` the producer gets the `spare` id, if there is one.
    pub(crate) fn bump(
        &mut self,
        max_epoch: i16,
        spare: &mut Option<ProducerId>,
    ) -> ProducerIdAndEpoch {
        let epoch = self.producer.epoch.get().saturating_add(1);
        let bumped = ProducerIdAndEpoch::new(self.producer.id.get(), epoch);
        self.producer = match spare.take_if(|_| epoch > max_epoch) {
            Some(id) => ProducerIdAndEpoch::new(id.get(), 0),
            None => bumped,
        };
        bumped
    }
}
