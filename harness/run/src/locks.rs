//! Allows one run at a time on a cluster that a driver controls. A second run would mistake the
//! faults of the first for crashes.
//!
//! The lock is an abstract Unix socket. It is released however its process exits, and is scoped to
//! the network namespace, like a loopback address.

use std::io::ErrorKind;
use std::net::ToSocketAddrs as _;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::Path;

#[derive(Default)]
pub struct Locks(Vec<UnixListener>);

impl Locks {
    /// Locks the broker at this address, under any of its host names.
    pub fn broker(&mut self, address: &str) -> Result<(), String> {
        let resolved = address.to_socket_addrs().into_iter().flatten();
        let resolved = resolved.filter(std::net::SocketAddr::is_ipv4).min();
        let name = resolved.map_or(address.to_owned(), |at| at.to_string());
        self.take(name.as_bytes(), &format!("the broker at {address}"))
    }

    /// Locks a compose project. Its brokers cannot be discovered while another run has them killed.
    pub fn project(&mut self, file: &Path, name: Option<&str>) -> Result<(), String> {
        let path = file.canonicalize().unwrap_or_else(|_| file.to_owned());
        let path = name.map_or(path.clone(), |it| path.join(it));
        self.take(
            path.as_os_str().as_encoded_bytes(),
            &file.display().to_string(),
        )
    }

    fn take(&mut self, name: &[u8], what: &str) -> Result<(), String> {
        let name = format!("kafka-harness/{:08x}-{}", crc32c::crc32c(name), name.len());
        let bound =
            SocketAddr::from_abstract_name(name).and_then(|at| UnixListener::bind_addr(&at));
        match bound {
            Ok(lock) => self.0.push(lock),
            Err(error) if error.kind() == ErrorKind::AddrInUse => {
                return Err(format!(
                    "another run is using {what}, and each would take the other's faults for \
                     crashes; wait for it to end"
                ));
            }
            // A sandbox without abstract sockets must not prevent the run.
            Err(error) => tracing::debug!("{what} cannot be locked: {error}"),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_is_locked_under_any_of_its_names() {
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = port.local_addr().unwrap().port();
        let (mut first, mut second) = (Locks::default(), Locks::default());
        first.broker(&format!("127.0.0.1:{port}")).unwrap();
        let why = second.broker(&format!("localhost:{port}")).unwrap_err();
        assert!(why.contains("another run"), "{why}");
    }
}
