//! Properties of all drawn plans.

use std::collections::BTreeSet;

use crate::draw::style::{aimed_theme, draw_theme};
use crate::draw::style_test::real;
use crate::draw::{Capabilities, Exclusion, Streams, Validator, draw, draw_trial};
use crate::{Facts, Plan, Service};
use harness_base::flag::{Need, Setting, Settings, Shrink, Theme, Timer};
use harness_kafka::wire::odd::Oddity;
use harness_workload::clients::Acks;
use nemesis_core::wire::Request;
use nemesis_core::{Action, FaultKind, Platform, Target, Trigger, WireFault};

use harness_options::flags::*;
use harness_options::{DurabilityName, RunOptions};

pub(super) fn simulated() -> Capabilities {
    Capabilities {
        kinds: FaultKind::offered(Platform::Sim).collect(),
        timers: vec![Timer::new("session-ms", 500..=9_000)],
        flags: ALL,
        is_simulated: true,
        ..Capabilities::default()
    }
}

pub(super) fn facts(settings: &Settings) -> Facts {
    let (run, mut facts) = (RunOptions::new(settings.clone()), Facts::default());
    (facts.brokers, facts.partitions) = (run.get(&BROKERS), run.partitions().unsigned_abs());
    facts.replicas = run.replication_factor().unsigned_abs().into();
    facts.min_isr = run.min_insync_replicas().unsigned_abs();
    facts.syncs = run.durability() == DurabilityName::Fsync;
    facts.requests = vec![Request::Produce, Request::Fetch];
    facts.idle_partitions = run.get(&IDLE_PARTITIONS).unsigned_abs();
    facts.delivery_timeout_ms = run.get(&DELIVERY_TIMEOUT).as_millis() as u64;
    facts
}

/// Refuses a few plans, as a real cluster's flags do.
pub(super) struct Cluster;

impl Validator for Cluster {
    fn facts(&self, settings: &Settings) -> Result<Facts, String> {
        Ok(facts(settings))
    }

    fn validate(&self, plan: &Plan) -> Result<(), String> {
        match plan.settings.get(&ACKS) {
            Acks::Zero => Err("acks=0 is refused".to_owned()),
            _ => Ok(()),
        }
    }
}

pub(super) fn plans(cluster: &Capabilities) -> Vec<Plan> {
    let plan = |seed| draw(seed, cluster, &Cluster).expect("a plan");
    (0..2_000).map(plan).collect()
}

#[test]
fn a_plan_depends_on_its_seed_alone() {
    assert_eq!(plans(&simulated()), plans(&simulated()));
}

#[test]
fn every_plan_is_one_that_the_cluster_must_survive() {
    for plan in [simulated(), real()].iter().flat_map(plans) {
        assert!(facts(&plan.settings).promises(&plan), "{plan:?}");
        assert_eq!(Cluster.validate(&plan), Ok(()));
        for timing in plan.chains.iter().flat_map(|chain| &chain.faults) {
            let fault = &plan.faults[timing.fault as usize - 1];
            assert!(
                fault.action.kind().can_be_chained(),
                "{fault:?} in {plan:?}"
            );
        }
    }
}

#[test]
fn every_error_code_is_one_that_kafka_returns_for_its_request() {
    let mut of_fetches = 0;
    for fault in plans(&simulated()).iter().flat_map(|plan| &plan.faults) {
        if let Action::Wire { wire, .. } = fault.action
            && let WireFault::ErrorCode { request, error, .. } = wire
        {
            assert!(request.can_fail_with(error), "{fault:?}");
            of_fetches += usize::from(request == Request::Fetch);
        }
    }
    assert!(of_fetches > 10, "{of_fetches}");
}

#[test]
fn every_offered_kind_is_drawn_and_no_other() {
    let few = vec![FaultKind::Pause, FaultKind::Partition, FaultKind::ErrorCode];
    for kinds in [simulated().kinds, few] {
        let mut cluster = simulated();
        cluster.kinds = kinds;
        let drawn = BTreeSet::from_iter(plans(&cluster).iter().flat_map(Plan::kinds));
        assert_eq!(drawn, BTreeSet::from_iter(cluster.kinds));
    }
}

#[test]
fn no_election_follows_a_power_loss_in_its_chain() {
    use FaultKind::{ElectLeaders, HoldRequest, Kill, LoseUnsynced, PowerLossAtPoint};
    let mut cluster = simulated();
    cluster.is_simulated = false;
    cluster.kinds = vec![
        ElectLeaders,
        HoldRequest,
        Kill,
        LoseUnsynced,
        PowerLossAtPoint,
    ];
    let mut before_power_losses = 0;
    for plan in plans(&cluster) {
        for chain in &plan.chains {
            let kind = |step: usize| {
                plan.faults[chain.faults[step].fault as usize - 1]
                    .action
                    .kind()
            };
            let steps = 0..chain.faults.len();
            let Some(power_loss) = steps.clone().find(|&step| kind(step).loses_unsynced()) else {
                continue;
            };
            for election in steps.filter(|&step| kind(step) == ElectLeaders) {
                assert!(election < power_loss, "{plan:?}");
                let ends_with_it = election + 1 == power_loss
                    && chain.faults[election].until == Some(Trigger::NextFault);
                let has_ended = chain.faults[election + 1].when == Trigger::PreviousHealed;
                assert!(ends_with_it || has_ended, "{plan:?}");
                before_power_losses += 1;
            }
        }
    }
    assert!(before_power_losses > 100);
}

#[test]
fn any_eight_seeds_in_a_row_have_several_plans_at_disk_points() {
    let mut cluster = simulated();
    cluster.is_simulated = false;
    cluster.kinds = FaultKind::every().collect();
    let themes = Vec::from_iter((0..2_000).map(|seed| aimed_theme(&cluster, seed)));
    for themes in themes.windows(8) {
        let at_points = themes
            .iter()
            .filter(|theme| **theme == Some(Theme::DiskPoints));
        assert!((2..=4).contains(&at_points.count()), "{themes:?}");
        assert!(themes.contains(&None), "{themes:?}");
    }
}

#[test]
fn a_fixed_setting_is_never_drawn() {
    let mut cluster = simulated();
    cluster.fixed = vec![ACKS.name, DURABILITY.name, PARTITIONS.name];
    for plan in plans(&cluster) {
        assert!(
            plan.settings
                .iter()
                .all(|it| !cluster.fixed.contains(&it.flag.name))
        );
    }
}

#[test]
fn consecutive_seeds_share_their_cluster() {
    let mut cluster = simulated();
    (cluster.seeds_per_cluster, cluster.is_simulated) = (8, false);
    let timers = Vec::from_iter(
        plans(&cluster)
            .iter()
            .map(|it| it.settings.get(&BROKER_CONFIG)),
    );
    assert!(
        timers
            .chunks(8)
            .all(|it| it.iter().all(|one| *one == it[0]))
    );
    assert!(BTreeSet::from_iter(timers).len() > 100);
}

#[test]
fn some_plans_have_a_compacted_topic_and_all_do_on_request() {
    let has_timers = |plan: &Plan| {
        plan.settings
            .get(&TOPIC_CONFIG)
            .iter()
            .any(|it| it.0 == "delete.retention.ms")
    };
    let compacts = |plan: &Plan| plan.settings.get(&COMPACTION);
    let mut cluster = simulated();
    let drawn = plans(&cluster);
    assert!(drawn.iter().all(|it| compacts(it) == has_timers(it)));
    // That is 15 % of the sparse plans, and 40 % of the dense ones and of those about disks.
    assert!((400..600).contains(&drawn.iter().filter(|it| compacts(it)).count()));
    cluster.given.set(&COMPACTION, true);
    assert!(plans(&cluster).iter().all(has_timers));
}

#[test]
fn a_dry_run_names_every_topic_setting_that_is_drawn() {
    let mut real = simulated();
    real.is_simulated = false;
    let plans = [plans(&simulated()), plans(&real)].concat();
    let settings = plans
        .iter()
        .flat_map(|plan| plan.settings.get(&TOPIC_CONFIG));
    let drawn = BTreeSet::from_iter(settings.map(|(name, _)| name));
    assert_eq!(drawn, DRAWN_TOPIC_SETTINGS.map(str::to_owned).into());
}

/// A stored run is replayed from the text of its settings.
#[test]
fn every_drawn_flag_occurs_and_the_command_line_takes_its_values() {
    let mut real = simulated();
    real.is_simulated = false;
    let plans = [plans(&simulated()), plans(&real)].concat();
    let settings = Vec::from_iter(plans.iter().flat_map(|plan| plan.settings.iter()));
    for flag in ALL.iter().filter(|flag| flag.draw.is_some()) {
        let values = settings.iter().filter(|it| it.is(flag));
        let words = BTreeSet::from_iter(values.map(ToString::to_string));
        assert!(!words.is_empty(), "--{} is never drawn", flag.name);
        for word in words.iter().take(3).chain(words.last()) {
            let parsed = RunOptions::parsed([word.clone()]).expect(word);
            assert_eq!(parsed.words(), std::slice::from_ref(word));
        }
    }
}

/// Whether a range such as `1 to 9` or `all, 1 or 0` has a value; `None` for a range in words.
fn is_in_range(range: &str, setting: &Setting) -> Option<bool> {
    let number = |text: &str| setting.flag.canonical(text).parse::<f64>().ok();
    if let Some((least, most)) = range.split_once(" to ") {
        let most = most.split(',').next()?;
        return Some((number(least)?..=number(most)?).contains(&number(&setting.text)?));
    }
    let (others, last) = range.split_once(" or ")?;
    let mut values = others.split(", ").chain([last]);
    Some(setting.flag.is_switch() || values.any(|value| value == setting.text))
}

#[test]
fn the_help_states_the_range_of_every_drawn_value() {
    let mut real = simulated();
    real.is_simulated = false;
    let plans = [plans(&simulated()), plans(&real)].concat();
    let mut checked = BTreeSet::new();
    for setting in plans.iter().flat_map(|plan| plan.settings.iter()) {
        let range = setting.flag.drawn_range;
        let range = range.unwrap_or_else(|| panic!("{setting} is drawn, but has no range"));
        if let Some(is_in_range) = is_in_range(range, setting) {
            assert!(is_in_range, "{setting} is not {range}");
            checked.insert(setting.flag.name);
        }
    }
    assert!(checked.len() >= 35, "{checked:?}");
}

#[test]
fn a_given_time_is_the_length_of_every_plan_whose_faults_fit_into_it() {
    let mut cluster = simulated();
    cluster.least_time_ms = Some(20_000);
    let mut fitting = 0;
    for (plan, drawn) in plans(&cluster).iter().zip(plans(&simulated())) {
        assert_eq!(plan.faults, drawn.faults);
        if plan.end_ms() <= 19_000 {
            assert_eq!(plan.time_ms, 20_000);
            fitting += 1;
        }
    }
    assert!(fitting > 1_000, "{fitting}");
}

#[test]
fn a_definition_names_only_oddities_and_values_that_exist() {
    for flag in ALL {
        for need in flag.needs {
            if let Need::Without(name) = need {
                assert!(Oddity::ALL.iter().any(|it| it.name() == *name), "{name}");
            }
        }
        if let Shrink::To(text) | Shrink::WithTime(text) = flag.shrink {
            assert!(flag.setting(text).is_ok(), "--{}={text}", flag.name);
        }
    }
}

#[test]
fn an_application_and_its_guarantee_are_not_optional() {
    let words = "--exec=app --guarantee=exactly-once --in-order --acks=1".split(' ');
    let options = RunOptions::parsed(words.map(str::to_owned)).unwrap();
    let plan = Plan {
        settings: options.settings,
        ..Plan::default()
    };
    let changes = crate::cause::changes(&plan).into_iter();
    assert_eq!(
        Vec::from_iter(changes.map(|change| change.description)),
        ["without --acks=1"]
    );
}

#[test]
fn what_a_cluster_has_refused_is_not_drawn_again() {
    let count = |cluster: &Capabilities, part: &str| {
        let words = plans(cluster)
            .into_iter()
            .flat_map(|it| it.settings.words());
        words.filter(|it| it.contains(part)).count()
    };
    let mut cluster = simulated();
    assert!(count(&cluster, "segment.ms") > 0);
    cluster.excluded = vec![Exclusion::of_values(&TOPIC_CONFIG, "segment.ms")];
    assert_eq!(count(&cluster, "segment.ms"), 0);
    assert!(count(&cluster, "retention.bytes") > 0);
}

#[test]
fn workloads_share_the_brokers_and_faults_of_their_run_and_must_survive_them() {
    let mut cluster = simulated();
    (cluster.is_simulated, cluster.secondaries) = (false, 2);
    // A plan at disk points has no further workloads.
    cluster.kinds.retain(|kind| !kind.is_at_points());
    let brokers = |it: &Plan| {
        (
            it.settings.get(&BROKER_CONFIG),
            it.settings.get(&DURABILITY),
        )
    };
    for seed in 0..300 {
        let trial = draw_trial(seed, &cluster, &Cluster).expect("a plan");
        assert_eq!(trial.secondaries.len(), 2);
        for other in trial.secondaries.iter().map(|it| &it.plan) {
            assert_eq!(
                (&other.faults, brokers(other)),
                (&trial.plan.faults, brokers(&trial.plan))
            );
            assert!(
                other.settings != trial.plan.settings && facts(&other.settings).promises(other)
            );
        }
    }
}

#[test]
fn half_of_the_plans_aim_at_services_and_only_a_durable_one_can_lose_data() {
    let mut cluster = simulated();
    let kinds = FaultKind::offered(Platform::Docker).filter(|it| !it.is_of_application());
    (cluster.kinds, cluster.is_simulated) = (kinds.collect(), false);
    cluster.services = [("cache", false), ("store", true)]
        .map(|(name, is_durable)| Service::new(name.to_owned(), true, is_durable))
        .into();
    let (plans, mut drawn) = (plans(&cluster), BTreeSet::new());
    let aims = plans.iter().filter(|plan| {
        assert!(facts(&plan.settings).promises(plan), "{plan:?}");
        let aimed = Vec::from_iter(plan.faults.iter().filter_map(|it| {
            let kind = it.action.kind();
            match it.action.target() {
                Some(Target::Service { name, .. }) => Some(format!("{name} {kind}")),
                _ => kind.is_of_http().then(|| kind.to_string()),
            }
        }));
        drawn.extend(aimed.clone());
        aimed.len() > 2
    });
    assert!((900..1100).contains(&aims.count()));
    for kind in [
        "pause",
        "reset",
        "partition",
        "half-open",
        "latency",
        "slow-disk",
    ] {
        assert!(drawn.contains(&format!("cache {kind}")), "{kind}");
    }
    for kind in [
        "kill",
        "stop",
        "lose-unsynced",
        "torn-writes",
        "disk-full",
        "sync-error",
    ] {
        assert!(drawn.contains(&format!("store {kind}")), "{kind}");
        assert!(!drawn.contains(&format!("cache {kind}")), "{kind}");
    }
    assert!(!drawn.contains("store bit-flip"));
    cluster.kinds = vec![FaultKind::Kill];
    cluster.services.pop();
    let calm = self::plans(&cluster)
        .into_iter()
        .filter(|it| it.faults.is_empty());
    assert!(calm.count() < 100);
    assert_eq!(drawn.iter().filter(|it| it.starts_with("http-")).count(), 5);
}

fn kills_during_refusal(plan: &Plan, refused: Request) -> bool {
    plan.faults.windows(2).any(|pair| {
        matches!(pair[0].action, Action::Wire { wire, .. } if wire.share() == Some((refused, 100)))
            && pair[1].action.kind() == FaultKind::ApplicationKill
            && pair[0].holds_around(&pair[1])
    })
}

#[test]
fn every_plan_for_an_aggregation_kills_it_while_it_cannot_commit() {
    use crate::draw::application::{Application, KINDS};
    let application = Application {
        consumes: true,
        produces: true,
        aggregates: true,
        ..Application::default()
    };
    let cluster = Capabilities {
        kinds: KINDS.to_vec(),
        application: Some(application),
        ..Capabilities::default()
    };
    for pair in plans(&cluster).windows(2) {
        assert!(
            pair.iter()
                .all(|plan| kills_during_refusal(plan, Request::OffsetCommit))
        );
        assert!(
            pair.iter()
                .any(|plan| kills_during_refusal(plan, Request::Produce))
        );
    }
}

#[test]
fn every_plan_for_a_sink_kills_it_while_its_database_is_silent() {
    use crate::draw::application::{Application, KINDS, KINDS_FOR_SERVICES};
    let database = crate::Service::new("postgres".to_owned(), false, false);
    let application = Application {
        consumes: true,
        services: vec![database],
        ..Application::default()
    };
    let cluster = Capabilities {
        kinds: [&KINDS[..], &KINDS_FOR_SERVICES].concat(),
        application: Some(application),
        ..Capabilities::default()
    };
    for plan in plans(&cluster) {
        let is_hit = |fault: &nemesis_core::Fault| format!("{fault:?}").contains("postgres");
        let is_killed_meanwhile = plan.faults.windows(2).any(|pair| {
            let (silence, kill) = (&pair[0], &pair[1]);
            is_hit(silence)
                && kill.action.kind() == FaultKind::ApplicationKill
                && kill.at_ms < silence.at_ms + silence.for_ms
        });
        assert!(is_killed_meanwhile, "{plan:?}");
        // It is not declared durable, so it may lose its data in a restart.
        let mut kinds = plan.faults.iter().filter(|fault| is_hit(fault));
        let restarts = [FaultKind::Kill, FaultKind::Stop];
        assert!(kinds.all(|fault| !restarts.contains(&fault.action.kind())));
    }
}

#[test]
fn any_two_plans_for_an_application_refuse_its_writes_depose_its_leader_and_kill_it() {
    use crate::draw::application::{Application, KINDS};
    let (mut cluster, mut application) = (Capabilities::default(), Application::default());
    application.outputs = vec!["out".to_owned()];
    application.topics = vec!["out".to_owned(), "in".to_owned()];
    (application.consumes, application.produces) = (true, true);
    (cluster.kinds, cluster.application) = (KINDS.to_vec(), Some(application));
    let plans = plans(&cluster);
    for pair in plans.windows(2) {
        let has = |kind| pair.iter().any(|it| it.kinds().contains(&kind));
        assert!(
            [
                FaultKind::ErrorCode,
                FaultKind::Partition,
                FaultKind::ApplicationKill
            ]
            .into_iter()
            .all(has)
        );
        for refused in [Request::Produce, Request::OffsetCommit] {
            assert!(
                pair.iter().any(|plan| kills_during_refusal(plan, refused)),
                "{pair:?}"
            );
        }
        let aimed = pair[0]
            .faults
            .iter()
            .filter(|it| it.action.names_a_partition());
        assert!(
            aimed.into_iter().all(|it| it.topic.is_some()),
            "{:?}",
            pair[0]
        );
        let schedule = nemesis_core::Schedule::new(
            0,
            nemesis_core::ScheduleSpec::new(Vec::new(), 3, 6, 0),
            pair[0].faults.clone(),
        );
        let text = harness_options::schedules::to_toml(&schedule, &pair[0].chains, &[]);
        let file =
            harness_options::schedules::ScheduleFile::parse("plan", text).expect("it is read back");
        assert_eq!(file.faults(), pair[0].faults);
    }
    assert_eq!(
        BTreeSet::from_iter(plans.iter().flat_map(Plan::kinds)).len(),
        KINDS.len()
    );
}

#[test]
fn some_chains_follow_one_broker_and_shrinking_keeps_them_on_it() {
    let same = Target::Replica {
        which: nemesis_core::Replica::Same,
    };
    let first_roles = |plan: &Plan| {
        let first_role = |episode: &Vec<u32>| {
            let actions = episode
                .iter()
                .map(|id| &plan.faults[*id as usize - 1].action);
            let mut targets = actions.filter_map(|action| action.target());
            targets.find(|target| target.is_role()).cloned()
        };
        Vec::from_iter(plan.episodes().iter().filter_map(first_role))
    };
    let follows = |plan: &&Plan| {
        let mut faults = plan.faults.iter();
        faults.any(|fault| fault.action.target() == Some(&same))
    };
    let plans = plans(&simulated());
    assert!(plans.iter().filter(follows).count() > 250);
    // The count above falls with each new theme. The share within its own theme must not.
    let cluster = simulated();
    let mut of_replication = Vec::new();
    for (seed, plan) in (0..).zip(&plans) {
        if draw_theme(&cluster, &mut Streams::of(seed)) == Theme::Replication {
            of_replication.push(plan);
        }
    }
    let following = of_replication.iter().copied().filter(follows).count();
    let all = of_replication.len();
    assert!(following > all / 2, "{following} of {all}");
    for plan in plans.iter().filter(follows).take(100) {
        assert!(!first_roles(plan).contains(&same), "{plan:?}");
        for fault in &plan.faults {
            let smaller = plan.without(&[fault.id]);
            assert!(!first_roles(&smaller).contains(&same), "{smaller:?}");
        }
    }
}

#[test]
fn some_clients_fail_just_before_a_broker() {
    let mut count = 0;
    for plan in plans(&simulated()) {
        let action = |id: u32| &plan.faults[id as usize - 1].action;
        let pairs = plan.chains.iter().flat_map(|chain| chain.faults.windows(2));
        let are_simultaneous = |pair: &&[nemesis_core::Timing]| {
            action(pair[0].fault).kind().is_of_clients()
                && action(pair[1].fault).kind().stops_brokers()
                && pair[1].when == Trigger::PreviousFault
                && pair[1].wait_ms <= 5
        };
        count += usize::from(pairs.filter(are_simultaneous).count() > 0);
    }
    assert!(count > 300, "{count}");
}

/// A cluster with shared storage, whose groups live on the brokers' disks.
struct Diskless;

impl Validator for Diskless {
    fn facts(&self, settings: &Settings) -> Result<Facts, String> {
        let has_group = settings.get(&MEMBERS) > Some(0);
        Ok(Facts {
            has_shared_storage: true,
            needs_coordinators_disks: has_group,
            syncs: !has_group,
            ..facts(settings)
        })
    }

    fn validate(&self, _plan: &Plan) -> Result<(), String> {
        Ok(())
    }
}

#[test]
fn with_shared_storage_disks_are_often_wiped_but_never_under_a_coordinator_that_needs_them() {
    let cluster = Capabilities {
        kinds: vec![FaultKind::Kill, FaultKind::LoseUnsynced, FaultKind::NewDisk],
        has_shared_storage: true,
        is_simulated: false,
        ..simulated()
    };
    let mut wipes = 0;
    for seed in 0..200 {
        let plan = draw(seed, &cluster, &Diskless).expect("a plan");
        let kinds = plan.kinds();
        wipes += u32::from(kinds.contains(&FaultKind::NewDisk));
        let only_kills = kinds.iter().all(|kind| *kind == FaultKind::Kill);
        let has_group = plan.settings.get(&MEMBERS) > Some(0);
        assert!(only_kills || !has_group, "{plan:?}");
    }
    assert!(wipes >= 45, "{wipes}");
}
