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

/// Finds and names cycles exactly as Elle does.
pub mod elle {
    use checker_analysis::cycles::elle as product;
    use checker_analysis::cycles::graph::Graph;
    use checker_history::Op;

    use super::class::Class;
    use super::search::Cycle;
    use crate::compat::freeze::{each, frozen_struct};

    frozen_struct! {
        #[derive(Debug, Default)]
        Cycles = product::Cycles, {
            named: Vec<Cycle> => each,
            exist: Vec<Cycle> => each,
        }
    }

    /// The released form of [`product::search`].
    #[must_use]
    pub fn search<'h>(
        ops: &[Op],
        graph: &Graph,
        classes: &[Class],
        timed: Option<impl Iterator<Item = (u32, &'h Op)>>,
    ) -> Cycles {
        product::search(ops, graph, &Class::all_to_product(classes), timed).into()
    }

    /// `*-cycle-exists`: a component violates a consistency model.
    pub mod exists {
        use std::collections::BTreeSet;

        use super::{Cycle, each, frozen_struct, product};
        use crate::compat::kind::Kind;

        frozen_struct! {
            Known = product::exists::Known, {
                cycles: Vec<Cycle> => each,
                impossible: BTreeSet<&'static str>,
            }
        }

        /// The model that a `*-cycle-exists` type rules out; `None` for other types.
        #[must_use]
        pub fn model_of(kind: Kind) -> Option<&'static str> {
            product::exists::model_of(kind.into())
        }

        /// Looks for cycles in each model's subgraph.
        #[must_use]
        pub fn look(subgraph: &product::Subgraph) -> Known {
            product::exists::look(subgraph).into()
        }
    }
}
