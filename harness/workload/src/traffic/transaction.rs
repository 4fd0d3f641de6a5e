//! One transaction as one `txn` operation, from its invocation to its completion.
//!
//! A transaction definitely failed if its commit was never requested. A commit that was requested
//! and not confirmed is indeterminate, even if the client then demanded an abort.
//!
//! A transactional id is only ever initialised inside an operation whose invocation names no
//! `producer`. From that the checker knows who may have fenced whom.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use checker_history::client_library::UNKNOWN;
use checker_history::transactions::{UNANSWERED, UNANSWERED_COUNTS};
use serde_json::{Value as Json, json};

use super::Clients;
use super::producers::{invoked, note_refused_codec, offsets, with_record_keys};
use super::throttling::Api;
use crate::clients::{
    BatchOutcome, DeliveryOutcome, Member, Outgoing, TransactionError, TransactionalProducer,
};
use harness_base::history::{Event, Kind, Process, Value};
use harness_base::threads::lock;
use harness_kafka::kafka::TransactionVersion;

/// The error code of a transaction that the workload itself made fail.
const ON_PURPOSE: &str = "_ABORTED";
const FORGOTTEN: &str = "INVALID_PRODUCER_ID_MAPPING";

/// One holder of a transactional id: a process of the history, and its producer.
pub(super) struct Session {
    pub clients: Clients,
    pub process: Process,
    /// The transactions that its producer has begun.
    pub begun: u32,
    id: String,
    version: TransactionVersion,
    producer: Option<TransactionalProducer>,
}

impl Session {
    /// Its first transaction initialises the id.
    pub fn new(clients: &Clients, id: &str, version: TransactionVersion) -> Self {
        Self {
            clients: clients.clone(),
            process: clients.new_process(),
            begun: 0,
            id: id.to_owned(),
            version,
            producer: None,
        }
    }

    /// Whether it has a producer that can begin a transaction.
    pub fn is_usable(&self) -> bool {
        self.producer.is_some()
    }

    fn event(&self, kind: Kind, value: Value, identity: Option<(i64, i16)>) -> Event {
        let mut event = Event::new(self.process, kind, "txn", value);
        let fields = &mut event.beside;
        fields.insert("transactional-id".to_owned(), json!(self.id));
        fields.extend(identity.map(|pair| ("producer".to_owned(), json!(pair))));
        event
    }

    /// Invokes a transaction that is to send `batch`, after a poll if it `polls`.
    pub async fn invoke(&mut self, polls: bool, batch: Vec<Outgoing>) -> Transaction<'_> {
        let clients = &self.clients;
        let mut value = Value::Sending(clients.topic.clone(), invoked(clients, &batch));
        if polls {
            value = Value::concat(&[Value::Polling, value]);
        }
        let identity = self.producer.as_mut().and_then(|it| it.identity());
        let event = self.event(Kind::Invoke, value, identity);
        (clients.recorder).record(with_record_keys(clients, &batch, event));
        let mut error = None;
        if self.producer.is_none() {
            let (id, to) = ((&*self.id, self.version), (&*clients.topic, clients.run));
            match TransactionalProducer::start(&clients.settings, id, to).await {
                Ok(producer) => {
                    lock(&clients.uninitialised_ids).remove(&self.id);
                    self.producer = Some(producer);
                    self.begun = 0;
                }
                Err(why) => {
                    lock(&clients.uninitialised_ids).insert(self.id.clone());
                    error = Some(why.to_json());
                }
            }
        }
        let unfinished_poll = Event::new(self.process, Kind::Info, "poll", Value::Polling);
        Transaction {
            session: self,
            polled: polls.then_some(unfinished_poll),
            batch,
            outcomes: Vec::new(),
            offsets: None,
            identity: None,
            has_begun: false,
            kind: Kind::Fail,
            is_usable: error.is_none(),
            error,
            purpose: None,
        }
    }

    /// Replaces the producer in an empty transaction, which aborts whatever its predecessors left
    /// open and fences their late requests. An open transaction blocks every consumer.
    pub async fn clean_up(mut self) {
        let is_fenced = self.version == TransactionVersion::V2 || self.clients.abandoned();
        if self.clients.retired() || self.is_usable() && is_fenced {
            return;
        }
        self.initialise().await;
    }

    /// Starts a new producer, and records that as an empty transaction.
    pub async fn initialise(&mut self) -> Kind {
        self.producer = None;
        let mut transaction = self.invoke(false, Vec::new()).await;
        transaction.commit().await;
        transaction.complete().kind
    }
}

/// A transaction that was invoked. After an error, its steps do nothing but abort it.
pub(super) struct Transaction<'s> {
    session: &'s mut Session,
    /// Its poll, if it has one, as the event that would complete a poll of its own.
    pub polled: Option<Event>,
    batch: Vec<Outgoing>,
    /// The outcomes of the first messages of the batch.
    outcomes: Vec<DeliveryOutcome>,
    offsets: Option<Value>,
    /// The producer id and epoch with which it was written.
    identity: Option<(i64, i16)>,
    has_begun: bool,
    kind: Kind,
    /// Whether the producer can begin another transaction once this one has ended.
    is_usable: bool,
    error: Option<Json>,
    /// Why it is expected to fail.
    purpose: Option<&'static str>,
}

/// How a transaction ended.
#[derive(Clone, Copy)]
pub(super) struct Completed {
    pub kind: Kind,
    /// It failed, although the workload did nothing to that end.
    pub is_unexpected: bool,
    /// The producer's process was killed.
    pub is_gone: bool,
    /// The coordinator did not know the producer, as when its transactional id has expired.
    pub is_forgotten: bool,
}

impl Transaction<'_> {
    /// The producer, once it has begun the transaction; `None` after an error.
    fn producer(&mut self) -> Option<&mut TransactionalProducer> {
        let producer = self.session.producer.as_mut()?;
        if self.error.is_none() && !self.has_begun {
            match producer.begin() {
                Ok(()) => (self.has_begun, self.session.begun) = (true, self.session.begun + 1),
                Err(why) => (self.error, self.is_usable) = (Some(why.to_json()), false),
            }
        }
        self.error.is_none().then_some(producer)
    }

    pub fn has_failed(&self) -> bool {
        self.error.is_some()
    }

    /// States why a failure from now on is the workload's own doing.
    pub(crate) fn expect_failure(&mut self, purpose: &'static str) {
        if self.error.is_none() {
            self.purpose = Some(purpose);
        }
    }

    /// Leaves the messages that were not sent yet out of the transaction.
    pub(crate) fn send_no_more(&mut self) {
        self.batch.truncate(self.outcomes.len());
    }

    pub(crate) async fn send_half(&mut self) {
        self.send_to(self.batch.len().div_ceil(2)).await;
    }

    pub(crate) async fn send_rest(&mut self) {
        self.send_to(self.batch.len()).await;
    }

    async fn send_to(&mut self, end: usize) {
        let messages = self.batch[self.outcomes.len().min(end)..end].to_vec();
        let clients = self.session.clients.clone();
        if !messages.is_empty()
            && let Some(producer) = self.producer()
        {
            let give_up = || clients.abandoned();
            let outcome = producer.send_batch(&messages, &give_up).await;
            let identity = producer.identity();
            self.identity = self.identity.or(identity);
            self.note(outcome);
        }
    }

    fn note(&mut self, outcome: BatchOutcome) {
        if outcome.kind != Kind::Ok {
            let unknown = || TransactionError::new("_TRANSACTION", "a send failed".to_owned());
            let errors = outcome.errors.to_json();
            self.error = Some(errors.unwrap_or_else(|| unknown().to_json()));
        }
        self.outcomes.extend(outcome.fates);
    }

    /// Sends the batch, and aborts the transaction `after` that began.
    pub(crate) async fn abort_in_flight(&mut self, after: Duration) {
        self.expect_failure("with sends in flight");
        let batch = self.batch.clone();
        let Some(producer) = self.producer() else {
            return;
        };
        let identity = producer.identity();
        let (outcome, aborted) = producer.send_and_abort(&batch, after).await;
        self.identity = identity;
        self.outcomes = outcome.fates;
        self.note_abort(aborted);
    }

    /// Adds the next offsets of a member of `input`'s group.
    pub(crate) async fn send_offsets(
        &mut self,
        input: &Clients,
        member: &mut Member,
        next: &[(i32, i64)],
    ) {
        let Some(producer) = self.producer() else {
            return;
        };
        let sent = producer.send_offsets(member, next).await;
        let by_key = next.iter().map(|(one, at)| (input.key(*one), json!(at)));
        let micro_op = json!(["offsets", input.group_name(), Json::from_iter(by_key)]);
        self.offsets = Some(Value::Json(json!([micro_op])));
        if let Err(why) = sent {
            if why.is_of_rebalance() {
                self.expect_failure("after a rebalance");
            }
            self.error = Some(why.to_json());
        }
    }

    /// Commits it, or aborts it if a step has failed.
    pub async fn commit(&mut self) {
        let producer = self.session.producer.as_mut();
        match producer.filter(|_| self.has_begun) {
            _ if self.error.is_some() => self.abort().await,
            None => self.kind = Kind::Ok,
            Some(producer) => {
                let ended = producer.commit().await;
                self.kind = ended.kind;
                self.is_usable = ended.is_usable;
                self.error = ended.error.as_ref().map(TransactionError::to_json);
            }
        }
    }

    pub async fn abort(&mut self) {
        let producer = self.session.producer.as_mut();
        if let Some(producer) = producer.filter(|_| self.has_begun) {
            let aborted = producer.abort().await;
            self.note_abort(aborted);
        }
    }

    fn note_abort(&mut self, aborted: Result<(), TransactionError>) {
        if let Err(why) = aborted {
            // The workload is not to blame for that, unless the transaction had failed before.
            self.purpose = self.purpose.filter(|_| self.error.is_some());
            self.is_usable = false;
            // The first error is the cause, unless only the abort reveals why the others failed.
            if self.error.is_none() || why.is_fenced() {
                self.error = Some(why.to_json());
            }
        }
    }

    /// Leaves it open, as a producer that crashes does.
    pub fn abandon(&mut self) {
        self.expect_failure("left open");
        self.is_usable = false;
    }

    pub fn complete(self) -> Completed {
        self.complete_as(|event| event)
    }

    /// Records the completion with the fields that `amend` adds. Discards an unusable producer.
    pub(crate) fn complete_as(mut self, amend: impl FnOnce(Event) -> Event) -> Completed {
        self.count();
        let (kind, session) = (self.kind, self.session);
        let clients = &session.clients;
        note_refused_codec(clients, &self.outcomes);
        let sent = offsets(clients, &self.batch, &self.outcomes);
        let mut value = Value::Sent(clients.topic.clone(), sent);
        let (polled, fields_of_poll) = self.polled.map(|poll| (poll.value, poll.beside)).unzip();
        if polled.is_some() || self.offsets.is_some() {
            let micro_ops = [polled, Some(value), self.offsets];
            value = Value::concat(&Vec::from_iter(micro_ops.into_iter().flatten()));
        }
        let (unanswered, is_gone) = match &mut session.producer {
            Some(producer) => {
                clients.note_throttled(Api::Produce, producer.take_throttle_time());
                let unanswered = producer.take_unanswered(!self.is_usable);
                (unanswered, producer.is_gone())
            }
            None => (vec!["InitProducerId".to_owned()], false),
        };
        let is_forgotten = (self.error.as_ref()).is_some_and(|error| error["code"] == FORGOTTEN);
        let error = match (self.purpose, self.error.take()) {
            _ if kind == Kind::Ok => None,
            (Some(purpose), cause) => {
                Some(json!({"code": ON_PURPOSE, "message": purpose, "cause": cause}))
            }
            (None, error) => error,
        };
        let mut event = session.event(kind, value, self.identity).with_error(error);
        event.beside.extend(fields_of_poll.into_iter().flatten());
        let mut counts = BTreeMap::<_, u64>::new();
        for api in unanswered {
            *counts.entry(api).or_default() += 1;
        }
        (event.beside).insert(UNANSWERED.to_owned(), counts.keys().cloned().collect());
        if !clients.knows_unanswered_requests() && session.producer.is_some() && !is_gone {
            (event.beside).insert(UNANSWERED.to_owned(), json!(UNKNOWN));
        } else if !counts.is_empty() && session.producer.is_some() && !is_gone {
            // Of a producer that was killed or could not start, the numbers are not known.
            (event.beside).insert(UNANSWERED_COUNTS.to_owned(), json!(counts));
        }
        clients.recorder.record(amend(event));
        if is_gone && kind != Kind::Info {
            clients.record_crash(session.process);
        }
        if is_gone || kind == Kind::Info {
            session.process = clients.new_process();
        }
        if is_gone || !self.is_usable {
            session.producer = None;
        }
        Completed {
            kind,
            is_unexpected: kind != Kind::Ok && self.purpose.is_none(),
            is_gone,
            is_forgotten,
        }
    }

    /// Updates the progress counters, and the offsets that must be visible from now on.
    fn count(&self) {
        let clients = &self.session.clients;
        let counter = match self.kind {
            Kind::Ok => &clients.stats.acknowledged,
            Kind::Info => &clients.stats.unknown,
            _ => &clients.stats.failed,
        };
        counter.fetch_add(self.batch.len() as u64, Ordering::Relaxed);
        clients.stats.note_outcomes(&self.batch, &self.outcomes);
        for (message, delivery) in self.batch.iter().zip(&self.outcomes) {
            if let (Kind::Ok, DeliveryOutcome::Acknowledged(Some(offset))) = (self.kind, delivery) {
                clients.note_acknowledged(message.partition, *offset);
            }
        }
    }
}
