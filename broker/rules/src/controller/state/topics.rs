//! Topic creation and deletion, and adding partitions. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_base::seeded_bug::SeededBug;
use broker_base::types::{BrokerId, TopicId};

use super::configs::check_min_isr;
use super::{MAX_CLUSTER_PARTITIONS, MAX_PARTITIONS, MetadataState};
use crate::controller::command::{Applied, Rejected};
use crate::controller::image::{Configs, PartitionImage, TopicImage};
use crate::controller::{election, placement};

/// Longest topic name, in bytes (Kafka's limit).
const MAX_TOPIC_NAME: usize = 249;

/// The placement of new partitions.
pub(super) enum Layout {
    /// Automatic placement, given the partition count and replication factor.
    RoundRobin(i32, i16),
    /// A manual assignment.
    Placed(Vec<Vec<BrokerId>>),
}

impl MetadataState {
    pub(super) fn create_topic(
        &mut self,
        name: String,
        id: TopicId,
        layout: Layout,
        configs: Configs,
    ) -> Result<Applied, Rejected> {
        if self.image.deleted_topics.contains(&id) {
            // A late duplicate: the topic was created and deleted, and must not be recreated.
            return Ok(Applied::TopicCreated { id });
        }
        if let Some(existing) = self.image.topics.get(&id) {
            return if existing.name == name {
                Ok(Applied::TopicCreated { id })
            } else {
                let reason = format!("topic id {id} belongs to {:?}", existing.name);
                Err(Rejected::InvalidRequest(reason))
            };
        }
        check_topic_name(&name)?;
        check_min_isr(&configs)?;
        if self.image.topic_ids.contains_key(&name) {
            return Err(Rejected::TopicExists(name));
        }
        let topic = TopicImage {
            id,
            name: name.clone(),
            partitions: self.lay_out(layout)?,
            configs,
            configs_index: 0,
            default_min_isr: self.image.default_min_isr(),
        };
        let image = Arc::make_mut(&mut self.image);
        image.topics.insert(id, Arc::new(topic));
        image.topic_ids.insert(name, id);
        self.set_initial_elrs(id, 0);
        Ok(Applied::TopicCreated { id })
    }

    pub(super) fn delete_topic(&mut self, id: TopicId) -> Result<Applied, Rejected> {
        if !self.image.deleted_topics.contains(&id) {
            let image = Arc::make_mut(&mut self.image);
            let topic = image.topics.remove(&id).ok_or(Rejected::UnknownPartition)?;
            image.topic_ids.remove(&topic.name);
            Arc::make_mut(&mut image.deleted_topics).insert(id);
        }
        Ok(Applied::Done)
    }

    pub(super) fn create_partitions(
        &mut self,
        id: TopicId,
        count: i32,
        placed: Option<Vec<Vec<BrokerId>>>,
    ) -> Result<Applied, Rejected> {
        let topic = self.image.topics.get(&id);
        let there = &topic.ok_or(Rejected::UnknownPartition)?.partitions;
        let all = checked_count(count)?;
        let as_placed = |placed: &Vec<Vec<BrokerId>>| {
            let mut newest = there.iter().rev().zip(placed.iter().rev());
            newest.all(|(partition, replicas)| partition.replicas == *replicas)
        };
        if all == there.len() && placed.as_ref().is_none_or(as_placed) {
            // A duplicate of a command that was already applied.
            return Ok(Applied::Done);
        }
        if all <= there.len() {
            return Err(Rejected::HasPartitions(there.len()));
        }
        let (more, factor) = (all - there.len(), there[0].replication_factor());
        let layout = match placed {
            None => Layout::RoundRobin(
                i32::try_from(more).expect("at most the count"),
                i16::try_from(factor).unwrap_or(i16::MAX),
            ),
            Some(placed) if placed.len() == more && placed[0].len() == factor => {
                Layout::Placed(placed)
            }
            Some(_) => {
                let reason = format!("place {more} new partitions, with {factor} replicas each");
                return Err(Rejected::InvalidAssignment(reason));
            }
        };
        let first_new = there.len();
        let new = self.lay_out(layout)?;
        let topic = Arc::make_mut(&mut self.image).topics.get_mut(&id);
        Arc::make_mut(topic.expect("it was found"))
            .partitions
            .extend(new);
        self.set_initial_elrs(id, first_new);
        Ok(Applied::Done)
    }

    /// Without an ELR, a partition that is created on too few brokers would stay offline if they
    /// lost their disks. Brokers before metadata format 8 compute none, and all must agree.
    fn set_initial_elrs(&mut self, id: TopicId, first_new: usize) {
        if !self.image.recovers_without_lost_logs() || !election::follows_kip_966(self.bugs) {
            return;
        }
        let topic = Arc::make_mut(&mut self.image).topics.get_mut(&id);
        let topic = Arc::make_mut(topic.expect("it has new partitions"));
        for number in first_new..topic.partitions.len() {
            let new = &topic.partitions[number];
            let new = election::with_initial_elr(new, topic.min_isr(new));
            topic.partitions[number] = Arc::new(new);
        }
    }

    fn lay_out(&self, layout: Layout) -> Result<Vec<Arc<PartitionImage>>, Rejected> {
        let topics = self.image.topics.values();
        let existing: usize = topics.map(|topic| topic.partitions.len()).sum();
        let placed = match layout {
            Layout::RoundRobin(count, factor) => {
                self.assign_replicas(existing, checked_count(count)?, factor)?
            }
            Layout::Placed(placed) => {
                checked_count(i32::try_from(placed.len()).unwrap_or(i32::MAX))?;
                for replicas in &placed {
                    self.check_placed(replicas, placed[0].len())?;
                }
                placed
            }
        };
        if existing + placed.len() > MAX_CLUSTER_PARTITIONS {
            return Err(Rejected::TooManyPartitions {
                wanted: placed.len(),
                existing,
                limit: MAX_CLUSTER_PARTITIONS,
            });
        }
        let create = |replicas| match self.bugs.has(SeededBug::HardcodedAssignment) {
            false => election::create_among(replicas, |id| self.image.is_active(id)),
            true => election::create(vec![BrokerId(1), BrokerId(2), BrokerId(3)]),
        };
        Ok(placed.into_iter().map(create).map(Arc::new).collect())
    }

    /// Assigns replicas to active brokers, adding inactive ones only if there are too few.
    fn assign_replicas(
        &self,
        existing: usize,
        count: usize,
        factor: i16,
    ) -> Result<Vec<Vec<BrokerId>>, Rejected> {
        let wanted = usize::try_from(factor).unwrap_or(0);
        let all = self.image.brokers.keys().copied();
        let (mut brokers, away): (Vec<_>, Vec<_>) = all.partition(|id| self.image.is_active(*id));
        // A format 1 broker rejects this case, and all brokers must reach the same result.
        if self.image.all_upgraded() && !brokers.is_empty() {
            let lacking = wanted.saturating_sub(brokers.len());
            brokers.extend(away.into_iter().take(lacking));
            brokers.sort_unstable();
        }
        if !(1..=brokers.len()).contains(&wanted) {
            return Err(Rejected::InvalidReplicationFactor {
                wanted: factor,
                available: brokers.len(),
            });
        }
        Ok(placement::assign(&brokers, existing, count, wanted))
    }

    /// Checks that `replicas` is a set of registered brokers, and not empty.
    pub(super) fn check_replicas(&self, replicas: &[BrokerId]) -> Result<(), Rejected> {
        let unknown = replicas
            .iter()
            .find(|id| !self.image.brokers.contains_key(id));
        let wrong = if let Some(id) = unknown {
            format!("there is no broker {id}")
        } else if replicas.iter().collect::<BTreeSet<_>>().len() < replicas.len() {
            "a broker is named twice".to_owned()
        } else if replicas.is_empty() {
            "at least one is needed".to_owned()
        } else {
            return Ok(());
        };
        Err(invalid_assignment(replicas, &wrong))
    }

    fn check_placed(&self, replicas: &[BrokerId], factor: usize) -> Result<(), Rejected> {
        self.check_replicas(replicas)?;
        let wrong = if replicas.len() != factor {
            format!("the other partitions have {factor}")
        } else if !replicas.iter().any(|id| self.image.is_active(*id)) {
            "at least one has to be on a broker that is running".to_owned()
        } else {
            return Ok(());
        };
        Err(invalid_assignment(replicas, &wrong))
    }
}

fn invalid_assignment(replicas: &[BrokerId], wrong: &str) -> Rejected {
    let shown: Vec<i32> = replicas.iter().take(16).map(|id| id.get()).collect();
    Rejected::InvalidAssignment(format!("replicas {shown:?}: {wrong}"))
}

fn checked_count(partitions: i32) -> Result<usize, Rejected> {
    match partitions {
        1..=MAX_PARTITIONS => Ok(partitions.unsigned_abs() as usize),
        _ => Err(Rejected::InvalidPartitions(partitions)),
    }
}

fn check_topic_name(name: &str) -> Result<(), Rejected> {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let length = (1..=MAX_TOPIC_NAME).contains(&name.len());
    if !length || !name.chars().all(legal) || name == "." || name == ".." {
        return Err(Rejected::InvalidTopicName(
            name.chars().take(MAX_TOPIC_NAME).collect(),
        ));
    }
    Ok(())
}
