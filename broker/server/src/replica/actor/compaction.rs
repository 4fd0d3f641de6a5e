//! Compaction in the partition actor: it applies the log cleaner's results, and tracks how far the
//! other replicas are.

use std::sync::Arc;

use broker_base::seeded_bug::SeededBug;
use broker_base::types::Offset;
use broker_log::AppendError;
use tracing::warn;

use super::Actor;
use crate::replica::cleaned::{Cleaned, CleaningView};
use crate::replica::partition::compaction::{CompactionRequest, Input, Request, Step};

impl Actor {
    pub(super) fn handle_compaction(&mut self, CompactionRequest(request): CompactionRequest) {
        let done = match request {
            Request::Report(epoch, replica, cleaned) => {
                if epoch == self.core.epoch() {
                    Arc::make_mut(&mut self.cleaned).insert(replica, cleaned);
                }
                Ok(())
            }
            Request::Advance {
                delete_retention_ms,
                now,
            } => self.advance_cleaned(delete_retention_ms, now),
            Request::Begin(reply) => {
                drop(self.cleaner_input().map(|input| reply.send(input)));
                Ok(())
            }
            Request::Apply { revision, .. } if revision != self.log.revision() => Ok(()),
            Request::Apply { step, reply, .. } => {
                let applied = self.apply_cleaned(step);
                applied.map(|()| drop(reply.send(self.log.snapshot())))
            }
        };
        if let Err(error) = done {
            warn!(partition = %self.tp, %error, "the log is not compacted for now");
        }
    }

    pub(super) fn cleaning_view(&self) -> CleaningView {
        let own = Cleaned {
            here: self.log.durably_cleaned(),
            everywhere: self.log.cleaner_checkpoint().cleaned_everywhere(),
        };
        CleaningView {
            own,
            everywhere: self.cleaned_everywhere(),
            reports: self.cleaned.clone(),
        }
    }

    /// The offset below which this epoch's reports show every assigned replica as cleaned, whether
    /// or not it is in the ISR.
    fn cleaned_everywhere(&self) -> Offset {
        let own = self.log.durably_cleaned();
        if own == Offset::ZERO || self.bugs().has(SeededBug::RemovalIgnoresReplicas) {
            return own;
        }
        let report = |id| self.cleaned.get(id).copied().unwrap_or_default();
        match self.core.as_leader() {
            Some(leader) => {
                (leader.progress().keys()).fold(own, |min, id| min.min(report(id).here))
            }
            None => (self.core.leader_id().as_ref())
                .map_or(Offset::ZERO, |id| own.min(report(id).everywhere)),
        }
    }

    fn advance_cleaned(&mut self, delete_retention_ms: i64, now: i64) -> Result<(), AppendError> {
        let (offset, known) = (self.cleaned_everywhere(), self.log.cleaner_checkpoint());
        let next = known.after_all_cleaned(offset, delete_retention_ms, now);
        // The response to a repair fetch may have been read before the leader was cleaned.
        let Some(next) = next.filter(|_| !self.log.is_damaged()) else {
            return Ok(());
        };
        self.log.store_cleaner_checkpoint(next)?;
        if let Some(producers) = &mut self.producers {
            producers.forget_aborted(offset);
        }
        Ok(())
    }

    fn cleaner_input(&mut self) -> Option<Input> {
        let (hw, bugs) = (self.core.hw(), self.bugs());
        let (log, revision) = (self.log.snapshot(), self.log.revision());
        let is_intact = !self.log.is_damaged();
        let producers = self
            .producers()
            .filter(|it| is_intact && !it.is_partial())?;
        producers.commit(hw);
        let transactions = producers.transactions();
        Some(Input {
            stable: transactions
                .first_unstable_offset()
                .map_or(hw, |it| it.min(hw)),
            aborted: transactions.aborted().clone(),
            retained: producers.retained_offsets(),
            producers: producers.committed_ids(),
            log,
            revision,
            bugs,
        })
    }

    fn apply_cleaned(&mut self, step: Step) -> Result<(), AppendError> {
        match step {
            Step::Replace(batches) => self.log.replace_cleaned(&batches),
            Step::Finish {
                cleaned,
                first_expiring,
            } => {
                let checkpoint = self.log.cleaner_checkpoint();
                let next = checkpoint.after_pass(cleaned, first_expiring);
                self.log.store_cleaner_checkpoint(next)
            }
        }
    }
}
