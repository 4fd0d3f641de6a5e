//! The consumer against librdkafka's own mock cluster.

use std::time::{Duration, Instant};

use harness_base::history::Kind;
use harness_base::payload;
use harness_kafka::kafka::Conn;
use harness_workload::clients::{
    BatchProducer, ClientSettings, LogReader, ReadError, ReadProblem, Received, code_name,
    code_text,
};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use rdkafka::types::RDKafkaErrorCode;

use super::scripted::{Script, Scripted};
use super::testing::{self, Silent, TOPIC, batch, cluster};

const RUN: u64 = 7;

fn settings(bootstrap: &str) -> ClientSettings {
    testing::settings(bootstrap, Duration::from_secs(20))
}

fn produce(settings: &ClientSettings, run: u64, messages: i64) {
    let batch = batch(messages, 2, 200);
    let mut producer = BatchProducer::new(settings).expect("producer");
    let outcome = producer.send_batch(TOPIC, run, &batch, &|| false);
    assert_eq!(outcome.kind, Kind::Ok, "{:?}", outcome.errors);
}

/// Polls until `enough` holds for everything received so far.
fn poll_until(reader: &mut LogReader, enough: impl Fn(&Received) -> bool) -> Received {
    let deadline = Instant::now() + Duration::from_secs(20);
    let mut all = Received::default();
    while !enough(&all) {
        assert!(Instant::now() < deadline, "only {all:?}");
        let some = reader.poll(Duration::from_millis(100));
        all.records.extend(some.records);
        all.ends.extend(some.ends);
        all.problems.extend(some.problems);
        all.bytes += some.bytes;
    }
    all
}

#[test]
fn every_record_is_delivered_in_order_and_the_ends_are_reported() {
    let cluster = cluster(3, 2);
    let settings = settings(&cluster.bootstrap_servers());
    produce(&settings, RUN, 1000);
    let mut reader = LogReader::start(&settings, TOPIC, RUN, &[(0, 0), (1, 100)]).expect("reader");
    let all = poll_until(&mut reader, |all| all.ends.len() >= 2);
    assert!(
        all.ends.contains(&(0, 500)) && all.ends.contains(&(1, 500)),
        "{:?}",
        all.ends
    );
    let of = |partition| -> Vec<(i64, i64)> {
        all.records
            .iter()
            .filter(|record| record.partition == partition)
            .map(|record| (record.offset, record.value.clone().expect("whole")))
            .collect()
    };
    let expected = |from: i64, partition: i64| -> Vec<(i64, i64)> {
        (from..500)
            .map(|offset| (offset, offset * 2 + partition))
            .collect()
    };
    assert_eq!(of(0), expected(0, 0));
    assert_eq!(of(1), expected(100, 1));
    assert_eq!(all.bytes, 900 * 200);
}

#[test]
fn a_record_of_another_run_is_corrupt_here() {
    let cluster = cluster(1, 2);
    let settings = settings(&cluster.bootstrap_servers());
    produce(&settings, RUN + 1, 2);
    let mut reader = LogReader::start(&settings, TOPIC, RUN, &[(0, 0)]).expect("reader");
    let all = poll_until(&mut reader, |all| !all.records.is_empty());
    let why = all.records[0].value.clone().expect_err("another run's");
    assert!(why.contains("another run"), "{why}");
}

#[test]
fn an_offset_beyond_the_end_is_an_error_and_never_a_silent_reset() {
    let cluster = cluster(1, 2);
    let settings = settings(&cluster.bootstrap_servers());
    produce(&settings, RUN, 10);
    let mut reader = LogReader::start(&settings, TOPIC, RUN, &[(0, 4000)]).expect("reader");
    let all = poll_until(&mut reader, |all| !all.problems.is_empty());
    assert!(all.records.is_empty(), "{:?}", all.records);
    let problem = &all.problems[0];
    assert_eq!(
        (problem.partition, problem.ends),
        (Some(0), true),
        "{problem:?}"
    );
}

#[test]
fn a_partition_is_started_once() {
    let silent = Silent::start();
    let settings = settings(&silent.bootstrap());
    let twice = LogReader::start(&settings, TOPIC, RUN, &[(0, 0), (0, 0)]);
    assert!(matches!(twice, Err(ReadError::Start { partition: 0, .. })));
}

#[test]
fn an_unknown_error_is_reported_and_not_fatal() {
    let brokers = Scripted::start(&[Script::Code(120, -1)]);
    let settings = settings(&brokers.bootstrap);
    let mut reader = LogReader::start(&settings, TOPIC, RUN, &[(0, 0)]).expect("reader");
    let all = poll_until(&mut reader, |all| all.problems.len() >= 2);
    let code = RDKafkaErrorCode::Unknown;
    let expected = ReadProblem {
        partition: Some(0),
        code: code_name(code).into(),
        message: code_text(code),
        ends: false,
    };
    assert_eq!(all.problems[..2], [expected.clone(), expected]);
}

/// How the first batch of partition 0 is compressed: the lowest bits of its attributes.
async fn codec_in_log(bootstrap: &str) -> u8 {
    let within = Duration::from_secs(20);
    let mut conn = Conn::open(bootstrap, within).await.expect("a connection");
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default()
        .with_topic(TopicName(StrBytes::from_static_str(TOPIC)))
        .with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_wait_ms(1000)
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_session_epoch(-1)
        .with_topics(vec![topic]);
    let version = conn.version_of::<FetchRequest>(11).expect("a version");
    let response = conn.request(&request, version, within).await;
    let partition = &response.expect("an answer").responses[0].partitions[0];
    partition.records.as_ref().expect("a batch")[22] & 0b111
}

/// A topic may compress what producers send uncompressed.
#[test]
fn a_reader_gets_on_with_every_codec() {
    const MESSAGES: i64 = 500;
    for (codec, number) in [("gzip", 1), ("snappy", 2), ("lz4", 3), ("zstd", 4)] {
        let cluster = cluster(1, 1);
        let settings = settings(&cluster.bootstrap_servers());
        let mut config = settings.producer();
        let producer: BaseProducer = config
            .set("compression.type", codec)
            .create()
            .expect("librdkafka has the codec");
        for value in 0..MESSAGES {
            let identity = payload::Identity {
                run: RUN,
                partition: 0,
                value,
            };
            let mut payload = Vec::new();
            payload::encode(&mut payload, identity, payload::MIN_BYTES);
            let record = BaseRecord::<(), _>::to(TOPIC)
                .partition(0)
                .payload(&payload);
            producer.send(record).expect("there is room");
        }
        producer.flush(Duration::from_secs(20)).expect("all stored");
        let stored = testing::block_on(codec_in_log(&settings.bootstrap));
        assert_eq!(stored, number, "{codec}");
        let mut reader = LogReader::start(&settings, TOPIC, RUN, &[(0, 0)]).expect("reader");
        let all = poll_until(&mut reader, |all| !all.ends.is_empty());
        let values: Vec<_> = all.records.into_iter().map(|record| record.value).collect();
        let expected: Vec<_> = (0..MESSAGES).map(Ok).collect();
        assert_eq!(values, expected, "{codec}");
        assert_eq!(all.problems, [], "{codec}");
    }
}
