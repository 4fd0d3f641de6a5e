//! Finds what the cycles of a component violate: their classes, and the weakest models that forbid
//! them, which are the `*-cycle-exists` findings.
//!
//! The classes that were found nearly always show these models. But a class goes by the strongest
//! relation of each edge, and an rw edge, for example, may hide that its operations also follow
//! each other in time. Models that include an order of time therefore get a search of their own, in
//! which every relation counts. The cycle that it finds is also reported under its class.

use std::sync::LazyLock;

use super::classes;
use crate::cycles::class::Class;
use crate::cycles::component::Component;
use crate::cycles::graph::Rels;
use crate::cycles::search::{Cycle, RealTime, Search, shortest_by_any_relation};
use crate::kind::Kind;
use crate::models;

static SEARCH: LazyLock<Search> = LazyLock::new(|| Search::new(classes::ALL, RealTime::Neighbours));
static CRITERIA: LazyLock<Vec<Criterion>> = LazyLock::new(criteria);

/// The cycles that are reported for one component.
#[derive(Debug)]
#[non_exhaustive]
pub struct Violations {
    /// The shortest cycle of each class that no other class of the component implies, and of each
    /// class that hides the violation of a model.
    pub by_class: Vec<Cycle>,
    /// A cycle for each weakest model that the component violates.
    pub by_model: Vec<Cycle>,
}

/// Searches one component.
pub fn of(component: &Component) -> Violations {
    let mut by_class = SEARCH.cycles_of(component);
    let mut by_model: Vec<Cycle> = Vec::new();
    for criterion in CRITERIA.iter() {
        let says_more = |cycle: &Cycle| criterion.covered_by.contains(&cycle.kind);
        if by_model.iter().any(says_more) {
            continue;
        }
        let kind = criterion.kind;
        if let Some(cycle) = by_class.iter().find(|cycle| criterion.forbids(cycle)) {
            by_model.push(Cycle {
                kind,
                ..cycle.clone()
            });
        } else if let Some((class, cycle)) = criterion.hidden_cycle(component) {
            by_model.push(Cycle { kind, ..cycle });
            let is_new = |cycle: &Cycle| by_class.iter().all(|known| known.kind != cycle.kind);
            let hiding = SEARCH.hiding(component, class).filter(is_new);
            by_class.extend(hiding);
        }
    }
    Violations { by_class, by_model }
}

/// A model that has a `*-cycle-exists` type.
#[derive(Debug)]
struct Criterion {
    kind: Kind,
    /// The types of the weaker models.
    covered_by: Vec<Kind>,
    /// The classes that this model forbids, and no weaker one with such a type does.
    classes: Vec<Class>,
}

/// The models that cycles can violate, each after the weaker ones.
fn criteria() -> Vec<Criterion> {
    let mut criteria: Vec<Criterion> = Vec::new();
    for (kind, model) in models::with_cycle_type() {
        let prohibited = models::prohibited(&[model]);
        let is_prohibited = |kind: Kind| prohibited.contains(kind.name());
        let weaker = criteria.iter().filter(|other| is_prohibited(other.kind));
        let mut classes = classes::ALL.to_vec();
        classes.retain(|class| is_prohibited(class.kind));
        for inherited in weaker.clone().flat_map(|other| &other.classes) {
            classes.retain(|class| class.kind != inherited.kind);
        }
        let covered_by = weaker.map(|other| other.kind).collect();
        criteria.push(Criterion {
            kind,
            covered_by,
            classes,
        });
    }
    criteria
}

impl Criterion {
    fn forbids(&self, cycle: &Cycle) -> bool {
        self.classes.iter().any(|class| class.kind == cycle.kind)
    }

    /// A forbidden cycle whose order of time may be hidden by stronger relations, with its class.
    fn hidden_cycle(&self, component: &Component) -> Option<(&Class, Cycle)> {
        let time = Rels::PROCESS.and(Rels::REALTIME);
        let mut timed = self.classes.iter().filter(|class| class.rels.meets(time));
        timed.find_map(|class| Some((class, shortest_by_any_relation(component, class)?)))
    }
}

#[cfg(test)]
mod tests {
    use crate::list_append::testing::found_as;

    #[test]
    fn a_cycle_that_hides_process_order_is_reported_with_the_model_and_with_its_class() {
        // The first transaction reads from the third, and only process order leads to the second.
        let text = r#"
            ok [["r","x",[1]]]
            ok [["r","y",[]]]
            ok [["append","x",1],["append","y",1],["append","z",1]]
            info [["r","x",[1]],["r","z",[]]]
        "#;
        let found = found_as(text, "strong-session-serializable");
        assert_eq!(found["strong-session-PL-2-cycle-exists"], 1);
        assert_eq!(found["G-single-item"], 1);
        assert_eq!(found["G-single-item-process"], 1);
    }
}
