//! Which messages compaction may have removed, and from when on.
//!
//! A message may be gone once a later message with its record key is committed and stable
//! ([`successors`], [`stability`]). A tombstone may be gone `delete.retention.ms` after it was
//! sent, if it is stable by then ([`clocks`]). A transaction's message may be gone at any time
//! unless the transaction is known to have committed. A message whose record key is not recorded
//! may be gone too, but cannot be judged.

mod clocks;
mod stability;
mod successors;

use super::reported_watermarks::ReportedWatermarks;
use crate::facts::compaction::record_keys;
use crate::facts::{Compaction, Facts, KeyFacts, Message, NONE};
use crate::timeline::watermarks::KeyResponses;
use clocks::Clocks;
use stability::Stability;
pub(crate) use successors::acknowledged_offsets;
use successors::replacements;

impl Facts<'_> {
    /// What compaction may have removed.
    pub fn compaction(&self) -> &Compaction {
        self.compaction.get_or_init(|| derive(self))
    }
}

fn derive(facts: &Facts) -> Compaction {
    let history = facts.history;
    if !facts.has_record_keys {
        return Compaction::default();
    }
    let clocks = Clocks::of(history, &facts.timeline.disturbances);
    let watermarks = &facts.timeline.watermarks;
    let reported = ReportedWatermarks::new(facts, watermarks);
    let offsets = acknowledged_offsets(facts);
    let mut logs = record_keys(facts);
    for (log, key) in logs.iter_mut().zip(&facts.keys) {
        // Watermarks that lag are a finding of their own, and do not show what was stable.
        let stability = match reported.lag(key.key) {
            true => Stability::of(facts, &KeyResponses::default()),
            false => Stability::of(facts, watermarks.of(key.key)),
        };
        let expires = |(message, is_tombstone): (&Message, &bool)| match is_tombstone {
            true => expiry(facts, key, message, &clocks, &stability),
            false => i64::MAX,
        };
        log.expires = (key.messages.iter().zip(&log.is_tombstone).map(expires)).collect();
        let log_start = watermarks.of(key.key).log_start;
        (log.replaced, log.last_copies) =
            replacements(facts, key, log, &offsets, &stability, log_start);
        if let Some(lag) = clocks.lag {
            let kept_until = |message: &Message| match message.writer() {
                Some(writer) => clocks.after(history.op(writer).invoked, lag),
                None => i64::MIN,
            };
            log.kept_until = key.messages.iter().map(kept_until).collect();
        }
    }
    Compaction {
        logs,
        tombstones_stay: clocks.tombstones_stay(),
    }
}

/// The time from which a tombstone may have expired.
fn expiry(
    facts: &Facts,
    key: &KeyFacts,
    tombstone: &Message,
    clocks: &Clocks,
    stability: &Stability,
) -> i64 {
    let Some(writer) = tombstone.writer() else {
        return i64::MAX;
    };
    let sent = facts.history.op(writer).invoked;
    let index = Some(key.first(tombstone)).filter(|index| *index != NONE);
    let offset = index.map(|index| key.log.offsets.at(index));
    let unstable = offset.and_then(|offset| stability.last_unstable(offset, sent.seq));
    let unstable_until = unstable.map_or(i64::MIN, |moment| moment.time);
    clocks.expiry(sent).max(unstable_until)
}

#[cfg(test)]
mod tests;
