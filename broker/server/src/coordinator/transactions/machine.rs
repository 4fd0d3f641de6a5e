//! The transaction coordinator's state machine, as the shell runs it. It starts the writing of
//! markers, and parks a producer's next request until they are written.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_base::records::fields::{Reader, Writer};
use broker_base::records::marker::Marker;
use broker_rules::controller::image::{MetadataImage, TRANSACTION_STATE_TOPIC};
use broker_rules::txn::Outcome;
use broker_rules::txn::coordinator::{self as core, Coordinator, Decision};
use broker_runtime::exec;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use tokio::sync::{mpsc, oneshot, watch};

use super::markers::MarkerWriter;
use crate::coordinator::journal::JournalKey;
use crate::coordinator::shell::{StateMachine, Turn};

/// Requests are parked only this long after a decision. Markers for an unavailable partition take
/// longer, and their producers must not hold up the connections that brokers share.
const PARK_FOR: Duration = Duration::from_millis(500);
/// Maximum parked requests per transactional id.
const PARKED_MAX: usize = 1024;

/// A transactional id, as Kafka's `TransactionLogKey`.
type Key = Arc<str>;

impl JournalKey for Key {
    fn encode(&self) -> Bytes {
        Writer::plain(0).text(self).finish()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (_, mut reader) = Reader::plain(bytes).filter(|(kind, _)| *kind == 0)?;
        reader.text().map(Key::from)
    }

    fn size(&self) -> usize {
        self.len() + 20
    }

    fn unused() -> Self {
        Key::from("")
    }
}

pub(crate) enum Job {
    Request(Box<dyn Attempt>),
    MarkersWritten(Key, Marker),
}

/// A request that can be run more than once.
pub(crate) trait Attempt: Send {
    fn id(&self) -> &str;

    /// Runs the request. Returns it if it `may_park` and must wait for markers.
    fn attempt(
        self: Box<Self>,
        state: &mut Coordinator,
        turn: &mut Turn<Key>,
        may_park: bool,
    ) -> Option<Box<dyn Attempt>>;
}

pub(super) struct Request<T, F> {
    pub id: String,
    /// Whether a deposed coordinator's success would be harmless. Its errors never are.
    pub may_be_stale: bool,
    pub decide: F,
    pub reply: oneshot::Sender<Outcome<T>>,
}

impl<T, F> Attempt for Request<T, F>
where
    T: Send + 'static,
    F: FnMut(&mut Coordinator, &str, &core::Turn) -> Outcome<T> + Send + 'static,
{
    fn id(&self) -> &str {
        &self.id
    }

    fn attempt(
        mut self: Box<Self>,
        state: &mut Coordinator,
        turn: &mut Turn<Key>,
        may_park: bool,
    ) -> Option<Box<dyn Attempt>> {
        // The client has given up, and may have sent a newer request on another connection.
        if self.reply.is_closed() {
            return None;
        }
        let outcome = (self.decide)(state, &self.id, &core_turn(turn));
        if may_park && matches!(outcome, Err(ResponseError::ConcurrentTransactions)) {
            return Some(self);
        }
        turn.needs_leadership |= outcome.is_err() || !self.may_be_stale;
        turn.effects
            .push(Box::new(move || drop(self.reply.send(outcome))));
        None
    }
}

#[derive(Clone)]
pub(crate) struct Setup {
    /// The memory limit for its transactional ids, in bytes.
    pub max_size: usize,
    pub markers: Arc<MarkerWriter>,
    pub mailbox: mpsc::WeakSender<Job>,
}

/// A decided transaction whose markers are being written.
struct Completing {
    park_until: Duration,
    parked: Vec<Box<dyn Attempt>>,
}

pub(crate) struct TransactionMachine {
    state: Coordinator,
    setup: Setup,
    completing: BTreeMap<Key, Completing>,
    /// Dropping it stops the tasks that write markers. The next coordinator starts its own.
    alive: watch::Sender<()>,
}

fn core_turn<'a>(turn: &Turn<'a, Key>) -> core::Turn<'a> {
    let config = turn.config;
    core::Turn::new(
        turn.now,
        turn.unix_millis,
        turn.epoch,
        &config.transactions,
        config.bugs,
    )
}

impl TransactionMachine {
    fn run(&mut self, request: Box<dyn Attempt>, turn: &mut Turn<Key>) {
        let may_park = self.completing.get(request.id()).is_none_or(|completing| {
            turn.now < completing.park_until && completing.parked.len() < PARKED_MAX
        });
        let parked = request.attempt(&mut self.state, turn, may_park);
        self.start_markers(turn);
        if let Some(request) = parked {
            match self.completing.get_mut(request.id()) {
                Some(completing) => completing.parked.push(request),
                None => drop(request.attempt(&mut self.state, turn, false)),
            }
        }
    }

    /// Arranges for the markers of new decisions to be written after the commit.
    fn start_markers(&mut self, turn: &mut Turn<Key>) {
        for decision in self.state.take_decisions() {
            let completing = Completing {
                park_until: turn.now + PARK_FOR,
                parked: Vec::new(),
            };
            self.completing.insert(decision.id.clone(), completing);
            let task = complete(self.setup.clone(), decision, self.alive.subscribe());
            turn.effects
                .push(Box::new(|| drop(exec::spawn("write-markers", task))));
        }
    }
}

async fn complete(setup: Setup, decision: Decision, mut alive: watch::Receiver<()>) {
    tokio::select! {
        biased;
        _ = alive.changed() => return,
        () = setup.markers.write_all(&decision) => {}
    }
    if let Some(mailbox) = setup.mailbox.upgrade() {
        // The broker may be stopping.
        let _ = mailbox
            .send(Job::MarkersWritten(decision.id, decision.marker))
            .await;
    }
}

impl StateMachine for TransactionMachine {
    const TOPIC: &'static str = TRANSACTION_STATE_TOPIC;
    type Key = Key;
    type Job = Job;
    type Setup = Setup;

    fn is_enabled(image: &MetadataImage) -> bool {
        image.transactions_since.is_some()
    }

    fn restore(
        setup: &Setup,
        records: &BTreeMap<Key, Bytes>,
        turn: &Turn<Key>,
    ) -> Result<Self, Key> {
        let records = records.iter().map(|(id, value)| (&**id, value));
        Ok(Self {
            state: Coordinator::restore(records, setup.max_size, &core_turn(turn))?,
            setup: setup.clone(),
            completing: BTreeMap::new(),
            alive: watch::Sender::new(()),
        })
    }

    fn handle(&mut self, job: Job, turn: &mut Turn<Key>) {
        // Those of a restored state come first, so that they are known before they can complete.
        self.start_markers(turn);
        match job {
            Job::Request(request) => self.run(request, turn),
            Job::MarkersWritten(id, marker) => {
                if self.state.markers_written(&id, &marker, &core_turn(turn))
                    && let Some(completing) = self.completing.remove(&id)
                {
                    for request in completing.parked {
                        self.run(request, turn);
                    }
                }
            }
        }
    }

    fn end_turn(&mut self, tick: bool, turn: &mut Turn<Key>) {
        if tick {
            self.state.tick(&core_turn(turn));
            let all = self.completing.values_mut();
            let overdue = all.filter(|completing| completing.park_until <= turn.now);
            let overdue: Vec<_> = overdue
                .flat_map(|it| std::mem::take(&mut it.parked))
                .collect();
            for request in overdue {
                self.run(request, turn);
            }
        }
        self.start_markers(turn);
        let records = self.state.take_records(turn.image, &core_turn(turn));
        turn.records.extend(records);
    }
}
