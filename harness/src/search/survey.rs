//! Finds out what a hunt may draw on its cluster, and how fast a real cluster reacts.

use std::collections::BTreeSet;

use harness_base::exit::Exit;
use harness_base::flag::{Definition, Need, Setting, Timer};
use harness_run::Features;
use harness_search::draw::Capabilities;
use harness_search::{Plan, Service, Step, Trial};
use nemesis_core::executor::ExecutedFault;
use nemesis_core::{
    Action, Chain, FaultKind, HuntedCluster, Listener, Replica, Shape, Target, Trigger,
};

use super::Refusal;
use super::executor::{Ran, Subject};
use crate::options::{Choice, RunOptions, RuntimeName, flags};
use crate::runs::availability;

/// A real cluster serves this many consecutive seeds before its timers are drawn again.
const SEEDS_PER_CLUSTER: u64 = 12;
/// The longest wait for the failover and the ISR shrink that are measured. Kafka's defaults need up
/// to 45 s.
const MEASURE_WITHIN_MS: u64 = 60_000;

/// The kinds that a hunt draws from, unless the user names some.
pub fn kinds(subject: &Subject) -> Result<Vec<FaultKind>, Refusal> {
    let mut args = subject.args.clone();
    if args.runtime() != RuntimeName::External {
        availability::find_cluster(&mut args).map_err(|why| (Exit::Infrastructure, why))?;
    }
    args.set_nemesis(Vec::new(), Choice::All);
    let all = args.nemesis().0;
    let cluster = match args.runtime() {
        RuntimeName::External => HuntedCluster::External,
        _ if args.is_our_broker() => HuntedCluster::Reference,
        _ => HuntedCluster::OwnTarget,
    };
    let driver = subject.driver.as_ref();
    let is_possible = |kind: &FaultKind| {
        // A blackout is possible with some of the drawn settings.
        subject.is_simulated() && kind.fidelity(args.platform()).is_some()
            || availability::why_not(&args, driver, *kind).is_none()
    };
    Ok(FaultKind::every()
        .filter(|kind| kind.is_hunted(cluster, all.contains(kind)))
        .filter(is_possible)
        .collect())
}

/// The settings of the reference broker that a hunt draws.
fn reference_timers(is_simulated: bool) -> Vec<Timer> {
    let mut timers = vec![
        Timer::new("leader-imbalance-check-interval-seconds", 1..=30),
        Timer::new("replica-fetch-wait-max-ms", 50..=500),
    ];
    let mut election = Timer::new("raft-election-timeout-ms", 400..=700);
    election.is_range = true;
    timers.extend(match is_simulated {
        true => vec![
            Timer::new("broker-session-timeout-ms", 600..=6_000),
            Timer::new("replica-lag-time-max-ms", 300..=3_000),
            election,
        ],
        // A busy machine must not cause elections.
        false => vec![
            Timer::new("broker-session-timeout-ms", 1_500..=5_000),
            Timer::new("replica-lag-time-max-ms", 1_000..=5_000),
        ],
    });
    timers.push(Timer::new("producer-id-expiration-ms", 100..=2_000));
    timers
}

/// Says what may be drawn. A cluster without `features` is taken to have them all.
pub fn capabilities(
    subject: &mut Subject,
    features: Option<Features>,
    kinds: Vec<FaultKind>,
) -> Capabilities {
    let mut cluster = Capabilities::default();
    let args = &subject.args;
    cluster.kinds = kinds;
    let can_reassign = features.is_none_or(|it| it.reassignments);
    cluster
        .kinds
        .retain(|kind| can_reassign || *kind != FaultKind::Reassign);
    cluster.is_simulated = subject.is_simulated();
    cluster.seeds_per_cluster = if cluster.is_simulated {
        1
    } else {
        SEEDS_PER_CLUSTER
    };
    cluster.services = services(args);
    cluster.timers = match args.target_file() {
        _ if args.is_our_broker() => reference_timers(cluster.is_simulated),
        Some(file) if args.runtime() != RuntimeName::External => {
            let timers = file.timers().iter();
            timers
                .map(|(name, range)| Timer::new(name, range.clone()))
                .collect()
        }
        _ => Vec::new(),
    };
    for (name, value) in &args.get(&flags::BROKER_CONFIG) {
        if let Some(at) = cluster.timers.iter().position(|timer| timer.name == *name) {
            cluster.timers.remove(at);
            let ms = value.rsplit('-').next().and_then(|it| it.parse().ok());
            let ms = ms.filter(|_| name.ends_with("ms")).unwrap_or(0);
            cluster.speed.failover_ms = cluster.speed.failover_ms.max(ms);
        }
    }
    cluster.flags = flags::ALL;
    cluster.given = args.settings.clone();
    cluster.given.derive(&flags::COMPACTION, args.compacts());
    if features.is_some_and(|it| !it.idempotence) {
        subject.given.set(&flags::NO_IDEMPOTENCE, true);
    }
    if features.is_some_and(|it| it.active_brokers < args.get(&flags::BROKERS) as usize) {
        cluster.fixed.extend([
            flags::REPLICATION_FACTOR.name,
            flags::MIN_INSYNC_REPLICAS.name,
        ]);
    }
    if !cluster.kinds.contains(&FaultKind::DiskFull) {
        // The only ambush that is drawn fills a disk.
        cluster.fixed.push(flags::AMBUSH.name);
    }
    for flag in flags::ALL {
        let is_possible = flag.needs.iter().all(|it| is_met(*it, args, features));
        if !is_possible || subject.given.is_given(flag) {
            cluster.fixed.push(flag.name);
        }
    }
    cluster.fixed.extend(ruled_out(args));
    cluster
}

/// The flags that a hunt never draws together with those that the user has given.
fn ruled_out(args: &RunOptions) -> Vec<&'static str> {
    let is_any_given = |all: &[&Definition]| all.iter().any(|flag| args.is_given(flag));
    let needs_idempotence = is_any_given(&[&flags::PIPELINE, &flags::ZOMBIES]);
    let mut names = Vec::new();
    if needs_idempotence {
        names.push(flags::NO_IDEMPOTENCE.name);
    }
    if needs_idempotence || is_any_given(&[&flags::REQUEST_TIMEOUT, &flags::OFFSET_RESET]) {
        names.push(flags::ACKS.name);
    }
    // Processors must read every message.
    if args.is_given(&flags::DELETE_RECORDS) {
        names.push(flags::PROCESSORS.name);
    }
    names
}

fn services(args: &RunOptions) -> Vec<Service> {
    let (layout, file) = (args.layout(), args.target_file());
    let service = |name: &String| {
        let is_durable = file.as_ref().is_some_and(|it| it.is_durable(name));
        Service::new(
            name.clone(),
            !layout.without_disk.contains(name),
            is_durable,
        )
    };
    BTreeSet::from_iter(&layout.services)
        .into_iter()
        .map(service)
        .collect()
}

/// A simulated cluster has no `features`, and lacks none.
fn is_met(need: Need, args: &RunOptions, features: Option<Features>) -> bool {
    let has = |feature: fn(Features) -> bool| features.is_none_or(feature);
    match need {
        Need::ReferenceBroker => args.is_our_broker(),
        Need::OwnTopic => !args.is_given(&flags::TOPIC),
        Need::AgingSettings => !args.aging_settings().is_empty(),
        Need::Cleaner => !args.lacks_cleaner(),
        Need::RecordBatches => has(|it| it.record_batches),
        Need::OwnClient => has(|it| it.record_batches) && args.access.tuning.is_empty(),
        Need::Idempotence => has(|it| it.idempotence) && !args.get(&flags::NO_IDEMPOTENCE),
        Need::Transactions => has(|it| it.transactions) && args.idempotence(),
        Need::TransactionVersion2 => has(|it| it.transaction_version_2),
        Need::Groups => has(|it| it.groups),
        Need::ConsumerProtocol => has(|it| it.consumer_protocol),
        Need::CreateTopics => has(|it| it.create_topics),
        Need::AlterTopics => has(|it| it.alter_topics),
        Need::DeleteRecords => has(|it| it.delete_records),
        Need::NoOddity => args.odd().is_empty(),
        Need::Without(oddity) => args.odd().iter().all(|it| it.name() != oddity),
    }
}

/// A plan that kills a leader until there is another, and cuts a follower off until the ISR has
/// shrunk, as far as the cluster has these faults. Chains do not measure their faults, so it ends
/// with a partition that is measured.
pub fn calibration(cluster: &Capabilities, brokers: u32, seed: u64) -> Trial {
    let mut plan = Plan::default();
    let light_and_brief = [
        Setting::of(&flags::MESSAGES, 1),
        Setting::of(&flags::BATCH, 8),
        Setting::of(&flags::RATE, 100.0),
        Setting::of(&flags::SIZE, 100..=100),
        Setting::of(&flags::TRICKLES, 0),
        Setting::of(&flags::PRODUCERS, 1),
        Setting::of(&flags::PARTITIONS, 1),
        Setting::of(&flags::MEMBERS, 0),
        Setting::of(&flags::NO_RESTART, true),
        Setting::of(&flags::COMPARE_REPLICAS, "off".to_owned()),
    ];
    plan.settings = light_and_brief.into_iter().collect();
    plan.settings
        .retain(|it| !cluster.fixed.contains(&it.flag.name));
    plan.time_ms = 2_000;
    let target = Target::Leader { partition: 0 };
    let follower = Target::Replica {
        which: Replica::LastFollower,
    };
    let cut = |only: &[Listener], spares: &[Listener]| Action::Partition {
        shape: Shape::Isolate {
            target: follower.clone(),
        },
        spares: spares.to_vec(),
        only: only.to_vec(),
        clients: false,
    };
    let cuts = vec![
        cut(&[Listener::Replication], &[]),
        cut(&[], &[Listener::Controller]),
    ];
    let stops = vec![
        Action::Kill {
            target: target.clone(),
        },
        Action::Pause { target },
    ];
    for (actions, until) in [(cuts, Trigger::IsrShrunk), (stops, Trigger::NewLeader)] {
        let mut possible = actions
            .into_iter()
            .filter(|it| cluster.kinds.contains(&it.kind()));
        if let Some(action) = possible.next().filter(|_| brokers >= 3) {
            let step = Step::new(action, 1).until(until);
            let at_ms = 500 + plan.faults.len() as u64;
            plan.push_chain(at_ms, Chain::new(0, MEASURE_WITHIN_MS), vec![step]);
        }
    }
    if brokers >= 2 && cluster.kinds.contains(&FaultKind::Partition) {
        let target = Target::Follower { partition: 0 };
        let mut isolate = cut(&[], &[]);
        isolate
            .target_mut()
            .into_iter()
            .for_each(|it| *it = target.clone());
        plan.push(1_000, 300, isolate);
    }
    Trial::new(plan, seed)
}

/// Adopts the speed that a [`calibration`] has shown. Returns false if it has shown none.
pub fn adopt_speed(ran: &Ran, cluster: &mut Capabilities) -> bool {
    let took = |is_wanted: fn(FaultKind) -> bool| {
        let faults = ran.outcome.summary.executed.iter().flatten();
        let chained = faults.filter(|it| it.measured["partition-states"].is_array());
        let mut faults = chained.filter(|it| is_wanted(it.fault.action.kind()));
        let ExecutedFault {
            asked_ms,
            healed_ms,
            measured,
            ..
        } = faults.next()?;
        // Healing includes the restart, so the first change of state is more exact.
        let (asked_ms, states) = ((*asked_ms)?, measured["partition-states"].as_array()?);
        let changed = states
            .iter()
            .filter_map(|it| it["ms"].as_u64())
            .find(|ms| *ms > asked_ms);
        // Below 500 ms, the harness's own delays decide the timing.
        Some((changed.or(*healed_ms)? - asked_ms).clamp(500, MEASURE_WITHIN_MS))
    };
    let (failover, shrink) = (took(FaultKind::stops_brokers), took(FaultKind::is_of_links));
    cluster.speed.failover_ms = failover.unwrap_or(cluster.speed.failover_ms);
    cluster.speed.isr_shrink_ms = shrink.unwrap_or(cluster.speed.failover_ms);
    let is_known = |ms: Option<u64>| ms.is_some_and(|ms| ms < MEASURE_WITHIN_MS);
    if !is_known(failover) || !is_known(shrink) && cluster.kinds.contains(&FaultKind::Partition) {
        // Any limit would be a guess, and could raise a false alarm.
        cluster.fixed.push(flags::FAILOVER_LIMIT.name);
    }
    failover.or(shrink).is_some()
}
