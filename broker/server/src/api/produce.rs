//! Produce (key 0): versions 3 to 12.
//!
//! Version notes: 0 to 2 carry message formats that are not stored; they are advertised (see
//! `wire::versions`) but rejected. 5 adds the log start offset to the response, 8 an error message,
//! 10 the current leader with NOT_LEADER_OR_FOLLOWER (KIP-951), 11 TRANSACTION_ABORTABLE. With 12 a
//! transactional batch adds its partition to the transaction (KIP-890). 13 (topic ids) is not
//! served.
//!
//! The first phase validates each batch (CRC, records) and hands it to its partition's actor, in
//! request order. The actor checks the epoch, ISR and sequences. The second phase waits as `acks`
//! requires. acks=0 has no response, so a failure is signalled by closing the connection.

use std::sync::Arc;
use std::time::Duration;

use crate::coordinator::transactions::TransactionRouter;
use crate::coordinator::transactions::peer_requests::Verification;
use crate::replica::partition::{Partition, ProduceFailure, ProduceOutcome};
use crate::replica::routing::{Found, Routing};
use broker_base::records::admission::Inadmissible;
use broker_base::records::batch::ProducedBatch;
use broker_base::records::codec::Codec;
use broker_base::records::parse::UNPACKED_MAX;
use broker_base::types::{Acks, TopicPartition};
use broker_rules::txn::coordinator::ID_MAX;
use broker_runtime::clock;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::produce_request::{ProduceRequest, TopicProduceData};
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    ProduceResponse, TopicProduceResponse,
};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::api::transaction::for_abortable_since;
use crate::api::{Context, Pending, Reply, encode, proposal, ready};

/// The first version that may carry zstd (KIP-110).
const ZSTD_SINCE: i16 = 7;
/// Timeout for the local append with acks=0 and acks=1.
const LOCAL_APPEND_TIMEOUT: Duration = Duration::from_secs(60);
/// Upper limit on a request's timeout.
const MAX_TIMEOUT: Duration = Duration::from_secs(300);

/// One partition of an in-flight request.
struct Part {
    index: i32,
    state: State,
    /// Whether the topic uses `LogAppendTime`.
    append_time: bool,
    /// Why the topic's validation rejected the records.
    rejection: Option<Inadmissible>,
}

impl Part {
    fn refused(index: i32, failure: ProduceFailure) -> Self {
        Self {
            index,
            state: State::Ended(Err(failure)),
            append_time: false,
            rejection: None,
        }
    }
}

enum State {
    Waiting(TopicPartition, oneshot::Receiver<ProduceOutcome>),
    Ended(ProduceOutcome),
}

struct Topic {
    name: kafka_protocol::messages::TopicName,
    parts: Vec<Part>,
}

/// Handles Produce.
pub fn handle(ctx: &Arc<Context>, version: i16, request: ProduceRequest) -> Pending {
    let acks = match request.acks {
        0 => Acks::Zero,
        1 => Acks::One,
        -1 => Acks::All,
        other => return refuse_all(version, &request, other),
    };
    let deadline = Instant::now() + timeout(acks, request.timeout_ms);
    let mut intake = Intake {
        routing: ctx.replicas.routing(),
        transactions: &ctx.transactions,
        transactional_id: request.transactional_id.as_ref().map(|id| id.as_str()),
        version,
        acks,
        now: clock::unix_millis(),
        room: UNPACKED_MAX,
    };
    let hand_over = |topic: TopicProduceData| {
        let parts = topic.partition_data.into_iter().map(|data| {
            let started = intake.start(&topic.name, data.index, data.records.unwrap_or_default());
            started.unwrap_or_else(|failure| Part::refused(data.index, failure))
        });
        let parts = parts.collect();
        // Copy the name: a slice of the request would keep all of it in memory.
        let name = StrBytes::from_string(topic.name.to_string()).into();
        Topic { name, parts }
    };
    let topics: Vec<_> = request.topic_data.into_iter().map(hand_over).collect();
    let ctx = Arc::clone(ctx);
    Box::pin(async move {
        let topics = wait(topics, deadline).await;
        if acks == Acks::Zero {
            return without_response(&topics);
        }
        respond(&ctx, version, &topics)
    })
}

/// The request's timeout covers replication, so it applies only to acks=all, and is capped.
fn timeout(acks: Acks, timeout_ms: i32) -> Duration {
    match acks {
        Acks::Zero | Acks::One => LOCAL_APPEND_TIMEOUT,
        Acks::All => {
            let requested = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
            requested.min(MAX_TIMEOUT)
        }
    }
}

/// State shared by the batches of one request.
struct Intake<'a> {
    routing: Arc<Routing>,
    transactions: &'a Arc<TransactionRouter>,
    transactional_id: Option<&'a str>,
    version: i16,
    acks: Acks,
    /// Wall-clock time, in Unix milliseconds.
    now: i64,
    /// Bytes that may still be decompressed.
    room: usize,
}

impl Intake<'_> {
    /// Hands one batch to its partition.
    fn start(&mut self, topic: &str, index: i32, records: Bytes) -> Result<Part, ProduceFailure> {
        let failure = |error: ResponseError, what: &str| ProduceFailure {
            error,
            message: format!("{topic}-{index}: {what}"),
        };
        proposal::not_internal(topic).map_err(|(error, what)| failure(error, &what))?;
        let partition = match self.routing.by_name(topic, index) {
            Found::Here(partition) => partition,
            Found::Elsewhere => {
                let what = "this broker holds no replica of the partition";
                return Err(failure(ResponseError::NotLeaderOrFollower, what));
            }
            Found::Unknown => {
                let what = "there is no such topic or partition";
                return Err(failure(ResponseError::UnknownTopicOrPartition, what));
            }
        };
        // The size is checked below, with the topic's other limits.
        let batch = ProducedBatch::validate(records, usize::MAX).map_err(|error| {
            let code = error.code().err().unwrap_or(ResponseError::InvalidRecord);
            failure(code, &error.to_string())
        })?;
        let id = self
            .transactional_id
            .filter(|id| (1..=ID_MAX).contains(&id.len()));
        if batch.header().is_transactional() && id.is_none() {
            let what = "a transactional batch needs a valid transactional id in its request";
            return Err(failure(ResponseError::InvalidTxnState, what));
        }
        if batch.header().compression() == Codec::Zstd as i16 && self.version < ZSTD_SINCE {
            let what = format!("zstd needs version {ZSTD_SINCE} of Produce");
            return Err(failure(ResponseError::UnsupportedCompressionType, &what));
        }
        let admission = self
            .routing
            .topic(topic)
            .expect("it has a partition")
            .admission;
        let (waiting, rejection) = match admission.admit(&batch, self.now, &mut self.room) {
            Ok(batch) => (self.append(partition, batch), None),
            Err(refusal) => {
                let failure = failure(refusal.error, &refusal.reason);
                let acks = if batch.header().is_transactional() {
                    Acks::All
                } else {
                    self.acks
                };
                (
                    partition.refuse(*batch.header(), failure, acks),
                    Some(refusal),
                )
            }
        };
        Ok(Part {
            index,
            state: State::Waiting(partition.tp(), waiting),
            append_time: admission.append_time,
            rejection,
        })
    }

    fn append(
        &self,
        partition: &Partition,
        batch: ProducedBatch,
    ) -> oneshot::Receiver<ProduceOutcome> {
        let header = batch.header();
        let Some(id) = self.transactional_id.filter(|_| header.is_transactional()) else {
            return partition.append(batch, self.acks);
        };
        let verification =
            Verification::new(id, header.producer(), partition.tp(), self.version >= 12);
        let transactions = self.transactions.clone();
        partition.append_transactional(
            batch,
            async move { transactions.verify(verification).await },
        )
    }
}

/// Waits for every partition, at most until `deadline`.
async fn wait(mut topics: Vec<Topic>, deadline: Instant) -> Vec<Topic> {
    for topic in &mut topics {
        for part in &mut topic.parts {
            let State::Waiting(tp, waiting) = &mut part.state else {
                continue;
            };
            let outcome = match tokio::time::timeout_at(deadline, waiting).await {
                Ok(Ok(outcome)) => outcome.map_err(|failure| by_name(failure, *tp, &topic.name)),
                Ok(Err(_)) => Err(ended(&topic.name, part.index)),
                Err(_) => Err(timed_out(&topic.name, part.index)),
            };
            part.state = State::Ended(outcome);
        }
    }
    topics
}

/// A partition knows its topic only by id, which means nothing to a producer.
fn by_name(failure: ProduceFailure, tp: TopicPartition, topic: &str) -> ProduceFailure {
    let named = format!("{topic}-{}", tp.partition);
    let message = failure.message.replace(&tp.to_string(), &named);
    ProduceFailure { message, ..failure }
}

fn ended(topic: &str, index: i32) -> ProduceFailure {
    ProduceFailure {
        error: ResponseError::NotLeaderOrFollower,
        message: format!("{topic}-{index}: this broker gave the partition up"),
    }
}

fn timed_out(topic: &str, index: i32) -> ProduceFailure {
    ProduceFailure {
        error: ResponseError::RequestTimedOut,
        message: format!("{topic}-{index}: not committed within the timeout; it may be later"),
    }
}

fn failures(topics: &[Topic]) -> impl Iterator<Item = &ProduceFailure> {
    let parts = topics.iter().flat_map(|topic| &topic.parts);
    parts.filter_map(|part| match &part.state {
        State::Ended(Err(failure)) => Some(failure),
        _ => None,
    })
}

fn without_response(topics: &[Topic]) -> Reply {
    match failures(topics).next() {
        None => Reply::NoAnswer,
        Some(failure) => Reply::Close(format!("acks=0 and {failure}")),
    }
}

fn respond(ctx: &Context, version: i16, topics: &[Topic]) -> Reply {
    let wrong_leader = failures(topics).any(|f| f.error == ResponseError::NotLeaderOrFollower);
    let image = (wrong_leader && version >= 10).then(|| ctx.meta.image());
    let mut endpoints = Vec::new();
    let responses = topics.iter().map(|topic| {
        let parts = topic.parts.iter().map(|part| {
            let mut response = partition_response(version, part);
            let leader = image.as_ref().and_then(|image| {
                let known = image.topic_by_name(&topic.name)?;
                let partition = known.partitions.get(usize::try_from(part.index).ok()?)?;
                Some((partition.leader?, partition.leader_epoch))
            });
            if response.error_code == ResponseError::NotLeaderOrFollower.code()
                && let Some((leader, epoch)) = leader
            {
                response.current_leader = LeaderIdAndEpoch::default()
                    .with_leader_id(leader.get().into())
                    .with_leader_epoch(epoch.get());
                endpoints.push(leader);
            }
            response
        });
        TopicProduceResponse::default()
            .with_name(topic.name.clone())
            .with_partition_responses(parts.collect())
    });
    let mut response = ProduceResponse::default().with_responses(responses.collect());
    endpoints.sort_unstable();
    endpoints.dedup();
    if let Some(image) = image {
        let brokers = endpoints.iter().filter_map(|id| image.brokers.get(id));
        let nodes = brokers.map(|broker| {
            NodeEndpoint::default()
                .with_node_id(broker.id.get().into())
                .with_host(StrBytes::from_string(broker.client.host.clone()))
                .with_port(i32::from(broker.client.port))
        });
        response.node_endpoints = nodes.collect();
    }
    encode(&response, version)
}

fn partition_response(version: i16, part: &Part) -> PartitionProduceResponse {
    let response = PartitionProduceResponse::default()
        .with_index(part.index)
        .with_log_append_time_ms(-1)
        .with_base_offset(-1);
    match &part.state {
        State::Ended(Ok(produced)) => {
            let mut response = response.with_base_offset(produced.base_offset.get());
            if part.append_time {
                response.log_append_time_ms = produced.max_timestamp;
            }
            if version >= 5 {
                response.with_log_start_offset(produced.log_start.get())
            } else {
                response
            }
        }
        State::Ended(Err(failure)) => {
            let error = for_abortable_since(11, version, failure.error);
            let response = response.with_error_code(error.code());
            if version >= 8 {
                let message = StrBytes::from_string(failure.message.clone());
                let rejection = part
                    .rejection
                    .iter()
                    .filter(|rejection| rejection.error == failure.error);
                let culprits = rejection
                    .flat_map(|rejection| &rejection.culprits)
                    .map(|place| BatchIndexAndErrorMessage::default().with_batch_index(*place));
                response
                    .with_error_message(Some(message))
                    .with_record_errors(culprits.collect())
            } else {
                response
            }
        }
        State::Waiting(..) => response.with_error_code(ResponseError::UnknownServerError.code()),
    }
}

/// Responds with INVALID_REQUIRED_ACKS for every partition.
fn refuse_all(version: i16, request: &ProduceRequest, acks: i16) -> Pending {
    let refused = request.topic_data.iter().map(|topic| {
        let parts = topic.partition_data.iter().map(|data| {
            Part::refused(
                data.index,
                ProduceFailure {
                    error: ResponseError::InvalidRequiredAcks,
                    message: format!("acks must be 0, 1 or -1 (all), not {acks}"),
                },
            )
        });
        TopicProduceResponse::default()
            .with_name(topic.name.clone())
            .with_partition_responses(
                parts
                    .map(|part| partition_response(version, &part))
                    .collect(),
            )
    });
    let response = ProduceResponse::default().with_responses(refused.collect());
    ready(encode(&response, version))
}
