//! An HTTP/1 proxy that injects faults into single requests to a supporting service.
//!
//! Targets, headers and bodies pass unchanged, so signatures stay valid. A connection in another
//! protocol, such as TLS or gRPC, is copied byte for byte.

mod body;
#[cfg(test)]
mod http_test;

use std::collections::BTreeSet;
use std::io;
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Error, anyhow, bail};
use bytes::Bytes;
use harness_base::threads::lock;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http1::{Connection, SendRequest};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use nemesis_core::WireStatus;
use nemesis_core::agent::disk::PointReport;
use nemesis_core::agent::disk::objects::{HttpPoints, ObjectPoints};
use nemesis_core::agent::intercept::NOT_HTTP;
use nemesis_core::http::{HttpEffect, HttpFault, METHODS};
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use body::Body;

const CHECK_WITHIN: Duration = Duration::from_secs(3);
/// A delayed request lands after this time even if its client never repeats it.
const RETRY_WITHIN: Duration = Duration::from_secs(10);
/// A delayed request is kept in memory. A larger one is lost with its connection.
const DELAYED_BYTES_MAX: usize = 128 << 20;
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
const POINT_POLL: Duration = Duration::from_millis(5);

/// The proxy of one service. Dropping it closes the listener and all its connections.
pub struct HttpProxy {
    state: Shared,
    serving: AbortHandle,
}

type Shared = Arc<Mutex<State>>;

#[derive(Default)]
struct State {
    faults: Vec<Active>,
    /// The method and target of each delayed request. Dropping its sender lets it land.
    delayed: Vec<(String, oneshot::Sender<()>)>,
    points: ObjectPoints,
    /// Of the connections that pass through the proxy.
    senders: BTreeSet<SocketAddr>,
}

struct Active {
    fault: HttpFault,
    status: WireStatus,
    rng: ChaCha8Rng,
    /// Dropped with the fault, which ends every wait of its requests.
    lasting: watch::Sender<()>,
}

/// What a fault does to one request.
struct Hit {
    effect: HttpEffect,
    tag: String,
    lasting: watch::Receiver<()>,
}

impl HttpProxy {
    /// Forwards the connections of `listener` to `behind`, or else to their original destination.
    pub fn on(listener: TcpListener, behind: Option<SocketAddr>) -> io::Result<Self> {
        let (address, state) = (listener.local_addr()?, Shared::default());
        let shared = state.clone();
        let serve = async move {
            let mut connections = JoinSet::new();
            loop {
                let Ok((client, sender)) = listener.accept().await else {
                    sleep(ACCEPT_BACKOFF).await;
                    continue;
                };
                // A direct connection to the proxy would be forwarded in a circle.
                let original = client.local_addr().ok().filter(|it| *it != address);
                if let Some(service) = behind.or(original) {
                    let state = shared.clone();
                    lock(&state).senders.insert(sender);
                    connections.spawn(async move {
                        // The client learns of an error when its connection closes.
                        let _ = connection(client, service, state.clone()).await;
                        lock(&state).senders.remove(&sender);
                    });
                }
                while connections.try_join_next().is_some() {}
            }
        };
        let serving = tokio::spawn(serve).abort_handle();
        Ok(Self { state, serving })
    }

    /// Activates a fault, unless one has that tag already.
    pub fn begin(&self, tag: &str, fault: HttpFault) {
        let faults = &mut lock(&self.state).faults;
        if faults.iter().all(|it| it.status.tag != tag) {
            let mut status = WireStatus::default();
            tag.clone_into(&mut status.tag);
            faults.push(Active {
                fault,
                status,
                rng: ChaCha8Rng::seed_from_u64(crc32c::crc32c(tag.as_bytes()).into()),
                lasting: watch::Sender::new(()),
            });
        }
    }

    /// Ends one fault, or all. After the last one, no request waits at a point either.
    pub fn end(&self, tag: Option<&str>) {
        let is_kept = |it: &Active| tag.is_some_and(|tag| tag != it.status.tag);
        let mut state = lock(&self.state);
        state.faults.retain(is_kept);
        if state.faults.is_empty() {
            state.points.release_all();
        }
    }

    /// Executes a request about the points of one sender.
    pub fn points(&self, command: HttpPoints) -> PointReport {
        lock(&self.state).points.execute(command)
    }

    /// The senders of its connections, which a later fault need not reset.
    pub fn senders(&self) -> Vec<SocketAddrV4> {
        let version_4 = |sender: &SocketAddr| match sender {
            SocketAddr::V4(sender) => Some(*sender),
            SocketAddr::V6(_) => None,
        };
        lock(&self.state)
            .senders
            .iter()
            .filter_map(version_4)
            .collect()
    }

    /// The counters of the active faults.
    pub fn status(&self) -> Vec<WireStatus> {
        Vec::from_iter(lock(&self.state).faults.iter().map(|it| it.status.clone()))
    }
}

impl Drop for HttpProxy {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

impl State {
    fn draw(&mut self, request: &Request<Incoming>) -> Option<Hit> {
        let (method, path) = (request.method().as_str(), request.uri().path());
        let faults = self.faults.iter_mut();
        let mut selecting = faults.filter(|it| it.fault.requests.include(method, path));
        selecting.find_map(|it| {
            it.status.seen += 1;
            (it.rng.random_range(0..100) < it.fault.requests.percent).then(|| Hit {
                effect: it.fault.effect,
                tag: it.status.tag.clone(),
                lasting: it.lasting.subscribe(),
            })
        })
    }

    fn count(&mut self, hit: &Hit) {
        let own = self.faults.iter_mut().filter(|it| it.status.tag == hit.tag);
        own.for_each(|it| it.status.hit += 1);
    }
}

impl Hit {
    /// Waits for `work`, or for the end of the fault.
    async fn during(mut self, work: impl Future<Output = ()>) {
        tokio::select! {
            () = work => {}
            _ = self.lasting.changed() => {}
        }
    }
}

async fn connect(service: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(service).await?;
    stream.set_nodelay(true).map(|()| stream)
}

type Upstream = (SendRequest<Body>, Connection<TokioIo<TcpStream>, Body>);

async fn handshake(stream: TcpStream) -> hyper::Result<Upstream> {
    let mut builder = hyper::client::conn::http1::Builder::new();
    builder
        .preserve_header_case(true)
        .handshake(TokioIo::new(stream))
        .await
}

async fn connection(
    mut client: TcpStream,
    service: SocketAddr,
    state: Shared,
) -> Result<(), Error> {
    client.set_nodelay(true)?;
    let peer = client.peer_addr()?;
    let (mut upstream, mut start) = (connect(service).await?, [0; 8]);
    let mut greeting = [0; 1];
    // In some protocols the server speaks first.
    let length = tokio::select! {
        length = client.peek(&mut start) => length?,
        _ = upstream.peek(&mut greeting) => 0,
    };
    let method = start[..length].split(|it| *it == b' ').next();
    if !METHODS.iter().any(|it| Some(it.as_bytes()) == method) {
        tokio::io::copy_bidirectional(&mut client, &mut upstream).await?;
        return Ok(());
    }
    let (sender, upstream) = handshake(upstream).await?;
    let sender = Arc::new(tokio::sync::Mutex::new(sender));
    let respond = hyper::service::service_fn(move |request| {
        let (sender, state) = (sender.clone(), state.clone());
        async move {
            if !passes_point(&request, peer, &state).await {
                drain(request.into_body()).await?;
                return refusal(StatusCode::INTERNAL_SERVER_ERROR.as_u16().into());
            }
            respond(request, (service, &mut *sender.lock().await), &state).await
        }
    });
    let mut builder = hyper::server::conn::http1::Builder::new();
    builder.preserve_header_case(true).auto_date_header(false);
    let mut serving = std::pin::pin!(builder.serve_connection(TokioIo::new(client), respond));
    tokio::select! {
        ended = &mut serving => return Ok(ended?),
        // The last response may not have been passed on yet.
        _ = upstream => serving.as_mut().graceful_shutdown(),
    }
    Ok(serving.await?)
}

/// Waits while a fault keeps the request at its point. Returns false if the request must fail.
async fn passes_point(request: &Request<Incoming>, peer: SocketAddr, state: &Shared) -> bool {
    let method = request.method().as_str();
    let path = request.uri().path();
    let Some(waiting) = lock(state).points.reach(peer, method, path) else {
        return true;
    };
    while !waiting.is_over() {
        sleep(POINT_POLL).await;
    }
    !waiting.has_failed()
}

async fn drain(mut body: Incoming) -> hyper::Result<()> {
    while body.frame().await.transpose()?.is_some() {}
    Ok(())
}

/// An error closes the client's connection.
async fn respond(
    request: Request<Incoming>,
    (service, sender): (SocketAddr, &mut SendRequest<Body>),
    state: &Shared,
) -> Result<Response<Body>, Error> {
    let name = format!("{} {}", request.method(), request.uri());
    let (original, hit) = {
        let mut state = lock(state);
        state.delayed.retain(|it| !it.1.is_closed());
        let original = state.delayed.extract_if(.., |it| it.0 == name).next();
        let hit = original.is_none().then(|| state.draw(&request)).flatten();
        (original, hit)
    };
    let mut forward = async |request| {
        sender.ready().await?;
        sender.send_request(body::once_wanted(request)).await
    };
    let Some(hit) = hit else {
        let response = forward(request.map(body::whole)).await;
        drop(original);
        return Ok(response?.map(body::whole));
    };
    let count = |hit: &Hit| lock(state).count(hit);
    match hit.effect {
        HttpEffect::Error { status } => {
            // A client that is still sending would see a reset instead.
            drain(request.into_body()).await?;
            count(&hit);
            refusal(status)
        }
        HttpEffect::DropResponse => {
            drain(forward(request.map(body::whole)).await?.into_body()).await?;
            count(&hit);
            bail!("the response is dropped")
        }
        HttpEffect::DelayRequest { delay_ms } => {
            let (head, body) = request.into_parts();
            let body = Limited::new(body, DELAYED_BYTES_MAX).collect().await;
            let body = body.map_err(|error| anyhow!(error))?;
            let request = Request::from_parts(head, body::whole(body));
            let (retry, retried) = oneshot::channel();
            lock(state).delayed.push((name, retry));
            count(&hit);
            tokio::spawn(async move {
                hit.during(async {
                    let _ = timeout(RETRY_WITHIN, retried).await;
                    sleep(Duration::from_millis(delay_ms.into())).await;
                })
                .await;
                let (mut sender, upstream) = handshake(connect(service).await?).await?;
                tokio::spawn(upstream);
                Ok::<_, Error>(sender.send_request(request).await?.status())
            });
            bail!("the request is delayed")
        }
        _ if !request.body().is_end_stream() => {
            count(&hit);
            let request = request.map(|it| body::broken(it, hit));
            Ok(forward(request).await?.map(body::whole))
        }
        _ => {
            let response = forward(request.map(body::whole)).await?;
            if response.body().is_end_stream() {
                return Ok(response.map(body::whole));
            }
            count(&hit);
            Ok(response.map(|it| body::broken(it, hit)))
        }
    }
}

/// An error in the form of S3, whose clients read the code.
fn refusal(status: u32) -> Result<Response<Body>, Error> {
    let status = StatusCode::from_u16(status.try_into()?)?;
    let code = match status {
        StatusCode::SERVICE_UNAVAILABLE => "SlowDown".to_owned(),
        StatusCode::INTERNAL_SERVER_ERROR => "InternalError".to_owned(),
        other => other.canonical_reason().unwrap_or("Error").replace(' ', ""),
    };
    let text = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Error><Code>{code}</Code><Message>The \
         nemesis injected this error.</Message></Error>"
    );
    let response = Response::builder()
        .status(status)
        .header("Content-Type", "application/xml");
    Ok(response.body(body::whole(Full::new(Bytes::from(text))))?)
}

/// Checks that a port speaks HTTP/1 in plaintext, before any traffic is diverted.
pub async fn check_protocol(service: SocketAddr) -> Result<(), String> {
    let port = service.port();
    let mut start = [0; 12];
    let request = format!("HEAD / HTTP/1.1\r\nHost: {service}\r\nConnection: close\r\n\r\n");
    let Ok(Ok(mut stream)) = timeout(CHECK_WITHIN, connect(service)).await else {
        return Err(format!("port {port} accepts no connection"));
    };
    let exchange = async {
        stream.write_all(request.as_bytes()).await?;
        stream.read_exact(&mut start).await
    };
    match timeout(CHECK_WITHIN, exchange).await {
        // Go's and nginx's TLS servers refuse a request in plaintext with a response in plaintext.
        Ok(_) if start.ends_with(b"400") && speaks_tls(service).await => {
            Err(format!("port {port} speaks TLS {NOT_HTTP}"))
        }
        Ok(_) if start.starts_with(b"HTTP/1.") => Ok(()),
        Ok(_) => Err(format!(
            "port {port} does not speak HTTP/1 in plaintext {NOT_HTTP}"
        )),
        Err(_) => Err(format!("port {port} did not respond to an HTTP request")),
    }
}

/// A TLS server responds to an empty ClientHello with a record, which is usually an alert.
async fn speaks_tls(service: SocketAddr) -> bool {
    const EMPTY_HELLO: &[u8] = b"\x16\x03\x01\x00\x04\x01\x00\x00\x00";
    const ALERT: &[u8] = b"\x15\x03";
    const HANDSHAKE: &[u8] = b"\x16\x03";
    let mut start = [0; 2];
    let exchange = async {
        let mut stream = connect(service).await?;
        stream.write_all(EMPTY_HELLO).await?;
        stream.read_exact(&mut start).await
    };
    timeout(CHECK_WITHIN / 3, exchange).await.is_ok() && (start == ALERT || start == HANDSHAKE)
}
