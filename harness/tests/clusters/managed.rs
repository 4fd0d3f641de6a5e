//! Clusters with rules of their own: an existing topic that others use, a topic policy, a quota and
//! ACLs. A proxy in front of the reference broker enforces the rules.

use std::io;
use std::net::{TcpListener, TcpStream};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use harness_kafka::kafka::{Brokers, CreateTopic};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{
    ApiKey, CreateTopicsRequest, CreateTopicsResponse, HeartbeatResponse,
    IncrementalAlterConfigsResponse, InitProducerIdResponse, MetadataResponse, ProduceRequest,
    RequestHeader, ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use serde_json::Value as Json;

use crate::support::{assert_exit, assert_runs, harness, stored, stored_text};
use crate::throttling::{read_frame, write_frame};
use crate::verdicts::Broker;

const SMALL: &str = "--seed 1 --time 1 --messages 200 --batch 50 --size 100 --trickles 0 \
                     --producers 1 --consumers 1";
const WITHIN: Duration = Duration::from_secs(30);

/// One request on its way to the broker.
struct Exchange<'a> {
    api: ApiKey,
    header: RequestHeader,
    body: Bytes,
    broker: &'a mut TcpStream,
}

impl Exchange<'_> {
    fn encode(&self, message: &impl Encodable) -> Bytes {
        let (mut body, version) = (BytesMut::new(), self.header.request_api_version);
        message.encode(&mut body, version).expect("it encodes");
        body.freeze()
    }

    fn decode<T: Decodable>(&self, mut body: Bytes) -> T {
        T::decode(&mut body, self.header.request_api_version).expect("it decodes")
    }

    /// Returns the body of the broker's response.
    fn forward(&mut self) -> io::Result<Bytes> {
        let (mut frame, version) = (BytesMut::new(), self.header.request_api_version);
        let header = self
            .header
            .encode(&mut frame, self.api.request_header_version(version));
        header.expect("it was decoded");
        write_frame(self.broker, &[&frame[..], &self.body].concat())?;
        let mut response = read_frame(self.broker)?;
        let version = self.api.response_header_version(version);
        ResponseHeader::decode(&mut response, version).expect("a header");
        Ok(response)
    }

    fn refuse_creation(&self, error: ResponseError, throttle_ms: i32) -> Bytes {
        let result = CreatableTopicResult::default().with_error_code(error.code());
        let response = CreateTopicsResponse::default().with_topics(vec![result]);
        self.encode(&response.with_throttle_time_ms(throttle_ms))
    }
}

/// Returns the body of the response.
type Rule = dyn Fn(&mut Exchange<'_>) -> io::Result<Bytes> + Send + Sync;

fn carry(mut client: TcpStream, port: u16, rule: &Rule) -> io::Result<()> {
    let broker = &mut TcpStream::connect(("127.0.0.1", port))?;
    loop {
        let mut body = read_frame(&mut client)?;
        let [key, version] = [0, 2].map(|at| i16::from_be_bytes([body[at], body[at + 1]]));
        let api = ApiKey::try_from(key).expect("a known API");
        let header = RequestHeader::decode(&mut body, api.request_header_version(version));
        let header = header.expect("a header");
        let mut frame = BytesMut::new();
        ResponseHeader::default()
            .with_correlation_id(header.correlation_id)
            .encode(&mut frame, api.response_header_version(version))
            .expect("it encodes");
        let response = rule(&mut Exchange {
            api,
            header,
            body,
            broker,
        })?;
        write_frame(&mut client, &[&frame[..], &response].concat())?;
    }
}

fn broker_with(
    rule: impl Fn(&mut Exchange<'_>) -> io::Result<Bytes> + Send + Sync + 'static,
) -> Broker {
    let proxy = TcpListener::bind("127.0.0.1:0").expect("a port");
    let broker = Broker::start(&format!(
        "--client-advertised={} --group-initial-rebalance-delay-ms=0",
        proxy.local_addr().expect("bound")
    ));
    let (port, rule) = (broker.port, Arc::new(rule));
    std::thread::spawn(move || {
        for client in proxy.incoming().flatten() {
            let rule = rule.clone();
            std::thread::spawn(move || carry(client, port, &*rule));
        }
    });
    broker
}

fn create(broker: &Broker, name: &str, partitions: i32) {
    create_with(broker, name, partitions, &[]);
}

fn create_with(broker: &Broker, name: &str, partitions: i32, settings: &[(String, String)]) {
    let topic = CreateTopic {
        name,
        partitions,
        replication_factor: 1,
        min_insync_replicas: Some(1),
        settings,
    };
    let brokers = Brokers::new([(1, format!("127.0.0.1:{}", broker.port))]);
    let tokio = tokio::runtime::Runtime::new().expect("a runtime");
    let created = tokio.block_on(brokers.create_topic(&topic, WITHIN));
    created.expect("a topic");
}

/// Another application's records in both partitions of `orders`: a null, a short and a long one.
fn write_foreign(producer: &BaseProducer) {
    for (partition, length) in [(0, 0), (1, 5), (0, 500), (1, 500)] {
        let payload = vec![b'x'; length];
        let mut record = BaseRecord::<(), [u8]>::to("orders").partition(partition);
        record.payload = (length > 0).then_some(&payload);
        assert!(producer.send(record).is_ok());
    }
    producer.flush(WITHIN).expect("acknowledged");
}

/// The offsets of partition 0 that the last run's polls returned.
fn polled(broker: &Broker) -> Vec<i64> {
    let history = stored_text(&broker.out(), "history.jsonl");
    let events = history.lines().flat_map(serde_json::from_str::<Json>);
    let polls = events.filter(|event| event["f"] == "poll");
    let records = polls.filter_map(|poll| poll["value"][0][1]["orders-0"].as_array().cloned());
    records.flatten().filter_map(|it| it[0].as_i64()).collect()
}

#[test]
fn an_existing_topic_is_shared_with_other_writers_and_earlier_runs() {
    let changes = Arc::new(Mutex::new(Vec::new()));
    let seen = changes.clone();
    let broker = broker_with(move |exchange| {
        use ApiKey::{CreateTopics, DeleteTopics, IncrementalAlterConfigs};
        if matches!(
            exchange.api,
            CreateTopics | DeleteTopics | IncrementalAlterConfigs
        ) {
            seen.lock().expect("a lock").push(exchange.api);
        }
        exchange.forward()
    });
    let flags = format!("{SMALL} --topic orders --members 1");
    assert_exit(&broker.run(&flags), 5, "topic orders does not exist");
    create(&broker, "orders", 2);
    let producer: BaseProducer = rdkafka::ClientConfig::new()
        .set("bootstrap.servers", format!("127.0.0.1:{}", broker.port))
        .create()
        .expect("a producer");
    write_foreign(&producer);
    assert_exit(&broker.run(&flags), 0, "they stay there");
    let earlier = polled(&broker);
    assert_eq!(earlier.iter().min(), Some(&2));
    assert_eq!(stored(&broker.out(), "run.json")["config"]["partitions"], 2);

    let mut replay = harness("replay --out");
    replay.arg(broker.out()).arg(broker.out().join("latest"));
    replay.stdout(Stdio::null());
    let mut replay = replay.spawn().expect("the binary runs");
    while replay.try_wait().expect("a child").is_none() {
        write_foreign(&producer);
    }
    assert!(replay.wait().expect("a child").success());
    let mut later = polled(&broker);
    later.sort_unstable();
    assert!(later.first() > earlier.iter().max());
    assert!(
        later.windows(2).any(|pair| pair[1] > pair[0] + 1),
        "no foreign record"
    );
    assert_eq!(*changes.lock().expect("a lock"), []);
}

#[test]
fn a_topic_whose_records_a_run_could_push_out_gets_no_write() {
    let was_written = Arc::new(AtomicBool::new(false));
    let seen = was_written.clone();
    let broker = broker_with(move |exchange| {
        seen.fetch_or(exchange.api == ApiKey::Produce, Ordering::Relaxed);
        exchange.forward()
    });
    for (topic, name, value) in [
        ("limited", "retention.bytes", "9000000"),
        ("table", "cleanup.policy", "compact"),
    ] {
        create_with(&broker, topic, 1, &[(name.to_owned(), value.to_owned())]);
        for dry_run in ["", "--dry-run"] {
            let output = broker.run(&format!("{SMALL} --topic {topic} {dry_run}"));
            assert_exit(&output, 64, &format!("{name}={value}"));
        }
    }
    assert!(!was_written.load(Ordering::Relaxed));

    let allowed = broker.run(&format!("{SMALL} --topic limited --allow-data-loss"));
    assert_exit(&allowed, 0, "they stay there");
    for (flags, code, text) in [
        ("", 64, "destroy data"),
        ("--allow-data-loss", 0, "limited"),
    ] {
        let mut replay = harness(&format!("replay --dry-run {flags}"));
        let output = replay.arg(broker.out().join("latest")).output();
        assert_exit(&output.expect("the binary runs"), code, text);
    }
}

#[test]
fn a_message_that_becomes_unrecognizable_in_an_existing_topic_is_lost() {
    let damaged = AtomicBool::new(false);
    let broker = broker_with(move |exchange| {
        if exchange.api == ApiKey::Produce && !damaged.swap(true, Ordering::Relaxed) {
            let mut request: ProduceRequest = exchange.decode(exchange.body.clone());
            let records = &mut request.topic_data[0].partition_data[0].records;
            let mut batch = records.take().expect("a batch").to_vec();
            let payload = memchr::memmem::find(&batch, b"KVH1").expect("a message");
            batch[payload..payload + 32].fill(0);
            let checksum = crc32c::crc32c(&batch[21..]);
            batch[17..21].copy_from_slice(&checksum.to_be_bytes());
            *records = Some(batch.into());
            exchange.body = exchange.encode(&request);
        }
        exchange.forward()
    });
    create(&broker, "orders", 1);
    assert_exit(
        &broker.run(&format!("{SMALL} --topic orders")),
        1,
        "message was lost",
    );
}

#[test]
fn a_quota_is_waited_for_and_a_refused_setting_is_left_out_or_named() {
    const THROTTLE_MS: u16 = 1500;
    let attempts = Arc::new(Mutex::new(Vec::new()));
    let seen = attempts.clone();
    let broker = broker_with(move |exchange| match exchange.api {
        ApiKey::CreateTopics => {
            let request: CreateTopicsRequest = exchange.decode(exchange.body.clone());
            let mut seen = seen.lock().expect("a lock");
            seen.push(Instant::now());
            if seen.len() == 1 {
                let error = ResponseError::ThrottlingQuotaExceeded;
                Ok(exchange.refuse_creation(error, THROTTLE_MS.into()))
            } else if request.topics[0].configs.is_empty() {
                exchange.forward()
            } else {
                Ok(exchange.refuse_creation(ResponseError::PolicyViolation, 0))
            }
        }
        ApiKey::IncrementalAlterConfigs => {
            let code = ResponseError::PolicyViolation.code();
            let result = AlterConfigsResourceResponse::default().with_error_code(code);
            let response = IncrementalAlterConfigsResponse::default();
            Ok(exchange.encode(&response.with_responses(vec![result])))
        }
        _ => exchange.forward(),
    });
    let mut command = harness(&format!(
        "{SMALL} --bootstrap PLAINTEXT://127.0.0.1:{}",
        broker.port
    ));
    command.arg("--out").arg(broker.out());
    assert_runs(&mut command, 0, "refused min.insync.replicas=1");
    let times = attempts.lock().expect("a lock").clone();
    assert!(times[1] - times[0] >= Duration::from_millis(THROTTLE_MS.into()));
    let explicit = broker.run(&format!("{SMALL} --min-insync-replicas 1"));
    assert_exit(&explicit, 5, "POLICY_VIOLATION; adapt --partitions");
    let changing = broker.run(&format!(
        "{} --change-topics",
        SMALL.replace("time 1", "time 4")
    ));
    assert_exit(
        &changing,
        3,
        "attempts to change a topic's setting succeeded",
    );
}

#[test]
fn missing_acls_are_named_before_any_client_starts() {
    const DESCRIBE_WRITE_READ: i32 = 1 << 8 | 1 << 4 | 1 << 3;
    let denied = Arc::new(Mutex::new(None));
    let rule = denied.clone();
    let broker = broker_with(move |exchange| {
        let is_denied = *rule.lock().expect("a lock") == Some(exchange.api);
        Ok(match exchange.api {
            ApiKey::Metadata if exchange.header.request_api_version >= 8 => {
                let body = exchange.forward()?;
                let mut response: MetadataResponse = exchange.decode(body);
                for topic in &mut response.topics {
                    topic.topic_authorized_operations = if is_denied {
                        1 << 8
                    } else {
                        DESCRIBE_WRITE_READ
                    };
                }
                exchange.encode(&response)
            }
            ApiKey::CreateTopics if is_denied => {
                exchange.refuse_creation(ResponseError::TopicAuthorizationFailed, 0)
            }
            ApiKey::Heartbeat if is_denied => {
                let code = ResponseError::GroupAuthorizationFailed.code();
                exchange.encode(&HeartbeatResponse::default().with_error_code(code))
            }
            ApiKey::InitProducerId if is_denied => {
                let code = ResponseError::ClusterAuthorizationFailed.code();
                exchange.encode(&InitProducerIdResponse::default().with_error_code(code))
            }
            _ => exchange.forward()?,
        })
    });
    for (api, flags, expected) in [
        (Some(ApiKey::CreateTopics), "", "Create on topic harness-"),
        (Some(ApiKey::Metadata), "", "Write, Read on topic harness-"),
        (
            Some(ApiKey::Metadata),
            "--topic t",
            "Read on topic t; add the ACLs (",
        ),
        (
            Some(ApiKey::Heartbeat),
            "--members 1",
            "Read on group harness-",
        ),
        (
            Some(ApiKey::InitProducerId),
            "",
            "IdempotentWrite on the cluster",
        ),
        (
            Some(ApiKey::InitProducerId),
            "--transactions",
            "Write on transactional id",
        ),
        (None, "--delete-records", "Delete on topic harness-"),
        (None, "--change-topics", "AlterConfigs on topic harness-"),
    ] {
        *denied.lock().expect("a lock") = api;
        assert_exit(&broker.run(&format!("{SMALL} {flags}")), 5, expected);
        assert!(!stored_text(&broker.out(), "history.jsonl").contains(r#""f":"send""#));
    }
    assert_exit(&broker.run(SMALL), 0, "lacks Delete on topic");
}
