//! Three brokers and the scripted controller.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker_base::types::{BrokerId, Durability, Offset};
use broker_meta::handle::MetadataHandle;
use broker_rules::config::BrokerConfig;
use broker_rules::controller::command::Command;
use broker_runtime::net::{TcpListener, TcpStream};
use broker_server::api::{Context, Reply, replica_fetch};
use broker_server::replica::manager::{Found, ReplicaManager};
use broker_server::replica::view::PartitionView;
use bytes::{BufMut, BytesMut};
use kafka_protocol::messages::{FetchRequest, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::{JoinHandle, JoinSet};

use super::client::TOPIC;
use crate::platform::{Disk, HOST};
use crate::support::controller::Controller;
use crate::support::nodes::{endpoint, free_ports};
use crate::support::wait::{poll_async, until_released};

/// One running broker.
pub struct Broker {
    pub ctx: Arc<Context>,
    manager: JoinHandle<()>,
    listener: JoinHandle<()>,
}

/// Three brokers, their disks, and their links.
pub struct Cluster {
    pub controller: Arc<Controller>,
    brokers: BTreeMap<i32, Broker>,
    disks: BTreeMap<i32, Disk>,
    ports: BTreeMap<i32, u16>,
    /// `true` blocks all fetches from this broker.
    gates: BTreeMap<i32, Arc<AtomicBool>>,
    fetch_wait: Duration,
    lag_max: Duration,
    durability: Durability,
}

impl Cluster {
    pub async fn start(partitions: i32) -> Self {
        let (fetch_wait, lag_max) = (Duration::from_millis(300), Duration::from_millis(600));
        Self::start_with(partitions, fetch_wait, lag_max, Durability::Fsync).await
    }

    /// An idle long poll outlasts the test, and no follower leaves the ISR for lag.
    pub async fn start_without_timers(partitions: i32) -> Self {
        Self::start_without_timers_in(Durability::Fsync, partitions).await
    }

    pub async fn start_without_timers_in(durability: Durability, partitions: i32) -> Self {
        let long = Duration::from_secs(600);
        Self::start_with(partitions, long, long, durability).await
    }

    async fn start_with(
        partitions: i32,
        fetch_wait: Duration,
        lag_max: Duration,
        durability: Durability,
    ) -> Self {
        let disks = (1..=3).map(|id| (id, Disk::empty()));
        let mut cluster = Self {
            controller: Arc::default(),
            brokers: BTreeMap::new(),
            disks: disks.collect(),
            ports: (1..=3).zip(free_ports()).collect(),
            gates: (1..=3).map(|id| (id, Arc::default())).collect(),
            fetch_wait,
            lag_max,
            durability,
        };
        for id in 1..=3 {
            cluster.restart(id).await;
        }
        let (version, voters) = (
            broker_rules::controller::image::METADATA_VERSION,
            Vec::new(),
        );
        let finalize = Command::FinalizeVersion { version, voters };
        cluster.controller.apply(finalize).expect("finalized");
        let id = uuid::Uuid::from_u128(7);
        cluster.controller.create_topic(TOPIC, id, partitions);
        for partition in 0..partitions {
            cluster.wait_leader(partition).await;
        }
        cluster
    }

    /// Starts broker `id` on its disk, registers and unfences it.
    pub async fn restart(&mut self, id: i32) {
        let port = self.ports[&id];
        let listener =
            until_released(|| broker_runtime::net::bind(SocketAddr::from((HOST, port)))).await;
        let meta = self.controller.register(id, endpoint(port), endpoint(port));
        let ctx = self.context(id, meta).await;
        let gate = Arc::clone(&self.gates[&id]);
        let broker = Broker {
            manager: tokio::spawn(Arc::clone(&ctx.replicas).run()),
            listener: tokio::spawn(serve(listener, Arc::clone(&ctx), gate)),
            ctx,
        };
        self.brokers.insert(id, broker);
        self.controller.unfence(id);
    }

    async fn context(&self, id: i32, meta: MetadataHandle) -> Arc<Context> {
        let voter = |id| {
            let mut voter = BrokerConfig::default().voters.remove(0);
            voter.id = BrokerId(id);
            voter
        };
        let config = Arc::new(BrokerConfig {
            id: BrokerId(id),
            data_dir: self.disks[&id].path().to_owned(),
            durability: self.durability,
            replica_lag_time_max: self.lag_max,
            replica_fetch_wait_max: self.fetch_wait,
            watermark_alarm: Duration::from_millis(100),
            follower_lag_alarm: 5,
            voters: (1..=3).map(voter).collect(),
            ..BrokerConfig::default()
        });
        let store = self.disks[&id].open_log().await;
        let replicas = ReplicaManager::new(Arc::clone(&config), meta.clone(), store);
        Arc::new(Context::new(config, meta, replicas))
    }

    /// Stops broker `id` without notifying the controller.
    pub async fn stop(&mut self, id: i32) {
        let broker = self.brokers.remove(&id).expect("it runs");
        broker.ctx.replicas.stop();
        broker.manager.await.expect("no panic");
        broker.listener.abort();
    }

    pub fn leader(&self, partition: usize) -> Option<i32> {
        let image = self.controller.image();
        let topic = image.topic_by_name(TOPIC)?;
        topic.partitions[partition].leader.map(BrokerId::get)
    }

    pub fn isr(&self, partition: usize) -> Vec<i32> {
        let image = self.controller.image();
        let topic = image.topic_by_name(TOPIC).expect("created");
        let mut isr: Vec<_> = topic.partitions[partition]
            .isr
            .iter()
            .map(|id| id.get())
            .collect();
        isr.sort_unstable();
        isr
    }

    pub fn ctx(&self, id: i32) -> &Arc<Context> {
        &self.brokers[&id].ctx
    }

    pub fn view(&self, id: i32, partition: i32) -> Option<Arc<PartitionView>> {
        let routing = self.brokers.get(&id)?.ctx.replicas.routing();
        match routing.by_name(TOPIC, partition) {
            Found::Here(partition) => Some(partition.view()),
            _ => None,
        }
    }

    /// Flips a bit in the first occurrence of `bytes` in the log of the running broker `id`.
    pub fn flip_a_bit(&self, id: i32, bytes: &[u8]) {
        self.disks[&id].flip_a_bit(bytes);
    }

    /// Reports a failed read at `offset`.
    pub fn damaged_at(&self, id: i32, partition: i32, offset: Offset) {
        match self.ctx(id).replicas.routing().by_name(TOPIC, partition) {
            Found::Here(partition) => partition.damaged_at(offset),
            _ => panic!("broker {id} has no replica"),
        }
    }

    /// Blocks (`true`) or allows all fetches from broker `id`.
    pub fn gate(&self, id: i32, closed: bool) {
        self.gates[&id].store(closed, Ordering::Release);
    }

    /// Waits until the elected leader of `partition` knows that it leads.
    pub async fn wait_leader(&self, partition: i32) -> i32 {
        let index = usize::try_from(partition).expect("positive");
        poll_async("a leader that knows it", || {
            let image = self.controller.image();
            let elected = &image.topic_by_name(TOPIC)?.partitions[index];
            let leader = elected.leader?.get();
            let view = self.view(leader, partition)?;
            (view.is_leader() && view.epoch == elected.leader_epoch).then_some(leader)
        })
        .await
    }
}

/// A replication listener: one request at a time per connection. Its connections end with it.
async fn serve(listener: TcpListener, ctx: Arc<Context>, gate: Arc<AtomicBool>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        connections.spawn(serve_one(stream, Arc::clone(&ctx), Arc::clone(&gate)));
    }
}

async fn serve_one(mut stream: TcpStream, ctx: Arc<Context>, gate: Arc<AtomicBool>) {
    loop {
        let Ok(length) = stream.read_u32().await else {
            return;
        };
        let mut frame = vec![0; length as usize];
        if stream.read_exact(&mut frame).await.is_err() || gate.load(Ordering::Acquire) {
            return;
        }
        let mut frame = bytes::Bytes::from(frame);
        let header = RequestHeader::decode(&mut frame, 2).expect("a header");
        let version = header.request_api_version;
        let request = FetchRequest::decode(&mut frame, version).expect("a Fetch");
        let Reply::Body(body) = replica_fetch::handle(&ctx, version, request).await else {
            return;
        };
        let mut response = BytesMut::zeroed(4);
        ResponseHeader::default()
            .with_correlation_id(header.correlation_id)
            .encode(&mut response, 1)
            .expect("a header");
        response.put(body.into_bytes());
        let length = u32::try_from(response.len() - 4).expect("small");
        response[..4].copy_from_slice(&length.to_be_bytes());
        if gate.load(Ordering::Acquire) || stream.write_all(&response).await.is_err() {
            return;
        }
    }
}
