//! Applications in containers. They are shell scripts around kcat, in an image of this machine's
//! programs. `ci/nightly shop` hunts a service with a real database.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;
use test_needs::needs;

use crate::project::{engine, leftovers};
use crate::support::{assert_exit, harness, healed_faults, stored_text, until};

const EXEC: &str = "exec --application application.toml --out . --runtime local --brokers 1 \
    --messages 100 --no-restart --compare-replicas off --input-rate 50 --recovery-limit 12";
const WITHOUT_FAULTS: &str = "--nemesis none --time 2";
/// Puts the programs and their libraries into the image `$0`.
const IMPORT: &str = r#"
    programs=$(which sh kcat cat sleep)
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
    let file = |order: &str| {
        let script = "kcat -b $KAFKA_BOOTSTRAP_SERVERS -q -u -Z -C -o beginning -t orders -K ' ' \
            >>$STORE";
        let list = format!("{order} $STORE | awk '!seen[$1]++ && $2 != \"NULL\" {{ print $2 }}'");
        let sink = format!(
            "env.STORE = '{{{{ dir }}}}/store'\n\
             input = {{ topic = 'orders', key = 'c{{{{ id % 10 }}}}', tombstone = 'id % 7 == 0' }}\n\
             output = {{ latest = true, list = '''{list} ''' }}"
        );
        user.file_of(script, &sink)
    };
    let valid = "each key's final value is that of its latest input";
    assert_exit(&user.exec(&file("tac"), WITHOUT_FAULTS), 0, valid);
    // Once the run is under way, this list reports each key's first value.
    let stale = "$(grep -q main latest/history.jsonl && echo cat || echo tac)";
    assert_exit(&user.exec(&file(stale), WITHOUT_FAULTS), 1, "stale-value");
}
