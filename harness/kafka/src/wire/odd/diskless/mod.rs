//! Makes an ordinary cluster respond like a diskless one.
//!
//! These oddities need requests of the proxy's own, or other brokers than the one behind it. So a
//! [`Gateway`] takes the broker's place behind the proxy, with one task for each client connection.
//!
//! * [`router`]: takes each partition's part of a request to its leader
//! * [`directory`]: where those leaders are
//! * [`metadata`]: the brokers, leaders and replicas that clients are told about
//! * [`visibility`]: records that become visible after their acknowledgement

mod directory;
mod metadata;
mod router;
mod visibility;

use std::sync::Arc;
use std::time::Duration;

use broker_runtime::sim::process::{machine, on_machine};
use bytes::{Buf as _, Bytes};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsResponse, CreateTopicsRequest, DeleteRecordsRequest, FetchRequest,
    ListOffsetsRequest, ListOffsetsResponse, MetadataResponse, OffsetForLeaderEpochRequest,
    ProduceRequest, RequestHeader, TopicName,
};
use kafka_protocol::protocol::{Encodable, Request};
use tokio::io::{AsyncWriteExt as _, DuplexStream};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Odd, Oddity};
use crate::wire::frame::{Frames, RequestHead, push};
use crate::wire::response::{expects_response, response_header};
use crate::wire::shapes::{Shaped, decode, encode};
use crate::wire::upstream::Upstream;
pub(super) use directory::Directory;
pub(super) use router::Router;
pub(super) use visibility::Visibility;

/// Later versions name topics by their ids, and send clients on to a partition's real leader.
const NEWEST_VERSIONS: [(ApiKey, i16); 2] = [(ApiKey::Produce, 9), (ApiKey::Fetch, NEWEST_FETCH)];
const NEWEST_FETCH: i16 = 11;
/// How long ListOffsets takes with [`Oddity::SlowOffsets`].
const DATABASE_QUERY: Duration = Duration::from_millis(700);
const BUFFER_BYTES: usize = 64 << 10;
/// The timestamp that asks ListOffsets for the end of a log.
const LATEST: i64 = -1;
/// The timestamp that asks ListOffsets for the record with the highest timestamp.
const MAX_TIMESTAMP: i64 = -3;
/// Where a record batch has the timestamp of its first record.
const FIRST_TIMESTAMP_AT: usize = 27;

/// Serves one client connection, one request at a time. Whatever fails closes the connection,
/// which leaves the outcome of the request unknown to the client.
pub(super) struct Gateway {
    odd: Arc<Odd>,
    router: Router,
}

/// A request as the client sent it.
struct Received {
    head: RequestHead,
    frame: Bytes,
}

impl Received {
    fn header(&self) -> Option<&[u8]> {
        self.frame.get(..self.head.body_at(&self.frame)?)
    }

    fn body<R: Shaped>(&self) -> Option<R> {
        decode(self.head.version, &self.frame.slice(self.header()?.len()..))
    }

    fn decode_response<M: Shaped>(&self, frame: &Bytes) -> Option<M> {
        let header_length = self.head.response_header_len()?.min(frame.len());
        decode(self.head.version, &frame.slice(header_length..))
    }

    fn encode_response(&self, response: &impl Encodable) -> Option<Bytes> {
        encode(self.head.version, &response_header(self.head)?, response)
    }

    /// A request of the gateway's own.
    fn own<R: Request>(version: i16, request: &R) -> Option<Self> {
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version);
        let header = encode(R::header_version(version), &[], &header)?;
        let frame = encode(version, &header, request)?;
        let head = RequestHead::of(&frame)?;
        Some(Self { head, frame })
    }
}

impl Gateway {
    /// Starts a gateway, and returns the connection to it.
    pub fn start(odd: Arc<Odd>, router: Router) -> Upstream {
        let (near_end, far_end) = tokio::io::duplex(BUFFER_BYTES);
        let gateway = Self { odd, router };
        tokio::spawn(on_machine(machine(), gateway.serve(far_end)));
        Upstream::of(tokio::io::split(near_end), None)
    }

    async fn serve(mut self, client: DuplexStream) -> Option<()> {
        let (from_client, mut to_client) = tokio::io::split(client);
        let mut requests = Frames::of(from_client);
        loop {
            let frame = tokio::select! {
                biased;
                frame = requests.next() => frame.ok()??,
                () = self.router.own_broker_hung_up() => return None,
            };
            let head = RequestHead::of(&frame)?;
            let request = Received { head, frame };
            if head.api() == Some(ApiKey::Produce) && !expects_response(head, &request.frame) {
                self.router
                    .send::<ProduceRequest>(&request, request.body()?)
                    .await?;
                continue;
            }
            let response = tokio::select! {
                biased;
                response = self.respond(&request) => response?,
                () = requests.hung_up() => return None,
            };
            let mut bytes = Vec::new();
            push(&mut bytes, &response);
            to_client.write_all(&bytes).await.ok()?;
        }
    }

    async fn respond(&mut self, request: &Received) -> Option<Bytes> {
        match request.head.api() {
            Some(ApiKey::ApiVersions) => self.api_versions(request).await,
            Some(ApiKey::Metadata) => {
                let frame = self.router.ask_own_broker(&request.frame).await?;
                let mut response: MetadataResponse = request.decode_response(&frame)?;
                metadata::rewrite(&mut response, &self.odd, self.router.own_port());
                request.encode_response(&response)
            }
            Some(ApiKey::FindCoordinator) if self.odd.is(Oddity::VirtualBrokers) => {
                let frame = self.router.ask_own_broker(&request.frame).await?;
                let mut response = request.decode_response(&frame)?;
                metadata::name_virtual_coordinators(&mut response);
                request.encode_response(&response)
            }
            Some(ApiKey::CreateTopics) if self.odd.is(Oddity::OneReplica) => {
                let mut body: CreateTopicsRequest = request.body()?;
                metadata::ask_for_one_replica(&mut body);
                let frame = encode(request.head.version, request.header()?, &body)?;
                self.router.ask_own_broker(&frame).await
            }
            Some(ApiKey::Produce) => self.produce(request).await,
            Some(ApiKey::Fetch) => self.fetch(request).await,
            Some(ApiKey::ListOffsets) => self.list_offsets(request).await,
            Some(ApiKey::DeleteRecords) => {
                let body: DeleteRecordsRequest = request.body()?;
                request.encode_response(&self.router.exchange(request, body).await?)
            }
            Some(ApiKey::OffsetForLeaderEpoch) => {
                let body: OffsetForLeaderEpochRequest = request.body()?;
                request.encode_response(&self.router.exchange(request, body).await?)
            }
            _ => self.router.ask_own_broker(&request.frame).await,
        }
    }

    async fn api_versions(&mut self, request: &Received) -> Option<Bytes> {
        let frame = self.router.ask_own_broker(&request.frame).await?;
        let Some(mut response) = request.decode_response::<ApiVersionsResponse>(&frame) else {
            // The broker has refused this version, and the client will ask again.
            return Some(frame);
        };
        for (key, newest) in NEWEST_VERSIONS {
            let apis = response.api_keys.iter_mut();
            for api in apis.filter(|api| api.api_key == key as i16) {
                api.max_version = api.max_version.min(newest);
            }
        }
        request.encode_response(&response)
    }

    async fn produce(&mut self, request: &Received) -> Option<Bytes> {
        let mut body: ProduceRequest = request.body()?;
        if self.odd.is_leaderless() {
            // Without leaders, no election may lose what was acknowledged with acks=1.
            body.acks = -1;
        }
        let response = self.router.exchange(request, body.clone()).await?;
        if self.odd.is(Oddity::LateVisibility) {
            let visibility = &mut self.odd.state().visibility;
            visibility.note_acknowledgements(&body, &response);
        }
        request.encode_response(&response)
    }

    async fn fetch(&mut self, request: &Received) -> Option<Bytes> {
        let mut body: FetchRequest = request.body()?;
        // A fetch session is with one broker. These values decline it.
        body.session_id = 0;
        body.session_epoch = -1;
        let response = self.router.exchange(request, body).await?;
        if self.odd.is(Oddity::LateVisibility) {
            let wait = self.odd.state().visibility.time_until_visible(&response);
            sleep(wait).await;
        }
        request.encode_response(&response)
    }

    async fn list_offsets(&mut self, request: &Received) -> Option<Bytes> {
        if self.odd.is(Oddity::SlowOffsets) {
            sleep(DATABASE_QUERY).await;
        }
        let body: ListOffsetsRequest = request.body()?;
        let (timestamps, _) = super::ends::timestamps(request.head, &request.frame)?;
        let mut response: ListOffsetsResponse = self.router.exchange(request, body).await?;
        let mut visible_at = None::<Instant>;
        for topic in &mut response.topics {
            for found in &mut topic.partitions {
                if found.error_code != 0 || found.offset < 0 {
                    continue;
                }
                let key = (topic.name.to_string(), found.partition_index);
                let timestamp = *timestamps.get(&key)?;
                let is_search = timestamp >= 0 || timestamp == MAX_TIMESTAMP;
                if is_search && self.odd.is(Oddity::LateVisibility) {
                    let visibility = &mut self.odd.state().visibility;
                    let record_visible_at = visibility.record_visible_at(key.clone(), found.offset);
                    visible_at = visible_at.max(Some(record_visible_at));
                }
                if timestamp == LATEST && self.odd.is(Oddity::LateVisibility) {
                    found.offset = self.odd.state().visibility.visible_end(key, found.offset);
                } else if timestamp >= 0 && self.odd.is(Oddity::BatchSearch) {
                    self.move_to_start_of_batch(&topic.name, found).await?;
                }
            }
        }
        // Like a fetch, a search must not reveal a record that the end offset does not cover yet.
        if let Some(visible_at) = visible_at {
            sleep_until(visible_at).await;
        }
        request.encode_response(&response)
    }

    async fn move_to_start_of_batch(
        &mut self,
        topic: &TopicName,
        found: &mut ListOffsetsPartitionResponse,
    ) -> Option<()> {
        // A broker returns the first batch whole, whatever the limit is.
        let partition = FetchPartition::default()
            .with_partition(found.partition_index)
            .with_fetch_offset(found.offset)
            .with_partition_max_bytes(1);
        let topic = FetchTopic::default()
            .with_topic(topic.clone())
            .with_partitions(vec![partition]);
        let body = FetchRequest::default().with_topics(vec![topic]);
        let request = Received::own(NEWEST_FETCH, &body)?;
        let response = self.router.exchange(&request, body).await?;
        let fetched = response.responses.first()?.partitions.first()?;
        let batch = fetched.records.as_deref().unwrap_or_default();
        let Some(mut first_timestamp) = batch.get(FIRST_TIMESTAMP_AT..FIRST_TIMESTAMP_AT + 8)
        else {
            return Some(());
        };
        let base_offset = (&batch[..8]).get_i64();
        if base_offset >= fetched.log_start_offset {
            found.offset = base_offset;
            found.timestamp = first_timestamp.get_i64();
        }
        Some(())
    }
}
