//! Which moment and which fault an incident names.

use checker_base::Options;
use checker_history::script::script;
use serde_json::{Value as Json, json};

use crate::Incident;

const SECOND: i64 = 1_000_000_000;

fn event(second: i64, process: impl Into<Json>, stage: &str, f: &str, value: Json) -> Json {
    json!({"time": second * SECOND, "process": process.into(), "type": stage, "f": f, "value": value})
}

fn fault(id: i64, kind: &str, steps: [i64; 3], more: Json) -> Vec<Json> {
    let step = |(second, step): (i64, &str)| {
        let mut value = more.clone();
        (value["fault"], value["id"], value["step"]) = (json!(kind), json!(id), json!(step));
        event(second, "nemesis", "info", kind, value)
    };
    let names = ["effective", "healed", "verified"];
    steps.into_iter().zip(names).map(step).collect()
}

fn sample(second: i64, high_watermark: i64) -> Vec<Json> {
    let offsets = json!({"high-watermark": high_watermark, "leader": 1, "asked": 1, "epoch": 0});
    let invocation = event(second, "sampler", "invoke", "list-offsets", Json::Null);
    let completion = event(
        second,
        "sampler",
        "ok",
        "list-offsets",
        json!({"t-0": offsets}),
    );
    vec![invocation, completion]
}

fn send(second: i64) -> Vec<Json> {
    vec![
        event(second, 0, "invoke", "send", json!([["send", "t-0", 1]])),
        event(second, 0, "ok", "send", json!([["send", "t-0", [0, 1]]])),
    ]
}

fn refusal(second: i64) -> Vec<Json> {
    let value = json!({"kind": "sequence-refused", "partition": 0, "message": "refused"});
    vec![event(second, "sampler", "ok", "observation", value)]
}

fn incident(parts: &[Vec<Json>]) -> Incident {
    let mut events = parts.concat();
    events.sort_by_key(|event| event["time"].as_i64());
    let lines = Vec::from_iter(events.iter().map(Json::to_string));
    let verdict = crate::check(&script(&lines.join("\n")), &Options::default());
    verdict.expect("a verdict").incidents.remove(0)
}

#[test]
fn a_chained_fault_ends_when_it_is_healed_and_not_when_its_chain_ends() {
    let elections = fault(
        1,
        "elect-leaders",
        [2, 62, 63],
        json!({"chain": {}, "targets": []}),
    );
    let pause = fault(
        2,
        "pause",
        [8, 10, 64],
        json!({"chain": {}, "targets": [1]}),
    );
    let told = incident(&[send(1), sample(1, 1), elections, pause, refusal(60)]);
    assert_eq!(told.faults, ["1"]);
    assert!(told.headline.contains("during fault 1"), "{told:#?}");
}

#[test]
fn a_fault_that_is_over_stays_in_the_story_and_leaves_the_headline_to_our_own_request() {
    let deletion = ["invoke", "ok"].map(|stage| {
        event(
            30,
            2,
            stage,
            "delete-records",
            json!({"key": "t-0", "before": 1}),
        )
    });
    for (kind, ending) in [
        ("pause", "after DeleteRecords."),
        ("kill", "(kill, broker 1)."),
    ] {
        let earlier = fault(3, kind, [20, 24, 25], json!({"targets": [1]}));
        let told = incident(&[send(1), earlier, deletion.to_vec(), refusal(30)]);
        assert!(told.headline.ends_with(ending), "{told:#?}");
        assert_eq!(told.faults, ["3"]);
        let request = "A client asked to delete the records of partition 0 below offset 1.";
        assert_eq!(told.story[1].says, request);
    }
}

#[test]
fn a_fault_of_produce_requests_comes_before_a_later_one_of_other_requests() {
    let errors = |id, request, from| {
        let wire = json!({"request": request, "percent": 40});
        fault(
            id,
            "error-code",
            [from, 44, 45],
            json!({"wire": wire, "targets": [1]}),
        )
    };
    let (of_sends, other) = (errors(1, "produce", 41), errors(2, "alter-partition", 42));
    let told = incident(&[send(1), of_sends, other, refusal(43)]);
    assert_eq!(told.faults, ["1", "2"]);
}

#[test]
fn a_duplicate_is_dated_by_its_second_copy() {
    let poll = vec![
        event(40, 1, "invoke", "poll", json!([["poll"]])),
        event(
            40,
            1,
            "ok",
            "poll",
            json!([["poll", {"t-0": [[0, 1], [1, 1]]}]]),
        ),
    ];
    let kill = fault(1, "kill", [20, 24, 25], json!({"targets": [1]}));
    let told = incident(&[
        send(1),
        sample(2, 1),
        sample(19, 1),
        kill,
        sample(26, 2),
        poll,
    ]);
    assert_eq!((told.from, told.to), (Some(19 * SECOND), Some(26 * SECOND)));
    assert_eq!(
        (told.offsets, &told.faults[..]),
        (Some((1, 1)), &["1".to_owned()][..])
    );
}

#[test]
fn a_broker_that_was_found_down_is_dated_by_its_last_response() {
    let mut last_response = sample(32, 1);
    last_response[1]["asked"] = json!(1);
    let found = json!({"kind": "broker-exit", "broker": 1, "message": "broker 1 was found down"});
    let found = vec![event(154, "sampler", "ok", "observation", found)];
    let then = fault(1, "latency", [30, 35, 36], json!({"targets": [1]}));
    let later = fault(2, "latency", [100, 105, 106], json!({"targets": [1]}));
    let told = incident(&[then, last_response, later, found]);
    assert_eq!(
        (told.from, told.to),
        (Some(32 * SECOND), Some(154 * SECOND))
    );
    assert_eq!(told.faults, ["1"]);
    assert!(told.undecided.contains("from 32.00 s on"), "{told:#?}");
}
