//! Alarms fire at the operation that reveals the anomaly, and never for a correct cluster.

use checker_simulate::{Injection, Plan, generate};

use super::*;
use crate::Conclusion;

fn lines(plan: &Plan) -> String {
    let mut bytes = Vec::new();
    generate(plan, &mut bytes).expect("writing to memory cannot fail");
    String::from_utf8(bytes).expect("histories are text")
}

fn plan(seed: u64) -> Plan {
    Plan {
        seed,
        operations: 1500,
        transactions: [0.0, 0.4][(seed % 2) as usize],
        failover: 0.02,
        ..Plan::default()
    }
}

#[test]
fn a_correct_cluster_never_alarms_and_the_verdict_is_that_of_a_check() {
    for seed in 0..6 {
        let mut session = Session::new(Options::default());
        for line in lines(&plan(seed)).lines() {
            let alarms = session.feed(line).expect("a good line");
            assert!(alarms.is_empty(), "seed {seed}: {alarms:?}");
        }
        let verdict = session
            .verdict()
            .expect("good options")
            .expect("it keeps all");
        assert_eq!(verdict.verdict, Conclusion::Valid, "{}", verdict.sentence);
        assert_eq!(session.unchecked(), None);
    }
}

#[test]
fn the_verdict_so_far_knows_what_is_in_flight() {
    let text = lines(&plan(1));
    let mut session = Session::new(Options::default());
    for (at, line) in text.lines().enumerate() {
        session.feed(line).expect("a good line");
        if at % 500 == 499 {
            let verdict = session
                .verdict()
                .expect("good options")
                .expect("it keeps all");
            let harmless = |kind: &String| kind == "unseen" || kind == "empty-transaction-graph";
            assert!(
                verdict.anomalies.keys().all(harmless),
                "{}",
                verdict.sentence
            );
        }
    }
}

#[test]
fn an_anomaly_raises_an_alarm_immediately() {
    for injection in [
        Injection::AbortedRead,
        Injection::UnwrittenRead,
        Injection::InconsistentOffsets,
        Injection::Duplicate,
        Injection::NonmonotonicPoll,
    ] {
        let plan = Plan {
            inject: vec![(injection, 0.01)],
            transactions: 0.0,
            ..plan(4)
        };
        let mut session = Session::new(Options::default());
        let mut kinds = Vec::new();
        for line in lines(&plan).lines() {
            let alarms = session.feed(line).expect("a good line");
            kinds.extend(alarms.iter().map(|alarm| alarm.kind.name()));
        }
        assert!(
            kinds.contains(&injection.name()),
            "{injection:?}: {kinds:?}"
        );
        assert!(session.violation().is_some(), "{injection:?}");
    }
}

#[test]
fn a_window_that_is_too_small_is_reported() {
    let mut session = Session::watching(Options::default(), 20);
    for line in lines(&plan(2)).lines() {
        let alarms = session.feed(line).expect("a good line");
        assert!(alarms.is_empty(), "{alarms:?}");
    }
    assert!(session.violation().is_none());
    let says = session
        .unchecked()
        .expect("the drains read what was forgotten");
    assert!(says.contains("window of 20 messages"), "{says}");
    assert!(session.verdict().expect("good options").is_none());
    assert!(session.builder.history.ops().is_empty(), "nothing is kept");
}

#[test]
fn a_line_that_is_no_event_is_named() {
    let mut session = Session::new(Options::default());
    session.feed("").expect("empty lines are passed over");
    let error = session
        .feed("{\"type\":\"ok\"}")
        .expect_err("it has no function");
    assert!(error.to_string().contains("line 2"), "{error}");
}

#[test]
fn what_a_later_election_may_excuse_is_no_violation_yet() {
    let feed = |lines: &[&str]| {
        let mut session = Session::new(Options::default());
        for line in lines {
            session.feed(line).expect("a good line");
        }
        session.violation().map(|alarm| alarm.kind.name())
    };
    let acks_1 = r#"{"process":"sampler","type":"ok","f":"config","value":{"acks":"1"}}"#;
    let sampled = r#"{"process":"sampler","type":"ok","f":"list-offsets","value":{"x":{"high-watermark":0,"epoch":1,"asked":1}}}"#;
    let sent = r#"{"process":0,"type":"ok","f":"send","value":[["send","x",[0,1]]]}"#;
    let other = r#"{"process":0,"type":"ok","f":"send","value":[["send","x",[0,2]]]}"#;
    let read = r#"{"process":1,"type":"ok","f":"poll","value":[["poll",{"x":[[0,2]]}]]}"#;
    assert_eq!(feed(&[acks_1, sampled, sent, other, read]), None);
    assert_eq!(
        feed(&[sampled, sent, other, read]),
        Some("inconsistent-offsets")
    );
    // A key that did not exist at the first operation.
    let unsent = r#"{"process":1,"type":"ok","f":"poll","value":[["poll",{"y":[[0,9]]}]]}"#;
    let end = r#"{"process":1,"type":"ok","f":"poll","value":[["poll",{"y":[[1,8]]}]]}"#;
    assert_eq!(feed(&[sampled, sent, unsent, end]), Some("unwritten-read"));
}
