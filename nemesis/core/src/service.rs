//! Supporting services: the processes of a cluster that are not brokers, such as ZooKeeper,
//! separate controllers, an object store or a database.

use crate::node::{FIRST_SERVICE, NodeId};

/// One instance of a supporting service. Every method of [`crate::Cluster`] that takes a node also
/// accepts its `node`, which [`crate::Cluster::nodes`] does not list.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Service {
    /// The name in the target file or the Compose file. Instances of one service share it.
    pub name: String,
    /// A number that no broker has.
    pub node: NodeId,
    /// A TCP port on which it accepts connections while it runs, if one is known.
    pub port: Option<u16>,
    /// Whether drawn faults may aim at it. A schedule file can name it either way.
    pub is_drawn: bool,
}

impl Service {
    /// The node number of a cluster's first service instance. Others count up from it.
    pub const FIRST_NODE: u32 = FIRST_SERVICE;

    /// Describes an instance.
    pub fn new(name: impl Into<String>, node: NodeId, port: Option<u16>) -> Self {
        let name = name.into();
        Self {
            name,
            node,
            port,
            is_drawn: true,
        }
    }
}
