//! Strongly connected components (Tarjan, 1972), without recursion: a chain of a million operations
//! overflows the stack in petgraph's `tarjan_scc`. (Its `kosaraju_scc` does not recurse, but needs
//! a reversed copy of every edge.)

use super::graph::{Graph, Rels};

/// Finds components of one graph, reusing its tables across searches.
pub struct Components<'g> {
    graph: &'g Graph,
    /// Order of discovery from 1; [`OUTSIDE`] between searches.
    number: Vec<u32>,
    low: Vec<u32>,
    stack: Vec<u32>,
    /// Nodes being visited, each with the position of its next edge.
    calls: Vec<(u32, usize)>,
    next: u32,
}

impl<'g> Components<'g> {
    /// Creates a finder for `graph`.
    pub fn of(graph: &'g Graph) -> Components<'g> {
        let nodes = graph.nodes() as usize;
        Components {
            graph,
            number: vec![OUTSIDE; nodes],
            low: vec![0; nodes],
            stack: Vec::new(),
            calls: Vec::new(),
            next: 1,
        }
    }

    /// The components with more than one node, over all nodes and the edges that intersect `rels`.
    pub fn whole(&mut self, rels: Rels) -> Vec<Vec<u32>> {
        self.number.fill(UNSEEN);
        self.search(rels, 0..self.graph.nodes())
    }

    /// Like [`Components::whole`], but only over the given distinct nodes.
    pub fn among(&mut self, rels: Rels, nodes: &[u32]) -> Vec<Vec<u32>> {
        for &node in nodes {
            self.number[node as usize] = UNSEEN;
        }
        self.search(rels, nodes.iter().copied())
    }

    /// Ranks the nodes topologically: no edge that `follows` accepts leads to a lower rank, and two
    /// nodes have the same rank exactly if they share a component. Ranks are below the node count.
    pub(super) fn ranks(graph: &Graph, follows: impl Fn(Rels) -> bool) -> Vec<u32> {
        let mut components = Components::of(graph);
        components.number.fill(UNSEEN);
        let mut ranks = vec![0; graph.nodes() as usize];
        let mut rank = graph.nodes();
        // Beginning with the latest operation keeps the ranks close to the order of the history.
        for root in (0..graph.ops()).rev().chain(graph.ops()..graph.nodes()) {
            components.from(root, &follows, |members| {
                rank -= 1;
                for &member in members {
                    ranks[member as usize] = rank;
                }
            });
        }
        ranks
    }

    fn search(&mut self, rels: Rels, nodes: impl Iterator<Item = u32>) -> Vec<Vec<u32>> {
        self.next = 1;
        let follows = |edge: Rels| edge.meets(rels);
        let mut found = Vec::new();
        for root in nodes {
            self.from(root, follows, |members| {
                if members.len() > 1 {
                    found.push(members.to_vec());
                }
            });
        }
        found
    }
}

const UNSEEN: u32 = 0;
/// The node's component is complete, or the node is excluded from the search.
const OUTSIDE: u32 = u32::MAX;

impl Components<'_> {
    /// Reports each new component that `root` leads to, after those that follow that component.
    fn from(&mut self, root: u32, follows: impl Fn(Rels) -> bool, mut report: impl FnMut(&[u32])) {
        if self.number[root as usize] != UNSEEN {
            return;
        }
        self.enter(root);
        while let Some((node, at)) = self.calls.last_mut() {
            let (node, position) = (*node, *at);
            *at += 1;
            match self.graph.edge(node, position) {
                Some((to, rels)) => {
                    if follows(rels) {
                        self.visit(node, to);
                    }
                }
                None => self.leave(node, &mut report),
            }
        }
    }

    fn enter(&mut self, node: u32) {
        self.number[node as usize] = self.next;
        self.low[node as usize] = self.next;
        self.next += 1;
        self.stack.push(node);
        self.calls.push((node, 0));
    }

    fn visit(&mut self, node: u32, to: u32) {
        match self.number[to as usize] {
            UNSEEN => self.enter(to),
            OUTSIDE => {}
            number => {
                let low = &mut self.low[node as usize];
                *low = number.min(*low);
            }
        }
    }

    fn leave(&mut self, node: u32, report: impl FnOnce(&[u32])) {
        self.calls.pop();
        let low = self.low[node as usize];
        if let Some(&(caller, _)) = self.calls.last() {
            let of_caller = &mut self.low[caller as usize];
            *of_caller = low.min(*of_caller);
        }
        if low == self.number[node as usize] {
            let at = self
                .stack
                .iter()
                .rposition(|&other| other == node)
                .expect("a node being left is on the stack");
            report(&self.stack[at..]);
            for member in self.stack.drain(at..) {
                self.number[member as usize] = OUTSIDE;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::cycles::graph::GraphBuilder;

    fn graph(nodes: u32, edges: &[(u32, u32)]) -> Graph {
        let mut builder = GraphBuilder::new(nodes);
        edges
            .iter()
            .for_each(|&(from, to)| builder.link(from, to, Rels::WW));
        builder.finish()
    }

    proptest! {
        /// Uses petgraph as the oracle.
        #[test]
        fn finds_what_petgraph_finds(
            edges in proptest::collection::vec((0..30u32, 0..30u32), 0..90)
        ) {
            let edges: Vec<_> = edges.into_iter().filter(|(from, to)| from != to).collect();
            let theirs = petgraph::graph::DiGraph::<(), ()>::from_edges(&edges);
            let sorted = |mut components: Vec<Vec<u32>>| {
                components.retain(|component| component.len() > 1);
                components.iter_mut().for_each(|component| component.sort_unstable());
                components.sort_unstable();
                components
            };
            let theirs = petgraph::algo::kosaraju_scc(&theirs).into_iter();
            let numbers = |component: Vec<petgraph::graph::NodeIndex>| {
                component.iter().map(|node| node.index() as u32).collect()
            };
            let theirs = theirs.map(numbers);
            let ours = Components::of(&graph(30, &edges)).whole(Rels::WW);
            prop_assert_eq!(sorted(ours), sorted(theirs.collect()));
        }
    }

    #[test]
    fn a_long_chain_needs_no_stack() {
        let nodes = 1_000_000;
        let mut edges: Vec<_> = (1..nodes).map(|to| (to - 1, to)).collect();
        assert!(
            Components::of(&graph(nodes, &edges))
                .whole(Rels::WW)
                .is_empty()
        );
        edges.push((nodes - 1, 0));
        let found = Components::of(&graph(nodes, &edges)).whole(Rels::WW);
        assert_eq!(
            found.iter().map(Vec::len).collect::<Vec<_>>(),
            [nodes as usize]
        );
    }

    proptest! {
        #[test]
        fn two_nodes_share_a_component_iff_each_reaches_the_other(
            edges in proptest::collection::vec((0u32..12, 0u32..12), 0..40),
        ) {
            let graph = graph(12, &edges);
            let mut reach = [[false; 12]; 12];
            for &(from, to) in &edges {
                reach[from as usize][to as usize] = true;
            }
            for via in 0..12 {
                for from in 0..12 {
                    for to in 0..12 {
                        reach[from][to] |= reach[from][via] && reach[via][to];
                    }
                }
            }
            let found = Components::of(&graph).whole(Rels::WW);
            let component =
                |node: usize| found.iter().position(|nodes| nodes.contains(&(node as u32)));
            for (a, row) in reach.iter().enumerate() {
                for b in (0..12).filter(|&b| b != a) {
                    let together = component(a).is_some() && component(a) == component(b);
                    prop_assert_eq!(together, row[b] && reach[b][a]);
                }
            }
        }
    }
}
