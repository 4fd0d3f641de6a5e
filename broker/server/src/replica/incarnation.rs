//! One registration of this broker: turns metadata images into actors, fetchers and routing.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker_base::types::{BrokerEpoch, BrokerId, PartitionEpoch, TopicPartition};
use broker_log::{OnHeld, PartitionLog};
use broker_rules::config::in_force::EffectiveConfig;
use broker_rules::controller::image::{MetadataImage, TopicImage};
use broker_rules::replication::alarm::Limits;
use broker_rules::replication::assignment::must_discard;
use broker_rules::replication::cluster::PartitionMeta;
use broker_rules::replication::core::Settings;
use broker_runtime::{clock, exec};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tracing::{error, info, warn};

use crate::replica::actor::Actor;
use crate::replica::changes::Counters;
use crate::replica::fetcher::FetcherParts;
use crate::replica::manager::ReplicaManager;
use crate::replica::partition::{Message, Partition};
use crate::replica::routing::{Routing, TopicRoute};
use crate::replica::shared::Shared;
use crate::replica::{cleaner, fetcher, isr_proposals, scrub};

/// How often leaders check for lagging followers and retry proposals.
const TICK: Duration = Duration::from_millis(200);

/// How often high watermarks are checkpointed.
const CHECKPOINT: Duration = Duration::from_secs(5);

impl ReplicaManager {
    /// Applies images until [`ReplicaManager::stop`] is called. On return, every partition's log is
    /// back in the store.
    pub async fn run(self: Arc<Self>) {
        let mut stopping = self.stopping.subscribe();
        let mut epochs = self.meta.watch_broker_epoch();
        loop {
            let Some(epoch) = *epochs.borrow_and_update() else {
                tokio::select! {
                    biased;
                    () = wait_until_set(&mut stopping) => return,
                    changed = epochs.changed() => match changed {
                        Ok(()) => continue,
                        Err(_) => return,
                    },
                }
            };
            let incarnation = Incarnation::new(Arc::clone(&self), epoch);
            if incarnation.run(&mut stopping, &mut epochs).await.is_none() {
                return;
            }
            warn!("this broker was registered anew: its replicas start over");
        }
    }
}

/// The partitions under one registration of this broker.
struct Incarnation {
    manager: Arc<ReplicaManager>,
    shared: Arc<Shared>,
    held: BTreeMap<TopicPartition, Held>,
    /// The last image that the partitions were told of.
    applied: Arc<MetadataImage>,
    awaiting_tick: mpsc::UnboundedReceiver<mpsc::WeakUnboundedSender<Message>>,
    fetchers: BTreeMap<BrokerId, tokio::task::JoinHandle<()>>,
    proposer: tokio::task::JoinHandle<()>,
    ended: watch::Sender<bool>,
    /// Number of deleted topics already removed from the store.
    deletions: usize,
    /// When an erasure was last not pending.
    erased: Instant,
    /// When the partitions last looked for idle producers.
    expired: Instant,
}

impl Incarnation {
    fn new(manager: Arc<ReplicaManager>, broker_epoch: BrokerEpoch) -> Self {
        let config = &manager.config;
        let (isr_proposals, queue) = mpsc::unbounded_channel();
        let (ticks, awaiting_tick) = mpsc::unbounded_channel();
        let proposer = isr_proposals::run(manager.meta.clone(), queue);
        let shared = Arc::new(Shared {
            settings: Settings {
                me: config.id,
                broker_epoch,
                durability: config.durability,
                lag_time_max: config.replica_lag_time_max,
                bugs: config.bugs,
            },
            meta: manager.meta.clone(),
            counters: Counters::default(),
            isr_proposals,
            ticks,
            started: manager.started,
            following: watch::Sender::new(0),
            inbox: Arc::clone(&manager.inbox),
            alarm_limits: Limits {
                stalled_for: config.watermark_alarm,
                behind: config.follower_lag_alarm,
            },
            alarms: Arc::clone(&manager.alarms),
            has_freed_memory: AtomicBool::default(),
        });
        Self {
            manager,
            shared,
            held: BTreeMap::new(),
            applied: Arc::default(),
            awaiting_tick,
            fetchers: BTreeMap::new(),
            proposer: exec::spawn("isr-proposals", proposer),
            ended: watch::Sender::new(false),
            deletions: 0,
            erased: Instant::now(),
            expired: Instant::now(),
        }
    }

    /// Runs until the broker stops (`None`) or registers again.
    async fn run(
        mut self,
        stopping: &mut watch::Receiver<bool>,
        epochs: &mut watch::Receiver<Option<BrokerEpoch>>,
    ) -> Option<()> {
        let mut images = self.manager.meta.watch_image();
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut checkpoints = tokio::time::interval(CHECKPOINT);
        let mut retentions =
            tokio::time::interval(self.manager.config.log_retention_check_interval);
        retentions.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        images.mark_changed();
        let scrub = scrub::run(
            Arc::clone(&self.manager),
            self.manager.config.log_scrub_bytes_per_second,
            self.ended.subscribe(),
        );
        let scrub = exec::spawn("scrub", scrub);
        let cleaner = cleaner::run(Arc::clone(&self.manager), self.ended.subscribe());
        let cleaner = exec::spawn("log-cleaner", cleaner);
        let again = loop {
            tokio::select! {
                biased;
                () = wait_until_set(stopping) => break None,
                changed = epochs.changed() => break changed.ok(),
                changed = images.changed() => {
                    if changed.is_err() {
                        break None;
                    }
                    let image = images.borrow_and_update().clone();
                    self.apply(&image).await;
                }
                _ = ticks.tick() => {
                    self.tick();
                    self.erase_deleted();
                    self.expire_producers();
                }
                _ = checkpoints.tick() => self.checkpoint(),
                _ = retentions.tick() => self.retain(),
            }
        };
        self.end().await;
        // The tasks finished, or their panics were already reported.
        let _ = (scrub.await, cleaner.await);
        again
    }

    fn checkpoint(&self) {
        if let Err(error) = self.manager.store.checkpoint() {
            warn!(%error, "high watermarks are not checkpointed");
        }
    }

    /// Ticks the actors that asked for it. Those that ask again meanwhile get the next tick.
    fn tick(&mut self) {
        for _ in 0..self.awaiting_tick.len() {
            if let Some(mailbox) = self
                .awaiting_tick
                .try_recv()
                .ok()
                .and_then(|it| it.upgrade())
            {
                // The actor may have exited.
                let _ = mailbox.send(Message::Tick);
            }
        }
    }

    /// Makes leaders apply retention. Followers adopt their leader's log start offset.
    fn retain(&self) {
        let now = clock::unix_millis();
        let routing = self.manager.routing();
        for topic in routing
            .by_id
            .values()
            .filter(|topic| topic.retention.deletes())
        {
            let retention = topic.retention;
            let held = topic.partitions.iter().flatten();
            for partition in held.filter(|partition| partition.view().is_leader()) {
                partition.send(Message::Retain { retention, now });
            }
        }
    }

    fn expire_producers(&mut self) {
        if self.shared.has_freed_memory.swap(false, Ordering::Relaxed) {
            exec::release_free_memory();
        }
        let config = &self.manager.config;
        let after = EffectiveConfig::new(config, &self.applied, &Default::default())
            .producer_id_expiration();
        if self.expired.elapsed() >= config.producer_id_expiration_check_interval.min(after / 4) {
            self.expired = Instant::now();
            for held in self.held.values() {
                held.partition.send(Message::ExpireProducers(after));
            }
        }
    }

    fn erase_deleted(&mut self) {
        if !self.manager.store.erase_deleted(self.erased.elapsed()) {
            self.erased = Instant::now();
        }
    }

    async fn apply(&mut self, image: &Arc<MetadataImage>) {
        let me = self.shared.settings.me;
        let broker_epoch = self.shared.settings.broker_epoch;
        let registration = image.brokers.get(&me);
        if registration.is_none_or(|broker| broker.epoch != broker_epoch) {
            return;
        }
        // First, since the next lets the WAL cleaner begin to reclaim a full disk.
        if image.removes_wal_files_early() {
            self.manager.store.enable_early_removal();
        }
        if image.compaction_enabled() {
            self.manager.store.enable_compaction();
        }
        if image.keeps_wal_files() {
            self.manager.store.enable_kept_files();
        }
        self.remove_deleted(image).await;
        let mut topics_changed = self.remove_reassigned(image).await;
        topics_changed |= self.routing_differs(image);
        let before = std::mem::replace(&mut self.applied, Arc::clone(image));
        let same_brokers = before.brokers == image.brokers;
        for topic in image.topics.values() {
            let known = before.topics.get(&topic.id).filter(|_| same_brokers);
            let unchanged = known.is_some_and(|known| Arc::ptr_eq(known, topic));
            for (index, partition) in topic.partitions.iter().enumerate() {
                let Some(assignment) = partition.assignment_epoch(me) else {
                    continue;
                };
                let index = i32::try_from(index).expect("partition numbers fit in 32 bits");
                let tp = TopicPartition {
                    topic: topic.id,
                    partition: index,
                };
                if !self.held.contains_key(&tp) {
                    topics_changed |= self.open(tp, &topic.name, assignment);
                } else if unchanged {
                    continue;
                }
                self.send_metadata(tp, image);
            }
        }
        if topics_changed {
            self.publish(image);
        }
        self.start_fetchers(image);
        self.manager.applied.send_replace(image.index);
    }

    fn routing_differs(&self, image: &MetadataImage) -> bool {
        let routing = self.manager.routing.load();
        routing.by_id.len() != image.topics.len()
            || image.topics.iter().any(|(id, topic)| {
                let known = routing.by_id.get(id);
                known.is_none_or(|route| {
                    route.partitions.len() != topic.partitions.len()
                        || route.configs_index != configs_index(image, topic)
                })
            })
    }

    /// Takes a log from the store, emptied first if it is not that of `assignment`.
    fn take_log(
        &self,
        tp: TopicPartition,
        assignment: Option<PartitionEpoch>,
        on_held: OnHeld,
    ) -> Result<PartitionLog, Box<dyn std::error::Error>> {
        let mut log = self.manager.store.partition(tp, on_held)?;
        if must_discard(
            log.assignment_epoch(),
            assignment,
            self.shared.settings.bugs,
        ) {
            let end = log.written_end();
            info!(partition = %tp, %end, ?assignment, "reassigned: the log is emptied");
            log.reassign(assignment)?;
        }
        Ok(log)
    }

    /// Opens the log of a partition assigned to this broker, and starts its actor.
    fn open(&mut self, tp: TopicPartition, topic: &str, assignment: PartitionEpoch) -> bool {
        // Other lines have only the topic's id.
        info!(partition = %tp, name = topic, "the replica is opened");
        let (mailbox, receiver) = mpsc::unbounded_channel();
        let held_pending = Arc::new(AtomicBool::new(false));
        let on_held = {
            let mailbox = mailbox.downgrade();
            let pending = Arc::clone(&held_pending);
            Arc::new(move || {
                if !pending.swap(true, Ordering::AcqRel)
                    && let Some(mailbox) = mailbox.upgrade()
                {
                    // The actor may have exited.
                    let _ = mailbox.send(Message::Held);
                }
            })
        };
        let log = match self.take_log(tp, Some(assignment), on_held) {
            Ok(log) => log,
            Err(error) => {
                error!(partition = %tp, %error, "this replica stays closed");
                return false;
            }
        };
        let shared = Arc::clone(&self.shared);
        let actor = Actor::new(shared, log, receiver, mailbox.downgrade(), held_pending);
        let partition = Arc::new(Partition {
            tp,
            topic: Arc::from(topic),
            mailbox,
            view: actor.published(),
            counter: actor.counter.clone(),
            inbox: Arc::clone(&self.shared.inbox),
        });
        exec::spawn("partition", actor.run());
        let held = Held {
            partition,
            assignment,
            sent_meta: None,
        };
        self.held.insert(tp, held);
        true
    }

    /// Sends a partition its metadata from `image`, if that has changed.
    fn send_metadata(&mut self, tp: TopicPartition, image: &MetadataImage) {
        let (Some(held), Some(meta)) = (self.held.get_mut(&tp), PartitionMeta::of(image, tp))
        else {
            return;
        };
        if held.sent_meta.as_deref() != Some(&meta) {
            let is_active = image.is_active(self.shared.settings.me);
            if let Some(why) = image.why_offline(tp).filter(|_| is_active) {
                warn!("{why}");
            }
            let meta = Arc::new(meta);
            held.sent_meta = Some(Arc::clone(&meta));
            held.partition.send(Message::Image(meta));
        }
    }

    async fn remove_deleted(&mut self, image: &MetadataImage) {
        let gone: Vec<_> = self
            .held
            .keys()
            .filter(|tp| !image.topics.contains_key(&tp.topic))
            .copied()
            .collect();
        for tp in &gone {
            if let Some(held) = self.held.remove(tp) {
                info!(partition = %tp, topic = held.partition.topic(), "the topic was deleted");
                stop(&held.partition).await;
            }
        }
        let deleted = &image.deleted_topics;
        if std::mem::replace(&mut self.deletions, deleted.len()) == deleted.len() {
            return;
        }
        // Query the store, which also has topics that were deleted while this broker was down.
        let stored = self
            .manager
            .store
            .partitions()
            .into_iter()
            .map(|tp| tp.topic);
        let mut topics: Vec<_> = stored.filter(|topic| deleted.contains(topic)).collect();
        topics.dedup();
        for topic in topics {
            if let Err(error) = self.manager.store.delete_topic(topic) {
                warn!(%topic, %error, "the deleted topic's records stay on disk");
            }
        }
    }

    /// Stops the replicas whose assignment has ended, even if another has begun since, and empties
    /// the logs that are no longer assigned. Returns whether it stopped any.
    async fn remove_reassigned(&mut self, image: &MetadataImage) -> bool {
        if !image.moves_replicas() {
            return false;
        }
        let (before, mut has_stopped) = (Arc::clone(&self.applied), false);
        let is_changed = |topic: &&Arc<TopicImage>| {
            let known = before.topics.get(&topic.id);
            known.is_none_or(|known| !Arc::ptr_eq(known, topic))
        };
        for topic in image.topics.values().filter(is_changed) {
            for (tp, partition) in topic.numbered() {
                if before
                    .partition(tp)
                    .is_some_and(|it| Arc::ptr_eq(it, partition))
                {
                    continue;
                }
                let assignment = partition.assignment_epoch(self.shared.settings.me);
                if let Entry::Occupied(held) = self.held.entry(tp)
                    && Some(held.get().assignment) != assignment
                {
                    stop(&held.remove().partition).await;
                    has_stopped = true;
                }
                // The store also has the replicas that were removed while this broker was down.
                if assignment.is_none()
                    && self.manager.store.contains(tp)
                    && let Err(error) = self.take_log(tp, None, Arc::new(|| {}))
                {
                    warn!(partition = %tp, %error, "the removed replica's records stay on disk");
                }
            }
        }
        has_stopped
    }

    fn publish(&self, image: &MetadataImage) {
        let mut routing = Routing::default();
        let before = self.manager.routing();
        for topic in image.topics.values() {
            let partitions = (0..topic.partitions.len()).map(|index| {
                let partition = i32::try_from(index).ok()?;
                let topic = topic.id;
                let held = self.held.get(&TopicPartition { topic, partition })?;
                Some(Arc::clone(&held.partition))
            });
            let configs_index = configs_index(image, topic);
            let (admission, retention, compaction) = match before.by_id.get(&topic.id) {
                Some(known) if known.configs_index == configs_index => {
                    (known.admission, known.retention, known.compaction)
                }
                Some(_) | None => {
                    let settings =
                        EffectiveConfig::new(&self.manager.config, image, &topic.configs);
                    let compaction = settings.compaction_of(&topic.name);
                    (
                        settings.admission(),
                        settings.retention_of(&topic.name),
                        compaction,
                    )
                }
            };
            let route = Arc::new(TopicRoute {
                admission,
                retention,
                compaction,
                configs_index,
                id: topic.id,
                name: Arc::from(topic.name.as_str()),
                partitions: partitions.collect(),
            });
            routing.by_id.insert(topic.id, Arc::clone(&route));
            routing.by_name.insert(topic.name.clone(), route);
        }
        self.manager.routing.store(Arc::new(routing));
        // Fetchers find their partitions through the routing table.
        self.shared.following.send_modify(|version| *version += 1);
    }

    /// Starts one fetcher for each other broker. It is idle while no partition follows that broker.
    fn start_fetchers(&mut self, image: &MetadataImage) {
        for id in image
            .brokers
            .keys()
            .filter(|id| **id != self.shared.settings.me)
        {
            if self.fetchers.contains_key(id) {
                continue;
            }
            let parts = FetcherParts {
                leader: *id,
                manager: Arc::clone(&self.manager),
                settings: self.shared.settings.clone(),
                following: self.shared.following.subscribe(),
                ended: self.ended.subscribe(),
            };
            let task = exec::spawn("fetcher", fetcher::run(parts));
            self.fetchers.insert(*id, task);
        }
    }

    /// Stops fetching, then every partition.
    async fn end(self) {
        self.ended.send_replace(true);
        self.proposer.abort();
        for fetcher in self.fetchers.into_values() {
            // The task finished, or its panic was already reported.
            let _ = fetcher.await;
        }
        self.manager.routing.store(Arc::default());
        for held in self.held.values() {
            stop(&held.partition).await;
        }
        if let Err(error) = self.manager.store.checkpoint() {
            warn!(%error, "high watermarks are not checkpointed");
        }
    }
}

/// Waits until the flag is set or its sender is dropped.
async fn wait_until_set(flag: &mut watch::Receiver<bool>) {
    // An error means that the sender was dropped.
    let _ = flag.wait_for(|set| *set).await;
}

struct Held {
    partition: Arc<Partition>,
    /// The partition epoch at which this broker became a replica.
    assignment: PartitionEpoch,
    sent_meta: Option<Arc<PartitionMeta>>,
}

fn configs_index(image: &MetadataImage, topic: &TopicImage) -> u64 {
    image.configs_index.max(topic.configs_index)
}

async fn stop(partition: &Partition) {
    let (done, ended) = oneshot::channel();
    partition.send(Message::Stop { done });
    // An error means that the actor has already exited.
    let _ = ended.await;
}
