//! Producer state in the partition actor: rebuilding it from the log, verifying it on becoming
//! leader, expiring and snapshotting it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_base::invariants::{Invariant, uphold};
use broker_base::seeded_bug::SeededBug;
use broker_base::types::{Offset, ProducerId};
use broker_log::ReadError;
use broker_rules::replication::producers::ProducerStates;
use tracing::{debug, warn};

use super::Actor;
use crate::replica::sequences::Producers;

/// Backoff before rereading a log that could not be read.
const REBUILD_BACKOFF: Duration = Duration::from_millis(200);
/// How long reads of an offset may fail before its data counts as lost. Until then, deletion and
/// idempotent producers are blocked.
const UNREADABLE_TIMEOUT: Duration = Duration::from_secs(30);

impl Actor {
    /// The producer state. Retries rebuilding it from the log if that failed earlier.
    pub(super) fn producers(&mut self) -> Option<&mut Producers> {
        if self.producers.is_none() && self.now() >= self.retry_rebuild_at {
            self.rebuild_producers();
        }
        self.producers.as_mut()
    }

    /// Whether part of the log, or of what is derived from it, is missing.
    pub(super) fn is_impaired(&self) -> bool {
        self.log.is_damaged() || self.producers.as_ref().is_none_or(Producers::is_partial)
    }

    /// Discards the producer state and rebuilds it from the log.
    pub(super) fn rebuild_producers(&mut self) {
        let now = self.now();
        let refused = self.unreadable;
        let lost =
            refused.is_some_and(|(_, since)| now.saturating_sub(since) >= UNREADABLE_TIMEOUT);
        let snapshot = self.log.snapshot();
        self.producers = match Producers::read(&snapshot, self.core.hw(), self.bugs(), lost) {
            Ok((producers, damaged)) => {
                self.unreadable = refused.filter(|(at, _)| damaged.contains(at));
                // Damage triggers a refetch from another replica, or a change of leader.
                damaged.into_iter().for_each(|at| self.note_damage(at));
                Some(producers)
            }
            Err((at, error)) => {
                let same = refused.filter(|(offset, _)| *offset == at);
                if same.is_none() {
                    warn!(
                        partition = %self.tp, %error,
                        "the producer state cannot be rebuilt: until it can, idempotent producers \
                         and consumers of committed transactions are told to retry"
                    );
                }
                let refused = matches!(error, ReadError::Io { .. } | ReadError::Corrupt { .. });
                self.unreadable = refused.then(|| same.unwrap_or((at, now)));
                self.retry_rebuild_at = now + REBUILD_BACKOFF;
                self.note_damage(at);
                None
            }
        };
        self.limit_producer_loss();
    }

    /// A producer that gets its id from now on cannot be among those whose state was lost.
    fn limit_producer_loss(&mut self) {
        let next = self.shared.meta.image().next_producer_id;
        // Before the first allocation, any producer in the log has chosen its own id.
        if let Some(producers) = &mut self.producers
            && next > 0
        {
            producers.limit_loss(ProducerId(next));
        }
    }

    /// Resets the producer state for a log that will start at `at`.
    pub(super) fn reset_producers(&mut self, at: Offset) {
        let empty = ProducerStates::for_log_starting_at(at);
        self.producers = Some(Producers::of(empty, self.bugs()));
        self.limit_producer_loss();
    }

    /// Rebuilds missing or partial producer state once the damage behind it is gone.
    pub(super) fn rebuild_partial_producers(&mut self) {
        if self.is_impaired() && !self.log.is_damaged() {
            self.rebuild_producers();
        }
    }

    /// On becoming leader, checks that the producer state matches the log (invariant I19).
    pub(super) fn verify_producers(&mut self) {
        if self.core.as_leader().is_none() {
            return;
        }
        let (bugs, hw) = (self.bugs(), self.core.hw());
        if bugs.has(SeededBug::ProducerStateNotRebuilt) {
            self.producers = Some(Producers::of(ProducerStates::forgetful(), bugs));
        }
        let (end, log) = (self.log.written_end(), self.log.snapshot());
        let Some(producers) = self.producers() else {
            return;
        };
        let mut folded = producers.end() <= end;
        if cfg!(any(debug_assertions, feature = "simulation"))
            && !producers.is_partial()
            && let Ok((fold, _)) = Producers::read(&log, hw, bugs, false)
        {
            folded &= producers.agrees_with(&fold);
        }
        uphold(Invariant::ProducersAreFolded, bugs, folded);
    }

    /// Expires the producers whose last batch arrived more than `after` ago. Kafka goes by the
    /// batch's timestamp, and so forgets a running producer of old records, whose retry it then
    /// stores twice.
    pub(super) fn expire_producers(&mut self, after: Duration) {
        let (hw, start) = (self.core.hw(), self.log.log_start());
        let old = self.producer_arrivals.older_than(after, self.now(), hw);
        let verifications = self.verifying.values().map(|verifying| verifying.since);
        let old = verifications.fold(old, Ord::min);
        let is_intact = !self.log.is_damaged();
        let Some(producers) = self
            .producers
            .as_mut()
            .filter(|it| is_intact && it.may_store_at(hw))
        else {
            return;
        };
        producers.commit(hw);
        let expired = producers.expire(old.min(hw));
        if expired == 0 {
            return;
        }
        debug!(partition = %self.tp, expired, "idle producers have expired");
        self.shared.has_freed_memory.store(true, Ordering::Relaxed);
        if start > Offset::ZERO {
            // It fails only if the WAL is closed.
            let _ = self
                .log
                .note_deleted_producers(producers.store(start, start, hw));
        }
        self.write_snapshot();
    }

    /// Advances the committed producer state, and snapshots it after enough batches, or after any
    /// if `force`.
    pub(super) fn snapshot_producers(&mut self, force: bool) {
        let hw = self.core.hw();
        let Some(producers) = &mut self.producers else {
            return;
        };
        producers.commit(hw);
        if !self.log.is_damaged() && producers.is_snapshot_due(hw, force) {
            self.write_snapshot();
        }
    }

    fn write_snapshot(&mut self) {
        let Some(producers) = &mut self.producers else {
            return;
        };
        let (hw, cleaned) = (
            self.core.hw(),
            self.log.cleaner_checkpoint().cleaned_everywhere(),
        );
        let snapshot = producers.store(self.log.log_start().max(cleaned), hw, hw);
        match self.log.note_producers(hw, snapshot) {
            Ok(()) => producers.written(hw),
            Err(error) => debug!(partition = %self.tp, %error, "producers are not noted"),
        }
    }
}
