//! What the finding of a missing message says about its record key.

use checker_history::KeyId;

use crate::facts::{Facts, Message, NONE};
use crate::findings::Details;

/// Begins the finding of a missing message with why compaction does not explain it.
pub fn details_of_missing<'h>(facts: &Facts<'h>, key: KeyId, number: u32) -> Details<'h> {
    let details = Details::new(facts.history);
    let Some((log, record_key)) = facts.compaction().log(key).and_then(|log| {
        let record_key = log.record_key[number as usize];
        (record_key != NONE).then_some((log, record_key as usize))
    }) else {
        return details;
    };
    let message = |number: u32| &facts.key(key).messages[number as usize];
    let is_later = |it: &&Message| it.failed() && it.writer > message(number).writer;
    let mut others = log.messages[record_key].iter().map(|it| message(*it));
    let details = details.record_key(log.names[record_key].clone());
    match others.find(is_later) {
        _ if log.is_tombstone[number as usize] => details.tombstone(true),
        Some(failed) => {
            let index = failed.writer().map(|writer| facts.history.op(writer).index);
            details.json("failed-successor", index)
        }
        None => details,
    }
}
