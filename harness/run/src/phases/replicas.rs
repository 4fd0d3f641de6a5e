//! The last phase where disks are not read: comparing replicas by moving leadership.

use harness_base::note::{self, Note};
use serde_json::json;
use tokio::time::Instant;

use super::Run;
use crate::replicas::{COMPARE_REPLICAS, Comparison, Method, uses_existing_topic};

impl Run<'_> {
    /// Whether replicas are read from their disks.
    pub(super) fn audits_disks(&self) -> bool {
        Method::of(self.config) == Method::Auto && self.backend.can_audit()
    }

    /// Records what each replica serves as leader. The sampler must have stopped, so that these
    /// elections do not count as the effect of a fault.
    pub(super) async fn compare_replicas(&mut self) -> anyhow::Result<()> {
        let method = Method::of(self.config);
        let is_replicated = self.session.config_event.recorded()["replication-factor"] != 1;
        if self.audits_disks() || self.is_interrupted() {
            return Ok(());
        }
        let is_leaderless = self.config.is_leaderless();
        if method == Method::Off || !is_replicated || is_leaderless {
            let why = match method {
                Method::Off => "--compare-replicas is off",
                _ if is_leaderless => "the cluster has no leaders",
                _ => "each partition has one replica",
            };
            self.summary.note("audit", json!({"skipped": why}));
            return Ok(());
        }
        let cluster = self.backend.cluster();
        let cluster = cluster.filter(|_| method == Method::Restart && self.backend.can_restart());
        let obstacle = match () {
            () if uses_existing_topic(self.config) => {
                Some("the leaders of an existing topic are left alone")
            }
            () if !self.is_healthy() => Some("the cluster did not serve the final reads"),
            () if method == Method::Restart && cluster.is_none() => {
                Some("the harness cannot restart this cluster's brokers")
            }
            () => None,
        };
        let (began, mut read) = (Instant::now(), 0);
        let mut result = obstacle.map_or(Ok(()), |why| Err(why.to_owned()));
        if result.is_ok() {
            self.enter("audit")?;
        }
        let deadline = began + self.limits().recovery().time() * 4;
        for (topic, clients) in self.topics.iter().enumerate() {
            if result.is_ok() {
                let (mut sampler, shutdown) = (self.sampler(topic), &self.session.shutdown);
                sampler.brokers = self.testbed.direct.clone();
                let comparison = Comparison::new(clients, sampler, deadline, shutdown);
                let comparing = comparison.run(cluster.as_deref());
                let (replicas, outcome) = match &cluster {
                    Some(cluster) => {
                        self.limits().begin_faults();
                        let compared = self.restarting(cluster.nodes(), comparing).await;
                        self.limits().end_faults();
                        compared?
                    }
                    None => comparing.await,
                };
                (read, result) = (read + replicas, outcome);
            }
        }
        let mut note = json!({"replicas": read, "seconds": began.elapsed().as_secs_f64()});
        if let Err(why) = result {
            let text = match read {
                0 => format!("Replicas were not compared: {why}."),
                _ => format!("Only {read} replicas were read, and the rest not compared: {why}."),
            };
            self.session
                .recorder
                .note(Note::new(note::Kind::ReplicasNotCompared, text).of_flag(&COMPARE_REPLICAS));
            note["skipped"] = json!(why);
        }
        self.summary.note("audit", note);
        Ok(())
    }
}
