//! Counts how often each consumer of a group received each message. This is a metric, not an
//! anomaly. After a rebalance or a crash a group rereads what it had not committed, so a redelivery
//! is normal. Many redeliveries, or a high count, suggest that offsets were not committed or were
//! lost.
//!
//! Like `consume-counts` in jepsen.tests.kafka, it counts the ok polls and transactions of
//! subscribed processes, by process, key and value. A consumer with a manual assignment may reread
//! freely.

use std::collections::BTreeMap;

use checker_history::{Function, History, KeyId, Op, Outcome, ProcessId, RunKind, Value};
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

/// A message, and a process that received it.
#[derive(PartialEq, Eq, Hash)]
struct Delivery {
    process: ProcessId,
    key: KeyId,
    value: Value,
}

/// How often a delivery happened.
struct Tally {
    count: u64,
    first_offset: i64,
}

/// Counts the deliveries to subscribed consumers.
pub fn consume_counts(history: &History) -> ConsumeCounts {
    let mut distribution = BTreeMap::new();
    let mut repeated = Vec::new();
    for (delivery, tally) in deliveries(history) {
        *distribution.entry(tally.count).or_default() += 1;
        if tally.count > 1 {
            repeated.push((delivery, tally));
        }
    }
    let place = |delivery: &Delivery, tally: &Tally| {
        (delivery.key, tally.first_offset, delivery.process.at())
    };
    repeated.sort_by(|(a, tally_of_a), (b, tally_of_b)| {
        let by_place = place(a, tally_of_a).cmp(&place(b, tally_of_b));
        by_place.then_with(|| history.values().compare(a.value, b.value))
    });
    let dup_counts = repeated.iter().map(|(delivery, tally)| ReadAgain {
        key: history.keys().name(delivery.key).to_owned(),
        value: history.values().json(delivery.value),
        process: history.process(delivery.process).json(),
        count: tally.count,
    });
    ConsumeCounts {
        distribution,
        dup_counts: dup_counts.collect(),
    }
}

fn deliveries(history: &History) -> FxHashMap<Delivery, Tally> {
    let mut tallies = FxHashMap::default();
    for op in readings_of_subscribers(history) {
        for run in history.runs_of(op, RunKind::Poll) {
            for record in history.records(run) {
                let delivery = Delivery {
                    process: op.process,
                    key: run.key,
                    value: record.value,
                };
                let tally = tallies.entry(delivery).or_insert(Tally {
                    count: 0,
                    first_offset: record.offset,
                });
                tally.count += 1;
            }
        }
    }
    tallies
}

/// The ok polls and transactions whose process has subscribed, and has not assigned keys since.
fn readings_of_subscribers(history: &History) -> impl Iterator<Item = &Op> {
    let mut subscribers = FxHashSet::default();
    let succeeded = history.ops().iter().filter(|op| op.outcome == Outcome::Ok);
    succeeded.filter(move |op| {
        if op.function == Function::Subscribe {
            subscribers.insert(op.process);
        } else if op.function == Function::Assign {
            subscribers.remove(&op.process);
        }
        matches!(op.function, Function::Poll | Function::Txn) && subscribers.contains(&op.process)
    })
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
