//! One strongly connected component, as a graph of its own.
//!
//! Every cycle lies within a component. Its nodes are numbered from 0, in their original order, so
//! the tables of a search are as small as the component, however long the history is.

use super::graph::{Graph, GraphBuilder, Rels};
use super::scc::Components;
use crate::facts::NONE;

/// A strongly connected component of a dependency graph.
#[derive(Debug)]
#[non_exhaustive]
pub struct Component {
    pub(super) graph: Graph,
    /// The relations that occur on its edges.
    pub(super) rels: Rels,
    /// The number that each node has in the whole graph.
    originals: Vec<u32>,
}

impl Component {
    /// The components of a graph that have a cycle.
    pub fn all(graph: &Graph) -> impl Iterator<Item = Component> {
        let components = Components::of(graph).whole(Rels::ALL);
        let mut numbers = vec![NONE; graph.nodes() as usize];
        components.into_iter().map(move |mut nodes| {
            nodes.sort_unstable();
            for (number, &node) in (0..).zip(&nodes) {
                numbers[node as usize] = number;
            }
            let number_of = |node: u32| Some(numbers[node as usize]).filter(|&at| at != NONE);
            let component = Component::copy(graph, &nodes, number_of);
            for &node in &nodes {
                numbers[node as usize] = NONE;
            }
            component
        })
    }

    /// The component that consists of these nodes.
    pub(super) fn of(graph: &Graph, nodes: &[u32]) -> Component {
        let mut nodes = nodes.to_vec();
        nodes.sort_unstable();
        let number_of = |node| nodes.binary_search(&node).ok().map(|at| at as u32);
        Component::copy(graph, &nodes, number_of)
    }

    fn copy(graph: &Graph, nodes: &[u32], number_of: impl Fn(u32) -> Option<u32>) -> Component {
        let ops = nodes.partition_point(|&node| graph.is_op(node));
        let mut builder = GraphBuilder::with_barriers(ops as u32, (nodes.len() - ops) as u32);
        let mut all_rels = Rels::NONE;
        for (from, &node) in (0..).zip(nodes) {
            for (target, rels) in graph.out(node) {
                if let Some(to) = number_of(target) {
                    builder.link(from, to, rels);
                    all_rels = all_rels.and(rels);
                }
            }
        }
        Component {
            graph: builder.finish(),
            rels: all_rels,
            originals: nodes.to_vec(),
        }
    }

    /// The numbers of its operations in the whole graph, ascending.
    pub(crate) fn operations(&self) -> impl Iterator<Item = u32> {
        let nodes = (0..).zip(&self.originals);
        nodes.filter_map(|(node, original)| self.graph.is_op(node).then_some(*original))
    }

    /// The number that a node has in the whole graph.
    pub(super) fn original(&self, node: u32) -> u32 {
        self.originals[node as usize]
    }
}
