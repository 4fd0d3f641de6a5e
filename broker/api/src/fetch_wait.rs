//! Long polling for consumer and follower fetches (Kafka's `DelayedFetch`): waits until there is
//! enough data, then reads it within the limits, all from published views.

use std::sync::Arc;
use std::time::Duration;

use broker_base::types::{EpochEnd, LeaderEpoch, Offset};
use broker_log::ReadError;
use broker_net::budget::AnswerBudget;
use broker_replica::partition::Partition;
use broker_replica::view::{Isolation, PartitionView, Seen};
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::error::ParseResponseErrorCode;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How long a follower's fetch keeps waiting when only the high watermark has advanced. More
/// records are likely to arrive in this time, and one response then carries both.
const HW_LINGER: Duration = Duration::from_millis(3);

/// The fetch of one partition.
pub(super) struct Ask {
    /// The partition to read.
    pub partition: Arc<Partition>,
    /// The fetch offset.
    pub offset: Offset,
    /// Maximum bytes. The first batch of the whole response may exceed it.
    pub max_bytes: usize,
    /// The sender of the fetch.
    pub asker: Asker,
}

/// The sender of a fetch, and the state that it reported.
#[derive(Clone, Copy)]
pub(super) enum Asker {
    /// A consumer.
    Consumer {
        /// Its current leader epoch, or -1 if unknown.
        epoch: i32,
        /// Epoch of the record before the offset, if it sent one (KIP-320).
        last_epoch: Option<LeaderEpoch>,
        /// Its isolation level.
        isolation: Isolation,
    },
    /// A follower whose fetch position the partition's actor has accepted.
    Follower {
        /// The leader epoch in which it was accepted.
        epoch: LeaderEpoch,
        /// The follower's high watermark (KIP-1166).
        hw: Offset,
        /// The follower's log start offset.
        log_start: Offset,
    },
}

impl Asker {
    fn isolation(&self) -> Isolation {
        match self {
            Asker::Consumer { isolation, .. } => *isolation,
            Asker::Follower { .. } => Isolation::Replica,
        }
    }
}

/// The result of fetching one partition.
#[derive(Default)]
pub(super) struct Answer {
    /// Set when nothing could be read.
    pub error: Option<ResponseError>,
    /// Set when the fetcher's log has diverged from this one.
    pub diverging: Option<EpochEnd>,
    /// The high watermark to report.
    pub hw: Offset,
    /// The last stable offset to report.
    pub lso: Offset,
    /// The log start offset.
    pub log_start: Offset,
    /// Whole batches.
    pub records: Bytes,
}

/// The wait and size limits of a fetch.
pub(super) struct Limits {
    /// Respond as soon as this many bytes are available.
    pub min_bytes: usize,
    /// Respond at this time at the latest.
    pub deadline: Instant,
    /// Maximum bytes over all partitions. The first batch may exceed it.
    pub max_bytes: usize,
    /// The memory budget that the records are charged to.
    pub budget: AnswerBudget,
}

/// Checks that `view` can serve the fetch. Otherwise returns the result to send instead.
fn judge(ask: &Ask, view: &PartitionView) -> Result<(), Answer> {
    let refuse = |error| Answer {
        error: Some(error),
        ..empty(ask, view)
    };
    match ask.asker {
        Asker::Follower { epoch, .. } => {
            if view.epoch != epoch || !view.is_leader() {
                return Err(refuse(ResponseError::NotLeaderOrFollower));
            }
        }
        Asker::Consumer {
            epoch, last_epoch, ..
        } => {
            view.check_leader(epoch).map_err(refuse)?;
            if let Some(end) = last_epoch.and_then(|last| view.diverged(last, ask.offset)) {
                return Err(Answer {
                    diverging: Some(end),
                    ..empty(ask, view)
                });
            }
            if view.is_out_of_range(ask.offset) {
                return Err(refuse(ResponseError::OffsetOutOfRange));
            }
        }
    }
    Ok(())
}

fn empty(ask: &Ask, view: &PartitionView) -> Answer {
    let (hw, lso) = match ask.asker {
        Asker::Follower { .. } => (view.hw, view.lso()),
        Asker::Consumer { .. } => (
            view.bound(Isolation::ReadUncommitted).up_to(),
            view.bound(Isolation::ReadCommitted).up_to(),
        ),
    };
    Answer {
        hw,
        lso,
        log_start: view.log_start(),
        ..Answer::default()
    }
}

/// Whether a fetch can complete, over all its partitions.
enum Survey {
    /// Respond now.
    Enough,
    /// Only a follower's high watermark or log start offset is behind.
    Watermark,
    /// Keep waiting.
    Wait,
}

fn survey(asks: &[Ask], views: &[Arc<PartitionView>], min_bytes: usize) -> Survey {
    let mut bytes = 0;
    let mut watermark = false;
    for (ask, view) in asks.iter().zip(views) {
        if judge(ask, view).is_err() {
            return Survey::Enough;
        }
        let bound = view.bound(ask.asker.isolation());
        bytes += bound.available(ask.offset, min_bytes.saturating_sub(bytes));
        if let Asker::Follower { hw, log_start, .. } = ask.asker {
            // A follower cannot advance either offset beyond its own log end offset.
            watermark |= hw < view.hw.min(ask.offset);
            watermark |= log_start < view.log_start().min(ask.offset);
        }
    }
    if bytes >= min_bytes {
        Survey::Enough
    } else if watermark {
        Survey::Watermark
    } else {
        Survey::Wait
    }
}

fn views(asks: &[Ask]) -> Vec<Arc<PartitionView>> {
    asks.iter().map(|ask| ask.partition.view()).collect()
}

/// Waits for enough data or the deadline. Returns one result per partition.
pub(super) async fn answers(asks: &[Ask], limits: &Limits) -> Vec<Answer> {
    let mut deadline = limits.deadline;
    let mut lingering = false;
    loop {
        let seen = views(asks);
        match survey(asks, &seen, limits.min_bytes) {
            Survey::Enough => return collect(asks, &seen, limits),
            Survey::Watermark if !lingering => {
                lingering = true;
                deadline = deadline.min(Instant::now() + HW_LINGER);
            }
            Survey::Watermark | Survey::Wait => {}
        }
        if Instant::now() >= deadline {
            return collect(asks, &seen, limits);
        }
        broker_runtime::exec::between().await;
        // Dropping the previous round's `wake` cancels its registrations.
        let wake = Arc::new(Notify::new());
        if !register(asks, &seen, &wake) {
            // Check again after a timeout as well as after a wake-up.
            let _ = tokio::time::timeout_at(deadline, wake.notified()).await;
        }
    }
}

/// Registers `wake` for changes after `seen`, and returns whether there already is one. Checking
/// after registering ensures that a view published in between is not missed.
fn register(asks: &[Ask], seen: &[Arc<PartitionView>], wake: &Arc<Notify>) -> bool {
    let mut news = false;
    for (ask, view) in asks.iter().zip(seen) {
        let isolation = ask.asker.isolation();
        let seen = Seen::of(view, isolation);
        news |= ask.partition.park(seen, wake).is_news_to(seen);
    }
    news
}

/// Reads the partitions in order until the byte limit or the memory budget is used up. The first
/// batch of the first non-empty partition is returned even if it exceeds the limits.
fn collect(asks: &[Ask], views: &[Arc<PartitionView>], limits: &Limits) -> Vec<Answer> {
    let mut room = limits.budget.reserve(limits.max_bytes);
    let mut left = limits.max_bytes.min(room.bytes());
    let mut first = true;
    let read = |(ask, view): (&Ask, &Arc<PartitionView>)| {
        if let Err(answer) = judge(ask, view) {
            return answer;
        }
        let answer = empty(ask, view);
        let bound = view.bound(ask.asker.isolation());
        if ask.offset >= bound.up_to() {
            return answer;
        }
        match bound.read(ask.offset, ask.max_bytes.min(left), first) {
            Ok(records) => {
                left = left.saturating_sub(records.size);
                first &= records.size == 0;
                let records = room.fill(records.into_bytes());
                Answer { records, ..answer }
            }
            Err(error) => Answer {
                error: Some(read_error(&error, ask, view)),
                ..answer
            },
        }
    };
    asks.iter().zip(views).map(read).collect()
}

fn read_error(error: &ReadError, ask: &Ask, view: &PartitionView) -> ResponseError {
    if matches!(error, ReadError::Corrupt { .. } | ReadError::Io { .. }) {
        ask.partition.damaged_at(ask.offset);
    }
    if !matches!(error, ReadError::OutOfRange { .. } | ReadError::Gone { .. }) {
        tracing::error!(partition = %view.tp, %error, "records cannot be read");
    }
    error
        .code()
        .err()
        .unwrap_or(ResponseError::UnknownServerError)
}
