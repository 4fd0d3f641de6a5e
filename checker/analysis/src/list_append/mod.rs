//! The list-append model (`--model list-append`): transactions of appends and reads over named
//! lists (Kingsbury and Alvaro, "Elle", 2020).
//!
//! Every element is appended once and a read returns the whole list, so a key's longest read gives
//! the order of its appends, and thus the dependencies between transactions. Anomalies have Elle's
//! names. The required consistency models determine which are forbidden ([`models`]).

mod classes;
pub use classes::ALL as ALL_CLASSES;
pub(crate) mod detail;
pub mod graph;
#[cfg(test)]
pub(crate) mod testing;
pub mod violations;

use std::collections::BTreeSet;

use checker_base::{CheckError, Options, parallel};
use checker_history::History;

use crate::cycles::component::Component;
use crate::definition::{ListContext, ListSearch};
use crate::excuses::{Claim, Judge, Ruling};
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::list_facts::Lists;
use crate::models;
use graph::Clock;

/// The required consistency models, and the anomalies that they prohibit.
#[derive(Clone, Debug)]
pub struct Demand {
    prohibited: BTreeSet<&'static str>,
    /// The models, by canonical name. Empty if only anomalies were specified.
    pub models: Vec<&'static str>,
    /// The anomalies that were specified.
    anomalies: Vec<&'static str>,
}

impl Demand {
    /// Takes the models and anomalies from the options, or strict serializability if they specify
    /// neither.
    ///
    /// # Errors
    /// [`CheckError::Usage`] for a model or an anomaly that does not exist.
    pub fn new(options: &Options) -> Result<Demand, CheckError> {
        let named = options.consistency_models.iter().map(|name| {
            models::model(name).ok_or_else(|| {
                let message =
                    checker_base::suggest::unknown("consistency model", name, &models::names());
                CheckError::Usage(message)
            })
        });
        let mut held = named.collect::<Result<Vec<_>, _>>()?;
        let anomalies = options.anomalies.iter().map(|name| models::anomaly(name));
        let anomalies = anomalies.collect::<Result<Vec<_>, _>>()?;
        if held.is_empty() && anomalies.is_empty() {
            held.push("strong-serializable");
        }
        let mut prohibited = models::prohibited(&held);
        prohibited.extend(models::implying(&anomalies.iter().copied().collect()));
        Ok(Demand {
            prohibited,
            models: held,
            anomalies,
        })
    }

    /// Describes the requirement: the models, or the anomalies if no model was specified.
    pub fn named(&self, between: &str) -> String {
        if self.models.is_empty() {
            format!("no {}", self.anomalies.join(&format!("{between}no ")))
        } else {
            self.models.join(between)
        }
    }

    /// The strongest tested models that no finding contradicts. Anomalies that need an order which
    /// was not required were not searched for.
    pub fn standing(&self, found: &Findings) -> Vec<String> {
        let all = || found.forbidden().chain(found.allowed());
        let names = || all().map(|(kind, _)| kind.name());
        let untested: &[&str] = match self.clock() {
            Clock::None => &["-process", "-realtime"],
            Clock::Process => &["-realtime"],
            // It is unknown which of these would also show with process order alone.
            Clock::Realtime if names().any(|name| name.ends_with("-realtime")) => &["-process"],
            Clock::Realtime => &[],
        };
        let tested = |anomaly: &str| !untested.iter().any(|order| anomaly.ends_with(order));
        let (weakest, stronger) = models::ruled_out(names());
        models::standing_of(&(&weakest | &stronger), tested)
    }

    pub fn allows(&self, kind: Kind) -> bool {
        !self.prohibited.contains(kind.name())
    }

    fn clock(&self) -> Clock {
        let any = |suffix: &str| {
            classes::ALL.iter().any(|class| {
                let name = class.kind.name();
                name.ends_with(suffix) && self.prohibited.contains(name)
            })
        };
        match () {
            () if any("-realtime") => Clock::Realtime,
            () if any("-process") => Clock::Process,
            () => Clock::None,
        }
    }
}

impl Judge for Demand {
    fn outright(&self, kind: Kind, _: &Claim) -> Option<Ruling> {
        self.allows(kind).then_some(Ruling::Allowed)
    }
}

/// Runs every analysis.
pub fn run<'d>(history: &History, demand: &'d Demand, options: &Options) -> Findings<'d> {
    find(&Lists::derive(history), demand, options)
}

/// Runs every analysis on facts that are already derived.
pub fn find<'d>(lists: &Lists, demand: &'d Demand, options: &Options) -> Findings<'d> {
    let none = || Findings::new(demand, options.limit);
    let (cycles, mut findings) = parallel::both_if(
        lists.history.is_worth_threads(),
        || {
            let mut findings = none();
            cycles(lists, demand, &mut findings);
            findings
        },
        || {
            let mut findings = none();
            let context = ListContext {
                lists,
                first_failed: &lists.first_failed(),
                contradicted: &lists.contradicted(),
                revisiting: &lists.revisiting(),
            };
            for anomaly in Kind::ALL.iter().filter_map(|kind| kind.definition().lists) {
                match anomaly.search {
                    ListSearch::Alone(find) => find(&context, &mut findings),
                    ListSearch::Cycles => {}
                }
            }
            findings
        },
    );
    findings.absorb(cycles);
    findings
}

fn cycles(lists: &Lists, demand: &Demand, findings: &mut Findings) {
    let Some(graph) = graph::build_if_cyclic(lists, demand.clock()) else {
        return;
    };
    if graph.edges() == 0 {
        findings.add_whole(Kind::EmptyTransactionGraph, 1, || {
            Details::new(lists.history).finish()
        });
    }
    for component in Component::all(&graph) {
        let found = violations::of(&component);
        for cycle in found.by_class.iter().chain(&found.by_model) {
            findings.add_whole(cycle.kind, 1, || graph::detail(lists, cycle));
        }
    }
}
