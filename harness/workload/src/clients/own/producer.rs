//! An idempotent producer. It splits a batch into record batches, keeps as many in flight per
//! partition as its options allow, and retries with the same sequence numbers.
//!
//! Invariant: once an attempt may have stored a message, no later error makes it a definite
//! failure.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kafka_protocol::indexmap::IndexMap;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    InitProducerIdRequest, ProduceRequest, ProduceResponse, ProducerId, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{
    Compression, NO_PARTITION_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, Record,
    RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use rdkafka::types::RDKafkaErrorCode as Code;
use tokio::time::{Instant, sleep, timeout_at};

use super::classify::{self, Meaning, Next};
use super::metadata::{Checkout, ClusterMetadata, METADATA_TIMEOUT};
use crate::clients::{
    Acks, BatchOutcome, ClientOptions, ClientSettings, DeliveryOutcome, Outgoing, conclude,
};
use harness_base::payload::{self, Identity};
use harness_kafka::kafka::{Conn, RequestError};

/// Largest record batch, in messages and in payload bytes.
const CHUNK_MESSAGES: usize = 100;
const CHUNK_BYTES: usize = 128 << 10;
const REQUEST_TIMEOUT: Duration = Duration::from_millis(3000);
/// The timeout of InitProducerId.
const INIT_TIMEOUT: Duration = Duration::from_millis(4000);
const BACKOFF: Duration = Duration::from_millis(100);
const PRODUCE_VERSION_MAX: i16 = 9;
const INIT_VERSION_MAX: i16 = 4;

/// One producer, used by one process of the history.
pub struct OwnProducer {
    settings: ClientSettings,
    metadata: Option<ClusterMetadata>,
    /// Producer id and epoch, once granted.
    identity: Option<(i64, i16)>,
    /// By partition, the next sequence number.
    sequences: BTreeMap<i32, i32>,
}

/// The messages of one partition that form one record batch.
struct Chunk {
    /// Its position among the partition's chunks of this send.
    number: usize,
    /// Positions in the workload's batch.
    members: Vec<usize>,
    records: Bytes,
    /// It is in a request that has no response yet.
    in_flight: bool,
    possibly_stored: bool,
    last_error: Option<Code>,
}

/// The state of a send: the remaining chunks, and the outcomes so far.
struct Sending {
    /// By partition, in order.
    queues: BTreeMap<i32, VecDeque<Chunk>>,
    outcomes: Vec<Option<(DeliveryOutcome, Instant)>>,
    /// Brokers with requests in flight.
    busy: Vec<i32>,
    /// By partition, the broker that refused a batch for its sequence number without good reason.
    refusals: BTreeMap<i32, i32>,
}

/// The contents of one request: one record batch per partition.
type Layer = Vec<(i32, Bytes)>;

/// The results of pipelined requests to one broker.
struct Completed {
    broker: i32,
    /// The partitions of each request.
    layers: Vec<Vec<i32>>,
    conn: Option<Conn>,
    responses: Vec<Result<ProduceResponse, Meaning>>,
}

impl OwnProducer {
    /// Connects on the first send.
    #[must_use]
    pub fn new(settings: &ClientSettings) -> Self {
        Self {
            settings: settings.clone(),
            metadata: None,
            identity: None,
            sequences: BTreeMap::new(),
        }
    }

    #[must_use]
    pub fn identity(&self) -> Option<(i64, i16)> {
        self.identity
    }

    /// Obtains a producer id without sending anything. Returns whether that succeeded.
    pub async fn introduce(&mut self, topic: &str) -> bool {
        let deadline = Instant::now() + self.settings.delivery_timeout;
        let mut metadata = ClusterMetadata::new(&self.settings.bootstrap, topic);
        let granted = self.granted(&mut metadata, deadline, &|| false).await;
        self.metadata = Some(metadata);
        granted
    }

    /// The next incarnation of the same producer, with the next epoch (KIP-360).
    #[must_use]
    pub fn successor(&self) -> Option<Self> {
        let (id, epoch) = self.identity?;
        Some(Self {
            identity: Some((id, epoch.checked_add(1)?)),
            ..Self::new(&self.settings)
        })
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
        let bootstrap = self.settings.bootstrap.clone();
        let metadata = self.metadata.take();
        let mut metadata = metadata.unwrap_or_else(|| ClusterMetadata::new(&bootstrap, topic));
        let granted = self.granted(&mut metadata, deadline, give_up).await;
        let mut sending = Sending {
            queues: BTreeMap::new(),
            outcomes: vec![None; batch.len()],
            busy: Vec::new(),
            refusals: BTreeMap::new(),
        };
        if granted {
            self.split_into_chunks(run, batch, &mut sending);
            let flights = FuturesUnordered::new();
            let how = (self.settings.acks, self.settings.manners.clone());
            let over = deliver(topic, how, &mut metadata, &mut sending, flights, give_up);
            // Whatever is in flight at the deadline may have been stored.
            let _ = timeout_at(deadline, over).await;
        }
        // Without idempotence there are no sequence numbers to violate.
        if self.settings.idempotence {
            self.report(&sending.refusals, &mut metadata).await;
        }
        self.metadata = Some(metadata);
        sending.outcome()
    }

    /// Reports the refusals that came from a partition's current leader. A deposed one lacks what
    /// its successor has stored, and is right to find a gap.
    async fn report(&self, refusals: &BTreeMap<i32, i32>, metadata: &mut ClusterMetadata) {
        if !refusals.is_empty() {
            metadata.refresh_from_all().await;
        }
        for (partition, broker) in refusals {
            if metadata
                .leader(*partition)
                .is_some_and(|it| it.id == *broker)
            {
                let what = format!(
                    "partition {partition}: the broker rejected a valid producer sequence number"
                );
                self.settings
                    .manners
                    .breaches
                    .note("sequence-refused", what);
            }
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
                self.identity = init_producer_id(&mut conn).await;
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
        let most = match self.settings.manners.pipeline {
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
        let (id, epoch) = self.identity.unwrap_or((NO_PRODUCER_ID, NO_PRODUCER_EPOCH));
        let created = broker::clock::unix_millis();
        let records: Vec<Record> = some
            .iter()
            .zip(0_i32..)
            .map(|(at, number)| {
                let mut payload = Vec::new();
                let message = batch[*at];
                let identity = Identity {
                    run,
                    partition,
                    value: message.value,
                };
                payload::encode(&mut payload, identity, message.bytes);
                Record {
                    transactional: false,
                    control: false,
                    delete_horizon: false,
                    partition_leader_epoch: NO_PARTITION_LEADER_EPOCH,
                    producer_id: id,
                    producer_epoch: epoch,
                    timestamp_type: TimestampType::Creation,
                    offset: i64::from(number),
                    // The encoder needs consecutive sequences even without a producer id.
                    sequence: if id < 0 { number - 1 } else { *next + number },
                    timestamp: created,
                    key: None,
                    value: Some(payload.into()),
                    headers: IndexMap::new(),
                }
            })
            .collect();
        *next += i32::try_from(some.len()).expect("chunks are small");
        let mut bytes = BytesMut::new();
        let options = RecordEncodeOptions {
            version: 2,
            compression: Compression::None,
        };
        RecordBatchEncoder::encode(&mut bytes, &records, &options).expect("plain records encode");
        bytes.freeze()
    }
}

async fn init_producer_id(conn: &mut Conn) -> Option<(i64, i16)> {
    let version = conn
        .version_of::<InitProducerIdRequest>(INIT_VERSION_MAX)
        .ok()?;
    let request = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_transaction_timeout_ms(0)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1);
    let pending = conn.request("InitProducerId", &request, version, INIT_TIMEOUT);
    let response = pending.await.ok()?;
    (response.error_code == 0).then_some((response.producer_id.0, response.producer_epoch))
}

type Flights = FuturesUnordered<BoxFuture<'static, Completed>>;

/// Sends and retries until every message has an outcome.
async fn deliver(
    topic: &str,
    (acks, options): (Acks, ClientOptions),
    metadata: &mut ClusterMetadata,
    sending: &mut Sending,
    mut flights: Flights,
    give_up: &(dyn Fn() -> bool + Send + Sync),
) {
    while !sending.is_done() && !give_up() {
        let fresh = metadata.refresh().await;
        for (broker, layers) in sending.requests(metadata, options.pipeline) {
            let Some(checkout) = metadata.take(broker) else {
                metadata.mark_stale();
                sending.not_sent(&layers);
                continue;
            };
            sending.busy.push(broker);
            flights.push(Box::pin(flight(
                topic.to_owned(),
                (acks, options.clone()),
                broker,
                checkout,
                layers,
            )));
        }
        let next = timeout_at(Instant::now() + BACKOFF, flights.next());
        match next.await {
            Ok(Some(completed)) => {
                if sending.take(completed, metadata) {
                    metadata.mark_stale();
                    sleep(BACKOFF).await;
                }
            }
            Ok(None) => {
                // There is no leader to send to.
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
    topic: String,
    (acks, options): (Acks, ClientOptions),
    broker: i32,
    checkout: Checkout,
    layers: Vec<Layer>,
) -> Completed {
    let requests: Vec<_> = layers
        .iter()
        .map(|layer| produce_request(&topic, acks, layer))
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
        Some(conn) => send_requests(conn, &requests, acks, &options).await,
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
    acks: Acks,
    options: &ClientOptions,
) -> (Option<Conn>, Vec<Result<ProduceResponse, Meaning>>) {
    let mut responses = Vec::with_capacity(requests.len());
    let Ok(version) = conn.version_of::<ProduceRequest>(PRODUCE_VERSION_MAX) else {
        responses.resize(requests.len(), Err(classify::NO_RESPONSE));
        return (None, responses);
    };
    if acks == Acks::Zero {
        for request in requests {
            let sent = conn
                .send_oneway("Produce", request, version, METADATA_TIMEOUT)
                .await;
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

fn produce_request(topic: &str, acks: Acks, chunks: &[(i32, Bytes)]) -> ProduceRequest {
    let partitions = chunks.iter().map(|(partition, records)| {
        PartitionProduceData::default()
            .with_index(*partition)
            .with_records(Some(records.clone()))
    });
    let topic = TopicProduceData::default()
        .with_name(TopicName(StrBytes::from_string(topic.to_owned())))
        .with_partition_data(partitions.collect());
    let acks = match acks {
        Acks::Zero => 0,
        Acks::One => 1,
        Acks::All => -1,
    };
    ProduceRequest::default()
        .with_acks(acks)
        .with_timeout_ms(i32::try_from(REQUEST_TIMEOUT.as_millis()).unwrap_or(i32::MAX))
        .with_topic_data(vec![topic])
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
    fn is_done(&self) -> bool {
        self.queues.is_empty()
    }

    /// Marks up to `depth` chunks of each partition as in flight, and groups them by idle leader.
    fn requests(&mut self, metadata: &ClusterMetadata, depth: usize) -> BTreeMap<i32, Vec<Layer>> {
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
    fn not_sent(&mut self, layers: &[Layer]) {
        for (partition, _) in layers.iter().flatten() {
            for chunk in self.queues.get_mut(partition).into_iter().flatten() {
                chunk.in_flight = false;
            }
        }
    }

    /// Handles responses, and returns whether anything has to be retried.
    fn take(&mut self, completed: Completed, metadata: &mut ClusterMetadata) -> bool {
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
            self.stored(partition, at, base);
            return true;
        }
        let code = classify::code_of(code);
        let mut meaning = classify::produce_error(code);
        if code == Code::OutOfOrderSequenceNumber {
            if at > 0 {
                // Its predecessor was not stored; it will be in sequence once that is retried.
                meaning.next = Next::Retry;
            } else {
                self.refusals.insert(partition, broker);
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
    fn outcome(mut self) -> BatchOutcome {
        for chunk in std::mem::take(&mut self.queues).into_values().flatten() {
            self.given_up(&chunk, Code::MessageTimedOut);
        }
        let never_sent = DeliveryOutcome::NotPersisted(Code::MessageTimedOut);
        let acknowledged = |delivery: &Option<(DeliveryOutcome, Instant)>| match delivery {
            Some((DeliveryOutcome::Acknowledged(_), at)) => Some(*at),
            _ => None,
        };
        let heard = self.outcomes.iter().map(acknowledged).collect();
        let outcomes = self.outcomes.iter();
        let outcomes =
            outcomes.map(|delivery| delivery.map_or(never_sent, |(delivery, _)| delivery));
        BatchOutcome {
            heard,
            ..conclude(outcomes.collect())
        }
    }
}
