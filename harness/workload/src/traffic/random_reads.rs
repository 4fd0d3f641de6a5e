//! A reader that draws what to ask a leader: any offset, time or leader epoch. It judges nothing,
//! but aims at what it has seen, so that the history determines the right answers.

mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use checker_history::random_reads::{MAX_TIMESTAMP, RandomRead};
use harness_base::rng::Rng;
use harness_kafka::kafka::describe_cluster;
use rand::Rng as _;
use rand::seq::IteratorRandom as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::{Instant, sleep};

use super::Clients;
use crate::clients::own::metadata::ClusterMetadata;
use requests::{Fetch, Requests, WITHIN, Wanted};

/// The reads in a row when a partition has a new leader.
const OF_NEW_LEADER: u32 = 8;
/// The reads of a healthy cluster, as far as they fit into this time.
const OF_HEALTHY_CLUSTER: (u32, Duration) = (40, Duration::from_secs(3));
/// The records that it remembers of each partition.
const REMEMBERED: usize = 512;
const MOST_BYTES: u64 = 1 << 20;

/// A topic's place in the reader's list, and a partition.
type Partition = (usize, i32);

/// What it has seen of a partition.
#[derive(Default)]
struct Seen {
    leader_epoch: i32,
    readable: Range<i64>,
    /// Offsets and their timestamps.
    records: Vec<(i64, i64)>,
    epochs: BTreeSet<i32>,
}

pub struct RandomReader {
    topics: Vec<(Clients, ClusterMetadata)>,
    seen: BTreeMap<Partition, Seen>,
    rng: Rng,
}

impl RandomReader {
    pub fn new(topics: &[Clients], rng: ChaCha8Rng) -> Self {
        let topics = topics
            .iter()
            .map(|it| (it.clone(), ClusterMetadata::new(&it.settings, &it.topic)));
        Self {
            topics: topics.collect(),
            seen: BTreeMap::new(),
            rng: Rng(rng),
        }
    }

    /// Reads one partition. A new leader comes first, and is read several times.
    pub async fn read(&mut self) {
        let is_new = |((topic, number), seen): &(&Partition, &Seen)| {
            self.topics[*topic]
                .1
                .leader(*number)
                .is_some_and(|it| it.epoch > seen.leader_epoch)
        };
        let elected = self
            .seen
            .iter()
            .filter(is_new)
            .choose(&mut self.rng.0)
            .map(|it| *it.0);
        let partition = elected.unwrap_or_else(|| self.any_partition());
        for _ in 0..elected.map_or(1, |_| OF_NEW_LEADER) {
            if self.read_once(partition).await.is_none() {
                break;
            }
        }
    }

    /// Reads many times, and insists on a fetch that makes no progress.
    pub async fn read_healthy_cluster(&mut self, give_up: &(dyn Fn() -> bool + Sync)) {
        let (began, (reads, time)) = (Instant::now(), OF_HEALTHY_CLUSTER);
        for _ in (0..reads).take_while(|_| began.elapsed() < time && !give_up()) {
            let partition = self.any_partition();
            if let Some(Some(fetch)) = self.read_once(partition).await {
                self.insist(partition, fetch, give_up).await;
            }
        }
    }

    async fn insist(
        &mut self,
        partition: Partition,
        mut fetch: Fetch,
        give_up: &(dyn Fn() -> bool + Sync),
    ) {
        // Only the first partition is owed a batch beyond the limits, and cold data takes a while.
        fetch.wanted.truncate(1);
        fetch.wait = Duration::from_secs(1);
        let (topic, _) = partition;
        let (clients, _) = &self.topics[topic];
        // The checker counts from the end of the first fetch to the start of the last.
        let wait = clients.limits().silence().after(WITHIN * 2).wait(give_up);
        let mut is_last = false;
        while !is_last && !give_up() {
            is_last = wait.is_over();
            if let Some(mut to) = self.connect(partition, fetch.is_read_committed).await {
                let is_due = self.seen[&partition]
                    .readable
                    .contains(&fetch.wanted[0].offset);
                if !is_due || self.fetch(partition, &mut to, &mut fetch).await {
                    return;
                }
            }
            sleep(Duration::from_millis(500)).await;
        }
    }

    fn any_partition(&mut self) -> Partition {
        let topic = self.rng.0.random_range(0..self.topics.len());
        (
            topic,
            self.rng.0.random_range(0..self.topics[topic].0.partitions),
        )
    }

    /// Connects to the leader, and asks it which offsets can be read.
    async fn connect(&mut self, partition: Partition, is_read_committed: bool) -> Option<Requests> {
        let (clients, metadata) = &mut self.topics[partition.0];
        let (leader, conn) = metadata.connect_to_leader(partition.1).await?;
        let mut to = Requests {
            clients: clients.clone(),
            partition: partition.1,
            leader,
            conn,
            is_read_committed,
        };
        let Some(readable) = to.readable().await else {
            metadata.mark_stale();
            return None;
        };
        let seen = self.seen.entry(partition).or_default();
        (seen.leader_epoch, seen.readable) = (leader.epoch, readable);
        Some(to)
    }

    /// Returns `None` without a leader, and otherwise its fetch if that made no progress.
    async fn read_once(&mut self, partition: Partition) -> Option<Option<Fetch>> {
        let is_read_committed = self.rng.percent(60);
        let mut to = self.connect(partition, is_read_committed).await?;
        let Range { start, end } = self.seen[&partition].readable;
        let found = match self.rng.percent(45) {
            true => Some(to.search(self.any_time(partition), end).await),
            false => None,
        };
        let mut fetch = self.any_fetch(partition, &to);
        if let Some(found) = found {
            // The records around the result show whether it was right.
            let before = self.rng.log_uniform(1, 30).cast_signed();
            fetch.wanted[0].offset = (found.unwrap_or(end).min(end) - before).max(start);
            (fetch.wanted[0].max_bytes, fetch.max_bytes) =
                (MOST_BYTES as i32 / 16, MOST_BYTES as i32);
        }
        let has_moved = self.fetch(partition, &mut to, &mut fetch).await;
        if let Some(&epoch) = self.seen[&partition].epochs.iter().choose(&mut self.rng.0)
            && self.rng.percent(25)
        {
            to.end_of_epoch((epoch + self.rng.pick(&[-1, 0, 0, 1])).min(to.leader.epoch))
                .await;
        }
        let metadata = &mut self.topics[partition.0].1;
        // A deposed leader goes on responding, so it asks other brokers now and then.
        if !has_moved || self.rng.percent(15) {
            // This covers the other versions of Metadata, which need only be well-formed.
            let _ = describe_cluster(&mut to.conn, Some(&to.clients.topic), WITHIN).await;
            metadata.mark_stale();
        }
        metadata.give_back(to.leader.id, Some(to.conn));
        Some((!has_moved).then_some(fetch))
    }

    /// Returns whether the first partition made progress.
    async fn fetch(&mut self, partition: Partition, to: &mut Requests, fetch: &mut Fetch) -> bool {
        let Some(RandomRead {
            at,
            offset,
            records,
            ..
        }) = to.fetch(fetch).await
        else {
            return false;
        };
        let seen = self.seen.entry(partition).or_default();
        seen.records.retain(|it| it.0 >= seen.readable.start);
        for (offset, _, timestamp, epoch) in records {
            if seen.records.len() == REMEMBERED {
                seen.records
                    .swap_remove(self.rng.0.random_range(0..REMEMBERED));
            }
            seen.records.push((offset, timestamp));
            seen.epochs.extend(
                i32::try_from(epoch)
                    .ok()
                    .filter(|it| (0..=seen.leader_epoch).contains(it)),
            );
        }
        offset > Some(at)
    }

    /// At, next to, between, before or after the timestamps of records.
    fn any_time(&mut self, partition: Partition) -> i64 {
        let known = self.seen[&partition].records.iter().choose(&mut self.rng.0);
        let time = known.map_or_else(broker_runtime::clock::unix_millis, |it| it.1);
        let distance = self.rng.log_uniform(2, 5_000).cast_signed();
        let near = time.saturating_add(self.rng.pick(&[0, 0, 0, 1, 1, -1, distance, -distance]));
        self.rng
            .weighted(&[(16, near.max(0)), (1, 0), (1, i64::MAX), (2, MAX_TIMESTAMP)])
    }

    /// Favours both ends, and the offset after a known record, which may be a marker or a gap.
    fn any_offset(&mut self, partition: Partition) -> i64 {
        let Seen {
            readable: Range { start, end },
            ref records,
            ..
        } = self.seen[&partition];
        let known = records
            .iter()
            .choose(&mut self.rng.0)
            .map_or(start, |it| it.0);
        let any = self.rng.0.random_range(start..=end.max(start));
        let distance = self.rng.log_uniform(1, 50).cast_signed();
        let near_start = start.saturating_add(distance).min(end);
        self.rng.weighted(&[
            (8, any),
            (3, start),
            (2, near_start),
            (3, known.saturating_add(1)),
            (3, (end - distance).max(start)),
            (1, end),
        ])
    }

    /// Some fetches add other partitions and topics of the same leader.
    fn any_fetch(&mut self, first: Partition, to: &Requests) -> Fetch {
        let mut others = Vec::from_iter(self.seen.keys().copied().filter(|it| *it != first));
        others.retain(|it| {
            self.topics[it.0]
                .1
                .leader(it.1)
                .is_some_and(|it| it.id == to.leader.id)
        });
        let mut partitions = [vec![first], self.rng.some(&others, 0..=2)].concat();
        partitions.sort_by_key(|it| (it.0 != first.0, it.0));
        let wanted = Vec::from_iter(partitions.into_iter().map(|it| {
            let offset = self.any_offset(it);
            let max_bytes = self.rng.log_uniform(1, MOST_BYTES) as i32;
            let (clients, metadata) = &self.topics[it.0];
            Wanted {
                clients: clients.clone(),
                process: clients.new_process(),
                topic_id: metadata.topic_id,
                partition: it.1,
                leader_epoch: metadata.leader(it.1).map_or(-1, |it| it.epoch),
                offset,
                max_bytes,
            }
        }));
        let least = self.rng.pick(&[1, MOST_BYTES]);
        Fetch {
            wanted,
            max_bytes: self.rng.log_uniform(least, MOST_BYTES) as i32,
            wait: Duration::from_millis(self.rng.pick(&[0, 20, 100])),
            is_read_committed: to.is_read_committed,
            version: None,
        }
    }
}
