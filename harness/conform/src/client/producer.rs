//! An idempotent or transactional producer, whose every request a case decides on.

use std::collections::BTreeMap;

use harness_kafka::kafka::{Batch, Codec, Sequence};
use kafka_protocol::messages::ApiKey::{
    AddOffsetsToTxn, AddPartitionsToTxn, ApiVersions, EndTxn, InitProducerId, Produce,
    TxnOffsetCommit,
};
use serde_json::{Value as Json, json};

use super::groups::Member;
use super::log::{PRODUCED, now, produce_request, records};
use super::problem::{Outcome, Problem};
use super::response::Response;
use super::{Client, To, Topic, with};

/// With a shorter timeout, a case could not finish its transaction.
const TIMEOUT_MS_MIN: i32 = 3_000;
const TIMEOUT_REFUSED: &str = "INVALID_TRANSACTION_TIMEOUT";

#[derive(Clone)]
pub struct Producer<'a> {
    client: &'a Client,
    pub transactional_id: Option<String>,
    pub id: i64,
    pub epoch: i64,
    /// It uses transaction version 2 (KIP-890).
    is_version_2: bool,
    /// The next one of each partition.
    sequences: BTreeMap<(String, i32), i32>,
}

impl Client {
    pub async fn idempotent(&self) -> Outcome<Producer<'_>> {
        self.producer(None, false).initialised().await
    }

    /// A producer with a new transactional id, in transaction version 1 unless the case's own
    /// version of its API implies 2.
    pub async fn transactional(&self) -> Outcome<Producer<'_>> {
        self.transactional_in(matches!(self.pinned, Some((EndTxn | TxnOffsetCommit, 5..))))
            .await
    }

    pub(crate) async fn transactional_in(&self, is_version_2: bool) -> Outcome<Producer<'_>> {
        // Later versions are for brokers.
        self.limit(AddPartitionsToTxn, ..4);
        for (api, oldest, first_of_2) in [(Produce, 3, 12), (EndTxn, 0, 5), (TxnOffsetCommit, 0, 5)]
        {
            let versions = if is_version_2 {
                first_of_2..i16::MAX
            } else {
                oldest..first_of_2
            };
            self.limit(api, versions);
        }
        self.version(EndTxn)?;
        if is_version_2 {
            let feature = self.api_versions().await?.find(
                "finalized_features",
                "name",
                "transaction.version",
            );
            if feature.is_none_or(|it| it.number("max_version_level") < 2) {
                return Err(Problem::unsupported(
                    "the cluster has not finalized transaction.version=2",
                ));
            }
        }
        let producer = self.producer(Some(self.name()), is_version_2);
        let producer = producer.initialised().await?;
        // This aborts a transaction that the case leaves open.
        let body = producer.init_request();
        self.defer(producer.coordinator(), InitProducerId, body);
        Ok(producer)
    }

    pub async fn api_versions(&self) -> Outcome<Response> {
        let body = json!({"client_software_name": "harness", "client_software_version": "1"});
        self.call(To::Any, ApiVersions, body).await
    }

    fn producer(&self, transactional_id: Option<String>, is_version_2: bool) -> Producer<'_> {
        Producer {
            client: self,
            transactional_id,
            id: -1,
            epoch: -1,
            is_version_2,
            sequences: BTreeMap::new(),
        }
    }
}

impl Producer<'_> {
    pub fn coordinator(&self) -> To {
        self.transactional_id
            .as_deref()
            .map_or(To::Any, To::transaction)
    }

    fn init_request(&self) -> Json {
        let timeout = self.client.suite.transaction_timeout.get();
        json!({"transactional_id": self.transactional_id, "transaction_timeout_ms": timeout})
    }

    /// Sends InitProducerId, and adopts the id and the epoch that it returns.
    pub async fn init(&mut self, changes: Json) -> Outcome<Response> {
        let body = with(self.init_request(), changes);
        let response = self
            .client
            .send(self.coordinator(), InitProducerId, body)
            .await?;
        self.adopt(&response);
        Ok(response)
    }

    fn adopt(&mut self, response: &Response) {
        if response.error().is_none() {
            (self.id, self.epoch) = (
                response.number("producer_id"),
                response.number("producer_epoch"),
            );
            self.sequences.clear();
        }
    }

    /// The producer that follows this one under its transactional id.
    pub async fn initialised(mut self) -> Outcome<Self> {
        let longest = &self.client.suite.transaction_timeout;
        loop {
            let asked = longest.get();
            let response = self.init(json!({})).await?;
            if response.error() != Some(TIMEOUT_REFUSED) {
                return response.succeeded().map(|()| self);
            }
            // The cluster has a lower transaction.max.timeout.ms.
            if asked / 2 < TIMEOUT_MS_MIN {
                return response.supported().map(|_| self);
            }
            longest.set(longest.get().min(asked / 2));
        }
    }

    /// A Produce request whose batch has this first sequence number.
    pub fn request(&self, topic: &Topic, first: i32, values: &[&str]) -> Json {
        let sequence = Sequence {
            producer: self.id,
            epoch: self.epoch as i16,
            first,
        };
        let origin = (sequence, self.transactional_id.is_some());
        let batch = Batch::encode(&records(values), origin, Codec::None, now());
        let request = produce_request(&[(topic, batch)]);
        with(request, json!({"transactional_id": self.transactional_id}))
    }

    /// Sends it, and returns the partition's response, whatever its error.
    pub async fn produce(&self, topic: &Topic, first: i32, values: &[&str]) -> Outcome<Response> {
        self.client
            .send(topic.leader(), Produce, self.request(topic, first, values))
            .await?
            .at(PRODUCED)
    }

    /// Sends the next batch as a client would, and returns its offset.
    pub async fn append(&mut self, topic: &Topic, values: &[&str]) -> Outcome<i64> {
        if self.transactional_id.is_some() && !self.is_version_2 {
            self.add_partition(topic).await?.succeeded()?;
        }
        let next = self
            .sequences
            .entry((topic.name.clone(), topic.partition))
            .or_default();
        let first = std::mem::replace(next, *next + values.len() as i32);
        Ok(self
            .client
            .call(topic.leader(), Produce, self.request(topic, first, values))
            .await?
            .at(PRODUCED)?
            .number("base_offset"))
    }

    fn identified(&self, body: Json) -> Json {
        let identity = json!({"transactional_id": self.transactional_id, "producer_id": self.id, "producer_epoch": self.epoch});
        with(identity, body)
    }

    pub async fn add_partition(&self, topic: &Topic) -> Outcome<Response> {
        let own = self
            .identified(json!({"topics": [{"name": topic.name, "partitions": [topic.partition]}]}));
        let older = own
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, it)| (format!("v3_and_below_{name}"), it.clone()));
        let body = with(older.collect(), json!({"transactions": [own]}));
        self.client
            .send(self.coordinator(), AddPartitionsToTxn, body)
            .await
    }

    /// Adds an offset of partition 0 to the transaction.
    pub async fn send_offset(&self, member: &Member<'_>, offset: i64) -> Outcome<Response> {
        let group = self.identified(json!({"group_id": member.group}));
        if !self.is_version_2 {
            self.client
                .call(self.coordinator(), AddOffsetsToTxn, group.clone())
                .await?;
        }
        let topics =
            json!([{"name": member.topic.name, "partitions": [{"committed_offset": offset}]}]);
        let body =
            json!({"generation_id": member.generation, "member_id": member.id, "topics": topics});
        member
            .send(TxnOffsetCommit, with(group, body))
            .await?
            .at("topics/0/partitions/0")
    }

    pub async fn end(&mut self, committed: bool) -> Outcome<Response> {
        let body = self.identified(json!({"committed": committed}));
        let response = self.client.send(self.coordinator(), EndTxn, body).await?;
        if self.is_version_2 {
            self.adopt(&response);
        }
        Ok(response)
    }

    pub async fn commit(&mut self) -> Outcome {
        self.end(true).await?.succeeded()
    }

    pub async fn abort(&mut self) -> Outcome {
        self.end(false).await?.succeeded()
    }
}
