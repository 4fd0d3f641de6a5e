//! Chains of faults in a schedule file: their triggers, their replay, and mistakes in them.

use std::path::Path;

use serde_json::Value as Json;

use crate::ci::{read, step};

const RUN: &str = "--runtime sim --schedule chain.toml --seed 1 --partitions 1 --members 0 \
                   --time 2 --messages 1 --rate 40 --no-restart --out out";

/// For runs so short that some have too few writes during their faults.
const MAY_BE_VACUOUS: &str = "--fail-on invalid,stalled,infrastructure,unknown";

/// A follower leaves the ISR and rejoins. Then it is paused, and the leader is killed.
const CHAIN: &str = r#"
[[chain]]
at-ms = 500

[[chain.fault]]
kind = "partition"
shape = "isolate"
spares = ["controller"]
target = { role = "replica", which = "last-follower" }
until = "isr-shrunk"
for-ms = 100

[[chain.fault]]
when = "isr-expanded"
kind = "pause"
target = { role = "replica", which = "joiner" }
until = "next-fault"
for-ms = 10

[[chain.fault]]
wait-ms = 50
kind = "kill"
target = { role = "leader", partition = 0 }
until = "new-leader"
for-ms = 10
"#;

fn run(dir: &Path, schedule: &str, more: &str) -> (i32, String) {
    std::fs::write(dir.join("chain.toml"), schedule).expect("a schedule file");
    let words = Vec::from_iter(RUN.split_whitespace().chain(more.split_whitespace()));
    let (code, _, errors) = step(dir, &words.join(" "));
    (code, errors)
}

#[test]
fn each_fault_waits_for_its_trigger_and_a_replay_repeats_the_run() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let (code, errors) = run(dir, CHAIN, "");
    assert_eq!(code, 0, "{errors}");
    let schedule = read(dir, "out/latest/schedule.json");
    let schedule: Json = serde_json::from_str(&schedule).expect("JSON");
    let [cut, pause, kill] = [0, 1, 2].map(|at| &schedule["executed"][at]);
    let ms = |fault: &Json, name: &str| fault[name].as_u64().expect(name);

    let states = cut["measured"]["partition-states"].as_array();
    let states = states.expect("the chain's states");
    let sizes = states.iter().filter_map(|it| it["isr"].as_array());
    assert_eq!(Vec::from_iter(sizes.map(Vec::len))[..3], [3, 2, 3]);
    let (shrunk, expanded) = (ms(&states[1], "ms"), ms(&states[2], "ms"));
    assert!((100..150).contains(&(ms(cut, "healed-ms") - shrunk)));
    assert!((0..10).contains(&(ms(pause, "asked-ms") - expanded)));
    assert_eq!(pause["targets"], cut["targets"]);
    assert!((ms(pause, "asked-ms") + 50..ms(pause, "healed-ms")).contains(&ms(kill, "asked-ms")));
    assert_eq!(kill["targets"][0], states[0]["leader"]);

    assert_eq!(step(dir, "replay out/latest --out again").0, 0);
    let history = |out| read(dir, &format!("{out}/latest/history.jsonl"));
    assert!(history("out") == history("again"));
    let recorded = "replay out/latest --targets recorded --times executed --out recorded";
    let (code, _, errors) = step(dir, recorded);
    assert_eq!(code, 0, "{errors}");
}

#[test]
fn a_schedule_names_a_broker_by_its_id() {
    let kill = |id: u32| {
        format!(
            "[[fault]]\nat-ms = 500\nfor-ms = 100\nkind = 'kill'\n\
             target = {{ role = 'broker', id = {id} }}\n"
        )
    };
    let dir = tempfile::tempdir().expect("a folder");
    let (code, errors) = run(dir.path(), &kill(2), MAY_BE_VACUOUS);
    assert_eq!(code, 0, "{errors}");
    let schedule = read(dir.path(), "out/latest/schedule.json");
    let schedule: Json = serde_json::from_str(&schedule).expect("JSON");
    assert_eq!(schedule["executed"][0]["targets"][0], 2);

    let (code, errors) = run(dir.path(), &kill(0), "");
    assert_eq!(code, 5, "{errors}");
    let verdict = read(dir.path(), "out/latest/verdict.json");
    assert!(verdict.contains("ids are 1, 2, 3"), "{verdict}");
}

#[test]
fn a_chain_follows_one_broker_after_it_has_lost_its_role() {
    const ONE_BROKER: &str = r#"
        [[chain]]
        at-ms = 500

        [[chain.fault]]
        kind = "slow-disk"
        sync-ms = 20
        target = { role = "node", node = 3 }
        for-ms = 10

        [[chain.fault]]
        kind = "kill"
        target = { role = "leader", partition = 0 }
        until = "new-leader"
        for-ms = 10

        [[chain.fault]]
        when = "isr-expanded"
        kind = "pause"
        target = { role = "replica", which = "same" }
        for-ms = 300
    "#;
    let dir = tempfile::tempdir().expect("a folder");
    let (code, errors) = run(dir.path(), ONE_BROKER, "");
    assert_eq!(code, 0, "{errors}");
    let schedule = read(dir.path(), "out/latest/schedule.json");
    let schedule: Json = serde_json::from_str(&schedule).expect("JSON");
    let [slow_disk, kill, pause] = [0, 1, 2].map(|at| &schedule["executed"][at]["targets"]);
    assert_eq!(pause, kill);
    assert_ne!(pause, slow_disk, "a fixed node is no role");
}

#[test]
fn a_mistake_in_a_chain_names_its_line_and_the_fix() {
    let dir = tempfile::tempdir().expect("a folder");
    for (right, wrong, line, fix) in [
        ("isr-expanded", "isr-grown", 14, "unknown value `isr-grown`"),
        (
            "next-fault",
            "previous-healed",
            17,
            "`until` must be one of",
        ),
        ("at-ms", "at", 3, "at-ms"),
        (
            "at-ms = 500",
            "at-ms = 5\npartition = 4",
            10,
            "--partitions",
        ),
        (
            r#""pause""#,
            r#""disk-full""#,
            16,
            "write it as a [[fault]]",
        ),
    ] {
        let (code, errors) = run(dir.path(), &CHAIN.replace(right, wrong), "");
        assert_eq!(code, 64, "{wrong}: {errors}");
        let place = format!("chain.toml:{line}");
        assert!(errors.contains(&place) && errors.contains(fix), "{errors}");
    }
}

#[test]
fn one_power_loss_loses_nothing_however_late_the_complete_replica_returns() {
    for schedule in [
        include_str!("one-power-loss.toml"),
        include_str!("one-power-loss-slow-return.toml"),
    ] {
        let dir = tempfile::tempdir().expect("a folder");
        std::fs::write(dir.path().join("plan.toml"), schedule).expect("a schedule file");
        for (flags, expected) in [("", 0), ("--seeded-bug last-replica-standing", 1)] {
            let line = format!(
                "--schedule plan.toml --seed 1 --seeds 10 --out out {MAY_BE_VACUOUS} {flags}"
            );
            let (code, _, errors) = step(dir.path(), line.trim_end());
            assert_eq!(code, expected, "{flags}: {errors}");
        }
    }
}

/// Without unclean recovery, about one seed in twelve loses acknowledged writes: those in which the
/// followers register again before the leader is fenced.
#[test]
fn writes_survive_a_power_loss_of_the_leader_while_its_followers_crash() {
    let dir = tempfile::tempdir().expect("a folder");
    let schedule = include_str!("crash-and-power-loss.toml");
    std::fs::write(dir.path().join("plan.toml"), schedule).expect("a schedule file");
    // This seeded bug switches all of KIP-966 off, and shows that the plan still hits.
    for (flags, expected) in [("", 0), ("--seeded-bug last-replica-standing", 1)] {
        let line =
            format!("--schedule plan.toml --seed 9 --seeds 4 --out out {MAY_BE_VACUOUS} {flags}");
        let (code, _, errors) = step(dir.path(), line.trim_end());
        assert_eq!(code, expected, "{flags}: {errors}");
    }
}

#[test]
fn the_group_coordinator_of_a_run_without_members_is_that_of_its_processors() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let kill = "[[chain]]\nat-ms = 1000\n[[chain.fault]]\nkind = \"kill\"\nfor-ms = 500\n\
                target = { role = \"group-coordinator\" }\n";
    let (code, errors) = run(dir, kill, "--transactions");
    assert_eq!(code, 64, "{errors}");
    run(dir, kill, "--transactions --processors 1");
    let schedule = read(dir, "out/latest/schedule.json");
    let schedule: Json = serde_json::from_str(&schedule).expect("JSON");
    let role = &schedule["executed"][0]["measured"]["about"]["role"];
    assert_eq!(role, "group-coordinator");
}

#[test]
fn a_chained_fault_that_meets_nothing_does_not_count() {
    let dir = tempfile::tempdir().expect("a folder");
    let chain = "[[chain]]\nat-ms = 500\n[[chain.fault]]\nkind = 'wire'\nwire = 'drop-response'\n\
                 request = 'end-txn'\nlinger-ms = 0\npercent = 100\nfor-ms = 500\n";
    let (_, errors) = run(dir.path(), chain, "");
    let verdict = read(dir.path(), "out/latest/verdict.json");
    let verdict: Json = serde_json::from_str(&verdict).expect("JSON");
    assert_eq!(verdict["verdict"], "vacuous", "{errors}");
    let schedule = read(dir.path(), "out/latest/schedule.json");
    let schedule: Json = serde_json::from_str(&schedule).expect("JSON");
    assert_eq!(
        schedule["executed"][0]["skipped"],
        "no request was affected"
    );
}
