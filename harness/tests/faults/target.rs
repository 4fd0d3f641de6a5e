//! The faults of a cluster that only a target file describes, on real brokers under traffic.

use harness_base::limits::Limits;
use harness_cluster::runtime::{self, ClusterSpec, Program, RuntimeKind, docker};
use harness_cluster::target_file::{TargetCluster, TargetFile};
use nemesis_core::Journal;
use nemesis_core::journal::Owner;
use tokio::time::Instant;

use crate::on_brokers;
use crate::stage::{self, Stage};
use crate::wire::Traffic;

pub async fn every_fault_on_a_target(kind: RuntimeKind) {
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
    let limits = Limits::default();
    let cluster = runtime::up_in_run(kind, &spec, Some(target), &stage::agent(), &limits).await;
    let stage = Stage::around(cluster.unwrap(), journal, dir.path());
    let traffic = Traffic::through(&stage, stage.cluster.bootstrap()).await;

    on_brokers::request_faults(&stage, &traffic).await;
    on_brokers::network_and_process_faults(&stage, begun, &["isolate, clients too", "pause"]).await;
    on_brokers::disk_faults(&stage).await;
    traffic.end();
    stage.down().await;
}
