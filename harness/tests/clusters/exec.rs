//! Tests of a driver's `exec`, on the example in `targets/netns`. Each runs again inside its own
//! namespaces, so it needs no privileges and leaves nothing behind.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use nemesis_core::agent::AgentReply;
use test_needs::needs;

use crate::support::{
    HARNESS, LIGHT, assert_exit, assert_runs, harness, healed_faults, run, until,
};

const INSIDE: &str = "EXEC_TEST_INSIDE";
const EXEC: &str = "exec = \"ip netns exec n$NODE_ID\"";
const ISOLATE: &str = "kind = 'partition'\nshape = 'isolate'\nclients = true";

/// A copy of the example, whose network is up.
struct Example(tempfile::TempDir);

fn sh(script: &str) -> bool {
    let status = Command::new("sh").args(["-c", script]).status();
    status.expect("sh runs").success()
}

/// Returns the example if this is the run inside the namespaces. Otherwise does that run.
fn example() -> Option<Example> {
    if std::env::var_os(INSIDE).is_some() {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../targets/netns");
        let example = Example(tempfile::tempdir().expect("temp dir"));
        std::fs::copy(source.join("driver.toml"), example.path("driver.toml")).expect("copied");
        assert!(sh("mount -t tmpfs tmpfs /run"));
        let up = Command::new(source.join("network.sh")).arg("up").status();
        assert!(up.expect("it runs").success());
        return Some(example);
    }
    let bin = Path::new(HARNESS).parent().expect("a folder").display();
    let path = std::env::var("PATH").unwrap_or_default();
    let test = std::thread::current().name().expect("a test").to_owned();
    let mut again = harness("agent enter --");
    again.env("PATH", format!("{bin}:{path}:/usr/sbin:/sbin"));
    again.arg(std::env::current_exe().expect("a test knows its file"));
    assert_runs(
        again
            .args(["--exact", &test, "--include-ignored"])
            .env(INSIDE, "1"),
        0,
        "1 passed",
    );
    None
}

impl Example {
    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn edit(&self, from: &str, to: &str) {
        let text = std::fs::read_to_string(self.path("driver.toml")).expect("a file");
        assert!(text.contains(from), "{from}");
        std::fs::write(self.path("driver.toml"), text.replacen(from, to, 1)).expect("written");
    }

    /// A run of these faults on broker 1: (start in ms, length in ms, the other keys).
    fn run(&self, faults: &[(u64, u64, &str)]) -> Command {
        let mut text = String::new();
        for (at_ms, for_ms, keys) in faults {
            text += &format!("[[fault]]\nat-ms = {at_ms}\nfor-ms = {for_ms}\n{keys}\n");
            text += "target = { role = 'node', node = 1 }\n";
        }
        let end_ms = faults.iter().map(|it| it.0 + it.1).max().unwrap_or(0);
        text += &format!("[run]\ntime = {}\n", end_ms / 1000 + 1);
        std::fs::write(self.path("faults.toml"), text).expect("written");
        let mut command = harness(LIGHT);
        command.args(["--driver", "driver.toml", "--schedule", "faults.toml"]);
        command.current_dir(self.0.path());
        command
    }

    fn is_paused(&self) -> bool {
        let pid = std::fs::read_to_string(self.path("1.pid")).unwrap_or_default();
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.trim()));
        stat.is_ok_and(|stat| stat.contains(") T "))
    }
}

fn agent(node: u32, command: &str) -> Command {
    let mut ip = Command::new("ip");
    ip.args(["netns", "exec", &format!("n{node}"), HARNESS, "agent"]);
    ip.args(command.split(' '));
    ip
}

/// The descriptions of the rules that the kernel has on all nodes.
fn rules() -> Vec<String> {
    let on = |node| {
        let output = agent(node, "status").output().expect("it runs");
        let status: AgentReply = serde_json::from_slice(&output.stdout).expect("JSON");
        status.rules.into_iter().map(|rule| rule.what)
    };
    (1..=3).flat_map(on).collect()
}

fn spawn_quietly(mut command: Command) -> Child {
    command.stdout(Stdio::null()).stderr(Stdio::null());
    command.spawn().expect("it runs")
}

#[needs(namespaces, ip_netns)]
#[test]
fn an_agent_that_is_copied_to_the_nodes_applies_network_faults() {
    let Some(example) = example() else { return };
    // In a PID namespace the shell cannot see that the harness is on its own machine.
    let remote = "exec = 'echo Welcome; ip netns exec n$NODE_ID unshare -pf --mount-proc env \
                  TMPDIR=\"$PWD/a b\"'";
    example.edit(EXEC, remote);
    std::fs::create_dir(example.path("a b")).expect("created");
    let mut command = example.run(&[
        (
            500,
            1500,
            "kind = 'impair'\nlink = 'latency'\ndelay-ms = 20\njitter-ms = 0",
        ),
        (2500, 1000, "kind = 'reset'\nlisteners = ['client']"),
        (4000, 2000, &format!("{ISOLATE}\nspares = ['controller']")),
    ]);
    let mut harness = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("it runs");
    let copies = || {
        std::fs::read_dir(example.path("a b"))
            .expect("a folder")
            .count()
    };
    let mut most = 0;
    until("the end of the run", || {
        most = most.max(copies());
        harness.try_wait().expect("it is ours").is_some()
    });
    assert_exit(&harness.wait_with_output().expect("it ended"), 0, "Valid");
    assert_eq!(healed_faults(&example.path("results")).len(), 3);
    assert_eq!((most, copies(), rules().len()), (3, 0, 0));
}

/// Installs a rule, as if a broker's agent had been killed. An agent that has just removed its own
/// rules may still be exiting, and then resets the command's connection.
fn leave_rule(broker: u32, from: &str) {
    let cut = format!("cut --tag=left --from={from}");
    until("a rule that is left behind", || {
        let output = agent(broker, &cut).output().expect("the agent runs");
        output.status.success()
    });
}

#[needs(namespaces, ip_netns)]
#[test]
fn a_partition_and_a_pause_end_when_the_harness_is_killed() {
    let Some(example) = example() else { return };
    let faults = [(500, 90_000, ISOLATE), (1000, 80_000, "kind = 'pause'")];
    let mut harness = spawn_quietly(example.run(&faults));
    until("a pause", || example.is_paused());
    assert!(!rules().is_empty());
    harness.kill().expect("it was running");
    harness.wait().expect("it is ours");
    until("healing", || rules().is_empty() && !example.is_paused());

    leave_rule(2, "10.77.0.1");
    let healed = run("heal", &example.path("results"));
    assert_exit(&healed, 0, "removed the rules on broker 2");
    assert!(rules().is_empty());
}

#[needs(namespaces, ip_netns)]
#[test]
fn heal_removes_rules_from_the_receiver_of_a_hold() {
    let Some(example) = example() else { return };
    let hold = "kind = 'hold-request'\nrequest = 'replica-fetch'";
    let mut harness = spawn_quietly(example.run(&[(500, 90_000, hold)]));
    until("a hold", || !rules().is_empty());
    harness.kill().expect("it was running");
    harness.wait().expect("it is ours");
    until("the end of the agent", || rules().is_empty());

    leave_rule(1, "10.77.0.2");
    let healed = run("heal", &example.path("results"));
    assert_exit(&healed, 0, "removed the rules on broker 1");
    assert!(rules().is_empty());
}

#[needs(namespaces, ip_netns)]
#[test]
fn rules_spare_ssh_and_end_without_heartbeats() {
    let Some(_example) = example() else { return };
    let mut command = agent(1, "serve --spare=10250");
    command.env("SSH_CONNECTION", "10.77.0.254 40000 10.77.0.1 2222");
    command.stdin(Stdio::piped());
    let mut agent = spawn_quietly(command);
    let mut input = agent.stdin.take().expect("a pipe");
    writeln!(input, r#"[1,["cut","--tag=a","--from=10.77.0.254"]]"#).expect("written");
    until("a rule", || !rules().is_empty());
    let expected = "drop from 10.77.0.254 but ports [22, 2222, 10250]";
    assert_eq!(rules(), [expected]);
    // Its input stays open.
    assert!(agent.wait().expect("it is ours").success());
    assert!(rules().is_empty());
}

#[needs(namespaces, ip_netns)]
#[test]
fn doctor_says_why_an_agent_does_not_work() {
    let Some(example) = example() else { return };
    let doctor = |expected: &str| {
        let mut command = harness("doctor --driver");
        assert_runs(command.arg(example.path("driver.toml")), 0, expected);
    };
    doctor("good     half-open");
    for (exec, expected) in [
        ("exec = 'ip netns exec typo'", "No such file or directory"),
        ("exec = 'ip netns exec n1'", "another agent runs in that"),
        (
            "exec = 'ip netns exec n$NODE_ID unshare -U'",
            "CAP_NET_ADMIN",
        ),
    ] {
        example.edit(EXEC, exec);
        doctor(expected);
        example.edit(exec, EXEC);
    }
    let marker = example.path("expanded");
    let path = format!("/it's $(touch {})", marker.display());
    example.edit("\n[ports]", &format!("\nagent = \"{path}\"\n[ports]"));
    doctor(&format!("the agent {path} did not start"));
    assert!(!marker.exists());
    example.edit(&path, HARNESS);
    doctor("good     half-open");
}
