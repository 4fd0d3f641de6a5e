//! The metadata state machine. `apply` validates every command in log order, never earlier. The
//! state depends only on the log, so it is equal on every broker. Pure.
//!
//! Any command may be applied twice (a proposer retries if it gets no response), and the duplicate
//! may arrive late. This is harmless because:
//! * `RegisterBroker`: the same incarnation gets its existing epoch;
//! * `Unfence`, `Fence`, `BeginControlledShutdown`: tied to one broker epoch, and idempotent;
//! * `CreateTopic`, `CreatePlacedTopic`: identified by topic id, even after deletion;
//! * `DeleteTopic`: identified by topic id, which is never reused;
//! * `CreatePartitions`: gives the total count;
//! * `SetProfiles`, `ElectPreferred`: tied to broker epochs and leader epochs, respectively;
//! * `EnableTransactions`, `FinalizeVersion`, `RequireVersion`: only the first has an effect;
//! * `SetConfigs`, `SetUser`, `ReorderReplicas`, `Reassign`: compare-and-swap;
//! * `AlterPartition`, `AlterPartitions`: compare-and-swap on the partition epoch, which is also
//!   bumped by the one rejection that lets the leader roll back;
//! * `ElectUnclean`: applies only without a leader;
//! * `AllocateProducerIds`: a duplicate wastes a block.

use std::sync::Arc;

use broker_base::invariants::{Invariant, uphold_that};
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{
    BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch, ProducerId, TopicPartition,
};

use crate::controller::codec::{CodecError, Format};
use crate::controller::command::{AlterPartition, Applied, Command, LogClaim, Rejected};
use crate::controller::election::Rules;
use crate::controller::image::{
    BrokerImage, METADATA_VERSION, MetadataImage, PartitionImage, TopicImage,
};
use crate::controller::{election, reassignment};

mod configs;
mod features;
mod topics;
mod users;

use topics::Layout;

/// The maximum number of partitions per topic.
pub(crate) const MAX_PARTITIONS: i32 = 10_000;
/// The maximum number of partitions in all topics. Each costs a broker a task, a log and a mailbox.
pub const MAX_CLUSTER_PARTITIONS: usize = 20_000;
/// The maximum number of producer ids in one block.
pub(crate) const MAX_PRODUCER_IDS: i32 = 100_000;

/// The serialization format of a snapshot.
pub(crate) const SNAPSHOT_FORMAT: Format = Format {
    what: "metadata snapshot",
    version: 1,
};

fn snapshot_format(version: u8) -> Format {
    Format {
        version,
        ..SNAPSHOT_FORMAT
    }
}

/// The state after applying all commands up to `image().index`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct MetadataState {
    /// Shared with readers; the next change copies only the modified paths.
    image: Arc<MetadataImage>,
    /// Enabled seeded bugs.
    bugs: BugSet,
}

impl MetadataState {
    /// The state that `image` describes.
    pub fn from_image(image: Arc<MetadataImage>) -> Self {
        let bugs = BugSet::NONE;
        Self { image, bugs }
    }

    /// Returns the same state with `bugs` enabled.
    pub fn with_bugs(self, bugs: BugSet) -> Self {
        Self { bugs, ..self }
    }

    /// Returns the current image. Only clones an `Arc`.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.image.clone()
    }

    /// Encodes a snapshot in the oldest format that holds it. A broker that lacks that format must
    /// reject the snapshot, not read part of it.
    pub fn encode(&self) -> Vec<u8> {
        let image = &*self.image;
        let version = match image.metadata_version {
            Some(finalized) => finalized,
            None if image.transactions_since.is_some() => 4,
            None if !image.users.is_empty() => 3,
            None if image.all_upgraded() => 2,
            None => 1,
        };
        snapshot_format(version).encode(image)
    }

    /// Decodes a snapshot.
    ///
    /// # Errors
    /// [`CodecError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let version = bytes.first().copied();
        let known = version.filter(|version| (1..METADATA_VERSION).contains(version));
        let image = snapshot_format(known.unwrap_or(METADATA_VERSION)).decode(bytes)?;
        Ok(Self::from_image(Arc::new(image)))
    }

    /// Advances to `index` without a command (a new Raft leader's blank entry).
    pub fn skip(&mut self, index: u64) {
        self.advance(index);
    }

    /// Validates and applies `command`, the log entry at `index`.
    ///
    /// # Errors
    /// [`Rejected`], which documents the effect of a rejection.
    pub fn apply(&mut self, index: u64, command: Command) -> Result<Applied, Rejected> {
        self.advance(index);
        match command {
            Command::RegisterBroker {
                id,
                incarnation,
                cluster_id,
                client,
                replication,
                log,
            } => {
                let broker = BrokerImage {
                    id,
                    epoch: BrokerEpoch(i64::try_from(index).expect("a log of 2^63 entries")),
                    incarnation,
                    fenced: true,
                    in_controlled_shutdown: false,
                    client,
                    replication,
                };
                Ok(self.register(broker, cluster_id, log))
            }
            Command::UnfenceBroker { id, epoch } => self.unfence(id, epoch),
            Command::FenceBroker { id, epoch } => {
                self.registered(id, epoch)?;
                self.retire(id, |broker| broker.fenced = true);
                Ok(Applied::Done)
            }
            Command::BeginControlledShutdown { id, epoch } => {
                self.registered(id, epoch)?;
                self.retire(id, |broker| broker.in_controlled_shutdown = true);
                Ok(Applied::Done)
            }
            Command::CreateTopic {
                name,
                id,
                partitions,
                replication_factor,
                configs,
            } => self.create_topic(
                name,
                id,
                Layout::RoundRobin(partitions, replication_factor),
                configs,
            ),
            Command::CreatePlacedTopic {
                name,
                id,
                replicas,
                configs,
            } => self.create_topic(name, id, Layout::Placed(replicas), configs),
            Command::DeleteTopic(id) => self.delete_topic(id),
            Command::CreatePartitions {
                topic,
                count,
                replicas,
            } => self.create_partitions(topic, count, replicas),
            Command::SetConfigs {
                resource,
                seen,
                configs,
            } => self.set_configs(resource, seen, configs),
            Command::SetProfiles(profiles) => self.set_profiles(profiles),
            Command::SetUser {
                name,
                seen,
                credentials,
            } => self.set_user(name, seen, credentials),
            Command::EnableTransactions(voters) => self.enable_transactions(&voters),
            Command::FinalizeVersion { version, voters }
            | Command::RequireVersion { version, voters } => {
                self.finalize_version(version, &voters)
            }
            Command::Barrier => Ok(Applied::Done),
            Command::ElectPreferred(leaderships) => Ok(self.elect_preferred(&leaderships)),
            Command::ReorderReplicas {
                partition,
                partition_epoch,
                replicas,
            } => self.alter(partition, |old, _| {
                election::reorder(old, partition_epoch, &replicas)
            }),
            Command::Reassign {
                partition,
                partition_epoch,
                target,
            } => self.reassign(partition, partition_epoch, target.as_deref()),
            Command::AlterPartition(proposal) => self.alter_partition(&proposal),
            Command::AlterPartitions(proposals) => {
                let decisions = proposals.iter().map(|one| self.alter_partition(one));
                Ok(Applied::Each(decisions.collect()))
            }
            Command::Resign {
                partition,
                leader,
                leader_broker_epoch,
                leader_epoch,
            } => {
                self.registered(leader, leader_broker_epoch)?;
                self.alter(partition, |old, rules| {
                    election::resign(old, (leader, leader_epoch), rules)
                })
            }
            Command::ElectUnclean { partition, leader } => self.elect_unclean(partition, leader),
            Command::AllocateProducerIds { id, epoch, count } => {
                self.registered(id, epoch)?;
                self.allocate_producer_ids(count)
            }
        }
    }

    /// [`Self::apply`] for an entry that was in the log when this process started.
    ///
    /// # Errors
    /// The same as the first time.
    pub fn replay(&mut self, index: u64, command: Command) -> Result<Applied, Rejected> {
        let forgotten = matches!(command, Command::DeleteTopic(_))
            && self.bugs.has(SeededBug::DeletedTopicReturns)
            || matches!(command, Command::SetConfigs { .. })
                && self.bugs.has(SeededBug::SettingsForgotten);
        let applied = match forgotten {
            true => self.apply(index, Command::Barrier)?,
            false => self.apply(index, command.clone())?,
        };
        let lasts = if let Command::DeleteTopic(id) = &command {
            !self.image.topics.contains_key(id)
        } else if let Command::SetConfigs {
            resource, configs, ..
        } = &command
        {
            self.image
                .configs(resource)
                .into_iter()
                .flatten()
                .eq(configs)
        } else {
            true
        };
        uphold_that(Invariant::DecisionsLast, self.bugs, lasts, || {
            format!("entry {index}: {command:?}")
        });
        Ok(applied)
    }

    fn advance(&mut self, index: u64) {
        assert!(
            index > self.image.index || *self.image == MetadataImage::default(),
            "entry {index} was applied after entry {}",
            self.image.index
        );
        Arc::make_mut(&mut self.image).index = index;
    }

    /// Returns the broker's registration, unless it is missing or `epoch` is stale.
    fn registered(&self, id: BrokerId, epoch: BrokerEpoch) -> Result<&BrokerImage, Rejected> {
        let broker = self.image.brokers.get(&id);
        let broker = broker.ok_or(Rejected::UnknownBroker(id))?;
        if broker.epoch != epoch {
            let current = broker.epoch;
            return Err(Rejected::StaleBrokerEpoch { current });
        }
        Ok(broker)
    }

    /// A new incarnation starts fenced, so it leaves every ISR. Each partition that it led moves to
    /// a higher leader epoch, with another leader or none: the broker may have lost an unsynced
    /// tail, and must not resume in its old epoch (KAFKA-18106).
    fn register(&mut self, new: BrokerImage, cluster_id: String, log: LogClaim) -> Applied {
        let id = new.id;
        let current = self.image.brokers.get(&id);
        if let Some(current) = current
            && current.incarnation == new.incarnation
        {
            let epoch = current.epoch;
            return Applied::Registered { epoch };
        }
        let lost = match log {
            LogClaim::Recovered => false,
            LogClaim::CleanShutdown(marker) => current.is_some_and(|last| last.epoch != marker),
            LogClaim::Unclean | LogClaim::Lost => true,
        };
        let grows = current.is_none_or(|last| last.epoch < new.epoch);
        uphold_that(Invariant::EpochsGrow, self.bugs, grows, || {
            format!("{current:?} -> {new:?}")
        });
        let epoch = new.epoch;
        let image = Arc::make_mut(&mut self.image);
        if image.cluster_id.is_empty() {
            image.cluster_id = cluster_id;
        }
        image.brokers.insert(id, Arc::new(new));
        let before = self.image();
        if !self.bugs.has(SeededBug::SameEpochResume) {
            self.update_partitions(|partition, rules| match log {
                LogClaim::Lost => election::lose(partition, id, rules),
                _ => election::leave(partition, id, lost, rules),
            });
        }
        self.uphold_new_incarnation(&before, id, lost);
        Applied::Registered { epoch }
    }

    /// I14 and I16: partitions that a re-registered broker led have a new leader epoch, and if its
    /// log may be incomplete, it is in no ISR or ELR.
    fn uphold_new_incarnation(&self, before: &MetadataImage, id: BrokerId, lost: bool) {
        for (old, new) in before.topics.values().zip(self.image.topics.values()) {
            for (old, new) in old.partitions.iter().zip(&new.partitions) {
                let change = || format!("broker {id} is new: {old:?} -> {new:?}");
                let grew = old.leader != Some(id) || new.leader_epoch > old.leader_epoch;
                uphold_that(Invariant::EpochsGrow, self.bugs, grew, change);
                let claims = lost && (new.isr.contains(&id) || new.elr.contains(&id));
                uphold_that(Invariant::LostLogsLeave, self.bugs, !claims, change);
            }
        }
    }

    fn unfence(&mut self, id: BrokerId, epoch: BrokerEpoch) -> Result<Applied, Rejected> {
        let broker = self.registered(id, epoch)?;
        if broker.in_controlled_shutdown {
            return Err(Rejected::InvalidRequest(format!("broker {id} is stopping")));
        }
        if broker.fenced {
            self.update_broker(id, |broker| broker.fenced = false);
            self.update_partitions(|partition, rules| election::arrive(partition, id, rules));
        }
        Ok(Applied::Done)
    }

    /// Makes the broker inactive: it leaves every ISR (entering the ELR if the ISR falls below its
    /// minimum), and its leaderships move.
    fn retire(&mut self, id: BrokerId, mark: impl Fn(&mut BrokerImage)) {
        self.update_broker(id, mark);
        self.update_partitions(|partition, rules| election::leave(partition, id, false, rules));
    }

    fn alter_partition(&mut self, proposal: &AlterPartition) -> Result<Applied, Rejected> {
        self.registered(proposal.leader, proposal.leader_broker_epoch)?;
        self.alter(proposal.partition, |old, rules| {
            election::alter(old, proposal, rules)
        })
    }

    /// Updates one partition with the result of `decide`.
    fn alter(
        &mut self,
        at: TopicPartition,
        decide: impl Fn(&PartitionImage, Rules<'_>) -> Result<PartitionImage, Rejected>,
    ) -> Result<Applied, Rejected> {
        let topic = self.image.topics.get(&at.topic);
        let topic = topic.ok_or(Rejected::UnknownPartition)?;
        let old = self.image.partition(at).ok_or(Rejected::UnknownPartition)?;
        let rules = Rules {
            brokers: &self.image.brokers,
            has_last_known_elr: self.image.has_last_known_elr(),
            recovers_without_lost_logs: self.image.recovers_without_lost_logs(),
            min_isr: topic.min_isr(old),
            bugs: self.bugs,
        };
        let decision = decide(old, rules);
        let new = match &decision {
            Ok(new) => new.clone(),
            Err(Rejected::IneligibleReplica(_)) => election::supersede(old),
            Err(refusal) => return Err(refusal.clone()),
        };
        self.put(at, new);
        decision.map(|new| Applied::PartitionAltered {
            partition_epoch: new.partition_epoch,
            isr: new.isr,
        })
    }

    fn reassign(
        &mut self,
        at: TopicPartition,
        seen: PartitionEpoch,
        target: Option<&[BrokerId]>,
    ) -> Result<Applied, Rejected> {
        if !self.image.moves_replicas() {
            return Err(Rejected::NotUpgraded);
        }
        let old = self.image.partition(at).ok_or(Rejected::UnknownPartition)?;
        if seen != old.partition_epoch {
            let current = old.partition_epoch;
            return Err(Rejected::InvalidUpdateVersion { current });
        }
        let new = match target {
            Some(target) => {
                self.check_replicas(target)?;
                reassignment::start(old, target)
            }
            None => reassignment::cancel(old, &self.image.topics[&at.topic], self.bugs)?,
        };
        self.put(at, new);
        Ok(Applied::Done)
    }

    fn elect_unclean(&mut self, at: TopicPartition, leader: BrokerId) -> Result<Applied, Rejected> {
        let old = self.image.partition(at).ok_or(Rejected::UnknownPartition)?;
        let active = self.image.is_active(leader);
        let mut new = election::elect_unclean(old, leader, active)?;
        if self.image.has_last_known_elr() && self.image.topics[&at.topic].min_isr(old) > 1 {
            // The operator has given up what the others have, so no recovery may choose another.
            new.last_known_elr = vec![leader];
        }
        let applied = Applied::PartitionAltered {
            partition_epoch: new.partition_epoch,
            isr: new.isr.clone(),
        };
        self.put(at, new);
        Ok(applied)
    }

    fn elect_preferred(&mut self, leaderships: &[(TopicPartition, LeaderEpoch)]) -> Applied {
        for (at, epoch) in leaderships {
            let old = self.image.partition(*at);
            let Some(old) = old.filter(|old| old.leader_epoch == *epoch) else {
                continue;
            };
            let rules = Rules {
                brokers: &self.image.brokers,
                has_last_known_elr: self.image.has_last_known_elr(),
                recovers_without_lost_logs: self.image.recovers_without_lost_logs(),
                min_isr: self.image.topics[&at.topic].min_isr(old),
                bugs: self.bugs,
            };
            if let Some(new) = election::elect_preferred(old, rules) {
                self.put(*at, new);
            }
        }
        Applied::Done
    }

    fn put(&mut self, at: TopicPartition, new: PartitionImage) {
        let image = Arc::make_mut(&mut self.image);
        let topic = image.topics.get_mut(&at.topic).expect("it was found");
        let number = usize::try_from(at.partition).expect("it was found");
        replace_partition(Arc::make_mut(topic), number, new, self.bugs);
    }

    fn allocate_producer_ids(&mut self, count: i32) -> Result<Applied, Rejected> {
        if !(1..=MAX_PRODUCER_IDS).contains(&count) {
            let reason = format!("{count} producer ids: 1 to {MAX_PRODUCER_IDS} are allowed");
            return Err(Rejected::InvalidRequest(reason));
        }
        let first = self.image.next_producer_id;
        let Some(next) = first.checked_add(i64::from(count)) else {
            let reason = "there are no producer ids left".to_owned();
            return Err(Rejected::InvalidRequest(reason));
        };
        Arc::make_mut(&mut self.image).next_producer_id = next;
        Ok(Applied::ProducerIds {
            first: ProducerId(first),
            count,
        })
    }

    fn update_broker(&mut self, id: BrokerId, update: impl Fn(&mut BrokerImage)) {
        let image = Arc::make_mut(&mut self.image);
        if let Some(broker) = image.brokers.get_mut(&id) {
            update(Arc::make_mut(broker));
        }
    }

    /// Applies `decide` to every partition of the cluster, in order.
    fn update_partitions(
        &mut self,
        decide: impl Fn(&PartitionImage, Rules<'_>) -> Option<PartitionImage>,
    ) {
        let has_last_known_elr = self.image.has_last_known_elr();
        let recovers_without_lost_logs = self.image.recovers_without_lost_logs();
        let MetadataImage {
            brokers, topics, ..
        } = Arc::make_mut(&mut self.image);
        for topic in topics.values_mut() {
            for number in 0..topic.partitions.len() {
                let old = &topic.partitions[number];
                let rules = Rules {
                    brokers,
                    has_last_known_elr,
                    recovers_without_lost_logs,
                    min_isr: topic.min_isr(old),
                    bugs: self.bugs,
                };
                if let Some(new) = decide(old, rules) {
                    replace_partition(Arc::make_mut(topic), number, new, self.bugs);
                }
            }
        }
    }
}

/// Stores every change of a partition, and completes its reassignment if the change allows that. A
/// leader whose proposal did so learns of the new leader epoch from the image.
fn replace_partition(topic: &mut TopicImage, number: usize, new: PartitionImage, bugs: BugSet) {
    let mut new = reassignment::complete(&new, topic, bugs).unwrap_or(new);
    let is_still_new = |id: &BrokerId| new.replicas.contains(id) && !new.isr.contains(id);
    new.new_logs.retain(is_still_new);
    topic.partitions[number] = Arc::new(new);
}

#[cfg(test)]
#[path = "state_test.rs"]
mod tests;

#[cfg(test)]
#[path = "state_property_test.rs"]
mod invariants;
