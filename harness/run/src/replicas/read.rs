//! Reads the current leaders' logs, and records each under its broker's id.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use harness_base::history::Polled;
use harness_workload::clients::{ClientSettings, OffsetReset, Reader, run_concurrently};
use harness_workload::traffic::consumers::POLL;
use serde_json::Value as Json;
use tokio::time::{Instant, sleep};

use super::{AGAIN, Comparison, Partitions, WITHIN};
use crate::audit;
use crate::shutdown::ShutdownSignal;

/// A new leader's high watermark has caught up within this time.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(10);
/// A consumer that receives nothing for this long gives up.
const SILENCE: Duration = Duration::from_secs(10);
/// Settings by which a consumer would read from a follower, or wait for more records.
const UNWANTED: [&str; 3] = ["client.rack", "fetch.min.bytes", "fetch.wait.max.ms"];

/// One replica's log, as far as it was read.
struct Log {
    broker: i32,
    start: i64,
    high_watermark: i64,
    /// The consumer's position.
    at: i64,
    /// The records as JSON, each followed by a comma.
    records: String,
    error: Option<String>,
}

type Logs = BTreeMap<i32, Log>;

impl Comparison<'_> {
    /// Reads the leaders that have not been read yet.
    pub(super) async fn read_leaders(&mut self, before: &Partitions) {
        let logs = self.bounds(before).await;
        if logs.is_empty() {
            return;
        }
        let mut settings = self.clients.settings.clone();
        (settings.options.reset, settings.options.seeks_by_time) = (OffsetReset::Error, false);
        // Elections are what makes librdkafka deadlock. The comparison is then incomplete.
        settings.options.is_expendable = true;
        let is_wanted = |(name, _): &(String, String)| !UNWANTED.contains(&name.as_str());
        settings.tuning.retain(is_wanted);
        let (topic, run) = (self.clients.topic.clone(), self.clients.run);
        let (library, limits) = (settings.library, (self.deadline, self.shutdown.clone()));
        let work = async move { consume(&settings, (&topic, run), logs, limits).await };
        let began = Instant::now();
        let logs = run_concurrently(library, "replicas", work).await;
        let took = self.clients.settings.record_keys().map(|_| began.elapsed());
        let after = self.leaders().await.unwrap_or_default();
        let mut entries = Vec::new();
        for (partition, log) in logs {
            let term = |all: &Partitions| all.get(&partition).map(|it| (it.leader, it.epoch));
            let problem = match () {
                () if term(before) != term(&after) => "its leader changed meanwhile",
                () if log.at < log.high_watermark => log.error.as_deref().unwrap_or("it stalled"),
                () => {
                    self.unread.remove(&(partition, log.broker));
                    entries.push(log.encode(&self.clients.key(partition)));
                    continue;
                }
            };
            self.note_problem(partition, log.broker, problem);
        }
        self.read += entries.len();
        if !entries.is_empty() {
            let logs = format!("{{{}}}", entries.join(","));
            audit::record_logs(&self.clients.recorder, logs, took);
        }
    }

    fn note_problem(&mut self, partition: i32, broker: i32, problem: &str) {
        let what = format!("partition {partition} could not be read from broker {broker}");
        self.problem.get_or_insert(format!("{what}: {problem}"));
    }

    /// Empty logs with the offsets that the unread leaders report, once those have caught up.
    async fn bounds(&mut self, partitions: &Partitions) -> Logs {
        let mut led: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
        for (&partition, view) in partitions {
            let is_unread = |broker: &i32| self.unread.contains(&(partition, *broker));
            if let Some(broker) = view.leader.filter(is_unread) {
                led.entry(broker).or_default().push(partition);
            }
        }
        let (mut logs, began) = (Logs::new(), Instant::now());
        let (topic, count) = (&self.clients.topic, self.clients.partitions);
        for (broker, partitions) in led {
            while !self.is_over() {
                let offsets = self.sampler.brokers.offsets(broker, topic, count, WITHIN);
                for (partition, offsets) in offsets.await.unwrap_or_default() {
                    let bounds = offsets.log_start.zip(offsets.high_watermark);
                    if let Some(bounds) = bounds.filter(|_| partitions.contains(&partition)) {
                        logs.insert(partition, Log::new(broker, bounds));
                    }
                }
                let has_caught_up = |partition| {
                    let end = logs.get(partition).map(|log| &log.high_watermark);
                    end.is_some() && end >= self.committed.get(partition)
                };
                if partitions.iter().all(has_caught_up) {
                    break;
                }
                if began.elapsed() >= CAUGHT_UP_WITHIN {
                    // Logs are compared below both high watermarks, which would hide a short one.
                    self.sampler.sample(broker, WITHIN).await;
                    break;
                }
                sleep(AGAIN).await;
            }
            for partition in partitions {
                match logs.get(&partition) {
                    Some(log) => {
                        let committed = self.committed.entry(partition).or_default();
                        *committed = log.high_watermark.max(*committed);
                    }
                    None => self.note_problem(partition, broker, "it reported no offsets"),
                }
            }
        }
        logs
    }
}

/// Fills the logs up to their high watermarks, unless the consumer fails or time runs out.
async fn consume(
    settings: &ClientSettings,
    (topic, run): (&str, u64),
    mut logs: Logs,
    (deadline, shutdown): (Instant, ShutdownSignal),
) -> Logs {
    let from = Vec::from_iter(logs.iter().map(|(partition, log)| (*partition, log.start)));
    let mut reader = match Reader::start(settings, topic, run, &from) {
        Ok(reader) => reader,
        Err(why) => {
            logs.values_mut()
                .for_each(|log| log.error = Some(why.clone()));
            return logs;
        }
    };
    reader.await_slow_responses();
    let mut last_progress = Instant::now();
    while logs.values().any(Log::is_open)
        && Instant::now() < deadline.min(last_progress + SILENCE)
        && !shutdown.is_requested()
    {
        let received = reader.poll(POLL).await;
        for record in &received.records {
            if let Some(log) = logs.get_mut(&record.partition).filter(|it| it.is_open()) {
                log.push(record);
                last_progress = Instant::now();
            }
        }
        // librdkafka skips a corrupt batch, which must not pass for a hole.
        let fatal = received.problems.iter();
        for problem in fatal.filter(|it| it.ends || it.code == "_BAD_MSG") {
            for (partition, log) in &mut logs {
                if problem.partition.is_none_or(|it| it == *partition) {
                    (log.at, log.error) = (i64::MIN, Some(problem.message.clone()));
                }
            }
        }
        // Transaction markers and aborted records lie between the last record and the end.
        for (partition, end) in &received.ends {
            if let Some(log) = logs.get_mut(partition).filter(|it| it.is_open()) {
                log.at = log.at.max(*end);
            }
        }
    }
    logs
}

impl Log {
    fn new(broker: i32, (start, high_watermark): (i64, i64)) -> Self {
        Self {
            broker,
            start,
            high_watermark,
            at: start,
            records: String::new(),
            error: None,
        }
    }

    fn is_open(&self) -> bool {
        self.at < self.high_watermark && self.error.is_none()
    }

    /// Adds a record. Consumers do not learn its leader epoch.
    fn push(&mut self, record: &Polled) {
        let offset = record.offset;
        if offset < self.at {
            return;
        }
        self.at = offset + 1;
        // Writing to a string cannot fail.
        let _ = match &record.value {
            Ok(value) => write!(self.records, "[{offset},null,{value}],"),
            Err(why) => {
                let why = Json::from(why.as_str());
                write!(self.records, r#"[{offset},null,null,{{"corrupt":{why}}}],"#)
            }
        };
    }

    /// The entry of `key` in the value of an `audit` operation.
    fn encode(&self, key: &str) -> String {
        let (broker, start, end) = (self.broker, self.start, self.high_watermark);
        let (key, records) = (Json::from(key), self.records.trim_end_matches(','));
        let bounds = format!(r#""log-start":{start},"log-end":{end},"high-watermark":{end}"#);
        format!(r#"{key}:{{"broker":{broker},{bounds},"records":[{records}]}}"#)
    }
}
