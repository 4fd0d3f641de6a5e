//! `non-unique-write`: the workload sent one value to one key twice.
//!
//! Every analysis tells messages apart by their value, so such a history proves nothing about the
//! values concerned: the verdict is `unknown`, unless the rest of the history holds an anomaly.

use checker_history::{KeyId, RunKind};

use crate::facts::{Facts, Message};
use crate::findings::{Details, Findings};
use crate::kind::Kind;

/// Finds values that were sent more than once.
pub(super) fn find(facts: &Facts, findings: &mut Findings) {
    for key in &facts.keys {
        for message in key.messages.iter().filter(|message| message.sends > 1) {
            findings.add(Kind::NonUniqueWrite, key.key, || {
                Details::new(facts.history)
                    .key(key.key)
                    .value(message.value)
                    .json("count", times(facts, key.key, message))
                    .op("writer", message.writer())
                    .finish()
            });
        }
    }
}

/// How often a message was sent. Facts count to 255.
fn times(facts: &Facts, key: KeyId, message: &Message) -> usize {
    if message.sends < u8::MAX {
        return usize::from(message.sends);
    }
    let runs = facts.data_ops().flat_map(|(_, op)| facts.history.runs(op));
    let sends = runs.filter(|run| run.kind == RunKind::Send && run.key == key);
    let records = sends.flat_map(|run| facts.history.records(run));
    records
        .filter(|record| record.value == message.value)
        .count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn sent_twice() {
        let findings = own("
            0 fail send x=1
            0 ok send x=1@0
            1 ok poll x:1@0
        ");
        assert_eq!(findings.total(Kind::NonUniqueWrite), 1);
    }

    #[test]
    fn one_value_may_go_to_two_keys() {
        let findings = own("
            0 ok send x=1@0 y=1@0
            1 ok poll x:1@0 y:1@0
        ");
        assert!(names(&findings).is_empty());
    }
}
