//! Applies faults to real nodes that are presented as another vendor's cluster: two brokers with
//! one port for every listener, and a supporting service.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use harness_cluster::runtime::{Runtime, RuntimeKind};
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::{
    Cluster, ClusterError, DiskOrder, DiskReport, Executor, FaultKind, Layout, Listener, NodeId,
    NodeState, Ports, Service, Target,
};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::effects::{Announce, schedule};
use crate::stage::{Stage, Succession, every_action, every_disk_action, sample};

const SERVICE: NodeId = NodeId(3);
const PORT: u16 = Ports::REFERENCE.replication;
const SAMPLE: [&str; 4] = ["isolate", "port partition", "latency", "reset"];

struct Foreign(Arc<dyn Runtime>);

type Done<T = ()> = Result<T, ClusterError>;

#[async_trait]
impl Cluster for Foreign {
    fn nodes(&self) -> Vec<NodeId> {
        vec![NodeId(1), NodeId(2)]
    }

    fn services(&self) -> Vec<Service> {
        vec![Service::new("store", SERVICE, Some(PORT))]
    }

    fn address(&self, node: NodeId) -> Done<Ipv4Addr> {
        self.0.address(node)
    }

    fn ports(&self) -> Ports {
        Ports {
            client: PORT,
            replication: PORT,
            controller: PORT,
            admin: PORT,
        }
    }

    fn question(&self) -> (Listener, String) {
        self.0.question()
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        self.0.client_addresses()
    }

    async fn agent(&self, node: NodeId, command: &AgentCommand) -> Done<AgentReply> {
        self.0.agent(node, command).await
    }

    async fn reach(&self, node: NodeId, _: Listener, limit: Duration) -> Done<Option<Duration>> {
        self.0.reach(node, Listener::Replication, limit).await
    }

    async fn kill(&self, node: NodeId) -> Done {
        self.0.kill(node).await
    }

    async fn stop(&self, node: NodeId, grace: Duration) -> Done {
        self.0.stop(node, grace).await
    }

    async fn start(&self, node: NodeId) -> Done {
        self.0.start(node).await
    }

    async fn pause(&self, node: NodeId) -> Done {
        self.0.pause(node).await
    }

    async fn resume(&self, node: NodeId) -> Done {
        self.0.resume(node).await
    }

    async fn disk(&self, node: NodeId, command: DiskOrder) -> Done {
        self.0.disk(node, command).await
    }

    async fn disk_report(&self, node: NodeId) -> Done<Option<DiskReport>> {
        self.0.disk_report(node).await
    }

    async fn state(&self, node: NodeId) -> Done<NodeState> {
        self.0.state(node).await
    }
}

/// Aims each fault at a broker and at the service, as far as it fits them.
pub async fn one_port_and_a_service(kind: RuntimeKind) {
    let all = std::env::var("ALL_FAULTS").is_ok_and(|value| value == "1");
    let stage = Stage::up_with(kind, all).await;
    let mut actions = match all {
        true => every_action(kind),
        false => sample(every_action(kind), &SAMPLE),
    };
    actions.extend(every_disk_action().into_iter().filter(|_| all));
    // These depend on neither ports nor services.
    actions.retain(|(_, action)| {
        let kind = action.kind();
        kind.is_of_links() || kind.is_of_disks() || kind.is_of_one_process()
    });
    let mut layout = Layout::new(2);
    layout.services = vec!["store".to_owned()];
    let executor = Executor::new(
        Arc::new(Foreign(stage.cluster.clone())),
        Arc::new(Succession(stage.cluster.clone())),
        Arc::new(Announce { is_held: false }),
        stage.journal.clone(),
    );
    let (_stop, stopped) = watch::channel(false);
    let mut on_service = Vec::new();
    for (name, action) in actions {
        for aim in [
            Target::Node { node: NodeId(2) },
            layout.service_targets().remove(0),
        ] {
            let mut action = action.clone();
            if let Some(target) = action.target_mut() {
                target.clone_from(&aim);
            }
            if layout.check(&action, 1).is_err() {
                continue;
            }
            let schedule = schedule(&action, 100);
            let run = executor.run_foreign(&schedule, Instant::now(), stopped.clone());
            let execution = run.await;
            assert!(execution.error.is_none(), "{name}, {aim}: {execution:?}");
            let fault = &execution.faults[0];
            // This stage has no client, and a rule that meets no packet has had no effect.
            let is_idle = action.kind() == FaultKind::ClientPartition;
            assert_eq!(fault.skipped.is_some(), is_idle, "{name}, {aim}: {fault:?}");
            on_service.extend((fault.targets == [SERVICE]).then(|| action.kind()));
        }
    }
    assert!(on_service.contains(&FaultKind::Partition), "{on_service:?}");
    eprintln!("took effect on the service: {on_service:?}");
    drop(executor);
    stage.down().await;
}
