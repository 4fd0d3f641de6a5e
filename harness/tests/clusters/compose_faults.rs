//! Whole runs with network and disk faults on an ordinary Compose project.

use std::path::PathBuf;
use std::process::Stdio;

use test_needs::needs;

use crate::project::{ComposeProject, engine};
use crate::support::{LIGHT, assert_exit, harness, healed_faults, run, schedule, until};

/// A slow disk leaves acknowledged writes unsynced for long, if the broker does not wait for it.
pub const POWER_LOSS: &str = "
[run]
time = 14
[[fault]]
at-ms = 1000
for-ms = 10000
kind = 'slow-disk'
sync-ms = 6000
target = { role = 'leader', partition = 0 }
[[fault]]
at-ms = 9000
for-ms = 500
kind = 'power-loss'
torn = false
target = { role = 'leader', partition = 0 }
";

/// The flags of a run with this schedule, and its results directory.
fn flags(project: &ComposeProject, schedule: PathBuf) -> (String, PathBuf) {
    let (file, schedule) = (project.file(), schedule.display());
    let flags = format!("{LIGHT} --compose {} --schedule {schedule}", file.display());
    (flags, project.dir.path().join("results"))
}

fn power_loss(project: &ComposeProject) -> (String, PathBuf) {
    let path = project.dir.path().join("power.toml");
    std::fs::write(&path, POWER_LOSS).expect("written");
    let (flags, out) = flags(project, path);
    let sole = "--replication-factor 1 --min-insync-replicas 1";
    (format!("{flags} {sole}"), out)
}

#[needs(docker, compose)]
#[tokio::test]
async fn a_killed_harness_leaves_no_rule_in_the_containers_that_a_dry_run_named() {
    let project = ComposeProject::new("").await;
    project.compose("up --detach");
    let faults = schedule(project.dir.path(), &[("partition", "leader", 600_000)]);
    let (flags, out) = flags(&project, faults);
    let dry_run = run(&format!("{flags} --dry-run"), &out);
    let ports = "ports: client 19092, replication 9093, controller 9094";
    for text in ["-three-1: broker 3 at", ports, "service store, port 7000"] {
        assert_exit(&dry_run, 0, text);
    }

    let mut command = harness(&flags);
    let command = command.arg("--out").arg(&out).stderr(Stdio::null());
    let mut victim = command.spawn().expect("it runs");
    let container = project.compose("ps --quiet one");
    let image = engine(&["inspect", "--format={{.Image}}", &container]);
    let network = format!("--network=container:{container}");
    let has_rules = || {
        let sidecar = ["run", "--rm", "--user=0", "--cap-add=NET_ADMIN"];
        engine(&[&sidecar[..], &[&network, &image, "status"]].concat()).contains("drop from")
    };
    until("a rule", has_rules);
    victim.kill().expect("it runs");
    victim.wait().expect("it ends");
    until("the agents' exit", || project.leftovers().is_empty());
    assert!(!has_rules());
    assert_exit(&run("heal", &out), 0, "killed during partition");
}

async fn assert_exit_after_partition(bug: &str, code: i32) {
    let project = ComposeProject::new(bug).await;
    project.compose("up --detach");
    let faults = schedule(project.dir.path(), &[("partition", "leader", 12_000)]);
    let (flags, out) = flags(&project, faults);
    assert_exit(&run(&flags, &out), code, "");
    assert!(code == 1 || healed_faults(&out) == ["partition"]);
}

#[needs(docker, compose)]
#[tokio::test]
async fn a_bug_that_needs_a_partition_is_caught() {
    assert_exit_after_partition("zombie-self-isr", 1).await;
}

#[needs(docker, compose)]
#[tokio::test]
async fn a_correct_broker_survives_a_partition() {
    assert_exit_after_partition("", 0).await;
}

async fn assert_exit_after_power_loss(bug: &str, code: i32) {
    let project = ComposeProject::new(bug).await;
    let (flags, out) = power_loss(&project);
    assert_exit(&run(&flags, &out), code, "");
    assert!(code == 1 || healed_faults(&out).len() == 2);
    assert_eq!(project.leftovers(), [""; 0]);
    assert_eq!(project.compose("ps --all --quiet"), "");
    let store = std::fs::read_dir(project.dir.path().join("store"));
    assert_eq!(store.expect("it is there").count(), 0);
}

#[needs(docker, compose, fuse, fuse_in_docker)]
#[tokio::test]
async fn a_bug_that_needs_a_power_loss_is_caught_without_starting_the_project() {
    assert_exit_after_power_loss("ack-before-fsync", 1).await;
}

#[needs(docker, compose, fuse, fuse_in_docker)]
#[tokio::test]
async fn a_correct_broker_survives_a_power_loss_without_starting_the_project() {
    assert_exit_after_power_loss("", 0).await;
}

#[needs(docker, compose, fuse, fuse_in_docker)]
#[tokio::test]
async fn heal_removes_the_copy_of_a_killed_harness() {
    let project = ComposeProject::new("").await;
    let (flags, out) = power_loss(&project);
    let mut command = harness(&flags);
    let command = command.arg("--out").arg(&out).stderr(Stdio::null());
    let mut victim = command.spawn().expect("it runs");
    until("a fault", || {
        let journals = std::fs::read_dir(out.join(".journal"));
        let journals = journals.into_iter().flatten().flatten();
        let mut texts = journals.flat_map(|it| std::fs::read_to_string(it.path()));
        texts.any(|text| text.contains("slow-disk"))
    });
    victim.kill().expect("it runs");
    victim.wait().expect("it ends");
    assert_exit(&run("heal", &out), 0, "");
    assert_eq!(project.leftovers(), [""; 0]);
    assert!(!out.join("latest/data").exists());
}

#[needs(docker, compose, fuse, fuse_in_docker)]
#[tokio::test]
async fn a_broker_that_does_not_start_in_the_copy_is_reported_with_its_log() {
    let project = ComposeProject::new("no-such-bug").await;
    let (flags, out) = power_loss(&project);
    assert_exit(&run(&flags, &out), 5, "no-such-bug");
}

#[needs(docker, compose)]
#[tokio::test]
async fn a_file_that_is_up_twice_needs_the_name_of_a_project() {
    let (project, twin) = (ComposeProject::new("").await, ComposeProject::new("").await);
    let (file, env) = (project.file(), project.dir.path().join(".env"));
    project.compose("up --detach");
    twin.compose(&format!(
        "--env-file .env --file {} up --detach --no-deps one",
        file.display()
    ));
    let settings = std::fs::read_to_string(&env).expect("there");
    let name = settings
        .lines()
        .find_map(|it| it.strip_prefix("COMPOSE_PROJECT_NAME="))
        .expect("a name");
    let dry_run = |more: &str| {
        let flags = format!("--compose {} --dry-run {more}", file.display());
        run(&flags, &project.dir.path().join("results"))
    };
    let mut config = harness("config --compose compose.yaml");
    crate::support::assert_runs(config.env("HARNESS_COMPOSE_PROJECT", name), 0, name);
    let by_file = dry_run("");
    std::fs::remove_file(&env).expect("removed");
    let (unnamed, by_flag) = (dry_run(""), dry_run(&format!("--compose-project {name}")));
    std::fs::write(&env, &settings).expect("restored for the cleanup");
    assert_exit(&unnamed, 5, "several projects");
    for named in [by_file, by_flag] {
        assert_exit(&named, 0, &format!("{name}-one-1: broker 1"));
        let printed = String::from_utf8([named.stdout, named.stderr].concat()).expect("text");
        assert_eq!(printed.matches("-one-1:").count(), 1, "{printed}");
    }
}

/// A web server, and a second service that downloads from it. No image can be pulled, so
/// both run the host's Python.
const WEB_SERVICES: &str = r#"
services:
  web:
    image: ${IMAGE}
    volumes: [/usr:/usr:ro, /lib:/lib:ro]
    entrypoint: /usr/bin/python3
    command: -m http.server 8000
    networks: [inner]
    healthcheck:
      test: [CMD, /usr/bin/python3, -c, "import socket; socket.create_connection(('web', 8000))"]
      interval: 1s
      retries: 60
  one:
    environment: ["STORE=http://web:8000"]
  reader:
    image: ${IMAGE}
    volumes: [/usr:/usr:ro, /lib:/lib:ro]
    entrypoint: /usr/bin/python3
    networks: [inner]
    command:
      - -c
      - |
        import socket, time, urllib.request
        # Only a container that listens is a node, whose requests are faulted.
        listener = socket.create_server(('', 8000))
        while True:
            try:
                urllib.request.urlopen('http://web:8000/').read()
            except Exception as error:
                print(repr(error), flush=True)
            time.sleep(0.05)
"#;

#[needs(docker, compose, python)]
#[tokio::test]
async fn an_http_fault_reaches_a_service_that_a_brokers_settings_name() {
    let project = ComposeProject::new("").await;
    let dir = project.dir.path();
    std::fs::write(dir.join("compose.override.yaml"), WEB_SERVICES).expect("written");
    project.compose("up --detach --wait");
    let faults = "[run]\ntime = 4\n[[fault]]\nat-ms = 500\nfor-ms = 2_500\n\
                  kind = 'http-error'\nstatus = 503\npercent = 100\n";
    std::fs::write(dir.join("http.toml"), faults).expect("written");
    let (flags, out) = flags(&project, dir.join("http.toml"));
    assert_exit(&run(&format!("{flags} --no-restart"), &out), 0, "Valid");
    assert_eq!(healed_faults(&out), ["http-error"]);
    assert!(project.compose("logs reader").contains("HTTPError 503"));

    let file = project.file();
    let hunt = format!("hunt --compose {} --dry-run", file.display());
    let durable = |name: &str| run(&format!("{hunt} --durable-services {name}"), &out);
    let kills_web = "`kill` on any broker, or the services web:";
    assert_exit(&durable("web"), 0, kills_web);
    assert_exit(&run(&hunt, &out), 0, "`kill` on any broker:");
    assert_exit(&durable("wbe"), 64, "no service `wbe`");
}

#[needs(docker, compose)]
#[tokio::test]
async fn a_closed_file_on_a_tmpfs_keeps_a_broker_from_being_killed() {
    let project = ComposeProject::new("").await;
    let dir = project.dir.path();
    let spool = "services: {two: {tmpfs: ['/spool:mode=777'], \
                 volumes: ['/usr:/usr:ro', '/lib:/lib:ro']}}";
    std::fs::write(dir.join("compose.override.yaml"), spool).expect("written");
    project.compose("up --detach");
    let flags = format!("--compose {} --dry-run", project.file().display());
    let dry_run = || run(&flags, &dir.join("results"));
    assert_exit(&dry_run(), 0, "KILL ALL");
    let container = project.compose("ps --quiet two");
    engine(&["exec", &container, "/usr/bin/touch", "/spool/records"]);
    assert_exit(&dry_run(), 64, "/spool/records of container");
}

#[needs(docker, compose)]
#[tokio::test]
async fn containers_whose_data_may_not_survive_are_not_killed() {
    let project = ComposeProject::new("").await;
    let (dir, file) = (project.dir.path(), project.file());
    let out = dir.join("results");
    let run_with = |more: &str| run(&format!("--compose {} {more}", file.display()), &out);
    let in_memory = "volumes: {two: {driver_opts: {type: tmpfs, device: tmpfs, o: mode=777}}}";
    std::fs::write(dir.join("compose.override.yaml"), in_memory).expect("written");
    let kill = "[[fault]]\nat-ms = 500\nfor-ms = 500\nkind = 'kill'\n\
                target = { role = 'service', name = 'store' }\n";
    std::fs::write(dir.join("kill.toml"), kill).expect("written");
    project.compose("up --detach");
    for flags in ["", "--dry-run", "--no-restart --nemesis kill"] {
        assert_exit(&run_with(flags), 64, "-two-1 is on a tmpfs");
    }
    assert_exit(&run_with("--dry-run --allow-data-loss"), 0, "KILL ALL");
    let on_store = format!(
        "--no-restart --schedule {}",
        dir.join("kill.toml").display()
    );
    assert_exit(
        &run_with(&on_store),
        64,
        "--durable-services does not list store",
    );
    let listed = format!("{on_store} --durable-services store --dry-run");
    assert_exit(&run_with(&listed), 0, "inject `kill`");
    let by_id = kill.replace("'service', name = 'store'", "'broker', id = 9001");
    std::fs::write(dir.join("kill.toml"), by_id).expect("written");
    assert_exit(&run_with(&on_store), 64, "does not list store");
}

/// A broker that crashes at its second start, and only then.
const CRASHES_ONCE: &str = r#"
services:
  two:
    restart: POLICY
    volumes: [/usr:/usr:ro, /lib:/lib:ro]
    entrypoint:
      - /usr/bin/sh
      - -c
      - >-
        if [ -e /data/started ] && [ ! -e /data/crashed ];
        then : >/data/crashed; /usr/bin/sleep 1; exit 3; fi; : >/data/started;
        exec /broker broker --data-dir=/data --voters=1@one:9094,2@two:9094,3@three:9094
        --replication-listen=0.0.0.0:9093 --controller-listen=0.0.0.0:9094 "$$@"
      - sh
"#;

async fn assert_crash_is_reported(policy: &str) {
    let project = ComposeProject::new("").await;
    let dir = project.dir.path();
    let crashing = CRASHES_ONCE.replace("POLICY", policy);
    std::fs::write(dir.join("compose.override.yaml"), crashing).expect("written");
    project.compose("up --detach");
    let kill = "[run]\ntime = 8\n[[fault]]\nat-ms = 500\nfor-ms = 500\nkind = 'kill'\n\
                target = { role = 'broker', id = 2 }\n";
    std::fs::write(dir.join("kill.toml"), kill).expect("written");
    let (flags, out) = flags(&project, dir.join("kill.toml"));
    let output = run(&format!("{flags} --no-restart"), &out);
    assert!(!output.status.success());
    let history = std::fs::read_to_string(out.join("latest/history.jsonl")).expect("stored");
    assert!(history.contains("broker 2 exited soon after its start"));
}

#[needs(docker, compose)]
#[tokio::test]
async fn a_crash_in_recovery_is_reported_although_the_harness_restarts_the_broker() {
    assert_crash_is_reported("'no'").await;
}

#[needs(docker, compose)]
#[tokio::test]
async fn a_crash_in_recovery_is_reported_although_a_policy_restarts_the_broker() {
    assert_crash_is_reported("unless-stopped").await;
}
