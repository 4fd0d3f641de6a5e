//! Responses in which a whole request fails, for the APIs other than Produce and Fetch.

use bytes::Bytes;
use kafka_protocol::messages::{self as kafka, ApiKey};
use kafka_protocol::protocol::{Encodable, Message};

use super::frame::RequestHead;
use super::response::response_header;
use super::shapes::{decode, encode};

/// Appends a default element to a list, and returns it.
fn add<T: Default>(list: &mut Vec<T>) -> &mut T {
    let at = list.len();
    list.push(T::default());
    &mut list[at]
}

fn finish<M: Message + Encodable>(head: RequestHead, response: &M) -> Option<Bytes> {
    let known = (M::VERSIONS.min..=M::VERSIONS.max).contains(&head.version);
    let header = response_header(head).filter(|_| known)?;
    encode(head.version, &header, response)
}

/// The response that fails this request with `code`; `None` for an unknown API or version, and for
/// a request that Kafka never fails in this way.
pub fn response(head: RequestHead, frame: &Bytes, code: i16) -> Option<Bytes> {
    let body = frame.slice(head.body_at(frame)?..);
    macro_rules! top_level {
        ($response:ident) => {
            finish(head, &kafka::$response::default().with_error_code(code))
        };
    }
    // The arguments name the fields of the request, and then those of the response.
    macro_rules! each_partition {
        (
            $request:ident.$topics:ident[$name:ident][$partition:ident => $index:expr],
            $response:ident.$results:ident[$to_name:ident].$each:ident[$to_index:ident].$error:ident
        ) => {{
            let request: kafka::$request = decode(head.version, &body)?;
            let mut response = kafka::$response::default();
            for topic in request.$topics {
                let results = add(&mut response.$results);
                results.$to_name = topic.$name;
                for $partition in topic.partitions {
                    let result = add(&mut results.$each);
                    (result.$to_index, result.$error) = ($index, code);
                }
            }
            finish(head, &response)
        }};
    }
    match head.api()? {
        ApiKey::JoinGroup => top_level!(JoinGroupResponse),
        ApiKey::SyncGroup => top_level!(SyncGroupResponse),
        ApiKey::Heartbeat => top_level!(HeartbeatResponse),
        ApiKey::LeaveGroup => top_level!(LeaveGroupResponse),
        ApiKey::ConsumerGroupHeartbeat => top_level!(ConsumerGroupHeartbeatResponse),
        ApiKey::InitProducerId => {
            let request: kafka::InitProducerIdRequest = decode(head.version, &body)?;
            // A producer that is only idempotent has no coordinator that could fail.
            match request.transactional_id {
                Some(_) => top_level!(InitProducerIdResponse),
                None => None,
            }
        }
        ApiKey::AddOffsetsToTxn => top_level!(AddOffsetsToTxnResponse),
        ApiKey::EndTxn => top_level!(EndTxnResponse),
        ApiKey::AlterPartition => top_level!(AlterPartitionResponse),
        ApiKey::BrokerHeartbeat => top_level!(BrokerHeartbeatResponse),
        ApiKey::BrokerRegistration => top_level!(BrokerRegistrationResponse),
        ApiKey::AllocateProducerIds => top_level!(AllocateProducerIdsResponse),
        ApiKey::FindCoordinator if head.version < 4 => top_level!(FindCoordinatorResponse),
        ApiKey::FindCoordinator => {
            let request: kafka::FindCoordinatorRequest = decode(head.version, &body)?;
            let mut response = kafka::FindCoordinatorResponse::default();
            for key in request.coordinator_keys {
                let result = add(&mut response.coordinators);
                (result.key, result.error_code) = (key, code);
            }
            finish(head, &response)
        }
        // Version 1 has no top-level error.
        ApiKey::OffsetFetch if (2..8).contains(&head.version) => top_level!(OffsetFetchResponse),
        ApiKey::OffsetFetch if head.version >= 8 => {
            let request: kafka::OffsetFetchRequest = decode(head.version, &body)?;
            let mut response = kafka::OffsetFetchResponse::default();
            for group in request.groups {
                let result = add(&mut response.groups);
                (result.group_id, result.error_code) = (group.group_id, code);
            }
            finish(head, &response)
        }
        ApiKey::OffsetCommit if head.version < 10 => each_partition!(
            OffsetCommitRequest.topics[name][it => it.partition_index],
            OffsetCommitResponse.topics[name].partitions[partition_index].error_code
        ),
        ApiKey::TxnOffsetCommit => each_partition!(
            TxnOffsetCommitRequest.topics[name][it => it.partition_index],
            TxnOffsetCommitResponse.topics[name].partitions[partition_index].error_code
        ),
        // Only brokers send later versions.
        ApiKey::AddPartitionsToTxn if head.version < 4 => each_partition!(
            AddPartitionsToTxnRequest.v3_and_below_topics[name][it => it],
            AddPartitionsToTxnResponse.results_by_topic_v3_and_below[name]
                .results_by_partition[partition_index].partition_error_code
        ),
        ApiKey::ListOffsets => each_partition!(
            ListOffsetsRequest.topics[name][it => it.partition_index],
            ListOffsetsResponse.topics[name].partitions[partition_index].error_code
        ),
        ApiKey::OffsetForLeaderEpoch => each_partition!(
            OffsetForLeaderEpochRequest.topics[topic][it => it.partition],
            OffsetForLeaderEpochResponse.topics[topic].partitions[partition].error_code
        ),
        ApiKey::DeleteRecords => each_partition!(
            DeleteRecordsRequest.topics[name][it => it.partition_index],
            DeleteRecordsResponse.topics[name].partitions[partition_index].error_code
        ),
        _ => None,
    }
}

#[cfg(test)]
#[path = "errors_test.rs"]
mod tests;
