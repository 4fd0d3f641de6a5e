//! Kills a broker, and restarts it with an empty disk.
//!
//! The fault is active when the process is gone and a disk that held data has been replaced. It is
//! healed when the broker responds and is back in the ISR of each of its partitions, or has had
//! ample time for that.
//!
//! It never destroys a last copy, for which a correct broker would be blamed. It is skipped unless
//! each of the broker's partitions has another in-sync replica, and each other broker is in some
//! ISR, which shows that it has the cluster's metadata. With shared storage, no disk holds a last
//! copy.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::definition::{Behavior, Definition, InHunts, Runtimes};
use super::{Action, NewDisk};
use crate::agent::disk::UsageRequest;
use crate::capability::Capability;
use crate::effect::process::{start, until_in_sync, verify_responsive, verify_stopped};
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured, with_timeout};
use crate::fault_effect::FaultEffect;
use crate::node::NodeId;
use crate::roles::ReplicaSet;

pub(super) const NEW_DISK: Definition = Definition {
    name: "new-disk",
    about: "kill -9 of a broker, which returns with an empty disk",
    effects: &[FaultEffect::Kill, FaultEffect::Damage],
    needs: &[
        Capability::ReplaceableDisks,
        Capability::TwoBrokers,
        Capability::Replicas,
    ],
    can_be_chained: true,
    in_hunts: InHunts::OnReferenceBroker,
    runtimes: Runtimes::managed("exact: the data directory is emptied while the broker is down")
        .external("--compose only, on a private copy of the project")
        .sim("the disk in memory is replaced"),
    draw: |draw| Action::NewDisk {
        target: draw.target(),
    },
    ..Definition::BASE
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[async_trait]
impl Behavior for NewDisk {
    fn forces_election(&self) -> bool {
        true
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        Some(Box::new(NewDiskEffect {
            node: resolution.node(),
            may_be_empty: resolution.context.roles.has_shared_storage(),
            has_killed: AtomicBool::new(false),
            destroyed: AtomicU64::new(0),
        }))
    }
}

struct NewDiskEffect {
    node: NodeId,
    /// With shared storage, a broker need not use its disk.
    may_be_empty: bool,
    has_killed: AtomicBool,
    /// The bytes that the old disk held, once it has been replaced.
    destroyed: AtomicU64,
}

impl NewDiskEffect {
    /// Returns the reason why the disk may hold the last copy of something, if there is one.
    async fn danger(&self, context: &Context) -> Option<String> {
        let node = self.node;
        if context.roles.has_shared_storage() {
            return None;
        }
        let Some(sets) = context.roles.replica_sets().await else {
            return Some("the cluster does not report its in-sync replicas".to_owned());
        };
        let has_no_other = |set: &&ReplicaSet| set.in_sync.iter().all(|other| *other == node);
        let mut own = sets.iter().filter(|set| set.replicas.contains(&node));
        if let Some(set) = own.find(has_no_other) {
            let partition = &set.partition;
            return Some(format!(
                "{partition} has no in-sync replica besides {node:#}"
            ));
        }
        let is_behind = |other: &&NodeId| sets.iter().all(|set| !set.in_sync.contains(other));
        let replicas = sets.iter().flat_map(|set| &set.replicas);
        let behind = replicas.filter(|other| **other != node).find(is_behind)?;
        Some(format!(
            "{behind:#} is in no ISR, so it may lack the metadata that {node:#} holds"
        ))
    }

    /// Waits until the disk can be replaced safely, unless the run ends first.
    async fn until_safe(&self, context: &Context) -> Result<(), Failure> {
        let deadline = Instant::now() + context.cluster.healing_limit();
        loop {
            let danger = self.danger(context).await;
            context.skip_if_halted()?;
            let Some(why) = danger else {
                return Ok(());
            };
            if Instant::now() >= deadline {
                return Err(Failure::NoTarget(why));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

#[async_trait]
impl Effect for NewDiskEffect {
    fn side_effect(&self) -> Option<FaultEffect> {
        let has_killed = self.has_killed.load(Ordering::Relaxed);
        has_killed.then_some(FaultEffect::Kill)
    }

    fn why_missed(&self) -> Option<String> {
        let was_empty = self.destroyed.load(Ordering::Relaxed) == 0;
        (was_empty && !self.may_be_empty).then(|| {
            format!(
                "the disk of {:#} was empty; check that `data` names the directory that it uses",
                self.node
            )
        })
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let node = self.node;
        self.until_safe(context).await?;
        with_timeout(node, "kill", context.cluster.kill(node)).await?;
        self.has_killed.store(true, Ordering::Relaxed);
        // As a leader, it may have shrunk an ISR just before it died.
        self.until_safe(context).await?;
        let replace = context.cluster.replace_disk(node);
        let bytes = with_timeout(node, "replacing the disk", replace).await?;
        self.destroyed.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let node = self.node;
        verify_stopped(context, node).await?;
        let bytes = self.destroyed.load(Ordering::Relaxed);
        match self.why_missed() {
            Some(why) => Err(Failure::Measured(why)),
            None => Ok(json!({"process": "gone", "destroyed-bytes": bytes})),
        }
    }

    /// As at the first start, what the broker has formatted must not be lost to the next fault.
    async fn conclude(&self, context: &Context, _: &mut Value) -> Result<(), Failure> {
        context.disk_usage(self.node, UsageRequest::SyncAll).await;
        Ok(())
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        start(context, self.node).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        match self.destroyed.load(Ordering::Relaxed) {
            1.. if !context.roles.has_shared_storage() => until_in_sync(context, self.node).await,
            _ => verify_responsive(context, self.node).await,
        }
    }
}
