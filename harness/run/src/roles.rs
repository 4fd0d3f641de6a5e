//! Finds leaders, controller and coordinators over the Kafka protocol, afresh for each fault.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nemesis_core::{Admin, Leadership, NodeId, PartitionState, ReplicaSet, Roles};

use harness_cluster::runtime::driver::Driven;
use harness_kafka::kafka::{Brokers, CoordinatorKey, PartitionView, most_common, newest};
use harness_workload::traffic::{Clients, members, transactions};

use crate::config::Config;
use crate::safety::Restarts;

const WITHIN: Duration = Duration::from_millis(1000);

/// Resolves roles for the nemesis from broker metadata. The highest leader epoch wins.
pub struct MetadataRoles {
    brokers: Arc<Brokers>,
    topic: Arc<str>,
    /// What the transactional ids begin with.
    stem: Arc<str>,
    group: String,
    /// The topic's partitions, if they are known.
    partitions: Option<u32>,
    /// The driver of an external cluster, which takes precedence over the metadata.
    pub(crate) driven: Option<Arc<Driven>>,
    /// The other topics that hold data, such as the brokers' own.
    pub(crate) others: BTreeSet<Arc<str>>,
    /// What chains watch: the clients, and the brokers over connections that nobody else waits for.
    watched: Option<Arc<(Clients, Brokers)>>,
    /// Lets faults change the topic.
    pub(crate) admin: Option<Box<dyn Admin>>,
    /// The generated names of an application's topics, by the variables that schedules use.
    pub(crate) aliases: BTreeMap<String, String>,
    is_leaderless: bool,
    has_shared_storage: bool,
    /// The services that the id of a controller must not lead to.
    spared: Vec<NodeId>,
}

impl MetadataRoles {
    pub fn new(brokers: Arc<Brokers>, topic: Arc<str>) -> Self {
        Self {
            brokers,
            stem: topic.clone(),
            group: members::group_of(&topic),
            partitions: None,
            topic,
            driven: None,
            others: BTreeSet::new(),
            watched: None,
            admin: None,
            aliases: BTreeMap::new(),
            is_leaderless: false,
            has_shared_storage: false,
            spared: Vec::new(),
        }
    }

    /// The roles in a run with these clients. `watched` reaches the same brokers over connections
    /// of its own.
    pub(crate) fn of_run(
        brokers: Arc<Brokers>,
        watched: Brokers,
        clients: &Clients,
        config: &Config,
    ) -> Self {
        let restarts = Restarts::of(config);
        Self {
            watched: Some(Arc::new((clients.clone(), watched))),
            stem: clients.stem().clone(),
            group: config.workload.targeted_group(clients.stem()),
            partitions: u32::try_from(clients.partitions).ok(),
            is_leaderless: config.is_leaderless(),
            has_shared_storage: config.has_shared_storage(),
            spared: restarts.iter().flat_map(Restarts::spared_nodes).collect(),
            ..Self::new(brokers, clients.topic.clone())
        }
    }

    /// A schedule is drawn before it is known how many partitions an existing topic has.
    fn existing(&self, partition: u32) -> u32 {
        let wrapped = self.partitions.and_then(|all| partition.checked_rem(all));
        wrapped.unwrap_or(partition)
    }

    /// Without leaders, every broker counts as an in-sync replica. The leader is then one to which
    /// Metadata sends clients.
    fn with_every_broker(&self, view: PartitionView) -> PartitionView {
        if !self.is_leaderless {
            return view;
        }
        PartitionView {
            replicas: self.brokers.ids(),
            isr: self.brokers.ids(),
            ..view
        }
    }

    fn on_topic(&self, topic: &str) -> Self {
        let mut others = self.others.clone();
        others.insert(self.topic.clone());
        Self {
            stem: self.stem.clone(),
            group: self.group.clone(),
            driven: self.driven.clone(),
            watched: self.watched.clone(),
            others,
            is_leaderless: self.is_leaderless,
            has_shared_storage: self.has_shared_storage,
            spared: self.spared.clone(),
            ..Self::new(self.brokers.clone(), topic.into())
        }
    }

    /// A replica counts as in sync only if every broker that knows the newest leader epoch says so.
    /// Without leaders, each broker may name other replicas, and one opinion is enough.
    async fn replica_sets_of(&self, topic: &str) -> Vec<ReplicaSet> {
        let views = self.brokers.views(Some(topic), WITHIN).await;
        let nodes = |ids: Vec<i32>| ids.into_iter().filter_map(node).collect();
        let set = |(number, mut newest): (i32, PartitionView)| {
            let all = views.values().filter_map(|it| it.partitions.get(&number));
            for view in all.filter(|view| view.epoch == newest.epoch && !self.is_leaderless) {
                newest.isr.retain(|id| view.isr.contains(id));
            }
            let name = format!("{topic}-{number}");
            ReplicaSet::new(name, nodes(newest.replicas), nodes(newest.isr))
        };
        newest(&views).into_iter().map(set).collect()
    }

    /// Returns `None` if the driver defers to the brokers.
    async fn ask_driver(&self, role: &str, partition: Option<u32>) -> Option<NodeId> {
        let partition = partition.map(|partition| (&*self.topic, self.existing(partition)));
        self.driven.as_ref()?.role_of(role, partition).await
    }

    async fn partition(&self, partition: u32) -> Option<PartitionView> {
        let views = self.brokers.views(Some(&self.topic), WITHIN).await;
        let number = i32::try_from(self.existing(partition)).ok()?;
        if !self.is_leaderless {
            return newest(&views).remove(&number);
        }
        // Each broker may name itself, so the partitions take turns in whom they believe.
        let all = views
            .values()
            .filter_map(|view| view.partitions.get(&number));
        let all = Vec::from_iter(all);
        let view = all.get((partition as usize).checked_rem(all.len())?)?;
        Some(self.with_every_broker((*view).clone()))
    }
}

pub(crate) fn state_of(view: PartitionView) -> PartitionState {
    let mut state = PartitionState::default();
    (state.leader, state.epoch) = (view.leader.and_then(node), view.epoch);
    state.replicas = view.replicas.into_iter().filter_map(node).collect();
    state.isr = view.isr.into_iter().filter_map(node).collect();
    state.isr.sort_unstable();
    state
}

pub(crate) fn node(id: i32) -> Option<NodeId> {
    u32::try_from(id).ok().map(NodeId)
}

#[async_trait]
impl Roles for MetadataRoles {
    fn partition_name(&self, partition: u32) -> String {
        format!("{}-{}", self.topic, self.existing(partition))
    }

    fn of_topic(&self, topic: &str) -> Option<Arc<dyn Roles>> {
        let topic = self.aliases.get(topic).map_or(topic, String::as_str);
        Some(Arc::new(self.on_topic(topic)))
    }

    fn of_group(&self, group: &str) -> Option<Arc<dyn Roles>> {
        let mut roles = self.on_topic(&self.topic);
        group.clone_into(&mut roles.group);
        Some(Arc::new(roles))
    }

    async fn leader(&self, partition: u32) -> Option<Leadership> {
        let shared = self.ask_driver("leader", Some(partition)).await;
        let view = self.partition(partition).await?;
        Some(Leadership {
            node: shared.or_else(|| node(view.leader?))?,
            epoch: view.epoch,
        })
    }

    async fn in_sync(&self, partition: u32) -> Option<Vec<NodeId>> {
        let view = self.partition(partition).await?;
        view.isr.into_iter().map(node).collect()
    }

    async fn partition_state(&self, partition: u32, broker: NodeId) -> Option<PartitionState> {
        let (_, brokers) = self.watched.as_deref()?;
        let view = brokers.view(broker.0.cast_signed(), Some(&self.topic), WITHIN);
        let number = self.existing(partition).cast_signed();
        let view = view.await.ok()?.partitions.remove(&number)?;
        Some(state_of(self.with_every_broker(view)))
    }

    fn has_shared_storage(&self) -> bool {
        self.has_shared_storage
    }

    fn admin(&self) -> Option<&dyn Admin> {
        self.admin.as_deref()
    }

    fn acknowledged(&self, partition: u32) -> i64 {
        let offsets = self.watched.iter().flat_map(|it| it.0.acknowledged_to());
        offsets
            .into_iter()
            .nth(self.existing(partition) as usize)
            .unwrap_or(0)
    }

    async fn replica_sets(&self) -> Option<Vec<ReplicaSet>> {
        let mut sets = self.replica_sets_of(&self.topic).await;
        if sets.is_empty() {
            return None;
        }
        for topic in &self.others {
            sets.extend(self.replica_sets_of(topic).await);
        }
        Some(sets)
    }

    async fn controller(&self) -> Option<NodeId> {
        if let Some(shared) = self.ask_driver("controller", None).await {
            return Some(shared);
        }
        let unless_spared = |id| node(id).filter(|node| !self.spared.contains(node));
        if let Ok(leader) = self.brokers.quorum_leader(WITHIN).await {
            return unless_spared(leader?.id);
        }
        let views = self.brokers.views(None, WITHIN).await;
        // An isolated broker may still report a stale controller, so the majority decides.
        unless_spared(most_common(
            views.values().filter_map(|view| view.controller).collect(),
        )?)
    }

    async fn group_coordinator(&self) -> Option<NodeId> {
        let whose = CoordinatorKey::Group(&self.group);
        node(self.brokers.coordinator(whose, WITHIN).await?)
    }

    async fn transaction_coordinator(&self) -> Option<NodeId> {
        let id = transactions::id_of(&self.stem, 0);
        let whose = CoordinatorKey::Transactions(&id);
        node(self.brokers.coordinator(whose, WITHIN).await?)
    }
}
