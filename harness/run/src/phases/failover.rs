//! `--failover-limit`: a cluster that has lost one broker, and has enough replicas left or shared
//! storage, must acknowledge writes again while the fault lasts.

use std::collections::BTreeSet;

use harness_base::limits::{Expired, Limit, Wait};
use harness_base::note::{self, Note};
use harness_workload::clients::Acks;
use harness_workload::workloads::SettingKind;
use nemesis_core::{Action, Replica, Shape, Step, StepKind, Target};
use serde_json::Value as Json;

use crate::config::Config;
use crate::flags;
use crate::settings::ACCEPTED_MIN_ISR;

/// Watches the acknowledgements during such faults.
#[derive(Default)]
pub(super) struct FailoverWatch {
    /// `None` if the user has asked for no check.
    limit: Option<Limit>,
    /// Why the limit cannot be applied, or no longer.
    obstacle: Option<&'static str>,
    has_seen_outage: bool,
    has_one_partition: bool,
    active: BTreeSet<u32>,
    /// The faults that have begun, and are neither verified as healed nor skipped.
    unfinished: BTreeSet<u32>,
    /// The only active fault, if the cluster must ride it out, and the wait for a write.
    outage: Option<(String, Wait<'static>)>,
    acknowledged: u64,
}

/// Why a cluster with these `settings` need not acknowledge writes while one broker is down.
fn obstacle(config: &Config, settings: &Json) -> Option<&'static str> {
    let spec = &config.workload;
    let number = |name: &str| settings[name].as_u64();
    if spec.get(&flags::ACKS) == Acks::Zero {
        return Some("no write is acknowledged with acks=0");
    }
    if spec.get(&flags::TRANSACTIONS) {
        return Some("a transaction also waits for its coordinator, which has its own timeouts");
    }
    if config.has_shared_storage() && number("brokers") >= Some(2) {
        return None;
    }
    let min_isr = number("min-isr").or(number(ACCEPTED_MIN_ISR));
    match (number("replication-factor"), min_isr) {
        (None, _) => Some("the cluster does not report the topic's replicas"),
        // Of two brokers, one is no majority for the metadata quorum.
        (Some(..3), _) => Some("the topic has fewer than three replicas"),
        (_, None) => Some("the cluster does not report min.insync.replicas"),
        (Some(replicas), Some(min_isr)) if min_isr >= replicas => {
            Some("min.insync.replicas leaves no replica to spare")
        }
        _ if spec.changes_settings(SettingKind::MinInsyncReplicas) => {
            Some("the run changes min.insync.replicas")
        }
        _ => None,
    }
}

impl FailoverWatch {
    /// `settings` are those that the cluster reports.
    pub fn new(limit: Option<Limit>, config: &Config, settings: &Json) -> Self {
        Self {
            limit,
            obstacle: obstacle(config, settings),
            // Without leaders, the producers may be using any broker.
            has_one_partition: settings["partitions"] == 1 && !config.is_leaderless(),
            ..Self::default()
        }
    }

    pub fn step(&mut self, step: &Step) {
        let fault = &step.fault;
        match step.kind {
            // A reassignment that has not finished may leave no replica to spare.
            StepKind::Verified if step.value["measured"]["finished"] == false => {
                self.obstacle.get_or_insert("a reassignment did not finish");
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
                let limit = self.limit.filter(|_| self.obstacle.is_none());
                self.outage = limit.map(|limit| (name, limit.wait(&|| false)));
                self.has_seen_outage |= self.outage.is_some();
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

    /// Takes the number of messages sent and acknowledged so far. Returns the proof once if the
    /// limit has expired.
    pub fn check(&mut self, invoked: u64, acknowledged: u64) -> Option<Expired> {
        let (fault, wait) = self.outage.as_mut().filter(|_| self.obstacle.is_none())?;
        let before = std::mem::replace(&mut self.acknowledged, acknowledged);
        if acknowledged > before || invoked == acknowledged {
            wait.restart();
        }
        let time = wait.limit().time();
        let what = format!("no write was acknowledged for {time:?} during {fault}");
        let unmet = wait.check(what).err()?;
        self.outage = None;
        unmet.expired()
    }

    /// The note for the verdict, if the user's limit has not been applied to the whole run.
    pub fn note(&self) -> Option<Note> {
        let limit = self.limit?;
        if self.has_seen_outage {
            let why = self.obstacle?;
            let text = format!("Later faults were not checked against {limit}, because {why}.");
            return Some(Note::new(note::Kind::PartlyTested, text));
        }
        let why = self
            .obstacle
            .unwrap_or("no fault took down one broker by itself");
        let text = format!("The run was not checked against {limit}, because {why}.");
        Some(Note::new(note::Kind::LimitNotApplied, text).of_flag(&crate::FAILOVER_LIMIT))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_minimum_that_the_cluster_has_only_accepted_decides_whether_the_limit_applies() {
        let obstacle_with = |accepted: Option<u64>| {
            let mut settings = json!({"replication-factor": 3, "min-isr": null});
            settings[ACCEPTED_MIN_ISR] = json!(accepted);
            obstacle(&Config::usual(), &settings)
        };
        assert_eq!(obstacle_with(Some(2)), None);
        assert!(obstacle_with(Some(3)).is_some_and(|why| why.contains("no replica to spare")));
        assert!(obstacle_with(None).is_some_and(|why| why.contains("does not report")));
    }
}
