//! Where and since when a message is known to have been in its log.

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
