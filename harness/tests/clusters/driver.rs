//! Tests of `--driver`, on three reference brokers that shell commands start on loopback addresses.
//! They need neither privileges nor Docker.
//!
//! Process faults take effect and heal, as seen through the protocol alone; a seeded bug is caught;
//! the next harness heals what a killed one left; and topics are removed.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use harness_cluster::artifacts::{self, Executable, Wanted};

use crate::addresses::own_address;
use crate::support::{
    HARNESS, LIGHT, assert_exit, assert_runs, harness, healed_faults, run, stored, until,
};

/// Brokers that are started, killed and paused by commands of a file.
struct Cluster {
    dir: tempfile::TempDir,
}

impl Cluster {
    /// Writes a `driver.toml`, and starts nothing. `more` holds extra flags for every broker.
    fn new(more: &str) -> Self {
        let dir = tempfile::tempdir().expect("temp dir");
        let harness = Executable::open(Path::new(HARNESS)).expect("it is built");
        let wanted = Wanted {
            seeded_bugs: true,
            ..Wanted::default()
        };
        let found = artifacts::find(&harness, wanted);
        let broker = found.expect("the harness is a broker").broker;
        // Each node has an address, so that all have the same ports.
        let hosts = [(); 3].map(|()| own_address());
        let ip = |node: usize| &hosts[node - 1];
        let voters: Vec<String> = (1..=3)
            .map(|node| format!("{node}@{}:9094", ip(node)))
            .collect();
        let mut text = format!(
            r#"
keeps-data = true
[commands]
start = '''
flock --no-fork $NODE_ID.lock \
  {broker} --id=$NODE_ID --voters={voters} --data-dir=data-$NODE_ID --client-listen=$NODE_ADDRESS \
  --replication-listen=$NODE_HOST:9093 --controller-listen=$NODE_HOST:9094 \
  --admin-listen=$NODE_HOST:9095 --replica-lag-time-max-ms=2000 {more} >>$NODE_ID.log 2>&1 &
echo $! >$NODE_ID.pid
'''
stop = "kill $(cat $NODE_ID.pid)"
kill = "kill -9 $(cat $NODE_ID.pid)"
pause = "kill -STOP $(cat $NODE_ID.pid)"
resume = "kill -CONT $(cat $NODE_ID.pid)"
logs = "cat $NODE_ID.log"
"#,
            broker = broker.words(&broker.path().to_string_lossy()).join(" "),
            voters = voters.join(","),
        );
        for node in 1..=3 {
            let ip = ip(node);
            text.push_str(&format!("[[node]]\nid = {node}\naddress = \"{ip}:9092\"\n"));
        }
        std::fs::write(dir.path().join("driver.toml"), text).expect("written");
        Self { dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn harness(&self) -> Command {
        let mut command = harness(LIGHT);
        command.arg("--driver").arg(self.path("driver.toml"));
        command.arg("--out").arg(self.path("results"));
        command
    }

    fn run(&self, arguments: &[&str]) -> Output {
        let output = self.harness().args(arguments).output();
        output.expect("the binary runs")
    }

    /// The kernel's state letter for a broker's process; `None` if there is no process.
    fn state(&self, node: u32) -> Option<char> {
        let pid = std::fs::read_to_string(self.path(&format!("{node}.pid"))).ok()?;
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.trim())).ok()?;
        let letter = stat.rsplit_once(") ")?.1.chars().next()?;
        (letter != 'Z').then_some(letter)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in 1..=3 {
            if self.state(node).is_some() {
                // Best effort.
                let _ = sh(self.dir.path(), &format!("kill -9 $(cat {node}.pid)")).status();
            }
        }
    }
}

fn sh(dir: &Path, command: &str) -> Command {
    let mut sh = Command::new("sh");
    sh.args(["-c", command]).current_dir(dir);
    sh
}

#[test]
fn processes_of_an_external_cluster_are_killed_and_paused_and_nothing_is_left() {
    let cluster = Cluster::new("");
    let output = cluster.run(&["--nemesis", "kill,pause", "--seed", "11", "--time", "20"]);
    assert_exit(&output, 0, "Valid");
    let done = healed_faults(&cluster.path("results"));
    assert!(
        done.contains(&"kill".into()) && done.contains(&"pause".into()),
        "{done:?}"
    );

    // Two full reads, with every broker killed and restarted between them.
    let run = stored(&cluster.path("results"), "run.json");
    assert!(run["notes"]["restart-seconds"].is_f64(), "{run}");
    // Its disks are out of reach, so each of the three replicas of a partition was read as leader.
    let replicas = run["config"]["partitions"].as_u64().map(|count| count * 3);
    assert_eq!(
        run["notes"]["audit"]["replicas"].as_u64(),
        replicas,
        "{run}"
    );
    assert_eq!(run["config"]["runtime"], "external");
    let command = run["command"].as_str().expect("a command");
    assert!(command.contains("--driver"), "{command}");
    let topics = &run["notes"]["topics"];
    assert!(
        topics["removed"].is_array() && topics["left"].is_null(),
        "{run}"
    );

    // Brokers that the run started have stopped, and their logs are kept.
    for node in 1..=3 {
        assert_eq!(cluster.state(node), None, "broker {node}");
        let log = cluster.path(&format!("results/latest/brokers/{node}.log"));
        assert!(
            std::fs::metadata(&log).is_ok_and(|file| file.len() > 0),
            "{log:?}"
        );
    }
    let journals = std::fs::read_dir(cluster.path("results/.journal")).expect("a folder");
    assert_eq!(journals.count(), 0);
}

#[test]
fn a_line_from_before_the_run_is_stored_but_raises_no_suspicion() {
    let cluster = Cluster::new("$(echo panicked at the start >>$NODE_ID.log)");
    let old_line = "panicked at an earlier time";
    std::fs::write(cluster.path("1.log"), format!("{old_line}\n")).expect("a log");
    let output = cluster.run(&["--nemesis", "none", "--time", "1", "--no-restart"]);
    assert_exit(&output, 0, "Valid");

    let log = std::fs::read_to_string(cluster.path("results/latest/brokers/1.log"));
    assert!(log.expect("a stored log").starts_with(old_line));
    let suspicions = stored(&cluster.path("results"), "run.json")["suspicions"].to_string();
    assert!(suspicions.contains("brokers/1.log:2"), "{suspicions}");
    assert!(!suspicions.contains(old_line), "{suspicions}");
}

#[test]
fn a_seeded_bug_is_caught_through_the_commands() {
    // This bug shows at every restart, whatever the clients are doing at that moment.
    let cluster = Cluster::new("--seeded-bug=settings-forgotten");
    let flags = "--nemesis kill --seed 5 --time 10 --change-topics --recovery-limit 12s";
    let output = cluster.run(&Vec::from_iter(flags.split(' ')));
    assert_exit(&output, 1, "");
    let verdict = stored(&cluster.path("results"), "verdict.json");
    assert_eq!(verdict["verdict"], "invalid");
    assert!(verdict["anomalies"].get("setting-forgotten").is_some());
}

/// Waits until some broker's process is in this state (`None`: exited), and returns its id.
fn hit(cluster: &Cluster, state: Option<char>) -> u32 {
    let mut node = 0;
    until("a fault", || {
        let all = (1..=3).all(|node| cluster.path(&format!("{node}.pid")).exists());
        node = (1..=3)
            .find(|node| cluster.state(*node) == state)
            .unwrap_or(0);
        all && node != 0
    });
    node
}

#[test]
fn what_a_killed_harness_left_is_healed_by_the_next_one() {
    for (nemesis, state) in [("pause", Some('T')), ("kill", None)] {
        let cluster = Cluster::new("");
        // The cluster is already running, so the harness must not stop it.
        for node in 1..=3 {
            start(&cluster, node);
        }
        let mut command = cluster.harness();
        command.args(["--nemesis", nemesis, "--time", "60"]);
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let mut harness = command.spawn().expect("the binary runs");
        let node = hit(&cluster, state);
        harness.kill().expect("it was running");
        harness.wait().expect("it is ours");
        assert_eq!(cluster.state(node), state, "nobody mends it by itself");

        let healed = run("heal", &cluster.path("results"));
        assert_exit(&healed, 0, "");
        let said = String::from_utf8_lossy(&healed.stdout).into_owned();
        assert!(
            said.contains(&format!("a fault on broker {node}")),
            "{said}"
        );
        for node in 1..=3 {
            let state = cluster.state(node);
            assert!(
                state.is_some_and(|letter| letter != 'T'),
                "{node}: {state:?}"
            );
        }
    }
}

/// Starts a broker as its owner would, by the command of the file. Returns its address.
fn start(cluster: &Cluster, node: u32) -> String {
    let text = std::fs::read_to_string(cluster.path("driver.toml")).expect("a file");
    let document: toml::Table = text.parse().expect("TOML");
    let command = document["commands"]["start"].as_str().expect("a command");
    let nodes = document["node"].as_array().expect("nodes");
    let address = nodes[node as usize - 1]["address"].as_str().expect("one");
    let (host, _) = address.split_once(':').expect("HOST:PORT");
    let mut sh = sh(cluster.dir.path(), command);
    sh.env("NODE_ID", node.to_string());
    sh.env("NODE_ADDRESS", address).env("NODE_HOST", host);
    assert!(sh.status().expect("sh runs").success());
    // Otherwise the harness would consider it down, and start a second one.
    until("a broker that listens", || {
        TcpStream::connect(address).is_ok()
    });
    address.to_owned()
}

#[test]
fn an_upgrade_and_its_way_back_go_through_the_commands() {
    let cluster = Cluster::new("");
    let path = cluster.path("driver.toml");
    let upgrade = [
        "--nemesis",
        "upgrade",
        "--downgrade",
        "--no-restart",
        "--dry-run",
    ];
    assert_exit(&cluster.run(&upgrade), 64, "has no commands `upgrade`");
    let commands = "[commands]
        upgrade = 'echo up $NODE_ID >>steps'
        downgrade = 'echo down $NODE_ID >>steps'
        finish-upgrade = 'echo finish >>steps'
        add-broker = 'echo add >>steps'
        decommission-broker = 'echo decommission >>steps'";
    let text = std::fs::read_to_string(&path).expect("a file");
    std::fs::write(&path, text.replace("[commands]", commands)).expect("written");
    let mut schedule = "[run]\ntime = 2\n".to_owned();
    for (at_ms, way) in [(100, "finish"), (900, "back")] {
        schedule += &format!(
            "[[fault]]\nat-ms = {at_ms}\nfor-ms = 500\nkind = 'upgrade'\n{way} = true
             target = {{ role = 'node', node = 2 }}\n"
        );
    }
    let file = cluster.path("upgrade.toml");
    std::fs::write(&file, schedule).expect("written");
    let output = cluster.run(&["--no-restart", "--schedule", &file.to_string_lossy()]);
    assert_exit(&output, 3, "shut down broker 2 to downgrade it");
    let steps = std::fs::read_to_string(cluster.path("steps")).expect("a file");
    assert_eq!(steps, "up 2\nfinish\ndown 2\n");
    assert_exit(&output, 3, "nothing shows that their release has changed");
}

#[test]
fn a_step_of_an_upgrade_counts_only_if_the_driver_reports_another_release() {
    let cluster = Cluster::new("");
    let path = cluster.path("driver.toml");
    let commands = "[commands]
        upgrade = 'touch upgraded'
        downgrade = 'true'
        release = 'test -e upgraded && echo 2.0 || echo 1.0'";
    let text = std::fs::read_to_string(&path).expect("a file");
    std::fs::write(&path, text.replace("[commands]", commands)).expect("written");
    let file = cluster.path("upgrade.toml");
    let schedule = "[run]\ntime = 2\n[[fault]]\nat-ms = 100\nfor-ms = 500\nkind = 'upgrade'
        target = { role = 'node', node = 2 }";
    std::fs::write(&file, schedule).expect("written");
    let flags = ["--no-restart", "--schedule", &file.to_string_lossy()];
    assert_exit(&cluster.run(&flags), 0, "shut down broker 2 to upgrade it");
    assert_exit(&cluster.run(&flags), 3, "runs the same release as before");
}

#[test]
fn brokers_that_keep_no_data_are_not_restarted_for_a_second_read() {
    let cluster = Cluster::new("");
    let path = cluster.path("driver.toml");
    let text = std::fs::read_to_string(&path).expect("a file");
    std::fs::write(
        &path,
        text.replace("keeps-data = true", "keeps-data = false"),
    )
    .expect("written");
    let output = cluster.run(&["--nemesis", "none", "--time", "1"]);
    assert_exit(&output, 0, "were read back;");
    assert!(!String::from_utf8_lossy(&output.stderr).contains("restart:"));
}

#[test]
fn a_command_that_does_nothing_is_found_out() {
    let cluster = Cluster::new("");
    let path = cluster.path("driver.toml");
    let text = std::fs::read_to_string(&path).expect("a file");
    let text = text.replace("kill -9 $(cat $NODE_ID.pid)", "true");
    std::fs::write(&path, text).expect("written");
    let output = cluster.run(&["--nemesis", "kill", "--seed", "5", "--time", "7"]);
    assert_exit(&output, 5, "still responds");
}

#[test]
fn a_driver_that_mistakes_one_broker_for_another_is_found_out_before_it_hits_one() {
    let cluster = Cluster::new("");
    for node in 1..=3 {
        start(&cluster, node);
    }
    let path = cluster.path("driver.toml");
    let text = std::fs::read_to_string(&path).expect("a file");
    let swapped = text.replace("id = 1", "id = 9").replace("id = 2", "id = 1");
    std::fs::write(&path, swapped.replace("id = 9", "id = 2")).expect("written");
    let output = cluster.run(&["--nemesis", "kill"]);
    assert_exit(&output, 5, "the driver says that broker");
    // The run did not start them, so it leaves them running.
    assert!((1..=3).all(|node| cluster.state(node).is_some()));
}

#[test]
fn request_faults_need_neither_commands_nor_a_driver() {
    let cluster = Cluster::new("");
    let schedule = cluster.path("faults.toml");
    // The second fault finds no request if a stale response has named the brokers' own addresses.
    let fault = "[[fault]]\nat-ms = 500\nfor-ms = 1500\nkind = 'wire'\nwire = 'stale-metadata'\n\
                 [[fault]]\nat-ms = 5000\nfor-ms = 1000\nkind = 'wire'\nwire = 'drop-response'\n\
                 request = 'produce'\npercent = 100\nlinger-ms = 0\n[run]\ntime = 7\n";
    std::fs::write(&schedule, fault).expect("written");
    let addresses = Vec::from_iter((1..=3).map(|node| start(&cluster, node)));
    let mut bootstrap = harness(LIGHT);
    bootstrap.args(["--bootstrap", &addresses.join(",")]);
    bootstrap.arg("--out").arg(cluster.path("results"));
    for mut command in [cluster.harness(), bootstrap] {
        command.args(["--no-restart", "--compare-replicas", "off"]);
        assert_runs(command.arg("--schedule").arg(&schedule), 0, "Valid");
        assert_eq!(healed_faults(&cluster.path("results")), ["wire"; 2]);
    }
}
