//! Makes room on a cluster that limits its partitions, by deleting the topics of finished cases.
//!
//! Nothing is deleted before the cluster refuses a partition. Otherwise every case would depend on
//! DeleteTopics, and a broker that gets that API wrong would fail cases that have no part in it.

use kafka_protocol::messages::ApiKey::{CreatePartitions, CreateTopics};

use super::Suite;
use super::problem::Problem;
use super::response::first_error;

const LIMIT_REACHED: &str = "; the cluster may have reached its limit on partitions";

/// Whether the cluster has refused partitions that a case had a right to ask for.
fn lacks_room(problem: &Problem) -> bool {
    let Some(evidence) = &problem.evidence else {
        return false;
    };
    let exchanges = evidence.exchanges.all.borrow();
    let last = &exchanges[evidence.last];
    let partitions = last.request["topics"][0]["num_partitions"].as_i64();
    matches!(last.api, CreateTopics | CreatePartitions)
        && partitions.is_none_or(|count| count > 0)
        && first_error(&last.response) == Some("INVALID_PARTITIONS")
}

impl Suite {
    /// Runs a case. If there was no room for its partitions, this makes room and runs it again.
    pub(crate) async fn with_room(
        &self,
        mut attempt: impl AsyncFnMut() -> Option<Problem>,
    ) -> Option<Problem> {
        let mut problem = attempt().await?;
        if lacks_room(&problem) && !self.cluster.keeps_topics {
            self.delete_finished_topics().await;
            self.forget_refused_fixtures().await;
            problem = attempt().await?;
        }
        if lacks_room(&problem) {
            problem.message += LIMIT_REACHED;
        }
        Some(problem)
    }

    async fn delete_finished_topics(&self) {
        // Other cases have been refused at the same time, and the lock makes them wait.
        let mut finished = self.finished_topics.lock().await;
        let topics = std::mem::take(&mut *finished);
        if topics.is_empty() {
            return;
        }
        let within = self.cluster.patience.limits.response().time();
        // If this fails, the next attempt is refused too, and reports that.
        let _ = self.cluster.brokers.delete_topics(&topics, within).await;
    }

    async fn forget_refused_fixtures(&self) {
        for fixture in [&self.empty_topic, &self.sample_topic] {
            let mut fixture = fixture.lock().await;
            fixture.take_if(|created| created.as_ref().is_err_and(lacks_room));
        }
    }
}
