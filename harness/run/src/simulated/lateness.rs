//! Checks that, in runs without faults, consumers receive acknowledged records promptly.
//!
//! A broker that fails to wake a waiting fetch loses nothing and causes no anomaly, because the
//! records arrive with the next ones. So the delay is checked while the run is in progress.

use std::time::Duration;

use async_trait::async_trait;
use broker_runtime::sim::Links;
use harness_base::history::Proof;
use harness_workload::workloads::{Activity, Context, Stage};
use tokio::time::{Instant, sleep};

use harness_workload::traffic::Clients;

const LOOK: Duration = Duration::from_millis(10);

/// The longest allowed delay: a few times the links' latency if each segment is lost once.
pub fn bound(links: &Links) -> Duration {
    match links.loss == 0.0 && links.latency.1 <= Duration::from_millis(2) {
        true => Duration::from_millis(150),
        false => Duration::from_millis(2_500),
    }
}

/// Checks that consumers receive every acknowledged record within this time.
pub struct Lateness(pub Duration);

#[async_trait]
impl Activity for Lateness {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<Proof>> {
        if stage == Stage::Start {
            tokio::spawn(watch(context.consumers.clone(), self.0));
        }
        Ok(None)
    }
}

/// Records a violation if an acknowledged record stays unread too long. Ends with the consumers.
async fn watch(clients: Clients, within: Duration) {
    let mut waiting: Vec<Option<(i64, Instant)>> = vec![None; clients.seen_to().len()];
    while !clients.stopping() {
        let ends = clients.acknowledged_to().into_iter().zip(clients.seen_to());
        for ((partition, slot), (acknowledged, seen)) in (0..).zip(&mut waiting).zip(ends) {
            if acknowledged <= seen {
                *slot = None;
                continue;
            }
            match slot {
                Some((since, _)) if *since != seen => *slot = Some((seen, Instant::now())),
                None => *slot = Some((seen, Instant::now())),
                Some((_, began)) if began.elapsed() > within => {
                    let what = format!(
                        "partition {partition}: offset {seen} was acknowledged, but no consumer \
                         received it for {within:?}, although no fault was active"
                    );
                    clients.settings.options.breaches.note_with(
                        "late-delivery",
                        what,
                        serde_json::json!({"partition": partition}),
                    );
                    return;
                }
                Some(_) => {}
            }
        }
        sleep(LOOK).await;
    }
}
