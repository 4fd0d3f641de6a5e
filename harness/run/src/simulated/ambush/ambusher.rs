//! The observations and faults that are available to an ambush.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use broker_runtime::moments::Moment;
use broker_runtime::sim::{Cut, Delay, World};
use nemesis_core::{Cluster as _, DiskOrder, Listener, NodeId, Ports};
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use harness_base::history::{Event, Kind, Process, Recorder, Value};
use harness_cluster::runtime::sim::{Crash, SimCluster, address_of};
use harness_kafka::kafka::{Brokers, newest};

const TAG: &str = "ambush";
const ASK_WITHIN: Duration = Duration::from_millis(200);
/// No ambush starts with less than this time left in the main phase.
const LEAST: Duration = Duration::from_secs(9);

/// A target partition and the brokers' roles for it.
#[derive(Clone, Debug)]
pub struct Scene {
    pub partition: i32,
    pub leader: NodeId,
    /// The followers, all in the ISR, in election order.
    pub others: Vec<NodeId>,
    pub controller: Option<NodeId>,
}

/// An ambush's handle for observing the cluster and injecting faults.
pub struct Ambusher {
    pub cluster: Arc<SimCluster>,
    pub brokers: Brokers,
    /// The topic under test.
    pub topic: Arc<str>,
    pub partitions: i32,
    pub recorder: Recorder,
    pub rng: ChaCha8Rng,
    /// The end of the main phase.
    pub until: Instant,
}

pub const REPLICATION: Listener = Listener::Replication;
pub const CONTROLLER: Listener = Listener::Controller;

impl Ambusher {
    pub fn has_time(&self) -> bool {
        Instant::now() + LEAST < self.until
    }

    /// Records a step of the ambush in the history.
    pub fn record(&self, what: &str) {
        record(&self.recorder, what);
    }

    /// Sleeps for a random number of milliseconds in this range.
    pub async fn pause(&mut self, least: u64, most: u64) {
        let millis = self.rng.random_range(least..=most);
        sleep(Duration::from_millis(millis)).await;
    }

    /// Picks a random partition. Returns `None` unless it has a full ISR of three or more.
    pub async fn scene(&mut self) -> Option<Scene> {
        let partition = self.rng.random_range(0..self.partitions);
        let views = self.brokers.views(Some(&self.topic), ASK_WITHIN).await;
        let node = |id: &i32| u32::try_from(*id).map(NodeId).ok();
        let controller = views.values().find_map(|view| view.controller);
        let newest = newest(&views);
        let view = newest.get(&partition)?;
        let leader = view.leader.as_ref().and_then(node)?;
        let whole = view.isr.len() == view.replicas.len() && view.replicas.len() > 2;
        let others = view.replicas.iter().filter_map(node);
        let others = others.filter(|other| *other != leader).collect();
        whole.then_some(Scene {
            partition,
            leader,
            others,
            controller: controller.as_ref().and_then(node),
        })
    }

    fn world(&self) -> &World {
        self.cluster.world()
    }

    /// Cuts this port between `node` and `others` in both directions.
    pub fn cut(&self, node: NodeId, others: &[NodeId], port: Listener) {
        cut(self.world(), node, others, port);
    }

    /// Delays outbound packets of the replication port of `node`.
    pub(crate) fn hold_back(&self, node: NodeId, millis: u64) {
        let delay = Delay {
            tag: TAG.to_owned(),
            ports: vec![Ports::REFERENCE.of(REPLICATION)],
            peers: Vec::new(),
            inbound: Duration::ZERO,
            outbound: Duration::from_millis(millis),
        };
        self.world().delay(address_of(node), delay);
    }

    /// Removes every cut and delay of these nodes.
    pub(crate) fn heal_nodes(&self, nodes: &[NodeId]) {
        for node in nodes {
            for tag in [TAG.to_owned(), tag_of(REPLICATION), tag_of(CONTROLLER)] {
                self.world().heal(address_of(*node), Some(&tag));
            }
        }
    }

    /// Heals all faults, and restarts the brokers that are down.
    pub fn heal(&self) {
        self.world().unwatch();
        for node in self.cluster.nodes() {
            self.heal_nodes(&[node]);
            self.slow(node, Duration::ZERO);
            self.cluster.go_on(node);
        }
        self.cluster.start_all();
    }

    /// Sets the minimum duration of each fsync on a node.
    pub fn slow(&self, node: NodeId, sync: Duration) {
        self.cluster.order(node, DiskOrder::Slow(sync));
    }

    pub fn crash(&self, node: NodeId, how: Crash) {
        self.cluster.crash(node, how);
    }

    /// Heals the cuts of this port on all nodes.
    pub(crate) fn heal_port(&self, port: Listener) {
        for node in self.cluster.nodes() {
            self.world().heal(address_of(node), Some(&tag_of(port)));
        }
    }

    pub fn start(&self, node: NodeId) {
        self.cluster.start_one(node);
    }

    pub(crate) fn all_but(&self, these: &[NodeId]) -> Vec<NodeId> {
        let nodes = self.cluster.nodes().into_iter();
        nodes.filter(|node| !these.contains(node)).collect()
    }

    /// Calls `strike` at the instant when `when` first holds. Waits up to `within` for that, and
    /// returns whether it happened.
    pub async fn when(
        &self,
        within: Duration,
        mut when: impl FnMut(NodeId, Moment) -> bool + Send + 'static,
        strike: impl FnOnce(&Arc<SimCluster>, NodeId) + Send + 'static,
    ) -> bool {
        let struck = Arc::new(Notify::new());
        let (shared, cluster) = (struck.clone(), self.cluster.clone());
        let mut strike = Some(strike);
        self.world().watch(Box::new(move |machine, moment| {
            let node = node_at(machine);
            if strike.is_some() && when(node, moment) {
                let strike = strike.take().expect("it is there");
                strike(&cluster, node);
                shared.notify_one();
            }
        }));
        let done = timeout(within, struck.notified()).await.is_ok();
        self.world().unwatch();
        done
    }
}

/// Writes a step of an ambush into the history.
pub fn record(recorder: &Recorder, what: &str) {
    let value = Value::Json(json!({"ambush": what}));
    recorder.record(Event::new(Process::Nemesis, Kind::Info, "ambush", value));
}

fn tag_of(port: Listener) -> String {
    format!("{TAG}-{}", port.name())
}

fn node_at(machine: Ipv4Addr) -> NodeId {
    NodeId(u32::from(machine.octets()[3]))
}

fn addresses(nodes: &[NodeId]) -> Vec<Ipv4Addr> {
    nodes.iter().map(|node| address_of(*node)).collect()
}

/// Drops packets from `from` to `at` on this port. Packets that `at` sends still arrive.
pub fn deafen(world: &World, at: NodeId, from: &[NodeId], port: Listener) {
    let cut = Cut {
        tag: tag_of(port),
        from: addresses(from),
        spare: Vec::new(),
        only: vec![Ports::REFERENCE.of(port)],
    };
    world.cut(address_of(at), cut);
}

pub fn cut(world: &World, node: NodeId, others: &[NodeId], port: Listener) {
    deafen(world, node, others, port);
    for other in others {
        deafen(world, *other, &[node], port);
    }
}
