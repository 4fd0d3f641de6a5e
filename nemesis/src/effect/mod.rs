//! The interface between the executor and a running fault ([`Effect`]), and the cluster operations
//! and measurements that fault kinds share.

pub(crate) mod process;
pub(crate) mod resolve;

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use crate::agent::{AgentCommand, AgentReply, Probe, ProbeResult};
use crate::clients::Clientele;
use crate::cluster::{Cluster, ClusterError, NodeState};
use crate::node::{Listener, NodeId};
use crate::roles::Roles;

/// No single order to a runtime takes longer on a machine that works.
const ORDER_LIMIT: Duration = Duration::from_secs(30);
/// After this long without an answer a packet is not on its way but gone: links are local.
pub(crate) const SILENCE: Duration = Duration::from_millis(300);
/// What a fault requires that need not bring about anything.
pub(crate) const NOTHING: &str = "nothing";
const HEALING_PAUSE: Duration = Duration::from_millis(100);

/// What a measurement found.
pub(crate) type Measured = Result<Value, Failure>;

/// Why a step of a fault did not come off.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The runtime could not do its part.
    Cluster(ClusterError),
    /// It did, and the measurement disagrees.
    Measured(String),
    /// It did, and this node's broker is down or does not respond.
    Unavailable(NodeId, String),
    /// It did, and what the fault waits for never came: there was nothing to be hit.
    Moot(String),
}

impl From<ClusterError> for Failure {
    fn from(error: ClusterError) -> Self {
        Self::Cluster(error)
    }
}

/// A fault made concrete: who, and how.
#[async_trait]
pub(crate) trait Effect: Send + Sync {
    /// Nodes on which something is done.
    fn nodes(&self) -> Vec<NodeId>;

    /// Applies it. Can be repeated.
    async fn apply(&self, context: &Context) -> Result<(), Failure>;

    /// Measures that it bites.
    async fn bites(&self, context: &Context) -> Measured;

    /// Takes it back. Can be repeated, and also when it was never applied.
    async fn undo(&self, context: &Context) -> Result<(), Failure>;

    /// Measures once that it is gone.
    async fn gone(&self, context: &Context) -> Measured;
}

/// Where faults are applied.
#[derive(Clone)]
pub(crate) struct Context {
    pub cluster: Arc<dyn Cluster>,
    pub roles: Arc<dyn Roles>,
    pub clients: Option<Arc<dyn Clientele>>,
}

impl Context {
    /// The addresses of all other nodes, and of the clients.
    pub fn everybody_but(&self, node: NodeId) -> Result<Vec<Ipv4Addr>, Failure> {
        let mut addresses = self.cluster.client_addresses();
        for other in self.cluster.nodes().into_iter().filter(|n| *n != node) {
            addresses.push(self.cluster.address(other)?);
        }
        Ok(addresses)
    }

    /// Takes back what the agent of a node did for one fault.
    pub async fn heal(&self, node: NodeId, tag: &str) -> Result<(), Failure> {
        let tag = Some(tag.to_owned());
        let order = AgentCommand::Heal { tag };
        self.agent(node, &order).await.map(|_| ())
    }

    /// Packets that the rules of one fault have met on a node.
    pub async fn packets(&self, node: NodeId, tag: &str) -> Result<u64, Failure> {
        let reply = self.agent(node, &AgentCommand::Status).await?;
        let mine = reply.rules.iter().filter(|rule| rule.tag == tag);
        Ok(mine.map(|rule| rule.packets).sum())
    }

    /// One order to the agent of a node.
    pub async fn agent(&self, node: NodeId, order: &AgentCommand) -> Result<AgentReply, Failure> {
        let reply = within(node, order.name(), self.cluster.agent(node, order)).await?;
        if reply.ok {
            return Ok(reply);
        }
        Err(Failure::Cluster(ClusterError::Refused {
            what: format!("`{}` of the agent", order.name()),
            node,
            why: reply.error.unwrap_or_else(|| "it does not say".to_owned()),
        }))
    }

    /// Probes from one node to a listener of others.
    pub async fn probe(
        &self,
        from: NodeId,
        to: &[(NodeId, Listener)],
        limit: Duration,
        say: Option<String>,
    ) -> Result<Vec<ProbeResult>, Failure> {
        let mut addresses = Vec::with_capacity(to.len());
        for (node, listener) in to {
            addresses.push(self.cluster.endpoint(*node, *listener)?);
        }
        let order = AgentCommand::Probe(Probe {
            to: addresses,
            timeout_ms: limit.as_millis() as u32,
            say,
        });
        let reply = self.agent(from, &order).await?;
        if reply.probes.len() == to.len() {
            return Ok(reply.probes);
        }
        Err(Failure::Measured(format!(
            "the agent of {from} probed {} of {} addresses",
            reply.probes.len(),
            to.len()
        )))
    }

    /// As [`Context::until_gone`] for a fault that was taken back inside another. A broker that was
    /// started there may exit because of that other fault, as Kafka does without ZooKeeper, so it
    /// is started once more.
    pub async fn until_gone_inside(&self, effect: &dyn Effect) -> Measured {
        // Without an exit code, a broker that is down cannot be told from one that is starting.
        let surely_down = Instant::now() + self.cluster.healing_limit() / 2;
        loop {
            let node = match effect.gone(self).await {
                Ok(measured) => return Ok(measured),
                Err(Failure::Unavailable(node, _)) => Some(node),
                Err(_) => None,
            };
            let late = Instant::now() >= surely_down;
            if let Some(node) = node
                && let NodeState::Stopped { code } = process::state(self, node).await?
                && (code.is_some() || late)
            {
                effect.undo(self).await?;
                let mut measured = self.until_gone(effect).await?;
                measured["started-again"] = Value::from(node.0);
                return Ok(measured);
            }
            if late {
                return self.until_gone(effect).await;
            }
            sleep(HEALING_PAUSE).await;
        }
    }

    /// Repeats a measurement until it finds the fault gone.
    pub async fn until_gone(&self, effect: &dyn Effect) -> Measured {
        let deadline = Instant::now() + self.cluster.healing_limit();
        loop {
            let measured = effect.gone(self).await;
            if measured.is_ok() || Instant::now() >= deadline {
                return measured;
            }
            sleep(HEALING_PAUSE).await;
        }
    }
}

/// That no rule of one fault is left on a node.
pub(crate) async fn no_rule_left(
    context: &Context,
    node: NodeId,
    tag: &str,
) -> Result<(), Failure> {
    let reply = context.agent(node, &AgentCommand::Status).await?;
    match reply.rules.iter().find(|rule| rule.tag == tag) {
        None => Ok(()),
        Some(rule) => Err(Failure::Measured(format!(
            "{node} still has the rule `{}`",
            rule.what
        ))),
    }
}

/// An order to the runtime, with the limit that every order has.
pub(crate) async fn within<T>(
    node: NodeId,
    what: &str,
    order: impl Future<Output = Result<T, ClusterError>>,
) -> Result<T, Failure> {
    match timeout(ORDER_LIMIT, order).await {
        Ok(done) => Ok(done?),
        Err(_) => Err(Failure::Cluster(ClusterError::TimedOut {
            what: what.to_owned(),
            node,
            limit: ORDER_LIMIT,
        })),
    }
}

/// Whether packets went both ways: somebody accepted, or the kernel over there refused.
pub(crate) fn path_is_open(probe: &ProbeResult) -> bool {
    probe.connect_us.is_some() || probe.error.as_deref() == Some("refused")
}

/// Whether nothing came back at all.
pub(crate) fn path_is_cut(probe: &ProbeResult) -> bool {
    probe.connect_us.is_none() && probe.error.as_deref() == Some("timeout")
}
