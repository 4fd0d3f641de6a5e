//! Record deletion in the partition actor: retention and DeleteRecords advance the log start
//! offset.

use broker_base::types::{Offset, Retention};
use kafka_protocol::ResponseError;
use tracing::{debug, warn};

use super::Actor;

impl Actor {
    /// Applies `retention` at wall-clock time `now`, if this replica leads.
    pub(super) fn retain(&mut self, retention: &Retention, now: i64) {
        if self.core.as_leader().is_none() {
            return;
        }
        let (log, hw) = (self.log.snapshot(), self.core.hw());
        let old = self.arrivals.note(retention, self.now(), hw);
        let start = log.start_to_keep(retention, now, hw);
        self.advance_log_start(start.max(log.start_after_untimestamped(old)));
    }

    /// Advances the log start offset to `at`, capped at the high watermark, so that records deleted
    /// here or on the leader are not served again. Keeps their producer state.
    pub(super) fn advance_log_start(&mut self, at: Offset) {
        let at = at.min(self.core.hw());
        if at <= self.log.log_start() {
            return;
        }
        let hw = self.core.hw();
        let Some(producer_state) = self.producers().map(|known| known.store(at, at, hw)) else {
            return;
        };
        match self.log.advance_log_start(at, producer_state) {
            Ok(()) => {
                debug!(partition = %self.tp, %at, "the log begins later");
                self.grew = true;
                if let Some(producers) = &mut self.producers {
                    producers.forget_aborted(at);
                }
                self.rebuild_partial_producers();
            }
            Err(error) => warn!(partition = %self.tp, %error, "old records are not deleted"),
        }
    }

    /// Skips damage that the leader has deleted: its log starts at `at`, within this log. Returns
    /// whether this log now starts there too.
    pub(super) fn skip_deleted_damage(&mut self, at: Offset) -> bool {
        // Records up to `at` that are not known to be committed may differ from the leader's, so
        // their producer state cannot be trusted.
        if at > self.core.hw() || self.producers().is_none() {
            self.reset_producers(at);
        }
        // A log start offset is always committed.
        let effects = self.core.followed(Some(at.max(self.core.hw())), &self.log);
        self.apply_effects(effects);
        self.advance_log_start(at);
        self.rebuild_producers();
        self.log.log_start() >= at
    }

    /// Handles DeleteRecords: advances the log start offset to `before`, or to the high watermark
    /// if `None`.
    pub(super) fn delete_records(
        &mut self,
        before: Option<Offset>,
    ) -> Result<Offset, ResponseError> {
        if self.core.as_leader().is_none() {
            return Err(ResponseError::NotLeaderOrFollower);
        }
        let hw = self.core.hw();
        let before = before.unwrap_or(hw);
        if before < Offset::ZERO || before > hw {
            return Err(ResponseError::OffsetOutOfRange);
        }
        self.advance_log_start(before);
        match self.log.log_start() >= before {
            true => Ok(before),
            false => Err(ResponseError::KafkaStorageError),
        }
    }
}
