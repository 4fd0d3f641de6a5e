//! The RPC client for other brokers' controller ports: one multiplexed connection per peer.
//!
//! Every call has a deadline. A call that times out or is cancelled leaves the connection open as
//! long as other responses arrive. If none has for a while, the connection is closed and the next
//! call reconnects. After a network partition a new connection works immediately, whereas an old
//! one waits for TCP to retransmit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_base::types::{BrokerId, Endpoint};
use broker_runtime::exec;
use broker_runtime::locks::{AsyncMutex, Lock, Mutex, MutexGuard};
use broker_runtime::net::frame;
use broker_runtime::net::transport::{self, ReadHalf, Transport, WriteHalf};
use bytes::Bytes;
use openraft::error::{
    InstallSnapshotError, NetworkError, RPCError, RaftError, RemoteError, Timeout, Unreachable,
};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{EmptyNode, RPCTypes, RaftNetwork, RaftNetworkFactory};
use tokio::io::BufReader;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::raft_types::{MetaRaft, broker_id, node_id};
use crate::rpc;
use crate::rpc::{Hello, MAX_FRAME_BYTES, Request, Response};

/// Capacity of the send queue for one peer, in frames.
const QUEUE: usize = 256;

/// Why a call got no response. Except for `Connect`, the peer may have executed the request.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    /// Connecting failed, so nothing was sent.
    #[error("cannot connect to broker {peer} at {endpoint}: {reason}")]
    Connect {
        /// The peer.
        peer: BrokerId,
        /// Its address.
        endpoint: String,
        /// The operating system's error.
        reason: String,
    },
    /// The connection closed before the response arrived.
    #[error("broker {0} closed the connection")]
    Closed(BrokerId),
    /// The deadline passed.
    #[error("no answer from broker {peer} within {timeout:?}")]
    TimedOut {
        /// The peer.
        peer: BrokerId,
        /// The call's timeout.
        timeout: Duration,
    },
    /// The response has the wrong type: the peer speaks another protocol, or refuses this broker.
    #[error("broker {peer} answered {what}")]
    Unexpected {
        /// The peer.
        peer: BrokerId,
        /// The response.
        what: String,
    },
}

/// A task that is aborted when this handle is dropped.
#[derive(Debug)]
pub struct OwnedTask(JoinHandle<()>);

impl OwnedTask {
    /// Spawns `task`.
    pub fn spawn(name: &'static str, task: impl Future<Output = ()> + Send + 'static) -> Self {
        Self(exec::spawn(name, task))
    }
}

impl Drop for OwnedTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// In-flight calls by call number; `None` once the connection has closed.
type Waiting = Option<BTreeMap<u64, oneshot::Sender<Response>>>;

#[derive(Debug)]
struct LinkState {
    waiting: Mutex<Waiting>,
    last_response: Mutex<Instant>,
    next_call: AtomicU64,
}

impl LinkState {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock()
    }

    fn last_response(&self) -> MutexGuard<'_, Instant> {
        self.last_response.lock()
    }

    /// Fails all in-flight calls and marks the connection as closed.
    fn end(&self) {
        self.waiting().take();
    }
}

/// One connection.
#[derive(Debug)]
struct Link {
    state: Arc<LinkState>,
    frames: mpsc::Sender<Bytes>,
    _tasks: [OwnedTask; 2],
}

impl Link {
    fn start(peer: BrokerId, (reader, writer): (ReadHalf, WriteHalf)) -> Self {
        let (frames, queue) = mpsc::channel(QUEUE);
        let state = Arc::new(LinkState {
            waiting: Mutex::new(Lock::PeerCalls, Some(BTreeMap::new())),
            last_response: Mutex::new(Lock::PeerHeard, tokio::time::Instant::now()),
            next_call: AtomicU64::new(1),
        });
        let reading = read_responses(peer, reader, state.clone());
        let writing = write_frames(writer, queue, state.clone());
        Self {
            state,
            frames,
            _tasks: [
                OwnedTask::spawn("controller-read", reading),
                OwnedTask::spawn("controller-write", writing),
            ],
        }
    }

    fn is_open(&self) -> bool {
        self.state.waiting().is_some()
    }
}

async fn read_responses(peer: BrokerId, reader: ReadHalf, state: Arc<LinkState>) {
    let mut reader = BufReader::with_capacity(16 << 10, reader);
    while let Ok(Some(frame)) = frame::read_frame(&mut reader, MAX_FRAME_BYTES).await {
        let (call, response) = match rpc::decode::<Response>(frame) {
            Ok((call, response, _)) => (call, response),
            Err(error) => {
                tracing::warn!(%peer, %error, "unreadable answer on the controller port");
                break;
            }
        };
        if let Response::Refused(reason) = response {
            tracing::error!(%peer, reason, "refused on the controller port");
            break;
        }
        *state.last_response() = tokio::time::Instant::now();
        let waiting = state.waiting().as_mut().and_then(|w| w.remove(&call));
        if let Some(caller) = waiting {
            // The caller may have given up.
            let _ = caller.send(response);
        }
    }
    state.end();
}

async fn write_frames(
    mut writer: WriteHalf,
    mut queue: mpsc::Receiver<Bytes>,
    state: Arc<LinkState>,
) {
    while let Some(frame) = queue.recv().await {
        if transport::send(&mut writer, &frame).await.is_err() {
            break;
        }
    }
    state.end();
}

/// A guard that removes a call without a response, and closes the connection if it has been silent.
struct Call<'a> {
    link: &'a Link,
    number: u64,
    silence: Duration,
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let in_flight = match self.link.state.waiting().as_mut() {
            Some(waiting) => waiting.remove(&self.number).is_some(),
            None => false,
        };
        let silent = self.link.state.last_response().elapsed() >= self.silence;
        if in_flight && silent {
            self.link.state.end();
        }
    }
}

/// Another voter.
#[derive(Debug)]
pub struct Peer {
    /// The peer's broker id.
    pub id: BrokerId,
    endpoint: Endpoint,
    transport: Transport,
    hello: Hello,
    /// The connection is closed if it is silent for this long while a response is due.
    silence: Duration,
    /// Held while connecting, so that callers share the attempt.
    link: AsyncMutex<Option<Arc<Link>>>,
    /// When the peer last acknowledged an append from this broker as leader.
    followed: Mutex<Option<Instant>>,
}

impl Peer {
    /// Creates a peer without connecting.
    pub fn new(
        me: BrokerId,
        id: BrokerId,
        endpoint: Endpoint,
        voters: Vec<BrokerId>,
        silence: Duration,
        transport: Transport,
    ) -> Self {
        let hello = Hello {
            from: me,
            to: id,
            voters,
        };
        Self {
            id,
            endpoint,
            transport,
            hello,
            silence,
            link: AsyncMutex::new(Lock::PeerConnection, None),
            followed: Mutex::new(Lock::PeerFollowed, None),
        }
    }

    /// Sends a request and waits for its response. Dropping the future cancels the call.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn call(&self, request: Request, timeout: Duration) -> Result<Response, CallError> {
        let exchange = self.exchange(request, timeout);
        match tokio::time::timeout(timeout, exchange).await {
            Ok(response) => response,
            Err(_) => {
                let peer = self.id;
                Err(CallError::TimedOut { peer, timeout })
            }
        }
    }

    async fn exchange(&self, request: Request, timeout: Duration) -> Result<Response, CallError> {
        let link = self.connected(timeout).await?;
        let closed = || CallError::Closed(self.id);
        let number = link.state.next_call.fetch_add(1, Ordering::Relaxed);
        let (caller, response) = oneshot::channel();
        match link.state.waiting().as_mut() {
            Some(waiting) => waiting.insert(number, caller),
            None => return Err(closed()),
        };
        let _call = Call {
            link: &link,
            number,
            silence: self.silence,
        };
        let frame = rpc::encode_request(number, request);
        link.frames.send(frame).await.map_err(|_| closed())?;
        response.await.map_err(|_| closed())
    }

    async fn connected(&self, timeout: Duration) -> Result<Arc<Link>, CallError> {
        let mut link = self.link.lock().await;
        if let Some(link) = link.as_ref().filter(|link| link.is_open()) {
            return Ok(link.clone());
        }
        *link = None;
        let stream = self.transport.connect(&self.endpoint, timeout).await;
        let stream = stream.map_err(|error| CallError::Connect {
            peer: self.id,
            endpoint: format!("{}:{}", self.endpoint.host, self.endpoint.port),
            reason: error.to_string(),
        })?;
        let made = Arc::new(Link::start(self.id, stream));
        let hello = rpc::encode(0, &self.hello, b"");
        if made.frames.send(hello).await.is_err() {
            return Err(CallError::Closed(self.id));
        }
        Ok(link.insert(made).clone())
    }

    /// When the peer last acknowledged an append from this broker.
    pub(crate) fn last_followed(&self) -> Option<Instant> {
        *self.followed.lock()
    }

    fn followed(&self) {
        *self.followed.lock() = Some(tokio::time::Instant::now());
    }
}

/// All other voters.
#[derive(Clone, Debug)]
pub struct Peers {
    peers: Arc<BTreeMap<BrokerId, Arc<Peer>>>,
    me: BrokerId,
    backoff: Duration,
}

impl Peers {
    /// The peers of `me`. `backoff` is Raft's delay before it retries an unreachable peer.
    pub fn new(me: BrokerId, peers: Vec<Peer>, backoff: Duration) -> Self {
        let peers = peers.into_iter().map(|peer| (peer.id, Arc::new(peer)));
        Self {
            peers: Arc::new(peers.collect()),
            me,
            backoff,
        }
    }

    /// Looks up a peer.
    pub fn get(&self, id: BrokerId) -> Option<&Arc<Peer>> {
        self.peers.get(&id)
    }

    /// Iterates over all peers.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Peer>> {
        self.peers.values()
    }

    /// The size of a majority of all voters.
    pub fn majority(&self) -> usize {
        self.peers.len().div_ceil(2) + 1
    }

    /// Whether a majority, including this broker, has acknowledged it as leader within `span`.
    pub(crate) fn in_touch(&self, span: Duration) -> bool {
        let fresh = |peer: &&Arc<Peer>| peer.last_followed().is_some_and(|at| at.elapsed() <= span);
        1 + self.iter().filter(fresh).count() >= self.majority()
    }
}

impl RaftNetworkFactory<MetaRaft> for Peers {
    type Network = RaftClient;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> RaftClient {
        RaftClient {
            peer: self.get(broker_id(target)).cloned(),
            target,
            me: node_id(self.me),
            backoff: self.backoff,
        }
    }
}

/// openraft's network client for one peer.
pub struct RaftClient {
    /// `None` for a node in Raft's membership that is not a configured voter.
    peer: Option<Arc<Peer>>,
    target: u64,
    me: u64,
    backoff: Duration,
}

type Failed<E> = RPCError<u64, EmptyNode, E>;

impl RaftClient {
    async fn call<E: std::error::Error>(
        &self,
        request: Request,
        action: RPCTypes,
        timeout: Duration,
    ) -> Result<Response, Failed<E>> {
        let Some(peer) = &self.peer else {
            let error = CallError::Connect {
                peer: broker_id(self.target),
                endpoint: "nowhere".to_owned(),
                reason: "it is not among the voters in the settings".to_owned(),
            };
            return Err(RPCError::Unreachable(Unreachable::new(&error)));
        };
        peer.call(request, timeout)
            .await
            .map_err(|error| match error {
                CallError::Connect { .. } => RPCError::Unreachable(Unreachable::new(&error)),
                CallError::TimedOut { timeout, .. } => RPCError::Timeout(Timeout {
                    action,
                    id: self.me,
                    target: self.target,
                    timeout,
                }),
                other => RPCError::Network(NetworkError::new(&other)),
            })
    }

    fn remote<E: std::error::Error>(&self, error: E) -> Failed<E> {
        RPCError::RemoteError(RemoteError::new(self.target, error))
    }

    fn unexpected<E: std::error::Error>(&self, response: &Response) -> Failed<E> {
        let error = CallError::Unexpected {
            peer: broker_id(self.target),
            what: format!("{response:?}"),
        };
        RPCError::Network(NetworkError::new(&error))
    }
}

impl RaftNetwork<MetaRaft> for RaftClient {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<MetaRaft>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, Failed<RaftError<u64>>> {
        let request = Request::Append(rpc);
        let action = RPCTypes::AppendEntries;
        match self.call(request, action, option.hard_ttl()).await? {
            Response::Append(result) => {
                if let (Some(peer), Ok(response)) = (&self.peer, &result)
                    && !matches!(response, AppendEntriesResponse::HigherVote(_))
                {
                    peer.followed();
                }
                result.map_err(|error| self.remote(error))
            }
            other => Err(self.unexpected(&other)),
        }
    }

    async fn install_snapshot(
        &mut self,
        rpc: InstallSnapshotRequest<MetaRaft>,
        option: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, Failed<RaftError<u64, InstallSnapshotError>>> {
        let request = Request::Snapshot(rpc);
        let action = RPCTypes::InstallSnapshot;
        match self.call(request, action, option.hard_ttl()).await? {
            Response::Snapshot(result) => result.map_err(|error| self.remote(error)),
            other => Err(self.unexpected(&other)),
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<u64>,
        option: RPCOption,
    ) -> Result<VoteResponse<u64>, Failed<RaftError<u64>>> {
        let request = Request::Vote(rpc);
        match self
            .call(request, RPCTypes::Vote, option.hard_ttl())
            .await?
        {
            Response::Vote(result) => result.map_err(|error| self.remote(error)),
            other => Err(self.unexpected(&other)),
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(self.backoff))
    }
}
