//! Tests finding names, explanation steps, and the errors for findings that do not exist.

use checker_history::script::script;
use serde_json::json;

use super::*;

const LOST: &str = "
    0 ok send x=1@0 x=2@1 x=3@2
    1 ok poll x:1@0,3@2
";

fn name(text: &str) -> Name {
    text.parse().expect("a name")
}

fn explained(text: &str, finding: &str, options: &Options) -> Explanation {
    explain(&script(text), options, &name(finding)).expect("a finding")
}

#[test]
fn a_wrong_count_is_explained_by_the_values_of_its_key() {
    let event = |name: &str, value: Json| {
        json!({"process": "sampler", "type": "ok", "f": name, "value": value}).to_string()
    };
    let config = json!({
        "guarantee": "exactly-once",
        "input-topic": "in",
        "application-outputs": [{"aggregate": "count"}],
    });
    let mut lines = vec![
        event("config", config),
        "0 ok send in-0=1@0 in-0=2@1".to_owned(),
        "1 ok poll in-0:1@0,2@1".to_owned(),
    ];
    let observations = [
        json!({"kind": "amounts", "inputs": [[1, "k", 1], [2, "k", 1]]}),
        json!({"kind": "totals", "records": {"out-0": [[0, "k", 3]]}}),
        json!({"kind": "totals", "records": {"out-0": [[1, "k", 4]]}}),
        json!({"kind": "end-of-output"}),
    ];
    lines.extend(observations.map(|value| event("observation", value)));
    let result = explained(&lines.join("\n"), "wrong-aggregate/1", &Options::default());
    let steps = result.steps.iter();
    let without_times = steps.map(|step| step.says.split_once(", ").expect("a time").1);
    assert_eq!(
        Vec::from_iter(without_times),
        [
            "the key's first input was sent.",
            "the key had a value that its inputs do not explain.",
            "the key's last value, 4, was read.",
            "the output had been read to its end.",
        ]
    );
}

#[test]
fn a_lost_write_step_by_step() {
    let result = explained(LOST, "lost-write/1", &Options::default());
    assert_eq!((result.number, result.total, result.allowed), (1, 1, false));
    assert!(result.clause.contains("never lost"), "{}", result.clause);
    assert!(
        result
            .sentence
            .starts_with("Message 2 of x was acknowledged at offset 1")
    );
    let says: Vec<_> = result.steps.iter().map(|step| step.says.as_str()).collect();
    assert_eq!(
        says,
        [
            "It was sent by operation 1 (producer 0, send, ok): it sent messages 1 at offset 0, 2 \
             at offset 1, 3 at offset 2 to x.",
            "A consumer read past its offset in operation 3 (consumer 1, poll, ok): it polled \
             messages 1 at offset 0, 3 at offset 2 from x.",
        ]
    );
    assert_eq!(
        result.operations[1].value,
        json!([["poll", {"x": [[0, 1], [2, 3]]}]])
    );
    assert!(result.picture.items.len() > 10);
}

#[test]
fn only_neighbouring_messages_of_a_large_batch_are_listed() {
    // Two interleaved keys, as in a batch for several partitions.
    let sent: String = (0..500).map(|n| format!(" x={n}@{n} y={n}@{n}")).collect();
    let read: String = (0..500)
        .map(|n| format!("{n}@{n}"))
        .filter(|one| one != "250@250")
        .collect::<Vec<_>>()
        .join(",");
    let result = explained(
        &format!("0 ok send{sent}\n1 ok poll x:{read}"),
        "lost-write/1",
        &Options::default(),
    );
    assert_eq!(
        result.steps[0].says,
        "It was sent by operation 1 (producer 0, send, ok): it sent messages 247 at offset 247, \
         248 at offset 248, 249 at offset 249, 250 at offset 250, 251 at offset 251, 252 at offset \
         252, and 494 more to x."
    );
    // A finding without a message is located by its offset.
    let text = format!("0 ok send{sent}\n1 ok poll x:7@250");
    let result = explained(&text, "inconsistent-offsets/1", &Options::default());
    let says: Vec<_> = result.steps.iter().map(|step| step.says.as_str()).collect();
    assert!(
        says[0].contains("it sent messages 247 at offset 247, 248 at offset 248"),
        "{says:?}"
    );
}

#[test]
fn a_full_read_is_one_step_with_its_polls() {
    let text = r#"
        0 ok send x=1@0 x=2@1
        1 ok poll x:1@0,2@1
        {"process":2,"type":"invoke","f":"drain"}
        2 ok poll x:1@0
        2 ok poll x:
        {"process":2,"type":"ok","f":"drain","value":{"x":[0,2]}}
    "#;
    let result = explained(text, "vanished/1", &Options::default());
    let of_pass: Vec<_> = result
        .steps
        .iter()
        .filter(|step| step.says.contains("consumer 2"))
        .collect();
    assert_eq!(of_pass.len(), 1, "{:#?}", result.steps);
    assert!(
        of_pass[0]
            .says
            .ends_with("it made a final read from offset 0 to 2, in 2 polls."),
        "{}",
        of_pass[0].says
    );
    // The full read's polls that returned other messages are not in the witness.
    assert_eq!(result.witness, [3, 9]);
}

#[test]
fn a_cycle_says_why_each_came_before_the_next() {
    let text = "
        0> txn
        1> txn
        0< ok txn x=1@7 y:2@0
        1< ok txn y=2 x:1@7
    ";
    let result = explained(text, "G1c", &Options::default());
    assert_eq!(
        result.steps[0].says,
        "T1 came before T2, because T2 read 1, which T1 sent to x at offset 7."
    );
    assert_eq!(
        result.steps[1].says,
        "T2 came before T1, because T1 read 2, which T2 sent to y at offset 0."
    );
}

#[test]
fn every_operation_that_it_takes_has_its_sentence() {
    let text = "
        0 ok send x=1@0 x=2@1 x=3@2
        1 ok poll x:1@0
        1 ok poll x:3@2
    ";
    let result = explained(text, "poll-skip", &Options::default());
    assert_eq!(result.witness, [1, 3, 5]);
    assert_eq!(
        result.steps[2].says,
        "It also involves operation 1 (producer 0, send, ok): it sent messages 1 at offset 0, 2 \
             at offset 1, 3 at offset 2 to x."
    );
    // A finding that names no operation is explained by those of its witness.
    let text = "0 ok send x=1@3\n1 ok poll x:2@3,1@4\n2 ok send x=2@3";
    let result = explained(text, "inconsistent-offsets", &Options::default());
    assert!(!result.steps.is_empty() && result.steps.len() == result.witness.len());
}

#[test]
fn what_counts_under_every_model_is_not_called_allowed() {
    let text = r#"{"type":"ok","f":"txn","process":1,"value":[["r","x",[77]]]}"#;
    let options = Options::default().with_model(Model::ListAppend);
    let result = explained(text, "unwritten-read", &options);
    assert!(!result.allowed);
    assert_eq!(
        result.clause,
        "only appended elements are read, under every model"
    );
}

#[test]
fn unseen_messages_are_named() {
    let result = explained("0 ok send x=7@0 x=8@1 y=9@0", "unseen", &Options::default());
    assert_eq!((result.number, result.total), (1, 1));
    assert_eq!(
        result.sentence,
        "Never polled: 2 messages of x (7, 8), 1 message of y (9)."
    );
}

#[test]
fn a_nonexistent_finding_is_a_clear_error() {
    let history = script(LOST);
    let error = |finding: &str| {
        let error = finding
            .parse::<Name>()
            .and_then(|name| explain(&history, &Options::default(), &name).map(|_| ()))
            .expect_err("no such finding");
        assert_eq!(error.exit_code(), 64);
        error.to_string()
    };
    assert!(error("lost-wirte/1").contains("did you mean `lost-write`?"));
    assert_eq!(
        error("lost-write/9"),
        "there is one lost-write: use lost-write/1"
    );
    assert!(error("lost-write/0").contains("lost-write/1 for the first"));
    assert_eq!(
        error("duplicate/1"),
        "the history shows no duplicate; it shows lost-write (1), int-poll-skip (1)"
    );
}

#[test]
fn a_message_from_end_to_end() {
    let result = trace(&script(LOST), &Options::default(), "x", "2").expect("a message");
    assert_eq!(result.findings, ["lost-write/1", "int-poll-skip/1"]);
    let kinds: Vec<_> = result
        .story
        .evidence
        .iter()
        .map(|piece| piece.kind.as_str())
        .collect();
    assert_eq!(kinds, ["sent", "acknowledged", "fetch"]);
    let result = trace(&script(LOST), &Options::default(), "x", "3").expect("a message");
    assert!(
        result
            .story
            .sentence
            .ends_with("every poll that covered its offset returned it.")
    );
    let error = trace(&script(LOST), &Options::default(), "x", "9").expect_err("no message");
    assert_eq!(error.to_string(), "x has no message 9 (3 messages)");
    let error = trace(&script(LOST), &Options::default(), "y", "9").expect_err("no key");
    assert!(error.to_string().contains("there is no key `y`"), "{error}");
    let lists = Options::default().with_model(Model::ListAppend);
    let error = trace(&script(LOST), &lists, "x", "2").expect_err("no log");
    assert!(error.to_string().contains("explain a finding"), "{error}");
}
