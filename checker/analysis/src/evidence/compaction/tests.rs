//! The rules of compacted logs, through the analyses that use them.

use checker_history::script::script;
use serde_json::{Value as Json, json};

use crate::testing::forbidden;

/// The anomalies of a script in which each line takes a second, and tombstones stay for `seconds`.
/// Messages 10 to 19 have record key 1, and so on. Those that end in 9 are tombstones.
fn found(seconds: u64, text: &str) -> Vec<&'static str> {
    let settings = json!({"cleanup.policy": "compact", "delete.retention.ms": seconds * 1_000});
    let config = json!({"topic-config": settings});
    let mut lines =
        vec![json!({"process": "sampler", "type": "ok", "f": "config", "value": config})];
    let mut written = Vec::new();
    script(&format!("9 ok assign x\n{text}"))
        .write_to(&mut written)
        .expect("it is in memory");
    let events = serde_json::Deserializer::from_slice(&written).into_iter::<Json>();
    for (mut event, at) in events.map(|it| it.expect("JSON")).zip(1_i64..) {
        let micro_ops = event["value"].as_array().into_iter().flatten();
        let sent = micro_ops.filter(|it| it[0] == "send");
        let sent = Vec::from_iter(sent.filter_map(|it| it[2].as_i64().or(it[2][1].as_i64())));
        if !sent.is_empty() {
            let keys = Vec::from_iter(sent.iter().map(|it| [*it, it / 10]));
            event["record-keys"] = json!({"x": keys});
            event["tombstones"] =
                json!({"x": Vec::from_iter(sent.iter().filter(|it| *it % 10 == 9))});
        }
        (event["index"], event["time"]) = (json!(at), json!(at * 500_000_000));
        lines.push(event);
    }
    forbidden(&script(
        &Vec::from_iter(lines.iter().map(Json::to_string)).join("\n"),
    ))
}

/// A final read of offsets 0 to 8 that returns these messages.
fn final_read(messages: &str) -> String {
    format!("7> drain\n7 ok assign x\n7 ok poll x:{messages}\n7< ok drain x=0..9")
}

fn audit(broker: u8, records: &str) -> String {
    let log = format!(
        r#"{{"broker":{broker},"log-start":0,"log-end":9,"high-watermark":9,"records":{records}}}"#
    );
    format!(r#"{{"process":8,"type":"ok","f":"audit","value":{{"x":{log}}}}}"#)
}

const NOTHING: [&str; 0] = [];

#[test]
fn only_a_later_write_that_may_have_lasted_replaces_a_value() {
    for (later, read, is_lost) in [
        ("1 ok send x=11@2", ",11@2", false),
        ("1 ok txn x=11@2", ",11@2", false),
        ("1 info send x=11", ",11@2", false),
        // It may have been stored, and have expired since.
        ("1 info send x=19", "", false),
        ("1 ok send x=30@2", ",30@2", true),
        ("1 fail txn x=11@2", "", true),
        ("1 fail txn x=19@2", "", true),
        // The final read would have returned it.
        ("1 info send x=11", "", true),
        ("1 info txn x=11@2", "", true),
    ] {
        let read = final_read(&format!("20@1{read}"));
        let text = format!("0 ok send x=10@0 x=20@1\n2 ok poll x:10@0,20@1\n{later}\n{read}");
        assert_eq!(
            found(1, &text),
            &["vanished"][..usize::from(is_lost)],
            "{later}"
        );
    }
}

#[test]
fn a_poll_may_skip_a_message_only_after_its_successor_was_sent() {
    let (first, skip) = (
        "0 ok send x=20@0 x=10@1 x=30@2",
        "1 ok poll x:20@0\n1 ok poll x:30@2",
    );
    let (successor, all) = ("0 ok send x=11@3", "2 ok poll x:20@0,10@1,30@2,11@3");
    assert_eq!(found(1, &[first, successor, skip, all].join("\n")), NOTHING);
    assert_eq!(
        found(1, &[first, skip, successor, all].join("\n")),
        ["poll-skip"]
    );
}

#[test]
fn an_indeterminate_write_may_have_replaced_a_value_until_it_was_replaced_itself() {
    let text = "
        0 ok send x=20@0 x=10@1 x=30@2
        3 info send x=11
        1 ok poll x:20@0,30@2
        0 ok send x=12@4";
    assert_eq!(
        found(1, &format!("{text}\n{}", final_read("20@0,30@2,12@4"))),
        NOTHING
    );
}

#[test]
fn a_tombstone_stays_for_its_retention() {
    let text = format!("0 ok send x=19@0 x=20@1\n{}", final_read("20@1"));
    assert_eq!(found(1, &text), NOTHING);
    assert_eq!(found(60, &text), ["lost-write", "vanished"]);
}

#[test]
fn a_transaction_is_torn_only_if_it_lacks_a_latest_value() {
    let text = |later| {
        format!(
            "0 ok txn x=10@0 x=20@1\n0 ok txn x={later}@3\n{}",
            final_read(&format!("20@1,{later}@3"))
        )
    };
    assert_eq!(found(1, &text(11)), NOTHING);
    assert!(found(1, &text(30)).contains(&"torn-transaction"));
}

#[test]
fn a_deleted_key_returns_only_to_a_consumer_that_was_too_slow() {
    let (writes, idle) = ("0 ok send x=10@0 x=19@1 x=20@2", "5 ok poll x:\n".repeat(9));
    let read = |pause: &str| format!("1 ok assign x\n1 ok poll x:10@0\n{pause}1 ok poll x:20@2\n");
    let (quick, slow) = (read(""), read(&idle));
    assert_eq!(
        found(8, &format!("{writes}\n{idle}{quick}")),
        ["resurrected-key"]
    );
    assert_eq!(found(8, &format!("{writes}\n{idle}{slow}")), NOTHING);
    // The first read shows that the tombstone was gone when the second began.
    assert_eq!(
        found(
            8,
            &format!("{writes}\n{idle}{slow}{}", slow.replace("1 ok", "2 ok"))
        ),
        ["resurrected-key"]
    );
    let epoch = |epoch| format!("sample x hw=3 epoch={epoch} asked=1\n");
    let failover = format!("{writes}\n{idle}{}{}", epoch(0), read(&epoch(1)));
    assert_eq!(found(8, &failover), NOTHING);
}

#[test]
fn a_key_that_is_written_again_needs_no_tombstone() {
    let text = "
        0 ok send x=10@0 x=19@1 x=20@2 x=11@3
        1 ok assign x
        1 ok poll x:10@0,20@2
        2 ok poll x:20@2,11@3";
    assert_eq!(found(60, text), NOTHING);
}

#[test]
fn replicas_must_agree_on_the_latest_values() {
    let writes = "0 ok send x=10@0 x=11@1 x=20@2 x=29@3\n1 ok poll x:10@0,11@1,20@2,29@3";
    let whole = audit(1, "[[0,0,10],[1,0,11],[2,0,20],[3,0,null]]");
    let with = |records| found(0, &[writes, &whole, &audit(2, records)].join("\n"));
    assert_eq!(with("[[1,0,11]]"), NOTHING);
    assert_eq!(with("[[0,0,10]]"), ["replica-divergence"]);
    assert_eq!(with("[[1,0,11],[2,0,20]]"), ["resurrected-key"]);
}

/// The anomalies if both replicas hold `records` after `writes`.
fn found_on_disks(writes: &str, records: &str) -> Vec<&'static str> {
    // Only an audit that began after a write can prove its loss.
    let invocation = r#"{"process":8,"type":"invoke","f":"audit"}"#;
    let audits = [1, 2].map(|broker| format!("{invocation}\n{}", audit(broker, records)));
    found(60, &format!("{writes}\n{}", audits.join("\n")))
}

#[test]
fn a_record_without_a_value_on_disk_may_be_a_tombstone_but_no_other_message() {
    let writes = "0 ok send x=10@0 x=29@1\n1 ok poll x:10@0,29@1";
    let on_all_replicas = |records| found_on_disks(writes, records);
    assert_eq!(on_all_replicas("[[0,0,10],[1,0,null]]"), NOTHING);
    assert_eq!(on_all_replicas("[[0,0,10]]"), ["vanished"]);
    assert_eq!(on_all_replicas("[[0,0,null],[1,0,null]]"), ["vanished"]);
    let corrupt = r#"[[0,0,10],[1,0,null,{"corrupt":"checksum"}]]"#;
    assert_eq!(on_all_replicas(corrupt), ["vanished"]);
}

#[test]
fn a_record_of_a_later_epoch_is_not_the_tombstone_that_was_committed_at_its_offset() {
    let committed_in = |epoch: i64| {
        let writes = format!(
            "0 ok send x=10@0 x=29@1
            1 ok poll x:10@0,29@1
            sample x hw=2 epoch={epoch} leader=1 asked=1
            0 info send x=39"
        );
        found_on_disks(&writes, "[[0,0,10],[1,1,null]]")
    };
    assert_eq!(committed_in(1), NOTHING);
    assert_eq!(committed_in(0), ["vanished"]);
}
