//! Counts how often each consumer of a group received each message. This is a metric, not an
//! anomaly. After a rebalance or a crash a group rereads what it had not committed, so a redelivery
//! is normal. Many redeliveries, or a high count, suggest that offsets were not committed or were
//! lost.
//!
//! Like `consume-counts` in jepsen.tests.kafka, it counts the ok polls and transactions of
//! subscribed processes, by process, key and value. A consumer with a manual assignment may reread
//! freely.

use std::collections::BTreeMap;

use checker_history::{Function, History, KeyId, Outcome, ProcessId, RunKind, Value};
use rustc_hash::{FxHashMap, FxHashSet};
use serde::Serialize;
use serde_json::Value as Json;

/// A message that one process received more than once.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct ReadAgain {
    /// Its key.
    pub key: String,
    /// Its value.
    pub value: Json,
    /// The process that read it.
    pub process: Json,
    /// The number of deliveries.
    pub count: u64,
}

/// How often messages were consumed.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct ConsumeCounts {
    /// By delivery count: the number of messages that one process received that many times.
    pub distribution: BTreeMap<u64, u64>,
    /// The redelivered messages, sorted by key, offset of the first read, and process.
    pub dup_counts: Vec<ReadAgain>,
}

/// Counts the deliveries to subscribed consumers.
#[must_use]
pub fn consume_counts(history: &History) -> ConsumeCounts {
    let mut subscribed: FxHashSet<ProcessId> = FxHashSet::default();
    // The delivery count and the offset of the first delivery.
    let mut counts: FxHashMap<(ProcessId, KeyId, Value), (u64, i64)> = FxHashMap::default();
    for op in history.ops().iter().filter(|op| op.outcome == Outcome::Ok) {
        match op.function {
            Function::Subscribe => {
                subscribed.insert(op.process);
            }
            Function::Assign => {
                subscribed.remove(&op.process);
            }
            Function::Poll | Function::Txn if subscribed.contains(&op.process) => {
                let runs = history.runs(op).iter();
                for run in runs.filter(|run| run.kind == RunKind::Poll) {
                    for record in history.records(run) {
                        let message = (op.process, run.key, record.value);
                        counts.entry(message).or_insert((0, record.offset)).0 += 1;
                    }
                }
            }
            _ => {}
        }
    }
    let mut distribution = BTreeMap::new();
    let mut again = Vec::new();
    for ((process, key, value), (count, offset)) in counts {
        *distribution.entry(count).or_insert(0) += 1;
        if count > 1 {
            again.push((key, offset, process, value, count));
        }
    }
    again.sort_unstable_by(|a, b| {
        let by_value = || history.values().compare(a.3, b.3);
        (a.0, a.1, a.2).cmp(&(b.0, b.1, b.2)).then_with(by_value)
    });
    let redelivery = |(key, _, process, value, count)| ReadAgain {
        key: history.keys().name(key).to_owned(),
        value: history.values().json(value),
        process: history.process(process).json(),
        count,
    };
    ConsumeCounts {
        distribution,
        dup_counts: again.into_iter().map(redelivery).collect(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use checker_history::script::script;

    #[test]
    fn only_subscribed_consumers_are_counted_per_process() {
        let counts = consume_counts(&script(
            "0 ok send x=1@0 x=2
             1 ok subscribe x
             1 ok poll x:1@0,2@1
             1 ok poll x:2@1
             2 ok subscribe x
             2 ok poll x:1@0
             2 fail poll x:1@0
             3 ok assign x
             3 ok poll x:1@0
             3 ok poll x:1@0
             2 ok assign x
             2 ok poll x:1@0",
        ));
        assert_eq!(counts.distribution, BTreeMap::from([(1, 2), (2, 1)]));
        let [again] = counts.dup_counts.as_slice() else {
            panic!("one message was read again: {counts:?}");
        };
        assert_eq!((&*again.key, &again.value), ("x", &json!(2)));
        assert_eq!((&again.process, again.count), (&json!(1), 2));
    }
}
