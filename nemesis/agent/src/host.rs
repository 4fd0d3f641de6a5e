//! What a resident agent finds out about its node: its addresses, the port through which the
//! agent was started, and the broker's process.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use nix::ifaddrs::getifaddrs;
use nix::sys::signal::{Signal, kill};
use nix::sys::statfs::{FsType, TMPFS_MAGIC, statfs};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

/// `TCP_LISTEN`
const LISTEN: &str = "0A";
/// So many files on a tmpfs show well enough what it is used for.
const FILES_MAX: usize = 10_000;
const RAMFS_MAGIC: FsType = FsType(0x8584_58f6);

/// The IPv4 addresses of this network namespace, without loopback.
pub fn addresses() -> io::Result<Vec<Ipv4Addr>> {
    let all = getifaddrs()?.filter_map(|it| Some(it.address?.as_sockaddr_in()?.ip()));
    Ok(all.filter(|ip| !ip.is_loopback()).collect())
}

/// The server ports of the connections that this process descends from, such as an SSH session.
/// `sudo` clears `SSH_CONNECTION`, but then the sockets of the ancestors can be read.
pub fn session_ports() -> Vec<u16> {
    let parent = |pid: &i32| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let parent = status.lines().find_map(|line| line.strip_prefix("PPid:"))?;
        parent.trim().parse().ok()
    };
    let ancestors = std::iter::successors(Some(Pid::this().as_raw()), parent);
    let held = Vec::from_iter(ancestors.flat_map(open_files));
    let (listeners, connections): (Vec<_>, Vec<_>) = sockets().partition(|it| it.listens);
    let ours = connections.iter().filter(|it| held.contains(&it.file));
    let accepted = ours.filter(|it| listeners.iter().any(|server| server.port == it.port));
    let ssh = std::env::var("SSH_CONNECTION").ok();
    let ssh = ssh.and_then(|text| text.rsplit(' ').next()?.parse().ok());
    accepted.map(|it| it.port).chain(ssh).collect()
}

/// The processes that listen on a TCP port of this network namespace, as far as they can be read.
pub fn listeners(port: u16) -> Vec<i32> {
    let listening = sockets().filter(|socket| socket.listens && socket.port == port);
    let files = Vec::from_iter(listening.map(|socket| socket.file));
    let listens = |pid: &i32| open_files(*pid).any(|file| files.contains(&file));
    processes().filter(listens).collect()
}

/// Sends SIGCONT to the [`listeners`] on a port.
pub fn resume_listeners(port: u16) {
    for pid in listeners(port) {
        // It may have exited, or belong to another user. `harness heal` resumes it then.
        let _ = kill(Pid::from_raw(pid), Signal::SIGCONT);
    }
}

/// The processes of this process namespace.
pub fn processes() -> impl Iterator<Item = i32> {
    numbered_entries("/proc")
}

/// The processes, threads or file descriptors that a directory of `/proc` lists.
pub fn numbered_entries(directory: &str) -> impl Iterator<Item = i32> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Empty if the process is gone or cannot be read.
pub fn open_files(pid: i32) -> impl Iterator<Item = PathBuf> {
    let files = fs::read_dir(format!("/proc/{pid}/fd"))
        .into_iter()
        .flatten();
    files.filter_map(|file| fs::read_link(file.ok()?.path()).ok())
}

/// A regular file that a process has open for writing, or that is on a tmpfs of that process.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WrittenFile {
    /// Its path, as that process sees it.
    pub path: PathBuf,
    /// Whether its file system is a tmpfs or a ramfs.
    pub is_in_memory: bool,
    /// Whether it was found among the files that are open for writing.
    pub is_open: bool,
}

/// The regular files that a process has open for writing.
pub fn written_files(pid: i32) -> impl Iterator<Item = WrittenFile> {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter();
    let written = |descriptor: fs::DirEntry| {
        // The permissions of the link show the mode in which the file was opened.
        let is_writable = descriptor.metadata().ok()?.mode() & libc::S_IWUSR != 0;
        let file = fs::metadata(descriptor.path()).ok()?;
        let path = fs::read_link(descriptor.path()).ok()?;
        let is_stored = file.is_file() && file.nlink() > 0 && path.is_absolute();
        let file_system = statfs(&descriptor.path()).ok()?.filesystem_type();
        (is_writable && is_stored).then(|| WrittenFile {
            path: path.to_string_lossy().into_owned().into(),
            is_in_memory: [TMPFS_MAGIC, RAMFS_MAGIC].contains(&file_system),
            is_open: true,
        })
    };
    descriptors.flatten().flatten().filter_map(written)
}

/// The regular files on each writable tmpfs of the other processes, open or not.
pub fn files_in_memory() -> Vec<WrittenFile> {
    let others = processes().filter(|pid| pid.cast_unsigned() != std::process::id());
    let with_table = |pid| Some((fs::read_to_string(format!("/proc/{pid}/mounts")).ok()?, pid));
    let mut files = Vec::new();
    for (table, pid) in BTreeMap::from_iter(others.filter_map(with_table)) {
        let root = PathBuf::from(format!("/proc/{pid}/root"));
        for mount in table.lines().filter_map(memory_mount) {
            files.extend(files_below(&root, mount));
        }
    }
    files
}

/// The folder of a line of `/proc/PID/mounts`, if it is a tmpfs that a user may have declared.
fn memory_mount(line: &str) -> Option<PathBuf> {
    let [_, folder, kind, options, ..] = Vec::from_iter(line.split(' '))[..] else {
        return None;
    };
    let folder = PathBuf::from(folder.replace("\\040", " "));
    let is_of_engine = ["/dev", "/proc", "/sys"]
        .iter()
        .any(|top| folder.starts_with(top));
    let is_in_memory = ["tmpfs", "ramfs"].contains(&kind);
    (is_in_memory && options.starts_with("rw") && !is_of_engine).then_some(folder)
}

/// The regular files below `mount`, a path in `root`, that are on its file system.
fn files_below(root: &Path, mount: PathBuf) -> Vec<WrittenFile> {
    let outside = |path: &Path| root.join(path.strip_prefix("/").unwrap_or(path));
    let device = fs::metadata(outside(&mount)).map(|top| top.dev()).ok();
    let mut files = Vec::new();
    let mut folders = vec![mount];
    while let Some(folder) = folders.pop().filter(|_| files.len() < FILES_MAX) {
        for entry in fs::read_dir(outside(&folder))
            .into_iter()
            .flatten()
            .flatten()
        {
            let path = folder.join(&*entry.file_name().to_string_lossy());
            match entry
                .metadata()
                .ok()
                .filter(|found| Some(found.dev()) == device)
            {
                Some(found) if found.is_dir() => folders.push(path),
                Some(found) if found.is_file() => files.push(WrittenFile {
                    path,
                    is_in_memory: true,
                    is_open: false,
                }),
                _ => {}
            }
        }
    }
    files
}

pub struct Socket {
    /// Its local port.
    pub port: u16,
    pub listens: bool,
    /// Its name among a process's [`open_files`].
    pub file: PathBuf,
}

/// The TCP sockets of this network namespace.
pub fn sockets() -> impl Iterator<Item = Socket> {
    let socket = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        Some(Socket {
            port: u16::from_str_radix(fields.get(1)?.rsplit(':').next()?, 16).ok()?,
            listens: *fields.get(3)? == LISTEN,
            file: format!("socket:[{}]", fields.get(9)?).into(),
        })
    };
    let tables = ["/proc/self/net/tcp", "/proc/self/net/tcp6"].map(fs::read_to_string);
    let tables = tables.into_iter().flatten();
    tables.flat_map(move |table| Vec::from_iter(table.lines().filter_map(socket)))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn only_the_server_port_of_an_accepted_connection_is_a_sessions() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let at = listener.local_addr().unwrap();
        assert!(!session_ports().contains(&at.port()));
        let client = TcpStream::connect(at).unwrap();
        let _accepted = listener.accept().unwrap();
        let ports = session_ports();
        assert!(ports.contains(&at.port()));
        assert!(!ports.contains(&client.local_addr().unwrap().port()));
    }
}
