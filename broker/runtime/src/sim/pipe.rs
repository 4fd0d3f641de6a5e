//! The buffers of simulated TCP: segments in flight, and connections that wait to be accepted.

use std::collections::VecDeque;
use std::net::SocketAddrV4;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use tokio::time::{Instant, Sleep, sleep_until};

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
    /// Wakes the reader at the next arrival.
    pub timer: Option<Pin<Box<Sleep>>>,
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
            timer: None,
        }))
    }

    pub(crate) fn wake_reader(&mut self) {
        if let Some(waker) = self.reader.take() {
            waker.wake();
        }
    }

    /// A reader that was woken at once would only set this timer, which costs a poll of its task.
    pub(crate) fn wake_reader_at(&mut self, at: Instant) {
        let Some(reader) = self.reader.take() else {
            return;
        };
        match self.poll_until(at, &mut Context::from_waker(&reader)) {
            Poll::Ready(()) => reader.wake(),
            Poll::Pending => self.reader = Some(reader),
        }
    }

    pub fn poll_until(&mut self, at: Instant, context: &mut Context<'_>) -> Poll<()> {
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(at)));
        if timer.deadline() != at {
            timer.as_mut().reset(at);
        }
        timer.as_mut().poll(context)
    }

    pub(crate) fn wake_writer(&mut self) {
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
