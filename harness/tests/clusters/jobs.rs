//! The processes that own a hunt's clusters, and what becomes of them.

use std::path::Path;
use std::process::{Child, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value as Json, json};

use crate::support::{assert_exit, harness, run, until};

const HUNT: &str = "hunt --runtime local --brokers 1 --for 1h --seed 1 --nemesis none --json \
                    --no-conform --workloads-per-run 1 --no-restart --rate 50";

/// Starts a hunt, and waits until its first drawn plan runs.
fn hunting(flags: &str, out: &Path) -> Child {
    let mut command = harness(&format!("{HUNT} {flags}"));
    command.arg("--out").arg(out);
    let hunt = command.stdout(Stdio::piped()).spawn().expect("it starts");
    let mut folders = std::collections::BTreeSet::new();
    until("a second run", || {
        let all = std::fs::read_dir(out.join(".clusters")).into_iter();
        let all = all.flatten().flatten().map(|entry| entry.path());
        folders.extend(all.filter(|path| path.join("latest/history.jsonl").exists()));
        folders.len() >= 2
    });
    hunt
}

/// The brokers with their data in `out`.
fn brokers_in(out: &Path) -> Vec<Pid> {
    let data = out.to_string_lossy();
    processes(|_, line| line.contains("--data-dir") && line.contains(&*data))
}

fn jobs_of(hunt: &Child) -> Vec<Pid> {
    let parent = format!("PPid:\t{}\n", hunt.id());
    processes(|status, line| status.contains(&parent) && line.ends_with("\0job\0"))
}

/// Those whose status and command line fit.
fn processes(fits: impl Fn(&str, &str) -> bool) -> Vec<Pid> {
    let process = |entry: std::fs::DirEntry| {
        let read = |name| std::fs::read_to_string(entry.path().join(name)).ok();
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?);
        fits(&read("status")?, &read("cmdline")?).then_some(pid)
    };
    let entries = std::fs::read_dir("/proc").expect("Linux").flatten();
    entries.filter_map(process).collect()
}

fn signal(hunt: &Child, signal: Signal) {
    kill(Pid::from_raw(hunt.id().cast_signed()), signal).expect("it runs");
}

#[test]
fn a_cluster_whose_process_dies_costs_one_plan() {
    let out = tempfile::tempdir().expect("temp dir");
    let hunt = hunting("--runs 2 --jobs 1 --time 6s", out.path());
    kill(jobs_of(&hunt)[0], Signal::SIGKILL).expect("it runs");
    let output = hunt.wait_with_output().expect("it ends");
    let summary: Json = serde_json::from_slice(&output.stdout).expect("JSON");
    let verdicts = json!({"infrastructure": 1, "valid": 2});
    assert_eq!(summary["verdicts"], verdicts, "{summary}");
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(brokers_in(out.path()), []);
}

#[test]
fn an_interrupted_hunt_removes_its_clusters() {
    let out = tempfile::tempdir().expect("temp dir");
    let mut hunt = hunting("--time 5s", out.path());
    assert_ne!(brokers_in(out.path()), []);
    signal(&hunt, Signal::SIGINT);
    assert_eq!(hunt.wait().expect("it ends").code(), Some(2));
    assert_eq!(brokers_in(out.path()), []);
    assert!(!out.path().join(".clusters").exists());
}

#[test]
fn the_clusters_of_a_killed_hunt_end_with_it() {
    let out = tempfile::tempdir().expect("temp dir");
    let mut hunt = hunting("--time 5s", out.path());
    assert_ne!(brokers_in(out.path()), []);
    signal(&hunt, Signal::SIGKILL);
    hunt.wait().expect("it ends");
    until("the brokers' end", || brokers_in(out.path()).is_empty());
    assert_exit(&run("heal", out.path()), 0, "");
    let journals = std::fs::read_dir(out.path().join(".journal"));
    assert_eq!(journals.into_iter().flatten().count(), 0);
}

#[test]
fn a_single_broker_gets_each_network_fault_of_its_clients() {
    let out = tempfile::tempdir().expect("temp dir");
    let flags = "--runtime namespaces --brokers 1 --seed 1 --rate 200 --batch 10 --size 100 \
                 --messages 1 --nemesis client-partition,reset,half-open,latency,loss,bandwidth";
    assert_exit(&run(flags, out.path()), 0, "Valid");
}
