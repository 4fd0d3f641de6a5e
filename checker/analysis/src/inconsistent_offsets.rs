//! `inconsistent-offsets`: one offset of a key holds two or more different messages.
//!
//! Polls of any outcome count: a consumer must never be handed unsafe data, whether or not its own
//! transaction commits. Two acknowledgements with one offset count before anything is read.

use crate::facts::{Facts, Message};
use crate::findings::{About, Details, Findings};
use crate::kind::Kind;

/// Finds inconsistent offsets.
pub(super) fn find(facts: &Facts, findings: &mut Findings) {
    let table = facts.history.values();
    for key in &facts.keys {
        for conflict in key.log.conflicts.chunk_by(|a, b| a.0 == b.0) {
            let index = conflict[0].0;
            let others = conflict.iter().map(|&(_, number)| number);
            let numbers = std::iter::once(key.log.order[index as usize]).chain(others);
            let messages = numbers.map(|number| &key.messages[number as usize]);
            let mut values: Vec<_> = messages.clone().map(|message| message.value).collect();
            values.sort_by(|&a, &b| table.compare(a, b));
            // What was delivered had been replicated: no new leader gives its place to another.
            // (One that was sent again may have been delivered from another place.)
            let here =
                |message: &&Message| message.read() && key.first(message) == key.last(message);
            let delivered = messages.clone().filter(here).count();
            let stored = messages.filter_map(|message| Some(facts.history.op(message.writer()?)));
            let stored = stored.map(|writer| writer.completed.seq).min();
            let about = About::message(key.key, delivered > 1).stored(stored.unwrap_or(u32::MAX));
            findings.add(Kind::InconsistentOffsets, about, || {
                Details::new(facts.history)
                    .key(key.key)
                    .json("offset", key.log.offsets.at(index))
                    .json("index", index)
                    .values("values", values)
                    .finish()
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn two_acknowledgements_of_one_offset() {
        let findings = own("
            0 ok send x=5@3
            1 info send x=4@3 x=6
        ");
        let found = &findings
            .get(Kind::InconsistentOffsets)
            .expect("found")
            .listed[0]
            .details;
        assert_eq!((&found["offset"], &found["index"]), (&json!(3), &json!(0)));
        assert_eq!(found["values"], json!([4, 5]));
    }

    #[test]
    fn an_offset_of_a_message_that_was_not_acknowledged_claims_nothing() {
        let findings = own("
            0 ok send x=1@0
            1 info txn x=2@0
            2 ok poll x:1@0
        ");
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
    }
}
