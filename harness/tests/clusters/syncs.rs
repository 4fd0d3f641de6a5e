//! A power loss under brokers that call `sync` or `syncfs` in place of `fsync`, or nothing at all.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use harness_cluster::artifacts::{Artifacts, Executable};
use harness_cluster::runtime::docker;
use test_needs::needs;

use crate::project::{ComposeProject, engine};
use crate::support::{HARNESS, assert_exit, run};

const FLAGS: &str = "--messages 50 --batch 10 --rate 50 --size 100..200 --partitions 1 \
    --producers 1 --trickles 1 --members 0 --replication-factor 1 --min-insync-replicas 1 \
    --no-idempotence --no-restart --compare-replicas off";
const POWER_LOSS: &str = "
[run]
time = 4
[[fault]]
at-ms = 1500
for-ms = 300
kind = 'power-loss'
torn = false
target = { role = 'leader', partition = 0 }
";
const VALID: (i32, &str) = (0, "Valid");
const INVALID: (i32, &str) = (1, "Invalid");

/// Builds the library that replaces `fsync`.
fn library(dir: &Path) -> PathBuf {
    let source = dir.join("syncs.c");
    let library = dir.join("syncs.so");
    fs::write(&source, include_str!("syncs.c")).unwrap();
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o"]).arg(&library);
    assert!(compiler.arg(source).status().unwrap().success());
    library
}

/// The harness's image, with that library in its environment. It is removed on drop.
struct Image(String);

impl Image {
    async fn calling(call: &str) -> Self {
        let harness = Executable::open(Path::new(HARNESS)).unwrap();
        let base = docker::broker_image(&Artifacts::of_agent_alone(&harness)).await;
        let dir = tempfile::tempdir().unwrap();
        library(dir.path());
        let dockerfile = format!(
            "FROM {}\nCOPY syncs.so /\nENV LD_PRELOAD=/syncs.so SYNC={call}\n\
             ENTRYPOINT [\"/broker\", \"broker\"]\n",
            base.unwrap()
        );
        fs::write(dir.path().join("Dockerfile"), dockerfile).unwrap();
        let name = format!("syncs-{}", uuid::Uuid::new_v4().simple());
        engine(&["build", "--tag", &name, dir.path().to_str().unwrap()]);
        Self(name)
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        // A failure here must not hide the test's own.
        let _ = Command::new("docker").args(["rmi", &self.0]).output();
    }
}

fn assert_power_loss(dir: &Path, cluster: &str, (code, text): (i32, &str)) {
    let schedule = dir.join("power.toml");
    fs::write(&schedule, POWER_LOSS).unwrap();
    let flags = format!("{FLAGS} {cluster} --schedule {}", schedule.display());
    assert_exit(&run(&flags, &dir.join("results")), code, text);
}

/// `lines` say how the one broker of a target file is started.
fn assert_target(dir: &Path, lines: &str, runtime: &str, expected: (i32, &str)) {
    let file = dir.join("target.toml");
    let text = format!(
        "command = ['--data-dir={{{{ data }}}}', '--client-listen=0.0.0.0:9092',
                    '--client-advertised={{{{ advertised }}}}']
         ports = {{ client = 9092 }}
         brokers = 1
         durability = 'fsync'
         {lines}"
    );
    fs::write(&file, text).unwrap();
    let cluster = format!("--target {} --runtime {runtime}", file.display());
    assert_power_loss(dir, &cluster, expected);
}

#[needs(namespaces, fuse)]
#[test]
fn only_a_broker_that_never_syncs_loses_messages_in_namespaces() {
    for (call, expected) in [("syncfs", VALID), ("sync", VALID), ("none", INVALID)] {
        let dir = tempfile::tempdir().unwrap();
        let lines = format!(
            "entrypoint = ['{HARNESS}', 'broker']\nenv = {{ LD_PRELOAD = '{}', SYNC = '{call}' }}",
            library(dir.path()).display()
        );
        assert_target(dir.path(), &lines, "namespaces", expected);
    }
}

#[needs(docker, fuse, fuse_in_docker)]
#[tokio::test]
async fn only_a_broker_that_never_syncs_loses_messages_in_docker() {
    for (call, expected) in [("syncfs", VALID), ("none", INVALID)] {
        let dir = tempfile::tempdir().unwrap();
        let image = Image::calling(call).await;
        let lines = format!("image = '{}'", image.0);
        assert_target(dir.path(), &lines, "docker", expected);
    }
}

#[needs(docker, compose, fuse, fuse_in_docker)]
#[tokio::test]
async fn only_a_broker_that_never_syncs_loses_messages_in_a_compose_copy() {
    for (call, expected) in [("sync", VALID), ("none", INVALID)] {
        let image = Image::calling(call).await;
        let project = ComposeProject::new("").await;
        let text = format!(
            "
services:
  one:
    image: {}
    command: --data-dir=/data --client-listen=0.0.0.0:9092 --client-advertised=127.0.0.1:${{PORT1}}
    ports: ['127.0.0.1:${{PORT1}}:9092']
    volumes: [one:/data]
volumes:
  one:
",
            image.0
        );
        fs::write(project.file(), text).unwrap();
        project.compose("up --detach");
        let cluster = format!("--compose {}", project.file().display());
        assert_power_loss(project.dir.path(), &cluster, expected);
    }
}
