//! The producers of the main phase: one thread, one process of the history, one batch at a time.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use checker_history::attempts::{ACKNOWLEDGED_BY, RETRIED};
use checker_history::record_keys::{RECORD_KEYS, TOMBSTONES};
use harness_base::threads::lock;
use nemesis_core::Client;
use rdkafka::types::RDKafkaErrorCode as Code;
use serde_json::{Value as Json, json};
use tokio::time::Instant;

use super::pace::Pace;
use super::plan::Plan;
use super::throttling::Api;
use super::{Clients, tasks, threads};
use crate::clients::{BatchOutcome, DeliveryOutcome, Outgoing, Producer, expect_ready};
use harness_base::history::{Event, Kind, Process, Recorder, Sent, Value};

/// Backoff after an unsuccessful batch, so that a failing cluster is not hammered.
const BACKOFF: Duration = Duration::from_millis(250);

/// Spawns a thread for producer `number`, which sends until the clients are stopped.
pub fn spawn(
    clients: &Clients,
    number: u32,
    plan: Plan,
    pace: Pace,
    start: Instant,
) -> std::io::Result<JoinHandle<()>> {
    let task = Task::new(plan, pace, start);
    threads::spawn(clients, Client::Producer { number }, move |clients| {
        expect_ready(resume(clients, &task));
    })
}

/// The same with the harness's own client, as a task.
pub(crate) fn spawn_task(
    clients: &Clients,
    number: u32,
    plan: Plan,
    pace: Pace,
    start: Instant,
) -> tokio::task::JoinHandle<()> {
    let task = Arc::new(Task::new(plan, pace, start));
    tasks::spawn(clients, Client::Producer { number }, move |clients| {
        let task = task.clone();
        async move { resume(&clients, &task).await }
    })
}

/// A producer's remaining work, which each occupant of its slot resumes.
struct Task {
    plan: Mutex<Plan>,
    next: AtomicU32,
    pace: Pace,
    start: Instant,
    /// One of its batches was acknowledged.
    begun: AtomicBool,
}

impl Task {
    fn new(plan: Plan, pace: Pace, start: Instant) -> Self {
        Self {
            plan: Mutex::new(plan),
            next: AtomicU32::new(0),
            pace,
            start,
            begun: AtomicBool::new(false),
        }
    }

    fn until_due(&self) -> Duration {
        let due = self.pace.due(self.next.load(Ordering::Relaxed));
        due.saturating_sub(self.start.elapsed())
    }

    fn next_batch(&self) -> Vec<Outgoing> {
        self.next.fetch_add(1, Ordering::Relaxed);
        let mut plan = lock(&self.plan);
        plan.next_batch()
    }
}

async fn resume(clients: &Clients, task: &Task) {
    let mut process = clients.new_process();
    let mut producer: Option<Producer> = None;
    // A replacement sends at once, to show that it works.
    let mut at_once = task.next.load(Ordering::Relaxed) > 0;
    let mut batches = 0;
    loop {
        let until_due = if at_once {
            Duration::ZERO
        } else {
            task.until_due()
        };
        if clients.wait_until_due(until_due).await {
            return;
        }
        let batch = task.next_batch();
        if producer.is_some() && clients.is_due_for_replacement(batches) {
            (producer, process) = (None, clients.new_process());
        }
        batches = if producer.is_some() { batches + 1 } else { 1 };
        let kind = send(clients, process, &mut producer, &batch).await;
        at_once = producer.as_ref().is_some_and(Producer::is_gone);
        if kind == Kind::Ok && !task.begun.swap(true, Ordering::Relaxed) {
            clients.stats.begun.fetch_add(1, Ordering::Relaxed);
        }
        if kind != Kind::Ok {
            clients.failed_sends.fetch_add(1, Ordering::Relaxed);
            // An idempotent producer that gave up on a message has lost its sequence: replace it.
            producer = producer.filter(Producer::survives_failure);
            if kind == Kind::Info {
                process = clients.new_process();
            }
            if clients.wait(BACKOFF).await {
                return;
            }
        }
    }
}

/// Sends one batch as one recorded operation, and returns the outcome. Creates the producer if
/// there is none.
pub async fn send(
    clients: &Clients,
    process: Process,
    producer: &mut Option<Producer>,
    batch: &[Outgoing],
) -> Kind {
    let topic = &clients.topic;
    invoke(clients, process, batch);
    if producer.is_none() {
        match Producer::new(&clients.settings) {
            Ok(fresh) => *producer = Some(fresh),
            Err(error) => return never_sent(clients, process, batch, &error),
        }
    }
    let producer = producer.as_mut().expect("it was just made");
    let give_up = || clients.abandoned();
    let sending = producer.send_batch(topic, clients.run, batch, &give_up);
    let outcome = sending.await;
    conclude(clients, process, batch, &outcome);
    clients.note_throttled(Api::Produce, producer.take_throttle_time());
    outcome.kind
}

/// Converts a batch for its invocation event, and counts its messages as invoked.
pub fn invoked(clients: &Clients, batch: &[Outgoing]) -> Vec<Sent> {
    clients.stats.note_invoked(batch);
    offsets(clients, batch, &[])
}

/// Adds a batch's record keys and tombstones, if it has any, to its invocation event.
pub fn with_record_keys(clients: &Clients, batch: &[Outgoing], mut event: Event) -> Event {
    let Some(keys) = clients.settings.record_keys() else {
        return event;
    };
    let mut lists: BTreeMap<(&str, i32), Vec<Json>> = BTreeMap::new();
    for message in batch {
        let (partition, value) = (message.partition, message.value);
        let update = keys.update(message.identity(clients.run));
        let mut add = |field, entry| lists.entry((field, partition)).or_default().push(entry);
        add(RECORD_KEYS, json!([value, update.key]));
        if update.is_tombstone {
            add(TOMBSTONES, json!(value));
        }
    }
    for ((field, partition), list) in lists {
        event.beside.entry(field).or_insert(json!({}))[clients.key(partition)] = list.into();
    }
    event
}

/// The messages of `batch`, each with the offset at which it was acknowledged, if any.
pub(super) fn offsets(
    clients: &Clients,
    batch: &[Outgoing],
    outcomes: &[DeliveryOutcome],
) -> Vec<Sent> {
    let sent = |(at, message): (usize, &Outgoing)| Sent {
        partition: message.partition,
        value: message.value,
        offset: match outcomes.get(at) {
            Some(DeliveryOutcome::Acknowledged(offset)) if clients.trusts_acked_offsets => *offset,
            _ => None,
        },
    };
    batch.iter().enumerate().map(sent).collect()
}

/// Converts a batch for its completion event, and counts its messages by outcome.
pub fn concluded(clients: &Clients, batch: &[Outgoing], outcome: &BatchOutcome) -> Vec<Sent> {
    let (mut acknowledged, mut failed, mut unknown) = (0, 0, 0);
    for (message, delivery) in batch.iter().zip(&outcome.fates) {
        match delivery {
            DeliveryOutcome::Acknowledged(_) => acknowledged += 1,
            DeliveryOutcome::NotPersisted(_) => failed += 1,
            DeliveryOutcome::Unknown(_) => unknown += 1,
        }
        if let DeliveryOutcome::Acknowledged(Some(offset)) = delivery
            && clients.trusts_acked_offsets
        {
            clients.note_acknowledged(message.partition, *offset);
        }
    }
    let stats = &clients.stats;
    stats.note_outcomes(batch, &outcome.fates);
    stats
        .acknowledged
        .fetch_add(acknowledged, Ordering::Relaxed);
    stats.failed.fetch_add(failed, Ordering::Relaxed);
    stats.unknown.fetch_add(unknown, Ordering::Relaxed);
    note_refused_codec(clients, &outcome.fates);
    offsets(clients, batch, &outcome.fates)
}

pub(super) fn note_refused_codec(clients: &Clients, outcomes: &[DeliveryOutcome]) {
    let code = Code::UnsupportedCompressionType;
    let is_reported = |outcome: fn(Code) -> DeliveryOutcome| outcomes.contains(&outcome(code));
    if is_reported(DeliveryOutcome::NotPersisted) || is_reported(DeliveryOutcome::Unknown) {
        clients.was_codec_refused.store(true, Ordering::Relaxed);
    }
}

pub(super) fn invoke(clients: &Clients, process: Process, batch: &[Outgoing]) {
    let value = Value::Sending(clients.topic.clone(), invoked(clients, batch));
    let event = Event::new(process, Kind::Invoke, "send", value);
    (clients.recorder).record(with_record_keys(clients, batch, event));
}

pub(super) fn conclude(
    clients: &Clients,
    process: Process,
    batch: &[Outgoing],
    outcome: &BatchOutcome,
) {
    let completed = concluded(clients, batch, outcome);
    let value = Value::Sent(clients.topic.clone(), completed);
    let mut event = Event::new(process, outcome.kind, "send", value);
    if outcome.heard.iter().any(Option::is_some) {
        let times = ack_times(&clients.recorder, &outcome.heard);
        event.beside.insert("ack-times".to_owned(), times);
    }
    if outcome.epoch_bumped {
        event.beside.insert("epoch-bumped".to_owned(), true.into());
    }
    add_attempts(clients, outcome, &mut event);
    clients
        .recorder
        .record(event.with_error(outcome.errors.to_json()));
}

/// Adds who acknowledged a send, and what was retried.
fn add_attempts(clients: &Clients, outcome: &BatchOutcome, event: &mut Event) {
    if !clients.records_attempts {
        return;
    }
    if let Some(nodes) = clients.nodes_of(&outcome.acknowledged_by) {
        event.beside.insert(ACKNOWLEDGED_BY.to_owned(), nodes);
    }
    // A client that gives up may not yet have learnt that a request failed.
    if let Some(partitions) = outcome
        .retried
        .as_ref()
        .filter(|_| outcome.kind == Kind::Ok)
    {
        let keys = partitions.iter().map(|partition| clients.key(*partition));
        event.beside.insert(RETRIED.to_owned(), keys.collect());
    }
}

/// When each message was acknowledged, in ns since the run began, or null. A batch completes with
/// its last message, so latency and availability are measured per message.
fn ack_times(recorder: &Recorder, acked_at: &[Option<Instant>]) -> Json {
    let (now, elapsed) = (Instant::now(), recorder.elapsed());
    let time = |at: &Option<Instant>| {
        let at = (*at)?;
        let since = elapsed.saturating_sub(now.saturating_duration_since(at));
        u64::try_from(since.as_nanos()).ok()
    };
    acked_at.iter().map(time).collect::<Vec<_>>().into()
}

fn never_sent(clients: &Clients, process: Process, batch: &[Outgoing], why: &str) -> Kind {
    let value = Value::Sent(clients.topic.clone(), offsets(clients, batch, &[]));
    let error = json!({"code": clients.code_of_failed_creation(), "message": why});
    let event = Event::new(process, Kind::Fail, "send", value);
    clients.recorder.record(event.with_error(Some(error)));
    let failed = batch.len() as u64;
    clients.stats.failed.fetch_add(failed, Ordering::Relaxed);
    Kind::Fail
}
