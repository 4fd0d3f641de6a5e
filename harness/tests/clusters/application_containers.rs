//! Applications in containers. They are shell scripts around kcat, in an image of this machine's
//! programs. `ci/nightly shop` hunts a service with a real database.

mod copies;

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;
use test_needs::needs;

use crate::project::{engine, leftovers};
use crate::support::{assert_exit, harness, healed_faults, stored, stored_text, until};

const EXEC: &str = "exec --application application.toml --out . --runtime local --brokers 1 \
    --messages 100 --no-restart --compare-replicas off --recovery-limit 12";
const WITHOUT_FAULTS: &str = "--nemesis none --time 2";
/// Puts the programs and their libraries into the image `$0`.
const IMPORT: &str = r#"
    unset LD_LIBRARY_PATH
    programs=$(which sh kcat cat sleep env find getent id rm sort)
    libraries=$(ldd $programs | grep -o '/[^ :]* (' | cut -d' ' -f1 | sort -u)
    tar -chPf - $programs /bin/sh $libraries | docker import - "$0""#;
/// The user's broker has no image, so a run fails if it starts that service.
const PROJECT: &str = r#"
services:
  kafka: { image: "apache/kafka:missing" }
  store:
    image: ${IMAGE}
    command: [sh, -c, 'echo ready; sleep 600']
    volumes: [rows:/rows]
  sink:
    image: ${IMAGE}
    command: [sh, -c, 'kcat -b kafka:9092 -q -u -C -o beginning -t orders >>/rows/all']
    depends_on: [kafka, store]
    volumes: [rows:/rows]
volumes:
  rows: { name: "${IMAGE}" }
"#;
const OF_PROJECT: &str = r#"
container = { compose = "compose.yaml", service = "sink", durable = ["store"] }
input.topic = "orders"
output = { list = "cat /rows/all", list-in = "store" }
"#;

/// A user's folder, image and volume, which are removed on drop.
struct User {
    dir: TempDir,
    /// Of both the image and the volume.
    name: String,
}

impl User {
    fn new() -> Self {
        let name = format!("test-application-{}", uuid::Uuid::new_v4().simple());
        let imported = Command::new("sh").args(["-ec", IMPORT, &name]).output();
        assert_exit(&imported.unwrap(), 0, "sha256:");
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("compose.yaml"), PROJECT).unwrap();
        fs::write(dir.path().join(".env"), format!("IMAGE={name}\n")).unwrap();
        Self { dir, name }
    }

    fn dir(&self) -> &Path {
        self.dir.path()
    }

    fn command(&self, file: &str, flags: &str) -> Command {
        fs::write(self.dir().join("application.toml"), file).unwrap();
        let mut command = harness(&format!("{EXEC} {flags}"));
        command.current_dir(self.dir());
        command
    }

    fn exec(&self, file: &str, flags: &str) -> Output {
        let output = self.command(file, flags).output().unwrap();
        assert_eq!(leftovers(self.dir()), [""; 0]);
        output
    }

    /// An application file for a script in the user's image.
    fn file_of(&self, script: &str, more: &str) -> String {
        let image = &self.name;
        format!(
            "container = {{ image = '{image}', command = ['sh', '-c', '''{script}'''] }}\n{more}"
        )
    }

    fn in_volume(&self, script: &str) -> String {
        let mount = format!("--volume={}:/rows", self.name);
        engine(&["run", "--rm", &mount, &self.name, "sh", "-c", script])
    }

    fn schedule(&self, faults: &[&str]) -> PathBuf {
        let mut text = String::new();
        for (seconds, fields) in (1..).step_by(3).zip(faults) {
            text += &format!("[[fault]]\nat-ms = {seconds}000\nfor-ms = 1000\n{fields}\n");
        }
        text += &format!("[run]\ntime = {}\n", 3 * faults.len());
        let path = self.dir().join("faults.toml");
        fs::write(&path, text).unwrap();
        path
    }
}

impl Drop for User {
    fn drop(&mut self) {
        for kind in ["volume", "image"] {
            // Not every test creates the volume.
            let _ = Command::new("docker")
                .args([kind, "rm", &self.name])
                .output();
        }
    }
}

#[needs(docker, kcat)]
#[test]
fn the_container_of_an_image_is_killed_and_paused() {
    let user = User::new();
    let script = "kcat -b $KAFKA_BOOTSTRAP_SERVERS -q -u -C -o beginning -t $INPUT_TOPIC >>$STORE";
    let sink = "env.STORE = '{{ dir }}/store'\noutput.list = 'cat $STORE'";
    let faults = user.schedule(&["kind = 'application-kill'", "kind = 'application-pause'"]);
    let flags = format!("--schedule {}", faults.display());
    let output = user.exec(&user.file_of(script, sink), &flags);
    assert_exit(&output, 0, "inputs at least once");
    assert_eq!(
        healed_faults(user.dir()),
        ["application-kill", "application-pause"]
    );
}

#[needs(docker, compose, kcat)]
#[test]
fn a_compose_service_runs_on_a_copy_and_faults_hit_what_it_depends_on() {
    let user = User::new();
    // The gateway starts first, and must leave this address free.
    let fixed = "  store:\n    networks: { default: { ipv4_address: 10.249.251.2 } }\n";
    let subnet = "networks: { default: { ipam: { config: [{ subnet: 10.249.251.0/24 }] } } }";
    let project = PROJECT.replace("  store:\n", fixed) + subnet;
    fs::write(user.dir().join("compose.yaml"), project).unwrap();
    // This line has no id, so it would spoil the list of a run that used the user's volume.
    user.in_volume("echo precious >/rows/all");
    let faults = ["kill", "pause"]
        .map(|kind| format!("kind = '{kind}'\ntarget = {{ role = 'service', name = 'store' }}"));
    let faults = user.schedule(&faults.each_ref().map(String::as_str));
    let output = user.exec(OF_PROJECT, &format!("--schedule {}", faults.display()));
    assert_exit(&output, 0, "inputs at least once");
    assert_eq!(healed_faults(user.dir()), ["kill", "pause"]);
    assert_eq!(user.in_volume("cat /rows/all"), "precious");
    let starts = stored_text(user.dir(), "services/store.log");
    assert_eq!(starts.matches("ready").count(), 2, "{starts}");
}

#[needs(docker, compose, kcat)]
#[test]
fn an_application_is_not_blamed_when_its_service_dies_by_itself() {
    let user = User::new();
    let dies = "until [ -e /rows/die ]; do sleep 0.1; done; echo full; exit 9";
    let project = PROJECT.replace("echo ready; sleep 600", dies);
    fs::write(user.dir().join("compose.yaml"), project).unwrap();
    // Input 900 comes after the first outputs have been checked.
    let list = "cat /rows/all; case $(cat /rows/all) in *900*) : >/rows/die;; esac";
    let file = OF_PROJECT.replace("cat /rows/all", list);
    let output = user.exec(&file, "--nemesis none --time 8");
    assert_exit(&output, 5, "service store exited with code 9");
}

#[needs(docker, compose, kcat)]
#[test]
fn a_restart_policy_does_not_hide_a_container_that_always_exits_at_once() {
    let user = User::new();
    let project = PROJECT.replace("  sink:\n", "  sink:\n    restart: always\n");
    fs::write(user.dir().join("compose.yaml"), project).unwrap();
    let file = r#"[container]
        compose = "compose.yaml"
        service = "sink"
        command = ["sh", "-c", "echo no licence; exit 3"]"#;
    // The fault begins before the harness gives the container up.
    let faults = user.schedule(&["kind = 'pause'\ntarget = { role = 'service', name = 'store' }"]);
    let output = user.exec(file, &format!("--schedule {} --time 60", faults.display()));
    assert_exit(&output, 5, "no licence");
}

#[needs(docker, compose, kcat)]
#[test]
fn an_application_is_blamed_for_an_exit_only_after_a_fault() {
    let user = User::new();
    let file = |script: &str| {
        format!(
            "[container]\ncompose = 'compose.yaml'\nservice = 'sink'\n\
             command = ['sh', '-c', '{script}; echo no rules; exit 3']"
        )
    };
    let output = user.exec(&file(":"), WITHOUT_FAULTS);
    assert_exit(&output, 5, "Compose project\n  starts sink, store\n");
    let verdict = stored(user.dir(), "verdict.json").to_string();
    for part in [
        "did not work in the copy",
        "exited with code 3 before any fault",
        "no rules",
        "replaces kafka; empties volume rows",
    ] {
        assert!(verdict.contains(part), "no `{part}` in {verdict}");
    }

    // Only its second start fails, which follows the fault.
    let file = file("[ -e /rows/ran ] || { : >/rows/ran; sleep 600; }");
    let faults = user.schedule(&["kind = 'application-kill'"]);
    let output = user.exec(&file, &format!("--schedule {}", faults.display()));
    assert_exit(&output, 1, "The application is to blame");
}

#[needs(docker, compose, kcat)]
#[test]
fn compose_runs_the_hooks_at_each_start_and_stop_and_a_job_only_once() {
    let user = User::new();
    let additions = r#"
  job:
    image: ${IMAGE}
    command: [sh, -c, 'echo migrated']
  topics:
    image: ${IMAGE}
    command: [sh, -c, 'echo the topic exists; exit 1']
    depends_on: [kafka]
  sink:
    init: true
    post_start: [{ command: [sh, -c, 'echo started >>$$HOOKS'] }]
    pre_stop: [{ command: [sh, -c, 'echo stopping >>$$HOOKS'] }]
"#;
    let conditions = "{ job: { condition: service_completed_successfully } }";
    let project = PROJECT.replace("\n  sink:\n", additions);
    let project = project.replace("[kafka, store]", conditions);
    fs::write(user.dir().join("compose.yaml"), project).unwrap();
    let file = format!("env.HOOKS = '{{{{ dir }}}}/hooks'\n{OF_PROJECT}");
    let faults = user.schedule(&["kind = 'application-kill'"]);
    let output = user.exec(&file, &format!("--schedule {}", faults.display()));
    assert_exit(&output, 0, "inputs at least once");
    let hooks = stored_text(user.dir(), "application/hooks");
    assert_eq!(hooks, "started\nstarted\nstopping\n");
    assert_eq!(stored_text(user.dir(), "services/job.log"), "migrated\n");
}

#[needs(docker, compose, kcat)]
#[test]
fn the_application_file_corrects_what_is_started_and_emptied() {
    let user = User::new();
    let others = r#"
  monitor: { image: "${IMAGE}", privileged: true }
  seed: { image: "${IMAGE}", profiles: [tools], command: [sh, -c, 'echo seeded'] }
  sink:
"#;
    let project = PROJECT.replace("\n  sink:\n", others);
    fs::write(user.dir().join("compose.yaml"), project).unwrap();
    user.in_volume("echo precious >/rows/all");
    let file = r#"[container]
        compose = "compose.yaml"
        service = "sink"
        command = ["sh", "-c", "cat /rows/all; echo spoilt >/rows/all"]
    "#;
    let refused = user.exec(file, WITHOUT_FAULTS);
    assert_exit(&refused, 5, "`privileged` of service monitor");
    let corrected = format!("{file}omits = 'monitor'\nstarts = 'seed'\nkeeps = 'rows'");
    let output = user.exec(&corrected, WITHOUT_FAULTS);
    let announced = "starts seed, sink, store\n  replaces kafka\n  omits monitor\n  keeps a \
                     private copy of volume rows\n";
    assert_exit(&output, 0, announced);
    assert_eq!(stored_text(user.dir(), "application.log"), "precious\n");
    assert_eq!(stored_text(user.dir(), "services/seed.log"), "seeded\n");
    assert_eq!(user.in_volume("cat /rows/all"), "precious");
}

#[needs(docker, compose, kcat)]
#[test]
fn an_interrupt_removes_the_containers_of_an_application() {
    let user = User::new();
    let mut command = user.command(OF_PROJECT, "--nemesis none --time 600");
    let mut running = command.stdout(Stdio::null()).spawn().unwrap();
    let is_sink = |labels: &String| labels.contains("com.docker.compose.service=sink");
    until("the sink's container", || {
        leftovers(user.dir()).iter().any(is_sink)
    });
    let process = Pid::from_raw(running.id().try_into().unwrap());
    kill(process, Signal::SIGINT).unwrap();
    assert_eq!(running.wait().unwrap().code(), Some(2));
    assert_eq!(leftovers(user.dir()), [""; 0]);
}

#[needs(docker, compose, kcat)]
#[test]
fn a_container_that_cannot_run_is_named_with_the_fix_or_its_last_lines() {
    let user = User::new();
    let exits = user.file_of("echo no licence >&2; exit 3", "input.topic = 'orders'");
    for (file, sentence) in [
        ("container.image = 'missing:1'", "docker pull missing:1"),
        (
            &OF_PROJECT.replace("\"sink\"", "\"snik\""),
            "did you mean `sink`?",
        ),
        (&exits, "no licence"),
    ] {
        assert_exit(&user.exec(file, WITHOUT_FAULTS), 5, sentence);
    }
}

#[needs(docker, kcat)]
#[test]
fn a_container_that_keeps_latest_values_is_judged_by_its_final_list() {
    let user = User::new();
    let script = "kcat -b $KAFKA_BOOTSTRAP_SERVERS -q -u -Z -C -o beginning -t orders -K ' ' \
        >>$STORE";
    let sink = r#"
        env.STORE = "{{ dir }}/store"
        input = { topic = "orders", key = "c{{ id % 10 }}", tombstone = "id % 7 == 0" }
        output.latest = true
        output.list = """tac $STORE | awk '!seen[$1]++ && $2 != "NULL" { print $2 }'"""
    "#;
    let output = user.exec(&user.file_of(script, sink), WITHOUT_FAULTS);
    assert_exit(&output, 0, "that of its latest input (10 keys, ");
}

#[needs(docker, compose, kcat)]
#[test]
fn containers_reach_a_server_of_the_host_only_if_that_is_allowed() {
    let user = User::new();
    // The host has the first address of the engine's own network.
    let format = "--format={{(index .IPAM.Config 0).Subnet}}";
    let subnet = engine(&["network", "inspect", "bridge", format]);
    let first: Ipv4Addr = subnet.split('/').next().unwrap().parse().unwrap();
    let host = Ipv4Addr::from_bits(first.to_bits() + 1);
    let database = TcpListener::bind((host, 0)).unwrap();
    database.set_nonblocking(true).unwrap();
    let script = format!("kcat -L -m 1 -b {}; :", database.local_addr().unwrap());
    let project =
        format!("services: {{job: {{image: '${{IMAGE}}', command: [sh, -c, '{script}']}}}}");
    fs::write(user.dir().join("compose.yaml"), project).unwrap();
    let of_project = "container = { compose = 'compose.yaml', service = 'job' }";
    for file in [user.file_of(&script, ""), of_project.to_owned()] {
        for (flag, is_reached) in [("", false), ("--allow-outside-access", true)] {
            let output = user.exec(&file, &format!("{WITHOUT_FAULTS} {flag}"));
            let connections = std::iter::from_fn(|| database.accept().ok()).count();
            assert_eq!(connections > 0, is_reached, "{file}: {output:?}");
        }
    }
}

#[needs(docker, compose, kcat)]
#[test]
fn no_result_has_a_secret_of_a_compose_project() {
    let user = User::new();
    let project = r#"
services:
  store:
    image: ${IMAGE}
    environment: { STORE_PASSWORD: PLANTEDstore1 }
    secrets: [login]
    command: [sh, -c, 'echo "ready $$STORE_PASSWORD"; cat /run/secrets/login; sleep 600']
  sink:
    image: ${IMAGE}
    env_file: sink.env
    depends_on: [store]
    secrets: [token]
    command: [sh, -c, 'echo "denied $$DB_URL $$API_KEY"; cat /run/secrets/*; sleep 1; exit 1']
secrets:
  token: { environment: TOKEN }
  login: { file: login.txt }
"#;
    let variables = "DB_URL=pg://shop:PLANTEDurl2@store/x\nAPI_KEY=PLANTEDkey3\n";
    fs::write(user.dir().join("compose.yaml"), project).unwrap();
    fs::write(user.dir().join("sink.env"), variables).unwrap();
    let of_compose = format!("IMAGE={}\nPART=token5\nTOKEN=PLANTED${{PART}}\n", user.name);
    fs::write(user.dir().join(".env"), of_compose).unwrap();
    fs::write(user.dir().join("login.txt"), "PLANTEDfile4\n").unwrap();
    let file = r#"container = { compose = "compose.yaml", service = "sink" }"#;
    let output = user.command(file, WITHOUT_FAULTS).output().unwrap();
    assert_exit(
        &output,
        5,
        "denied pg://shop:***********@store/x ***********",
    );
    crate::secrets::assert_no_secret_in(&user.dir().join("latest"));
}
