//! Turns the reports of a VerifiableProducer into `send` operations.
//!
//! It sends the values `PREFIX.0`, `PREFIX.1` and so on, and each start gets a new prefix. Only a
//! success names the partition. So a message that failed, or was never reported, is recorded as an
//! indeterminate send to every partition.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use harness_base::history::{Event, Kind, Process, Sent, Value};
use harness_base::payload::PER_PREFIX;
use serde_json::{Value as Json, json};

use super::client::{Launcher, Report, Reports, delivery_timeout};
use crate::clients::Acks;
use crate::traffic::Clients;

/// An operation ends with the first report that comes this long after its invocation.
const SPAN: Duration = Duration::from_millis(100);
/// How far a program may be ahead of its `--throughput`.
const AHEAD: Duration = Duration::from_secs(1);

pub(super) struct Producer {
    /// Messages per second.
    rate: u64,
    /// One of its operations was acknowledged.
    begun: AtomicBool,
}

/// One operation.
#[derive(Default)]
struct Sends {
    acknowledged: Vec<Sent>,
    indeterminate: Vec<i64>,
    error: Option<Json>,
}

impl Producer {
    pub fn new(rate: u64) -> Self {
        let begun = AtomicBool::new(false);
        Self { rate, begun }
    }

    /// Starts the program, and records its reports until it ends.
    pub fn run(&self, clients: &Clients, launcher: &Launcher) -> io::Result<Reports> {
        let mut process = clients.new_process();
        // Process numbers are unique, and the harness's own producers have the prefix 0.
        let prefix = match process {
            Process::Client(number) => number.cast_signed() + 1,
            Process::Nemesis | Process::Sampler => unreachable!("it is a client"),
        };
        let mut reports = self.start(clients, launcher, prefix)?;
        let values = prefix * PER_PREFIX..(prefix + 1) * PER_PREFIX;
        let (mut reported, mut sent) = (BTreeSet::new(), None);
        loop {
            clients.record(process, Kind::Invoke, "send", Value::Json(json!([])));
            reports.begin_operation();
            let (mut sends, due) = (Sends::default(), Instant::now() + SPAN);
            let has_ended = loop {
                let Some(report) = reports.next(clients) else {
                    break true;
                };
                sent = sent.or(report.sent);
                if !report.name.starts_with("producer_send_") {
                    continue;
                }
                match report.sent_number() {
                    Some(value) if values.contains(&value) && reported.insert(value) => {
                        sends.add(value, report);
                    }
                    _ => reports.defect = Some("reported a value twice, or without --value-prefix"),
                }
                if Instant::now() >= due {
                    break false;
                }
            };
            if has_ended {
                let most = (self.rate as f64 * (reports.age() + AHEAD).as_secs_f64()) as i64;
                let last = reported.last().map_or(values.start, |it| it + 1);
                let count = sent.unwrap_or(if reports.has_shut_down { 0 } else { most });
                let possible = values.start..last.max(values.start + count.min(most * 2));
                sends
                    .indeterminate
                    .extend(possible.filter(|it| !reported.contains(it)));
            }
            let kind = self.complete(clients, process, sends);
            if !has_ended || reports.has_shut_down {
                reports.end_operation(kind == Kind::Ok);
            }
            if has_ended {
                return Ok(reports);
            }
            if kind == Kind::Info {
                process = clients.new_process();
            }
        }
    }

    fn start(&self, clients: &Clients, launcher: &Launcher, prefix: i64) -> io::Result<Reports> {
        let settings = &clients.settings;
        let acks = match settings.acks {
            Acks::Zero => "0",
            Acks::One => "1",
            Acks::All => "-1",
        };
        let in_flight = if settings.idempotence { 5 } else { 1 };
        let own = [
            ("enable.idempotence", settings.idempotence.to_string()),
            (
                "max.in.flight.requests.per.connection",
                in_flight.to_string(),
            ),
            // Kafka's VerifiableProducer turns retries off.
            ("retries", i32::MAX.to_string()),
            (
                "delivery.timeout.ms",
                delivery_timeout(clients).as_millis().to_string(),
            ),
        ];
        let (rate, prefix) = (self.rate.to_string(), prefix.to_string());
        let arguments = [
            "--acks",
            acks,
            "--throughput",
            &rate,
            "--value-prefix",
            &prefix,
        ];
        launcher.start(clients, &arguments, ("--producer.config", &own))
    }

    fn complete(&self, clients: &Clients, mut process: Process, sends: Sends) -> Kind {
        let (mut all, stats) = (sends.acknowledged, &clients.stats);
        let (acknowledged, unknown) = (all.len() as u64, sends.indeterminate.len() as u64);
        for sent in &all {
            clients.note_acknowledged(sent.partition, sent.offset.unwrap_or(-1));
        }
        stats
            .invoked
            .fetch_add(acknowledged + unknown, Ordering::Relaxed);
        stats
            .acknowledged
            .fetch_add(acknowledged, Ordering::Relaxed);
        stats.unknown.fetch_add(unknown, Ordering::Relaxed);
        if acknowledged > 0 && !self.begun.swap(true, Ordering::Relaxed) {
            stats.begun.fetch_add(1, Ordering::Relaxed);
        }
        // In an indeterminate operation, only its offset shows that a message was acknowledged.
        if unknown > 0 && all.iter().any(|it| it.offset.is_none()) {
            all.sort_by_key(|sent| sent.value);
            let acknowledged = Value::Sent(clients.topic.clone(), std::mem::take(&mut all));
            clients.record(process, Kind::Ok, "send", acknowledged);
            // They were sent in between, so they must not seem to follow.
            process = clients.new_process();
            clients.record(process, Kind::Invoke, "send", Value::Json(json!([])));
        }
        for value in sends.indeterminate {
            let offset = None;
            all.extend((0..clients.partitions).map(|partition| Sent {
                partition,
                value,
                offset,
            }));
        }
        // Reports come in the order of the responses, and the history needs that of the sends.
        all.sort_by_key(|sent| sent.value);
        let kind = if unknown == 0 { Kind::Ok } else { Kind::Info };
        let ended = || json!({"code": "_CLIENT_CRASHED", "message": "the client's process ended"});
        let error = (unknown > 0).then(|| sends.error.unwrap_or_else(ended));
        let value = Value::Sent(clients.topic.clone(), all);
        let event = Event::new(process, kind, "send", value);
        clients.recorder.record(event.with_error(error));
        kind
    }
}

impl Sends {
    fn add(&mut self, value: i64, report: Report) {
        let partition = report
            .partition
            .filter(|_| report.name == "producer_send_success");
        let Some(partition) = partition else {
            let class = report
                .exception
                .as_deref()
                .and_then(|it| it.rsplit('.').next());
            self.error =
                Some(json!({"code": class.unwrap_or("UNKNOWN"), "message": report.message}));
            return self.indeterminate.push(value);
        };
        let offset = report.offset.filter(|it| *it >= 0);
        self.acknowledged.push(Sent {
            partition,
            value,
            offset,
        });
    }
}
