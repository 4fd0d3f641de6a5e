//! Compares the search with a list of all cycles, on small random graphs.

use checker_history::script::script;
use checker_history::{Op, Outcome};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};

use crate::cycles::class::{Class, Turns};
use crate::cycles::component::Component;
use crate::cycles::graph::{Graph, GraphBuilder, Rels};
use crate::cycles::scc::Components;
use crate::cycles::search::{Cycle, RealTime, Search, search, shortest};
use crate::kind::Kind;
use crate::list_append::{ALL_CLASSES, violations};
use crate::models;

const OPS: u32 = 7;

/// The steps of a cycle, from its earliest operation.
type Ring = Vec<(u32, Rels)>;

#[derive(Debug)]
struct Case {
    edges: Vec<(u32, u32, Rels)>,
    ops: Vec<Op>,
}

impl Case {
    fn graph(&self) -> Graph {
        let mut builder = GraphBuilder::new(OPS);
        for &(from, to, rels) in &self.edges {
            builder.link(from, to, rels);
        }
        builder.link_realtime((0..).zip(&self.ops));
        builder.finish()
    }

    fn dependencies(&self, a: u32, b: u32) -> Rels {
        let between = self
            .edges
            .iter()
            .filter(|&&(from, to, _)| (from, to) == (a, b));
        between.fold(Rels::NONE, |all, &(_, _, rels)| all.and(rels))
    }

    fn precedes(&self, a: u32, b: u32) -> bool {
        let (first, second) = (&self.ops[a as usize], &self.ops[b as usize]);
        first.outcome == Outcome::Ok && first.precedes(second)
    }

    fn real_time(&self, a: u32, b: u32) -> Rels {
        if self.precedes(a, b) {
            Rels::REALTIME
        } else {
            Rels::NONE
        }
    }

    fn rings_of_all_pairs(&self) -> Vec<Ring> {
        rings(|a, b| {
            self.dependencies(a, b)
                .strongest()
                .and(self.real_time(a, b))
        })
    }

    fn rings_of_neighbours(&self) -> Vec<Ring> {
        rings(|a, b| {
            let mut rels = self.dependencies(a, b);
            if !(0..OPS).any(|third| self.precedes(a, third) && self.precedes(third, b)) {
                rels = rels.and(self.real_time(a, b));
            }
            rels.strongest()
        })
    }

    /// The nodes of each component, in the order in which the search reports them.
    fn components(&self) -> Vec<Vec<u32>> {
        Components::of(&self.graph()).whole(Rels::ALL)
    }
}

/// Every cycle, once for each way to label its edges.
fn rings(labels: impl Fn(u32, u32) -> Rels) -> Vec<Ring> {
    let row = |a| Vec::from_iter((0..OPS).map(|b| Vec::from_iter(labels(a, b).each())));
    let table = Vec::from_iter((0..OPS).map(row));
    let mut found = Vec::new();
    for first in 0..OPS {
        let mut paths = vec![(Ring::new(), first)];
        while let Some((path, end)) = paths.pop() {
            for next in (first..OPS).filter(|&next| next != end) {
                for &label in &table[end as usize][next as usize] {
                    let longer = [&path[..], &[(end, label)]].concat();
                    if next == first {
                        found.push(longer);
                    } else if path.iter().all(|&(op, _)| op != next) {
                        paths.push((longer, next));
                    }
                }
            }
        }
    }
    found
}

fn belongs(ring: &Ring, class: &Class) -> bool {
    let labels = || ring.iter().map(|&(_, label)| label);
    let rw_edges = labels().filter(|&label| label == Rels::RW).count();
    let mut neighbours = labels().zip(labels().cycle().skip(1));
    let has_its_turns = match class.turns {
        Turns::None => rw_edges == 0,
        Turns::Single => rw_edges == 1,
        Turns::Nonadjacent => rw_edges > 1 && neighbours.all(|pair| pair != (Rels::RW, Rels::RW)),
        Turns::Multiple => rw_edges > 1,
    };
    let occurs = |required: &Rels| labels().any(|label| label.meets(*required));
    has_its_turns
        && labels().all(|label| label.meets(class.rels.and(Rels::RW)))
        && class.required.iter().all(occurs)
}

fn members<'r>(rings: &'r [Ring], component: &[u32], class: &Class) -> Vec<&'r Ring> {
    let is_inside = |ring: &&Ring| ring.iter().all(|(op, _)| component.contains(op));
    let inside = rings.iter().filter(is_inside);
    inside.filter(|ring| belongs(ring, class)).collect()
}

/// The classes that occur in a component, without those that another of them implies.
fn worst_classes(rings: &[Ring], component: &[u32]) -> Vec<Class> {
    let mut implied = Vec::new();
    let mut worst = Vec::new();
    for class in ALL_CLASSES {
        let name = class.kind.name();
        if !implied.contains(&name) && !members(rings, component, class).is_empty() {
            implied.extend(models::implied(name));
            worst.push(*class);
        }
    }
    worst
}

fn assert_shortest(cycle: Option<&Cycle>, members: &[&Ring], kind: Kind) {
    let expected = members.iter().map(|ring| ring.len()).min();
    assert_eq!(cycle.map(|cycle| cycle.steps.len()), expected, "{kind:?}");
    if let Some(cycle) = cycle {
        assert_eq!(cycle.kind, kind);
        assert!(members.contains(&&cycle.steps), "{cycle:?}");
    }
}

/// Operations from their start, their duration, and whether they end ok. The starts are taken
/// modulo `spread`, so that anything from none to most of the pairs is ordered.
fn operations(spans: &[(u32, u32, bool)], spread: u32) -> Vec<Op> {
    let mut events = Vec::new();
    for (process, &(start, duration, is_ok)) in spans.iter().enumerate() {
        let outcome = if is_ok { "ok" } else { "info" };
        let start = start % spread;
        events.push((start, format!("{process}> poll\n")));
        events.push((start + duration, format!("{process}< {outcome} poll\n")));
    }
    events.sort();
    let text: String = events.into_iter().map(|(_, line)| line).collect();
    script(&text).ops().to_vec()
}

/// Checks the same graphs in every run. `PROPTEST_CASES` sets their number.
fn for_random_graphs(check: impl Fn(&Case)) {
    let rels = prop::sample::select(&[Rels::WW, Rels::WR, Rels::RW, Rels::RW, Rels::PROCESS][..]);
    let edges = vec((0..OPS, 0..OPS, rels), 4..26);
    let spans = vec(
        (0..60u32, 1..8u32, prop::bool::weighted(0.85)),
        OPS as usize,
    );
    let cases = (edges, spans, 1..14u32).prop_map(|(edges, spans, spread)| Case {
        edges,
        ops: operations(&spans, spread),
    });
    let config = ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    let seeded = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let result = TestRunner::new_with_rng(config, seeded).run(&cases, |case| {
        check(&case);
        Ok(())
    });
    result.expect("the search agrees with brute force");
}

#[test]
fn each_class_is_found_exactly_where_it_occurs_and_by_a_shortest_cycle() {
    let seen = std::cell::RefCell::new(std::collections::BTreeSet::new());
    for_random_graphs(|case| {
        let (graph, rings) = (case.graph(), case.rings_of_all_pairs());
        for component in case.components() {
            for class in ALL_CLASSES {
                let cycle = shortest(&graph, &mut Components::of(&graph), &component, class);
                assert_shortest(
                    cycle.as_ref(),
                    &members(&rings, &component, class),
                    class.kind,
                );
                seen.borrow_mut().extend(cycle.map(|cycle| cycle.kind));
            }
        }
    });
    assert_eq!(seen.borrow().len(), ALL_CLASSES.len(), "every class occurs");
}

#[test]
fn a_search_reports_the_classes_that_no_other_implies() {
    for_random_graphs(|case| {
        let rings = case.rings_of_all_pairs();
        let found = search(&case.graph(), ALL_CLASSES);
        let mut found = found.iter();
        for component in case.components() {
            for class in worst_classes(&rings, &component) {
                assert_shortest(
                    found.next(),
                    &members(&rings, &component, &class),
                    class.kind,
                );
            }
        }
        assert_eq!(found.next(), None);
    });
}

#[test]
fn neighbours_decide_the_classes_of_lists_and_all_pairs_give_the_examples() {
    for_random_graphs(|case| {
        let (deciding, examples) = (case.rings_of_neighbours(), case.rings_of_all_pairs());
        for (component, nodes) in Component::all(&case.graph()).zip(case.components()) {
            let found = Search::new(ALL_CLASSES, RealTime::Neighbours).cycles_of(&component);
            let mut found = found.iter();
            for class in worst_classes(&deciding, &nodes) {
                assert_shortest(
                    found.next(),
                    &members(&examples, &nodes, &class),
                    class.kind,
                );
            }
            assert_eq!(found.next(), None);
        }
    });
}

#[test]
fn a_model_is_violated_exactly_if_any_labelling_gives_a_cycle_that_it_forbids() {
    let violated = |kinds: Vec<Kind>| {
        let (weakest, stronger) = models::ruled_out(kinds.into_iter().map(Kind::name));
        let decided = models::with_cycle_type().map(|(_, model)| model);
        Vec::from_iter(decided.filter(|model| weakest.contains(model) || stronger.contains(model)))
    };
    for_random_graphs(|case| {
        let rings = rings(|a, b| case.dependencies(a, b).and(case.real_time(a, b)));
        for (component, nodes) in Component::all(&case.graph()).zip(case.components()) {
            let found = violations::of(&component).by_model;
            assert!(found.iter().all(|cycle| rings.contains(&cycle.steps)));
            let found = found.iter().map(|cycle| cycle.kind);
            let expected = worst_classes(&rings, &nodes)
                .into_iter()
                .map(|class| class.kind);
            assert_eq!(violated(found.collect()), violated(expected.collect()));
        }
    });
}
