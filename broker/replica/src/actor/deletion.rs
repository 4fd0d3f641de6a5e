//! What a partition's writer does about records that are to go: its log begins later.

use broker_base::types::{Offset, Retention};
use kafka_protocol::ResponseError;
use tracing::{debug, warn};

use super::Actor;

impl Actor {
    /// A leader deletes what is old at the time of day `now`, or too much.
    pub(super) fn retain(&mut self, retention: &Retention, now: i64) {
        if self.core.as_leader().is_none() {
            return;
        }
        let (log, hw) = (self.log.snapshot(), self.core.hw());
        let old = self.arrivals.note(retention, self.now(), hw);
        let start = log.start_to_keep(retention, now, hw);
        self.begin_at(start.max(log.start_after_timeless(old)));
    }

    /// Moves the log's start up to `at`, at most to the high watermark: what was deleted, here or
    /// at the leader, is not to be read again. Of its producers it is remembered what they wrote.
    pub(super) fn begin_at(&mut self, at: Offset) {
        let at = at.min(self.core.hw());
        if at <= self.log.log_start() {
            return;
        }
        let hw = self.core.hw();
        let Some(about_producers) = self.producers().map(|known| known.store(at, hw)) else {
            return;
        };
        match self.log.advance_log_start(at, about_producers) {
            Ok(()) => {
                debug!(partition = %self.tp, %at, "the log begins later");
                self.grew = true;
                self.read_what_is_whole_again();
            }
            Err(error) => warn!(partition = %self.tp, %error, "old records are not deleted"),
        }
    }

    /// What is damaged here is no more in the leader's log, which begins at `at`, within this one.
    /// Whether this one does now, too.
    pub(super) fn begin_after_damage(&mut self, at: Offset) -> bool {
        // Not known to be committed here, the records up to `at` may be others than the leader had:
        // then they say nothing of producers.
        if at > self.core.hw() || self.producers().is_none() {
            self.forget_producers(at);
        }
        // A log's start is committed.
        let effects = self.core.followed(Some(at.max(self.core.hw())), &self.log);
        self.carry_out(effects);
        self.begin_at(at);
        self.read_producers();
        self.log.log_start() >= at
    }

    /// DeleteRecords: the log is to begin at `before`; `None`: at the high watermark.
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
        self.begin_at(before);
        match self.log.log_start() >= before {
            true => Ok(before),
            false => Err(ResponseError::KafkaStorageError),
        }
    }
}
