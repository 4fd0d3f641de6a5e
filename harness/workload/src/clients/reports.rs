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
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::bindings::rd_kafka_msg_status_t;
use rdkafka::client::{Client, ClientContext};
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::types::RDKafkaErrorCode as Code;
use tokio::time::Instant;

use super::native::{Event, Message, Queue};
use super::throttle::{STATISTICS_INTERVAL_MS, Throttle};
use super::{Asked, Fate, code_text};

/// How often the listener checks whether to stop.
const PATIENCE: Duration = Duration::from_millis(100);

/// A message's ticket, its outcome, and when that was reported.
pub(super) type Report = (usize, Fate, Instant);

/// The delivery reports so far, and the caveats that apply to them.
#[derive(Default)]
pub(super) struct Reports {
    told: Mutex<Told>,
    /// Signalled after each event.
    news: Condvar,
    pub throttle: Throttle,
}

#[derive(Default)]
struct Told {
    reports: Vec<Report>,
    offsets: Offsets,
    doubts: Doubts,
}

/// What the log has revealed since the batch began that the reports omit.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Doubts {
    /// Partitions where a rejected batch may have been stored anyway.
    stored: BTreeSet<i32>,
    /// Partitions where a batch was a duplicate, so that the response's offset is meaningless.
    offsets: BTreeSet<i32>,
    /// After an ambiguous error librdkafka bumps its epoch and renumbers the messages, so those
    /// that were already stored are stored again.
    pub epoch_bumped: bool,
}

impl Doubts {
    /// Weakens the reported outcome of a message in `partition` to what is certain.
    pub fn weigh(&self, partition: i32, fate: Fate) -> Fate {
        match fate {
            Fate::NotPersisted(code) if self.stored.contains(&partition) => Fate::Unknown(code),
            Fate::Acknowledged(_) if self.offsets.contains(&partition) => Fate::Acknowledged(None),
            fate => fate,
        }
    }

    /// Parses a line of librdkafka's log: `... orders [3]: MessageSet with 20 message(s) (...)
    /// encountered error: Broker: Not leader for partition (actions Refresh,MsgNotPersisted)`.
    fn hear(&mut self, facility: &str, line: &str) -> Option<()> {
        self.epoch_bumped |= facility == "DRAIN" && line.contains("Beginning partition drain");
        let (head, error) = line.split_once(" encountered error: ")?;
        let (error, actions) = error.rsplit_once(" (actions ")?;
        let (topic, _) = head.split_once("]: MessageSet with ")?;
        let partition = topic.rsplit_once('[')?.1.trim().parse().ok()?;
        if facility != "MSGSET" {
            return None;
        }
        if error == code_text(Code::DuplicateSequenceNumber) {
            self.offsets.insert(partition);
        }
        let proofs = Asked::Message.refusals();
        let proven = proofs.iter().any(|code| error == code_text(*code));
        // The reports already mark what librdkafka considers possibly persisted, except for a batch
        // rejected because of its predecessor, which it reclassifies after this line.
        let told = actions.contains("MsgPossiblyPersisted")
            && error != code_text(Code::OutOfOrderSequenceNumber);
        if !proven && !told {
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
    /// Makes librdkafka log the result of each batch, in addition to errors.
    pub fn listen(config: &mut ClientConfig) {
        config
            .set("debug", "msg,eos")
            .set("statistics.interval.ms", STATISTICS_INTERVAL_MS)
            .set_log_level(RDKafkaLogLevel::Debug);
    }

    fn told(&self) -> MutexGuard<'_, Told> {
        self.told.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The number of pending reports.
    pub fn count(&self) -> usize {
        self.told().reports.len()
    }

    /// Waits up to `within` until more than `known` reports are pending.
    pub fn await_more(&self, known: usize, within: Duration) {
        let more = self
            .news
            .wait_timeout_while(self.told(), within, |told| told.reports.len() <= known);
        drop(more);
    }

    /// Removes and returns the pending reports.
    pub fn take(&self) -> Vec<Report> {
        std::mem::take(&mut self.told().reports)
    }

    /// Removes and returns the caveats.
    pub fn take_doubts(&self) -> Doubts {
        std::mem::take(&mut self.told().doubts)
    }

    fn hear(&self, event: &Event) {
        if let Some(statistics) = event.statistics() {
            return self.throttle.read(&statistics);
        }
        let mut told = self.told();
        if let Some((facility, line)) = event.line() {
            told.doubts.hear(&facility, &line);
            tracing::debug!("librdkafka: {line}");
        }
        let now = Instant::now();
        for message in event.messages() {
            let fate = told.fate(message);
            told.reports.push((message.ticket(), fate, now));
        }
        drop(told);
        self.news.notify_one();
    }
}

impl Told {
    fn fate(&mut self, message: Message<'_>) -> Fate {
        match message.error() {
            None => {
                let (partition, offset) = (message.partition(), message.offset());
                Fate::Acknowledged(self.offsets.given(partition, offset))
            }
            Some(code) => fate_of(message.status(), code),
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
                if let Some(event) = queue.next(PATIENCE) {
                    reports.hear(&event);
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

fn fate_of(status: rd_kafka_msg_status_t, code: Code) -> Fate {
    match status {
        rd_kafka_msg_status_t::RD_KAFKA_MSG_STATUS_NOT_PERSISTED
            if Asked::Message.is_refused_by(code) =>
        {
            Fate::NotPersisted(code)
        }
        // Persisted, but reported with an error: the offset is unknown all the same.
        _ => Fate::Unknown(code),
    }
}

#[cfg(test)]
#[path = "reports_test.rs"]
mod tests;
