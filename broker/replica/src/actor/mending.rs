//! What a partition's writer does about records on disk that are not what was written: a follower
//! fetches them again, a leader writes again what one flipped bit changed.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker_base::types::Offset;
use broker_controller::command::Command;
use broker_log::{AppendError, Mended};
use bytes::Bytes;
use tracing::{error, info, warn};

use super::Actor;

impl Actor {
    /// Somebody could not read the batches around `offset`.
    pub(super) fn note_damage(&mut self, offset: Offset) {
        if !self.log.note_damage(offset) {
            return;
        }
        let mend = match self.core.as_leader() {
            None => "they are fetched again from the leader",
            Some(_) => {
                "this broker leads: another replica that is in sync is to lead, so that they can \
                 be fetched from it; until there is one, readers get an error"
            }
        };
        error!(partition = %self.tp, %offset, mend, "records on disk are not what was written");
    }

    /// Puts the leader's records in the place of damaged ones. Whether it could.
    pub(super) fn mend(&mut self, records: &Bytes) -> Result<bool, AppendError> {
        match self.log.mend(records)? {
            Mended::Replaced => {
                let next = self.log.fetch_position().0;
                info!(partition = %self.tp, %next, "damaged records were replaced");
                self.grew = true;
                self.refold();
            }
            Mended::Parted { at, .. } if at < self.core.hw() => {
                error!(
                    partition = %self.tp, %at,
                    "the leader has other records where some were committed here: nothing is cut"
                );
                return Ok(false);
            }
            Mended::Parted {
                from, shared: 0, ..
            } => self.truncate(from)?,
            // What both have may be committed: the log is at no time without it.
            Mended::Parted { shared, .. } => {
                self.log.end_with(&records.slice(..shared))?;
                self.grew = true;
                self.refold();
            }
        }
        Ok(true)
    }

    /// Producers were known only as far as the log could be read.
    pub(super) fn refold(&mut self) {
        if !self.log.is_damaged() {
            self.read_producers();
        }
    }

    /// A leader has nobody to fetch damaged records from: it writes again what one flipped bit
    /// changed, and gives its leadership up for the rest.
    pub(super) fn restore(&mut self) {
        if self.core.as_leader().is_none() || !self.log.is_damaged() {
            return;
        }
        // A disk that failed for a moment is no reason to go.
        self.log.look_again();
        if !self.log.is_damaged() {
            self.read_what_is_whole_again();
            return;
        }
        match self.log.restore_flipped() {
            Ok(false) => self.resign(),
            Ok(true) => {
                info!(partition = %self.tp, "damaged records were written again as they were");
                self.grew = true;
                self.refold();
            }
            Err(error) => warn!(partition = %self.tp, %error, "damaged records stay as they are"),
        }
    }

    /// Has another replica lead, if one is in sync. An image tells when it does; until then this is
    /// asked again from time to time.
    fn resign(&self) {
        let Some(leader) = self.core.as_leader() else {
            return;
        };
        let me = self.shared.settings.me;
        let alone = leader.isr().committed().iter().all(|id| *id == me);
        if alone || self.resigning.swap(true, Ordering::Relaxed) {
            return;
        }
        info!(partition = %self.tp, epoch = %self.core.epoch(), "leadership is to go elsewhere");
        let (meta, partition) = (self.shared.meta.clone(), self.tp);
        let resigning = Arc::clone(&self.resigning);
        let command = Command::Resign {
            partition,
            leader: me,
            leader_broker_epoch: self.shared.settings.broker_epoch,
            leader_epoch: self.core.epoch(),
        };
        broker_runtime::exec::spawn("resign", async move {
            if let Err(error) = meta.propose(command).await {
                warn!(%partition, %error, "leadership stays here for now");
            }
            resigning.store(false, Ordering::Relaxed);
        });
    }
}
