//! Reassignments on the simulated reference broker.

use serde_json::{Value as Json, json};

use crate::ci::{read, step};

/// The new replica is frozen while it is asked for, and the leader is killed meanwhile.
fn held(change: &str) -> String {
    format!(
        "[[chain]]
         at-ms = 1_000
         [[chain.fault]]
         kind = 'pause'
         target = {{ role = 'replica', which = 'spare' }}
         until = 'last-fault'
         for-ms = 500
         [[chain.fault]]
         kind = 'reassign'
         partition = 0
         change = '{change}'
         for-ms = 300
         [[chain.fault]]
         wait-ms = 500
         kind = 'kill'
         target = {{ role = 'leader', partition = 0 }}
         for-ms = 2_000"
    )
}

/// Returns the exit code, the output, and what was executed.
fn run(schedule: &str, flags: &str) -> (i32, String, Json) {
    let dir = tempfile::tempdir().expect("a folder");
    std::fs::write(dir.path().join("move.toml"), schedule).expect("a schedule file");
    let words = format!(
        "--runtime sim --schedule move.toml --seed 1 --partitions 1 --time 3 --messages 1 \
         --rate 40 --out out {flags}"
    );
    let (code, output, errors) = step(dir.path(), &words);
    let executed = match code {
        0..=4 => serde_json::from_str(&read(dir.path(), "out/latest/schedule.json")).expect("JSON"),
        _ => Json::Null,
    };
    (
        code,
        format!("{output}{errors}"),
        executed["executed"].clone(),
    )
}

#[test]
fn a_move_survives_the_failure_of_its_leader_and_a_cancelled_one_is_undone() {
    for (change, end) in [("move-leader", "to"), ("cancel", "from")] {
        let (code, output, executed) = run(&held(change), "--brokers 4");
        assert_eq!(code, 0, "{output}");
        let measured = &executed[1]["measured"];
        let sorted = |list: &Json| {
            let mut ids: Vec<u32> = serde_json::from_value(list.clone()).expect("ids");
            ids.sort_unstable();
            ids
        };
        let verified = &measured["verified"];
        assert_eq!(
            sorted(&verified["replicas"]),
            sorted(&measured["about"][end])
        );
        assert_ne!(verified["records-read"], json!(0), "{verified}");
    }
}

#[test]
fn a_move_that_completes_before_its_replica_has_the_records_is_caught() {
    let flags = "--replication-factor 1 --seeded-bug move-completes-early";
    let (code, output, _) = run(&held("move-leader"), flags);
    assert_eq!(code, 1, "{output}");
}

/// While it moves, a sole replica has a successor, which need not have what acks=1 acknowledged.
#[test]
fn a_sole_replica_that_moves_promises_no_more_than_acks_1() {
    let flags = "--replication-factor 1 --acks 1 --durability fsync";
    let (code, output, _) = run(&held("move-leader"), flags);
    assert_eq!(code, 0, "{output}");
    assert!(output.contains("acks1"), "{output}");
}

#[test]
fn an_impossible_move_is_refused_or_skipped() {
    let to = |replicas: &str| {
        format!(
            "[[fault]]\nat-ms = 500\nfor-ms = 500\nkind = 'reassign'\npartition = 0\n{replicas}"
        )
    };
    let (code, output, _) = run(&to("replicas = [1, 7]"), "--brokers 3");
    assert!(code > 5 && output.contains("move.toml:6:"), "{output}");
    assert!(output.contains("there is no node 7"), "{output}");
    let (_, output, executed) = run(&to("replicas = [1]"), "--brokers 3");
    assert!(output.contains("Vacuous: "), "{output}");
    let why = "min.insync.replicas is 2, and `replicas` names only 1";
    assert_eq!(executed[0]["skipped"], why);
    assert!(output.contains(&format!("was skipped: {why}")), "{output}");
}
