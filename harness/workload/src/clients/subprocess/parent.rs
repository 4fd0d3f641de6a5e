//! The workload's handle of a client in a subprocess. Each call sends a command and waits for the
//! response. A paused client responds late. A killed one never does, which is not an error but an
//! indeterminate outcome.

use std::sync::Arc;
use std::time::Duration;

use harness_base::history::Kind;
use harness_base::record::{Format, Record};
use rdkafka::types::RDKafkaErrorCode;

use super::config;
use super::connection::Connection;
use super::outcomes::{code_named, decode, killed, read_problem};
use super::protocol::{
    Batch, Command, Config, Creation, Failure, InternalBatch, JsonRecord, Position, Response,
};
use super::slot::ClientSlot;
use crate::clients::health::Health;
use crate::clients::outcome::CLIENT_CRASHED;
use crate::clients::{
    AssignmentChange, BatchOutcome, ClientSettings, Ended, Feature, NotCommitted, Outgoing,
    Received, TransactionError,
};

const KILLED: &str = "the client's process was killed";

/// A record after its partition and offset.
type Placed = ((i32, i64), Record);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Hosted {
    Producer,
    TransactionalProducer,
    Consumer,
}

/// A producer, consumer or group member in a subprocess.
pub struct SubprocessClient {
    slot: Arc<ClientSlot>,
    connection: Arc<Connection>,
    /// `None` until the subprocess has created the client.
    hosted: Option<Hosted>,
    format: Format,
    forwards_records: bool,
    /// The run whose messages a consumer expects.
    run: u64,
    had_fatal_error: bool,
    /// The longest since it was last taken.
    throttle_time: Option<Duration>,
}

fn transaction_error(failure: Failure) -> TransactionError {
    TransactionError::new(failure.code(), failure.message.clone())
}

fn was_killed() -> Failure {
    Failure::new(CLIENT_CRASHED, KILLED)
}

impl SubprocessClient {
    /// Starts a producer, which is transactional if it has an `id`.
    pub fn producer(settings: &ClientSettings, id: Option<&str>) -> Result<Self, String> {
        let client = Self::connect(settings, 0)?;
        let creation = client.creation(settings, config::of_producer(settings, id));
        client.update_health(|health| health.uses_coordinator |= id.is_some());
        let hosted = id.map_or(Hosted::Producer, |_| Hosted::TransactionalProducer);
        client.create(hosted, &Command::CreateProducer(creation))
    }

    /// Starts a consumer of manually assigned partitions.
    pub fn reader(
        settings: &ClientSettings,
        topic: &str,
        run: u64,
        from: &[(i32, i64)],
    ) -> Result<Self, String> {
        let client = Self::connect(settings, run)?;
        let command = Command::Assign {
            topic: topic.to_owned(),
            offsets: Position::list(from),
            creation: client.creation(settings, config::of_consumer(settings, None)),
        };
        client.update_health(|health| health.assigned(from));
        client.create(Hosted::Consumer, &command)
    }

    /// Starts a consumer that subscribes as a member of `group`.
    pub fn member(
        settings: &ClientSettings,
        group: &str,
        topic: &str,
        run: u64,
    ) -> Result<Self, String> {
        let client = Self::connect(settings, run)?;
        client.update_health(Health::subscribed);
        let command = Command::Subscribe {
            topic: topic.to_owned(),
            creation: client.creation(settings, config::of_consumer(settings, Some(group))),
        };
        client.create(Hosted::Consumer, &command)
    }

    fn connect(settings: &ClientSettings, run: u64) -> Result<Self, String> {
        let slot = settings.identity.slot.clone().unwrap_or_default();
        let connection = slot.connect(settings);
        let options = &settings.options;
        Ok(Self {
            connection: connection.map_err(|why| format!("a client's process {why}"))?,
            hosted: None,
            format: settings.record_format(),
            forwards_records: slot.library().is_some()
                || options.forwards_records
                || options.records.is_some(),
            slot,
            run,
            had_fatal_error: false,
            throttle_time: None,
        })
    }

    fn creation(&self, settings: &ClientSettings, config: Config) -> Creation {
        let mut settings = settings.clone();
        settings.options.forwards_records = self.forwards_records;
        // The codecs take turns over all processes.
        if let Some(codec) = config.get(config::CODEC) {
            settings.use_codecs(codec);
        }
        let internal = config::InternalCreation {
            settings,
            run: self.run,
        };
        Creation {
            config,
            internal: (!self.is_adapter()).then(|| serde_json::json!(internal)),
        }
    }

    fn create(mut self, hosted: Hosted, command: &Command) -> Result<Self, String> {
        self.execute(command).map_err(|failure| failure.message)?;
        self.hosted = Some(hosted);
        Ok(self)
    }

    fn is_adapter(&self) -> bool {
        self.slot.library().is_some()
    }

    fn has(&self, feature: Feature) -> bool {
        let library = self.slot.library();
        library.is_none_or(|library| library.features.has(feature))
    }

    /// A zombie says nothing about the client that has replaced it.
    fn update_health(&self, update: impl FnOnce(&mut Health)) {
        if let Some(library) = self.slot.library()
            && self.slot.is_current(&self.connection.work)
        {
            update(&mut library.health());
        }
    }

    /// Whether it was killed during an operation.
    pub fn is_gone(&self) -> bool {
        self.connection.is_gone()
    }

    /// Whether it is to be used again after an error.
    pub(in crate::clients) fn is_usable(&self) -> bool {
        !self.is_gone() && !self.had_fatal_error
    }

    fn batch(&self, topic: &str, run: u64, messages: &[Outgoing]) -> Batch {
        let record = |message: &Outgoing| {
            let identity = message.identity(run);
            let now = broker_runtime::clock::unix_millis();
            let record = self.format.record(identity, message.bytes, now);
            JsonRecord::new(message.partition, &record.borrowed())
        };
        let mut batch = Batch {
            topic: topic.to_owned(),
            records: Vec::new(),
            abort_after_us: None,
            internal: None,
        };
        if self.forwards_records {
            batch.records = messages.iter().map(record).collect();
        } else {
            let messages = messages.to_vec();
            batch.internal = Some(InternalBatch { run, messages });
        }
        batch
    }

    /// See [`crate::clients::BatchProducer::send_batch`]. Giving up kills an adapter.
    pub fn send_batch(
        &mut self,
        topic: &str,
        run: u64,
        batch: &[Outgoing],
        give_up: &(dyn Fn() -> bool + Send + Sync),
    ) -> BatchOutcome {
        let command = Command::Send(self.batch(topic, run, batch));
        let Some(response) = self.call(&command, give_up) else {
            return killed(batch);
        };
        let outcome = decode(&response, batch.len());
        if self.hosted == Some(Hosted::Producer) {
            self.update_health(|health| health.sent(batch, &outcome.fates));
        }
        outcome
    }

    /// Aborts the transaction `after` its messages were enqueued, without waiting for them.
    pub(in crate::clients) fn send_and_abort(
        &mut self,
        (topic, run): (&str, u64),
        batch: &[Outgoing],
        after: Duration,
    ) -> (BatchOutcome, Result<(), TransactionError>) {
        let command = Command::Send(Batch {
            abort_after_us: Some(after.as_micros() as u64),
            ..self.batch(topic, run, batch)
        });
        let Some(response) = self.call(&command, &|| false) else {
            return (killed(batch), Err(transaction_error(was_killed())));
        };
        let outcome = decode(&response, batch.len());
        (
            outcome,
            response.error.map(transaction_error).map_or(Ok(()), Err),
        )
    }

    /// The producer id and epoch, if they are known.
    pub(in crate::clients) fn identity(&mut self) -> Option<(i64, i16)> {
        if !self.has(Feature::ProducerId) {
            return None;
        }
        self.call(&Command::ProducerId, &|| false)?.producer
    }

    /// The APIs of the requests that went unanswered; `None` if the client cannot tell.
    pub(in crate::clients) fn take_unanswered(&mut self, closing: bool) -> Option<Vec<String>> {
        if !self.has(Feature::UnansweredRequests) {
            return None;
        }
        let command = Command::UnansweredRequests { closing };
        self.call(&command, &|| false)?.unanswered
    }

    /// The longest time for which a broker throttled it since the last call, where that is known.
    pub(in crate::clients) fn take_throttle_time(&mut self) -> Option<Duration> {
        self.throttle_time.take()
    }

    pub(in crate::clients) fn begin(&mut self) -> Result<(), TransactionError> {
        self.execute(&Command::BeginTransaction)
            .map_err(transaction_error)
    }

    pub(in crate::clients) fn abort_transaction(&mut self) -> Result<(), TransactionError> {
        self.execute(&Command::AbortTransaction)
            .map_err(transaction_error)
    }

    /// Adds the next offsets of the member in the same process to the transaction.
    pub(in crate::clients) fn send_offsets(
        &mut self,
        next: &[(i32, i64)],
    ) -> Result<(), TransactionError> {
        let offsets = Position::list(next);
        self.execute(&Command::SendOffsets { offsets })
            .map_err(transaction_error)
    }

    pub(in crate::clients) fn commit_transaction(&mut self) -> Ended {
        let Err(failure) = self.execute(&Command::CommitTransaction) else {
            self.update_health(Health::succeeded);
            return Ended::new(Kind::Ok, true, None);
        };
        let kind = if failure.definite {
            Kind::Fail
        } else {
            Kind::Info
        };
        Ended::new(kind, failure.aborted, Some(transaction_error(failure)))
    }

    /// See [`crate::clients::GroupReader::poll`].
    pub fn poll(&mut self, within: Duration) -> (Received, Vec<AssignmentChange>) {
        let began = std::time::Instant::now();
        let (mut received, records, rebalances) = self.poll_records(within);
        for (position, record) in records {
            received.add(&record.borrowed(), position, (self.run, &self.format));
        }
        if self.is_gone() {
            return (received, rebalances);
        }
        self.update_health(|health| {
            health.rebalanced(&rebalances);
            health.polled(&received);
        });
        // An adapter that returns at once must not flood the history with empty polls.
        if self.is_adapter() && received.records.is_empty() {
            std::thread::sleep(within.saturating_sub(began.elapsed()));
        }
        (received, rebalances)
    }

    /// A poll that leaves the forwarded records as they are, each with its partition and offset.
    pub(crate) fn poll_records(
        &mut self,
        within: Duration,
    ) -> (Received, Vec<Placed>, Vec<AssignmentChange>) {
        let timeout_ms = within.as_millis() as u64;
        let Some(response) = self.call(&Command::Poll { timeout_ms }, &|| false) else {
            return (Received::crashed(KILLED), Vec::new(), Vec::new());
        };
        let mut received = response.internal.unwrap_or_default().received;
        received.problems.extend(response.error.map(read_problem));
        let placed = |record: JsonRecord| {
            let position = (record.partition, record.offset.unwrap_or_default());
            (position, record.into_record())
        };
        let records = response.records.into_iter().flatten().map(placed);
        let rebalances = response.rebalances.unwrap_or_default();
        (received, records.collect(), rebalances)
    }

    /// See [`crate::clients::GroupReader::commit`].
    pub fn commit_offsets(&mut self, next: &[(i32, i64)]) -> Result<(), NotCommitted> {
        let offsets = Position::list(next);
        let Some(response) = self.call(&Command::CommitOffsets { offsets }, &|| false) else {
            return Err(NotCommitted::open(RDKafkaErrorCode::BrokerDestroy));
        };
        self.update_health(|health| health.committed_offsets(response.error.is_none()));
        let Some(failure) = response.error else {
            return Ok(());
        };
        let mut error = NotCommitted::open(code_named(&failure));
        error.refused = failure.definite;
        Err(error)
    }

    /// Executes a command that has no result.
    fn execute(&mut self, command: &Command) -> Result<(), Failure> {
        let response = self.call(command, &|| false).ok_or_else(was_killed)?;
        response.error.map_or(Ok(()), Err)
    }

    /// Returns `None` if the client was killed.
    fn call(&mut self, command: &Command, give_up: &dyn Fn() -> bool) -> Option<Response> {
        self.update_health(|health| health.began(Some(command.name())));
        let response = self.connection.call(command, self.slot.library(), give_up);
        self.update_health(Health::responded);
        let response = response?;
        if let Some(internal) = &response.internal {
            self.throttle_time = self.throttle_time.max(internal.throttle_time);
        }
        if let Some(failure) = response.failures().next() {
            self.update_health(|health| health.failed(failure.code.as_deref(), &failure.message));
        }
        if let Some(fatal) = response.failures().find(|failure| failure.fatal)
            && !std::mem::replace(&mut self.had_fatal_error, true)
            && let Some(library) = self.slot.library()
        {
            library.record_fatal_error(fatal.code.as_deref(), &fatal.message);
        }
        if command.is_operation() && response.is_success() {
            self.slot.succeeded(&self.connection.work);
        }
        Some(response)
    }
}

/// The process stays for the slot's next client.
impl Drop for SubprocessClient {
    fn drop(&mut self) {
        let command = match self.hosted {
            Some(Hosted::Consumer) => Command::CloseConsumer,
            Some(_) => Command::CloseProducer,
            None => return,
        };
        if self.execute(&command).is_err() {
            self.connection.end();
        }
    }
}
