//! Interrupts the real program: nothing irreversible begins after the first Ctrl-C, and the second
//! ends it within ten seconds, with a `harness heal` command that removes the rest.

pub mod cluster;

use std::io::Write as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;

use nix::sys::signal::Signal;
use test_needs::needs;

use crate::support::{HARNESS, assert_exit, until};
use cluster::{Cluster, OUT, Running};

const DRIVEN: &str = "--driver driver.toml --out OUT --seed 1 --messages 20 --size 100 --rate 20";
const STILL_TO_REMOVE: &str = "`harness heal` still has to remove";

fn fault(kind: &str, node: u32, at_ms: u32, for_ms: u32) -> String {
    format!(
        "[[fault]]\nkind = '{kind}'\nat-ms = {at_ms}\nfor-ms = {for_ms}\n\
         target = {{ role = 'node', node = {node} }}\n"
    )
}

/// Starts a rolling upgrade, and returns while the driver's command `held_step` is running.
fn upgrade_until(cluster: &Cluster, held_step: &str) -> Running {
    let steps = [1, 2, 3].map(|node| fault("upgrade", node, node * 200, 100));
    let schedule = format!("[run]\ntime = 2\n{}finish = true\n", steps.concat());
    cluster.write("faults.toml", &schedule);
    cluster.hold(held_step);
    let words = format!("{DRIVEN} --schedule faults.toml --no-restart");
    let mut harness = Running::start(cluster.dir(), &words);
    harness.until(|_| cluster.held() == 1);
    harness
}

/// Pauses broker 1 with a driver whose `resume` hangs.
fn prepare_pause(cluster: &Cluster) {
    let schedule = format!("[run]\ntime = 2\n{}", fault("pause", 1, 100, 100));
    cluster.write("faults.toml", &schedule);
    cluster.hold("resume");
}

#[test]
fn an_upgrade_that_is_interrupted_in_its_last_step_is_taken_back() {
    for (held_step, signal) in [("upgrade-3", Signal::SIGINT), ("start-3", Signal::SIGTERM)] {
        let cluster = Cluster::start();
        let mut harness = upgrade_until(&cluster, held_step);
        harness.signal(signal);
        harness.until(|harness| harness.printed().contains("interrupted"));
        cluster.release(held_step);
        let status = harness.process.wait().expect("it ends");
        let mut steps = cluster.steps();
        steps.retain(|step| step.starts_with("downgrade") || step.starts_with("finish"));
        assert_eq!(steps, ["downgrade-3", "downgrade-2", "downgrade-1"]);
        harness.assert_printed("every broker runs the first release again");
        assert_eq!(status.code(), Some(2), "{}", harness.printed());
        assert!(cluster.records().is_empty());
    }
}

#[test]
fn a_second_interrupt_kills_the_command_that_would_finish_the_upgrade() {
    let cluster = Cluster::start();
    let mut harness = upgrade_until(&cluster, "finish");
    let status = harness.interrupt_twice(|harness| harness.signal(Signal::SIGHUP));
    assert_eq!(status.code(), Some(2));
    until("the end of the command", || cluster.held() == 0);
    harness.assert_printed("killed the driver's command `sh step finish;");
    harness.assert_printed("does not undo this:\n  broker 1 may have the second release");
    cluster.release("finish");
    let steps = cluster.steps();
    assert_eq!(steps.last().map(String::as_str), Some("finish"));
    assert_exit(&harness.heal_as_printed(), 0, "killed during upgrade");
    assert_eq!(cluster.steps(), steps);
}

fn assert_ends_although_a_driver_hangs(words: &str, held_step: &str) {
    let cluster = Cluster::start();
    prepare_pause(&cluster);
    cluster.hold(held_step);
    let mut harness = Running::start(cluster.dir(), words);
    harness.until(|_| cluster.held() > 0);
    harness.press_ctrl_c_twice();
    until("the end of the command", || cluster.held() == 0);
    harness.assert_printed(STILL_TO_REMOVE);
    harness.assert_printed("  topics and groups ");
    if held_step == "resume" {
        harness.assert_printed("(pause) on node ");
        assert!((1..=3).any(|node| cluster.state(node) == Some('T')));
    }
    cluster.release(held_step);
    assert_exit(&harness.heal_as_printed(), 0, "removed topics and groups");
    assert!((1..=3).all(|node| matches!(cluster.state(node), Some('R' | 'S' | 'D'))));
    assert!(cluster.records().is_empty(), "{words}");
}

#[test]
fn a_run_ends_although_a_driver_hangs() {
    let words = format!("{DRIVEN} --schedule faults.toml");
    assert_ends_although_a_driver_hangs(&words, "resume");
}

#[test]
fn a_series_ends_although_a_driver_hangs() {
    let words = format!("{DRIVEN} --nemesis pause --time 8 --seeds 2");
    assert_ends_although_a_driver_hangs(&words, "resume");
}

#[test]
fn exec_ends_although_a_driver_hangs() {
    let words = format!("exec {DRIVEN} --schedule faults.toml -- sleep 600");
    assert_ends_although_a_driver_hangs(&words, "resume");
}

#[test]
fn a_hunt_ends_although_a_driver_hangs() {
    let words = "hunt --driver driver.toml --out OUT --nemesis pause --seed 1 --no-conform";
    assert_ends_although_a_driver_hangs(words, "resume");
}

#[test]
fn a_hunt_keeps_its_interrupted_run_out_of_the_index() {
    let cluster = Cluster::start();
    cluster.hold("resume");
    let words = "hunt --driver driver.toml --out OUT --nemesis pause --seed 1 --no-conform";
    let mut harness = Running::start(cluster.dir(), words);
    harness.until(|_| cluster.held() > 0);
    harness.signal(Signal::SIGINT);
    harness.until(|harness| harness.printed().contains("interrupted"));
    cluster.release("resume");
    let status = harness.process.wait().expect("it ends");
    assert_eq!(status.code(), Some(2), "{}", harness.printed());

    let out = cluster.dir().join(OUT);
    let kept = std::fs::read_dir(out.join("interrupted-runs")).expect("a folder");
    let kept = Vec::from_iter(kept.flatten().map(|entry| entry.path()));
    assert!(kept.iter().any(|run| run.join("history.jsonl").is_file()));
    assert!(harness_run::results::stored::find(&out, 4).runs.is_empty());
}

#[test]
fn conform_ends_although_a_driver_hangs() {
    let words = "conform --driver driver.toml --out OUT --only produce/acknowledges";
    assert_ends_although_a_driver_hangs(words, "logs");
}

#[test]
fn brokers_that_are_down_for_the_final_restart_are_started_by_heal() {
    let cluster = Cluster::start();
    let starts = ["start-1", "start-2", "start-3"];
    starts.iter().for_each(|step| cluster.hold(step));
    let words = format!("{DRIVEN} --nemesis none --time 1");
    let mut harness = Running::start(cluster.dir(), &words);
    harness.until(|_| cluster.held() == 3);
    harness.press_ctrl_c_twice();
    harness.assert_printed("the outage of nodes 1, 2, 3 for a restart");
    until("the end of the commands", || cluster.held() == 0);

    // `harness heal` has no graceful shutdown, so the first Ctrl-C ends it.
    let mut heal = Running::start(cluster.dir(), "heal --out OUT");
    heal.until(|_| cluster.held() == 3);
    assert_eq!(heal.press_ctrl_c_twice().signal(), Some(2));
    heal.assert_printed("the outage of nodes 1, 2, 3 for a restart");
    until("the end of the commands", || cluster.held() == 0);

    starts.iter().for_each(|step| cluster.release(step));
    assert_exit(&heal.heal_as_printed(), 0, "a fault on broker 3");
    assert!((1..=3).all(|node| cluster.state(node).is_some()));
}

#[test]
fn an_interrupted_bench_names_its_topics() {
    let cluster = Cluster::start();
    let at = &cluster.bootstrap;
    let words = format!("bench --bootstrap {at} --only base --seconds 60 --out OUT");
    let mut harness = Running::start(cluster.dir(), &words);
    let names_a_topic =
        |path| std::fs::read_to_string(path).is_ok_and(|text| text.contains("bench-"));
    harness.until(|_| cluster.records().into_iter().any(names_a_topic));
    harness.press_ctrl_c_twice();
    harness.assert_printed(STILL_TO_REMOVE);
    assert_exit(&harness.heal_as_printed(), 0, "removed topics and groups");
}

#[needs(script)]
#[test]
fn the_terminal_is_restored_when_the_full_screen_view_is_ended() {
    let cluster = Cluster::start();
    prepare_pause(&cluster);
    let line = format!(
        "stty rows 30 columns 100; stty -g >before; \
         '{HARNESS}' {DRIVEN} --schedule faults.toml --tui; stty -g >after"
    );
    let mut script = Command::new("script");
    script
        .args(["-qec", &line, "/dev/null"])
        .env("TERM", "xterm");
    let mut harness = Running::of(cluster.dir(), script);
    harness.until(|_| cluster.held() == 1);
    harness.interrupt_twice(|harness| {
        let keyboard = harness.process.stdin.as_mut().expect("it is piped");
        keyboard.write_all(b"\x03").expect("written");
    });
    let printed = harness.printed();
    let (_, on_normal_screen) = printed
        .rsplit_once("\x1b[?1049l")
        .expect("the view has ended");
    assert!(
        on_normal_screen.contains("\x1b[?25h"),
        "the cursor is hidden"
    );
    assert!(
        on_normal_screen.contains(STILL_TO_REMOVE),
        "{on_normal_screen}"
    );
    let settings = |name| std::fs::read(cluster.dir().join(name)).expect("stty has run");
    assert_eq!(settings("before"), settings("after"));
}

#[test]
fn a_hunt_ends_in_the_middle_of_a_simulation() {
    let dir = tempfile::tempdir().expect("temp dir");
    let words = "hunt --runtime sim --seed 1 --brokers 9 --partitions 200 --out OUT";
    let mut harness = Running::start(dir.path(), words);
    harness.until(Running::is_busy);
    assert_eq!(harness.press_ctrl_c_twice().code(), Some(2));
    harness.assert_printed("nothing is left for `harness heal` to remove");
}

#[test]
fn simulations_end_at_the_first_ctrl_c() {
    let dir = tempfile::tempdir().expect("temp dir");
    let mut harness = Running::start(dir.path(), "--runtime sim --time 10000");
    harness.until(Running::is_busy);
    assert_eq!(harness.press_ctrl_c_twice().signal(), Some(2));
}

#[needs(docker, fuse_in_docker)]
#[test]
fn a_compose_call_that_hangs_is_killed_with_its_children() {
    for hanging_call in ["config", "up"] {
        let dir = tempfile::tempdir().expect("temp dir");
        let project = r#"{"services": {"broker": {"image": "none"}}}"#;
        let script = format!(
            "#!/bin/sh
             case \"$*\" in
               *' {hanging_call} '*) sleep 600 & echo $! >pid.new; mv pid.new pid; wait;;
               *' config '*) cat compose.yaml;;
             esac\n"
        );
        let docker = dir.path().join("docker");
        std::fs::write(dir.path().join("compose.yaml"), project).expect("written");
        std::fs::write(&docker, script).expect("written");
        std::fs::set_permissions(docker, std::fs::Permissions::from_mode(0o755)).expect("changed");
        // A disk fault needs a copy of the project, which Compose starts.
        let words = "--compose compose.yaml --nemesis lose-unsynced";
        let line = format!("PATH=$PWD:$PATH exec '{HARNESS}' {words}");
        let mut shell = Command::new("sh");
        shell.args(["-c", &line]);
        let mut harness = Running::of(dir.path(), shell);
        harness.until(|_| dir.path().join("pid").exists());
        assert_eq!(harness.press_ctrl_c_twice().signal(), Some(2));
        let pid = std::fs::read_to_string(dir.path().join("pid")).expect("a file");
        until("the end of the call", || {
            cluster::state(pid.trim()).is_none()
        });
    }
}

#[test]
fn a_command_without_a_graceful_shutdown_dies_of_the_first_signal() {
    let dir = tempfile::tempdir().expect("temp dir");
    let history = dir.path().join("history.jsonl");
    nix::unistd::mkfifo(&history, nix::sys::stat::Mode::S_IRWXU).expect("a pipe");
    let mut harness = Running::start(dir.path(), "check history.jsonl");
    // This returns once the harness is reading the history, which then never ends.
    let _writer = std::fs::File::create(history).expect("it opens");
    harness.signal(Signal::SIGTERM);
    let status = harness.process.wait().expect("it ends");
    assert_eq!(status.signal(), Some(Signal::SIGTERM as i32));
    assert_eq!(harness.printed(), "");
}

#[test]
fn a_run_ends_although_nobody_reads_its_output() {
    let cluster = Cluster::start();
    prepare_pause(&cluster);
    let path = cluster.dir().join("pipe");
    nix::unistd::mkfifo(&path, nix::sys::stat::Mode::S_IRWXU).expect("a pipe");
    let mut options = std::fs::File::options();
    options.read(true).write(true);
    let mut pipe = options
        .custom_flags(nix::libc::O_NONBLOCK)
        .open(path)
        .expect("it opens");
    let mut shell = Command::new("sh");
    let line = format!("exec '{HARNESS}' {DRIVEN} --schedule faults.toml 2>pipe");
    shell.args(["-c", &line]);
    let mut harness = Running::of(cluster.dir(), shell);
    harness.until(|_| cluster.held() == 1);
    while pipe.write(b".").is_ok() {}
    assert_eq!(harness.press_ctrl_c_twice().code(), Some(2));
    until("the end of the command", || cluster.held() == 0);
}
