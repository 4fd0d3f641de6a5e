//! The group logic with a log and a clock, over one topic `t`.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use broker_base::seeded_bug::BugSet;
use broker_base::types::TopicId;
use broker_rules::config::group::GroupConfig;
use broker_rules::controller::image::{MetadataImage, PartitionImage, TopicImage};
use broker_rules::group::Identity;
use broker_rules::group::groups::{Groups, Outcome};
use broker_rules::group::offsets::Position;
use broker_rules::group::record::Key;
use broker_rules::group::turn::{DelayedResponse, Effects, Ticket, Turn};
use bytes::Bytes;

pub const GROUP: &str = "g";
pub const TOPIC: TopicId = TopicId(uuid::Uuid::from_u128(7));
pub const PARTITIONS_MAX: usize = 6;
pub const MAX_SIZE: usize = 1 << 20;
/// The identity of a non-member that commits or fetches offsets.
pub const OUTSIDER: Identity = Identity {
    member: "",
    instance: None,
    generation: -1,
};

/// Images by partition count. At index 0, the topic was deleted and recreated with one partition.
static IMAGES: LazyLock<Vec<MetadataImage>> = LazyLock::new(|| {
    let partition = Arc::new(PartitionImage {
        replicas: Vec::new(),
        reassignment: None,
        added_at: Default::default(),
        isr: Vec::new(),
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        new_logs: Vec::new(),
        last_known_leader: None,
        leader: None,
        leader_epoch: Default::default(),
        partition_epoch: Default::default(),
    });
    let image = |count: usize| {
        let id = if count == 0 {
            TopicId::default()
        } else {
            TOPIC
        };
        let topic = TopicImage {
            id,
            name: "t".to_owned(),
            partitions: vec![partition.clone(); count.max(1)],
            ..TopicImage::default()
        };
        MetadataImage {
            index: count as u64,
            topics: [(id, Arc::new(topic))].into(),
            topic_ids: [("t".to_owned(), id)].into(),
            ..MetadataImage::default()
        }
    };
    (0..=PARTITIONS_MAX).map(image).collect()
});
static CONFIG: LazyLock<GroupConfig> = LazyLock::new(|| GroupConfig {
    initial_rebalance_delay: Duration::ZERO,
    ..GroupConfig::default()
});

fn turn(now: Duration, partitions: usize, bugs: BugSet) -> Turn<'static> {
    Turn {
        now,
        unix_millis: now.as_millis() as i64,
        image: &IMAGES[partitions],
        config: &CONFIG,
        bugs,
        effects: Effects::default(),
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Coordinator {
    pub groups: Groups,
    pub log: BTreeMap<Key, Bytes>,
    pub partitions: usize,
    now: Duration,
    bugs: BugSet,
}

pub type Responses = Vec<(Ticket, DelayedResponse)>;

impl Coordinator {
    pub fn new(partitions: usize, bugs: BugSet) -> Self {
        let (log, now) = (BTreeMap::new(), Duration::ZERO);
        let groups = Groups::restore(&log, MAX_SIZE, &mut turn(now, partitions, bugs)).unwrap();
        Self {
            groups,
            log,
            partitions,
            now,
            bugs,
        }
    }

    pub fn decide<T>(
        &mut self,
        decide: impl FnOnce(&mut Groups, &mut Turn) -> T,
    ) -> (T, Responses) {
        let mut turn = turn(self.now, self.partitions, self.bugs);
        let result = decide(&mut self.groups, &mut turn);
        for (key, value) in turn.effects.records {
            let key = Key::decode(&key.encode()).unwrap();
            match value {
                Some(value) => self.log.insert(key, value),
                None => self.log.remove(&key),
            };
        }
        (result, turn.effects.answers)
    }

    pub fn pass(&mut self, seconds: u64) -> Responses {
        self.now += Duration::from_secs(seconds);
        self.decide(Groups::tick).1
    }

    /// Another broker takes over, with nothing but the log.
    pub fn fail_over(&mut self) {
        let mut turn = turn(self.now, self.partitions, self.bugs);
        self.groups = Groups::restore(&self.log, MAX_SIZE, &mut turn).unwrap();
    }

    pub fn commit(&mut self, group: &str, who: Identity, partition: i32, offset: i64) -> Outcome {
        let position = Position {
            offset,
            leader_epoch: -1,
            metadata: String::new(),
        };
        let positions = vec![(("t".to_owned(), partition), position)];
        self.decide(|groups, turn| groups.commit(group, who, positions, turn))
            .0[0]
    }

    pub fn offsets(&self) -> BTreeMap<i32, i64> {
        let mut turn = turn(self.now, self.partitions, self.bugs);
        let all = self.groups.fetch(GROUP, OUTSIDER, None, &mut turn).unwrap();
        all.into_iter()
            .map(|((_, at), position)| (at, position.unwrap().offset))
            .collect()
    }
}
