//! Every output leads with the same finding.

use checker::api::{Options, check_path};
use checker::command_line::print;
use checker_report::digest::Digest;

#[test]
fn a_safety_violation_comes_before_a_broker_that_exited() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    let path = root.join("tests/fixtures/two-severity-orders.jsonl");
    let verdict = check_path(&path, &Options::default()).expect("a verdict");
    let expected = "Invalid: 1 deleted key came back and 1 broker exited unexpectedly";
    assert!(
        verdict.sentence.starts_with(expected),
        "{}",
        verdict.sentence
    );
    assert!(verdict.incidents[0].has("resurrected-key"));

    let digest = Digest::of("", &serde_json::Value::Null, Some(&verdict), None);
    let names = Vec::from_iter(digest.findings.iter().map(|it| it.name.as_str()));
    assert_eq!(names, ["resurrected-key", "broker-exit"]);

    let text = print::verdict(&verdict, |_| None);
    let (_, table) = text.split_once("Found, and forbidden").expect("a table");
    let place = |name| table.find(name).expect(name);
    assert!(place("resurrected-key") < place("broker-exit"), "{text}");
}
