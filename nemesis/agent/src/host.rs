//! What a resident agent finds out about its node: its addresses, the SSH port through which the
//! agent was started, and the broker's process.

use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use nix::ifaddrs::getifaddrs;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// `TCP_LISTEN`
const LISTEN: &str = "0A";

/// The IPv4 addresses of this network namespace, without loopback.
pub fn addresses() -> io::Result<Vec<Ipv4Addr>> {
    let all = getifaddrs()?.filter_map(|it| Some(it.address?.as_sockaddr_in()?.ip()));
    Ok(all.filter(|ip| !ip.is_loopback()).collect())
}

/// The server's port, if this process descends from an SSH session. Ancestors are searched because
/// `sudo` clears the environment.
pub fn ssh_port() -> Option<u16> {
    let parent = |pid: &u32| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let parent = status.lines().find_map(|line| line.strip_prefix("PPid:"))?;
        parent.trim().parse().ok()
    };
    std::iter::successors(Some(std::process::id()), parent).find_map(|pid| {
        let environment = fs::read(format!("/proc/{pid}/environ")).ok()?;
        let environment = String::from_utf8_lossy(&environment);
        let mut variables = environment.split('\0');
        let connection = variables.find_map(|it| it.strip_prefix("SSH_CONNECTION="))?;
        connection.rsplit(' ').next()?.parse().ok()
    })
}

/// Sends SIGCONT to the processes that listen on a TCP port of this network namespace.
pub fn resume_listeners(port: u16) {
    let tables = ["/proc/self/net/tcp", "/proc/self/net/tcp6"].map(fs::read_to_string);
    let tables = tables.into_iter().flatten();
    let sockets = Vec::from_iter(tables.flat_map(|table| listening(&table, port)));
    for process in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let Ok(pid) = process.file_name().to_string_lossy().parse() else {
            continue;
        };
        let files = fs::read_dir(process.path().join("fd"))
            .into_iter()
            .flatten();
        let mut targets = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
        if targets.any(|target| sockets.contains(&target)) {
            // It may have exited, or belong to another user. `harness heal` resumes it then.
            let _ = kill(Pid::from_raw(pid), Signal::SIGCONT);
        }
    }
}

/// The sockets that listen on `port`, as `/proc/PID/fd` names them.
fn listening(table: &str, port: u16) -> Vec<PathBuf> {
    let socket = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let (local, state, inode) = (fields.get(1)?, fields.get(3)?, fields.get(9)?);
        let matches = *state == LISTEN && local.ends_with(&format!(":{port:04X}"));
        matches.then(|| format!("socket:[{inode}]").into())
    };
    table.lines().filter_map(socket).collect()
}
