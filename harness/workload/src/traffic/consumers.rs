//! The consumers of the main phase: each continuously reads its own partitions from the beginning,
//! and records every poll.
//!
//! A consumer crashes on an error that is fatal to librdkafka (offset out of range, log
//! truncation). Its process ends, and a new one rereads the same partitions from the beginning, so
//! that whatever changed can be compared.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use checker_history::attempts::{AUTO_OFFSET_RESET, RECORDS_RESETS, RESET, SERVED_BY};
use nemesis_core::Client;
use serde_json::{Value as Json, json};

use super::throttling::Api;
use super::{Clients, threads};
use crate::clients::{Library, OffsetReset, ReadProblem, Reader, Received, expect_ready};
use harness_base::history::{Event, Kind, Process, Value};

/// The poll timeout; a full poll returns sooner.
pub const POLL: Duration = Duration::from_millis(100);
/// After each poll of a slow consumer.
const SLOW: Duration = Duration::from_millis(500);
/// Before a crashed consumer is replaced.
const BACKOFF: Duration = Duration::from_millis(500);

/// The partitions of consumer `number` of `consumers`.
pub fn share(partitions: i32, consumers: u32, number: u32) -> Vec<i32> {
    (0..partitions)
        .filter(|partition| *partition as u32 % consumers == number)
        .collect()
}

/// How long consumer `number` pauses after each poll, if the first `slow` consumers are slow.
pub fn pause(number: u32, slow: u32) -> Duration {
    if number < slow { SLOW } else { Duration::ZERO }
}

/// Spawns a thread for a consumer of `partitions`, which polls until the clients are stopped.
pub fn spawn(
    clients: &Clients,
    number: u32,
    partitions: Vec<i32>,
    pause: Duration,
) -> std::io::Result<JoinHandle<()>> {
    threads::spawn(clients, Client::Consumer { number }, move |clients| {
        expect_ready(run(clients, &partitions, pause));
    })
}

/// Runs a consumer, replacing it after each crash, until the clients are stopped.
pub async fn run(clients: &Clients, partitions: &[i32], pause: Duration) {
    while !clients.stopping() {
        run_one(clients, partitions, pause).await;
        if clients.wait(BACKOFF).await {
            return;
        }
    }
}

/// One process, until it crashes or is stopped.
async fn run_one(clients: &Clients, partitions: &[i32], pause: Duration) {
    let process = clients.new_process();
    let first = |p| clients.first_kept(p).max(clients.start_of(p));
    let from = Vec::from_iter(partitions.iter().map(|&p| (p, first(p))));
    let Some(mut reader) = assign(clients, process, &from) else {
        return;
    };
    while !clients.stopping() {
        let received = poll(clients, process, &mut reader, POLL).await;
        for record in &received.records {
            clients.note_polled(record.partition, record.offset);
        }
        if received.problems.iter().any(|problem| problem.ends) {
            clients.record_crash(process);
            return;
        }
        if !pause.is_zero() && clients.wait(pause).await {
            return;
        }
    }
}

/// Starts a consumer with manually assigned partitions, as one recorded operation.
pub fn assign(clients: &Clients, process: Process, from: &[(i32, i64)]) -> Option<Reader> {
    let keys: Vec<String> = from.iter().map(|(p, _)| clients.key(*p)).collect();
    let offsets: BTreeMap<&String, i64> = (keys.iter().zip(from))
        .map(|(key, (_, offset))| (key, *offset))
        .collect();
    let options = &clients.settings.options;
    // A search by time passes deleted records without an error.
    let may_reset = options.reset != OffsetReset::Error || options.seeks_by_time;
    let event = |kind| {
        let mut event = Event::new(process, kind, "assign", Value::Json(json!(keys)));
        let beside = &mut event.beside;
        beside.insert("seek-to-beginning?".to_owned(), json!(true));
        if kind == Kind::Ok {
            beside.insert("from".to_owned(), json!(offsets));
            if options.reset == OffsetReset::Latest {
                beside.insert(AUTO_OFFSET_RESET.to_owned(), json!("latest"));
            }
            declare_resets(clients, may_reset, &mut event);
        }
        event
    };
    let start = || Reader::start(&clients.settings, &clients.topic, clients.run, from);
    record_start(clients, event, start)
}

/// Adds to the event that starts a consumer how the history shows that it has reset its position.
pub(super) fn declare_resets(clients: &Clients, may_reset: bool, event: &mut Event) {
    let settings = &clients.settings;
    let mut tuning = settings.tuning.iter();
    let is_users_choice = tuning.any(|(name, _)| name == "auto.offset.reset");
    if may_reset && settings.library == Library::Own {
        event.beside.insert(RECORDS_RESETS.to_owned(), true.into());
    } else if !may_reset && !is_users_choice {
        event
            .beside
            .insert(AUTO_OFFSET_RESET.to_owned(), json!("error"));
    }
}

/// Starts a consumer, and records the invocation and its completion as `event`.
pub(super) fn record_start<T>(
    clients: &Clients,
    event: impl Fn(Kind) -> Event,
    start: impl FnOnce() -> Result<T, String>,
) -> Option<T> {
    clients.recorder.record(event(Kind::Invoke));
    let started = start();
    let kind = started.as_ref().map_or(Kind::Fail, |_| Kind::Ok);
    let error = started.as_ref().err();
    let code = clients.code_of_failed_creation();
    let error = error.map(|why| json!({"code": code, "message": why}));
    clients.recorder.record(event(kind).with_error(error));
    started.ok()
}

/// Counts the corrupt records of a poll, and returns the event that completes it.
pub(crate) fn polled(clients: &Clients, process: Process, received: &Received) -> Event {
    let records = clients.without_foreign(received.clone()).records;
    let corrupt = records.iter().filter(|r| r.value.is_err()).count();
    let counter = &clients.stats.corrupt;
    counter.fetch_add(corrupt as u64, Ordering::Relaxed);
    let failed = received.records.is_empty() && !received.problems.is_empty();
    let kind = if failed { Kind::Fail } else { Kind::Ok };
    let value = Value::Polled(clients.topic.clone(), records);
    let error = received.problem().map(ReadProblem::to_json);
    let mut event = Event::new(process, kind, "poll", value).with_error(error);
    if let Some(nodes) = served_by(clients, received) {
        event.beside.insert(SERVED_BY.to_owned(), nodes);
    }
    if received.has_reset {
        event.beside.insert(RESET.to_owned(), true.into());
    }
    event
}

/// The nodes that served a poll, if its partitions lose records. Replicas remove records each by
/// itself, so that decides what a poll may lack. It would only make other histories larger.
fn served_by(clients: &Clients, received: &Received) -> Option<Json> {
    let mut partitions = received.served_by.sole().map(|(partition, _)| partition);
    let loses_records = partitions.any(|partition| clients.first_kept(partition) > 0)
        || clients.settings.record_keys().is_some();
    loses_records.then(|| clients.nodes_of(&received.served_by))?
}

/// One poll as one recorded operation.
pub async fn poll(
    clients: &Clients,
    process: Process,
    reader: &mut Reader,
    within: Duration,
) -> Received {
    clients.without_foreign(poll_with_foreign(clients, process, reader, within).await)
}

/// Like [`poll`], but also returns the foreign records of a shared topic, which are not recorded.
pub(super) async fn poll_with_foreign(
    clients: &Clients,
    process: Process,
    reader: &mut Reader,
    within: Duration,
) -> Received {
    clients.record(process, Kind::Invoke, "poll", Value::Polling);
    let received = reader.poll(within).await;
    let mut event = polled(clients, process, &received);
    if !received.ends.is_empty() {
        let ends: serde_json::Map<String, Json> = received
            .ends
            .iter()
            .map(|(partition, offset)| (clients.key(*partition), json!(offset)))
            .collect();
        event.beside.insert("eof".to_owned(), Json::Object(ends));
    }
    clients.recorder.record(event);
    clients.note_throttled(Api::Fetch, reader.take_throttle_time());
    received
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_partition_has_exactly_one_consumer() {
        for consumers in 1..5 {
            let mut all: Vec<i32> = (0..consumers)
                .flat_map(|number| share(6, consumers, number))
                .collect();
            all.sort_unstable();
            assert_eq!(all, [0, 1, 2, 3, 4, 5]);
        }
    }
}
