//! Reads a topic as a member of a group, through librdkafka's consumer: which partitions it has is
//! the group's to say, and each coming and going is told.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use rdkafka::bindings::{RD_KAFKA_EVENT_ERROR, RD_KAFKA_EVENT_FETCH, RD_KAFKA_EVENT_REBALANCE};
use rdkafka::client::ClientContext;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, Consumer as _, ConsumerContext, Rebalance};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::types::{RDKafkaErrorCode as Code, RDKafkaRespErr};
use rdkafka::{Offset, TopicPartitionList};
use serde::{Deserialize, Serialize};

use super::native::{self, Event, Member, Queue};
use super::outcome::code_of;
use super::reader::{ReadProblem, Received};
use super::sent::SentLog;
use super::{Asked, ClientSettings};

/// Records of one poll, at most.
const BATCH: usize = 1000;
/// librdkafka's name of the request.
const COMMIT: &str = "OffsetCommit";

/// Partitions that came or went at once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moved {
    /// They came; else they went.
    pub assigned: bool,
    /// Which.
    pub partitions: Vec<i32>,
}

/// A commit that did not go well.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotCommitted {
    /// librdkafka's number of the last error.
    code: i32,
    /// It certainly did not happen.
    pub refused: bool,
}

impl NotCommitted {
    /// Nobody knows whether it happened.
    #[must_use]
    pub fn open(code: Code) -> Self {
        Self {
            code: code as i32,
            refused: false,
        }
    }

    /// Of a commit that was sent so many times.
    pub(super) fn after(tries: usize, code: Code) -> Self {
        Self {
            code: code as i32,
            refused: tries <= 1 && Asked::Commit.is_refused_by(code),
        }
    }

    /// The last error that was told.
    #[must_use]
    pub fn code(self) -> Code {
        code_of(self.code)
    }
}

/// Hears of rebalances, on the thread that polls.
struct Rebalances {
    moved: Mutex<Vec<Moved>>,
}

impl ClientContext for Rebalances {
    /// Of what was written before the log had a queue of its own.
    fn log(&self, level: RDKafkaLogLevel, _: &str, message: &str) {
        tracing::debug!(?level, "librdkafka: {message}");
    }

    fn error(&self, error: KafkaError, reason: &str) {
        tracing::debug!("librdkafka: {error}: {reason}");
    }
}

impl ConsumerContext for Rebalances {
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        let (assigned, list) = match rebalance {
            Rebalance::Assign(list) => (true, list),
            Rebalance::Revoke(list) => (false, list),
            // It comes as an error of a poll, too.
            Rebalance::Error(_) => return,
        };
        let partitions = list.elements().iter().map(|one| one.partition()).collect();
        let mut moved = self.moved.lock().unwrap_or_else(PoisonError::into_inner);
        moved.push(Moved {
            assigned,
            partitions,
        });
    }
}

/// A member of a group. It is used by one thread at a time.
pub struct GroupReader {
    /// Dropped before the client whose log it is.
    log: SentLog,
    /// The same.
    events: Queue,
    consumer: Member<Rebalances>,
    topic: String,
    run: u64,
}

impl GroupReader {
    /// Makes a consumer of that group; it does not subscribe yet.
    ///
    /// # Errors
    /// Where librdkafka refuses the configuration.
    pub fn new(settings: &ClientSettings, group: &str, topic: &str, run: u64) -> KafkaResult<Self> {
        let rebalances = Rebalances {
            moved: Mutex::new(Vec::new()),
        };
        let mut config = settings.member(group);
        SentLog::listen(&mut config);
        let consumer: BaseConsumer<_> = config.create_with_context(rebalances)?;
        Ok(Self {
            log: SentLog::of(consumer.client()),
            events: Queue::member(consumer.client()),
            consumer: Member::new(consumer),
            topic: topic.to_owned(),
            run,
        })
    }

    /// Joins the group.
    ///
    /// # Errors
    /// Where librdkafka refuses.
    pub fn subscribe(&self) -> KafkaResult<()> {
        self.consumer.subscribe(&[&self.topic])
    }

    /// Commits the next offsets to read, and waits for the answer. librdkafka sends them again
    /// where an answer is lost, and tells the last one: only what was sent once can be refused for
    /// certain.
    ///
    /// # Errors
    /// Where there was no answer, or not a good one.
    pub fn commit(&self, next: &[(i32, i64)]) -> Result<(), NotCommitted> {
        let mut list = TopicPartitionList::new();
        for (partition, offset) in next {
            let added = list.add_partition_offset(&self.topic, *partition, Offset::Offset(*offset));
            // Nothing has left yet, but then no member reads at such an offset.
            added.map_err(|_| NotCommitted::open(Code::InvalidArgument))?;
        }
        self.log.count(COMMIT);
        let committed = native::commit(self.consumer.client(), &list);
        committed.map_err(|code| NotCommitted::after(self.log.count(COMMIT), code))
    }

    /// Returns as soon as something was delivered, at the latest after `within`; and which
    /// partitions came or went meanwhile.
    pub fn poll(&self, within: Duration) -> (Received, Vec<Moved>) {
        // Nobody else reads the log, and it grows.
        self.log.count(COMMIT);
        let mut received = Received::default();
        let deadline = Instant::now() + within;
        let mut patience = within;
        while received.records.len() < BATCH {
            let Some(event) = self.events.next(patience) else {
                break;
            };
            match event.kind() {
                RD_KAFKA_EVENT_FETCH => {
                    let records = event.messages().into_iter();
                    records.for_each(|record| received.take(record, self.run));
                }
                RD_KAFKA_EVENT_ERROR => note(&event, &mut received),
                RD_KAFKA_EVENT_REBALANCE => {
                    self.rebalance(&event);
                    // It is told at once.
                    break;
                }
                _ => {}
            }
            patience = if received.records.is_empty() {
                deadline.saturating_duration_since(Instant::now())
            } else {
                Duration::ZERO
            };
        }
        let rebalances = self.consumer.context();
        let mut moved = rebalances
            .moved
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        (received, std::mem::take(&mut *moved))
    }

    /// Follows the group, which the `rdkafka` crate knows how to.
    fn rebalance(&self, event: &Event) {
        let asked = match event.error() {
            Code::AssignPartitions => RDKafkaRespErr::RD_KAFKA_RESP_ERR__ASSIGN_PARTITIONS,
            Code::RevokePartitions => RDKafkaRespErr::RD_KAFKA_RESP_ERR__REVOKE_PARTITIONS,
            // There is nothing else.
            _ => return,
        };
        let mut list = TopicPartitionList::new();
        for partition in event.partitions() {
            list.add_partition(&self.topic, partition);
        }
        let rebalances = self.consumer.context();
        rebalances.rebalance(&self.consumer, asked, &mut list);
    }
}

fn note(event: &Event, received: &mut Received) {
    let code = event.error();
    tracing::debug!("librdkafka: {code:?}: {}", event.reason());
    // Where an end is this interface does not say.
    if code != Code::PartitionEOF {
        received.problems.push(ReadProblem::of(None, code));
    }
}
