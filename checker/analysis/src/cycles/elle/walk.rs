//! The search for one cycle of one class, path by path in Elle's order.
//!
//! From each operation in turn, all paths grow by one edge at a time. The search takes the first
//! path that revisits an operation and has met all requirements. If the path did not start at that
//! operation, the search is repeated over the loop's operations only. As in Elle nothing is pruned,
//! so the number of paths can grow exponentially and needs a bound.

use super::path::{Rules, State};
use super::subgraph::Subgraph;
use super::trie;
use crate::cycles::graph::Rels;

/// The path budget is exhausted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BudgetExhausted;

/// The edges of one class, with each row in traversal order.
struct ClassGraph {
    rows: Vec<Vec<(u32, Rels)>>,
}

/// A path's end, and the path that it extends.
struct PathNode {
    from: u32,
    node: u32,
    state: State,
}

/// The parent of the initial path.
const ROOT: u32 = u32::MAX;

/// Returns the first cycle that meets the rules, as distinct nodes in order.
///
/// # Errors
/// [`BudgetExhausted`] once `budget` paths have been examined.
pub fn walk(
    subgraph: &Subgraph,
    rules: &Rules,
    budget: &mut usize,
) -> Result<Option<Vec<u32>>, BudgetExhausted> {
    let class_graph = ClassGraph::of(subgraph, rules.rels);
    let mut touched = vec![false; class_graph.rows.len()];
    for (from, row) in class_graph.rows.iter().enumerate() {
        for &(to, _) in row {
            touched[from] = true;
            touched[to as usize] = true;
        }
    }
    let mut starts: Vec<u32> = (0..class_graph.rows.len() as u32)
        .filter(|&node| touched[node as usize])
        .collect();
    trie::arrange(&mut starts, &|node| subgraph.places[node as usize]);
    for start in starts {
        if let Some(cycle) = class_graph.from(subgraph, rules, start, budget)? {
            return Ok(Some(cycle));
        }
    }
    Ok(None)
}

impl ClassGraph {
    fn of(subgraph: &Subgraph, rels: Rels) -> ClassGraph {
        let rows = subgraph.out.iter().map(|row| {
            let edges = row.iter().map(|&(to, all)| (to, all.common(rels)));
            let mut row: Vec<_> = edges.filter(|&(_, rels)| rels != Rels::NONE).collect();
            arrange(subgraph, &mut row);
            row
        });
        ClassGraph {
            rows: rows.collect(),
        }
    }

    /// The subgraph induced by `nodes`.
    fn within(&self, subgraph: &Subgraph, nodes: &[u32]) -> ClassGraph {
        let mut rows = vec![Vec::new(); self.rows.len()];
        for &node in nodes {
            let row = self.rows[node as usize].iter().copied();
            let mut row: Vec<_> = row.filter(|(to, _)| nodes.contains(to)).collect();
            arrange(subgraph, &mut row);
            rows[node as usize] = row;
        }
        ClassGraph { rows }
    }

    fn from(
        &self,
        subgraph: &Subgraph,
        rules: &Rules,
        start: u32,
        budget: &mut usize,
    ) -> Result<Option<Vec<u32>>, BudgetExhausted> {
        let mut steps = vec![PathNode {
            from: ROOT,
            node: start,
            state: rules.start,
        }];
        let mut shell = vec![0u32];
        while !shell.is_empty() {
            let mut open = Vec::new();
            for &path in &shell {
                let Some(since) = looped(&steps, path) else {
                    open.push(path);
                    continue;
                };
                let end = &steps[path as usize];
                if !Rules::met(end.state) {
                    continue;
                }
                let nodes = nodes(&steps, path, since);
                if end.node == start {
                    return Ok(Some(nodes));
                }
                let class_graph = self.within(subgraph, &nodes);
                for &node in &nodes {
                    if let Some(cycle) = class_graph.from(subgraph, rules, node, budget)? {
                        return Ok(Some(cycle));
                    }
                }
            }
            shell = self.grow(&mut steps, &open, rules, budget)?;
        }
        Ok(None)
    }

    /// Every path that extends one of these by an edge.
    fn grow(
        &self,
        steps: &mut Vec<PathNode>,
        open: &[u32],
        rules: &Rules,
        budget: &mut usize,
    ) -> Result<Vec<u32>, BudgetExhausted> {
        let mut shell = Vec::new();
        for &path in open {
            let PathNode { from, node, state } = steps[path as usize];
            for &(to, rels) in &self.rows[node as usize] {
                *budget = budget.checked_sub(1).ok_or(BudgetExhausted)?;
                rules.step(state, rels, from == ROOT, |state| {
                    shell.push(steps.len() as u32);
                    steps.push(PathNode {
                        from: path,
                        node: to,
                        state,
                    });
                });
            }
        }
        Ok(shell)
    }
}

fn arrange(subgraph: &Subgraph, row: &mut [(u32, Rels)]) {
    row.sort_unstable_by_key(|&(to, _)| to);
    let mut order: Vec<u32> = row.iter().map(|&(to, _)| to).collect();
    trie::arrange(&mut order, &|node| subgraph.places[node as usize]);
    let rels: Vec<_> = order
        .iter()
        .map(|&to| {
            let at = row.binary_search_by_key(&to, |&(to, _)| to);
            row[at.expect("a row holds what was taken from it")]
        })
        .collect();
    row.copy_from_slice(&rels);
}

/// The earlier step at which a path visited its last node, if any.
fn looped(steps: &[PathNode], path: u32) -> Option<u32> {
    let end = steps[path as usize].node;
    let mut at = steps[path as usize].from;
    while at != ROOT {
        let step = &steps[at as usize];
        if step.node == end {
            return Some(at);
        }
        at = step.from;
    }
    None
}

/// The nodes of a loop, from the step where it began up to the one before its end.
fn nodes(steps: &[PathNode], path: u32, since: u32) -> Vec<u32> {
    let mut nodes = Vec::new();
    let mut at = path;
    while at != since {
        at = steps[at as usize].from;
        nodes.push(steps[at as usize].node);
    }
    nodes.reverse();
    nodes
}
