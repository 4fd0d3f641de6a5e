//! The parent's handle of a client in a subprocess. Each call sends a command and waits for the
//! response. A paused client responds late. A killed one never does, which is not an error but an
//! indeterminate outcome.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{ChildStdin, ChildStdout};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use nix::sys::signal::Signal;
use rdkafka::types::RDKafkaErrorCode;

use super::place::Place;
use super::talk::{Answer, Order, cut_off, decode};
use super::work::Work;
use crate::clients::{BatchOutcome, ClientSettings, Moved, NotCommitted, Outgoing, Received};
use harness_base::history::Kind;
use harness_base::signals;

/// How often a waiting call checks whether to give up.
const PATIENCE: Duration = Duration::from_millis(50);

/// A producer, consumer or group member in a subprocess.
pub struct Apart {
    place: Arc<Place>,
    work: Arc<Work>,
    orders: ChildStdin,
    answers: Receiver<Answer>,
    gone: bool,
}

impl Apart {
    /// Starts a producer, which is transactional if it has an `id`.
    pub fn producer(
        place: &Arc<Place>,
        settings: &ClientSettings,
        id: Option<&str>,
    ) -> Result<Self, String> {
        let settings = settings.clone();
        let id = id.map(str::to_owned);
        Self::begin(place, &Order::Produce { settings, id })
    }

    /// Starts a consumer of manually assigned partitions.
    pub fn reader(
        place: &Arc<Place>,
        settings: &ClientSettings,
        topic: &str,
        run: u64,
        from: &[(i32, i64)],
    ) -> Result<Self, String> {
        let order = Order::Read {
            settings: settings.clone(),
            topic: topic.to_owned(),
            run,
            from: from.to_vec(),
        };
        Self::begin(place, &order)
    }

    /// Starts a consumer that subscribes as a member of `group`.
    pub fn member(
        place: &Arc<Place>,
        settings: &ClientSettings,
        group: &str,
        topic: &str,
        run: u64,
    ) -> Result<Self, String> {
        let order = Order::Join {
            settings: settings.clone(),
            group: group.to_owned(),
            topic: topic.to_owned(),
            run,
        };
        Self::begin(place, &order)
    }

    fn begin(place: &Arc<Place>, order: &Order) -> Result<Self, String> {
        let started = place.start_process();
        let (work, orders, output) =
            started.map_err(|error| format!("a client has no process: {error}"))?;
        let (tell, answers) = channel();
        let listening = std::thread::Builder::new().name("client-answers".to_owned());
        let of = work.clone();
        let listening = listening.spawn(move || listen(output, &tell, &of));
        listening.map_err(|error| format!("nobody listens to a client: {error}"))?;
        let mut client = Self {
            place: place.clone(),
            work,
            orders,
            answers,
            gone: false,
        };
        client.done(order).map(|()| client)
    }

    /// Whether it was killed during an operation.
    #[must_use]
    pub fn is_gone(&self) -> bool {
        self.gone
    }

    /// See [`crate::clients::BatchProducer::send_batch`]. Giving up kills the client.
    pub fn send_batch(
        &mut self,
        topic: &str,
        run: u64,
        batch: &[Outgoing],
        give_up: &(dyn Fn() -> bool + Send + Sync),
    ) -> BatchOutcome {
        let order = Order::Send {
            topic: topic.to_owned(),
            run,
            batch: batch.to_vec(),
        };
        match self.ask(&order, give_up) {
            Some(Answer::Sent(told, bumped)) if told.len() == batch.len() => decode(&told, bumped),
            _ => cut_off(batch),
        }
    }

    /// See [`crate::clients::BatchProducer::begin`].
    pub fn begin_transaction(&mut self) -> Result<(), String> {
        self.done(&Order::Begin)
    }

    /// See [`crate::clients::BatchProducer::abort`].
    pub fn abort(&mut self) -> Result<(), String> {
        self.done(&Order::Abort)
    }

    /// See [`crate::clients::BatchProducer::commit`].
    pub fn commit(&mut self) -> (Kind, bool, Option<String>) {
        match self.ask(&Order::Commit, &|| false) {
            Some(Answer::Committed(kind, clean, why)) => (kind, clean, why),
            _ => (Kind::Info, false, Some(KILLED.to_owned())),
        }
    }

    /// See [`crate::clients::GroupReader::poll`].
    pub fn poll(&mut self, within: Duration) -> (Received, Vec<Moved>) {
        match self.ask(&Order::Poll { within }, &|| false) {
            Some(Answer::Received(received, moved)) => (received, moved),
            _ => (Received::crashed(KILLED), Vec::new()),
        }
    }

    /// See [`crate::clients::GroupReader::commit`].
    pub fn commit_offsets(&mut self, next: &[(i32, i64)]) -> Result<(), NotCommitted> {
        let next = next.to_vec();
        match self.ask(&Order::CommitOffsets { next }, &|| false) {
            Some(Answer::Offsets(None)) => Ok(()),
            Some(Answer::Offsets(Some(why))) => Err(why),
            _ => Err(NotCommitted::open(RDKafkaErrorCode::BrokerDestroy)),
        }
    }

    fn done(&mut self, order: &Order) -> Result<(), String> {
        match self.ask(order, &|| false) {
            Some(Answer::Done) => Ok(()),
            Some(Answer::Refused(why)) => Err(why),
            Some(other) => Err(format!("a client answered something else: {other:?}")),
            None => Err(KILLED.to_owned()),
        }
    }

    /// Returns `None` if the client was killed.
    fn ask(&mut self, order: &Order, give_up: &dyn Fn() -> bool) -> Option<Answer> {
        let mut line = serde_json::to_vec(order).expect("an order is plain data");
        line.push(b'\n');
        if order.is_work() {
            self.work.begin();
        }
        // If the process is gone, the receive below fails as well.
        let _ = self.orders.write_all(&line);
        loop {
            match self.answers.recv_timeout(PATIENCE) {
                Ok(answer) => {
                    if order.is_work() && answer.is_good() {
                        self.place.succeeded(&self.work);
                    }
                    return Some(answer);
                }
                Err(RecvTimeoutError::Disconnected) => {
                    self.gone = true;
                    return None;
                }
                Err(RecvTimeoutError::Timeout) if give_up() => {
                    // This fails only if the process has exited.
                    let _ = signals::send(&self.work.process, Signal::SIGKILL);
                }
                Err(RecvTimeoutError::Timeout) => {}
            }
        }
    }
}

const KILLED: &str = "the client's process was killed";

/// Forwards responses until the process exits. A truncated line is discarded.
fn listen(output: ChildStdout, tell: &Sender<Answer>, work: &Work) {
    let mut output = BufReader::new(output);
    let mut line = Vec::new();
    while output.read_until(b'\n', &mut line).is_ok() && line.ends_with(b"\n") {
        let Ok(answer) = serde_json::from_slice(&line) else {
            return;
        };
        {
            work.end();
        }
        if tell.send(answer).is_err() {
            return;
        }
        line.clear();
    }
}
