//! The analyses that find anomalies in a history.

use checker_analysis as product;
#[doc(hidden)]
#[allow(deprecated)]
pub use checker_analysis::{Answer, Claims, KeyAnswers, NamedEnds, Pass, Passes};
pub use checker_analysis::{
    Details, Finding, Found, FullRead, FullReads, KeyResponses, ListOffsetsResponse, ProvenLosses,
    ReportedWatermarks, Watermarks, consume_counts, facts, final_end, read_skew, realtime_lag,
    retention,
};

use super::findings::Asked;
pub use super::findings::{About, Findings, Judge};
use super::freeze::frozen_struct;
pub use super::kind::Kind;
use super::options::Options;

/// The released anomalies.
pub mod anomalies {
    pub use checker_analysis::anomalies::{final_end, sentence};

    pub use crate::compat::kind::ALL;
}

/// The search for cycles.
pub mod cycles {
    pub use crate::compat::cycles::*;
}

/// The definition of an anomaly.
pub mod definition {
    pub use checker_analysis::definition::{Counted, Hint, InLists};

    pub use crate::compat::definition::{Anomaly, InLogs, Picture, Tag};
}

/// The vocabulary for an anomaly's guarantee.
pub mod promise {
    pub use crate::compat::definition::{Allowed, Guarantee};
}

frozen_struct! {
    #[derive(Debug)]
    Evidence = product::Evidence, {
        watermarks: Watermarks,
        passes: FullReads,
        claims: ProvenLosses,
        worst_lag: Option<realtime_lag::RealtimeLag>,
        read_skew: read_skew::SearchExtent,
    }
}

/// Runs every analysis of the dialect.
#[must_use]
pub fn run<'j>(
    facts: &facts::Facts,
    judge: &'j dyn Judge,
    options: &Options,
) -> (Findings<'j>, Evidence) {
    let asked = Asked(judge);
    let (all, evidence) = product::run(facts, &asked, &options.into());
    (Findings::of(&all, judge, options.limit), evidence.into())
}

/// Verifies findings against the raw history.
pub mod recheck {
    use checker_base::CheckError;
    use checker_history::History;

    use super::{Findings, product};

    /// Rechecks every listed finding of a Kafka history.
    pub fn kafka(history: &History, findings: &Findings) -> Result<(), CheckError> {
        product::recheck::kafka(history, &findings.to_product())
    }

    /// Rechecks every listed finding of a list-append history.
    pub fn lists(history: &History, findings: &Findings) -> Result<(), CheckError> {
        product::recheck::lists(history, &findings.to_product())
    }
}

/// The list-append model.
pub mod list_append {
    use checker_analysis::list_append as lists;
    pub use checker_analysis::{list_facts as index, models};
    use checker_base::CheckError;
    use checker_history::History;

    use super::{About, Findings, Judge, Kind, Options, product};
    use crate::compat::cycles::class::Class;

    /// All classes of cycles. None is implied by a later one.
    pub const ALL_CLASSES: &[Class] = &Class::first::<15>(lists::ALL_CLASSES);

    /// The graph of dependencies between transactions.
    pub mod graph {
        pub use checker_analysis::list_append::graph::{Clock, build_if_cyclic};
        use checker_analysis::{Finding, cycles};

        use crate::compat::cycles::search::Cycle;

        /// Converts a cycle to a finding.
        #[must_use]
        pub fn detail(lists: &super::index::Lists, cycle: &Cycle) -> Finding {
            let (kind, steps) = (cycle.kind.into(), cycle.steps.clone());
            super::lists::graph::detail(lists, &cycles::search::Cycle { kind, steps })
        }
    }

    /// The released form of [`lists::Demand`].
    #[derive(Debug)]
    pub struct Demand {
        pub models: Vec<&'static str>,
        product: lists::Demand,
    }

    impl Demand {
        /// Takes the models and anomalies from the options.
        pub fn new(options: &Options) -> Result<Demand, CheckError> {
            let product = lists::Demand::new(&options.into())?;
            let models = product.models.clone();
            Ok(Demand { models, product })
        }

        /// Describes the requirement: the models, or the anomalies if no model was specified.
        #[must_use]
        pub fn named(&self, between: &str) -> String {
            let mut product = self.product.clone();
            product.models.clone_from(&self.models);
            product.named(between)
        }

        /// The strongest tested models that no finding contradicts.
        #[must_use]
        pub fn standing(&self, found: &Findings) -> Vec<String> {
            self.product.standing(&found.to_product())
        }
    }

    impl Judge for Demand {
        fn allows(&self, kind: Kind, about: Option<About>) -> bool {
            self.allows_any(kind.into(), about.map(Into::into))
        }

        fn allows_any(&self, kind: product::Kind, about: Option<product::About>) -> bool {
            product::Judge::allows(&self.product, kind, about)
        }
    }

    /// Runs every analysis.
    #[must_use]
    pub fn run<'d>(history: &History, demand: &'d Demand, options: &Options) -> Findings<'d> {
        find(&index::Lists::derive(history), demand, options)
    }

    /// Runs every analysis on facts that are already derived.
    #[must_use]
    pub fn find<'d>(lists: &index::Lists, demand: &'d Demand, options: &Options) -> Findings<'d> {
        let all = lists::find(lists, &demand.product, &options.into());
        Findings::of(&all, demand, options.limit)
    }
}
