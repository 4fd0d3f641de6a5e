//! The search for cycles, whose classes and results name their anomaly type.

pub use checker_analysis::cycles::{graph, points, read_skew, scc};

/// Cycle classes as data.
pub mod class {
    use checker_analysis::cycles::class as product;
    pub use checker_analysis::cycles::class::Turns;
    use checker_analysis::cycles::graph::Rels;

    use crate::compat::kind::Kind;

    /// The released form of [`product::Class`].
    #[derive(Clone, Copy, Debug)]
    pub struct Class {
        pub kind: Kind,
        pub rels: Rels,
        pub required: &'static [Rels],
        pub turns: Turns,
    }

    impl Class {
        /// The first `N` of these classes.
        pub(in crate::compat) const fn first<const N: usize>(all: &[product::Class]) -> [Class; N] {
            let (mut classes, mut at) = ([EARLY; N], 0);
            while at < N {
                classes[at] = Class::of(&all[at]);
                at += 1;
            }
            classes
        }

        const fn of(class: &product::Class) -> Class {
            Class {
                kind: Kind::or_stand_in(class.kind),
                rels: class.rels,
                required: class.required,
                turns: class.turns,
            }
        }

        pub(super) fn to_product(self) -> product::Class {
            product::Class {
                kind: self.kind.into(),
                rels: self.rels,
                required: self.required,
                turns: self.turns,
            }
        }

        pub(super) fn all_to_product(classes: &[Class]) -> Vec<product::Class> {
            classes.iter().map(|class| class.to_product()).collect()
        }
    }

    /// Classes without rw edges: those that a Kafka history can show.
    pub const FORWARD: &[Class] = &Class::first::<4>(product::FORWARD);
    /// The least severe class without rw edges.
    pub const EARLY: Class = Class::of(&product::EARLY);
}

/// Finds the shortest cycle of each class in each component of the graph.
pub mod search {
    use checker_analysis::cycles::graph::{Graph, Rels};
    use checker_analysis::cycles::scc::Components;
    use checker_analysis::cycles::search as product;

    use super::class::Class;
    use crate::compat::freeze::{each, frozen_struct};
    use crate::compat::kind::Kind;

    frozen_struct! {
        #[derive(Clone, Debug, PartialEq, Eq)]
        Cycle = product::Cycle, {
            kind: Kind => Kind::or_stand_in,
            steps: Vec<(u32, Rels)>,
        }
    }

    /// Finds the shortest cycle of each class in each component.
    #[must_use]
    pub fn search(graph: &Graph, classes: &[Class]) -> Vec<Cycle> {
        each(product::search(graph, &Class::all_to_product(classes)))
    }

    /// Like [`search`], with a budget of `steps` edges. Also returns whether it was exhausted.
    #[must_use]
    pub fn search_within(graph: &Graph, classes: &[Class], steps: usize) -> (Vec<Cycle>, bool) {
        let found = product::search_within(graph, &Class::all_to_product(classes), steps);
        (each(found.0), found.1)
    }

    /// The shortest cycle of one class in one component.
    #[must_use]
    pub fn shortest(
        graph: &Graph,
        components: &mut Components,
        component: &[u32],
        class: &Class,
    ) -> Option<Cycle> {
        product::shortest(graph, components, component, &class.to_product()).map(Cycle::from)
    }
}

/// The cycles that `--profile jepsen` and `--model list-append` report.
pub mod elle {
    use checker_analysis::cycles::component::Component;
    use checker_analysis::cycles::graph::Graph;
    use checker_analysis::cycles::search::{RealTime, Search};
    use checker_analysis::list_append::violations;
    use checker_history::Op;

    use super::class::Class;
    use super::search::Cycle;

    /// The cycles of a graph.
    #[derive(Debug, Default)]
    pub struct Cycles {
        /// The shortest cycle of each class in each component.
        pub named: Vec<Cycle>,
        /// A cycle for each weakest model that a component violates.
        pub exist: Vec<Cycle>,
    }

    /// Searches each component. The graph holds all that is needed, including real-time order.
    #[must_use]
    pub fn search<'h>(
        _ops: &[Op],
        graph: &Graph,
        classes: &[Class],
        _timed: Option<impl Iterator<Item = (u32, &'h Op)>>,
    ) -> Cycles {
        let search = Search::new(&Class::all_to_product(classes), RealTime::Neighbours);
        let mut cycles = Cycles::default();
        for component in Component::all(graph) {
            let named = search.cycles_of(&component);
            cycles.named.extend(named.into_iter().map(Cycle::from));
            let exist = violations::of(&component).by_model;
            cycles.exist.extend(exist.into_iter().map(Cycle::from));
        }
        cycles
    }

    /// `*-cycle-exists`: a component violates a consistency model.
    pub mod exists {
        use std::collections::BTreeSet;

        use checker_analysis::list_append::ALL_CLASSES;
        use checker_analysis::models;

        use super::{Component, Cycle, violations};
        use crate::compat::freeze::each;
        use crate::compat::kind::Kind;

        /// What is known about the cycles of a component.
        pub struct Known {
            /// A cycle for each weakest model that it violates.
            pub cycles: Vec<Cycle>,
            /// The types of cycles that cannot occur in it, as it satisfies a model against them.
            pub impossible: BTreeSet<&'static str>,
        }

        /// The model that a `*-cycle-exists` type rules out; `None` for other types.
        #[must_use]
        pub fn model_of(kind: Kind) -> Option<&'static str> {
            models::of_cycle_type(kind.into())
        }

        /// Finds the models that the cycles of a component violate.
        #[must_use]
        pub fn look(component: &Component) -> Known {
            let cycles = violations::of(component).by_model;
            let (weakest, stronger) =
                models::ruled_out(cycles.iter().map(|cycle| cycle.kind.name()));
            let violated = &weakest | &stronger;
            let decided = models::with_cycle_type().map(|(_, model)| model);
            let satisfied: Vec<_> = decided.filter(|model| !violated.contains(model)).collect();
            let classes = ALL_CLASSES.iter().map(|class| class.kind);
            let kinds = classes.chain(models::with_cycle_type().map(|(kind, _)| kind));
            let of_cycles: BTreeSet<_> = kinds.map(|kind| kind.name()).collect();
            Known {
                cycles: each(cycles),
                impossible: &of_cycles & &models::prohibited(&satisfied),
            }
        }
    }
}
