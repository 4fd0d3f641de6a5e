//! A partition whose whole ISR has crashed without fsync waits for it, and says so.

use std::path::Path;

use crate::support::processes::Cluster;
use crate::support::records::{batch, numbered};
use crate::support::wait::wait_until;

const BROKER: &str = env!("CARGO_BIN_EXE_broker");

/// Brokers 2 and 3 crash while broker 1 is away. Broker 3 returns only briefly.
fn without_broker_3() -> Cluster {
    let binary = Path::new(BROKER);
    let mut cluster = Cluster::start_with(binary, &["--durability=replicated"]);
    let mut client = cluster.client();
    client.create_topic("t", 1, 3);
    cluster.kill(1);
    client.produce("t", 0, -1, batch(&numbered("a", 5)));
    [2, 3].into_iter().for_each(|id| cluster.kill(id));
    [1, 3]
        .into_iter()
        .for_each(|id| cluster.replace(id, binary));
    says(
        &cluster,
        3,
        "t-0 is offline: it waits for broker 2, which has every committed record",
    );
    cluster.kill(3);
    cluster.replace(2, binary);
    says(
        &cluster,
        2,
        "it waits for broker 3, which may have committed records",
    );
    cluster
}

fn says(cluster: &Cluster, id: i32, text: &str) {
    let parts = ["200 OK", "degraded", text, "broker elect-unclean t 0"];
    wait_until(text, || {
        let health = cluster.admin(id, "GET /healthz");
        parts.iter().all(|part| health.contains(part))
    });
}

#[test]
fn it_recovers_by_itself_once_the_last_replica_is_back() {
    let mut cluster = without_broker_3();
    let offline = r#"broker_partition_offline{topic="t",partition="0"} 1"#;
    assert!(cluster.admin(2, "GET /metrics").contains(offline));
    cluster.replace(3, Path::new(BROKER));
    assert!(cluster.client().offset("t", 0, -1) >= 5);
}

#[test]
fn an_operator_can_end_the_wait() {
    let cluster = without_broker_3();
    let response = cluster.admin(2, "POST /elect-unclean/t/0/2");
    assert!(response.contains("200 OK"), "{response}");
    assert!(cluster.client().offset("t", 0, -1) >= 5);
}
