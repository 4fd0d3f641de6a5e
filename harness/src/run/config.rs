//! The settings of a run as its history tells them: what profiles and vacuity need, and more.

use serde_json::{Value as Json, json};

use super::place::Place;
use crate::args::{RunArgs, Setting};
use crate::history::{Event, Kind, Process, Recorder, Value};
use crate::secure::concealed;

/// Every setting.
#[must_use]
pub fn config(args: &RunArgs, seed: u64, place: Option<&Place>, faults: usize) -> Json {
    let mut config = json!({
        "workload": args.workload.name(),
        "nemesis": args.nemesis().to_string(),
        // What vacuity holds the run to: faults that are scheduled, and complete passes.
        "faults": faults,
        "passes": if place.is_some_and(Place::restarts) { 2 } else { 1 },
        "runtime": place.map_or("external", Place::name),
        "seed": seed,
        "acks": args.acks.to_string(),
        "idempotence": args.idempotence(),
        "isolation": "read_committed",
        "min-isr": args.min_insync_replicas(),
        "replication-factor": args.replication_factor(),
        "sub-via": args.sub_via.name(),
        "brokers": args.brokers,
        "partitions": args.partitions(),
        "producers": args.producers,
        "trickles": args.trickles,
        "consumers": args.consumers,
        "transactions": args.transactions,
        "slow-consumers": args.slow_consumers,
        "hot": args.hot,
        "batch": args.batch,
        "messages": args.messages(),
        "rate": args.rate(),
        "time-seconds": args.time.as_secs_f64(),
        "size": [args.size.start(), args.size.end()],
        "durability": format!("{:?}", args.durability()).to_lowercase(),
        "target": args.target.target.name(),
        "broker-config": settings(&args.target.broker_config),
        "topic-config": settings(&args.topic_config),
        "simulation": args.sim.flags().trim(),
        "seeded-bug": args.seeded_bug.map(|bug| bug.name()),
        // Offsets are committed by operations of the history, or not at all.
        "auto-commit": false,
        "recovery-limit-seconds": args.recovery_limit.as_secs_f64(),
    });
    if args.members() > 0 {
        config["members"] = json!(args.members());
    }
    let clients = &args.clients;
    if clients.secure {
        config["secure"] = json!(true);
    }
    if let Some(file) = &clients.client_config_file {
        config["client-config-file"] = json!(file.to_string_lossy());
    }
    if !clients.client_config.is_empty() {
        config["client-config"] = settings(&clients.client_config);
    }
    if args.change_topics {
        config["change-topics"] = json!(true);
    }
    if !args.odd().is_empty() {
        let ways: Vec<&str> = args.odd().iter().map(|odd| odd.name()).collect();
        config["odd"] = json!(ways);
    }
    if let Some(broker) = place.and_then(Place::broker) {
        config["broker-program"] = json!(broker.to_string());
    }
    config
}

/// What was asked for by name, the later one where a name is there twice.
fn settings(settings: &[Setting]) -> Json {
    let named = settings
        .iter()
        .map(|(k, v)| (k.clone(), json!(concealed::value(k, v))));
    Json::Object(named.collect())
}

/// The first operation of a history.
pub fn record_config(recorder: &Recorder, config: Json) {
    let value = Value::Json(config);
    recorder.record(Event::new(Process::Sampler, Kind::Ok, "config", value));
}
