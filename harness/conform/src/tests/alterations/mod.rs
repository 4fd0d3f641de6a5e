//! Shows that each case fails when a broker violates its rule. The responses of a simulated
//! reference broker are altered for that.

mod edits;
mod table;

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::node::{Environment, Node};
use broker_base::types::BrokerId;
use broker_rules::config::{BrokerConfig, Voter};
use broker_rules::controller::image::Endpoint;
use broker_runtime::sim::{Links, Process, World};
use broker_runtime::storage::memory::MemoryStorage;
use checker_history::conformance::{Harm, Status};
use futures_util::{StreamExt as _, stream};
use harness_kafka::kafka::{Brokers, ClusterView};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;

use crate::cases::{self, Case};
use crate::client::{Client, Cluster, NO_RULE, Problem, Suite};
pub use edits::Alteration;

const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);

fn start_broker() -> Arc<Process> {
    let endpoint = |port| Endpoint {
        host: ADDRESS.to_string(),
        port,
    };
    let listen = |port| SocketAddr::from((ADDRESS, port));
    let mut config = BrokerConfig {
        id: BrokerId(1),
        voters: vec![Voter {
            id: BrokerId(1),
            controller: endpoint(9094),
        }],
        data_dir: "/data".into(),
        client_listen: listen(9092),
        replication_listen: listen(9093),
        controller_listen: listen(9094),
        admin_listen: listen(9095),
        client_advertised: endpoint(9092),
        replication_advertised: endpoint(9093),
        log_retention_check_interval: Duration::from_secs(1),
        ..BrokerConfig::default()
    };
    config.groups.initial_rebalance_delay = Duration::ZERO;
    let environment = Environment {
        storage: Arc::new(MemoryStorage::new()),
        incarnation: Default::default(),
        on_fatal: Box::new(|why| panic!("{why}")),
        sync_time: Box::new(|| Duration::from_millis(1)),
        snapshot_every: 10_000,
    };
    let serve = async move {
        let node = Node::start_here(config, environment).await.unwrap();
        node.failed().await.to_string()
    };
    Process::start(ADDRESS, || {}, serve)
}

/// Says what is wrong if the case does not fail as the alteration should make it.
async fn try_case(suite: &Rc<Suite>, case: &Case, alteration: Alteration) -> Option<String> {
    let client = Client::new(suite, None);
    // Later versions are for brokers.
    client.limit(ApiKey::AddPartitionsToTxn, ..4);
    let may_fail_a_request = alteration.fails_requests;
    client.alter(alteration);
    let ended = (case.run)(&client).await;
    let name = case.name();
    let Some(problem) = client.finish(ended).await else {
        return Some(format!("{name} passes"));
    };
    let mut result = case.result(None);
    suite.document(&problem, &mut result);
    let lacks_rule = result.why_no_script == NO_RULE;
    if lacks_rule != table::COMPARE_RESPONSES.contains(&name.as_str()) {
        return Some(format!(
            "{name} needs either a rule for its script or to be listed"
        ));
    }
    let is_by_its_rule = may_fail_a_request || problem.harm != Harm::FailedRequest;
    let is_as_due = problem.status == Status::Fails && is_by_its_rule;
    (!is_as_due).then(|| format!("{name}: {:?}: {}", problem.status, problem.message))
}

fn on_simulated_broker<T>(work: impl AsyncFnOnce(&Rc<Suite>) -> T) -> T {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().unwrap();
    let world = World::new(1, Links::default());
    let _entered = world.enter();
    let result = runtime.block_on(async {
        let broker = start_broker();
        let address = format!("{ADDRESS}:9092");
        let brokers = Arc::new(Brokers::new([(1, address.clone())]));
        let within = Duration::from_secs(1);
        let ready = async {
            let is_registered = |view: ClusterView| !view.brokers.is_empty();
            while !brokers.view(1, None, within).await.is_ok_and(is_registered) {
                tokio::time::sleep(within).await; // a poll's pause, in simulated time
            }
        };
        tokio::time::timeout(60 * within, ready).await.unwrap();
        let cluster = Cluster::new((brokers, address), 1, "t-".into(), Box::new(|_| Ok(())));
        let suite = Suite::connect(cluster).await.unwrap();
        let result = work(&suite).await;
        broker.kill();
        result
    });
    drop(runtime);
    result
}

#[test]
fn each_case_fails_when_its_rule_is_violated() {
    let wrong: Vec<String> = on_simulated_broker(async |suite| {
        let altered = cases::all().filter_map(|case| Some((case, table::of(&case.name())?)));
        stream::iter(altered)
            .map(|(case, alteration)| try_case(suite, case, alteration))
            .buffer_unordered(64)
            .filter_map(async |wrong| wrong)
            .collect()
            .await
    });
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The result if the broker stores a write to two partitions, but reports so many as refused.
async fn status_after_refusals(suite: &Rc<Suite>, mut refusals: u32) -> Option<Status> {
    let case = cases::all().find(|case| case.name() == "produce/several-partitions")?;
    let client = Client::new(suite, None);
    client.alter(edits::field(ApiKey::Produce, "error_code", move |code| {
        if *code == 0 && refusals > 0 {
            refusals -= 1;
            *code = ResponseError::NotEnoughReplicas.code().into();
        }
    }));
    let ended = (case.run)(&client).await;
    Some(client.finish(ended).await?.status)
}

#[test]
fn duplicates_fail_a_case_unless_the_harness_has_repeated_an_accepted_write() {
    on_simulated_broker(async |suite| {
        assert_eq!(status_after_refusals(suite, 1).await, Some(Status::Skipped));
        assert_eq!(status_after_refusals(suite, 2).await, Some(Status::Fails));
    });
}

/// The problem of a case that creates a topic, if the broker refuses its first attempts.
async fn problem_without_room(suite: &Rc<Suite>, refusals: u32) -> Option<Problem> {
    let mut attempts = 0;
    let attempt = async || {
        let client = Client::new(suite, None);
        attempts += 1;
        if attempts <= refusals {
            let error = ResponseError::InvalidPartitions;
            client.alter(edits::refuse(ApiKey::CreateTopics, error));
        }
        let ended = client.topic().await.map(drop);
        client.finish(ended).await
    };
    suite.with_room(attempt).await
}

#[test]
fn the_topics_of_finished_cases_are_deleted_when_the_cluster_has_no_room() {
    on_simulated_broker(async |suite| {
        let (finished, running) = (Client::new(suite, None), Client::new(suite, None));
        let old = finished.topic().await.unwrap();
        let shared = finished.empty_topic().await.unwrap();
        let in_use = running.topic().await.unwrap();
        assert!(finished.finish(Ok(())).await.is_none());

        assert!(problem_without_room(suite, 0).await.is_none());
        assert_eq!(running.describe(&old.name).await.unwrap().error(), None);

        assert!(problem_without_room(suite, 1).await.is_none());
        running.await_deletion(&old).await.unwrap();
        for kept in [shared, in_use] {
            assert_eq!(running.describe(&kept.name).await.unwrap().error(), None);
        }

        let problem = problem_without_room(suite, 2).await.unwrap();
        assert_eq!(problem.status, Status::Fails);
        assert!(problem.message.ends_with("its limit on partitions"));
    });
}

#[test]
fn a_case_that_waits_in_vain_names_its_limit() {
    on_simulated_broker(async |suite| {
        let not_ready = edits::refuse(ApiKey::Produce, ResponseError::NotEnoughReplicas);
        for (name, alteration) in [
            ("produce/acks-1", not_ready),
            ("produce/acks-1", edits::lose("a")),
            (
                "list-offsets/empty-log",
                edits::add(ApiKey::ListOffsets, "offset", 1),
            ),
        ] {
            let case = cases::all().find(|case| case.name() == name).unwrap();
            let client = Client::new(suite, None);
            client.alter(alteration);
            let message = (case.run)(&client).await.unwrap_err().message_with_limit();
            assert!(message.ends_with("15s (--response-limit)"), "{message}");
        }
    });
}

#[test]
fn each_case_has_an_alteration_or_cannot_fail() {
    let without = cases::all().map(Case::name);
    let without = BTreeSet::from_iter(without.filter(|name| table::of(name).is_none()));
    let listed = table::ONLY_DIFFER.iter().chain(table::UNSUPPORTED);
    assert_eq!(without, listed.map(|&name| name.to_owned()).collect());
}
