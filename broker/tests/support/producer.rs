//! A transactional producer of either protocol version, which sends one request at a time.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::ResponseError::{self, *};
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;

use super::client::Client;
use super::records::{batch, from_producer};
use super::requests::{produce_request, text, topic_name};

pub type Outcome<T = ()> = Result<T, ResponseError>;

/// Longer than any test, so that only the tests of timeouts see one.
pub const TIMEOUT_MS: i32 = 600_000;
/// The key types of FindCoordinator.
pub const GROUP: i8 = 0;
pub const TRANSACTION: i8 = 1;

/// The transaction protocol, which the versions of the requests select (KIP-890).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    V1,
    V2,
}

pub fn outcome(code: i16) -> Outcome {
    code.err().map_or(Ok(()), Err)
}

impl Client {
    /// Sends a request to each broker in turn, until one is in charge and gives a final response.
    pub fn ask<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Outcome<R::Response> {
        let what = format!("a final response to API {} in version {version}", R::KEY);
        self.until(&what, |client, id| {
            let response = client.call(id, version, request)?;
            match outcome(code(&response)) {
                Err(
                    UnknownTopicOrPartition
                    | NotLeaderOrFollower
                    | OffsetNotAvailable
                    | RequestTimedOut
                    | NotEnoughReplicas
                    | NotEnoughReplicasAfterAppend
                    | NotCoordinator
                    | CoordinatorNotAvailable
                    | CoordinatorLoadInProgress
                    | ConcurrentTransactions,
                ) => None,
                outcome => Some(outcome.map(|()| response)),
            }
        })
    }

    /// Finds a coordinator. The first such request creates the internal topic.
    pub fn coordinator(&mut self, key_type: i8, key: &str) -> i32 {
        let request = FindCoordinatorRequest::default()
            .with_key_type(key_type)
            .with_key(text(key));
        let found = self.ask(3, &request, |response| response.error_code);
        found.expect("a coordinator").node_id.0
    }

    pub fn describe_transaction(&mut self, id: &str) -> Outcome<TransactionState> {
        let request =
            DescribeTransactionsRequest::default().with_transactional_ids(vec![text(id).into()]);
        let mut response = self.ask(0, &request, |it| it.transaction_states[0].error_code)?;
        Ok(response.transaction_states.remove(0))
    }
}

/// InitProducerId of a producer that has just started.
pub fn init_request(id: &str, timeout_ms: i32) -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(Some(text(id).into()))
        .with_transaction_timeout_ms(timeout_ms)
}

pub struct Producer {
    pub client: Client,
    pub id: String,
    pub protocol: Protocol,
    pub producer_id: i64,
    pub epoch: i16,
    /// The next sequence numbers of the current epoch.
    sequences: BTreeMap<(String, i32), i32>,
}

impl Producer {
    /// Starts a producer with connections of its own, which fences any other with that `id`.
    pub fn init(client: &Client, id: &str, protocol: Protocol) -> Self {
        Self::with_timeout(client, id, protocol, TIMEOUT_MS).expect("a producer id")
    }

    pub fn with_timeout(
        client: &Client,
        id: &str,
        protocol: Protocol,
        timeout_ms: i32,
    ) -> Outcome<Self> {
        let mut client = client.another();
        client.coordinator(TRANSACTION, id);
        let response = client.ask(4, &init_request(id, timeout_ms), |it| it.error_code)?;
        Ok(Self {
            client,
            id: id.to_owned(),
            protocol,
            producer_id: response.producer_id.0,
            epoch: response.producer_epoch,
            sequences: BTreeMap::new(),
        })
    }

    pub fn identity(&self) -> (i64, i16) {
        (self.producer_id, self.epoch)
    }

    /// Asks for an epoch bump (KIP-360).
    pub fn bump(&mut self, version: i16) -> Outcome {
        let request = init_request(&self.id, TIMEOUT_MS)
            .with_producer_id(self.producer_id.into())
            .with_producer_epoch(self.epoch);
        let response = self.client.ask(version, &request, |it| it.error_code)?;
        self.adopt(response.producer_id.0, response.producer_epoch);
        Ok(())
    }

    fn adopt(&mut self, producer_id: i64, epoch: i16) {
        (self.producer_id, self.epoch) = (producer_id, epoch);
        self.sequences.clear();
    }

    pub fn add_request(&self, topic: &str, partitions: Vec<i32>) -> AddPartitionsToTxnRequest {
        let topic = add_partitions_to_txn_request::AddPartitionsToTxnTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions);
        AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text(&self.id).into())
            .with_v3_and_below_producer_id(self.producer_id.into())
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic])
    }

    pub fn add_partition(&mut self, version: i16, topic: &str, index: i32) -> Outcome {
        let request = self.add_request(topic, vec![index]);
        let added = self.client.ask(version, &request, |response| {
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        });
        added.map(drop)
    }

    /// Produces one record without adding its partition first, and returns its offset.
    pub fn produce(&mut self, version: i16, topic: &str, index: i32, value: &str) -> Outcome<i64> {
        let key = (topic.to_owned(), index);
        let sequence = self.sequences.get(&key).copied().unwrap_or(0);
        let request = produce_request(topic, index, self.batch(value, sequence))
            .with_timeout_ms(3_000)
            .with_transactional_id(Some(text(&self.id).into()));
        let response = self.client.ask(version, &request, |response| {
            response.responses[0].partition_responses[0].error_code
        })?;
        self.sequences.insert(key, sequence + 1);
        Ok(response.responses[0].partition_responses[0].base_offset)
    }

    fn batch(&self, value: &str, sequence: i32) -> Bytes {
        const TRANSACTIONAL: u8 = 0x10;
        let mut bytes = batch(&[value.to_owned()]).to_vec();
        bytes[22] |= TRANSACTIONAL;
        from_producer(&bytes, self.identity(), sequence)
    }

    /// Sends one record in the current transaction, and returns its offset.
    #[track_caller]
    pub fn send(&mut self, topic: &str, index: i32, value: &str) -> i64 {
        let sent = match self.protocol {
            Protocol::V1 => self
                .add_partition(3, topic, index)
                .and_then(|()| self.produce(11, topic, index, value)),
            Protocol::V2 => self.produce(12, topic, index, value),
        };
        sent.expect("the record is accepted")
    }

    pub fn add_offsets(&mut self, version: i16, group: &str) -> Outcome {
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(text(&self.id).into())
            .with_producer_id(self.producer_id.into())
            .with_producer_epoch(self.epoch)
            .with_group_id(text(group).into());
        let added = self.client.ask(version, &request, |it| it.error_code);
        added.map(drop)
    }

    /// TxnOffsetCommit for partition 0 of `topic`, which names no member of the group.
    pub fn offset_request(&self, group: &str, topic: &str, offset: i64) -> TxnOffsetCommitRequest {
        use txn_offset_commit_request::*;
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![partition]);
        TxnOffsetCommitRequest::default()
            .with_transactional_id(text(&self.id).into())
            .with_producer_id(self.producer_id.into())
            .with_producer_epoch(self.epoch)
            .with_group_id(text(group).into())
            .with_topics(vec![topic])
    }

    /// Sends TxnOffsetCommit without adding the group first.
    pub fn commit_offset(&mut self, version: i16, request: &TxnOffsetCommitRequest) -> Outcome {
        let code = |it: &TxnOffsetCommitResponse| it.topics[0].partitions[0].error_code;
        self.client.ask(version, request, code).map(drop)
    }

    /// Sends TxnOffsetCommit in the current transaction.
    pub fn try_send_offset(&mut self, request: &TxnOffsetCommitRequest) -> Outcome {
        self.client.coordinator(GROUP, &request.group_id);
        match self.protocol {
            Protocol::V1 => self
                .add_offsets(4, &request.group_id)
                .and_then(|()| self.commit_offset(4, request)),
            Protocol::V2 => self.commit_offset(5, request),
        }
    }

    #[track_caller]
    pub fn send_offset(&mut self, group: &str, topic: &str, offset: i64) {
        let request = self.offset_request(group, topic, offset);
        assert_eq!(self.try_send_offset(&request), Ok(()));
    }

    pub fn end_request(&self, committed: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(text(&self.id).into())
            .with_producer_id(self.producer_id.into())
            .with_producer_epoch(self.epoch)
            .with_committed(committed)
    }

    /// Delivers an EndTxn whose response the producer ignores. Returns the identity in it.
    pub fn deliver(&mut self, request: &EndTxnRequest) -> Outcome<(i64, i16)> {
        let version = match self.protocol {
            Protocol::V1 => 4,
            Protocol::V2 => 5,
        };
        let response = self.client.ask(version, request, |it| it.error_code)?;
        Ok((response.producer_id.0, response.producer_epoch))
    }

    /// Has the transaction decided. Its markers may still be missing afterwards.
    pub fn decide(&mut self, committed: bool) -> Outcome {
        let (producer_id, epoch) = self.deliver(&self.end_request(committed))?;
        if self.protocol == Protocol::V2 {
            self.adopt(producer_id, epoch);
        }
        Ok(())
    }

    /// Commits or aborts, and waits for the markers, so that a test can assert exact offsets.
    #[track_caller]
    pub fn end(&mut self, committed: bool) {
        assert_eq!(self.decide(committed), Ok(()), "{}", self.id);
        self.wait_for(match committed {
            true => "CompleteCommit",
            false => "CompleteAbort",
        });
    }

    pub fn state(&mut self) -> String {
        let described = self.client.describe_transaction(&self.id);
        described.expect("a known id").transaction_state.to_string()
    }

    pub fn wait_for(&mut self, state: &str) {
        let id = &self.id;
        self.client.until(&format!("{state} of {id}"), |client, _| {
            let described = client.describe_transaction(id).expect("a known id");
            (described.transaction_state.as_str() == state).then_some(())
        });
    }
}
