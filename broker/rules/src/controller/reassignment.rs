//! Moves a partition's replicas between brokers (KIP-455). Pure.
//!
//! A reassignment first adds its new replicas, which join the ISR like any follower. The metadata
//! entry that makes it safe then removes the old ones. A removed replica discards its log, so:
//! * it leaves the ISR, the ELR and the last known ELR in the same entry;
//! * `min.insync.replicas` complete replicas must remain, also after a cancellation. Kafka asks
//!   only for one, which a single power loss can take.
//!
//! Every change of the replicas begins a leader epoch. So a leader has the same followers
//! throughout an epoch, and no fetch or ISR proposal from before the change counts after it.

use broker_base::invariants::{Invariant, uphold_that};
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{BrokerId, LeaderEpoch};

use crate::controller::command::Rejected;
use crate::controller::election::{in_order_of, reorder, supersede};
use crate::controller::image::{PartitionImage, Reassignment, TopicImage};

/// Starts a move to `target`, a set of registered brokers. It replaces one in progress, whose added
/// replicas stay until the end, since they may be in sync.
pub(crate) fn start(old: &PartitionImage, target: &[BrokerId]) -> PartitionImage {
    if old.reassignment.is_none()
        && let Ok(reordered) = reorder(old, old.partition_epoch, target)
    {
        return reordered;
    }
    let moving = old.reassignment.as_ref();
    let original = moving.map_or(&old.replicas, |it| &it.original).clone();
    let removing = in_order_of(&old.replicas, |id| !target.contains(&id));
    let mut new = with_replicas(old, [target, &removing].concat());
    let target = target.to_vec();
    new.reassignment = Some(Reassignment { original, target });
    new
}

/// Completes the reassignment of `old`, if it has one and that is safe now.
pub(crate) fn complete(
    old: &PartitionImage,
    topic: &TopicImage,
    bugs: BugSet,
) -> Option<PartitionImage> {
    let Reassignment { original, target } = old.reassignment.as_ref()?;
    let mut ready = old.clone();
    if bugs.has(SeededBug::MoveCompletesEarly) && old.leader.is_some() {
        ready.isr.extend(old.adding_replicas());
    }
    // With fewer replicas than before, none takes the place of a removed one that is in sync.
    let may_lag = |id| original.contains(id) && target.len() >= original.len();
    let has_caught_up = (target.iter()).all(|id| ready.isr.contains(id) || may_lag(id));
    let in_sync = target.iter().filter(|id| ready.isr.contains(id)).count();
    if !has_caught_up || !are_enough(in_sync, topic.min_isr_among(target.len()), bugs) {
        return None;
    }
    Some(finish(old, &ready, target, topic, bugs))
}

/// Restores the replicas from before the reassignment of `old`.
///
/// # Errors
/// There is no reassignment, or the added replicas have records that too few others have.
pub(crate) fn cancel(
    old: &PartitionImage,
    topic: &TopicImage,
    bugs: BugSet,
) -> Result<PartitionImage, Rejected> {
    let Some(Reassignment { original, .. }) = &old.reassignment else {
        let reason = "there is no reassignment to cancel".to_owned();
        return Err(Rejected::InvalidRequest(reason));
    };
    let is_complete = |id: &&BrokerId| old.isr.contains(id) || old.elr.contains(id);
    let is_needed = |id: &BrokerId| is_complete(&id) || old.last_known_elr.contains(id);
    let remaining = original.iter().filter(is_complete).count();
    let min_isr = topic.min_isr(old);
    let wrong = if !original.iter().any(|id| old.isr.contains(id)) {
        "none of them is in sync".to_owned()
    } else if old.adding_replicas().iter().any(is_needed) && !are_enough(remaining, min_isr, bugs) {
        format!("only {remaining} of them has every committed record, and {min_isr} must")
    } else {
        return Ok(finish(old, old, original, topic, bugs));
    };
    let original = Vec::from_iter(original.iter().map(|id| id.get()));
    Err(Rejected::InvalidAssignment(format!(
        "the reassignment cannot be cancelled now: it would leave replicas {original:?}, but \
         {wrong}; reassign the partition to them instead, which waits until they have caught up"
    )))
}

/// Whether the other replicas may be removed if `remaining` complete ones stay.
fn are_enough(remaining: usize, min_isr: usize, bugs: BugSet) -> bool {
    remaining >= min_isr || remaining > 0 && bugs.has(SeededBug::MoveIgnoresMinIsr)
}

/// Ends the reassignment of `old` with `replicas`, of which one is in the ISR of `ready`.
fn finish(
    old: &PartitionImage,
    ready: &PartitionImage,
    replicas: &[BrokerId],
    topic: &TopicImage,
    bugs: BugSet,
) -> PartitionImage {
    let mut new = with_replicas(ready, replicas.to_vec());
    new.reassignment = None;
    let stays = old.leader.filter(|leader| replicas.contains(leader));
    new.leader = stays.or(new.isr.first().copied());
    new.last_known_leader = new.leader;
    if new.isr.len() >= topic.min_isr(&new) {
        // The high watermark can advance, as after any other change of the minimum.
        new.elr.clear();
        new.last_known_elr.clear();
    }
    if bugs.has(SeededBug::RemovedReplicaStaysEligible) {
        let electable = old.isr.iter().chain(&old.elr);
        new.elr
            .extend(electable.filter(|id| !replicas.contains(id)));
    }
    let change = || format!("{old:?} -> {new:?}");
    let is_clean = new.leader.is_some() && new.isr.iter().all(|id| old.isr.contains(id));
    uphold_that(Invariant::CleanElection, bugs, is_clean, change);
    let keep_logs = new.elr.iter().all(|id| replicas.contains(id));
    uphold_that(Invariant::LostLogsLeave, bugs, keep_logs, change);
    new
}

/// Begins a leader epoch with `replicas`. All that is known of other brokers is dropped.
fn with_replicas(old: &PartitionImage, replicas: Vec<BrokerId>) -> PartitionImage {
    let among = |members: &[BrokerId]| in_order_of(&replicas, |id| members.contains(&id));
    let mut new = PartitionImage {
        isr: among(&old.isr),
        elr: among(&old.elr),
        last_known_elr: among(&old.last_known_elr),
        leader_epoch: LeaderEpoch(old.leader_epoch.0 + 1),
        ..supersede(old)
    };
    new.added_at.retain(|id, _| replicas.contains(id));
    for id in replicas.iter().filter(|id| !old.replicas.contains(id)) {
        new.added_at.insert(*id, new.partition_epoch);
    }
    PartitionImage { replicas, ..new }
}
