//! Finds the leader of the metadata quorum with DescribeQuorum (KIP-595).
//!
//! Under KRaft the controller id in Metadata proves nothing: Apache Kafka names a random live
//! broker there, since every broker forwards requests to the controller.

use std::time::Duration;

use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::{Conn, RequestError};

const DESCRIBE_QUORUM_VERSION_MAX: i16 = 2;
/// The topic of the metadata log.
const METADATA: &str = "__cluster_metadata";

/// The leader of the metadata quorum, according to one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuorumLeader {
    /// The quorum's leader epoch; the highest is the newest.
    pub epoch: i32,
    pub id: i32,
}

/// Queries a broker for the leader of the metadata quorum; `None` while there is none.
pub async fn quorum_leader(
    conn: &mut Conn,
    within: Duration,
) -> Result<Option<QuorumLeader>, RequestError> {
    let version = conn.version_of::<DescribeQuorumRequest>(DESCRIBE_QUORUM_VERSION_MAX)?;
    let topic = TopicData::default()
        .with_topic_name(TopicName(StrBytes::from_static_str(METADATA)))
        .with_partitions(vec![PartitionData::default().with_partition_index(0)]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let response = conn.request(&request, version, within).await?;
    leader_of(&response).map_err(|code| conn.refused("DescribeQuorum", code, None))
}

fn leader_of(response: &DescribeQuorumResponse) -> Result<Option<QuorumLeader>, i16> {
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let codes = partitions.clone().map(|partition| partition.error_code);
    if let Some(code) = std::iter::once(response.error_code)
        .chain(codes)
        .find(|code| *code != 0)
    {
        return Err(code);
    }
    let known = partitions.filter(|partition| partition.leader_id.0 >= 0);
    Ok(known
        .map(|partition| QuorumLeader {
            epoch: partition.leader_epoch,
            id: partition.leader_id.0,
        })
        .max())
}

/// The newest leader among the responses. Fails if none names a leader and some broker does not
/// support or permit the request, even if others time out or know no leader.
pub(super) fn newest_leader(
    responses: impl IntoIterator<Item = Result<Option<QuorumLeader>, RequestError>>,
) -> Result<Option<QuorumLeader>, DescribeQuorumUnsupported> {
    let (mut newest, mut unknown) = (None, false);
    for response in responses {
        match response {
            Ok(leader) => newest = newest.max(leader),
            Err(error) => unknown |= is_unsupported(&error),
        }
    }
    if unknown && newest.is_none() {
        return Err(DescribeQuorumUnsupported);
    }
    Ok(newest)
}

/// Whether the broker will never serve the request. Unreachable brokers do not count, nor does one
/// whose quorum currently has no leader.
fn is_unsupported(error: &RequestError) -> bool {
    match error {
        RequestError::Unsupported { .. } => true,
        RequestError::Refused { code, .. } => [
            "UNSUPPORTED_VERSION",
            "INVALID_REQUEST",
            "UNKNOWN_TOPIC_OR_PARTITION",
            "CLUSTER_AUTHORIZATION_FAILED",
        ]
        .contains(&code.as_str()),
        _ => false,
    }
}

/// The brokers do not offer DescribeQuorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DescribeQuorumUnsupported;

#[cfg(test)]
mod tests {
    use super::*;

    fn unsupported() -> RequestError {
        RequestError::Unsupported {
            address: "n1:9092".to_owned(),
            key: 55,
            wanted: 2,
        }
    }

    fn unreachable() -> RequestError {
        RequestError::Unreachable {
            address: "n1:9092".to_owned(),
            why: "refused".to_owned(),
        }
    }

    fn leader(epoch: i32, id: i32) -> Option<QuorumLeader> {
        Some(QuorumLeader { epoch, id })
    }

    #[test]
    fn the_newest_epoch_is_believed() {
        let responses = [
            Ok(leader(3, 1)),
            Ok(leader(4, 2)),
            Ok(None),
            Err(unreachable()),
        ];
        assert_eq!(newest_leader(responses), Ok(leader(4, 2)));
    }

    #[test]
    fn a_dead_broker_does_not_hide_that_the_others_lack_the_api() {
        let responses = [Err(unsupported()), Err(unsupported()), Err(unreachable())];
        assert_eq!(newest_leader(responses), Err(DescribeQuorumUnsupported));
        let responses = [Err(unreachable()), Err(unsupported())];
        assert_eq!(newest_leader(responses), Err(DescribeQuorumUnsupported));
        assert_eq!(newest_leader([Err(unreachable())]), Ok(None));
        // Nor does one that supports the request and never knows a leader.
        assert_eq!(
            newest_leader([Ok(None), Err(unsupported())]),
            Err(DescribeQuorumUnsupported)
        );
        let responses = [Err(unsupported()), Ok(leader(1, 2))];
        assert_eq!(newest_leader(responses), Ok(leader(1, 2)));
    }

    #[test]
    fn only_a_permanent_error_means_unsupported() {
        let refused = |code: &str| RequestError::Refused {
            address: "n1:9092".to_owned(),
            what: "DescribeQuorum",
            code: code.to_owned(),
            message: String::new(),
        };
        let never = newest_leader([Err(refused("CLUSTER_AUTHORIZATION_FAILED"))]);
        assert_eq!(never, Err(DescribeQuorumUnsupported));
        assert_eq!(newest_leader([Err(refused("NOT_CONTROLLER"))]), Ok(None));
    }
}
