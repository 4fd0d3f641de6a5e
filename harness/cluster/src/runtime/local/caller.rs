//! Finds which broker opened a connection.
//!
//! All brokers and clients connect from the same address, so the socket's inode is looked up in the
//! kernel and matched against the brokers' open files. That needs no help from the broker. Any
//! other process counts as a client.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::sync::Mutex;

use nemesis_core::NodeId;

use super::links::End;
use crate::runtime::lock;
use harness_kafka::sockets;

/// The process id of each broker.
#[derive(Debug, Default)]
pub struct Callers {
    brokers: Mutex<BTreeMap<NodeId, u32>>,
}

impl Callers {
    pub fn register(&self, node: NodeId, pid: u32) {
        lock(&self.brokers).insert(node, pid);
    }

    /// The owner of the connection from `from` to `here`.
    pub async fn of(&self, from: SocketAddr, here: SocketAddr) -> End {
        let Some(socket) = sockets::peer_socket(from, here).await else {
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

/// Checks that this system reveals the owners of connections.
pub fn check_support() -> io::Result<()> {
    sockets::check_supported()?;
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
        callers.register(NodeId(1), std::os::unix::process::parent_id());
        assert_eq!(callers.of(from, here).await, End::Clients);
        callers.register(NodeId(2), std::process::id());
        assert_eq!(callers.of(from, here).await, End::Node(NodeId(2)));
    }
}
