//! The ambush `full-disk`: a topic fills a broker's disk, and an operator then gets rid of it.
//!
//! Unlike after the fault `disk-full`, the disk does not grow. The broker must reclaim the topic's
//! space while it has none to spare, and while the checked topic pins its oldest WAL files.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_base::types::TopicPartition;
use harness_base::history::{Recorder, Stall};
use harness_base::limits::{Limit, Unmet, Wait};
use harness_cluster::runtime::sim::SimCluster;
use harness_kafka::kafka::{Alteration, Brokers, Conn, CreateTopic, batch_of, produce};
use nemesis_core::NodeId;
use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::disks::{Offsets, offsets_on};
use crate::backend::Stop;

const TOPIC: &str = "filler";
/// The topic fills several WAL files.
const BATCHES: i64 = 32;
const BATCH_BYTES: usize = 24 << 10;
/// By so much the log is too large: more than a file that dies by chance gives back, and less than
/// the topic has.
const EXCESS_BYTES: usize = 256 << 10;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Other faults may keep the topic from being written. The ambush is then given up.
const FILL_TIMEOUT: Duration = Duration::from_secs(20);
/// Longer than any drawn fault keeps a broker down or cut off.
const LONGEST_OUTAGE: Duration = Duration::from_secs(90);

/// How the topic's space is given up.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Relief {
    DeleteTopic,
    DeleteRecords,
    Retention,
    Reassignment,
}

impl Relief {
    /// What has happened to the topic.
    fn outcome(self) -> &'static str {
        match self {
            Self::DeleteTopic => "deleted",
            Self::DeleteRecords => "emptied by DeleteRecords",
            Self::Retention => "given a retention of 1 ms",
            Self::Reassignment => "moved away",
        }
    }
}

pub struct FullDisk {
    pub recovery_limit: Limit,
    pub cluster: Arc<SimCluster>,
    pub brokers: Brokers,
    pub recorder: Recorder,
    pub rng: ChaCha8Rng,
}

/// The topic's partition, as the controller has it.
struct Filler {
    partition: TopicPartition,
    leader: Option<i32>,
    replicas: Vec<NodeId>,
}

impl FullDisk {
    /// Plays the scenario once, unless it is stopped.
    pub async fn run(mut self, mut stop: Stop) {
        let cluster = self.cluster.clone();
        tokio::select! {
            biased;
            // An error means that the sender was dropped.
            _ = stop.wait_for(|stop| *stop) => {}
            () = self.play() => {}
        }
        for node in cluster.all() {
            cluster.limit_log(node, None);
        }
    }

    async fn play(&mut self) {
        self.pause_up_to(Duration::from_secs(4)).await;
        let Ok(node) = timeout(FILL_TIMEOUT, self.write_topic()).await else {
            return self.record("given up, because the topic could not be written");
        };
        let limit = self.cluster.log_bytes(node).saturating_sub(EXCESS_BYTES);
        self.cluster.limit_log(node, Some(limit));
        self.record(&format!(
            "the topic {TOPIC} has filled the disk of {node:#}"
        ));
        self.pause_up_to(Duration::from_secs(3)).await;

        let relief = self.draw_relief();
        let outcome = relief.outcome();
        let wait = self.recovery_limit.after(LONGEST_OUTAGE).wait(&|| false);
        if self.reclaims(node, limit, relief, &wait).await {
            return self.record(&format!("the topic was {outcome}, and {node:#} has room"));
        }
        let what = format!(
            "the disk of {node:#} stayed full for {:?}, although the topic that had filled it was \
             {outcome}",
            wait.limit().time()
        );
        if let Err(Unmet::Expired(expired)) = wait.check(what) {
            self.recorder.stall(Stall::Recovery, expired, json!({}));
        }
    }

    fn record(&self, what: &str) {
        super::ambush::record(&self.recorder, what);
    }

    async fn pause_up_to(&mut self, longest: Duration) {
        sleep(self.rng.random_range(Duration::ZERO..=longest)).await;
    }

    fn filler(&self) -> Option<Filler> {
        let image = self.cluster.newest_metadata()?.image();
        let (partition, state) = image.topic_by_name(TOPIC)?.numbered().next()?;
        let replicas = state.replicas.iter();
        Some(Filler {
            partition,
            leader: state.leader.map(|id| id.get()),
            replicas: replicas.map(|id| NodeId(id.get().unsigned_abs())).collect(),
        })
    }

    async fn connect_to_leader(&self) -> Option<Conn> {
        let leader = self.filler()?.leader?;
        let (_, address) = self.brokers.addresses().find(|(id, _)| *id == leader)?;
        Conn::open(address, REQUEST_TIMEOUT).await.ok()
    }

    /// Creates and writes the topic. Returns a replica that has its batches.
    async fn write_topic(&mut self) -> NodeId {
        let most_replicas = if self.cluster.all().len() > 1 { 2 } else { 1 };
        let topic = CreateTopic {
            name: TOPIC,
            partitions: 1,
            replication_factor: self.rng.random_range(1..=most_replicas),
            min_insync_replicas: Some(1),
            settings: &[("segment.ms".to_owned(), "100".to_owned())],
        };
        while self.filler().is_none() {
            // Only the metadata tells whether an attempt that timed out has created it.
            let _ = self.brokers.create_topic(&topic, REQUEST_TIMEOUT).await;
            sleep(POLL_INTERVAL).await;
        }
        loop {
            self.write_batches().await;
            sleep(POLL_INTERVAL).await;
            if let Some(node) = self.draw_replica_with_batches() {
                return node;
            }
        }
    }

    async fn write_batches(&self) {
        let Some(mut leader) = self.connect_to_leader().await else {
            return;
        };
        let batch = batch_of(Some(vec![b'f'; BATCH_BYTES].into()));
        for _ in 0..BATCHES {
            let sent = produce(&mut leader, TOPIC, 0, batch.clone(), REQUEST_TIMEOUT);
            if sent.await.is_err() {
                return;
            }
        }
    }

    fn draw_replica_with_batches(&mut self) -> Option<NodeId> {
        let filler = self.filler()?;
        let node = *filler.replicas.choose(&mut self.rng)?;
        let end = offsets_on(&self.cluster, node)?.get(&filler.partition)?.end;
        (end.get() >= BATCHES).then_some(node)
    }

    fn draw_relief(&mut self) -> Relief {
        let mut possible = vec![
            Relief::DeleteTopic,
            Relief::DeleteRecords,
            Relief::Retention,
        ];
        if self.cluster.all().len() > 1 {
            possible.push(Relief::Reassignment);
        }
        possible[self.rng.random_range(0..possible.len())]
    }

    /// Gives up the topic's space, and returns whether `node` accepts writes again in time.
    async fn reclaims(
        &mut self,
        node: NodeId,
        limit: usize,
        relief: Relief,
        wait: &Wait<'_>,
    ) -> bool {
        let when_full = offsets_on(&self.cluster, node);
        while !wait.is_over() {
            self.request(relief, node).await;
            sleep(POLL_INTERVAL).await;
            if self.cluster.log_bytes(node) <= limit {
                return true;
            }
            // Catching up on the other topics may have filled the disk again at once.
            if let (Some(before), Some(now)) = (&when_full, offsets_on(&self.cluster, node))
                && has_appended(before, &now)
            {
                return true;
            }
        }
        false
    }

    /// Makes one attempt. Its outcome does not matter, because the next poll repeats it.
    async fn request(&mut self, relief: Relief, full: NodeId) {
        let within = REQUEST_TIMEOUT;
        match relief {
            Relief::DeleteTopic => {
                let _ = self
                    .brokers
                    .delete_topics(&[TOPIC.to_owned()], within)
                    .await;
            }
            Relief::DeleteRecords => {
                if let Some(mut leader) = self.connect_to_leader().await {
                    let _ = leader.delete_records((TOPIC, 0), -1, within).await;
                }
            }
            Relief::Retention => {
                if let Some(mut leader) = self.connect_to_leader().await {
                    let shortest = Alteration::Set("1");
                    let _ = leader.alter(TOPIC, "retention.ms", shortest, within).await;
                }
            }
            Relief::Reassignment => {
                // Another target each time, since this one may be down.
                let mut others = self.cluster.all();
                others.retain(|node| *node != full);
                let target = others.choose(&mut self.rng);
                let replicas = target.map(|node| vec![node.0.cast_signed()]);
                let assignment = BTreeMap::from([(0, replicas)]);
                let _ = self.brokers.reassign(TOPIC, &assignment, within).await;
            }
        }
    }
}

/// Whether a log has new records. A follower that retention has overtaken raises its log end offset
/// too, but its log is then empty.
fn has_appended(before: &Offsets, now: &Offsets) -> bool {
    now.iter().any(|(partition, log)| {
        let has_grown = before.get(partition).is_some_and(|old| old.end < log.end);
        has_grown && !log.is_empty()
    })
}
