//! Measurements that only simulations make: the number of elections, and a group's progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use async_trait::async_trait;
use harness_kafka::kafka::{Brokers, newest};
use harness_workload::workloads::{Activity, Context, Stage};
use tokio::time::{Instant, sleep};

use crate::phases::TICK;

/// Counts the leader epochs that the topic's partitions gain during the run.
pub struct Elections {
    pub brokers: Arc<Brokers>,
    pub total: Arc<AtomicU64>,
}

#[async_trait]
impl Activity for Elections {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<String>> {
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

/// Checks that the group consumes the probes that the recovery wrote.
#[derive(Default)]
pub struct GroupProgress {
    polls_before: u64,
}

#[async_trait]
impl Activity for GroupProgress {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<String>> {
        let polls = || context.clients.stats.served.load(Relaxed);
        if stage == Stage::Stop {
            self.polls_before = polls();
        }
        let (began, limit) = (Instant::now(), context.spec.recovery_limit);
        while stage == Stage::Recovered && polls() == self.polls_before {
            if began.elapsed() >= limit || context.is_interrupted() {
                let what = format!(
                    "the consumer group still reads nothing {limit:?} after the last fault"
                );
                return Ok(Some(what));
            }
            sleep(TICK).await;
        }
        Ok(None)
    }
}
