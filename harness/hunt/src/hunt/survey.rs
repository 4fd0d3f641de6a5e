//! Finds out what a hunt may draw on its cluster, and how fast a real cluster reacts.

use std::collections::BTreeSet;

use harness_base::exit::Exit;
use harness_base::flag::{Definition, Need, Setting, Speed, Timer};
use harness_options::{Choice, RunOptions, RuntimeName, availability, flags};
use harness_run::Features;
use nemesis_core::executor::ExecutedFault;
use nemesis_core::{
    Action, Capability, Chain, FaultKind, HuntedCluster, Listener, Replica, Target, Trigger,
};

use super::client_library;
use crate::draw::application::{Application, isolation};
use crate::draw::{Capabilities, Exclusion};
use crate::ledger::Ledger;
use crate::{Plan, Ran, Refusal, Service, Step, Subject, Trial};

/// A real cluster serves this many consecutive seeds before its timers are drawn again.
const SEEDS_PER_CLUSTER: u64 = 12;
/// The longest wait for the failover and the ISR shrink that are measured. Kafka's defaults need up
/// to 45 s.
const MEASURE_WITHIN_MS: u64 = 60_000;
/// Below this, the harness's own delays decide the timing.
const SHORTEST_MEASURE_MS: u64 = 500;

/// A cluster that fails over or restarts within this time makes faults cheaper than traffic. More
/// clusters then use the machine better than more workloads do.
const FAST_FAILOVER_MS: u64 = 1_200;

/// What the user's flags leave to the search.
pub struct Choices {
    pub first_seed: u64,
    pub kinds: Vec<FaultKind>,
    /// The switches that the user has turned off.
    pub turned_off: Vec<&'static str>,
    /// `None` if workloads cannot share a run.
    pub workloads_per_run: Option<u64>,
    /// Whether a fast cluster gets one workload instead.
    pub may_unshare: bool,
    pub application: Option<Application>,
    /// What earlier hunts have tried.
    pub ledger: Ledger,
}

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
    let is_hunted = |kind: &FaultKind| match *kind {
        _ if client_library::is_sole_subject(&args) && !client_library::concerns_clients(*kind) => {
            false
        }
        FaultKind::NewDisk if args.has_shared_storage() => true,
        // These act on leaders and replicas.
        FaultKind::ElectLeaders
        | FaultKind::Reassign
        | FaultKind::KillFollowers
        | FaultKind::Chase
            if args.get(&flags::LEADERLESS) =>
        {
            false
        }
        _ => kind.is_hunted(cluster, all.contains(kind)),
    };
    Ok(FaultKind::every()
        .filter(is_hunted)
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
    let mut session = Timer::new("broker-session-timeout-ms", 600..=6_000);
    session.is_session_timeout = true;
    timers.extend(match is_simulated {
        true => vec![
            session.short_up_to(1_200),
            Timer::new("replica-lag-time-max-ms", 300..=3_000).short_up_to(1_200),
            election.short_up_to(500),
            // Each fault changes the ISR of every partition, and so writes metadata for it.
            Timer::new("offsets-topic-num-partitions", 2..=6).short_up_to(3),
            Timer::new("transaction-state-partitions", 2..=6).short_up_to(3),
        ],
        // A busy machine must not cause elections.
        false => vec![
            Timer::new("broker-session-timeout-ms", 1_200..=2_500),
            Timer::new("replica-lag-time-max-ms", 1_000..=2_500),
        ],
    });
    timers.push(Timer::new("producer-id-expiration-ms", 100..=2_000));
    timers.push(Timer::new("transactional-id-expiration-ms", 500..=10_000));
    timers.push(Timer::new("offsets-retention-minutes", 1..=1));
    timers
}

impl Choices {
    /// What may be drawn. A cluster without `features` is taken to have them all.
    pub fn capabilities(&self, subject: &mut Subject, features: Option<Features>) -> Capabilities {
        if features.is_some_and(|features| !features.idempotence) {
            subject.given.set(&flags::NO_IDEMPOTENCE, true);
        }
        let args = &subject.args;
        let is_simulated = subject.is_simulated();

        let mut kinds = self.kinds.clone();
        if features.is_some_and(|features| !features.reassignments) {
            kinds.retain(|kind| !kind.needs(Capability::Reassignments));
        }
        let mut given = args.settings.clone();
        given.derive(&flags::COMPACTION, args.compacts());
        let mut fixed = fixed_flags(subject, features, &kinds);
        fixed.extend(&self.turned_off);
        if self.turned_off.contains(&flags::ADMINISTER.name) {
            // That is how a user keeps a hunt from changing the settings of its topic.
            fixed.push(flags::CHANGE_SETTINGS.name);
        }
        let given_time = args.is_given(&flags::TIME).then(|| args.get(&flags::TIME));

        let mut capabilities = Capabilities {
            kinds,
            services: services(args),
            flags: flags::ALL,
            given,
            fixed,
            timers: timers(subject),
            is_simulated,
            has_shared_storage: args.has_shared_storage(),
            is_leaderless: args.get(&flags::LEADERLESS),
            has_constant_isr: false,
            seeds_per_cluster: if is_simulated { 1 } else { SEEDS_PER_CLUSTER },
            speed: Speed::default(),
            first_seed: self.workloads_per_run.map(|_| self.first_seed),
            excluded: client_library::exclusions(args),
            least_time_ms: given_time.map(|time| time.as_millis() as u64),
            secondaries: self.workloads_per_run.map_or(0, |workloads| workloads - 1),
            tests_only_library: client_library::is_sole_subject(args),
            application: self.application.clone(),
            ledger: self.ledger.clone(),
        };
        if features.is_some_and(|features| !features.zstd) {
            let zstd = Exclusion::of_values(&flags::COMPRESSION, "zstd");
            capabilities.excluded.push(zstd);
        }
        for (name, value) in args.get(&flags::BROKER_CONFIG) {
            keep_given_timer(&mut capabilities, &name, &value);
        }
        capabilities
    }
}

/// The broker settings that may be drawn.
fn timers(subject: &Subject) -> Vec<Timer> {
    let args = &subject.args;
    if args.is_our_broker() {
        return reference_timers(subject.is_simulated());
    }
    match args.target_file() {
        Some(file) if args.runtime() != RuntimeName::External => (file.timers().iter())
            .map(|(name, range)| Timer::new(name, range.clone()))
            .collect(),
        _ => Vec::new(),
    }
}

/// A timer that the user has set is not drawn, but may slow down a failover like a drawn one.
fn keep_given_timer(cluster: &mut Capabilities, name: &str, value: &str) {
    let Some(position) = cluster.timers.iter().position(|timer| timer.name == name) else {
        return;
    };
    cluster.timers.remove(position);
    // The value may be a range, such as `400-800`.
    let longest = value.rsplit('-').next().unwrap_or(value);
    if name.ends_with("ms")
        && let Ok(milliseconds) = longest.parse::<u64>()
    {
        cluster.speed.failover_ms = cluster.speed.failover_ms.max(milliseconds);
    }
}

/// The flags that must not be drawn: the user has given them, or the cluster lacks what they need.
fn fixed_flags(
    subject: &Subject,
    features: Option<Features>,
    kinds: &[FaultKind],
) -> Vec<&'static str> {
    let args = &subject.args;
    let mut fixed = ruled_out(args);
    let brokers = args.get(&flags::BROKERS) as usize;
    let has_standbys = features.is_some_and(|features| features.active_brokers < brokers);
    if has_standbys || args.has_shared_storage() {
        fixed.push(flags::REPLICATION_FACTOR.name);
        fixed.push(flags::MIN_INSYNC_REPLICAS.name);
    }
    if features.is_some_and(|features| !features.fenced_offsets) {
        fixed.push(flags::PROCESSORS.name);
    }
    if features.is_some_and(|features| !features.static_members) {
        fixed.push(flags::STATIC_MEMBERS.name);
    }
    if !kinds.contains(&FaultKind::DiskFull) {
        // The only ambush that is drawn fills a disk.
        fixed.push(flags::AMBUSH.name);
    }
    for flag in flags::ALL {
        let is_possible = flag.needs.iter().all(|need| is_met(*need, args, features));
        if !is_possible || subject.given.is_given(flag) {
            fixed.push(flag.name);
        }
    }
    fixed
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
    let layout = args.layout();
    let service = |name: &String| {
        let has_disk = !layout.without_disk.contains(name);
        Service::new(name.clone(), has_disk, args.is_durable(name))
    };
    let names = BTreeSet::from_iter(&layout.services);
    names.into_iter().map(service).collect()
}

/// A simulated cluster has no `features`, and lacks none.
fn is_met(need: Need, args: &RunOptions, features: Option<Features>) -> bool {
    let has = |feature: fn(Features) -> bool| features.is_none_or(feature);
    match need {
        Need::ReferenceBroker => args.is_our_broker(),
        Need::OwnTopic => !args.is_given(&flags::TOPIC),
        Need::AgingSettings => !args.aging_settings().is_empty(),
        Need::Cleaner => !args.lacks_cleaner(),
        Need::RecordBatches => has(|cluster| cluster.record_batches),
        Need::OwnClient => has(|cluster| cluster.record_batches) && args.access.tuning.is_empty(),
        Need::Idempotence => {
            has(|cluster| cluster.idempotence) && !args.get(&flags::NO_IDEMPOTENCE)
        }
        Need::Transactions => has(|cluster| cluster.transactions) && args.idempotence(),
        Need::TransactionVersion2 => has(|cluster| cluster.transaction_version_2),
        Need::Groups => has(|cluster| cluster.groups),
        Need::ConsumerProtocol => has(|cluster| cluster.consumer_protocol),
        Need::CreateTopics => has(|cluster| cluster.create_topics),
        Need::AlterTopics => has(|cluster| cluster.alter_topics),
        Need::DeleteRecords => has(|cluster| cluster.delete_records),
        Need::NoOddity => args.odd().is_empty(),
        Need::Without(oddity) => args.odd().iter().all(|odd| odd.name() != oddity),
    }
}

/// A plan that kills a leader until there is another, and cuts a follower off until the ISR has
/// shrunk, as far as the cluster has these faults. A single broker is restarted instead. Chains do
/// not measure their faults, so it ends with a partition that is measured. An HTTP fault shows
/// whether any service speaks that protocol.
pub fn calibration(cluster: &Capabilities, brokers: u32, seed: u64) -> Trial {
    let mut plan = Plan::default();
    // A library gets at least as many partitions in every plan.
    let partitions = flags::library_features(&cluster.given).map_or(1, |_| 3_u32);
    // An ISR shrinks only while there are writes, and a library may wait for another partition.
    // Beside a library, the first trickle writes to all partitions, and each further one to one.
    let trickles = if partitions > 1 { partitions + 1 } else { 0 };
    let light_and_brief = [
        Setting::of(&flags::MESSAGES, 1),
        Setting::of(&flags::BATCH, 8),
        Setting::of(&flags::RATE, 100.0),
        Setting::of(&flags::SIZE, 100..=100),
        Setting::of(&flags::TRICKLES, trickles),
        Setting::of(&flags::PRODUCERS, 1),
        Setting::of(&flags::PARTITIONS, partitions.cast_signed()),
        Setting::of(&flags::MEMBERS, 0),
        Setting::of(&flags::NO_RESTART, true),
        Setting::of(&flags::COMPARE_REPLICAS, "off".to_owned()),
    ];
    let is_free = |setting: &Setting| !cluster.fixed.contains(&setting.flag.name);
    plan.settings = light_and_brief.into_iter().filter(is_free).collect();
    plan.time_ms = 2_000;

    let has = |kind| cluster.kinds.contains(&kind);
    let measure = |plan: &mut Plan, action, until| {
        let step = Step::new(action, 1).until(until);
        let at_ms = 500 + plan.faults.len() as u64;
        plan.push_chain(at_ms, Chain::new(0, MEASURE_WITHIN_MS), vec![step]);
    };
    // Of fewer brokers, one cannot be spared.
    if brokers >= 3 || brokers == 2 && cluster.has_shared_storage {
        if has(FaultKind::Partition) && cluster.has_followers() {
            let last_follower = Target::Replica {
                which: Replica::LastFollower,
            };
            let cut = isolation(last_follower, vec![Listener::Replication]);
            measure(&mut plan, cut, Trigger::IsrShrunk);
        }
        let target = Target::Leader { partition: 0 };
        let failover = match cluster.is_leaderless {
            true => Trigger::Acknowledgement,
            false => Trigger::NewLeader,
        };
        if has(FaultKind::Kill) {
            measure(&mut plan, Action::Kill { target }, failover);
        } else if has(FaultKind::Pause) {
            measure(&mut plan, Action::Pause { target }, failover);
        }
    }
    if brokers == 1 && has(FaultKind::Kill) {
        let target = Target::Leader { partition: 0 };
        let restart = vec![Step::new(Action::Kill { target }, 1)];
        plan.push_chain(500, Chain::new(0, MEASURE_WITHIN_MS), restart);
    }
    if brokers >= 2 && has(FaultKind::Partition) {
        let target = match cluster.has_followers() {
            true => Target::Follower { partition: 0 },
            false => Target::Leader { partition: 0 },
        };
        let cut = isolation(target, Vec::new());
        plan.push(1_000, 300, cut);
    }
    let http_kind = cluster.kinds.iter().find(|kind| kind.is_of_http());
    if let Some(kind) = http_kind.filter(|_| !cluster.services.is_empty()) {
        plan.push(1_500, 300, kind.draw_action(seed, brokers, 1));
    }
    Trial::new(plan, seed)
}

/// Adopts the speed that a [`calibration`] has shown, and returns it if it has shown any.
pub(super) fn adopt_speed(ran: &Ran, cluster: &mut Capabilities) -> Option<Speed> {
    if ran.args.get(&flags::BROKERS) == 1 {
        cluster.fixed.push(flags::FAILOVER_LIMIT.name);
        // No fault waits for an election, so a slow restart needs no longer faults.
        let restart_ms = restart_ms(ran)?.min(cluster.speed.failover_ms);
        cluster.speed.failover_ms = restart_ms;
        cluster.speed.isr_shrink_ms = restart_ms;
        return Some(cluster.speed);
    }
    let failover = reaction_ms(ran, FaultKind::stops_brokers);
    let isr_shrink = reaction_ms(ran, FaultKind::is_of_links);
    cluster.speed.failover_ms = failover.unwrap_or(cluster.speed.failover_ms);
    // Some brokers list every replica as in sync, whatever happens to it.
    cluster.has_constant_isr = isr_shrink == Some(MEASURE_WITHIN_MS);
    let isr_shrink = isr_shrink.filter(|_| !cluster.has_constant_isr);
    cluster.speed.isr_shrink_ms = isr_shrink.unwrap_or(cluster.speed.failover_ms);

    let is_known = |reaction: Option<u64>| reaction.is_some_and(|ms| ms < MEASURE_WITHIN_MS);
    let needs_isr_shrink = cluster.kinds.contains(&FaultKind::Partition) && cluster.has_followers();
    if !is_known(failover) || (needs_isr_shrink && !is_known(isr_shrink)) {
        // Any limit would be a guess, and could raise a false alarm.
        cluster.fixed.push(flags::FAILOVER_LIMIT.name);
    }
    failover.or(isr_shrink).map(|_| cluster.speed)
}

/// Plans for the replicas that the topic of a [`calibration`] has got, if they are fewer than it
/// has asked for.
pub(super) fn adopt_replicas(ran: &Ran, subject: &mut Subject, cluster: &mut Capabilities) {
    let reported = ran.outcome.summary.settings["replication-factor"].as_u64();
    let asked = u64::from(ran.args.replication_factor().unsigned_abs());
    if let Some(replicas) = reported.filter(|replicas| (1..asked).contains(replicas)) {
        subject.replicas_max = u32::try_from(replicas).ok();
        cluster.fixed.push(flags::REPLICATION_FACTOR.name);
        cluster.fixed.push(flags::MIN_INSYNC_REPLICAS.name);
    }
}

/// Gives each plan one workload if the cluster is fast, and the user has not chosen a number.
pub(super) fn adopt_sharing(choices: &Choices, cluster: &mut Capabilities) {
    if choices.may_unshare && cluster.speed.failover_ms <= FAST_FAILOVER_MS {
        cluster.secondaries = 0;
    }
}

/// The time from a kill until its broker responded again.
fn restart_ms(ran: &Ran) -> Option<u64> {
    let mut faults = ran.outcome.summary.executed.iter().flatten();
    let kill = faults.find(|executed| executed.fault.action.kind() == FaultKind::Kill)?;
    Some((kill.verified_ms? - kill.effective_ms?).max(SHORTEST_MEASURE_MS))
}

/// The time from the first chained fault of some kinds until its partition changed.
fn reaction_ms(ran: &Ran, is_wanted: fn(FaultKind) -> bool) -> Option<u64> {
    let is_measured = |executed: &&ExecutedFault| {
        is_wanted(executed.fault.action.kind()) && executed.measured["partition-states"].is_array()
    };
    let fault = ran
        .outcome
        .summary
        .executed
        .iter()
        .flatten()
        .find(is_measured)?;
    let asked_ms = fault.asked_ms?;
    let states = fault.measured["partition-states"].as_array()?;
    let mut changes_ms = states.iter().filter_map(|state| state["ms"].as_u64());
    // Healing includes the restart, so the first change of state is more exact.
    let reacted_ms = changes_ms.find(|ms| *ms > asked_ms).or(fault.healed_ms)?;
    Some((reacted_ms - asked_ms).clamp(SHORTEST_MEASURE_MS, MEASURE_WITHIN_MS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_run_tries_an_http_fault_only_if_there_is_a_service() {
        let mut cluster = Capabilities {
            kinds: Vec::from_iter(FaultKind::offered(nemesis_core::Platform::Docker)),
            ..Capabilities::default()
        };
        let tries_http = |cluster: &Capabilities| {
            let faults = calibration(cluster, 3, 1).plan.faults;
            faults.iter().any(|fault| fault.action.kind().is_of_http())
        };
        assert!(!tries_http(&cluster));
        cluster.services = vec![Service::new("zookeeper".to_owned(), false, false)];
        assert!(tries_http(&cluster));
    }
}
