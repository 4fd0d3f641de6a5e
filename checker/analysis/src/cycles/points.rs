//! Decides whether there is any cycle, without building the graph.
//!
//! An ok operation took effect at some point between its invocation and its completion. Give each
//! operation the earliest point that its data dependencies allow: its invocation, or the latest
//! point of its dependencies. If every ok operation's point precedes its completion, the points
//! form an order consistent with all dependencies and with real time, so there is no cycle.
//! Conversely, a point after the completion was inherited, through a chain of dependencies, from an
//! operation invoked after that completion, which closes a cycle. The result is exact and takes one
//! word per operation, so the graph is built only for histories that have a cycle.

use checker_history::{Op, Outcome};

/// A position in an operation's list of dependencies, opaque to the traversal.
pub type Cursor = (u32, u32);

const UNSEEN: u32 = 0;
/// The operation's dependencies are being visited.
const ENTERED: u32 = u32::MAX;

struct Frame {
    node: u32,
    cursor: Cursor,
    point: u32,
}

/// Whether the operations' dependencies, plus real-time order if `realtime`, form a cycle.
///
/// `next` yields an operation's dependencies one by one, never the operation itself, and then
/// `None`.
pub fn contradict(
    ops: &[Op],
    realtime: bool,
    nodes: impl Iterator<Item = u32>,
    next: impl Fn(u32, &mut Cursor) -> Option<u32>,
) -> bool {
    let mut points = vec![UNSEEN; ops.len()];
    let mut open: Vec<Frame> = Vec::new();
    let enter = |points: &mut [u32], open: &mut Vec<Frame>, node: u32| {
        let op = &ops[node as usize];
        // Without a completion it takes no part in real time.
        let timed = realtime && op.outcome != Outcome::Open;
        points[node as usize] = ENTERED;
        open.push(Frame {
            node,
            cursor: (0, 0),
            point: if timed { op.invoked.seq + 1 } else { 1 },
        });
    };
    for root in nodes {
        if points[root as usize] == UNSEEN {
            enter(&mut points, &mut open, root);
        }
        'walk: while let Some(frame) = open.last_mut() {
            while let Some(earlier) = next(frame.node, &mut frame.cursor) {
                match points[earlier as usize] {
                    ENTERED => return true,
                    UNSEEN => {
                        enter(&mut points, &mut open, earlier);
                        continue 'walk;
                    }
                    point => frame.point = point.max(frame.point),
                }
            }
            let Frame { node, point, .. } = *frame;
            let op = &ops[node as usize];
            if realtime && op.outcome == Outcome::Ok && point > op.completed.seq + 1 {
                return true;
            }
            points[node as usize] = point;
            open.pop();
            if let Some(caller) = open.last_mut() {
                caller.point = point.max(caller.point);
            }
        }
    }
    false
}

/// Whether real time orders any two data operations, which is nearly always so.
pub(crate) fn any_precedes(ops: &[Op]) -> bool {
    let data = || ops.iter().filter(|op| op.function.is_data());
    let completed = data().filter(|op| op.outcome == Outcome::Ok);
    let first = completed.map(|op| op.completed.seq).min();
    let mut closed = data().filter(|op| op.outcome != Outcome::Open);
    first.is_some_and(|first| closed.any(|op| op.invoked.seq > first))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::cycles::graph::{GraphBuilder, Rels};
    use crate::cycles::scc::Components;
    use checker_history::script::script;

    /// Sequential or concurrent operations of random duration.
    fn operations(events: &[(u8, u8)]) -> Vec<Op> {
        let mut text = String::new();
        let mut busy = [false; 8];
        for &(process, outcome) in events {
            let at = usize::from(process);
            let outcome = ["ok", "ok", "ok", "info", "fail"][usize::from(outcome)];
            text += &match busy[at] {
                true => format!("{process}< {outcome} poll\n"),
                false => format!("{process}> poll\n"),
            };
            busy[at] = !busy[at];
        }
        script(&text).ops().to_vec()
    }

    proptest! {
        #[test]
        fn it_agrees_with_the_components_of_the_graph(
            events in proptest::collection::vec((0u8..8, 0u8..5), 0..40),
            edges in proptest::collection::vec((0u32..20, 0u32..20), 0..12),
            realtime in any::<bool>(),
        ) {
            let ops = operations(&events);
            let count = ops.len() as u32;
            let mut edges: Vec<_> = edges;
            edges.retain(|&(from, to)| from != to && from < count && to < count);
            let mut builder = GraphBuilder::new(count);
            for &(from, to) in &edges {
                builder.link(from, to, Rels::WR);
            }
            if realtime {
                builder.link_realtime((0..).zip(&ops));
            }
            let graph = builder.finish();
            let cyclic = !Components::of(&graph).whole(Rels(u8::MAX)).is_empty();
            let found = contradict(&ops, realtime, 0..count, |node, cursor| {
                while let Some(&(from, to)) = edges.get(cursor.0 as usize) {
                    cursor.0 += 1;
                    if to == node {
                        return Some(from);
                    }
                }
                None
            });
            prop_assert_eq!(found, cyclic);
        }
    }
}
