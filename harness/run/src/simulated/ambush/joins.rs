//! Ambushes on replicas that join the ISR.

use std::time::Duration;

use broker_runtime::moments::Moment;
use nemesis_core::NodeId;
use rand::Rng as _;

use super::ambusher::{self, Ambusher, CONTROLLER, REPLICATION, Scene};
use harness_cluster::runtime::sim::Crash;

/// Between one and two times the maximum follower lag, in milliseconds.
const LEAVES_AFTER: (u64, u64) = (2_600, 3_300);
const JOINS_WITHIN: Duration = Duration::from_secs(4);

/// Whether a leader proposes to add `node` to the ISR of this partition. Any topic matches: topic
/// ids are unknown here, and the other topics do not matter.
fn joins(moment: Moment, number: i32, node: NodeId) -> bool {
    matches!(moment, Moment::ExpandProposed { partition, joiner }
        if partition.partition == number && joiner.get() == node.0.cast_signed())
}

impl Ambusher {
    /// Makes a follower lag until it leaves the ISR, then lets it catch up.
    async fn leaves(&mut self, scene: &Scene, joiner: NodeId) {
        let others = self.all_but(&[joiner]);
        self.cut(joiner, &others, REPLICATION);
        self.pause(LEAVES_AFTER.0, LEAVES_AFTER.1).await;
        self.record(&format!(
            "{joiner:#} may join the ISR of partition {}",
            scene.partition
        ));
        self.heal_nodes(&others);
        self.heal_nodes(&[joiner]);
    }

    /// See [`super::Ambush::Joiner`].
    pub(super) async fn joiner(&mut self, scene: &Scene) {
        let (joiner, number, leader) = (scene.others[0], scene.partition, scene.leader);
        if scene.controller == Some(leader) {
            // The leader cannot be cut off from a controller on its own node.
            return;
        }
        self.leaves(scene, joiner).await;
        let mut proposed = false;
        let rest = self.all_but(&[joiner]);
        let struck = self
            .when(
                JOINS_WITHIN,
                move |node, moment| {
                    proposed |= node == leader && joins(moment, number, joiner);
                    // The controller has committed the expansion, but not yet published it.
                    proposed && node != leader && moment == Moment::MetaCommitted
                },
                move |cluster, _| {
                    let world = cluster.world();
                    let mut others = cluster.all();
                    others.retain(|node| *node != leader);
                    ambusher::deafen(world, leader, &others, CONTROLLER);
                    ambusher::cut(world, joiner, &rest, REPLICATION);
                },
            )
            .await;
        if !struck {
            return;
        }
        self.pause(150, 1_200).await;
        self.record(&format!("{leader:#} is killed"));
        self.crash(leader, Crash::Kill);
        self.pause(20, 300).await;
        self.heal_port(CONTROLLER);
        // The joiner is elected before it can fetch the records that it lacks.
        self.pause(800, 1_500).await;
        self.heal_nodes(&self.all_but(&[]));
        self.pause(400, 1_200).await;
        self.start(leader);
    }

    /// See [`super::Ambush::FencedJoiner`].
    pub(super) async fn fenced_joiner(&mut self, scene: &Scene) {
        let leader = scene.leader;
        let (joiner, next) = (scene.others[1], scene.others[0]);
        // The joiner is fenced, but keeps fetching.
        self.cut(joiner, &self.all_but(&[joiner]), CONTROLLER);
        self.pause(2_000, 2_600).await;
        let late = self.rng.random_range(300..=800);
        self.hold_back(leader, late);
        self.pause(900, 1_300).await;
        self.cut(joiner, &[leader, next], REPLICATION);
        self.pause(20, 200).await;
        self.record(&format!("{leader:#} is killed, {next:#} is to lead"));
        self.crash(leader, Crash::Kill);
        // Two of three nodes can elect a leader. The joiner still receives no records.
        self.heal_port(CONTROLLER);
        let number = scene.partition;
        let led = self
            .when(
                Duration::from_secs(6),
                move |node, moment| {
                    node == next
                        && matches!(moment, Moment::LeaderBegan { partition, .. }
                            if partition.partition == number)
                },
                |_, _| {},
            )
            .await;
        if !led {
            return;
        }
        self.heal_nodes(&[joiner, leader, next]);
        self.hold_back(next, late);
        let joined = self
            .when(
                Duration::from_secs(5),
                move |node, moment| node == next && joins(moment, number, joiner),
                |_, _| {},
            )
            .await;
        if joined {
            // The controller commits the expansion, and nothing more arrives.
            self.pause(15, 150).await;
            self.record(&format!(
                "{next:#} is killed, {joiner:#} has joined the ISR"
            ));
            self.crash(next, Crash::Kill);
            self.pause(300, 900).await;
            self.start(leader);
            self.pause(1_500, 2_500).await;
        }
    }

    /// See [`super::Ambush::RebornJoiner`].
    pub(super) async fn reborn_joiner(&mut self, scene: &Scene) {
        let (joiner, number) = (scene.others[0], scene.partition);
        let (leader, rest) = (scene.leader, self.all_but(&[joiner]));
        self.slow(joiner, Duration::from_millis(900));
        self.leaves(scene, joiner).await;
        let struck = self
            .when(
                JOINS_WITHIN,
                move |_, moment| joins(moment, number, joiner),
                move |cluster, leader| {
                    let world = cluster.world();
                    let mut others = cluster.all();
                    others.retain(|node| *node != leader);
                    ambusher::cut(world, leader, &others, CONTROLLER);
                    cluster.crash(joiner, Crash::PowerLoss);
                    ambusher::cut(world, joiner, &rest, REPLICATION);
                },
            )
            .await;
        if !struck {
            return;
        }
        self.slow(joiner, Duration::ZERO);
        self.pause(10, 60).await;
        self.start(joiner);
        self.pause(350, 700).await;
        // The leader's proposal arrives now, while the joiner is still cut off from the leader.
        let others = self.all_but(&[joiner]);
        self.heal_nodes(&others);
        self.heal_nodes(&[joiner]);
        self.cut(joiner, &others, REPLICATION);
        self.pause(150, 700).await;
        self.record(&format!("{leader:#} is killed"));
        self.crash(leader, Crash::Kill);
        self.pause(50, 200).await;
        self.heal_nodes(&self.all_but(&[]));
        self.pause(1_200, 2_200).await;
        self.start(leader);
    }
}
