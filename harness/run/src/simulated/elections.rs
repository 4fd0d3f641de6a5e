//! Counts the elections of a simulation.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use async_trait::async_trait;
use harness_base::history::Proof;
use harness_kafka::kafka::{Brokers, newest};
use harness_workload::workloads::{Activity, Context, Stage};

use crate::phases::TICK;

/// Counts the leader epochs that the topic's partitions gain during the run.
pub struct Elections {
    pub brokers: Arc<Brokers>,
    pub total: Arc<AtomicU64>,
}

#[async_trait]
impl Activity for Elections {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<Proof>> {
        if matches!(stage, Stage::Setup | Stage::Teardown) {
            let topic = Some(&*context.clients.topic);
            let partitions = newest(&self.brokers.views(topic, TICK * 10).await).into_values();
            let epochs: u64 = partitions.map(|it| it.epoch.max(0) as u64).sum();
            let before = self.total.load(Relaxed);
            self.total.store(epochs.saturating_sub(before), Relaxed);
        }
        Ok(None)
    }
}
