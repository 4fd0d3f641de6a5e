//! Group membership: JoinGroup (11), Heartbeat (12), LeaveGroup (13) and SyncGroup (14) of the
//! classic protocol, and ConsumerGroupHeartbeat (68), the only request of the consumer protocol.

use std::sync::Arc;

use broker_rules::group::turn::{DelayedResponse, text};
use broker_rules::group::{Client, Identity, Joiner};
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest,
    HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    SyncGroupRequest, SyncGroupResponse,
};

use super::code;
use crate::api::{Context, Pending, encode};
use kafka_protocol::ResponseError;

fn joiner(ctx: &Context, client: Client, version: i16, member_id: &str) -> Joiner {
    let unique = match member_id {
        "" => ctx.draw_uuid().to_string(),
        _ => String::new(),
    };
    Joiner {
        client,
        version,
        unique,
    }
}

/// JoinGroup. v1 adds the rebalance timeout, v4 the MEMBER_ID_REQUIRED round trip, v5 static
/// members; from v7 the protocol name may be null.
pub fn join(
    ctx: &Arc<Context>,
    client: Client,
    version: i16,
    mut request: JoinGroupRequest,
) -> Pending {
    if request.rebalance_timeout_ms < 0 {
        request.rebalance_timeout_ms = request.session_timeout_ms;
    }
    let member_id = text(&request.member_id);
    let joiner = joiner(ctx, client, version, &member_id);
    let group_partition = ctx.groups.partition_for(&request.group_id);
    let reply = ctx
        .groups
        .wait(group_partition, move |groups, ticket, turn| {
            groups.join(&request, &joiner, ticket, turn)
        });
    Box::pin(async move {
        let mut response = match reply.await {
            DelayedResponse::Joined(response) => response,
            DelayedResponse::Refused(error) => JoinGroupResponse::default()
                .with_error_code(error.code())
                .with_member_id(member_id),
            DelayedResponse::Synced(_) => unreachable!("a JoinGroup was answered as a SyncGroup"),
        };
        if response.error_code != 0 {
            response.protocol_name = (version < 7).then(|| text(""));
        }
        encode(&response, version)
    })
}

/// SyncGroup. v3 adds static members, v5 the protocol.
pub fn sync(ctx: &Arc<Context>, version: i16, request: SyncGroupRequest) -> Pending {
    let group_partition = ctx.groups.partition_for(&request.group_id);
    let reply = ctx
        .groups
        .wait(group_partition, move |groups, ticket, turn| {
            groups.sync(&request, ticket, turn)
        });
    Box::pin(async move {
        let response = match reply.await {
            DelayedResponse::Synced(response) => response,
            // Java's consumer throws for that code here, so Kafka 3.9 lets the member join again.
            DelayedResponse::Refused(ResponseError::CoordinatorLoadInProgress) => {
                let error = ResponseError::RebalanceInProgress;
                SyncGroupResponse::default().with_error_code(error.code())
            }
            DelayedResponse::Refused(error) => {
                SyncGroupResponse::default().with_error_code(error.code())
            }
            DelayedResponse::Joined(_) => unreachable!("a SyncGroup was answered as a JoinGroup"),
        };
        encode(&response, version)
    })
}

/// Heartbeat. v3 adds static members.
pub fn heartbeat(ctx: &Arc<Context>, version: i16, request: HeartbeatRequest) -> Pending {
    let group_partition = ctx.groups.partition_for(&request.group_id);
    let outcome = ctx.groups.submit(group_partition, move |groups, turn| {
        let identity = Identity {
            member: &request.member_id,
            instance: request.group_instance_id.as_deref(),
            generation: request.generation_id,
        };
        groups.heartbeat(&request.group_id, identity, turn)
    });
    Box::pin(async move {
        let response = HeartbeatResponse::default().with_error_code(code(&outcome.await.flatten()));
        encode(&response, version)
    })
}

/// LeaveGroup. From v3 it lists several members, each with its own error code.
pub fn leave(ctx: &Arc<Context>, version: i16, mut request: LeaveGroupRequest) -> Pending {
    if version < 3 {
        request.members = vec![MemberIdentity::default().with_member_id(request.member_id.clone())];
    }
    let group_partition = ctx.groups.partition_for(&request.group_id);
    let left = ctx.groups.submit(group_partition, move |groups, turn| {
        let one = |identity: MemberIdentity| {
            let outcome = groups.leave(
                &request.group_id,
                &identity.member_id,
                identity.group_instance_id.as_deref(),
                turn,
            );
            MemberResponse::default()
                .with_member_id(identity.member_id)
                .with_group_instance_id(identity.group_instance_id)
                .with_error_code(code(&outcome))
        };
        request.members.into_iter().map(one).collect::<Vec<_>>()
    });
    Box::pin(async move {
        let response = LeaveGroupResponse::default();
        let response = match left.await {
            Ok(members) if version < 3 => response.with_error_code(members[0].error_code),
            Ok(members) => response.with_members(members),
            Err(error) => response.with_error_code(error.code()),
        };
        encode(&response, version)
    })
}

/// ConsumerGroupHeartbeat. v1 adds regex subscriptions and client-generated member ids.
pub fn consumer_heartbeat(
    ctx: &Arc<Context>,
    client: Client,
    version: i16,
    request: ConsumerGroupHeartbeatRequest,
) -> Pending {
    let joiner = joiner(ctx, client, version, &request.member_id);
    let group_partition = ctx.groups.partition_for(&request.group_id);
    let outcome = ctx.groups.submit(group_partition, move |groups, turn| {
        groups.consumer_heartbeat(&request, &joiner, turn)
    });
    Box::pin(async move {
        let refused = ConsumerGroupHeartbeatResponse::default();
        let response = match outcome.await {
            Ok(Ok(response)) => response,
            Ok(Err((error, why))) => refused
                .with_error_code(error.code())
                .with_error_message(Some(why.into())),
            Err(error) => refused.with_error_code(error.code()),
        };
        encode(&response, version)
    })
}
