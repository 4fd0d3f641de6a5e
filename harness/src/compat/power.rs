//! Confidence bounds, under their former name.

pub use harness_results::confidence::ConfidenceArgs as PowerArgs;
pub use harness_results::confidence::{ConfidenceArgs, Tally, main, store};

pub mod bound {
    pub use harness_results::confidence::bound::{
        CONFIDENCE, RUNS_MIN, is_informative, limit, lower, percent, sentence, upper,
    };
}

pub mod sort {
    pub use harness_results::confidence::sort::{across_builds, names};
    use serde_json::Value as Json;

    use crate::compat::args::RunArgs;
    use harness_options::schedule_spec;

    #[deprecated = "use `harness_run::setup`"]
    pub fn sort(args: &RunArgs, config: &Json, broker: Option<&std::path::Path>) -> Json {
        let args = args.options();
        let (seed, spec) = (config["seed"].as_u64().unwrap_or(0), schedule_spec(&args));
        let drawn = || Some(nemesis_core::Schedule::generate(seed, &spec).ok()?.faults);
        let faults = args.faults.clone().or_else(drawn).unwrap_or_default();
        let schedule = nemesis_core::Schedule::new(seed, spec, faults);
        harness_run::setup(&args.resolve(seed), &schedule, config, broker)
    }
}
