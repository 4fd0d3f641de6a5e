//! The kinds of reassignment, and the replicas that each asks for.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::node::NodeId;
use crate::replica::PartitionState;

/// What a reassignment does to a partition. Each ends at the topic's replication factor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Reassignment {
    /// Replaces a follower by a broker that has no replica.
    #[default]
    MoveFollower,
    /// Replaces the leader by such a broker.
    MoveLeader,
    /// Raises the replication factor. Healing removes an old replica.
    AddReplica,
    /// Lowers the replication factor. Healing adds the same broker again.
    RemoveReplica,
    /// Starts to move a follower, and cancels that.
    Cancel,
    /// Moves a follower. Healing moves it back.
    AwayAndBack,
}

impl fmt::Display for Reassignment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::MoveFollower => "move a follower",
            Self::MoveLeader => "move the leader",
            Self::AddReplica => "add a replica",
            Self::RemoveReplica => "remove a replica",
            Self::Cancel => "cancel the move of a follower",
            Self::AwayAndBack => "move a follower away and back",
        })
    }
}

/// The replicas that a fault asks for. A new replica comes first, so that it can be elected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Assignments {
    /// While the fault is active.
    pub during: Vec<NodeId>,
    /// When it is healed; `None` cancels the move.
    pub after: Option<Vec<NodeId>>,
}

impl Reassignment {
    pub(crate) const ALL: [Self; 6] = [
        Self::MoveLeader,
        Self::MoveFollower,
        Self::AddReplica,
        Self::RemoveReplica,
        Self::Cancel,
        Self::AwayAndBack,
    ];

    /// `spare` is a broker without a replica. If there is none, a follower is removed and added
    /// again, or else only the leader changes. There are never fewer than `min_in_sync` replicas.
    pub(crate) fn assignments(
        self,
        state: &PartitionState,
        spare: Option<NodeId>,
        min_in_sync: usize,
    ) -> Option<Assignments> {
        let replicas = &state.replicas;
        let leader = state.leader.or(replicas.first().copied())?;
        let follower = replicas.iter().copied().rfind(|it| *it != leader);
        // `new` in front, and without `old`.
        let with = |new: NodeId, old: NodeId| {
            let others = replicas
                .iter()
                .copied()
                .filter(|it| ![new, old].contains(it));
            Vec::from_iter([new].into_iter().chain(others))
        };
        let both = |during, after| Some(Assignments { during, after });
        let lasting = |replicas: Vec<NodeId>| both(replicas.clone(), Some(replicas));
        let old = follower.unwrap_or(leader);
        let can_shrink = replicas.len() > min_in_sync.max(1);
        match (self, spare) {
            (Self::MoveLeader, Some(new)) => lasting(with(new, leader)),
            (Self::MoveLeader, None) => lasting(with(follower?, follower?)),
            (Self::AddReplica, Some(new)) => both(with(new, new), Some(with(new, old))),
            (Self::Cancel, Some(new)) => both(with(new, old), None),
            (Self::AwayAndBack, Some(new)) => both(with(new, old), Some(with(old, old))),
            (Self::RemoveReplica, _) | (_, None) if can_shrink => {
                both(with(leader, old), Some(with(old, old)))
            }
            (_, Some(new)) => lasting(with(new, old)),
            (_, None) => lasting(with(follower?, follower?)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(
        change: Reassignment,
        replicas: &[u32],
        spare: Option<u32>,
        min_in_sync: usize,
    ) -> Option<(Vec<u32>, Option<Vec<u32>>)> {
        let state = PartitionState {
            leader: Some(NodeId(1)),
            replicas: replicas.iter().copied().map(NodeId).collect(),
            ..PartitionState::default()
        };
        let numbers = |nodes: Vec<NodeId>| Vec::from_iter(nodes.iter().map(|it| it.0));
        let asked = change.assignments(&state, spare.map(NodeId), min_in_sync)?;
        Some((numbers(asked.during), asked.after.map(numbers)))
    }

    #[test]
    fn each_change_uses_the_spare_broker() {
        let expected: [(&[u32], Option<&[u32]>); 6] = [
            (&[4, 2, 3], Some(&[4, 2, 3])),
            (&[4, 2, 1], Some(&[4, 2, 1])),
            (&[4, 2, 1, 3], Some(&[4, 2, 1])),
            (&[1, 2], Some(&[3, 2, 1])),
            (&[4, 2, 1], None),
            (&[4, 2, 1], Some(&[3, 2, 1])),
        ];
        for (change, (during, after)) in Reassignment::ALL.into_iter().zip(expected) {
            let expected = (during.to_vec(), after.map(<[u32]>::to_vec));
            assert_eq!(asked(change, &[2, 1, 3], Some(4), 2), Some(expected));
        }
    }

    #[test]
    fn the_minimum_is_kept_and_the_replication_factor_restored() {
        for change in Reassignment::ALL {
            for replicas in [&[1][..], &[1, 2], &[3, 1, 2]] {
                for (spare, min) in [(None, 1), (None, replicas.len()), (Some(4), replicas.len())] {
                    let Some((during, after)) = asked(change, replicas, spare, min) else {
                        assert_eq!((replicas.len(), spare), (1, None));
                        continue;
                    };
                    assert!(during.len() >= min && during != replicas, "{change}");
                    assert!(after.is_none_or(|it| it.len() == replicas.len()));
                }
            }
        }
    }
}
