//! Serves one connection: requests take effect in arrival order, and responses are sent in that
//! order (invariant I25).
//!
//! The reader passes each frame to the [`Service`], which returns a future for the response. The
//! writer awaits these futures in order. As in Kafka, a request starts only when the one before it
//! has completed, unless the service says that they may overlap ([`Service::pipeline`]). There are
//! limits on the queue length, the frame size and the memory of large frames over all connections
//! ([`Budget`]), and a timeout for every wait on the peer.
//!
//! A failure closes only this connection, be it a malformed frame, a peer that stops reading, or a
//! panic in a handler.

use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use crate::contain;
use crate::contain::Contained;
use broker_base::invariants::{Invariant, uphold};
use broker_base::seeded_bug::{BugSet, SeededBug};
use bytes::{Buf, Bytes, BytesMut};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{Instant, timeout, timeout_at};

pub use crate::net::budget::Budget;
use crate::net::budget::Reservation;
use crate::net::frame::FrameError;
use crate::net::{TcpStream, frame};

/// Read buffer size, so that one system call reads many small requests.
const READ_BUFFER: usize = 16 << 10;
/// Base timeout for receiving a frame.
const FRAME_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout grows by one second per this many bytes.
const FRAME_BYTES_PER_SECOND: usize = 1 << 20;
/// Maximum buffers per write. Responses that are ready together are written together.
const BUFFERS_PER_WRITE: usize = 64;
/// Once this many bytes are buffered, they are written before the next response is built. A client
/// that does not read thus costs one response, not all that it requested.
const BYTES_PER_WRITE: usize = 1 << 20;

/// Handles the requests of a listener.
pub trait Service: Send + Sync + 'static {
    /// Waits until the request in `frame` can be accepted. Meanwhile its connection is not read.
    fn admit(&self, frame: &Bytes) -> impl Future<Output = ()> + Send {
        let _ = frame;
        std::future::ready(())
    }

    /// Whether the request in `frame` needs its bytes until the response. If not, its memory is
    /// released as soon as it has started.
    fn keeps(&self, frame: &Bytes) -> bool {
        let _ = frame;
        true
    }

    /// Consecutive requests with the same value may be in progress together, so [`Service::call`]
    /// must fix their order before it returns. With `None`, a request overlaps with no other.
    fn pipeline(&self, frame: &Bytes) -> Option<i16> {
        let _ = frame;
        Some(0)
    }

    /// Starts the request in `frame` (without its length field). The future does the rest.
    fn call(&self, frame: Bytes) -> PendingResponse;

    /// Like [`Service::call`], with the peer's address.
    fn call_from(&self, frame: Bytes, peer: Option<IpAddr>) -> PendingResponse {
        let _ = peer;
        self.call(frame)
    }
}

/// The asynchronous part of a request, which yields its response.
pub type PendingResponse = Pin<Box<dyn Future<Output = Response> + Send>>;

/// What the connection sends for one request.
#[derive(Debug)]
pub enum Response {
    /// A frame as a sequence of buffers, including the length field.
    Frame(Vec<Bytes>),
    /// No response (acks=0).
    Silence,
    /// Close the connection, for this reason.
    Close(String),
}

/// The resource limits and timeouts of one connection.
#[derive(Clone)]
pub struct Limits {
    /// Largest frame, in bytes.
    pub max_frame_bytes: usize,
    /// Maximum in-flight requests.
    pub max_in_flight: usize,
    /// Timeout for the first request, so that silent peers do not hold connection slots.
    pub first_request: Duration,
    /// Timeout between requests (`connections.max.idle.ms`).
    pub idle: Duration,
    /// Timeout for a write to a peer that does not read.
    pub write_stall: Duration,
    /// Timeout for pending responses after the peer has half-closed. The peer may be gone entirely,
    /// which only a write would reveal.
    pub after_end: Duration,
    /// Request memory, shared by all connections.
    pub budget: Budget,
    /// The enabled seeded bugs.
    pub bugs: BugSet,
}

/// Why a connection closed.
#[derive(Debug, thiserror::Error)]
pub enum End {
    /// The peer closed it between requests, or the broker is shutting down.
    #[error("closed")]
    Closed,
    /// The idle timeout expired.
    #[error("no request for {0:?}")]
    Idle(Duration),
    /// A frame did not arrive in time.
    #[error("a request of {length} bytes did not arrive within {patience:?}")]
    SlowFrame {
        /// The frame's length.
        length: usize,
        /// The timeout that expired.
        patience: Duration,
    },
    /// A frame arrived too slowly while other requests waited for its memory.
    #[error(
        "a request came too slowly while memory was short: {received} of {length} bytes are here; \
         send smaller batches, or give more max-queued-request-bytes"
    )]
    Displaced {
        /// Bytes received.
        received: usize,
        /// Bytes announced.
        length: usize,
    },
    /// The peer does not read.
    #[error("the peer read nothing for {0:?}")]
    WriteStall(Duration),
    /// An invalid frame, or a failed read.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// Writing a response failed.
    #[error("cannot write: {0}")]
    Write(#[source] io::Error),
    /// A request was rejected.
    #[error("{0}")]
    Refused(String),
    /// A handler panicked.
    #[error("a handler panicked: {0}")]
    Panic(String),
}

impl End {
    /// Whether it counts as faulty, and is logged above debug level.
    pub(crate) fn is_fault(&self) -> bool {
        match self {
            End::Closed | End::Idle(_) | End::Write(_) => false,
            End::Frame(FrameError::Io(_)) => false,
            End::Frame(_) | End::SlowFrame { .. } | End::Displaced { .. } => true,
            End::WriteStall(_) => true,
            End::Refused(_) | End::Panic(_) => true,
        }
    }
}

/// One in-flight request.
struct InFlight {
    /// Its sequence number on this connection.
    number: u64,
    response: PendingResponse,
    /// Released when the response is written.
    memory: Option<Reservation>,
    /// Released when the response is ready.
    turn: OwnedSemaphorePermit,
}

/// Decides when the next request of a connection may start.
struct Turns {
    /// Each request in progress holds one permit.
    permits: Arc<Semaphore>,
    pipeline: Option<i16>,
}

impl Turns {
    /// More than a connection can have in flight.
    const PERMITS: u32 = 1 << 24;

    fn new() -> Self {
        Self {
            permits: Arc::new(Semaphore::new(Self::PERMITS as usize)),
            pipeline: None,
        }
    }

    async fn next(&mut self, pipeline: Option<i16>) -> OwnedSemaphorePermit {
        if pipeline.is_none() || pipeline != self.pipeline {
            drop(self.permits.acquire_many(Self::PERMITS).await);
        }
        self.pipeline = pipeline;
        let permit = self.permits.clone().try_acquire_owned();
        permit.expect("the queue is shorter than the number of permits")
    }
}

/// Serves `stream` until either side closes it. When `stop` turns true, in-flight requests get
/// their responses and the connection closes.
pub async fn serve<S: Service>(
    stream: TcpStream,
    service: Arc<S>,
    limits: Limits,
    stop: watch::Receiver<bool>,
) -> End {
    let (read_half, write_half) = stream.into_split();
    let peer = read_half.peer();
    let served = serve_halves((read_half, write_half), peer, &*service, &limits, stop);
    match Contained::new(served).await {
        Ok(end) => end,
        Err(panic) => End::Panic(contain::message(&*panic)),
    }
}

pub(crate) async fn serve_halves<S: Service>(
    (read_half, write_half): (impl AsyncRead + Unpin, impl AsyncWrite + Unpin),
    peer: Option<IpAddr>,
    service: &S,
    limits: &Limits,
    stop: watch::Receiver<bool>,
) -> End {
    let (queue, in_progress) = mpsc::channel(limits.max_in_flight);
    let mut reader = pin!(read_requests(read_half, peer, queue, service, limits, stop));
    let read_ended = watch::Sender::new(None);
    let mut writer = pin!(write_responses(
        write_half,
        in_progress,
        limits,
        read_ended.subscribe()
    ));
    let mut why_read_ended = None;
    loop {
        tokio::select! {
            biased;
            // Ends when every in-flight request is completed or abandoned, or on the first error.
            written = &mut writer => {
                return match (written, why_read_ended) {
                    (Ok(()), Some(end)) => end,
                    (Ok(()), None) => End::Closed,
                    (Err(end), _) => end,
                };
            }
            end = &mut reader, if why_read_ended.is_none() => {
                why_read_ended = Some(end);
                read_ended.send_replace(Some(Instant::now()));
            }
        }
    }
}

/// Reads requests until the input ends. In-flight requests still get their responses, within
/// [`Limits::after_end`].
async fn read_requests<S: Service>(
    read_half: impl AsyncRead + Unpin,
    peer: Option<IpAddr>,
    queue: mpsc::Sender<InFlight>,
    service: &S,
    limits: &Limits,
    mut stop: watch::Receiver<bool>,
) -> End {
    let mut reader = BufReader::with_capacity(READ_BUFFER, read_half);
    let mut idle_timeout = limits.first_request;
    let mut number = 0;
    let mut turns = Turns::new();
    loop {
        // Reserve a queue slot first: while the queue is full, TCP applies backpressure.
        let Ok(slot) = queue.reserve().await else {
            return End::Closed;
        };
        let frame = tokio::select! {
            biased;
            () = crate::net::stopped(&mut stop) => return End::Closed,
            frame = next_frame(&mut reader, limits, idle_timeout) => frame,
        };
        match frame {
            Ok(Some((frame, memory))) => {
                let turn = tokio::select! {
                    biased;
                    turn = turns.next(service.pipeline(&frame)) => turn,
                    () = abandoned(&mut reader, limits) => return End::Closed,
                };
                service.admit(&frame).await;
                let memory = service.keeps(&frame).then_some(memory);
                slot.send(InFlight {
                    number,
                    response: service.call_from(frame, peer),
                    memory,
                    turn,
                });
                number += 1;
            }
            Ok(None) => return End::Closed,
            Err(end) => return end,
        }
        idle_timeout = limits.idle;
    }
}

/// Completes [`Limits::after_end`] after the input has ended with no further request. The peer may
/// have retried on another connection by then, and a late start could undo that.
async fn abandoned(reader: &mut (impl AsyncBufRead + Unpin), limits: &Limits) {
    match reader.fill_buf().await.is_ok_and(|more| !more.is_empty()) {
        true => std::future::pending().await,
        false => tokio::time::sleep(limits.after_end).await,
    }
}

async fn next_frame(
    reader: &mut (impl AsyncRead + Unpin),
    limits: &Limits,
    idle_timeout: Duration,
) -> Result<Option<(Bytes, Reservation)>, End> {
    let length = match timeout(
        idle_timeout,
        frame::read_length(reader, limits.max_frame_bytes),
    )
    .await
    {
        Ok(Ok(Some(length))) => length,
        Ok(Ok(None)) => return Ok(None),
        Ok(Err(error)) => return Err(error.into()),
        Err(_) => return Err(End::Idle(idle_timeout)),
    };
    let mut memory = limits.budget.open();
    let frame = read_body(reader, length, &mut memory, &limits.budget).await?;
    Ok(Some((frame, memory)))
}

/// Reads `length` bytes, reserving memory as they arrive. Time spent waiting for memory does not
/// count against the peer.
async fn read_body(
    reader: &mut (impl AsyncRead + Unpin),
    length: usize,
    memory: &mut Reservation,
    budget: &Budget,
) -> Result<Bytes, End> {
    let seconds = u64::try_from(length / FRAME_BYTES_PER_SECOND).unwrap_or(u64::MAX);
    let patience = FRAME_TIMEOUT + Duration::from_secs(seconds);
    let min_read_rate = budget.min_read_rate();
    let mut now = Instant::now();
    let mut deadline = now + patience;
    let mut period = (now + min_read_rate.period, 0);
    let mut body = BytesMut::new();
    while body.len() < length {
        if body.len() == body.capacity() {
            let capacity = frame::next_capacity(&body, length);
            memory.grow(capacity).await;
            body.reserve(capacity - body.len());
            let waited = now.elapsed();
            deadline += waited;
            period.0 += waited;
        }
        let more = frame::read_more(reader, &mut body, length);
        if let Ok(read) = timeout_at(deadline.min(period.0), more).await {
            read?;
        }
        now = Instant::now();
        if now >= deadline && body.len() < length {
            return Err(End::SlowFrame { length, patience });
        }
        if now >= period.0 {
            let received = body.len();
            if received < length
                && memory.is_contended()
                && received - period.1 < min_read_rate.bytes
            {
                return Err(End::Displaced { received, length });
            }
            period = (now + min_read_rate.period, received);
        }
    }
    Ok(body.freeze())
}

/// Writes responses in request order, until the reader has ended and all are written or abandoned.
async fn write_responses<W: AsyncWrite + Unpin>(
    mut writer: W,
    mut in_progress: mpsc::Receiver<InFlight>,
    limits: &Limits,
    mut read_ended: ReadEnded,
) -> Result<(), End> {
    if limits.bugs.has(SeededBug::ResponseOutOfOrder) {
        return write_as_ready(writer, in_progress, limits).await;
    }
    let mut buffers = VecDeque::new();
    // Released after the responses are written.
    let mut memory = Vec::new();
    let mut turn = 0..;
    while let Some(mut next) = in_progress.recv().await {
        let Some(mut response) = wait_for(&mut next.response, limits, &mut read_ended).await else {
            return Ok(());
        };
        loop {
            let in_order = turn.next() == Some(next.number);
            uphold(Invariant::AnswersInOrder, limits.bugs, in_order);
            memory.push(next.memory);
            match response {
                Response::Frame(parts) => buffers.extend(parts),
                Response::Silence => {}
                Response::Close(why) => {
                    write_buffers(&mut writer, &mut buffers, limits.write_stall).await?;
                    return Err(End::Refused(why));
                }
            }
            drop(next.turn);
            if should_flush(&buffers) {
                break;
            }
            // Batch the responses that are ready; wait for the others after the write.
            match in_progress.try_recv() {
                Err(_) => break,
                Ok(request) => next = request,
            }
            response = match poll_once(&mut next.response).await {
                Poll::Ready(response) => response,
                Poll::Pending => {
                    write_buffers(&mut writer, &mut buffers, limits.write_stall).await?;
                    memory.clear();
                    match wait_for(&mut next.response, limits, &mut read_ended).await {
                        Some(response) => response,
                        None => return Ok(()),
                    }
                }
            };
        }
        write_buffers(&mut writer, &mut buffers, limits.write_stall).await?;
        memory.clear();
    }
    Ok(())
}

/// Seeded bug M46: writes responses in completion order.
async fn write_as_ready<W: AsyncWrite + Unpin>(
    mut writer: W,
    mut in_progress: mpsc::Receiver<InFlight>,
    limits: &Limits,
) -> Result<(), End> {
    let mut ready = FuturesUnordered::new();
    let mut turn = 0..;
    loop {
        let (number, response) = tokio::select! {
            biased;
            Some(completed) = ready.next(), if !ready.is_empty() => completed,
            request = in_progress.recv() => match request {
                Some(request) => {
                    ready.push(async move { (request.number, request.response.await) });
                    continue;
                }
                None => match ready.next().await {
                    Some(completed) => completed,
                    None => return Ok(()),
                },
            },
        };
        let in_order = turn.next() == Some(number);
        uphold(Invariant::AnswersInOrder, limits.bugs, in_order);
        match response {
            Response::Frame(parts) => {
                let mut buffers = VecDeque::from(parts);
                write_buffers(&mut writer, &mut buffers, limits.write_stall).await?;
            }
            Response::Silence => {}
            Response::Close(why) => return Err(End::Refused(why)),
        }
    }
}

/// When the read half ended, once it has.
type ReadEnded = watch::Receiver<Option<Instant>>;

/// Waits for a response. Returns `None` if [`Limits::after_end`] expires first.
async fn wait_for(
    response: &mut PendingResponse,
    limits: &Limits,
    read_ended: &mut ReadEnded,
) -> Option<Response> {
    let abandoned = async {
        let ended = match read_ended.wait_for(Option::is_some).await {
            Ok(ended) => *ended,
            // Happens only when the whole connection is dropped.
            Err(_) => None,
        };
        match ended {
            Some(at) => tokio::time::sleep_until(at + limits.after_end).await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        biased;
        response = response.as_mut() => Some(response),
        () = abandoned => None,
    }
}

/// Whether enough is buffered for a write.
fn should_flush(buffers: &VecDeque<Bytes>) -> bool {
    let bytes = || buffers.iter().map(Bytes::len).sum::<usize>();
    buffers.len() >= BUFFERS_PER_WRITE || bytes() >= BYTES_PER_WRITE
}

async fn poll_once(response: &mut PendingResponse) -> Poll<Response> {
    std::future::poll_fn(|context| Poll::Ready(response.as_mut().poll(context))).await
}

/// Writes all buffers with vectored I/O.
async fn write_buffers<W: AsyncWrite + Unpin>(
    writer: &mut W,
    buffers: &mut VecDeque<Bytes>,
    stall: Duration,
) -> Result<(), End> {
    while !buffers.is_empty() {
        let written = {
            let slices: Vec<_> = buffers
                .iter()
                .take(BUFFERS_PER_WRITE)
                .map(|buffer| io::IoSlice::new(buffer))
                .collect();
            match timeout(stall, writer.write_vectored(&slices)).await {
                Ok(Ok(0)) => return Err(End::Write(io::ErrorKind::WriteZero.into())),
                Ok(Ok(written)) => written,
                Ok(Err(error)) => return Err(End::Write(error)),
                Err(_) => return Err(End::WriteStall(stall)),
            }
        };
        advance(buffers, written);
    }
    // TLS buffers whatever the socket did not accept at once.
    let flushed = timeout(stall, writer.flush()).await;
    flushed
        .map_err(|_| End::WriteStall(stall))?
        .map_err(End::Write)
}

/// Removes `written` bytes from the front.
fn advance(buffers: &mut VecDeque<Bytes>, mut written: usize) {
    while let Some(front) = buffers.front_mut() {
        if written < front.len() {
            front.advance(written);
            return;
        }
        written -= front.len();
        buffers.pop_front();
    }
}

#[cfg(test)]
#[path = "connection_test.rs"]
mod tests;
