//! Kills a harness during a fault, and checks that the next one removes what it left.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use harness_cluster::artifacts::{Executable, Role};
use harness_cluster::runtime::local::ledger::ProcessId;
use harness_cluster::runtime::{self, RuntimeKind, namespaces};
use nemesis_core::Action;

use crate::clients;
use crate::effects::{EFFECTIVE, UNTIL_KILLED_MS, execute, something_to_lose};
use crate::stage::{self, Stage, every_action, every_disk_action};

/// The victim's fault and directory.
const FAULT: &str = "TEST_VICTIM_FAULT";
pub const DIR: &str = "TEST_VICTIM_DIR";
const DEATH_LIMIT: Duration = Duration::from_secs(10);

/// In the victim: holds its fault until it is killed. False in the test itself.
fn be_victim(kind: RuntimeKind) -> bool {
    let (Ok(fault), Ok(dir)) = (std::env::var(FAULT), std::env::var(DIR)) else {
        return false;
    };
    let actions = [every_action(kind), every_disk_action()].concat();
    let found = actions.iter().find(|(name, _)| *name == fault);
    let (_, action) = found.expect("a fault");
    let dir = PathBuf::from(dir);
    stage::block_on(async {
        let disks = action.kind().is_of_disks();
        let stage = Stage::up_in(kind, &dir, &run_of(&dir), disks).await;
        if disks {
            something_to_lose(&stage).await;
        }
        let execution = execute(&stage, action, UNTIL_KILLED_MS).await;
        panic!("it was to be killed: {execution:?}");
    })
}

/// Starts the victim, and returns once its fault has taken effect.
pub fn until_effective(mut command: Command, fault: &str, dir: &Path) -> Child {
    command
        .env(FAULT, fault)
        .env(DIR, dir)
        .stdout(Stdio::piped());
    let mut victim = command.spawn().expect("the test runs itself");
    let output = BufReader::new(victim.stdout.take().unwrap());
    let effects = output
        .lines()
        .map_while(Result::ok)
        .any(|line| line.contains(EFFECTIVE));
    assert!(
        effects,
        "{fault}: the victim ended before its fault took effect"
    );
    victim
}

pub fn kill(mut victim: Child) {
    victim.kill().and_then(|()| victim.wait()).unwrap();
}

/// Gives processes up to [`DEATH_LIMIT`] to exit.
fn wait_while(dying: impl Fn() -> bool) {
    let deadline = Instant::now() + DEATH_LIMIT;
    while dying() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(5)); // a poll's pause
    }
}

pub fn heal(dir: &Path) -> runtime::Healed {
    stage::block_on(runtime::heal(&dir.join("journal"), false)).unwrap()
}

/// Heals a run without containers, which must remove its data and its journal.
fn heal_processes(fault: &str, dir: &Path) {
    let removed = heal(dir).removed;
    let is_run = |line: &String| line.starts_with("run ");
    assert!(removed.iter().any(is_run), "{removed:?}");
    assert!(!dir.join("data").exists(), "{fault}: data is left");
    let left = std::fs::read_dir(dir.join("journal")).unwrap().count();
    assert_eq!(left, 0, "{fault}: a journal or a list of processes is left");
}

pub fn run_of(dir: &Path) -> String {
    dir.file_name().unwrap().to_string_lossy().into_owned()
}

pub fn folder(parent: &Path, kind: RuntimeKind) -> PathBuf {
    let unique = uuid::Uuid::new_v4().simple().to_string();
    let dir = parent.join(format!("test-{}-{unique}", kind.name()));
    std::fs::create_dir(&dir).unwrap();
    dir
}

/// One fault for each kind of leftover: a rule, a dead and a frozen process, held packets, busy
/// threads, and a mount with and without a surviving server.
const SAMPLE: [&str; 7] = [
    "isolate",
    "kill",
    "pause",
    "delay inbound",
    "cpu",
    "lose unsynced",
    "slow disk",
];

/// The faults that a test takes its sample from.
type Faults = fn(RuntimeKind) -> Vec<(&'static str, Action)>;

pub fn in_docker(faults: Faults, test: &str) {
    let kind = RuntimeKind::Docker;
    if be_victim(kind) {
        return;
    }
    stage::agent();
    let parent = tempfile::tempdir().unwrap();
    for (at, (fault, action)) in (1..).zip(stage::sample(faults(kind), &SAMPLE)) {
        let of_disks = action.kind().is_of_disks();
        let dir = folder(parent.path(), kind);
        let run = run_of(&dir);
        let victim = until_effective(stage::rerun(test), fault, &dir);
        // Three sidecars, three brokers, a network, and three volumes unless there are FUSE disks.
        let made = left_in_docker(&run);
        assert!(made.len() >= if of_disks { 7 } else { 10 }, "{made:?}");
        // Disk servers notice that their harness has died; every second time, they are killed too.
        let servers = if of_disks && at % 2 == 0 {
            processes_of(&dir)
        } else {
            Vec::new()
        };
        kill(victim);
        for pid in &servers {
            let pid = nix::unistd::Pid::from_raw(*pid as i32);
            // It may have exited since.
            let _ = nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL);
        }
        let healed = heal(&dir);
        // Any harness that starts meanwhile may remove the containers, but not the journal.
        let closed = |line: &String| line.starts_with(&format!("run {run}, killed during"));
        assert!(healed.removed.iter().any(closed), "{fault}: {healed:?}");
        assert_eq!(left_in_docker(&run), Vec::<String>::new(), "{fault}");
        if of_disks {
            nothing_of_disks(fault, &dir);
        }
        let again = heal(&dir);
        assert!(
            again.removed.iter().all(|line| !line.contains(&run)),
            "{again:?}"
        );
    }
}

/// No mount, no process that serves one, no data.
fn nothing_of_disks(fault: &str, dir: &Path) {
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap();
    let name = dir.to_string_lossy();
    assert!(!mounts.contains(name.as_ref()), "{fault}: {mounts}");
    wait_while(|| !processes_of(dir).is_empty());
    assert_eq!(processes_of(dir), Vec::<u32>::new(), "{fault}");
    assert!(!dir.join("data").exists(), "{fault}");
}

/// Queries the engine through its CLI or, without one, by our label.
pub fn left_in_docker(run: &str) -> Vec<String> {
    let lists = [
        vec!["ps", "-a", "--format", "{{.Names}}"],
        vec!["network", "ls", "--format", "{{.Name}}"],
        vec!["volume", "ls", "--format", "{{.Name}}"],
    ];
    let mut left = Vec::new();
    for list in lists {
        let output = Command::new("docker").args(&list).output();
        let output = output.expect("the engine comes with its command line");
        assert!(output.status.success(), "docker {list:?}: {output:?}");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let of_run = text.lines().filter(|line| line.contains(run));
        left.extend(of_run.map(str::to_owned));
    }
    left
}

pub fn in_namespaces(faults: Faults, test: &str) {
    let kind = RuntimeKind::Namespaces;
    if be_victim(kind) {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    // A copy of the agent under its own name, to distinguish its processes from other tests'.
    let agent = parent.path().join("nemesis-agent");
    stage::copy_program(stage::harness().path(), &agent);
    let copied = Executable::open(&agent).expect("it was copied");
    let copied = copied.playing(Role::Agent);
    for (fault, _) in stage::sample(faults(kind), &SAMPLE) {
        let dir = folder(parent.path(), kind);
        let exe = std::env::current_exe().unwrap();
        let mut command = namespaces::reentry(&copied, &exe, stage::only(test));
        command.env(stage::HARNESS, &agent);
        let victim = until_effective(command, fault, &dir);
        let running = processes_of(&agent);
        // The outer process, init, three sidecars, and three brokers unless some are killed.
        assert!(running.len() >= 6, "{fault}: {running:?}");
        // Only this test's processes: others may be running clusters too.
        let outside = namespace_of(std::process::id()).expect("we are in one");
        let mut ours: BTreeSet<u64> = running.iter().copied().filter_map(namespace_of).collect();
        ours.remove(&outside);
        assert!(ours.len() >= 4, "{fault}: {ours:?}");
        // Track processes, because the kernel reuses namespace ids.
        let within = |pid: &u32| namespace_of(*pid).is_some_and(|one| ours.contains(&one));
        let inside: Vec<u32> = pids().into_iter().filter(within).collect();
        kill(victim);
        // Once the outer process is killed, the rest exit promptly: our processes, the inner
        // harness that holds the journal, and their children (a tool that sets rules exits on its
        // own).
        let journal = dir.join("journal").join(dir.file_name().unwrap());
        let journal = journal.with_extension("jsonl");
        let left = || -> Vec<u32> { inside.iter().copied().filter(within).collect() };
        wait_while(|| {
            let processes = !processes_of(&agent).is_empty() || !left().is_empty();
            processes || nemesis_core::journal::alive(&journal)
        });
        assert_eq!(processes_of(&agent), Vec::<u32>::new(), "{fault}");
        let left = left();
        assert_eq!(left, Vec::<u32>::new(), "{fault}: in network namespaces");
        assert!(dir.join("data").exists());
        heal_processes(fault, &dir);
    }
}

pub fn in_local(test: &str) {
    let kind = RuntimeKind::Local;
    if be_victim(kind) {
        return;
    }
    stage::agent();
    let parent = tempfile::tempdir().unwrap();
    for (fault, _) in stage::sample(every_action(kind), &SAMPLE) {
        let dir = folder(parent.path(), kind);
        let victim = until_effective(stage::rerun(test), fault, &dir);
        let journal = dir.join("journal").join(dir.file_name().unwrap());
        let written = std::fs::read_to_string(journal.with_extension("processes")).unwrap();
        let brokers: Vec<ProcessId> = written
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        let alive = || brokers.iter().filter(|noted| noted.exists()).count();
        // The fault may have killed one or two of the three.
        assert!(alive() >= 1, "{fault}: {brokers:?}");
        kill(victim);
        heal_processes(fault, &dir);
        assert_eq!(alive(), 0, "{fault}");
    }
}

/// Clients in processes of their own, one of them frozen, end with their harness.
pub fn with_clients(test: &str) {
    if std::env::var_os(DIR).is_some() {
        stage::block_on(clients::freeze_one_and_print(EFFECTIVE));
    }
    let dir = tempfile::tempdir().unwrap();
    let victim = until_effective(stage::rerun(test), "a frozen client", dir.path());
    let of_victim = |pid: &u32| parent_of(*pid) == Some(victim.id());
    let processes = pids().into_iter().filter(of_victim);
    let clients: Vec<ProcessId> = processes.filter_map(ProcessId::now).collect();
    // The frozen client, and its replacement.
    assert!(clients.len() >= 2, "{clients:?}");
    kill(victim);
    wait_while(|| clients.iter().any(ProcessId::exists));
    assert!(!clients.iter().any(ProcessId::exists), "{clients:?}");
}

fn parent_of(pid: u32) -> Option<u32> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (_, fields) = stat.rsplit_once(") ")?;
    fields.split_ascii_whitespace().nth(1)?.parse().ok()
}

fn pids() -> Vec<u32> {
    let entries = std::fs::read_dir("/proc").unwrap().flatten();
    let names = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    names.collect()
}

/// Processes whose program, or one of whose arguments, is this file or below it.
fn processes_of(program: &Path) -> Vec<u32> {
    let mentions = |pid: &u32| {
        let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let program = program.as_os_str().as_encoded_bytes();
        line.windows(program.len()).any(|window| window == program)
    };
    pids().into_iter().filter(mentions).collect()
}

/// The network namespace that a process is in.
fn namespace_of(pid: u32) -> Option<u64> {
    Some(std::fs::metadata(format!("/proc/{pid}/ns/net")).ok()?.ino())
}
