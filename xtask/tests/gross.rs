//! Gross failures of real brokers are found.

use std::process::Command;

use checker::api::{Options, check_path};
use serde_json::Value as Json;

#[test]
fn gross_failures_get_their_verdict_and_first_sentence() {
    let out = tempfile::tempdir().expect("temp dir");
    let mut command = Command::new(env!("CARGO_BIN_EXE_xtask"));
    command.args([
        "matrix",
        "--json",
        "--gross",
        "wiped-disks,log-start-jump,corrupt-batches",
    ]);
    let output = command
        .arg("--out")
        .arg(out.path())
        .output()
        .expect("it runs");
    assert!(output.status.success(), "{output:?}");
    let said: Json = serde_json::from_slice(&output.stdout).expect("JSON");
    let rows = said["gross"].as_array().expect("rows");
    assert_eq!(
        rows.iter().filter(|row| row["as-expected"] == true).count(),
        3
    );

    let wiped = rows
        .iter()
        .find(|row| row["name"] == "wiped-disks")
        .expect("a row");
    let history = out
        .path()
        .join("matrix/gross/wiped-disks/latest/history.jsonl");
    let alone = check_path(&history, &Options::default()).expect("a verdict");
    assert!(
        alone.sentence.contains("no longer exists"),
        "{}",
        alone.sentence
    );
    assert_eq!(alone.verdict.word(), wiped["verdict"]);
}
