//! `--failover-limit`: a cluster that has lost one broker, and has enough replicas left or shared
//! storage, must acknowledge writes again while the fault lasts.

use std::collections::BTreeSet;
use std::time::Duration;

use checker_base::duration::Limits;
use harness_base::flag::{Flag, Theme};
use harness_workload::clients::Acks;
use harness_workload::workloads::SettingKind;
use nemesis_core::{Action, Replica, Shape, Step, StepKind, Target};
use serde_json::Value as Json;
use tokio::time::Instant;

use crate::config::Config;

const FAILOVER_LIMITS: Limits = Limits::seconds(0, 86_400).plausible_up_to_seconds(900);

harness_base::flags! {
    Faults;

    /// The time within which writes must be acknowledged again while a fault takes down one broker;
    /// 0 turns the check off.
    FAILOVER_LIMIT: Flag<Duration> = Flag::duration("failover-limit", FAILOVER_LIMITS)
        .default("0")
        .drawn("12s more than four failovers take, in plans with a long outage", |draw, _| {
            if draw.theme == Theme::Outage {
                draw.set(&FAILOVER_LIMIT, Duration::from_secs(draw.speed.failover_limit()));
            }
        });
}

/// Watches the acknowledgements during such faults.
#[derive(Default)]
pub(super) struct FailoverWatch {
    /// `None` if nothing is checked.
    limit: Option<Duration>,
    has_one_partition: bool,
    active: BTreeSet<u32>,
    /// The faults that have begun, and are neither verified as healed nor skipped.
    unfinished: BTreeSet<u32>,
    /// The only active fault, if the cluster must ride it out, and the start of the silence.
    outage: Option<(String, Instant)>,
    acknowledged: u64,
}

impl FailoverWatch {
    /// `settings` are those that the cluster reports.
    pub fn new(config: &Config, settings: &Json) -> Self {
        let (spec, number) = (&config.workload, |name: &str| settings[name].as_u64());
        let replicas = number("replication-factor").unwrap_or(0);
        // Of two brokers, one is no majority for the metadata quorum.
        let has_spare_replica = replicas >= 3
            && number("min-isr").is_some_and(|min| min < replicas)
            && !spec.changes_settings(SettingKind::MinInsyncReplicas);
        let has_spare_broker = config.has_shared_storage() && number("brokers") >= Some(2);
        let can_lose_one = has_spare_replica || has_spare_broker;
        let limit = spec.flags.get(&FAILOVER_LIMIT);
        // A transaction also waits for its coordinator, which has timeouts of its own.
        let applies =
            !limit.is_zero() && can_lose_one && spec.acks != Acks::Zero && !spec.transactions;
        Self {
            limit: applies.then_some(limit),
            // Without leaders, the producers may be using any broker.
            has_one_partition: number("partitions") == Some(1) && !config.is_leaderless(),
            ..Self::default()
        }
    }

    pub fn step(&mut self, step: &Step) {
        let fault = &step.fault;
        match step.kind {
            // A reassignment that has not finished may leave no replica to spare.
            StepKind::Verified if step.value["measured"]["finished"] == false => {
                self.limit = None;
                self.unfinished.remove(&fault.id);
            }
            StepKind::Asked => {
                self.active.insert(fault.id);
                self.unfinished.insert(fault.id);
                self.outage = None;
            }
            StepKind::Effective if self.active.len() == 1 && self.is_tolerable(step) => {
                let (kind, what) = (fault.action.kind().title(), fault.action.describe());
                let name = format!("fault {} ({kind}: {what})", fault.id);
                self.outage = Some((name, Instant::now()));
            }
            StepKind::Healed => {
                self.active.remove(&fault.id);
                self.outage = None;
            }
            StepKind::Verified | StepKind::Skipped => _ = self.unfinished.remove(&fault.id),
            StepKind::Effective => {}
        }
    }

    pub fn is_idle(&self) -> bool {
        self.unfinished.is_empty()
    }

    fn is_tolerable(&self, step: &Step) -> bool {
        let is_one_broker = step.targets.len() == 1 && step.value["service"].is_null();
        match &step.fault.action {
            // A follower may lead another partition, and block the producers there.
            Action::Partition {
                shape: Shape::Isolate { target },
                ..
            } => {
                let followers = [Replica::FirstFollower, Replica::LastFollower];
                self.has_one_partition
                    && (matches!(target, Target::Follower { .. })
                        || matches!(target, Target::Replica { which } if followers.contains(which)))
            }
            action => is_one_broker && action.kind().stops_brokers(),
        }
    }

    /// Takes the number of messages sent and acknowledged so far. Returns a message once if the
    /// limit has passed.
    pub fn check(&mut self, invoked: u64, acknowledged: u64) -> Option<String> {
        let (limit, (fault, since)) = (self.limit?, self.outage.as_mut()?);
        let before = std::mem::replace(&mut self.acknowledged, acknowledged);
        if acknowledged > before || invoked == acknowledged {
            *since = Instant::now();
        }
        if since.elapsed() < limit {
            return None;
        }
        let what = format!("no write was acknowledged for {limit:?} during {fault}");
        self.outage = None;
        Some(what)
    }
}
