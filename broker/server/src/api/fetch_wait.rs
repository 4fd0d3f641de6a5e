//! Long polling for consumer and follower fetches (Kafka's `DelayedFetch`): waits until there is
//! enough data, then reads it within the limits, all from published views.

use std::sync::Arc;
use std::time::Duration;

use crate::replica::partition::{Cleaned, Partition};
use crate::replica::view::{Isolation, PartitionView, Seen};
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{EpochEnd, LeaderEpoch, Offset};
use broker_log::ReadError;
use broker_rules::txn::aborted::AbortedTransaction;
use broker_runtime::net::budget::ResponseBudget;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::error::ParseResponseErrorCode;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How long a follower's fetch keeps waiting when only the high watermark has advanced. More
/// records are likely to arrive in this time, and one response then carries both.
const HW_LINGER: Duration = Duration::from_millis(3);

/// The fetch of one partition.
pub(super) struct PartitionFetch {
    /// The partition to read.
    pub partition: Arc<Partition>,
    /// The fetch offset.
    pub offset: Offset,
    /// Maximum bytes. The first batch of the whole response may exceed it.
    pub max_bytes: usize,
    /// The sender of the fetch.
    pub fetcher: Fetcher,
}

/// The sender of a fetch, and the state that it reported.
#[derive(Clone, Copy)]
pub(super) enum Fetcher {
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

impl Fetcher {
    fn isolation(&self) -> Isolation {
        match self {
            Fetcher::Consumer { isolation, .. } => *isolation,
            Fetcher::Follower { .. } => Isolation::Replica,
        }
    }
}

/// The result of fetching one partition.
#[derive(Default)]
pub(super) struct FetchResult {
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
    /// How far this replica has compacted its log.
    pub cleaned: Cleaned,
    /// For a follower out of range, the producer state at the log start offset.
    pub producers: Bytes,
    /// Whole batches.
    pub records: Bytes,
    /// The aborted transactions among them, for a consumer of committed ones.
    pub aborted: Vec<AbortedTransaction>,
}

impl FetchResult {
    /// The result for a partition whose offsets are not told.
    pub fn refused(error: ResponseError) -> Self {
        Self {
            error: Some(error),
            hw: Offset(-1),
            lso: Offset(-1),
            log_start: Offset(-1),
            ..Self::default()
        }
    }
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
    pub budget: ResponseBudget,
    /// The enabled seeded bugs.
    pub bugs: BugSet,
}

/// Checks that `view` can serve the fetch. Otherwise returns the result to send instead.
fn validate(fetch: &PartitionFetch, view: &PartitionView) -> Result<(), FetchResult> {
    let refuse = |error| FetchResult {
        error: Some(error),
        ..empty(fetch, view)
    };
    match fetch.fetcher {
        Fetcher::Follower { epoch, .. } => {
            if view.epoch != epoch || !view.is_leader() {
                return Err(refuse(ResponseError::NotLeaderOrFollower));
            }
        }
        Fetcher::Consumer {
            epoch,
            last_epoch,
            isolation,
        } => {
            view.check_leader(epoch).map_err(refuse)?;
            if let Err(error) = view.check_isolation_at(isolation, fetch.offset) {
                // This makes the partition try again to rebuild its producer state.
                fetch.partition.damaged_at(view.end());
                return Err(refuse(error));
            }
            if let Some(end) = last_epoch.and_then(|last| view.diverged(last, fetch.offset)) {
                return Err(FetchResult {
                    diverging: Some(end),
                    ..empty(fetch, view)
                });
            }
            if view.is_out_of_range(fetch.offset) {
                return Err(refuse(ResponseError::OffsetOutOfRange));
            }
        }
    }
    Ok(())
}

fn empty(fetch: &PartitionFetch, view: &PartitionView) -> FetchResult {
    let (hw, lso) = match fetch.fetcher {
        Fetcher::Follower { .. } => (view.hw, view.lso()),
        Fetcher::Consumer { .. } => (
            view.bound(Isolation::ReadUncommitted).up_to(),
            view.bound(Isolation::ReadCommitted).up_to(),
        ),
    };
    FetchResult {
        hw,
        lso,
        log_start: view.log_start(),
        cleaned: view.cleaned(),
        ..FetchResult::default()
    }
}

/// Whether a fetch can complete, over all its partitions.
enum Readiness {
    /// Respond now.
    Enough,
    /// Only a follower's high watermark or log start offset is behind.
    Watermark,
    /// Keep waiting.
    Wait,
}

fn readiness(
    fetches: &[PartitionFetch],
    views: &[Arc<PartitionView>],
    min_bytes: usize,
) -> Readiness {
    let mut bytes = 0;
    let mut watermark = false;
    for (fetch, view) in fetches.iter().zip(views) {
        if validate(fetch, view).is_err() {
            return Readiness::Enough;
        }
        let bound = view.bound(fetch.fetcher.isolation());
        bytes += bound.available(fetch.offset, min_bytes.saturating_sub(bytes));
        if let Fetcher::Follower { hw, log_start, .. } = fetch.fetcher {
            // A follower cannot advance either offset beyond its own log end offset.
            watermark |= hw < view.hw.min(fetch.offset);
            watermark |= log_start < view.log_start().min(fetch.offset);
        }
    }
    if bytes >= min_bytes {
        Readiness::Enough
    } else if watermark {
        Readiness::Watermark
    } else {
        Readiness::Wait
    }
}

fn views(fetches: &[PartitionFetch]) -> Vec<Arc<PartitionView>> {
    fetches.iter().map(|fetch| fetch.partition.view()).collect()
}

/// Waits for enough data or the deadline. Returns one result per partition.
pub(super) async fn wait_and_read(fetches: &[PartitionFetch], limits: &Limits) -> Vec<FetchResult> {
    let mut deadline = limits.deadline;
    let (mut lingering, mut has_waited) = (false, false);
    loop {
        let seen = views(fetches);
        match readiness(fetches, &seen, limits.min_bytes) {
            Readiness::Enough => return collect(fetches, &seen, limits, has_waited),
            Readiness::Watermark if !lingering => {
                lingering = true;
                deadline = deadline.min(Instant::now() + HW_LINGER);
            }
            Readiness::Watermark | Readiness::Wait => {}
        }
        if Instant::now() >= deadline {
            return collect(fetches, &seen, limits, has_waited);
        }
        has_waited = true;
        broker_runtime::exec::between().await;
        // Dropping the previous round's `wake` cancels its registrations.
        let wake = Arc::new(Notify::new());
        if !register(fetches, &seen, &wake) {
            // Check again after a timeout as well as after a wake-up.
            let _ = tokio::time::timeout_at(deadline, wake.notified()).await;
        }
    }
}

/// Registers `wake` for changes after `seen`, and returns whether there already is one. Checking
/// after registering ensures that a view published in between is not missed.
fn register(fetches: &[PartitionFetch], seen: &[Arc<PartitionView>], wake: &Arc<Notify>) -> bool {
    let mut changed = false;
    for (fetch, view) in fetches.iter().zip(seen) {
        let isolation = fetch.fetcher.isolation();
        let seen = Seen::of(view, isolation);
        changed |= fetch.partition.park(seen, wake).has_changed_since(seen);
    }
    changed
}

/// Reads the partitions in order until the byte limit or the memory budget is used up. The first
/// batch of the first non-empty partition is returned even if it exceeds the limits.
fn collect(
    fetches: &[PartitionFetch],
    views: &[Arc<PartitionView>],
    limits: &Limits,
    has_waited: bool,
) -> Vec<FetchResult> {
    let omits_aborted = has_waited && limits.bugs.has(SeededBug::WokenFetchOmitsAborted);
    let mut reservation = limits.budget.reserve(limits.max_bytes);
    let mut left = limits.max_bytes.min(reservation.bytes());
    let mut first = true;
    let read = |(fetch, view): (&PartitionFetch, &Arc<PartitionView>)| {
        if let Err(result) = validate(fetch, view) {
            return result;
        }
        let result = empty(fetch, view);
        let bound = view.bound(fetch.fetcher.isolation());
        if fetch.offset >= bound.up_to() {
            return result;
        }
        match bound.read(fetch.offset, fetch.max_bytes.min(left), first) {
            Ok(records) => {
                left = left.saturating_sub(records.size);
                first &= records.size == 0;
                let aborted = match omits_aborted || records.size == 0 {
                    true => Vec::new(),
                    false => bound.aborted(fetch.offset, records.next_offset),
                };
                let records = reservation.fill(records.into_bytes());
                FetchResult {
                    records,
                    aborted,
                    ..result
                }
            }
            Err(error) => FetchResult {
                error: Some(read_error(&error, fetch, view)),
                ..result
            },
        }
    };
    fetches.iter().zip(views).map(read).collect()
}

fn read_error(error: &ReadError, fetch: &PartitionFetch, view: &PartitionView) -> ResponseError {
    if matches!(error, ReadError::Corrupt { .. } | ReadError::Io { .. }) {
        fetch.partition.damaged_at(fetch.offset);
    }
    if !matches!(error, ReadError::OutOfRange { .. } | ReadError::Gone { .. }) {
        tracing::error!(partition = %view.tp, %error, "records cannot be read");
    }
    error
        .code()
        .err()
        .unwrap_or(ResponseError::UnknownServerError)
}
