//! Every workload is a valid command line.

use clap::ValueEnum as _;

use super::{RunOptions, Workload};

#[test]
fn a_workload_has_the_name_that_the_command_line_knows() {
    for workload in Workload::every() {
        let parsed = Workload::from_str(workload.name(), false);
        assert_eq!(parsed, Ok(workload));
    }
}

#[test]
fn the_defaults_of_each_workload_are_a_run() {
    for workload in Workload::every() {
        let defaults = workload.defaults().iter();
        let words = defaults.map(|(flag, value)| match *value {
            "true" => format!("--{flag}"),
            value => format!("--{flag}={value}"),
        });
        let more = [
            "--target=kafka".to_owned(),
            format!("--workload={}", workload.name()),
        ];
        let args = RunOptions::parsed(words.chain(more)).expect("flags");
        assert_eq!(args.validate(), Ok(()), "{}", workload.name());
    }
}
