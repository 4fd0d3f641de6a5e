//! Consumes a topic as a member of a group, through librdkafka, and reports every assignment and
//! revocation.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use harness_base::record::Format;
use harness_base::threads::lock;
use rdkafka::bindings::{RD_KAFKA_EVENT_ERROR, RD_KAFKA_EVENT_FETCH, RD_KAFKA_EVENT_REBALANCE};
use rdkafka::client::ClientContext;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{
    BaseConsumer, Consumer as _, ConsumerContext, ConsumerGroupMetadata, Rebalance,
};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::types::{RDKafkaErrorCode as Code, RDKafkaRespErr};
use rdkafka::{Offset, TopicPartitionList};
use serde::{Deserialize, Serialize};

use super::messages::{AssignmentChange, ReadProblem, Received};
use super::native::{self, Event, Member, Queue};
use super::outcome::code_of;
use super::request_log::RequestLog;
use super::{ClientSettings, WriteKind};

/// The most records that one poll returns.
const BATCH: usize = 1000;
/// librdkafka's name of the request.
const COMMIT: &str = "OffsetCommit";

/// An offset commit that failed or is indeterminate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotCommitted {
    /// librdkafka's code of the last error.
    code: i32,
    /// The commit definitely did not take effect.
    pub refused: bool,
}

impl NotCommitted {
    /// An indeterminate commit.
    pub fn open(code: Code) -> Self {
        Self {
            code: code as i32,
            refused: false,
        }
    }

    /// A commit that failed with `code` after `tries` attempts.
    pub(super) fn after(tries: usize, code: Code) -> Self {
        Self {
            code: code as i32,
            refused: tries <= 1 && WriteKind::Commit.is_refused_by(code),
        }
    }

    pub fn code(self) -> Code {
        code_of(self.code)
    }
}

/// Collects rebalance callbacks, on the polling thread.
struct Rebalances {
    moved: Mutex<Vec<AssignmentChange>>,
}

impl ClientContext for Rebalances {
    /// Gets the lines that are logged before the log has its own queue.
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
            // A poll reports this error, too.
            Rebalance::Error(_) => return,
        };
        let partitions = list.elements().iter().map(|one| one.partition()).collect();
        let mut moved = lock(&self.moved);
        moved.push(AssignmentChange {
            assigned,
            partitions,
        });
    }
}

/// A member of a group. It is used by one thread at a time.
pub struct GroupReader {
    /// Must be dropped before the consumer.
    log: RequestLog,
    /// Likewise.
    events: Queue,
    consumer: Member<Rebalances>,
    topic: String,
    run: u64,
    format: Format,
    /// How many requests of the last commit got no response.
    unanswered: AtomicUsize,
}

impl GroupReader {
    /// Creates a consumer in `group`, without subscribing.
    pub fn new(settings: &ClientSettings, group: &str, topic: &str, run: u64) -> KafkaResult<Self> {
        let rebalances = Rebalances {
            moved: Mutex::new(Vec::new()),
        };
        let mut config = settings.member(group);
        RequestLog::listen(&mut config);
        let consumer: BaseConsumer<_> = config.create_with_context(rebalances)?;
        Ok(Self {
            log: RequestLog::of(consumer.client()),
            events: Queue::member(consumer.client()),
            consumer: Member::new(consumer),
            topic: topic.to_owned(),
            run,
            format: settings.record_format(),
            unanswered: AtomicUsize::new(0),
        })
    }

    pub fn subscribe(&self) -> KafkaResult<()> {
        self.consumer.subscribe(&[&self.topic])
    }

    /// Commits the next offsets to read, synchronously. librdkafka retries after a lost response
    /// and reports only the last, so only a commit that was sent once can definitely fail.
    pub fn commit(&self, next: &[(i32, i64)]) -> Result<(), NotCommitted> {
        // Nothing was sent, but no member ever reads at such an offset anyway.
        let list = (self.list(next)).map_err(|_| NotCommitted::open(Code::InvalidArgument))?;
        self.log.count(COMMIT);
        let committed = native::commit(self.consumer.client(), &list);
        let count = self.log.count(COMMIT);
        let unanswered = count.requests.saturating_sub(count.responses);
        self.unanswered.store(unanswered, Ordering::Relaxed);
        committed.map_err(|code| NotCommitted::after(count.requests, code))
    }

    /// The APIs of the last commit's requests that got no response.
    pub(super) fn unanswered(&self) -> Vec<String> {
        vec![COMMIT.to_owned(); self.unanswered.load(Ordering::Relaxed)]
    }

    pub(super) fn list(&self, next: &[(i32, i64)]) -> KafkaResult<TopicPartitionList> {
        let mut list = TopicPartitionList::new();
        for (partition, offset) in next {
            list.add_partition_offset(&self.topic, *partition, Offset::Offset(*offset))?;
        }
        Ok(list)
    }

    /// The member id and generation, for a transaction that commits its offsets.
    pub(super) fn metadata(&self) -> Option<ConsumerGroupMetadata> {
        self.consumer.group_metadata()
    }

    /// Returns as soon as something is delivered, at the latest after `within`, with the changes of
    /// assignment in the meantime.
    pub fn poll(&self, within: Duration) -> (Received, Vec<AssignmentChange>) {
        // Drains the log, which would otherwise grow without bound.
        self.log.count(COMMIT);
        let mut received = Received::default();
        let deadline = Instant::now() + within;
        let mut timeout = within;
        while received.records.len() < BATCH {
            let Some(event) = self.events.next(timeout) else {
                break;
            };
            match event.kind() {
                RD_KAFKA_EVENT_FETCH => {
                    let records = event.messages().into_iter();
                    records.for_each(|record| received.take(record, (self.run, &self.format)));
                }
                RD_KAFKA_EVENT_ERROR => note(&event, &mut received),
                RD_KAFKA_EVENT_REBALANCE => {
                    self.rebalance(&event);
                    // A rebalance is reported at once.
                    break;
                }
                _ => {}
            }
            timeout = if received.records.is_empty() {
                deadline.saturating_duration_since(Instant::now())
            } else {
                Duration::ZERO
            };
        }
        let rebalances = self.consumer.context();
        let mut moved = lock(&rebalances.moved);
        (received, std::mem::take(&mut *moved))
    }

    /// Applies a rebalance through the `rdkafka` crate.
    fn rebalance(&self, event: &Event) {
        let action = match event.error() {
            Code::AssignPartitions => RDKafkaRespErr::RD_KAFKA_RESP_ERR__ASSIGN_PARTITIONS,
            Code::RevokePartitions => RDKafkaRespErr::RD_KAFKA_RESP_ERR__REVOKE_PARTITIONS,
            // A rebalance event has no other code.
            _ => return,
        };
        let mut list = TopicPartitionList::new();
        for partition in event.partitions() {
            list.add_partition(&self.topic, partition);
        }
        let rebalances = self.consumer.context();
        rebalances.rebalance(&self.consumer, action, &mut list);
    }
}

fn note(event: &Event, received: &mut Received) {
    let code = event.error();
    tracing::debug!("librdkafka: {code:?}: {}", event.reason());
    // This interface does not report the offset of a partition's end.
    if code != Code::PartitionEOF {
        let mut problem = ReadProblem::of(event.partition(), code);
        problem.ends |= ends_offset_fetch(code);
        received.problems.push(problem);
    }
}

/// Whether the protocol asks a client to retry OffsetFetch after this error, but librdkafka 2.12
/// does not. It then stays in the group, and reads nothing until the next rebalance
/// (<https://github.com/confluentinc/librdkafka/issues/5586>).
fn ends_offset_fetch(code: Code) -> bool {
    matches!(
        code,
        Code::NotCoordinator
            | Code::CoordinatorNotAvailable
            | Code::WaitingForCoordinator
            | Code::DestroyBroker
    )
}
