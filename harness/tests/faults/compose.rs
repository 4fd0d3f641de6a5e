//! The faults of `--compose`, on real brokers under traffic in an ordinary Compose project.

use std::sync::Arc;

use harness_base::limits::Limits;
use harness_cluster::runtime::docker::{ComposeDriver, CopyOptions};
use harness_cluster::runtime::driver::{self, Driven, DriverRun};
use harness_cluster::runtime::{Runtime as _, RuntimeKind};
use harness_kafka::secure::Access;
use harness_kafka::wire::Addresses;
use nemesis_core::agent::{AgentCommand, Cut, Probe};
use nemesis_core::journal::Owner;
use nemesis_core::{Cluster, FaultKind, Journal, Listener, NodeId};
use tokio::time::Instant;

use crate::on_brokers;
use crate::project::{ComposeProject, engine};
use crate::stage::{self, Stage};
use crate::wire::Traffic;

/// Takes control of a project for a run with this kind of fault.
async fn attach(project: &ComposeProject, kind: FaultKind) -> (Stage, Arc<Driven>) {
    let (dir, harness) = (project.dir.path(), stage::harness());
    let options = CopyOptions {
        for_disks: kind.is_of_disks(),
        may_reach_outside: false,
    };
    let (file, limits) = (project.file(), Limits::default());
    let driver = ComposeDriver::open((&file, None), None, &harness, options, &limits).await;
    let owner = Owner {
        run: format!("test-{}", uuid::Uuid::new_v4().simple()),
        runtime: RuntimeKind::External.name().to_owned(),
        dir: dir.to_owned(),
        pid: std::process::id(),
    };
    let journal = Journal::open(&dir.join("journal"), &owner).unwrap();
    let run = DriverRun::new(owner.run, dir, journal.path(), vec![kind]);
    let (driver, access) = (Arc::new(driver.unwrap()), Access::default());
    let driven = driver::up_for(driver, &run, &journal, &access).await;
    let driven = driven.unwrap();
    (Stage::around(driven.clone(), journal, dir), driven)
}

pub async fn running_containers(_: RuntimeKind) {
    let project = ComposeProject::new("").await;
    project.compose("up --detach");
    let begun = Instant::now();
    let (stage, driven) = attach(&project, FaultKind::Partition).await;
    let proxies = Addresses::new();
    let bootstrap = proxies.begin(&driven.bootstrap()).await.unwrap();
    driven.use_proxies(proxies);
    let traffic = Traffic::through(&stage, bootstrap).await;
    on_brokers::request_faults(&stage, &traffic).await;
    let names = ["isolate, clients too", "port partition", "reset"];
    on_brokers::network_and_process_faults(&stage, begun, &names).await;
    traffic.end();
    a_cut_outlasts_restarts(&project, driven.as_ref()).await;
    stage.down().await;
    assert_eq!(project.leftovers(), [""; 0]);
}

/// Node 1 drops the packets of node 2, whichever of them is down or has new addresses.
async fn a_cut_outlasts_restarts(project: &ComposeProject, cluster: &dyn Cluster) {
    let [one, two, three] = [1, 2, 3].map(NodeId);
    let cut = AgentCommand::Cut(Cut {
        tag: "held".to_owned(),
        from: vec![cluster.address(two).unwrap()],
        spare: Vec::new(),
        only: Vec::new(),
    });
    let probe = &AgentCommand::Probe(Probe {
        to: vec![cluster.endpoint(one, Listener::Replication).unwrap()],
        timeout_ms: 1_000,
        say: None,
    });
    let is_cut = async |from| cluster.agent(from, probe).await.unwrap().probes[0].is_too_late();
    let holds = async || is_cut(two).await && !is_cut(three).await;
    assert!(cluster.agent(one, &cut).await.unwrap().ok);
    cluster.kill(one).await.unwrap();
    assert!(holds().await, "while it is down");
    cluster.start(one).await.unwrap();
    assert!(holds().await, "in its new namespace");

    // Behind the harness's back, two containers restart in the other order, and so change places.
    let mut ids = ["two", "three"].map(|name| project.compose(&format!("ps --quiet {name}")));
    let format = "--format={{range .NetworkSettings.Networks}}{{.IPAddress}} {{end}}";
    ids.sort_by_key(|id| engine(&["inspect", format, id]));
    engine(&["kill", &ids[0], &ids[1]]);
    engine(&["start", &ids[1]]);
    engine(&["start", &ids[0]]);
    assert!(holds().await, "at new addresses");
    let heal = AgentCommand::Heal { tag: None };
    assert!(cluster.agent(one, &heal).await.unwrap().ok);
    assert!(!is_cut(two).await);
}

pub async fn disks_of_a_copy(_: RuntimeKind) {
    let project = ComposeProject::new("").await;
    project.compose("up --detach");
    let originals = project.compose("ps --quiet");
    let inspect = ["inspect", "--format={{.State.StartedAt}}"].into_iter();
    let inspect = Vec::from_iter(inspect.chain(originals.lines()));
    let started = engine(&inspect);
    let (stage, driven) = attach(&project, FaultKind::LoseUnsynced).await;
    let traffic = Traffic::through(&stage, driven.bootstrap()).await;
    on_brokers::disk_faults(&stage).await;
    traffic.end();
    stage.down().await;
    assert_eq!(project.leftovers(), [""; 0]);
    assert_eq!(engine(&inspect), started, "the original was restarted");
}
