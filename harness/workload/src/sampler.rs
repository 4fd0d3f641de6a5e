//! Samples the cluster while the clients and the nemesis run: every broker's offsets for the
//! partitions that it believes it leads, and its metrics.
//!
//! Each query is one `list-offsets` operation of the process `sampler`, one at a time. A broker
//! that did not respond is skipped for a while, so that it does not delay the others.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use checker_history::observation::CATCHING_UP;
use checker_history::transactions::BY_TIME;
use serde_json::{Map, Value as Json, json};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use harness_base::history::{Event, Kind, Process, Recorder, Value};
use harness_base::threads::lock;
use harness_kafka::kafka::{Brokers, PartitionOffsets};
use harness_kafka::metrics;

/// Between two rounds.
const EVERY: Duration = Duration::from_millis(200);
/// A broker that does not respond within this time is skipped for [`BACKOFF`].
const WITHIN: Duration = Duration::from_millis(500);
const BACKOFF: Duration = Duration::from_millis(1000);
/// A broker whose offsets come from a database may need longer. It gets up to this time.
const WITHIN_MAX: Duration = Duration::from_secs(4);
/// A search by time looks this far back, where open transactions have their records.
const SEARCHED_MS: i64 = 100;
const METRICS_EVERY: Duration = Duration::from_millis(1000);

/// Each partition's log start offset and high watermark, according to its leader.
pub type Ranges = BTreeMap<i32, (i64, i64)>;

/// Samples the offsets of one topic's partitions.
#[derive(Clone)]
pub struct Sampler {
    pub brokers: Arc<Brokers>,
    pub recorder: Recorder,
    pub topic: Arc<str>,
    pub partitions: i32,
    /// The newest samples, for progress displays.
    pub ends: Ends,
}

/// The high watermark that a leader last reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    pub leader: i32,
    /// The leader epoch, or -1 if it was not reported.
    pub epoch: i32,
    pub high_watermark: i64,
}

/// The newest sample of each partition.
pub type Ends = Arc<Mutex<BTreeMap<i32, End>>>;

impl Sampler {
    /// Samples in the background until `stop` turns true. If it `searches`, each sample begins with
    /// a read_committed search for a recent time, which must not find a record of a transaction
    /// that is still open.
    pub fn spawn(self, searches: bool, mut stop: watch::Receiver<bool>) -> JoinHandle<()> {
        tokio::spawn(async move {
            let mut skipped_until: BTreeMap<i32, Instant> = BTreeMap::new();
            let mut patience = Patience::default();
            while !*stop.borrow() {
                let round = Instant::now();
                for id in self.brokers.ids() {
                    if skipped_until
                        .get(&id)
                        .is_some_and(|until| *until > Instant::now())
                    {
                        continue;
                    }
                    let within = patience.within();
                    let has_responded = self.query(id, searches, within).await.is_some();
                    patience.note(has_responded);
                    if !has_responded {
                        skipped_until.insert(id, Instant::now() + BACKOFF.max(within * 2));
                    }
                }
                // An error means that the sender is gone, which is also a reason to stop.
                let next = tokio::time::timeout_at(round + EVERY, stop.wait_for(|stop| *stop));
                if next.await.is_ok() {
                    return;
                }
            }
        })
    }

    /// Queries one broker, as one recorded operation; `None` if it did not respond.
    pub async fn sample(
        &self,
        id: i32,
        within: Duration,
    ) -> Option<BTreeMap<i32, PartitionOffsets>> {
        self.query(id, false, within).await
    }

    async fn query(
        &self,
        id: i32,
        searches: bool,
        within: Duration,
    ) -> Option<BTreeMap<i32, PartitionOffsets>> {
        let event = |kind, value| Event::new(Process::Sampler, kind, "list-offsets", value);
        let _turn = self.brokers.turn.lock().await;
        self.recorder
            .record(event(Kind::Invoke, Value::Json(Json::Null)));
        let found = match searches {
            true => self.search(id, within).await,
            false => Map::new(),
        };
        let response = self
            .brokers
            .offsets(id, &self.topic, self.partitions, within)
            .await;
        match response {
            Ok(offsets) => {
                let value = self.response_value(id, &offsets);
                let mut ok = event(Kind::Ok, Value::Json(value));
                ok.beside.insert("asked".to_owned(), json!(id));
                if !found.is_empty() {
                    ok.beside.insert(BY_TIME.to_owned(), found.into());
                }
                let refused = refusals(&offsets);
                if !refused.is_empty() {
                    ok.beside.insert("refused".to_owned(), json!(refused));
                }
                let catching_up = self.keys_catching_up(&offsets);
                if !catching_up.is_empty() {
                    ok.beside.insert(CATCHING_UP.to_owned(), json!(catching_up));
                }
                self.recorder.record(ok);
                self.note(id, &offsets);
                Some(offsets)
            }
            Err(error) => {
                let why = json!({"code": error.code(), "message": error.to_string(), "asked": id});
                let fail = event(Kind::Fail, Value::Json(Json::Null)).with_error(Some(why));
                self.recorder.record(fail);
                None
            }
        }
    }

    /// The partitions that the broker leads, but for which it has no offsets yet (KIP-207).
    fn keys_catching_up(&self, offsets: &BTreeMap<i32, PartitionOffsets>) -> Vec<String> {
        offsets
            .iter()
            .filter(|(_, response)| response.high_watermark.is_none())
            .filter(|(_, response)| response.refused.as_deref() == Some("OFFSET_NOT_AVAILABLE"))
            .map(|(partition, _)| format!("{}-{partition}", self.topic))
            .collect()
    }

    /// By key, the first offset of the last [`SEARCHED_MS`]. A failed search finds nothing.
    async fn search(&self, id: i32, within: Duration) -> Map<String, Json> {
        let millis = broker_runtime::clock::unix_millis() - SEARCHED_MS;
        let partitions = (&*self.topic, self.partitions);
        let found = self.brokers.search_by_time(id, partitions, millis, within);
        let found = found.await.unwrap_or_default().into_iter();
        let named = |(partition, offset)| (format!("{}-{partition}", self.topic), json!(offset));
        found.map(named).collect()
    }

    /// Updates the newest samples, ignoring those of deposed leaders.
    fn note(&self, leader: i32, offsets: &BTreeMap<i32, PartitionOffsets>) {
        let mut ends = lock(&self.ends);
        for (partition, response) in offsets {
            let Some(high_watermark) = response.high_watermark else {
                continue;
            };
            let epoch = response.epoch.unwrap_or(-1);
            if ends.get(partition).is_none_or(|end| end.epoch <= epoch) {
                let end = End {
                    leader,
                    epoch,
                    high_watermark,
                };
                ends.insert(*partition, end);
            }
        }
    }

    fn response_value(&self, id: i32, offsets: &BTreeMap<i32, PartitionOffsets>) -> Json {
        let mut value = Map::new();
        for (partition, response) in offsets {
            let Some(high_watermark) = response.high_watermark else {
                continue;
            };
            let fields = [
                ("high-watermark", Some(high_watermark)),
                ("log-start", response.log_start),
                ("lso", response.lso),
                ("epoch", response.epoch.map(i64::from)),
                // Only a broker that believes it leads a partition returns offsets for it.
                ("leader", Some(id.into())),
                ("asked", Some(id.into())),
            ];
            let known = fields.into_iter().filter_map(|(name, n)| Some((name, n?)));
            value.insert(format!("{}-{partition}", self.topic), known.collect());
        }
        Json::Object(value)
    }

    /// Queries every broker for each partition's log start offset and high watermark, and takes the
    /// highest watermark of the highest epoch. Retries until all are known or `within` has elapsed;
    /// a consumer then has to discover the rest.
    pub async fn ranges(&self, within: Duration) -> Ranges {
        let deadline = Instant::now() + within;
        loop {
            let best = self.ends().await;
            let known = (0..self.partitions).all(|partition| best.contains_key(&partition));
            if known || Instant::now() >= deadline {
                let named = |partition| match best.get(&partition) {
                    Some(&(_, from, to)) => (from, to),
                    None => (0, 0),
                };
                return (0..self.partitions)
                    .map(|partition| (partition, named(partition)))
                    .collect();
            }
            tokio::time::sleep(EVERY).await;
        }
    }

    /// By partition, the epoch, log start offset and high watermark of the newest response.
    async fn ends(&self) -> BTreeMap<i32, (i32, i64, i64)> {
        let mut best: BTreeMap<i32, (i32, i64, i64)> = BTreeMap::new();
        for id in self.brokers.ids() {
            let offsets = self.sample(id, WITHIN_MAX).await.unwrap_or_default();
            for (partition, response) in offsets {
                let Some(end) = response.high_watermark else {
                    continue;
                };
                let epoch = response.epoch.unwrap_or(-1);
                let from = response.log_start.unwrap_or(0);
                let entry = best.entry(partition).or_insert((epoch, from, end));
                if (epoch, end) > (entry.0, entry.2) {
                    *entry = (epoch, from, end);
                }
            }
        }
        best
    }
}

/// How long the sampler waits for a response. That grows until the first one has come, which is
/// before any fault.
#[derive(Default)]
struct Patience {
    doublings: u32,
    has_had_response: bool,
}

impl Patience {
    fn within(&self) -> Duration {
        WITHIN * (1 << self.doublings)
    }

    fn note(&mut self, has_responded: bool) {
        self.has_had_response |= has_responded;
        if !self.has_had_response && self.within() < WITHIN_MAX {
            self.doublings += 1;
        }
    }
}

fn refusals(offsets: &BTreeMap<i32, PartitionOffsets>) -> BTreeMap<&str, u32> {
    let mut counts = BTreeMap::new();
    for code in offsets
        .values()
        .filter_map(|response| response.refused.as_deref())
    {
        *counts.entry(code).or_default() += 1;
    }
    counts
}

/// Writes a line of `metrics.jsonl` for each broker's `/metrics` every second, until `stop`.
pub fn spawn_metrics(
    addresses: Vec<(i32, String)>,
    recorder: Recorder,
    path: &Path,
    mut stop: watch::Receiver<bool>,
) -> JoinHandle<()> {
    let file = std::fs::File::create(path);
    tokio::spawn(async move {
        let Ok(mut file) = file else { return };
        while !*stop.borrow() {
            let next = Instant::now() + METRICS_EVERY;
            let asked = addresses.iter().map(|(id, address)| async move {
                (*id, metrics::scrape(address, WITHIN).await.ok())
            });
            let at = u64::try_from(recorder.elapsed().as_nanos()).unwrap_or(u64::MAX);
            for (broker, metrics) in futures_util::future::join_all(asked).await {
                if let Some(metrics) = metrics {
                    let line = json!({"time": at, "broker": broker, "metrics": metrics});
                    // Metrics only illustrate the report, and are never evidence.
                    let _ = file.write_all(format!("{line}\n").as_bytes());
                }
            }
            let waited = tokio::time::timeout_at(next, stop.wait_for(|stop| *stop));
            if waited.await.is_ok() {
                return;
            }
        }
    })
}
