//! The controller's decisions for one partition: leader election, ISR and ELR. Pure.
//!
//! Every ISR change here goes through [`change`], which takes the new ISR, computes the ELR
//! (KIP-966) and the leader, and bumps the epochs. After every change:
//! * no fenced, stopping or unknown broker is in the ISR, and ISR and ELR are disjoint;
//! * there is a leader if and only if the ISR is not empty, and the leader is in it;
//! * I14: the partition epoch is incremented; the leader epoch is incremented if and only if the
//!   leader changes (including to none);
//! * I15: a new leader comes from the ISR, else from the ELR. If both are empty (I16: after
//!   unclean restarts in replicated mode), an unclean recovery names it. Without a last known ELR
//!   to compare, it is the last known leader;
//! * a log that is known to be lost is in none of these sets, unless it is the only replica.
//!
//! Only an operator can trigger an unclean election ([`elect_unclean`]). The design follows Kafka's
//! `PartitionChangeBuilder`. Only `reassignment` changes the set of replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_base::invariants::{Invariant, uphold_that};
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch};

use crate::controller::command::{AlterPartition, Rejected};
use crate::controller::image::{BrokerImage, PartitionImage};

/// The inputs to a decision, other than the partition itself.
#[derive(Clone, Copy)]
pub struct Rules<'a> {
    /// Every registered broker.
    pub brokers: &'a BTreeMap<BrokerId, Arc<BrokerImage>>,
    /// `min.insync.replicas` of the topic, capped at the number of replicas.
    pub min_isr: usize,
    /// Whether the metadata version has the last known ELR.
    pub has_last_known_elr: bool,
    /// Whether the metadata version leaves lost logs out of an unclean recovery.
    pub(crate) recovers_without_lost_logs: bool,
    /// Enabled seeded bugs.
    pub bugs: BugSet,
}

impl Rules<'_> {
    /// Whether the broker may lead and be in an ISR.
    pub fn active(&self, id: BrokerId) -> bool {
        self.brokers.get(&id).is_some_and(|broker| broker.active())
    }
}

/// Creates a partition whose replicas are all live and in sync.
pub fn create(replicas: Vec<BrokerId>) -> PartitionImage {
    let leader = Some(replicas[0]);
    PartitionImage {
        isr: replicas.clone(),
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        new_logs: Vec::new(),
        last_known_leader: leader,
        leader,
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        reassignment: None,
        added_at: BTreeMap::new(),
        replicas,
    }
}

/// Creates a partition whose replicas may include inactive brokers, which join the ISR later like
/// any follower. At least one must be `active`.
pub(crate) fn create_among(
    replicas: Vec<BrokerId>,
    active: impl Fn(BrokerId) -> bool,
) -> PartitionImage {
    let present = create(in_order_of(&replicas, active));
    PartitionImage {
        replicas,
        ..present
    }
}

/// Gives a new partition its ELR. While the ISR is below its minimum nothing is committed, so the
/// inactive replicas have every committed record.
pub(crate) fn with_initial_elr(new: &PartitionImage, min_isr: usize) -> PartitionImage {
    let is_eligible = |id| new.isr.len() < min_isr && !new.isr.contains(&id);
    PartitionImage {
        elr: in_order_of(&new.replicas, is_eligible),
        ..new.clone()
    }
}

/// Whether the preferred replica is in sync but is not the leader.
pub fn can_prefer(partition: &PartitionImage) -> bool {
    let preferred = partition.replicas[0];
    partition.leader != Some(preferred) && partition.isr.contains(&preferred)
}

/// Elects the preferred replica, if possible. The old leader stays in the ISR. It cannot commit
/// more records, because it needs fetches from the new leader, which no longer sends any.
pub fn elect_preferred(old: &PartitionImage, rules: Rules<'_>) -> Option<PartitionImage> {
    can_prefer(old).then(|| {
        let leader = Some(old.replicas[0]);
        let new = PartitionImage {
            leader,
            last_known_leader: leader,
            leader_epoch: LeaderEpoch(old.leader_epoch.0 + 1),
            ..supersede(old)
        };
        assert_legal(old, &new, None, rules);
        new
    })
}

/// Applies a new `min.insync.replicas`. If the high watermark can now advance, the ELR is cleared.
/// The partition epoch is bumped so that a leader cannot shrink its ISR before it knows the new
/// minimum: it would commit without a replica that the controller considers eligible.
pub(crate) fn change_min_isr(old: &PartitionImage, min_isr: usize) -> PartitionImage {
    let mut new = supersede(old);
    if new.isr.len() >= min_isr {
        new.elr.clear();
        new.last_known_elr.clear();
    }
    new
}

/// Reorders the replicas. The leader stays until the next election.
///
/// # Errors
/// The set of replicas differs, or the partition has changed since `seen`.
pub fn reorder(
    old: &PartitionImage,
    seen: PartitionEpoch,
    replicas: &[BrokerId],
) -> Result<PartitionImage, Rejected> {
    if replicas.len() != old.replicas.len() || !old.replicas.iter().all(|id| replicas.contains(id))
    {
        let held: Vec<i32> = old.replicas.iter().map(|id| id.get()).collect();
        return Err(Rejected::InvalidAssignment(format!(
            "a new order must have the same replicas: {held:?}"
        )));
    }
    if seen != old.partition_epoch {
        let current = old.partition_epoch;
        return Err(Rejected::InvalidUpdateVersion { current });
    }
    Ok(PartitionImage {
        replicas: replicas.to_vec(),
        isr: in_order_of(replicas, |id| old.isr.contains(&id)),
        elr: in_order_of(replicas, |id| old.elr.contains(&id)),
        ..supersede(old)
    })
}

/// Removes `broker` from the ISR, electing a new leader if needed, because it was fenced, is
/// shutting down or re-registered. If `lost`, its log may lack acknowledged records, and it leaves
/// the ELR too. Returns `None` if nothing changes. Update the broker's record first.
pub fn leave(
    old: &PartitionImage,
    broker: BrokerId,
    lost: bool,
    rules: Rules<'_>,
) -> Option<PartitionImage> {
    let concerned = old.isr.contains(&broker) || lost && old.elr.contains(&broker);
    let stay = |id: &BrokerId| *id != broker;
    let isr = old.isr.iter().copied().filter(stay).collect();
    concerned.then(|| change(old, isr, lost.then_some(broker), rules))
}

/// Handles a `broker` that re-registered without its log. It loses every claim to the partition: an
/// out-of-sync replica may hold committed records that it lacks, so if no other replica has a claim
/// the partition stays offline rather than reuse offsets. A partition with a single replica has no
/// other replica to wait for.
pub fn lose(old: &PartitionImage, broker: BrokerId, rules: Rules<'_>) -> Option<PartitionImage> {
    if old.replicas.len() == 1 {
        return leave(old, broker, true, rules);
    }
    if !rules.recovers_without_lost_logs {
        return lose_before_format_8(old, broker, rules);
    }
    let mut others = old.clone();
    others.isr.retain(|id| *id != broker);
    others.elr.retain(|id| *id != broker);
    others.last_known_elr.retain(|id| *id != broker);
    let is_new = |id| id == broker || old.new_logs.contains(&id);
    others.new_logs = in_order_of(&old.replicas, is_new);
    if others.last_known_leader == Some(broker) {
        // An unclean recovery needs a replica that compares the logs.
        others.last_known_leader = others.last_known_elr.first().copied();
    }
    let has_changed = others != *old;
    has_changed.then(|| change(&others, others.isr.clone(), None, rules))
}

/// [`lose`] as earlier releases decide it. The broker stays in the last known ELR, so no unclean
/// recovery may follow the loss of the last leader's log.
fn lose_before_format_8(
    old: &PartitionImage,
    broker: BrokerId,
    rules: Rules<'_>,
) -> Option<PartitionImage> {
    if old.last_known_leader != Some(broker) {
        return leave(old, broker, true, rules);
    }
    let without_last_leader = PartitionImage {
        last_known_leader: None,
        ..old.clone()
    };
    leave(&without_last_leader, broker, true, rules)
        .or_else(|| Some(supersede(&without_last_leader)))
}

/// Handles `broker` becoming active: elects it if there is no leader and it is eligible.
pub fn arrive(old: &PartitionImage, broker: BrokerId, rules: Rules<'_>) -> Option<PartitionImage> {
    if old.leader.is_some() || !old.replicas.contains(&broker) {
        return None;
    }
    let new = change(old, old.isr.clone(), None, rules);
    new.leader.is_some().then_some(new)
}

/// Validates and applies a leader's proposal, in log order (Kafka's `validateAlterPartitionData`).
///
/// # Errors
/// The rejections of KIP-497 and KIP-903. The leader may roll back only after
/// [`Rejected::IneligibleReplica`].
pub fn alter(
    old: &PartitionImage,
    proposal: &AlterPartition,
    rules: Rules<'_>,
) -> Result<PartitionImage, Rejected> {
    if proposal.leader_epoch != old.leader_epoch {
        let current = old.leader_epoch;
        return Err(Rejected::FencedLeaderEpoch { current });
    }
    if old.leader.or(old.recovered_by()) != Some(proposal.leader) {
        let reason = format!("broker {} does not lead it", proposal.leader);
        return Err(Rejected::InvalidRequest(reason));
    }
    if proposal.partition_epoch != old.partition_epoch {
        let current = old.partition_epoch;
        return Err(Rejected::InvalidUpdateVersion { current });
    }
    let isr: Vec<BrokerId> = proposal.new_isr.iter().map(|(id, _)| *id).collect();
    let distinct: BTreeSet<_> = isr.iter().copied().collect();
    if distinct.len() != isr.len() || !isr.iter().all(|id| old.replicas.contains(id)) {
        let reason = format!("ISR {isr:?} is not a set of replicas {:?}", old.replicas);
        return Err(Rejected::InvalidRequest(reason));
    }
    if old.leader.is_none() {
        return recover(old, &proposal.new_isr, rules);
    }
    if !distinct.contains(&proposal.leader) {
        let reason = format!("ISR {isr:?} lacks the leader {}", proposal.leader);
        return Err(Rejected::InvalidRequest(reason));
    }
    for (id, epoch) in &proposal.new_isr {
        let member = old.isr.contains(id);
        let broker = rules.brokers.get(id).filter(|broker| broker.active());
        let any = rules.bugs.has(SeededBug::StaleBrokerEpoch);
        if !member && broker.is_none_or(|broker| broker.epoch != *epoch && !any) {
            return Err(Rejected::IneligibleReplica(*id));
        }
    }
    let registered = |(id, epoch): &(BrokerId, BrokerEpoch)| {
        let broker = rules.brokers.get(id);
        old.isr.contains(id) || broker.is_some_and(|broker| broker.epoch == *epoch)
    };
    let current = proposal.new_isr.iter().all(registered);
    uphold_that(Invariant::JoinerComplete, rules.bugs, current, || {
        format!("{:?} joins {old:?}", proposal.new_isr)
    });
    Ok(change(old, isr, None, rules))
}

/// Ends an unclean recovery, whose proposed ISR is the one replica with the longest log.
fn recover(
    old: &PartitionImage,
    proposed: &[(BrokerId, BrokerEpoch)],
    rules: Rules<'_>,
) -> Result<PartitionImage, Rejected> {
    let &[(leader, epoch)] = proposed else {
        let reason = format!("an unclean recovery names one replica, not {proposed:?}");
        return Err(Rejected::InvalidRequest(reason));
    };
    // It may have lost power since it reported its log.
    if !rules.active(leader) || rules.brokers[&leader].epoch != epoch {
        return Err(Rejected::IneligibleReplica(leader));
    }
    let mut new = elect_unclean(old, leader, true)?;
    // Until the ISR is at its minimum again, the others remain the only further copies.
    new.last_known_elr = last_known_elr(old, &new.isr, None, rules);
    Ok(new)
}

/// Removes `leader` from the ISR at its own request, and elects another member.
///
/// # Errors
/// It is not the leader in `leader_epoch`, or no other replica is in sync and active.
pub fn resign(
    old: &PartitionImage,
    (leader, leader_epoch): (BrokerId, LeaderEpoch),
    rules: Rules<'_>,
) -> Result<PartitionImage, Rejected> {
    if leader_epoch != old.leader_epoch {
        let current = old.leader_epoch;
        return Err(Rejected::FencedLeaderEpoch { current });
    }
    let successor = |id: &BrokerId| *id != leader && rules.active(*id);
    if old.leader != Some(leader) || !old.isr.iter().any(successor) {
        let reason = format!("broker {leader} has no leadership that another in sync could take");
        return Err(Rejected::InvalidRequest(reason));
    }
    let new = leave(old, leader, false, rules);
    Ok(new.expect("a leader is in the ISR"))
}

/// Elects `leader` on an operator's request. Applies only to a partition without a leader, so a
/// repeated or late request changes nothing.
///
/// # Errors
/// [`Rejected::InvalidRequest`].
pub fn elect_unclean(
    old: &PartitionImage,
    leader: BrokerId,
    active: bool,
) -> Result<PartitionImage, Rejected> {
    let refuse = |reason: String| Err(Rejected::InvalidRequest(reason));
    if let Some(current) = old.leader {
        return refuse(format!(
            "broker {current} leads it: there is nothing to elect"
        ));
    }
    if !old.replicas.contains(&leader) {
        return refuse(format!(
            "broker {leader} is none of its replicas {:?}",
            old.replicas
        ));
    }
    if !active {
        return refuse(format!("broker {leader} is fenced or stopping"));
    }
    Ok(PartitionImage {
        isr: vec![leader],
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        last_known_leader: Some(leader),
        leader: Some(leader),
        leader_epoch: LeaderEpoch(old.leader_epoch.0 + 1),
        ..supersede(old)
    })
}

/// Bumps only the partition epoch, so that every proposal based on the old one is rejected.
pub fn supersede(old: &PartitionImage) -> PartitionImage {
    PartitionImage {
        partition_epoch: next_partition_epoch(old),
        ..old.clone()
    }
}

/// Performs every ISR change among the same replicas. `isr` is the new ISR, and `lost` a replica
/// whose log may lack acknowledged records.
fn change(
    old: &PartitionImage,
    isr: Vec<BrokerId>,
    lost: Option<BrokerId>,
    rules: Rules<'_>,
) -> PartitionImage {
    let isr = in_order_of(&old.replicas, |id| isr.contains(&id));
    let elr = eligible(old, &isr, lost, rules);
    let stays = old
        .leader
        .filter(|leader| isr.contains(leader) && rules.active(*leader));
    let awaits_recovery = !last_known_elr(old, &isr, lost, rules).is_empty();
    let leader = stays.or_else(|| elect(old, (&isr, &elr), awaits_recovery, rules));
    let (isr, elr) = match leader {
        // Elected from outside the empty ISR, so it becomes the only member.
        Some(leader) if !isr.contains(&leader) => {
            let isr = vec![leader];
            let elr = eligible(old, &isr, lost, rules);
            (isr, elr)
        }
        _ => (isr, elr),
    };
    let elected = leader != old.leader;
    let last_known_elr = last_known_elr(old, &isr, lost, rules);
    // It compares the logs if the last leader has lost its own.
    let substitute =
        lost.filter(|id| rules.recovers_without_lost_logs && last_known_elr.contains(id));
    let new = PartitionImage {
        last_known_elr,
        isr,
        elr,
        last_known_leader: leader.or(old.last_known_leader).or(substitute),
        leader,
        leader_epoch: LeaderEpoch(old.leader_epoch.0 + i32::from(elected)),
        ..supersede(old)
    };
    assert_legal(old, &new, lost, rules);
    new
}

/// Whether eligible leader replicas and unclean recovery are on. Only a seeded bug turns them off.
pub fn follows_kip_966(bugs: BugSet) -> bool {
    !bugs.has(SeededBug::LastReplicaStanding)
}

/// Computes the ELR for `isr`: the replicas that left while the ISR was below its minimum. The high
/// watermark is frozen then, so they have every committed record. At the minimum it advances again,
/// and the ELR is cleared (KIP-966).
fn eligible(
    old: &PartitionImage,
    isr: &[BrokerId],
    lost: Option<BrokerId>,
    rules: Rules<'_>,
) -> Vec<BrokerId> {
    if isr.len() >= rules.min_isr || !follows_kip_966(rules.bugs) {
        return Vec::new();
    }
    in_order_of(&old.replicas, |id| {
        (old.isr.contains(&id) || old.elr.contains(&id)) && !isr.contains(&id) && lost != Some(id)
    })
}

/// Computes the last known ELR for `isr`. With the ISR and the ELR it has at least
/// `min.insync.replicas` members, so one is complete if fewer have lost power.
fn last_known_elr(
    old: &PartitionImage,
    isr: &[BrokerId],
    lost: Option<BrokerId>,
    rules: Rules<'_>,
) -> Vec<BrokerId> {
    if isr.len() >= rules.min_isr || !rules.has_last_known_elr || !follows_kip_966(rules.bugs) {
        return Vec::new();
    }
    // A minimum of 1 asks for availability, and promises nothing after a power loss.
    let lost = lost.filter(|_| rules.min_isr > 1);
    in_order_of(&old.replicas, |id| {
        old.last_known_elr.contains(&id) || lost == Some(id)
    })
}

/// Holds a clean election (I15): an active ISR member in replica order, else an ELR member, else,
/// if both sets are empty and there are no logs to compare, the last known leader (I16).
fn elect(
    old: &PartitionImage,
    (isr, elr): (&[BrokerId], &[BrokerId]),
    awaits_recovery: bool,
    rules: Rules<'_>,
) -> Option<BrokerId> {
    let mut candidates = isr.iter().chain(elr).copied();
    candidates.find(|id| rules.active(*id)).or_else(|| {
        if rules.bugs.has(SeededBug::UncleanElection) {
            return old.replicas.iter().copied().find(|id| rules.active(*id));
        }
        let last = old.last_known_leader.filter(|id| rules.active(*id));
        last.filter(|_| isr.is_empty() && elr.is_empty() && !awaits_recovery)
    })
}

pub(crate) fn in_order_of(replicas: &[BrokerId], keep: impl Fn(BrokerId) -> bool) -> Vec<BrokerId> {
    replicas.iter().copied().filter(|id| keep(*id)).collect()
}

fn next_partition_epoch(old: &PartitionImage) -> PartitionEpoch {
    PartitionEpoch(old.partition_epoch.0 + 1)
}

/// Asserts the invariants of one change. A violation is a bug here, and continuing would spread it.
fn assert_legal(
    old: &PartitionImage,
    new: &PartitionImage,
    lost: Option<BrokerId>,
    rules: Rules<'_>,
) {
    let change = || format!("{old:?} -> {new:?}");
    let elected = old.leader != new.leader;
    let grow = new.partition_epoch.0 == old.partition_epoch.0 + 1
        && new.leader_epoch.0 == old.leader_epoch.0 + i32::from(elected);
    uphold_that(Invariant::EpochsGrow, rules.bugs, grow, change);
    if elected && let Some(leader) = new.leader {
        let claim =
            |id: BrokerId| (old.isr.contains(&id) || old.elr.contains(&id)) && lost != Some(id);
        let successor =
            old.last_known_leader == Some(leader) && !old.replicas.iter().any(|id| claim(*id));
        let clean = rules.active(leader) && (claim(leader) || successor);
        uphold_that(Invariant::CleanElection, rules.bugs, clean, change);
    }
    let lost_stays = lost.is_some_and(|id| new.elr.contains(&id) || new.isr.contains(&id));
    uphold_that(Invariant::LostLogsLeave, rules.bugs, !lost_stays, change);
    let fits = new.leader.is_some() != new.isr.is_empty()
        && new.leader.is_none_or(|leader| new.isr.contains(&leader))
        && new
            .isr
            .iter()
            .all(|id| new.replicas.contains(id) && rules.active(*id))
        && new
            .elr
            .iter()
            .all(|id| new.replicas.contains(id) && !new.isr.contains(id));
    uphold_that(Invariant::CleanElection, rules.bugs, fits, change);
}
