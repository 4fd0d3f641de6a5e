//! Sends single read requests, and records each as an operation for each of its partitions.

use std::ops::Range;
use std::time::Duration;

use checker_history::random_reads::{
    FETCH_AT, MAX_TIMESTAMP, OFFSET_FOR_EPOCH, OFFSET_FOR_TIME, RandomRead,
};
use harness_base::history::{Event, Kind, Process, Value};
use harness_kafka::kafka::{Batch, Conn, name_of};
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, OffsetForLeaderEpochRequest,
};
use serde_json::{Value as Json, json};
use uuid::Uuid;

use crate::clients::own::metadata::Leader;
use crate::clients::own::{aborted, fetching};
use crate::traffic::Clients;
use crate::traffic::topics::error_json;

pub const WITHIN: Duration = Duration::from_secs(2);
/// The records of one response that the history gets.
const RECORDED_MAX: usize = 40;
/// The first versions of ListOffsets with these features.
const WITH_ISOLATION: i16 = 2;
const WITH_MAX_TIMESTAMP: i16 = 7;
/// Consumers send OffsetForLeaderEpoch from this version on.
const OF_CONSUMERS: i16 = 2;

/// A connection to a partition's leader.
pub struct Requests {
    pub clients: Clients,
    pub partition: i32,
    pub leader: Leader,
    pub conn: Conn,
    pub is_read_committed: bool,
}

pub struct Fetch {
    /// Those of one topic are adjacent.
    pub wanted: Vec<Wanted>,
    pub max_bytes: i32,
    pub wait: Duration,
    pub is_read_committed: bool,
    /// Set when it is first sent, so that a repetition is the same request.
    pub version: Option<i16>,
}

/// One partition of a fetch.
pub struct Wanted {
    pub clients: Clients,
    pub process: Process,
    pub topic_id: Option<Uuid>,
    pub partition: i32,
    pub leader_epoch: i32,
    pub offset: i64,
    pub max_bytes: i32,
}

impl Requests {
    fn list_offsets_version(&self) -> Option<i16> {
        let oldest = if self.is_read_committed {
            WITH_ISOLATION
        } else {
            0
        };
        let version = self
            .conn
            .version_within::<ListOffsetsRequest>(oldest..=i16::MAX, WITH_MAX_TIMESTAMP);
        version.ok().filter(|it| *it >= oldest)
    }

    /// From the log start offset to the latest one. The sampler records enough of these.
    pub async fn readable(&mut self) -> Option<Range<i64>> {
        let version = self.list_offsets_version()?;
        let of = (&*self.clients.topic, self.partition);
        let [earliest, latest] = [-2, -1].map(|it| (it, self.is_read_committed));
        let start = self
            .conn
            .list_offset(of, earliest, version, WITHIN)
            .await
            .ok()??
            .0;
        Some(
            start
                ..self
                    .conn
                    .list_offset(of, latest, version, WITHIN)
                    .await
                    .ok()??
                    .0,
        )
    }

    /// `end` is the latest offset that this connection has returned.
    pub async fn search(&mut self, time: i64, end: i64) -> Option<i64> {
        let version = self
            .list_offsets_version()
            .filter(|it| time != MAX_TIMESTAMP || *it >= WITH_MAX_TIMESTAMP)?;
        let mut read = self.read(time, version);
        let op = (self.clients.new_process(), OFFSET_FOR_TIME);
        read.end = Some(end);
        self.record(op, &read, None);
        let of = (&*self.clients.topic, self.partition);
        let found = self
            .conn
            .list_offset(of, (time, self.is_read_committed), version, WITHIN)
            .await;
        let result = found.map(|it| (read.offset, read.timestamp) = it.unzip());
        read.timestamp.take_if(|it| *it < 0);
        self.record(op, &read, Some(result.map_err(|it| error_json(&it))));
        read.offset
    }

    pub async fn end_of_epoch(&mut self, epoch: i32) {
        let version = self
            .conn
            .version_within::<OffsetForLeaderEpochRequest>(OF_CONSUMERS..=4, 4);
        let (Ok(version), 0..) = (version, epoch) else {
            return;
        };
        let mut read = self.read(epoch.into(), version);
        let op = (self.clients.new_process(), OFFSET_FOR_EPOCH);
        (read.epoch, read.read_committed) = (Some(self.leader.epoch.into()), false);
        self.record(op, &read, None);
        let of = (&*self.clients.topic, self.partition);
        let found = self
            .conn
            .end_of_epoch(of, (epoch, self.leader.epoch), version, WITHIN)
            .await;
        let result = found.map(|it| read.offset = it);
        self.record(op, &read, Some(result.map_err(|it| error_json(&it))));
    }

    /// Returns the result of the first partition.
    pub async fn fetch(&mut self, fetch: &mut Fetch) -> Option<RandomRead> {
        fetch.wanted[0].leader_epoch = self.leader.epoch;
        let request = fetch.request();
        let drawn = fetching::version(
            &self.conn,
            &request,
            self.clients.settings.oldest_versions().1,
        );
        let version = *fetch
            .version
            .get_or_insert(drawn.ok().filter(|_| self.conn.usable())?);
        let mut reads = Vec::from_iter(fetch.wanted.iter().map(|it| {
            let mut read = self.read(it.offset, version);
            let is_fenced = version >= fetching::WITH_LEADER_EPOCH && it.leader_epoch >= 0;
            read.key = it.clients.key(it.partition);
            read.epoch = is_fenced.then_some(it.leader_epoch.into());
            read.max_bytes = Some(it.max_bytes.min(fetch.max_bytes));
            self.record((it.process, FETCH_AT), &read, None);
            read
        }));
        let response = self
            .conn
            .request(&request, version, fetch.wait + WITHIN)
            .await;
        for (wanted, read) in fetch.wanted.iter().zip(&mut reads) {
            let result = match &response {
                Ok(response) => wanted
                    .take(response, read)
                    .map_err(|code| json!({"code": code})),
                Err(error) => Err(error_json(error)),
            };
            self.record((wanted.process, FETCH_AT), read, Some(result));
        }
        reads.into_iter().next()
    }

    fn read(&self, at: i64, version: i16) -> RandomRead {
        let mut read = RandomRead::default();
        (read.key, read.at) = (self.clients.key(self.partition), at);
        (read.asked, read.version) = (Some(self.leader.id.into()), Some(version));
        read.read_committed = self.is_read_committed;
        read
    }

    /// Without a result, it is the invocation.
    fn record(
        &self,
        (process, f): (Process, &'static str),
        read: &RandomRead,
        result: Option<Result<(), Json>>,
    ) {
        let kind = match result {
            None => Kind::Invoke,
            Some(Ok(())) => Kind::Ok,
            Some(Err(_)) => Kind::Fail,
        };
        let event = Event::new(process, kind, f, Value::Json(json!(read)));
        self.clients
            .recorder
            .record(event.with_error(result.and_then(Result::err)));
    }
}

impl Fetch {
    fn request(&self) -> FetchRequest {
        let partition = |it: &Wanted| {
            FetchPartition::default()
                .with_partition(it.partition)
                .with_current_leader_epoch(it.leader_epoch)
                .with_fetch_offset(it.offset)
                .with_partition_max_bytes(it.max_bytes)
        };
        let topics = self
            .wanted
            .chunk_by(|a, b| a.clients.topic == b.clients.topic);
        let topics = topics.map(|it| {
            let partitions = it.iter().map(partition).collect();
            fetching::topic(&it[0].clients.topic, it[0].topic_id, partitions)
        });
        fetching::request(topics.collect(), self.wait)
            .with_max_bytes(self.max_bytes)
            .with_isolation_level(self.is_read_committed.into())
    }
}

impl Wanted {
    /// Adds what a consumer would get of the response, or returns an error code.
    fn take(&self, response: &FetchResponse, read: &mut RandomRead) -> Result<(), String> {
        let topics = response.responses.iter();
        let topics = topics.filter(|it| {
            it.topic.as_str() == &*self.clients.topic || Some(it.topic_id) == self.topic_id
        });
        let data = topics
            .flat_map(|it| &it.partitions)
            .find(|it| it.partition_index == self.partition);
        let data = data.cloned().unwrap_or_default();
        let bytes = data.records.unwrap_or_default();
        if let Some(code) = [response.error_code, data.error_code]
            .into_iter()
            .find(|it| *it != 0)
        {
            return Err(name_of(code));
        }
        if bytes.is_empty() && (response.throttle_time_ms > 0 || data.preferred_read_replica.0 >= 0)
        {
            return Err("_DEFERRED".to_owned());
        }
        let aborted = data.aborted_transactions.filter(|_| read.read_committed);
        // Part of a batch is no progress, and no error.
        let is_whole = Batch::take(&mut bytes.clone()).is_some();
        let batches = aborted::committed(bytes, aborted.unwrap_or_default());
        let batches = batches
            .or((!is_whole).then(Vec::new))
            .ok_or("CORRUPT_MESSAGE")?;
        let mut records = batches
            .iter()
            .flat_map(|it| &it.records)
            .filter(|it| it.offset >= self.offset);
        let format = self.clients.settings.record_format();
        read.records
            .extend(records.by_ref().take(RECORDED_MAX).map(|it| {
                let message =
                    format.identify(&it.record.borrowed(), self.clients.run, self.partition);
                let message = message.map_or_else(|why| json!({"corrupt": why}), Json::from);
                (it.offset, message, it.timestamp, it.leader_epoch.into())
            }));
        let end = batches
            .last()
            .map_or(0, |it| it.head.last_offset().saturating_add(1));
        read.offset = Some(records.next().map_or(end.max(self.offset), |it| it.offset));
        Ok(())
    }
}
