//! From a frame to its handler: header, table of versions, shape, decoding, one match.
//!
//! What cannot be understood closes its connection with a line in the log that says why, as in
//! Kafka: without a version that both sides speak there is no way to answer.

use std::net::IpAddr;
use std::sync::Arc;

use broker_base::types::ListenerKind;
use broker_group::Client;
use broker_net::connection::{Answer, PendingAnswer, Service};
use broker_wire::header::{Head, RequestError, RequestHead};
use broker_wire::{header, shape};
use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::Decodable;
use tokio::time::Instant;

use crate::group::{admin, members, offsets};
use crate::metrics::RequestMetrics;
use crate::{Context, Pending, Reply};

/// Serves the requests of one listener.
pub struct Dispatcher {
    context: Arc<Context>,
    listener: ListenerKind,
    metrics: Arc<RequestMetrics>,
}

impl Dispatcher {
    /// For the listener `listener`.
    #[must_use]
    pub fn new(
        context: Arc<Context>,
        listener: ListenerKind,
        metrics: Arc<RequestMetrics>,
    ) -> Self {
        Self {
            context,
            listener,
            metrics,
        }
    }

    fn begin(&self, mut frame: Bytes, peer: Option<IpAddr>) -> Result<PendingAnswer, RequestError> {
        let mut head = match header::take_head(self.listener, &mut frame)? {
            Head::Request(head) => head,
            Head::UnknownApiVersions { correlation_id } => {
                let head = RequestHead {
                    key: ApiKey::ApiVersions,
                    version: 0,
                    correlation_id,
                    client_id: None,
                };
                let reply = crate::api_versions::unsupported(self.listener);
                return Ok(at_once(finish(&head, reply)));
            }
        };
        // It is a part of the frame, which is not to be kept for it.
        let client_id = head.client_id.take().unwrap_or_default();
        let client = || Client::new(&client_id, peer.map(|peer| format!("/{peer}")));
        let RequestHead { key, version, .. } = head;
        shape::check(key, version, &frame).map_err(|error| RequestError::Shape {
            key,
            version,
            error,
        })?;
        let begun = Instant::now();
        let pending = self.route(key, version, frame, client)?;
        let metrics = self.metrics.clone();
        Ok(Box::pin(async move {
            let reply = pending.await;
            metrics.answered(key, begun.elapsed());
            finish(&head, reply)
        }))
    }

    /// From an API to its handler.
    fn route(
        &self,
        key: ApiKey,
        version: i16,
        body: Bytes,
        client: impl FnOnce() -> Client,
    ) -> Result<Pending, RequestError> {
        let ctx = &self.context;
        Ok(match key {
            ApiKey::Produce => crate::produce::handle(ctx, version, decode(key, version, body)?),
            ApiKey::Fetch => {
                let request = decode(key, version, body)?;
                match self.listener {
                    ListenerKind::Client => crate::fetch::handle(ctx, version, request),
                    ListenerKind::Replication => {
                        crate::replica_fetch::handle(ctx, version, request)
                    }
                }
            }
            ApiKey::ListOffsets => {
                crate::list_offsets::handle(ctx, version, decode(key, version, body)?)
            }
            ApiKey::OffsetForLeaderEpoch => {
                crate::offset_for_leader_epoch::handle(ctx, version, decode(key, version, body)?)
            }
            ApiKey::Metadata => crate::metadata::handle(ctx, version, decode(key, version, body)?),
            ApiKey::ApiVersions => {
                let request = decode(key, version, body)?;
                crate::api_versions::handle(ctx, self.listener, version, request)
            }
            ApiKey::FindCoordinator => {
                crate::find_coordinator::handle(ctx, version, decode(key, version, body)?)
            }
            ApiKey::OffsetCommit => offsets::commit(ctx, version, decode(key, version, body)?),
            ApiKey::OffsetFetch => offsets::fetch(ctx, version, decode(key, version, body)?),
            ApiKey::JoinGroup => members::join(ctx, client(), version, decode(key, version, body)?),
            ApiKey::Heartbeat => members::heartbeat(ctx, version, decode(key, version, body)?),
            ApiKey::LeaveGroup => members::leave(ctx, version, decode(key, version, body)?),
            ApiKey::SyncGroup => members::sync(ctx, version, decode(key, version, body)?),
            ApiKey::DescribeGroups => admin::describe(ctx, version, decode(key, version, body)?),
            ApiKey::ListGroups => admin::list(ctx, version, decode(key, version, body)?),
            ApiKey::DeleteGroups => admin::delete(ctx, version, decode(key, version, body)?),
            ApiKey::OffsetDelete => offsets::delete(ctx, version, decode(key, version, body)?),
            ApiKey::ConsumerGroupHeartbeat => {
                members::consumer_heartbeat(ctx, client(), version, decode(key, version, body)?)
            }
            ApiKey::ConsumerGroupDescribe => {
                admin::describe_consumer(ctx, version, decode(key, version, body)?)
            }
            ApiKey::CreateTopics => {
                crate::create_topics::handle(ctx, version, decode(key, version, body)?)
            }
            ApiKey::DeleteRecords => {
                crate::delete_records::handle(ctx, version, decode(key, version, body)?)
            }
            ApiKey::InitProducerId => {
                crate::init_producer_id::handle(ctx, version, decode(key, version, body)?)
            }
            ApiKey::DescribeConfigs => {
                crate::describe_configs::handle(ctx, version, decode(key, version, body)?)
            }
            ApiKey::DescribeCluster => {
                crate::describe_cluster::handle(ctx, version, decode(key, version, body)?)
            }
            ApiKey::DeleteTopics => {
                crate::delete_topics::handle(ctx, version, decode(key, version, body)?)
            }
            ApiKey::AlterConfigs => {
                crate::alter_configs::handle(ctx, version, decode(key, version, body)?)
            }
            ApiKey::AlterReplicaLogDirs => {
                crate::alter_replica_log_dirs::handle(ctx, version, decode(key, version, body)?)
            }
            ApiKey::DescribeLogDirs => {
                crate::describe_log_dirs::handle(ctx, version, decode(key, version, body)?)
            }
            ApiKey::CreatePartitions => {
                crate::create_partitions::handle(ctx, version, decode(key, version, body)?)
            }
            ApiKey::ElectLeaders => {
                crate::elect_leaders::handle(ctx, version, decode(key, version, body)?)
            }
            ApiKey::IncrementalAlterConfigs => {
                crate::alter_configs::handle_incremental(ctx, version, decode(key, version, body)?)
            }
            ApiKey::AlterPartitionReassignments => crate::alter_partition_reassignments::handle(
                ctx,
                version,
                decode(key, version, body)?,
            ),
            ApiKey::ListPartitionReassignments => crate::list_partition_reassignments::handle(
                ctx,
                version,
                decode(key, version, body)?,
            ),
            ApiKey::DescribeQuorum => {
                crate::describe_quorum::handle(ctx, version, decode(key, version, body)?)
            }
            ApiKey::ListConfigResources => {
                crate::list_config_resources::handle(ctx, version, decode(key, version, body)?)
            }
            ApiKey::DescribeTopicPartitions => {
                crate::describe_topic_partitions::handle(ctx, version, decode(key, version, body)?)
            }
            ApiKey::SaslHandshake => crate::sasl::handshake_out_of_turn(version),
            ApiKey::SaslAuthenticate => crate::sasl::authenticate_out_of_turn(version),
            ApiKey::DescribeUserScramCredentials => crate::describe_user_scram_credentials::handle(
                ctx,
                version,
                decode(key, version, body)?,
            ),
            ApiKey::AlterUserScramCredentials => crate::alter_user_scram_credentials::handle(
                ctx,
                version,
                decode(key, version, body)?,
            ),
            ApiKey::DescribeClientQuotas => crate::describe_client_quotas::handle(version),
            _ => unreachable!("{key:?} is in the table of versions but has no handler"),
        })
    }
}

impl Service for Dispatcher {
    /// Records have to have somewhere to go before they are taken in. Nothing else waits for
    /// that: a broker whose disk is slow still answers who asks for what it has.
    async fn admit(&self, frame: &Bytes) {
        if is_produce(frame) {
            self.context.replicas.wait_for_room().await;
        }
    }

    /// Records are in the partitions' mailboxes once a Produce was begun, and counted there.
    fn keeps(&self, frame: &Bytes) -> bool {
        !is_produce(frame)
    }

    fn call(&self, frame: Bytes) -> PendingAnswer {
        self.call_from(frame, None)
    }

    fn call_from(&self, frame: Bytes, peer: Option<IpAddr>) -> PendingAnswer {
        match self.begin(frame, peer) {
            Ok(pending) => pending,
            Err(error) => at_once(Answer::Close(error.to_string())),
        }
    }
}

fn is_produce(frame: &[u8]) -> bool {
    frame.starts_with(&(ApiKey::Produce as i16).to_be_bytes())
}

fn at_once(answer: Answer) -> PendingAnswer {
    Box::pin(std::future::ready(answer))
}

pub(crate) fn decode<R: Decodable>(
    key: ApiKey,
    version: i16,
    mut body: Bytes,
) -> Result<R, RequestError> {
    R::decode(&mut body, version).map_err(|error| RequestError::Body {
        key,
        version,
        what: error.to_string(),
    })
}

/// Puts the header before the body.
pub(crate) fn finish(head: &RequestHead, reply: Reply) -> Answer {
    match reply {
        Reply::Body(body) => {
            let RequestHead { key, version, .. } = *head;
            let front = header::response_head(key, version, head.correlation_id, body.len());
            let mut parts = vec![front.freeze()];
            parts.extend(body.into_parts());
            Answer::Frame(parts)
        }
        Reply::NoAnswer => Answer::Silence,
        Reply::Close(why) => Answer::Close(format!("{:?}: {why}", head.key)),
    }
}
