//! The options of a check.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The model that the history is checked against.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Model {
    /// Logs with offsets.
    #[default]
    Kafka,
    /// Elle's list-append.
    ListAppend,
}

/// How consumers got their partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SubVia {
    /// Manual assignment.
    Assign,
    /// Group subscription.
    Subscribe,
}

/// Declares each option once: its field, its default and its setter.
macro_rules! options {
    ($($(#[$doc:meta])* $field:ident: $type:ty = $default:expr, $with:ident($given:ty);)*) => {
        /// Options of one check; `Options::default()` is what the command line does without flags.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default, rename_all = "kebab-case")]
        #[non_exhaustive]
        pub struct Options {
            $($(#[$doc])* pub $field: $type,)*
        }

        impl Default for Options {
            fn default() -> Options {
                Options { $($field: $default,)* }
            }
        }

        impl Options {
            $(
                #[doc = concat!("Sets [`Options::", stringify!($field), "`].")]
                pub fn $with(mut self, $field: $given) -> Options {
                    self.$field = $field.into();
                    self
                }
            )*
        }
    };
}

options! {
    /// `--model`
    model: Model = Model::Kafka, with_model(Model);
    /// `--profile`: a name from `checker profiles`. If empty, the profile that fits the history's
    /// settings, by default `safe`.
    #[serde(skip)]
    profile: String = String::new(), with_profile(impl Into<String>);
    /// `--sub-via`; empty means: read it from the history.
    sub_via: Vec<SubVia> = Vec::new(), with_sub_via(Vec<SubVia>);
    /// `--ww-deps`
    ww_deps: bool = false, with_ww_deps(bool);
    /// `--anomalies`: always forbid these. For list-append without a consistency model, forbid only
    /// these.
    anomalies: Vec<String> = Vec::new(), with_anomalies(Vec<String>);
    /// `--strict-reads`
    strict_reads: bool = false, with_strict_reads(bool);
    /// `--recovery-limit`. If `None`, the run's own limit, or 30 s.
    recovery_limit: Option<Duration> = None, with_recovery_limit(impl Into<Option<Duration>>);
    /// `--consistency-model`
    consistency_models: Vec<String> = Vec::new(), with_consistency_models(Vec<String>);
    /// At most this many details of each type are listed; totals always count all.
    limit: usize = 1000, with_limit(usize);
    /// At most this many message stories are included.
    stories: usize = 200, with_stories(usize);
    /// `--memory`: the approximate number of bytes that checking a file may use; by default, the
    /// available memory. A history that needs more is checked in parts.
    #[serde(skip)]
    memory: Option<u64> = None, with_memory(impl Into<Option<u64>>);
}

impl Options {
    /// These options as a verdict records them, unless they are the default ones. A verdict has its
    /// profile anyway, and the memory belongs to a machine.
    pub fn unusual(&self) -> Option<Options> {
        let recorded = self.clone().with_profile("").with_memory(None);
        (recorded != Options::default()).then_some(recorded)
    }
}
