//! Group membership by the classic protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::Encodable;

use super::admin::millis;
use super::group::{Coordinator, GroupError, Membership};

const JOIN_VERSION_MAX: i16 = 7;
const SYNC_VERSION_MAX: i16 = 4;
const HEARTBEAT_VERSION_MAX: i16 = 4;
/// Later versions are batched.
const LEAVE_VERSION_MAX: i16 = 2;
/// The first versions that name a static member: of JoinGroup, and of the other three APIs.
const JOIN_WITH_INSTANCE: i16 = 5;
const WITH_INSTANCE: i16 = 3;
/// The first versions in which a member gives a reason (KIP-800).
const JOIN_WITH_REASON: i16 = 8;
const LEAVE_WITH_REASON: i16 = 5;
/// The version of the consumer protocol's subscriptions and assignments.
const EMBEDDED_VERSION: i16 = 0;

/// The partitions that a rebalance assigned to one member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assignment {
    pub partitions: Vec<i32>,
    /// The size of the group.
    pub members: usize,
}

impl Coordinator {
    /// Triggers or joins a rebalance, and waits for the assignment. Updates `membership` from the
    /// response. `session` is the least session and rebalance timeout. After an error the caller
    /// has to rejoin.
    pub async fn join(
        &mut self,
        membership: &mut Membership,
        partitions: i32,
        session: Duration,
    ) -> Result<Assignment, GroupError> {
        // With an unchanged subscription, a follower would just get its old generation back.
        let subscription = ConsumerProtocolSubscription::default()
            .with_topics(vec![self.topic.0.clone()])
            .with_user_data(Some(membership.generation.to_be_bytes().to_vec().into()));
        let protocol = JoinGroupRequestProtocol::default()
            .with_name("rotating".into())
            .with_metadata(embedded(&subscription));
        let mut protocols = vec![protocol.clone()];
        if self.arguments.sometimes(30) {
            // It stands for the same assignor, so the coordinator may choose either.
            protocols.insert(0, protocol.with_name("rotating-too".into()));
        }
        let longest = self.arguments.choose(session, 100, &[session * 3 / 2]);
        let timeout = || self.arguments.choose(session, 30, &[longest]);
        let session_timeout = timeout();
        let rebalance_timeout = timeout();
        let (version, instance) = self
            .version_and_instance::<JoinGroupRequest>(0..=9, JOIN_VERSION_MAX, JOIN_WITH_INSTANCE)
            .await?;
        let reason = self.arguments.label("a test");
        let mut request = JoinGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(membership.member.clone())
            .with_group_instance_id(instance)
            .with_session_timeout_ms(millis(session_timeout))
            .with_rebalance_timeout_ms(millis(rebalance_timeout))
            .with_protocol_type("consumer".into())
            .with_protocols(protocols)
            .with_reason(reason.filter(|_| version >= JOIN_WITH_REASON));
        // The group waits for the longest rebalance timeout of any member.
        let within = longest + self.within;
        let mut joined = self
            .request_within(&request, version..=version, within)
            .await?;
        if joined.error_code == ResponseError::MemberIdRequired.code() {
            membership.member = joined.member_id.clone();
            request.member_id = joined.member_id;
            joined = self
                .request_within(&request, version..=version, within)
                .await?;
        }
        // A late JoinGroup request with the same instance id has replaced a member that is fenced.
        let unknown = [
            ResponseError::UnknownMemberId,
            ResponseError::FencedInstanceId,
        ];
        if unknown
            .iter()
            .any(|error| error.code() == joined.error_code)
        {
            *membership = Membership::none();
        }
        self.accepted(joined.error_code)?;
        (membership.member, membership.generation) =
            (joined.member_id.clone(), joined.generation_id);
        let (version, instance) = self
            .version_and_instance::<SyncGroupRequest>(0..=5, SYNC_VERSION_MAX, WITH_INSTANCE)
            .await?;
        let request = SyncGroupRequest::default()
            .with_group_instance_id(instance)
            .with_group_id(self.group.clone())
            .with_member_id(membership.member.clone())
            .with_generation_id(membership.generation)
            .with_protocol_type(Some("consumer".into()))
            .with_protocol_name(joined.protocol_name.clone())
            .with_assignments(self.assign(&joined, partitions));
        let synced = self
            .request_within(&request, version..=version, within)
            .await?;
        self.accepted(synced.error_code)?;
        decode_assignment(synced.assignment)
            .ok_or(GroupError::Lacks("an assignment that can be read"))
    }

    /// The assignor; only the leader receives the member list. Partitions rotate with each
    /// generation, so that every rebalance hands offsets from one member to another.
    fn assign(
        &self,
        joined: &JoinGroupResponse,
        partitions: i32,
    ) -> Vec<SyncGroupRequestAssignment> {
        let members = i32::try_from(joined.members.len()).unwrap_or(i32::MAX);
        let shares = (0..).zip(&joined.members).map(|(index, member)| {
            let own = (0..partitions).filter(|partition| {
                partition
                    .wrapping_add(joined.generation_id)
                    .rem_euclid(members)
                    == index
            });
            let own = TopicPartition::default()
                .with_topic(self.topic.clone())
                .with_partitions(own.collect());
            let assignment = ConsumerProtocolAssignment::default()
                .with_assigned_partitions(vec![own])
                .with_user_data(Some(members.to_be_bytes().to_vec().into()));
            SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id.clone())
                .with_assignment(embedded(&assignment))
        });
        shares.collect()
    }

    /// Sends a heartbeat. Fails if the member has to rejoin, or there is no response.
    pub async fn heartbeat(&mut self, membership: &Membership) -> Result<(), GroupError> {
        let newest = HEARTBEAT_VERSION_MAX;
        let (version, instance) = self
            .version_and_instance::<HeartbeatRequest>(0..=newest, newest, WITH_INSTANCE)
            .await?;
        let request = HeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(membership.member.clone())
            .with_group_instance_id(instance)
            .with_generation_id(membership.generation);
        let response = self.request(&request, version..=version).await?;
        self.accepted(response.error_code)
    }

    /// Leaves the group, even as a static member. If that fails, the member's session will expire.
    pub async fn leave(&mut self, membership: &Membership) -> Result<(), GroupError> {
        let (version, instance) = self
            .version_and_instance::<LeaveGroupRequest>(0..=5, LEAVE_VERSION_MAX, WITH_INSTANCE)
            .await?;
        let reason = self.arguments.label("a test");
        let member = MemberIdentity::default()
            .with_member_id(membership.member.clone())
            .with_group_instance_id(instance)
            .with_reason(reason.filter(|_| version >= LEAVE_WITH_REASON));
        let request = LeaveGroupRequest::default().with_group_id(self.group.clone());
        let request = match version {
            ..=LEAVE_VERSION_MAX => request.with_member_id(member.member_id),
            _ => request.with_members(vec![member]),
        };
        let response = self.request(&request, version..=version).await?;
        self.accepted(response.error_code)
    }
}

/// Encodes a message of the consumer protocol, prefixed by its version.
fn embedded(message: &impl Encodable) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(EMBEDDED_VERSION);
    message
        .encode(&mut bytes, EMBEDDED_VERSION)
        .expect("it has fields of that version alone");
    bytes.freeze()
}

fn decode_assignment(mut bytes: Bytes) -> Option<Assignment> {
    // The coordinator returns this for a member to which the leader assigned nothing.
    if bytes.is_empty() {
        return Some(Assignment::default());
    }
    // By hand, since `kafka-protocol` would allocate for whatever length the broker has returned.
    let (_version, mut partitions) = (bytes.try_get_i16().ok()?, Vec::new());
    for _ in 0..bytes.try_get_i32().ok()? {
        let name = usize::from(bytes.try_get_u16().ok()?);
        bytes.advance(name.min(bytes.len()));
        for _ in 0..bytes.try_get_i32().ok()? {
            partitions.push(bytes.try_get_i32().ok()?);
        }
    }
    let _user_data_length = bytes.try_get_i32().ok()?;
    Some(Assignment {
        partitions,
        members: usize::try_from(bytes.try_get_i32().ok()?).ok()?,
    })
}
