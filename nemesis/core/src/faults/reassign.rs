//! Reassigns the replicas of a partition (KIP-455).
//!
//! The fault is active when Metadata shows the new assignment, finished or not. It is healed when
//! the controller lists no reassignment, and the partition is back at its replication factor with a
//! full ISR. The new replica is then elected, and read from the start of its log.
//!
//! A request may be lost or refused while other faults are active, so healing repeats its request
//! until it is acknowledged. An assignment need not last, since a balancer may change it again.
//!
//! Once the run is ending, healing only takes back what the fault has asked for. It removes no
//! replica that the partition had before, and elects no leader.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use rand::Rng as _;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::definition::{Behavior, Definition, Nesting, Runtimes};
use super::{Action, Reassign};
use crate::admin::{Admin, AdminError};
use crate::capability::Capability;
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Inapplicable, Measured};
use crate::fault_effect::FaultEffect;
use crate::node::{NodeId, in_schedule};
use crate::reassignment::{Assignments, Reassignment};
use crate::replica::PartitionState;

const HOW: &str = "exact: AlterPartitionReassignments, where the brokers advertise it";

pub(super) const REASSIGN: Definition = Definition {
    name: "reassign",
    about: "moves a replica or a leader, changes the replication factor, or cancels a move",
    effects: &[FaultEffect::Move],
    needs: &[Capability::Reassignments, Capability::TwoBrokers],
    nesting: Nesting::Inner,
    can_be_chained: true,
    runtimes: Runtimes::managed(HOW).external(HOW).sim(HOW),
    draw: |draw| Action::Reassign {
        partition: draw.rng.random_range(0..draw.partitions),
        change: draw.card("reassign", &Reassignment::ALL),
        replicas: Vec::new(),
    },
    ..Definition::BASE
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A change that the controller has made reaches the brokers' Metadata within this time.
const VISIBLE_WITHIN: Duration = Duration::from_secs(5);

#[async_trait]
impl Behavior for Reassign {
    fn describe(&self) -> String {
        let partition = self.partition;
        match &self.replicas[..] {
            [] => format!("{} of partition {partition}", self.change),
            replicas => format!("move partition {partition} to {}", in_schedule(replicas)),
        }
    }

    /// A replica that is removed or cancelled takes its copy with it, and Kafka does not keep
    /// `min.insync.replicas` others (`PartitionReassignmentReplicas.maybeCompleteReassignment`).
    fn unclean_restarts(&self, _replicas: u32) -> u32 {
        1
    }

    fn milder(&self) -> Option<Action> {
        let is_plain = self.change == Reassignment::default() || !self.replicas.is_empty();
        (!is_plain).then(|| Action::Reassign {
            partition: self.partition,
            change: Reassignment::default(),
            replicas: Vec::new(),
        })
    }

    fn partition(&self) -> Option<u32> {
        Some(self.partition)
    }

    fn nodes(&self) -> &[NodeId] {
        &self.replicas
    }

    fn invalid_field(&self) -> Option<(&'static str, &'static str)> {
        let has_both = self.change != Reassignment::default() && !self.replicas.is_empty();
        has_both.then_some(("change", "give either `change` or `replicas`"))
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let (context, partition) = (resolution.context, self.partition);
        resolution.record("partition", context.roles.partition_name(partition));
        let Some(admin) = context.roles.admin() else {
            let why = "the run did not create this topic".to_owned();
            return Some(Box::new(Inapplicable(why)));
        };
        let state = context.roles.last_seen(partition).await?;
        let asked = match self.assignments(context, admin, &state).await {
            Ok(asked) => asked,
            Err(why) => return Some(Box::new(Inapplicable(why))),
        };
        let is_changed = |it: &&NodeId| state.replicas.contains(it) != asked.during.contains(it);
        let changed = state
            .replicas
            .iter()
            .chain(&asked.during)
            .filter(is_changed);
        resolution.targets = changed.copied().collect();
        if resolution.targets.is_empty() {
            resolution.targets.extend(asked.during.first());
        }
        resolution.record("from", &state.replicas);
        resolution.record("to", &asked.during);
        resolution.record("finally", &asked.after);
        Some(Box::new(ReassignEffect {
            partition,
            before: state.replicas,
            asked,
            may_have_begun: AtomicBool::new(false),
            is_unsupported: AtomicBool::new(false),
            has_ended: AtomicBool::new(false),
        }))
    }
}

impl Reassign {
    async fn assignments(
        &self,
        context: &Context,
        admin: &dyn Admin,
        state: &PartitionState,
    ) -> Result<Assignments, String> {
        let (replicas, min) = (admin.replication_factor(), admin.min_in_sync());
        if state.replicas.len() != replicas {
            return Err("another reassignment of this partition is under way".to_owned());
        }
        if !self.replicas.is_empty() {
            let during = Vec::from_iter(self.replicas.iter().map(|it| context.nth(*it)));
            if during.len() < min {
                let count = during.len();
                return Err(format!(
                    "min.insync.replicas is {min}, and `replicas` names only {count}"
                ));
            }
            let lasts = during.len() == replicas;
            let after = Some(if lasts { &during } else { &state.replicas }.clone());
            return Ok(Assignments { during, after });
        }
        // Metadata omits a broker that is down, to which a replica can still be assigned.
        let mut brokers = context.cluster.nodes();
        if brokers.is_empty() {
            brokers = admin.brokers().await;
        }
        let asked = self.change.assignments(state, state.spare(&brokers), min);
        asked.ok_or_else(|| "there is no other broker to move the only replica to".to_owned())
    }
}

struct ReassignEffect {
    partition: u32,
    before: Vec<NodeId>,
    asked: Assignments,
    /// The first request was not refused.
    may_have_begun: AtomicBool,
    is_unsupported: AtomicBool,
    /// The cluster has responded to the request that ends the fault.
    has_ended: AtomicBool,
}

fn admin(context: &Context) -> &dyn Admin {
    let admin = context.roles.admin();
    admin.expect("the fault was resolved with it")
}

impl ReassignEffect {
    /// The replicas that healing asks for. `None` cancels the move.
    fn last_assignment(&self, context: &Context) -> Option<&[NodeId]> {
        let after = self.asked.after.as_deref()?;
        Some(if context.halt.now() {
            &self.before
        } else {
            after
        })
    }

    /// Sends the request that ends the fault, unless the cluster has responded to it.
    async fn end(&self, context: &Context) -> bool {
        // The request would only repeat the first one, and begin the move if that one was lost.
        let is_repetition = self.asked.after.as_ref() == Some(&self.asked.during);
        if is_repetition && context.halt.now() {
            return true;
        }
        if !self.has_ended.load(Ordering::Relaxed) {
            let replicas = self.last_assignment(context);
            let result = admin(context).reassign(self.partition, replicas).await;
            let is_open = matches!(result, Err(AdminError::Indeterminate(_)));
            self.has_ended.store(!is_open, Ordering::Relaxed);
        }
        self.has_ended.load(Ordering::Relaxed)
    }

    /// Whether these are the replicas that were asked for. A cancellation may come too late.
    fn is_final(&self, replicas: &[NodeId]) -> bool {
        let equals = |it: &[NodeId]| {
            it.len() == replicas.len() && it.iter().all(|node| replicas.contains(node))
        };
        match &self.asked.after {
            Some(after) => after == replicas,
            None => equals(&self.before) || equals(&self.asked.during),
        }
    }

    /// Waits until no reassignment is left. Returns `None` if nothing changed for a long time.
    async fn until_finished(&self, context: &Context) -> Option<PartitionState> {
        let (admin, limit) = (admin(context), context.cluster.healing_limit());
        let limit = limit.max(admin.recovery_limit());
        let (mut last, mut changed_at, mut listed_at) = (None, Instant::now(), Instant::now());
        while changed_at.elapsed() < limit {
            let is_over = self.end(context).await
                && admin.is_reassigning(self.partition).await == Some(false);
            if !is_over {
                listed_at = Instant::now();
            }
            if let Some(state) = admin.state(self.partition).await {
                let is_taken_back = context.halt.now() && state.replicas == self.before;
                let is_final = self.is_final(&state.replicas)
                    || is_taken_back
                    || listed_at.elapsed() > context.effect_timeout(VISIBLE_WITHIN);
                if is_over && is_final && state.replicas.len() != self.before.len() {
                    // A late or overlapping request has had the last word, or ours was refused
                    // while a broker was down.
                    let whole = self.last_assignment(context).unwrap_or(&self.before);
                    let _ = admin.reassign(self.partition, Some(whole)).await;
                    listed_at = Instant::now();
                } else if is_over && is_final && state.isr.len() >= state.replicas.len() {
                    return Some(state);
                }
                // An ISR that flaps is no progress.
                if last.as_ref() != Some(&state.replicas) {
                    (last, changed_at) = (Some(state.replicas), Instant::now());
                }
            }
            sleep(POLL_INTERVAL).await;
        }
        None
    }

    async fn elect(&self, context: &Context, node: NodeId) -> bool {
        let admin = admin(context);
        let began = Instant::now();
        while began.elapsed() < context.effect_timeout(VISIBLE_WITHIN) {
            let state = admin.state(self.partition).await;
            if context.halt.now() {
                break;
            }
            if state.is_some_and(|state| state.leader == Some(node)) {
                return true;
            }
            let elected = admin.elect_preferred(self.partition).await;
            if let Err(AdminError::Refused(_) | AdminError::Unsupported(_)) = elected {
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
        false
    }
}

#[async_trait]
impl Effect for ReassignEffect {
    /// Nothing is installed on a node, and a killed run's topic is removed as a whole.
    fn changed_nodes(&self, _: &[NodeId]) -> Vec<NodeId> {
        Vec::new()
    }

    fn is_unsupported(&self) -> bool {
        self.is_unsupported.load(Ordering::Relaxed)
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let admin = admin(context);
        let began = Instant::now();
        loop {
            let result = admin.reassign(self.partition, Some(&self.asked.during));
            let result = result.await;
            let is_refused = matches!(
                result,
                Err(AdminError::Refused(_) | AdminError::Unsupported(_))
            );
            self.may_have_begun.fetch_or(!is_refused, Ordering::Relaxed);
            match result {
                Ok(()) => return Ok(()),
                Err(AdminError::Refused(why)) => return Err(Failure::NoTarget(why)),
                Err(AdminError::Unsupported(why)) => {
                    self.is_unsupported.store(true, Ordering::Relaxed);
                    return Err(Failure::NoTarget(why));
                }
                Err(AdminError::Indeterminate(why))
                    if began.elapsed() > context.effect_timeout(VISIBLE_WITHIN) =>
                {
                    return Err(Failure::NoTarget(format!("it was not acknowledged: {why}")));
                }
                Err(_) => sleep(POLL_INTERVAL).await,
            }
            context.skip_if_halted()?;
        }
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let (admin, began, wanted) = (admin(context), Instant::now(), &self.asked.during);
        let is_subset = wanted.iter().all(|it| self.before.contains(it));
        while began.elapsed() < context.effect_timeout(VISIBLE_WITHIN) {
            let is_listed = is_subset && admin.is_reassigning(self.partition).await == Some(true);
            let shows_it = |it: &PartitionState| match is_subset {
                true => it.replicas == *wanted || is_listed,
                false => wanted.iter().all(|node| it.replicas.contains(node)),
            };
            if let Some(state) = admin.state(self.partition).await.filter(shows_it) {
                // Outside a chain nothing holds the move open, and a small log is soon copied.
                if self.asked.after.is_none() {
                    self.end(context).await;
                }
                return Ok(json!({"replicas": state.replicas, "isr": state.isr}));
            }
            sleep(POLL_INTERVAL).await;
        }
        let why = "the cluster accepted it, but Metadata never showed the new replicas";
        Err(Failure::NoTarget(why.to_owned()))
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        if self.may_have_begun.load(Ordering::Relaxed) {
            self.end(context).await;
        }
        Ok(())
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        if !self.may_have_begun.load(Ordering::Relaxed) {
            return Ok(json!({}));
        }
        let admin = admin(context);
        // A reassignment that never finishes is the broker's failure, and for the run to report.
        let Some(state) = self.until_finished(context).await else {
            let is_listed = admin.is_reassigning(self.partition).await;
            let state = admin.state(self.partition).await.unwrap_or_default();
            let (replicas, isr) = (state.replicas, state.isr);
            let mut measured =
                json!({"finished": false, "listed": is_listed, "replicas": replicas, "isr": isr});
            let added_and_removed = admin.added_and_removed(self.partition).await;
            if !added_and_removed.is_empty() {
                measured["added-and-removed"] = json!(added_and_removed);
            }
            return Ok(measured);
        };
        let first = state.replicas.first().copied();
        let mut measured = json!({"finished": true, "replicas": state.replicas});
        if let Some(node) = first
            && self.elect(context, node).await
        {
            measured["elected"] = json!(node);
            measured["records-read"] = json!(admin.read(self.partition).await);
        }
        Ok(measured)
    }
}
