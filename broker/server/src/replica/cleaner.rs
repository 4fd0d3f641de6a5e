//! The log cleaner: compacts the partitions of topics with `cleanup.policy=compact`, one at a time.
//!
//! Each replica cleans its own log. The leader decides how far, by Kafka's rules, and its followers
//! do the same. Tombstones and markers stay until `delete.retention.ms` after *every* replica has
//! durably cleaned past them. A timer alone is not enough: a replica that is away for longer would
//! keep the deleted value or the aborted record, and never see what ends it.

use std::sync::Arc;
use std::time::Duration;

use broker_base::seeded_bug::BugSet;
use broker_base::types::{Compaction, Offset, Retention};
use broker_log::{LogSnapshot, LogStore, ReadError};
use broker_rules::config::cleaner::CleanerConfig;
use broker_rules::config::in_force::EffectiveConfig;
use broker_runtime::{clock, exec};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use tracing::{debug, info, warn};

use self::pass::Pass;
use crate::replica::manager::ReplicaManager;
use crate::replica::partition::Partition;
use crate::replica::partition::compaction::{Input, Request};
use crate::replica::view::PartitionView;

pub(crate) mod pass;

/// The longest pause while replicas are exchanging their progress.
const BUSY_BACKOFF: Duration = Duration::from_millis(500);
/// The shortest pause, whatever `log.cleaner.backoff.ms` says.
const LEAST_BACKOFF: Duration = Duration::from_millis(10);
/// The pause after each write, so that other partitions' appends share a group with at most one.
const WRITE_PAUSE: Duration = Duration::from_millis(1);

/// Runs until `ended`.
pub(super) async fn run(manager: Arc<ReplicaManager>, mut ended: watch::Receiver<bool>) {
    let mut images = manager.meta.watch_image();
    let (mut last, mut was_busy) = (Instant::now(), false);
    loop {
        let image = images.borrow_and_update().clone();
        let config = EffectiveConfig::new(&manager.config, &image, &Default::default()).cleaner();
        let backoff = match was_busy {
            true => config.backoff.min(BUSY_BACKOFF),
            false => config.backoff,
        };
        tokio::select! {
            biased;
            _ = ended.wait_for(|ended| *ended) => return,
            () = tokio::time::sleep(backoff.max(LEAST_BACKOFF).saturating_sub(last.elapsed())) => {}
            // The backoff may have been altered.
            Ok(()) = images.changed() => continue,
        }
        let has_work = config.enable
            && image.compaction_enabled()
            && manager
                .routing()
                .by_id
                .values()
                .any(|it| it.compaction.is_some())
            && !manager.disk_is_full();
        let round = clean_all(Arc::clone(&manager), config, ended.clone());
        was_busy = has_work && exec::in_background("log-cleaner", round).await == Some(true);
        last = Instant::now();
    }
}

/// Visits every compacted partition. Returns whether any made progress.
async fn clean_all(
    manager: Arc<ReplicaManager>,
    config: CleanerConfig,
    ended: watch::Receiver<bool>,
) -> bool {
    let (routing, mut progressed) = (manager.routing(), false);
    for topic in routing.by_id.values() {
        let Some(compaction) = topic.compaction else {
            continue;
        };
        for partition in topic.partitions.iter().flatten() {
            let (view, now) = (partition.view(), clock::unix_millis());
            if view.cleaning_has_advanced() {
                let delete_retention_ms = compaction.delete_retention_ms;
                partition.send_compaction(Request::Advance {
                    delete_retention_ms,
                    now,
                });
                progressed = true;
            }
            let settings = (&compaction, &topic.retention);
            let Some(to) = due(&view, settings, now, manager.config.bugs) else {
                continue;
            };
            let job = Job {
                partition: Arc::clone(partition),
                store: manager.store.clone(),
                ended: ended.clone(),
                config,
                compaction,
                to,
            };
            if *ended.borrow() {
                return false;
            }
            progressed |= job.run().await.is_some();
        }
    }
    progressed
}

/// The offset up to which the partition is to be cleaned now, if a pass is due.
pub(crate) fn due(
    view: &PartitionView,
    settings: (&Compaction, &Retention),
    now: i64,
    bugs: BugSet,
) -> Option<Offset> {
    let log = view.log_for_cleaner();
    let checkpoint = log.cleaner_checkpoint();
    let dirty = match view.leader {
        _ if view.is_leader() => log.cleanable(settings, now, pass::bound(log, view.lso(), bugs)),
        // A follower that is catching up would read its whole log in every pass.
        Some(leader) => Some(view.cleaned_by(leader).here)
            .filter(|to| checkpoint.cleaned() < *to && *to <= view.lso()),
        None => None,
    };
    let expired = expired(log, settings.0, now);
    let has_expired = checkpoint.first_expiring().is_some_and(|it| it < expired);
    let is_ready = has_expired && checkpoint.cleaned() <= view.lso();
    dirty.or(is_ready.then_some(checkpoint.cleaned()))
}

/// The offset below which tombstones and markers are removed.
pub(crate) fn expired(log: &LogSnapshot, compaction: &Compaction, now: i64) -> Offset {
    let checkpoint = log.cleaner_checkpoint();
    checkpoint.expired(compaction.delete_retention_ms, now)
}

/// One pass over one partition.
struct Job {
    partition: Arc<Partition>,
    store: LogStore,
    ended: watch::Receiver<bool>,
    config: CleanerConfig,
    compaction: Compaction,
    to: Offset,
}

impl Job {
    /// Returns `None` if the pass was abandoned. What it has replaced by then stays.
    async fn run(mut self) -> Option<()> {
        let input: Input = self.ask(Request::Begin).await?;
        let (revision, size, began) = (input.revision, input.log.size(), Instant::now());
        let expired = expired(&input.log, &self.compaction, clock::unix_millis());
        let mut pass = Pass::new(input, self.to, expired, self.config.dedupe_buffer_bytes);
        while !pass.is_finished() {
            let step = match pass.advance() {
                Ok(step) => step,
                Err(error) => return self.abandon(pass.position(), &error),
            };
            let pause = step.as_ref().map_or(Duration::ZERO, |_| WRITE_PAUSE);
            if let Some(step) = step {
                self.store.wait_for_room().await;
                let apply = |reply| Request::Apply {
                    revision,
                    step,
                    reply,
                };
                pass.continue_with(self.ask(apply).await?);
            }
            let allowed = pass.io_bytes() as f64 / self.config.io_max_bytes_per_second;
            let throttle = Duration::try_from_secs_f64(allowed).unwrap_or(Duration::MAX);
            self.pause(pause.max(throttle.saturating_sub(began.elapsed())))
                .await?;
        }
        let (partition, to) = (
            self.partition.tp(),
            pass.log().cleaner_checkpoint().cleaned(),
        );
        let (left, took) = (pass.log().size(), began.elapsed());
        info!(%partition, topic = self.partition.topic(), %to, size, left, ?took, "compacted");
        Some(())
    }

    async fn ask<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Option<T> {
        let (reply, response) = oneshot::channel();
        self.partition.send_compaction(request(reply));
        response.await.ok()
    }

    /// Returns `None` if the broker is stopping.
    async fn pause(&mut self, pause: Duration) -> Option<()> {
        if pause.is_zero() {
            tokio::task::yield_now().await;
            return (!*self.ended.borrow()).then_some(());
        }
        let ended = self.ended.wait_for(|ended| *ended);
        tokio::time::timeout(pause, ended).await.err().map(drop)
    }

    fn abandon(&self, at: Offset, error: &ReadError) -> Option<()> {
        let partition = self.partition.tp();
        match error {
            ReadError::Gone { .. } | ReadError::OutOfRange { .. } => {
                debug!(%partition, %error, "the log changed during compaction");
            }
            _ => {
                warn!(%partition, %error, "the log is not compacted for now");
                self.partition.damaged_at(at);
            }
        }
        None
    }
}
