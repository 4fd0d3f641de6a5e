//! Group membership by the consumer protocol (KIP-848): ConsumerGroupHeartbeat.

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::protocol::StrBytes;

use super::Conn;
use super::admin::millis;
use super::group::{Coordinator, GroupError, Membership};

/// From this version on the client must name its member id, so the first heartbeat is older.
const WITH_MEMBER_ID: i16 = 1;
/// The member epochs with which a member joins and leaves.
const JOINING: i32 = 0;
const LEAVING: i32 = -1;
/// That with which a static member leaves, but keeps its partitions until its session expires.
const RESTARTING: i32 = -2;
/// The rack of the members that name an assignor. No broker is in it.
const RACK: &str = "harness-rack";
/// The name of a group and of a member that do not exist.
const NOBODY: &str = "harness-nobody";

/// The partitions that the coordinator last assigned to a member.
#[derive(Clone, Debug, Default)]
pub struct ConsumerAssignment(TopicPartitions);

impl ConsumerAssignment {
    /// In ascending order.
    pub fn partitions(&self) -> &[i32] {
        &self.0.partitions
    }
}

impl Conn {
    /// Whether the broker serves this protocol. Apache Kafka 3.7 to 3.9 advertise its API, and
    /// refuse every request unless the protocol has been turned on.
    pub async fn has_consumer_protocol(&mut self, within: Duration) -> bool {
        let Ok(version) = self.version_of::<ConsumerGroupHeartbeatRequest>(0) else {
            return self
                .version_of::<ConsumerGroupHeartbeatRequest>(i16::MAX)
                .is_ok();
        };
        // Leaving a group that does not exist changes nothing.
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(StrBytes::from_static_str(NOBODY).into())
            .with_member_id(StrBytes::from_static_str(NOBODY))
            .with_member_epoch(LEAVING);
        let response = self.request(&request, version, within);
        let unsupported = ResponseError::UnsupportedVersion.code();
        !response
            .await
            .is_ok_and(|response| response.error_code == unsupported)
    }
}

impl Coordinator {
    /// Joins the group or stays in it, and reports the partitions that the member has not released.
    /// Updates `membership`, whose generation is the member epoch, and `assignment`. A member that
    /// is fenced joins again with its next heartbeat.
    pub async fn consumer_heartbeat(
        &mut self,
        (membership, assignment): (&mut Membership, &mut ConsumerAssignment),
        owned: &[i32],
        rebalance_timeout: Duration,
    ) -> Result<(), GroupError> {
        self.is_of_consumer_protocol = true;
        let newest = if membership.member.is_empty() {
            0
        } else {
            WITH_MEMBER_ID
        };
        let version = self
            .version::<ConsumerGroupHeartbeatRequest>(0..=newest, 0)
            .await?;
        let epoch = membership.generation.max(JOINING);
        let reports_any = epoch != JOINING && !owned.is_empty();
        let owned = reports_any.then(|| assignment.0.clone().with_partitions(owned.to_vec()));
        // Every field is sent each time, so that the response repeats an assignment that was lost.
        let request = self
            .heartbeat_of(membership, epoch)
            .with_rebalance_timeout_ms(millis(rebalance_timeout))
            .with_subscribed_topic_names(Some(vec![self.topic.clone()]))
            .with_server_assignor(self.assignor.map(StrBytes::from_static_str))
            .with_rack_id(self.assignor.map(|_| StrBytes::from_static_str(RACK)))
            .with_topic_partitions(Some(Vec::from_iter(owned)));
        let response = self.request(&request, version..=version).await?;
        let fenced = [
            ResponseError::FencedMemberEpoch,
            ResponseError::UnknownMemberId,
        ];
        if fenced.iter().any(|it| it.code() == response.error_code) {
            membership.generation = Membership::none().generation;
            assignment.0.partitions.clear();
        }
        if response.error_code == ResponseError::FencedInstanceId.code() {
            *membership = Membership::none();
            assignment.0.partitions.clear();
        }
        if response.error_code == ResponseError::UnsupportedAssignor.code() {
            self.assignor = None;
        }
        self.accepted(response.error_code)?;
        membership.generation = response.member_epoch;
        if let Some(member) = response.member_id {
            membership.member = member;
        }
        if let Some(assigned) = response.assignment {
            assignment.0.partitions.clear();
            for topic in assigned.topic_partitions {
                assignment.0.topic_id = topic.topic_id;
                assignment.0.partitions.extend(topic.partitions);
            }
            assignment.0.partitions.sort_unstable();
        }
        Ok(())
    }

    /// Leaves the group. If that fails, the member's session will expire.
    pub async fn consumer_leave(&mut self, membership: &Membership) -> Result<(), GroupError> {
        self.last_heartbeat(membership, LEAVING).await
    }

    /// Says that a static member stops, so that its successor can take its partitions at once.
    pub async fn consumer_restart(&mut self, membership: &Membership) -> Result<(), GroupError> {
        self.last_heartbeat(membership, RESTARTING).await
    }

    async fn last_heartbeat(&mut self, member: &Membership, epoch: i32) -> Result<(), GroupError> {
        let request = self.heartbeat_of(member, epoch);
        let response = self.request(&request, 0..=0).await?;
        // No error ends a member that leaves anyway, and this one may never have joined.
        self.result_of(response.error_code)
    }

    fn heartbeat_of(&self, membership: &Membership, epoch: i32) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(membership.member.clone())
            .with_instance_id(self.instance.clone())
            .with_member_epoch(epoch)
    }
}
