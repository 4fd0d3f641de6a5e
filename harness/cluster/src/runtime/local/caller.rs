//! Whose a connection is: which broker's process has the socket that it comes from.
//!
//! All brokers and clients have the same address, so the kernel is asked for the socket's inode,
//! and the process that has it open is its owner. No broker needs to cooperate. Whoever is no
//! broker of the cluster is a client.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::sync::Mutex;

use nemesis::NodeId;

use super::links::End;
use crate::runtime::lock;
use harness_kafka::sockets;

/// The processes that are brokers.
#[derive(Debug, Default)]
pub struct Callers {
    brokers: Mutex<BTreeMap<NodeId, u32>>,
}

impl Callers {
    /// From now on this process is a node's broker.
    pub fn is(&self, node: NodeId, pid: u32) {
        lock(&self.brokers).insert(node, pid);
    }

    /// Who made the connection that goes from there to here.
    pub async fn of(&self, from: SocketAddr, here: SocketAddr) -> End {
        let Some(socket) = sockets::calling(from, here).await else {
            return End::Clients;
        };
        let brokers = lock(&self.brokers).clone();
        let found = tokio::task::spawn_blocking(move || {
            brokers
                .into_iter()
                .find(|(_, pid)| has_open(*pid, socket.inode))
        });
        match found.await {
            Ok(Some((node, _))) => End::Node(node),
            _ => End::Clients,
        }
    }
}

/// Whether this system tells whose a connection is.
pub fn can_be_found() -> io::Result<()> {
    sockets::can_be_told()?;
    fs::read_dir("/proc/self/fd").map(|_| ())
}

fn has_open(pid: u32, inode: u32) -> bool {
    let socket = format!("socket:[{inode}]");
    let open = fs::read_dir(format!("/proc/{pid}/fd"))
        .into_iter()
        .flatten();
    let mut links = open
        .flatten()
        .filter_map(|entry| fs::read_link(entry.path()).ok());
    links.any(|link| link.as_os_str() == socket.as_str())
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn a_connection_is_of_the_process_that_has_its_socket() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let here = listener.local_addr().unwrap();
        let stream = TcpStream::connect(here).unwrap();
        let from = stream.local_addr().unwrap();
        let callers = Callers::default();
        callers.is(NodeId(1), std::os::unix::process::parent_id());
        assert_eq!(callers.of(from, here).await, End::Clients);
        callers.is(NodeId(2), std::process::id());
        assert_eq!(callers.of(from, here).await, End::Node(NodeId(2)));
    }
}
