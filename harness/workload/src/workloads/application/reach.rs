//! Tells whether the processes of a command are the application, or only launch it somewhere else.
//! A signal to `docker run` ends Docker's client, and the container goes on.

use std::collections::BTreeSet;
use std::{fs, io};

use harness_base::supervisor::descendant_ids;

/// Programs that run a command outside their own descendants.
const LAUNCHERS: [&str; 7] = [
    "docker",
    "docker-compose",
    "podman",
    "nerdctl",
    "kubectl",
    "ssh",
    "systemctl",
];
/// The state of a listening socket in `/proc/net/tcp`.
const LISTENING: &str = "0A";

/// What the descendants of a supervisor do at one moment.
pub(super) struct Processes {
    pub is_connected: bool,
    /// The name of a launcher among them.
    pub launcher: Option<String>,
}

struct Socket {
    local_port: u16,
    remote_port: u16,
    is_listening: bool,
}

/// `broker_ports` need not have those of the harness's proxies.
pub(super) fn examine(supervisor: u32, broker_ports: &BTreeSet<u16>) -> Processes {
    let own = sockets(std::process::id()).unwrap_or_default();
    let proxies = own.iter().filter(|socket| socket.is_listening);
    let mut ports = broker_ports.clone();
    ports.extend(proxies.map(|socket| socket.local_port));

    let processes = descendant_ids(supervisor);
    let launcher = processes.iter().find_map(|pid| {
        let name = fs::read_to_string(format!("/proc/{pid}/comm")).ok()?;
        let name = name.trim();
        LAUNCHERS.contains(&name).then(|| name.to_owned())
    });
    let is_connected = processes.iter().any(|pid| match sockets(*pid) {
        Ok(all) => all.iter().any(|socket| ports.contains(&socket.remote_port)),
        // Another user's process cannot be examined.
        Err(error) => error.kind() == io::ErrorKind::PermissionDenied && launcher.is_none(),
    });
    Processes {
        is_connected,
        launcher,
    }
}

/// The TCP sockets that a process has open.
fn sockets(pid: u32) -> io::Result<Vec<Socket>> {
    let mut inodes = BTreeSet::new();
    for descriptor in fs::read_dir(format!("/proc/{pid}/fd"))?.flatten() {
        let target = fs::read_link(descriptor.path()).unwrap_or_default();
        let target = target.to_string_lossy();
        let inode = target.strip_prefix("socket:[");
        inodes.extend(inode.map(|inode| inode.trim_end_matches(']').to_owned()));
    }
    let mut sockets = Vec::new();
    for table in ["tcp", "tcp6"].into_iter().filter(|_| !inodes.is_empty()) {
        let text = fs::read_to_string(format!("/proc/{pid}/net/{table}")).unwrap_or_default();
        sockets.extend(text.lines().filter_map(|line| socket(line, &inodes)));
    }
    Ok(sockets)
}

fn socket(line: &str, inodes: &BTreeSet<String>) -> Option<Socket> {
    let fields = Vec::from_iter(line.split_whitespace());
    let [_, local, remote, state, _, _, _, _, _, inode, ..] = fields[..] else {
        return None;
    };
    let port = |address: &str| u16::from_str_radix(address.rsplit_once(':')?.1, 16).ok();
    inodes.contains(inode).then_some(Socket {
        local_port: port(local)?,
        remote_port: port(remote)?,
        is_listening: state == LISTENING,
    })
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn the_sockets_of_a_process_are_found_with_their_ports() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let _client = TcpStream::connect(address).unwrap();
        let all = sockets(std::process::id()).unwrap();
        let is_listener = |it: &Socket| it.is_listening && it.local_port == address.port();
        let is_client = |it: &Socket| !it.is_listening && it.remote_port == address.port();
        assert!(all.iter().any(is_listener) && all.iter().any(is_client));
    }
}
