//! The options of a check.

use std::time::Duration;

/// The model that the history is checked against.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Model {
    /// Logs with offsets.
    #[default]
    Kafka,
    /// Elle's list-append.
    ListAppend,
}

/// How consumers got their partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SubVia {
    /// Manual assignment.
    Assign,
    /// Group subscription.
    Subscribe,
}

/// Options of one check; `Options::default()` is what the command line does without flags.
#[derive(Clone, Debug)]
pub struct Options {
    /// `--model`
    pub model: Model,
    /// `--profile`: a name from `checker profiles`. If empty, the profile that fits the history's
    /// settings, by default `safe`.
    pub profile: String,
    /// `--sub-via`; empty means: read it from the history.
    pub sub_via: Vec<SubVia>,
    /// `--ww-deps`
    pub ww_deps: bool,
    /// `--anomalies`: always forbid these. For list-append without a consistency model, forbid only
    /// these.
    pub anomalies: Vec<String>,
    /// `--strict-reads`
    pub strict_reads: bool,
    /// `--recovery-limit`. If `None`, the run's own limit, or 30 s.
    pub recovery_limit: Option<Duration>,
    /// `--consistency-model`
    pub consistency_models: Vec<String>,
    /// At most this many details of each type are listed; totals always count all.
    pub limit: usize,
    /// At most this many message stories are included.
    pub stories: usize,
    /// `--memory`: the approximate number of bytes that checking a file may use; by default, the
    /// available memory. A history that needs more is checked in parts.
    pub memory: Option<u64>,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            model: Model::Kafka,
            profile: String::new(),
            sub_via: Vec::new(),
            ww_deps: false,
            anomalies: Vec::new(),
            strict_reads: false,
            recovery_limit: None,
            consistency_models: Vec::new(),
            limit: 1000,
            stories: 200,
            memory: None,
        }
    }
}
