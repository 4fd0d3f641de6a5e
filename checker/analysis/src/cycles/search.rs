//! The cycle search: finds the shortest cycle of each class in each component of the graph.
//!
//! A class is left out if one that implies it was found in the same component. Each of the others
//! takes two steps. First `probe` decides whether there is such a cycle, and finds one. Then
//! `walks` looks for a shorter one, which is easier to read. Only the second step gives up in a
//! huge component, so no violation of a model is missed, unless the caller only wants examples
//! ([`search_within`]).

mod budget;
mod pattern;
mod probe;
mod reach;
mod reduction;
mod walks;

use crate::findings::Role;
use std::cell::LazyCell;

use checker_history::{History, OpId};
use serde_json::Value as Json;

use super::class::Class;
use super::component::Component;
use super::graph::{Graph, Rels};
use super::scc::Components;
use crate::findings::{Details, Finding};
use crate::kind::Kind;
use crate::models;
use budget::Budget;
use pattern::{Labelling, Pattern, Step};
use probe::probe;

/// After this many edges for one class in one component, the shortest cycle so far is accepted.
const STEPS_MAX: usize = 20_000_000;

/// A cycle: operations with the relation that leads from each to the next, the last back to the
/// first. Barriers are left out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cycle {
    /// Its class.
    pub kind: Kind,
    /// Each operation, with the relation that leads to the next.
    pub steps: Vec<(u32, Rels)>,
}

impl Cycle {
    /// Converts the cycle to a finding; `explain` describes each edge.
    pub(crate) fn finding(
        &self,
        history: &History,
        explain: impl Fn(Rels, OpId, OpId) -> Json,
    ) -> Finding {
        let mut ops: Vec<OpId> = self.steps.iter().map(|&(node, _)| OpId(node)).collect();
        ops.extend(ops.first().copied());
        let edges = self.steps.iter().zip(ops.windows(2));
        let steps = edges.map(|(&(_, rel), pair)| explain(rel, pair[0], pair[1]));
        Details::new(history)
            .named(Role::Cycle, ops.iter().copied())
            .json("steps", steps.collect::<Json>())
            .finish()
    }

    /// Translates steps within a component, and begins at the earliest operation.
    fn of(component: &Component, kind: Kind, mut steps: Vec<Step>) -> Cycle {
        let earliest = (0..steps.len()).min_by_key(|&at| steps[at].op);
        steps.rotate_left(earliest.unwrap_or(0));
        let translate = |step: Step| (component.original(step.op), step.label);
        let steps = steps.into_iter().map(translate).collect();
        Cycle { kind, steps }
    }
}

/// Finds the shortest cycle of each class in each component.
pub fn search(graph: &Graph, classes: &[Class]) -> Vec<Cycle> {
    search_within(graph, classes, usize::MAX).0
}

/// Like [`search`], with a budget of `steps` edges over all classes and components. Once it is
/// spent, only work of linear time is done, so cycles may be longer or missing. Also returns
/// whether the budget was exhausted.
pub(crate) fn search_within(graph: &Graph, classes: &[Class], steps: usize) -> (Vec<Cycle>, bool) {
    let search = LazyCell::new(|| Search::new(classes, RealTime::AllPairs));
    let mut budget = Budget::of(steps);
    let cycles = Component::all(graph).flat_map(|component| search.within(&component, &mut budget));
    let cycles = cycles.collect();
    (cycles, budget.is_spent())
}

/// The shortest cycle of one class in one component.
pub fn shortest(
    graph: &Graph,
    components: &mut Components,
    component: &[u32],
    class: &Class,
) -> Option<Cycle> {
    let search = Search::new(&[*class], RealTime::AllPairs);
    let parts = components.among(class.rels.and(Rels::RW), component);
    let parts = parts.iter().map(|nodes| Component::of(graph, nodes));
    let cycles = parts.flat_map(|part| search.cycles_of(&part));
    cycles.min_by_key(|cycle| cycle.steps.len())
}

/// The shortest cycle of a class if an edge may count as any of its relations.
pub(crate) fn shortest_by_any_relation(component: &Component, class: &Class) -> Option<Cycle> {
    if !class.is_possible_with(component.rels) {
        return None;
    }
    let steps = by_any_relation(&component.graph, class)?;
    Some(Cycle::of(component, class.kind, steps))
}

fn by_any_relation(graph: &Graph, class: &Class) -> Option<Vec<Step>> {
    let pattern = Pattern {
        class: *class,
        labelling: Labelling::Admitted,
    };
    let budget = &mut Budget::unlimited();
    let candidate = probe(graph, &pattern, budget)?;
    improve(graph, &pattern, candidate, budget)
}

/// Which pairs of operations have a real-time edge when the classes of a component are decided.
/// The example of a class may always use any pair, because that makes it shorter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RealTime {
    /// Every pair of which the first completed before the second was invoked.
    AllPairs,
    /// Only those that have no third operation wholly between them, and no stronger relation. This
    /// is the graph of Kingsbury and Alvaro (2020), so the classes can be compared with Elle's.
    Neighbours,
}

/// A search for several classes, which is prepared once for all components.
#[derive(Debug)]
#[non_exhaustive]
pub struct Search {
    goals: Vec<Goal>,
    real_time: RealTime,
}

#[derive(Debug)]
struct Goal {
    pattern: Pattern,
    /// The classes beside which this one is not worth reporting.
    implied_by: Vec<Kind>,
}

impl Search {
    /// Prepares the search. A class should come after those that imply it.
    pub fn new(classes: &[Class], real_time: RealTime) -> Search {
        let goal = |&class: &Class| {
            let implying = models::implying(&[class.kind.name()].into());
            let kinds = classes.iter().map(|other| other.kind);
            let implied_by = kinds.filter(|kind| implying.contains(kind.name()));
            let labelling = Labelling::Strongest;
            Goal {
                pattern: Pattern { class, labelling },
                implied_by: implied_by.collect(),
            }
        };
        let goals = classes.iter().map(goal).collect();
        Search { goals, real_time }
    }

    /// The shortest cycle of each class in the component, in the order of the classes.
    pub(crate) fn cycles_of(&self, component: &Component) -> Vec<Cycle> {
        self.within(component, &mut Budget::unlimited())
    }

    /// Takes the shortest cycle that belongs to `hidden` by any of its relations, and returns an
    /// example of the class that its strongest relations give it.
    pub(crate) fn hiding(&self, component: &Component, hidden: &Class) -> Option<Cycle> {
        let of_neighbours = reduction::without_barriers(&component.graph);
        let mut steps = by_any_relation(&of_neighbours, hidden)?;
        for at in 0..steps.len() {
            let next = steps[(at + 1) % steps.len()].op;
            let (_, rels) = of_neighbours
                .out(steps[at].op)
                .find(|&(to, _)| to == next)?;
            steps[at].label = rels.strongest();
        }
        let mut patterns = self.goals.iter().map(|goal| &goal.pattern);
        let pattern = patterns.find(|pattern| pattern.matches(&steps))?;
        let steps = improve(&component.graph, pattern, steps, &mut Budget::unlimited())?;
        Some(Cycle::of(component, pattern.class.kind, steps))
    }

    fn within(&self, component: &Component, budget: &mut Budget) -> Vec<Cycle> {
        let graph = &component.graph;
        // This graph is much larger, so it is built only to confirm what the barriers suggest.
        let of_neighbours = LazyCell::new(|| reduction::without_barriers(graph));
        let mut cycles: Vec<Cycle> = Vec::new();
        for Goal {
            pattern,
            implied_by,
        } in &self.goals
        {
            let class = &pattern.class;
            let is_implied = cycles.iter().any(|cycle| implied_by.contains(&cycle.kind));
            if is_implied || !class.is_possible_with(component.rels) {
                continue;
            }
            let mut candidate = probe(graph, pattern, budget);
            if self.real_time == RealTime::Neighbours && class.rels.meets(Rels::REALTIME) {
                candidate = candidate.and_then(|_| any_match(&of_neighbours, pattern, budget));
            }
            let steps = candidate.and_then(|steps| improve(graph, pattern, steps, budget));
            cycles.extend(steps.map(|steps| Cycle::of(component, class.kind, steps)));
        }
        cycles
    }
}

/// A cycle of the pattern, of any length.
fn any_match(graph: &Graph, pattern: &Pattern, budget: &mut Budget) -> Option<Vec<Step>> {
    let candidate = probe(graph, pattern, budget)?;
    if pattern.matches(&candidate) {
        return Some(candidate);
    }
    improve(graph, pattern, candidate, budget)
}

/// The shortest cycle of the pattern, given a probe's candidate, which may be of another class.
fn improve(
    graph: &Graph,
    pattern: &Pattern,
    candidate: Vec<Step>,
    budget: &mut Budget,
) -> Option<Vec<Step>> {
    let known = pattern.matches(&candidate).then_some(candidate);
    budget.lend(STEPS_MAX, |share| {
        walks::shortest(graph, pattern, known, share)
    })
}

#[cfg(test)]
mod tests {
    mod brute_force;
    mod large;

    use super::*;
    use crate::cycles::class::FORWARD;
    use crate::cycles::graph::GraphBuilder;

    fn cycles(edges: &[(u32, u32, Rels)]) -> Vec<(&'static str, Vec<u32>)> {
        let nodes = edges
            .iter()
            .map(|&(a, b, _)| a.max(b))
            .max()
            .map_or(0, |node| node + 1);
        let mut builder = GraphBuilder::new(nodes);
        edges
            .iter()
            .for_each(|&(from, to, rels)| builder.link(from, to, rels));
        let cycles = search(&builder.finish(), FORWARD);
        let shown = cycles.into_iter().map(|cycle| {
            (
                cycle.kind.name(),
                cycle.steps.iter().map(|&(node, _)| node).collect(),
            )
        });
        shown.collect()
    }

    #[test]
    fn the_worst_class_subsumes_those_that_it_implies() {
        let found = cycles(&[(0, 1, Rels::WW), (1, 0, Rels::WW), (1, 0, Rels::WR)]);
        assert_eq!(found, [("G0", vec![0, 1])]);
        let found = cycles(&[(0, 1, Rels::WW), (1, 0, Rels::WR)]);
        assert_eq!(found, [("G1c", vec![0, 1])]);
        let found = cycles(&[(0, 1, Rels::WW), (1, 0, Rels::REALTIME)]);
        assert_eq!(found, [("G0-realtime", vec![0, 1])]);
        let found = cycles(&[(0, 1, Rels::WR), (1, 0, Rels::REALTIME)]);
        assert_eq!(found, [("G1c-realtime", vec![0, 1])]);
    }

    #[test]
    fn a_search_reports_an_exhausted_budget() {
        let mut builder = GraphBuilder::new(6);
        for (from, to) in [(0, 1), (1, 2), (2, 0), (3, 4), (4, 5), (5, 3)] {
            builder.link(from, to, Rels::WW);
        }
        let graph = builder.finish();
        let (found, spent) = search_within(&graph, FORWARD, 1000);
        assert_eq!((found.len(), spent), (2, false));
        let (found, spent) = search_within(&graph, FORWARD, 1);
        // Each part is tried once regardless, which is cheap and often sufficient.
        assert_eq!((found.len(), spent), (2, true));
    }

    #[test]
    fn the_shortest_cycle_is_shown() {
        let ww = Rels::WW;
        let found = cycles(&[(0, 1, ww), (1, 2, ww), (2, 3, ww), (3, 0, ww), (2, 1, ww)]);
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].1.len(), 2);
    }

    #[test]
    fn unrelated_components_are_told_apart() {
        let found = cycles(&[
            (0, 1, Rels::WW),
            (1, 0, Rels::WW),
            (2, 3, Rels::WR),
            (3, 2, Rels::WR),
            (1, 2, Rels::WW),
        ]);
        let names: Vec<_> = found.iter().map(|&(name, _)| name).collect();
        assert_eq!(found.len(), 2);
        assert!(names.contains(&"G0") && names.contains(&"G1c"));
    }
}
