//! Where and since when a message is known to have been in its log.

use checker_history::{AuditRecord, KeyId};

use super::full_reads::read_is_proof;
use crate::facts::{Facts, KeyFacts, Message, NONE};

/// The unique offset of a message that is known to have been in the log.
pub(crate) fn proven_at(
    facts: &Facts,
    key: &KeyFacts,
    (number, message): (u32, &Message),
) -> Option<i64> {
    let read = message.read_ok() && read_is_proof(facts, key.key, number);
    let first = key.first(message);
    let known = (message.acknowledged() || read) && message.sends <= 1 && first != NONE;
    (known && first == key.last(message)).then(|| key.log.offsets.at(first))
}

/// The moment from which a message is known to have been in the log.
pub(crate) fn known_since(facts: &Facts, message: &Message) -> u32 {
    let writer = message.writer().filter(|_| message.acknowledged());
    let op = writer.or(message.first_reader());
    op.map_or(u32::MAX, |op| facts.history.op(op).completed.seq)
}

impl Facts<'_> {
    /// Whether a replica's record at a message's offset may be that message. A tombstone has its
    /// identity in a header, so a disk shows it as a record without a value.
    pub fn may_be_stored_as(&self, key: KeyId, number: u32, record: &AuditRecord) -> bool {
        let message = &self.key(key).messages[number as usize];
        if record.value == message.value {
            return true;
        }
        let has_identity_in_header = self.history.may_be(record, message.value)
            || self.compaction().is_tombstone(key, number) && self.history.has_no_value(record);
        let is_unreadable = record.value.is_null();
        has_identity_in_header && !is_unreadable && !self.is_of_later_epoch(key, message, record)
    }

    /// Whether the record is from a later leader epoch than the first high watermark that covered
    /// its offset after the message was acknowledged. The offset was then written again.
    fn is_of_later_epoch(&self, key: KeyId, message: &Message, record: &AuditRecord) -> bool {
        let history = self.history;
        let Some(writer) = message.writer().filter(|_| message.acknowledged()) else {
            return false;
        };
        // After an unclean election, a deposed leader covers another message at that offset.
        let log = &self.key(key).log;
        if log
            .index_of(record.offset)
            .is_some_and(|index| log.has_conflict(index))
        {
            return false;
        }
        let earlier = history.samples.partition_point(|sample| sample.op < writer);
        let covering = history.samples[earlier..].iter().find(|sample| {
            sample.key == key
                && sample.high_watermark > Some(record.offset)
                && history.op(writer).precedes(history.op(sample.op))
        });
        let epoch = covering.and_then(|sample| sample.epoch);
        epoch.is_some_and(|epoch| (0..record.epoch).contains(&epoch))
    }
}
