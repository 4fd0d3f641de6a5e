//! Connects a cluster of your own to the nemesis, with nothing but `nemesis::api`. Its three
//! "brokers" are tasks that echo what they receive, and the schedule kills them in turn.
//!
//! `cargo run -p nemesis --example own_cluster`

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::error::Error;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use nemesis::api::{
    Action, AgentCommand, AgentReply, Cluster, ClusterError, Execution, Executor, Fault, FaultKind,
    Journal, Leadership, Listener, NodeId, NodeState, Observer, Ports, ProbeResult, Roles,
    Schedule, ScheduleSpec, Step, Target, async_trait,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

const NODES: u32 = 3;

struct EchoCluster {
    addresses: BTreeMap<NodeId, SocketAddrV4>,
    running: Mutex<BTreeMap<NodeId, JoinHandle<()>>>,
}

impl EchoCluster {
    async fn up() -> io::Result<Self> {
        let (mut addresses, mut running) = (BTreeMap::new(), BTreeMap::new());
        for node in (1..=NODES).map(NodeId) {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
            let port = listener.local_addr()?.port();
            addresses.insert(node, SocketAddrV4::new(Ipv4Addr::LOCALHOST, port));
            running.insert(node, tokio::spawn(echo(listener)));
        }
        let running = Mutex::new(running);
        Ok(Self { addresses, running })
    }
}

async fn echo(listener: TcpListener) {
    while let Ok((mut client, _)) = listener.accept().await {
        let (mut from, mut to) = client.split();
        // A probe may hang up at any time.
        let _ = tokio::io::copy(&mut from, &mut to).await;
    }
}

/// The nemesis believes no command: it probes whether a broker is gone, and whether it is back.
async fn probe(to: SocketAddrV4, say: Option<&str>) -> ProbeResult {
    let began = Instant::now();
    let micros = || Some(began.elapsed().as_micros() as u64);
    let mut result = ProbeResult {
        to,
        connect_us: None,
        answer_us: None,
        error: None,
    };
    let exchange = async {
        let mut stream = TcpStream::connect(to).await?;
        result.connect_us = micros();
        if let Some(question) = say {
            stream.write_all(question.as_bytes()).await?;
            stream.read_u8().await?;
            result.answer_us = micros();
        }
        Ok(())
    };
    result.error = exchange.await.err().as_ref().map(ProbeResult::error_name);
    result
}

fn refused(what: &str, node: NodeId, why: impl ToString) -> ClusterError {
    let (what, why) = (what.to_owned(), why.to_string());
    ClusterError::Refused { what, node, why }
}

#[async_trait]
impl Cluster for EchoCluster {
    fn nodes(&self) -> Vec<NodeId> {
        self.addresses.keys().copied().collect()
    }

    fn address(&self, _: NodeId) -> Result<Ipv4Addr, ClusterError> {
        Ok(Ipv4Addr::LOCALHOST)
    }

    fn ports(&self) -> Ports {
        Ports::REFERENCE
    }

    fn endpoint(&self, node: NodeId, _: Listener) -> Result<SocketAddrV4, ClusterError> {
        let address = self.addresses.get(&node).copied();
        address.ok_or(ClusterError::NoSuchNode(node))
    }

    fn question(&self) -> (Listener, String) {
        (Listener::Client, "hello".to_owned())
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        vec![Ipv4Addr::LOCALHOST]
    }

    /// A real cluster runs `nemesis-agent` on the node, with [`AgentCommand::arguments`].
    async fn agent(
        &self,
        node: NodeId,
        command: &AgentCommand,
    ) -> Result<AgentReply, ClusterError> {
        let mut reply = AgentReply {
            ok: true,
            ..AgentReply::default()
        };
        match command {
            AgentCommand::Probe(asked) => {
                for to in &asked.to {
                    reply.probes.push(probe(*to, asked.say.as_deref()).await);
                }
            }
            AgentCommand::Status | AgentCommand::Heal { .. } => {}
            other => return Err(refused(other.name(), node, "it has no firewall")),
        }
        Ok(reply)
    }

    async fn reach(
        &self,
        node: NodeId,
        listener: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        let probed = timeout(limit, probe(self.endpoint(node, listener)?, None)).await;
        let micros = probed.ok().and_then(|result| result.connect_us);
        Ok(micros.map(Duration::from_micros))
    }

    async fn kill(&self, node: NodeId) -> Result<(), ClusterError> {
        if let Some(broker) = self.running.lock().await.remove(&node) {
            broker.abort();
            // It has closed its port once it has ended.
            let _ = broker.await;
        }
        Ok(())
    }

    async fn stop(&self, node: NodeId, _: Duration) -> Result<(), ClusterError> {
        self.kill(node).await
    }

    async fn start(&self, node: NodeId) -> Result<(), ClusterError> {
        let mut running = self.running.lock().await;
        if let Entry::Vacant(absent) = running.entry(node) {
            let bound = TcpListener::bind(self.endpoint(node, Listener::Client)?).await;
            let listener = bound.map_err(|error| refused("start", node, error))?;
            absent.insert(tokio::spawn(echo(listener)));
        }
        Ok(())
    }

    async fn pause(&self, node: NodeId) -> Result<(), ClusterError> {
        Err(refused("pause", node, "a task cannot be frozen"))
    }

    async fn resume(&self, _: NodeId) -> Result<(), ClusterError> {
        Ok(())
    }

    async fn state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        if self.running.lock().await.contains_key(&node) {
            return Ok(NodeState::Running);
        }
        Ok(NodeState::Stopped { code: None })
    }
}

/// These brokers have no partitions, so faults name them by their numbers.
struct NoRoles;

#[async_trait]
impl Roles for NoRoles {
    fn partition_name(&self, partition: u32) -> String {
        format!("echo-{partition}")
    }

    async fn leader(&self, _: u32) -> Option<Leadership> {
        None
    }

    async fn in_sync(&self, _: u32) -> Option<Vec<NodeId>> {
        None
    }

    async fn controller(&self) -> Option<NodeId> {
        None
    }
}

struct Print;

impl Observer for Print {
    fn step(&self, step: &Step) {
        println!("{:?}: {}", step.kind, step.fault.action.describe());
    }
}

async fn kill_each_broker() -> io::Result<Execution> {
    let kill = |id: u32| {
        let target = Target::Node { node: NodeId(id) };
        Fault::new(id, u64::from(id) * 300, 100, Action::Kill { target })
    };
    let spec = ScheduleSpec::new(vec![FaultKind::Kill], NODES, 1, 2_000);
    let schedule = Schedule::new(1, spec, (1..=NODES).map(kill).collect());
    let cluster = Arc::new(EchoCluster::up().await?);
    let journal = Arc::new(Journal::unwritten());
    let executor = Executor::new(cluster, Arc::new(NoRoles), Arc::new(Print), journal);
    let (_stop, stopped) = watch::channel(false);
    Ok(executor
        .run_foreign(&schedule, Instant::now(), stopped)
        .await)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    match kill_each_broker().await?.error {
        Some(error) => Err(error.into()),
        None => Ok(()),
    }
}

#[tokio::test]
async fn each_kill_takes_effect_and_is_healed() {
    let execution = kill_each_broker().await.expect("a cluster");
    assert!(execution.error.is_none(), "{:?}", execution.error);
    let applied = execution
        .faults
        .iter()
        .filter(|fault| fault.skipped.is_none());
    assert_eq!(applied.count(), NODES as usize);
}
