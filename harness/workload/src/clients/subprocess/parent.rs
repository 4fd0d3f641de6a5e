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

use super::protocol::{Command, Response, decode, killed};
use super::slot::ClientSlot;
use super::work::Work;
use crate::clients::{
    AssignmentChange, BatchOutcome, ClientSettings, NotCommitted, Outgoing, Received,
};
use harness_base::history::Kind;
use harness_base::signals;

/// How often a waiting call checks whether to give up.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A producer, consumer or group member in a subprocess.
pub struct SubprocessClient {
    slot: Arc<ClientSlot>,
    work: Arc<Work>,
    commands: ChildStdin,
    responses: Receiver<Response>,
    gone: bool,
}

impl SubprocessClient {
    /// Starts a producer, which is transactional if it has an `id`.
    pub fn producer(
        slot: &Arc<ClientSlot>,
        settings: &ClientSettings,
        id: Option<&str>,
    ) -> Result<Self, String> {
        let settings = settings.clone();
        let id = id.map(str::to_owned);
        Self::begin(slot, &Command::Produce { settings, id })
    }

    /// Starts a consumer of manually assigned partitions.
    pub fn reader(
        slot: &Arc<ClientSlot>,
        settings: &ClientSettings,
        topic: &str,
        run: u64,
        from: &[(i32, i64)],
    ) -> Result<Self, String> {
        let command = Command::Read {
            settings: settings.clone(),
            topic: topic.to_owned(),
            run,
            from: from.to_vec(),
        };
        Self::begin(slot, &command)
    }

    /// Starts a consumer that subscribes as a member of `group`.
    pub fn member(
        slot: &Arc<ClientSlot>,
        settings: &ClientSettings,
        group: &str,
        topic: &str,
        run: u64,
    ) -> Result<Self, String> {
        let command = Command::Join {
            settings: settings.clone(),
            group: group.to_owned(),
            topic: topic.to_owned(),
            run,
        };
        Self::begin(slot, &command)
    }

    fn begin(slot: &Arc<ClientSlot>, command: &Command) -> Result<Self, String> {
        let started = slot.start_process();
        let (work, commands, output) =
            started.map_err(|error| format!("cannot start a client's process: {error}"))?;
        let (sender, responses) = channel();
        let listening = std::thread::Builder::new().name("client-answers".to_owned());
        let of = work.clone();
        let listening = listening.spawn(move || listen(output, &sender, &of));
        listening.map_err(|error| format!("cannot read from a client's process: {error}"))?;
        let mut client = Self {
            slot: slot.clone(),
            work,
            commands,
            responses,
            gone: false,
        };
        client.done(command).map(|()| client)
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
        let command = Command::Send {
            topic: topic.to_owned(),
            run,
            batch: batch.to_vec(),
        };
        match self.call(&command, give_up) {
            Some(Response::Sent(encoded, bumped)) if encoded.len() == batch.len() => {
                decode(&encoded, bumped)
            }
            _ => killed(batch),
        }
    }

    /// Aborts the transaction `after` its messages were enqueued, without waiting for them.
    pub(in crate::clients) fn send_and_abort(
        &mut self,
        (topic, run): (&str, u64),
        batch: &[Outgoing],
        after: Duration,
    ) -> (BatchOutcome, Result<(), String>) {
        let command = Command::SendAndAbort {
            topic: topic.to_owned(),
            run,
            batch: batch.to_vec(),
            after,
        };
        match self.call(&command, &|| false) {
            Some(Response::Aborted(encoded, why)) if encoded.len() == batch.len() => {
                (decode(&encoded, false), why.map_or(Ok(()), Err))
            }
            _ => (killed(batch), Err(KILLED.to_owned())),
        }
    }

    /// The producer id and epoch, if they are known.
    pub(in crate::clients) fn identity(&mut self) -> Option<(i64, i16)> {
        match self.call(&Command::Identity, &|| false)? {
            Response::Identity(identity) => identity,
            _ => None,
        }
    }

    /// The APIs of the requests that went unanswered; `None` if the client was killed.
    pub(in crate::clients) fn take_unanswered(
        &mut self,
        is_discarded: bool,
    ) -> Option<Vec<String>> {
        match self.call(&Command::Unanswered { is_discarded }, &|| false)? {
            Response::Unanswered(apis) => Some(apis),
            _ => None,
        }
    }

    /// See [`crate::clients::BatchProducer::begin`].
    pub fn begin_transaction(&mut self) -> Result<(), String> {
        self.done(&Command::Begin)
    }

    /// See [`crate::clients::BatchProducer::abort`].
    pub fn abort(&mut self) -> Result<(), String> {
        self.done(&Command::Abort)
    }

    /// See [`crate::clients::BatchProducer::commit`].
    pub fn commit(&mut self) -> (Kind, bool, Option<String>) {
        match self.call(&Command::Commit, &|| false) {
            Some(Response::Committed(kind, clean, why)) => (kind, clean, why),
            _ => (Kind::Info, false, Some(KILLED.to_owned())),
        }
    }

    /// See [`crate::clients::GroupReader::poll`].
    pub fn poll(&mut self, within: Duration) -> (Received, Vec<AssignmentChange>) {
        match self.call(&Command::Poll { within }, &|| false) {
            Some(Response::Received(received, moved)) => (received, moved),
            _ => (Received::crashed(KILLED), Vec::new()),
        }
    }

    /// See [`crate::clients::GroupReader::commit`].
    pub fn commit_offsets(&mut self, next: &[(i32, i64)]) -> Result<(), NotCommitted> {
        let next = next.to_vec();
        match self.call(&Command::CommitOffsets { next }, &|| false) {
            Some(Response::Offsets(None)) => Ok(()),
            Some(Response::Offsets(Some(why))) => Err(why),
            _ => Err(NotCommitted::open(RDKafkaErrorCode::BrokerDestroy)),
        }
    }

    fn done(&mut self, command: &Command) -> Result<(), String> {
        match self.call(command, &|| false) {
            Some(Response::Done) => Ok(()),
            Some(Response::Refused(why)) => Err(why),
            Some(other) => Err(format!(
                "unexpected response from a client's process: {other:?}"
            )),
            None => Err(KILLED.to_owned()),
        }
    }

    /// Returns `None` if the client was killed.
    fn call(&mut self, command: &Command, give_up: &dyn Fn() -> bool) -> Option<Response> {
        let mut line = serde_json::to_vec(command).expect("an order is plain data");
        line.push(b'\n');
        if command.is_operation() {
            self.work.begin();
        }
        // If the process is gone, the receive below fails as well.
        let _ = self.commands.write_all(&line);
        loop {
            match self.responses.recv_timeout(POLL_INTERVAL) {
                Ok(response) => {
                    if command.is_operation() && response.is_success() {
                        self.slot.succeeded(&self.work);
                    }
                    return Some(response);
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
fn listen(output: ChildStdout, sender: &Sender<Response>, work: &Work) {
    let mut output = BufReader::new(output);
    let mut line = Vec::new();
    while output.read_until(b'\n', &mut line).is_ok() && line.ends_with(b"\n") {
        let Ok(response) = serde_json::from_slice(&line) else {
            return;
        };
        {
            work.end();
        }
        if sender.send(response).is_err() {
            return;
        }
        line.clear();
    }
}
