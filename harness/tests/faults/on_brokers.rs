//! The fault suite on real brokers under traffic, for target files and Compose projects.

use harness_cluster::runtime::RuntimeKind;
use nemesis_core::{Action, NodeId, Target, WireFault};
use tokio::time::Instant;

use crate::effects::{execute, executed, table_of};
use crate::stage::{Stage, every_action, every_disk_action, sample};
use crate::wire::{Traffic, every_fault};

pub async fn request_faults(stage: &Stage, traffic: &Traffic) {
    let all_faults = std::env::var("ALL_FAULTS").is_ok_and(|value| value == "1");
    let wanted = if all_faults { usize::MAX } else { 1 };
    for wire in every_fault().into_iter().take(wanted) {
        let target = (wire != WireFault::StaleMetadata).then_some(Target::Leader { partition: 0 });
        let (name, action) = (format!("{wire:?}"), Action::Wire { target, wire });
        let hit = &executed(stage, &name, &action, 300).await.measured["effective"]["hit"];
        assert!(hit.as_u64().unwrap() > 0, "{name}");
        traffic.flows().await;
    }
}

/// The faults with these names, or all with `ALL_FAULTS=1`, and a kill of the service `store`.
pub async fn network_and_process_faults(stage: &Stage, begun: Instant, names: &[&str]) {
    let mut actions = sample(every_action(RuntimeKind::Docker), names);
    // It needs connections to node 2, which leads no partition after the other faults.
    actions.sort_by_key(|(name, _)| *name != "half-open");
    let service = serde_json::json!({"role": "service", "name": "store"});
    let target = serde_json::from_value(service).unwrap();
    actions.push(("kill of a service", Action::Kill { target }));
    eprintln!("{}", table_of(stage, begun, actions).await);
}

/// It leaves brokers down, so it comes last.
pub async fn disk_faults(stage: &Stage) {
    let mut actions = sample(every_disk_action(), &["lose unsynced"]);
    actions.sort_by_key(|(name, _)| *name == "truncation");
    for (name, action) in actions {
        let fault = match name {
            // A broker may refuse to start without data that it had synced.
            "truncation" => execute(stage, &action, 100).await.faults.remove(0),
            _ => executed(stage, name, &action, 100).await,
        };
        assert!(fault.effective_ms.is_some(), "{name}: {fault:?}");
        eprintln!("{name}: {}", fault.measured["effective"]);
    }
    let (cluster, node) = (&stage.cluster, NodeId(3));
    cluster.kill(node).await.unwrap();
    assert!(cluster.replace_disk(node).await.unwrap() > 0);
    assert_eq!(cluster.replace_disk(node).await.unwrap(), 0);
}
