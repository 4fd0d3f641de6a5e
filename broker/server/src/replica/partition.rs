//! The handle through which the rest of the broker uses a partition.
//!
//! Every change is a message to the partition's single writer (`actor`), which handles each
//! sender's messages in order. Reads only load the published view.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use broker_base::records::batch::{BatchHeader, ProducedBatch};
use broker_base::types::{Acks, Offset, Retention, TopicPartition};
use broker_rules::replication::cluster::PartitionMeta;
use broker_rules::replication::follower::FetchAnswer;
use broker_rules::replication::isr::{AlterReply, Proposal};
use broker_rules::replication::leader::{FetchOutcome, FollowerFetch};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use tokio::sync::{Notify, mpsc, oneshot};

use crate::replica::changes::{Counter, ViewWatch};
use crate::replica::view::{PartitionView, Published, Seen};

pub(crate) mod compaction;
pub(crate) mod transactions;

pub use compaction::CompactionRequest;
pub use transactions::TransactionRequest;

pub use crate::replica::cleaned::Cleaned;

/// The tag of [`PartitionView::deleted_producers`] in a response to a follower's fetch out of
/// range. It follows that of [`Cleaned`].
pub const PRODUCERS_TAG: i32 = 10_001;

/// The result of a successful produce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Produced {
    /// Offset of the batch's first record.
    pub base_offset: Offset,
    /// The partition's log start offset.
    pub log_start: Offset,
    /// The largest timestamp of the stored batch.
    pub max_timestamp: i64,
}

/// Why a batch is not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ProduceFailure {
    /// The error code for the client.
    pub error: ResponseError,
    /// The error message, with the partition and a remedy.
    pub message: String,
}

/// The outcome of producing a batch.
pub type ProduceOutcome = Result<Produced, ProduceFailure>;

/// The outcome of applying a leader's fetch response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowOutcome {
    /// All fetched records are held.
    Held,
    /// The response was not applied (a full disk, a flipped bit), and an immediate retry will not
    /// help.
    Refused,
}

/// A message to a partition's actor.
pub enum Message {
    /// Appends a producer's batch.
    Append {
        /// The validated batch.
        batch: ProducedBatch,
        /// The required acknowledgements.
        acks: Acks,
        /// Receives the response.
        reply: oneshot::Sender<ProduceOutcome>,
        /// The batch's share of the [`Inbox`].
        share: Share,
    },
    /// A conditional append, for a batch that was derived from the log's content and is valid only
    /// at that log end offset.
    AppendAt {
        /// The expected log end offset.
        at: Offset,
        /// The validated batch.
        batch: ProducedBatch,
        /// The required acknowledgements.
        acks: Acks,
        /// Receives the response.
        reply: oneshot::Sender<ProduceOutcome>,
    },
    /// A producer's batch that failed validation, but may duplicate one already in the log.
    Inadmissible {
        /// The batch's header.
        header: Box<BatchHeader>,
        /// The response if it is not a duplicate.
        failure: ProduceFailure,
        /// The required acknowledgements if it is a duplicate.
        acks: Acks,
        /// Receives the response.
        reply: oneshot::Sender<ProduceOutcome>,
    },
    /// A transactional batch, a marker, or another request about transactions.
    Transaction(TransactionRequest),
    /// A result of the log cleaner, or another replica's progress.
    Compaction(CompactionRequest),
    /// A follower's fetch.
    Fetch {
        /// The request.
        fetch: FollowerFetch,
        /// The follower's log start offset.
        log_start: Offset,
        /// Receives the outcome once the published view reflects it.
        reply: oneshot::Sender<FetchOutcome>,
    },
    /// The leader's response to this replica's fetch.
    Fetched {
        /// The response, without its records.
        answer: FetchAnswer,
        /// The fetched records. For a fetch out of range, the producer state at `log_start`, if
        /// the leader sent it.
        records: Bytes,
        /// The leader's log start offset.
        log_start: Offset,
        /// Notified when the next fetch position is published; dropped if this leader is no longer
        /// followed.
        taken: oneshot::Sender<FollowOutcome>,
    },
    /// The partition's metadata from a newer image.
    Image(Arc<PartitionMeta>),
    /// More of the log is held.
    Held,
    /// The controller's response to AlterPartition.
    Altered(Proposal, AlterReply),
    /// A periodic timer tick.
    Tick,
    /// Applies retention.
    Retain {
        /// The topic's retention settings.
        retention: Retention,
        /// Wall-clock time, in milliseconds since 1970.
        now: i64,
    },
    /// Forgets the producers that have been idle for this long.
    ExpireProducers(std::time::Duration),
    /// The log on disk is corrupt around this offset.
    Damaged(Offset),
    /// A client's DeleteRecords request.
    Delete {
        /// The new log start offset; `None` means the high watermark.
        before: Option<Offset>,
        /// Receives that offset once the published view reflects it.
        reply: oneshot::Sender<Result<Offset, ResponseError>>,
    },
    /// Stops the actor. The log is returned to the store before `done` is notified.
    Stop {
        /// Notified when the actor has stopped.
        done: oneshot::Sender<()>,
    },
}

/// Counts the bytes of produced batches queued in all mailboxes. It bounds the broker's memory when
/// clients produce faster than it can append.
pub struct Inbox {
    waiting: AtomicUsize,
    /// The part of `waiting` that waits for a transaction coordinator.
    parked: AtomicUsize,
    limit: usize,
    room: Notify,
}

impl Inbox {
    /// Creates an inbox with a soft limit of `limit` bytes.
    pub fn new(limit: usize) -> Self {
        Self {
            waiting: AtomicUsize::new(0),
            parked: AtomicUsize::new(0),
            limit,
            room: Notify::new(),
        }
    }

    /// Waits until the inbox is below its limit. Call it before reading a request from a socket.
    pub async fn wait_for_room(&self) {
        loop {
            let room = self.room.notified();
            tokio::pin!(room);
            room.as_mut().enable();
            if self.waiting.load(Ordering::Acquire) < self.limit {
                return;
            }
            room.await;
        }
    }

    /// Bytes currently queued.
    pub fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Acquire)
    }

    /// Counts `bytes` until the share is dropped, which happens when the batch leaves its mailbox
    /// or the mailbox is dropped.
    pub fn share(self: &Arc<Self>, bytes: usize) -> Share {
        self.waiting.fetch_add(bytes, Ordering::AcqRel);
        Share {
            inbox: Arc::clone(self),
            bytes,
            is_parked: false,
        }
    }

    fn remove(&self, bytes: usize) {
        let before = self.waiting.fetch_sub(bytes, Ordering::AcqRel);
        if before >= self.limit && before - bytes < self.limit {
            self.room.notify_waiters();
        }
    }
}

/// A guard for bytes counted in an [`Inbox`], released on drop.
pub struct Share {
    inbox: Arc<Inbox>,
    bytes: usize,
    is_parked: bool,
}

impl Share {
    /// Counts the batch as parked, unless parked batches have a quarter of the inbox. An
    /// unreachable coordinator must not block all producers.
    pub(crate) fn try_park(&mut self) -> bool {
        let Inbox { parked, limit, .. } = &*self.inbox;
        if !self.is_parked && parked.load(Ordering::Relaxed) < limit / 4 {
            parked.fetch_add(self.bytes, Ordering::Relaxed);
            self.is_parked = true;
        }
        self.is_parked
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        if self.is_parked {
            self.inbox.parked.fetch_sub(self.bytes, Ordering::Relaxed);
        }
        self.inbox.remove(self.bytes);
    }
}

/// A handle to one partition of this broker.
pub struct Partition {
    pub(super) tp: TopicPartition,
    pub(super) topic: Arc<str>,
    pub(super) mailbox: mpsc::UnboundedSender<Message>,
    pub(super) view: Published,
    pub(super) counter: Counter,
    pub(super) inbox: Arc<Inbox>,
}

impl Partition {
    /// The topic id and partition number.
    pub fn tp(&self) -> TopicPartition {
        self.tp
    }

    /// The topic's name.
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// The latest view. Lock-free.
    pub fn view(&self) -> Arc<PartitionView> {
        self.view.load()
    }

    /// The latest view, and a watch for later ones. Lock-free.
    pub fn watched_view(&self) -> (ViewWatch, Arc<PartitionView>) {
        (self.counter.watch(), self.view())
    }

    /// Registers `wake` to be notified by the next view that differs from `seen`. Returns the
    /// latest view, which may already differ. Lock-free.
    pub fn park(&self, seen: Seen, wake: &Arc<Notify>) -> Arc<PartitionView> {
        self.view.park(seen, wake)
    }

    /// Number of fetches parked on this partition, including abandoned ones.
    pub fn parked(&self) -> usize {
        self.view.parked()
    }

    /// Enqueues a producer's batch without waiting. One caller's batches keep their order.
    pub fn append(&self, batch: ProducedBatch, acks: Acks) -> oneshot::Receiver<ProduceOutcome> {
        let share = self.inbox.share(batch.size());
        self.ask(|reply| Message::Append {
            batch,
            acks,
            reply,
            share,
        })
    }

    /// Like [`Partition::append`], but fails unless the batch gets the offset `at`.
    pub fn append_at(
        &self,
        at: Offset,
        batch: ProducedBatch,
        acks: Acks,
    ) -> oneshot::Receiver<ProduceOutcome> {
        self.ask(|reply| Message::AppendAt {
            at,
            batch,
            acks,
            reply,
        })
    }

    /// Rejects a batch, unless it duplicates one in the log. Clocks and settings can change between
    /// a batch and its retry, and a rejection tells the client that nothing was written.
    pub fn refuse(
        &self,
        header: BatchHeader,
        failure: ProduceFailure,
        acks: Acks,
    ) -> oneshot::Receiver<ProduceOutcome> {
        self.ask(|reply| Message::Inadmissible {
            header: Box::new(header),
            failure,
            acks,
            reply,
        })
    }

    /// Enqueues a follower's fetch without waiting.
    pub fn fetch(
        &self,
        fetch: FollowerFetch,
        log_start: Offset,
    ) -> oneshot::Receiver<FetchOutcome> {
        self.ask(|reply| Message::Fetch {
            fetch,
            log_start,
            reply,
        })
    }

    /// Enqueues the deletion of records below `before` (`None`: all committed ones) without
    /// waiting.
    pub fn delete_records(
        &self,
        before: Option<Offset>,
    ) -> oneshot::Receiver<Result<Offset, ResponseError>> {
        self.ask(|reply| Message::Delete { before, reply })
    }

    /// Reports that the records around `offset` are corrupt.
    pub fn damaged_at(&self, offset: Offset) {
        self.send(Message::Damaged(offset));
    }

    /// Sends a message with a response channel, and returns its other end.
    fn ask<T>(&self, message: impl FnOnce(oneshot::Sender<T>) -> Message) -> oneshot::Receiver<T> {
        let (reply, response) = oneshot::channel();
        self.send(message(reply));
        response
    }

    /// Sends a message. If the actor has exited, the message and its response channel are dropped.
    pub(super) fn send(&self, message: Message) {
        let _ = self.mailbox.send(message);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn dropping_a_mailbox_releases_its_inbox_bytes() {
        let inbox = Arc::new(Inbox::new(100));
        let (mailbox, mut held) = mpsc::unbounded_channel();
        for bytes in [60, 30, 50] {
            mailbox.send(inbox.share(bytes)).expect("it is open");
        }
        assert!(inbox.wait_for_room().now_or_never().is_none());
        drop(held.try_recv());
        assert_eq!(inbox.waiting(), 80);
        drop(held);
        assert!(mailbox.send(inbox.share(70)).is_err());
        assert_eq!(inbox.waiting(), 0);
        assert!(inbox.wait_for_room().now_or_never().is_some());
    }
}
