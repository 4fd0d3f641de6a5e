//! Sends each request of our own client to brokers of every age.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Buf as _;
use harness_base::history::Kind;
use harness_base::limits::{Given, Limits};
use harness_kafka::kafka::{
    self, Alteration, Arguments, Brokers, Conn, ConsumerAssignment, Coordinator, CreateTopic,
    Dialer, Membership, OffsetSpec, Placement, RandomVersions, Requirement, TransactionCoordinator,
    TransactionVersion,
};
use harness_kafka::schema::Message;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::{ApiKey, ListOffsetsRequest, OffsetForLeaderEpochRequest};
use serde_json::{Value as Json, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use uuid::Uuid;

use super::{OwnProducer, fetching};
use crate::clients::{Acks, ClientIdentity, ClientOptions, ClientSettings, Library, Outgoing};

const HOST: &str = "127.0.0.1";
const TOPIC: &str = "topic";
const TOPIC_ID: Uuid = Uuid::from_u128(1);
const PRODUCER: (i64, i16) = (7, 1);
const OFFSETS: [(i32, i64); 2] = [(0, 4), (1, 5)];
const WITHIN: Duration = Duration::from_secs(30);
/// The first version of Produce that our producer can send.
const WITH_RECORD_BATCHES: i16 = 3;
const APIS: [ApiKey; 32] = [
    ApiKey::AddOffsetsToTxn,
    ApiKey::AddPartitionsToTxn,
    ApiKey::AlterPartitionReassignments,
    ApiKey::ApiVersions,
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::CreatePartitions,
    ApiKey::CreateTopics,
    ApiKey::DeleteGroups,
    ApiKey::DeleteRecords,
    ApiKey::DeleteTopics,
    ApiKey::DescribeConfigs,
    ApiKey::DescribeGroups,
    ApiKey::DescribeQuorum,
    ApiKey::ElectLeaders,
    ApiKey::EndTxn,
    ApiKey::Fetch,
    ApiKey::FindCoordinator,
    ApiKey::Heartbeat,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::InitProducerId,
    ApiKey::JoinGroup,
    ApiKey::LeaveGroup,
    ApiKey::ListOffsets,
    ApiKey::ListPartitionReassignments,
    ApiKey::Metadata,
    ApiKey::OffsetCommit,
    ApiKey::OffsetDelete,
    ApiKey::OffsetFetch,
    ApiKey::OffsetForLeaderEpoch,
    ApiKey::Produce,
    ApiKey::SyncGroup,
    ApiKey::TxnOffsetCommit,
];
/// A client needs an older version of these before it sends other requests.
const PRELIMINARY: [ApiKey; 4] = [
    ApiKey::ApiVersions,
    ApiKey::InitProducerId,
    ApiKey::Metadata,
    ApiKey::OffsetFetch,
];

fn response_schema(api: ApiKey) -> &'static Message {
    let [_, response] = Message::of(api as i16).unwrap();
    response
}

/// A broker that says just enough for a client to go on to its next request.
struct StandIn {
    port: u16,
    newest: i16,
    /// That of the clients' random versions and arguments, if they have any.
    seed: Option<u64>,
    limits: Limits,
    received: Mutex<BTreeSet<i16>>,
    failures: Mutex<BTreeSet<String>>,
}

impl StandIn {
    async fn start(newest: i16, seed: Option<u64>) -> Arc<Self> {
        let listener = TcpListener::bind((HOST, 0)).await.unwrap();
        let broker = Arc::new(Self {
            port: listener.local_addr().unwrap().port(),
            newest,
            seed,
            limits: Limits::new(Given::default()),
            received: Mutex::default(),
            failures: Mutex::default(),
        });
        let server = broker.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(server.clone().serve(stream));
            }
        });
        broker
    }

    async fn serve(self: Arc<Self>, mut stream: TcpStream) -> std::io::Result<()> {
        loop {
            let length = stream.read_u32().await?;
            let mut request = vec![0_u8; length as usize];
            stream.read_exact(&mut request).await?;
            stream.write_all(&self.respond(&request)).await?;
        }
    }

    fn respond(&self, mut request: &[u8]) -> Vec<u8> {
        let api = ApiKey::try_from(request.get_i16()).unwrap();
        let version = request.get_i16();
        let correlation = request.get_i32();
        self.received.lock().unwrap().insert(api as i16);
        let schema = response_schema(api);
        let mut response = correlation.to_be_bytes().to_vec();
        if schema.is_flexible(version) && api != ApiKey::ApiVersions {
            response.push(0);
        }
        response.extend(schema.encode(version, &self.body(api)));
        let mut frame = (response.len() as u32).to_be_bytes().to_vec();
        frame.extend(response);
        frame
    }

    fn body(&self, api: ApiKey) -> Json {
        let node = json!({"host": HOST, "port": self.port});
        match api {
            ApiKey::ApiVersions => {
                let ranges = Vec::from(APIS.map(|api| self.advertised(api)));
                json!({"api_keys": ranges})
            }
            ApiKey::Metadata => {
                let id = TOPIC_ID.simple().to_string();
                let topic = json!({"name": TOPIC, "topic_id": id, "partitions": [{}]});
                json!({"brokers": [node], "topics": [topic]})
            }
            ApiKey::FindCoordinator => {
                json!({"host": HOST, "port": self.port, "coordinators": [node]})
            }
            ApiKey::Fetch => json!({"session_id": 1}),
            ApiKey::DeleteGroups => {
                json!({"results": [{"error_code": ResponseError::NonEmptyGroup.code()}]})
            }
            _ => json!({}),
        }
    }

    fn advertised(&self, api: ApiKey) -> Json {
        let newest = self.newest.min(response_schema(api).last_version);
        // A client that draws its versions is left no choice, so that none is missed by chance.
        let is_forced = self.seed.is_some() && !PRELIMINARY.contains(&api);
        let oldest = if is_forced { newest } else { 0 };
        json!({"api_key": api as i16, "min_version": oldest, "max_version": newest})
    }

    fn address(&self) -> String {
        format!("{HOST}:{}", self.port)
    }

    fn versions(&self) -> Option<RandomVersions> {
        self.seed.map(|seed| RandomVersions::new(seed, drop))
    }

    fn arguments(&self) -> Arguments {
        let random = self.seed.map(|seed| Arguments::random(seed, drop));
        random.unwrap_or_default()
    }

    fn dialer(&self) -> Dialer {
        Dialer {
            limits: self.limits.clone(),
            client: None,
            versions: self.versions(),
        }
    }

    async fn conn(&self) -> Conn {
        self.dialer().open(&self.address(), WITHIN).await.unwrap()
    }

    fn group(&self) -> Coordinator {
        Coordinator::new(&self.address(), "group", TOPIC, WITHIN)
            .with_dialer(self.dialer())
            .with_arguments(self.arguments())
    }

    fn transactions(&self, version: TransactionVersion) -> TransactionCoordinator {
        let inner = Coordinator::new(&self.address(), "id", TOPIC, WITHIN);
        TransactionCoordinator::new(inner.with_dialer(self.dialer()), version)
    }

    /// Notes whether the last call could not encode a request, even if its result hides that.
    fn check<T>(&self, _result: T) {
        self.failures
            .lock()
            .unwrap()
            .extend(self.limits.own_failure());
        self.limits.begin_run(Given::default());
    }
}

fn member() -> Membership {
    Membership {
        member: "member".into(),
        generation: 1,
    }
}

async fn send_to_coordinators(broker: &StandIn, is_static: bool) {
    let instance = is_static.then(|| "instance".to_owned());
    let mut group = broker
        .group()
        .with_instance(instance)
        .requiring_stable(is_static);
    broker.check(group.join(&mut member(), 2, WITHIN).await);
    broker.check(group.heartbeat(&member()).await);
    broker.check(group.commit(&member(), &OFFSETS).await);
    broker.check(group.committed(&[0]).await);
    broker.check(group.leave(&member()).await);
    broker.check(group.delete_offsets(&[0]).await);
    broker.check(group.delete().await);
    for mut membership in [Membership::none(), member()] {
        let state = (&mut membership, &mut ConsumerAssignment::default());
        broker.check(group.consumer_heartbeat(state, &[0], WITHIN).await);
    }
    broker.check(group.commit(&member(), &OFFSETS).await);
    broker.check(group.consumer_restart(&member()).await);
    broker.check(group.consumer_leave(&member()).await);
    for version in [TransactionVersion::V1, TransactionVersion::V2] {
        let mut producer = broker.transactions(version);
        broker.check(producer.init(None, WITHIN).await);
        broker.check(producer.init(Some(PRODUCER), WITHIN).await);
        broker.check(producer.add_partitions(PRODUCER, &[0]).await);
        broker.check(producer.add_offsets(PRODUCER, &mut group).await);
        for membership in [Membership::none(), member()] {
            let sender = (&mut group, &membership);
            broker.check(producer.commit_offsets(PRODUCER, sender, &OFFSETS).await);
        }
        broker.check(producer.end(PRODUCER, true).await);
    }
}

async fn send_on_connection(broker: &StandIn) {
    let conn = &mut broker.conn().await;
    macro_rules! check {
        ($request:expr) => {
            // One failure must not hide the next.
            if !conn.usable() {
                *conn = broker.conn().await;
            }
            broker.check($request.await);
        };
    }
    let topic = CreateTopic {
        name: TOPIC,
        partitions: 1,
        replication_factor: 1,
        min_insync_replicas: Some(1),
        settings: &[],
    };
    let placement = Placement {
        replicas: Some(vec![vec![0]]),
        is_trial: true,
    };
    check!(kafka::describe_cluster(conn, None, WITHIN));
    check!(kafka::describe_cluster(conn, Some(TOPIC), WITHIN));
    check!(kafka::touch_topic(conn, TOPIC, WITHIN));
    check!(kafka::create_topic(conn, &topic, WITHIN));
    check!(conn.create_placed_topic(&topic, &placement, WITHIN));
    check!(conn.add_partitions(TOPIC, 2, &placement, WITHIN));
    check!(kafka::delete_topic(conn, TOPIC, WITHIN));
    check!(conn.delete_topic_by_id(TOPIC, WITHIN));
    check!(conn.delete_records((TOPIC, 0), 1, WITHIN));
    let replicas = BTreeMap::from([(0, Some(vec![0]))]);
    check!(conn.reassign(TOPIC, &replicas, WITHIN));
    check!(conn.elect_preferred(TOPIC, &[0], WITHIN));
    check!(conn.alter(TOPIC, "name", Alteration::Validate("1"), WITHIN));
    check!(conn.alter(TOPIC, "name", Alteration::Delete, WITHIN));
    check!(conn.describe_setting(TOPIC, "name", WITHIN));
    check!(conn.has_consumer_protocol(WITHIN));
    check!(conn.transaction_version(WITHIN));
    check!(kafka::quorum_leader(conn, WITHIN));
    check!(kafka::time_of_day(conn, &[0], 0, WITHIN));
    check!(kafka::list_offsets(conn, TOPIC, 1, WITHIN));
    check!(kafka::offset_at(conn, TOPIC, 0, OffsetSpec::Latest, WITHIN));
    if let Ok(version) = conn.version_of::<ListOffsetsRequest>(i16::MAX) {
        check!(conn.list_offset((TOPIC, 0), (1, true), version, WITHIN));
    }
    if let Ok(version) = conn.version_of::<OffsetForLeaderEpochRequest>(i16::MAX) {
        check!(conn.end_of_epoch((TOPIC, 0), (1, 2), version, WITHIN));
    }
    let mut session = fetching::Session::default();
    let arguments = broker.arguments();
    // Each request makes the session forget the partition of the one before it.
    for number in 0..3 {
        let partition = FetchPartition::default()
            .with_partition(number)
            .with_current_leader_epoch(2)
            .with_last_fetched_epoch(1);
        let topic = fetching::topic(TOPIC, Some(TOPIC_ID), vec![partition]);
        let request = fetching::varied(fetching::request(vec![topic], Duration::ZERO), &arguments);
        check!(fetching::fetch(
            conn,
            request,
            (0, Some(&mut session)),
            WITHIN
        ));
    }
}

async fn send_through_pool(broker: &StandIn) {
    let pool = Brokers::new([(0, broker.address())]).in_run(&broker.limits);
    broker.check(pool.reassignments(TOPIC, 1, WITHIN).await);
    broker.check(pool.search_by_time(0, (TOPIC, 1), 1, WITHIN).await);
    broker.check(pool.broker_settings(WITHIN).await);
    broker.check(pool.delete_groups(&["group".to_owned()], WITHIN).await);
}

async fn produce(broker: &StandIn) {
    let mut settings = ClientSettings {
        bootstrap: broker.address(),
        acks: Acks::All,
        idempotence: true,
        delivery_timeout: WITHIN,
        tuning: Vec::new(),
        library: Library::Own,
        options: ClientOptions::default(),
        identity: ClientIdentity::default(),
    };
    settings.options.limits = broker.limits.clone();
    if let Some(seed) = broker.seed {
        settings.use_random_versions(seed, false);
    }
    let batch = [Outgoing {
        partition: 0,
        value: 1,
        bytes: 100,
    }];
    let give_up = || broker.limits.own_failure().is_some();
    let mut producer = OwnProducer::new(&settings);
    let outcome = producer.send_batch(TOPIC, 1, &batch, &give_up).await;
    assert!(
        outcome.kind == Kind::Ok || give_up(),
        "version {}",
        broker.newest
    );
    broker.check(outcome);
}

#[tokio::test]
async fn each_request_can_be_encoded_in_every_version_that_is_negotiated() {
    let mut failures = BTreeSet::new();
    let mut received = BTreeSet::new();
    // No API has more versions than Fetch.
    for newest in 0..=response_schema(ApiKey::Fetch).last_version {
        let seed = u64::from(newest.unsigned_abs()) * 3;
        for seed in [None, Some(seed), Some(seed + 1), Some(seed + 2)] {
            let broker = StandIn::start(newest, seed).await;
            for is_static in [false, true] {
                Box::pin(send_to_coordinators(&broker, is_static)).await;
            }
            Box::pin(send_on_connection(&broker)).await;
            Box::pin(send_through_pool(&broker)).await;
            if newest >= WITH_RECORD_BATCHES {
                Box::pin(produce(&broker)).await;
            }
            failures.append(&mut broker.failures.lock().unwrap());
            received.append(&mut broker.received.lock().unwrap());
        }
    }
    for api in APIS {
        if !received.contains(&(api as i16)) {
            failures.insert(format!("{api:?} was never sent"));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[tokio::test]
async fn an_old_broker_gets_no_request_without_the_fields_that_fence() {
    let broker = StandIn::start(2, None).await;
    let missing = broker
        .conn()
        .await
        .missing_versions(Requirement::FencedOffsets);
    assert_eq!(missing, ["TxnOffsetCommit v3", "OffsetFetch v7"]);

    let mut producer = broker.transactions(TransactionVersion::V1);
    assert!(producer.init(None, WITHIN).await.is_ok());
    let bumped = producer.init(Some(PRODUCER), WITHIN).await;
    assert!(bumped.unwrap_err().is_unsupported());

    let outsider = (&mut broker.group(), &Membership::none());
    producer
        .commit_offsets(PRODUCER, outsider, &[])
        .await
        .unwrap();
    let insider = (&mut broker.group(), &member());
    let committed = producer.commit_offsets(PRODUCER, insider, &[]).await;
    assert!(committed.unwrap_err().is_unsupported());
}
