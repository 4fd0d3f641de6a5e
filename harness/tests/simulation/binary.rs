//! Starts the harness as on a machine without a container engine.

#[path = "../clusters/support.rs"]
#[allow(dead_code, reason = "the tests in `clusters` use the other helpers")]
mod support;

use std::path::Path;
use std::process::{Command, Output};

pub use support::{HARNESS, assert_exit, assert_runs, until};

/// With this variable, no result depends on an engine or on what other tests have left in it.
pub const NO_ENGINE: [(&str, &str); 1] = [("DOCKER_HOST", "unix:///dev/null/absent")];

/// A harness command with these space-separated arguments.
pub fn harness(words: &str) -> Command {
    let mut command = support::harness(words);
    command.envs(NO_ENGINE);
    command
}

/// Runs the harness, with its results in `out`.
pub fn run(words: &str, out: &Path) -> Output {
    let output = harness(words).arg("--out").arg(out).output();
    output.expect("the binary runs")
}

/// Runs the harness in a working directory.
pub fn run_in(dir: &Path, words: &str) -> Output {
    let output = harness(words).current_dir(dir).output();
    output.expect("the binary runs")
}
