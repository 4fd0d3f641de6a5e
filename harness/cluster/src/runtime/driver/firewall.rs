//! Cuts, heals and probes an external cluster's links with the commands of a `driver.toml`.

use std::path::PathBuf;

use async_trait::async_trait;
use nemesis_core::{ClusterError, Firewall, Listener, NodeId};

use super::file::{LinkCommands, NodeEntry};
use super::shell::{Shell, Variables, commands_log, variables};
use crate::runtime::refused;

pub(super) struct CommandFirewall {
    pub commands: LinkCommands,
    pub shell: Shell,
    pub nodes: Vec<NodeEntry>,
    /// The directory for the commands' output.
    pub logs: PathBuf,
}

impl CommandFirewall {
    fn variables(&self, node: NodeId) -> Result<Variables, ClusterError> {
        let entry = self.nodes.iter().find(|entry| entry.id == node.0);
        entry.map(variables).ok_or(ClusterError::NoSuchNode(node))
    }
}

#[async_trait]
impl Firewall for CommandFirewall {
    async fn cut(
        &self,
        node: NodeId,
        peers: &[NodeId],
        spares: &[Listener],
    ) -> Result<(), ClusterError> {
        let ids: Vec<String> = peers.iter().map(|peer| peer.0.to_string()).collect();
        let spares: Vec<&str> = spares.iter().map(|listener| listener.name()).collect();
        let isolated = peers.len() + 1 == self.nodes.len();
        let (mut variables, log) = (self.variables(node)?, commands_log(&self.logs, node.0));
        variables.extend([
            ("PEER_IDS", ids.join(" ")),
            ("SPARES", spares.join(" ")),
            ("ISOLATED", isolated.to_string()),
        ]);
        let done = self.shell.act(&self.commands.cut, &variables, &log).await;
        done.map_err(|why| refused("`cut`", node, why))
    }

    async fn heal(&self, node: NodeId) -> Result<(), ClusterError> {
        let (variables, log) = (self.variables(node)?, commands_log(&self.logs, node.0));
        let done = self.shell.act(&self.commands.heal, &variables, &log).await;
        done.map_err(|why| refused("`heal`", node, why))
    }

    async fn reaches(&self, from: NodeId, to: NodeId) -> Result<bool, ClusterError> {
        let mut variables = self.variables(from)?;
        variables.push(("PEER_ID", to.0.to_string()));
        let failed = |why: String| refused("`reaches`", from, why);
        // The exit code is not used: a broken command must not look like a cut link.
        let output = self.shell.query(&self.commands.reaches, &variables).await;
        match String::from_utf8_lossy(&output.map_err(failed)?).trim() {
            "yes" => Ok(true),
            "no" => Ok(false),
            other => Err(failed(format!("it printed `{other}`, not `yes` or `no`"))),
        }
    }
}
