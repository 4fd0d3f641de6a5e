//! The transaction APIs. `broker_rules::txn` has the logic; this module handles the protocol
//! versions.
//!
//! A request's version selects the transaction protocol (KIP-890), so both run side by side.
//! Version 2 is Produce 12, TxnOffsetCommit 5 and EndTxn 5.

pub mod admin;
pub mod between_brokers;
pub mod offsets;
pub mod producer;

use broker_base::types::TopicPartition;
use broker_rules::controller::image::MetadataImage;
use broker_rules::txn::Outcome;
use kafka_protocol::ResponseError;

use crate::api::proposal;

/// Looks up a partition that a client may write to.
fn writable(image: &MetadataImage, topic: &str, index: i32) -> Outcome<TopicPartition> {
    let found =
        proposal::not_internal(topic).and_then(|()| proposal::partition(image, topic, index));
    found.map(|(tp, _)| tp).map_err(|(error, _)| error)
}

/// Translates PRODUCER_FENCED for a client that does not know it (KIP-588).
fn for_fencing_since(since: i16, version: i16, error: ResponseError) -> ResponseError {
    match error {
        ResponseError::ProducerFenced if version < since => ResponseError::InvalidProducerEpoch,
        other => other,
    }
}

/// Translates TRANSACTION_ABORTABLE for a client that does not know it (KIP-890).
pub(crate) fn for_abortable_since(since: i16, version: i16, error: ResponseError) -> ResponseError {
    match error {
        ResponseError::TransactionAbortable if version < since => ResponseError::InvalidTxnState,
        other => other,
    }
}
