//! ListPartitionReassignments (46): always empty. A reassignment here moves no records, and is
//! complete before its response is sent.

use std::sync::Arc;

use kafka_protocol::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};

use crate::{Context, Pending, encode, ready};

/// Responds with an empty list.
#[must_use]
pub fn handle(_: &Arc<Context>, version: i16, _: ListPartitionReassignmentsRequest) -> Pending {
    let response = ListPartitionReassignmentsResponse::default().with_error_message(None);
    ready(encode(&response, version))
}
