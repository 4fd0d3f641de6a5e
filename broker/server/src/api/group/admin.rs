//! Group administration: DescribeGroups (15), ListGroups (16), DeleteGroups (42) and
//! ConsumerGroupDescribe (69).

use std::sync::Arc;

use broker_rules::group::groups::{Groups, Outcome};
use broker_rules::group::turn::{Turn, text};
use futures_util::future::try_join_all;
use futures_util::{StreamExt, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DeleteGroupsRequest,
    DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse, GroupId,
    ListGroupsRequest, ListGroupsResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::{MAX_CONCURRENT, code, distinct};
use crate::api::{Context, Reply, encode, operations};

/// Runs `decide` on the coordinator of each group.
async fn each<T: Send + 'static>(
    ctx: Arc<Context>,
    ids: Vec<GroupId>,
    decide: fn(&mut Groups, &str, &mut Turn) -> Outcome<T>,
) -> Vec<(GroupId, Outcome<T>)> {
    let one = |id: GroupId| {
        let requested = id.clone();
        let outcome = ctx
            .groups
            .submit(ctx.groups.partition_for(&id), move |groups, turn| {
                decide(groups, &requested, turn)
            });
        async { (id, outcome.await.flatten()) }
    };
    stream::iter(distinct(ids))
        .map(one)
        .buffered(MAX_CONCURRENT)
        .collect()
        .await
}

/// ListGroups: the groups that this broker coordinates. v4 filters by state, v5 by type.
pub async fn list(ctx: Arc<Context>, version: i16, request: ListGroupsRequest) -> Reply {
    let of_partition = |group_partition| {
        ctx.groups.submit(group_partition, |groups, _| {
            groups.list().collect::<Vec<_>>()
        })
    };
    let listed = try_join_all(ctx.groups.led_partitions().into_iter().map(of_partition)).await;
    // A partial list would look complete. Clients retry after this error.
    let listed = listed.map_err(|_| ResponseError::CoordinatorLoadInProgress);
    let filter = |wanted: &[StrBytes]| {
        let wanted: std::collections::BTreeSet<_> = wanted
            .iter()
            .map(|word| word.trim().to_lowercase())
            .collect();
        move |word: &str| wanted.is_empty() || wanted.contains(&word.to_lowercase())
    };
    let (state, kind) = (
        filter(&request.states_filter),
        filter(&request.types_filter),
    );
    let response = ListGroupsResponse::default().with_error_code(code(&listed));
    let groups = listed.into_iter().flatten().flatten();
    let groups = groups.filter(|group| state(&group.group_state) && kind(&group.group_type));
    encode(&response.with_groups(groups.collect()), version)
}

/// DescribeGroups: classic groups. Any other is `Dead`, which is an error from v6 (KIP-1043).
pub async fn describe(ctx: Arc<Context>, version: i16, request: DescribeGroupsRequest) -> Reply {
    let found = each(ctx, request.groups, |groups, id, _| {
        groups.describe_classic(id)
    });
    let groups = found.await.into_iter().map(|(id, outcome)| {
        let error_code = code(&outcome);
        let mut group = outcome.unwrap_or_default().with_error_code(error_code);
        if error_code == ResponseError::GroupIdNotFound.code() {
            group.group_state = text("Dead");
            match version {
                ..6 => group.error_code = 0,
                6.. => group.error_message = Some(format!("Group {} not found.", *id).into()),
            }
        }
        if request.include_authorized_operations && group.error_code == 0 {
            group.authorized_operations = operations::GROUP;
        }
        group.with_group_id(id)
    });
    let response = DescribeGroupsResponse::default().with_groups(groups.collect());
    encode(&response, version)
}

/// ConsumerGroupDescribe: groups of the consumer protocol. v1 marks classic members.
pub async fn describe_consumer(
    ctx: Arc<Context>,
    version: i16,
    request: ConsumerGroupDescribeRequest,
) -> Reply {
    let found = each(ctx, request.group_ids, |groups, id, turn| {
        groups.describe_consumer(id, turn)
    });
    let groups = found.await.into_iter().map(|(id, outcome)| {
        let error_code = code(&outcome);
        let mut group = outcome.unwrap_or_default().with_error_code(error_code);
        if error_code == ResponseError::GroupIdNotFound.code() {
            group.error_message = Some(format!("Group {} not found.", *id).into());
        }
        if request.include_authorized_operations && error_code == 0 {
            group.authorized_operations = operations::GROUP;
        }
        group.with_group_id(id)
    });
    let response = ConsumerGroupDescribeResponse::default().with_groups(groups.collect());
    encode(&response, version)
}

/// DeleteGroups: deletes empty groups and their offsets.
pub async fn delete(ctx: Arc<Context>, version: i16, request: DeleteGroupsRequest) -> Reply {
    let deleted = each(ctx, request.groups_names, Groups::delete);
    let results = deleted.await.into_iter().map(|(id, outcome)| {
        DeletableGroupResult::default()
            .with_group_id(id)
            .with_error_code(code(&outcome))
    });
    let response = DeleteGroupsResponse::default().with_results(results.collect());
    encode(&response, version)
}
