//! Client faults on a cluster of real brokers, with each workload client in its own process. One is
//! killed, one is frozen and returns as a zombie, and one is cut off from a broker. Each fault must
//! take effect, the clients must be replaced, and the history must record it all.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use harness_base::history;

use harness_cluster::runtime::RuntimeKind;
use harness_workload::clients::{
    Acks, ClientIdentity, ClientOptions, ClientSettings, ClientSlots, Library,
};
use harness_workload::traffic::pace::Pace;
use harness_workload::traffic::plan::{Plan, PlanSpec};
use harness_workload::traffic::{Clients, consumers, producers};
use nemesis_core::{Action, Client, ClientControl, ClientFault, NodeState, Target, WireFault};
use serde_json::Value;
use tokio::time::Instant;

use crate::effects::executed;
use crate::stage::{self, Stage};

const TOPIC: &str = "clients";
const PARTITIONS: i32 = 3;
const PRODUCERS: u32 = 3;
const UP_WITHIN: Duration = Duration::from_secs(60);
const HELD_MS: u64 = 300;
/// The run id in the messages.
const RUN: u64 = 7;

fn every_fault() -> Vec<(&'static str, Action)> {
    let producer = |number| Client::Producer { number };
    let consumer = Client::Consumer { number: 0 };
    let crash = |client| Action::ClientCrash {
        client,
        after_ms: 2,
    };
    let zombie = |client| Action::ZombieClient {
        client,
        after_ms: 2,
    };
    let alone = WireFault::OneClient {
        client: producer(1),
    };
    let alone = Action::Wire {
        target: Some(Target::Leader { partition: 0 }),
        wire: alone,
    };
    vec![
        ("crash of a producer", crash(producer(0))),
        ("crash of a consumer", crash(consumer)),
        // Client numbers wrap around.
        ("zombie producer", zombie(producer(PRODUCERS + 2))),
        ("zombie consumer", zombie(consumer)),
        ("one client cut off", alone),
    ]
}

pub async fn every_fault_of_clients(kind: RuntimeKind) {
    let mut stage = Stage::of_brokers(kind).await;
    stage.make_topic(TOPIC, PARTITIONS).await;
    let path = stage.dir.join("history.jsonl");
    let (recorder, writing) = history::start(&path).unwrap();
    let slots = Arc::new(ClientSlots::default());
    let settings = settings(stage.cluster.bootstrap());
    let mut clients = Clients::new(recorder, settings, TOPIC.into(), PARTITIONS, RUN);
    clients.slots = Some(slots.clone());
    let threads = at_work(&clients);
    stage.clients = Some(slots);
    let stats = &clients.stats;
    makes_progress(&stats.acknowledged, &stats.polled, 50).await;
    for (name, action) in every_fault() {
        let executed = &executed(&stage, name, &action, HELD_MS).await;
        eprintln!("{name}: {}", executed.measured);
        check(&action, &executed.measured);
        makes_progress(&stats.acknowledged, &stats.polled, 50).await;
    }
    clients.stop();
    let ended = threads.into_iter().map(std::thread::JoinHandle::join);
    assert!(ended.collect::<Result<Vec<()>, _>>().is_ok());
    drop(clients);
    writing.finish().unwrap();
    check_history(&path);
    stage.down().await;
}

/// Freezes a client that has no broker, prints `done` once it has been replaced, and waits.
pub async fn freeze_one_and_print(done: &str) {
    let dir = tempfile::tempdir().unwrap();
    let (recorder, _writing) = history::start(&dir.path().join("history.jsonl")).unwrap();
    let slots = Arc::new(ClientSlots::default());
    // Nothing listens there, so every operation times out.
    let settings = settings("127.0.0.1:1".to_owned());
    let mut clients = Clients::new(recorder, settings, TOPIC.into(), PARTITIONS, RUN);
    clients.slots = Some(slots.clone());
    let _threads = at_work(&clients);
    let client = Client::Producer { number: 0 };
    assert_eq!(
        slots.strike("f1", client, ClientFault::Freeze, 5).await,
        Ok(true)
    );
    let frozen = slots.struck("f1").await.unwrap();
    assert_eq!(frozen.state, NodeState::Paused);
    println!("{done}");
    std::future::pending::<()>().await;
}

pub fn settings(bootstrap: String) -> ClientSettings {
    ClientSettings {
        bootstrap,
        acks: Acks::All,
        idempotence: true,
        delivery_timeout: Duration::from_secs(30),
        tuning: Vec::new(),
        library: Library::Librdkafka,
        options: ClientOptions {
            program: stage::harness_path(),
            ..ClientOptions::default()
        },
        identity: ClientIdentity::default(),
    }
}

/// Producers that send to every partition, ten times a second, and a consumer.
fn at_work(clients: &Clients) -> Vec<std::thread::JoinHandle<()>> {
    let spec = PlanSpec {
        seed: 1,
        writers: PRODUCERS,
        partitions: PARTITIONS,
        batch: 12,
        bytes: 100..=1000,
        hot: 0.0,
    };
    let start = Instant::now();
    let mut threads = Vec::new();
    for number in 0..PRODUCERS {
        let plan = Plan::new(&spec, number);
        let pace = Pace::every(Duration::from_millis(100));
        threads.push(producers::spawn(clients, number, plan, pace, start).unwrap());
    }
    let all = (0..PARTITIONS).collect();
    threads.push(consumers::spawn(clients, 0, all, Duration::ZERO).unwrap());
    threads
}

/// Waits until `more` messages were acknowledged, and as many were read.
pub async fn makes_progress(sent: &AtomicU64, read: &AtomicU64, more: u64) {
    let now = || (sent.load(Ordering::Relaxed), read.load(Ordering::Relaxed));
    let before = now();
    let deadline = Instant::now() + UP_WITHIN;
    while now().0 < before.0 + more || now().1 < before.1 + more {
        assert!(Instant::now() < deadline, "{before:?}, {:?}", now());
        tokio::time::sleep(Duration::from_millis(20)).await; // a poll's pause
    }
}

fn check(action: &Action, measured: &Value) {
    let (effective, verified) = (&measured["effective"], &measured["verified"]);
    match action {
        Action::Wire { .. } => {
            assert_eq!(effective["client"], "producer-1");
            let all = &verified["all-in-all"];
            let count = |what: &str| all[what].as_u64().unwrap();
            assert!(count("hit") > 0 && count("seen") > count("hit"), "{all}");
        }
        Action::ClientCrash { .. } => {
            assert_eq!(effective["process"], "killed");
            assert!(verified["successors-operations"].as_u64().unwrap() > 0);
            assert_eq!(verified["its-own-ended"], false);
        }
        Action::ZombieClient { .. } => {
            assert_eq!(effective["process"], "frozen");
            assert!(verified["successors-operations"].as_u64().unwrap() > 0);
            assert_eq!(verified["its-own-ended"], true);
        }
        _ => unreachable!("no fault of clients"),
    }
}

/// Checks that no process number is reused after its client ends, that a killed client left an
/// indeterminate operation, and that one operation completed after others had run during it.
fn check_history(path: &Path) {
    let text = std::fs::read_to_string(path).unwrap();
    let mut over = BTreeSet::new();
    let mut open: BTreeMap<u64, usize> = BTreeMap::new();
    let (mut crashed, mut longest) = (BTreeSet::new(), 0);
    for (at, line) in text.lines().enumerate() {
        let event: Value = serde_json::from_str(line).unwrap();
        let process = event["process"].as_u64().unwrap();
        assert!(!over.contains(&process), "used again: {line}");
        if event["type"] == "invoke" {
            open.insert(process, at);
            continue;
        }
        let invoked = open.remove(&process).expect("it was invoked");
        if event["error"]["code"] == "_CLIENT_CRASHED" {
            crashed.insert(event["f"].as_str().unwrap().to_owned());
        }
        if event["type"] == "info" {
            over.insert(process);
        } else if event["f"] == "send" {
            longest = longest.max(at - invoked);
        }
    }
    assert_eq!(open, BTreeMap::new(), "without an end");
    let both = ["poll", "send"].map(str::to_owned);
    assert_eq!(crashed, BTreeSet::from(both));
    assert!(longest > 10, "a zombie's operation spans those of others");
}
