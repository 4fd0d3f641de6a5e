//! Sends a batch and waits until the fate of each of its messages is known.
//!
//! Invariant: every message of a batch has exactly one fate when the batch is over. A message
//! whose report never came (the client was told to give up) is [`Fate::Unknown`].

use std::sync::Arc;
use std::time::Duration;

use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaError};
use rdkafka::producer::{
    BaseProducer, BaseRecord, DeliveryResult, Producer as _, ProducerContext, PurgeConfig,
};
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{ClientConfig, ClientContext};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::reports::{Listener, Reports};
use super::{Asked, BatchOutcome, ClientSettings, Fate, code_name, conclude};
use harness_base::history::Kind;
use harness_base::payload::{self, Identity};

/// Reports are waited for a little longer than librdkafka needs to give a message up.
const REPORT_SLACK: Duration = Duration::from_secs(3);

/// A coordinator may have to be elected first.
const INIT_WITHIN: Duration = Duration::from_secs(10);

/// A message to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outgoing {
    /// Where to.
    pub partition: i32,
    /// Unique in its partition.
    pub value: i64,
    /// Size of its payload.
    pub bytes: usize,
}

/// A message's fate, and when it was heard of.
type Heard = Option<(Fate, Instant)>;

/// What the `rdkafka` crate asks of a producer. Fates are heard of by a [`Listener`]; the crate
/// hears only of what is left when a producer is dropped.
struct Tickets;

impl ClientContext for Tickets {
    fn log(&self, _: RDKafkaLogLevel, _: &str, line: &str) {
        tracing::debug!("librdkafka: {line}");
    }

    fn stats_raw(&self, _: &[u8]) {}

    fn error(&self, error: KafkaError, reason: &str) {
        tracing::debug!("librdkafka: {error}: {reason}");
    }
}

impl ProducerContext for Tickets {
    type DeliveryOpaque = usize;

    fn delivery(&self, _: &DeliveryResult<'_>, _: usize) {}
}

/// One librdkafka producer, used by one process of the history.
pub struct BatchProducer {
    /// Dropped before the client that it listens to.
    _listener: Listener,
    inner: BaseProducer<Tickets>,
    reports: Arc<Reports>,
    delivery_timeout: Duration,
    /// Tickets of the current batch begin here, so that a late report of an earlier one is told
    /// apart.
    first_ticket: usize,
}

impl BatchProducer {
    /// A new producer; it connects in the background.
    ///
    /// # Errors
    /// Where librdkafka refuses the configuration.
    pub fn new(settings: &ClientSettings) -> KafkaResult<Self> {
        Self::of(settings.producer(), settings.delivery_timeout)
    }

    fn of(mut config: ClientConfig, delivery_timeout: Duration) -> KafkaResult<Self> {
        Reports::listen(&mut config);
        let inner: BaseProducer<Tickets> = config.create_with_context(Tickets)?;
        let reports = Arc::new(Reports::default());
        Ok(Self {
            _listener: Listener::start(inner.client(), reports.clone()),
            inner,
            reports,
            delivery_timeout,
            first_ticket: 0,
        })
    }

    /// A producer of transactions. Whoever had that id before is fenced, and its open transaction
    /// aborted.
    ///
    /// # Errors
    /// Where librdkafka refuses the configuration, or no coordinator answers in time.
    pub fn transactional(settings: &ClientSettings, id: &str) -> KafkaResult<Self> {
        let config = settings.transactional(id);
        let producer = Self::of(config, settings.delivery_timeout)?;
        producer.inner.init_transactions(INIT_WITHIN)?;
        Ok(producer)
    }

    /// The longest time for which a broker throttled it since the last call.
    pub(super) fn take_throttle_time(&self) -> Option<Duration> {
        self.reports.throttle.take()
    }

    /// Begins a transaction: what is sent from now on is in it.
    ///
    /// # Errors
    /// Where the producer is in no state to.
    pub fn begin(&self) -> KafkaResult<()> {
        self.inner.begin_transaction()
    }

    /// Commits the transaction, or aborts it where that has become necessary. Returns what it came
    /// to (`ok`, `fail` if it was certainly aborted, else `info`: a commit may have been under way
    /// when the error came), whether the producer can go on, and why, if it did not go well.
    pub fn commit(&self) -> (Kind, bool, Option<String>) {
        let deadline = Instant::now() + self.delivery_timeout;
        loop {
            let error = match self.inner.commit_transaction(self.delivery_timeout) {
                Ok(()) => return (Kind::Ok, true, None),
                Err(error) => error,
            };
            let why = Some(error.to_string());
            match &error {
                KafkaError::Transaction(e) if e.txn_requires_abort() => {
                    let aborted = self.abort().is_ok();
                    let kind = match aborted && proves_refusal(e) {
                        true => Kind::Fail,
                        false => Kind::Info,
                    };
                    return (kind, aborted, why);
                }
                KafkaError::Transaction(e) if e.is_retriable() && Instant::now() < deadline => {}
                _ => return (Kind::Info, false, why),
            }
        }
    }

    /// Aborts the transaction.
    ///
    /// # Errors
    /// Where no coordinator says that it is; it will be, when it times out.
    pub fn abort(&self) -> KafkaResult<()> {
        self.inner.abort_transaction(self.delivery_timeout)
    }

    /// Sends the messages in order, and returns when the fate of each is known. `give_up` is
    /// asked now and then; once it says so, what is still open is taken back (and is unknown if
    /// it had left).
    pub fn send_batch(
        &mut self,
        topic: &str,
        run: u64,
        batch: &[Outgoing],
        give_up: &(dyn Fn() -> bool + Send + Sync),
    ) -> BatchOutcome {
        let mut fates: Vec<Heard> = vec![None; batch.len()];
        // Of an earlier batch nothing is left that this one's could be taken for.
        self.reports.take_doubts();
        let mut open = batch.len();
        let mut payload = Vec::new();
        for (i, message) in batch.iter().enumerate() {
            let identity = Identity {
                run,
                partition: message.partition,
                value: message.value,
            };
            payload::encode(&mut payload, identity, message.bytes);
            if let Err(fate) = self.enqueue(topic, message.partition, &payload, i, give_up) {
                fates[i] = Some((fate, Instant::now()));
                open -= 1;
            }
            if i % 256 == 255 {
                open -= self.collect(&mut fates);
            }
        }
        self.await_reports(&mut fates, open, give_up);
        self.first_ticket += batch.len();
        let unheard = Fate::Unknown(RDKafkaErrorCode::MessageTimedOut);
        let acknowledged = |heard: &Heard| match heard {
            Some((Fate::Acknowledged(_), at)) => Some(*at),
            _ => None,
        };
        let heard = fates.iter().map(acknowledged).collect();
        let doubts = self.reports.take_doubts();
        let fates = fates.into_iter().zip(batch).map(|(heard, message)| {
            doubts.weigh(message.partition, heard.map_or(unheard, |(fate, _)| fate))
        });
        BatchOutcome {
            heard,
            epoch_bumped: doubts.epoch_bumped,
            ..conclude(fates.collect())
        }
    }

    /// Hands one message to librdkafka, and waits for room in its queue if need be.
    fn enqueue(
        &self,
        topic: &str,
        partition: i32,
        payload: &[u8],
        index: usize,
        give_up: &(dyn Fn() -> bool + Send + Sync),
    ) -> Result<(), Fate> {
        let deadline = Instant::now() + self.delivery_timeout;
        let ticket = self.first_ticket + index;
        let mut record = BaseRecord::<(), [u8], usize>::with_opaque_to(topic, ticket)
            .partition(partition)
            .payload(payload);
        loop {
            let (error, returned) = match self.inner.send(record) {
                Ok(()) => return Ok(()),
                Err(refused) => refused,
            };
            let code = error
                .rdkafka_error_code()
                .unwrap_or(RDKafkaErrorCode::Unknown);
            // What never entered the queue certainly never left it.
            if code != RDKafkaErrorCode::QueueFull || Instant::now() > deadline || give_up() {
                return Err(Fate::NotPersisted(code));
            }
            let known = self.reports.count();
            self.reports.await_more(known, Duration::from_millis(10));
            record = returned;
        }
    }

    fn await_reports(
        &self,
        fates: &mut [Heard],
        mut open: usize,
        give_up: &(dyn Fn() -> bool + Send + Sync),
    ) {
        let mut deadline = Instant::now() + self.delivery_timeout + REPORT_SLACK;
        let mut purged = false;
        open -= self.collect(fates);
        while open > 0 && Instant::now() < deadline {
            self.reports.await_more(0, Duration::from_millis(20));
            open -= self.collect(fates);
            if !purged && give_up() {
                purged = true;
                self.inner.purge(PurgeConfig::default().queue().inflight());
                deadline = Instant::now() + REPORT_SLACK;
            }
        }
    }

    /// Takes over what was reported, and returns how many messages of this batch it was about.
    fn collect(&self, fates: &mut [Heard]) -> usize {
        let mut mine = 0;
        for (ticket, fate, at) in self.reports.take() {
            let Some(index) = ticket.checked_sub(self.first_ticket) else {
                continue;
            };
            if let Some(slot) = fates.get_mut(index) {
                assert!(slot.is_none(), "librdkafka reports each message once");
                *slot = Some((fate, at));
                mine += 1;
            }
        }
        mine
    }
}

/// By its name: the crate knows no number that librdkafka has no name for.
fn proves_refusal(error: &RDKafkaError) -> bool {
    let name = error.name();
    let mut proofs = Asked::Transaction.refusals().iter();
    proofs.any(|code| code_name(*code) == name)
}
