//! Dispatches a request frame: parses the header, checks the version and shape, calls the handler,
//! and frames the response.
//!
//! As in Kafka, an unparsable request is logged and closes its connection: without a common version
//! there is no way to respond.

use std::net::IpAddr;
use std::sync::Arc;

use broker_base::types::ListenerKind;
use broker_base::wire::header::{Head, RequestError, RequestHead};
use broker_base::wire::{header, shape};
use broker_rules::group::Client;
use broker_runtime::net::connection::{PendingResponse, Response, Service};
use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use tokio::time::Instant;

use crate::api::metrics::RequestMetrics;
use crate::api::{Context, Reply, route};

/// Serves the requests of one listener.
pub struct Dispatcher {
    context: Arc<Context>,
    listener: ListenerKind,
    metrics: Arc<RequestMetrics>,
}

impl Dispatcher {
    /// Creates the dispatcher for `listener`.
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

    fn begin(
        &self,
        mut frame: Bytes,
        peer: Option<IpAddr>,
    ) -> Result<PendingResponse, RequestError> {
        let mut head = match header::take_head(self.listener, &mut frame)? {
            Head::Request(head) => head,
            Head::UnknownApiVersions { correlation_id } => {
                let head = RequestHead {
                    key: ApiKey::ApiVersions,
                    version: 0,
                    correlation_id,
                    client_id: None,
                };
                let reply = crate::api::api_versions::unsupported(self.listener);
                return Ok(immediate(finish(&head, reply)));
            }
        };
        // The client id is a slice of the frame, and would keep all of it in memory.
        let client_id = head.client_id.take().unwrap_or_default();
        let client = || Client::new(&client_id, peer.map(|peer| format!("/{peer}")));
        let RequestHead { key, version, .. } = head;
        shape::check(key, version, &frame).map_err(|error| RequestError::Shape {
            key,
            version,
            error,
        })?;
        let started = Instant::now();
        let pending = route(&self.context, self.listener, &head, frame, client)?;
        let metrics = self.metrics.clone();
        Ok(Box::pin(async move {
            let reply = pending.await;
            metrics.record(key, started.elapsed());
            finish(&head, reply)
        }))
    }
}

impl Service for Dispatcher {
    /// Backpressure: a Produce waits until there is room for its records. Other requests do not, so
    /// a broker with a slow disk still serves reads.
    async fn admit(&self, frame: &Bytes) {
        if is_produce(frame) {
            self.context.replicas.wait_for_room().await;
        }
    }

    /// Once a Produce has started, its records are accounted for in the partitions' mailboxes.
    fn keeps(&self, frame: &Bytes) -> bool {
        !is_produce(frame)
    }

    /// Only these two handlers may overlap with themselves. Clients send them without waiting, and
    /// they enqueue all their work before they return, so it can share one sync of the log.
    fn pipeline(&self, frame: &Bytes) -> Option<i16> {
        let key = i16::from_be_bytes(*frame.first_chunk()?);
        let pipelined = [ApiKey::Produce, ApiKey::OffsetCommit].map(|key| key as i16);
        pipelined.contains(&key).then_some(key)
    }

    fn call(&self, frame: Bytes) -> PendingResponse {
        self.call_from(frame, None)
    }

    fn call_from(&self, frame: Bytes, peer: Option<IpAddr>) -> PendingResponse {
        match self.begin(frame, peer) {
            Ok(pending) => pending,
            Err(error) => immediate(Response::Close(error.to_string())),
        }
    }
}

fn is_produce(frame: &[u8]) -> bool {
    frame.starts_with(&(ApiKey::Produce as i16).to_be_bytes())
}

fn immediate(response: Response) -> PendingResponse {
    Box::pin(std::future::ready(response))
}

/// Prepends the response header to the body.
pub(crate) fn finish(head: &RequestHead, reply: Reply) -> Response {
    match reply {
        Reply::Body(body) => {
            let RequestHead { key, version, .. } = *head;
            let front = header::response_head(key, version, head.correlation_id, body.len());
            let mut parts = vec![front.freeze()];
            parts.extend(body.into_parts());
            Response::Frame(parts)
        }
        Reply::NoAnswer => Response::Silence,
        Reply::Close(why) => Response::Close(format!("{:?}: {why}", head.key)),
    }
}
