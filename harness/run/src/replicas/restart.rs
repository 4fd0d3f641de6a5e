//! Moves leadership by graceful shutdowns, for brokers that cannot elect on request.
//!
//! A controller elects the first live replica, so the last one leads only while all others are
//! down. Every broker that was stopped is started again, whatever happens in between.

use std::time::Duration;

use nemesis_core::{Cluster, NodeId};
use tokio::time::{Instant, sleep};

use super::{AGAIN, Comparison, MOVED_WITHIN, Partitions, WITHIN};

impl Comparison<'_> {
    pub(super) async fn by_restarts(
        &mut self,
        cluster: &dyn Cluster,
        mut partitions: Partitions,
    ) -> Result<(), String> {
        self.read_leaders(&partitions).await;
        for target in self.sampler.brokers.ids() {
            let mut stopped = Vec::new();
            let mut led = self
                .hand_over(cluster, target, partitions, &mut stopped)
                .await;
            for &(broker, node) in &stopped {
                if let Err(error) = cluster.start(node).await {
                    led = Err(format!(
                        "broker {broker} could not be started again: {error}"
                    ));
                }
            }
            let limit = self.sampler.brokers.limits().start().time();
            self.await_responses(&stopped, limit).await;
            led?;
            let rejoined = |partitions: &Partitions| {
                let mut views = partitions.values();
                stopped.is_empty() || views.all(|view| view.isr.len() == view.replicas.len())
            };
            let rejoined = self.await_leaders(limit, rejoined).await;
            partitions = rejoined.ok_or("the ISRs were not complete again after a restart")?;
        }
        Ok(())
    }

    /// Stops leaders, one at a time, until `target` has led each of its unread partitions.
    async fn hand_over(
        &mut self,
        cluster: &dyn Cluster,
        target: i32,
        mut partitions: Partitions,
        stopped: &mut Vec<(i32, NodeId)>,
    ) -> Result<(), String> {
        loop {
            let waits = |(p, view): &(&i32, &_)| self.candidates(**p, view).contains(&target);
            let Some(leader) = partitions.iter().find(waits).and_then(|it| it.1.leader) else {
                return Ok(());
            };
            let node = u32::try_from(leader).ok().map(NodeId);
            let node = node.filter(|node| cluster.nodes().contains(node));
            let node = node.ok_or(format!("broker {leader} is not among the nodes"))?;
            let is_last = |isr: &[i32]| isr.iter().all(|broker| *broker == leader);
            if self.is_over() || partitions.values().any(|view| is_last(&view.isr)) {
                return Err(format!(
                    "broker {leader} is the last in an ISR, and was not stopped"
                ));
            }
            stopped.push((leader, node));
            let grace = self.sampler.brokers.limits().stop().time();
            let stop = cluster.stop(node, grace).await;
            stop.map_err(|error| format!("broker {leader} could not be stopped: {error}"))?;
            let moved = |all: &Partitions| all.values().all(|view| view.leader != Some(leader));
            let down = Vec::from_iter(stopped.iter().map(|(broker, _)| broker));
            let moved = self.await_leaders(MOVED_WITHIN, moved).await;
            partitions = moved.ok_or(format!(
                "no new leader was elected with brokers {down:?} down"
            ))?;
            self.read_leaders(&partitions).await;
        }
    }

    /// Waits beyond the deadline too: the run still needs the brokers to remove its topics.
    async fn await_responses(&self, started: &[(i32, NodeId)], limit: Duration) {
        let (began, brokers) = (Instant::now(), &self.sampler.brokers);
        for (broker, _) in started {
            while brokers.view(*broker, None, WITHIN).await.is_err() && began.elapsed() < limit {
                sleep(AGAIN).await;
            }
        }
    }
}
