//! Test support for the pure cores: an in-memory log, and a small cluster of cores.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_base::seeded_bug::BugSet;
use broker_base::types::{Acks, BrokerId, LeaderEpoch, Offset};

use crate::replication::cluster::{PartitionMeta, Peer};
use crate::replication::core::ReplicaCore;
use crate::replication::effect::Effect;
use crate::replication::follower::{FetchAnswer, FollowStep, LeaderResponse};
use crate::replication::leader::{FetchOutcome, FollowerFetch};
use crate::replication::log_facts::{EpochEnd, LogFacts, end_offset_in};
use crate::replication::settings::Settings;

#[path = "fixtures_test.rs"]
mod fixtures;
pub use fixtures::*;

/// Records are `(epoch, value)`. All are held immediately, unless `held` sets a lower end.
#[derive(Clone, Debug, Default)]
pub struct TestLog {
    pub start: i64,
    pub records: Vec<(i32, u32)>,
    pub held: Option<i64>,
}

impl TestLog {
    /// A log with one record per entry of `epochs`.
    pub fn of(epochs: &[i32]) -> Self {
        Self {
            records: epochs.iter().map(|&epoch| (epoch, 0)).collect(),
            ..Self::default()
        }
    }

    pub fn truncate(&mut self, to: Offset) {
        self.records
            .truncate(usize::try_from(to.get() - self.start).expect("not below the start"));
    }

    pub fn restart_at(&mut self, at: Offset) {
        self.start = at.get();
        self.records.clear();
    }
}

impl LogFacts for TestLog {
    fn log_start(&self) -> Offset {
        Offset(self.start)
    }

    fn log_end(&self) -> Offset {
        Offset(self.start + i64::try_from(self.records.len()).expect("small"))
    }

    fn held_end(&self) -> Offset {
        self.held
            .map_or(self.log_end(), |held| Offset(held).min(self.log_end()))
    }

    fn is_settled(&self) -> bool {
        self.held_end() == self.log_end()
    }

    fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.records.last().map(|(epoch, _)| LeaderEpoch(*epoch))
    }

    fn end_offset_for(&self, epoch: LeaderEpoch) -> EpochEnd {
        let mut starts: Vec<(LeaderEpoch, Offset)> = Vec::new();
        for (at, (epoch, _)) in self.records.iter().enumerate() {
            if starts.last().is_none_or(|(last, _)| last.get() < *epoch) {
                let offset = self.start + i64::try_from(at).expect("small");
                starts.push((LeaderEpoch(*epoch), Offset(offset)));
            }
        }
        end_offset_in(starts.into_iter(), self.log_end(), epoch)
    }
}

/// One replica with its log.
#[derive(Clone, Debug)]
pub struct Node {
    pub core: ReplicaCore,
    pub log: TestLog,
}

/// Brokers 1, 2 and 3, driven message by message.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub nodes: BTreeMap<i32, Node>,
    pub effects: Vec<(i32, Effect)>,
    pub now: Duration,
}

impl Cluster {
    pub fn new(bugs: BugSet) -> Self {
        let node = |id| {
            let log = TestLog::default();
            let settings = Settings {
                bugs,
                ..settings(id)
            };
            let core = ReplicaCore::new(settings, Offset(0), &log);
            (id, Node { core, log })
        };
        Self {
            nodes: (1..=3).map(node).collect(),
            effects: Vec::new(),
            now: Duration::ZERO,
        }
    }

    pub fn node(&mut self, id: i32) -> &mut Node {
        self.nodes.get_mut(&id).expect("1, 2 or 3")
    }

    pub fn hw(&self, id: i32) -> i64 {
        self.nodes[&id].core.hw().get()
    }

    pub fn image(&mut self, to: &[i32], meta: &PartitionMeta) {
        let now = self.now;
        for &id in to {
            let Node { core, log } = self.node(id);
            let mut effects = core.adopt(meta, log, now);
            for effect in effects.clone() {
                if let Effect::Truncate(to) = effect {
                    log.truncate(to);
                    effects.extend(core.followed(None, log));
                }
            }
            self.effects
                .extend(effects.into_iter().map(|effect| (id, effect)));
        }
    }

    pub fn append(&mut self, id: i32, value: u32) {
        let now = self.now;
        let Node { core, log } = self.node(id);
        let epoch = core.admit(Acks::All).expect("leads with enough replicas");
        log.records.push((epoch.get(), value));
        let effects = core.log_grew(log, now);
        self.effects
            .extend(effects.into_iter().map(|effect| (id, effect)));
    }

    /// The follower's request, if it has a leader.
    pub fn next_fetch(&self, id: i32) -> Option<(FollowerFetch, FetchAnswer)> {
        let Node { core, log } = &self.nodes[&id];
        let asked = core.position(log)?;
        let request = FollowerFetch {
            replica: BrokerId(id),
            broker_epoch: core.settings().broker_epoch,
            leader_epoch: asked.leader_epoch,
            offset: asked.offset,
            last_epoch: asked.last_epoch,
        };
        let said = LeaderResponse::OutOfRange {
            log_start: Offset(0),
        };
        Some((request, FetchAnswer { asked, said }))
    }

    /// Serves a fetch on the leader. Returns the outcome, the records and the high watermark.
    pub fn serve(
        &mut self,
        leader: i32,
        request: &FollowerFetch,
    ) -> (FetchOutcome, Vec<(i32, u32)>, Offset) {
        let now = self.now;
        let Node { core, log } = self.node(leader);
        let (outcome, effects) = core.fetch(request, log, now);
        let from = usize::try_from(request.offset.get() - log.start).unwrap_or(0);
        let records = log.records.get(from..).unwrap_or_default().to_vec();
        let hw = core.hw();
        self.effects
            .extend(effects.into_iter().map(|effect| (leader, effect)));
        (outcome, records, hw)
    }

    /// Runs one fetch end to end, and returns the follower's step.
    pub fn fetch(&mut self, follower: i32) -> Option<FollowStep> {
        let (request, mut response) = self.next_fetch(follower)?;
        let leader = response.asked.leader.get();
        let (outcome, records, hw) = self.serve(leader, &request);
        response.said = match outcome {
            FetchOutcome::Refused(_) => return None,
            FetchOutcome::OutOfRange { log_start } => LeaderResponse::OutOfRange { log_start },
            FetchOutcome::Diverging(end) => LeaderResponse::Diverging(end),
            FetchOutcome::Recorded => LeaderResponse::Records {
                first: records
                    .first()
                    .map(|(epoch, _)| (request.offset, LeaderEpoch(*epoch))),
                leader_hw: hw,
            },
        };
        Some(self.deliver(follower, &response, &records))
    }

    /// Delivers a response to the follower.
    pub fn deliver(
        &mut self,
        follower: i32,
        response: &FetchAnswer,
        records: &[(i32, u32)],
    ) -> FollowStep {
        let Node { core, log } = self.node(follower);
        let step = core.follow(response, log);
        match step {
            FollowStep::Ignore | FollowStep::Refuse => return step,
            FollowStep::Keep => {}
            FollowStep::Append => log.records.extend_from_slice(records),
            FollowStep::Truncate(to) => log.truncate(to),
            FollowStep::RestartAt(at) => log.restart_at(at),
        }
        let leader_hw = match response.said {
            LeaderResponse::Records { leader_hw, .. } => Some(leader_hw),
            _ => None,
        };
        let effects = core.followed(leader_hw, log);
        self.effects
            .extend(effects.into_iter().map(|effect| (follower, effect)));
        step
    }
}
