//! The dependency graph of a list-append history, and the explanation of each edge.
//!
//! The edges connect ok and indeterminate transactions:
//! * ww: from the writer of an element to the writer of the next one in the version order;
//! * wr: from the writer of a read's last element to the reader;
//! * rw: from the reader of a list to the writer of its next element.
//!
//! An element that was never read came after everything that was read, so it depends on the last
//! known element and on the readers of that state. Process or real-time order is added if the
//! consistency models require it; real-time order implies process order.

use std::cell::Cell;

use checker_history::{KeyId, Op, OpId, Outcome, Process, Run, RunKind};
use serde_json::{Value as Json, json};

use super::detail::element;
use crate::cycles::graph::{Graph, GraphBuilder, Rels};
use crate::cycles::points;
use crate::cycles::search::Cycle;
use crate::findings::Finding;
use crate::list_facts::Lists;

/// The temporal order that the graph includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clock {
    /// None.
    None,
    /// Process order.
    Process,
    /// Real-time order.
    Realtime,
}

/// Builds the graph if it may have a cycle or is empty; otherwise returns `None`.
pub(crate) fn build_if_cyclic(lists: &Lists, clock: Clock) -> Option<Graph> {
    let ops = lists.history.ops();
    let any = Cell::new(clock == Clock::Realtime && points::any_precedes(ops));
    let cyclic = clock == Clock::Process || {
        let nodes = lists.possible().map(|(id, _)| id.0);
        points::contradict(ops, clock == Clock::Realtime, nodes, |node, cursor| {
            let earlier = dependency(lists, node, cursor);
            any.set(any.get() || earlier.is_some());
            earlier.map(|(earlier, _)| earlier)
        })
    };
    (cyclic || !any.get()).then(|| build(lists, clock))
}

fn build(lists: &Lists, clock: Clock) -> Graph {
    let mut builder = GraphBuilder::new(lists.history.ops().len() as u32);
    for (id, _) in lists.possible() {
        let mut cursor = (0, 0);
        while let Some((earlier, rels)) = dependency(lists, id.0, &mut cursor) {
            builder.link(earlier, id.0, rels);
        }
    }
    let ops = || lists.txns().map(|(id, op)| (id.0, op));
    match clock {
        Clock::None => {}
        Clock::Process => {
            // An unnamed process may be several processes.
            let process = |op: &Op| lists.history.process(op.process);
            let known = ops().filter(|(_, op)| process(op) != Process::Unknown);
            builder.link_processes(known);
        }
        Clock::Realtime => builder.link_realtime(ops()),
    }
    builder.finish()
}

/// The next of a transaction's dependencies on others.
fn dependency(lists: &Lists, node: u32, cursor: &mut points::Cursor) -> Option<(u32, Rels)> {
    let op = lists.history.op(OpId(node));
    if !matches!(op.outcome, Outcome::Ok | Outcome::Info) {
        return None;
    }
    let runs = lists.history.runs(op);
    while let Some(run) = runs.get(cursor.0 as usize) {
        let state = match run.kind {
            RunKind::Append => lists.key(run.key).before(lists.appended(run)),
            RunKind::Read => lists.numbers(run).last().copied(),
            RunKind::Send | RunKind::Poll | RunKind::Assign | RunKind::ReadUnknown => None,
        };
        if cursor.1 == 0 {
            cursor.1 = 1;
            let rel = match run.kind {
                RunKind::Append => Rels::WW,
                RunKind::Send
                | RunKind::Poll
                | RunKind::Assign
                | RunKind::Read
                | RunKind::ReadUnknown => Rels::WR,
            };
            let writer = state.and_then(|number| writer(lists, run.key, number));
            if let Some(writer) = writer.filter(|writer| writer.0 != node) {
                return Some((writer.0, rel));
            }
        }
        if run.kind == RunKind::Append {
            let of_state = lists.key(run.key).readers.of_state(state);
            while let Some(&reader) = of_state.get(cursor.1 as usize - 1) {
                cursor.1 += 1;
                if reader != node {
                    return Some((reader, Rels::RW));
                }
            }
        }
        *cursor = (cursor.0 + 1, 0);
    }
    None
}

/// The writer of an element, if its transaction may have committed.
fn writer(lists: &Lists, key: KeyId, number: u32) -> Option<OpId> {
    let element = &lists.key(key).elements[number as usize];
    element.writer().filter(|_| element.possible)
}

/// Converts a cycle to a finding.
pub fn detail(lists: &Lists, cycle: &Cycle) -> Finding {
    cycle.finding(lists.history, |rel, a, b| {
        let step = match rel {
            Rels::WW => ww_step(lists, a, b),
            Rels::WR => wr_step(lists, a, b),
            Rels::RW => rw_step(lists, a, b),
            Rels::PROCESS => Some(json!({"type": "process"})),
            _ => None,
        };
        let index = |op: OpId| lists.history.op(op).index;
        step.unwrap_or_else(|| json!({"type": "realtime", "a'": index(a), "b'": index(b)}))
    })
}

fn runs<'l>(lists: &'l Lists, op: OpId, kind: RunKind) -> impl Iterator<Item = &'l Run> + 'l {
    lists.history.runs_of(lists.history.op(op), kind)
}

fn name<'l>(lists: &'l Lists, run: &Run) -> &'l str {
    lists.history.keys().name(run.key)
}

fn ww_step(lists: &Lists, a: OpId, b: OpId) -> Option<Json> {
    runs(lists, b, RunKind::Append).find_map(|run| {
        let number = lists.appended(run);
        let before = lists.key(run.key).before(number)?;
        (writer(lists, run.key, before) == Some(a)).then(|| {
            json!({
                "type": "ww",
                "key": name(lists, run),
                "value": element(lists, run.key, before),
                "value'": element(lists, run.key, number),
                "b-mop-index": run.micro_op(),
            })
        })
    })
}

fn wr_step(lists: &Lists, a: OpId, b: OpId) -> Option<Json> {
    runs(lists, b, RunKind::Read).find_map(|run| {
        let last = *lists.numbers(run).last()?;
        (writer(lists, run.key, last) == Some(a)).then(|| {
            json!({
                "type": "wr",
                "key": name(lists, run),
                "value": element(lists, run.key, last),
                "b-mop-index": run.micro_op(),
            })
        })
    })
}

fn rw_step(lists: &Lists, a: OpId, b: OpId) -> Option<Json> {
    runs(lists, b, RunKind::Append).find_map(|run| {
        let number = lists.appended(run);
        let before = lists.key(run.key).before(number);
        let all = lists.history.runs(lists.history.op(a)).iter();
        let mut reads = all.filter(|read| {
            read.key == run.key && matches!(read.kind, RunKind::Read | RunKind::ReadUnknown)
        });
        let read = reads.find(|read| lists.numbers(read).last().copied() == before)?;
        Some(json!({
            "type": "rw",
            "key": name(lists, run),
            "value": before.map_or(Json::Null, |before| element(lists, run.key, before)),
            "value'": element(lists, run.key, number),
            "a-mop-index": read.micro_op(),
            "b-mop-index": run.micro_op(),
        }))
    })
}

#[cfg(test)]
mod tests {
    use crate::list_append::testing::{found, found_as, names};

    #[test]
    fn write_skew_is_a_cycle_of_two_rw_edges() {
        let text = r#"
            ok [["r","x",null],["append","y",1]]
            ok [["r","y",null],["append","x",1]]
            ok [["r","x",[1]],["r","y",[1]]]
        "#;
        let found = found(text);
        assert_eq!(found["G2-item"], 1, "{found:?}");
    }

    #[test]
    fn a_missed_update_is_g_single() {
        let text = r#"
            ok [["append","x",1],["append","y",1]]
            ok [["r","x",[1]],["r","y",null]]
            ok [["r","y",[1]]]
        "#;
        assert_eq!(found(text)["G-single-item"], 1);
    }

    #[test]
    fn a_stale_read_is_a_matter_of_real_time() {
        let text = r#"
            ok [["append","x",1]]
            ok [["r","x",null]]
            ok [["r","x",[1]]]
        "#;
        assert_eq!(found(text)["G-single-item-realtime"], 1);
        assert!(found_as(text, "serializable").is_empty());
        assert_eq!(
            found_as(text, "strong-session-serializable")["G-single-item-process"],
            1
        );
    }

    #[test]
    fn a_serial_history_has_no_cycle() {
        let text = r#"
            ok [["append","x",1],["r","y",null]]
            ok [["r","x",[1]],["append","y",1]]
            info [["append","x",2]]
            ok [["r","x",[1,2]],["r","y",[1]]]
        "#;
        assert!(names(text).is_empty(), "{:?}", names(text));
    }
}
