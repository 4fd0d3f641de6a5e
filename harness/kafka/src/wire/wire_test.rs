use std::sync::{Arc, Weak};

use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, RequestHeader, TopicName};
use kafka_protocol::protocol::{Encodable as _, StrBytes};
use nemesis_core::wire::InjectedError;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout};

use super::frame::{Frames, framed};
use super::proxy::KafkaProxy;
use super::*;

const LIMIT: Duration = Duration::from_secs(10);
const VERSION: i16 = 7;

/// A broker that records every request, and responds with its correlation id and the number of
/// earlier requests.
#[derive(Clone, Default)]
struct FakeBroker {
    got: Arc<Mutex<Vec<Bytes>>>,
}

impl FakeBroker {
    async fn start() -> (Self, KafkaProxy) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let here = listener.local_addr().unwrap();
        let broker = Self::default();
        let serving = broker.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serving.clone().serve(stream));
            }
        });
        let behind = ("127.0.0.1".to_owned(), here.port());
        (broker, KafkaProxy::open(behind, Weak::new()).unwrap())
    }

    async fn serve(self, stream: TcpStream) {
        let (from, mut to) = stream.into_split();
        let mut frames = Frames::of(from);
        while let Ok(Some(frame)) = frames.next().await {
            let head = RequestHead::of(&frame).unwrap();
            let before = self.note(frame);
            let response = [head.correlation.to_be_bytes(), before.to_be_bytes()].concat();
            to.write_all(&framed(&response)).await.unwrap();
        }
    }

    fn note(&self, frame: Bytes) -> u32 {
        let mut got = self.got.lock().unwrap();
        got.push(frame);
        got.len() as u32 - 1
    }

    /// Waits for `count` requests, and returns their correlation ids.
    async fn seen(&self, count: usize) -> Vec<i32> {
        let ids = || -> Vec<i32> {
            let got = self.got.lock().unwrap();
            got.iter()
                .map(|frame| RequestHead::of(frame).unwrap().correlation)
                .collect()
        };
        until(|| ids().len() >= count).await;
        ids()
    }
}

fn request(
    api: ApiKey,
    version: i16,
    correlation: i32,
    body: &dyn Fn(&mut bytes::BytesMut),
) -> Vec<u8> {
    let mut frame = bytes::BytesMut::new();
    let header = RequestHeader::default()
        .with_request_api_key(api as i16)
        .with_request_api_version(version)
        .with_correlation_id(correlation)
        .with_client_id(Some(StrBytes::from_static_str("test")));
    header
        .encode(&mut frame, api.request_header_version(version))
        .unwrap();
    body(&mut frame);
    framed(&frame)
}

fn produce(correlation: i32) -> Vec<u8> {
    let data = PartitionProduceData::default().with_records(Some(Bytes::from_static(b"r")));
    let topic = TopicProduceData::default()
        .with_name(TopicName(StrBytes::from_static_str("t")))
        .with_partition_data(vec![data]);
    let body = ProduceRequest::default()
        .with_acks(-1)
        .with_topic_data(vec![topic]);
    let encode = |frame: &mut bytes::BytesMut| body.encode(frame, VERSION).unwrap();
    request(ApiKey::Produce, VERSION, correlation, &encode)
}

/// Metadata v1 about all topics.
fn metadata(correlation: i32) -> Vec<u8> {
    let all = |frame: &mut bytes::BytesMut| frame.extend_from_slice(&[0xff; 4]);
    request(ApiKey::Metadata, 1, correlation, &all)
}

fn begin(proxy: &KafkaProxy, fault: WireFault) {
    let tag = "f1".to_owned();
    proxy.wire.obey(&WireCommand::Begin { tag, fault });
}

/// Ends the fault, and returns whether none is left.
fn end(proxy: &KafkaProxy) -> bool {
    let tag = "f1".to_owned();
    proxy.wire.obey(&WireCommand::End { tag }).is_empty()
}

async fn send(stream: &mut TcpStream, frames: &[u8]) {
    stream.write_all(frames).await.unwrap();
}

async fn until(condition: impl Fn() -> bool) {
    let deadline = Instant::now() + LIMIT;
    while !condition() && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(2)).await; // a poll's pause
    }
}

fn hits(proxy: &KafkaProxy) -> u64 {
    proxy.wire.obey(&WireCommand::Status)[0].hit
}

/// The next response: its correlation id, and the rest.
async fn response(stream: &mut TcpStream) -> std::io::Result<(i32, Vec<u8>)> {
    let reading = async {
        let mut bytes = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut bytes).await?;
        let correlation = i32::from_be_bytes(*bytes.first_chunk::<4>().unwrap());
        Ok((correlation, bytes.split_off(4)))
    };
    timeout(LIMIT, reading)
        .await
        .expect("an answer, or the end")
}

#[tokio::test]
async fn traffic_without_a_fault_is_forwarded_unchanged() {
    let (broker, proxy) = FakeBroker::start().await;
    let mut client = TcpStream::connect(proxy.address).await.unwrap();
    let odd = framed(b"\x7f\xff\0\x01\0\0\0\x09what no API is");
    send(&mut client, &[produce(1), metadata(2), odd].concat()).await;
    for (id, before) in [(1, 0), (2, 1), (9, 2)] {
        let expected = (id, vec![0, 0, 0, before]);
        assert_eq!(response(&mut client).await.unwrap(), expected);
    }
    let got = broker.got.lock().unwrap();
    assert_eq!(
        [framed(&got[0]), framed(&got[1])],
        [produce(1), metadata(2)]
    );
}

#[tokio::test]
async fn a_duplicated_request_gets_one_response() {
    let (broker, proxy) = FakeBroker::start().await;
    let percent = 100;
    begin(
        &proxy,
        WireFault::DuplicateRequest {
            request: Request::Produce,
            percent,
            behind: 0,
        },
    );
    let mut client = TcpStream::connect(proxy.address).await.unwrap();
    send(&mut client, &[produce(1), metadata(2)].concat()).await;
    assert_eq!(response(&mut client).await.unwrap(), (1, vec![0; 4]));
    assert_eq!(response(&mut client).await.unwrap().0, 2);
    assert_eq!(broker.seen(3).await, [1, 1, 2]);
    assert_eq!(hits(&proxy), 1);
}

#[tokio::test]
async fn a_copy_comes_after_others_and_none_is_forgotten() {
    let (broker, proxy) = FakeBroker::start().await;
    let percent = 100;
    begin(
        &proxy,
        WireFault::DuplicateRequest {
            request: Request::Produce,
            percent,
            behind: 4,
        },
    );
    let mut client = TcpStream::connect(proxy.address).await.unwrap();
    for id in 1..=20 {
        send(&mut client, &produce(id)).await;
        assert_eq!(response(&mut client).await.unwrap().0, id);
    }
    let mut seen = broker.seen(40).await;
    let first: Vec<usize> = (1..=20)
        .map(|id| seen.iter().position(|s| *s == id).unwrap())
        .collect();
    assert!(first.is_sorted(), "{seen:?}");
    // Not every duplicate directly follows its original.
    assert!(seen.chunks(2).any(|pair| pair[0] != pair[1]), "{seen:?}");
    seen.sort_unstable();
    let twice: Vec<i32> = (1..=20).flat_map(|id| [id, id]).collect();
    assert_eq!(seen, twice);
    assert_eq!(hits(&proxy), 20);
}

#[tokio::test]
async fn a_response_is_dropped_after_the_broker_executed_it_and_later_requests() {
    let (broker, proxy) = FakeBroker::start().await;
    let lost = WireFault::DropResponse {
        request: Request::Produce,
        percent: 100,
        linger_ms: 100,
    };
    begin(&proxy, lost);
    let mut client = TcpStream::connect(proxy.address).await.unwrap();
    send(&mut client, &[metadata(1), produce(2), produce(3)].concat()).await;
    assert_eq!(response(&mut client).await.unwrap().0, 1);
    assert!(response(&mut client).await.is_err());
    assert_eq!(broker.seen(3).await, [1, 2, 3]);
    assert_eq!(hits(&proxy), 1);
}

#[tokio::test]
async fn a_response_is_delayed_at_most_until_the_fault_ends() {
    let (_broker, proxy) = FakeBroker::start().await;
    let held = |delay_ms| WireFault::DelayResponse {
        request: Request::Produce,
        percent: 100,
        delay_ms,
    };
    begin(&proxy, held(150));
    let mut client = TcpStream::connect(proxy.address).await.unwrap();
    let began = Instant::now();
    send(&mut client, &produce(1)).await;
    response(&mut client).await.unwrap();
    assert!(began.elapsed() >= Duration::from_millis(150));
    assert_eq!(hits(&proxy), 1);
    assert!(end(&proxy));
    begin(&proxy, held(600_000));
    send(&mut client, &produce(2)).await;
    until(|| proxy.wire.obey(&WireCommand::Status)[0].seen > 0).await;
    end(&proxy);
    assert_eq!(response(&mut client).await.unwrap().0, 2);
}

#[tokio::test]
async fn a_request_that_is_late_is_cut_off_first() {
    let (broker, proxy) = FakeBroker::start().await;
    let percent = 100;
    let delay_ms = 60_000;
    begin(
        &proxy,
        WireFault::DelayRequest {
            request: Request::Produce,
            percent,
            delay_ms,
        },
    );
    let mut client = TcpStream::connect(proxy.address).await.unwrap();
    send(&mut client, &produce(1)).await;
    assert!(response(&mut client).await.is_err());
    assert_eq!(broker.got.lock().unwrap().len(), 0, "not before its time");
    tokio::time::pause();
    tokio::time::advance(Duration::from_millis(delay_ms.into())).await;
    tokio::time::resume();
    assert_eq!(broker.seen(1).await, [1]);
    assert_eq!(hits(&proxy), 1);
}

#[tokio::test]
async fn an_injected_error_keeps_the_request_from_the_broker() {
    let (broker, proxy) = FakeBroker::start().await;
    let error = |partition| WireFault::ErrorCode {
        request: Request::Produce,
        percent: 100,
        partition,
        error: InjectedError::NotLeader,
    };
    begin(&proxy, error(Some(5)));
    let mut client = TcpStream::connect(proxy.address).await.unwrap();
    send(&mut client, &produce(1)).await;
    assert_eq!(
        response(&mut client).await.unwrap(),
        (1, vec![0; 4]),
        "another partition"
    );
    assert_eq!(hits(&proxy), 0);
    end(&proxy);
    begin(&proxy, error(Some(0)));
    send(&mut client, &produce(2)).await;
    let (id, rest) = response(&mut client).await.unwrap();
    assert_eq!(id, 2);
    // One topic with a one-letter name, one partition, its index, and the error.
    assert_eq!(rest[..17], *b"\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0\0\x06");
    assert_eq!(broker.seen(1).await, [1]);
    assert_eq!(hits(&proxy), 1);
}

#[tokio::test]
async fn stale_metadata_is_served() {
    let (broker, proxy) = FakeBroker::start().await;
    let mut client = TcpStream::connect(proxy.address).await.unwrap();
    for id in 0..3_u8 {
        send(&mut client, &metadata(id.into())).await;
        let expected = (id.into(), vec![0, 0, 0, id]);
        assert_eq!(response(&mut client).await.unwrap(), expected);
    }
    begin(&proxy, WireFault::StaleMetadata);
    for id in 10..13 {
        send(&mut client, &metadata(id)).await;
        // The last response that differed from the latest.
        assert_eq!(response(&mut client).await.unwrap(), (id, vec![0, 0, 0, 1]));
    }
    assert_eq!((broker.seen(3).await.len(), hits(&proxy)), (3, 3));
    end(&proxy);
    send(&mut client, &metadata(20)).await;
    assert_eq!(response(&mut client).await.unwrap(), (20, vec![0, 0, 0, 3]));
}

#[tokio::test]
async fn a_client_is_disconnected_when_there_is_no_broker() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    drop(listener);
    let proxy = KafkaProxy::open(("127.0.0.1".to_owned(), port), Weak::new()).unwrap();
    let mut client = TcpStream::connect(proxy.address).await.unwrap();
    assert!(response(&mut client).await.is_err());
}

/// Metadata v1 for all topics, with that client id.
fn metadata_from(name: &str, correlation: u8) -> Vec<u8> {
    let length = u8::try_from(name.len()).unwrap();
    let head = [0, 3, 0, 1, 0, 0, 0, correlation, 0, length];
    framed(&[&head, name.as_bytes(), &[0xff; 4]].concat())
}

#[tokio::test]
async fn one_client_is_cut_off_and_all_others_are_not() {
    let (broker, proxy) = FakeBroker::start().await;
    let mut clients = Vec::new();
    for (name, id) in [("producer-0", 0), ("producer-1", 1), ("consumer-1", 2)] {
        let mut client = TcpStream::connect(proxy.address).await.unwrap();
        send(&mut client, &metadata_from(name, id)).await;
        assert_eq!(response(&mut client).await.unwrap().0, i32::from(id));
        clients.push(client);
    }
    // The second of two producers.
    let client = Client::Producer { number: 3 };
    begin(&proxy, WireFault::OneClient { client });
    send(&mut clients[1], &metadata_from("producer-1", 5)).await;
    let mut again = TcpStream::connect(proxy.address).await.unwrap();
    send(&mut again, &metadata_from("producer-1", 6)).await;
    until(|| hits(&proxy) >= 2).await;
    for (at, name) in [(0, "producer-0"), (2, "consumer-1")] {
        send(&mut clients[at], &metadata_from(name, 7)).await;
        assert_eq!(response(&mut clients[at]).await.unwrap().0, 7);
    }
    assert_eq!(broker.seen(5).await, [0, 1, 2, 7, 7]);
    let status = &proxy.wire.obey(&WireCommand::Status)[0];
    assert_eq!(status.client, Some(Client::Producer { number: 1 }));
    assert!(status.seen > status.hit, "{status:?}");
    end(&proxy);
    assert_eq!(response(&mut clients[1]).await.unwrap().0, 5);
    assert_eq!(response(&mut again).await.unwrap().0, 6);
}

fn end_txn(correlation: i32) -> Vec<u8> {
    let body = kafka_protocol::messages::EndTxnRequest::default();
    request(ApiKey::EndTxn, 1, correlation, &|frame| {
        body.encode(frame, 1).unwrap()
    })
}

#[tokio::test]
async fn a_late_end_txn_arrives_after_later_requests() {
    let (broker, proxy) = FakeBroker::start().await;
    begin(
        &proxy,
        WireFault::DelayRequest {
            request: Request::EndTxn,
            percent: 100,
            delay_ms: 600_000,
        },
    );
    let mut client = TcpStream::connect(proxy.address).await.unwrap();
    send(&mut client, &end_txn(1)).await;
    assert!(response(&mut client).await.is_err());
    let mut client = TcpStream::connect(proxy.address).await.unwrap();
    send(&mut client, &produce(2)).await;
    assert_eq!(response(&mut client).await.unwrap().0, 2);
    assert_eq!(hits(&proxy), 1);
    end(&proxy);
    assert_eq!(broker.seen(2).await, [2, 1]);
}

#[tokio::test]
async fn an_end_txn_times_out_after_the_broker_handled_it_or_is_refused_before() {
    let (broker, proxy) = FakeBroker::start().await;
    let mut client = TcpStream::connect(proxy.address).await.unwrap();
    for (id, error, code) in [
        (1, InjectedError::NotLeader, 16),
        (2, InjectedError::TimedOut, 15),
    ] {
        let (request, percent, partition) = (Request::EndTxn, 100, None);
        begin(
            &proxy,
            WireFault::ErrorCode {
                request,
                percent,
                partition,
                error,
            },
        );
        send(&mut client, &end_txn(id)).await;
        assert_eq!(
            response(&mut client).await.unwrap(),
            (id, vec![0, 0, 0, 0, 0, code])
        );
        end(&proxy);
    }
    assert_eq!(broker.seen(1).await, [2]);
}

#[tokio::test]
async fn only_a_listener_that_speaks_kafkas_protocol_is_intercepted() {
    let (_broker, proxy) = FakeBroker::start().await;
    assert_eq!(peers::check_protocol(proxy.address).await, Ok(()));
    let tls = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = tls.local_addr().unwrap();
    let alert = async {
        send(
            &mut tls.accept().await.unwrap().0,
            b"\x15\x03\x03\0\x02\x02\x50",
        )
        .await
    };
    let (checked, ()) = tokio::join!(peers::check_protocol(address), alert);
    assert!(
        checked
            .unwrap_err()
            .contains("does not speak Kafka's protocol")
    );
}
