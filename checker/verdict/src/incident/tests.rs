//! Scripted histories, each with the story that it must get.

use checker_base::Options;
use checker_history::script::script;

use crate::{Verdict, check};

const ISOLATION: &str = concat!(
    r#"{"process":"nemesis","type":"info","f":"partition","value":{"fault":"partition","id":3,"#,
    r#""step":"effective","shape":"isolate","targets":[2],"links":[[2,1],[1,2]]}}"#
);

fn checked(text: &str, options: &Options) -> Verdict {
    check(&script(text), options).expect("a verdict")
}

fn story(verdict: &Verdict) -> Vec<&str> {
    Vec::from_iter(verdict.incidents[0].story.iter().map(|it| it.says.as_str()))
}

fn lost_after_an_election() -> String {
    lost_after_isolation(101)
}

/// The lost messages are sent `ms` after the isolation began.
fn lost_after_isolation(ms: i64) -> String {
    let isolation = ISOLATION.replacen('{', r#"{"time":0,"#, 1);
    let send = serde_json::json!({"process": 0, "type": "invoke", "f": "send",
        "time": ms * 1_000_000, "value": [["send", "t-0", 2], ["send", "t-0", 3]]});
    format!(
        "sample t-0 hw=0 epoch=1 leader=2 asked=2
         0 ok send t-0=1@0
         {isolation}
         {send}
         0< ok send t-0=2@1 t-0=3@2
         sample t-0 hw=3 epoch=1 leader=2 asked=2
         sample t-0 hw=1 epoch=2 leader=1 asked=1
         0 ok send t-0=4@1 t-0=5@2 t-0=6@3
         sample t-0 hw=4 epoch=2 leader=1 asked=1
         1 ok poll t-0:1@0,4@1,5@2,6@3"
    )
}

#[test]
fn a_story_says_which_broker_was_the_coordinator() {
    let with_role = r#""role":"group-coordinator","targets""#;
    let history = lost_after_an_election().replace(r#""targets""#, with_role);
    let verdict = checked(&history, &Options::default());
    let story = story(&verdict).join("\n");
    assert!(
        story.contains("isolated broker 2 (the group's coordinator)"),
        "{story}"
    );
}

#[test]
fn the_crash_of_a_client_is_not_said_to_hit_the_cluster() {
    let history = lost_after_an_election()
        .replace(r#""partition""#, r#""client-crash""#)
        .replace(r#""shape":"isolate""#, r#""client":{"role":"producer"}"#);
    let verdict = checked(&history, &Options::default());
    let story = story(&verdict).join("\n");
    assert!(story.contains("killed a producer"), "{story}");
}

#[test]
fn an_incomplete_read_is_dated_by_that_read() {
    let history = format!(
        r#"0 ok send t-0=1@0
        1 ok poll t-0:1@0
        {ISOLATION}
        2> drain
        {{"process":2,"type":"ok","f":"drain","value":{{"t-0":[0,0]}},"error":{{"code":"_SHORT"}}}}"#
    );
    let verdict = checked(&history, &Options::default());
    let headline = &verdict.incidents[0].headline;
    assert!(
        headline.contains("could not be read again") && headline.contains("fault 3"),
        "{headline}"
    );
}

#[test]
fn wrong_offsets_are_not_blamed_on_a_later_fault() {
    let history = format!(
        "0 ok send t-0=1@0
        0 ok send t-0=2@0
        1 ok poll t-0:1@0,2@1
        {ISOLATION}
        0 ok send t-0=3@0
        1 ok poll t-0:3@2"
    );
    let headline = checked(&history, &Options::default()).headline();
    assert!(
        headline.contains("wrong offset") && !headline.contains("fault 3"),
        "{headline}"
    );
}

#[test]
fn a_loss_and_all_that_follows_from_it_are_one_story() {
    let verdict = checked(&lost_after_an_election(), &Options::default());
    assert!(verdict.anomalies.len() >= 4, "{:?}", verdict.totals);
    assert_eq!(verdict.incidents.len(), 1, "{:#?}", verdict.incidents);
    assert_eq!(
        verdict.headline(),
        "Invalid: 2 acknowledged messages of partition 0 were lost after fault 3 (network \
         partition, broker 2)."
    );
    assert_eq!(
        story(&verdict)[..3],
        [
            "Fault 3 (network partition) isolated broker 2.",
            "Broker 2 (leader epoch 1) acknowledged offsets 1 to 2 of partition 0.",
            "Broker 1 replaced broker 2 as the leader (leader epoch 2), without those records.",
        ]
    );
    let incident = &verdict.incidents[0];
    assert_eq!(
        story(&verdict).last(),
        Some(&"2 messages were lost before any poll, and perhaps never stored.")
    );
    assert_eq!(
        (incident.offsets, &incident.brokers[..]),
        (Some((1, 2)), &[2, 1][..])
    );
    assert!(verdict.anomalies.keys().all(|name| incident.has(name)));
}

#[test]
fn a_story_counts_the_losses_that_the_verdict_does_not_list() {
    let options = Options::default().with_limit(1);
    let verdict = checked(&lost_after_an_election(), &options);
    assert!(
        verdict
            .headline()
            .starts_with("Invalid: 2 acknowledged messages")
    );
}

#[test]
fn a_dirty_read_is_not_blamed_on_deduplication() {
    let text = format!(
        "sample t-0 hw=0 epoch=1 leader=2 asked=2
         {ISOLATION}
         0> send t-0=1
         1 ok poll t-0:1@0
         sample t-0 hw=0 epoch=2 leader=1 asked=1
         2 ok send t-0=2@0
         0< ok send t-0=1@1
         sample t-0 hw=2 epoch=2 leader=1 asked=1
         3 ok poll t-0:2@0,1@1"
    );
    let verdict = checked(&text, &Options::default());
    assert_eq!(verdict.incidents.len(), 1, "{:#?}", verdict.incidents);
    let incident = &verdict.incidents[0];
    assert!(incident.has("duplicate") && incident.has("inconsistent-offsets"));
    assert!(
        incident
            .headline
            .starts_with("1 polled message of partition 0 was overwritten")
    );
    assert!(incident.likely_cause.starts_with("A dirty read"));
}

#[test]
fn no_leader_change_and_no_fault_is_told_that_the_history_does_not_show() {
    let text = "sample t-0 hw=0 epoch=1 leader=1 asked=1
                sample t-0 hw=0 epoch=2 leader=2 asked=2
                0 ok send t-0=1@0 t-0=2@1
                sample t-0 hw=2 epoch=2 leader=2 asked=2
                0 ok send t-0=3@0
                sample t-0 hw=2 epoch=2 leader=2 asked=2
                1 ok poll t-0:3@0,2@1";
    let verdict = checked(text, &Options::default());
    let story = story(&verdict).join(" ");
    assert!(
        story.contains("Other messages were first seen at offset 0."),
        "{story}"
    );
    assert!(
        !story.contains("leader") && !verdict.headline().contains("fault"),
        "{story}"
    );
}

#[test]
fn a_loss_in_the_final_restart_is_not_blamed_on_an_earlier_fault() {
    let healed = ISOLATION.replace("effective", "verified");
    let text = format!(
        r#"{ISOLATION}
           0 ok send t-0=1@0
           {healed}
           1 ok poll t-0:1@0
           {{"process":"sampler","type":"ok","f":"phase","value":"restart"}}
           0 ok send t-0=2@0
           2 ok poll t-0:2@0"#
    );
    let verdict = checked(&text, &Options::default());
    assert!(
        verdict
            .headline()
            .ends_with(" after the restart of all brokers.")
    );
    assert!(story(&verdict).contains(&"All brokers were restarted, as at the end of every run."));
    assert!(verdict.incidents[0].faults.is_empty());
}

#[test]
fn different_events_have_their_own_incidents_and_a_loss_comes_first() {
    let text = "0 ok send t-1=1@0
                1 ok poll t-1:1@0,1@1
                0 ok send t-0=1@0 t-0=2@1
                2 ok poll t-0:2@1";
    let verdict = checked(text, &Options::default());
    let keys = Vec::from_iter(verdict.incidents.iter().map(|it| it.key.as_deref()));
    assert_eq!(keys, [Some("t-0"), Some("t-1")]);
}

#[test]
fn a_valid_history_has_none_and_its_sentence_is_its_headline() {
    let verdict = checked("0 ok send x=1@0\n1 ok poll x:1@0", &Options::default());
    assert!(verdict.incidents.is_empty());
    assert_eq!(verdict.headline(), verdict.sentence);
}

#[test]
fn kafka_17754_is_not_named_where_it_is_ruled_out() {
    use serde_json::json;
    for (profile, version, is_named) in [("safe", 1, true), ("safe", 2, false), ("txn", 1, false)] {
        let config = json!({"profile": profile, "transaction-version": version});
        let config = json!({"process": "sampler", "type": "ok", "f": "config", "value": config});
        let wire = json!({"wire": "delay-request", "request": "end-txn", "percent": 40});
        let fault = json!({"fault": "delay-request", "id": 1, "step": "effective", "wire": wire});
        let fault =
            json!({"process": "nemesis", "type": "info", "f": "delay-request", "value": fault});
        let text =
            format!("{config}\n{fault}\n0 ok txn x=1@0\n0 fail txn x=2@2\n1 ok poll x:1@0,2@2");
        let history = checker_history::script::script(&text);
        let verdict = crate::check(&history, &Default::default()).expect("a verdict");
        let cause = &verdict.incidents[0].likely_cause;
        assert_eq!(cause.contains("KAFKA-17754"), is_named, "{config}: {cause}");
        let ticket = verdict.incidents[0].ticket.as_deref();
        assert_eq!(ticket, is_named.then_some("KAFKA-17754"), "{config}");
    }
}

/// A transaction of one producer and epoch, which writes its offset as the value.
fn transaction_at(offset: u32, outcome: &str) -> String {
    use serde_json::json;
    let of_type = |kind: &str, send| {
        let sends = [send];
        json!({"process": 0, "type": kind, "f": "txn", "producer": [7, 0], "value": sends})
    };
    let invocation = of_type("invoke", json!(["send", "x", offset]));
    let completion = of_type(outcome, json!(["send", "x", [offset, offset]]));
    format!("{invocation}\n{completion}")
}

fn delay_of(request: &str, step: &str) -> serde_json::Value {
    use serde_json::json;
    let wire = json!({"wire": "delay-request", "request": request, "percent": 40});
    let fault = json!({"fault": "delay-request", "id": 1, "step": step, "wire": wire});
    json!({"process": "nemesis", "type": "info", "f": "delay-request", "value": fault})
}

#[test]
fn kafka_19446_is_named_only_where_a_late_marker_can_have_committed() {
    for (version, request, earlier, is_named) in [
        (1, "write-txn-markers", "ok", true),
        (1, "write-txn-markers", "fail", false),
        (2, "write-txn-markers", "ok", false),
        (1, "alter-partition", "ok", false),
    ] {
        let config = event(
            "config",
            serde_json::json!({"transaction-version": version}),
        );
        let fault = delay_of(request, "effective");
        let first = transaction_at(0, earlier);
        let second = transaction_at(2, "fail");
        let text = format!("{config}\n{fault}\n{first}\n{second}\n1 ok poll x:0@0,2@2");
        let verdict = checked(&text, &Options::default());
        let ticket = verdict.incidents[0].ticket.as_deref();
        assert_eq!(ticket, is_named.then_some("KAFKA-19446"), "{text}");
    }
}

#[test]
fn kafka_19446_is_not_blamed_for_an_aborted_read_after_its_fault() {
    let lines = [
        event("config", serde_json::json!({"transaction-version": 1})).to_string(),
        delay_of("write-txn-markers", "effective").to_string(),
        transaction_at(0, "ok"),
        transaction_at(2, "fail"),
        delay_of("write-txn-markers", "healed").to_string(),
        transaction_at(4, "fail"),
        "1 ok poll x:0@0,2@2,4@4".to_owned(),
    ];
    let verdict = checked(&lines.join("\n"), &Options::default());
    let mut incidents = verdict.incidents.iter();
    assert!(incidents.any(|incident| incident.has("G1a") && incident.ticket.is_none()));
}

#[test]
fn only_a_long_absence_explains_a_missing_tombstone() {
    use serde_json::json;
    let at = |seconds: i64, mut event: serde_json::Value| {
        event["time"] = json!(seconds * 1_000_000_000);
        event.to_string()
    };
    let cause_after = |seconds: i64| {
        let topic = json!({"cleanup.policy": "compact", "delete.retention.ms": 60_000});
        let config = json!({"topic-config": topic, "replication-factor": 3});
        let kill = |step| {
            let value = json!({"fault": "kill", "id": 1, "step": step, "targets": [1]});
            json!({"process": "nemesis", "type": "info", "f": "kill", "value": value})
        };
        let send = |kind, value| {
            json!({"process": 0, "type": kind, "f": "send", "value": value,
                "record-keys": {"x-0": [[1, "a"], [2, "a"], [3, "b"]]}, "tombstones": {"x-0": [2]}})
        };
        let sent = [1, 2, 3].map(|value| json!(["send", "x-0", value]));
        let stored = [1, 2, 3].map(|value| json!(["send", "x-0", [value - 1, value]]));
        let audit = json!({"process": "sampler", "type": "invoke", "f": "audit", "value": null});
        let log = json!({"broker": 1, "log-start": 0, "log-end": 3, "high-watermark": 3,
            "records": [[0, 0, 1], [2, 0, 3]]});
        let events = [
            at(0, event("config", config)),
            at(0, kill("effective")),
            at(0, send("invoke", json!(sent))),
            at(1, send("ok", json!(stored))),
            at(seconds, kill("healed")),
            at(seconds, kill("verified")),
            at(100, audit),
            at(100, event("audit", json!({"x-0": log}))),
        ];
        let verdict = checked(&events.join("\n"), &Options::default());
        verdict.incidents[0].likely_cause.clone()
    };
    assert!(cause_after(31).contains("before that broker had fetched it"));
    assert_eq!(cause_after(29), "");
}

#[test]
fn kafka_15591_needs_a_producer_that_the_partition_does_not_know() {
    use serde_json::json;
    let is_blamed = |first_producer: i64, idle_expiry: &str| {
        let brokers = json!({"producer.id.expiration.ms": idle_expiry});
        let config = json!({"idempotence": true, "topic-config": {}, "broker-config": brokers});
        let drain = |kind, value| json!({"process": 5, "type": kind, "f": "drain", "value": value});
        let lines = [
            event("config", config).to_string(),
            format!("{first_producer} ok send x=1@0"),
            delay_of("produce", "effective").to_string(),
            "0 ok send x=2".to_owned(),
            delay_of("produce", "healed").to_string(),
            "0 ok send x=3@1".to_owned(),
            "sample x hw=2 epoch=0 asked=1".to_owned(),
            drain("invoke", json!(null)).to_string(),
            "5 ok poll x:1@0,3@1".to_owned(),
            drain("ok", json!({"x": [0, 2]})).to_string(),
        ];
        let verdict = checked(&lines.join("\n"), &Options::default());
        verdict.incidents[0].ticket.as_deref() == Some("KAFKA-15591")
    };
    assert!(is_blamed(1, "86400000"));
    assert!(!is_blamed(0, "86400000"));
    assert!(is_blamed(0, "0"));
}

fn event(f: &str, value: serde_json::Value) -> serde_json::Value {
    serde_json::json!({"process": "sampler", "type": "ok", "f": f, "value": value})
}

#[test]
fn a_missing_message_is_told_by_what_became_of_it() {
    let records = [[0, 0, 1], [1, 0, 2]];
    let audit = event(
        "audit",
        serde_json::json!({"t-0": {"broker": 1, "records": records}}),
    );
    let skipped = "0 ok send t-0=1@0 t-0=2@1\n1 ok poll t-0:2@1";
    let corrupt = r#"{"process":1,"type":"ok","f":"poll",
        "value":[["poll",{"t-0":[[0,null,{"corrupt":"checksum"}],[1,2]]}]]}"#
        .replace('\n', "");
    for (text, words) in [
        (skipped, "was lost before any poll"),
        (&format!("{skipped}\n{audit}"), "was stored but not served"),
        (
            "0 ok send t-0=1@0\n2 ok send t-0=2@0\n1 ok poll t-0:1@0",
            "of partition 0 was never stored",
        ),
        (
            "0 ok send t-0=1@0\n2 ok send t-0=2@0\n1 ok poll t-0:1@0,2@1",
            "at the wrong offset",
        ),
        (
            &format!("0 ok send t-0=1@0 t-0=2@1\n{corrupt}"),
            "was served changed",
        ),
        (
            "0 ok send t-0=1@0 t-0=2@1\n1 ok poll t-0:1@0,2@1
          2> drain\n2 ok poll t-0:2@1\n2< ok drain t-0=0..2",
            "stored and polled, and then lost",
        ),
    ] {
        let verdict = checked(text, &Options::default());
        let told = verdict.headline() + &story(&verdict).join(" ");
        assert!(
            told.contains(words) && verdict.incidents.len() == 1,
            "{words}: {:#?}",
            verdict.incidents
        );
    }
}

#[test]
fn an_election_is_told_and_blamed_only_where_there_are_replicas() {
    for (replicas, is_told) in [(3, true), (1, false)] {
        let config = event(
            "config",
            serde_json::json!({"replication-factor": replicas}),
        );
        let verdict = checked(
            &format!("{config}\n{}", lost_after_an_election()),
            &Options::default(),
        );
        let incident = &verdict.incidents[0];
        assert_eq!(story(&verdict).join(" ").contains("as the leader"), is_told);
        assert_eq!(incident.likely_cause.contains("be elected"), is_told);
        assert_eq!(incident.undecided.is_empty(), is_told);
    }
}

#[test]
fn a_link_that_was_only_just_cut_decides_no_cause() {
    let verdict = checked(&lost_after_isolation(99), &Options::default());
    assert_eq!(verdict.incidents[0].likely_cause, "");
    assert!(verdict.incidents[0].undecided.contains("truncated"));
}

#[test]
fn one_event_on_several_partitions_is_one_incident() {
    let text = format!(
        "{ISOLATION}\n0 ok send t-0=1@0 t-0=2@1 t-1=1@0 t-1=2@1\n1 ok poll t-0:2@1 t-1:2@1"
    );
    let verdict = checked(&text, &Options::default());
    let [incident] = &verdict.incidents[..] else {
        panic!("{:#?}", verdict.incidents)
    };
    assert!(
        incident
            .headline
            .starts_with("2 acknowledged messages of 2 partitions were lost")
    );
    assert_eq!(
        (incident.key.as_deref(), &incident.other_keys[..]),
        (Some("t-0"), &["t-1".to_owned()][..])
    );
}

#[test]
fn a_valid_verdict_counts_its_transactions() {
    let fenced = r#"{"process":0,"type":"fail","f":"txn","value":[["send","x",3]],
        "error":{"code":"_ABORTED","cause":{"code":"PRODUCER_FENCED"}}}"#
        .replace('\n', "");
    let text = format!("0 ok txn x=1@0\n0 fail txn x=2\n{fenced}\n1 ok poll x:1@0");
    let sentence = checked(&text, &Options::default()).sentence;
    assert!(
        sentence.ends_with("1 committed, 1 aborted, 1 fenced."),
        "{sentence}"
    );
}

#[test]
fn a_broker_that_is_added_and_removed_is_the_cause_only_of_its_own_reassignment() {
    let failed_recovery = |value: serde_json::Value| {
        let mut recovery = serde_json::json!({"process": "sampler", "f": "recovered"});
        recovery["type"] = "fail".into();
        recovery["value"] = value;
        recovery
    };
    let contradictory =
        failed_recovery(serde_json::json!({"missing": "partition 0", "added-and-removed": [2]}));
    let stuck = failed_recovery(serde_json::json!({"missing": "partition 1"}));
    let is_named = |recoveries: String| {
        let history = format!("0 ok send t-0=1@0\n1 ok poll t-0:1@0\n{recoveries}");
        let verdict = checked(&history, &Options::default());
        let cause = &verdict.incidents[0].likely_cause;
        cause.contains("both adding and removing")
    };
    assert!(is_named(format!("{contradictory}\n{contradictory}")));
    assert!(!is_named(format!("{stuck}")));
    assert!(!is_named(format!("{contradictory}\n{stuck}")));
}
