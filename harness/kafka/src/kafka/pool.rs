//! A pool of one connection per broker, opened on demand and reopened after a failure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::security::{Connector, Failure};
use harness_base::limits::Limits;
use tokio::sync::{MappedMutexGuard, Mutex, MutexGuard};
use tokio::task::JoinSet;

use super::admin::{delete_groups, describe_topic};
use super::coordinator::locate;
use super::node_ids::NodeIds;
use super::offsets::{leads_nothing, list_offsets_in_epoch, list_offsets_of_follower};
use super::quota::QuotaWait;
use super::settings::{BROKER, TOPIC, settings_of};
use super::{
    BrokerView, ClusterView, Conn, CoordinatorKey, CreateTopic, DescribeQuorumUnsupported,
    PartitionOffsets, PartitionView, QuorumLeader, RequestError, create_topic, delete_topics,
    describe_cluster, list_offsets, quorum, quorum_leader, touch_topic,
};

const LOGIN: &str = "the login";
/// The minimum timeout of each step of TLS and SASL.
const LOGIN_STEP: Duration = Duration::from_secs(4);
/// Amazon MSK Serverless counts partition changes over five minutes.
const CREATION_QUOTA_WAIT: Duration = Duration::from_secs(330);
/// Shorter, because a later run deletes what is left.
const DELETION_QUOTA_WAIT: Duration = Duration::from_secs(60);

/// How often CreateTopics is repeated on one broker after a lost connection.
const RECONNECTIONS: u32 = 3;

/// The brokers of a cluster by id, each with its own connection.
pub struct Brokers {
    slots: BTreeMap<i32, Slot>,
    connector: Option<Arc<Connector>>,
    ids: Arc<NodeIds>,
    limits: Limits,
    /// Held during a recorded query: a process of the history has one operation at a time.
    pub turn: Mutex<()>,
}

struct Slot {
    address: String,
    conn: Mutex<Option<Conn>>,
    /// At most one login in progress.
    login: Mutex<JoinSet<Result<Conn, RequestError>>>,
    /// Its ListOffsets responses have no leader epoch.
    omits_epochs: AtomicBool,
    /// It led none of the partitions whose offsets it was asked for last.
    led_nothing: AtomicBool,
}

impl Brokers {
    /// Brokers at their client addresses (`host:port`).
    pub fn new(addresses: impl IntoIterator<Item = (i32, String)>) -> Self {
        let slot = |address| Slot {
            address,
            conn: Mutex::new(None),
            login: Mutex::default(),
            omits_epochs: AtomicBool::new(false),
            led_nothing: AtomicBool::new(false),
        };
        let slots = addresses
            .into_iter()
            .map(|(id, address)| (id, slot(address)))
            .collect();
        Self {
            slots,
            connector: None,
            ids: Arc::default(),
            limits: Limits::default(),
            turn: Mutex::new(()),
        }
    }

    /// Uses TLS and SASL, if there is a connector.
    pub fn secured(self, connector: Option<Arc<Connector>>) -> Self {
        Self { connector, ..self }
    }

    /// See [`Conn::in_run`].
    pub fn in_run(self, limits: &Limits) -> Self {
        let limits = limits.clone();
        Self { limits, ..self }
    }

    /// The limits of the run that uses these connections.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Recognises each broker by an address that it may advertise, whatever id it gives itself.
    pub fn recognised_by(self, addresses: BTreeMap<String, i32>) -> Self {
        let only = self
            .slots
            .keys()
            .next()
            .copied()
            .filter(|_| self.slots.len() == 1);
        Self {
            ids: Arc::new(NodeIds {
                addresses,
                only,
                ..NodeIds::default()
            }),
            ..self
        }
    }

    /// The same brokers at these addresses, with connections of their own.
    pub fn at(&self, addresses: impl IntoIterator<Item = (i32, String)>) -> Self {
        Self {
            ids: self.ids.clone(),
            limits: self.limits.clone(),
            ..Self::new(addresses)
        }
    }

    /// Some of the brokers, with connections of their own that belong to no run. So their requests
    /// keep their short timeouts, and no silence counts against a broker.
    pub fn outside_run(&self, ids: &[i32]) -> Self {
        let chosen = self.addresses().filter(|(id, _)| ids.contains(id));
        let pool = self.at(chosen.map(|(id, address)| (id, address.to_owned())));
        pool.secured(self.connector.clone())
            .in_run(&Limits::default())
    }

    /// The id that a broker has in Kafka's requests.
    pub fn kafka_id(&self, id: i32) -> i32 {
        self.ids.id_of(id)
    }

    /// The node that has this id in Kafka's responses; `None` if it may have chosen the id since
    /// the last Metadata response.
    pub fn known_node(&self, kafka_id: i32) -> Option<i32> {
        match self.ids.addresses.is_empty() {
            true => Some(kafka_id),
            false => self.ids.learnt_node(kafka_id),
        }
    }

    /// The reverse of [`Brokers::kafka_id`].
    pub(super) fn node_of(&self, kafka_id: i32) -> i32 {
        self.ids.node_of(kafka_id)
    }

    /// Where this pool reaches the broker that advertises an address.
    pub fn route_to<'a>(&'a self, advertised: &'a str) -> &'a str {
        let slot = self
            .ids
            .addresses
            .get(advertised)
            .and_then(|it| self.slots.get(it));
        slot.map_or(advertised, |it| &it.address)
    }

    /// Whether its connections need TLS or SASL.
    pub fn is_secured(&self) -> bool {
        self.connector.is_some()
    }

    /// Opens a connection outside the pool.
    pub async fn open(&self, address: &str, within: Duration) -> Result<Conn, RequestError> {
        Conn::in_run(address, self.connector.as_deref(), within, &self.limits).await
    }

    /// Discovers the brokers from any `bootstrap` address. If none responds, returns the last
    /// error. It uses TLS and SASL if there is a connector.
    pub async fn discover_secured(
        bootstrap: &str,
        connector: Option<Arc<Connector>>,
        within: Duration,
    ) -> Result<Self, RequestError> {
        Self::discover_in_run(bootstrap, connector, within, &Limits::default()).await
    }

    /// Like [`Brokers::discover_secured`] and [`Brokers::in_run`].
    pub async fn discover_in_run(
        bootstrap: &str,
        connector: Option<Arc<Connector>>,
        within: Duration,
        limits: &Limits,
    ) -> Result<Self, RequestError> {
        let mut last = RequestError::Unreachable {
            address: bootstrap.to_owned(),
            why: "no address was given".to_owned(),
        };
        for address in bootstrap
            .split(',')
            .map(str::trim)
            .filter(|a| !a.is_empty())
        {
            let view = match Conn::in_run(address, connector.as_deref(), within, limits).await {
                Ok(mut conn) => describe_cluster(&mut conn, None, within).await,
                Err(error) => Err(error),
            };
            match view {
                Ok(view) if !view.brokers.is_empty() => {
                    let named = view.brokers.into_iter().map(|b| (b.id, b.address));
                    return Ok(Self::new(named).secured(connector).in_run(limits));
                }
                Ok(_) => {
                    last = RequestError::Protocol {
                        address: address.to_owned(),
                        why: "its Metadata lists no broker".to_owned(),
                    }
                }
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// All ids, in order.
    pub fn ids(&self) -> Vec<i32> {
        self.slots.keys().copied().collect()
    }

    /// Each id with its address, in order.
    pub fn addresses(&self) -> impl Iterator<Item = (i32, &str)> + Clone {
        self.slots
            .iter()
            .map(|(id, slot)| (*id, slot.address.as_str()))
    }

    /// One broker's metadata.
    pub async fn view(
        &self,
        id: i32,
        topic: Option<&str>,
        within: Duration,
    ) -> Result<ClusterView, RequestError> {
        let slot = self.slot(id)?;
        let conn = &mut *self.opened(slot, within).await?;
        describe_cluster(conn, topic, within)
            .await
            .map(|it| self.ids.translate(it))
    }

    /// The metadata of every broker that responds.
    pub async fn views(&self, topic: Option<&str>, within: Duration) -> BTreeMap<i32, ClusterView> {
        let queries = self.slots.keys().map(|id| async move {
            let view = self.view(*id, topic, within).await;
            view.ok().map(|view| (*id, view))
        });
        let responses = futures_util::future::join_all(queries).await;
        responses.into_iter().flatten().collect()
    }

    /// Like [`Brokers::views`], and also returns those of the topic's first `partitions` that every
    /// broker reports as nonexistent.
    pub async fn topic_views(
        &self,
        topic: &str,
        partitions: i32,
        within: Duration,
    ) -> (BTreeMap<i32, ClusterView>, BTreeSet<i32>) {
        let queries = self.slots.iter().map(|(id, slot)| async move {
            let conn = &mut *self.opened(slot, within).await.ok()?;
            let described = describe_topic(conn, topic, partitions, within).await;
            Some((*id, described.ok()?))
        });
        let (mut views, mut unknown) = (BTreeMap::new(), BTreeSet::from_iter(0..partitions));
        for response in futures_util::future::join_all(queries).await {
            match response {
                Some((id, (view, denied))) => {
                    views.insert(id, self.ids.translate(view));
                    unknown = &unknown & &denied;
                }
                None => unknown.clear(),
            }
        }
        (views, unknown)
    }

    /// The leader of the metadata quorum with the highest epoch; `None` while no responding broker
    /// knows one. If DescribeQuorum is unsupported, use [`Brokers::views`] instead.
    pub async fn quorum_leader(
        &self,
        within: Duration,
    ) -> Result<Option<QuorumLeader>, DescribeQuorumUnsupported> {
        let queries = self.slots.values().map(|slot| async move {
            let conn = &mut *self.opened(slot, within).await?;
            quorum_leader(conn, within).await
        });
        let leader = quorum::newest_leader(futures_util::future::join_all(queries).await)?;
        Ok(leader.map(|it| QuorumLeader {
            id: self.ids.node_of(it.id),
            ..it
        }))
    }

    /// The coordinator that most brokers name; `None` if there is none, or the API is unsupported.
    pub async fn coordinator(
        &self,
        coordinator_key: CoordinatorKey<'_>,
        within: Duration,
    ) -> Option<i32> {
        let queries = self.slots.values().map(|slot| async move {
            let conn = &mut *self.opened(slot, within).await.ok()?;
            let found = locate(conn, coordinator_key, within).await.ok()??;
            Some(self.node_behind(&found))
        });
        let responses = futures_util::future::join_all(queries).await;
        most_common(responses.into_iter().flatten().collect())
    }

    /// The node that a response names. A virtual broker is known only by its address.
    fn node_behind(&self, broker: &BrokerView) -> i32 {
        let node = self.node_of(broker.id);
        if self.slots.contains_key(&node) {
            return node;
        }
        let address = self.route_to(&broker.address);
        let at_address = self.slots.iter().find(|(_, slot)| slot.address == address);
        at_address.map_or(node, |(node, _)| *node)
    }

    /// One broker's offsets for the partitions of a topic.
    pub async fn offsets(
        &self,
        id: i32,
        topic: &str,
        partitions: i32,
        within: Duration,
    ) -> Result<BTreeMap<i32, PartitionOffsets>, RequestError> {
        let slot = self.slot(id)?;
        let conn = &mut *self.opened(slot, within).await?;
        if slot.omits_epochs.load(Ordering::Relaxed) {
            return list_offsets_in_epoch(conn, self.kafka_id(id), topic, partitions, within).await;
        }
        let offsets = match slot.led_nothing.load(Ordering::Relaxed) {
            true => list_offsets_of_follower(conn, topic, partitions, within).await?,
            false => list_offsets(conn, topic, partitions, within).await?,
        };
        slot.led_nothing
            .store(leads_nothing(&offsets), Ordering::Relaxed);
        let mut led = offsets.values().filter(|one| one.high_watermark.is_some());
        let omits = led.any(|one| one.epoch.is_none());
        slot.omits_epochs.store(omits, Ordering::Relaxed);
        Ok(offsets)
    }

    /// By partition, the offset that one broker finds for the time `millis` at read_committed.
    pub async fn search_by_time(
        &self,
        id: i32,
        partitions: (&str, i32),
        millis: i64,
        within: Duration,
    ) -> Result<BTreeMap<i32, i64>, RequestError> {
        let conn = &mut *self.opened(self.slot(id)?, within).await?;
        super::offsets::search_by_time(conn, partitions, millis, within).await
    }

    /// Whether every broker reports transaction version 2, at the latest after `within`. Brokers
    /// that have just started learn their features a moment later.
    pub async fn await_transaction_version_2(&self, within: Duration) -> bool {
        const STEP: Duration = Duration::from_secs(2);
        let deadline = tokio::time::Instant::now() + within;
        for slot in self.slots.values() {
            let version = || async {
                let conn = &mut *self.opened(slot, STEP).await?;
                conn.transaction_version(STEP).await
            };
            while !matches!(version().await, Ok(super::TransactionVersion::V2)) {
                if tokio::time::Instant::now() >= deadline {
                    return false;
                }
                tokio::time::sleep(STEP / 20).await;
            }
        }
        true
    }

    /// A topic's settings of these names, from the first broker that reports any.
    pub async fn topic_settings(
        &self,
        topic: &str,
        names: &[&str],
        within: Duration,
    ) -> BTreeMap<String, String> {
        for slot in self.slots.values() {
            if let Ok(mut conn) = self.opened(slot, within).await
                && let Ok(settings) = settings_of(&mut conn, (TOPIC, topic), names, within).await
                && !settings.is_empty()
            {
                return settings;
            }
        }
        BTreeMap::new()
    }

    /// The settings that have a value, from the first broker that reports any. Kafka lists a name
    /// that it does not know without one.
    pub async fn broker_settings(&self, within: Duration) -> BTreeMap<String, String> {
        for (id, slot) in &self.slots {
            if let Ok(mut conn) = self.opened(slot, within).await
                && let Ok(settings) =
                    settings_of(&mut conn, (BROKER, &id.to_string()), &[], within).await
                && !settings.is_empty()
            {
                return settings;
            }
        }
        BTreeMap::new()
    }

    /// Creates a topic through the first broker that succeeds, or returns the last error. Waits for
    /// a quota.
    pub async fn create_topic(
        &self,
        topic: &CreateTopic<'_>,
        within: Duration,
    ) -> Result<(), RequestError> {
        self.create_or_find_topic(topic, within).await.map(drop)
    }

    /// The same, and returns whether the topic certainly existed before.
    pub async fn create_or_find_topic(
        &self,
        topic: &CreateTopic<'_>,
        within: Duration,
    ) -> Result<bool, RequestError> {
        let (mut last, mut quota) = (None, QuotaWait::at_most(CREATION_QUOTA_WAIT));
        let mut attempts = 0;
        for slot in self.slots.values() {
            let mut reconnections = 0..RECONNECTIONS;
            let result = loop {
                let mut conn = match self.opened(slot, within).await {
                    Ok(conn) => conn,
                    Err(error) => break Err(error),
                };
                let result = create_topic(&mut conn, topic, within).await;
                attempts += u32::from(!matches!(&result, Err(it) if it.code() == "NOT_CONTROLLER"));
                let is_lost = matches!(
                    result,
                    Err(RequestError::Broken { .. } | RequestError::Protocol { .. })
                );
                if is_lost && reconnections.next().is_some() {
                    continue;
                }
                if !quota.retries(&conn, &result).await {
                    break result;
                }
            };
            match result {
                // An earlier attempt, whose response was lost, may have created it.
                Err(error) if error.code() == "TOPIC_ALREADY_EXISTS" => return Ok(attempts == 1),
                Ok(()) => return Ok(false),
                // This must not hide the controller's own error.
                Err(error) if error.code() == "NOT_CONTROLLER" => last = last.or(Some(error)),
                // Nor must a standby, which does not listen.
                Err(error @ RequestError::Unreachable { .. }) => last = last.or(Some(error)),
                Err(error) => last = Some(error),
            }
        }
        Err(last.unwrap_or_else(|| self.unknown(-1)))
    }

    /// Deletes topics through the first broker that succeeds, or returns the last error. Waits for
    /// a quota.
    pub async fn delete_topics(
        &self,
        topics: &[String],
        within: Duration,
    ) -> Result<(), RequestError> {
        let (mut last, mut quota) = (None, QuotaWait::at_most(DELETION_QUOTA_WAIT));
        for slot in self.slots.values() {
            let result = loop {
                let mut conn = match self.opened(slot, within).await {
                    Ok(conn) => conn,
                    Err(error) => break Err(error),
                };
                let result = delete_topics(&mut conn, topics, within).await;
                if !quota.retries(&conn, &result).await {
                    break result;
                }
            };
            match result {
                Ok(()) => return Ok(()),
                Err(error) => last = Some(error),
            }
        }
        Err(last.unwrap_or_else(|| self.unknown(-1)))
    }

    /// Deletes groups. Each broker gets the whole list, and deletes those that it coordinates. The
    /// error says why a group remains, such as `NON_EMPTY_GROUP`.
    pub async fn delete_groups(
        &self,
        groups: &[String],
        within: Duration,
    ) -> Result<(), RequestError> {
        let (mut left, mut why) = (groups.to_vec(), None::<RequestError>);
        for slot in self.slots.values() {
            if left.is_empty() {
                break;
            }
            let result = match self.opened(slot, within).await {
                Ok(mut conn) => delete_groups(&mut conn, &mut left, within).await,
                Err(error) => Err(error),
            };
            why = why
                .filter(|why| why.code() != "NOT_COORDINATOR" || result.is_ok())
                .or(result.err());
        }
        match left.is_empty() {
            true => Ok(()),
            false => Err(why.unwrap_or_else(|| self.unknown(-1))),
        }
    }

    /// Requests a topic's metadata, so that brokers with auto-creation create it.
    pub async fn touch_topic(&self, topic: &str, within: Duration) {
        for slot in self.slots.values() {
            if let Ok(mut conn) = self.opened(slot, within).await
                && touch_topic(&mut conn, topic, within).await.is_ok()
            {
                return;
            }
        }
    }

    fn slot(&self, id: i32) -> Result<&Slot, RequestError> {
        self.slots.get(&id).ok_or_else(|| self.unknown(id))
    }

    pub(super) fn unknown(&self, id: i32) -> RequestError {
        RequestError::Unreachable {
            address: format!("of broker {id}"),
            why: format!("known brokers are {:?}", self.ids()),
        }
    }

    /// Locks the connection to one broker, and opens it unless it is usable.
    pub(super) async fn connection(
        &self,
        id: i32,
        within: Duration,
    ) -> Result<MappedMutexGuard<'_, Conn>, RequestError> {
        self.opened(self.slot(id)?, within).await
    }

    /// Locks the connection of `slot`, and opens it unless it is usable.
    async fn opened<'a>(
        &self,
        slot: &'a Slot,
        within: Duration,
    ) -> Result<MappedMutexGuard<'a, Conn>, RequestError> {
        let mut conn = slot.conn.lock().await;
        if !conn.as_ref().is_some_and(Conn::usable) {
            *conn = None;
            *conn = Some(match &self.connector {
                Some(connector) => slot.logged_in(connector, within, &self.limits).await?,
                None => self.open(&slot.address, within).await?,
            });
        }
        let open = MutexGuard::try_map(conn, Option::as_mut).ok();
        Ok(open.expect("it was just opened"))
    }
}

impl Slot {
    /// A login that outlasts `within` continues in the background for the next caller. Restarting
    /// it each time would never finish on a slow broker, and would slow it down further.
    async fn logged_in(
        &self,
        connector: &Arc<Connector>,
        within: Duration,
        limits: &Limits,
    ) -> Result<Conn, RequestError> {
        let mut login = self.login.lock().await;
        // A failure that no caller waited for is stale, and is ignored.
        if let Some(Ok(Ok(conn))) = login.try_join_next()
            && conn.usable()
        {
            return Ok(conn);
        }
        if login.is_empty() {
            let (address, connector) = (self.address.clone(), connector.clone());
            let limits = limits.clone();
            login.spawn(async move {
                Conn::in_run(&address, Some(&connector), within.max(LOGIN_STEP), &limits).await
            });
        }
        let ended = async {
            let ended = login.join_next().await.and_then(Result::ok);
            ended.expect("a login was begun, and does not panic")
        };
        let mut timer = limits.request_timer();
        let outcome = timer
            .await_response(LOGIN, &self.address, within, ended)
            .await;
        outcome.map_err(|waited| RequestError::of(Failure::Silent(LOGIN), &self.address, waited))?
    }
}

/// The most common vote. A partitioned broker may still name the node that it knew last.
pub fn most_common(mut votes: Vec<i32>) -> Option<i32> {
    votes.sort_unstable();
    let same = votes.chunk_by(|a, b| a == b);
    same.max_by_key(|same| same.len()).map(|same| same[0])
}

/// For each partition, the view with the highest leader epoch.
pub fn newest(views: &BTreeMap<i32, ClusterView>) -> BTreeMap<i32, PartitionView> {
    let mut newest: BTreeMap<i32, PartitionView> = BTreeMap::new();
    for (partition, view) in views.values().flat_map(|view| &view.partitions) {
        let older = newest
            .get(partition)
            .is_none_or(|known| (known.epoch, known.leader) < (view.epoch, view.leader));
        if older {
            newest.insert(*partition, view.clone());
        }
    }
    newest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_epoch_is_believed() {
        let view = |leader, epoch| {
            let partition = PartitionView {
                leader: Some(leader),
                epoch,
                replicas: vec![1, 2, 3],
                isr: vec![leader],
            };
            ClusterView {
                partitions: BTreeMap::from([(0, partition)]),
                ..ClusterView::default()
            }
        };
        let views = BTreeMap::from([(1, view(1, 4)), (2, view(2, 5)), (3, view(1, 4))]);
        assert_eq!(newest(&views)[&0].leader, Some(2));
    }
}
