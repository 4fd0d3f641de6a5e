//! Tells a run's known findings from its new ones.

use std::collections::BTreeSet;

use harness_run::results::stored::Suspicion;

/// What is no news about a run.
#[derive(Default)]
pub(super) struct Known {
    pub anomalies: Vec<String>,
    /// The user's reasons for those that were accepted.
    pub reasons: BTreeSet<String>,
    /// The run has anomalies, and all are known.
    pub covers_all: bool,
    /// Its suspicions, without those that were accepted.
    pub open_suspicions: Vec<Suspicion>,
}
