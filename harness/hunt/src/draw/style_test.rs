//! Properties of dense plans, of mutated chains, and of outages that outlast clients.

use std::collections::BTreeSet;

use harness_base::flag::{AnyFlag as _, Settings, Theme};
use harness_options::flags::{
    CLIENT_COMMAND, CLIENT_FEATURES, IDLE_PARTITIONS, PARTITIONS, REPLICATION_FACTOR, TRANSACTIONS,
};
use nemesis_core::wire::Request;
use nemesis_core::{Action, Chain, FaultKind, Platform, Trigger};

use super::application::{Application, KINDS};
use super::style::{Style, draw_style};
use super::tests::{Cluster, facts, plans, simulated};
use super::{Capabilities, Streams, Validator, draw};
use crate::{Facts, Plan};

pub(super) fn real() -> Capabilities {
    // A hunt refuses `--nemesis upgrade` before it draws a plan.
    let kinds = FaultKind::offered(Platform::Docker).filter(|kind| *kind != FaultKind::Upgrade);
    Capabilities {
        kinds: Vec::from_iter(kinds.filter(|kind| !kind.is_of_application())),
        is_simulated: false,
        ..simulated()
    }
}

fn style_of(seed: u64, cluster: &Capabilities) -> Style {
    draw_style(cluster, &mut Streams::of(seed))
}

fn dense_plans(cluster: &Capabilities) -> Vec<Plan> {
    let numbered = (0..).zip(plans(cluster));
    let dense = numbered.filter(|(seed, _)| style_of(*seed, cluster).is_dense);
    dense.map(|(_, plan)| plan).collect()
}

fn actions_of<'a>(plan: &'a Plan, chain: &Chain) -> Vec<&'a Action> {
    let ids = chain.faults.iter().map(|timing| timing.fault as usize);
    ids.map(|id| &plan.faults[id - 1].action).collect()
}

#[test]
fn any_ten_plans_on_a_real_cluster_include_dense_and_sparse_ones() {
    let cluster = real();
    let are_dense = Vec::from_iter((0..2_000).map(|seed| style_of(seed, &cluster).is_dense));
    for ten in are_dense.windows(10) {
        let dense = ten.iter().filter(|is_dense| **is_dense).count();
        assert!((2..=6).contains(&dense), "{ten:?}");
    }
}

#[test]
fn a_real_cluster_gets_every_theme_but_the_one_that_needs_an_operator() {
    let themes_of = |cluster: Capabilities| {
        let themes = (0..4_000).map(|seed| style_of(seed, &cluster).theme);
        BTreeSet::from_iter(themes.map(|theme| format!("{theme:?}")))
    };
    let missing = &themes_of(simulated()) - &themes_of(real());
    assert_eq!(missing, [format!("{:?}", Theme::LostDisk)].into());
}

#[test]
fn dense_plans_have_transactions_idle_partitions_a_standing_delay_and_elections() {
    for cluster in [simulated(), real()] {
        let dense = dense_plans(&cluster);
        let percent_with = |has: &dyn Fn(&Plan) -> bool| {
            100 * dense.iter().filter(|plan| has(plan)).count() / dense.len()
        };
        assert_eq!(
            percent_with(&|plan| plan.settings.get(&PARTITIONS) >= Some(3)),
            100
        );
        assert!(percent_with(&|plan| plan.settings.get(&TRANSACTIONS)) > 55);
        assert!(percent_with(&|plan| plan.settings.get(&IDLE_PARTITIONS) > 0) > 25);
        for kind in [FaultKind::DelayWatermark, FaultKind::ElectLeaders] {
            assert!(
                percent_with(&|plan| plan.kinds().contains(&kind)) > 70,
                "{kind}"
            );
        }
    }
}

#[test]
fn the_faults_of_different_themes_meet_in_one_chain() {
    use FaultKind::{
        DropResponse, ElectLeaders, HoldRequest, Kill, KillAtPoint, ParkAtPoint, Reassign,
    };
    let mut pairs = BTreeSet::new();
    for plan in plans(&real()) {
        for chain in &plan.chains {
            let kinds = Vec::from_iter(actions_of(&plan, chain).iter().map(|one| one.kind()));
            for first in &kinds {
                pairs.extend(kinds.iter().map(|second| (*first, *second)));
            }
        }
    }
    let kinds = [
        DropResponse,
        ElectLeaders,
        HoldRequest,
        Kill,
        KillAtPoint,
        ParkAtPoint,
        Reassign,
    ];
    for first in kinds {
        for second in kinds {
            assert!(
                pairs.contains(&(first, second)),
                "{first} never meets {second}"
            );
        }
    }
}

#[test]
fn a_mutation_reaches_arguments_that_no_script_draws() {
    let faults = plans(&real()).into_iter().flat_map(|plan| plan.faults);
    let shares = faults.filter_map(|fault| match fault.action {
        Action::Wire { wire, .. } => wire.share(),
        _ => None,
    });
    let percents = BTreeSet::from_iter(shares.map(|(_, percent)| percent));
    assert!(
        percents.first() < Some(&3) && percents.last() > Some(&90),
        "{percents:?}"
    );
}

#[test]
fn no_fault_waits_for_the_end_of_one_that_waits_for_it() {
    use Trigger::{LastFault, PreviousHealed, Recovered};
    for plan in dense_plans(&real()) {
        let pairs = plan.chains.iter().flat_map(|chain| chain.faults.windows(2));
        for pair in pairs.filter(|pair| pair[1].when == PreviousHealed) {
            let end = pair[0].until;
            assert!(
                !matches!(end, Some(LastFault | Recovered)),
                "{:#?}",
                plan.describe()
            );
        }
    }
}

/// A cluster in which the requests between brokers can be intercepted too.
struct WithPeers;

impl Validator for WithPeers {
    fn facts(&self, settings: &Settings) -> Result<Facts, String> {
        let mut facts = facts(settings);
        let of_peers = [Request::AlterPartition, Request::WriteTxnMarkers];
        facts.requests.extend(of_peers);
        Ok(facts)
    }

    fn validate(&self, plan: &Plan) -> Result<(), String> {
        Cluster.validate(plan)
    }
}

#[test]
fn a_script_starts_no_fault_of_peers_while_another_is_in_effect() {
    let cluster = real();
    let mut checked = 0;
    for seed in 0..500 {
        let style = style_of(seed, &cluster);
        if style.theme != Theme::Requests || style.is_mutated {
            continue;
        }
        let plan = draw(seed, &cluster, &WithPeers).expect("a plan");
        let chain = &plan.chains[0];
        for (action, next) in actions_of(&plan, chain).iter().zip(&chain.faults[1..]) {
            if action.is_between_brokers() {
                assert_eq!(next.when, Trigger::PreviousHealed, "{plan:?}");
                checked += 1;
            }
        }
    }
    assert!(checked > 20, "{checked}");
}

fn longest_fault_ms(plan: &Plan) -> u64 {
    let lengths = plan.faults.iter().map(|fault| fault.for_ms);
    lengths.max().unwrap_or(0)
}

fn with_library() -> Capabilities {
    let mut cluster = real();
    cluster.tests_only_library = true;
    cluster.given.set(&CLIENT_COMMAND, "adapter".to_owned());
    let features = CLIENT_FEATURES.setting("produce").expect("a feature");
    cluster.given.insert(features);
    cluster
}

#[test]
fn no_successor_of_a_leader_can_end_the_long_outage_of_a_library() {
    let mut cluster = with_library();
    cluster.kinds = vec![FaultKind::Kill, FaultKind::ErrorCode];
    let mut outages = BTreeSet::new();
    for (seed, plan) in (0..).zip(plans(&cluster)) {
        if style_of(seed, &cluster).outlasts_clients {
            let has_one_replica = plan.settings.get(&REPLICATION_FACTOR) == Some(1);
            outages.insert((has_one_replica, plan.faults[0].action.kind()));
        }
    }
    let expected = [(true, FaultKind::Kill), (false, FaultKind::ErrorCode)];
    assert_eq!(outages, expected.into());
}

#[test]
fn some_outages_of_a_library_outlast_each_of_its_timeouts() {
    let plans = plans(&with_library());
    for ten in plans.windows(10) {
        assert!(ten.iter().any(|plan| longest_fault_ms(plan) >= 10_000));
    }
    let beyond_delivery = plans.iter().filter(|plan| longest_fault_ms(plan) > 30_000);
    let replicas = beyond_delivery.map(|plan| plan.settings.get(&REPLICATION_FACTOR));
    let replicas = BTreeSet::from_iter(replicas);
    assert!(
        replicas.contains(&Some(1)) && replicas.contains(&None),
        "{replicas:?}"
    );
}

#[test]
fn any_eight_plans_of_an_application_outlast_the_default_timeouts_of_its_clients() {
    let cluster = Capabilities {
        kinds: KINDS.to_vec(),
        application: Some(Application::default()),
        ..Capabilities::default()
    };
    for eight in plans(&cluster).windows(8) {
        let longer_than = |ms| {
            eight
                .iter()
                .filter(|plan| longest_fault_ms(plan) > ms)
                .count()
        };
        assert_eq!((longer_than(45_000), longer_than(120_000)), (2, 1));
    }
}

#[test]
fn a_kind_that_the_user_names_alone_is_in_dense_plans_too() {
    for kind in [FaultKind::ElectLeaders, FaultKind::RollingRestart] {
        let mut cluster = real();
        cluster.kinds = vec![kind];
        let dense = dense_plans(&cluster);
        let with_kind = dense.iter().filter(|plan| plan.kinds() == [kind]).count();
        assert!(
            with_kind * 3 > dense.len(),
            "{kind}: {with_kind} of {}",
            dense.len()
        );
    }
}
