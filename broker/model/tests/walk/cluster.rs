//! The cluster of a random walk and its actions: three pure replica cores, a network that delays,
//! reorders and drops messages, and disks that lose unsynced data.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_base::seeded_bug::BugSet;
use broker_base::types::{
    Acks, BrokerEpoch, BrokerId, Durability, LeaderEpoch, Offset, PartitionEpoch,
};
use broker_rules::controller::command::LogClaim;
use broker_rules::replication::assignment::must_discard;
use broker_rules::replication::core::{Effect, ReplicaCore, Settings};
use broker_rules::replication::follower::{FetchAnswer, FetchPosition, FollowStep, LeaderResponse};
use broker_rules::replication::isr::{AlterReply, Proposal};
use broker_rules::replication::leader::{Completion, FetchOutcome, FollowerFetch};
use broker_rules::replication::log_facts::LogFacts;
use rand::Rng;
use rand_chacha::ChaCha8Rng;

use crate::controller::Controller;
use crate::log::{Log, Record, index};
use crate::oracle::Oracle;

pub const LAG_MAX: Duration = Duration::from_secs(1);

pub struct Node {
    /// `None` while the process is down.
    pub core: Option<ReplicaCore>,
    pub log: Log,
    /// The assignment epoch that is stored with the log.
    assignment: Option<PartitionEpoch>,
    pub broker_epoch: BrokerEpoch,
    /// How many of the controller's images it has received.
    adopted: usize,
    /// It lost a tail, and the controller does not know yet.
    pub has_lost: bool,
    /// It has not been in the ISR since it lost records.
    is_incomplete: bool,
    /// The checkpointed high watermark.
    checkpoint: Offset,
}

/// A message in flight, addressed to one incarnation of its receiver.
#[derive(Clone)]
pub enum Message {
    /// A request, with the follower's log start offset.
    Fetch(FollowerFetch, Offset),
    /// A response, with the leader's log start offset.
    Response(FetchAnswer, Vec<Record>, Offset),
    Alter(BrokerId, BrokerEpoch, Proposal),
    Altered(Proposal, AlterReply),
}

/// Receiver (the controller is `None`) and message.
pub type Sent = (Option<(BrokerId, BrokerEpoch)>, Message);

struct Waiter {
    at: BrokerId,
    epoch: LeaderEpoch,
    acks: Acks,
    offset: Offset,
    record: Record,
}

pub struct Cluster {
    pub controller: Controller,
    pub nodes: BTreeMap<BrokerId, Node>,
    pub network: Vec<Sent>,
    pub oracle: Option<Oracle>,
    pub acknowledged_count: usize,
    /// How many logs with records were discarded after a reassignment.
    pub discarded: usize,
    /// A follower that stops fetching but keeps sending heartbeats.
    pub silent: Option<BrokerId>,
    waiters: Vec<Waiter>,
    values: u32,
    now: Duration,
    durability: Durability,
    bugs: BugSet,
}

impl Cluster {
    pub fn new(durability: Durability, bugs: BugSet) -> Self {
        let controller = Controller::new(bugs);
        let node = |id| {
            let node = Node {
                core: None,
                log: Log::new(durability),
                assignment: Some(PartitionEpoch(0)),
                broker_epoch: controller.epoch(id),
                adopted: 0,
                has_lost: false,
                is_incomplete: false,
                checkpoint: Offset(0),
            };
            (id, node)
        };
        let mut cluster = Self {
            nodes: (1..=3).map(BrokerId).map(node).collect(),
            controller,
            network: Vec::new(),
            oracle: Some(Oracle::default()),
            acknowledged_count: 0,
            discarded: 0,
            silent: None,
            waiters: Vec::new(),
            values: 0,
            now: Duration::ZERO,
            durability,
            bugs,
        };
        for id in (1..=3).map(BrokerId) {
            cluster.boot(id);
            cluster.adopt(id, true);
        }
        cluster
    }

    fn boot(&mut self, id: BrokerId) {
        let node = self.nodes.get_mut(&id).expect("1 to 3");
        let settings = Settings {
            me: id,
            broker_epoch: node.broker_epoch,
            durability: self.durability,
            lag_time_max: LAG_MAX,
            bugs: self.bugs,
        };
        node.core = Some(ReplicaCore::new(settings, node.checkpoint, &node.log));
    }

    pub fn ids(&self, up: bool) -> Vec<BrokerId> {
        let nodes = self
            .nodes
            .iter()
            .filter(|(_, node)| node.core.is_some() == up);
        nodes.map(|(id, _)| *id).collect()
    }

    /// The leader of the newest epoch, if it knows that it leads.
    pub fn leader(&self) -> Option<BrokerId> {
        let image = self.controller.partition();
        let node = &self.nodes[&image.leader?];
        let leads = node.core.as_ref()?.as_leader()?.epoch() == image.leader_epoch;
        leads.then_some(image.leader?)
    }

    pub fn leads(&self, id: BrokerId) -> bool {
        let core = self.nodes[&id].core.as_ref();
        core.is_some_and(|core| core.as_leader().is_some())
    }

    /// Feeds `event` to the core of `id`, if it is up, and executes the effects.
    fn feed(
        &mut self,
        id: BrokerId,
        event: impl FnOnce(&mut ReplicaCore, &mut Log, Duration) -> Vec<Effect>,
    ) {
        let now = self.now;
        let node = self.nodes.get_mut(&id).expect("1 to 3");
        let Some(core) = &mut node.core else { return };
        for effect in event(core, &mut node.log, now) {
            match effect {
                Effect::Propose(proposal) => {
                    let alter = Message::Alter(id, node.broker_epoch, proposal);
                    self.network.push((None, alter));
                }
                Effect::Truncate(to) => {
                    node.log.truncate(to);
                    let _ = core.followed(None, &node.log);
                }
                Effect::LeadershipEnded(epoch) => {
                    self.waiters.retain(|w| w.at != id || w.epoch != epoch);
                }
                Effect::HighWatermark(_) | Effect::EpochBegan(_) => {}
            }
        }
        self.observe_replica(id);
    }

    /// Lets consumers read, and acknowledges waiting producers.
    fn observe_replica(&mut self, id: BrokerId) {
        let node = &self.nodes[&id];
        let Some(core) = &node.core else { return };
        let oracle = self.oracle.as_mut().expect("put back");
        if let Some(leader) = core.as_leader() {
            oracle.observe(leader.epoch(), leader.hw().get(), &node.log);
        }
        let count = &mut self.acknowledged_count;
        self.waiters.retain(|waiter| {
            if waiter.at != id {
                return true;
            }
            match core.completion(waiter.epoch, waiter.acks, waiter.offset, &node.log) {
                Some(Completion::Wait) => true,
                Some(Completion::Done) => {
                    if waiter.acks == Acks::All {
                        oracle.acknowledge(index(waiter.offset), waiter.record);
                        *count += 1;
                    }
                    false
                }
                Some(Completion::NotEnoughReplicas) | None => false,
            }
        });
    }

    /// Runs the oracle's checks on the whole cluster.
    pub fn check(&mut self) -> bool {
        let mut oracle = self.oracle.take().expect("put back");
        oracle.check(self);
        let sound = oracle.broken.is_none();
        self.oracle = Some(oracle);
        sound
    }

    /// Delivers the next image, or the newest, to `id`.
    pub fn adopt(&mut self, id: BrokerId, newest: bool) {
        let last = self.controller.images.len() - 1;
        let node = self.nodes.get_mut(&id).expect("1 to 3");
        let at = if newest { last } else { node.adopted.min(last) };
        node.adopted = at + 1;
        let (image, partition) = self.controller.images[at].clone();
        let assigned = partition.assignment_epoch(id);
        let stored = std::mem::replace(&mut node.assignment, assigned);
        if must_discard(stored, assigned, self.bugs) {
            self.discarded += usize::from(!node.log.records.is_empty());
            (node.log, node.checkpoint) = (Log::new(self.durability), Offset(0));
        }
        if stored != assigned {
            self.waiters.retain(|waiter| waiter.at != id);
            self.boot(id);
        }
        self.feed(id, |core, log, now| core.adopt(&image, log, now));
    }

    pub fn produce(&mut self, id: BrokerId, acks: Acks) {
        let node = self.nodes.get_mut(&id).expect("1 to 3");
        let Some(Ok(epoch)) = node.core.as_ref().map(|core| core.admit(acks)) else {
            return;
        };
        self.values += 1;
        let record = Record {
            epoch: epoch.get(),
            value: self.values,
        };
        let offset = node.log.log_end();
        node.log.records.push(record);
        self.waiters.push(Waiter {
            at: id,
            epoch,
            acks,
            offset,
            record,
        });
        self.feed(id, |core, log, now| core.log_grew(log, now));
    }

    /// Advances the leader's log start offset, at most to the high watermark.
    pub fn delete(&mut self, id: BrokerId, rng: &mut ChaCha8Rng) {
        self.feed(id, |core, log, now| {
            let (start, hw) = (log.log_start().get(), core.hw().get());
            log.begin_at(Offset(rng.random_range(start..=hw.max(start))));
            core.log_grew(log, now)
        });
    }

    pub fn sync(&mut self, id: BrokerId) {
        self.feed(id, |core, log, now| {
            log.synced = log.records.len();
            core.log_grew(log, now)
        });
    }

    pub fn tick(&mut self, id: BrokerId) {
        self.feed(id, |core, log, now| core.tick(log, now));
    }

    pub fn pass(&mut self, time: Duration) {
        self.now += time;
    }

    /// Sends the follower's next fetch request.
    pub fn send_fetch(&mut self, id: BrokerId) -> bool {
        let node = &self.nodes[&id];
        let position = node.core.as_ref().and_then(|core| core.position(&node.log));
        let Some(position) = position else {
            return false;
        };
        let fetch = FollowerFetch {
            replica: id,
            broker_epoch: node.broker_epoch,
            leader_epoch: position.leader_epoch,
            offset: position.offset,
            last_epoch: position.last_epoch,
        };
        let to = (position.leader, self.nodes[&position.leader].broker_epoch);
        let fetch = Message::Fetch(fetch, node.log.log_start());
        self.network.push((Some(to), fetch));
        true
    }

    /// Delivers a message, if the incarnation that it was sent to is still running.
    pub fn deliver(&mut self, (to, message): Sent) {
        if let Some((id, epoch)) = to
            && self.nodes[&id].broker_epoch != epoch
        {
            return;
        }
        match (to, message) {
            (Some((id, _)), Message::Fetch(fetch, start)) => self.serve(id, &fetch, start),
            (Some((id, _)), Message::Response(response, records, start)) => {
                self.feed(id, |core, log, _| {
                    follow(core, log, &response, (&records, start))
                });
            }
            (Some((id, _)), Message::Altered(proposal, reply)) => {
                self.feed(id, |core, log, now| {
                    core.alter_reply(&proposal, &reply, log, now)
                });
            }
            (None, Message::Alter(from, epoch, proposal)) => {
                let reply = self.controller.alter(from, epoch, &proposal);
                let altered = Message::Altered(proposal, reply);
                self.network.push((Some((from, epoch)), altered));
            }
            _ => unreachable!("only proposals go to the controller"),
        }
    }

    /// Drops a message. A leader that waits for a decision times out, although its proposal may
    /// still be committed.
    pub fn lose(&mut self, (to, message): Sent, late: bool) {
        let proposal = match &message {
            Message::Alter(from, epoch, proposal) => Some(((*from, *epoch), proposal.clone())),
            Message::Altered(proposal, _) => to.map(|to| (to, proposal.clone())),
            Message::Fetch(..) | Message::Response(..) => None,
        };
        if late && matches!(message, Message::Alter(..)) {
            self.network.push((to, message));
        }
        if let Some((to, proposal)) = proposal {
            let unknown = Message::Altered(proposal, AlterReply::Unknown);
            self.deliver((Some(to), unknown));
        }
    }

    fn serve(&mut self, id: BrokerId, fetch: &FollowerFetch, its_start: Offset) {
        let (mut said, mut start) = (None, Offset(0));
        self.feed(id, |core, log, now| {
            let (outcome, effects) = core.fetch(fetch, log, now);
            let from = index(fetch.offset).min(log.records.len());
            let records = log.records[from..].to_vec();
            said = match outcome {
                FetchOutcome::Refused(_) => None,
                FetchOutcome::Diverging(end) => Some((LeaderResponse::Diverging(end), vec![])),
                FetchOutcome::OutOfRange { log_start } => {
                    Some((LeaderResponse::OutOfRange { log_start }, vec![]))
                }
                FetchOutcome::Recorded => {
                    log.begin_at(its_start.min(core.hw()));
                    let first = records
                        .first()
                        .map(|r| (fetch.offset, LeaderEpoch(r.epoch)));
                    let leader_hw = core.hw();
                    Some((LeaderResponse::Records { first, leader_hw }, records))
                }
            };
            start = log.log_start();
            effects
        });
        if let Some((said, records)) = said {
            let asked = FetchPosition {
                leader: id,
                leader_epoch: fetch.leader_epoch,
                offset: fetch.offset,
                last_epoch: fetch.last_epoch,
            };
            let to = Some((fetch.replica, fetch.broker_epoch));
            let response = Message::Response(FetchAnswer { asked, said }, records, start);
            self.network.push((to, response));
        }
    }

    /// Kills `id`, and cuts its power too if the cluster must survive that. In replicated mode, the
    /// last broker that lost records must first be back in the ISR (`min.insync.replicas` is 2).
    pub fn crash(&mut self, id: BrokerId, rng: &mut ChaCha8Rng) {
        let isr = &self.controller.partition().isr;
        for (id, node) in &mut self.nodes {
            node.is_incomplete = node.has_lost || node.is_incomplete && !isr.contains(id);
        }
        let loses_power = self
            .nodes
            .iter()
            .all(|(other, node)| *other == id || !node.is_incomplete);
        let node = self.nodes.get_mut(&id).expect("1 to 3");
        let Some(core) = node.core.take() else { return };
        let all = node.log.records.len();
        let keep = if loses_power {
            rng.random_range(node.log.synced..=all)
        } else {
            all
        };
        node.has_lost = keep < node.log.records.len() && self.durability != Durability::Fsync;
        node.log.records.truncate(keep);
        node.log.synced = keep;
        node.checkpoint = Offset(rng.random_range(0..=core.hw().get()));
        self.waiters.retain(|waiter| waiter.at != id);
    }

    /// The process starts again, and registers.
    pub fn restart(&mut self, id: BrokerId) {
        let claim = match self.durability {
            Durability::Fsync => LogClaim::Recovered,
            Durability::Replicated => LogClaim::Unclean,
        };
        let epoch = self.controller.register(id, claim);
        let node = self.nodes.get_mut(&id).expect("1 to 3");
        node.broker_epoch = epoch;
        node.is_incomplete |= std::mem::take(&mut node.has_lost);
        node.adopted = self.controller.images.len();
        self.boot(id);
    }

    /// Runs `rounds` fault-free rounds, in which messages arrive and time passes.
    pub fn settle_down(&mut self, rounds: usize) {
        for _ in 0..rounds {
            for id in self.ids(true) {
                self.adopt(id, true);
                self.sync(id);
                if !self.leads(id) && self.silent != Some(id) {
                    self.send_fetch(id);
                }
            }
            while let Some(sent) = (!self.network.is_empty()).then(|| self.network.remove(0)) {
                self.deliver(sent);
            }
            self.pass(LAG_MAX / 4);
            for id in self.ids(true) {
                self.tick(id);
            }
        }
    }
}

/// Applies a leader's response on a follower.
fn follow(
    core: &mut ReplicaCore,
    log: &mut Log,
    response: &FetchAnswer,
    (records, leader_start): (&[Record], Offset),
) -> Vec<Effect> {
    match core.follow(response, log) {
        FollowStep::Ignore | FollowStep::Refuse => return Vec::new(),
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
    log.begin_at(leader_start.min(core.hw()));
    effects
}
