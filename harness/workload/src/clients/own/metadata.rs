//! A client's cached metadata, and its connections to partition leaders.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use harness_kafka::kafka::{Conn, Dialer, describe_cluster};
use uuid::Uuid;

use crate::clients::ClientSettings;

/// The timeout for connecting, and for a Metadata request.
pub const METADATA_TIMEOUT: Duration = Duration::from_millis(1000);

/// The average with random versions.
const REQUESTS_PER_CONNECTION: u64 = 32;

/// A partition's last known leader and leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leader {
    pub id: i32,
    pub epoch: i32,
}

/// A client's view of the cluster.
pub struct ClusterMetadata {
    bootstrap: Vec<String>,
    topic: String,
    addresses: BTreeMap<i32, String>,
    leaders: BTreeMap<i32, Leader>,
    conns: BTreeMap<i32, Conn>,
    /// Round-robin index of the broker to query next.
    turn: usize,
    uses_any_broker: bool,
    stale: bool,
    dialer: Dialer,
    /// The id by which the newest versions of Produce and Fetch name the topic.
    pub topic_id: Option<Uuid>,
}

impl ClusterMetadata {
    /// Starts with only the bootstrap servers.
    pub fn new(settings: &ClientSettings, topic: &str) -> Self {
        let uses_any_broker = settings.options.uses_any_broker;
        Self {
            uses_any_broker,
            dialer: settings.dialer(),
            topic_id: None,
            bootstrap: settings.bootstrap.split(',').map(str::to_owned).collect(),
            topic: topic.to_owned(),
            addresses: BTreeMap::new(),
            leaders: BTreeMap::new(),
            conns: BTreeMap::new(),
            turn: match uses_any_broker {
                true => settings.options.first_turn.fetch_add(1, Ordering::Relaxed),
                false => 0,
            },
            stale: true,
        }
    }

    pub fn topic(&self) -> &str {
        &self.topic
    }

    pub fn mark_stale(&mut self) {
        self.stale = true;
    }

    /// Queries the next broker if the metadata is stale, ignoring leaders of older epochs. Returns
    /// whether the metadata is fresh now.
    pub async fn refresh(&mut self) -> bool {
        if !self.stale {
            return true;
        }
        let address = self.bootstrap[self.turn % self.bootstrap.len()].clone();
        self.turn += 1;
        // In the newest version, since older ones have no leader epochs.
        let query = async {
            let opening = Conn::in_run(&address, None, METADATA_TIMEOUT, &self.dialer.limits);
            let mut conn = opening.await?;
            describe_cluster(&mut conn, Some(&self.topic), METADATA_TIMEOUT).await
        };
        let Ok(view) = query.await else {
            return false;
        };
        self.topic_id = view.topic_id.or(self.topic_id);
        let chosen = view.brokers.get(self.turn % view.brokers.len().max(1));
        let chosen = chosen
            .map(|broker| broker.id)
            .filter(|_| self.uses_any_broker);
        for broker in view.brokers {
            self.addresses.insert(broker.id, broker.address);
        }
        for (partition, seen) in view.partitions {
            let known = self.leaders.get(&partition).map_or(-1, |known| known.epoch);
            if let Some(id) = chosen.or(seen.leader)
                && (seen.epoch >= known || self.uses_any_broker)
            {
                let epoch = seen.epoch;
                self.leaders.insert(partition, Leader { id, epoch });
            }
        }
        self.stale = false;
        true
    }

    /// Queries every broker twice, since any one response may be stale.
    pub(super) async fn refresh_from_all(&mut self) {
        for _ in 0..self.bootstrap.len() * 2 {
            self.mark_stale();
            self.refresh().await;
        }
    }

    pub fn leader(&self, partition: i32) -> Option<Leader> {
        self.leaders.get(&partition).copied()
    }

    /// Checks out the connection to broker `id` for one request.
    pub fn take(&mut self, id: i32) -> Option<Checkout> {
        Some(Checkout {
            open: self.conns.remove(&id),
            address: self.addresses.get(&id)?.clone(),
            dialer: self.dialer.clone(),
        })
    }

    /// Checks out a connection to a partition's leader. After a failure, the metadata is stale.
    pub async fn connect_to_leader(&mut self, partition: i32) -> Option<(Leader, Conn)> {
        self.refresh().await;
        self.mark_stale();
        let leader = self.leader(partition)?;
        let conn = self.take(leader.id)?.conn().await?;
        self.stale = false;
        Some((leader, conn))
    }

    /// Checks out a connection to any broker.
    pub fn take_any(&mut self) -> Option<(i32, Checkout)> {
        let ids: Vec<i32> = self.addresses.keys().copied().collect();
        let id = *ids.get(self.turn % ids.len().max(1))?;
        self.turn += 1;
        Some((id, self.take(id)?))
    }

    /// Returns a connection to the pool, if it is still usable.
    pub fn give_back(&mut self, id: i32, conn: Option<Conn>) {
        // A new connection draws other versions.
        let mut versions = self.dialer.versions.iter();
        let is_kept = versions.all(|it| !it.draw().is_multiple_of(REQUESTS_PER_CONNECTION));
        if let Some(conn) = conn.filter(|it| it.usable() && is_kept) {
            self.conns.insert(id, conn);
        }
    }
}

/// An open connection, or the address at which to open one.
pub struct Checkout {
    open: Option<Conn>,
    address: String,
    dialer: Dialer,
}

impl Checkout {
    /// Connects if necessary; `None` if that fails or times out.
    pub async fn conn(self) -> Option<Conn> {
        match self.open {
            Some(conn) => Some(conn),
            None => self.dialer.open(&self.address, METADATA_TIMEOUT).await.ok(),
        }
    }
}
