//! Compares `--model list-append` with Elle's recorded results (`corpus/README.md`): the verdict,
//! the types found, and the models ruled out.

use std::collections::BTreeSet;
use std::fs;
use std::io::Cursor;
use std::path::Path;

use checker::api::{Model, Options, Verdict, check};
use checker_history::read::read_from;
use serde_json::Value as Json;

fn names(list: &Json) -> BTreeSet<String> {
    let list = list.as_array().into_iter().flatten();
    list.filter_map(Json::as_str).map(str::to_owned).collect()
}

fn run(case: &Json, name: &str) -> Verdict {
    let events = case["history"].as_array().expect("a list of events");
    let lines: Vec<_> = events.iter().map(Json::to_string).collect();
    let history = read_from(Cursor::new(lines.join("\n")), name).expect("a good history");
    let options = Options::default()
        .with_model(Model::ListAppend)
        .with_consistency_models(
            names(&case["options"]["consistency-models"])
                .into_iter()
                .collect(),
        );
    check(&history, &options).expect("good options")
}

/// The models that more anomalies rule out here than in Elle.
const MORE_STRICT: [&str; 9] = [
    "1SR",
    "view-serializable",
    "session-serializable",
    "sequential",
    "linearizable",
    "PRAM",
    "causal",
    "monotonic-writes",
    "parallel-snapshot-isolation",
];

fn differences(file: &Path) -> Vec<String> {
    let case: Json = fs::read_to_string(file)
        .expect("a readable file")
        .parse()
        .expect("JSON");
    let name = case["name"].as_str().expect("a name");
    let verdict = run(&case, name);
    let expect = &case["expect"];
    let mut differences = Vec::new();
    let mut differs = |what: &str, ours: String, theirs: String| {
        if ours != theirs {
            differences.push(format!("{name}: {what}: ours {ours}, theirs {theirs}"));
        }
    };
    let valid = match verdict.verdict.word() {
        "valid" => "true",
        "invalid" => "false",
        _ => "\"unknown\"",
    };
    differs("valid", valid.to_owned(), expect["valid"].to_string());
    let ours: BTreeSet<String> = verdict.anomalies.keys().cloned().collect();
    let mut theirs = names(&expect["anomaly_types"]);
    theirs.retain(|kind| !kind.ends_with("-cycle-exists"));
    let ruled_out = [names(&expect["not"]), names(&expect["also_not"])];
    // More models forbid `internal` here, so the weakest ones that are ruled out may differ.
    if ours.contains("internal") {
        theirs.insert("internal".to_owned());
        let all = BTreeSet::from_iter(verdict.not.iter().chain(&verdict.also_not));
        let mut lacking = ruled_out
            .iter()
            .flatten()
            .filter(|model| !all.contains(model));
        differs("ruled out", format!("{:?}", lacking.next()), "None".into());
        differs("types", format!("{ours:?}"), format!("{theirs:?}"));
        return differences;
    }
    differs("types", format!("{ours:?}"), format!("{theirs:?}"));
    let set = |names: &[String]| format!("{:?}", names.iter().collect::<BTreeSet<_>>());
    differs(
        "not",
        set(&verdict.not),
        format!("{:?}", names(&expect["not"])),
    );
    let mut also_not = names(&expect["also_not"]);
    let is_ours =
        |model: &&String| !also_not.contains(*model) && MORE_STRICT.contains(&model.as_str());
    let stricter: Vec<String> = verdict.also_not.iter().filter(is_ours).cloned().collect();
    also_not.extend(stricter);
    differs("also not", set(&verdict.also_not), format!("{also_not:?}"));
    differences
}

#[test]
fn every_case_agrees() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/corpus/list-append");
    let mut files: Vec<_> = fs::read_dir(folder)
        .expect("the corpus is part of the sources")
        .map(|entry| entry.expect("a readable folder").path())
        .collect();
    files.sort();
    assert_eq!(files.len(), 45, "the corpus is whole");
    let differences: Vec<String> = files.iter().flat_map(|file| differences(file)).collect();
    assert!(
        differences.is_empty(),
        "{} differences\n{}",
        differences.len(),
        differences.join("\n")
    );
}
