//! What a chain has seen of its partition. Each broker is polled by itself, so that one that does
//! not respond delays no trigger.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::admin::Admin;
use crate::cluster::Cluster;
use crate::node::NodeId;
use crate::replica::{PartitionState, Replica};
use crate::roles::{Leadership, ReplicaSet, Roles};

/// The brokers take turns, so this is the time between two requests to any of them.
const POLL_INTERVAL: Duration = Duration::from_millis(30);
/// A broker that announces its changes is still asked this often, because it may have been paused.
const ANNOUNCED_INTERVAL: Duration = Duration::from_millis(500);

/// How often each event has happened since the chain began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub elections: u32,
    pub shrinks: u32,
    pub expansions: u32,
    pub returns: u32,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Observed {
    pub state: PartitionState,
    pub counts: Counts,
    /// The last leader, even if the partition has none now.
    last_leader: Option<NodeId>,
    old_leader: Option<NodeId>,
    joiner: Option<NodeId>,
    /// The broker that [`Replica::Same`] stands for.
    pub first_with_role: Option<NodeId>,
    brokers: Vec<NodeId>,
    /// Each state with its time, for the history.
    pub states: Vec<Value>,
}

impl Observed {
    /// Adopts a broker's view if it is news. An ISR changes without a new leader epoch, so within
    /// an epoch only a broker whose own view has `changed` is known not to be stale.
    fn merge(&mut self, view: PartitionView, at_ms: u64) -> bool {
        let PartitionView { state, changed } = view;
        let is_first = self.states.is_empty();
        let is_newer = state.epoch > self.state.epoch || state.epoch == self.state.epoch && changed;
        if !is_first && (!is_newer || state == self.state) {
            return false;
        }
        if !is_first {
            let before = &self.state;
            if state.leader.is_some() && state.leader != before.leader {
                self.counts.elections += 1;
                self.old_leader = self.last_leader;
            }
            self.counts.shrinks += u32::from(before.isr.iter().any(|it| !state.isr.contains(it)));
            if let Some(joiner) = state.isr.iter().find(|it| !before.isr.contains(it)) {
                self.counts.expansions += 1;
                self.joiner = Some(*joiner);
            }
        }
        self.last_leader = state.leader.or(self.last_leader);
        let (leader, epoch, isr) = (state.leader, state.epoch, &state.isr);
        let mut entry = json!({"ms": at_ms, "leader": leader, "epoch": epoch, "isr": isr});
        if !is_first && state.replicas != self.state.replicas {
            entry["replicas"] = json!(state.replicas);
        }
        self.states.push(entry);
        self.state = state;
        true
    }

    fn replica(&self, which: Replica) -> Option<NodeId> {
        let replicas = self.state.replicas.iter().copied();
        let mut followers = replicas.filter(|node| Some(*node) != self.last_leader);
        match which {
            Replica::FirstFollower => followers.next(),
            Replica::LastFollower => followers.next_back(),
            Replica::OutOfSync => followers.find(|node| !self.state.isr.contains(node)),
            Replica::OldLeader => self.old_leader,
            Replica::Joiner => self.joiner,
            Replica::Same => self.first_with_role,
            Replica::Spare => self.state.spare(&self.brokers),
        }
    }
}

struct PartitionView {
    state: PartitionState,
    /// Whether it differs from the same broker's previous response.
    changed: bool,
}

/// Keeps `observed` up to date. It never returns.
pub(super) async fn observe(
    roles: &dyn Roles,
    cluster: &dyn Cluster,
    partition: u32,
    observed: &watch::Sender<Observed>,
    start: Instant,
) {
    let brokers = cluster.nodes();
    observed.send_modify(|it| it.brokers.clone_from(&brokers));
    let round = POLL_INTERVAL * brokers.len() as u32;
    let poll = |(turn, broker)| async move {
        sleep(POLL_INTERVAL * turn).await;
        let (mut previous, mut was_silent) = (None::<PartitionState>, false);
        loop {
            let next_change = cluster.next_metadata_change(broker);
            let response = roles.partition_state(partition, broker).await;
            let is_back = std::mem::replace(&mut was_silent, response.is_none());
            if let Some(state) = response {
                let changed = previous
                    .replace(state.clone())
                    .is_some_and(|it| it != state);
                // A broker that has just restarted replays old metadata.
                let changed = changed && !is_back;
                observed.send_if_modified(|observed| {
                    observed.counts.returns += u32::from(is_back);
                    let at_ms = start.elapsed().as_millis() as u64;
                    observed.merge(PartitionView { state, changed }, at_ms) || is_back
                });
            }
            match next_change.filter(|_| !was_silent) {
                Some(change) => _ = timeout(ANNOUNCED_INTERVAL, change).await,
                None => sleep(round).await,
            }
        }
    };
    join_all((0..).zip(brokers).map(poll)).await;
    std::future::pending().await
}

/// Resolves the roles of a chain's partition from what has been observed, without a request.
pub(super) struct ObservedRoles {
    pub cluster: Arc<dyn Roles>,
    pub partition: u32,
    pub observed: watch::Receiver<Observed>,
}

impl ObservedRoles {
    fn observed(&self, partition: u32) -> Option<PartitionState> {
        let observed = self.observed.borrow();
        let is_known = partition == self.partition && !observed.states.is_empty();
        is_known.then(|| observed.state.clone())
    }
}

#[async_trait]
impl Roles for ObservedRoles {
    fn partition_name(&self, partition: u32) -> String {
        self.cluster.partition_name(partition)
    }

    async fn leader(&self, partition: u32) -> Option<Leadership> {
        let Some(state) = self.observed(partition) else {
            return self.cluster.leader(partition).await;
        };
        let (node, epoch) = (state.leader?, state.epoch);
        Some(Leadership { node, epoch })
    }

    async fn in_sync(&self, partition: u32) -> Option<Vec<NodeId>> {
        match self.observed(partition) {
            Some(state) => Some(state.isr),
            None => self.cluster.in_sync(partition).await,
        }
    }

    async fn replica_sets(&self) -> Option<Vec<ReplicaSet>> {
        self.cluster.replica_sets().await
    }

    fn has_shared_storage(&self) -> bool {
        self.cluster.has_shared_storage()
    }

    async fn last_seen(&self, partition: u32) -> Option<PartitionState> {
        match self.observed(partition) {
            None => self.cluster.last_seen(partition).await,
            state => state,
        }
    }

    fn admin(&self) -> Option<&dyn Admin> {
        self.cluster.admin()
    }

    fn replica(&self, which: Replica) -> Option<NodeId> {
        self.observed.borrow().replica(which)
    }

    fn acknowledged(&self, partition: u32) -> i64 {
        self.cluster.acknowledged(partition)
    }

    async fn controller(&self) -> Option<NodeId> {
        self.cluster.controller().await
    }

    async fn group_coordinator(&self) -> Option<NodeId> {
        self.cluster.group_coordinator().await
    }

    async fn transaction_coordinator(&self) -> Option<NodeId> {
        self.cluster.transaction_coordinator().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(leader: u32, epoch: i32, isr: &[u32], changed: bool) -> PartitionView {
        let state = PartitionState {
            leader: Some(NodeId(leader)),
            epoch,
            isr: isr.iter().copied().map(NodeId).collect(),
            replicas: [1, 2, 3].map(NodeId).to_vec(),
        };
        PartitionView { state, changed }
    }

    #[test]
    fn a_stale_broker_does_not_undo_an_isr_change() {
        let mut observed = Observed::default();
        assert!(observed.merge(view(1, 0, &[1, 2, 3], false), 0));
        assert!(observed.merge(view(1, 0, &[1, 3], true), 10));
        assert!(!observed.merge(view(1, 0, &[1, 2, 3], false), 20));
        assert_eq!(
            (observed.counts.shrinks, observed.counts.expansions),
            (1, 0)
        );
        assert_eq!(observed.replica(Replica::OutOfSync), Some(NodeId(2)));
    }

    #[test]
    fn an_election_and_a_join_give_their_roles() {
        let mut observed = Observed::default();
        observed.merge(view(1, 0, &[1, 2, 3], false), 0);
        observed.merge(view(2, 1, &[2, 3], false), 10);
        assert!(!observed.merge(view(1, 0, &[1], true), 20), "an old epoch");
        observed.merge(view(2, 1, &[1, 2, 3], true), 30);
        assert_eq!(observed.counts.elections, 1);
        let roles = [Replica::OldLeader, Replica::Joiner, Replica::LastFollower];
        let nodes = roles.map(|which| observed.replica(which).map(|node| node.0));
        assert_eq!(nodes, [Some(1), Some(1), Some(3)]);
    }
}
