//! Whole runs with `--target FILE`.

use std::path::{Path, PathBuf};

use harness_cluster::artifacts::{Artifacts, Executable};
use harness_cluster::runtime::{self, RuntimeKind, docker};
use test_needs::needs;

use crate::compose_faults::POWER_LOSS;
use crate::support::{
    HARNESS, LIGHT, assert_exit, assert_runs, harness, healed_faults, run, schedule, stored,
    stored_text,
};

const SOLE_REPLICA: &str = "--replication-factor 1 --min-insync-replicas 1 --no-idempotence";

/// A directory with a target file of the reference broker.
pub struct Target {
    dir: tempfile::TempDir,
    pub file: PathBuf,
}

impl Target {
    pub async fn new(kind: RuntimeKind) -> Self {
        let mut image = None;
        if kind == RuntimeKind::Docker {
            let harness = Executable::open(Path::new(HARNESS)).expect("it can be read");
            let artifacts = Artifacts::of_agent_alone(&harness);
            image = Some(docker::broker_image(&artifacts).await.expect("it is built"));
        }
        let dir = tempfile::tempdir().expect("temp dir");
        let file = crate::target_file::write(dir.path(), Path::new(HARNESS), image.as_deref());
        Self { dir, file }
    }

    pub fn out(&self) -> PathBuf {
        self.dir.path().join("results")
    }

    #[track_caller]
    pub fn assert_run(&self, flags: &str, code: i32, text: &str) {
        let flags = format!("{LIGHT} --target {} {flags}", self.file.display());
        assert_exit(&run(&flags, &self.out()), code, text);
    }

    /// [`Self::assert_run`] with a change to the file.
    #[track_caller]
    fn assert_edited(&self, (from, to): (&str, &str), code: i32, text: &str) {
        let original = std::fs::read_to_string(&self.file).expect("a file");
        self.edit(from, to);
        self.assert_run("--nemesis none", code, text);
        std::fs::write(&self.file, original).expect("written");
    }

    pub fn edit(&self, from: &str, to: &str) {
        let text = std::fs::read_to_string(&self.file).expect("a file");
        assert!(text.contains(from), "{from}");
        std::fs::write(&self.file, text.replacen(from, to, 1)).expect("written");
    }

    /// Starts each broker through a shell script, which ends by running it.
    pub fn wrap(&self, script: &str) {
        self.edit(
            "entrypoint = [",
            &format!(
                "env.DATA = '{{{{ data }}}}'\nentrypoint = ['sh', '-c', '{script} \"$0\" \"$@\"', "
            ),
        );
    }

    /// The flags of a short run with one fault, which has these lines of a schedule file.
    pub fn one_fault(&self, lines: &str) -> String {
        let path = self.dir.path().join("one.toml");
        let text = format!("[run]\ntime = 7\n[[fault]]\nat-ms = 500\nfor-ms = 3_000\n{lines}\n");
        std::fs::write(&path, text).expect("written");
        let path = path.display();
        format!("--schedule {path} --no-restart --compare-replicas off")
    }

    fn kill_of_leader(&self) -> String {
        format!(
            "--schedule {}",
            schedule(self.dir.path(), &[("kill", "leader", 4_000)]).display()
        )
    }

    fn partition(&self) -> String {
        let faults = schedule(self.dir.path(), &[("partition", "leader", 12_000)]);
        format!("--schedule {}", faults.display())
    }

    pub fn power_loss(&self) -> String {
        let path = self.dir.path().join("power.toml");
        std::fs::write(&path, POWER_LOSS).expect("written");
        format!("--schedule {} {SOLE_REPLICA}", path.display())
    }
}

async fn what_does_not_start_is_reported_with_its_log(kind: RuntimeKind) {
    let target = Target::new(kind).await;
    target.assert_edited(("--data-dir=", "--dta-dir="), 5, "--dta-dir");
    assert_eq!(
        stored(&target.out(), "run.json")["config"]["target"],
        "reference"
    );
    target.assert_edited(
        ("'echo'", "'ecko'"),
        5,
        "the service store exited with code",
    );
    let program = if kind == RuntimeKind::Docker {
        "/broker"
    } else {
        HARNESS
    };
    let ready = format!("port = 7000\nready = ['{program}', '--not-ready']");
    target.edit("port = 7000", &ready);
    target.assert_run(
        "--nemesis none --start-limit 4s",
        5,
        "the `ready` command of the service store did not succeed; the start limit of 4s",
    );
    assert!(!target.out().join("latest/data").exists());
}

#[needs(namespaces)]
#[tokio::test]
async fn what_does_not_start_in_namespaces_is_reported_with_its_log() {
    what_does_not_start_is_reported_with_its_log(RuntimeKind::Namespaces).await;
}

#[needs(docker)]
#[tokio::test]
async fn what_does_not_start_in_docker_is_reported_with_its_log() {
    what_does_not_start_is_reported_with_its_log(RuntimeKind::Docker).await;
}

#[needs(namespaces)]
#[tokio::test]
async fn mistakes_are_reported_before_anything_starts() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    let typo = ("{{ advertised }}", "{{ advertized }}");
    target.assert_edited(
        typo,
        65,
        "target.toml:12:27: unknown variable `advertized`; did you",
    );
    target.assert_run("--secure", 64, "uses `secure`");
    target.assert_run("--runtime docker", 64, "has no `image`");
    target.assert_run("--runtime sim", 64, "needs --runtime docker or namespaces");
    target.edit(HARNESS, "no-such-broker");
    target.assert_run(
        "--dry-run --brokers 1",
        0,
        "there is no program `no-such-broker`",
    );
    assert_runs(
        harness("doctor --target").arg(&target.file),
        5,
        "there is no program `no-such-broker`",
    );
    assert!(!target.out().exists());
}

#[needs(namespaces)]
#[tokio::test]
async fn a_fault_finds_the_leader_whatever_id_it_has() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    target.edit("--id={{ id }}", "--id={{ id % 3 + 1 }}");
    target.edit("{{ brokers | commas('{id}@{ip}:9094') }}", "{% for it in brokers %}{{ it.id % 3 + 1 }}@{{ it.ip }}:9094{{ '' if loop.last else ',' }}{% endfor %}");
    target.assert_run(&target.kill_of_leader(), 0, "broker 1 had the id 2");
    let history = stored_text(&target.out(), "history.jsonl");
    let events = history
        .lines()
        .map(|it| serde_json::from_str::<serde_json::Value>(it).unwrap());
    let samples = events
        .filter(|it| it["f"] == "list-offsets")
        .filter_map(|it| it["value"].as_object().cloned());
    let leader = samples.flatten().find(|it| it.0.ends_with("-0")).unwrap().1["leader"].clone();
    assert_eq!(
        stored(&target.out(), "verdict.json")["faults"][0]["targets"][0],
        leader
    );
}

#[needs(namespaces)]
#[tokio::test]
async fn a_standby_need_not_listen_and_clients_use_the_proxy_in_front() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    target.edit("name = \"reference\"", "brokers = 2\nstandbys = 1");
    target.edit("brokers | commas", "brokers[1:] | commas");
    target.edit("{{ advertised }}", "{{ services.store[0].ip }}:7000");
    target.edit("'echo', '--port=7000', '--data={{ data }}']", "'relay', '--first-port=7000', '--to={{ brokers[1].ip }}:9092']\nproxy = true\nready = ['true']");
    target.wrap("test {{ index }} = 2 || exec sleep 999; exec");
    target.assert_run("--nemesis none --time 2", 0, ":7000");
}

#[needs(namespaces)]
#[tokio::test]
async fn a_broker_that_keeps_exiting_is_given_up_on_with_its_log() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    // A run that waited for this would outlast any test.
    target.edit(
        "name = \"reference\"",
        "brokers = 1\nstart-timeout-seconds = 3600",
    );
    target.wrap("mkdir \"$DATA.once\" || { echo corrupt metadata; exit 3; }; exec");
    for flags in [&target.kill_of_leader(), "--nemesis none --time 1"] {
        target.assert_run(
            &format!("{flags} --delivery-timeout 3"),
            4,
            "corrupt metadata",
        );
    }
}

#[needs(namespaces)]
#[tokio::test]
async fn a_correct_broker_survives_a_partition() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    target.assert_run(&target.partition(), 0, "Valid");
    assert_eq!(healed_faults(&target.out()), ["partition"]);
}

#[needs(namespaces, fuse)]
#[tokio::test]
async fn a_correct_broker_survives_a_power_loss() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    target.assert_run(&target.power_loss(), 0, "Valid");
    assert_eq!(healed_faults(&target.out()).len(), 2);
}

/// It must run alone, because the `harness heal` of any other test would remove its cluster.
#[needs(docker, fuse, fuse_in_docker)]
#[tokio::test]
async fn a_cluster_is_kept_with_its_records_after_disk_faults() {
    let target = Target::new(RuntimeKind::Docker).await;
    let flags = format!("{LIGHT} --target {} --keep", target.file.display());
    let output = run(&format!("{flags} {}", target.power_loss()), &target.out());
    let printed = String::from_utf8_lossy(&output.stderr);
    let (_, rest) = printed.split_once("left running at ").expect(&printed);
    let (bootstrap, _) = rest.split_once(';').expect("a list of addresses");

    // The cleanup at the start of another run leaves it, even without its results folder.
    std::fs::remove_dir_all(target.out()).expect("it can be removed");
    let healed = runtime::heal(&target.out(), false).await.expect("it works");
    let is_kept = healed.alive.iter().any(|line| line.contains("--keep"));
    assert!(is_kept, "{:?}", healed.removed);

    use rdkafka::consumer::{BaseConsumer, Consumer as _};
    let mut settings = rdkafka::ClientConfig::new();
    let consumer = settings.set("bootstrap.servers", bootstrap).create();
    let (consumer, limit): (BaseConsumer, _) =
        (consumer.unwrap(), std::time::Duration::from_secs(9));
    let metadata = consumer.fetch_metadata(None, limit).unwrap();
    let topic = metadata
        .topics()
        .iter()
        .find(|it| it.name().starts_with("batch"));
    let ends = topic.map(|topic| consumer.fetch_watermarks(topic.name(), 0, limit));
    assert_exit(&run("heal", &target.out()), 0, "volume");
    assert!(matches!(ends, Some(Ok((0, 1..)))), "{ends:?}");
}
