//! Every version of the admin APIs. DescribeLogDirs needs a real file system to report its size.

#[path = "../../base/src/wire/shape/admin_test.rs"]
#[allow(dead_code, reason = "other tests use the rest")]
mod samples;

use broker_base::wire::versions;
use broker_runtime::net::ListenerKind;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;

use crate::support::client::Client;
use crate::support::nodes::Nodes;
use crate::support::records::{batch, numbered};

/// Sends the request in every version, and returns the response of the newest.
fn in_every_version<R: Request>(client: &mut Client, request: impl Fn(i16) -> R) -> R::Response {
    let key = ApiKey::try_from(R::KEY).expect("an API");
    let served = versions::find(ListenerKind::Client, key).expect("it is served");
    for version in served.served_min..served.max {
        client.round_trip(1, version, &request(version));
    }
    client.round_trip(1, served.max, &request(served.max))
}

#[test]
fn every_version_of_the_admin_apis_is_served() {
    let nodes = Nodes::start_with(1, |config| config.rack = Some("east".to_owned()));
    let client = &mut nodes.ready_client();
    client.create_topic("t", 3, 1);
    let records = batch(&numbered("a", 10));
    client.produce("t", 0, -1, records.clone());
    let cluster =
        DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    let cluster = in_every_version(client, |_| cluster.clone());
    assert_eq!(
        (
            cluster.cluster_id.len(),
            cluster.cluster_authorized_operations
        ),
        (22, 8096)
    );
    assert_eq!(cluster.brokers[0].rack.as_deref(), Some("east"));
    assert_eq!(client.describe(1, "t").topic_authorized_operations, 3576);
    let dir = in_every_version(client, |_| samples::describe_log_dirs())
        .results
        .remove(0);
    let sizes = dir.topics[0]
        .partitions
        .iter()
        .map(|one| one.partition_size);
    assert_eq!(sizes.collect::<Vec<_>>(), [records.len() as i64, 0]);
    assert!(0 < dir.usable_bytes && dir.usable_bytes <= dir.total_bytes);
    for (path, code) in [(dir.log_dir, 0), ("/other".into(), 57)] {
        let mut request = samples::alter_replica_log_dirs();
        request.dirs[0].path = path;
        let moved = in_every_version(client, |_| request.clone());
        assert_eq!(moved.results[0].partitions[0].error_code, code);
    }
    let listed = in_every_version(client, samples::list_config_resources);
    assert_eq!(listed.config_resources[0].resource_name.as_str(), "t");
    let codes = [
        in_every_version(client, |_| samples::alter_configs()).responses[0].error_code,
        in_every_version(client, |_| samples::incremental_alter_configs()).responses[0].error_code,
        in_every_version(client, |_| samples::create_partitions()).results[0].error_code,
        in_every_version(client, |_| samples::elect_leaders()).error_code,
        in_every_version(client, |_| samples::alter_partition_reassignments()).error_code,
        in_every_version(client, |_| samples::list_partition_reassignments()).error_code,
        in_every_version(client, |_| samples::describe_quorum()).topics[0].partitions[0].error_code,
        in_every_version(client, samples::delete_topics).responses[0].error_code,
    ];
    assert_eq!(codes, [40, 40, 37, 0, 0, 0, 3, 3]);
    nodes.stop();
}
