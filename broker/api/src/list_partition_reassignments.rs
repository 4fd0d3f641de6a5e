//! ListPartitionReassignments (46): the reassignments that are under way. One that is accepted here
//! moves no records and is complete when it is answered, so there never are any.

use std::sync::Arc;

use kafka_protocol::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};

use crate::{Context, Pending, encode, ready};

/// Answers that none is under way.
#[must_use]
pub fn handle(_: &Arc<Context>, version: i16, _: ListPartitionReassignmentsRequest) -> Pending {
    let response = ListPartitionReassignmentsResponse::default().with_error_message(None);
    ready(encode(&response, version))
}
