//! Identifiers for the nodes of a cluster and for their listeners.
//!
//! Nodes are numbered from 1. The runtime maps each to a broker, container or process.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The current state of a node's broker process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// It is running.
    Running,
    /// It is frozen, or stopped by a signal.
    Paused,
    /// It has exited, or was never started.
    Stopped {
        /// Its exit code, if the runtime knows it. 128 + n stands for signal n.
        code: Option<i32>,
    },
}

/// A node of the cluster, numbered from 1. It equals the broker id in the harness's own clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NodeId(pub u32);

/// `{}` gives `n3`, for the names of containers, files and JSON fields. `{:#}` gives `broker 3`,
/// for messages.
impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let broker_or_node = if self.0 < FIRST_SERVICE {
            "broker "
        } else {
            "node "
        };
        let prefix = if f.alternate() { broker_or_node } else { "n" };
        write!(f, "{prefix}{}", self.0)
    }
}

/// Nodes from this number on are usually supporting services.
pub(crate) const FIRST_SERVICE: u32 = 9001;

/// Formats the numbers of some nodes: `1, 3`.
pub(crate) fn numbers(nodes: &[NodeId]) -> String {
    join(&Vec::from_iter(nodes.iter().map(|node| node.0)), ", ")
}

/// `node 1`, or `nodes 1, 3`. A schedule counts nodes from 1, whatever their broker ids are.
pub(crate) fn in_schedule(nodes: &[NodeId]) -> String {
    let noun = if nodes.len() == 1 { "node" } else { "nodes" };
    format!("{noun} {}", numbers(nodes))
}

/// Formats a list.
pub(crate) fn join(items: &[impl fmt::Display], separator: &str) -> String {
    let names: Vec<String> = items.iter().map(ToString::to_string).collect();
    names.join(separator)
}

/// A broker's listener. The reference broker has a port for each. In other brokers several may
/// share a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Listener {
    /// Kafka's protocol for clients.
    Client,
    /// Followers' fetches, whose responses carry the high watermark.
    Replication,
    /// Raft and the controller.
    Controller,
    /// Health and metrics.
    Admin,
}

impl Listener {
    /// The name in schedules, histories and on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Replication => "replication",
            Self::Controller => "controller",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The port of each listener inside a node; the same on every node of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ports {
    /// See [`Listener::Client`].
    pub client: u16,
    /// See [`Listener::Replication`].
    pub replication: u16,
    /// See [`Listener::Controller`].
    pub controller: u16,
    /// See [`Listener::Admin`].
    pub admin: u16,
}

impl Ports {
    /// The ports inside a pod of the reference broker.
    pub const REFERENCE: Self = Self {
        client: 9092,
        replication: 9093,
        controller: 9094,
        admin: 9095,
    };

    /// The port of one listener.
    pub fn of(&self, listener: Listener) -> u16 {
        match listener {
            Listener::Client => self.client,
            Listener::Replication => self.replication,
            Listener::Controller => self.controller,
            Listener::Admin => self.admin,
        }
    }
}

/// A command that controls a broker's process, as defined in the driver of an external cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessCommand {
    /// Starts the broker in the background, on its existing data.
    Start,
    /// Shuts it down gracefully.
    Stop,
    /// Kills it immediately.
    Kill,
    /// Freezes it.
    Pause,
    /// Unfreezes it.
    Resume,
}

impl ProcessCommand {
    /// Returns the key in a driver file.
    pub fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Stop => "stop",
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::Resume => "resume",
        }
    }
}
