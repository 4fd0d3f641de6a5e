//! Producers whose batches are transactions (`--transactions`), recorded as `txn`: a batch is
//! visible entirely or not at all. One in ten, drawn from the seed, is aborted on purpose.
//!
//! A transaction definitely failed if its commit was never requested. A commit that was requested
//! and not confirmed is indeterminate, even if the client then demanded an abort.

use std::sync::atomic::Ordering;
use std::sync::{Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use nemesis::Client;
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use tokio::time::Instant;

use super::pace::Pace;
use super::plan::Plan;
use super::producers::{invoked, offsets};
use super::throttling::Api;
use super::{Clients, threads};
use crate::clients::{DeliveryOutcome, Outgoing, Producer, expect_ready};
use harness_base::history::{Event, Kind, Process, Value};
use harness_base::seed::{self, Use};

/// Backoff after a transaction that left its producer unusable.
const BACKOFF: Duration = Duration::from_millis(250);
/// One in this many transactions is aborted on purpose.
const ABORTED: u32 = 10;

/// The state of one transactional producer.
pub struct Writer {
    pub number: u32,
    pub plan: Plan,
    pub pace: Pace,
    aborts: ChaCha8Rng,
    next: u32,
    /// One of them was committed.
    begun: bool,
}

impl Writer {
    /// Producer `number` of a run; which transactions it aborts is drawn from the seed, too.
    #[must_use]
    pub fn new(seed: u64, number: u32, plan: Plan, pace: Pace) -> Self {
        Self {
            number,
            plan,
            pace,
            aborts: seed::stream(seed, Use::Aborts, number),
            next: 0,
            begun: false,
        }
    }

    /// The next batch, and whether its transaction is to be aborted.
    pub fn next_transaction(&mut self) -> (Vec<Outgoing>, bool) {
        self.next += 1;
        let batch = self.plan.next_batch();
        (batch, self.aborts.random_ratio(1, ABORTED))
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
        expect_ready(run(clients, &writer, start));
    })
}

/// The transactional id of a producer.
#[must_use]
pub fn id_of(topic: &str, number: u32) -> String {
    format!("{topic}-txn-{number}")
}

/// Successive producers share the transactional id: each fences its predecessor, which may still be
/// in a transaction.
async fn run(clients: &Clients, writer: &Mutex<Writer>, start: Instant) {
    let lock = || writer.lock().unwrap_or_else(PoisonError::into_inner);
    let id = id_of(clients.stem(), lock().number);
    let mut process = clients.new_process();
    let mut producer = None;
    let mut at_once = lock().next > 0;
    let mut batches = 0;
    loop {
        let until_due = lock().until_due(start, at_once);
        if clients.wait(until_due).await {
            break;
        }
        let (batch, abort) = lock().next_transaction();
        if producer.is_some() && clients.is_due_for_replacement(batches) {
            (producer, process) = (None, clients.new_process());
        }
        batches = if producer.is_some() { batches + 1 } else { 1 };
        let (kind, clean) = transact(clients, process, &id, &mut producer, &batch, abort);
        if kind == Kind::Ok && !std::mem::replace(&mut lock().begun, true) {
            clients.stats.begun.fetch_add(1, Ordering::Relaxed);
        }
        if kind != Kind::Ok && !(abort && clean) {
            clients.failed_sends.fetch_add(1, Ordering::Relaxed);
        }
        at_once = producer.as_ref().is_some_and(Producer::is_gone);
        if at_once && kind != Kind::Info {
            clients.record_crash(process);
        }
        if at_once || kind == Kind::Info {
            process = clients.new_process();
        }
        if !clean {
            producer = None;
            if clients.wait(BACKOFF).await {
                break;
            }
        }
    }
    if producer.is_none() && !clients.retired() {
        // An open transaction blocks every consumer; a new producer with the same id aborts it.
        let _ = Producer::transactional(&clients.settings, &id);
    }
}

/// Runs one transaction as one operation. Returns the outcome, and whether the producer is usable.
fn transact(
    clients: &Clients,
    process: Process,
    id: &str,
    producer: &mut Option<Producer>,
    batch: &[Outgoing],
    abort: bool,
) -> (Kind, bool) {
    let value = Value::Sending(clients.topic.clone(), invoked(clients, batch));
    clients
        .recorder
        .record(event(process, Kind::Invoke, id, value));
    let stats = &clients.stats;
    let refused = |why: String| {
        let value = Value::Sent(clients.topic.clone(), offsets(batch, &[]));
        let error = json!({"code": "_TRANSACTION", "message": why});
        let event = event(process, Kind::Fail, id, value).with_error(Some(error));
        clients.recorder.record(event);
        stats
            .failed
            .fetch_add(batch.len() as u64, Ordering::Relaxed);
        (Kind::Fail, false)
    };
    if producer.is_none() {
        match Producer::transactional(&clients.settings, id) {
            Ok(fresh) => *producer = Some(fresh),
            Err(why) => return refused(why),
        }
    }
    let producer = producer.as_mut().expect("it was just made");
    if let Err(why) = producer.begin() {
        return refused(why);
    }
    let give_up = || clients.abandoned();
    let outcome = expect_ready(producer.send_batch(&clients.topic, clients.run, batch, &give_up));
    let whole = outcome.kind == Kind::Ok;
    let (kind, clean, why) = if whole && !abort {
        producer.commit()
    } else {
        // No commit has been requested, and none will be.
        let aborted = producer.abort();
        (Kind::Fail, aborted.is_ok(), aborted.err())
    };
    let value = Value::Sent(clients.topic.clone(), offsets(batch, &outcome.fates));
    let error = match (kind, why) {
        (Kind::Ok, _) => None,
        (_, Some(why)) => Some(json!({"code": "_TRANSACTION", "message": why})),
        (_, None) if abort => Some(json!({"code": "_ABORTED", "message": "on purpose"})),
        (_, None) => outcome.errors.to_json(),
    };
    let event = event(process, kind, id, value).with_error(error);
    clients.recorder.record(event);
    count(clients, kind, batch, &outcome.fates);
    clients.note_throttled(Api::Produce, producer.take_throttle_time());
    (kind, clean)
}

/// Updates the progress counters, and the offsets that must be visible from now on.
fn count(clients: &Clients, kind: Kind, batch: &[Outgoing], fates: &[DeliveryOutcome]) {
    let stats = &clients.stats;
    let counter = match kind {
        Kind::Ok => &stats.acknowledged,
        Kind::Info => &stats.unknown,
        _ => &stats.failed,
    };
    counter.fetch_add(batch.len() as u64, Ordering::Relaxed);
    if kind != Kind::Ok {
        return;
    }
    for (message, delivery) in batch.iter().zip(fates) {
        if let DeliveryOutcome::Acknowledged(Some(offset)) = delivery {
            clients.note_acknowledged(message.partition, *offset);
        }
    }
}

fn event(process: Process, kind: Kind, id: &str, value: Value) -> Event {
    let mut event = Event::new(process, kind, "txn", value);
    event
        .beside
        .insert("transactional-id".to_owned(), json!(id));
    event
}
