//! A run is valid only if what its user asked for has happened.

use std::process::Output;

use harness_base::exit::Exit;
use serde_json::Value as Json;

use crate::binary::{assert_exit, run};

const SMALL: &str = "--runtime sim --seed 1 --time 12 --messages 300 --rate 50";

fn simulate(flags: &str) -> Output {
    let out = tempfile::tempdir().unwrap();
    run(&format!("{SMALL} {flags}"), out.path())
}

fn assert_ends(output: &Output, exit: Exit, words: &str) {
    assert_exit(output, exit.code().into(), words);
}

#[test]
fn a_named_kind_of_fault_must_happen() {
    let flags = "--nemesis pause,kill,partition";
    assert_ends(&simulate(flags), Exit::Vacuous, "fault was started");
    let optional = simulate(&format!("{flags} --optional nemesis"));
    assert_ends(&optional, Exit::Valid, "Valid");
}

#[test]
fn each_named_request_must_be_affected() {
    let flags = "--members 0 --nemesis delay-response --requests produce";
    assert_ends(&simulate(flags), Exit::Valid, "Valid");
    let unsent = simulate(&format!("{flags},offset-commit"));
    assert_ends(&unsent, Exit::Vacuous, "no fault affected offset-commit");
    // Its steps do not name the request.
    let implied = simulate("--members 0 --nemesis duplicate-request --requests produce");
    assert_ends(&implied, Exit::Valid, "Valid");
}

#[test]
fn the_trigger_of_a_chained_fault_must_come() {
    let dir = tempfile::tempdir().unwrap();
    let with = |trigger: &str, flags: &str| {
        let chain = format!(
            "[[chain]]
             at-ms = 1_000
             timeout-ms = 2_000
             [[chain.fault]]
             when = '{trigger}'
             kind = 'kill'
             target = {{ role = 'leader', partition = 0 }}
             for-ms = 2_000"
        );
        let file = dir.path().join("chain.toml");
        std::fs::write(&file, chain).unwrap();
        simulate(&format!("--schedule {} {flags}", file.display()))
    };
    assert_ends(&with("acknowledgement", ""), Exit::Valid, "Valid");
    let never = "the trigger leader-alone of fault 1";
    assert_ends(&with("leader-alone", ""), Exit::Vacuous, never);
    let optional = with("leader-alone", "--optional nemesis");
    assert_ends(&optional, Exit::Valid, "Valid");
}

#[test]
fn a_limit_must_apply() {
    let flags = "--nemesis kill --failover-limit 10s";
    assert_ends(&simulate(flags), Exit::Valid, "Valid");
    let unapplied = simulate(&format!("{flags} --replication-factor 2"));
    assert_ends(&unapplied, Exit::Vacuous, "not checked against");
}

#[test]
fn a_named_kind_of_setting_must_be_changed() {
    let unchanged = simulate("--nemesis none --change-settings segments,compaction");
    assert_ends(&unchanged, Exit::Vacuous, "--change-settings compaction");
    let all = simulate("--nemesis none --change-settings all");
    assert_ends(&all, Exit::Valid, "Valid");
}

#[test]
fn a_workload_or_an_ambush_needs_the_time_to_happen() {
    for (flags, words) in [
        ("--ambush torn", "the ambush never began"),
        ("--ambush joiner", "the ambush never began"),
        ("--group-churn --members 2", "--group-churn"),
        ("--new-producer-every 5000", "--new-producer-every"),
        (
            "--transactions --transaction-kinds time-out,fence",
            "of the kind fence",
        ),
    ] {
        let out = tempfile::tempdir().unwrap();
        let line = format!("--runtime sim --seed 7 --time 1 --messages 50 --nemesis none {flags}");
        assert_ends(&run(&line, out.path()), Exit::Vacuous, words);
    }
}

#[test]
fn a_test_that_cannot_happen_is_refused() {
    let no_links = simulate("--nemesis kill --cut-clients");
    assert_ends(&no_links, Exit::Usage, "--cut-clients cannot be applied");
    let no_transactions = simulate("--nemesis error-code --requests produce,end-txn");
    assert_ends(&no_transactions, Exit::Usage, "it needs --transactions");

    let out = tempfile::tempdir().unwrap();
    let hunt = "hunt --runtime sim --brokers 1 --nemesis kill,partition --dry-run";
    assert_ends(&run(hunt, out.path()), Exit::Usage, "--nemesis partition");
}

#[test]
fn a_replay_asks_only_for_what_the_hunts_user_did() {
    let out = tempfile::tempdir().unwrap();
    let hunt = "hunt --runtime sim --nemesis partition --no-conform --no-shrink --seed 1 --runs 1 \
                --seeded-bug acks-all-as-1 --acks all --brokers 3 --replication-factor 3";
    assert_ends(&run(hunt, out.path()), Exit::Invalid, "");
    let again = tempfile::tempdir().unwrap();
    let replay = format!("replay {}", out.path().join("latest").display());
    assert_ends(&run(&replay, again.path()), Exit::Invalid, "");

    for folder in [&out, &again] {
        let text = std::fs::read_to_string(folder.path().join("latest/run.json")).unwrap();
        let stored: Json = serde_json::from_str(&text).unwrap();
        let expected = serde_json::json!({
            "faults": [],
            "flags": ["acks", "brokers", "replication-factor", "runtime", "seeded-bug"],
        });
        assert_eq!(stored["config"]["asked"], expected);
    }
}
