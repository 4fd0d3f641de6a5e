//! DescribeCluster (60): the live brokers and the active controller.
//!
//! Version notes: v1 selects broker or controller endpoints. Only brokers are supported, because
//! controllers here listen on another port with their own protocol. v2 can include fenced brokers.

use std::sync::Arc;

use broker_rules::group::turn::text;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::{Context, Pending, encode, live_controller, operations, ready};

const BROKERS: i8 = 1;

/// Responds from the latest metadata image.
pub fn handle(ctx: &Arc<Context>, version: i16, request: DescribeClusterRequest) -> Pending {
    let image = ctx.meta.image();
    let response = DescribeClusterResponse::default()
        .with_cluster_id(StrBytes::from_string(image.cluster_id.clone()));
    if version >= 1 && request.endpoint_type != BROKERS {
        let why = "only brokers can be asked for, on their client listener";
        let response = response
            .with_error_code(ResponseError::MismatchedEndpointType.code())
            .with_error_message(Some(StrBytes::from_static_str(why)))
            .with_controller_id((-1).into());
        return ready(encode(&response, version));
    }
    let live = image
        .brokers
        .values()
        .filter(|broker| !broker.fenced || request.include_fenced_brokers);
    let brokers = live.map(|broker| {
        DescribeClusterBroker::default()
            .with_broker_id(broker.id.get().into())
            .with_host(StrBytes::from_string(broker.client.host.clone()))
            .with_port(i32::from(broker.client.port))
            .with_is_fenced(broker.fenced)
            .with_rack(image.rack(broker.id).map(text))
    });
    let response = response
        .with_controller_id(live_controller(ctx, &image).into())
        .with_cluster_authorized_operations(operations::if_asked(
            request.include_cluster_authorized_operations,
            operations::CLUSTER,
        ))
        .with_brokers(brokers.collect());
    ready(encode(&response, version))
}
