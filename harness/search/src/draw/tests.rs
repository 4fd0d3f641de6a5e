//! Properties of all drawn plans.

use std::collections::BTreeSet;

use nemesis::Platform;
use nemesis::wire::Request;

use super::*;

fn offer() -> Offer {
    Offer {
        kinds: FaultKind::offered(Platform::Sim).collect(),
        timers: vec![Timer::new("session-ms", 500..=9_000)],
        is_simulated: true,
        ..Offer::default()
    }
}

fn facts(settings: &[String]) -> Facts {
    let plan = Plan {
        settings: settings.to_vec(),
        ..Plan::default()
    };
    let number = |name| plan.setting(name).and_then(|it| it.parse::<u32>().ok());
    let replicas = number("replication-factor").unwrap_or(3);
    Facts {
        brokers: number("brokers").unwrap_or(3),
        partitions: number("partitions").unwrap_or(3),
        replicas,
        min_isr: number("min-insync-replicas").unwrap_or(replicas.min(2)),
        syncs: plan.setting("durability").is_none(),
        requests: vec![Request::Produce, Request::Fetch],
        ..Facts::default()
    }
}

/// Refuses a few plans, as a real cluster's flags do.
struct Cluster;

impl Validator for Cluster {
    fn facts(&self, settings: &[String]) -> Result<Facts, String> {
        Ok(facts(settings))
    }

    fn validate(&self, plan: &Plan) -> Result<(), String> {
        match plan.setting("acks") {
            Some("0") => Err("acks=0 is refused".to_owned()),
            _ => Ok(()),
        }
    }
}

fn plans(offer: &Offer) -> Vec<Plan> {
    let plan = |seed| draw(seed, offer, &Cluster).expect("a plan");
    (0..2_000).map(plan).collect()
}

#[test]
fn a_plan_depends_on_its_seed_alone() {
    assert_eq!(plans(&offer()), plans(&offer()));
}

#[test]
fn every_plan_is_one_that_the_cluster_must_survive() {
    for plan in plans(&offer()) {
        assert!(facts(&plan.settings).promises(&plan), "{plan:?}");
        assert_eq!(Cluster.validate(&plan), Ok(()));
        let chained = plan.faults.iter().filter(|it| plan.timing(it.id).is_some());
        assert!(
            chained
                .into_iter()
                .all(|it| it.action.kind().can_be_chained())
        );
    }
}

#[test]
fn every_offered_kind_is_drawn_and_no_other() {
    let few = vec![FaultKind::Pause, FaultKind::Partition, FaultKind::ErrorCode];
    for kinds in [offer().kinds, few] {
        let offer = Offer { kinds, ..offer() };
        let drawn = BTreeSet::from_iter(plans(&offer).iter().flat_map(Plan::kinds));
        assert_eq!(drawn, BTreeSet::from_iter(offer.kinds));
    }
}

#[test]
fn a_fixed_setting_is_never_drawn() {
    let fixed = ["acks", "durability", "partitions"]
        .map(str::to_owned)
        .to_vec();
    let offer = Offer { fixed, ..offer() };
    for plan in plans(&offer) {
        assert!(offer.fixed.iter().all(|name| plan.setting(name).is_none()));
    }
}

#[test]
fn consecutive_seeds_share_their_cluster() {
    let offer = Offer {
        seeds_per_cluster: 8,
        ..offer()
    };
    let plans = plans(&offer);
    let timers = Vec::from_iter(plans.iter().map(|it| it.setting("broker-config")));
    assert!(
        timers
            .chunks(8)
            .all(|it| it.iter().all(|one| *one == it[0]))
    );
    assert!(BTreeSet::from_iter(timers).len() > 100);
}

#[test]
fn some_plans_have_a_compacted_topic_and_all_do_on_request() {
    let has_timers = |plan: &Plan| plan.setting("topic-config").is_some();
    let compacts = |plan: &Plan| plan.settings.iter().any(|it| it == "--compaction");
    let drawn = plans(&offer());
    assert!(drawn.iter().all(|it| compacts(it) == has_timers(it)));
    assert!((200..400).contains(&drawn.iter().filter(|it| compacts(it)).count()));
    let offer = Offer {
        has_compaction: true,
        ..offer()
    };
    assert!(plans(&offer).iter().all(has_timers));
}
