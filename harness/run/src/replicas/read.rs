//! Reads the current leaders' logs, and records each under its broker's id.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use checker_history::observation::UNREADABLE_REPLICA;
use harness_base::history::Polled;
use harness_workload::clients::{ClientSettings, Library, OffsetReset, Reader, run_concurrently};
use harness_workload::traffic::consumers::POLL;
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use super::{AGAIN, Comparison, Partitions, WITHIN};
use crate::audit;
use crate::shutdown::ShutdownSignal;

/// A new leader's high watermark has caught up within this time.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(10);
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
    /// A consumer of committed records ends here, if the broker has said where.
    last_stable: Option<i64>,
    error: Option<ReadError>,
}

/// Why a log was not read to its end.
#[derive(Clone)]
enum ReadError {
    /// The replica is to blame.
    Unreadable(String),
    Other(String),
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
        // Elections can make librdkafka deadlock, which must not pass for an unreadable replica.
        settings.library = Library::Own;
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
            let key = self.clients.key(partition);
            let problem = match &log.error {
                _ if term(before) != term(&after) => "its leader changed meanwhile",
                Some(ReadError::Unreadable(why)) => {
                    self.unread.remove(&(partition, log.broker));
                    self.observe_unreadable(&key, partition, &log, why);
                    continue;
                }
                Some(ReadError::Other(why)) => why,
                None if log.at < log.high_watermark => "it stalled",
                None => {
                    self.unread.remove(&(partition, log.broker));
                    entries.push(log.encode(&key));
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

    fn observe_unreadable(&self, key: &str, partition: i32, log: &Log, why: &str) {
        let (broker, at, end) = (log.broker, log.at, log.high_watermark);
        let message = format!(
            "broker {broker} was in the ISR of partition {partition}, and could be read only up to \
             offset {at} of {end} when it led: {why}"
        );
        let fields = json!({"broker": broker, "partition": partition, "key": key});
        (self.clients.recorder).observe_with(UNREADABLE_REPLICA, &message, fields);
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
                        logs.insert(partition, Log::new(broker, bounds, offsets.lso));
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
                .for_each(|log| log.error = Some(ReadError::Other(why.clone())));
            return logs;
        }
    };
    reader.await_slow_responses();
    let is_over = || Instant::now() >= deadline || shutdown.is_requested();
    let mut silence = settings.options.limits.silence().wait(&is_over);
    while logs.values().any(Log::is_open) {
        if let Err(unmet) = silence.check("it served nothing more") {
            let Some(expired) = unmet.expired() else {
                break;
            };
            // An open transaction holds every replica back, and is a finding of its own.
            let stuck = logs
                .values_mut()
                .filter(|log| log.is_open() && Some(log.at) < log.last_stable);
            stuck.for_each(|log| log.error = Some(ReadError::Unreadable(expired.to_string())));
            break;
        }
        let received = reader.poll(POLL).await;
        for record in &received.records {
            if let Some(log) = logs.get_mut(&record.partition).filter(|it| it.is_open()) {
                log.push(record);
                silence.restart();
            }
        }
        for problem in received.problems.iter().filter(|problem| problem.ends) {
            // Retention may have overtaken the reader, or it may lack a right.
            let error = match problem.code == "_BAD_MSG" {
                true => ReadError::Unreadable(problem.message.clone()),
                false => ReadError::Other(problem.message.clone()),
            };
            for (partition, log) in &mut logs {
                if log.is_open() && problem.partition.is_none_or(|it| it == *partition) {
                    log.error = Some(error.clone());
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
    fn new(broker: i32, (start, high_watermark): (i64, i64), last_stable: Option<i64>) -> Self {
        Self {
            broker,
            start,
            high_watermark,
            last_stable,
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
