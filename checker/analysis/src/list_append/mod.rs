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
pub(crate) mod visibility;

use std::collections::BTreeSet;

use checker_base::{CheckError, Options, parallel};
use checker_history::History;

use crate::cycles::component::Component;
use crate::definition::{ListContext, ListSearch};
use crate::excuses::{Claim, Judge, Lack, Ruling};
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::list_facts::Lists;
use crate::models;
use graph::Clock;

/// The required consistency models, and the anomalies that they prohibit.
#[derive(Clone, Debug)]
pub struct Demand {
    prohibited: BTreeSet<&'static str>,
    /// Those, and the anomalies whose absence would prove a model that no check decides.
    sought: BTreeSet<&'static str>,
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
        let proofs: Vec<_> = held
            .iter()
            .filter_map(|model| models::proof_of(model))
            .collect();
        Ok(Demand {
            sought: &prohibited | &models::prohibited(&proofs),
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
        let (weakest, stronger) = models::ruled_out(names());
        let ruled_out = &weakest | &stronger;
        let has_order = |anomaly: &str| !untested.iter().any(|order| anomaly.ends_with(order));
        let missed_writes = self.missed_writes();
        let tested = |anomaly: &str| match visibility::kinds()
            .find(|(kind, _)| kind.name() == anomaly)
        {
            None => has_order(anomaly),
            Some((kind, _)) if missed_writes.contains(&kind) => found.not_judged().next().is_none(),
            // A more severe class may hide the cycle that it would form.
            Some((_, Kind::GSingleItem)) => !ruled_out.contains("consistent-view"),
            Some((_, cycle)) => {
                has_order(cycle.name()) && !ruled_out.contains("strong-session-snapshot-isolation")
            }
        };
        models::standing_of(&ruled_out, tested)
    }

    /// Why the findings neither contradict nor prove what is required, as a clause.
    pub fn undecided(&self, found: &Findings) -> Option<String> {
        if let Some((lack, kind, _)) = found.not_judged().next() {
            let (name, why) = (kind.name(), lack.says());
            return Some(format!("`{name}` could not be ruled out, because {why}"));
        }
        let all = found.forbidden().chain(found.allowed());
        let (weakest, stronger) = models::ruled_out(all.map(|(kind, _)| kind.name()));
        self.models.iter().find_map(|model| {
            let proof = models::proof_of(model)?;
            (weakest.contains(proof) || stronger.contains(proof)).then(|| {
                format!(
                    "nothing found contradicts {model}, but no check covers all that it forbids, \
                     and the stronger {proof} does not hold"
                )
            })
        })
    }

    /// The types of missed writes to search for. Where their cycle is forbidden, that is enough.
    fn missed_writes(&self) -> Vec<Kind> {
        let needed = visibility::kinds()
            .filter(|(kind, cycle)| self.sought.contains(kind.name()) && self.allows(*cycle));
        needed.map(|(kind, _)| kind).collect()
    }

    pub fn allows(&self, kind: Kind) -> bool {
        !self.prohibited.contains(kind.name())
    }

    fn clock(&self) -> Clock {
        let any = |suffix: &str| {
            classes::ALL.iter().any(|class| {
                let name = class.kind.name();
                name.ends_with(suffix) && self.sought.contains(name)
            })
        };
        let needs_sessions = visibility::kinds().any(|(kind, cycle)| {
            cycle == Kind::GSingleItemProcess && self.sought.contains(kind.name())
        });
        match () {
            () if any("-realtime") => Clock::Realtime,
            () if any("-process") || needs_sessions => Clock::Process,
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
    // A read in another order forms no cycle with the write that it misses.
    if findings.total(Kind::IncompatibleOrder) > 0 {
        for kind in demand.missed_writes() {
            let ruling = Ruling::NotJudged(Lack::VersionOrder);
            findings.count_ruling(kind, 1, Claim::of_run(), ruling);
        }
    }
    findings
}

fn cycles(lists: &Lists, demand: &Demand, findings: &mut Findings) {
    let Some(graph) = graph::build_if_cyclic(lists, demand.clock()) else {
        return;
    };
    if graph.edges() == 0 {
        findings.add_whole(Kind::EmptyTransactionGraph, 1, || {
            Details::new(lists.history)
        });
    }
    let missed_writes = demand.missed_writes();
    for component in Component::all(&graph) {
        if !missed_writes.is_empty() {
            visibility::find(lists, &component, &missed_writes, findings);
        }
        let found = violations::of(&component);
        for cycle in found.by_class.iter().chain(&found.by_model) {
            findings.add_whole(cycle.kind, 1, || graph::detail(lists, cycle));
        }
    }
}
