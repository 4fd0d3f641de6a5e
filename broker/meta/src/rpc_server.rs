//! The controller listener: handshake validation and limits on concurrent calls.
//!
//! Only each peer's newest connection is served. A peer that reconnects has abandoned its earlier
//! requests, and a proposal still in flight on the old connection must not be executed after its
//! successor on the new one.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use broker_base::types::BrokerId;
use broker_runtime::locks::{Lock, Mutex};
use broker_runtime::net::transport::{self, ReadHalf, Transport, WriteHalf};
use broker_runtime::net::{TcpListener, TcpStream, frame};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::io::BufReader;
use tokio::sync::mpsc;

use crate::raft::Core;
use crate::raft_net::OwnedTask;
use crate::rpc;
use crate::rpc::{Hello, MAX_FRAME_BYTES, ProposeResponse, Request, Response};

/// The pauses before each probe of a peer whose connection has ended.
const PROBE_PAUSES: [Duration; 2] = [Duration::ZERO, Duration::from_millis(50)];
/// Maximum concurrent connections. Each peer needs one; any others are stale or not from peers.
const MAX_CONNECTIONS: usize = 64;
/// Maximum proposals in flight per connection. Further ones get `Busy`.
const MAX_PROPOSALS: usize = 512;
/// Maximum calls in flight per connection. Beyond it, the connection is not read.
const MAX_CALLS: usize = 1024;
/// Timeout for the handshake, and for writing a response.
const IO_TIMEOUT: Duration = Duration::from_secs(5);

type InProgress = FuturesUnordered<Pin<Box<dyn Future<Output = Bytes> + Send>>>;

/// Accepts connections until it is dropped, which closes all of them.
pub async fn serve(core: Arc<Core>, listener: TcpListener, transport: Transport) {
    let newest = Arc::new(Newest::default());
    let mut connections: BTreeMap<u64, OwnedTask> = BTreeMap::new();
    let (ended, mut ends) = mpsc::channel::<u64>(MAX_CONNECTIONS);
    let mut serial = 0;
    loop {
        tokio::select! {
            biased;
            Some(serial) = ends.recv() => {
                connections.remove(&serial);
            }
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => {
                let Ok((stream, _)) = accepted else {
                    // Usually the process is out of file descriptors, so wait for some to be
                    // closed.
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    continue;
                };
                serial += 1;
                let connection = Connection {
                    core: core.clone(),
                    newest: newest.clone(),
                    serial,
                };
                let (ended, transport) = (ended.clone(), transport.clone());
                let task = async move {
                    let serial = connection.serial;
                    connection.run(stream, &transport).await;
                    // The listener may be gone.
                    let _ = ended.send(serial).await;
                };
                connections.insert(serial, OwnedTask::spawn("controller-connection", task));
            }
        }
    }
}

/// The serial number of each peer's most recently accepted connection.
struct Newest(Mutex<BTreeMap<BrokerId, u64>>);

impl Default for Newest {
    fn default() -> Self {
        Self(Mutex::new(Lock::ControllerConnections, BTreeMap::new()))
    }
}

impl Newest {
    /// Whether connection `serial` is the newest of `peer`, recording it if so.
    fn is(&self, peer: BrokerId, serial: u64) -> bool {
        let mut newest = self.0.lock();
        let known = newest.entry(peer).or_insert(serial);
        *known = serial.max(*known);
        *known == serial
    }
}

struct Connection {
    core: Arc<Core>,
    newest: Arc<Newest>,
    serial: u64,
}

impl Connection {
    async fn run(self, stream: TcpStream, transport: &Transport) {
        if broker_runtime::net::tune(&stream).is_err() {
            return;
        }
        let (reader, mut writer) = match transport.accept(stream).await {
            Ok(halves) => halves,
            Err(reason) if reason.kind() == std::io::ErrorKind::InvalidData => {
                return tracing::warn!(%reason, "connection to the controller port refused");
            }
            Err(_) => return,
        };
        let mut reader = BufReader::with_capacity(16 << 10, reader);
        let hello = tokio::time::timeout(IO_TIMEOUT, read_hello(&mut reader)).await;
        let peer = match hello.unwrap_or_else(|_| Err("it did not say who it is".to_owned())) {
            Ok(None) => return,
            Ok(Some(hello)) => self.admit(&hello).map(|()| hello.from),
            Err(reason) => Err(reason),
        };
        match peer {
            Ok(peer) => self.serve(peer, reader, writer).await,
            Err(reason) => {
                tracing::warn!(reason, "connection to the controller port refused");
                let refusal = rpc::encode(0, &Response::Refused(reason), b"");
                let _ =
                    tokio::time::timeout(IO_TIMEOUT, transport::send(&mut writer, &refusal)).await;
            }
        }
    }

    fn admit(&self, hello: &Hello) -> Result<(), String> {
        let me = self.core.config.id;
        if hello.to != me {
            return Err(format!(
                "broker {} took this one for broker {}, but it is {me}: its voters have a wrong \
                 address",
                hello.from, hello.to
            ));
        }
        let mut voters: Vec<BrokerId> = self.core.config.voters.iter().map(|v| v.id).collect();
        voters.sort_unstable();
        if hello.voters != voters || !voters.contains(&hello.from) || hello.from == me {
            return Err(format!(
                "broker {} has voters {:?}, this broker {me} has {voters:?}: give all the same",
                hello.from, hello.voters
            ));
        }
        Ok(())
    }

    async fn serve(self, peer: BrokerId, reader: BufReader<ReadHalf>, writer: WriteHalf) {
        if !self.newest.is(peer, self.serial) {
            return;
        }
        let (requests, queue) = mpsc::channel(16);
        let reading = read_requests(peer, reader, requests);
        let working = self.work(peer, queue, writer);
        tokio::select! {
            biased;
            () = reading => {}
            () = working => {}
        }
        if self.newest.is(peer, self.serial) {
            let core = &self.core;
            let grace = core.config.broker_heartbeat_interval * 2;
            core.sessions().disconnected(core.now(), peer, grace);
            // An exiting process may close this connection before its listener.
            for pause in PROBE_PAUSES {
                tokio::time::sleep(pause).await;
                let is_refused = core.is_refused_by(peer).await;
                if !self.newest.is(peer, self.serial) {
                    return;
                } else if is_refused {
                    return core.note_refusal(peer);
                }
            }
        }
    }

    /// Executes requests concurrently, and writes each response as soon as it is ready.
    async fn work(
        &self,
        peer: BrokerId,
        mut queue: mpsc::Receiver<(u64, Request)>,
        mut writer: WriteHalf,
    ) {
        let mut in_progress = InProgress::new();
        let proposals = Arc::new(());
        loop {
            tokio::select! {
                biased;
                Some(response) = in_progress.next(), if !in_progress.is_empty() => {
                    let write = transport::send(&mut writer, &response);
                    let written = tokio::time::timeout(IO_TIMEOUT, write).await;
                    if !matches!(written, Ok(Ok(()))) {
                        return;
                    }
                }
                next = queue.recv(), if in_progress.len() < MAX_CALLS => {
                    let Some((call, request)) = next else { return };
                    if !self.newest.is(peer, self.serial) {
                        return;
                    }
                    in_progress.push(self.begin(call, request, &proposals));
                }
            }
        }
    }

    fn begin(
        &self,
        call: u64,
        request: Request,
        proposals: &Arc<()>,
    ) -> Pin<Box<dyn Future<Output = Bytes> + Send>> {
        let core = self.core.clone();
        // Each proposal in progress holds a clone.
        let slot = proposals.clone();
        let crowded = Arc::strong_count(&slot) > MAX_PROPOSALS + 1;
        if crowded && matches!(request, Request::Propose(_)) {
            let busy = rpc::encode(call, &Response::Propose(ProposeResponse::Busy), b"");
            return Box::pin(std::future::ready(busy));
        }
        Box::pin(async move {
            let slot = matches!(request, Request::Propose(_)).then_some(slot);
            let response = core.handle_request(request).await;
            drop(slot);
            rpc::encode(call, &response, b"")
        })
    }
}

async fn read_hello(reader: &mut BufReader<ReadHalf>) -> Result<Option<Hello>, String> {
    let frame = frame::read_frame(reader, MAX_FRAME_BYTES).await;
    let Some(frame) = frame.map_err(|error| error.to_string())? else {
        return Ok(None);
    };
    let (_, hello, _) = rpc::decode(frame).map_err(|error| error.to_string())?;
    Ok(Some(hello))
}

async fn read_requests(
    peer: BrokerId,
    mut reader: BufReader<ReadHalf>,
    requests: mpsc::Sender<(u64, Request)>,
) {
    loop {
        let frame = match frame::read_frame(&mut reader, MAX_FRAME_BYTES).await {
            Ok(Some(frame)) => frame,
            Ok(None) => return,
            Err(error) => {
                tracing::debug!(%peer, %error, "connection on the controller port ended");
                return;
            }
        };
        match rpc::decode_request(frame) {
            Ok(request) => {
                if requests.send(request).await.is_err() {
                    return;
                }
            }
            Err(error) => {
                tracing::warn!(%peer, %error, "unreadable request on the controller port");
                return;
            }
        }
    }
}
