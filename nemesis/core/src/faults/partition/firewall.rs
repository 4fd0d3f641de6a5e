//! Cuts links in both directions with a cluster's own [`Firewall`].
//!
//! The fault is active when neither end of a link reaches the other, and healed when both do.

use std::collections::BTreeSet;

use async_trait::async_trait;
use futures_util::future::{join_all, try_join_all};
use serde_json::json;

use crate::cluster::Firewall;
use crate::effect::{Context, Effect, Failure, Measured, with_timeout};
use crate::node::{Listener, NodeId};

pub(super) struct Cut {
    /// (from, to), each link in both directions.
    pub links: BTreeSet<(NodeId, NodeId)>,
    spares: Vec<Listener>,
}

fn firewall(context: &Context) -> &dyn Firewall {
    let firewall = context.cluster.firewall();
    firewall.expect("this effect is chosen for clusters that have one")
}

impl Cut {
    pub fn new(links: &[(NodeId, NodeId)], spares: &[Listener]) -> Self {
        Self {
            links: links.iter().flat_map(|&(a, b)| [(a, b), (b, a)]).collect(),
            spares: spares.to_vec(),
        }
    }

    /// Verifies that every link is open, or that none is.
    async fn measure(&self, context: &Context, open: bool) -> Measured {
        let each = self.links.iter().map(|&(from, to)| async move {
            let reaches =
                with_timeout(from, "reaches", firewall(context).reaches(from, to)).await?;
            let seen = if reaches { "answered" } else { "timeout" };
            if reaches != open {
                let why = format!("a connection from {from:#} to {to:#}: {seen}");
                return Err(Failure::Measured(why));
            }
            Ok(json!({"from": from, "to": to, "port": Listener::Replication, "seen": seen}))
        });
        Ok(json!(try_join_all(each).await?))
    }

    /// The nodes on which the cut is installed.
    fn nodes(&self) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.links.iter().map(|(from, _)| *from).collect();
        nodes.dedup();
        nodes
    }
}

#[async_trait]
impl Effect for Cut {
    fn changed_nodes(&self, _: &[NodeId]) -> Vec<NodeId> {
        self.nodes()
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        let each = self.nodes().into_iter().map(|node| async move {
            let own = self.links.iter().filter(|(from, _)| *from == node);
            let peers: Vec<NodeId> = own.map(|(_, to)| *to).collect();
            firewall(context).cut(node, &peers, &self.spares).await
        });
        // Wait for all, under the firewall's own timeout. A cut still in progress could outlast
        // `heal`.
        Ok(join_all(each)
            .await
            .into_iter()
            .collect::<Result<(), _>>()?)
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        Ok(json!({"cut": self.measure(context, false).await?}))
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        let heal = |node| with_timeout(node, "heal", firewall(context).heal(node));
        join_all(self.nodes().into_iter().map(heal))
            .await
            .into_iter()
            .collect()
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        Ok(json!({"open": self.measure(context, true).await?}))
    }
}
