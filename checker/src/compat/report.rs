//! The report: a run's folder as one self-contained page, and its pictures as PNG.

use std::path::Path;

#[doc(inline)]
pub use checker_draw as scene;
use checker_history::History;
use checker_report as product;
pub use checker_report::{
    RenderError, RenderedFiles, broker_log, csp, metrics, render, render_within, shell,
};

use super::freeze::frozen_struct;
use super::verdict::Verdict;

/// Writes the picture of a verdict's first incident as PNG.
pub fn draw_incident(verdict: &Verdict, history: &History, path: &Path) -> Result<(), RenderError> {
    product::draw_incident(&verdict.into(), history, path)
}

/// Text formatting: escaping, durations, counts.
pub mod text {
    pub use checker_base::text::{
        axis_number, capitalised, clip, clip_middle, count, duration, escape, in_words,
        message_value, millis, moment, plural, visible, without_runner_commands,
    };
    pub use checker_report::escaper::Page;
}

/// The charts.
pub mod chart {
    pub use checker_report::chart::*;
    pub use checker_report::overview;

    /// One message's evidence over time.
    pub mod story {
        use crate::compat::verdict::Story;

        /// Draws the strip.
        #[must_use]
        pub fn strip(time: super::Timeline<'_>, story: &Story) -> checker_draw::Scene {
            checker_report::chart::story::strip(time, &story.into())
        }
    }
}

/// Digests, formatted for CI servers.
pub mod ci {
    pub use checker_report::ci::{MARK, markdown};

    /// `junit.xml`
    pub mod junit {
        use checker_report::ci::junit as product;
        pub use checker_report::ci::junit::FILE;

        use crate::compat::report::digest::Digest;

        /// One suite for each name and its runs.
        #[must_use]
        pub fn document(suites: &[(&str, Vec<&Digest>)]) -> String {
            let convert = |runs: &[&Digest]| Vec::from_iter(runs.iter().map(|&run| run.into()));
            let all = Vec::from_iter(suites.iter().map(|(name, runs)| (*name, convert(runs))));
            let suites = all
                .iter()
                .map(|(name, runs)| (*name, runs.iter().collect()));
            product::document(&Vec::from_iter(suites))
        }
    }

    /// `summary.md`
    pub mod summary {
        pub use checker_report::ci::summary::{FILE, sign};

        /// The summary of one run.
        #[must_use]
        pub fn document(run: &crate::compat::report::digest::Digest) -> String {
            checker_report::ci::summary::document(&run.into())
        }
    }
}

/// The data of the charts.
pub mod data {
    pub use checker_report::data::*;

    /// Faults as intervals over time.
    pub mod faults {
        pub use checker_report::data::faults::{Fault, message_value, people};

        use crate::compat::report::{History, Verdict};

        /// The faults of a run, in the order in which they were requested.
        #[must_use]
        pub fn faults(history: Option<&History>, verdict: Option<&Verdict>) -> Vec<Fault> {
            checker_report::data::faults::faults(history, verdict.map(Into::into).as_ref())
        }
    }
}

/// Compares two runs.
pub mod diff {
    pub use checker_report::diff::Row;

    use super::digest::Digest;
    use super::{Path, RenderError, frozen_struct, product};

    frozen_struct! {
        #[derive(Debug, serde::Serialize)]
        Difference = product::diff::Difference, {
            a: Digest,
            b: Digest,
            histories: String,
            settings: Vec<Row>,
            anomalies: Vec<Row>,
            figures: Vec<Row>,
            faults: Vec<Row>,
        }
    }

    /// Compares the runs in two folders, and writes the page to `into`.
    pub fn render(a: &Path, b: &Path, into: &Path) -> Result<Difference, RenderError> {
        product::diff::render(a, b, into).map(Difference::from)
    }
}

/// A run's summary in a few kilobytes.
pub mod digest {
    use checker_report::digest as product;
    pub use checker_report::digest::{
        FILE, FaultCost, Figures, Finding, SCHEMA, main_phase, stamp,
    };
    use checker_verdict::{Conclusion, Incident};

    use super::{History, Verdict, frozen_struct};

    frozen_struct! {
        #[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "kebab-case", from = "product::Digest")]
        Digest = product::Digest, on Self::default(), {
            schema: u32,
            name: String,
            title: String,
            started: String,
            took_ms: u64,
            seed: Option<u64>,
            verdict: Conclusion,
            checked: bool,
            interrupted: bool,
            sentence: String,
            #[serde(skip_serializing_if = "Vec::is_empty")]
            incidents: Vec<Incident>,
            command: String,
            findings: Vec<Finding>,
            unmet: Vec<String>,
            notes: Vec<String>,
            #[serde(skip_serializing_if = "Vec::is_empty")]
            not_checked: Vec<String>,
            figures: Option<Figures>,
        }
    }

    impl Digest {
        /// Builds a digest from a run's folder name, `run.json`, verdict and history.
        #[must_use]
        pub fn of(
            name: &str,
            run: &serde_json::Value,
            verdict: Option<&Verdict>,
            history: Option<&History>,
        ) -> Digest {
            product::Digest::of(name, run, verdict.map(Into::into).as_ref(), history).into()
        }

        /// The incidents as plain text.
        #[must_use]
        pub fn incidents_text(&self) -> String {
            product::Digest::from(self).incidents_text()
        }

        /// `seed 42`, or the folder's name where there is no seed.
        #[must_use]
        pub fn label(&self) -> String {
            product::Digest::from(self).label()
        }
    }
}

/// Reads a run's folder.
pub mod folder {
    use checker_report::broker_log::BrokerLog;
    use checker_report::folder as product;
    use checker_report::metrics::Metrics;
    use serde_json::Value as Json;

    use super::digest::Digest;
    use super::{History, Path, RenderError, Verdict, frozen_struct};

    frozen_struct! {
        #[derive(Debug, Default)]
        Folder = product::Folder, {
            name: String,
            history: Option<History>,
            verdict: Option<Verdict> => |verdict| Option::map(verdict, Verdict::from),
            schedule: Option<Json>,
            run: Option<Json>,
            power: Option<Json>,
            metrics: Metrics,
            logs: Vec<BrokerLog>,
            remarks: Vec<String>,
        }
    }

    impl Folder {
        /// Builds the run's digest.
        #[must_use]
        pub fn digest(&self) -> Digest {
            let run = self.run.as_ref().unwrap_or(&Json::Null);
            Digest::of(
                &self.name,
                run,
                self.verdict.as_ref(),
                self.history.as_ref(),
            )
        }

        /// The product's folder with that verdict, and without the history, which is large.
        pub(super) fn to_product(&self, verdict: Option<&Verdict>) -> product::Folder {
            let mut folder = product::Folder::default();
            (folder.name, folder.verdict) = (self.name.clone(), verdict.map(Into::into));
            (folder.schedule, folder.run) = (self.schedule.clone(), self.run.clone());
            (folder.power, folder.metrics) = (self.power.clone(), self.metrics.clone());
            (folder.logs, folder.remarks) = (self.logs.clone(), self.remarks.clone());
            folder
        }
    }

    /// Reads whichever files exist.
    pub fn read(dir: &Path) -> Result<Folder, RenderError> {
        product::read(dir).map(Folder::from)
    }
}

/// All data that the page and the charts show.
pub mod facts {
    use checker_history::Keys;
    use checker_report::chart::{Picture, Timeline, lanes, scale};
    pub use checker_report::data::faults::DRAWN;
    use checker_report::data::{self, lookup::Lookup};
    use checker_report::facts as product;
    use serde_json::Value as Json;

    use super::folder::Folder;
    use super::{History, Verdict};

    /// Declares the struct with these computed fields, and the functions that copy them.
    macro_rules! facts {
        ($($field:ident: $type:ty,)*) => {
            /// The released form of [`product::Facts`].
            #[non_exhaustive]
            pub struct Facts<'a> {
                pub name: &'a str,
                pub history: &'a History,
                pub verdict: Option<&'a Verdict>,
                pub folder: &'a Folder,
                pub lookup: Lookup<'a>,
                $(pub $field: $type,)*
            }

            impl<'a> Facts<'a> {
                /// Computes the facts. `nothing` stands for the history of a folder that has none.
                #[must_use]
                pub fn gather(folder: &'a Folder, nothing: &'a History) -> Facts<'a> {
                    let history = folder.history.as_ref().unwrap_or(nothing);
                    let verdict = folder.verdict.as_ref();
                    let converted = folder.to_product(verdict);
                    let facts = product::Facts::gather(&converted, history);
                    let wanted = facts.verdict.map(checker_report::witness::operations);
                    let lookup = Lookup::new(history, &wanted.unwrap_or_default(), facts.end);
                    let name = &folder.name;
                    Facts { name, history, verdict, folder, lookup, $($field: facts.$field,)* }
                }

                /// Calls a function of the product's facts, which cannot outlive their folder.
                pub(super) fn with<T>(&self, call: impl FnOnce(&product::Facts) -> T) -> T {
                    let folder = self.folder.to_product(self.verdict);
                    let mut facts = product::Facts::gather(&folder, self.history);
                    facts.name = self.name;
                    $(facts.$field.clone_from(&self.$field);)*
                    call(&facts)
                }
            }
        };
    }

    facts! {
        end: i64,
        faults: Vec<data::faults::Fault>,
        phases: Vec<(i64, String)>,
        rates: data::rate::Rates,
        latency: data::latency::Latency,
        unseen: data::unseen::Unseen,
        realtime_lag: data::realtime_lag::RealtimeLag,
        lag: data::watermark::WatermarkLag,
        leaders: data::leaders::Leaders,
        availability: data::availability::Availability,
        errors: Vec<data::errors::ErrorRow>,
        sightings: Vec<lanes::Sighting>,
    }

    impl Facts<'_> {
        /// Full reads of every key, as the verdict counts them.
        #[must_use]
        pub fn passes(&self) -> u64 {
            self.verdict.map_or(0, |verdict| verdict.counts.passes)
        }

        /// Leader changes before the final restart of all brokers.
        #[must_use]
        pub fn leader_changes(&self) -> u64 {
            self.with(|facts| facts.leader_changes())
        }

        /// The time axis for charts.
        #[must_use]
        pub fn timeline(&self) -> Timeline<'_> {
            Timeline {
                end: self.end,
                faults: &self.faults[..self.faults.len().min(DRAWN)],
                phases: &self.phases,
            }
        }

        /// Names of keys.
        #[must_use]
        pub fn keys(&self) -> &Keys {
            self.history.keys()
        }

        /// The number of faults that took effect.
        #[must_use]
        pub fn effective_faults(&self) -> usize {
            self.faults.iter().filter(|it| it.took_effect()).count()
        }

        #[doc(hidden)]
        #[deprecated = "renamed to `effective_faults`"]
        #[must_use]
        pub fn bitten(&self) -> usize {
            self.effective_faults()
        }

        /// All pictures, in the order of the page.
        #[must_use]
        pub fn pictures(&self) -> Vec<Picture> {
            self.with(|facts| facts.pictures())
        }

        /// A setting of the run, from the history's `config` or else from `run.json`.
        #[must_use]
        pub fn setting(&self, name: &str) -> Option<&Json> {
            product::setting(self.history, self.folder.run.as_ref(), name)
        }

        /// The ticks of the time axis, in ns.
        #[must_use]
        pub fn ticks(&self) -> Vec<i64> {
            scale::time_ticks(self.end)
        }
    }
}

/// Definitions of anomalies, faults and verdicts for newcomers.
pub mod glossary {
    pub use checker_report::glossary::{Term, anomaly, fault, severity, title, verdict};

    pub use crate::compat::kind::ANOMALIES;

    /// Other terms used on the page.
    pub const WORDS: [(&str, &str); 9] =
        *(checker_report::glossary::WORDS.first_chunk()).expect("no term is removed");
}

/// The page.
pub mod view {
    use checker_report::chart::Picture;
    use checker_report::view as product;
    pub use checker_report::view::{Head, MOST_BYTES, Tile};

    use super::facts::Facts;

    /// The top of the page.
    #[must_use]
    pub fn head(facts: &Facts<'_>) -> Head {
        facts.with(product::head)
    }

    /// Renders the page.
    pub fn page(facts: &Facts<'_>, pictures: &[Picture]) -> Result<String, product::TemplateError> {
        facts.with(|facts| product::page(facts, pictures))
    }
}

/// The witnesses of a verdict.
pub mod witness {
    use checker_report::chart::lanes::Sighting;
    use checker_report::witness as product;
    pub use checker_report::witness::{SHOWN, cells, list, points_at, sentence};

    use super::Verdict;

    /// How many there are of a type.
    #[must_use]
    pub fn total(verdict: &Verdict, name: &str, details: &serde_json::Value) -> u64 {
        product::total(&verdict.into(), name, details)
    }

    /// Every operation that a displayed witness or story refers to.
    #[must_use]
    pub fn operations(verdict: &Verdict) -> Vec<i64> {
        product::operations(&verdict.into())
    }

    /// The times of the forbidden anomalies.
    pub fn sightings(verdict: &Verdict, time: impl Fn(i64) -> Option<i64>) -> Vec<Sighting> {
        product::sightings(&verdict.into(), time)
    }
}
