//! Tests combinations of `check` options: each gives a verdict with the documented exit code, and
//! each option has only its documented effect.
//!
//! For any history: `--json` and the text give the same verdict; `--limit` shortens lists and
//! changes no total; a sufficient `--memory` changes nothing; and stricter options (`--anomalies`,
//! `--strict-reads`, another `--consistency-model`) never improve the verdict.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use checker::api::Model;
use checker_simulate::{Injection, Plan, generate};
use serde_json::Value as Json;

/// The exit code of each conclusion.
const EXITS: [(&str, i32); 6] = [
    ("valid", 0),
    ("invalid", 1),
    ("unknown", 2),
    ("vacuous", 3),
    ("stalled", 4),
    ("infrastructure", 5),
];

/// An option and its values. The first value omits the option.
type Choice = (&'static str, &'static [&'static [&'static str]]);

const KAFKA: [Choice; 6] = [
    (
        "profile",
        &[
            &[],
            &["--profile", "safe"],
            &["--profile", "acks1"],
            &["--profile", "at-most-once"],
            &["--profile", "txn"],
            &["--profile", "jepsen"],
        ],
    ),
    (
        "sub-via",
        &[
            &[],
            &["--sub-via", "assign"],
            &["--sub-via", "subscribe"],
            &["--sub-via", "assign,subscribe"],
        ],
    ),
    ("ww-deps", &[&[], &["--ww-deps"]]),
    ("strict-reads", &[&[], &["--strict-reads"]]),
    ("anomalies", &[&[], &["--anomalies", "G0,poll-skip,unseen"]]),
    (
        "shown",
        &[
            &[],
            &["--limit", "1"],
            &["--memory", "1"],
            &["--recovery-limit", "0.5"],
        ],
    ),
];

const LISTS: [Choice; 5] = [
    (
        "first model",
        &[
            &[],
            &["--consistency-model", "read-committed"],
            &["--consistency-model", "snapshot-isolation"],
            &["--consistency-model", "serializable"],
            &["--consistency-model", "strict-serializable"],
        ],
    ),
    (
        "second model",
        &[
            &[],
            &["--consistency-model", "read-uncommitted"],
            &["--consistency-model", "strict-serializable"],
        ],
    ),
    ("anomalies", &[&[], &["--anomalies", "G1a,internal"]]),
    ("profile", &[&[], &["--profile", "jepsen"]]),
    ("shown", &[&[], &["--limit", "1"], &["--memory", "1"]]),
];

/// The index of the chosen value for each option.
type Combination = Vec<usize>;

/// Every pair of values; with `CHECKER_EXHAUSTIVE=1` every combination, in some 4,000 processes.
fn combinations(table: &[Choice]) -> Vec<Combination> {
    let mut all = vec![Vec::new()];
    for (_, values) in table {
        let longer = |one: &Combination| {
            let one = one.clone();
            (0..values.len()).map(move |value| [one.as_slice(), &[value]].concat())
        };
        all = all.iter().flat_map(longer).collect();
    }
    if std::env::var_os("CHECKER_EXHAUSTIVE").is_none() {
        all.retain(|one| one.iter().filter(|&&value| value > 0).count() <= 2);
    }
    all
}

fn arguments(table: &[Choice], combination: &[usize]) -> Vec<&'static str> {
    let given = table.iter().zip(combination);
    given
        .flat_map(|((_, values), &value)| values[value].iter().copied())
        .collect()
}

/// The verdict as JSON. Panics if the text, the JSON and the exit code disagree.
fn verdict(path: &Path, options: &[&str]) -> Json {
    let run = |more: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_checker"));
        command.arg("check").arg(path).args(options).args(more);
        command.output().expect("it runs")
    };
    let (json, words) = (run(&["--json"]), run(&[]));
    let stderr = String::from_utf8_lossy(&json.stderr);
    let verdict: Json = serde_json::from_slice(&json.stdout)
        .unwrap_or_else(|error| panic!("{options:?}: {error}: {stderr}"));
    let exit = EXITS.iter().find(|(word, _)| verdict["verdict"] == **word);
    let exit = exit.map(|(_, exit)| *exit);
    assert_eq!(json.status.code(), exit, "{options:?}: {stderr}");
    assert_eq!(words.status.code(), exit, "{options:?}");
    let words = String::from_utf8(words.stdout).expect("text");
    let typed: checker::api::Verdict = serde_json::from_value(verdict.clone()).expect("a verdict");
    assert!(words.starts_with(&typed.headline()), "{options:?}: {words}");
    verdict
}

fn exit(verdict: &Json) -> &str {
    verdict["verdict"].as_str().expect("a word")
}

/// Checks the properties above for every combination of options.
fn check_combinations(path: &Path, table: &[Choice]) {
    let all = combinations(table);
    let half = all.len().div_ceil(2);
    let verdicts: BTreeMap<Combination, Json> = thread::scope(|scope| {
        let workers: Vec<_> = all
            .chunks(half)
            .map(|part| {
                let judge = |combination: &Combination| {
                    let options = arguments(table, combination);
                    (combination.clone(), verdict(path, &options))
                };
                scope.spawn(move || part.iter().map(judge).collect::<Vec<_>>())
            })
            .collect();
        let of = |worker: thread::ScopedJoinHandle<'_, Vec<_>>| match worker.join() {
            Ok(verdicts) => verdicts,
            Err(panic) => std::panic::resume_unwind(panic),
        };
        workers.into_iter().flat_map(of).collect()
    });
    for (combination, judged) in &verdicts {
        for (place, (name, values)) in table.iter().enumerate() {
            let mut without = combination.clone();
            without[place] = 0;
            let given = values[combination[place]];
            let options = arguments(table, combination);
            // Without a model, only the named anomalies are forbidden.
            let alone = table[0].0 == "first model" && combination[..2] == [0, 0];
            match (*name, given.first()) {
                ("anomalies", Some(_)) if alone => {}
                ("shown", Some(&"--limit")) => limited(&verdicts[&without], judged, &options),
                ("shown", Some(&"--memory")) => {
                    assert_eq!(&verdicts[&without], judged, "{options:?}");
                }
                ("anomalies" | "strict-reads" | "second model", Some(_)) => {
                    stricter(&verdicts[&without], judged, &options);
                }
                _ => {}
            }
        }
    }
}

/// Asserts that `--limit 1` cuts every list to one entry and changes no total.
fn limited(whole: &Json, limited: &Json, options: &[&str]) {
    assert_eq!(exit(whole), exit(limited), "{options:?}");
    assert_eq!(whole["totals"], limited["totals"], "{options:?}");
    assert_eq!(whole["counts"], limited["counts"], "{options:?}");
    for (name, listed) in limited["anomalies"].as_object().expect("an object") {
        let listed = listed.as_array().map_or(1, Vec::len);
        assert!(listed <= 1, "{options:?}: {name} lists {listed}");
    }
}

/// Asserts that stricter options keep every forbidden finding.
fn stricter(milder: &Json, stricter: &Json, options: &[&str]) {
    let forbidden = |verdict: &Json| -> Vec<String> {
        let types = verdict["anomalies"].as_object().expect("an object");
        types.keys().cloned().collect()
    };
    let now = forbidden(stricter);
    for name in forbidden(milder) {
        assert!(
            now.contains(&name),
            "{options:?}: no longer {name}: {now:?}"
        );
    }
    if exit(milder) == "invalid" {
        assert_eq!(exit(stricter), "invalid", "{options:?}");
    }
}

fn written(dir: &Path, name: &str, plan: &Plan) -> PathBuf {
    let path = dir.join(name);
    let mut file = std::fs::File::create(&path).expect("a file");
    generate(plan, &mut file).expect("it is written");
    path
}

fn damaged(plan: Plan) -> Plan {
    let all = Injection::ALL.iter().map(|&one| (one, 0.004));
    Plan {
        inject: all.collect(),
        ..plan
    }
}

fn logs(transactions: f64) -> Plan {
    Plan {
        operations: 250,
        clients: 4,
        partitions: 3,
        transactions,
        ..Plan::default()
    }
}

#[test]
fn logs_under_every_combination() {
    let dir = tempfile::tempdir().expect("a folder");
    check_combinations(&written(dir.path(), "good.jsonl", &logs(0.3)), &KAFKA);
    check_combinations(
        &written(dir.path(), "bad.jsonl", &damaged(logs(0.5))),
        &KAFKA,
    );
}

#[test]
fn lists_under_every_combination() {
    let dir = tempfile::tempdir().expect("a folder");
    let plan = Plan {
        model: Model::ListAppend,
        ..logs(1.0)
    };
    check_combinations(&written(dir.path(), "good.jsonl", &plan), &LISTS);
    check_combinations(&written(dir.path(), "bad.jsonl", &damaged(plan)), &LISTS);
}

/// An option of the other model has no effect, and causes a warning.
#[test]
fn an_option_of_the_other_model_causes_a_warning() {
    let dir = tempfile::tempdir().expect("a folder");
    let lists = Plan {
        model: Model::ListAppend,
        ..logs(1.0)
    };
    let (lists, logs) = (
        written(dir.path(), "lists.jsonl", &lists),
        written(dir.path(), "logs.jsonl", &logs(0.0)),
    );
    let warning = |path: &Path, model: &str, option: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_checker"));
        command.args(["check", "--model", model]).arg(path);
        let output = command.args(option).output().expect("it runs");
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        // Strict reads find rw cycles in any log that several clients poll.
        let fine = [Some(0), Some(i32::from(option == ["--strict-reads"]))];
        assert!(fine.contains(&output.status.code()), "{option:?}: {stderr}");
        stderr
    };
    let model = &["--consistency-model", "serializable"];
    assert_eq!(warning(&lists, "list-append", model), "");
    assert!(warning(&logs, "kafka", model).contains("--consistency-model: not used"));
    for option in [
        ["--ww-deps"].as_slice(),
        &["--strict-reads"],
        &["--sub-via", "assign"],
    ] {
        assert_eq!(warning(&logs, "kafka", option), "");
        let stderr = warning(&lists, "list-append", option);
        assert!(
            stderr.contains(&format!("{}: not used", option[0])),
            "{stderr}"
        );
    }
}

#[test]
fn an_implausible_limit_without_a_unit_causes_a_warning() {
    let dir = tempfile::tempdir().expect("a folder");
    let history = written(dir.path(), "logs.jsonl", &logs(0.0));
    let warning = |limit: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_checker"));
        command.args(["check", "--recovery-limit", limit]);
        let output = command.arg(&history).output().expect("it runs");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    assert!(warning("30000").contains("write 30000ms if you mean milliseconds"));
    assert_eq!(warning("30000s"), "");
    assert_eq!(warning("30"), "");
}
