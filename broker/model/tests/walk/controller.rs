//! The controller: the broker's own metadata state machine, and the images that it committed.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_base::seeded_bug::BugSet;
use broker_base::types::{BrokerEpoch, BrokerId, Endpoint, TopicId, TopicPartition};
use broker_rules::controller::command::{AlterPartition, Applied, Command, LogClaim, Rejected};
use broker_rules::controller::image::{
    METADATA_VERSION, MIN_INSYNC_REPLICAS, PartitionImage, Resource,
};
use broker_rules::controller::state::MetadataState;
use broker_rules::replication::cluster::PartitionMeta;
use broker_rules::replication::isr::{AlterReply, Proposal};

pub const TP: TopicPartition = TopicPartition {
    topic: TopicId(uuid::Uuid::from_u128(7)),
    partition: 0,
};

pub struct Controller {
    state: MetadataState,
    index: u64,
    incarnations: u128,
    /// The partition after each command.
    pub images: Vec<(Arc<PartitionMeta>, Arc<PartitionImage>)>,
}

impl Controller {
    /// Brokers 1 to 3 are live and hold one partition, at least two in sync.
    pub fn new(bugs: BugSet) -> Self {
        let mut controller = Self {
            state: MetadataState::default().with_bugs(bugs),
            index: 0,
            incarnations: 0,
            images: Vec::new(),
        };
        for id in (1..=3).map(BrokerId) {
            controller.register(id, LogClaim::Recovered);
            controller.unfence(id);
        }
        let (version, voters) = (METADATA_VERSION, Vec::new());
        controller
            .apply(Command::FinalizeVersion { version, voters })
            .expect("no voter is stale");
        let created = controller.apply(Command::CreateTopic {
            name: "t".to_owned(),
            id: TP.topic,
            partitions: 1,
            replication_factor: 3,
            configs: BTreeMap::from([(MIN_INSYNC_REPLICAS.to_owned(), "2".to_owned())]),
        });
        created.expect("three brokers are live");
        controller
    }

    /// Whether a partition that is created now has a live leader.
    pub fn a_new_partition_is_led(&mut self) -> bool {
        let id = TopicId(uuid::Uuid::from_u128(8));
        let created = self.apply(Command::CreateTopic {
            name: "later".to_owned(),
            id,
            partitions: 1,
            replication_factor: 1,
            configs: BTreeMap::new(),
        });
        created.expect("a broker is live");
        let image = self.state.image();
        let partition = image.partition(TopicPartition {
            topic: id,
            partition: 0,
        });
        let leader = partition.and_then(|partition| partition.leader);
        leader.is_some_and(|leader| image.live_broker(leader).is_some())
    }

    fn apply(&mut self, command: Command) -> Result<Applied, Rejected> {
        self.index += 1;
        let decision = self.state.apply(self.index, command);
        if let Some(meta) = PartitionMeta::of(&self.state.image(), TP) {
            self.images.push((Arc::new(meta), self.partition()));
        }
        decision
    }

    pub fn partition(&self) -> Arc<PartitionImage> {
        let image = self.state.image();
        image.partition(TP).expect("it was created").clone()
    }

    pub fn epoch(&self, id: BrokerId) -> BrokerEpoch {
        self.state.image().brokers[&id].epoch
    }

    pub fn is_fenced(&self, id: BrokerId) -> bool {
        self.state.image().brokers[&id].fenced
    }

    pub fn register(&mut self, id: BrokerId, log: LogClaim) -> BrokerEpoch {
        self.incarnations += 1;
        let endpoint = Endpoint {
            host: "localhost".to_owned(),
            port: 1,
        };
        let registered = self.apply(Command::RegisterBroker {
            id,
            incarnation: uuid::Uuid::from_u128(self.incarnations),
            cluster_id: "cluster".to_owned(),
            client: endpoint.clone(),
            replication: endpoint,
            log,
        });
        match registered {
            Ok(Applied::Registered { epoch }) => epoch,
            other => panic!("{other:?}"),
        }
    }

    pub fn fence(&mut self, id: BrokerId) {
        let epoch = self.epoch(id);
        let fenced = self.apply(Command::FenceBroker { id, epoch });
        fenced.expect("of the current registration");
    }

    pub fn unfence(&mut self, id: BrokerId) {
        let epoch = self.epoch(id);
        let unfenced = self.apply(Command::UnfenceBroker { id, epoch });
        unfenced.expect("of the current registration");
    }

    pub fn set_min_isr(&mut self, min: usize) {
        let set = self.apply(Command::SetConfigs {
            resource: Resource::Topic(TP.topic),
            seen: self.index,
            configs: BTreeMap::from([(MIN_INSYNC_REPLICAS.to_owned(), min.to_string())]),
        });
        set.expect("nobody else alters it");
    }

    /// Prefers the next replica, and elects it if it is in sync.
    pub fn prefer_next(&mut self) {
        let known = self.partition();
        let mut replicas = known.replicas.clone();
        replicas.rotate_left(1);
        let reorder = Command::ReorderReplicas {
            partition: TP,
            partition_epoch: known.partition_epoch,
            replicas,
        };
        for command in [
            reorder,
            Command::ElectPreferred(vec![(TP, known.leader_epoch)]),
        ] {
            self.apply(command).expect("of the current state");
        }
    }

    /// Starts a reassignment, or tries to cancel one.
    pub fn reassign(&mut self, target: Option<Vec<BrokerId>>) {
        let is_cancellation = target.is_none();
        let decision = self.apply(Command::Reassign {
            partition: TP,
            partition_epoch: self.partition().partition_epoch,
            target,
        });
        assert!(decision.is_ok() || is_cancellation, "{decision:?}");
    }

    /// Applies a proposal, and returns the response for the leader.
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
