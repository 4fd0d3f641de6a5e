//! Every legal value of every argument that is a name, a list or a switch is drawn.

use std::collections::BTreeSet;

use harness_base::flag::Settings;
use harness_options::RunOptions;
use nemesis_core::wire::Request;
use nemesis_core::{Action, FaultKind};
use serde_json::{Value as Json, json};

use super::style_test::real;
use super::tests::facts;
use super::{Capabilities, Validator, draw};
use crate::{Facts, Plan};

const OF_CLIENTS: &str = "produce fetch list-offsets metadata offset-commit offset-fetch heartbeat \
    consumer-group-heartbeat join-group sync-group leave-group find-coordinator init-producer-id \
    add-partitions-to-txn add-offsets-to-txn txn-offset-commit end-txn offset-for-leader-epoch \
    replica-fetch broker-heartbeat alter-partition write-txn-markers";
const HELD: &str = "replica-fetch controller-fetch broker-heartbeat alter-partition \
    write-txn-markers replica-add-partitions-to-txn";
const SWITCH: &str = "true false";

/// The kinds, their argument, and its values. A list is sorted and joined by `+`.
#[rustfmt::skip]
const LEGAL: &[(&str, &str, &str)] = &[
    ("partition", "shape", "isolate halves bridge ring"),
    ("partition one-way", "spares", "none replication controller"),
    ("partition one-way port-partition", "clients", SWITCH),
    ("one-way", "deaf", SWITCH),
    ("one-way port-partition", "only", "replication controller controller+replication"),
    ("client-partition", "shape", "clients all-clients"),
    ("reset half-open", "listeners", "client replication controller client+replication \
        client+controller controller+replication client+controller+replication"),
    ("drop-response delay-response delay-request duplicate-request", "request", OF_CLIENTS),
    ("error-code", "lie", "not-leader timed-out too-few-replicas"),
    ("hold-request hold-response", "request", HELD),
    ("hold-response", "response", "any records empty error diverging-epoch"),
    ("reassign", "change", "move-follower move-leader add-replica remove-replica cancel \
        away-and-back"),
    ("elect-leaders", "coordinators", SWITCH),
    ("blackout power-loss-at-point", "torn", SWITCH),
];

/// A cluster like Apache Kafka's, whose clients send what their settings imply.
struct Cluster;

impl Validator for Cluster {
    fn facts(&self, settings: &Settings) -> Result<Facts, String> {
        let run = RunOptions::new(settings.clone());
        let mut facts = facts(settings);
        facts.is_started_here = true;
        facts.has_group = run.has_group();
        facts.transactions = run.get(&harness_options::flags::TRANSACTIONS);
        facts.requests = run.requests_of_clients();
        facts.requests.extend(run.requests_of_brokers());
        (facts.requests).extend([Request::BrokerHeartbeat, Request::AlterPartition]);
        Ok(facts)
    }

    fn validate(&self, _: &Plan) -> Result<(), String> {
        Ok(())
    }
}

fn text(value: &Json) -> Option<String> {
    match value {
        Json::String(name) => Some(name.clone()),
        Json::Bool(switch) => Some(switch.to_string()),
        Json::Array(list) if list.is_empty() => Some("none".to_owned()),
        Json::Array(list) => {
            let names: BTreeSet<&str> = list.iter().map(Json::as_str).collect::<Option<_>>()?;
            Some(Vec::from_iter(names).join("+"))
        }
        _ => None,
    }
}

fn values_of(action: &Action) -> Vec<String> {
    let mut fields = json!(action);
    // The file of a schedule leaves this default out.
    if let Action::Wire { wire, .. } = action {
        fields["request"] = json!(wire.share().map(|(request, _)| request));
    }
    let fields = fields.as_object().expect("a table").iter();
    let kind = action.kind();
    let value = |(name, value)| Some(format!("{kind} {name} {}", text(value)?));
    fields.filter_map(value).collect()
}

#[test]
fn every_legal_value_is_drawn_and_meets_a_second_fault_if_its_kind_can() {
    let (mut alone, mut beside_another) = (BTreeSet::new(), BTreeSet::new());
    let cluster = real();
    for seed in 0..20_000 {
        let plan = draw(seed, &cluster, &Cluster).expect("a plan");
        for episode in plan.episodes() {
            let actions = episode
                .iter()
                .map(|id| &plan.faults[*id as usize - 1].action);
            match episode.len() {
                1 => alone.extend(actions.flat_map(values_of)),
                _ => beside_another.extend(actions.flat_map(values_of)),
            }
        }
    }
    let mut missing = Vec::new();
    for (kinds, argument, values) in LEGAL {
        for kind in kinds.split_whitespace() {
            let stays_alone = !kind.parse::<FaultKind>().expect("a kind").can_be_chained();
            for value in values.split_whitespace() {
                let wanted = format!("{kind} {argument} {value}");
                if !(beside_another.contains(&wanted) || stays_alone && alone.contains(&wanted)) {
                    missing.push(wanted);
                }
            }
        }
    }
    assert_eq!(missing, [""; 0]);
}

#[test]
fn a_single_broker_gets_the_network_faults_that_concern_its_clients() {
    let mut given = Settings::default();
    given.set(&harness_options::flags::BROKERS, 1);
    struct Single(Settings);
    impl Validator for Single {
        fn facts(&self, settings: &Settings) -> Result<Facts, String> {
            Ok(facts(&self.0.with(settings)?))
        }

        fn validate(&self, _: &Plan) -> Result<(), String> {
            Ok(())
        }
    }
    let cluster = Capabilities {
        given: given.clone(),
        fixed: vec![harness_options::flags::BROKERS.name],
        ..real()
    };
    let single = Single(given);
    let plans = (0..2_000).map(|seed| draw(seed, &cluster, &single).expect("a plan"));
    let kinds = plans.flat_map(|plan| plan.kinds());
    let of_links =
        BTreeSet::from_iter(kinds.filter(|kind| kind.is_of_links()).map(FaultKind::name));
    let expected = "bandwidth client-partition half-open latency loss reorder reset trickle";
    assert_eq!(of_links, expected.split(' ').collect());
}
