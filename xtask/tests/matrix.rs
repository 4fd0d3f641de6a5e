//! The matrix, in simulation.

use std::path::Path;
use std::process::Command;

use broker_base::seeded_bug::SeededBug;
use checker::api::{Options, check_path};
use serde_json::{Value as Json, json};

fn run_for_json(command: &mut Command, line: &str, out: &Path) -> (Option<i32>, Json) {
    command.args(line.split_whitespace()).arg("--json");
    let output = command.arg("--out").arg(out).output().expect("it runs");
    let said = serde_json::from_slice(&output.stdout);
    let said = said.unwrap_or_else(|error| panic!("{line}: {error}: {output:?}"));
    (output.status.code(), said)
}

fn task(line: &str) -> (Option<i32>, Json) {
    let out = tempfile::tempdir().expect("temp dir");
    run_for_json(
        &mut Command::new(env!("CARGO_BIN_EXE_xtask")),
        line,
        out.path(),
    )
}

#[test]
fn brokers_that_are_odd_and_keep_their_promises_are_not_accused() {
    let (code, said) = task("matrix --odd all --seeds 1");
    let rows = said["odd"].as_array().expect("rows");
    assert!(rows.len() > 9 && said["bugs"] == json!([]), "{said}");
    for row in rows {
        assert_eq!(row["tally"]["alarms"], 0, "{row:#}");
        assert_eq!(row["tally"]["broken"], json!({}), "{row:#}");
        assert!(
            row["tally"]["acknowledged"].as_u64() > Some(1_000),
            "{row:#}"
        );
    }
    assert_eq!(code, Some(0));
}

#[ignore = "two runs for each row of the matrix: ci/nightly simulation"]
#[test]
fn the_verdict_of_each_row_follows_from_its_history_alone() {
    let names: Vec<_> = SeededBug::ALL.iter().map(|bug| bug.name()).collect();
    let (_, matrix) = task(&format!(
        "matrix --bugs {} --odd all --seeds 1",
        names.join(",")
    ));
    let part = |name: &str| matrix[name].as_array().expect(name).iter();
    let text = |row: &Json, field: &str| row[field].as_str().expect(field).to_owned();
    let mut rows: Vec<_> = part("controls").map(|row| text(row, "flags")).collect();
    rows.extend(part("odd").map(|row| format!("{} --odd {}", text(row, "flags"), text(row, "id"))));
    for bug in SeededBug::ALL {
        let row = part("bugs")
            .find(|row| row["id"] == bug.id())
            .expect("a row");
        rows.push(format!(
            "{} --seeded-bug {}",
            text(row, "flags"),
            bug.name()
        ));
    }
    for row in rows {
        let out = tempfile::tempdir().expect("temp dir");
        let mut harness = Command::new(env!("CARGO_BIN_EXE_xtask"));
        harness.env(harness_options::settings::NONE, "1");
        let (_, said) = run_for_json(
            &mut harness,
            &format!("--runtime=sim --seed=1 {row}"),
            out.path(),
        );
        let history = Path::new(&text(&said["stored"][0], "folder")).join("history.jsonl");
        let alone = json!(check_path(&history, &Options::default()).expect("a history"));
        for field in ["verdict", "sentence", "profile", "totals", "not-checked"] {
            assert_eq!(said["stored"][0]["verdict"][field], alone[field], "{row}");
        }
    }
}
