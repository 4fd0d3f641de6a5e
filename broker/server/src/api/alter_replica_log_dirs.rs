//! AlterReplicaLogDirs (34): a broker has one log directory, so either the replica is already in
//! the requested directory, or that directory is not found.
//!
//! Version notes: v2 is flexible.

use std::path::Path;
use std::sync::Arc;

use crate::replica::routing::Found;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};

use crate::api::describe_log_dirs::log_dir;
use crate::api::{Context, Reply, encode};

/// Reports for each replica whether it is in the requested directory.
pub async fn handle(ctx: Arc<Context>, version: i16, request: AlterReplicaLogDirsRequest) -> Reply {
    let (routing, ours) = (ctx.replicas.routing(), log_dir(&ctx.config));
    let mut response = AlterReplicaLogDirsResponse::default();
    for dir in request.dirs {
        let exists = Path::new(dir.path.as_str()) == ours;
        for topic in dir.topics {
            let partitions = topic.partitions.iter().map(|index| {
                let code = match routing.by_name(&topic.name, *index) {
                    _ if !exists => ResponseError::LogDirNotFound.code(),
                    Found::Here(_) => 0,
                    Found::Elsewhere => ResponseError::ReplicaNotAvailable.code(),
                    Found::Unknown => ResponseError::UnknownTopicOrPartition.code(),
                };
                AlterReplicaLogDirPartitionResult::default()
                    .with_partition_index(*index)
                    .with_error_code(code)
            });
            let result =
                AlterReplicaLogDirTopicResult::default().with_partitions(partitions.collect());
            response.results.push(result.with_topic_name(topic.name));
        }
    }
    encode(&response, version)
}
