//! Finds dependency cycles.
//!
//! A Kafka history has these edges between completed sends, polls and transactions:
//! * ww, only with `--ww-deps`: from the writer of a message to the writer of the next one in the
//!   version order;
//! * wr: from the writer of a message to every other operation that polled it;
//! * real time: from an ok operation to those invoked after its completion.
//!
//! A cycle of ww edges is `G0`, and one with wr edges is `G1c`; `-realtime` is appended if it needs
//! a real-time edge. A history without any edge is `empty-transaction-graph`. Polls are not
//! snapshots, so there are no rw edges.
//!
//! Kafka does not isolate writes, so a cycle with a ww edge is not a violation, and it may hide a
//! cycle that is. Cycles without ww edges are therefore searched for separately, and nothing
//! excuses them.
//!
//! The [`search`] reports the shortest cycle of each class. With `--profile jepsen`, real time
//! orders only [neighbours](RealTime::Neighbours) when the classes are decided.
//!
//! No graph is built for an acyclic history: `candidates` selects the operations that could be on a
//! cycle, and [`points`] decides whether any is. Only a history with a cycle pays for its
//! [`graph`], about five bytes per edge.

mod candidates;
pub mod class;
pub mod component;
pub mod graph;
pub mod points;
pub mod read_skew;
pub mod scc;
pub mod search;

use checker_history::{KeyId, OpId, Outcome, Run, RunKind};
use serde_json::{Value as Json, json};

use crate::facts::{Dialect, Facts, NONE};
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;
use component::Component;
use graph::{Graph, GraphBuilder, Rels};
use search::{Cycle, RealTime, Search};

/// Finds cycles, or reports that the graph has no edges.
pub(super) fn find(facts: &Facts, ww_deps: bool, findings: &mut Findings) {
    // A message could then seem to be read before it was sent.
    if facts.history.has_late_invocations() {
        return;
    }
    if !contradict(facts, ww_deps) && points::any_precedes(facts.history.ops()) {
        return;
    }
    let graph = build(facts, ww_deps);
    if graph.edges() == 0 {
        findings.add_whole(Kind::EmptyTransactionGraph, 1, || {
            Details::new(facts.history)
        });
        return;
    }
    if facts.dialect == Dialect::Jepsen {
        let search = Search::new(class::FORWARD, RealTime::Neighbours);
        for cycle in Component::all(&graph).flat_map(|component| search.cycles_of(&component)) {
            findings.add_whole(cycle.kind, 1, || detail(facts, &cycle));
        }
        return;
    }
    if !ww_deps {
        return add_reads(facts, &graph, findings);
    }
    if contradict(facts, false) {
        add_reads(facts, &build(facts, false), findings);
    }
    let cycles = search::search(&graph, class::FORWARD).into_iter();
    let takes_writes = |cycle: &Cycle| cycle.steps.iter().any(|&(_, rel)| rel == Rels::WW);
    for cycle in cycles.filter(takes_writes) {
        findings.add_whole(cycle.kind, 1, || detail(facts, &cycle));
    }
}

/// Adds the cycles of a graph without ww edges. A read_uncommitted consumer may receive records
/// from an operation that has not done its own reads yet, but no consumer may receive a record
/// before it is sent.
fn add_reads(facts: &Facts, graph: &Graph, findings: &mut Findings) {
    let mut cycles = search::search(graph, class::FORWARD);
    let uncommitted = facts.history.reads_uncommitted();
    let too_early = |cycle: &Cycle| cycle.kind == class::EARLY.kind && cycle.steps.len() == 2;
    if uncommitted {
        // More severe classes, which are excused here, may hide a read before the send.
        cycles.retain(|cycle| !too_early(cycle));
        let early = search::search(graph, &[class::EARLY]).into_iter();
        cycles.extend(early.filter(too_early));
    }
    for cycle in cycles {
        // There always is one: real-time order alone is acyclic.
        let Some(key) = first_key(facts, &cycle) else {
            continue;
        };
        let excused = uncommitted && !too_early(&cycle);
        let claim = Claim {
            is_cycle_of_reads: !excused,
            ..Claim::from(key)
        };
        findings.add(cycle.kind, claim, || detail(facts, &cycle));
    }
}

/// The key of a cycle's first wr edge.
fn first_key(facts: &Facts, cycle: &Cycle) -> Option<KeyId> {
    let steps = cycle.steps.iter();
    let next = cycle.steps.iter().cycle().skip(1);
    let mut read = steps.zip(next).filter(|((_, rel), _)| *rel == Rels::WR);
    read.find_map(|(&(a, _), &(b, _))| {
        let (run, ..) = first_wr_message(facts, OpId(a), OpId(b))?;
        Some(run.key)
    })
}

/// Whether there is any cycle.
fn contradict(facts: &Facts, ww_deps: bool) -> bool {
    let all = || facts.data_ops().map(|(id, _)| id.0).collect();
    let candidates = (!ww_deps).then(|| candidates::candidates(facts)).flatten();
    contradict_from(facts, ww_deps, candidates.unwrap_or_else(all))
}

/// Whether any cycle is reachable through the dependencies of these operations.
fn contradict_from(facts: &Facts, ww_deps: bool, nodes: Vec<u32>) -> bool {
    let history = facts.history;
    points::contradict(history.ops(), true, nodes.into_iter(), |node, cursor| {
        let op = history.op(OpId(node));
        if op.outcome == Outcome::Open && !ww_deps {
            return None;
        }
        let runs = history.runs(op);
        while let Some(run) = runs.get(cursor.0 as usize) {
            let key = facts.key(run.key);
            let polled = run.kind == RunKind::Poll && op.outcome != Outcome::Open;
            let sent = run.kind == RunKind::Send && ww_deps;
            if polled || sent {
                while let Some(number) = facts.message_at(run, cursor.1) {
                    cursor.1 += 1;
                    if number == NONE {
                        continue;
                    }
                    let writer = if polled {
                        key.messages[number as usize].writer()
                    } else {
                        neighbours(facts, run.key, number)
                            .filter(|&(_, later)| later.0 == node)
                            .map(|(earlier, _)| earlier)
                    };
                    if let Some(writer) = writer.filter(|writer| writer.0 != node) {
                        return Some(writer.0);
                    }
                }
            }
            *cursor = (cursor.0 + 1, 0);
        }
        None
    })
}

fn build(facts: &Facts, ww_deps: bool) -> Graph {
    let mut builder = GraphBuilder::new(facts.history.ops().len() as u32);
    if ww_deps {
        for key in &facts.keys {
            for number in 0..key.messages.len() as u32 {
                if let Some((earlier, later)) = neighbours(facts, key.key, number) {
                    builder.link(earlier.0, later.0, Rels::WW);
                }
            }
        }
    }
    for (id, op) in facts
        .data_ops()
        .filter(|(_, op)| op.outcome != Outcome::Open)
    {
        for run in facts.history.runs_of(op, RunKind::Poll) {
            for (_, number) in facts.messages_of(run).filter(|&(_, number)| number != NONE) {
                let writer = facts.key(run.key).messages[number as usize].writer;
                if writer != NONE {
                    builder.link(writer, id.0, Rels::WR);
                }
            }
        }
    }
    builder.link_realtime(facts.data_ops().map(|(id, op)| (id.0, op)));
    builder.finish()
}

/// The writers of a message's predecessor and of the message itself, where both are known.
fn neighbours(facts: &Facts, key: KeyId, number: u32) -> Option<(OpId, OpId)> {
    let key = facts.key(key);
    let message = &key.messages[number as usize];
    let before = message
        .index
        .checked_sub(1)
        .filter(|_| message.index != NONE)?;
    Some((key.at_index(before).writer()?, message.writer()?))
}

fn detail(facts: &Facts, cycle: &Cycle) -> crate::findings::Finding {
    cycle.finding(facts.history, |rel, a, b| {
        let step = match rel {
            Rels::WW => ww_step(facts, a, b),
            Rels::WR => wr_step(facts, a, b),
            _ => None,
        };
        step.unwrap_or_else(|| realtime_step(facts, a, b))
    })
}

/// An operation's records of one kind, each as (run, micro-op, message number).
fn records(facts: &Facts, op: OpId, kind: RunKind) -> impl Iterator<Item = (Run, u32, u32)> {
    facts
        .history
        .runs_of(facts.history.op(op), kind)
        .flat_map(move |run| {
            // Each send is a micro-op of its own; a poll's records share one.
            let step = u32::from(kind == RunKind::Send);
            let numbers = facts.messages_of(run).map(|(_, number)| number);
            numbers
                .zip(0..)
                .map(move |(number, at)| (*run, run.micro_op() + step * at, number))
        })
}

fn ww_step(facts: &Facts, a: OpId, b: OpId) -> Option<Json> {
    records(facts, b, RunKind::Send)
        .filter(|&(_, _, number)| number != NONE)
        .find_map(|(run, b_at, number)| {
            let (earlier, _) = neighbours(facts, run.key, number).filter(|&pair| pair == (a, b))?;
            let key = facts.key(run.key);
            let message = &key.messages[number as usize];
            let before = key.log.order[message.index as usize - 1];
            let a_at = micro_op_of(facts, earlier, RunKind::Send, run.key, before);
            Some(json!({
                "type": "ww",
                "key": facts.history.keys().name(run.key),
                "value": facts.history.values().json(key.messages[before as usize].value),
                "value'": facts.history.values().json(message.value),
                "a-mop-index": a_at,
                "b-mop-index": b_at,
            }))
        })
}

pub(super) fn wr_step(facts: &Facts, a: OpId, b: OpId) -> Option<Json> {
    let (run, b_at, number) = first_wr_message(facts, a, b)?;
    let message = &facts.key(run.key).messages[number as usize];
    Some(json!({
        "type": "wr",
        "key": facts.history.keys().name(run.key),
        "value": facts.history.values().json(message.value),
        "a-mop-index": micro_op_of(facts, a, RunKind::Send, run.key, number),
        "b-mop-index": b_at,
    }))
}

/// The first message that `a` sent and `b` polled: the run and micro-op in `b`, and the message's
/// number.
fn first_wr_message(facts: &Facts, a: OpId, b: OpId) -> Option<(Run, u32, u32)> {
    records(facts, b, RunKind::Poll)
        .filter(|&(_, _, number)| number != NONE)
        .find(|&(run, _, number)| facts.key(run.key).messages[number as usize].writer() == Some(a))
}

fn micro_op_of(facts: &Facts, op: OpId, kind: RunKind, key: KeyId, number: u32) -> Option<u32> {
    records(facts, op, kind)
        .find(|(run, _, other)| run.key == key && *other == number)
        .map(|(_, at, _)| at)
}

fn realtime_step(facts: &Facts, a: OpId, b: OpId) -> Json {
    let index = |op: OpId| facts.history.op(op).index;
    json!({"type": "realtime", "a'": index(a), "b'": index(b)})
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::profile::AppliedProfile;
    use crate::testing::{names, own, own_with_ww};
    use checker_base::Options;
    use checker_history::script::script;

    #[test]
    fn two_transactions_read_each_other() {
        let findings = own("
            0> txn
            1> txn
            0< ok txn x=1@0 y:2@0
            1< ok txn y=2@0 x:1@0
        ");
        let found = &findings.get(Kind::G1c).expect("found").listed[0].details();
        assert_eq!(found["cycle"].as_array().expect("a list").len(), 3);
        assert_eq!(found["steps"][0]["type"], json!("wr"));
    }

    #[test]
    fn a_message_was_read_before_it_was_sent() {
        let findings = own("
            1 ok poll x:1@0
            0 ok send x=1@0
        ");
        let found = &findings.get(Kind::G1cRealtime).expect("found").listed[0].details();
        let types: Vec<_> = (0..2)
            .map(|at| found["steps"][at]["type"].clone())
            .collect();
        assert!(types.contains(&json!("wr")) && types.contains(&json!("realtime")));
    }

    #[test]
    fn interleaved_sends_are_a_cycle_of_writes() {
        let text = "
            0> send
            1> send
            0< ok send x=1@0 x=3@2
            1< ok send x=2@1
            2 ok poll x:1@0,2@1,3@2
        ";
        let found = own_with_ww(text);
        let step = &found.get(Kind::G0).expect("found").listed[0].details()["steps"][0];
        assert_eq!((&step["type"], &step["key"]), (&json!("ww"), &json!("x")));
        assert!(
            names(&own(text)).is_empty(),
            "without --ww-deps nothing is inferred"
        );
    }

    /// The forbidden types, with and without write dependencies.
    fn forbidden(text: &str) -> [Vec<&'static str>; 2] {
        [true, false].map(|ww_deps| {
            let options = Options::default().with_ww_deps(ww_deps);
            let history = script(text);
            let applied = AppliedProfile::new(&history, &options).expect("good options");
            let facts = Facts::derive(&history, Dialect::Own);
            names(&crate::run(&facts, &applied, &options).0)
        })
    }

    #[test]
    fn writes_are_not_isolated_and_hide_nothing() {
        // A batch for two partitions is partly read, and another producer's message comes in
        // between.
        let batch = "
            0> send
            1 ok poll y:1@0
            2 ok send x=1@0
            0< ok send y=1@0 x=2@1
            1 ok poll x:1@0,2@1
        ";
        assert_eq!(forbidden(batch), [[""; 0]; 2]);
        // Two transactions read each other before they end; their writes interleave, too.
        let each_other = "
            0> txn
            1> txn
            1< ok txn x=2@1 y=1@0 x:1@0
            0< ok txn x=1@0 x=3@2 y:1@0
            2 ok poll x:1@0,2@1,3@2
        ";
        assert_eq!(forbidden(each_other), [["G1c"]; 2]);
        // That is legal at read_uncommitted, but reading a message before it is sent is not.
        let config = r#"{"process":"sampler","type":"ok","f":"config","value":{"isolation":"read_uncommitted"}}"#;
        assert_eq!(forbidden(&format!("{config}{each_other}")), [[""; 0]; 2]);
        let too_early = format!("{config}\n1 ok poll x:1@0\n0 ok send x=1@0");
        assert_eq!(forbidden(&too_early), [["G1c-realtime"]; 2]);
    }

    #[test]
    fn nothing_flows() {
        assert_eq!(own("0 info poll").total(Kind::EmptyTransactionGraph), 1);
        let findings = own("0 ok poll\n0 ok poll");
        assert_eq!(
            findings.total(Kind::EmptyTransactionGraph),
            0,
            "real time alone is an order"
        );
    }
}
