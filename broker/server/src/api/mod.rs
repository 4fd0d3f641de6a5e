//! The Kafka request handlers: one file per API, named as in the protocol guide, with version notes
//! at the top.
//!
//! A handler has two phases. The first runs synchronously on the connection's task. It returns the
//! second: a future that waits (for the high watermark, for more bytes) and yields a [`Reply`]. A
//! handler that needs only the second is an `async fn`.
//!
//! A connection's next request starts only after both, so a handler may do its work in either. The
//! exceptions are consecutive Produce requests and consecutive OffsetCommit requests, which overlap
//! and must enqueue their work in the first phase.

mod acls;
pub mod alter_configs;
pub mod alter_partition_reassignments;
pub mod alter_replica_log_dirs;
pub mod alter_user_scram_credentials;
pub mod api_versions;
pub mod body;
pub mod create_partitions;
pub mod create_topics;
pub mod delete_records;
pub mod delete_topics;
pub mod describe_client_quotas;
pub mod describe_cluster;
pub mod describe_configs;
pub mod describe_log_dirs;
pub mod describe_quorum;
pub mod describe_topic_partitions;
pub mod describe_user_scram_credentials;
pub mod dispatch;
pub mod elect_leaders;
pub mod fetch;
mod fetch_sessions;
mod fetch_wait;
pub mod find_coordinator;
pub mod first_users;
pub mod group;
pub mod init_producer_id;
mod internal_topics;
pub mod list_config_resources;
pub mod list_offsets;
pub mod list_partition_reassignments;
pub mod login;
pub mod metadata;
pub mod metrics;
pub mod offset_for_leader_epoch;
pub mod operations;
pub mod produce;
pub mod producer_ids;
mod proposal;
mod recently_live;
pub mod replica_fetch;
mod resource;
mod sasl;
mod transaction;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use crate::coordinator::router::Router;
use crate::coordinator::transactions::TransactionRouter;
use crate::replica::manager::ReplicaManager;
use broker_base::types::ListenerKind;
use broker_base::wire::header::{RequestError, RequestHead};
use broker_base::wire::shape::Api;
use broker_meta::handle::MetadataHandle;
use broker_rules::config::BrokerConfig;
use broker_rules::controller::image::MetadataImage;
use broker_rules::group::Client;
use broker_runtime::locks::{Lock, Mutex};
use broker_runtime::net::budget::ResponseBudget;
use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Decodable, Encodable};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};
use uuid::Uuid;

use crate::api::body::Body;
use crate::api::fetch_sessions::FetchSessions;
use crate::api::group::{admin, members, offsets};
use crate::api::producer_ids::ProducerIds;
pub use crate::api::recently_live::RecentlyLive;
use crate::api::transaction::{between_brokers, producer};

/// Memory for records in unsent responses: this much for all consumers, and again for all
/// followers.
const RESPONSE_BYTES: usize = 256 << 20;

/// Decodes a request and starts its handler. The match has no wildcard arm, so that an API without
/// a handler does not compile.
fn route(
    ctx: &Arc<Context>,
    listener: ListenerKind,
    head: &RequestHead,
    body: Bytes,
    client: impl FnOnce() -> Client,
) -> Result<Pending, RequestError> {
    let RequestHead { key, version, .. } = *head;
    let api = Api::from_key(key).ok_or(RequestError::UnknownApi {
        key: key as i16,
        listener,
    })?;
    let is_client = listener == ListenerKind::Client;
    let call = Call { ctx, head, body };
    match api {
        Api::Produce => call.start(produce::handle),
        Api::Fetch if is_client => call.start(fetch::handle),
        Api::Fetch => call.start(replica_fetch::handle),
        Api::ListOffsets => call.start(list_offsets::handle),
        Api::OffsetForLeaderEpoch => call.start(offset_for_leader_epoch::handle),
        Api::Metadata => call.start(metadata::handle),
        Api::ApiVersions => Ok(api_versions::handle(ctx, listener, version, call.decode()?)),
        Api::FindCoordinator => call.defer(find_coordinator::handle),
        Api::OffsetCommit => call.start(offsets::commit),
        Api::OffsetFetch => call.defer(offsets::fetch),
        Api::JoinGroup => Ok(members::join(ctx, client(), version, call.decode()?)),
        Api::Heartbeat => call.start(members::heartbeat),
        Api::LeaveGroup => call.start(members::leave),
        Api::SyncGroup => call.start(members::sync),
        Api::DescribeGroups => call.defer(admin::describe),
        Api::ListGroups => call.defer(admin::list),
        Api::DeleteGroups => call.defer(admin::delete),
        Api::OffsetDelete => call.start(offsets::delete),
        Api::ConsumerGroupHeartbeat => {
            let request = call.decode()?;
            Ok(members::consumer_heartbeat(ctx, client(), version, request))
        }
        Api::ConsumerGroupDescribe => call.defer(admin::describe_consumer),
        Api::CreateTopics => call.defer(create_topics::handle),
        Api::DeleteRecords => call.start(delete_records::handle),
        Api::InitProducerId => call.defer(init_producer_id::handle),
        Api::DescribeConfigs => call.defer(describe_configs::handle),
        Api::DescribeCluster => call.start(describe_cluster::handle),
        Api::DeleteTopics => call.defer(delete_topics::handle),
        Api::AlterConfigs => call.defer(alter_configs::handle),
        Api::AlterReplicaLogDirs => call.defer(alter_replica_log_dirs::handle),
        Api::DescribeLogDirs => call.defer(describe_log_dirs::handle),
        Api::CreatePartitions => call.defer(create_partitions::handle),
        Api::ElectLeaders => call.defer(elect_leaders::handle),
        Api::IncrementalAlterConfigs => call.defer(alter_configs::handle_incremental),
        Api::AlterPartitionReassignments => call.defer(alter_partition_reassignments::handle),
        Api::ListPartitionReassignments => call.defer(list_partition_reassignments::handle),
        Api::DescribeQuorum => call.defer(describe_quorum::handle),
        Api::ListConfigResources => call.defer(list_config_resources::handle),
        Api::DescribeTopicPartitions => call.defer(describe_topic_partitions::handle),
        Api::SaslHandshake => Ok(sasl::unexpected_handshake(version)),
        Api::SaslAuthenticate => Ok(sasl::unexpected_authenticate(version)),
        Api::DescribeUserScramCredentials => call.defer(describe_user_scram_credentials::handle),
        Api::AlterUserScramCredentials => call.defer(alter_user_scram_credentials::handle),
        Api::DescribeAcls => Ok(acls::describe(version)),
        Api::CreateAcls => Ok(acls::create(version, &call.decode()?)),
        Api::DeleteAcls => Ok(acls::delete(version, &call.decode()?)),
        Api::DescribeClientQuotas => Ok(describe_client_quotas::handle(version)),
        Api::AddPartitionsToTxn if is_client => call.start(producer::add_partitions),
        Api::AddPartitionsToTxn => call.start(between_brokers::verify),
        Api::AddOffsetsToTxn => call.start(producer::add_offsets),
        Api::EndTxn => call.start(producer::end),
        Api::WriteTxnMarkers if is_client => call.defer(transaction::admin::abort),
        Api::WriteTxnMarkers => call.start(between_brokers::write_markers),
        Api::TxnOffsetCommit => call.start(transaction::offsets::commit),
        Api::DescribeProducers => call.defer(transaction::admin::describe_producers),
        Api::DescribeTransactions => call.defer(transaction::admin::describe),
        Api::ListTransactions => call.start(transaction::admin::list),
    }
}

/// A request whose body is not decoded yet.
struct Call<'a> {
    ctx: &'a Arc<Context>,
    head: &'a RequestHead,
    body: Bytes,
}

impl Call<'_> {
    fn decode<R: Decodable>(self) -> Result<R, RequestError> {
        decode(self.head.key, self.head.version, self.body)
    }

    /// Runs the first phase of `handler`.
    fn start<R: Decodable>(
        self,
        handler: impl FnOnce(&Arc<Context>, i16, R) -> Pending,
    ) -> Result<Pending, RequestError> {
        let (ctx, version) = (self.ctx, self.head.version);
        Ok(handler(ctx, version, self.decode()?))
    }

    /// For a handler without a first phase. It runs when its response is next to be written, so
    /// that responses do not pile up for a client that does not read.
    fn defer<R: Decodable, F: Future<Output = Reply> + Send + 'static>(
        self,
        handler: impl FnOnce(Arc<Context>, i16, R) -> F,
    ) -> Result<Pending, RequestError> {
        let (ctx, version) = (Arc::clone(self.ctx), self.head.version);
        Ok(Box::pin(handler(ctx, version, self.decode()?)))
    }
}

fn decode<R: Decodable>(key: ApiKey, version: i16, mut body: Bytes) -> Result<R, RequestError> {
    R::decode(&mut body, version).map_err(|error| RequestError::Body {
        key,
        version,
        what: error.to_string(),
    })
}

/// The broker state that all handlers share.
pub struct Context {
    /// The broker's configuration.
    pub config: Arc<BrokerConfig>,
    /// Cluster metadata.
    pub meta: MetadataHandle,
    /// The partitions that this broker holds.
    pub replicas: Arc<ReplicaManager>,
    /// The group coordinators.
    pub groups: Arc<Router>,
    /// The transaction coordinators.
    pub transactions: Arc<TransactionRouter>,
    /// The brokers that Metadata responses list.
    pub named: Arc<RecentlyLive>,
    /// Ids for idempotent producers.
    pub producer_ids: ProducerIds,
    /// Memory budget for records in responses to consumers.
    pub answers: ResponseBudget,
    /// Memory budget for records in responses to followers. It is separate, so that stalled
    /// consumers cannot block replication.
    pub replica_answers: ResponseBudget,
    fetch_sessions: FetchSessions,
    /// Generates topic ids and member ids. The lock is held for one draw.
    random: Mutex<Option<ChaCha8Rng>>,
}

impl Context {
    /// Creates the context, with its coordinators.
    pub fn new(
        config: Arc<BrokerConfig>,
        meta: MetadataHandle,
        replicas: Arc<ReplicaManager>,
    ) -> Self {
        let producer_ids = ProducerIds::new(config.id, meta.clone());
        let groups = Router::new(replicas.clone());
        Self {
            transactions: TransactionRouter::new(replicas.clone(), groups.clone()),
            groups,
            fetch_sessions: FetchSessions::new(config.voters.iter().map(|voter| voter.id)),
            config,
            meta,
            replicas,
            named: Arc::default(),
            producer_ids,
            answers: ResponseBudget::new(RESPONSE_BYTES),
            replica_answers: ResponseBudget::new(RESPONSE_BYTES),
            random: Mutex::new(Lock::TopicIds, None),
        }
    }

    /// Draws a new UUID. The sequence depends on the seed and the broker epoch, so a restart with
    /// the same seed draws different ones.
    fn draw_uuid(&self) -> Uuid {
        let mut random = self.random.lock();
        let random = random.get_or_insert_with(|| {
            let epoch = self.meta.broker_epoch().map_or(-1, |epoch| epoch.get());
            let mut seed = [0; 32];
            seed[..8].copy_from_slice(&self.config.seed.to_le_bytes());
            seed[8..12].copy_from_slice(&self.config.id.get().to_le_bytes());
            seed[12..20].copy_from_slice(&epoch.to_le_bytes());
            ChaCha8Rng::from_seed(seed)
        });
        let mut bytes = [0; 16];
        random.fill_bytes(&mut bytes);
        uuid::Builder::from_random_bytes(bytes).into_uuid()
    }
}

/// Returns the active controller's id if it is alive, else -1.
fn live_controller(ctx: &Context, image: &MetadataImage) -> i32 {
    let controller = ctx.meta.controller();
    let alive = controller.filter(|id| image.live_broker(*id).is_some());
    alive.map_or(-1, |id| id.get())
}

/// The result of a handler.
#[derive(Debug)]
pub enum Reply {
    /// The encoded body of the response, without its header.
    Body(Body),
    /// No response is sent (acks=0).
    NoAnswer,
    /// The connection is closed, and the reason is logged.
    Close(String),
}

/// The second, asynchronous phase of a handler.
pub type Pending = Pin<Box<dyn Future<Output = Reply> + Send>>;

/// Wraps a response that is already complete.
pub fn ready(reply: Reply) -> Pending {
    Box::pin(std::future::ready(reply))
}

/// Encodes a response of `version`. A failure is a broker bug: it is logged and closes the
/// connection.
pub fn encode<R: Encodable>(response: &R, version: i16) -> Reply {
    encode_sharing(response, version, &[])
}

/// Like [`encode`], but sends the record batches in `shared` without copying them. They must be
/// handles on the same memory as fields of `response`.
pub(crate) fn encode_sharing<R: Encodable>(response: &R, version: i16, shared: &[Bytes]) -> Reply {
    match body::encode_sharing(response, version, shared) {
        Ok(body) => Reply::Body(body),
        Err(error) => Reply::Close(format!("response of version {version}: {error}")),
    }
}
