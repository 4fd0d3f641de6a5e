//! Sample admin requests for a topic `t`, with every list non-empty.

use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

fn name() -> TopicName {
    StrBytes::from_static_str("t").into()
}

pub fn alter_configs() -> AlterConfigsRequest {
    use alter_configs_request::*;
    AlterConfigsRequest::default().with_resources(vec![
        AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(name().0)
            .with_configs(vec![AlterableConfig::default().with_name(name().0); 2]),
    ])
}

pub fn incremental_alter_configs() -> IncrementalAlterConfigsRequest {
    use incremental_alter_configs_request::*;
    IncrementalAlterConfigsRequest::default().with_resources(vec![
        AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(name().0)
            .with_configs(vec![AlterableConfig::default().with_name(name().0); 2]),
    ])
}

pub fn delete_topics(version: i16) -> DeleteTopicsRequest {
    use delete_topics_request::*;
    DeleteTopicsRequest::default()
        .with_topics(vec![
            DeleteTopicState::default().with_name(Some(name()));
            usize::from(version >= 6)
        ])
        .with_topic_names(vec![name(); usize::from(version < 6)])
}

pub fn alter_replica_log_dirs() -> AlterReplicaLogDirsRequest {
    use alter_replica_log_dirs_request::*;
    AlterReplicaLogDirsRequest::default().with_dirs(vec![
        AlterReplicaLogDir::default().with_topics(vec![
            AlterReplicaLogDirTopic::default()
                .with_name(name())
                .with_partitions(vec![0, 1]),
        ]),
    ])
}

pub fn describe_log_dirs() -> DescribeLogDirsRequest {
    use describe_log_dirs_request::*;
    DescribeLogDirsRequest::default().with_topics(Some(vec![
        DescribableLogDirTopic::default()
            .with_topic(name())
            .with_partitions(vec![0, 1]),
    ]))
}

pub fn create_partitions() -> CreatePartitionsRequest {
    use create_partitions_request::*;
    CreatePartitionsRequest::default().with_topics(vec![
        CreatePartitionsTopic::default()
            .with_name(name())
            .with_assignments(Some(vec![
                CreatePartitionsAssignment::default().with_broker_ids(vec![1.into()]),
            ])),
    ])
}

pub fn elect_leaders() -> ElectLeadersRequest {
    use elect_leaders_request::*;
    ElectLeadersRequest::default().with_topic_partitions(Some(vec![
        TopicPartitions::default()
            .with_topic(name())
            .with_partitions(vec![0, 1]),
    ]))
}

pub fn alter_partition_reassignments() -> AlterPartitionReassignmentsRequest {
    use alter_partition_reassignments_request::*;
    AlterPartitionReassignmentsRequest::default().with_topics(vec![
        ReassignableTopic::default()
            .with_name(name())
            .with_partitions(vec![
                ReassignablePartition::default().with_replicas(Some(vec![1.into()])),
            ]),
    ])
}

pub fn list_partition_reassignments() -> ListPartitionReassignmentsRequest {
    use list_partition_reassignments_request::*;
    ListPartitionReassignmentsRequest::default().with_topics(Some(vec![
        ListPartitionReassignmentsTopics::default()
            .with_name(name())
            .with_partition_indexes(vec![0, 1]),
    ]))
}

pub fn describe_quorum() -> DescribeQuorumRequest {
    use describe_quorum_request::*;
    DescribeQuorumRequest::default().with_topics(vec![
        TopicData::default()
            .with_topic_name(name())
            .with_partitions(vec![PartitionData::default()]),
    ])
}

pub fn list_config_resources(version: i16) -> ListConfigResourcesRequest {
    use list_config_resources_request::*;
    ListConfigResourcesRequest::default().with_resource_types(vec![2; usize::from(version >= 1)])
}

pub fn describe_topic_partitions() -> DescribeTopicPartitionsRequest {
    use describe_topic_partitions_request::*;
    DescribeTopicPartitionsRequest::default()
        .with_topics(vec![TopicRequest::default().with_name(name())])
        .with_cursor(Some(Cursor::default().with_topic_name(name())))
}
