//! Topic assignment, growth and deletion, preferred leaders, and the APIs that describe them.

#[path = "../../base/src/wire/shape/admin_test.rs"]
#[allow(dead_code, reason = "other tests use the rest")]
mod samples;

use std::time::Duration;

use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_rules::controller::image::OFFSETS_TOPIC;
use kafka_protocol::messages::*;

use crate::support::admin::{SET, TOPIC};
use crate::support::client::Client;
use crate::support::nodes::Nodes;
use crate::support::records::{batch, numbered};
use crate::support::requests::topic_name;
use crate::support::wait::wait_until;

fn ids(brokers: &[i32]) -> Vec<BrokerId> {
    brokers.iter().copied().map(BrokerId).collect()
}

fn place(client: &mut Client, name: &str, replicas: &[&[i32]]) -> i16 {
    use create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
    let placed = (0..).zip(replicas).map(|(index, brokers)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(ids(brokers))
    });
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(placed.collect());
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(0);
    client.round_trip(1, 7, &request).topics[0].error_code
}

fn grow(client: &mut Client, name: &str, count: i32, replicas: &[&[i32]]) -> i16 {
    use create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
    let placed = replicas
        .iter()
        .map(|brokers| CreatePartitionsAssignment::default().with_broker_ids(ids(brokers)));
    let topic = CreatePartitionsTopic::default()
        .with_name(topic_name(name))
        .with_count(count)
        .with_assignments(Some(placed.collect()));
    let request = CreatePartitionsRequest::default().with_topics(vec![topic]);
    let rehearsed = client.round_trip(1, 3, &request.clone().with_validate_only(true));
    let code = client.round_trip(1, 3, &request).results[0].error_code;
    assert_eq!(rehearsed.results[0].error_code, code);
    code
}

#[test]
fn a_recreated_topic_is_empty_and_the_old_one_leaves_every_disk() {
    let mut nodes = Nodes::start(3);
    let mut client = nodes.ready_client();
    for (topic, prefix) in [("stays", "kept"), ("t", "secret")] {
        client.create_topic(topic, 1, 3);
        client.produce(topic, 0, -1, batch(&numbered(prefix, 10)));
    }
    let on_disk = |nodes: &Nodes, id| nodes.disk(id).find_in_wal(b"secret").is_some();
    wait_until("a copy on broker 3", || on_disk(&nodes, 3));
    nodes.kill(3);
    wait_until("it to be known", || client.isr("t", 0) == [1, 2]);
    assert_eq!(client.delete_topic(1, "t"), 0);
    assert_eq!(client.delete_topic(2, "t"), 3);
    client.create_topic("t", 3, 3);
    assert_eq!(client.produce("t", 0, -1, batch(&numbered("new", 1))), 0);
    nodes.restart(3);
    wait_until("a full ISR", || client.isr("t", 0) == [1, 2, 3]);
    wait_until("the erasure", || (1..=3).all(|id| !on_disk(&nodes, id)));
    let mut reorder = samples::alter_partition_reassignments();
    for (replicas, code) in [(&[3, 9][..], 39), (&[3, 1, 1], 39), (&[3, 1, 2], 0)] {
        reorder.topics[0].partitions[0].replicas = Some(ids(replicas));
        assert_eq!(
            client.round_trip(1, 1, &reorder).responses[0].partitions[0].error_code,
            code
        );
    }
    for code in [0, 84] {
        let elected = client.round_trip(2, 2, &samples::elect_leaders());
        assert_eq!(
            elected.replica_election_results[0].partition_result[0].error_code,
            code
        );
    }
    assert_eq!(client.leader("t", 0), Some(3));
    assert_eq!(client.offset("t", 0, -1), 1);
    assert_eq!(client.read_all("t", 0), [(0, "new-0".to_owned())]);
    assert_eq!(client.read_all("stays", 0).len(), 10);
    nodes.stop();
}

#[test]
fn replicas_are_where_they_were_put_and_the_first_leads_again_after_a_restart() {
    let mut nodes = Nodes::start_with(3, |config| {
        config.auto_leader_rebalance = true;
        config.leader_imbalance_check_interval = Duration::from_millis(200);
    });
    let mut client = nodes.ready_client();
    for wrong in [&[1, 1][..], &[1, 9], &[1], &[]] {
        assert_eq!(place(&mut client, "t", &[&[3, 1], wrong]), 39, "{wrong:?}");
    }
    assert_eq!(place(&mut client, "t", &[&[3, 1], &[2, 3]]), 0);
    for count in [-1, 1, 2, 10_001] {
        assert_eq!(grow(&mut client, "t", count, &[]), 37);
    }
    assert_eq!(grow(&mut client, "none", 3, &[]), 3);
    assert_eq!(grow(&mut client, "t", 4, &[&[1, 2]]), 39);
    assert_eq!(grow(&mut client, "t", 3, &[&[2, 1]]), 0);
    assert_eq!(grow(&mut client, "t", 5, &[]), 0);
    let reported = client.describe(1, "t").partitions;
    let replicas: Vec<_> = reported.into_iter().map(|one| one.replica_nodes).collect();
    assert_eq!(replicas[..3], [[3, 1], [2, 3], [2, 1]]);
    assert_eq!(client.produce("t", 4, -1, batch(&numbered("a", 1))), 0);
    nodes.kill(3);
    wait_until("another leader", || {
        client.describe(1, "t").partitions[0].leader_id == 1
    });
    let elected = client.round_trip(1, 2, &samples::elect_leaders());
    assert_eq!(
        elected.replica_election_results[0].partition_result[0].error_code,
        80
    );
    // One replica is in sync. The topic inherits the brokers' minimum ISR: two, then one.
    let one = batch(&numbered("b", 1));
    assert_eq!(client.offer(9, "t", one.clone()).error_code, 19);
    assert_eq!(client.alter((4, ""), "min.insync.replicas", SET, "1"), 0);
    assert_eq!(client.offer(9, "t", one).error_code, 0);
    nodes.restart(3);
    wait_until("the preferred leader", || client.leader("t", 0) == Some(3));
    let mut quorum = samples::describe_quorum();
    quorum.topics[0].topic_name = topic_name("__cluster_metadata");
    for id in 1..=3 {
        wait_until("every voter to hold what is committed", || {
            let reported = client.round_trip(id, 2, &quorum).topics[0]
                .partitions
                .remove(0);
            let held: Vec<_> = reported
                .current_voters
                .iter()
                .map(|voter| voter.log_end_offset)
                .collect();
            held == [reported.high_watermark; 3]
        });
    }
    nodes.stop();
}

#[test]
fn m57_and_m58_undo_at_a_restart_what_was_acknowledged() {
    for (bugs, expected) in [
        (BugSet::NONE, (3, "77 from 1")),
        (
            BugSet::NONE.with(SeededBug::DeletedTopicReturns),
            (0, "77 from 1"),
        ),
        (
            BugSet::NONE.with(SeededBug::SettingsForgotten),
            (3, "-1 from 5"),
        ),
    ] {
        let mut nodes = Nodes::start_with_bugs(1, bugs);
        let mut client = nodes.ready_client();
        client.create_topic("gone", 1, 1);
        client.create_topic("t", 1, 1);
        assert_eq!(client.delete_topic(1, "gone"), 0);
        assert_eq!(client.alter((TOPIC, "t"), "retention.ms", SET, "77"), 0);
        nodes.kill(1);
        nodes.restart(1);
        let mut client = nodes.ready_client();
        let setting = client.setting((TOPIC, "t"), "retention.ms");
        assert_eq!((client.describe(1, "gone").error_code, &*setting), expected);
        nodes.stop();
    }
}

#[test]
fn clients_cannot_change_the_offsets_topic() {
    let nodes = Nodes::start(1);
    let mut client = nodes.ready_client();
    assert_eq!(place(&mut client, OFFSETS_TOPIC, &[&[1]]), 17);
    let find = FindCoordinatorRequest::default().with_key("g".into());
    wait_until("a coordinator", || {
        client.round_trip(1, 3, &find).error_code == 0
    });
    assert!(client.describe(1, OFFSETS_TOPIC).is_internal);
    let codes = [
        client.delete_topic(1, OFFSETS_TOPIC),
        grow(&mut client, OFFSETS_TOPIC, 2, &[]),
        client
            .offer(9, OFFSETS_TOPIC, batch(&numbered("a", 1)))
            .error_code,
        client.delete_records(OFFSETS_TOPIC, 0, -1).0,
        client.alter((TOPIC, OFFSETS_TOPIC), "retention.ms", SET, "1"),
    ];
    assert_eq!(codes, [17; 5]);
    nodes.stop();
}

#[test]
fn pages_of_any_size_list_each_partition_once() {
    let nodes = Nodes::start(1);
    let mut client = nodes.ready_client();
    client.create_topic("u", 2, 1);
    client.create_topic("t", 3, 1);
    for limit in 1..=6 {
        let mut request = samples::describe_topic_partitions()
            .with_topics(Vec::new())
            .with_response_partition_limit(limit);
        let (mut reported, mut pages) = (Vec::new(), 0);
        while request.cursor.is_some() {
            let page = client.round_trip(1, 0, &request);
            reported.extend(
                page.topics
                    .iter()
                    .flat_map(|topic| &topic.partitions)
                    .map(|one| one.partition_index),
            );
            pages += 1;
            request.cursor = page.next_cursor.map(|next| {
                describe_topic_partitions_request::Cursor::default()
                    .with_topic_name(next.topic_name)
                    .with_partition_index(next.partition_index)
            });
        }
        assert_eq!(
            (reported, pages),
            (vec![0, 1, 2, 0, 1], (4 + limit) / limit)
        );
    }
    nodes.stop();
}

#[test]
fn one_request_makes_a_hundred_topics_and_another_deletes_them() {
    let nodes = Nodes::start(1);
    let mut client = nodes.ready_client();
    let names: Vec<_> = numbered("t", 100)
        .iter()
        .map(|name| topic_name(name))
        .collect();
    let topics = names.iter().map(|name| {
        create_topics_request::CreatableTopic::default()
            .with_name(name.clone())
            .with_num_partitions(1)
            .with_replication_factor(1)
    });
    let create = CreateTopicsRequest::default().with_topics(topics.collect());
    let delete = DeleteTopicsRequest::default()
        .with_topic_names(names)
        .with_timeout_ms(60_000);
    let all = MetadataRequest::default().with_topics(None);
    client.round_trip(1, 4, &create);
    assert_eq!(client.round_trip(1, 12, &all).topics.len(), 100);
    client.round_trip(1, 5, &delete);
    assert_eq!(client.round_trip(1, 12, &all).topics.len(), 0);
    nodes.stop();
}

#[test]
fn an_auto_created_topic_is_in_the_first_response_or_as_in_kafka_in_the_second() {
    let unknown = kafka_protocol::ResponseError::UnknownTopicOrPartition.code();
    for (is_reported, first) in [(true, (0, 1)), (false, (unknown, 0))] {
        let nodes = Nodes::start_with(1, move |config| {
            config.auto_create_topics = true;
            config.report_auto_created_topics = is_reported;
        });
        let mut client = nodes.ready_client();
        let topic = metadata_request::MetadataRequestTopic::default();
        let request = MetadataRequest::default()
            .with_topics(Some(vec![topic.with_name(Some(topic_name("new")))]))
            .with_allow_auto_topic_creation(true);
        for expected in [first, (0, 1)] {
            let topic = &client.round_trip(1, 12, &request).topics[0];
            assert_eq!((topic.error_code, topic.partitions.len()), expected);
        }
        nodes.stop();
    }
}

#[test]
fn as_in_kafka_a_salted_password_may_have_any_length() {
    let nodes = Nodes::start(1);
    let upsertion = alter_user_scram_credentials_request::ScramCredentialUpsertion::default()
        .with_name("alice".into())
        .with_mechanism(2)
        .with_iterations(15_000)
        .with_salt("my-salt".into())
        .with_salted_password("my-salted-password".into());
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion]);
    let response = nodes.ready_client().round_trip(1, 0, &request);
    assert_eq!(response.results[0].error_code, 0);
    nodes.stop();
}
