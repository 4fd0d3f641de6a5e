//! Gives the cleaners time before the final reads of a compacted topic, so that those see what
//! compaction leaves of the whole run.

use std::time::Duration;

use harness_workload::clients::{Library, run_concurrently};
use harness_workload::traffic::producers::send;
use tokio::time::{Instant, sleep};

use super::{Run, TICK};

/// Kafka rolls a segment only when it appends, and cleans only when there is a new segment.
const WRITES: u32 = 3;
/// The longest that a topic's setting makes the run wait.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The time for a cleaner to act on what has become due.
const CLEANING: Duration = Duration::from_secs(1);

impl Run<'_> {
    /// Rolls the segments by writing a few tombstones, and waits until those may have expired.
    pub(super) async fn await_cleaning(&mut self) {
        if !self.config.workload.compacts() {
            return;
        }
        let segment = self.millis("segment.ms");
        let retention = self.millis("delete.retention.ms");
        for _ in 0..WRITES {
            self.idle(segment + TICK).await;
            for topic in 0..self.topics.len() {
                if !self.is_healthy() || !self.write_tombstones(topic).await {
                    return;
                }
            }
        }
        self.idle(segment + retention + CLEANING).await;
    }

    fn millis(&self, setting: &str) -> Duration {
        let value = &self.session.config_event.recorded()["topic-config"][setting];
        let millis = value.as_str().and_then(|it| it.parse().ok());
        millis.map_or(WAIT_MAX, Duration::from_millis).min(WAIT_MAX)
    }

    async fn idle(&self, time: Duration) {
        let began = Instant::now();
        while began.elapsed() < time && self.is_healthy() {
            sleep(TICK).await;
        }
    }

    /// Sends one tombstone to each partition, and returns whether all were acknowledged.
    async fn write_tombstones(&mut self, topic: usize) -> bool {
        let mut clients = self.topics[topic].clone();
        if self.config.is_reference_broker() {
            clients.settings.library = Library::Own;
        }
        let Some(keys) = clients.settings.record_keys() else {
            return false;
        };
        let batch = self.probes[topic].tombstones(keys, clients.run);
        let library = clients.settings.library;
        let work = async move { send(&clients, clients.new_process(), &mut None, &batch).await };
        run_concurrently(library, "tombstones", work).await == harness_base::history::Kind::Ok
    }
}
