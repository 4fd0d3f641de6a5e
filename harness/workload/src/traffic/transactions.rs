//! Producers whose batches are transactions (`--transactions`), recorded as `txn`: a batch is
//! visible entirely or not at all. One in ten, drawn from the seed, is aborted on purpose, and
//! `--transaction-kinds` adds further variants.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use nemesis_core::Client;
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::Instant;

use super::consumers::{POLL, assign, polled};
use super::pace::Pace;
use super::plan::Plan;
use super::transaction::{Completed, Session, Transaction};
use super::variant::Variant;
use super::{Clients, tasks, threads};
use crate::clients::{Outgoing, Reader, expect_ready};
use harness_base::history::{Kind, Process};
use harness_base::seed::{self, Use};
use harness_base::threads::lock;
use harness_kafka::kafka::TransactionVersion;

/// Backoff after a transaction that left its producer unusable.
const BACKOFF: Duration = Duration::from_millis(250);
/// One in this many transactions is aborted on purpose.
const ABORTED: u32 = 10;
/// Apart from the numbers of the streams that decide on aborts.
const FIRST_STREAM: u32 = 1 << 16;
/// An abort races with the sends for up to this long: about one round trip with replication.
const IN_FLIGHT_MICROS: u64 = 10_000;
/// A coordinator looks for expired transactions only now and then.
const EXPIRY_CHECK: Duration = Duration::from_secs(2);
/// The longest that consumers are made to wait for the transaction of an id that nobody uses.
const ABANDONED_TIMEOUT_MAX: Duration = Duration::from_secs(10);

/// The state of one transactional producer.
pub struct Writer {
    pub number: u32,
    pub plan: Plan,
    pub pace: Pace,
    aborts: ChaCha8Rng,
    next: u32,
    /// One of them was committed.
    begun: bool,
    version: TransactionVersion,
    variants: Vec<Variant>,
    choices: ChaCha8Rng,
    /// When it last began a transaction that was to time out.
    idled_at: Option<Instant>,
    /// How often a replacement has taken a new transactional id.
    abandoned_ids: u32,
}

impl Writer {
    /// Producer `number` of a run; which transactions it aborts is drawn from the seed, too.
    pub fn new(seed: u64, number: u32, plan: Plan, pace: Pace) -> Self {
        Self {
            number,
            plan,
            pace,
            aborts: seed::stream(seed, Use::Aborts, number),
            next: 0,
            begun: false,
            version: TransactionVersion::V1,
            variants: Vec::new(),
            choices: seed::stream(seed, Use::Aborts, FIRST_STREAM + number),
            idled_at: None,
            abandoned_ids: 0,
        }
    }

    pub(crate) fn with(self, version: TransactionVersion, variants: Vec<Variant>) -> Self {
        Self {
            version,
            variants,
            ..self
        }
    }

    /// Some replacements take a new transactional id, as Kafka Streams does after the loss of its
    /// state. Only its timeout then ends the predecessor's transaction, so that must be short.
    fn choose_id(&mut self, clients: &Clients) {
        let settings = &clients.settings;
        let is_replacement = self.next > 0;
        let may_wait = settings.transaction_timeout() <= ABANDONED_TIMEOUT_MAX;
        if is_replacement && may_wait && settings.arguments().sometimes(60) {
            self.abandoned_ids += 1;
        }
    }

    /// The next batch, and whether its transaction is to be aborted.
    pub(crate) fn next_transaction(&mut self) -> (Vec<Outgoing>, bool) {
        self.next += 1;
        let batch = self.plan.next_batch();
        (batch, self.aborts.random_ratio(1, ABORTED))
    }

    /// The faults wait for each producer's first commit, so none comes before that. An idle
    /// transaction blocks consumers, so those are spaced out.
    fn next_variant(&mut self, timeout: Duration) -> Option<Variant> {
        let may_idle = self.idled_at.is_none_or(|at| at.elapsed() >= timeout * 4);
        let mut variants = self.variants.iter().rev().copied();
        let variant = variants.find(|it| self.choices.random_ratio(1, it.rarity()));
        let variant = variant.filter(|it| self.begun && (may_idle || *it != Variant::TimeOut));
        if variant == Some(Variant::TimeOut) {
            self.idled_at = Some(Instant::now());
        }
        variant
    }

    /// The time until the next transaction is due; a replacement begins at once.
    fn until_due(&self, start: Instant, at_once: bool) -> Duration {
        if at_once {
            return Duration::ZERO;
        }
        self.pace.due(self.next).saturating_sub(start.elapsed())
    }
}

/// Spawns a thread for a producer, which works until the clients are stopped.
pub fn spawn(clients: &Clients, writer: Writer, start: Instant) -> std::io::Result<JoinHandle<()>> {
    let number = writer.number;
    let writer = Mutex::new(writer);
    threads::spawn(clients, Client::Producer { number }, move |clients| {
        expect_ready(Occupant::new(clients, &writer).run(start));
    })
}

/// The same with the harness's own client, as a task.
pub(crate) fn spawn_task(
    clients: &Clients,
    writer: Writer,
    start: Instant,
) -> tokio::task::JoinHandle<()> {
    let number = writer.number;
    let writer = Arc::new(Mutex::new(writer));
    tasks::spawn(clients, Client::Producer { number }, move |clients| {
        let writer = writer.clone();
        async move {
            lock(&writer).choose_id(&clients);
            Occupant::new(&clients, &writer).run(start).await;
        }
    })
}

/// The transactional id of a producer.
pub fn id_of(topic: &str, number: u32) -> String {
    format!("{topic}-txn-{number}")
}

/// Does a writer's work. The successive occupants of a slot share the transactional id: each fences
/// its predecessor, which may still be in a transaction.
struct Occupant<'a> {
    clients: &'a Clients,
    writer: &'a Mutex<Writer>,
    session: Session,
    /// The consumer of transactions that poll, and the process to which it was assigned.
    reader: Option<(Process, Reader)>,
}

fn new_session(clients: &Clients, writer: &Mutex<Writer>) -> Session {
    let writer = lock(writer);
    let mut id = id_of(clients.stem(), writer.number);
    if writer.abandoned_ids > 0 {
        id = format!("{id}.{}", writer.abandoned_ids);
    }
    Session::new(clients, &id, writer.version)
}

/// A slot holds one subprocess, so each further client of its occupant starts another.
fn outside_the_slot(clients: &Clients) -> Clients {
    let mut clients = clients.clone();
    clients.settings.identity.slot = None;
    clients.library_client = None;
    clients
}

async fn end(mut transaction: Transaction<'_>, abort: bool) -> Completed {
    transaction.send_rest().await;
    if abort {
        transaction.expect_failure("on purpose");
        transaction.abort().await;
    } else {
        transaction.commit().await;
    }
    transaction.complete()
}

impl<'a> Occupant<'a> {
    fn new(clients: &'a Clients, writer: &'a Mutex<Writer>) -> Self {
        Self {
            clients,
            writer,
            session: new_session(clients, writer),
            reader: None,
        }
    }

    async fn run(mut self, start: Instant) {
        let (clients, writer) = (self.clients, self.writer);
        let mut at_once = lock(writer).next > 0;
        loop {
            let until_due = lock(writer).until_due(start, at_once);
            if clients.wait_until_due(until_due).await {
                break;
            }
            let is_in_slot = self.session.clients.settings.identity.slot.is_some();
            let must_return = clients.settings.identity.slot.is_some() && !is_in_slot;
            let is_due = clients.is_due_for_replacement(self.session.begun);
            if must_return || is_due && self.session.is_usable() {
                self.session = new_session(clients, writer);
            }
            let completed = self.transact().await;
            if completed.kind == Kind::Ok && !std::mem::replace(&mut lock(writer).begun, true) {
                clients.stats.begun.fetch_add(1, Ordering::Relaxed);
            }
            if completed.is_unexpected {
                clients.failed_sends.fetch_add(1, Ordering::Relaxed);
            }
            // The faults wait for the first commit, so an abort must not postpone it.
            at_once = completed.is_gone || !completed.is_unexpected && !lock(writer).begun;
            if !self.session.is_usable() && clients.wait(BACKOFF).await {
                break;
            }
        }
        self.finish().await;
    }

    /// With the variant that times out, the first producer leaves a transaction for the coordinator
    /// to abort.
    async fn finish(mut self) {
        let leaves_one_open = {
            let writer = lock(self.writer);
            writer.number == 0 && writer.variants.contains(&Variant::TimeOut)
        };
        if !leaves_one_open || self.clients.retired() || self.clients.abandoned() {
            return self.session.clean_up().await;
        }
        lock(&self.clients.stats.variants).insert(Variant::TimeOut);
        let batch = lock(self.writer).plan.one_each();
        let mut transaction = self.session.invoke(false, batch).await;
        transaction.send_rest().await;
        transaction.abandon();
        if transaction.complete().is_unexpected {
            // Only InitProducerId shows whether the id is stuck.
            self.session.clean_up().await;
        }
    }

    async fn transact(&mut self) -> Completed {
        let (batch, abort) = lock(self.writer).next_transaction();
        let timeout = self.clients.settings.transaction_timeout();
        let variant = lock(self.writer).next_variant(timeout);
        let variant = variant.filter(|_| !self.clients.owes_success());
        lock(&self.clients.stats.variants).extend(variant);
        match variant {
            None => end(self.session.invoke(false, batch).await, abort).await,
            Some(Variant::Poll) => self.poll_and_send(batch, abort).await,
            Some(Variant::Fence) => self.fence(batch).await,
            Some(Variant::AbortInFlight) => {
                let micros = lock(self.writer).choices.random_range(0..IN_FLIGHT_MICROS);
                let mut transaction = self.session.invoke(false, batch).await;
                (transaction.abort_in_flight(Duration::from_micros(micros))).await;
                transaction.complete()
            }
            Some(Variant::TimeOut) => {
                let mut transaction = self.session.invoke(false, batch).await;
                transaction.send_half().await;
                if !transaction.has_failed() {
                    self.clients.wait(timeout * 3 / 2 + EXPIRY_CHECK).await;
                    transaction.expect_failure("after idling beyond the timeout");
                }
                end(transaction, false).await
            }
        }
    }

    async fn poll_and_send(&mut self, batch: Vec<Outgoing>, abort: bool) -> Completed {
        let (clients, process) = (self.clients, self.session.process);
        let reader = self.reader.take().filter(|(owner, _)| *owner == process);
        let mut reader = reader.map(|(_, reader)| reader).or_else(|| {
            // At the end of the log it meets the transactions of other producers.
            let first = |(p, seen): (i32, i64)| {
                (p, seen.max(clients.first_kept(p)).max(clients.start_of(p)))
            };
            let from = Vec::from_iter((0..).zip(clients.seen_to()).map(first));
            assign(&outside_the_slot(clients), process, &from)
        });
        let mut transaction = self.session.invoke(reader.is_some(), batch).await;
        if let Some(consumer) = &mut reader {
            let received = consumer.poll(POLL).await;
            transaction.polled = Some(polled(clients, process, &received));
            reader.take_if(|_| received.problems.iter().any(|problem| problem.ends));
        }
        let completed = end(transaction, abort).await;
        // Its position is past records that a transaction which is not committed never consumed.
        let reader = reader.filter(|_| completed.kind == Kind::Ok);
        self.reader = reader.map(|reader| (process, reader));
        completed
    }

    /// A successor begins a transaction, and its predecessor then tries to commit one, which it has
    /// begun either before that or only afterwards. Returns the successor's outcome.
    async fn fence(&mut self, batch: Vec<Outgoing>) -> Completed {
        let (next, abort) = lock(self.writer).next_transaction();
        let is_open = lock(self.writer).choices.random_bool(0.5);
        let successor = new_session(&outside_the_slot(self.clients), self.writer);
        let mut predecessor = std::mem::replace(&mut self.session, successor);
        let mut zombie = predecessor.invoke(false, batch).await;
        if is_open {
            zombie.send_half().await;
        }
        let mut transaction = self.session.invoke(false, next).await;
        transaction.send_half().await;
        zombie.expect_failure("after a successor took the transactional id");
        end(zombie, false).await;
        end(transaction, abort).await
    }
}
