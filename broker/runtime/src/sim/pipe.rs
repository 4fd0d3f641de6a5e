//! The buffers of simulated TCP: segments in flight, and connections that wait to be accepted.

use std::collections::VecDeque;
use std::net::SocketAddrV4;
use std::sync::{Arc, Mutex};
use std::task::Waker;

use bytes::Bytes;
use tokio::time::Instant;

/// One direction of a connection.
pub struct Pipe {
    pub from: SocketAddrV4,
    pub to: SocketAddrV4,
    /// Each segment's arrival time and data.
    pub segments: VecDeque<(Instant, Bytes)>,
    pub bytes: usize,
    /// The arrival time of the last segment, to prevent reordering.
    pub last: Instant,
    /// When the FIN reaches the reader.
    pub fin: Option<Instant>,
    /// When the RST reaches the reader.
    pub reset: Option<Instant>,
    pub reader_gone: bool,
    pub was_cut: bool,
    pub reader: Option<Waker>,
    pub writer: Option<Waker>,
}

pub type Shared = Arc<Mutex<Pipe>>;

impl Pipe {
    pub fn new(from: SocketAddrV4, to: SocketAddrV4) -> Shared {
        Arc::new(Mutex::new(Self {
            from,
            to,
            segments: VecDeque::new(),
            bytes: 0,
            last: Instant::now(),
            fin: None,
            reset: None,
            reader_gone: false,
            was_cut: false,
            reader: None,
            writer: None,
        }))
    }

    pub fn wake_reader(&mut self) {
        if let Some(waker) = self.reader.take() {
            waker.wake();
        }
    }

    pub fn wake_writer(&mut self) {
        if let Some(waker) = self.writer.take() {
            waker.wake();
        }
    }
}

/// Established connections that the listener has not accepted yet.
#[derive(Default)]
pub struct Backlog {
    /// The incoming and the outgoing direction of each.
    pub waiting: VecDeque<(Shared, Shared)>,
    pub accepting: Option<Waker>,
}
