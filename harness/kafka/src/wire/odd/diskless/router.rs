//! Takes each partition's part of a request to the partition's leader, and joins the responses.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::security::Connector;
use bytes::Bytes;
use kafka_protocol::messages::{
    DeleteRecordsRequest, FetchRequest, ListOffsetsRequest, MetadataRequest, MetadataResponse,
    OffsetForLeaderEpochRequest, ProduceRequest, TopicName,
};
use kafka_protocol::protocol::Request;

use super::Received;
use crate::wire::frame::push;
use crate::wire::odd::{Odd, PartitionKey};
use crate::wire::shapes::{Shaped, encode};
use crate::wire::upstream::Upstream;

const METADATA_WITH_TOPIC_IDS: i16 = 10;

/// A request with a part for each of several partitions.
pub(super) trait ByPartition: Request<Response: Shaped + Default> + Shaped + Clone {
    fn partitions(&self) -> Vec<PartitionKey>;
    fn retain(&mut self, is_kept: impl Fn(&PartitionKey) -> bool);
    fn has_errors(response: &Self::Response) -> bool;
    fn join(whole: &mut Self::Response, part: Self::Response);
}

fn key(topic: &TopicName, partition: i32) -> PartitionKey {
    (topic.to_string(), partition)
}

/// Implements [`ByPartition`], given the names of the fields in the request and in its response.
macro_rules! by_partition {
    ($request:ty: $topics:ident { $name:ident, $partitions:ident { $index:ident } }
        => $topic_results:ident { $result_name:ident, $partition_results:ident }) => {
        impl ByPartition for $request {
            fn partitions(&self) -> Vec<PartitionKey> {
                let keys = self.$topics.iter().flat_map(|topic| {
                    let partitions = topic.$partitions.iter();
                    partitions.map(|partition| key(&topic.$name, partition.$index))
                });
                keys.collect()
            }

            fn retain(&mut self, is_kept: impl Fn(&PartitionKey) -> bool) {
                for topic in &mut self.$topics {
                    let partitions = &mut topic.$partitions;
                    partitions.retain(|partition| is_kept(&key(&topic.$name, partition.$index)));
                }
                self.$topics.retain(|topic| !topic.$partitions.is_empty());
            }

            fn has_errors(response: &Self::Response) -> bool {
                let topics = response.$topic_results.iter();
                let mut results = topics.flat_map(|topic| &topic.$partition_results);
                results.any(|result| result.error_code != 0)
            }

            fn join(whole: &mut Self::Response, part: Self::Response) {
                for added in part.$topic_results {
                    let mut topics = whole.$topic_results.iter_mut();
                    match topics.find(|topic| topic.$result_name == added.$result_name) {
                        Some(topic) => topic.$partition_results.extend(added.$partition_results),
                        None => whole.$topic_results.push(added),
                    }
                }
            }
        }
    };
}

by_partition!(ProduceRequest: topic_data { name, partition_data { index } }
    => responses { name, partition_responses });
by_partition!(FetchRequest: topics { topic, partitions { partition } }
    => responses { topic, partitions });
by_partition!(ListOffsetsRequest: topics { name, partitions { partition_index } }
    => topics { name, partitions });
by_partition!(DeleteRecordsRequest: topics { name, partitions { partition_index } }
    => topics { name, partitions });
by_partition!(OffsetForLeaderEpochRequest: topics { topic, partitions { partition } }
    => topics { topic, partitions });

/// One client connection's connections to the brokers. Each broker is known by its proxy's port.
pub(in crate::wire::odd) struct Router {
    odd: Arc<Odd>,
    own_port: u16,
    connector: Option<Arc<Connector>>,
    connections: BTreeMap<u16, Upstream>,
    /// Whether the leaders have been looked up since the last error.
    knows_leaders: bool,
}

impl Router {
    pub fn new(
        odd: Arc<Odd>,
        own_port: u16,
        own_broker: Upstream,
        connector: Option<Arc<Connector>>,
    ) -> Self {
        Self {
            odd,
            own_port,
            connector,
            connections: BTreeMap::from([(own_port, own_broker)]),
            knows_leaders: false,
        }
    }

    pub(super) fn own_port(&self) -> u16 {
        self.own_port
    }

    /// Returns when the proxy's own broker ends the idle connection.
    pub(super) async fn own_broker_hung_up(&mut self) {
        self.read(self.own_port).await;
    }

    pub(super) async fn ask_own_broker(&mut self, frame: &Bytes) -> Option<Bytes> {
        self.write(self.own_port, frame).await?;
        self.read(self.own_port).await
    }

    pub(super) async fn exchange<R: ByPartition>(
        &mut self,
        request: &Received,
        body: R,
    ) -> Option<R::Response> {
        let mut whole: Option<R::Response> = None;
        for port in self.send(request, body).await? {
            let part = request.decode_response(&self.read(port).await?)?;
            if R::has_errors(&part) {
                // The client repeats its request, and by then the leaders are known anew.
                self.knows_leaders = false;
            }
            match &mut whole {
                Some(whole) => R::join(whole, part),
                None => whole = Some(part),
            }
        }
        whole
    }

    /// Sends the parts of a request, and returns the brokers that got one.
    pub(super) async fn send<R: ByPartition>(
        &mut self,
        request: &Received,
        body: R,
    ) -> Option<Vec<u16>> {
        let mut parts: BTreeMap<u16, Vec<PartitionKey>> = BTreeMap::new();
        for partition in body.partitions() {
            let port = self.connect_to_leader(&partition).await?;
            parts.entry(port).or_default().push(partition);
        }
        if parts.is_empty() {
            parts.insert(self.own_port, Vec::new());
        }
        for (port, partitions) in &parts {
            let mut part = body.clone();
            part.retain(|partition| partitions.contains(partition));
            let frame = encode(request.head.version, request.header()?, &part)?;
            self.write(*port, &frame).await?;
        }
        Some(parts.into_keys().collect())
    }

    /// Without a known leader, the proxy's own broker says what is wrong.
    async fn connect_to_leader(&mut self, partition: &PartitionKey) -> Option<u16> {
        if !self.odd.is_leaderless() {
            return Some(self.own_port);
        }
        if !self.knows_leaders {
            self.find_leaders().await?;
        }
        let Some((port, leader)) = self.odd.state().directory.leader_of(partition) else {
            return Some(self.own_port);
        };
        if self.connections.contains_key(&port) {
            return Some(port);
        }
        // Another broker must not stand in, since it may be deposed without knowing it.
        let connection = Upstream::open(&leader, self.connector.as_deref()).await?;
        self.connections.insert(port, connection);
        Some(port)
    }

    async fn find_leaders(&mut self) -> Option<()> {
        let of_all_topics = MetadataRequest::default().with_topics(None);
        let request = Received::own(METADATA_WITH_TOPIC_IDS, &of_all_topics)?;
        let frame = self.ask_own_broker(&request.frame).await?;
        let response: MetadataResponse = request.decode_response(&frame)?;
        self.odd.state().directory.learn(&response);
        self.knows_leaders = true;
        Some(())
    }

    async fn write(&mut self, port: u16, frame: &[u8]) -> Option<()> {
        let mut bytes = Vec::new();
        push(&mut bytes, frame);
        let connection = self.connections.get_mut(&port)?;
        connection.to_broker.send(&bytes).await.ok()
    }

    async fn read(&mut self, port: u16) -> Option<Bytes> {
        let connection = self.connections.get_mut(&port)?;
        connection.responses.next().await.ok()?
    }
}
