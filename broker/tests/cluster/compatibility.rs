//! Details that clients and tools rely on. The expected values are Apache Kafka 4.3.1's responses.

use kafka_protocol::messages::*;

use crate::support::client::Client;
use crate::support::nodes::Nodes;
use crate::support::reader::committed_fetch;
use crate::support::records::{batch, idempotent, numbered};
use crate::support::requests::topic_name;

fn start() -> (Nodes, Client) {
    let nodes = Nodes::start(1);
    let mut client = nodes.client();
    client.create_topic("t", 1, 1);
    client.produce("t", 0, -1, batch(&numbered("a", 3)));
    (nodes, client)
}

#[test]
fn the_session_epoch_alone_decides_whether_a_fetch_is_full() {
    let (nodes, mut client) = start();
    for (id, epoch, error) in [
        (0, -1, 0),
        (-1, -1, 0),
        (12_345, -1, 0),
        (12_345, 0, 0),
        (12_345, 1, 70),
        (0, 1, 70),
    ] {
        let request = committed_fetch("t", 0, 0, 1 << 20)
            .with_session_id(id)
            .with_session_epoch(epoch);
        let response = client.round_trip(1, 11, &request);
        let expected = (error, usize::from(error == 0));
        assert_eq!(
            (response.error_code, response.responses.len()),
            expected,
            "{id} {epoch}"
        );
    }
    nodes.stop();
}

#[test]
fn the_earliest_offset_has_its_leader_epoch() {
    let (mut nodes, mut client) = start();
    nodes.kill(1);
    nodes.restart(1);
    client.produce("t", 0, -1, batch(&numbered("b", 3)));
    let current = client.describe(1, "t").partitions[0].leader_epoch;
    assert!(current > 0);
    let earliest = list_offsets_request::ListOffsetsPartition::default().with_timestamp(-2);
    let topic = list_offsets_request::ListOffsetsTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(vec![earliest]);
    let request = ListOffsetsRequest::default().with_topics(vec![topic]);
    for (start, epoch) in [(0, 0), (2, 0), (3, current), (6, current)] {
        assert_eq!(client.delete_records("t", 0, start), (0, start));
        let found = &client.round_trip(1, 7, &request).topics[0].partitions[0];
        assert_eq!((found.offset, found.leader_epoch), (start, epoch));
    }
    nodes.stop();
}

#[test]
fn a_produce_error_names_the_topic() {
    let (nodes, mut client) = start();
    let records = |sequence| idempotent(&batch(&numbered("a", 1)), sequence);
    assert_eq!(client.offer(9, "t", records(0)).error_code, 0);
    let refused = client.offer(9, "t", records(5));
    let message = refused.error_message.unwrap();
    assert!(
        refused.error_code == 45 && message.starts_with("t-0: "),
        "{message}"
    );
    nodes.stop();
}

#[test]
fn a_broker_describes_itself_in_kafkas_terms() {
    let (nodes, mut client) = start();
    let config = nodes.config(1);
    let listener = format!("PLAINTEXT://{} from 4", config.client_listen);
    for (name, expected) in [
        ("advertised.listeners", listener.as_str()),
        ("listeners", &listener),
        ("node.id", "1 from 4"),
        ("log.dirs", &format!("{} from 4", config.data_dir.display())),
        ("log.cleaner.backoff.ms", "15000 from 5"),
    ] {
        assert_eq!(client.setting((4, "1"), name), expected);
    }
    nodes.stop();
}

#[test]
fn acl_requests_get_security_disabled() {
    let (nodes, mut client) = start();
    let create = CreateAclsRequest::default().with_creations(vec![Default::default(); 2]);
    let delete = DeleteAclsRequest::default().with_filters(vec![Default::default(); 2]);
    for version in 1..=3 {
        let codes = [
            client
                .round_trip(1, version, &DescribeAclsRequest::default())
                .error_code,
            client.round_trip(1, version, &create).results[1].error_code,
            client.round_trip(1, version, &delete).filter_results[1].error_code,
        ];
        assert_eq!(codes, [54; 3]);
    }
    nodes.stop();
}
