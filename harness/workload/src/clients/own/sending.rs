//! The state of one send: which record batches are queued or in flight, and the outcomes so far.
//!
//! Invariant: once an attempt may have stored a message, no later error makes it a definite
//! failure.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use checker_history::fatal_errors::Api;
use kafka_protocol::messages::ProduceResponse;
use rdkafka::types::RDKafkaErrorCode as Code;
use tokio::time::Instant;

use super::classify::{self, Meaning, Next};
use super::error_log::ErrorLog;
use super::metadata::ClusterMetadata;
use crate::clients::{BatchOutcome, DeliveryOutcome, Responders, conclude};
use harness_kafka::kafka::{Batch, Conn, Sequence, name_of};

/// The messages of one partition that form one record batch.
pub(super) struct Chunk {
    /// Its position among the partition's chunks of this send.
    pub number: usize,
    /// Positions in the workload's batch.
    pub members: Vec<usize>,
    pub records: Bytes,
    /// It is in a request that has no response yet.
    pub in_flight: bool,
    pub possibly_stored: bool,
    pub last_error: Option<Code>,
}

/// A broker has refused a batch for its sequence number, without good reason.
pub(super) struct RefusedSequence {
    pub broker: i32,
    pub is_retry: bool,
    pub sequence: Option<Sequence>,
}

/// The state of a send: the remaining chunks, and the outcomes so far.
pub(super) struct Sending {
    /// By partition, in order.
    pub queues: BTreeMap<i32, VecDeque<Chunk>>,
    pub outcomes: Vec<Option<(DeliveryOutcome, Instant)>>,
    /// Brokers with requests in flight.
    pub busy: Vec<i32>,
    /// By partition.
    pub refusals: BTreeMap<i32, RefusedSequence>,
    pub is_transactional: bool,
    pub errors: ErrorLog,
    pub acknowledged_by: Responders,
    /// The partitions for which a broker may have got a request that did not succeed.
    pub retried: BTreeSet<i32>,
}

/// The contents of one request: one record batch per partition.
pub(super) type Layer = Vec<(i32, Bytes)>;

/// The results of pipelined requests to one broker.
pub(super) struct Completed {
    pub broker: i32,
    /// The partitions of each request.
    pub layers: Vec<Vec<i32>>,
    pub conn: Option<Conn>,
    pub responses: Vec<Result<ProduceResponse, Meaning>>,
}

/// By partition, error code and base offset.
fn offsets_by_partition(response: ProduceResponse) -> BTreeMap<i32, (i16, i64)> {
    let topics = response.responses.into_iter();
    let partitions = topics.flat_map(|topic| topic.partition_responses);
    partitions
        .map(|results| (results.index, (results.error_code, results.base_offset)))
        .collect()
}

impl Sending {
    pub fn is_done(&self) -> bool {
        self.queues.is_empty()
    }

    /// Marks up to `depth` chunks of each partition as in flight, and groups them by idle leader.
    pub fn requests(
        &mut self,
        metadata: &ClusterMetadata,
        depth: usize,
    ) -> BTreeMap<i32, Vec<Layer>> {
        let mut requests: BTreeMap<i32, Vec<Layer>> = BTreeMap::new();
        for (partition, queue) in &mut self.queues {
            let Some(leader) = metadata.leader(*partition) else {
                continue;
            };
            if self.busy.contains(&leader.id) || queue.iter().any(|chunk| chunk.in_flight) {
                continue;
            }
            let layers = requests.entry(leader.id).or_default();
            // A broker remembers a producer's last few batches only. So the window starts at the
            // oldest chunk without an outcome, even if later ones have been acknowledged.
            let end = queue.front().map_or(0, |it| it.number) + depth.max(1);
            let window = queue.iter_mut().take_while(|chunk| chunk.number < end);
            for (at, chunk) in window.enumerate() {
                chunk.in_flight = true;
                if at == layers.len() {
                    layers.push(Layer::new());
                }
                layers[at].push((*partition, chunk.records.clone()));
            }
        }
        requests
    }

    /// Unmarks chunks that could not be sent.
    pub(crate) fn not_sent(&mut self, layers: &[Layer]) {
        for (partition, _) in layers.iter().flatten() {
            for chunk in self.queues.get_mut(partition).into_iter().flatten() {
                chunk.in_flight = false;
            }
        }
    }

    /// Handles responses, and returns whether anything has to be retried.
    pub fn take(&mut self, completed: Completed, metadata: &mut ClusterMetadata) -> bool {
        self.busy.retain(|busy| *busy != completed.broker);
        metadata.give_back(completed.broker, completed.conn);
        // By partition, the number of chunks from earlier requests that await a retry.
        let mut kept: BTreeMap<i32, usize> = BTreeMap::new();
        let mut again = false;
        for (partitions, response) in completed.layers.into_iter().zip(completed.responses) {
            let results = response.map(offsets_by_partition);
            for partition in partitions {
                let at = kept.entry(partition).or_default();
                let done = match &results {
                    Err(meaning) => {
                        again = true;
                        self.retried
                            .extend(meaning.possibly_stored.then_some(partition));
                        self.failed(partition, *at, *meaning, Code::BrokerTransportFailure)
                    }
                    Ok(results) => {
                        // With acks=0 the response is empty.
                        let (code, base) = results.get(&partition).copied().unwrap_or((0, -1));
                        let done = self.on_response((completed.broker, partition), *at, code, base);
                        again |= !done;
                        done
                    }
                };
                *at += usize::from(!done);
            }
        }
        again
    }

    /// Handles a partition's response. Returns whether the chunk at `at` now has an outcome.
    fn on_response(
        &mut self,
        (broker, partition): (i32, i32),
        at: usize,
        code: i16,
        base: i64,
    ) -> bool {
        if code == 0 {
            self.acknowledged_by.note(partition, broker);
            self.stored(partition, at, base);
            return true;
        }
        self.retried.insert(partition);
        self.errors.note_from(broker, Api::Produce, &name_of(code));
        let code = classify::code_of(code);
        let mut meaning = classify::produce_error(code);
        if self.is_transactional && code == Code::ConcurrentTransactions {
            // The markers of the previous transaction are still being written.
            meaning.next = Next::Retry;
        }
        if code == Code::UnknownTopicId {
            // It stands for UNKNOWN_TOPIC_OR_PARTITION from version 13 on.
            meaning.next = Next::Retry;
        }
        // After an earlier chunk was given up, a gap in the sequence is no fault of the broker.
        if code == Code::OutOfOrderSequenceNumber && self.queues.contains_key(&partition) {
            if at > 0 {
                // Its predecessor was not stored; it will be in sequence once that is retried.
                meaning.next = Next::Retry;
            } else {
                let chunk = self.queues[&partition].front();
                let batch = chunk.and_then(|chunk| Batch::take(&mut chunk.records.clone()));
                let refusal = RefusedSequence {
                    broker,
                    is_retry: chunk.is_some_and(|chunk| chunk.last_error.is_some()),
                    sequence: batch.map(|batch| batch.sequence()),
                };
                self.refusals.insert(partition, refusal);
            }
        }
        self.failed(partition, at, meaning, code)
    }

    fn stored(&mut self, partition: i32, at: usize, base: i64) {
        let now = Instant::now();
        if let Some(chunk) = self.remove(partition, at) {
            for (member, number) in chunk.members.iter().zip(0_i64..) {
                let offset = (base >= 0).then_some(base + number);
                self.outcomes[*member] = Some((DeliveryOutcome::Acknowledged(offset), now));
            }
        }
    }

    /// Handles a failed attempt. Returns whether the chunk at `at` now has an outcome.
    fn failed(&mut self, partition: i32, at: usize, meaning: Meaning, code: Code) -> bool {
        let queue = self.queues.get_mut(&partition);
        let Some(chunk) = queue.and_then(|queue| queue.get_mut(at)) else {
            return true;
        };
        chunk.in_flight = false;
        chunk.possibly_stored |= meaning.possibly_stored;
        chunk.last_error = Some(code);
        match meaning.next {
            Next::Retry => return false,
            Next::Stored => self.stored(partition, at, -1),
            // Later chunks would leave a gap in the sequence, so they fail too.
            Next::GiveUp => {
                while let Some(chunk) = self.remove(partition, 0) {
                    self.given_up(&chunk, code);
                }
            }
        }
        true
    }

    fn remove(&mut self, partition: i32, at: usize) -> Option<Chunk> {
        let queue = self.queues.get_mut(&partition)?;
        let chunk = queue.remove(at);
        if queue.is_empty() {
            self.queues.remove(&partition);
        }
        chunk
    }

    fn given_up(&mut self, chunk: &Chunk, code: Code) {
        let delivery = match chunk.possibly_stored || chunk.in_flight {
            true => DeliveryOutcome::Unknown(code),
            false => DeliveryOutcome::NotPersisted(code),
        };
        for member in &chunk.members {
            self.outcomes[*member] = Some((delivery, Instant::now()));
        }
    }

    /// The outcome of the batch. Messages that have none yet have timed out.
    pub fn outcome(mut self) -> BatchOutcome {
        for chunk in std::mem::take(&mut self.queues).into_values().flatten() {
            self.given_up(&chunk, Code::MessageTimedOut);
        }
        let never_sent = DeliveryOutcome::NotPersisted(Code::MessageTimedOut);
        let acknowledged = |delivery: &Option<(DeliveryOutcome, Instant)>| match delivery {
            Some((DeliveryOutcome::Acknowledged(_), at)) => Some(*at),
            _ => None,
        };
        let acked_at = self.outcomes.iter().map(acknowledged).collect();
        let outcomes = self.outcomes.iter();
        let outcomes =
            outcomes.map(|delivery| delivery.map_or(never_sent, |(delivery, _)| delivery));
        BatchOutcome {
            heard: acked_at,
            acknowledged_by: self.acknowledged_by,
            retried: Some(self.retried),
            ..conclude(outcomes.collect())
        }
    }
}
