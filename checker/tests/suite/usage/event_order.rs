//! Histories that are the concatenated logs of their clients, with times from a coarse clock.

use checker::api::{Model, Options, Verdict, check_path, check_reader};
use checker_simulate::{Injection, Plan, generate};
use serde_json::{Value as Json, json};

const MILLISECOND: i64 = 1_000_000;

/// One client's operation: its invocation and its completion.
fn operation(process: i64, (invoked, completed): (i64, i64), micro_op: Json) -> [Json; 2] {
    let function = &micro_op[0];
    let asked = match function.as_str() {
        Some("send") => json!(["send", micro_op[1], micro_op[2][1]]),
        _ => json!(["poll"]),
    };
    [("invoke", invoked, &asked), ("ok", completed, &micro_op)].map(|(kind, time, value)| {
        json!({"process": process, "type": kind, "f": function, "value": [value], "time": time})
    })
}

fn send(process: i64, times: (i64, i64), offset: i64) -> [Json; 2] {
    operation(process, times, json!(["send", "x", [offset, offset]]))
}

fn poll(process: i64, times: (i64, i64), offset: i64) -> [Json; 2] {
    operation(process, times, json!(["poll", {"x": [[offset, offset]]}]))
}

fn high_watermark(process: i64, (invoked, completed): (i64, i64), offset: i64) -> [Json; 2] {
    let response = json!({"x": {"high-watermark": offset, "epoch": 1}});
    [("invoke", invoked, json!(null)), ("ok", completed, response)].map(|(kind, time, value)| {
        json!({"process": process, "type": kind, "f": "list-offsets", "value": value, "time": time})
    })
}

fn text(events: &[Json]) -> String {
    events.iter().map(|event| format!("{event}\n")).collect()
}

fn verdict(events: &[Json], options: &Options) -> Verdict {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, text(events)).expect("it can be written");
    check_path(file.path(), options).expect("it can be read")
}

/// The names of the anomalies that were found.
fn names(verdict: &Verdict) -> Vec<String> {
    let json = serde_json::to_value(verdict).expect("JSON");
    let anomalies = json["anomalies"].as_object().expect("an object");
    anomalies.keys().cloned().collect()
}

fn found(operations: &[[Json; 2]]) -> Vec<String> {
    names(&verdict(&operations.concat(), &Options::default()))
}

const NOTHING: [&str; 0] = [];

#[test]
fn a_read_is_early_only_if_its_time_is_below_that_of_its_send() {
    let logs = |sent| [poll(1, (10, 20), 0), send(0, (sent, 30), 0)];
    assert_eq!(found(&logs(20)), NOTHING);
    assert_eq!(found(&logs(21)), ["G1c-realtime"]);

    let stream = text(&logs(20).concat());
    let streamed = check_reader(stream.as_bytes(), "-", &Options::default());
    assert_eq!(names(&streamed.expect("it can be read")), NOTHING);

    // An index tells the order that the times do not.
    let mut numbered = logs(20).concat();
    for (index, event) in numbered.iter_mut().enumerate() {
        event["index"] = json!(index);
    }
    let verdict = verdict(&numbered, &Options::default());
    assert_eq!(names(&verdict), ["G1c-realtime"]);
}

#[test]
fn a_watermark_is_stale_only_if_it_was_requested_after_the_acknowledgement() {
    let logs = |process, asked| {
        let sample = high_watermark(process, (asked, 30), 0);
        found(&[poll(2, (40, 50), 0), send(0, (10, 20), 0), sample])
    };
    assert_eq!(logs(1, 15), NOTHING);
    assert_eq!(logs(1, 20), NOTHING);
    assert_eq!(logs(1, 21), ["stale-watermark"]);
    // One client has all events of that time.
    assert_eq!(logs(0, 20), ["stale-watermark"]);
}

#[test]
fn the_first_operation_may_take_no_time() {
    let ms = |ms| ms * MILLISECOND;
    let logs = [poll(1, (ms(20), ms(30)), 0), send(0, (ms(10), ms(10)), 0)];
    assert_eq!(found(&logs), NOTHING);
}

#[test]
fn the_first_invocation_is_concurrent_with_those_of_its_time() {
    let with_epoch = |epoch: i64, mut events: [Json; 2]| {
        for event in &mut events {
            event["producer"] = json!([7, epoch]);
        }
        events
    };
    let logs = |older| {
        found(&[
            with_epoch(4, send(0, (10, 30), 1)),
            poll(2, (40, 50), 0),
            poll(2, (60, 70), 1),
            with_epoch(3, send(1, (older, 20), 0)),
        ])
    };
    assert_eq!(logs(10), NOTHING);
    assert_eq!(logs(11), ["zombie-write"]);
}

#[test]
fn a_drain_does_not_enclose_the_poll_before_it() {
    let drain = |kind: &str, time: i64, value: Json| json!({"process": 5, "type": kind, "f": "drain", "value": value, "time": time});
    let logs = [
        &poll(1, (30, 40), 0)[..],
        &poll(5, (30, 30), 0),
        &[drain("invoke", 30, json!(null))],
        &poll(5, (30, 31), 0),
        &[drain("ok", 32, json!({"x": [0, 1]}))],
        &send(0, (1, 2), 0),
    ];
    let verdict = verdict(&logs.concat(), &Options::default());
    assert_eq!(names(&verdict), NOTHING);
}

#[test]
fn jitter_does_not_keep_a_stream_from_its_verdict() {
    let s = |seconds: i64| seconds * 1_000 * MILLISECOND;
    let events = [
        poll(1, (s(1), s(2)), 0),
        send(0, (s(3), s(4)), 0),
        send(2, (s(4) - 50, s(5)), 1),
        poll(1, (s(6), s(7)), 1),
    ];
    let stream = text(&events.concat());
    let verdict = check_reader(stream.as_bytes(), "-", &Options::default());
    assert_eq!(names(&verdict.expect("it can be read")), ["G1c-realtime"]);
}

#[test]
fn a_file_in_time_order_also_orders_equal_times() {
    let in_order = [
        send(0, (10, 20), 0),
        high_watermark(1, (20, 30), 0),
        poll(2, (40, 50), 0),
    ];
    assert_eq!(found(&in_order), ["stale-watermark"]);
}

#[test]
fn logs_are_sorted_even_if_their_order_is_possible() {
    let logs = [
        send(0, (10, 20), 0),
        high_watermark(1, (1, 5), 0),
        poll(2, (40, 60_000), 0),
    ];
    assert_eq!(found(&logs), NOTHING);
}

#[test]
fn a_small_step_back_in_a_long_history_is_sorted_if_it_is_impossible() {
    let flushed_late = [
        poll(1, (10, 20), 0),
        send(0, (5, 15), 0),
        send(0, (900_000_000, 900_000_001), 1),
        poll(1, (900_000_002, 900_000_003), 1),
    ];
    assert_eq!(found(&flushed_late), NOTHING);
}

#[test]
fn an_impossible_order_that_cannot_be_sorted_is_refused() {
    let stream = text(&[poll(1, (30, 40), 0), send(0, (10, 20), 0)].concat());
    let error = check_reader(stream.as_bytes(), "-", &Options::default()).expect_err("refused");
    assert!(error.to_string().contains("give a file"), "{error}");

    let mut in_parts = Options::default();
    in_parts.memory = Some(4 << 20);
    let plan = Plan {
        operations: 20_000,
        ..Plan::default()
    };
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, text(&concatenated(&plan, 1))).expect("it can be written");
    let error = check_path(file.path(), &in_parts).expect_err("refused");
    assert!(error.to_string().contains("too many to sort"), "{error}");
}

/// A simulated history as the logs of its clients, with `per_tick` events at each time.
fn concatenated(plan: &Plan, per_tick: i64) -> Vec<Json> {
    let mut bytes = Vec::new();
    generate(plan, &mut bytes).expect("it fits into memory");
    let lines = bytes.split(|&byte| byte == b'\n');
    let events = lines.filter(|line| !line.is_empty()).zip(0..);
    let mut events = Vec::from_iter(events.map(|(line, at): (_, i64)| {
        let mut event: Json = serde_json::from_slice(line).expect("an event");
        event.as_object_mut().expect("an object").remove("index");
        event["time"] = json!(at / per_tick * MILLISECOND);
        event
    }));
    events.sort_by_cached_key(|event| (event["f"] != "config", event["process"].to_string()));
    events
}

#[test]
fn a_correct_cluster_is_valid_by_any_clock() {
    for (seed, per_tick) in (0..).zip([2, 3, 7, 20, 60, 300].repeat(3)) {
        let (model, transactions) = match seed / 6 {
            0 => (Model::Kafka, 0.0),
            1 => (Model::Kafka, 0.5),
            _ => (Model::ListAppend, 1.0),
        };
        let plan = Plan {
            seed,
            model,
            transactions,
            ..Plan::default()
        };
        let mut options = Options::default();
        options.model = model;
        let verdict = verdict(&concatenated(&plan, per_tick), &options);
        assert_eq!(names(&verdict), NOTHING, "seed {seed}");
    }
}

#[test]
fn a_stale_watermark_shows_by_a_coarse_clock() {
    let plan = Plan {
        inject: vec![(Injection::StaleWatermark, 0.05)],
        ..Plan::default()
    };
    let found = names(&verdict(&concatenated(&plan, 7), &Options::default()));
    assert!(found.contains(&"stale-watermark".to_owned()), "{found:?}");
}
