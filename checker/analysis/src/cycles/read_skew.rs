//! `read-skew` and other rw cycles on polls: polls that saw only part of an operation's writes.
//!
//! An rw edge leads from an operation that polled a key to the writer of the message after the last
//! one it received. A cycle with exactly one rw edge is `read-skew` (Adya's G-single). With several
//! it is `G-nonadjacent-item` if no two are adjacent, and otherwise `G2-item`. All other edges are
//! wr. Kafka's polls are not snapshots, so every profile allows these cycles; `--strict-reads`
//! forbids them. Write dependencies take no part, because writes are not isolated either.

use checker_history::{KeyId, OpId, Outcome, RunKind};

use super::class::{Class, Turns};
use super::graph::{Graph, GraphBuilder, Rels};
use super::search::{Cycle, search, search_within};
use crate::facts::{Facts, NONE};
use crate::findings::{Finding, Findings};
use crate::kind::Kind;

/// In larger histories, rw cycles are searched for only if they are forbidden.
pub const OPERATIONS_MAX: usize = 200_000;

/// Allowed rw cycles are only informational, so their search must not cost more than the rest of
/// the check. It examines this many edges per operation, and at least `STEPS_ALLOWED`.
const STEPS_PER_OPERATION: usize = 3;
const STEPS_ALLOWED: usize = 100_000;

const CLASSES: &[Class] = &[
    class(Kind::ReadSkew, Turns::Single),
    class(Kind::GNonadjacentItem, Turns::Nonadjacent),
    class(Kind::G2Item, Turns::Multiple),
];

const fn class(kind: Kind, turns: Turns) -> Class {
    Class {
        kind,
        rels: Rels::WR,
        required: &[],
        turns,
    }
}

/// The extent of the search for rw cycles on polls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchExtent {
    /// The search was complete.
    Throughout,
    /// The search stopped at the budget for allowed cycles.
    Within,
    /// The search was skipped: see [`OPERATIONS_MAX`].
    Not,
}

/// Finds rw cycles on polls.
pub(crate) fn find(facts: &Facts, forbidden: bool, findings: &mut Findings) -> SearchExtent {
    if !forbidden && facts.history.ops().len() > OPERATIONS_MAX {
        return SearchExtent::Not;
    }
    let graph = build(facts);
    let (cycles, bounded) = match forbidden {
        true => (search(&graph, CLASSES), false),
        false => {
            let enough = STEPS_PER_OPERATION * facts.history.ops().len();
            search_within(&graph, CLASSES, enough.max(STEPS_ALLOWED))
        }
    };
    for cycle in cycles {
        findings.add_whole(cycle.kind, 1, || detail(facts, &cycle));
    }
    match bounded {
        true => SearchExtent::Within,
        false => SearchExtent::Throughout,
    }
}

fn build(facts: &Facts) -> Graph {
    let mut builder = GraphBuilder::new(facts.history.ops().len() as u32);
    for (id, op) in facts.data_ops().filter(|(_, op)| op.outcome == Outcome::Ok) {
        for run in facts.history.runs_of(op, RunKind::Poll) {
            for (_, number) in facts.messages_of(run).filter(|&(_, number)| number != NONE) {
                let writer = facts.key(run.key).messages[number as usize].writer();
                if let Some(writer) = writer.filter(|&writer| happened(facts, writer)) {
                    builder.link(writer.0, id.0, Rels::WR);
                }
            }
        }
        for (key, _, next) in missed(facts, id) {
            let writer = facts.key(key).at_index(next).writer();
            if let Some(writer) = writer.filter(|&writer| happened(facts, writer)) {
                builder.link(id.0, writer.0, Rels::RW);
            }
        }
    }
    builder.finish()
}

fn happened(facts: &Facts, op: OpId) -> bool {
    facts.history.op(op).outcome != Outcome::Open
}

/// For each key that an operation polled: the index of the last message it received, and of the
/// next one. Receiving only part of one batch is not a snapshot violation.
fn missed(facts: &Facts, id: OpId) -> Vec<(KeyId, u32, u32)> {
    let mut last: Vec<(KeyId, u32)> = Vec::new();
    let op = facts.history.op(id);
    for run in facts.history.runs_of(op, RunKind::Poll) {
        // If another message holds this index in the version order, the successor is unknown.
        let order = &facts.key(run.key).log.order;
        let places = facts.messages_of(run).filter_map(|(record, number)| {
            let index = facts.index_of(run.key, record, number)?;
            (order[index as usize] == number).then_some(index)
        });
        let Some(highest) = places.max() else {
            continue;
        };
        match last.iter_mut().find(|(key, _)| *key == run.key) {
            Some((_, index)) => *index = highest.max(*index),
            None => last.push((run.key, highest)),
        }
    }
    let missed = last.into_iter().map(|(key, index)| (key, index, index + 1));
    missed
        .filter(|&(key, _, next)| (next as usize) < facts.key(key).log.order.len())
        .filter(|&(key, index, next)| {
            let of_key = facts.key(key);
            let message = of_key.log.order[next as usize];
            of_key.at_index(index).writer() != of_key.at_index(next).writer()
                && !was_polled(facts, id, key, message)
        })
        .collect()
}

/// Whether an operation polled a message, at any offset.
fn was_polled(facts: &Facts, id: OpId, key: KeyId, message: u32) -> bool {
    let runs = facts.history.runs(facts.history.op(id)).iter();
    let mut polls = runs.filter(|run| run.kind == RunKind::Poll && run.key == key);
    polls.any(|run| facts.messages_of(run).any(|(_, number)| number == message))
}

fn detail(facts: &Facts, cycle: &Cycle) -> Finding {
    cycle.finding(facts.history, |rel, a, b| {
        let step = match rel {
            Rels::RW => rw_step(facts, a, b),
            _ => super::wr_step(facts, a, b),
        };
        step.expect("an edge of the graph can be explained")
    })
}

fn rw_step(facts: &Facts, a: OpId, b: OpId) -> Option<serde_json::Value> {
    missed(facts, a).into_iter().find_map(|(key, index, next)| {
        let of_key = facts.key(key);
        (of_key.at_index(next).writer() == Some(b)).then(|| {
            let values = facts.history.values();
            serde_json::json!({
                "type": "rw",
                "key": facts.history.keys().name(key),
                "value": values.json(of_key.at_index(index).value),
                "value'": values.json(of_key.at_index(next).value),
            })
        })
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::own;

    #[test]
    fn one_half_of_a_transaction_was_seen() {
        let findings = own("
            0 ok send x=1@0
            1 ok txn x=2@1 y=2@0
            2 ok poll x:1@0 y:2@0
        ");
        let found = &findings.get(Kind::ReadSkew).expect("found").listed[0].details();
        let types: Vec<_> = (0..2)
            .map(|at| found["steps"][at]["type"].clone())
            .collect();
        assert_eq!(types, [json!("wr"), json!("rw")]);
    }

    #[test]
    fn both_halves_or_none() {
        let findings = own("
            0 ok send x=1@0 y=1@0
            1 ok txn x=2@1 y=2@1
            2 ok poll x:1@0 y:1@0
            3 ok poll x:1@0,2@1 y:1@0,2@1
        ");
        assert_eq!(findings.total(Kind::ReadSkew), 0);
    }
}
