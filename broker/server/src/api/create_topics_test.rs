use crate::replica::manager::ReplicaManager;
use broker_log::{LogConfig, LogStore};
use broker_meta::handle::MetadataHandle;
use broker_meta::latest;
use broker_rules::config::BrokerConfig;
use broker_rules::controller::image::MIN_INSYNC_REPLICAS;
use broker_runtime::storage::memory::MemoryStorage;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopicConfig,
};
use tokio::sync::mpsc;

use super::*;

/// A broker with the metadata `image` and no reachable controller.
fn context(image: MetadataImage) -> Arc<Context> {
    let (proposals, _) = mpsc::channel(1);
    let (_, image) = latest::channel(Arc::new(image));
    let (_, epoch) = latest::channel(None);
    let (_, controller) = latest::channel(None);
    let meta = MetadataHandle::new(proposals, image, epoch, controller);
    let mut config = BrokerConfig::default();
    let voter = config.voters[0].clone();
    config.voters = vec![voter; 3];
    let config = Arc::new(config);
    let storage = Arc::new(MemoryStorage::default());
    let store = LogStore::open_manual(
        LogConfig::new("log".into()),
        storage,
        Box::new(|why| panic!("{why}")),
    );
    let store = store.unwrap();
    let replicas = ReplicaManager::new(config.clone(), meta.clone(), store);
    Arc::new(Context::new(config, meta, replicas))
}

fn with_topic(name: &str) -> MetadataImage {
    MetadataImage {
        topic_ids: [(name.to_owned(), TopicId::default())].into(),
        ..MetadataImage::default()
    }
}

fn topic(name: &str) -> CreatableTopic {
    CreatableTopic::default()
        .with_name(StrBytes::from_string(name.to_owned()).into())
        .with_num_partitions(2)
        .with_replication_factor(3)
}

fn refused(image: MetadataImage, topic: CreatableTopic) -> ResponseError {
    plan(&context(image), 7, topic).unwrap_err().0
}

#[tokio::test]
async fn defaults_are_filled_in_and_settings_are_left_to_the_brokers() {
    let requested = topic("t")
        .with_num_partitions(-1)
        .with_replication_factor(-1);
    let plan = plan(&context(MetadataImage::default()), 4, requested).unwrap();
    assert_eq!((plan.partitions, plan.replication_factor), (1, 3));
    assert!(plan.configs.is_empty());
}

#[tokio::test]
async fn invalid_topics_are_rejected_with_kafkas_codes() {
    use ResponseError::*;
    let none = MetadataImage::default;
    for name in ["", ".", "..", "a b", "ä", &"x".repeat(250)] {
        assert_eq!(
            refused(none(), topic(name)),
            InvalidTopicException,
            "{name:?}"
        );
    }
    assert_eq!(refused(with_topic("t"), topic("t")), TopicAlreadyExists);
    assert_eq!(
        refused(with_topic("a.b"), topic("a_b")),
        InvalidTopicException
    );
    for partitions in [0, -2, PARTITIONS_MAX + 1] {
        let requested = topic("t").with_num_partitions(partitions);
        assert_eq!(refused(none(), requested), InvalidPartitions);
    }
    for factor in [0, -2, 4] {
        let requested = topic("t").with_replication_factor(factor);
        assert_eq!(refused(none(), requested), InvalidReplicationFactor);
    }
    let by_hand = vec![CreatableReplicaAssignment::default()];
    assert_eq!(
        refused(none(), topic("t").with_assignments(by_hand)),
        InvalidRequest
    );
    let config = CreatableTopicConfig::default()
        .with_name(StrBytes::from_static_str("retention.ms"))
        .with_value(Some(StrBytes::from_static_str("-2")));
    assert_eq!(
        refused(none(), topic("t").with_configs(vec![config])),
        InvalidConfig
    );
}

fn created(request: CreateTopicsRequest, version: i16) -> CreateTopicsResponse {
    use kafka_protocol::protocol::Decodable;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    let reply = runtime
        .unwrap()
        .block_on(async { handle(context(MetadataImage::default()), version, request).await });
    let crate::api::Reply::Body(body) = reply else {
        panic!("{reply:?}");
    };
    CreateTopicsResponse::decode(&mut body.into_bytes(), version).unwrap()
}

#[test]
fn a_missing_controller_times_out_and_a_duplicate_gets_one_result() {
    for version in 2..=7 {
        let topics = vec![topic("a"), topic("b"), topic("b"), topic("!")];
        let request = CreateTopicsRequest::default()
            .with_topics(topics)
            .with_timeout_ms(1000);
        let response = created(request, version);
        let codes: Vec<_> = response
            .topics
            .iter()
            .map(|t| (&**t.name, t.error_code))
            .collect();
        assert_eq!(codes, [("a", 7), ("b", 42), ("!", 17)], "version {version}");
    }
}

#[test]
fn validate_only_creates_nothing_and_returns_the_plan() {
    for version in 2..=7 {
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic("a")])
            .with_validate_only(true);
        let response = created(request, version);
        assert_eq!(response.topics[0].error_code, 0);
        if version >= 5 {
            assert_eq!(response.topics[0].num_partitions, 2);
            let settings = response.topics[0].configs.as_ref().unwrap();
            assert!(settings.iter().any(|s| &*s.name == MIN_INSYNC_REPLICAS));
        }
    }
}

#[test]
fn more_partitions_than_one_request_may_make_are_refused_together() {
    let limit = PARTITIONS_MAX;
    for (each, excess) in [(limit / 2, false), (limit / 2 + 1, true)] {
        let of = |name| topic(name).with_num_partitions(each);
        let request = CreateTopicsRequest::default()
            .with_topics(vec![of("a"), of("b"), of("!")])
            .with_validate_only(true);
        let response = created(request, 7);
        let codes: Vec<_> = response.topics.iter().map(|t| t.error_code).collect();
        let code = if excess { 44 } else { 0 };
        assert_eq!(codes, [code, code, 17]);
    }
}
