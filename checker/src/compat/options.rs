//! The options of a check.

use std::time::Duration;

pub use checker_base::{Model, SubVia};

use super::freeze::frozen_struct;

frozen_struct! {
    #[derive(Clone, Debug)]
    Options = checker_base::Options, on Self::default(), {
        model: Model,
        profile: String,
        sub_via: Vec<SubVia>,
        ww_deps: bool,
        anomalies: Vec<String>,
        strict_reads: bool,
        recovery_limit: Option<Duration>,
        consistency_models: Vec<String>,
        limit: usize,
        stories: usize,
        memory: Option<u64>,
    }
}

impl Default for Options {
    fn default() -> Options {
        checker_base::Options::default().into()
    }
}
