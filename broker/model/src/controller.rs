//! The model's controller: the broker's real metadata state machine, and replication's view of it.
//!
//! One transition is the model's own: [`move_leader`] moves leadership to another ISR member
//! without shrinking the ISR, like a preferred leader election. It yields short histories with many
//! epochs, which exercise the leader epoch rules.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_base::seeded_bug::BugSet;
use broker_base::types::{
    BrokerEpoch, BrokerId, Endpoint, PartitionEpoch, TopicId, TopicPartition,
};
use broker_rules::controller::command::{AlterPartition, Applied, Command, LogClaim, Rejected};
use broker_rules::controller::image::{METADATA_VERSION, MIN_INSYNC_REPLICAS, PartitionImage};
use broker_rules::controller::state::MetadataState;
use broker_rules::replication::cluster::PartitionMeta;
use broker_rules::replication::isr::{AlterReply, Proposal};

const TP: TopicPartition = TopicPartition {
    topic: TopicId(uuid::Uuid::from_u128(7)),
    partition: 0,
};

/// What brokers learn of the partition from one metadata image.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Image {
    pub meta: PartitionMeta,
    /// Each broker's assignment epoch.
    pub assignments: [Option<PartitionEpoch>; 3],
}

impl std::ops::Deref for Image {
    type Target = PartitionMeta;

    fn deref(&self) -> &PartitionMeta {
        &self.meta
    }
}

/// The metadata state. The log index counts only commands that changed something, so that equal
/// states compare equal regardless of history.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Controller(MetadataState);

impl Controller {
    /// Brokers 1 to 3 are live, and the first `replication_factor` hold one partition that 1
    /// leads; `outside`, if any, has left the ISR.
    pub fn new(bugs: BugSet, replication_factor: i16, outside: Option<BrokerId>) -> Self {
        let mut controller = Self(MetadataState::default().with_bugs(bugs));
        for id in (1..=3).map(BrokerId) {
            controller.register(id, 0, LogClaim::Recovered);
            controller.unfence(id).expect("it was registered");
        }
        let (version, voters) = (METADATA_VERSION, Vec::new());
        controller
            .apply(Command::FinalizeVersion { version, voters })
            .expect("no voter is stale");
        let create = Command::CreateTopic {
            name: "t".to_owned(),
            id: TP.topic,
            partitions: 1,
            replication_factor,
            configs: BTreeMap::from([(MIN_INSYNC_REPLICAS.to_owned(), "2".to_owned())]),
        };
        controller.apply(create).expect("three brokers are live");
        if let Some(outside) = outside {
            controller.change(bugs, |partition| {
                partition.isr.retain(|id| *id != outside);
            });
        }
        controller
    }

    fn apply(&mut self, command: Command) -> Result<Applied, Rejected> {
        let mut next = self.0.clone();
        let decision = next.apply(self.0.image().index + 1, command);
        let refused = !matches!(decision, Ok(_) | Err(Rejected::IneligibleReplica(_)));
        if !refused {
            self.0 = next;
        }
        decision
    }

    fn change(&mut self, bugs: BugSet, change: impl Fn(&mut PartitionImage)) {
        let mut image = (*self.0.image()).clone();
        for topic in image.topics.values_mut() {
            for partition in &mut Arc::make_mut(topic).partitions {
                change(Arc::make_mut(partition));
            }
        }
        self.0 = MetadataState::from_image(Arc::new(image)).with_bugs(bugs);
    }

    /// The partition metadata that brokers receive.
    pub fn image(&self) -> Image {
        let image = self.0.image();
        let partition = image.partition(TP).expect("it was created");
        Image {
            meta: PartitionMeta::of(&image, TP).expect("it was created"),
            assignments: [1, 2, 3].map(|id| partition.assignment_epoch(BrokerId(id))),
        }
    }

    /// The electable replicas: the ISR and the ELR.
    pub fn candidates(&self) -> Vec<BrokerId> {
        let image = self.0.image();
        let partition = image.partition(TP).expect("it was created");
        let candidates = partition.isr.iter().chain(&partition.elr);
        candidates.copied().collect()
    }

    pub fn epoch(&self, id: BrokerId) -> BrokerEpoch {
        self.0.image().brokers[&id].epoch
    }

    pub fn is_fenced(&self, id: BrokerId) -> bool {
        self.0.image().brokers[&id].fenced
    }

    /// Registers the `life`-th incarnation of broker `id`.
    pub fn register(&mut self, id: BrokerId, life: u8, log: LogClaim) -> BrokerEpoch {
        let endpoint = Endpoint {
            host: String::new(),
            port: 1,
        };
        let incarnation = u128::from(life) << 32 | u128::from(id.get().unsigned_abs());
        let registered = self.apply(Command::RegisterBroker {
            id,
            incarnation: uuid::Uuid::from_u128(incarnation),
            cluster_id: String::new(),
            client: endpoint.clone(),
            replication: endpoint,
            log,
        });
        match registered {
            Ok(Applied::Registered { epoch }) => epoch,
            other => panic!("{other:?}"),
        }
    }

    /// Fences `id`, as when its session expires.
    pub fn fence(&mut self, id: BrokerId) -> Option<()> {
        if self.is_fenced(id) {
            return None;
        }
        let epoch = self.epoch(id);
        self.apply(Command::FenceBroker { id, epoch })
            .ok()
            .map(drop)
    }

    /// Unfences `id`, as when its heartbeats resume.
    pub fn unfence(&mut self, id: BrokerId) -> Option<()> {
        if !self.is_fenced(id) {
            return None;
        }
        let epoch = self.epoch(id);
        let unfenced = self.apply(Command::UnfenceBroker { id, epoch });
        unfenced.ok().map(drop)
    }

    /// Moves leadership to another ISR member without changing the ISR.
    pub fn move_leader(&mut self, bugs: BugSet, to: BrokerId) -> Option<()> {
        let image = self.image();
        let may = image.leader.is_some_and(|leader| leader != to) && image.isr.contains(&to);
        may.then(|| {
            self.change(bugs, |partition| {
                partition.leader = Some(to);
                partition.last_known_leader = Some(to);
                partition.leader_epoch.0 += 1;
                partition.partition_epoch.0 += 1;
            });
        })
    }

    /// Starts or cancels a reassignment; `None` if that is refused.
    pub fn reassign(&mut self, target: Option<&[i32]>) -> Option<()> {
        let reassigned = self.apply(Command::Reassign {
            partition: TP,
            partition_epoch: self.image().partition_epoch,
            target: target.map(|ids| ids.iter().copied().map(BrokerId).collect()),
        });
        reassigned.ok().map(drop)
    }

    /// Decides a leader's proposal (KIP-497).
    pub fn alter(
        &mut self,
        leader: BrokerId,
        leader_broker_epoch: BrokerEpoch,
        proposal: &Proposal,
    ) -> AlterReply {
        let decision = self.apply(Command::AlterPartition(AlterPartition {
            leader,
            leader_broker_epoch,
            partition: TP,
            leader_epoch: proposal.leader_epoch,
            partition_epoch: proposal.partition_epoch,
            new_isr: proposal.new_isr.clone(),
        }));
        match decision {
            Ok(Applied::PartitionAltered {
                partition_epoch,
                isr,
            }) => AlterReply::Committed {
                partition_epoch,
                isr: isr.into_iter().collect(),
            },
            Err(Rejected::IneligibleReplica(_)) => AlterReply::Ineligible,
            Err(Rejected::FencedLeaderEpoch { .. } | Rejected::InvalidUpdateVersion { .. }) => {
                AlterReply::Outdated
            }
            Ok(_) | Err(_) => AlterReply::TryAgain,
        }
    }
}
