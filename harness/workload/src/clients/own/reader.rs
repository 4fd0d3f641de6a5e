//! Consumes partitions from given offsets at read_committed, with one fetch in flight per leader
//! for all its partitions. It resets offsets only if its options say so, and reports fatal errors
//! as librdkafka does.
//!
//! A consumer that seeks by time now and then withholds the last record batch of a response, and
//! looks up the offset of that batch's timestamp, like consumers that checkpoint timestamps instead
//! of offsets. It skips records that it has already delivered, and misses records if the broker
//! returns too high an offset. That offset is right if the batch has been removed meanwhile, so the
//! consumer first fetches once more, and goes there only if the same broker still has the batch.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use checker_history::fatal_errors::Api;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kafka_protocol::messages::FetchResponse;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::PartitionData;
use rdkafka::types::RDKafkaErrorCode as Code;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::error_log::ErrorLog;
use super::fetching::{self, Session};
use super::metadata::{ClusterMetadata, Leader};
use super::{aborted, classify};
use crate::clients::{ClientOptions, ClientSettings, OffsetReset, ReadProblem, Received};
use harness_base::history::Polled;
use harness_base::record::Format;
use harness_kafka::kafka::{Arguments, Conn, OffsetSpec, RequestError, name_of, offset_at};

/// The timeout of a fetch, on top of its maximum wait.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(1800);
/// The same without faults to recover from: librdkafka's `socket.timeout.ms`.
const FINAL_READ_TIMEOUT: Duration = Duration::from_secs(60);
/// A consumer that seeks by time does so on every nth response that has several batches.
const SEEK_EVERY: u32 = 4;
/// After so many, the brokers are taken to be slower than a poll, and not to be unreachable.
const INTERRUPTED_LOOKUPS_MAX: u32 = 12;
const BACKOFF: Duration = Duration::from_millis(50);
const PARTITION_BYTES: i32 = 1 << 20;

/// A broker has found an offset beyond the withheld record, for that record's timestamp.
#[derive(Clone, Copy)]
struct Overshoot {
    broker: i32,
    offset: i64,
}

/// The fetch state of one partition.
struct Position {
    /// The next offset to be delivered.
    next: i64,
    /// The next fetch offset, which is below `next` only after a seek by time.
    at: i64,
    /// An offset to look up before the next fetch.
    lookup: Option<OffsetSpec>,
    /// The offset of the record whose timestamp was last looked up.
    withheld: i64,
    overshoot: Option<Overshoot>,
    /// The leader to which the last fetch went.
    fetched_from: Option<Leader>,
    /// Responses with several batches so far.
    deliveries: u32,
    /// Leader epoch of the last record, or -1.
    epoch: i32,
    /// The end offset that was last reported to the caller.
    reported_end: Option<i64>,
    /// It is in a fetch that has no response yet.
    in_flight: bool,
    ended: bool,
    /// When the last successful response arrived, and the last retriable error since then.
    last_success: (Instant, Option<Code>),
}

impl Position {
    /// Whether a reset is due because an earlier leader called the offset out of range. Each
    /// replica applies retention by itself, so this leader may still have the offset.
    fn was_refused_by_other_than(&self, leader: Leader) -> bool {
        let resets = matches!(self.lookup, Some(OffsetSpec::Earliest | OffsetSpec::Latest));
        resets && self.fetched_from.is_some_and(|earlier| earlier != leader)
    }
}

struct Completed {
    broker: i32,
    partitions: Vec<i32>,
    conn: Option<Conn>,
    session: Option<Session>,
    response: Result<FetchResponse, RequestError>,
}

pub struct OwnReader {
    metadata: ClusterMetadata,
    topic: String,
    run: u64,
    options: ClientOptions,
    positions: BTreeMap<i32, Position>,
    flights: FuturesUnordered<BoxFuture<'static, Completed>>,
    /// Brokers with a fetch in flight.
    busy: BTreeSet<i32>,
    /// The end of the backoff after an error.
    not_before: Instant,
    /// How often in a row the end of a poll has cut off a lookup of metadata or offsets.
    interrupted_lookups: u32,
    /// A lookup has moved a position forward since the last poll returned.
    has_reset: bool,
    fetch_timeout: Duration,
    format: Format,
    oldest_version: i16,
    /// By broker, if it uses fetch sessions.
    sessions: Option<BTreeMap<i32, Session>>,
    arguments: Arguments,
    errors: ErrorLog,
}

impl OwnReader {
    /// Starts to consume each partition at its offset, without blocking.
    pub fn start(settings: &ClientSettings, topic: &str, run: u64, from: &[(i32, i64)]) -> Self {
        let position = |next: i64| Position {
            next,
            at: next,
            // librdkafka's logical offset for the log start is negative.
            lookup: (next < 0).then_some(OffsetSpec::Earliest),
            withheld: next,
            overshoot: None,
            fetched_from: None,
            deliveries: 0,
            epoch: -1,
            reported_end: None,
            in_flight: false,
            ended: false,
            last_success: (Instant::now(), None),
        };
        Self {
            metadata: ClusterMetadata::new(settings, topic),
            topic: topic.to_owned(),
            run,
            options: settings.options.clone(),
            positions: from.iter().map(|(p, at)| (*p, position(*at))).collect(),
            flights: FuturesUnordered::new(),
            busy: BTreeSet::new(),
            not_before: Instant::now(),
            interrupted_lookups: 0,
            has_reset: false,
            fetch_timeout: REQUEST_TIMEOUT,
            format: settings.record_format(),
            // Unless it is fenced, a deposed leader may rightly call an offset out of range.
            oldest_version: match settings.options.reset {
                OffsetReset::Error => settings.oldest_versions().1,
                _ => fetching::WITH_DIVERGING_EPOCH,
            },
            sessions: settings.versions().map(|_| BTreeMap::new()),
            arguments: settings.arguments(),
            errors: ErrorLog::of(settings),
        }
    }

    /// In a session, a broker does not say that a partition has nothing more.
    pub(in crate::clients) fn report_ends(&mut self) {
        self.sessions = None;
    }

    pub(in crate::clients) fn await_slow_responses(&mut self) {
        self.fetch_timeout = FINAL_READ_TIMEOUT.max(self.options.limits.silence().time());
        self.report_ends();
        // A partition whose leader is learned late waits for that broker's fetch in flight.
        let usual = ClientOptions::default().fetch_wait;
        self.options.fetch_wait = self.options.fetch_wait.min(usual);
    }

    pub(in crate::clients) fn retried_problem(&self, partition: i32) -> Option<ReadProblem> {
        let (since, error) = self.positions.get(&partition)?.last_success;
        let is_overdue = since.elapsed() > self.options.fetch_wait + REQUEST_TIMEOUT;
        let code = error.or(is_overdue.then_some(Code::OperationTimedOut))?;
        Some(ReadProblem {
            ends: false,
            ..ReadProblem::of(Some(partition), code)
        })
    }

    /// Returns as soon as something was delivered, or after `within` unless lookups need longer.
    pub async fn poll(&mut self, within: Duration) -> Received {
        if self.interrupted_lookups >= INTERRUPTED_LOOKUPS_MAX && self.metadata.refresh().await {
            self.seek().await;
        }
        let deadline = Instant::now() + within;
        let mut received = Received::default();
        // In the next poll, interrupted fetches continue, but lookups begin again.
        let _ = timeout_at(deadline, self.receive(&mut received)).await;
        received.has_reset = std::mem::take(&mut self.has_reset);
        received
    }

    async fn receive(&mut self, received: &mut Received) {
        loop {
            sleep_until(self.not_before).await;
            self.interrupted_lookups += 1;
            if !self.metadata.refresh().await {
                self.interrupted_lookups -= 1;
                self.not_before = Instant::now() + BACKOFF;
                continue;
            }
            self.seek().await;
            self.interrupted_lookups = 0;
            self.send_fetches();
            match self.flights.next().await {
                Some(completed) => self.take(completed, received),
                None => self.back_off(),
            }
            let something = !received.records.is_empty()
                || !received.ends.is_empty()
                || !received.problems.is_empty();
            if something {
                return;
            }
        }
    }

    /// Performs the pending offset lookups; those that fail are retried later.
    async fn seek(&mut self) {
        let lookup: Vec<(i32, OffsetSpec)> = self
            .positions
            .iter()
            .filter(|(_, position)| !position.in_flight && !position.ended)
            .filter_map(|(partition, position)| Some((*partition, position.lookup?)))
            .collect();
        for (partition, lookup) in lookup {
            let Some(leader) = self.metadata.leader(partition) else {
                continue;
            };
            if let Some(position) = self.positions.get_mut(&partition)
                && position.was_refused_by_other_than(leader)
            {
                position.lookup = None;
                continue;
            }
            let Some(checkout) = self.metadata.take(leader.id) else {
                self.metadata.mark_stale();
                continue;
            };
            let Some(mut conn) = checkout.conn().await else {
                self.back_off();
                continue;
            };
            let found = offset_at(&mut conn, &self.topic, partition, lookup, REQUEST_TIMEOUT).await;
            self.metadata.give_back(leader.id, Some(conn));
            if let Err(RequestError::Refused { code, .. }) = &found {
                self.errors.note_from(leader.id, Api::ListOffsets, code);
            }
            let Ok(Some(offset)) = found else {
                self.back_off();
                continue;
            };
            if let Some(position) = self.positions.get_mut(&partition) {
                position.lookup = None;
                if matches!(lookup, OffsetSpec::Time(_)) && offset > position.withheld {
                    let broker = leader.id;
                    position.overshoot = Some(Overshoot { broker, offset });
                    continue;
                }
                position.at = offset;
                if offset > position.next {
                    // Skipped offsets of a later epoch would look like a truncation.
                    position.epoch = -1;
                    self.has_reset = true;
                }
                position.next = match lookup {
                    // A reset continues at whatever offset the broker returns.
                    OffsetSpec::Earliest | OffsetSpec::Latest => offset,
                    OffsetSpec::Time(_) => position.next.max(offset),
                };
            }
        }
    }

    /// Sends a fetch to each leader that has none in flight.
    fn send_fetches(&mut self) {
        let mut by_leader: BTreeMap<i32, Vec<FetchPartition>> = BTreeMap::new();
        for (partition, position) in &mut self.positions {
            let Some(leader) = self.metadata.leader(*partition) else {
                self.metadata.mark_stale();
                continue;
            };
            let waits = position.ended || position.in_flight || position.lookup.is_some();
            if waits || self.busy.contains(&leader.id) {
                continue;
            }
            position.in_flight = true;
            position.fetched_from = Some(leader);
            by_leader.entry(leader.id).or_default().push(
                FetchPartition::default()
                    .with_partition(*partition)
                    .with_current_leader_epoch(leader.epoch)
                    .with_fetch_offset(position.at)
                    .with_last_fetched_epoch(position.epoch)
                    .with_partition_max_bytes(PARTITION_BYTES),
            );
        }
        for (broker, requested) in by_leader {
            let partitions: Vec<i32> = requested
                .iter()
                .map(|requested| requested.partition)
                .collect();
            let Some(checkout) = self.metadata.take(broker) else {
                self.metadata.mark_stale();
                self.clear_in_flight(&partitions);
                continue;
            };
            self.busy.insert(broker);
            let (wait, timeout) = (self.options.fetch_wait, self.fetch_timeout);
            let topic = fetching::topic(&self.topic, self.metadata.topic_id, requested);
            let request = fetching::varied(fetching::request(vec![topic], wait), &self.arguments);
            let oldest = self.oldest_version;
            let mut session = self
                .sessions
                .as_mut()
                .map(|it| it.remove(&broker).unwrap_or_default());
            self.flights.push(Box::pin(async move {
                let mut conn = checkout.conn().await;
                let response = match &mut conn {
                    Some(conn) => {
                        fetching::fetch(conn, request, (oldest, session.as_mut()), wait + timeout)
                            .await
                    }
                    None => Err(RequestError::Unreachable {
                        address: broker.to_string(),
                        why: "no connection".to_owned(),
                    }),
                };
                Completed {
                    broker,
                    partitions,
                    conn,
                    session,
                    response,
                }
            }));
        }
    }

    fn take(&mut self, completed: Completed, received: &mut Received) {
        let partitions = completed.partitions;
        self.busy.remove(&completed.broker);
        if let Some((sessions, session)) = self.sessions.as_mut().zip(completed.session) {
            sessions.insert(completed.broker, session);
        }
        self.metadata.give_back(completed.broker, completed.conn);
        self.clear_in_flight(&partitions);
        let response = match completed.response {
            Ok(response) => response,
            Err(error) => {
                if let RequestError::Protocol { .. } = &error {
                    let breaches = &self.options.breaches;
                    breaches.note("answers-mixed-up", error.to_string());
                }
                self.retry(&partitions, Code::BrokerTransportFailure);
                return;
            }
        };
        if response.error_code != 0 {
            return self.retry(&partitions, classify::code_of(response.error_code));
        }
        for data in response
            .responses
            .into_iter()
            .flat_map(|topic| topic.partitions)
        {
            if partitions.contains(&data.partition_index) {
                self.take_one(completed.broker, data, received);
            }
        }
    }

    fn clear_in_flight(&mut self, partitions: &[i32]) {
        for partition in partitions {
            if let Some(position) = self.positions.get_mut(partition) {
                position.in_flight = false;
            }
        }
    }

    fn retry(&mut self, partitions: &[i32], error: Code) {
        for partition in partitions {
            if let Some(position) = self.positions.get_mut(partition) {
                position.last_success.1 = Some(error);
            }
        }
        self.back_off();
    }

    fn back_off(&mut self) {
        self.metadata.mark_stale();
        self.not_before = Instant::now() + BACKOFF;
    }

    fn take_one(&mut self, broker: i32, data: PartitionData, received: &mut Received) {
        let partition = data.partition_index;
        if data.error_code != 0 {
            let code = name_of(data.error_code);
            self.errors.note_from(broker, Api::Fetch, &code);
            match classify::code_of(data.error_code) {
                Code::OffsetOutOfRange => self.reset(partition, received),
                Code::TopicAuthorizationFailed => {
                    self.end(partition, Code::TopicAuthorizationFailed, received);
                }
                code => self.retry(&[partition], code),
            }
            return;
        }
        if data.diverging_epoch.epoch >= 0 {
            self.end(partition, Code::LogTruncation, received);
            return;
        }
        let end = data.last_stable_offset.min(data.high_watermark);
        let run = self.run;
        let Some(position) = self.positions.get_mut(&partition) else {
            return;
        };
        position.last_success = (Instant::now(), None);
        let overshoot = position.overshoot.take();
        if let Some(overshoot) = overshoot.filter(|overshoot| overshoot.broker == broker)
            && has_record_at(&data, position.withheld)
        {
            (position.at, position.next) = (overshoot.offset, overshoot.offset);
            position.epoch = -1;
            self.has_reset = true;
            return;
        }
        let before = position.next;
        let seeks = self.options.seeks_by_time;
        let delivered_before = received.records.len();
        let is_decoded = deliver(position, data, (run, &self.format, seeks), received);
        if received.records.len() > delivered_before {
            received.served_by.note(partition, broker);
        }
        if !is_decoded {
            self.end(partition, Code::BadMessage, received);
            return;
        }
        if position.next == before && position.next >= end && position.reported_end != Some(before)
        {
            position.reported_end = Some(before);
            received.ends.push((partition, before));
        }
    }

    /// Handles OFFSET_OUT_OF_RANGE.
    fn reset(&mut self, partition: i32, received: &mut Received) {
        // After a seek by time, the missing offset may be one that was delivered already. Only the
        // next fetch shows whether the consumer's own position is out of range.
        if let Some(position) = self.positions.get_mut(&partition)
            && position.at < position.next
        {
            position.at = position.next;
            return;
        }
        let lookup = match self.options.reset {
            // librdkafka's error for `auto.offset.reset=error`.
            OffsetReset::Error => return self.end(partition, Code::AutoOffsetReset, received),
            OffsetReset::Earliest => OffsetSpec::Earliest,
            OffsetReset::Latest => OffsetSpec::Latest,
        };
        if let Some(position) = self.positions.get_mut(&partition) {
            position.lookup = Some(lookup);
            position.epoch = -1;
        }
    }

    fn end(&mut self, partition: i32, code: Code, received: &mut Received) {
        if let Some(position) = self.positions.get_mut(&partition) {
            position.ended = true;
        }
        received.problems.push(ReadProblem {
            ends: true,
            ..ReadProblem::of(Some(partition), code)
        });
    }
}

fn has_record_at(data: &PartitionData, offset: i64) -> bool {
    let records = data.records.clone().unwrap_or_default();
    let aborted = data.aborted_transactions.clone().unwrap_or_default();
    let batches = aborted::committed(records, aborted).unwrap_or_default();
    let mut records = batches.iter().flat_map(|batch| &batch.records);
    records.any(|record| record.offset == offset)
}

/// Delivers the records from the position on, and returns whether the batches could be decoded. A
/// consumer that seeks by time may withhold the last batch.
fn deliver(
    position: &mut Position,
    data: PartitionData,
    (run, format, seeks): (u64, &Format, bool),
    received: &mut Received,
) -> bool {
    let partition = data.partition_index;
    let records = data.records.unwrap_or_default();
    if records.is_empty() {
        return true;
    }
    let aborted = data.aborted_transactions.unwrap_or_default();
    let Some(mut batches) = aborted::committed(records, aborted) else {
        return false;
    };
    let last = batches.last().map(|it| &it.head);
    let mut last = last.map(|head| (head.last_offset(), head.leader_epoch()));
    if seeks && batches.len() > 1 {
        position.deliveries += 1;
        let kept = batches.last().and_then(|batch| batch.records.first());
        let new = kept.filter(|record| record.offset >= position.next);
        if let Some(record) = new
            && position.deliveries.is_multiple_of(SEEK_EVERY)
        {
            position.lookup = Some(OffsetSpec::Time(record.timestamp));
            position.withheld = record.offset;
            batches.pop();
            last = None;
        }
    }
    for record in batches.into_iter().flat_map(|batch| batch.records) {
        if record.offset < position.next {
            continue;
        }
        position.next = record.offset + 1;
        position.epoch = record.leader_epoch;
        let fields = record.record.borrowed();
        received.bytes += format.payload_of(&fields).map_or(0, <[u8]>::len) as u64;
        received.records.push(Polled {
            is_foreign: false,
            partition,
            offset: record.offset,
            value: format.identify(&fields, run, partition),
        });
    }
    // Skip markers, aborted records, and the offsets that compaction removed.
    if let Some((offset, epoch)) = last.filter(|(offset, _)| *offset >= position.next) {
        (position.next, position.epoch) = (offset + 1, epoch);
    }
    position.at = position.next;
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::{Acks, ClientIdentity, Library};

    #[test]
    fn only_the_position_itself_being_out_of_range_resets_it() {
        let settings = ClientSettings {
            bootstrap: "127.0.0.1:1".to_owned(),
            acks: Acks::All,
            idempotence: true,
            delivery_timeout: Duration::ZERO,
            tuning: Vec::new(),
            library: Library::default(),
            options: ClientOptions {
                reset: OffsetReset::Earliest,
                ..ClientOptions::default()
            },
            identity: ClientIdentity::default(),
        };
        let mut reader = OwnReader::start(&settings, "orders", 0, &[(0, 577)]);
        // A seek by time has led back to records that were delivered, and then deleted.
        reader.positions.get_mut(&0).unwrap().at = 551;
        reader.reset(0, &mut Received::default());
        let position = &reader.positions[&0];
        assert_eq!(position.at, 577);
        assert!(position.lookup.is_none());

        reader.reset(0, &mut Received::default());
        let lookup = reader.positions[&0].lookup;
        assert!(matches!(lookup, Some(OffsetSpec::Earliest)));
    }
}
