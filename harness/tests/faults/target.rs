//! The faults of a cluster that only a target file describes, on real brokers under traffic.

use harness_cluster::runtime::{self, ClusterSpec, Program, RuntimeKind, docker};
use harness_cluster::target_file::{TargetCluster, TargetFile};
use nemesis::journal::Owner;
use nemesis::{Action, Journal, NodeId, Target, WireFault};
use tokio::time::Instant;

use crate::effects::{executed, table_of};
use crate::stage::{self, Stage, every_action, every_disk_action, sample};
use crate::wire::{Traffic, every_fault};

pub async fn every_fault_on_a_target(kind: RuntimeKind) {
    if !stage::fuse_available(kind, "faults of a target file") {
        return;
    }
    let (dir, harness) = (tempfile::tempdir().unwrap(), stage::harness());
    let image = match kind {
        RuntimeKind::Docker => Some(docker::broker_image(&stage::agent()).await.unwrap()),
        _ => None,
    };
    let path = crate::target_file::write(dir.path(), harness.path(), image.as_deref());
    let owner = Owner {
        run: format!("test-{}", uuid::Uuid::new_v4().simple()),
        runtime: kind.name().to_owned(),
        dir: dir.path().to_owned(),
        pid: std::process::id(),
    };
    let journal = Journal::open(&dir.path().join("journal"), &owner).unwrap();
    let spec = ClusterSpec {
        run_id: owner.run,
        nodes: 3,
        dir: owner.dir,
        journal: journal.path().to_owned(),
        program: Program::Kafka,
        image: None,
        disks: true,
        clocks: false,
        broker_args: Vec::new(),
        wire: true,
        odd: None,
        connector: None,
        private: None,
    };
    let begun = Instant::now();
    let target = TargetCluster::new(TargetFile::read(&path).unwrap());
    let cluster = runtime::up_target(kind, &spec, Some(target), &stage::agent()).await;
    let stage = Stage::around(cluster.unwrap(), journal, dir.path());
    let traffic = Traffic::through(&stage, stage.cluster.bootstrap()).await;

    let all_faults = std::env::var("ALL_FAULTS").is_ok_and(|value| value == "1");
    let wanted = if all_faults { usize::MAX } else { 1 };
    for wire in every_fault().into_iter().take(wanted) {
        let target = (wire != WireFault::StaleMetadata).then_some(Target::Leader { partition: 0 });
        let (name, action) = (format!("{wire:?}"), Action::Wire { target, wire });
        let hit = &executed(&stage, &name, &action, 300).await.measured["effective"]["hit"];
        assert!(hit.as_u64().unwrap() > 0, "{name}");
    }
    let mut actions = sample(every_action(kind), &["isolate, clients too", "pause"]);
    let service = serde_json::json!({"role": "service", "name": "store"});
    let target = serde_json::from_value(service).unwrap();
    actions.push(("kill of a service", Action::Kill { target }));
    eprintln!("{}", table_of(&stage, begun, actions).await);
    for (name, action) in sample(every_disk_action(), &["lose unsynced"]) {
        let executed = executed(&stage, name, &action, 100).await;
        assert!(executed.verified_ms.is_some(), "{name}: {executed:?}");
        eprintln!("{name}: {}", executed.measured["effective"]);
    }
    traffic.end();

    let (cluster, node) = (&stage.cluster, NodeId(3));
    cluster.kill(node).await.unwrap();
    assert!(cluster.replace_disk(node).await.unwrap() > 0);
    assert_eq!(cluster.replace_disk(node).await.unwrap(), 0);
    stage.down().await;
}
