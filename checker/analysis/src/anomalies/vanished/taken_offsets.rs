//! Whether a message without an offset can have been deleted before a full read.
//!
//! It cannot if other messages have all the deleted offsets that it could have got. Those begin at
//! the high watermark that was reported before it was sent. A truncation frees offsets again, so
//! only what happened since the last election or restart counts.

use checker_history::KeyId;

use crate::definition::Context;
use crate::facts::Message;

/// The offsets of one partition that a full read did not cover, because they were deleted.
pub(super) struct TakenOffsets<'c> {
    context: &'c Context<'c>,
    key: KeyId,
    /// The lowest offset that the full read covered.
    deleted_below: i64,
    /// The offsets just below `deleted_below` that have a known message, from the highest down.
    /// For each, the first event at which a message from there up was sent.
    first_sent: Vec<u32>,
}

impl<'c> TakenOffsets<'c> {
    pub fn below(context: &'c Context<'c>, key: KeyId, deleted_below: i64) -> Self {
        let facts = context.facts.key(key);
        let mut first_sent = Vec::new();
        let mut earliest = u32::MAX;
        for offset in (0..deleted_below).rev() {
            let Some(index) = facts.log.index_of(offset) else {
                break;
            };
            let holder = &facts.messages[facts.log.order[index as usize] as usize];
            earliest = earliest.min(context.excuses.of_message(key, holder).sent);
            first_sent.push(earliest);
        }
        Self {
            context,
            key,
            deleted_below,
            first_sent,
        }
    }

    /// Whether the message had none of the deleted offsets.
    pub fn exclude(&self, message: &Message) -> bool {
        let sent = self.context.excuses.of_message(self.key, message).sent;
        let truncated = self.last_truncation_before(sent);
        let lowest = self.high_watermark_between(truncated, sent).unwrap_or(0);
        let Ok(depth) = usize::try_from(self.deleted_below - 1 - lowest) else {
            return true;
        };
        let first_sent = self.first_sent.get(depth);
        first_sent.is_some_and(|&first_sent| first_sent >= truncated)
    }

    /// The end of the last election or restart before an event, or 0. One that was still under way
    /// may have lost the message itself, which is for the excuses to decide.
    fn last_truncation_before(&self, event: u32) -> u32 {
        let risks = self.context.excuses.risks();
        let elections = risks.elections.of_key(self.key).iter();
        let elections = elections.filter(|election| election.old.is_some());
        let restarts = risks.disturbances.restarts(None, 0, event);
        let ends = elections
            .map(|election| election.latest)
            .chain(restarts.map(|restart| restart.last_step));
        ends.filter(|&end| end < event).max().unwrap_or(0)
    }

    /// The last high watermark that was asked for and reported between two events.
    fn high_watermark_between(&self, from: u32, to: u32) -> Option<i64> {
        let responses = &self.context.watermarks.of(self.key).answers;
        let arrived = responses.partition_point(|response| response.completed < to);
        let latest_first = responses[..arrived].iter().rev();
        latest_first
            .take_while(|response| response.invoked >= from)
            .find_map(|response| response.sample.high_watermark)
    }
}
