//! The dependency graph: operations as nodes and dependencies as labelled edges, in petgraph's
//! compressed sparse rows ([`Csr`]).
//!
//! Histories have millions of operations and tens of millions of edges, so the graph is a few flat
//! arrays. Explicit real-time edges would take about c/2 edges per operation with c clients.
//! Instead a chain of *barriers* runs along the history: a completed operation leads to the next
//! barrier, and the last barrier before an invocation leads to that operation. Reachability is the
//! same, with at most three edges per operation. Barriers are nodes numbered after the operations,
//! and never appear in an explanation.

use checker_history::{Op, Outcome};
use petgraph::csr::Csr;

/// A set of relations; an edge has one or more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Rels(pub u8);

impl Rels {
    /// The empty set.
    pub const NONE: Rels = Rels(0);
    /// The second operation overwrote, or follows in the log, what the first wrote.
    pub(crate) const WW: Rels = Rels(1);
    /// The second read what the first wrote.
    pub(crate) const WR: Rels = Rels(2);
    /// The second overwrote what the first read.
    pub(crate) const RW: Rels = Rels(4);
    /// One process executed the first before the second.
    pub const PROCESS: Rels = Rels(8);
    /// The first completed before the second was invoked.
    pub(crate) const REALTIME: Rels = Rels(16);
    /// Every relation.
    pub(super) const ALL: Rels = Rels(u8::MAX);

    /// The union.
    pub const fn and(self, other: Rels) -> Rels {
        Rels(self.0 | other.0)
    }

    /// The intersection.
    pub const fn common(self, other: Rels) -> Rels {
        Rels(self.0 & other.0)
    }

    /// The set difference.
    pub const fn without(self, other: Rels) -> Rels {
        Rels(self.0 & !other.0)
    }

    /// Iterates over the single relations, strongest first.
    pub fn each(self) -> impl Iterator<Item = Rels> {
        let bits = (0..u8::BITS).map(|bit| Rels(1 << bit));
        bits.filter(move |rel| rel.meets(self))
    }

    /// The relation that best explains an edge: ww before wr before rw, and data before time.
    pub const fn strongest(self) -> Rels {
        Rels(self.0 & self.0.wrapping_neg())
    }

    /// Whether the sets intersect.
    pub const fn meets(self, other: Rels) -> bool {
        self.0 & other.0 != 0
    }
}

/// Source node, target node and relations.
type Edge = (u32, u32, Rels);

/// Collects edges.
#[derive(Debug, Default)]
pub struct GraphBuilder {
    edges: Vec<Edge>,
    ops: u32,
    barriers: u32,
}

impl GraphBuilder {
    /// Creates a builder for `ops` operations.
    pub fn new(ops: u32) -> GraphBuilder {
        GraphBuilder::with_barriers(ops, 0)
    }

    /// Creates a builder for a copy of a graph that already has barriers.
    pub(super) fn with_barriers(ops: u32, barriers: u32) -> GraphBuilder {
        GraphBuilder {
            edges: Vec::new(),
            ops,
            barriers,
        }
    }

    /// Adds an edge, ignoring self-loops. An edge may be added more than once.
    #[inline]
    pub fn link(&mut self, from: u32, to: u32, rels: Rels) {
        if from != to && self.edges.last() != Some(&(from, to, rels)) {
            self.edges.push((from, to, rels));
        }
    }

    /// Adds real-time order over (node, operation) pairs in any order: an ok operation precedes
    /// every operation invoked after its completion. An operation without a completion takes no
    /// part, as it has no node in the reference checker's graph.
    pub(crate) fn link_realtime<'h>(&mut self, ops: impl Iterator<Item = (u32, &'h Op)>) {
        // (moment, is a completion, node): an invocation at the same moment as a completion does
        // not follow it.
        let mut events: Vec<(u32, bool, u32)> = Vec::new();
        for (node, op) in ops.filter(|(_, op)| op.outcome != Outcome::Open) {
            events.push((op.invoked.seq, false, node));
            if op.outcome == Outcome::Ok {
                events.push((op.completed.seq, true, node));
            }
        }
        events.sort_unstable();
        let mut current: Option<u32> = None; // The last barrier.
        let mut pending: Vec<u32> = Vec::new(); // Completions since then.
        for (_, completion, node) in events {
            if completion {
                pending.push(node);
                continue;
            }
            if !pending.is_empty() {
                let barrier = self.ops + self.barriers;
                self.barriers += 1;
                for done in pending.drain(..) {
                    self.edges.push((done, barrier, Rels::REALTIME));
                }
                if let Some(previous) = current {
                    self.edges.push((previous, barrier, Rels::REALTIME));
                }
                current = Some(barrier);
            }
            if let Some(barrier) = current {
                self.edges.push((barrier, node, Rels::REALTIME));
            }
        }
    }

    /// Adds process order over the ok operations, which must be given in order.
    pub(crate) fn link_processes<'h>(&mut self, ops: impl Iterator<Item = (u32, &'h Op)>) {
        let mut last = rustc_hash::FxHashMap::default();
        for (node, op) in ops.filter(|(_, op)| op.outcome == Outcome::Ok) {
            if let Some(previous) = last.insert(op.process, node) {
                self.link(previous, node, Rels::PROCESS);
            }
        }
    }

    /// Builds the graph. Parallel edges are merged into one with all their relations.
    pub fn finish(self) -> Graph {
        let nodes = (self.ops + self.barriers) as usize;
        let mut edges = by_source(self.edges, nodes);
        for row in edges.chunk_by_mut(|a, b| a.0 == b.0) {
            row.sort_unstable_by_key(|&(_, to, _)| to);
        }
        edges.dedup_by(|next, kept| {
            let same = (next.0, next.1) == (kept.0, kept.1);
            if same {
                kept.2 = kept.2.and(next.2);
            }
            same
        });
        let mut rows = Csr::from_sorted_edges(&edges).expect("sorted, and no edge twice");
        // Nodes without edges may follow the last node that has one.
        for _ in rows.node_count()..nodes {
            rows.add_node(());
        }
        Graph {
            rows,
            ops: self.ops,
        }
    }
}

/// Groups the edges by source node, in node order. A counting sort takes half the time of a
/// comparison sort.
fn by_source(edges: Vec<Edge>, nodes: usize) -> Vec<Edge> {
    if edges.is_sorted_by_key(|&(from, _, _)| from) {
        return edges;
    }
    let mut next = vec![0usize; nodes + 1];
    for &(from, _, _) in &edges {
        next[from as usize + 1] += 1;
    }
    for at in 0..nodes {
        next[at + 1] += next[at];
    }
    let mut sorted = vec![(0, 0, Rels::NONE); edges.len()];
    for edge in edges {
        let slot = &mut next[edge.0 as usize];
        sorted[*slot] = edge;
        *slot += 1;
    }
    sorted
}

/// The dependency graph.
#[derive(Debug)]
pub struct Graph {
    rows: Csr<(), Rels>,
    ops: u32,
}

impl Graph {
    /// The number of nodes, including barriers.
    pub fn nodes(&self) -> u32 {
        self.rows.node_count() as u32
    }

    /// The number of operations. They are the first nodes.
    pub(super) fn ops(&self) -> u32 {
        self.ops
    }

    /// The number of stored edges.
    pub fn edges(&self) -> usize {
        self.rows.edge_count()
    }

    /// Whether a node is an operation.
    pub(crate) fn is_op(&self, node: u32) -> bool {
        node < self.ops
    }

    /// Edges out of a node.
    #[inline]
    pub fn out(&self, node: u32) -> impl Iterator<Item = (u32, Rels)> + '_ {
        let targets = self.rows.neighbors_slice(node).iter().copied();
        targets.zip(self.rows.edges_slice(node).iter().copied())
    }

    /// The edge at that position of a node's row.
    #[inline]
    pub(super) fn edge(&self, node: u32, at: usize) -> Option<(u32, Rels)> {
        let to = *self.rows.neighbors_slice(node).get(at)?;
        Some((to, self.rows.edges_slice(node)[at]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use checker_history::script::script;

    /// Whether one operation reaches another by real-time edges alone.
    fn reaches(graph: &Graph, from: u32, to: u32) -> bool {
        let mut seen = vec![false; graph.nodes() as usize];
        let mut open = vec![from];
        while let Some(node) = open.pop() {
            for (next, _) in graph.out(node) {
                if next == to {
                    return true;
                }
                if !std::mem::replace(&mut seen[next as usize], true) {
                    open.push(next);
                }
            }
        }
        false
    }

    #[test]
    fn barriers_preserve_real_time_order_exactly() {
        let history = script(
            "
            0> poll
            1> poll
            0< ok poll
            2> poll
            1< info poll
            3> poll
            2< ok poll
            4> poll
            3< fail poll
            4< ok poll
            5> poll
            ",
        );
        exactly(&history);
        // Completions without an invocation began at an unknown time, so nothing precedes them.
        exactly(&script("0< ok poll\n1< ok poll\n2 ok poll"));
    }

    fn exactly(history: &checker_history::History) {
        let ops = || history.iter().map(|(id, op)| (id.0, op));
        let mut builder = GraphBuilder::new(history.ops().len() as u32);
        builder.link_realtime(ops());
        let graph = builder.finish();
        for (a, x) in ops() {
            for (b, y) in ops() {
                let expected =
                    x.outcome == Outcome::Ok && y.outcome != Outcome::Open && x.precedes(y);
                assert_eq!(reaches(&graph, a, b), expected, "{x:?} before {y:?}");
            }
        }
    }
}
