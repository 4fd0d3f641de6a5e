//! The reference broker with TLS and SASL: started by the harness, and as an external cluster.

use std::process::{Child, Stdio};
use std::time::Duration;

use harness_kafka::kafka::{Conn, CreateTopic, create_topic};
use harness_kafka::secure::Source;
use kafka_protocol::messages::{ListGroupsRequest, MetadataRequest};

use super::watched::{SHORT, Watched, assert_contains, until};
use crate::addresses::own_address;

const WITHIN: Duration = Duration::from_secs(30);

/// In the format of Kafka's tools.
pub const CLIENT: &str = r#"security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
    username="tester" password="{password}";
ssl.truststore.type=PEM
ssl.truststore.location=ca.pem
ssl.keystore.type=PEM
ssl.keystore.location=client.pem
"#;

/// Writes the files of one broker and its clients; returns its address and arguments.
fn prepare(user: &mut Watched) -> (String, String) {
    let host = own_address();
    user.certify(&host);
    user.write("users", "tester={password}\n");
    user.write("client.properties", CLIENT);
    let arguments = format!(
        "broker --id=1 --voters=1@{host}:9094 --data-dir=data --min-insync-replicas=1 \
         --client-listen={host}:9092 --replication-listen={host}:9093 \
         --controller-listen={host}:9094 --admin-listen={host}:9095 \
         --group-initial-rebalance-delay-ms=0 --tls-certificate-file=broker.pem \
         --tls-key-file=broker.pem --tls-client-ca-file=ca.pem \
         --sasl-mechanisms=PLAIN,SCRAM-SHA-512 --sasl-users-file=users"
    );
    (format!("{host}:9092"), arguments)
}

/// A process that ends with the test.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn start(user: &mut Watched) -> (String, Running) {
    let (address, arguments) = prepare(user);
    let mut command = user.command(&arguments);
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let mut broker = Running(command.spawn().unwrap());
    until("it serves", || {
        assert_eq!(broker.0.try_wait().unwrap(), None);
        create_unrelated_topic(user, &address)
    });
    (address, broker)
}

fn ask<T>(user: &Watched, address: &str, case: impl AsyncFnOnce(Conn) -> Option<T>) -> Option<T> {
    let source = Source {
        dir: user.path(""),
        file: Some("client.properties".into()),
        settings: Vec::new(),
    };
    let connector = source.read().unwrap().connector;
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let conn = runtime.block_on(Conn::secured(address, connector.as_deref(), WITHIN));
    runtime.block_on(case(conn.ok()?))
}

/// Not the harness's topic, although it has the prefix.
const UNRELATED: &str = "harness-orders";

pub fn create_unrelated_topic(user: &Watched, address: &str) -> bool {
    let topic = CreateTopic {
        name: UNRELATED,
        partitions: 1,
        replication_factor: 1,
        min_insync_replicas: None,
        settings: &[],
    };
    ask(user, address, async |mut conn| {
        create_topic(&mut conn, &topic, WITHIN).await.ok()
    })
    .is_some()
}

/// Every topic and group but the broker's own.
fn names(user: &Watched, address: &str) -> Vec<String> {
    ask(user, address, async |mut conn| {
        let all = MetadataRequest::default().with_topics(None);
        let topics = conn.request(&all, 4, WITHIN).await.ok()?.topics;
        let all = ListGroupsRequest::default();
        let listed = conn.request(&all, 2, WITHIN).await.ok()?;
        let groups = listed.groups.iter().map(|group| group.group_id.to_string());
        let topics = topics.into_iter().filter(|topic| !topic.is_internal);
        let topics = topics.map(|topic| topic.name.unwrap().to_string());
        Some(topics.chain(groups).collect())
    })
    .unwrap()
}

/// A dry run creates nothing, and exactly what a killed run created is deleted.
pub fn assert_nothing_stays(user: &mut Watched, address: &str) {
    let line = format!(
        "--bootstrap {address} --client-config-file client.properties --members 1 --rate 100 --batch 10"
    );
    assert_contains(
        &user.run(&format!("{line} --dry-run"), 0),
        "join group harness-<12 random digits>-batch.0-group",
    );
    until("only the foreign topic is there", || {
        names(user, address) == [UNRELATED]
    });
    let harness = Running(user.command(&line).spawn().unwrap());
    until("it has a topic and a group", || {
        names(user, address).len() == 3
    });
    assert!(
        names(user, address)
            .iter()
            .all(|name| name.starts_with("harness-"))
    );
    drop(harness);
    user.assert_tight();
    // Without a container engine, so that clusters that the user has kept are not removed.
    let no_engine = format!("unix://{}", user.path("absent").display());
    let printed = user.run_with(("DOCKER_HOST", &no_engine), "heal");
    assert_contains(&printed, "removed topics and groups harness-");
    until("they are gone", || names(user, address) == [UNRELATED]);
    user.assert_tight();
}

/// Each misconfiguration ends the run at once, with a line that names it.
pub fn assert_rejections_are_reported(user: &mut Watched, address: &str) {
    for (right, wrong, expected) in [
        (
            "{password}",
            "{password}x",
            "login refused: it rejects the user name or password in wrong:3",
        ),
        (
            "=ca.pem",
            "=client.pem",
            "its certificate is not signed by a trusted",
        ),
        ("=client.pem", "=", "it requires a client certificate"),
        (
            "=SASL_SSL",
            "=SSL",
            "it closed the connection at Metadata, so it is still starting, or it requires SASL",
        ),
        ("=SASL_SSL", "=PLAINTEXT", "it speaks TLS"),
    ] {
        user.write("wrong", &CLIENT.replace(right, wrong));
        let printed = user.run(
            &format!("--bootstrap {address} --client-config-file wrong"),
            5,
        );
        assert_contains(&printed, &format!("broker {address}: {expected}"));
    }
    user.assert_tight();
}

#[test]
fn a_rejected_client_reports_why() {
    let mut user = Watched::new();
    let (address, _broker) = start(&mut user);
    assert_rejections_are_reported(&mut user, &address);
}

#[test]
fn nothing_stays_on_an_external_cluster() {
    let mut user = Watched::new();
    let (address, _broker) = start(&mut user);
    user.run(&format!("{SHORT} --bootstrap {address} --client-config-file client.properties --members 1 --change-topics"), 0);
    assert_nothing_stays(&mut user, &address);
}

/// A driver whose `start` has a password, and prints it.
fn drive(user: &mut Watched, after_kill: &str) -> String {
    let (address, arguments) = prepare(user);
    let harness = env!("CARGO_BIN_EXE_harness");
    user.write(
        "driver.toml",
        &format!(
            "keeps-data = true\n\
         [commands]\nstart = 'API_TOKEN={{password}}; echo $API_TOKEN; \
         cat /proc/$$/cmdline >>results/ps; \
         {harness} {arguments} & echo $! >pid'\n\
         kill = 'kill -9 $(cat pid); {after_kill}'\nlogs = 'cat users'\n\
         [[node]]\nid = 1\naddress = '{address}'\n"
        ),
    );
    format!("{SHORT} --driver driver.toml --client-config-file client.properties")
}

#[test]
fn a_driver_works_a_secured_broker_and_its_secrets_are_kept() {
    let mut user = Watched::new();
    let line = drive(&mut user, "");
    user.run(&format!("{line} --client-config sasl.mechanism=PLAIN"), 0);
    assert_contains(&user.read("results/latest/history.jsonl"), "drain-again");
    assert_contains(&user.read("results/latest/brokers/1.log"), "tester=****");
    user.assert_tight();
}

#[test]
fn clients_that_are_locked_out_midway_cause_no_false_positive() {
    let mut user = Watched::new();
    let line = drive(&mut user, "cp client.pem broker.pem");
    assert_contains(
        &user.run(&format!("{line} --recovery-limit 5"), 5),
        "its certificate is for client, not for 127.9.",
    );
}

#[test]
fn faults_of_the_wire_act_on_a_cluster_that_is_secured_by_a_flag() {
    let mut user = Watched::new();
    let printed = user.run(
        "--secure --runtime local --nemesis drop-response --seed 1 \
         --time 10 --messages 2000 --batch 100",
        0,
    );
    assert_contains(&printed, "clients: TLS, SASL SCRAM-SHA-512");
    user.assert_tight_with_generated_secrets();
}
