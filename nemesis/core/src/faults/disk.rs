//! Disk faults, on the agent's FUSE file system or on a simulated disk.
//!
//! A full disk is active when it has no space left; an fsync error when the broker has exited, as
//! it must; a slow disk when an fsync took the configured time; read errors when a read has failed.
//! The history also records the disk's own counters.
//!
//! Other brokers and services promise nothing about disk errors. For them a fault is active when
//! the disk has failed an operation, and skipped if none came. One that exits is started again.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::definition::{Behavior, Definition, InAll, InHunts, Nesting, Runtimes};
use super::{Action, BitFlip, DiskFull, ReadError, SlowDisk, SyncError, Truncation};
use crate::agent::disk::{NO_RECORDS, UsageRequest};
use crate::cluster::{ClusterError, DiskOrder, DiskReport, NodeState};
use crate::effect::process::{start, state, verify_responsive, verify_stopped};
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured, NOTHING, with_timeout};
use crate::fault_effect::FaultEffect;
use crate::node::NodeId;

pub(super) const DISK_FULL: Definition = Definition {
    name: "disk-full",
    about: "a broker's disk is full for a while",
    effects: &[FaultEffect::DiskFailure],
    in_all: InAll::Yes,
    draw: |draw| Action::DiskFull {
        target: draw.target(),
    },
    ..Definition::DISK
};

pub(super) const SYNC_ERROR: Definition = Definition {
    name: "sync-error",
    about: "an fsync fails; the reference broker must then exit",
    loses_unsynced: true,
    draw: |draw| Action::SyncError {
        target: draw.target(),
    },
    ..DISK_FULL
};

pub(super) const SLOW_DISK: Definition = Definition {
    name: "slow-disk",
    about: "a broker's fsyncs become very slow",
    effects: &[FaultEffect::Slowness],
    can_be_chained: true,
    nesting: Nesting::Outer,
    draw: |draw| Action::SlowDisk {
        target: draw.target(),
        sync_ms: draw.delay_ms(),
    },
    ..DISK_FULL
};

pub(super) const READ_ERROR: Definition = Definition {
    name: "read-error",
    about: "every read from a disk fails with an I/O error, for a while",
    draw: |draw| Action::ReadError {
        target: draw.target(),
    },
    ..DISK_FULL
};

pub(super) const BIT_FLIP: Definition = Definition {
    name: "bit-flip",
    about: "silently flips one bit in a broker's log on disk",
    effects: &[FaultEffect::Damage],
    in_hunts: InHunts::No,
    runtimes: Runtimes::FUSE,
    draw: |draw| Action::BitFlip {
        target: draw.target(),
    },
    ..Definition::DISK
};

pub(super) const TRUNCATION: Definition = Definition {
    name: "truncation",
    about: "kill -9 of a broker, and truncation of its newest log file",
    effects: &[FaultEffect::Kill, FaultEffect::Damage],
    draw: |draw| Action::Truncation {
        target: draw.target(),
    },
    ..BIT_FLIP
};

/// A broker syncs something within this time.
const SYNC_TIMEOUT: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) async fn report(context: &Context, node: NodeId) -> Result<Option<DiskReport>, Failure> {
    with_timeout(node, "the disk's report", context.cluster.disk_report(node)).await
}

async fn command(context: &Context, node: NodeId, command: DiskOrder) -> Result<(), Failure> {
    let sent = context.cluster.disk(node, command);
    match with_timeout(node, "a command to the disk", sent).await {
        Err(Failure::Cluster(ClusterError::Refused { why, .. })) if why.contains(NO_RECORDS) => {
            Err(no_records(node))
        }
        done => done,
    }
}

fn no_records(node: NodeId) -> Failure {
    Failure::NoTarget(format!("{node:#} has written no file"))
}

/// Verifies that a node responds after a disk error. Unless it must survive the error, it is
/// started on each attempt, because it may have been about to exit when the fault was healed.
async fn verify_recovered(context: &Context, node: NodeId) -> Measured {
    if !context.is_reference(node) {
        start(context, node).await?;
    }
    verify_responsive(context, node).await
}

/// Polls the disk until `wanted` accepts its report. Returns the last report, and whether it did.
async fn until(
    context: &Context,
    node: NodeId,
    wanted: impl Fn(&DiskReport) -> bool,
) -> Result<(DiskReport, bool), Failure> {
    let began = Instant::now();
    loop {
        let disk = report(context, node).await?.unwrap_or_default();
        let reached = wanted(&disk);
        if reached || began.elapsed() > SYNC_TIMEOUT {
            return Ok((disk, reached));
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[async_trait]
impl Behavior for DiskFull {
    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let node = resolution.node();
        let refused = AtomicU64::new(0);
        Some(Box::new(DiskFullEffect { node, refused }))
    }
}

struct DiskFullEffect {
    node: NodeId,
    /// The writes that the disk had refused before this fault.
    refused: AtomicU64,
}

#[async_trait]
impl Effect for DiskFullEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let before = report(context, self.node).await?.unwrap_or_default();
        self.refused.store(before.refused, Ordering::Relaxed);
        let full = context.cluster.disk(self.node, DiskOrder::Full(true));
        with_timeout(self.node, "filling the disk", full).await
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        if !context.is_reference(self.node) {
            let before = self.refused.load(Ordering::Relaxed);
            let (disk, reached) = until(context, self.node, |disk| disk.refused > before).await?;
            return if reached {
                Ok(json!({"room": disk.room, "refused-writes": disk.refused - before}))
            } else {
                Err(no_io(self.node, "appended"))
            };
        }
        let room = report(context, self.node)
            .await?
            .map_or(u64::MAX, |disk| disk.room);
        if room < 1 << 20 {
            Ok(json!({"room": room}))
        } else {
            Err(Failure::Measured(format!("{room} bytes still fit")))
        }
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        let empty = context.cluster.disk(self.node, DiskOrder::Full(false));
        with_timeout(self.node, "freeing disk space", empty).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        if !context.cluster.outlives_full_disk() {
            // Retried each time: the broker may have been about to exit when space was freed.
            start(context, self.node).await?;
        }
        verify_recovered(context, self.node).await
    }
}

#[async_trait]
impl Behavior for SyncError {
    fn forces_election(&self) -> bool {
        true
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let node = resolution.node();
        if !resolution.context.is_reference(node) {
            // A leader that continues keeps its leadership.
            resolution.record("requires", NOTHING);
        }
        Some(Box::new(SyncErrorEffect { node }))
    }
}

struct SyncErrorEffect {
    node: NodeId,
}

#[async_trait]
impl Effect for SyncErrorEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let fail = context.cluster.disk(self.node, DiskOrder::FailSync(true));
        with_timeout(self.node, "failing an fsync", fail).await
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        if !context.is_reference(self.node) {
            let (disk, failed) = until(context, self.node, |disk| !disk.sync_will_fail).await?;
            return if failed {
                Ok(json!({"failed-syncs": disk.failed_syncs}))
            } else {
                Err(no_io(self.node, "synced"))
            };
        }
        let began = Instant::now();
        while began.elapsed() < SYNC_TIMEOUT {
            if matches!(state(context, self.node).await?, NodeState::Stopped { .. }) {
                let after = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
                return Ok(json!({"process": "stopped itself", "after-ms": after}));
            }
            sleep(POLL_INTERVAL).await;
        }
        let waits = report(context, self.node).await?;
        if waits.is_some_and(|disk| disk.sync_will_fail) {
            // A broker that is cut off from the controller may have nothing to sync.
            return Err(no_io(self.node, "synced"));
        }
        let why = format!("{:#} keeps running after a failed fsync", self.node);
        Err(Failure::Measured(why))
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        let spare = context.cluster.disk(self.node, DiskOrder::FailSync(false));
        with_timeout(self.node, "restoring fsyncs", spare).await?;
        start(context, self.node).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        verify_recovered(context, self.node).await
    }
}

#[async_trait]
impl Behavior for SlowDisk {
    fn describe(&self) -> String {
        format!("{}: {} ms per fsync", self.target, self.sync_ms)
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        resolution.record("sync-ms", self.sync_ms);
        let node = resolution.node();
        let sync = Duration::from_millis(self.sync_ms.into());
        let syncs_before = AtomicU64::new(0);
        let has_missed = AtomicBool::new(false);
        Some(Box::new(SlowDiskEffect {
            node,
            sync,
            syncs_before,
            has_missed,
        }))
    }
}

struct SlowDiskEffect {
    node: NodeId,
    sync: Duration,
    syncs_before: AtomicU64,
    /// The disk counts the syncs that it delays, and has delayed none for this fault.
    has_missed: AtomicBool,
}

impl SlowDiskEffect {
    async fn slowed_syncs(&self, context: &Context) -> Option<u64> {
        let usage = context.disk_usage(self.node, UsageRequest::Report).await;
        usage.map(|usage| usage.slowed_syncs)
    }

    async fn set(&self, context: &Context, sync: Duration) -> Result<(), Failure> {
        let command = context.cluster.disk(self.node, DiskOrder::Slow(sync));
        with_timeout(self.node, "slowing the disk", command).await
    }
}

#[async_trait]
impl Effect for SlowDiskEffect {
    fn why_missed(&self) -> Option<String> {
        let has_missed = self.has_missed.load(Ordering::Relaxed);
        has_missed.then(|| format!("{:#} synced nothing", self.node))
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let before = self.slowed_syncs(context).await.unwrap_or(0);
        self.syncs_before.store(before, Ordering::Relaxed);
        self.set(context, self.sync).await
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let sync_ms = u64::try_from(self.sync.as_millis()).unwrap_or(u64::MAX);
        let Some(before) = report(context, self.node)
            .await?
            .filter(|disk| disk.syncs > 0 || !context.is_reference(self.node))
        else {
            // A simulated disk does not count its syncs, so the delay is assumed.
            return Ok(json!({"sync-ms": sync_ms}));
        };
        let long =
            |disk: &DiskReport| disk.syncs > before.syncs && disk.last_sync_us >= sync_ms * 1_000;
        let (disk, reached) = until(context, self.node, long).await?;
        match (reached, disk.syncs > before.syncs) {
            (true, _) => Ok(json!({"sync-us": disk.last_sync_us, "at-least-ms": sync_ms})),
            (false, true) if context.is_reference(self.node) => {
                Err(Failure::Measured(format!("{disk:?}")))
            }
            (false, _) => Err(no_io(self.node, "synced")),
        }
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        self.set(context, Duration::ZERO).await?;
        let before = self.syncs_before.load(Ordering::Relaxed);
        let has_missed = self.slowed_syncs(context).await == Some(before);
        self.has_missed.store(has_missed, Ordering::Relaxed);
        Ok(())
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        verify_recovered(context, self.node).await
    }
}

/// The broker did no I/O that the fault could affect.
fn no_io(node: NodeId, done: &str) -> Failure {
    Failure::NoTarget(format!(
        "{node:#} {done} nothing within {} s",
        SYNC_TIMEOUT.as_secs()
    ))
}

#[async_trait]
impl Behavior for ReadError {
    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let node = resolution.node();
        Some(Box::new(ReadErrorEffect { node }))
    }
}

struct ReadErrorEffect {
    node: NodeId,
}

#[async_trait]
impl Effect for ReadErrorEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        command(context, self.node, DiskOrder::FailReads(true)).await
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let (disk, reached) = until(context, self.node, |disk| disk.failed_reads > 0).await?;
        if reached {
            Ok(json!({"failed-reads": disk.failed_reads}))
        } else {
            Err(no_io(self.node, "read"))
        }
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        command(context, self.node, DiskOrder::FailReads(false)).await?;
        // Restarts a broker that exited because of the read errors.
        start(context, self.node).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        verify_recovered(context, self.node).await
    }
}

#[async_trait]
impl Behavior for BitFlip {
    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let node = resolution.node();
        Some(Box::new(BitFlipEffect { node }))
    }
}

struct BitFlipEffect {
    node: NodeId,
}

#[async_trait]
impl Effect for BitFlipEffect {
    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        command(context, self.node, DiskOrder::FlipBit).await
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let flipped = report(context, self.node)
            .await?
            .and_then(|disk| disk.flipped);
        Ok(json!({"flipped": flipped}))
    }

    /// The corruption stays. The broker must detect it, and repair it if it can.
    async fn heal(&self, _: &Context) -> Result<(), Failure> {
        Ok(())
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        verify_recovered(context, self.node).await
    }
}

#[async_trait]
impl Behavior for Truncation {
    fn forces_election(&self) -> bool {
        true
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let node = resolution.node();
        let has_killed = AtomicBool::new(false);
        Some(Box::new(TruncationEffect { node, has_killed }))
    }
}

struct TruncationEffect {
    node: NodeId,
    has_killed: AtomicBool,
}

#[async_trait]
impl Effect for TruncationEffect {
    fn side_effect(&self) -> Option<FaultEffect> {
        let has_killed = self.has_killed.load(Ordering::Relaxed);
        has_killed.then_some(FaultEffect::Kill)
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let usage = context.disk_usage(self.node, UsageRequest::FindRecords);
        if usage.await.is_some_and(|usage| usage.lacks_records) {
            return Err(no_records(self.node));
        }
        context.skip_if_halted()?;
        with_timeout(self.node, "kill", context.cluster.kill(self.node)).await?;
        self.has_killed.store(true, Ordering::Relaxed);
        context.skip_if_halted()?;
        command(context, self.node, DiskOrder::CutTail).await
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        verify_stopped(context, self.node).await?;
        let cut = report(context, self.node).await?.and_then(|disk| disk.cut);
        Ok(json!({"process": "gone", "cut": cut}))
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        start(context, self.node).await
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        verify_recovered(context, self.node).await
    }
}
