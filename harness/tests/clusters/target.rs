//! Whole runs with `--target FILE`.

use std::path::{Path, PathBuf};

use harness_cluster::artifacts::{Artifacts, Executable};
use harness_cluster::runtime::{RuntimeKind, docker};
use test_needs::needs;

use crate::compose_faults::POWER_LOSS;
use crate::support::{HARNESS, LIGHT, assert_exit, healed_faults, run, schedule, stored};

const SOLE_REPLICA: &str = "--replication-factor 1 --min-insync-replicas 1 --no-idempotence";

/// A directory with a target file of the reference broker.
struct Target {
    dir: tempfile::TempDir,
    file: PathBuf,
}

impl Target {
    async fn new(kind: RuntimeKind) -> Self {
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

    fn out(&self) -> PathBuf {
        self.dir.path().join("results")
    }

    #[track_caller]
    fn assert_run(&self, flags: &str, code: i32, text: &str) {
        let flags = format!("{LIGHT} --target {} {flags}", self.file.display());
        assert_exit(&run(&flags, &self.out()), code, text);
    }

    /// [`Self::assert_run`] with a change to the file.
    #[track_caller]
    fn assert_edited(&self, (from, to): (&str, &str), code: i32, text: &str) {
        let original = std::fs::read_to_string(&self.file).expect("a file");
        assert!(original.contains(from), "{from}");
        std::fs::write(&self.file, original.replacen(from, to, 1)).expect("written");
        self.assert_run("--nemesis none", code, text);
        std::fs::write(&self.file, original).expect("written");
    }

    fn power_loss(&self) -> String {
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
    assert!(!target.out().exists());
}

#[ignore = "nightly: long runs on a target file"]
#[tokio::test]
async fn a_bug_that_needs_a_partition_is_caught() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    let faults = schedule(target.dir.path(), &[("partition", "leader", 12_000)]);
    let flags = format!("--schedule {}", faults.display());
    let bug = "--broker-config seeded-bug=zombie-self-isr";
    target.assert_run(&format!("{flags} {bug}"), 1, "Invalid");
    target.assert_run(&flags, 0, "Valid");
    assert_eq!(healed_faults(&target.out()), ["partition"]);
}

#[ignore = "nightly: long runs on a target file"]
#[tokio::test]
async fn a_bug_that_needs_a_power_loss_is_caught() {
    let target = Target::new(RuntimeKind::Namespaces).await;
    let (flags, bug) = (
        target.power_loss(),
        "--broker-config seeded-bug=ack-before-fsync",
    );
    target.assert_run(&format!("{flags} {bug}"), 1, "Invalid");
    target.assert_run(&flags, 0, "Valid");
    assert_eq!(healed_faults(&target.out()).len(), 2);
}

#[ignore = "nightly: long runs on a target file"]
#[tokio::test]
async fn a_cluster_is_kept_with_its_records_after_disk_faults() {
    let target = Target::new(RuntimeKind::Docker).await;
    let flags = format!("{LIGHT} --target {} --keep", target.file.display());
    let output = run(&format!("{flags} {}", target.power_loss()), &target.out());
    let printed = String::from_utf8_lossy(&output.stderr);
    let (_, rest) = printed.split_once("left running at ").expect(&printed);
    let (bootstrap, _) = rest.split_once(';').expect("a list of addresses");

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
