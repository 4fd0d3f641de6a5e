//! What a build compiles, by cargo's own account.

use std::collections::BTreeSet;
use std::process::Command;

use crate::source;

/// Every package that a selection compiles, as its name, version and features.
fn compiled(selection: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--prefix=none", "--format={p} [{f}]"])
        .args(selection.split(' '))
        .current_dir(source::root())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{output:?}");
    let lines = String::from_utf8_lossy(&output.stdout).replace(" (*)", "");
    lines.lines().map(str::to_owned).collect()
}

#[test]
fn the_tests_rebuild_nothing_that_the_first_run_built() {
    let (run, tests) = (compiled("-p harness -e no-dev"), compiled("--workspace"));
    assert!(run.len() > 100, "{run:?}");
    let name = |line: &String| line.split_once(" [").map(|(name, _)| name.to_owned());
    let rebuilt = BTreeSet::from_iter(run.difference(&tests).map(name));
    let wanted = Vec::from_iter(tests.iter().filter(|line| rebuilt.contains(&name(line))));
    assert!(
        rebuilt.is_empty(),
        "ask for these features in workspace-hack/Cargo.toml: {wanted:#?}"
    );
}

#[test]
fn the_checker_library_brings_no_network_stack() {
    let compiled = compiled("-p checker -e no-dev");
    let has = |name: &str| {
        compiled
            .iter()
            .any(|it| it.starts_with(&format!("{name} v")))
    };
    assert!(has("serde_json"), "{compiled:?}");
    for name in ["tokio", "hyper", "h2"] {
        assert!(
            !has(name),
            "see `cargo tree -p checker -e no-dev -i {name}`"
        );
    }
}
