//! Request faults on real brokers under librdkafka traffic. Each must hit requests or responses, by
//! the proxy's counters, and leave nothing behind.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use harness_cluster::runtime::RuntimeKind;
use nemesis_core::agent::intercept::{Intercept, SEEN};
use nemesis_core::agent::{AgentCommand, Cut, Probe};
use nemesis_core::wire::{InjectedError, Request};
use nemesis_core::{Action, Listener, NodeId, Target, WireFault};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{Offset, TopicPartitionList};

use crate::clients::{makes_progress, settings};
use crate::effects::{execute, executed};
use crate::stage::Stage;

const TOPIC: &str = "wire";
const PARTITIONS: i32 = 6;
const HELD_MS: u64 = 300;

pub fn every_fault() -> Vec<WireFault> {
    let (request, percent) = (Request::Produce, 30);
    let error = |request, partition, error| WireFault::ErrorCode {
        request,
        percent,
        partition,
        error,
    };
    vec![
        WireFault::DropResponse {
            request,
            percent,
            linger_ms: 50,
        },
        WireFault::DropResponse {
            request: Request::Fetch,
            percent,
            linger_ms: 0,
        },
        WireFault::DelayResponse {
            request,
            percent,
            delay_ms: 200,
        },
        WireFault::DuplicateRequest {
            request: Request::Produce,
            percent,
            behind: 0,
        },
        WireFault::DuplicateRequest {
            request: Request::Produce,
            percent,
            behind: 3,
        },
        WireFault::DelayRequest {
            request: Request::Produce,
            percent,
            delay_ms: 100,
        },
        error(request, None, InjectedError::NotLeader),
        error(request, None, InjectedError::TimedOut),
        error(request, None, InjectedError::TooFewReplicas),
        error(Request::Fetch, None, InjectedError::NotLeader),
        WireFault::StaleMetadata,
    ]
}

pub async fn every_fault_of_the_wire(kind: RuntimeKind) {
    let stage = Stage::of_brokers(kind).await;
    let traffic = Traffic::begin(&stage).await;
    let mut table = format!("\n{}\n{:<18} measured\n", kind.name(), "fault");
    for wire in every_fault() {
        let target = (wire != WireFault::StaleMetadata).then_some(Target::Leader { partition: 0 });
        let action = Action::Wire { target, wire };
        let executed = executed(&stage, &format!("{wire:?}"), &action, HELD_MS).await;
        let measured = &executed.measured;
        assert!(
            measured["effective"]["hit"].as_u64().unwrap() > 0,
            "{wire:?}"
        );
        assert_eq!(measured["verified"]["holds"], false, "{wire:?}");
        let (name, all) = (action.kind().name(), &measured["verified"]["all-in-all"]);
        table.push_str(&format!("{name:<18} {}: {all}\n", wire.describe()));
        makes_progress(&traffic.acknowledged, &traffic.read, 20).await;
    }
    eprintln!("{table}");
    traffic.end();
    stage.down().await;
}

pub async fn between_brokers(kind: RuntimeKind) {
    let stage = Stage::of_brokers(kind).await;
    let traffic = Traffic::begin(&stage).await;
    let (request, percent, target) = (Request::ReplicaFetch, 30, None);
    let (partition, error) = (None, InjectedError::NotLeader);
    for wire in [
        WireFault::DelayRequest {
            request,
            percent,
            delay_ms: 100,
        },
        WireFault::ErrorCode {
            request,
            percent,
            partition,
            error,
        },
    ] {
        let action = Action::Wire { target: None, wire };
        let executed = executed(&stage, &format!("{wire:?}"), &action, 2_000).await;
        assert!(executed.measured["effective"]["hit"].as_u64() > Some(0));
        makes_progress(&traffic.acknowledged, &traffic.read, 20).await;
    }
    let wire = WireFault::DelayRequest {
        request: Request::BrokerHeartbeat,
        percent,
        delay_ms: 100,
    };
    let execution = execute(&stage, &Action::Wire { target, wire }, HELD_MS).await;
    let why = execution.faults[0].skipped.as_deref().unwrap();
    assert!(why.contains("cannot be intercepted: port"), "{why}");
    a_cut_of_the_port_holds_for_the_proxy(&stage).await;
    traffic.stop.store(true, Ordering::Relaxed);
    stage.down().await;
}

async fn a_cut_of_the_port_holds_for_the_proxy(stage: &Stage) {
    let (cluster, here, peer) = (&stage.cluster, NodeId(1), NodeId(2));
    let at = cluster.endpoint(here, Listener::Replication).unwrap();
    let from = vec![cluster.address(peer).unwrap()];
    let agent = async |node, command| {
        let response = cluster.agent(node, &command).await.unwrap();
        assert!(response.ok, "{response:?}");
        response
    };
    let responds = async |timeout_ms| {
        let (to, say) = (
            vec![at],
            Some("\0\0\0\x0a\0\x12\0\0\0\0\0\x01\0\0".to_owned()),
        );
        let probe = AgentCommand::Probe(Probe {
            to,
            timeout_ms,
            say,
        });
        agent(peer, probe).await.probes[0].answer_us.is_some()
    };
    let fault = serde_json::json!(WireFault::DelayRequest {
        request: Request::ReplicaFetch,
        percent: 0,
        delay_ms: 0
    });
    let intercept = Intercept::new("proxy".to_owned(), at, from.clone(), fault.to_string());
    let rules = agent(here, AgentCommand::Intercept(intercept)).await.rules;
    assert!(rules.iter().any(|rule| rule.what == SEEN), "{rules:?}");
    assert!(responds(10_000).await);
    let (tag, spare, only) = ("cut".to_owned(), Vec::new(), vec![at.port()]);
    agent(
        here,
        AgentCommand::Cut(Cut {
            tag,
            from,
            spare,
            only,
        }),
    )
    .await;
    assert!(!responds(500).await);
    assert_eq!(
        agent(here, AgentCommand::Heal { tag: None }).await.rules,
        []
    );
    assert!(responds(10_000).await);
}

/// Continuous traffic from the same clients as in a run.
#[derive(Default)]
pub struct Traffic {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
    read: Arc<AtomicU64>,
}

impl Traffic {
    async fn begin(stage: &Stage) -> Self {
        Self::through(stage, stage.cluster.bootstrap()).await
    }

    /// Waits until messages are written and read again.
    pub async fn flows(&self) {
        makes_progress(&self.acknowledged, &self.read, 20).await;
    }

    pub fn end(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    pub async fn through(stage: &Stage, bootstrap: String) -> Self {
        stage.make_topic(TOPIC, PARTITIONS).await;
        let settings = settings(bootstrap);
        let traffic = Self::default();
        let producer: FutureProducer = settings.producer().create().unwrap();
        for partition in 0..PARTITIONS {
            let (producer, stop) = (producer.clone(), traffic.stop.clone());
            let acknowledged = traffic.acknowledged.clone();
            tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let record = FutureRecord::<(), str>::to(TOPIC)
                        .partition(partition)
                        .payload("a message");
                    if producer.send(record, Duration::from_secs(30)).await.is_ok() {
                        acknowledged.fetch_add(1, Ordering::Relaxed);
                    }
                }
            });
        }
        // librdkafka needs a group id even if the consumer never joins.
        let mut reading = settings.reader();
        let consumer: BaseConsumer = reading.set("group.id", "nobody").create().unwrap();
        let mut all = TopicPartitionList::new();
        for partition in 0..PARTITIONS {
            let begin = Offset::Beginning;
            all.add_partition_offset(TOPIC, partition, begin).unwrap();
        }
        consumer.assign(&all).unwrap();
        let (read, stop) = (traffic.read.clone(), traffic.stop.clone());
        std::thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) {
                if let Some(Ok(_)) = consumer.poll(Duration::from_millis(100)) {
                    read.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
        makes_progress(&traffic.acknowledged, &traffic.read, 20).await;
        traffic
    }
}
