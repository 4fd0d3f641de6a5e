//! Every command that acts on a cluster has `--dry-run`, which only says what it may do.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::CommandFactory as _;
use serde_json::Value as Json;

/// These only read stored runs, print, or serve a run. `list` and `config` look at a cluster's
/// flags no further than a dry run does.
const WITHOUT_CLUSTER: [&str; 14] = [
    "image",
    "explain",
    "bundle",
    "confidence",
    "index",
    "diff",
    "check",
    "report",
    "config",
    "completions",
    "client",
    "job",
    "pod",
    "list",
];
const FAILING_RUN: &str = "--runtime sim --schedule pause.toml --seed 1 --time 1 --messages 1 \
                           --rate 80 --brokers 1 --partitions 1 --producers 1 --consumers 1 \
                           --seeded-bug hw-sync-5s --out stored";
const PAUSE: &str = "[[fault]]\nat-ms = 300\nfor-ms = 200\nkind = 'pause'\n\
                     target = { role = 'node', node = 1 }\n";
const KILLS_ALL: &str = "KILL ALL BROKERS";

/// A folder with a driver whose commands write to a file, and whose broker only listens.
struct Place {
    dir: tempfile::TempDir,
    broker: TcpListener,
}

impl Place {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a folder");
        let broker = TcpListener::bind("127.0.0.1:0").expect("a port");
        let mut driver = "keeps-data = true\n[commands]\n".to_owned();
        for command in ["start", "stop", "kill", "pause", "resume"] {
            driver += &format!("{command} = 'echo {command} >>calls'\n");
        }
        let address = broker.local_addr().expect("an address");
        driver += &format!("[[node]]\nid = 7\naddress = '{address}'\n");
        let place = Self { dir, broker };
        place.write("driver.toml", &driver);
        place.write("pause.toml", PAUSE);
        place
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.dir.path().join(name), text).expect("written");
    }

    /// Returns both outputs of a command that must exit with `code`.
    fn run(&self, line: &str, code: i32) -> String {
        let mut command = Command::new(env!("CARGO_BIN_EXE_harness"));
        command.current_dir(&self.dir).args(line.split_whitespace());
        command.envs(crate::binary::NO_ENGINE);
        let output = command.output().expect("the binary runs");
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(code), "{line}: {said}");
        said
    }

    /// Runs a command that must leave the folder and the broker alone.
    fn dry(&self, line: &str) -> String {
        let before = files(self.dir.path());
        let said = self.run(line, 0);
        assert_eq!(files(self.dir.path()), before, "{line}");
        self.broker.set_nonblocking(true).expect("a socket");
        assert!(self.broker.accept().is_err(), "{line} connected");
        said
    }

    fn stored_flags(&self, run: &str) -> String {
        let text = std::fs::read(self.dir.path().join(run).join("run.json")).expect("a run");
        serde_json::from_slice::<Json>(&text).expect("JSON")["flags"].to_string()
    }
}

fn files(dir: &Path) -> BTreeSet<PathBuf> {
    let mut all = BTreeSet::new();
    for entry in std::fs::read_dir(dir).into_iter().flatten() {
        let path = entry.expect("an entry").path();
        all.extend(files(&path));
        all.insert(path);
    }
    all
}

#[test]
fn every_command_that_acts_on_a_cluster_says_what_it_may_do_and_does_nothing() {
    let dry_runs = [
        ("run --driver driver.toml --nemesis pause", "inject `pause`"),
        ("exec --driver driver.toml --exec=true", "run `true`"),
        ("conform --driver driver.toml", "wrong on purpose"),
        ("hunt --driver driver.toml", "broker 7 at 127.0.0.1"),
        ("replay stored/latest", "inject `pause`"),
        ("shrink stored/latest", "inject `pause`"),
        ("cause stored/latest", "look for its cause"),
        (
            "test stored/latest/schedule.toml --driver driver.toml",
            "inject `pause`",
        ),
        ("fault kill --leader orders", "topic orders"),
        ("heal", "`harness heal` will"),
        ("doctor --driver driver.toml", "start an agent"),
        ("collect my-job --kubernetes lab/hunts", "my-job"),
        ("bench", "leader kills"),
    ];
    for command in harness::Cli::command().get_subcommands() {
        let name = command.get_name();
        let is_tried = (dry_runs.iter()).any(|(line, _)| line.split(' ').next() == Some(name));
        assert!(
            is_tried || WITHOUT_CLUSTER.contains(&name),
            "give `{name}` a --dry-run and list it here, unless it acts on no cluster"
        );
    }
    let place = Place::new();
    place.run(FAILING_RUN, 1);
    for (line, words) in dry_runs {
        let said = place.dry(&format!("{line} --dry-run"));
        assert!(said.contains(words), "{line}: {said}");
    }
    place.write("harness.toml", "dry-run = 'text'\n");
    for (line, words) in dry_runs {
        let said = place.dry(line);
        assert!(said.contains(words), "{line}: {said}");
    }
}

#[test]
fn the_dry_run_of_a_hunt_names_each_step_until_a_flag_rules_it_out() {
    let place = Place::new();
    let hunt = "hunt --driver driver.toml --dry-run";
    let all = place.dry(hunt);
    for (flags, step) in [
        ("--no-restart", KILLS_ALL),
        ("--compare-replicas off", "elect each as leader"),
        ("--no-conform", "conformance cases"),
        ("--nemesis error-code", "inject `kill`"),
        ("--delete-records=false", "delete records of its own topic"),
        ("--administer=false", "add partitions to one topic"),
        ("--no-shrink", "to shrink it"),
        ("--pipeline 5", "--acks"),
        ("--no-idempotence", "--pipeline"),
        ("--delete-records", "--processors"),
    ] {
        let fewer = place.dry(&format!("{hunt} {flags}"));
        assert!(all.contains(step), "{step}: {all}");
        assert!(!fewer.contains(step), "{flags}: {fewer}");
    }
    let run = "--driver driver.toml --dry-run";
    assert!(place.dry(run).contains(KILLS_ALL));
    assert!(
        !place
            .dry(&format!("{run} --no-restart"))
            .contains(KILLS_ALL)
    );
    // These ask the broker for the topic's settings, and get no response.
    let refusal = place.run(&format!("{hunt} --topic orders"), 64);
    assert!(refusal.contains("start the cluster first"), "{refusal}");
    let on_topic = place.run(&format!("{hunt} --topic orders --allow-data-loss"), 0);
    assert!(all.contains("create new topics") && !on_topic.contains("create new topics"));
}

#[test]
fn no_command_restarts_a_broker_whose_data_may_not_survive() {
    let place = Place::new();
    let driver = std::fs::read_to_string(place.dir.path().join("driver.toml")).expect("a file");
    place.write("driver.toml", &driver.replace("keeps-data = true", ""));
    for command in [
        "run",
        "run --seeds 2",
        "run --no-restart --nemesis stop",
        "run --no-restart --compare-replicas restart",
        "exec --exec=true",
        "hunt",
        "hunt --no-restart --nemesis kill",
    ] {
        let line = format!("{command} --driver driver.toml");
        let refusal = place.run(&line, 64);
        assert!(refusal.contains("--allow-data-loss"), "{line}: {refusal}");
        assert_eq!(place.run(&format!("{line} --dry-run"), 64), refusal);
        place.dry(&format!("{line} --dry-run --allow-data-loss"));
    }
    for command in [
        "conform",
        "run --no-restart --nemesis all",
        "hunt --no-restart",
    ] {
        let said = place.dry(&format!("{command} --driver driver.toml --dry-run"));
        assert!(
            !said.contains("`kill`") && !said.contains(KILLS_ALL),
            "{said}"
        );
    }
    assert!(!place.dir.path().join("calls").exists());
}

#[test]
fn no_file_carries_an_allowance() {
    let place = Place::new();
    let run = "--driver driver.toml --nemesis kill --allow-data-loss --dry-run=toml";
    assert!(!place.dry(run).contains("allow-data-loss"));
    place.write(
        "allowed.toml",
        &format!("[run]\nallow-data-loss = true\n{PAUSE}"),
    );
    let said = place.run("--driver driver.toml --schedule allowed.toml --dry-run", 64);
    assert!(said.contains("holds for one command only"), "{said}");
    place.write("harness.toml", "allow-outside-access = true\n");
    let said = place.dry("hunt --driver driver.toml --dry-run");
    assert!(said.contains("only the command line can"), "{said}");
}

#[test]
fn a_file_for_single_runs_limits_a_hunt_and_never_stops_it() {
    let place = Place::new();
    let settings = "nemesis = 'pause,upgrade'\nno-restart = true\nmessages = 5\nbrokers = 5\n";
    place.write("harness.toml", settings);
    let said = place.dry("hunt --driver driver.toml --dry-run");
    assert_eq!(said.matches("inject `").count(), 1, "{said}");
    assert!(!said.contains(KILLS_ALL), "{said}");
    for words in [
        "inject `pause`",
        "does not draw `upgrade`",
        "harness.toml:3: `messages` is not applied",
        "harness.toml:4: `brokers` is not applied",
    ] {
        assert!(said.contains(words), "{words}: {said}");
    }
}

#[test]
fn the_dry_run_of_heal_lists_what_a_killed_run_left() {
    let place = Place::new();
    std::fs::create_dir_all(place.dir.path().join("results/.journal")).expect("a folder");
    let owner = r#"{"owner":{"run":"gone","runtime":"external","dir":"results/gone","pid":1}}"#;
    let lease = r#"{"lease":{"fault":1,"kind":"pause","nodes":[7],"tag":"","deadline-ms":1}}"#;
    place.write(
        "results/.journal/gone.jsonl",
        &format!("{owner}\n{lease}\n"),
    );
    let said = place.dry("heal --dry-run");
    assert!(said.contains("`pause` on the nodes 7"), "{said}");
}

#[test]
fn shrinking_keeps_what_spares_a_cluster() {
    let place = Place::new();
    place.run(&format!("{FAILING_RUN} --compare-replicas off"), 1);
    assert!(
        place
            .dry("cause stored/latest --dry-run")
            .contains(KILLS_ALL)
    );
    place.write("harness.toml", "no-restart = true\n");
    place.run("replay stored/latest", 1);
    place.run("shrink stored/latest --for 1h", 0);
    for run in ["results/latest", "stored/latest/shrunk"] {
        let flags = place.stored_flags(run);
        assert!(flags.contains("--no-restart"), "{run}: {flags}");
        assert!(flags.contains("--compare-replicas=off"), "{run}: {flags}");
    }
}
