//! Sends a batch through librdkafka, and waits for each message's delivery report.
//!
//! Invariant: every message of a completed batch has exactly one outcome. A message without a
//! report, because the client gave up, is [`DeliveryOutcome::Unknown`].

use std::sync::Arc;
use std::time::Duration;

use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::ConsumerGroupMetadata;
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::Header;
use rdkafka::producer::{
    BaseProducer, BaseRecord, DeliveryResult, Producer as _, ProducerContext, PurgeConfig,
};
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{ClientConfig, ClientContext, TopicPartitionList};
use tokio::time::Instant;

use super::reports::{Listener, Reports};
use super::{
    BatchOutcome, ClientSettings, DeliveryOutcome, Outgoing, WriteKind, code_name, conclude, native,
};
use harness_base::history::Kind;
use harness_base::record::{Format, Record};

/// How long to wait for reports beyond librdkafka's delivery timeout.
const REPORT_SLACK: Duration = Duration::from_secs(3);

/// A coordinator may have to be elected first.
const INIT_WITHIN: Duration = Duration::from_secs(10);

/// A message's outcome, and when it was reported.
type Reported = Option<(DeliveryOutcome, Instant)>;

/// The context that the `rdkafka` crate requires. A [`Listener`] receives the delivery reports; the
/// crate gets only those that are left when the producer is dropped.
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
    /// Must be dropped before the producer.
    _listener: Listener,
    inner: BaseProducer<Tickets>,
    reports: Arc<Reports>,
    delivery_timeout: Duration,
    format: Format,
    /// The first ticket of the current batch, to recognize late reports of earlier batches.
    first_ticket: usize,
    logs_failed_requests: bool,
}

impl BatchProducer {
    /// Creates a producer, which connects in the background.
    pub fn new(settings: &ClientSettings) -> KafkaResult<Self> {
        Self::of(settings.producer(), settings)
    }

    fn of(mut config: ClientConfig, settings: &ClientSettings) -> KafkaResult<Self> {
        let logs_failed_requests = Reports::listen(&mut config);
        let inner: BaseProducer<Tickets> = config.create_with_context(Tickets)?;
        let reports = Arc::new(Reports::default());
        Ok(Self {
            _listener: Listener::start(inner.client(), reports.clone()),
            inner,
            reports,
            delivery_timeout: settings.delivery_timeout,
            format: settings.record_format(),
            first_ticket: 0,
            logs_failed_requests,
        })
    }

    /// Creates a transactional producer, which fences the previous one with that id and aborts its
    /// open transaction. Fails if no coordinator responds in time.
    pub fn transactional(settings: &ClientSettings, id: &str) -> KafkaResult<Self> {
        let config = settings.transactional(id);
        let producer = Self::of(config, settings)?;
        // It takes ApiVersions, FindCoordinator and InitProducerId.
        let within = INIT_WITHIN.max(settings.least_timeout() * 3);
        producer.inner.init_transactions(within)?;
        Ok(producer)
    }

    /// The longest time for which a broker throttled it since the last call.
    pub(super) fn take_throttle_time(&self) -> Option<Duration> {
        self.reports.throttle.take()
    }

    pub fn begin(&self) -> KafkaResult<()> {
        self.inner.begin_transaction()
    }

    /// Commits the transaction, or aborts it if librdkafka requires that. Returns the outcome
    /// (`ok`; `fail` if it was definitely aborted; else `info`, as a commit may have been in
    /// flight), whether the producer is still usable, and any error.
    pub fn commit(&self) -> (Kind, bool, Option<String>) {
        let deadline = Instant::now() + self.delivery_timeout;
        loop {
            let committed = native::commit_transaction(self.inner.client(), self.delivery_timeout);
            let Err(error) = committed else {
                return (Kind::Ok, true, None);
            };
            let why = Some(error.reason);
            if error.requires_abort {
                let aborted = self.abort().is_ok();
                let kind = match aborted && proves_refusal(&error.name) {
                    true => Kind::Fail,
                    false => Kind::Info,
                };
                return (kind, aborted, why);
            }
            if !error.is_retriable || Instant::now() >= deadline {
                return (Kind::Info, false, why);
            }
        }
    }

    /// Adds a member's next offsets to the transaction.
    pub(super) fn send_offsets(
        &self,
        next: &TopicPartitionList,
        member: &ConsumerGroupMetadata,
    ) -> KafkaResult<()> {
        self.inner
            .send_offsets_to_transaction(next, member, self.delivery_timeout)
    }

    /// The producer id and epoch, once librdkafka has logged them.
    pub(super) fn identity(&self) -> Option<(i64, i16)> {
        self.reports.identity()
    }

    /// The APIs of the requests to coordinators that went unanswered since the last call.
    pub(super) fn take_unanswered(&self, is_discarded: bool) -> Vec<String> {
        self.reports.take_unanswered(is_discarded)
    }

    /// Aborts the transaction. If no coordinator confirms that, the transaction will time out.
    pub fn abort(&self) -> KafkaResult<()> {
        self.inner.abort_transaction(self.delivery_timeout)
    }

    /// Sends the messages in order, and returns when each has an outcome. Once `give_up` returns
    /// true, outstanding messages are purged; those that were already sent are indeterminate.
    pub fn send_batch(
        &mut self,
        topic: &str,
        run: u64,
        batch: &[Outgoing],
        give_up: &(dyn Fn() -> bool + Send + Sync),
    ) -> BatchOutcome {
        self.send_then((topic, run), batch, give_up, |_| ()).0
    }

    /// Aborts the transaction `after` its messages were enqueued, without waiting for them.
    pub(super) fn send_and_abort(
        &mut self,
        to: (&str, u64),
        batch: &[Outgoing],
        after: Duration,
    ) -> (BatchOutcome, KafkaResult<()>) {
        self.send_then(to, batch, &|| false, |producer| {
            std::thread::sleep(after);
            producer.abort()
        })
    }

    /// Calls `meanwhile` between enqueueing the messages and waiting for their reports.
    fn send_then<T>(
        &mut self,
        (topic, run): (&str, u64),
        batch: &[Outgoing],
        give_up: &(dyn Fn() -> bool + Send + Sync),
        meanwhile: impl FnOnce(&Self) -> T,
    ) -> (BatchOutcome, T) {
        let mut outcomes: Vec<Reported> = vec![None; batch.len()];
        // Caveats left over from an earlier batch must not apply to this one.
        self.reports.take_caveats();
        self.reports.take_responders();
        let mut open = batch.len();
        for (i, message) in batch.iter().enumerate() {
            let (identity, now) = (message.identity(run), broker_runtime::clock::unix_millis());
            let parts = self.format.record(identity, message.bytes, now);
            if let Err(delivery) = self.enqueue(topic, message.partition, &parts, i, give_up) {
                outcomes[i] = Some((delivery, Instant::now()));
                open -= 1;
            }
            if i % 256 == 255 {
                open -= self.collect(&mut outcomes);
            }
        }
        let result = meanwhile(self);
        self.await_reports(&mut outcomes, open, give_up);
        self.first_ticket += batch.len();
        let unreported = DeliveryOutcome::Unknown(RDKafkaErrorCode::MessageTimedOut);
        let acknowledged = |report: &Reported| match report {
            Some((DeliveryOutcome::Acknowledged(_), at)) => Some(*at),
            _ => None,
        };
        let acked_at = outcomes.iter().map(acknowledged).collect();
        let caveats = self.reports.take_caveats();
        let outcomes = outcomes.into_iter().zip(batch).map(|(report, message)| {
            let delivery = report.map_or(unreported, |(delivery, _)| delivery);
            self.reports
                .with_cause(caveats.apply(message.partition, delivery))
        });
        let outcomes = outcomes.collect();
        let outcome = BatchOutcome {
            heard: acked_at,
            epoch_bumped: caveats.epoch_bumped,
            acknowledged_by: self.reports.take_responders(),
            retried: self.logs_failed_requests.then_some(caveats.retried),
            ..conclude(outcomes)
        };
        (outcome, result)
    }

    /// Hands one message to librdkafka, and waits for room in its queue if need be.
    fn enqueue(
        &self,
        topic: &str,
        partition: i32,
        parts: &Record,
        index: usize,
        give_up: &(dyn Fn() -> bool + Send + Sync),
    ) -> Result<(), DeliveryOutcome> {
        let deadline = Instant::now() + self.delivery_timeout;
        let ticket = self.first_ticket + index;
        let mut record =
            BaseRecord::<[u8], [u8], usize>::with_opaque_to(topic, ticket).partition(partition);
        (record.key, record.payload) = (parts.key.as_deref(), parts.value.as_deref());
        record.timestamp = parts.timestamp;
        for (name, value) in &parts.headers {
            let (key, value) = (&*String::from_utf8_lossy(name), value.as_ref());
            let headers = record.headers.unwrap_or_default();
            record.headers = Some(headers.insert(Header { key, value }));
        }
        loop {
            let (error, returned) = match self.inner.send(record) {
                Ok(()) => return Ok(()),
                Err(refused) => refused,
            };
            let code = error
                .rdkafka_error_code()
                .unwrap_or(RDKafkaErrorCode::Unknown);
            // A message that was never enqueued was definitely never sent.
            if code != RDKafkaErrorCode::QueueFull || Instant::now() > deadline || give_up() {
                return Err(DeliveryOutcome::NotPersisted(code));
            }
            let known = self.reports.count();
            self.reports.await_more(known, Duration::from_millis(10));
            record = returned;
        }
    }

    fn await_reports(
        &self,
        outcomes: &mut [Reported],
        mut open: usize,
        give_up: &(dyn Fn() -> bool + Send + Sync),
    ) {
        let mut deadline = Instant::now() + self.delivery_timeout + REPORT_SLACK;
        let mut purged = false;
        open -= self.collect(outcomes);
        while open > 0 && Instant::now() < deadline {
            self.reports.await_more(0, Duration::from_millis(20));
            open -= self.collect(outcomes);
            if !purged && give_up() {
                purged = true;
                self.inner.purge(PurgeConfig::default().queue().inflight());
                deadline = Instant::now() + REPORT_SLACK;
            }
        }
    }

    /// Collects delivery reports, and returns how many belong to this batch.
    fn collect(&self, outcomes: &mut [Reported]) -> usize {
        let mut mine = 0;
        for (ticket, delivery, at) in self.reports.take() {
            let Some(index) = ticket.checked_sub(self.first_ticket) else {
                continue;
            };
            if let Some(slot) = outcomes.get_mut(index) {
                assert!(slot.is_none(), "librdkafka reports each message once");
                *slot = Some((delivery, at));
                mine += 1;
            }
        }
        mine
    }
}

/// Compares by name, because the crate cannot represent a code that librdkafka does not know.
fn proves_refusal(name: &str) -> bool {
    let mut proofs = WriteKind::Transaction.refusals().iter();
    proofs.any(|code| code_name(*code) == name)
}
