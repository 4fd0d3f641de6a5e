//! Transactions with bad input: it gets the protocol's error, takes bounded memory, and disturbs no
//! other producer. `ALL_FAULTS=1` abandons 100,000 transactional ids instead of 10,000.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Instant;

use broker_runtime::net::client::{decode_response, encode_request};
use kafka_protocol::ResponseError::*;
use kafka_protocol::messages::AddPartitionsToTxnRequest;
use kafka_protocol::protocol::Request;

use super::running::Running;
use crate::support::client::Client;
use crate::support::producer::Protocol::{V1, V2};
use crate::support::producer::{Producer, TIMEOUT_MS, init_request};
use crate::support::raw::Raw;
use crate::support::records::batch;
use crate::support::requests::{produce_request, text};

const MB: u64 = 1_000_000;

fn ids_to_abandon() -> i32 {
    match std::env::var("ALL_FAULTS").is_ok_and(|value| value == "1") {
        true => 100_000,
        false => 10_000,
    }
}

/// A well-behaved producer with a topic of its own.
struct Bystander {
    producer: Producer,
    committed: Vec<String>,
}

impl Bystander {
    fn commits(&mut self) {
        let value = self.committed.len().to_string();
        self.producer.send("bystander", 0, &value);
        self.producer.end(true);
        self.committed.push(value);
    }

    fn is_served(&mut self) {
        self.commits();
        let read = self.producer.client.read_committed("bystander", 0);
        assert_eq!(read, self.committed);
    }
}

fn start(dir: &tempfile::TempDir, more: &[&str]) -> (Running, Client, Bystander) {
    let broker = Running::start(dir.path(), more);
    let mut client = broker.kafka_client();
    client.create_topic("bystander", 1, 1);
    let mut bystander = Bystander {
        producer: Producer::init(&client, "bystander", V2),
        committed: Vec::new(),
    };
    bystander.is_served();
    (broker, client, bystander)
}

/// Sends all requests before it reads the first response.
fn pipeline<R: Request>(connection: &mut Raw, version: i16, requests: &[R]) -> Vec<R::Response> {
    let encode = |request| encode_request(request, version, 1, &text("test")).expect("encoded");
    let frames: Vec<_> = requests.iter().map(encode).collect();
    connection
        .stream
        .write_all(&frames.concat())
        .expect("it is read");
    let receive = |_| decode_response::<R>(connection.receive().into(), version, 1);
    requests
        .iter()
        .map(receive)
        .collect::<Result<_, _>>()
        .expect("responses")
}

fn count(codes: impl IntoIterator<Item = i16>) -> BTreeMap<i16, i32> {
    let mut counts = BTreeMap::new();
    for code in codes {
        *counts.entry(code).or_default() += 1;
    }
    counts
}

/// How many partitions get each error code.
fn add(broker: &Running, request: AddPartitionsToTxnRequest) -> BTreeMap<i16, i32> {
    let response = pipeline(&mut broker.connect(), 3, &[request]).remove(0);
    let topics = response.results_by_topic_v3_and_below.into_iter();
    count(
        topics
            .flat_map(|it| it.results_by_partition)
            .map(|it| it.partition_error_code),
    )
}

/// Initializes `ids` transactional ids and never uses them, while the bystander commits. Returns
/// how many got each error code.
fn abandon(broker: &Running, bystander: &mut Bystander, ids: i32) -> BTreeMap<i16, i32> {
    const CONNECTIONS: usize = 20;
    let flood = |(first, mut connection): (i32, Raw)| {
        let numbers = (first..ids).step_by(CONNECTIONS);
        let request = |number| init_request(&format!("abandoned-{number:06}"), TIMEOUT_MS);
        let requests: Vec<_> = numbers.map(request).collect();
        // Few enough for the socket's buffers, since nothing is read meanwhile.
        let responses = requests
            .chunks(250)
            .flat_map(|it| pipeline(&mut connection, 4, it));
        responses.map(|it| it.error_code).collect::<Vec<_>>()
    };
    std::thread::scope(|scope| {
        let connections = (0..).zip((0..CONNECTIONS).map(|_| broker.connect()));
        let floods: Vec<_> = connections
            .map(|it| scope.spawn(move || flood(it)))
            .collect();
        while !floods.iter().all(|it| it.is_finished()) {
            bystander.commits();
        }
        count(
            floods
                .into_iter()
                .flat_map(|it| it.join().expect("all are answered")),
        )
    })
}

#[test]
fn bad_timeouts_ids_and_partitions_are_refused() {
    const MAX_TIMEOUT_MS: i32 = 900_000;
    let dir = tempfile::tempdir().expect("a directory");
    let (broker, mut client, mut bystander) = start(&dir, &[]);
    let before = broker.resident_bytes();
    let init = |id: &str, timeout_ms| Producer::with_timeout(&client, id, V1, timeout_ms);
    for timeout_ms in [i32::MAX, MAX_TIMEOUT_MS + 1, 0, -1, i32::MIN] {
        // A refused request must not fence the id's producer either.
        for id in ["bad", "bystander"] {
            let refused = init(id, timeout_ms).err();
            assert_eq!(refused, Some(InvalidTransactionTimeout), "{timeout_ms} ms");
        }
    }
    for id in [String::new(), "x".repeat(30_000)] {
        assert_eq!(init(&id, TIMEOUT_MS).err(), Some(InvalidRequest));
    }
    let mut producer = init("wide", MAX_TIMEOUT_MS).expect("the maximum is allowed");
    assert_eq!(
        client.describe_transaction("bad"),
        Err(TransactionalIdNotFound)
    );

    let unknown = UnknownTopicOrPartition.code();
    let request = producer.add_request("nonexistent", (0..10_000).collect());
    assert_eq!(add(&broker, request), [(unknown, 10_000)].into());
    // Partition 0 exists, but all are added or none.
    let request = producer.add_request("bystander", (0..10_000).collect());
    let expected = [(unknown, 9_999), (OperationNotAttempted.code(), 1)];
    assert_eq!(add(&broker, request), expected.into());
    assert_eq!(producer.state(), "Empty");

    bystander.is_served();
    let after = broker.resident_bytes();
    println!("resident bytes: {before} before, {after} after");
    assert!(after < before + 30 * MB);
}

#[test]
fn a_transaction_over_ten_thousand_partitions_commits() {
    const PARTITIONS: i32 = 10_000;
    let dir = tempfile::tempdir().expect("a directory");
    let (broker, mut client, mut bystander) = start(&dir, &[]);
    client.request_topic("wide", PARTITIONS, 1, &[]);
    let created = broker.resident_bytes();
    // A partition's first batch takes memory in any case, which is not the transaction's cost.
    let plain = batch(&["plain".to_owned()]);
    for first in (0..PARTITIONS).step_by(500) {
        assert_eq!(client.lso_and_hw("wide", first + 499), (0, 0));
        let mut request = produce_request("wide", first, plain.clone());
        let all = &mut request.topic_data[0].partition_data;
        *all = (first..first + 500)
            .map(|index| all[0].clone().with_index(index))
            .collect();
        let response = pipeline(&mut broker.connect(), 9, &[request]).remove(0);
        let codes = response.responses[0]
            .partition_responses
            .iter()
            .map(|it| it.error_code);
        assert_eq!(count(codes), [(0, 500)].into());
    }
    let before = broker.resident_bytes();

    let mut producer = Producer::init(&client, "wide", V1);
    let written = [0, PARTITIONS / 2, PARTITIONS - 1];
    let [first, second] = [true, false].map(|committed| {
        let started = Instant::now();
        let request = producer.add_request("wide", (0..PARTITIONS).collect());
        assert_eq!(add(&broker, request), [(0, PARTITIONS)].into());
        for index in written {
            let sent = producer.produce(11, "wide", index, &committed.to_string());
            assert_eq!(sent, Ok(if committed { 1 } else { 3 }));
        }
        assert_eq!(producer.decide(committed), Ok(()));
        bystander.is_served();
        // A retry of EndTxn, which waits for the markers.
        producer.end(committed);
        println!("a transaction took {:?}", started.elapsed());
        broker.resident_bytes()
    });

    for index in written {
        assert_eq!(client.read_committed("wide", index), ["plain", "true"]);
    }
    for index in (1..PARTITIONS).step_by(100) {
        assert_eq!(client.lso_and_hw("wide", index), (3, 3), "two markers");
    }
    println!("resident bytes: {created} when created, {before} with a plain record in each");
    println!("resident bytes: {first} after one transaction, {second} after two");
    assert!(second < before + 100 * MB);
}

#[test]
fn abandoned_transactional_ids_take_little_memory() {
    let ids = ids_to_abandon();
    let dir = tempfile::tempdir().expect("a directory");
    let (mut broker, _, mut bystander) = start(&dir, &[]);
    let (started, before) = (Instant::now(), broker.resident_bytes());
    assert_eq!(abandon(&broker, &mut bystander, ids), [(0, ids)].into());
    let (took, serving) = (started.elapsed(), broker.resident_bytes());
    let commits = bystander.committed.len();
    bystander.is_served();

    broker.kill();
    let broker = Running::start(dir.path(), &[]);
    bystander.producer.client = broker.kafka_client();
    for number in (0..ids).step_by(997) {
        let id = format!("abandoned-{number:06}");
        let described = bystander.producer.client.describe_transaction(&id);
        assert_eq!(
            described.expect("it is stored").transaction_state.as_str(),
            "Empty"
        );
    }
    bystander.is_served();
    let restarted = broker.resident_bytes();
    println!("{ids} ids in {took:?}, beside {commits} commits");
    println!("resident bytes: {before} before, {serving} after, {restarted} after a restart");
    assert!(serving.max(restarted) < before + 20 * MB + 2_000 * u64::from(ids.unsigned_abs()));
}

#[test]
fn new_transactional_ids_are_refused_when_their_memory_is_used_up() {
    let ids = ids_to_abandon();
    let dir = tempfile::tempdir().expect("a directory");
    let (broker, client, mut bystander) = start(&dir, &["--transaction-max-bytes", "1048576"]);
    let (started, before) = (Instant::now(), broker.resident_bytes());
    let codes = abandon(&broker, &mut bystander, ids);
    let (took, after) = (started.elapsed(), broker.resident_bytes());
    let accepted = codes[&0];
    let expected = [
        (0, accepted),
        (ThrottlingQuotaExceeded.code(), ids - accepted),
    ];
    assert_eq!(codes, expected.into());
    // Each id counts about a kilobyte.
    assert!((500..1_100).contains(&accepted), "{accepted}");

    bystander.is_served();
    // An application that restarts has no new id.
    bystander.producer = Producer::init(&client, "bystander", V1);
    bystander.is_served();
    println!("{accepted} of {ids} ids accepted in {took:?}");
    println!("resident bytes: {before} before, {after} after");
    assert!(after < before + 30 * MB);
}
