//! Reassignments and elections (KIP-455), through whichever broker accepts them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::messages::ListPartitionReassignmentsRequest;
use kafka_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use kafka_protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;

use super::partitions::{name, timeout_ms};
use super::{Brokers, Conn, Culprit, RequestError};

/// Errors that a retry would get again, from any broker.
const PERMANENT: [&str; 8] = [
    "UNSUPPORTED_VERSION",
    "CLUSTER_AUTHORIZATION_FAILED",
    "TOPIC_AUTHORIZATION_FAILED",
    "POLICY_VIOLATION",
    "INVALID_REQUEST",
    "INVALID_REPLICA_ASSIGNMENT",
    "INVALID_REPLICATION_FACTOR",
    "NO_REASSIGNMENT_IN_PROGRESS",
];

/// Whether a reassignment or an election has failed for good.
pub fn is_permanent(error: &RequestError) -> bool {
    error.culprit() == Culprit::Harness || PERMANENT.contains(&error.code())
}

/// A reassignment that the controller lists.
#[derive(Debug)]
pub struct OngoingReassignment {
    /// The brokers that it lists as both adding and removing. A correct controller has none.
    pub added_and_removed: Vec<i32>,
}

impl Conn {
    async fn reassignments(
        &mut self,
        topic: &str,
        partitions: i32,
        within: Duration,
    ) -> Result<Vec<OngoingPartitionReassignment>, RequestError> {
        let what = "ListPartitionReassignments";
        let version = self.version_up_to::<ListPartitionReassignmentsRequest>(0)?;
        let topic = ListPartitionReassignmentsTopics::default()
            .with_name(name(topic))
            .with_partition_indexes((0..partitions).collect());
        let request = ListPartitionReassignmentsRequest::default()
            .with_topics(Some(vec![topic]))
            .with_timeout_ms(timeout_ms(within));
        let response = self.request(&request, version, within).await?;
        if response.error_code != 0 {
            return Err(self.refused(what, response.error_code, response.error_message));
        }
        let topics = response.topics.into_iter();
        Ok(topics.flat_map(|topic| topic.partitions).collect())
    }
}

impl Brokers {
    /// Sets the replicas of partitions; `None` cancels a reassignment. The first replica is the
    /// preferred leader. Success means that the request was accepted.
    pub async fn reassign(
        &self,
        topic: &str,
        replicas: &BTreeMap<i32, Option<Vec<i32>>>,
        within: Duration,
    ) -> Result<(), RequestError> {
        let ids = |nodes: &Vec<i32>| nodes.iter().map(|it| self.kafka_id(*it)).collect();
        let replicas = replicas.iter().map(|(it, to)| (*it, to.as_ref().map(ids)));
        let replicas = &BTreeMap::from_iter(replicas);
        let request = |mut conn: Conn| async move { conn.reassign(topic, replicas, within).await };
        self.on_any_of(&self.ids(), within, request).await
    }

    /// Those of a topic's first `partitions` that are being reassigned.
    pub async fn reassignments(
        &self,
        topic: &str,
        partitions: i32,
        within: Duration,
    ) -> Result<BTreeSet<i32>, RequestError> {
        let brokers = self.ids();
        let listed = self.reassignments_through(topic, partitions, &brokers, within);
        Ok(listed.await?.into_keys().collect())
    }

    /// See [`Conn::elect_preferred`].
    pub async fn elect_preferred(
        &self,
        topic: &str,
        partitions: &[i32],
        within: Duration,
    ) -> Result<(), RequestError> {
        let request =
            |mut conn: Conn| async move { conn.elect_preferred(topic, partitions, within).await };
        self.on_any_of(&self.ids(), within, request).await
    }

    /// Gives partitions these orders of their replicas, and elects the first of each. Only the
    /// brokers in `through` are asked, so that a frozen one costs no time.
    pub async fn reorder_and_elect(
        &self,
        topic: &str,
        replicas: &BTreeMap<i32, Vec<i32>>,
        through: &[i32],
        within: Duration,
    ) -> Result<(), RequestError> {
        let ids = |nodes: &Vec<i32>| nodes.iter().map(|&node| self.kafka_id(node)).collect();
        let replicas = replicas.iter().map(|(it, order)| (*it, Some(ids(order))));
        let replicas = &BTreeMap::from_iter(replicas);
        let partitions = &Vec::from_iter(replicas.keys().copied());
        let request = |mut conn: Conn| async move {
            conn.reassign(topic, replicas, within).await?;
            // That broker has accepted the order, so no other needs to be asked.
            Ok(conn.elect_preferred(topic, partitions, within).await)
        };
        self.on_any_of(through, within, request).await?
    }

    /// The reassignments of those partitions, as one of the brokers in `through` lists them.
    pub async fn reassignments_through(
        &self,
        topic: &str,
        partitions: i32,
        through: &[i32],
        within: Duration,
    ) -> Result<BTreeMap<i32, OngoingReassignment>, RequestError> {
        let request =
            |mut conn: Conn| async move { conn.reassignments(topic, partitions, within).await };
        let mut by_partition = BTreeMap::new();
        for listed in self.on_any_of(through, within, request).await? {
            let adding = listed.adding_replicas.iter();
            let both = adding.filter(|id| listed.removing_replicas.contains(id));
            let added_and_removed = both.map(|id| self.node_of(id.0)).collect();
            let reassignment = OngoingReassignment { added_and_removed };
            by_partition.insert(listed.partition_index, reassignment);
        }
        Ok(by_partition)
    }

    /// Tries each broker, because with ZooKeeper only the controller accepts these requests.
    async fn on_any_of<T, F: Future<Output = Result<T, RequestError>>>(
        &self,
        brokers: &[i32],
        within: Duration,
        request: impl Fn(Conn) -> F,
    ) -> Result<T, RequestError> {
        let mut result = Err(self.unknown(-1));
        let asked = self.addresses().filter(|(id, _)| brokers.contains(id));
        let addresses = Vec::from_iter(asked.map(|(_, address)| address));
        for address in addresses {
            result = match self.open(address, within).await {
                Ok(conn) => request(conn).await,
                Err(error) => Err(error),
            };
            if result.as_ref().err().is_none_or(is_permanent) {
                break;
            }
        }
        result
    }
}
