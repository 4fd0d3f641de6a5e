//! A minimal Kafka client: one request at a time, sent to the current leader.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_rules::controller::image::Endpoint;
use broker_runtime::net::client::Connection;
use broker_runtime::net::transport::Transport;
use bytes::Bytes;
use kafka_protocol::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::protocol::Request;
use kafka_protocol::records::RecordBatchDecoder;

use super::records::values;
use super::requests::{delete_records_request, fetch_request, list_offsets_request};
use super::requests::{produce_request, text, topic_name};
use super::wait::poll;
use crate::platform::{Runtime, client_runtime};

const CALL: Duration = Duration::from_secs(5);

/// Knows the brokers' addresses, and queries them for everything else.
pub struct Client {
    brokers: BTreeMap<i32, Endpoint>,
    connections: BTreeMap<i32, Connection>,
    runtime: Runtime,
}

impl Client {
    pub fn new(brokers: BTreeMap<i32, Endpoint>) -> Self {
        Self {
            brokers,
            connections: BTreeMap::new(),
            runtime: client_runtime(),
        }
    }

    /// A client of the same brokers, with connections of its own.
    pub fn another(&self) -> Self {
        Self::new(self.brokers.clone())
    }

    /// Sends one request to one broker; `None` if there is no response.
    pub fn call<R: Request>(&mut self, id: i32, version: i16, request: &R) -> Option<R::Response> {
        let endpoint = &self.brokers[&id];
        let kept = self.connections.remove(&id);
        let done = self.runtime.block_on(async {
            let mut connection = match kept {
                Some(connection) => connection,
                None => Connection::open(&Transport::default(), endpoint, "test", 64 << 20, CALL)
                    .await
                    .ok()?,
            };
            let response = connection.call(request, version, CALL).await.ok()?;
            Some((connection, response))
        });
        let (connection, response) = done?;
        self.connections.insert(id, connection);
        Some(response)
    }

    /// Tries each broker in turn until one returns the wanted result.
    pub fn until<T>(
        &mut self,
        what: &str,
        mut attempt: impl FnMut(&mut Self, i32) -> Option<T>,
    ) -> T {
        let ids: Vec<_> = self.brokers.keys().copied().collect();
        poll(what, || ids.iter().find_map(|id| attempt(self, *id)))
    }

    /// Tries the partition's current leader until it returns the wanted result.
    fn until_leader<T>(
        &mut self,
        what: &str,
        (topic, index): (&str, i32),
        mut attempt: impl FnMut(&mut Self, i32) -> Option<T>,
    ) -> T {
        poll(what, || {
            let leader = self.leader(topic, index)?;
            attempt(self, leader)
        })
    }

    pub fn create_topic(&mut self, name: &str, partitions: i32, replicas: i16) {
        self.create_topic_with(name, partitions, replicas, &[]);
    }

    /// Creates a topic with config overrides.
    pub fn create_topic_with(
        &mut self,
        name: &str,
        partitions: i32,
        replicas: i16,
        settings: &[(&str, &str)],
    ) {
        self.request_topic(name, partitions, replicas, settings);
        for partition in 0..partitions {
            self.until("a leader", |client, _| client.leader(name, partition));
        }
    }

    /// Creates a topic without waiting for its leaders.
    pub fn request_topic(
        &mut self,
        name: &str,
        partitions: i32,
        replicas: i16,
        settings: &[(&str, &str)],
    ) {
        let settings = settings.iter().map(|(name, value)| {
            CreatableTopicConfig::default()
                .with_name(text(name))
                .with_value(Some(text(value)))
        });
        let topic = CreatableTopic::default()
            .with_name(topic_name(name))
            .with_configs(settings.collect())
            .with_num_partitions(partitions)
            .with_replication_factor(replicas);
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(10_000);
        self.until("the topic to be created", |client, id| {
            let response = client.call(id, 7, &request)?;
            // TOPIC_ALREADY_EXISTS: an earlier attempt succeeded.
            [0, 36]
                .contains(&response.topics[0].error_code)
                .then_some(())
        });
    }

    /// Returns the newest metadata that any broker has for a partition.
    fn partition(&mut self, topic: &str, index: i32) -> Option<MetadataResponsePartition> {
        let topics = vec![MetadataRequestTopic::default().with_name(Some(topic_name(topic)))];
        let request = MetadataRequest::default().with_topics(Some(topics));
        let ids: Vec<_> = self.brokers.keys().copied().collect();
        let reported = ids.into_iter().filter_map(|id| {
            let mut response = self.call(id, 12, &request)?;
            let topic = response.topics.pop()?;
            topic
                .partitions
                .into_iter()
                .find(|p| p.partition_index == index)
        });
        reported.max_by_key(|partition| partition.leader_epoch)
    }

    pub fn leader(&mut self, topic: &str, index: i32) -> Option<i32> {
        let partition = self.partition(topic, index)?;
        Some(partition.leader_id.0).filter(|id| *id >= 0)
    }

    pub fn isr(&mut self, topic: &str, index: i32) -> Vec<i32> {
        let partition = self.partition(topic, index);
        let mut isr: Vec<_> = partition
            .map(|partition| partition.isr_nodes.iter().map(|id| id.0).collect())
            .unwrap_or_default();
        isr.sort_unstable();
        isr
    }

    /// Deletes the records before `offset`. Returns the error code and the low watermark.
    pub fn delete_records(&mut self, topic: &str, index: i32, offset: i64) -> (i16, i64) {
        let request = delete_records_request(topic, index, offset).with_timeout_ms(2_000);
        self.until_leader(
            "an answer to DeleteRecords",
            (topic, index),
            |client, id| {
                let mut response = client.call(id, 2, &request)?;
                let result = response.topics.pop()?.partitions.pop()?;
                (result.error_code != 6).then_some((result.error_code, result.low_watermark))
            },
        )
    }

    /// Returns the error code for a nonexistent topic.
    pub fn delete_records_of_nothing(&mut self) -> i16 {
        let request = delete_records_request("no-such-topic", 0, 0);
        self.until("an answer", |client, id| {
            let mut response = client.call(id, 2, &request)?;
            Some(response.topics.pop()?.partitions.pop()?.error_code)
        })
    }

    /// Returns the earliest (-2) or latest (-1) offset from the leader.
    pub fn offset(&mut self, topic: &str, index: i32, at: i64) -> i64 {
        let request = list_offsets_request(topic, index, at);
        self.until_leader("an offset", (topic, index), |client, id| {
            let mut response = client.call(id, 7, &request)?;
            let result = response.topics.pop()?.partitions.pop()?;
            (result.error_code == 0).then_some(result.offset)
        })
    }

    /// The error of a fetch at `offset`, from the leader.
    pub fn fetch_error(&mut self, topic: &str, index: i32, offset: i64) -> i16 {
        self.until_leader("an answer to Fetch", (topic, index), |client, id| {
            let data = client.fetch(id, topic, index, offset)?;
            (data.error_code != 6).then_some(data.error_code)
        })
    }

    /// Produces one batch, retrying until it is acknowledged. Returns its base offset.
    pub fn produce(&mut self, topic: &str, index: i32, acks: i16, records: Bytes) -> i64 {
        let request = produce_request(topic, index, records)
            .with_acks(acks)
            .with_timeout_ms(3_000);
        self.until_leader("an acknowledgement", (topic, index), |client, id| {
            let mut response = client.call(id, 9, &request)?;
            let partition = response.responses.pop()?.partition_responses.pop()?;
            (partition.error_code == 0).then_some(partition.base_offset)
        })
    }

    /// Reads everything below the high watermark.
    pub fn read_all(&mut self, topic: &str, index: i32) -> Vec<(i64, String)> {
        self.read_from(topic, index, 0)
    }

    /// Reads from `first` to the high watermark.
    pub fn read_from(&mut self, topic: &str, index: i32, first: i64) -> Vec<(i64, String)> {
        let mut all: Vec<(i64, String)> = Vec::new();
        loop {
            let offset = all.last().map_or(first, |(offset, _)| offset + 1);
            let page = self.until_leader("a page", (topic, index), |client, id| {
                let data = client.fetch(id, topic, index, offset)?;
                (data.error_code == 0).then(|| values(&data))
            });
            if page.is_empty() {
                return all;
            }
            all.extend(page.into_iter().filter(|(at, _)| *at >= offset));
        }
    }

    /// The offsets of the records in the leader's first response, tombstones included.
    pub fn record_offsets(&mut self, topic: &str, index: i32) -> Vec<i64> {
        let mut bytes = self.until("records", |client, id| {
            let data = client.fetch(id, topic, index, 0)?;
            data.records
                .filter(|it| data.error_code == 0 && !it.is_empty())
        });
        let batches = RecordBatchDecoder::decode_all(&mut bytes).expect("records decode");
        let records = batches.into_iter().flat_map(|batch| batch.records);
        records.map(|record| record.offset).collect()
    }

    pub fn fetch(&mut self, id: i32, topic: &str, index: i32, from: i64) -> Option<PartitionData> {
        let request = fetch_request(topic, index, from, 10_000)
            .with_min_bytes(1)
            .with_max_bytes(100_000);
        let mut response = self.call(id, 12, &request)?;
        response.responses.pop()?.partitions.pop()
    }
}
