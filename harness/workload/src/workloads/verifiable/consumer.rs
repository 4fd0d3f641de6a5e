//! Turns the reports of a VerifiableConsumer into `poll` operations.
//!
//! Its commits are not recorded. They are reported too late to order them between members, so the
//! history declares them as automatic.

use std::io;
use std::sync::atomic::Ordering;

use harness_base::history::{Event, Kind, Polled, Process, Value};
use harness_base::payload::{self, VERIFIABLE};
use serde_json::json;

use super::client::{Launcher, Report, Reports};
use crate::clients::{AssignmentChange, Received};
use crate::traffic::{Clients, consumers, members};

/// Starts the program, and records its reports until it ends.
pub(super) fn run(clients: &Clients, launcher: &Launcher) -> io::Result<Reports> {
    let process = clients.new_process();
    let keys = Vec::from_iter((0..clients.partitions).map(|it| clients.key(it)));
    for kind in [Kind::Invoke, Kind::Ok] {
        let event = Event::new(process, kind, "subscribe", Value::Json(json!(keys)));
        clients
            .recorder
            .record(members::in_group(clients, None, event));
    }
    let mut reports = start(clients, launcher)?;
    let (mut records, mut has_records) = (Vec::new(), false);
    clients.record(process, Kind::Invoke, "poll", Value::Polling);
    while let Some(report) = reports.next(clients) {
        let moved = match report.name.as_str() {
            "record_data" => {
                records.extend(record(&report));
                has_records = true;
                continue;
            }
            "records_consumed" if report.count > 0 && !has_records => {
                reports.defect = Some("reported records without `record_data` (--verbose)");
                continue;
            }
            "records_consumed" => None,
            "partitions_assigned" | "partitions_revoked" => Some(change(&report)),
            _ => continue,
        };
        // A rebalance comes before the records of its poll, so earlier ones need a poll of their
        // own.
        if !records.is_empty() {
            complete(clients, process, std::mem::take(&mut records), None);
            clients.record(process, Kind::Invoke, "poll", Value::Polling);
        }
        if moved.is_some() {
            complete(clients, process, Vec::new(), moved);
            clients.record(process, Kind::Invoke, "poll", Value::Polling);
        }
        reports.end_operation(true);
        reports.begin_operation();
    }
    complete(clients, process, records, None);
    match reports.has_shut_down {
        true => reports.end_operation(false),
        false => clients.record_crash(process),
    }
    Ok(reports)
}

fn start(clients: &Clients, launcher: &Launcher) -> io::Result<Reports> {
    let group = clients.group_name();
    let mut arguments = vec![
        "--group-id",
        &group,
        "--reset-policy",
        "earliest",
        "--verbose",
    ];
    let mut settings = vec![("isolation.level", "read_committed".to_owned())];
    if clients.settings.uses_consumer_protocol() {
        arguments.extend(["--group-protocol", "consumer"]);
    } else {
        // Kafka's minimum, so that a member is evicted within a fault.
        arguments.extend(["--session-timeout", "6000"]);
        settings.push(("heartbeat.interval.ms", "1000".to_owned()));
    }
    launcher.start(clients, &arguments, ("--consumer.config", &settings))
}

fn record(report: &Report) -> Option<Polled> {
    let partition = report.partition?;
    let text = report.value.as_deref().unwrap_or_default();
    let value = payload::decode(text.as_bytes(), VERIFIABLE, partition);
    Some(Polled {
        is_foreign: false,
        partition,
        offset: report.offset?,
        value: value.map_err(|why| why.to_string()),
    })
}

fn change(report: &Report) -> AssignmentChange {
    let numbers = report
        .partitions
        .iter()
        .filter_map(|it| it["partition"].as_i64());
    AssignmentChange {
        assigned: report.name == "partitions_assigned",
        partitions: numbers.map(|it| it as i32).collect(),
    }
}

fn complete(
    clients: &Clients,
    process: Process,
    records: Vec<Polled>,
    moved: Option<AssignmentChange>,
) {
    for record in &records {
        clients.note_polled_by_member(record.partition, record.offset);
    }
    clients
        .stats
        .served
        .fetch_add(u64::from(!records.is_empty()), Ordering::Relaxed);
    let received = Received {
        records,
        ..Received::default()
    };
    let event = members::in_group(
        clients,
        None,
        consumers::polled(clients, process, &received),
    );
    (clients.recorder).record(members::with_rebalances(clients, moved.as_slice(), event));
}
