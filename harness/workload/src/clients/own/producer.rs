//! An idempotent producer. It splits a batch into record batches, keeps as many in flight per
//! partition as its options allow, and retries with the same sequence numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use checker_history::fatal_errors::Api;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    InitProducerIdRequest, ProduceRequest, ProduceResponse, ProducerId, TopicName, TransactionalId,
};
use kafka_protocol::protocol::StrBytes;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout_at};
use uuid::Uuid;

use super::classify::{self, Meaning};
use super::error_log::ErrorLog;
use super::fetching::WITH_TOPIC_IDS;
use super::metadata::{Checkout, ClusterMetadata, METADATA_TIMEOUT};
use super::sending::{Chunk, Completed, Layer, RefusedSequence, Sending};
use crate::clients::{Acks, BatchOutcome, ClientOptions, ClientSettings, Outgoing, Responders};
use harness_base::limits::Limits;
use harness_base::seed::mix;
use harness_kafka::kafka::{
    Arguments, Batch, Codec, Conn, RequestError, Sequence, TransactionVersion, name_of,
};

/// Largest record batch, in messages and in payload bytes.
const CHUNK_MESSAGES: usize = 100;
const CHUNK_BYTES: usize = 128 << 10;
const REQUEST_TIMEOUT: Duration = Duration::from_millis(3000);
/// With these a leader gives up before its followers have a batch, and the producer retries it.
const SHORT_TIMEOUTS: [Duration; 3] = [
    Duration::from_millis(1),
    Duration::from_millis(30),
    Duration::from_millis(300),
];
/// The timeout of InitProducerId.
const INIT_TIMEOUT: Duration = Duration::from_millis(4000);
const BACKOFF: Duration = Duration::from_millis(100);
const PRODUCE_VERSION_MAX: i16 = 9;
const INIT_VERSION_MAX: i16 = 4;

/// One producer, used by one process of the history.
pub struct OwnProducer {
    settings: ClientSettings,
    arguments: Arguments,
    metadata: Option<ClusterMetadata>,
    /// Producer id and epoch, once granted.
    identity: Option<(i64, i16)>,
    /// By partition, the next sequence number.
    sequences: BTreeMap<i32, i32>,
    transactional: Option<(TransactionalId, TransactionVersion)>,
}

/// What all Produce requests of one send have in common.
#[derive(Clone)]
struct Requests {
    topic: String,
    oldest_version: i16,
    acks: Acks,
    arguments: Arguments,
    options: ClientOptions,
    transactional: Option<(TransactionalId, TransactionVersion)>,
}

impl OwnProducer {
    /// Connects on the first send.
    pub fn new(settings: &ClientSettings) -> Self {
        Self {
            settings: settings.clone(),
            // Without sequence numbers, a retry would be a duplicate that no fault explains.
            arguments: match settings.idempotence {
                true => settings.arguments(),
                false => Arguments::default(),
            },
            metadata: None,
            identity: None,
            sequences: BTreeMap::new(),
            transactional: None,
        }
    }

    /// A producer whose batches are transactional. Its coordinator grants its identity.
    pub(super) fn transactional(
        settings: &ClientSettings,
        (id, version): (&str, TransactionVersion),
    ) -> Self {
        Self {
            transactional: Some((TransactionalId(id.to_owned().into()), version)),
            ..Self::new(settings)
        }
    }

    /// Continues with this producer id and epoch. New ones start at sequence number 0.
    pub(super) fn adopt(&mut self, identity: (i64, i16)) {
        if self.identity.replace(identity) != Some(identity) {
            self.sequences.clear();
        }
    }

    pub fn identity(&self) -> Option<(i64, i16)> {
        self.identity
    }

    /// Obtains a producer id without sending anything. Returns whether that succeeded.
    pub(crate) async fn introduce(&mut self, topic: &str) -> bool {
        let deadline = Instant::now() + self.settings.delivery_timeout;
        let mut metadata = ClusterMetadata::new(&self.settings, topic);
        let granted = self.granted(&mut metadata, deadline, &|| false).await;
        self.metadata = Some(metadata);
        granted
    }

    /// The next incarnation of the same producer, with the next epoch (KIP-360).
    pub fn successor(&self) -> Option<Self> {
        let (id, epoch) = self.identity?;
        Some(Self {
            identity: Some((id, epoch.checked_add(1)?)),
            ..Self::new(&self.settings)
        })
    }

    /// Sends its last batch again with the same sequence numbers, as if the response had been lost.
    /// The batch has one message for each partition.
    pub(crate) async fn retry(
        &mut self,
        topic: &str,
        run: u64,
        batch: &[Outgoing],
        give_up: &(dyn Fn() -> bool + Send + Sync),
    ) -> BatchOutcome {
        for message in batch {
            *self.sequences.entry(message.partition).or_default() -= 1;
        }
        self.send_batch(topic, run, batch, give_up).await
    }

    /// See [`crate::clients::BatchProducer::send_batch`].
    pub async fn send_batch(
        &mut self,
        topic: &str,
        run: u64,
        batch: &[Outgoing],
        give_up: &(dyn Fn() -> bool + Send + Sync),
    ) -> BatchOutcome {
        let deadline = Instant::now() + self.settings.delivery_timeout;
        let metadata = self.metadata.take();
        let mut metadata = metadata.unwrap_or_else(|| ClusterMetadata::new(&self.settings, topic));
        let granted = self.granted(&mut metadata, deadline, give_up).await;
        let mut sending = Sending {
            queues: BTreeMap::new(),
            outcomes: vec![None; batch.len()],
            busy: Vec::new(),
            refusals: BTreeMap::new(),
            is_transactional: self.transactional.is_some(),
            errors: self.error_log(),
            acknowledged_by: Responders::default(),
            retried: BTreeSet::new(),
        };
        if granted {
            self.split_into_chunks(run, batch, &mut sending);
            let how = Requests {
                topic: topic.to_owned(),
                oldest_version: self.settings.oldest_versions().0,
                acks: self.settings.acks,
                arguments: self.arguments.clone(),
                options: self.settings.options.clone(),
                transactional: self.transactional.clone(),
            };
            let has_failed = AtomicBool::new(false);
            let delivery = deliver(&how, &mut metadata, &mut sending, &has_failed, give_up);
            // Whatever is in flight after this may have been stored.
            await_delivery(pin!(delivery), deadline, &has_failed, &how.options.limits).await;
        }
        // Without idempotence there are no sequence numbers to violate.
        if self.settings.idempotence {
            self.report(&sending.refusals, &mut metadata).await;
        }
        self.metadata = Some(metadata);
        sending.outcome()
    }

    fn error_log(&self) -> ErrorLog {
        let id = self.transactional.as_ref().map(|(id, _)| id.0.as_str());
        ErrorLog::of(&self.settings)
            .with("transactional-id", json!(id))
            .with("producer", json!(self.identity))
    }

    /// Reports the refusals that came from a partition's current leader. A deposed one lacks what
    /// its successor has stored, and is right to find a gap.
    async fn report(
        &self,
        refusals: &BTreeMap<i32, RefusedSequence>,
        metadata: &mut ClusterMetadata,
    ) {
        if !refusals.is_empty() {
            metadata.refresh_from_all().await;
        }
        for (partition, refusal) in refusals {
            let leader = metadata.leader(*partition);
            if leader.is_none_or(|leader| leader.id != refusal.broker) {
                continue;
            }
            let when = if refusal.is_retry { " in a retry" } else { "" };
            let mut what = format!(
                "partition {partition}: the broker rejected a valid producer sequence number{when}"
            );
            let mut fields = json!({
                "partition": partition,
                "key": format!("{}-{partition}", metadata.topic()),
                "retry": refusal.is_retry,
                "broker": refusal.broker,
            });
            if let Some(Sequence {
                producer,
                epoch,
                first,
            }) = refusal.sequence
            {
                what += &format!(
                    " (broker {}, producer id {producer}, epoch {epoch}, sequence number {first})",
                    refusal.broker
                );
                fields["producer"] = json!([producer, epoch]);
                fields["sequence"] = json!(first);
            }
            let violations = &self.settings.options.breaches;
            violations.note_with("sequence-refused", what, fields);
        }
    }

    /// Obtains a producer id, if one is needed.
    async fn granted(
        &mut self,
        metadata: &mut ClusterMetadata,
        deadline: Instant,
        give_up: &(dyn Fn() -> bool + Send + Sync),
    ) -> bool {
        while self.settings.idempotence && self.identity.is_none() {
            if Instant::now() >= deadline || give_up() {
                return false;
            }
            if metadata.refresh().await
                && let Some((id, checkout)) = metadata.take_any()
                && let Some(mut conn) = checkout.conn().await
            {
                let errors = self.error_log().with("broker", json!(id));
                self.identity = init_producer_id(&mut conn, &errors).await;
                metadata.give_back(id, Some(conn));
            }
            if self.identity.is_none() {
                metadata.mark_stale();
                sleep(BACKOFF).await;
            }
        }
        true
    }

    fn split_into_chunks(&mut self, run: u64, batch: &[Outgoing], sending: &mut Sending) {
        let mut by_partition: BTreeMap<i32, Vec<usize>> = BTreeMap::new();
        for (at, message) in batch.iter().enumerate() {
            by_partition.entry(message.partition).or_default().push(at);
        }
        // Even a small batch fills the pipeline.
        let most = match self.settings.options.pipeline {
            0 | 1 => CHUNK_MESSAGES,
            depth => CHUNK_MESSAGES.min(batch.len().div_ceil(depth * by_partition.len().max(1))),
        };
        for (partition, members) in by_partition {
            let mut rest = &members[..];
            while !rest.is_empty() {
                let mut bytes = 0;
                let fits = |at: &&usize| {
                    bytes += batch[**at].bytes;
                    bytes <= CHUNK_BYTES
                };
                let count = rest.iter().take(most).take_while(fits).count();
                let (some, later) = rest.split_at(count.max(1));
                let records = self.encode(run, partition, batch, some);
                let queue = sending.queues.entry(partition).or_default();
                let chunk = Chunk {
                    number: queue.len(),
                    members: some.to_vec(),
                    records,
                    in_flight: false,
                    possibly_stored: false,
                    last_error: None,
                };
                queue.push_back(chunk);
                rest = later;
            }
        }
    }

    /// One record batch, with the next sequence numbers of its partition.
    fn encode(&mut self, run: u64, partition: i32, batch: &[Outgoing], some: &[usize]) -> Bytes {
        let next = self.sequences.entry(partition).or_default();
        let first = *next;
        *next += i32::try_from(some.len()).expect("chunks are small");
        let sequence = self
            .identity
            .map_or(Sequence::NONE, |(producer, epoch)| Sequence {
                producer,
                epoch,
                first,
            });
        let messages = Vec::from_iter(some.iter().map(|at| batch[*at]));
        let sequence = (sequence, self.transactional.is_some());
        encode(&self.settings, run, &messages, sequence)
    }
}

/// One record batch of these messages, in the run's format.
pub(crate) fn encode(
    settings: &ClientSettings,
    run: u64,
    messages: &[Outgoing],
    sequence: (Sequence, bool),
) -> Bytes {
    let now = broker_runtime::clock::unix_millis();
    let format = settings.record_format();
    let record = |message: &Outgoing| format.record(message.identity(run), message.bytes, now);
    let turn = messages
        .first()
        .map_or(0, |it| mix(it.value.unsigned_abs()));
    let codec = Codec::NAMED
        .iter()
        .find(|it| it.0 == settings.codec(turn as usize));
    let records = Vec::from_iter(messages.iter().map(record));
    let codec = codec.map_or(Codec::None, |it| it.1);
    Batch::encode(&records, sequence, codec, now)
}

async fn init_producer_id(conn: &mut Conn, errors: &ErrorLog) -> Option<(i64, i16)> {
    let version = conn
        .version_within::<InitProducerIdRequest>(0..=5, INIT_VERSION_MAX)
        .ok()?;
    let request = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_transaction_timeout_ms(0)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1);
    let pending = conn.request(&request, version, INIT_TIMEOUT);
    let response = pending.await.ok()?;
    if response.error_code != 0 {
        errors.note(Api::InitProducerId.name(), &name_of(response.error_code));
        return None;
    }
    errors.note_producer(response.producer_id.0, response.producer_epoch);
    Some((response.producer_id.0, response.producer_epoch))
}

type Flights = FuturesUnordered<BoxFuture<'static, Completed>>;

/// Waits until the deadline. While there are no faults, the first attempt may take longer: each of
/// its requests has the response limit, and the next send would be no faster.
async fn await_delivery(
    mut delivery: impl Future<Output = ()> + Unpin,
    mut deadline: Instant,
    has_failed: &AtomicBool,
    limits: &Limits,
) {
    while timeout_at(deadline, &mut delivery).await.is_err() {
        let has_response_limit = limits.current_timeout(Duration::ZERO) >= limits.response().time();
        if !has_response_limit || has_failed.load(Ordering::Relaxed) {
            return;
        }
        deadline = Instant::now() + BACKOFF;
    }
}

/// Sends and retries until every message has an outcome. Sets `has_failed` before a retry.
async fn deliver(
    how: &Requests,
    metadata: &mut ClusterMetadata,
    sending: &mut Sending,
    has_failed: &AtomicBool,
    give_up: &(dyn Fn() -> bool + Send + Sync),
) {
    let mut flights = Flights::new();
    while !sending.is_done() && !give_up() {
        let fresh = metadata.refresh().await;
        for (broker, layers) in sending.requests(metadata, how.options.pipeline) {
            let Some(checkout) = metadata.take(broker) else {
                metadata.mark_stale();
                sending.not_sent(&layers);
                continue;
            };
            sending.busy.push(broker);
            let request = (how.clone(), metadata.topic_id);
            flights.push(Box::pin(flight(request, broker, checkout, layers)));
        }
        let next = timeout_at(Instant::now() + BACKOFF, flights.next());
        match next.await {
            Ok(Some(completed)) => {
                if sending.take(completed, metadata) {
                    has_failed.store(true, Ordering::Relaxed);
                    metadata.mark_stale();
                    sleep(BACKOFF).await;
                }
            }
            Ok(None) => {
                // There is no leader to send to.
                has_failed.store(true, Ordering::Relaxed);
                metadata.mark_stale();
                sleep(BACKOFF).await;
            }
            Err(_) if !fresh => metadata.mark_stale(),
            Err(_) => {}
        }
    }
}

/// Pipelines requests to one broker, and collects the responses.
async fn flight(
    (how, topic_id): (Requests, Option<Uuid>),
    broker: i32,
    checkout: Checkout,
    layers: Vec<Layer>,
) -> Completed {
    let requests: Vec<_> = layers
        .iter()
        .map(|layer| produce_request(&how, topic_id, layer))
        .collect();
    let of_layer = |layer: &Layer| layer.iter().map(|(partition, _)| *partition).collect();
    let partitions = layers.iter().map(of_layer).collect();
    let (conn, responses) = match checkout.conn().await {
        // Nothing was sent, so this attempt stored nothing.
        None => {
            let unsent = Meaning {
                possibly_stored: false,
                ..classify::NO_RESPONSE
            };
            (None, vec![Err(unsent); requests.len()])
        }
        Some(conn) => send_requests(conn, &requests, &how, topic_id.is_some()).await,
    };
    Completed {
        broker,
        layers: partitions,
        conn,
        responses,
    }
}

/// Returns a result for each request. After the first missing response, all are missing.
async fn send_requests(
    mut conn: Conn,
    requests: &[ProduceRequest],
    how: &Requests,
    has_topic_id: bool,
) -> (Option<Conn>, Vec<Result<ProduceResponse, Meaning>>) {
    let (options, transactional) = (&how.options, how.transactional.as_ref());
    let newest = WITH_TOPIC_IDS - i16::from(!has_topic_id);
    let usual = transactional.map_or(PRODUCE_VERSION_MAX, |(_, it)| it.produce_version());
    let possible = match transactional {
        None => how.oldest_version..=newest,
        Some((_, TransactionVersion::V1)) => how.oldest_version..=usual,
        Some(_) => usual..=newest,
    };
    let mut responses = Vec::with_capacity(requests.len());
    let Ok(version) = conn.version_within::<ProduceRequest>(possible, usual) else {
        responses.resize(requests.len(), Err(classify::NO_RESPONSE));
        return (None, responses);
    };
    if how.acks == Acks::Zero {
        for request in requests {
            let sent = conn.send_oneway(request, version, METADATA_TIMEOUT).await;
            let response = sent.map(|()| ProduceResponse::default());
            responses.push(response.map_err(|_| classify::NO_RESPONSE));
        }
        return (Some(conn), responses);
    }
    let within = options.answer_within;
    let results = conn.request_all("Produce", requests, version, within).await;
    for response in results {
        if let Err(error @ RequestError::Protocol { .. }) = &response {
            options.breaches.note("answers-mixed-up", error.to_string());
        }
        responses.push(response.map_err(|_| classify::NO_RESPONSE));
    }
    responses.resize(requests.len(), Err(classify::NO_RESPONSE));
    (Some(conn), responses)
}

fn produce_request(
    how: &Requests,
    topic_id: Option<Uuid>,
    chunks: &[(i32, Bytes)],
) -> ProduceRequest {
    let partitions = chunks.iter().map(|(partition, records)| {
        PartitionProduceData::default()
            .with_index(*partition)
            .with_records(Some(records.clone()))
    });
    let topic = TopicProduceData::default()
        .with_name(TopicName(StrBytes::from_string(how.topic.clone())))
        .with_topic_id(topic_id.unwrap_or_default())
        .with_partition_data(partitions.collect());
    let acks = match how.acks {
        Acks::Zero => 0,
        Acks::One => 1,
        Acks::All => -1,
    };
    let limits = &how.options.limits;
    let usual = limits
        .current_timeout(REQUEST_TIMEOUT)
        .max(limits.least_client_timeout());
    let timeout = how.arguments.choose(usual, 10, &SHORT_TIMEOUTS);
    ProduceRequest::default()
        .with_transactional_id(how.transactional.as_ref().map(|(id, _)| id.clone()))
        .with_acks(acks)
        .with_timeout_ms(i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX))
        .with_topic_data(vec![topic])
}

#[cfg(test)]
mod tests {
    use harness_base::limits::Given;

    use super::*;

    /// The seconds that a send lasts if it needs ten, and has a delivery timeout of one.
    async fn seconds_of_send(has_failed: bool, limits: &Limits) -> u64 {
        let began = Instant::now();
        let delivery = pin!(sleep(Duration::from_secs(10)));
        let deadline = began + Duration::from_secs(1);
        await_delivery(delivery, deadline, &AtomicBool::new(has_failed), limits).await;
        began.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_first_attempt_without_faults_outlasts_the_delivery_timeout() {
        let limits = Limits::new(Given::default());
        assert_eq!(seconds_of_send(false, &limits).await, 10);
        assert_eq!(seconds_of_send(true, &limits).await, 1);
        limits.begin_faults();
        assert_eq!(seconds_of_send(false, &limits).await, 1);
    }
}
