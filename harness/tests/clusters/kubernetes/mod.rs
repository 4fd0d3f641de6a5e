//! Tests the shipped `targets/kubernetes` against a fake kubectl (`kubectl.py`) that controls real
//! brokers. Each test re-executes itself in namespaces that end with it.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use harness_cluster::artifacts::{Executable, Role};
use harness_cluster::runtime::namespaces;
use test_needs::needs;
use toml::{Table, Value};

use crate::support::{
    self, HARNESS, LIGHT, assert_exit, assert_runs, healed_faults, schedule, until,
};

const TARGET: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../targets/kubernetes");
/// The real Python binary for the inner test, which avoids a wrapper's startup time.
const PYTHON: &str = "TEST_PYTHON";

struct Pods {
    dir: PathBuf,
    driver: Table,
    operator: Child,
}

/// Runs `test` inside namespaces, once the pods respond. For `options`, see `kubectl.py`.
fn with_pods(options: &[&str], test: fn(&mut Pods)) {
    if namespaces::inside() {
        return test(&mut Pods::up(options));
    }
    let path = std::env::var("PATH").expect("it is set") + ":/usr/sbin:/sbin";
    let python = Command::new("python3")
        .args(["-c", "import sys; print(sys.executable)"])
        .output();
    let python = String::from_utf8(python.expect("Python runs").stdout).expect("a path");
    let dir = tempfile::tempdir().expect("temp dir");
    let harness = Executable::open(Path::new(HARNESS)).expect("it is built");
    let (exe, thread) = (std::env::current_exe(), std::thread::current());
    let name = thread.name().expect("the test's name");
    let arguments = ["--exact", name, "--include-ignored"];
    let exe = exe.expect("a test knows its file");
    let mut inside = namespaces::reentry(&harness.playing(Role::Agent), &exe, arguments);
    inside.env(PYTHON, python.trim()).env("PATH", path);
    assert_runs(inside.current_dir(&dir), 0, "1 passed");
}

fn address(id: i64) -> String {
    format!("10.88.0.1{id}:9094")
}

impl Pods {
    fn up(options: &[&str]) -> Self {
        let dir = std::env::current_dir().expect("the test's folder");
        let python = std::env::var(PYTHON).expect("it is set outside");
        fs::create_dir(dir.join("policies")).expect("made");
        fs::copy(format!("{TARGET}/pods.sh"), dir.join("pods.sh")).expect("copied");
        fs::write(dir.join("kubectl.py"), include_str!("kubectl.py")).expect("written");
        for option in options {
            fs::write(dir.join(option), "").expect("written");
        }
        let shipped = fs::read_to_string(format!("{TARGET}/driver.toml")).expect("it is there");
        let mut driver: Table = shipped.parse().expect("TOML");
        for (id, node) in (1..).zip(driver["node"].as_array_mut().expect("nodes")) {
            node["id"] = Value::Integer(id);
            node["address"] = Value::String(address(id));
        }
        let operator = Command::new(&python)
            .args(["kubectl.py", "operate", HARNESS])
            .spawn()
            .expect("Python runs");
        let mut pods = Self {
            dir,
            driver,
            operator,
        };
        pods.set("KUBECTL", &format!("{python} -IS kubectl.py"));
        pods.set("PROCESS", "broker");
        until("three brokers", || {
            let ended = pods.operator.try_wait().expect("it is ours");
            assert_eq!(ended, None, "the operator");
            (1..=3).all(|id| TcpStream::connect(address(id)).is_ok())
        });
        pods
    }

    fn set(&mut self, variable: &str, value: &str) {
        self.driver["variables"][variable] = value.into();
        fs::write(self.dir.join("driver.toml"), self.driver.to_string()).expect("written");
    }

    fn harness(&self, faults: &[(&str, &str, u64)]) -> Command {
        let mut command = support::harness(&format!("--driver driver.toml {LIGHT}"));
        command.arg("--schedule").arg(schedule(&self.dir, faults));
        command
    }

    /// One command for broker 1, about broker 2.
    fn command(&self, name: &str) -> Output {
        let variables = self.driver["variables"].as_table().expect("a table").iter();
        let mut command = Command::new("bash");
        command.envs(variables.map(|(name, value)| (name, value.as_str().expect("text"))));
        command.envs([("NODE_ID", "1"), ("PEER_ID", "2"), ("PEER_IDS", "2")]);
        command.envs([("SPARES", "controller"), ("ISOLATED", "false")]);
        command.args(["pods.sh", name]).output().expect("bash runs")
    }

    fn policies(&self) -> usize {
        fs::read_dir(self.dir.join("policies"))
            .expect("a folder")
            .count()
    }
}

#[needs(namespaces, pod_tools)]
#[test]
fn pods_are_cut_off_paused_killed_and_restarted() {
    with_pods(&[], |pods| {
        // Valid only if the isolated leader loses its leadership.
        let faults = [
            ("partition", "leader", 2_000),
            ("pause", "follower", 300),
            ("kill", "follower", 300),
            ("stop", "follower", 300),
        ];
        assert_runs(&mut pods.harness(&faults), 0, "Valid");
        assert_eq!(
            healed_faults(&pods.dir.join("results")),
            faults.map(|(kind, ..)| kind)
        );
        assert_eq!(pods.policies(), 0);
        // By SIGKILL, by SIGTERM, and all three by SIGKILL between the full reads. SIGTERM may
        // reach a broker that has just restarted and has no handler yet: 143, not 0.
        let exits = fs::read_to_string(pods.dir.join("exits")).expect("pods were replaced");
        let codes: Vec<_> = exits.lines().collect();
        assert!(
            matches!(codes[..], ["137", "0" | "143", "137", "137", "137"]),
            "{exits}"
        );
    });
}

#[needs(namespaces, pod_tools)]
#[test]
fn the_policies_of_a_killed_harness_are_removed_by_the_next_one() {
    with_pods(&[], |pods| {
        let mut run = pods.harness(&[("partition", "leader", 600_000)]);
        let mut run = run.stdout(Stdio::null()).spawn().expect("it runs");
        until("a policy for each pod", || pods.policies() == 3);
        run.kill().expect("it was running");
        run.wait().expect("it is ours");
        assert_runs(&mut support::harness("heal"), 0, "killed during partition");
        assert_eq!(pods.policies(), 0);
        assert_exit(&pods.command("reaches"), 0, "yes");
    });
}

#[needs(namespaces, pod_tools)]
#[test]
fn a_fault_that_would_have_no_effect_is_refused_with_the_fix() {
    with_pods(&["lenient", "no-init"], |pods| {
        for signal in ["kill", "pause"] {
            assert_exit(&pods.command(signal), 1, "the broker is PID 1");
        }
        let replicates = || TcpStream::connect("10.88.0.12:9091").is_ok();
        until("the replication port", replicates);
        assert_exit(&pods.command("cut"), 1, "spares established connections");
        assert_exit(&pods.command("heal"), 0, "");
    });
}

#[needs(namespaces, pod_tools, socket_destroy)]
#[test]
fn connections_that_a_policy_spares_are_ended_with_ss() {
    with_pods(&["lenient", "no-init"], |pods| {
        let replicates = || TcpStream::connect("10.88.0.12:9091").is_ok();
        until("the replication port", replicates);
        pods.set("SEVER_IMAGE", "iproute2");
        assert_exit(&pods.command("cut"), 0, "");
    });
}

#[test]
fn the_schedule_that_is_shipped_fits_its_driver() {
    let mut dry = support::harness("--driver driver.toml --schedule schedule.toml --dry-run");
    assert_runs(dry.current_dir(TARGET), 0, "isolate");
    let mut clients =
        support::harness("--driver driver.toml --nemesis partition --cut-clients --dry-run");
    assert_runs(clients.current_dir(TARGET), 64, "no clients");
}
