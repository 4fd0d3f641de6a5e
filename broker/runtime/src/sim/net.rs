//! Simulated TCP: bytes arrive in order, with latency, and are never lost while both ends live.
//!
//! A segment dropped by a cut is retransmitted until the cut heals, and then arrives however old it
//! is. A dying process closes its connections. A machine that loses power sends nothing: its peers
//! notice by timeout, or by a reset once it is back. A one-way cut leaves the other direction
//! working.

use std::future::poll_fn;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, sleep};

use crate::sim::pipe::{Backlog, Pipe, Shared};
use crate::sim::process::{self, locked};
use crate::sim::world::{State, World};

/// Bytes buffered per direction before the writer blocks.
const WINDOW: usize = 1 << 20;

impl Pipe {
    fn arrival(&mut self, state: &mut State) -> Instant {
        let at = Instant::now() + state.transit(self.from, self.to);
        self.last = self.last.max(at);
        self.last
    }

    /// Sends an RST, which the reader sees after the link's latency.
    fn reset(&mut self, state: &mut State) {
        if self.reset.is_none() {
            self.reset = Some(Instant::now() + state.transit(self.from, self.to));
            self.wake_reader();
        }
    }
}

/// The receiving half.
pub struct SimReadHalf {
    world: World,
    pipe: Shared,
}

/// The sending half.
pub struct SimWriteHalf {
    world: World,
    pipe: Shared,
    /// The opposite direction, on which a reset arrives.
    back: Shared,
}

/// A simulated connection.
pub struct SimStream {
    read: SimReadHalf,
    write: SimWriteHalf,
}

impl SimStream {
    fn new(world: &World, (incoming, outgoing): (Shared, Shared)) -> Self {
        Self {
            read: SimReadHalf {
                world: world.clone(),
                pipe: incoming.clone(),
            },
            write: SimWriteHalf {
                world: world.clone(),
                pipe: outgoing,
                back: incoming,
            },
        }
    }

    /// Splits the stream into its halves.
    pub fn into_split(self) -> (SimReadHalf, SimWriteHalf) {
        (self.read, self.write)
    }
}

impl SimReadHalf {
    /// Moves arrived bytes into `buffer`, or returns the next arrival time if it is known.
    fn take(&self, context: &Context<'_>, buffer: &mut ReadBuf<'_>) -> Taken {
        let pipe = &mut *locked(&self.pipe);
        pipe.reader = Some(context.waker().clone());
        let nothing = pipe.segments.is_empty() && pipe.fin.is_none() && pipe.reset.is_none();
        if nothing {
            return Taken::Nothing(None);
        }
        let now = Instant::now();
        {
            let mut state = self.world.state();
            if state.is_cut(pipe.from, pipe.to) {
                pipe.was_cut = true;
                state.wake_on_change(context.waker());
                return Taken::Nothing(None);
            }
            if std::mem::take(&mut pipe.was_cut) {
                let again = now + state.next_try();
                for (arrives, _) in &mut pipe.segments {
                    *arrives = (*arrives).max(again);
                }
                for end in [&mut pipe.fin, &mut pipe.reset].into_iter().flatten() {
                    *end = (*end).max(again);
                }
                pipe.last = pipe.last.max(again);
            }
        }
        if pipe.reset.is_some_and(|at| at <= now) {
            return Taken::Reset;
        }
        if let Some((arrives, bytes)) = pipe.segments.front_mut() {
            if *arrives > now {
                return Taken::Nothing(Some(*arrives));
            }
            let some = bytes.len().min(buffer.remaining());
            buffer.put_slice(&bytes[..some]);
            bytes.advance(some);
            if bytes.is_empty() {
                pipe.segments.pop_front();
            }
            pipe.bytes -= some;
            pipe.wake_writer();
            return Taken::Some;
        }
        match (pipe.fin, pipe.reset) {
            (Some(fin), _) if fin <= now => Taken::End,
            (fin, reset) => Taken::Nothing(fin.into_iter().chain(reset).min()),
        }
    }
}

enum Taken {
    Some,
    End,
    Reset,
    Nothing(Option<Instant>),
}

impl AsyncRead for SimReadHalf {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            return match self.take(context, buffer) {
                Taken::Some | Taken::End => Poll::Ready(Ok(())),
                Taken::Reset => Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
                Taken::Nothing(None) => Poll::Pending,
                Taken::Nothing(Some(at)) => match locked(&self.pipe).poll_until(at, context) {
                    Poll::Ready(()) => continue,
                    Poll::Pending => Poll::Pending,
                },
            };
        }
    }
}

impl Drop for SimReadHalf {
    fn drop(&mut self) {
        let mut pipe = locked(&self.pipe);
        pipe.reader_gone = true;
        pipe.segments.clear();
        pipe.timer = None;
        pipe.wake_writer();
    }
}

impl SimWriteHalf {
    fn send(&self, context: &Context<'_>, buffers: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        if locked(&self.back)
            .reset
            .is_some_and(|at| at <= Instant::now())
        {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        let pipe = &mut *locked(&self.pipe);
        if pipe.fin.is_some() {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let room = WINDOW.saturating_sub(pipe.bytes);
        if room == 0 {
            pipe.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        let offered: usize = buffers.iter().map(|buffer| buffer.len()).sum();
        let mut bytes = BytesMut::with_capacity(offered.min(room));
        for buffer in buffers {
            let some = buffer.len().min(room - bytes.len());
            bytes.extend_from_slice(&buffer[..some]);
        }
        let sent = bytes.len();
        let mut state = self.world.state();
        let arrives = pipe.arrival(&mut state);
        if pipe.reader_gone {
            // The reader is gone: its machine sends a reset, if it has power.
            if state.powered(*pipe.to.ip()) {
                locked(&self.back).reset(&mut state);
            }
            return Poll::Ready(Ok(sent));
        }
        pipe.segments.push_back((arrives, bytes.freeze()));
        pipe.bytes += sent;
        // Otherwise the reader is waiting for an earlier segment, and finds this one behind it.
        if pipe.segments.len() == 1 {
            pipe.wake_reader_at(arrives);
        }
        Poll::Ready(Ok(sent))
    }

    fn finish(&self) {
        let mut pipe = locked(&self.pipe);
        let mut state = self.world.state();
        if pipe.fin.is_none() && state.powered(*pipe.from.ip()) {
            let arrives = pipe.arrival(&mut state);
            pipe.fin = Some(arrives);
            pipe.wake_reader();
        }
    }
}

impl AsyncWrite for SimWriteHalf {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.send(context, &[io::IoSlice::new(buffer)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.send(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.finish();
        Poll::Ready(Ok(()))
    }
}

impl Drop for SimWriteHalf {
    fn drop(&mut self) {
        self.finish();
    }
}

impl AsyncRead for SimStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.read).poll_read(context, buffer)
    }
}

impl AsyncWrite for SimStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.write).poll_write(context, buffer)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.write).poll_shutdown(context)
    }
}

/// A simulated listener.
pub struct SimListener {
    world: World,
    address: SocketAddrV4,
    backlog: Arc<Mutex<Backlog>>,
}

impl SimListener {
    /// Binds a port on the current machine; 0 picks any.
    ///
    /// # Errors
    /// `AddrInUse`.
    pub fn bind(world: &World, port: u16) -> io::Result<Self> {
        let machine = process::machine();
        let mut state = world.state();
        let port = match port {
            0 => state.ephemeral(machine),
            port => port,
        };
        let listeners = &mut state.machine(machine).listeners;
        if listeners.contains_key(&port) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        let backlog = Arc::new(Mutex::default());
        listeners.insert(port, backlog.clone());
        Ok(Self {
            world: world.clone(),
            address: SocketAddrV4::new(machine, port),
            backlog,
        })
    }

    /// The bound address.
    pub fn local_addr(&self) -> SocketAddr {
        self.address.into()
    }

    /// Accepts the next connection.
    pub async fn accept(&self) -> (SimStream, SocketAddr) {
        let pipes = poll_fn(|context| {
            let mut backlog = locked(&self.backlog);
            match backlog.waiting.pop_front() {
                Some(pipes) => Poll::Ready(pipes),
                None => {
                    backlog.accepting = Some(context.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await;
        let peer = locked(&pipes.0).from;
        (SimStream::new(&self.world, pipes), peer.into())
    }
}

impl Drop for SimListener {
    fn drop(&mut self) {
        let mut state = self.world.state();
        let listeners = &mut state.machine(*self.address.ip()).listeners;
        listeners.remove(&self.address.port());
        // Closing a connection locks the world's state again.
        drop(state);
        let backlog = std::mem::take(&mut *locked(&self.backlog));
        for pipes in backlog.waiting {
            drop(SimStream::new(&self.world, pipes));
        }
    }
}

/// Connects from the current machine. Waits while the link is cut or the remote machine has no
/// power, so the caller must set a timeout.
///
/// # Errors
/// `ConnectionRefused` if nothing listens on the port.
pub async fn connect(world: &World, to: (Ipv4Addr, u16)) -> io::Result<SimStream> {
    let machine = process::machine();
    let far = SocketAddrV4::new(to.0, to.1);
    let near = SocketAddrV4::new(machine, world.state().ephemeral(machine));
    poll_fn(|context| {
        let mut state = world.state();
        let there = state.is_cut(near, far);
        let back = state.is_cut(far, near);
        if there || back || !state.powered(*far.ip()) {
            state.wake_on_change(context.waker());
            return Poll::Pending;
        }
        Poll::Ready(())
    })
    .await;
    let takes = world.state().transit(near, far);
    sleep(takes).await;
    let backlog = world
        .state()
        .machine(*far.ip())
        .listeners
        .get(&far.port())
        .cloned();
    let connected = backlog.map(|backlog| {
        let (out, back) = (Pipe::new(near, far), Pipe::new(far, near));
        let mut backlog = locked(&backlog);
        backlog.waiting.push_back((out.clone(), back.clone()));
        if let Some(waker) = backlog.accepting.take() {
            waker.wake();
        }
        SimStream::new(world, (back, out))
    });
    let takes = world.state().transit(far, near);
    sleep(takes).await;
    connected.ok_or_else(|| io::ErrorKind::ConnectionRefused.into())
}
