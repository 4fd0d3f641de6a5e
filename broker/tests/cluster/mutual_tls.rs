//! Mutual TLS between brokers, in each step by which a running cluster turns it on.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use broker_rules::config::security::TlsMode::{self, Allow, Prefer, Require};

use crate::support::authority::Authority;
use crate::support::nodes::Nodes;
use crate::support::producer::{Producer, Protocol};
use crate::support::records::{batch, numbered};
use crate::support::wait::{TIMEOUT, wait_until};

fn start<const N: usize>(modes: [Option<TlsMode>; N]) -> Nodes {
    let dir = tempfile::tempdir().unwrap();
    Authority::new(dir.path(), "ca").issue("broker", &["broker.internal"]);
    Nodes::start_with(N as i32, move |config| {
        let Some(mode) = modes[config.id.get() as usize - 1] else {
            return;
        };
        let tls = &mut config.inter_broker_tls;
        tls.certificate_file = Some(dir.path().join("broker.pem"));
        tls.key_file = Some(dir.path().join("broker.key"));
        tls.ca_file = Some(dir.path().join("ca.pem"));
        tls.mode = mode;
    })
}

/// Every broker leads a partition, so each fetches from the others. The transaction has its
/// partitions verified and its markers written across brokers.
fn replicates_and_commits(modes: [Option<TlsMode>; 3]) {
    let nodes = start(modes);
    let mut client = nodes.client();
    client.create_topic_with("t", 3, 3, &[("min.insync.replicas", "3")]);
    let mut producer = Producer::init(&client, "id", Protocol::V2);
    // Larger than the buffers of TLS and of a socket.
    let large = numbered(&"x".repeat(100_000), 9);
    for partition in 0..3 {
        client.produce("t", partition, -1, batch(&large));
        producer.send("t", partition, "committed");
    }
    producer.end(true);
    for partition in 0..3 {
        wait_until("the marker", || {
            let read = client.read_committed("t", partition);
            read.last().is_some_and(|last| last == "committed")
        });
    }
    nodes.stop();
}

#[test]
fn brokers_that_allow_tls_work_with_one_that_has_none() {
    replicates_and_commits([None, Some(Allow), Some(Allow)]);
}

#[test]
fn brokers_that_prefer_tls_work_with_one_that_allows_it() {
    replicates_and_commits([Allow, Prefer, Prefer].map(Some));
}

#[test]
fn brokers_that_require_tls_work_with_one_that_prefers_it() {
    replicates_and_commits([Prefer, Require, Require].map(Some));
}

#[test]
fn the_controller_port_closes_a_plaintext_connection_without_a_response() {
    let nodes = start([Some(Require)]);
    let mut stream = TcpStream::connect(nodes.config(1).controller_listen).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    // Without TLS, this malformed greeting would get a refusal with the reason.
    stream.write_all(&[0, 0, 0, 1, 0]).unwrap();
    let read = stream.read(&mut [0]).map_err(|error| error.kind());
    assert!(
        matches!(read, Ok(0) | Err(ErrorKind::ConnectionReset)),
        "{read:?}"
    );
    nodes.stop();
}
