//! InitProducerId (22). An idempotent producer always gets a new id, with epoch 0, and bumps its
//! epoch locally (KIP-360). A transactional producer gets its identity from its coordinator.
//!
//! Version notes: v2 is flexible. v3 may carry the producer's current id and epoch, which only
//! matter with a transactional id.
//!
//! While this broker's disk is full, an idempotent producer gets KAFKA_STORAGE_ERROR and retries.

use std::sync::Arc;

use broker_base::types::ProducerIdAndEpoch;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};

use crate::api::{Context, Reply, encode, transaction};

/// Responds with a producer id and epoch.
pub async fn handle(ctx: Arc<Context>, version: i16, request: InitProducerIdRequest) -> Reply {
    let outcome = match &request.transactional_id {
        Some(id) => transaction::producer::init(&ctx, version, id, &request).await,
        None if ctx.replicas.disk_is_full() => Err(ResponseError::KafkaStorageError),
        None => ctx
            .producer_ids
            .allocate()
            .await
            .map(|id| ProducerIdAndEpoch::new(id.get(), 0)),
    };
    let producer = outcome.unwrap_or(ProducerIdAndEpoch::new(-1, -1));
    let response = InitProducerIdResponse::default()
        .with_error_code(outcome.err().map_or(0, |error| error.code()))
        .with_producer_id(producer.id.get().into())
        .with_producer_epoch(producer.epoch.get());
    encode(&response, version)
}
