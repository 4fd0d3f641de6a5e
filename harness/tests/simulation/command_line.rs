//! The help, the flags of a hunt, and durations. Nothing here starts a real broker.

use std::path::Path;
use std::process::Command;

use harness_options::flags;
use serde_json::Value as Json;

struct Printed {
    code: i32,
    stdout: String,
    stderr: String,
}

fn harness_in(dir: &Path, line: &str) -> Printed {
    let mut command = Command::new(env!("CARGO_BIN_EXE_harness"));
    command.current_dir(dir).env_clear().env("COLUMNS", "100");
    let output = command.args(line.split_whitespace()).output();
    let output = output.expect("the binary runs");
    Printed {
        code: output.status.code().expect("no signal"),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

fn harness(line: &str) -> Printed {
    harness_in(tempfile::tempdir().expect("a folder").path(), line)
}

/// The standard output of a command that must succeed.
fn output_of(line: &str) -> String {
    let printed = harness(line);
    assert_eq!(printed.code, 0, "{line}: {}", printed.stderr);
    printed.stdout
}

fn on_one_line(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

#[test]
fn hunt_and_conform_have_a_short_help_with_examples_and_exit_codes() {
    for command in ["hunt", "conform"] {
        let short = output_of(&format!("{command} -h"));
        assert!(short.lines().count() <= 50, "{short}");
        assert!(
            short.contains(&format!("Examples:\n  harness {command} ")),
            "{short}"
        );
        assert!(short.contains("Exit codes: 0 "), "{short}");
        let long = output_of(&format!("{command} --help"));
        assert!(long.contains("\n   2  inconclusive"), "{long}");
    }
}

#[test]
fn the_programs_help_fits_on_two_screens_and_groups_the_commands_by_task() {
    for flag in ["-h", "--help", "help"] {
        let help = output_of(flag);
        let position = |command| help.find(&format!("\n  {command}  ")).expect(command);
        let positions = ["conform", "exec", "explain", "index", "doctor"].map(position);
        assert!(positions.is_sorted(), "{help}");
        assert!(help.lines().count() <= 60, "{help}");
    }
}

#[test]
fn the_help_of_a_hunt_gives_the_range_of_each_drawn_flag_and_no_default() {
    let help = output_of("hunt --help");
    for flag in flags::ALL {
        let Some(range) = flag.drawn_range else {
            continue;
        };
        let mut entries = help.split("\n      --").map(on_one_line);
        let entry = entries.find(|entry| entry.split(' ').next() == Some(flag.name));
        let entry = entry.expect(flag.name);
        assert!(entry.contains(&format!("[drawn: {range}]")), "{entry}");
        assert!(!entry.contains("[default"), "{entry}");
    }
}

/// A value for each flag that a hunt draws, or that limits load or time.
const GIVEN: &str = "\
    time=20s; durability=replicated; brokers=4; broker-config=replica-lag-time-max-ms=900; \
    fast-aging; compaction; replication-factor=2; min-insync-replicas=1; ambush=full-disk; \
    partitions=7; messages=9; consumers=3; producers=3; batch=3; rate=33; size=120..130; \
    trickles=1; random-records; compression=lz4; random-versions; random-reads; transactions; \
    transaction-version=1; client-library=own; transaction-kinds=poll; \
    transaction-timeout=7s; processors=1; acks=1; no-idempotence; \
    pipeline=3; new-producer-every=2; zombies; request-timeout=3s; members=3; \
    group-protocol=consumer; group-churn; seek-by-time; offset-reset=earliest; \
    fetch-wait=300ms; idle-clients; administer; change-topics; delete-records; no-restart; \
    compare-replicas=off; topic-config=segment.ms=777; failover-limit=40s; recovery-limit=1m; \
    delivery-timeout=45s; hot=0.5; slow-consumers=1; sub-via=subscribe; \
    random-arguments; static-members; change-settings=segments; idle-partitions=2";

#[test]
fn a_hunt_takes_every_flag_that_it_draws_and_those_of_load_and_time() {
    let cases = Vec::from_iter(GIVEN.split("; "));
    let name_of = |case: &str| case.split('=').next().expect("a name").to_owned();
    for flag in flags::ALL.iter().filter(|flag| flag.drawn_range.is_some()) {
        assert!(
            cases.iter().any(|case| name_of(case) == flag.name),
            "{}",
            flag.name
        );
    }
    for case in cases {
        let plan = output_of(&format!("hunt --runtime sim --seed 1 --dry-run --{case}"));
        let still_drawn = plan.lines().find(|line| line.contains("draw these flags"));
        let still_drawn = format!("{},", still_drawn.expect("others are drawn"));
        let name = name_of(case);
        // Timers that the user has not named are still drawn.
        let is_fixed = !still_drawn.contains(&format!("--{name},")) || name == "broker-config";
        assert!(is_fixed, "{case}: {still_drawn}");
    }
}

#[test]
fn the_runs_of_a_hunt_have_its_flags_of_load_and_time() {
    let dir = tempfile::tempdir().expect("a folder");
    let hunt = "hunt --runtime sim --seed 1 --runs 1 --no-shrink --seeded-bug hw-sync-5s \
                --nemesis pause --time 25s --delivery-timeout 45s --rate 33 --partitions 2";
    let printed = harness_in(dir.path(), hunt);
    assert_eq!(printed.code, 1, "{}", printed.stderr);
    let run = std::fs::read_to_string(dir.path().join("results/latest/run.json"));
    let run: Json = serde_json::from_str(&run.expect("it is stored")).expect("JSON");
    let config = &run["config"];
    assert_eq!(config["time-seconds"], 25.0);
    assert_eq!(config["rate"], 33.0);
    assert_eq!(config["partitions"], 2);
    assert!(
        run["flags"].to_string().contains("--delivery-timeout=45s"),
        "{run}"
    );
}

#[test]
fn a_hunt_does_not_silently_leave_out_what_was_asked_for() {
    let hunt = |flags: &str| harness(&format!("hunt --runtime sim --seed 1 --dry-run {flags}"));
    for (flags, code, words) in [
        (
            "--brokers 1 --nemesis partition",
            64,
            "needs at least two brokers",
        ),
        ("--brokers 1 --nemesis partition,kill", 64, "leave it out"),
        ("--ambush blips", 64, "would be left out of a hunt"),
        (
            "--processors 2 --transactions=false",
            64,
            "needs --transactions",
        ),
        ("--for 600000", 0, "write 600000ms"),
    ] {
        let printed = hunt(flags);
        assert_eq!(printed.code, code, "{flags}");
        assert!(printed.stderr.contains(words), "{}", printed.stderr);
    }
}

#[test]
fn a_hunt_says_why_it_refuses_a_flag_of_single_runs() {
    for flag in ["--keep", "--overlap", "--seeds=3", "--workload=batch"] {
        let printed = harness(&format!("hunt --runtime sim {flag}"));
        assert_eq!(printed.code, 64, "{flag}");
        assert!(
            printed.stderr.contains("is a flag of `harness run`: "),
            "{}",
            printed.stderr
        );
    }
}

#[test]
fn the_summary_of_a_hunt_begins_with_its_finding_and_leaves_the_lists_to_the_index() {
    let dir = tempfile::tempdir().expect("a folder");
    let hunt = format!(
        "hunt --runtime sim --seed 1 --runs 1 --no-shrink --seeded-bug hw-sync-5s \
         --nemesis none {}",
        crate::search::SMALL
    );
    let summary = harness_in(dir.path(), &hunt).stdout;
    assert!(summary.trim_start().starts_with("Finding 1"), "{summary}");
    assert!(summary.lines().count() <= 48, "{summary}");

    let index = std::fs::read_to_string(dir.path().join("results/index.html")).expect("the index");
    for listed in [
        "a partition had no leader",
        "deleted a group",
        "preallocate",
    ] {
        assert!(index.contains(listed), "{listed}");
        assert!(!summary.contains(listed), "{summary}");
    }
}

#[test]
fn a_hunt_whose_time_is_up_still_runs_one_drawn_plan() {
    let summary = output_of("hunt --runtime sim --seed 1 --for 1ms --json");
    let summary: Json = serde_json::from_str(&summary).expect("JSON");
    assert_eq!(summary["drawn-plans"], 1);
}

#[test]
fn a_duration_with_a_unit_gives_the_same_history_as_its_bare_number() {
    let history = |durations: &str| {
        let dir = tempfile::tempdir().expect("a folder");
        let run = "--runtime sim --seed 1 --nemesis none --messages 50 --transactions \
                   --optional failover-limit";
        let printed = harness_in(dir.path(), &format!("{run} {durations}"));
        assert_eq!(printed.code, 0, "{}", printed.stderr);
        assert!(!printed.stderr.contains("warning"), "{}", printed.stderr);
        std::fs::read(dir.path().join("results/latest/history.jsonl")).expect("it is stored")
    };
    let bare = history(
        "--time 2 --request-timeout 4000 --failover-limit 10 --delivery-timeout 30 \
         --recovery-limit 120 --transaction-timeout 60000 --fetch-wait 300",
    );
    let with_units = history(
        "--time 2s --request-timeout 4s --failover-limit 10s --delivery-timeout 30000ms \
         --recovery-limit 2m --transaction-timeout 1m --fetch-wait 0.3s",
    );
    assert!(bare == with_units);
}

#[test]
fn an_implausible_bare_number_keeps_its_meaning_and_is_warned_of() {
    let dir = tempfile::tempdir().expect("a folder");
    for command in ["run", "hunt"] {
        let line = format!("{command} --runtime sim --seed 1 --dry-run --delivery-timeout 30000");
        let printed = harness_in(dir.path(), &line);
        assert_eq!(printed.code, 0);
        let warning = "--delivery-timeout 30000: a number without a unit counts seconds, so this \
                       is 8h20m; write 30000ms";
        assert!(printed.stderr.contains(warning), "{}", printed.stderr);
    }

    for (value, is_doubted) in [("1", true), ("0", false), ("1ms", false), ("500", false)] {
        let line = format!("--runtime sim --seed 1 --dry-run --visibility-delay {value}");
        let stderr = harness_in(dir.path(), &line).stderr;
        assert_eq!(
            stderr.contains("counts milliseconds"),
            is_doubted,
            "{value}: {stderr}"
        );
    }

    let settings = "time = \"2m\"\nrequest-timeout = 60\n";
    std::fs::write(dir.path().join("harness.toml"), settings).expect("written");
    let printed = harness_in(dir.path(), "--runtime sim --seed 1 --dry-run");
    assert!(printed.stdout.contains("120.000 s"), "{}", printed.stdout);
    let warning = "warning: harness.toml:2: --request-timeout 60: ";
    assert!(printed.stderr.contains(warning), "{}", printed.stderr);
}

/// `docs/kubernetes.md` names this limit.
#[test]
fn no_fault_of_a_drawn_schedule_lasts_longer_than_twelve_seconds() {
    let mut longest_ms = 0;
    for seed in 1..=20 {
        let args = crate::arguments("--nemesis partition,kill --overlap --time 2m");
        let schedule = harness_options::schedule_of(&args, seed).expect("a schedule");
        let durations = schedule.faults.iter().map(|fault| fault.for_ms);
        longest_ms = longest_ms.max(durations.max().expect("a fault"));
    }
    assert!((7_501..=12_000).contains(&longest_ms), "{longest_ms}");
}

#[test]
fn a_compacted_topic_takes_pipelined_requests() {
    let plan = output_of("--runtime sim --seed 1 --compaction --pipeline 5 --dry-run=toml");
    assert!(plan.contains("compaction = true"), "{plan}");
    assert!(plan.contains("pipeline = 5"), "{plan}");
}

#[test]
fn the_list_of_faults_says_what_all_leaves_out() {
    let list = on_one_line(&output_of("list nemeses"));
    let (_, left_out) = list
        .split_once(" in turn, except ")
        .expect("`all` is listed");
    for kind in [
        "bit-flip",
        "new-disk",
        "http-error",
        "reassign",
        "application-kill",
    ] {
        assert!(left_out.contains(kind), "{kind}: {left_out}");
    }
}
