//! End-to-end tests of the conditions that excuse a finding.

use checker_base::Options;
use checker_history::read::read_from;
use checker_history::script::script;

use crate::check;

fn verdict(first: &str, second: &str, third: &str) -> String {
    let poll = |log: &str, from: i64| {
        format!(
            r#"{{"process":1,"type":"ok","f":"poll","value":[["poll",{{"x":[[{from},{from}]]}}]]{log}}}"#
        )
    };
    let log = r#","rebalance-log":[{"keys":["x"]}]"#;
    let text = format!(
        r#"{{"process":0,"type":"ok","f":"send","value":[["send","x",[0,0]],["send","x",[1,1]],["send","x",[2,2]]]}}
        {{"process":1,"type":"ok","f":"subscribe","value":["x"]}}
        {{"process":1,"type":"ok","f":"poll","value":[["poll",{{}}]]{log}}}
        {}
        {third}
        {}
        {{"process":2,"type":"ok","f":"poll","value":[["poll",{{"x":[[0,0],[1,1],[2,2]]}}]]}}"#,
        poll(first, 0),
        poll(second, 2),
    );
    let history = read_from(std::io::Cursor::new(text), "test").expect("a history");
    let verdict = check(&history, &Options::default()).expect("a verdict");
    verdict.verdict.word().to_owned()
}

#[test]
fn a_skip_without_a_rebalance_is_forbidden_under_subscribe_too() {
    assert_eq!(verdict("", "", ""), "invalid");
}

#[test]
fn a_rebalance_does_not_excuse_a_manually_assigned_consumer() {
    let assigned = r#"{"process":1,"type":"ok","f":"assign","value":["x"]}"#;
    let verdict = |before: &str| {
        let text = format!(
            r#"{{"process":0,"type":"ok","f":"send","value":[["send","x",[0,0]],["send","x",[1,1]],["send","x",[2,2]]]}}
            {{"process":1,"type":"ok","f":"subscribe","value":["x"]}}
            {before}
            {{"process":1,"type":"ok","f":"poll","value":[["poll",{{"x":[[0,0]]}}]]}}
            {{"process":1,"type":"ok","f":"poll","value":[["poll",{{"x":[[2,2]]}}]]}}
            {{"process":2,"type":"ok","f":"poll","value":[["poll",{{"x":[[0,0],[1,1],[2,2]]}}]]}}"#
        );
        let history = read_from(std::io::Cursor::new(text), "test").expect("a history");
        let verdict = check(&history, &Options::default()).expect("a verdict");
        verdict.verdict.word().to_owned()
    };
    assert_eq!(
        (verdict(""), verdict(assigned)),
        ("valid".into(), "invalid".into())
    );
}

#[test]
fn a_group_beside_excuses_its_members_alone() {
    let verdict = |attached: &str| {
        let history = script(&format!(
            r#"{{"process":"sampler","type":"ok","f":"config","value":{{"sub-via":"assign","members":2}}}}
            0 ok send x=0@0 x=1@1
            {{"process":2,"type":"ok","f":"subscribe","value":["x"]}}
            {{"process":1,"type":"ok","f":"{attached}","value":["x"]}}
            1 ok poll x:0@0,1@1
            {{"process":1,"type":"fail","f":"poll","value":[["poll",{{}}]]}}
            1 ok poll x:0@0"#
        ));
        check(&history, &Options::default())
            .expect("a verdict")
            .verdict
            .word()
    };
    assert_eq!(
        (verdict("subscribe"), verdict("assign")),
        ("valid", "invalid")
    );
}

#[test]
fn a_rebalance_or_a_rewind_excuses_it() {
    let log = r#","rebalance-log":[{"keys":["x"]}]"#;
    assert_eq!(verdict("", log, ""), "valid");
    assert_eq!(
        verdict(log, "", ""),
        "valid",
        "after the records of that poll"
    );
    let undone = r#"{"process":1,"type":"fail","f":"poll","value":[["poll",{"x":[[1,1]]}]]}"#;
    assert_eq!(verdict("", "", undone), "valid");
}

#[test]
fn a_producer_with_a_new_epoch_may_have_sent_it_again() {
    let judged = |field: &str| {
        let sent = format!(
            r#"{{"process":0,"type":"ok","f":"send","value":[["send","x",[0,1]]]{field}}}"#
        );
        let history = script(&format!("{sent}\n1 ok poll x:1@0,1@1"));
        check(&history, &Options::default()).expect("a verdict")
    };
    assert!(judged("").anomalies.contains_key("duplicate"));
    let renewed = judged(r#","epoch-bumped":true"#);
    assert!(renewed.anomalies.is_empty(), "{:?}", renewed.anomalies);
    assert!(renewed.allowed.contains_key("duplicate"));
    assert!(
        renewed
            .notes
            .iter()
            .any(|note| note.contains("bumped its epoch"))
    );
}

#[test]
fn repeated_observations_are_findings_and_not_notes() {
    let refused = r#"{"process":"sampler","type":"ok","f":"observation","value":
        {"kind":"sequence-refused","message":"a valid sequence number was rejected"}}"#;
    let refused = refused.replace('\n', "") + "\n";
    let text = format!("0 ok send x=1@0\n1 ok poll x:1@0\n{}", refused.repeat(12));
    let verdict = check(&script(&text), &Options::default()).expect("a verdict");
    assert_eq!(verdict.totals["sequence-refused"], 12);
    assert_eq!(verdict.notes, Vec::<String>::new());
}

#[test]
fn an_offset_reset_does_not_hide_the_corrupt_batch_that_caused_it() {
    let history = script(
        r#"
        0 ok send x=1@0 x=2@1
        1 ok poll x:1@0
        {"process":2,"type":"invoke","f":"drain","value":null}
        {"process":2,"type":"fail","f":"poll","value":[],"error":{"code":"_AUTO_OFFSET_RESET"}}
        {"process":2,"type":"ok","f":"drain","value":{"x":[0,0]},"error":{"message":"_BAD_MSG"}}
        "#,
    );
    let verdict = check(&history, &Options::default()).expect("a verdict");
    assert!(
        verdict.sentence.contains("; _BAD_MSG."),
        "{}",
        verdict.sentence
    );
}
