//! Helpers for the client tests: settings, a producer of either library, a broker that never
//! responds, and running every error code on many clusters at once.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use harness_workload::clients::own::OwnProducer;
use harness_workload::clients::{
    Acks, BatchOutcome, BatchProducer, ClientIdentity, ClientOptions, ClientSettings, Library,
    Outgoing,
};
use rdkafka::mocking::MockCluster;
use rdkafka::producer::DefaultProducerContext;
use rdkafka::types::RDKafkaRespErr;

pub use super::scripted::TOPIC;

/// Clusters that run concurrently; they are mostly idle.
const AT_A_TIME: usize = 24;

/// Settings for an idempotent producer or any consumer.
pub fn settings(bootstrap: &str, delivery_timeout: Duration) -> ClientSettings {
    ClientSettings {
        bootstrap: bootstrap.to_owned(),
        acks: Acks::All,
        idempotence: true,
        delivery_timeout,
        tuning: Vec::new(),
        library: Library::Librdkafka,
        options: ClientOptions {
            program: env!("CARGO_BIN_EXE_harness").into(),
            ..ClientOptions::default()
        },
        identity: ClientIdentity::default(),
    }
}

/// One message for each partition.
pub fn one_each(partitions: std::ops::Range<i32>) -> Vec<Outgoing> {
    let each = partitions.map(|partition| Outgoing {
        partition,
        value: 1,
        bytes: 100,
    });
    each.collect()
}

/// Sends the batch with a new producer of the configured library.
pub fn send(settings: &ClientSettings, topic: &str, batch: &[Outgoing]) -> BatchOutcome {
    match settings.library {
        Library::Librdkafka => {
            let mut producer = BatchProducer::new(settings).expect("a producer");
            producer.send_batch(topic, 7, batch, &|| false)
        }
        Library::Own => block_on(OwnProducer::new(settings).send_batch(topic, 7, batch, &|| false)),
    }
}

pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().build().expect("a runtime");
    runtime.block_on(work)
}

/// A mock cluster whose topic has a replica on every broker.
pub fn cluster(brokers: i32, partitions: i32) -> MockCluster<'static, DefaultProducerContext> {
    let cluster = MockCluster::new(brokers).expect("mock cluster");
    let created = cluster.create_topic(TOPIC, partitions, brokers);
    created.expect("topic");
    cluster
}

/// A batch of `messages` of `bytes` each, spread over the partitions in turn.
pub fn batch(messages: i64, partitions: i32, bytes: usize) -> Vec<Outgoing> {
    let each = (0..messages).map(|value| Outgoing {
        partition: value as i32 % partitions,
        value,
        bytes,
    });
    each.collect()
}

/// A broker that accepts connections and never responds, so that no message leaves a client.
pub struct Silent(TcpListener);

impl Silent {
    pub fn start() -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
        Self(listener.expect("a port is left"))
    }

    /// `bootstrap.servers`.
    pub fn bootstrap(&self) -> String {
        let address = self.0.local_addr().expect("it is bound");
        address.to_string()
    }
}

/// Every error of the protocol that librdkafka knows.
pub fn errors() -> Vec<RDKafkaRespErr> {
    let codes = (-1..=200).filter(|code| *code != 0);
    let known = codes.filter_map(|code| RDKafkaRespErr::try_from(code).ok());
    let known: Vec<_> = known
        .filter(|error| *error != RDKafkaRespErr::RD_KAFKA_RESP_ERR_END_ALL)
        .collect();
    assert!(known.len() > 100, "{} errors", known.len());
    known
}

/// Runs each case, many at once; the results are unordered.
pub fn run_all<Q: Sync, A: Send>(cases: &[Q], response: impl Fn(&Q) -> A + Sync) -> Vec<A> {
    let next = AtomicUsize::new(0);
    let responses = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..AT_A_TIME {
            scope.spawn(|| {
                while let Some(case) = cases.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let response = response(case);
                    let mut responses = responses.lock().expect("nobody panics with it");
                    responses.push(response);
                }
            });
        }
    });
    responses.into_inner().expect("all threads are done")
}
