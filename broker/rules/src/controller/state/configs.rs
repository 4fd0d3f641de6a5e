//! Config changes. The state machine stores all settings, but acts only on `min.insync.replicas`.
//! Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_base::seeded_bug::BugSet;
use broker_base::types::{BrokerEpoch, BrokerId};

use super::{MetadataState, replace_partition};
use crate::controller::command::{Applied, Rejected};
use crate::controller::election;
use crate::controller::image::{
    Configs, MIN_INSYNC_REPLICAS, PartitionImage, Profile, Resource, TopicImage,
};

/// The maximum number of groups with overrides, since they are in every image and snapshot.
const MAX_CONFIGURED_GROUPS: usize = 10_000;

impl MetadataState {
    pub(super) fn set_profiles(
        &mut self,
        profiles: Vec<(BrokerId, BrokerEpoch, Profile)>,
    ) -> Result<Applied, Rejected> {
        for (id, epoch, _) in &profiles {
            self.registered(*id, *epoch)?;
        }
        let profiles = profiles.into_iter().map(|(id, _, profile)| (id, profile));
        Arc::make_mut(&mut self.image).profiles.extend(profiles);
        self.propagate_min_isr();
        Ok(Applied::Done)
    }

    pub(super) fn set_configs(
        &mut self,
        resource: Resource,
        seen: u64,
        configs: Configs,
    ) -> Result<Applied, Rejected> {
        check_min_isr(&configs)?;
        let image = Arc::make_mut(&mut self.image);
        let index = image.index;
        match resource {
            Resource::Topic(id) => {
                let topic = image
                    .topics
                    .get_mut(&id)
                    .ok_or(Rejected::UnknownPartition)?;
                if topic.configs_index > seen {
                    return Err(Rejected::ConfigsChanged);
                }
                reconfigure(topic, self.bugs, |topic| {
                    (topic.configs, topic.configs_index) = (configs, index)
                });
                return Ok(Applied::Done);
            }
            _ if image.configs_index > seen => return Err(Rejected::ConfigsChanged),
            Resource::Cluster => image.cluster_configs = configs,
            Resource::Broker(id) => put(&mut image.broker_configs, id, configs),
            Resource::Group(name) => {
                let groups = &mut image.group_configs;
                if groups.len() >= MAX_CONFIGURED_GROUPS && !groups.contains_key(&name) {
                    return Err(Rejected::InvalidConfig(format!(
                        "{MAX_CONFIGURED_GROUPS} groups have settings of their own: delete some"
                    )));
                }
                put(groups, name, configs);
            }
        }
        image.configs_index = index;
        self.propagate_min_isr();
        Ok(Applied::Done)
    }

    fn propagate_min_isr(&mut self) {
        let default = self.image.default_min_isr();
        let topics = Arc::make_mut(&mut self.image).topics.values_mut();
        for topic in topics.filter(|topic| topic.default_min_isr != default) {
            reconfigure(topic, self.bugs, |topic| topic.default_min_isr = default);
        }
    }
}

/// Changes a topic's settings, and atomically updates the partitions whose minimum ISR changes.
fn reconfigure(topic: &mut Arc<TopicImage>, bugs: BugSet, change: impl FnOnce(&mut TopicImage)) {
    let before = Arc::clone(topic);
    let topic = Arc::make_mut(topic);
    change(topic);
    for (number, old) in before.partitions.iter().enumerate() {
        let min_isr = topic.min_isr(old);
        let new = match min_isr == before.min_isr(old) {
            false => election::change_min_isr(old, min_isr),
            // Its reassignment may have waited for the minimum of its target.
            true if old.reassignment.is_some() => PartitionImage::clone(old),
            true => continue,
        };
        replace_partition(topic, number, new, bugs);
    }
}

fn put<K: Ord>(all: &mut BTreeMap<K, Configs>, key: K, configs: Configs) {
    match configs.is_empty() {
        true => all.remove(&key),
        false => all.insert(key, configs),
    };
}

pub(super) fn check_min_isr(configs: &Configs) -> Result<(), Rejected> {
    let Some(value) = configs.get(MIN_INSYNC_REPLICAS) else {
        return Ok(());
    };
    match value.parse::<i32>() {
        Ok(1..) => Ok(()),
        _ => Err(Rejected::InvalidConfig(format!(
            "{MIN_INSYNC_REPLICAS}={value}: a number of at least 1 is needed"
        ))),
    }
}
