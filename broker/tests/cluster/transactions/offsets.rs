//! Consumer offsets in transactions (KIP-447).

use kafka_protocol::ResponseError::*;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

use super::wait_for_full_isrs;
use crate::support::client::Client;
use crate::support::producer::{GROUP, Producer, Protocol};
use crate::support::requests::{text, topic_name};

/// Creates a topic, and a producer whose transactional id is its name. The group has it too.
fn set_up(client: &mut Client, name: &str, protocol: Protocol) -> Producer {
    client.create_topic(name, 1, 3);
    wait_for_full_isrs(client, name);
    client.coordinator(GROUP, name);
    Producer::init(client, name, protocol)
}

fn commit_plainly(client: &mut Client, name: &str, offset: i64) {
    use offset_commit_request::*;
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(name))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(text(name).into())
        .with_topics(vec![topic]);
    let committed = client.ask(8, &request, |it| it.topics[0].partitions[0].error_code);
    committed.expect("the offset is committed");
}

pub fn offsets_follow_their_transaction(client: &mut Client, protocol: Protocol) {
    let name = &format!("offsets-{protocol:?}");
    let mut producer = set_up(client, name, protocol);
    // Without and with `require_stable`.
    let offsets = |client: &mut Client| {
        [false, true].map(|stable| client.committed_offset(name, name, stable))
    };

    producer.send_offset(name, name, 10);
    assert_eq!(offsets(client), [Ok(-1), Err(UnstableOffsetCommit)]);
    producer.end(true);
    assert_eq!(offsets(client), [Ok(10), Ok(10)]);

    producer.send_offset(name, name, 20);
    assert_eq!(offsets(client), [Ok(10), Err(UnstableOffsetCommit)]);
    producer.end(false);
    assert_eq!(offsets(client), [Ok(10), Ok(10)]);

    // The order of the commits counts, not that of the marker.
    producer.send_offset(name, name, 30);
    commit_plainly(client, name, 25);
    producer.end(true);
    assert_eq!(offsets(client), [Ok(25), Ok(25)]);

    producer.send_offset(name, name, 40);
    Producer::init(client, name, protocol);
    assert_eq!(offsets(client), [Ok(25), Ok(25)], "a successor drops them");
}

/// Joins as the only member, and returns the member id and the new generation.
fn join(client: &mut Client, group: &str, member: StrBytes) -> (StrBytes, i32) {
    let protocol = join_group_request::JoinGroupRequestProtocol::default().with_name(text("range"));
    let request = JoinGroupRequest::default()
        .with_group_id(text(group).into())
        .with_member_id(member)
        .with_session_timeout_ms(60_000)
        .with_rebalance_timeout_ms(60_000)
        .with_protocol_type(text("test"))
        .with_protocols(vec![protocol]);
    let joined = client.ask(3, &request, |it| it.error_code).expect("joined");
    let request = SyncGroupRequest::default()
        .with_group_id(text(group).into())
        .with_member_id(joined.member_id.clone())
        .with_generation_id(joined.generation_id);
    client.ask(3, &request, |it| it.error_code).expect("synced");
    (joined.member_id, joined.generation_id)
}

pub fn an_old_generation_is_fenced(client: &mut Client, protocol: Protocol) {
    let name = &format!("generation-{protocol:?}");
    let mut producer = set_up(client, name, protocol);
    let (member, old) = join(client, name, StrBytes::default());
    let (member, current) = join(client, name, member);
    assert_eq!(current, old + 1);
    for (member, generation, offset, expected) in [
        (member.clone(), current, 1, Ok(())),
        (member, old, 2, Err(IllegalGeneration)),
        (text("stranger"), current, 3, Err(UnknownMemberId)),
    ] {
        let request = producer
            .offset_request(name, name, offset)
            .with_member_id(member)
            .with_generation_id(generation);
        assert_eq!(producer.try_send_offset(&request), expected);
    }
    producer.end(true);
    assert_eq!(client.committed_offset(name, name, true), Ok(1));
}
