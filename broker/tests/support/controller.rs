//! A scripted controller: the real metadata state machine without Raft, so that a test decides who
//! is fenced and who hears of it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use broker_base::types::{BrokerEpoch, BrokerId, TopicId};
use broker_meta::handle::{MetadataHandle, Proposal, ProposeError};
use broker_meta::latest;
use broker_meta::latest::Publisher;
use broker_rules::controller::command::{Applied, Command, LogClaim, Rejected};
use broker_rules::controller::image::{Endpoint, MIN_INSYNC_REPLICAS, MetadataImage};
use broker_rules::controller::state::MetadataState;
use tokio::sync::mpsc;

use crate::platform::new_uuid;

/// Applies commands in order, and publishes images to every broker that is not cut off.
#[derive(Default)]
pub struct Controller(Mutex<State>);

#[derive(Default)]
struct State {
    metadata: MetadataState,
    index: u64,
    brokers: BTreeMap<i32, Channels>,
    cut: BTreeSet<i32>,
}

/// A broker stops when one of these closes.
struct Channels {
    images: Publisher<Arc<MetadataImage>>,
    _epochs: Publisher<Option<BrokerEpoch>>,
    _controllers: Publisher<Option<BrokerId>>,
}

impl State {
    fn publish(&self) {
        for (id, channels) in &self.brokers {
            if !self.cut.contains(id) {
                channels.images.send_replace(self.metadata.image());
            }
        }
    }
}

impl Controller {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no panic")
    }

    pub fn apply(&self, command: Command) -> Result<Applied, Rejected> {
        let state = &mut *self.state();
        state.index += 1;
        let applied = state.metadata.apply(state.index, command);
        state.publish();
        applied
    }

    pub fn image(&self) -> Arc<MetadataImage> {
        self.state().metadata.image()
    }

    /// Registers a new incarnation of broker `id`, which is still fenced. Call it in a runtime.
    pub fn register(
        self: &Arc<Self>,
        id: i32,
        client: Endpoint,
        replication: Endpoint,
    ) -> MetadataHandle {
        let registered = self.apply(Command::RegisterBroker {
            id: BrokerId(id),
            incarnation: new_uuid(),
            cluster_id: "golden".to_owned(),
            client,
            replication,
            log: LogClaim::Recovered,
        });
        registered.expect("registered");
        let (proposals, inbox) = mpsc::channel(64);
        let (images, image) = latest::channel(self.image());
        let (_epochs, epoch) = latest::channel(Some(self.epoch(id)));
        let (_controllers, controller) = latest::channel(Some(BrokerId(1)));
        let channels = Channels {
            images,
            _epochs,
            _controllers,
        };
        self.state().brokers.insert(id, channels);
        tokio::spawn(Arc::clone(self).decide(id, inbox));
        MetadataHandle::new(proposals, image, epoch, controller)
    }

    async fn decide(self: Arc<Self>, id: i32, mut inbox: mpsc::Receiver<Proposal>) {
        while let Some(Proposal { command, reply }) = inbox.recv().await {
            let is_cut = self.state().cut.contains(&id);
            let outcome = if is_cut {
                Err(ProposeError::Unknown("cut off".to_owned()))
            } else {
                self.apply(command).map_err(ProposeError::from)
            };
            // The proposer may be gone.
            let _ = reply.send(outcome);
        }
    }

    /// Creates a topic on every broker, of which a majority must be in sync.
    pub fn create_topic(&self, name: &str, id: uuid::Uuid, partitions: i32) {
        let replication_factor = i16::try_from(self.image().brokers.len()).expect("few");
        let min_isr = (replication_factor / 2 + 1).to_string();
        let create = Command::CreateTopic {
            name: name.to_owned(),
            id: TopicId(id),
            partitions,
            replication_factor,
            configs: BTreeMap::from([(MIN_INSYNC_REPLICAS.to_owned(), min_isr)]),
        };
        self.apply(create).expect("created");
    }

    /// Cuts broker `id` off from images and from responses to its proposals.
    pub fn cut(&self, id: i32) {
        self.state().cut.insert(id);
    }

    pub fn heal(&self, id: i32) {
        let mut state = self.state();
        state.cut.remove(&id);
        state.publish();
    }

    pub fn epoch(&self, id: i32) -> BrokerEpoch {
        self.image().brokers[&BrokerId(id)].epoch
    }

    /// Fences the broker as if its session had expired, which moves its leaderships away.
    pub fn fence(&self, id: i32) {
        let epoch = self.epoch(id);
        self.apply(Command::FenceBroker {
            id: BrokerId(id),
            epoch,
        })
        .expect("registered");
    }

    pub fn unfence(&self, id: i32) {
        let epoch = self.epoch(id);
        self.apply(Command::UnfenceBroker {
            id: BrokerId(id),
            epoch,
        })
        .expect("registered");
    }
}
