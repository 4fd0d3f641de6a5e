//! Repair of corrupt records in the partition actor. A follower refetches them, and a leader
//! rewrites those with a single flipped bit.

use broker_base::types::Offset;
use broker_log::{AppendError, RepairOutcome};
use bytes::Bytes;
use tracing::{error, info, warn};

use super::Actor;

impl Actor {
    /// Handles a report that the batches around `offset` are unreadable.
    pub(super) fn note_damage(&mut self, offset: Offset) {
        if !self.log.note_damage(offset) {
            return;
        }
        let remedy = match self.core.as_leader() {
            None => "they are fetched again from the leader",
            Some(_) => {
                "this broker leads: another replica that is in sync is to lead, so that they can \
                 be fetched from it; until there is one, readers get an error"
            }
        };
        error!(
            partition = %self.tp, %offset, mend = remedy,
            "records on disk are not what was written"
        );
    }

    /// Replaces corrupt records with the leader's. Returns whether that succeeded.
    pub(super) fn repair(&mut self, records: &Bytes) -> Result<bool, AppendError> {
        match self.log.repair(records)? {
            RepairOutcome::Replaced => {
                let next = self.log.fetch_position().0;
                info!(partition = %self.tp, %next, "damaged records were replaced");
                self.grew = true;
                self.reread_producers();
            }
            RepairOutcome::Parted { at, .. } if at < self.core.hw() => {
                error!(
                    partition = %self.tp, %at,
                    "the leader has other records where some were committed here: nothing is cut"
                );
                return Ok(false);
            }
            RepairOutcome::Parted {
                from, shared: 0, ..
            } => self.truncate(from)?,
            // The shared prefix may be committed, so the log must never be without it.
            RepairOutcome::Parted { shared, .. } => {
                self.log.replace_suffix(&records.slice(..shared))?;
                self.grew = true;
                self.reread_producers();
            }
        }
        Ok(true)
    }

    /// Repaired batches can be read at once, so their aborted transactions must be known first. A
    /// long repair rereads the log only at its end, or when the state is needed.
    fn reread_producers(&mut self) {
        (self.producers, self.unreadable) = (None, None);
        if !self.log.is_damaged() || self.core.as_leader().is_some() {
            self.rebuild_producers();
        }
    }

    /// Tries what was unreadable again, since the error may have passed.
    pub(super) fn retry_damaged(&mut self) {
        if self.core.as_leader().is_some() && self.log.is_damaged() {
            self.repair_as_leader();
        } else if self.is_impaired() {
            self.log.recheck_damage();
            self.rebuild_partial_producers();
        }
    }

    /// Handles damage on a leader, which cannot refetch: it rewrites batches with a single flipped
    /// bit, and resigns for any other damage.
    pub(super) fn repair_as_leader(&mut self) {
        if self.core.as_leader().is_none() || !self.log.is_damaged() {
            return;
        }
        // A transient disk error is no reason to resign.
        self.log.recheck_damage();
        if !self.log.is_damaged() {
            self.rebuild_partial_producers();
            return;
        }
        match self.log.restore_flipped() {
            Ok(false) => self.resign_if_replaceable(),
            Ok(true) => {
                info!(partition = %self.tp, "damaged records were written again as they were");
                self.grew = true;
                self.reread_producers();
            }
            Err(error) => warn!(partition = %self.tp, %error, "damaged records stay as they are"),
        }
    }

    /// Resigns if another replica is in sync.
    fn resign_if_replaceable(&self) {
        let isr = self.core.as_leader().map(|leader| leader.isr().committed());
        if isr.is_some_and(|isr| isr.len() > 1) {
            self.resign(self.core.epoch());
        }
    }
}
