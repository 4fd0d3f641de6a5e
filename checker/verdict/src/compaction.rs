//! What compaction removed during a run. If it removed nothing, the run did not test it.

use checker_analysis::Evidence;
use checker_analysis::facts::{Facts, NONE};
use checker_history::Acks;

use crate::Criterion;
use crate::reasons::plural;

/// The messages that were in a compacted log, and that its last final read did not return.
#[derive(Clone, Copy, Default)]
pub(super) struct Removed {
    messages: u64,
    tombstones: u64,
}

impl Removed {
    /// Returns `None` without record keys or final reads.
    pub fn of(facts: &Facts, evidence: &Evidence) -> Option<Self> {
        let (history, compaction) = (facts.history, facts.compaction());
        if !compaction.is_judged() || history.drains.is_empty() || history.excerpt_for().is_some() {
            return None;
        }
        let mut removed = Self::default();
        for key in &facts.keys {
            let Some(read) = evidence.passes.of(key.key).last() else {
                continue;
            };
            let start = facts.timeline.watermarks.of(key.key).log_start.unwrap_or(0);
            let (range, at) = (start..read.drain.to, history.op(read.drain.op).completed);
            for (number, message) in (0..).zip(&key.messages) {
                let is_removed = key.last(message) != NONE
                    // A failover may have lost it instead.
                    && !key.log.has_conflict(key.last(message))
                    && (facts.acks == Acks::All || message.read_ok())
                    && range.contains(&key.log.offsets.at(key.last(message)))
                    && evidence.passes.proven_at(key.key, number) < read.invoked
                    && !read.returned(number)
                    && compaction.may_have_removed(key.key, number, at);
                removed.messages += u64::from(is_removed);
                removed.tombstones +=
                    u64::from(is_removed && compaction.is_tombstone(key.key, number));
            }
        }
        Some(removed)
    }

    pub fn criterion(self) -> Criterion {
        let none = "compaction removed no message; run longer, make the brokers' cleaner run more \
                    often (log.cleaner.backoff.ms), or lower any minimum that they impose on \
                    segment.ms";
        let says = if self.messages > 0 {
            self.clause()
        } else {
            none.to_owned()
        };
        Criterion::at_least("compaction", self.messages, 1, says)
    }

    fn clause(self) -> String {
        format!(
            "compaction removed {}, including {}",
            plural(self.messages, "message", "messages"),
            plural(self.tombstones, "tombstone", "tombstones")
        )
    }
}
