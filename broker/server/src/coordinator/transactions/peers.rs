//! Requests about transactions to the replication listeners of other brokers.
//!
//! Each broker has a queue and a few connections with one request at a time. While a connection is
//! free, a call is sent at once. Otherwise calls accumulate, and share the next request.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker_base::types::BrokerId;
use broker_meta::handle::MetadataHandle;
use broker_rules::config::BrokerConfig;
use broker_rules::txn::Outcome;
use broker_runtime::exec;
use broker_runtime::net::client::{CallError, Connection};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kafka_protocol::ResponseError;
use tokio::sync::{mpsc, oneshot};
use tracing::debug;

use super::peer_requests::PeerRequest;
use crate::replica::manager::ReplicaManager;

/// Connections to one broker.
const CONNECTIONS: usize = 4;
/// Maximum calls in one request, and in one broker's queue.
const CALLS_PER_REQUEST: usize = 1024;
const QUEUE: usize = 64 << 10;
const MAX_RESPONSE_BYTES: usize = 16 << 20;
/// Timeout for connecting, and for a response.
const TIMEOUT: Duration = Duration::from_secs(2);

type Call<R> = (R, oneshot::Sender<Outcome<<R as PeerRequest>::Output>>);

/// The tasks start with the first call, and stop when this is dropped.
pub(super) struct Peers<R: PeerRequest> {
    config: Arc<BrokerConfig>,
    meta: MetadataHandle,
    queues: OnceLock<BTreeMap<BrokerId, mpsc::Sender<Call<R>>>>,
}

impl<R: PeerRequest> Peers<R> {
    pub fn new(replicas: &ReplicaManager) -> Self {
        Self {
            config: replicas.config.clone(),
            meta: replicas.meta.clone(),
            queues: OnceLock::new(),
        }
    }

    /// Sends `request` to `broker`. After NETWORK_EXCEPTION it may still take effect.
    pub async fn call(&self, broker: BrokerId, request: R) -> Outcome<R::Output> {
        let queues = self.queues.get_or_init(|| {
            let others = self
                .config
                .voters
                .iter()
                .filter(|voter| voter.id != self.config.id);
            others
                .map(|voter| (voter.id, self.start(voter.id)))
                .collect()
        });
        let queue = queues
            .get(&broker)
            .ok_or(ResponseError::BrokerNotAvailable)?;
        let (reply, response) = oneshot::channel();
        // If the queue is full, the reply is dropped.
        let _ = queue.try_send((request, reply));
        response
            .await
            .unwrap_or(Err(ResponseError::NetworkException))
    }

    fn start(&self, id: BrokerId) -> mpsc::Sender<Call<R>> {
        let (queue, calls) = mpsc::channel(QUEUE);
        let peer = Peer {
            id,
            client_id: format!("transactions-{}", self.config.id),
            meta: self.meta.clone(),
        };
        exec::spawn("transaction-peer", async move { peer.run(calls).await });
        queue
    }
}

struct Peer {
    id: BrokerId,
    client_id: String,
    meta: MetadataHandle,
}

impl Peer {
    async fn run<R: PeerRequest>(&self, mut queue: mpsc::Receiver<Call<R>>) {
        let (mut idle, mut calls) = (Vec::new(), Vec::new());
        let mut in_flight = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(connection) = in_flight.next(), if !in_flight.is_empty() => {
                    idle.extend(connection);
                }
                count = queue.recv_many(&mut calls, CALLS_PER_REQUEST),
                    if in_flight.len() < CONNECTIONS =>
                {
                    if count == 0 {
                        return;
                    }
                    calls.retain(|(_, reply)| !reply.is_closed());
                    if !calls.is_empty() {
                        in_flight.push(self.send(idle.pop(), std::mem::take(&mut calls)));
                    }
                }
            }
        }
    }

    /// Sends the calls in one request. Returns the connection if it is still usable.
    async fn send<R: PeerRequest>(
        &self,
        idle: Option<Connection>,
        calls: Vec<Call<R>>,
    ) -> Option<Connection> {
        let (requests, replies): (Vec<_>, Vec<_>) = calls.into_iter().unzip();
        let request = R::encode(&requests);
        let was_idle = idle.is_some();
        let mut outcome = self.exchange::<R>(idle, &request).await;
        // The other end may have closed an idle connection long ago. Duplicates are harmless.
        if was_idle
            && outcome
                .as_ref()
                .is_err_and(|it| !matches!(it, CallError::TimedOut { .. }))
        {
            outcome = self.exchange::<R>(None, &request).await;
        }
        let failed = |error: &CallError| debug!(broker = %self.id, %error, "no response");
        let (connection, response) = outcome.inspect_err(failed).ok()?;
        for (reply, outcome) in replies.into_iter().zip(R::outcomes(response)) {
            // The caller may have given up.
            let _ = reply.send(outcome);
        }
        Some(connection)
    }

    async fn exchange<R: PeerRequest>(
        &self,
        idle: Option<Connection>,
        request: &R::Request,
    ) -> Result<(Connection, R::Response), CallError> {
        let mut connection = match idle {
            Some(connection) => connection,
            None => {
                let broker = self.meta.image().brokers.get(&self.id).cloned();
                let broker =
                    broker.ok_or_else(|| CallError::Closed(format!("broker {}", self.id)))?;
                Connection::open(
                    self.meta.transport(),
                    &broker.replication,
                    &self.client_id,
                    MAX_RESPONSE_BYTES,
                    TIMEOUT,
                )
                .await?
            }
        };
        let response = connection.call(request, R::VERSION, TIMEOUT).await?;
        Ok((connection, response))
    }
}
