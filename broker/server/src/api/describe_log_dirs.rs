//! DescribeLogDirs (35): this broker's only log directory, and the size of each replica in it.
//!
//! Version notes: v2 is flexible, v4 adds the disk's total and usable bytes.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use broker_rules::config::BrokerConfig;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::{Context, Reply, encode};

/// Responds from the partitions' views.
pub async fn handle(ctx: Arc<Context>, version: i16, request: DescribeLogDirsRequest) -> Reply {
    let requested = request.topics.iter().flatten();
    let requested: BTreeSet<(&str, i32)> = requested
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|index| (topic.topic.as_str(), *index))
        })
        .collect();
    let bytes = |known: Option<u64>| known.and_then(|bytes| bytes.try_into().ok()).unwrap_or(-1);
    let mut topics: Vec<DescribeLogDirsTopic> = Vec::new();
    for partition in ctx.replicas.routing().partitions() {
        let (name, index) = (partition.topic(), partition.tp().partition);
        if request.topics.is_some() && !requested.contains(&(name, index)) {
            continue;
        }
        let replica = DescribeLogDirsPartition::default()
            .with_partition_index(index)
            .with_partition_size(bytes(Some(partition.view().size())));
        match topics.last_mut() {
            Some(topic) if topic.name.as_str() == name => topic.partitions.push(replica),
            _ => topics.push(
                DescribeLogDirsTopic::default()
                    .with_name(StrBytes::from_string(name.to_owned()).into())
                    .with_partitions(vec![replica]),
            ),
        }
    }
    let store = ctx.replicas.store();
    let dir = DescribeLogDirsResult::default()
        .with_log_dir(StrBytes::from_string(
            log_dir(&ctx.config).display().to_string(),
        ))
        .with_topics(topics)
        .with_total_bytes(bytes(store.total_space()))
        .with_usable_bytes(bytes(store.free_space()));
    let response = DescribeLogDirsResponse::default().with_results(vec![dir]);
    encode(&response, version)
}

/// Returns the directory's path as reported to clients.
pub(super) fn log_dir(config: &BrokerConfig) -> PathBuf {
    std::path::absolute(&config.data_dir).unwrap_or_else(|_| config.data_dir.clone())
}
