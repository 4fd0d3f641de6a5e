//! What librdkafka tells a producer about its messages, as far as it proves something.
//!
//! Its reports are not taken at their word in two things:
//!
//! * It calls a message "not persisted" when the last broker that had it refused it, even where
//!   such a refusal proves nothing ([`super::proof`]). The reports do not say which refusals there
//!   were before; its log does, and is listened to. It is handed over by the same queue as the
//!   reports, and before them.
//! * It numbers the messages of a batch from the offset that the broker told, even where that was
//!   none: from -1 after DUPLICATE_SEQUENCE_NUMBER, from -1001 with acks=0. So 0, 1, 2, ... may
//!   follow that are no offsets.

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

/// How soon a producer's end is noticed.
const PATIENCE: Duration = Duration::from_millis(100);

/// The fate of the message with a ticket, and when it was heard of.
pub(super) type Report = (usize, Fate, Instant);

/// What was heard of each message's fate, and of what makes it doubtful.
#[derive(Default)]
pub(super) struct Reports {
    told: Mutex<Told>,
    /// Something was told.
    news: Condvar,
    pub throttle: Throttle,
}

#[derive(Default)]
struct Told {
    reports: Vec<Report>,
    offsets: Offsets,
    doubts: Doubts,
}

/// Partitions of which something was told since a batch began that its reports do not say.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Doubts {
    /// A batch was refused, and may be stored all the same.
    stored: BTreeSet<i32>,
    /// A batch was stored before, and the answer's offset means nothing.
    offsets: BTreeSet<i32>,
    /// After an error that it cannot place, librdkafka gives itself a new epoch, and messages new
    /// numbers: those that were stored before are stored again.
    pub epoch_bumped: bool,
}

impl Doubts {
    /// What is certain about a message of that partition.
    pub fn weigh(&self, partition: i32, fate: Fate) -> Fate {
        match fate {
            Fate::NotPersisted(code) if self.stored.contains(&partition) => Fate::Unknown(code),
            Fate::Acknowledged(_) if self.offsets.contains(&partition) => Fate::Acknowledged(None),
            fate => fate,
        }
    }

    /// Takes in a line of librdkafka's log: `... orders [3]: MessageSet with 20 message(s) (...)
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
        // What it holds for possibly persisted itself, its reports say; but for what is refused
        // because of the batch before it, which it thinks better of behind this line.
        let told = actions.contains("MsgPossiblyPersisted")
            && error != code_text(Code::OutOfOrderSequenceNumber);
        if !proven && !told {
            self.stored.insert(partition);
        }
        Some(())
    }
}

/// Tells offsets that a broker gave from those that librdkafka counted up from none.
///
/// A batch is reported as one, so a run that began below 0 goes on for as long as each offset
/// follows the last. What a broker gave and what happens to follow is dropped with it.
#[derive(Default)]
struct Offsets {
    /// By partition, how the run would go on.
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
    /// Has librdkafka log what became of each batch, beside what goes wrong.
    pub fn listen(config: &mut ClientConfig) {
        config
            .set("debug", "msg,eos")
            .set("statistics.interval.ms", STATISTICS_INTERVAL_MS)
            .set_log_level(RDKafkaLogLevel::Debug);
    }

    fn told(&self) -> MutexGuard<'_, Told> {
        self.told.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How many reports are there to be taken.
    pub fn count(&self) -> usize {
        self.told().reports.len()
    }

    /// Waits until more than `known` reports are there to be taken, at the latest for so long.
    pub fn await_more(&self, known: usize, within: Duration) {
        let more = self
            .news
            .wait_timeout_while(self.told(), within, |told| told.reports.len() <= known);
        drop(more);
    }

    /// What was reported since somebody last took it.
    pub fn take(&self) -> Vec<Report> {
        std::mem::take(&mut self.told().reports)
    }

    /// The same for doubts.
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

/// The thread that listens to a producer's client, which is to be dropped after it.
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
        // It has panicked if it cannot be joined, and has said so.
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
