//! Collects librdkafka's delivery reports, and corrects what they cannot prove.
//!
//! The reports are unreliable in two ways:
//!
//! * A message is "not persisted" if the last broker rejected it, even with an error that proves
//!   nothing ([`super::proof`]). Reports omit earlier errors, but the log has them, so it is
//!   parsed. It arrives on the same queue as the reports, and before them.
//! * Messages are numbered from the base offset even if the broker returned none: from -1 after
//!   DUPLICATE_SEQUENCE_NUMBER, and from -1001 with acks=0. So 0, 1, 2, ... may follow without
//!   being real offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use harness_base::threads::lock;
use rdkafka::ClientConfig;
use rdkafka::bindings::rd_kafka_msg_status_t;
use rdkafka::client::{Client, ClientContext};
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::types::RDKafkaErrorCode as Code;
use tokio::time::Instant;

use super::native::{Event, Message, Queue};
use super::throttle::{STATISTICS_INTERVAL_MS, Throttle};
use super::transaction_log::TransactionLog;
use super::{DeliveryOutcome, Responders, WriteKind, code_text};

/// How often the listener checks whether to stop.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the listener may take to read a line that librdkafka has logged.
const LOG_LAG_MAX: Duration = Duration::from_secs(1);

/// A message's ticket, its outcome, and when that was reported.
pub(super) type Report = (usize, DeliveryOutcome, Instant);

/// The delivery reports so far, and the caveats that apply to them.
#[derive(Default)]
pub(super) struct Reports {
    pending: Mutex<Pending>,
    /// Signalled after each event.
    news: Condvar,
    pub throttle: Throttle,
}

#[derive(Default)]
struct Pending {
    reports: Vec<Report>,
    offsets: Offsets,
    caveats: Caveats,
    acknowledged_by: Responders,
    transactions: TransactionLog,
}

/// What the log has revealed since the batch began that the reports omit.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Caveats {
    /// Partitions where a rejected batch may have been stored anyway.
    stored: BTreeSet<i32>,
    /// Partitions where a batch was a duplicate, so that the response's offset is meaningless.
    offsets: BTreeSet<i32>,
    /// After an ambiguous error librdkafka bumps its epoch and renumbers the messages, so those
    /// that were already stored are stored again.
    pub epoch_bumped: bool,
    /// Partitions where a request failed, and so may have been repeated.
    pub retried: BTreeSet<i32>,
}

impl Caveats {
    /// Weakens the reported outcome of a message in `partition` to what is certain.
    pub fn apply(&self, partition: i32, delivery: DeliveryOutcome) -> DeliveryOutcome {
        match delivery {
            DeliveryOutcome::NotPersisted(code) if self.stored.contains(&partition) => {
                DeliveryOutcome::Unknown(code)
            }
            DeliveryOutcome::Acknowledged(_) if self.offsets.contains(&partition) => {
                DeliveryOutcome::Acknowledged(None)
            }
            delivery => delivery,
        }
    }

    /// Parses a line of librdkafka's log: `... orders [3]: MessageSet with 20 message(s) (...)
    /// encountered error: Broker: Not leader for partition (actions Refresh,MsgNotPersisted)`.
    fn handle(&mut self, facility: &str, line: &str) -> Option<()> {
        self.epoch_bumped |= facility == "DRAIN" && line.contains("Beginning partition drain");
        let (head, error) = line.split_once(" encountered error: ")?;
        let (error, actions) = error.rsplit_once(" (actions ")?;
        let (topic, _) = head.split_once("]: MessageSet with ")?;
        let partition = topic.rsplit_once('[')?.1.trim().parse().ok()?;
        if facility != "MSGSET" {
            return None;
        }
        self.retried.insert(partition);
        if error == code_text(Code::DuplicateSequenceNumber) {
            self.offsets.insert(partition);
        }
        let proofs = WriteKind::Message.refusals();
        let proven = proofs.iter().any(|code| error == code_text(*code));
        // The reports already mark what librdkafka considers possibly persisted, except for a batch
        // rejected because of its predecessor, which it reclassifies after this line.
        let reported = actions.contains("MsgPossiblyPersisted")
            && error != code_text(Code::OutOfOrderSequenceNumber);
        if !proven && !reported {
            self.stored.insert(partition);
        }
        Some(())
    }
}

/// Distinguishes offsets from a broker from those that librdkafka counted up from a negative base.
///
/// A batch is reported contiguously, so a run that began below 0 lasts while the offsets are
/// consecutive. A real offset that happens to continue the run is discarded with it.
#[derive(Default)]
struct Offsets {
    /// By partition, the offset that would continue the run.
    next: BTreeMap<i32, i64>,
}

impl Offsets {
    fn given(&mut self, partition: i32, offset: i64) -> Option<i64> {
        if offset < 0 || self.next.get(&partition) == Some(&offset) {
            self.next.insert(partition, offset + 1);
            return None;
        }
        self.next.remove(&partition);
        Some(offset)
    }
}

impl Reports {
    /// Makes librdkafka log the result of each batch, and a transactional producer's requests,
    /// unless the configuration says what to log. Returns whether failed requests are logged.
    pub fn listen(config: &mut ClientConfig) -> bool {
        let is_usual = config.get("debug").is_none();
        let contexts = config.get("debug").unwrap_or("msg,eos,protocol").to_owned();
        config
            .set("debug", contexts)
            .set("statistics.interval.ms", STATISTICS_INTERVAL_MS)
            .set_log_level(RDKafkaLogLevel::Debug);
        is_usual
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        lock(&self.pending)
    }

    pub fn count(&self) -> usize {
        self.pending().reports.len()
    }

    /// Waits up to `within` until more than `known` reports are pending.
    pub(crate) fn await_more(&self, known: usize, within: Duration) {
        let more = self
            .news
            .wait_timeout_while(self.pending(), within, |pending| {
                pending.reports.len() <= known
            });
        drop(more);
    }

    pub fn take(&self) -> Vec<Report> {
        std::mem::take(&mut self.pending().reports)
    }

    pub(crate) fn take_caveats(&self) -> Caveats {
        std::mem::take(&mut self.pending().caveats)
    }

    pub(crate) fn take_responders(&self) -> Responders {
        std::mem::take(&mut self.pending().acknowledged_by)
    }

    /// The producer id and epoch, if they have been logged.
    pub fn identity(&self) -> Option<(i64, i16)> {
        self.pending().transactions.identity
    }

    /// Replaces the error of a purged message by the broker's error that led to the purge.
    pub(crate) fn with_cause(&self, mut delivery: DeliveryOutcome) -> DeliveryOutcome {
        if let DeliveryOutcome::NotPersisted(code) | DeliveryOutcome::Unknown(code) = &mut delivery
            && matches!(code, Code::PurgeQueue | Code::PurgeInflight | Code::State)
        {
            *code = self.pending().transactions.fenced_by.unwrap_or(*code);
        }
        delivery
    }

    /// See [`TransactionLog::take_unanswered`].
    pub(crate) fn take_unanswered(&self, is_discarded: bool) -> Vec<String> {
        // A retry that is read from the log too late would count for the next transaction.
        let lags = |it: &mut Pending| !is_discarded && it.transactions.is_ending();
        drop(
            self.news
                .wait_timeout_while(self.pending(), LOG_LAG_MAX, lags),
        );
        self.pending().transactions.take_unanswered(is_discarded)
    }

    fn handle(&self, event: &Event) {
        if let Some(statistics) = event.statistics() {
            return self.throttle.read(&statistics);
        }
        let mut pending = self.pending();
        if let Some((facility, line)) = event.line() {
            pending.caveats.handle(&facility, &line);
            pending.transactions.read(&facility, &line);
            tracing::debug!("librdkafka: {line}");
        }
        let now = Instant::now();
        for message in event.messages() {
            let delivery = pending.delivery(message);
            pending.reports.push((message.ticket(), delivery, now));
        }
        drop(pending);
        self.news.notify_one();
    }
}

impl Pending {
    fn delivery(&mut self, message: Message<'_>) -> DeliveryOutcome {
        match message.error() {
            None => {
                let (partition, offset) = (message.partition(), message.offset());
                self.acknowledged_by.note(partition, message.broker());
                DeliveryOutcome::Acknowledged(self.offsets.given(partition, offset))
            }
            Some(code) => outcome_of(message.status(), code),
        }
    }
}

/// The thread that reads a producer's events. Must be dropped before the producer.
pub(super) struct Listener {
    over: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Listener {
    pub fn start<C: ClientContext>(client: &Client<C>, reports: Arc<Reports>) -> Self {
        let queue = Queue::main(client);
        let over = Arc::new(AtomicBool::new(false));
        let stop = over.clone();
        let listen = move || {
            while !stop.load(Ordering::Relaxed) {
                if let Some(event) = queue.next(POLL_INTERVAL) {
                    reports.handle(&event);
                }
            }
        };
        let thread = Builder::new().name("reports".to_owned()).spawn(listen);
        Self {
            over,
            thread: Some(thread.expect("librdkafka was given its threads, too")),
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.over.store(true, Ordering::Relaxed);
        // An error is a panic, which has already been printed.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn outcome_of(status: rd_kafka_msg_status_t, code: Code) -> DeliveryOutcome {
    match status {
        rd_kafka_msg_status_t::RD_KAFKA_MSG_STATUS_NOT_PERSISTED
            if WriteKind::Message.is_refused_by(code) =>
        {
            DeliveryOutcome::NotPersisted(code)
        }
        // Persisted, but reported with an error: the offset is unknown all the same.
        _ => DeliveryOutcome::Unknown(code),
    }
}

#[cfg(test)]
#[path = "reports_test.rs"]
mod tests;
